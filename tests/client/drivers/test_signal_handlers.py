"""A signal handler may raise, pay, or close the bank at any moment of a blocking call."""

import signal
from functools import partial
from itertools import count
from types import SimpleNamespace

import pytest

from bankd import open_bank
from bankd.base.system.signal_errors import SuppressOwn
from bankd.client import SyncBankClient, TransferRequest, legs
from bankd.errors import BankError, OutcomeUnknown, Unavailable
from tests.client.drivers.interrupts import call_with_handler, variables_with

pytestmark = pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")  # if it raises before the first step

THERE_AND_BACK = [legs.transfer("a", "b", 1), legs.transfer("b", "a", 1)]
TOKEN = "a-token-that-no-report-may-show"
CALLS = {
    "one": lambda bank: bank.try_transfer("a", "b", 1),
    "many": lambda bank: bank.transfer_many([TransferRequest("a", "b", 1)])[0],
    "fast transfer": lambda bank: as_result(bank.transfer, "a", "b", 1, tx_id=bank.make_tx_id()),
    "fast transaction": lambda bank: as_result(bank.submit, THERE_AND_BACK, tx_id=bank.make_tx_id()),
}
each_call = pytest.mark.parametrize(  # After two calls, the connection has answered one on the fast path.
    ("call", "calls_before"), [("one", 0), ("one", 1), ("many", 1), ("fast transfer", 2), ("fast transaction", 2)]
)


def as_result(write, *arguments, tx_id):
    try:
        return write(*arguments, tx_id=tx_id)
    except BankError as error:
        return SimpleNamespace(ok=False, error=error, tx_id=tx_id)


class Alarm(TimeoutError, RuntimeError, ValueError, KeyError, IndexError, TypeError):
    """An exception of every kind that the client catches somewhere."""


def ring(*_):
    raise Alarm


def ring_without_arguments(number, frame):
    del number, frame
    raise Alarm


@pytest.mark.parametrize("handler", [ring, partial(ring), ring_without_arguments])
def test_exception_of_a_real_handler_is_told_from_our_own(handler):
    with SuppressOwn(OSError):
        ring()
    before = signal.signal(signal.SIGUSR1, handler)
    try:
        with pytest.raises(Alarm), SuppressOwn(OSError):
            signal.raise_signal(signal.SIGUSR1)
    finally:
        signal.signal(signal.SIGUSR1, before)


@pytest.mark.seeds
@each_call
def test_exception_of_a_handler_reaches_the_program_without_the_token(server, call, calls_before):
    for moment in count(1):
        with SyncBankClient(server.address, token=lambda: TOKEN, timeout_s=60) as bank:
            for _ in range(calls_before):
                bank.get_balance("a")
            outcome, has_run = call_with_handler(partial(CALLS[call], bank), ring, moment)
            if not has_run:
                break
            assert isinstance(outcome, Alarm), moment
            assert variables_with(TOKEN, outcome) == []
    assert moment > 50


def pay_and_close_at(moment, bank, call):
    """Check that the handler pays, and that the interrupted call tells the truth. Return whether the handler ran."""
    paid = []

    def handler():
        paid.append(bank.try_transfer("shop", "b", 1).ok)
        bank.close()

    outcome, has_run = call_with_handler(partial(CALLS[call], bank), handler, moment)
    assert not isinstance(outcome, Exception), moment
    assert outcome.ok or isinstance(outcome.error, Unavailable | OutcomeUnknown), moment
    if has_run:
        assert paid == [True], moment
        with pytest.raises(Unavailable):
            bank.get_balance("a")
    if isinstance(outcome.error, Unavailable):
        with bank:
            assert bank.get_transfer_status(outcome.tx_id) is None, moment
    return has_run


@pytest.mark.seeds
@each_call
def test_handler_may_pay_and_close_the_client(server, call, calls_before):
    server.bank.open_account("shop", 10_000)
    for moment in count(1):
        with SyncBankClient(server.address, timeout_s=60, max_in_flight=1) as bank:
            for _ in range(calls_before):
                bank.get_balance("a")
            if not pay_and_close_at(moment, bank, call):
                break
            server.wait_unused()
    assert moment > 50


@pytest.fixture(params=[False, True], ids=["embedded", "shared"])
def embedded(request, tmp_path):
    """A closed bank, which a `with` block opens."""
    with open_bank(tmp_path, shared=request.param, timeout_s=60) as bank:
        for account in ("a", "b", "shop"):
            bank.create_account(account, initial_balance=10_000)
    return bank


@pytest.mark.nightly
@pytest.mark.seeds
@pytest.mark.filterwarnings("ignore::ResourceWarning")  # for a socket that was made at the moment of the exception
def test_handler_may_raise_or_pay_and_close_in_the_first_call_of_an_embedded_bank(embedded):
    for moment in count(1, 11):  # Each opening takes a while.
        with embedded:
            outcome, has_run = call_with_handler(partial(CALLS["one"], embedded), ring, moment)
            assert isinstance(outcome, Alarm) == has_run, moment
            if not pay_and_close_at(moment, embedded, "one"):
                break
    assert moment > 50


@pytest.mark.seeds
def test_handler_may_close_a_bank_that_is_being_closed(embedded):
    for moment in count(1):
        with embedded:
            outcome, has_run = call_with_handler(embedded.close, embedded.close, moment)
        assert outcome is None, moment
        if not has_run:
            break
    assert moment > 15
