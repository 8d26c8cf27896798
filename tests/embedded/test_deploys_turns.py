"""Instances of an embedded bank take turns on one archive: standbys, takeovers, and what their clients see."""

import pickle
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import timedelta
from itertools import count, islice, pairwise

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import sessionmaker

from bankd import Stale, TransferRequest, legs, open_bank
from bankd.client.toolkit.reads import read_log
from bankd.embedded import backup
from bankd.embedded.shipping import Shipping
from bankd.errors import ArchiveUnreachable, BankError, BankReplaced, OutcomeUnknown, Unavailable
from bankd.server.node.replica_driver.backup_gate import BackupGate
from bankd.shipper import bases, core, following, ownership
from bankd.shipper.source import NO_ENTRIES
from bankd.sql.sqlalchemy import Mirror, Outbox, add_tables
from bankd.storage.archive.folder_store import FolderStore
from bankd.types import BATCH_TRANSFERS_MAX, HoldState
from tests.embedded.deploys import KINDS, files_of, for_each_kind, paid_ids, pay_when_possible
from tests.embedded.deploys import instances as instances
from tests.embedded.deploys import kind as kind
from tests.embedded.helpers import free_address
from tests.markers import marked
from tests.shipper.harness import REQUESTS, ends, pay
from tests.waiting import GIVE_UP_S, SHORT_S, wait_for_error, wait_until

long = pytest.mark.faults

WRITES = REQUESTS | {
    "columns": lambda bank: bank.transfer_columns(["ann"] * 2, ["bob"] * 2, [1, 2], tx_ids=["c1", "c2"]),
    "second hold": lambda bank: bank.hold("ann", "bob", 5, tx_id="held again"),
    "extension": lambda bank: bank.extend_hold("held again", 2, tx_id="extended"),
    "release": lambda bank: bank.release("held again", tx_id="released"),
    "reservation": lambda bank: bank.reserve(["ann"], "bob", 5, tx_id="reserved"),
    "settlement": lambda bank: bank.settle("reserved", 3, tx_id="settled"),
    "spending": lambda bank: bank.spend(["bob", "ann"], "shop", 3, tx_id="spent"),
    "refund": lambda bank: bank.reverse_transaction("legs", tx_id="refunded"),
    "declined transaction": lambda bank: bank.try_submit([legs.transfer("fees", "bob", 5)], tx_id="no money"),
    "closed account": lambda bank: bank.close_account("tax", tx_id="closed"),
    "id conflict": lambda bank: bank.try_transfer("ann", "bob", 6, tx_id="one"),
}


@pytest.fixture
def _without_renewals(monkeypatch):
    """An idle owner then writes nothing to the archive, however long a test takes."""
    monkeypatch.setattr(core, "renewal_s", lambda owner, now_ns: 100 * GIVE_UP_S)


def outcome_of(write, bank):
    try:
        return repr(write(bank))
    except BankError as error:
        return f"{type(error).__name__}: {error}"


# A standby


@long
@for_each_kind
@pytest.mark.usefixtures("_without_renewals")
def test_standby_answers_reads_and_repeated_writes_as_the_owner_does_and_changes_nothing(instances):
    old = instances.start_first()
    for write in WRITES.values():
        write(old)
    expected = {name: outcome_of(write, old) for name, write in WRITES.items()}
    pay(old, "last")
    old.backup.wait()
    before = files_of(instances.archive)
    new = instances.start("new")
    assert new.get_balance("bob") == old.get_balance("bob")
    assert new.list_accounts() == old.list_accounts()
    assert new.dry_run([TransferRequest("ann", "bob", 1, "tried")])
    new.backup.wait()
    assert new.backup.status().ok
    for name, write in WRITES.items():
        answer = outcome_of(write, new)
        assert files_of(instances.archive) == before, name
        assert answer == expected[name]
    instances.close("new")
    assert files_of(instances.archive) == before


@pytest.mark.parametrize("kind", [KINDS[0], *marked(long, KINDS[1:])])
def test_reads_of_a_standby_are_fresh(instances):
    old, new = instances.start_first(), instances.start("new")
    for number in range(3):
        index = pay(old, f"order {number}")
        assert new.get_balance("bob").balance == number + 2
        assert pay(new, f"order {number}") == index
    assert ends(instances.archive) == [index]


