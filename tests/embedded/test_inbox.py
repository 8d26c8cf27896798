"""Calls through the inbox, and balances without a call, under signals, threads, forks and a bad disk."""

import itertools
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import timedelta
from functools import partial
from random import Random
from types import SimpleNamespace

import pytest
import trio.testing

from bankd import open_bank
from bankd.client import NO_FLOOR, TransferRequest, legs
from bankd.client.drivers import sockets
from bankd.core.ledger.core import Ledger
from bankd.embedded import inbox, make_node
from bankd.embedded.sync import SyncEmbeddedBank
from bankd.errors import AccountNotFound, BankError, DiskFailed, OutcomeUnknown, Unavailable
from bankd.simulator.history import linearizability, records, witness
from bankd.storage.log.wal import Wal
from bankd.types import LINEARIZABLE, Stale
from bankd.wire.methods import Method
from tests.embedded.waiting import time_runs_out, wait_until

OPENING = [legs.open("a", floor=NO_FLOOR), legs.open("b"), legs.open("c")]


@pytest.fixture
def bank(tmp_path):
    with open_bank(tmp_path / "bank", timeout_s=60) as bank:
        bank.submit(OPENING)
        yield bank


@pytest.fixture
def before_next(monkeypatch):
    """The function under "sync" or "close" runs once, before the log's next call of that name."""
    planned = {}

    def hooked(real):
        return lambda wal: (planned.pop(real.__name__, tuple)(), real(wal))[1]

    for name in ("sync", "close"):
        monkeypatch.setattr(Wal, name, hooked(getattr(Wal, name)))
    return planned


@pytest.fixture
def on_signal():
    usual = signal.getsignal(signal.SIGUSR1)
    yield lambda act: signal.signal(signal.SIGUSR1, lambda *_: act())
    signal.signal(signal.SIGUSR1, usual)


def send_signal():
    signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)


def node_of(bank):
    return bank._node._run._node


def balance_calls(bank):
    bank.list_currencies()  # The node counts a call after it has answered.
    return node_of(bank).counters.answered[Method.GET_BALANCE]


def assert_paid(bank, amount):
    """Check b's balance, and that the log gives the same state."""
    with bank:
        state = bank.get_balance("b").balance, bank.cluster.digest(0).digest
    with bank:
        assert state == (amount, bank.cluster.digest(0).digest)


def interrupt(_bank=None):
    raise KeyboardInterrupt


def pay(bank):
    bank.transfer("a", "b", 1)


def pay_and_close(bank):
    pay(bank)
    bank.close()


def test_call_leaves_the_signal_handlers_alone(bank, before_next):
    def handlers():
        return [signal.getsignal(number) for number in signal.valid_signals()]

    during = []
    before_next["sync"] = lambda: during.extend(handlers())
    pay(bank)
    assert during == handlers()


@pytest.mark.faults
@pytest.mark.parametrize("ending", [OutcomeUnknown, KeyboardInterrupt])
def test_timeout_and_ctrl_c_end_a_call_while_the_disk_hangs(bank, before_next, on_signal, ending):
    disk_works, is_interrupted = threading.Event(), ending is KeyboardInterrupt
    on_signal(interrupt)
    before_next["sync"] = lambda: (is_interrupted and send_signal(), disk_works.wait())
    try:
        with pytest.raises(ending):
            bank.transfer("a", "b", 1, tx_id="t", timeout_s=60 if is_interrupted else 0.5)
    finally:
        disk_works.set()
    bank.transfer("a", "b", 1, tx_id="t")
    assert_paid(bank, 1)


def test_write_that_outlasts_its_connection_is_not_called_a_repeat(bank, monkeypatch):
    has_dialled_again, connect, skipped_s = threading.Event(), bank._node.connect, 0.0

    def hurried_clock():
        nonlocal skipped_s
        skipped_s += 0.05 * (not has_dialled_again.is_set())
        return time.monotonic() + skipped_s

    monkeypatch.setattr(sockets, "real_monotonic", hurried_clock)
    monkeypatch.setattr(sockets, "INBOX_POLL_S", 0.001)
    monkeypatch.setattr(bank._node, "connect", lambda: has_dialled_again.set() or connect())
    monkeypatch.setattr(Ledger, "apply", lambda *entry, real=Ledger.apply: has_dialled_again.wait(60) and real(*entry))
    assert not bank.transfer("a", "b", 1, timeout_s=3600).repeated
    assert_paid(bank, 1)


def test_signal_handler_pays_and_closes_while_a_call_waits(bank, before_next, on_signal):
    has_begun = threading.Event()
    on_signal(lambda: (has_begun.set(), pay_and_close(bank)))
    before_next["sync"] = lambda: (send_signal(), has_begun.wait())
    with suppress(OutcomeUnknown):
        pay(bank)
    with pytest.raises(Unavailable):
        bank.get_balance("b")
    assert_paid(bank, 2)


