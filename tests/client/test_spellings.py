"""Each idea has one spelling that works everywhere."""

import pickle
from datetime import UTC, date, datetime

import attrs
import pytest

import bankd
import bankd.client
from bankd import AccountRequest, legs
from bankd.errors import TRY_LATER, AccountFrozen, InsufficientFunds, InvalidArgument
from tests import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.bank(start="2026-11-01T12:00+01:00")]

LISTS = ("accounts", "holds", "payments", "transfers")


@pytest.fixture
def bank(bank):
    bank.create_accounts([AccountRequest("ann", 100), AccountRequest("bob"), AccountRequest("eve")])
    return bank


@pytest.mark.parametrize("items", LISTS)
def test_one_loop_reads_the_pages_of_every_list(bank, items):
    for _ in range(3):
        bank.transfer("ann", "bob", 1)
        bank.hold("ann", "bob", 1)
    read_page = getattr(bank, f"list_{items}")
    pages = [read_page(limit=2, page_token=None)]
    while pages[-1].more and len(pages) < 9:
        pages.append(read_page(limit=2, page_token=pages[-1].next_page_token))
    assert (len(pages[0]), bool(pages[0]), pages[-1].next_page_token) == (2, True, "")
    assert [item for page in pages for item in page] == list(getattr(read_page(), items))


def test_list_begins_after_the_id_that_is_its_page_token(bank):
    assert [account.account for account in bank.list_accounts(page_token="ann")] == ["bob", "eve"]
    assert [account.account for account in bank.iter_accounts(after="ann")] == ["bob", "eve"]
    for tx_id in "abc":
        bank.hold("ann", "bob", 1, tx_id=tx_id)
    assert [hold.tx_id for hold in bank.list_holds(page_token="a")] == ["b", "c"]


@pytest.mark.parametrize("settings", [{}, {"floor": -5}])
def test_tx_id_opens_an_account_once(bank, settings):
    assert [bank.create_account("new", tx_id="key", **settings).repeated for _ in range(2)] == [False, True]


def test_holds_and_requests_have_a_tx_id(bank):
    assert bank.hold("ann", "bob", 1, tx_id="key").tx_id == "key"
    request = AccountRequest("new", tx_id="key")
    assert request == AccountRequest("new", 0, "key") == pickle.loads(pickle.dumps(request))
    assert attrs.evolve(request, initial_balance=1).tx_id == "key"


def test_request_that_0_12_0_has_pickled_keeps_its_key():
    stored = (
        b"cbankd.client.core.openings\nAccountRequest\n)\x81"
        b"(dVaccount\nVnew\nsVinitial_balance\nI5\nsVrequest_id\nVkey\nsb."
    )
    assert pickle.loads(stored) == AccountRequest("new", 5, tx_id="key")


def test_past_balance_takes_at_and_at_index_and_a_string_is_exact_to_the_nanosecond(bank):
    first, second = bank.transfer("ann", "bob", 1), bank.transfer("ann", "bob", 2)
    for moment in ({"at_index": first.index}, {"at": second["time"]}, {"at": second.time_ns}):
        assert bank.get_balance_at("bob", **moment).balance == 1


READS = {
    "list_transfers": lambda bank, time: bank.list_transfers(since=time),
    "list_payments": lambda bank, time: bank.list_payments(until=time),
    "list_accounts": lambda bank, time: bank.list_accounts(at=time),
    "sum_balances": lambda bank, time: bank.sum_balances(at=time),
    "get_balance_at": lambda bank, time: bank.get_balance_at("bob", at=time, timezone="Asia/Tokyo"),
    "trial_balance": lambda bank, time: bank.trial_balance(at=time, timezone="Asia/Tokyo"),
    "statement": lambda bank, time: bank.statement("bob", since=time, timezone="Asia/Tokyo"),
    "turnover": lambda bank, time: bank.turnover(until=time, timezone="Asia/Tokyo", by="time"),
    "spend_until": lambda bank, time: legs.open("new", spend_until=time),
}