@long
@pytest.mark.parametrize("ending", ["close", "kill", None], ids=["closed", "killed", "running"])
@pytest.mark.parametrize("is_read_only", [False, True], ids=["writing key", "reading key"])
@pytest.mark.nightly
def test_read_never_shows_an_expired_hold_as_open(instances, ending, is_read_only):
    old = instances.start_first()
    old.hold("ann", "bob", 5, tx_id="held", expires_in=timedelta(seconds=1))
    expires_at = old.get_hold("held").expires_at
    if ending:
        getattr(instances, ending)("old")
    wait_until("the hold is due", lambda: expires_at.now(expires_at.tzinfo) > expires_at)
    if is_read_only:
        instances.read_only.add("new")
    new = instances.start("new")
    with suppress(*[Unavailable] * (is_read_only and bool(ending))):  # It cannot record the expiry.
        assert new.get_balance("ann").held == 0
        assert new.get_hold("held").state is HoldState.EXPIRED


@long
@pytest.mark.usefixtures("_without_renewals")
def test_standby_whose_clock_is_ahead_neither_takes_the_bank_nor_expires_a_hold(instances, monkeypatch):
    old = instances.start_first()
    old.hold("ann", "bob", 5, tx_id="held", expires_in=timedelta(hours=1))
    old.backup.wait()
    before = ends(instances.archive)
    instances.set_silence_s(0)
    monkeypatch.setattr(ownership.Watch, "is_gone", lambda *_: False)
    new = instances.start("new")
    assert new.get_balance("ann").held == 5
    # This is what an instance sees whose clock is two hours ahead.
    monkeypatch.setattr(BackupGate, "_waits_for_expiry", lambda gate, *_: gate.follows)
    monkeypatch.setattr(FolderStore, "stored_ns", lambda *_: time.time_ns() - 7200 * 10**9)
    with pytest.raises(Unavailable, match=r"clock of .* is 7\d+ s ahead of the store's"):
        new.get_balance("ann")
    assert ends(instances.archive) == before
    instances.kill("old")
    monkeypatch.setattr(following, "SILENT_S", -1)  # The store's own clock now shows that the owner is gone.
    assert new.get_balance("ann").held == 5


@long
@pytest.mark.parametrize("kind", KINDS[:2])
def test_standby_closes_without_waiting_for_its_timeout_while_the_owner_pays(instances, monkeypatch):
    old, real, results = instances.start_first(), Shipping.release, []
    instances.start("new")

    def pay_and_release(*arguments):
        pay(old)
        results.append(real(*arguments))
        return results[-1]

    with monkeypatch.context() as patch:
        patch.setattr(Shipping, "release", pay_and_release)
        patch.setattr(backup, "FINISH_S", GIVE_UP_S)
        instances.close("new")
    assert results == [True]


@long
@pytest.mark.usefixtures("_without_renewals")
def test_standby_with_a_full_disk_leaves_the_bank_to_its_owner(instances):
    instances.start_first().backup.wait()
    before = ends(instances.archive)
    new = instances.start("new", settings={"storage.min_free": "100000GiB"})
    wait_for_error(BankError, "min_free", new.transfer, "ann", "bob", 1, tx_id="no room")
    assert ends(instances.archive) == before


@long
@for_each_kind
@pytest.mark.parametrize("is_owner_running", [False, True], ids=["closed", "running"])
@pytest.mark.usefixtures("_without_renewals")
def test_key_that_only_reads_gives_fresh_reads_and_refuses_new_writes(instances, is_owner_running):
    instances.start_first().backup.wait()
    if not is_owner_running:
        instances.close("old")
    before = files_of(instances.archive)
    instances.read_only.add("laptop")
    laptop = instances.start("laptop")
    assert laptop.transfer("ann", "bob", 1, tx_id="first").repeated
    with pytest.raises(Unavailable, match="may only read"):
        pay(laptop, "from the laptop")
    assert paid_ids(laptop) == ["first"]
    assert files_of(instances.archive) == before
    instances.run("new", "second")
    assert paid_ids(laptop) == ["first", "second"]
    instances.assert_archive_has("first", "second")