def test_node_lingers_only_after_some_passes_without_other_work(monkeypatch):
    """Otherwise a thread that pays without a pause would delay each step of another thread's batch."""
    box, waits_s = inbox.Inbox(time.time_ns), []
    box.attach(SimpleNamespace(calls_under_way=0))
    monkeypatch.setattr(inbox, "SERVE_S_MAX", 60.0)
    monkeypatch.setattr(box, "_submit_next", lambda wait_s: waits_s.append(wait_s) or not wait_s)

    async def serve_after_socket_use():
        await trio.testing.wait_all_tasks_blocked()
        box.note_socket_use()
        for _ in range(inbox.BUSY_PASSES + 1):
            box._serve()

    trio.run(serve_after_socket_use)
    assert waits_s == [0.0] * (inbox.BUSY_PASSES + 1) + [inbox.LINGER_S]


def run_with_handler(call, handler, position):
    """Run the handler at one of the points where Python can run a signal's. Return whether the call came so far."""
    positions = itertools.count()

    def profile(_frame, event, argument):
        if event in ("call", "c_return") and argument is not sys.setprofile and next(positions) == position:
            handler()

    with suppress(KeyboardInterrupt, Unavailable, OutcomeUnknown):
        try:
            sys.setprofile(profile)
            call()
        finally:
            sys.setprofile(None)
    return next(positions) > position


@pytest.mark.seeds
@pytest.mark.filterwarnings("ignore:coroutine .* never awaited", "ignore::pytest.PytestUnraisableExceptionWarning")
@pytest.mark.parametrize("handler", [interrupt, pay, pay_and_close])
def test_signal_handler_anywhere_in_a_call_loses_and_doubles_nothing(bank, handler):
    for position in itertools.count():
        call = partial(bank.transfer, "a", "b", 1, tx_id=f"t{position}")
        has_run = run_with_handler(call, partial(handler, bank), position)
        bank.__enter__()
        call()
        bank.transfer("a", "c", 1)
        if not has_run:
            break
    assert position > 40
    assert_paid(bank, position + 1 if handler is interrupt else 2 * position + 1)


@pytest.mark.parametrize("rows", [1, 2])
def test_failed_disk_that_is_slow_to_close_gives_no_balance(bank, before_next, rows):
    def fail():
        raise DiskFailed("a planted fault")

    is_closing, may_close = threading.Event(), threading.Event()
    before_next.update(sync=fail, close=lambda: (is_closing.set(), may_close.wait()))
    try:
        with time_runs_out(is_closing.is_set):
            with suppress(OutcomeUnknown):
                pay(bank) if rows == 1 else bank.transfer_many([TransferRequest("a", "b", 1)] * rows)
            with pytest.raises(BankError):
                bank.get_balance("b")
    finally:
        may_close.set()


def test_call_takes_the_socket_before_the_node_would_close_it_as_idle(bank, monkeypatch):
    monkeypatch.setattr(sockets, "real_monotonic", lambda: time.monotonic() + sockets.SOCKET_IDLE_S_MAX)
    monkeypatch.delattr(inbox.Inbox, "post")
    assert bank.transfer("a", "b", 1, timeout_s=600).ok


@pytest.mark.tools
def test_kill_loses_no_acknowledged_transfer(bank, tmp_path):
    bank.close()
    program = (
        "import bankd, sys\nbank = bankd.open_bank(sys.argv[1], timeout_s=60)\n"
        "for count in range(1, 9999): bank.transfer('a', 'b', 1); print(count, flush=True)"
    )
    with subprocess.Popen([sys.executable, "-c", program, tmp_path / "bank"], stdout=subprocess.PIPE) as child:
        lines = [child.stdout.readline() for _ in range(200)]
        child.kill()
        acknowledged = int((lines + child.stdout.readlines())[-1])
    with bank:
        assert bank.get_balance("b").balance - acknowledged in (0, 1)


# Balances without a call


def test_plain_balance_needs_no_call_and_equals_that_of_a_call(bank):
    bank.add_currency("JPY", exponent=0)
    bank.submit([legs.open("yen", currency="JPY", floor=-5), legs.transfer("a", "b", 9), legs.hold("b", "c", 2)])
    accounts = ["a", "b", "c", "yen", "@opening"]
    peeked = [bank.get_balance(account) for account in accounts]
    assert balance_calls(bank) == 0
    assert peeked == [bank.get_balance(account, timeout_s=60) for account in accounts]
    assert bank.get_balance("a", read=Stale()) != peeked[0]
    with pytest.raises(AccountNotFound):
        bank.get_balance("unknown")


def test_python_without_the_gil_makes_a_call_for_each_balance(monkeypatch):
    monkeypatch.setattr(sys, "_is_gil_enabled", lambda: False, raising=False)
    with open_bank(":memory:") as bank:
        bank.submit(OPENING)
        assert (bank.get_balance("b").balance, balance_calls(bank)) == (0, 1)