def test_iso_string_means_the_same_as_its_date_or_datetime(bank):
    for time in ("2026-11-01T14:00Z", "2026-11-01T16:00Z", "2026-11-02", "2026-11-03"):
        bank.clock.set(time)
        bank.transfer("ann", "bob", 1)
    for name, read in READS.items():
        assert read(bank, "2026-11-02") == read(bank, date(2026, 11, 2)), name
        assert read(bank, "2026-11-01T17:30+02:00") == read(bank, datetime(2026, 11, 1, 15, 30, tzinfo=UTC)), name


def test_string_that_needs_a_guess_is_refused(bank):
    for read in READS.values():
        with pytest.raises(ValueError, match="has no time zone"):
            read(bank, "2026-11-02T00:00")
        for wrong in ("", "02/11/2026", "2026-11-31", "1793577600", "9" * 100_000):
            with pytest.raises(ValueError, match=r"^.{2,66} is not a time"):
                read(bank, wrong)


def test_reverse_takes_a_result(bank):
    order = [legs.transfer("ann", "bob", 3), legs.transfer("ann", "eve", 4)]
    bank.reverse(bank.transfer("ann", "bob", 5), 4)
    bank.reverse(bank.submit(order))
    bank.reverse_transaction(bank.get_payment(bank.submit(order).tx_id))
    assert bank.get_balance("ann").balance == 99
    with pytest.raises(TypeError, match="original must be"):
        bank.reverse(7)


def test_result_of_an_id_conflict_does_not_reverse_the_other_payment(bank):
    bank.transfer("ann", "bob", 5, tx_id="key")
    with pytest.raises(ValueError, match="belongs to another write"):
        bank.reverse(bank.try_transfer("ann", "eve", 1, tx_id="key"))
    assert bank.get_balance("bob").balance == 5


def test_get_hold_takes_a_result(bank):
    hold = bank.hold("ann", "bob", 5)
    placed = bank.get_transaction(hold.tx_id)
    for result in (hold, placed, placed.legs[0], bank.capture(hold, 3)):
        assert bank.get_hold(result).captured == 3


def test_get_hold_finds_the_only_hold_of_a_transaction(bank):
    price, deposit = legs.transfer("ann", "bob", 1), legs.hold("ann", "bob", 5)
    hold = bank.get_hold(bank.submit([price, deposit], tx_id="rental"))
    assert hold.tx_id == "rental#2"
    assert bank.get_hold(bank.submit([legs.capture(hold, 3), price])).captured == 3
    assert bank.get_hold(bank.submit([price])) is None
    with pytest.raises(ValueError, match="2 holds"):
        bank.get_hold(bank.submit([deposit, deposit]))


def test_try_later_catches_a_lost_response_but_no_refusal(faulty_bank):
    faulty_bank.faults.lose_answer()
    with pytest.raises(TRY_LATER):
        faulty_bank.create_account("ann")
    assert not any(issubclass(refusal, TRY_LATER) for refusal in (InsufficientFunds, AccountFrozen))


def test_arguments_of_calls_can_be_imported_from_bankd():
    for name in ("legs", "NO_FLOOR", "NEVER", "Limit", "TransferRequest", "Stale"):
        assert getattr(bankd, name) is getattr(bankd.client, name)
        assert name in dir(bankd)


@pytest.mark.tools
@pytest.mark.parametrize(
    "source",
    [
        "from bankd import open_bank\nbank = open_bank('b')\nbank.",
        "from bankd import open_bank\nwith open_bank('b') as bank:\n    bank.",
        "from bankd import open_bank_async\nasync def f():\n  async with open_bank_async('b') as bank:\n    bank.",
        "from bankd import legs\nlegs.",
    ],
)
def test_jedi_completes_the_calls(source, tmp_path, monkeypatch):
    import jedi

    monkeypatch.setattr(jedi.settings, "cache_directory", tmp_path)
    script = jedi.Script(source, project=jedi.Project(ROOT), environment=jedi.InterpreterEnvironment())
    assert "transfer" in [completion.name for completion in script.complete()]


def test_invalid_id_of_an_opening_is_called_tx_id_and_keeps_its_reason(bank):
    with pytest.raises(InvalidArgument, match=r"^tx_id ") as raised:
        bank.create_account("joe", tx_id="")
    assert (raised.value.reason, raised.value.metadata) == ("REQUEST_ID_INVALID", {"request_id": ""})