@long
@pytest.mark.nightly
def test_standby_copies_an_entry_of_the_largest_size(instances):
    old, new = instances.start_first(), instances.start("new")
    index = read_log(old, NO_ENTRIES, GIVE_UP_S).applied_index
    batch = [
        TransferRequest("ann", "bob", 1, f"{row:064}", memo=f"{row:0256}", reference=f"{row:064}")
        for row in range(BATCH_TRANSFERS_MAX)
    ]
    assert all(old.transfer_many(batch, batch_size=len(batch)))
    assert max(map(len, read_log(old, index, GIVE_UP_S).bodies)) > 3_000_000
    assert new.get_balance("bob").balance == 1 + len(batch)
    pay(new, "second")
    assert len(ends(instances.archive)) == 1


# A takeover


@long
@for_each_kind
def test_first_new_write_takes_over_and_the_old_instance_fails_with_one_class_of_errors(instances):
    old, new = instances.start_first(), instances.start("new")
    pay(old, "second")
    pay(new, "third")
    with pytest.raises(BankReplaced, match=r"/new.*/old") as read:
        old.get_balance("bob")
    with pytest.raises(BankReplaced) as write:
        pay(old, "late")
    for error in read.value, write.value, old.try_transfer("ann", "bob", 1, tx_id="late").error:
        assert isinstance(error, BankReplaced)
        assert isinstance(error, Unavailable)
        assert error.is_bank_replaced
        copy = pickle.loads(pickle.dumps(error))
        assert (type(copy), str(copy), copy.reason) == (type(error), str(error), error.reason)
    assert paid_ids(old, read=Stale())[:2] == ["first", "second"]
    instances.assert_archive_has("first", "second", "third")


@long
@for_each_kind
@pytest.mark.parametrize("call", ["transfer", "try_transfer"])
def test_write_that_was_stored_just_before_a_takeover_has_an_unknown_outcome(instances, call):
    old, new = instances.start_first(), instances.start("new")
    is_stored, has_paid = threading.Event(), threading.Event()

    def lose_the_response(name, object_name):
        if name == "old" and "/log/" in object_name and not is_stored.is_set():
            is_stored.set()
            has_paid.wait(GIVE_UP_S)
            raise ArchiveUnreachable("the response is lost")

    def pay_there():
        if call == "try_transfer":
            return old.try_transfer("ann", "bob", 1, tx_id="second").error
        with pytest.raises(BankReplaced) as raised:
            pay(old, "second")
        return raised.value

    instances.after_put = lose_the_response
    with ThreadPoolExecutor(1) as thread:
        paying = thread.submit(pay_there)
        is_stored.wait(GIVE_UP_S)
        pay(new, "third")
        has_paid.set()
        error = paying.result()
    for one in error, pickle.loads(pickle.dumps(error)):
        assert isinstance(one, BankReplaced)
        assert isinstance(one, OutcomeUnknown)
        assert one.tx_id == "second"
    assert new.transfer("ann", "bob", 1, tx_id="second").repeated
    instances.assert_archive_has("first", "second", "third")


@long
@for_each_kind
@pytest.mark.parametrize("ending", ["close", "kill"])
@pytest.mark.parametrize("has_noticed", [False, True], ids=["idle", "refusing"])
def test_old_instance_goes_on_when_the_new_one_has_ended(instances, ending, has_noticed):
    old = instances.start_first()
    pay(instances.start("new"), "second")
    if has_noticed:
        with pytest.raises(BankReplaced):
            pay(old, "third")
    getattr(instances, ending)("new")
    if ending == "kill":
        instances.set_silence_s(0)
    pay_when_possible(old, "third")
    assert paid_ids(old) == ["first", "second", "third"]
    instances.assert_archive_has("first", "second", "third")


@long
@for_each_kind
@pytest.mark.nightly
def test_old_instance_goes_on_if_the_new_one_dies_right_after_its_claim(instances):
    old, new = instances.start_first(), instances.start("new")

    def cut_off_after_the_claim(name, object_name):
        if name == "new" and "/log/" in object_name:
            instances.cut_off.add(name)

    def has_claimed():
        assert not new.try_transfer("ann", "bob", 1, tx_id="never", timeout_s=SHORT_S)
        return instances.cut_off

    instances.after_put = cut_off_after_the_claim
    wait_until("the new instance has claimed", has_claimed)
    instances.kill("new")
    instances.set_silence_s(0)
    pay(old, "second")
    instances.assert_archive_has("first", "second")