def test_balance_beside_a_busy_thread_makes_a_call_and_so_lets_that_thread_run(bank, monkeypatch):
    monkeypatch.setattr(inbox, "BUSY_THREAD_S", 3600)
    with ThreadPoolExecutor() as threads:
        threads.submit(pay, bank).result()
    assert (bank.get_balance("b").balance, balance_calls(bank)) == (1, 1)


@pytest.mark.parametrize(
    "doubt",
    [
        lambda box, _: box.close(),
        lambda box, _: box.attach(None),
        lambda box, _: setattr(box, "_process", 0),  # as in a forked child
        lambda _, node: setattr(node, "links", {"n2": "a link"}),
        lambda _, node: setattr(node.replica, "is_current_leader", False),
        lambda _, node: setattr(node, "calls_under_way", 1),
        lambda _, node: setattr(node.loop, "is_running", False),
        lambda _, node: setattr(node.backup_gate, "may_show_all", False),
    ],
)
def test_balance_needs_a_call_if_the_ledger_may_be_out_of_date(doubt):
    replica = SimpleNamespace(is_current_leader=True, ledger=SimpleNamespace(peek_balance=lambda *_: "a balance"))
    node = SimpleNamespace(links={}, calls_under_way=0, replica=replica, loop=SimpleNamespace(is_running=True))
    node.backup_gate = SimpleNamespace(may_show_all=True)
    box = inbox.Inbox(time.time_ns)
    box.attach(node)
    assert box.peek_balance("a") == "a balance"
    doubt(box, node)
    assert box.peek_balance("a") is None


def test_hold_that_is_due_needs_a_call(tmp_path):
    ahead_ns = 0
    with SyncEmbeddedBank(make_node(tmp_path / "bank", clock_ns=lambda: time.time_ns() + ahead_ns)) as bank:
        bank.submit(OPENING)
        hold = bank.hold("a", "b", 7, expires_in=timedelta(hours=1))
        assert node_of(bank).replica.ledger.peek_balance("a", hold.expires_ns) is None
        ahead_ns = 10**13
        wait_until(lambda: bank.get_balance("a").held == 0)


@pytest.mark.seeds
def test_balance_shows_no_half_applied_entry_at_any_line_of_the_ledger(bank):
    ledger, seen, leg = node_of(bank).replica.ledger, set(), legs.transfer("a", "b", 1)

    def trace(frame, _event, _argument):
        ledger.peek_balance("d", 0)
        seen.add((peeked := ledger.peek_balance("b", 0)) and (peeked[0].balance, peeked[0].held))
        return trace if "ledger" in frame.f_code.co_filename else None

    async def start_tracing(_node):
        sys.settrace(trace)

    bank._node.run_in_node(start_tracing)
    bank.submit([leg, legs.open("d"), leg])
    assert not bank.try_submit([leg, legs.transfer("c", "a", 10**9)]).ok
    bank.dry_run([TransferRequest("a", "b", 1)])
    bank.transfer_many([TransferRequest("a", "b", 1)] * 200)
    bank.hold("b", "c", 2)
    assert seen == {None, (0, 0), (2, 0), (202, 0), (202, 2)}


@pytest.fixture
def frequent_switches():
    usual_s = sys.getswitchinterval()
    sys.setswitchinterval(1e-5)
    yield
    sys.setswitchinterval(usual_s)


@pytest.mark.seeds
@pytest.mark.parametrize("callers", [2, 4])
def test_balances_and_transfers_of_threads_are_linearizable(bank, monkeypatch, frequent_switches, callers):
    monkeypatch.setattr(inbox, "BUSY_THREAD_S", 0)
    history, clock, accounts = [], itertools.count(), ["x", "y", "z"]

    def record(caller, operation, ask, result_of):
        began, answer, ended = next(clock), ask(), next(clock)
        history.append(records.Record(caller, operation, began, ended, result_of(answer), answer.index))

    def run(caller):
        random = Random(caller)
        for step in range(60):
            (source, target), amount, tx_id = random.sample(accounts, 2), random.randrange(1, 999), f"{caller}-{step}"
            move = records.Move((tx_id,), (source,), (target,), (amount,))
            ask = partial(bank.transfer, source, target, amount, tx_id=tx_id)
            record(caller, move, ask, lambda done: records.Moved(bytes([done.status])))
            for account in accounts * 2:
                read, ask = records.Balance(account, LINEARIZABLE), partial(bank.get_balance, account)
                record(caller, read, ask, lambda answer: records.BalanceFound(answer.balance))

    for account in accounts:
        ask = partial(bank.create_account, account, initial_balance=10**6, tx_id=account)
        record(0, records.Open(account, 10**6, account), ask, lambda opened: records.Opened(True, opened.index))
    with ThreadPoolExecutor(callers) as threads:
        list(threads.map(run, range(callers)))
    assert balance_calls(bank) < sum(isinstance(call.operation, records.Balance) for call in history)
    assert witness.check(history) == []
    assert linearizability.search(history).verdict is linearizability.Verdict.LINEARIZABLE