FREEZABLE = """
import sys
from bankd import errors, open_bank

with open_bank(sys.argv[1], backup=sys.argv[2], timeout_s=60) as bank:
    bank.transfer("ann", "bob", 1, tx_id="second")
    print(bank.get_balance("bob").balance, flush=True)
    input()
    try:
        print(bank.get_balance("bob").balance)
    except errors.BankReplaced:
        print("replaced")
"""


@long
@pytest.mark.processes
@pytest.mark.parametrize("has_closed", [False, True], ids=["successor runs", "successor has closed"])
@pytest.mark.nightly
def test_woken_instance_shows_no_outdated_balance(instances, has_closed):
    instances.start_first()
    instances.close("old")
    command = [sys.executable, "-c", FREEZABLE, instances.place / "frozen", instances.archive]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as frozen:
        try:
            assert frozen.stdout.readline() == "2\n"
            frozen.send_signal(signal.SIGSTOP)
            print(file=frozen.stdin, flush=True)
            pay(instances.start("new"), "third")
            if has_closed:
                instances.close("new")
            frozen.send_signal(signal.SIGCONT)
            assert frozen.stdout.readline() == ("3\n" if has_closed else "replaced\n")
        finally:
            frozen.kill()


# Two instances with traffic


@long
def test_bank_follows_traffic_that_is_switched_back_to_an_instance_which_has_kept_running(instances):
    blue = instances.start_first("blue")
    pay(instances.start("green"), "second")
    with pytest.raises(BankReplaced):
        pay(blue, "third")
    instances.set_keeping_s(0)
    pay_when_possible(blue, "third")
    instances.assert_archive_has("first", "second", "third")


@long
@pytest.mark.parametrize("kind", KINDS[:2])
def test_late_write_of_the_old_instance_does_not_lock_the_new_one_out(instances, monkeypatch):
    old = instances.start_first()
    pay(new := instances.start("new"), "second")
    monkeypatch.setattr(ownership, "PROBATION_S", 0)
    monkeypatch.setattr(ownership, "TURNS_S", 0)
    pay(old, "late")
    pay(new, "fourth")
    with pytest.raises(BankReplaced):
        pay(old, "later still")
    instances.assert_archive_has("first", "second", "late", "fourth")


@long
@for_each_kind
@pytest.mark.nightly
def test_of_two_instances_with_traffic_one_pays_and_the_other_names_both(instances):
    banks = {"old": instances.start_first(), "new": instances.start("new")}
    paid, unknown, errors, is_over = {"old": [], "new": []}, [], [], threading.Event()

    def keep_paying(name, caller):
        for tx_id in (f"{name} {caller} {number}" for number in count()):
            if result := banks[name].try_transfer("ann", "bob", 1, tx_id=tx_id):
                paid[name].append(tx_id)
            else:
                errors.append((name, result.error))
                unknown.extend([tx_id] * isinstance(result.error, OutcomeUnknown))
            if is_over.wait(0.02):
                return

    with ThreadPoolExecutor(4) as threads:
        running = [threads.submit(keep_paying, name, caller) for name in banks for caller in range(2)]
        try:
            wait_until("one pays, and the other fails", lambda: len(paid["new"]) >= 30 and len(errors) >= 30)
        finally:
            is_over.set()
    for one in running:
        one.result()
    assert {(name, isinstance(error, BankReplaced)) for name, error in errors} == {("old", True)}
    assert all("/old" in str(error) and "/new" in str(error) for _, error in errors)
    stored = paid_ids(banks["new"])
    acknowledged = {"first", *paid["old"], *paid["new"]}
    assert acknowledged <= set(stored) <= acknowledged | set(unknown)
    instances.assert_archive_has(*stored)


@long
@pytest.mark.nightly
def test_instances_that_are_restarted_when_replaced_do_not_take_the_bank_in_turn_forever(instances, monkeypatch):
    monkeypatch.setattr(ownership, "TURNS_S", 10 * GIVE_UP_S)
    instances.start_first("a")
    pay(instances.start("b"), "b takes it")
    instances.kill("a")
    pay(a := instances.start("a"), "a takes it back")
    instances.kill("b")
    b = instances.start("b")
    with pytest.raises(BankReplaced, match=r"two instances get writes.*/a.*/b"):
        pay(b, "third claim")
    pay(a, "a keeps it")
    assert paid_ids(b)[-1] == "a keeps it"
    pay(instances.start("c"), "a deploy takes it")
    instances.assert_archive_has("first", "b takes it", "a takes it back", "a keeps it", "a deploy takes it")


# Clients across a start


@pytest.fixture(params=["closed", "killed", "unshipped entry"])
def end_old(request, instances):
    def end(old):
        if request.param == "unshipped entry":
            instances.pay_in_vain("old", old, "unshipped")
        (instances.close if request.param == "closed" else instances.kill)("old")

    return end


@long
@pytest.mark.nightly
def test_page_tokens_and_positions_of_the_old_instance_work_in_the_new_one(instances, end_old):
    old = instances.start_first()
    pay(old, "second")
    token = old.list_transfers("bob", limit=1).next_page_token
    accounts_token = old.list_accounts(limit=1).next_page_token
    position = old.list_changes().position
    end_old(old)
    instances.run("idle")
    pay(new := instances.start("new"), "third")
    assert paid_ids(new, page_token=token)[0] == "second"
    assert [one.account for one in new.list_accounts(page_token=accounts_token).accounts] == ["bob"]
    assert next(iter(new.watch(after=position))).transfer.tx_id == "third"


@long
@pytest.mark.nightly
def test_mirror_and_outbox_see_only_a_restart(instances, end_old, request):
    engine, metadata = sa.create_engine(f"sqlite:///{instances.place}/shop.db"), sa.MetaData()
    request.addfinalizer(engine.dispose)
    add_tables(metadata)
    metadata.create_all(engine)
    sessions, statements = sessionmaker(engine), []

    def sell(bank, tx_id):
        outbox = Outbox(bank, sessions, name="shop")
        with sessions.begin() as session:
            outbox.add(session, [legs.transfer("ann", "bob", 1)], tx_id=tx_id)
        outbox.send(tx_id)
        assert outbox.check().ok
        statements.clear()
        Mirror(bank, sessions, transfers=True).catch_up()

    sell(old := instances.start_first(), "second")
    end_old(old)
    sa.event.listen(engine, "before_cursor_execute", lambda *arguments: statements.append(arguments[2]))
    sell(instances.start("new"), "third")
    assert not [statement for statement in statements if statement.startswith("DELETE FROM bankd_transfers")]
    with engine.begin() as connection:
        assert connection.exec_driver_sql("SELECT count(*) FROM bankd_transfers").scalar() == 3
        assert connection.exec_driver_sql("SELECT balance FROM bankd_balances WHERE account = 'bob'").scalar() == 3


@long
def test_remote_client_and_its_watch_see_only_a_restart(instances, end_old):
    address = free_address()
    old = instances.start_first(listen=address)
    with open_bank(f"bank://{address}/main", timeout_s=GIVE_UP_S) as remote, ThreadPoolExecutor(1) as thread:
        changes = remote.watch("bob", after=remote.list_changes().position)
        watching = thread.submit(lambda: [change.transfer.tx_id for change in islice(changes, 2)])
        index = pay(remote, "second")
        end_old(old)
        instances.start("new", listen=address)
        assert pay(remote, "second") == index
        pay(remote, "third")
        assert watching.result() == ["second", "third"]


# Costs


@long
@pytest.mark.nightly
@pytest.mark.usefixtures("_without_renewals")
def test_requests_of_a_start_and_of_a_payment_do_not_grow_with_the_starts_and_uploads_before(instances, monkeypatch):
    monkeypatch.setattr(bases, "INSTANCE_OBJECTS", 10)
    instances.start_first()
    instances.close("old")
    starts, payments = [], []
    for name in map(str, range(12)):
        pay(bank := instances.start(name))
        starts.append(instances.requests[name])
        counts = [instances.requests[name] for _ in range(20) if pay(bank)]
        payments.append(min(later - earlier for earlier, later in pairwise(counts)))
        instances.close(name)
    print(f"requests of each start: {starts}, and of its cheapest payment: {payments}")
    assert min(starts[-3:]) <= max(starts[:3]) + 10
    assert max(starts) <= 120
    assert max(payments) == payments[0] <= 8
