"""What Python programs pass where a client wants ids, amounts and times."""

from datetime import UTC, datetime, timedelta
from decimal import Decimal
from enum import Enum
from math import inf, nan
from uuid import UUID

import attrs
import pytest

from bankd.client import Stale, SyncBankClient, TransferRequest
from bankd.errors import InvalidArgument
from tests.client.fake_server import FakeServer

ID = UUID("01a292b6-1128-7ef2-b46d-36d721416952")


class Account(str, Enum):  # noqa: UP042 - as most programs have it: str() of a member is not what it holds
    RENT = "rent"


@attrs.frozen
class Int64:
    """As numpy's: no int, and yet a whole number."""

    value: int

    def __index__(self):
        return self.value


@pytest.fixture(scope="module")
def server():
    with FakeServer() as server:
        server.bank.open_account("a", 1000)
        server.bank.open_account("rent", 0)
        yield server


@pytest.fixture(scope="module")
def bank(server):
    with SyncBankClient(server.address) as bank:
        yield bank


def test_uuids_members_of_enums_and_other_libraries_numbers_are_taken(bank):
    source = ID
    amount = Int64(5)
    opened = bank.create_account(source, initial_balance=amount)
    paid = bank.transfer(source, Account.RENT, amount, tx_id=source, timeout_s=inf)
    [also_paid] = bank.transfer_many([TransferRequest("a", Account.RENT, amount)])
    assert (opened.account, opened.balance) == (str(ID), 5)
    assert (paid.tx_id, paid.source, paid.target, paid.amount) == (str(ID), str(ID), "rent", 5)
    assert {type(value) for row in (paid, also_paid) for value in (row.source, row.target, row.amount)} == {str, int}
    assert bank.get_balance(Account.RENT, at_least=amount).balance == 10
    assert bank.get_transfer_status(source) == paid


WRONG = [
    ("amount must be an int of minor units, not float", lambda bank: bank.transfer("a", "rent", 1.0)),
    ("amount must be an int of minor units, not Decimal", lambda bank: bank.transfer("a", "rent", Decimal(1))),
    ("amount must be an int of minor units, not bool", lambda bank: bank.transfer("a", "rent", True)),
    ("source must be str or UUID, not int", lambda bank: bank.transfer(17, "rent", 1)),
    ("target must be str or UUID, not bytes", lambda bank: bank.try_transfer("a", b"rent", 1)),
    ("tx_id must be str or UUID, not int", lambda bank: bank.transfer("a", "rent", 1, tx_id=17)),
    ("row 1: amount must be", lambda bank: bank.transfer_many([TransferRequest("a", "rent", n) for n in (1, "2")])),
    ("row 0: tx_id must be", lambda bank: bank.transfer_many([TransferRequest("a", "rent", 1, tx_id=17)] * 2)),
    ("row 0 must be a TransferRequest, not tuple", lambda bank: bank.transfer_many([("a", "rent", 1)])),
    ("batch_size must be an int, not float", lambda bank: bank.transfer_many([], batch_size=1e3)),
    ("initial_balance must be", lambda bank: bank.create_account("c", initial_balance=0.5)),
    ("tx_id must be", lambda bank: bank.create_account("c", tx_id=17)),
    ("account must be str or UUID, not NoneType", lambda bank: bank.get_balance(None)),
    ("account must be", lambda bank: bank.get_account(17)),
    ("tx_id must be", lambda bank: bank.get_transfer_status(17)),
    ("at_least must be an int, not str", lambda bank: bank.get_balance("a", at_least="7")),
    ("at_least must be 0 or more, not -1", lambda bank: bank.get_balance("a", at_least=-1)),
    ("read must be a read mode such as Stale", lambda bank: bank.get_balance("a", read="stale")),
    ("read must be a read mode such as Stale", lambda bank: bank.get_balance("a", read=Stale)),
    ("limit must be an int, not float", lambda bank: bank.list_accounts(limit=10.0)),
    ("page_token must be", lambda bank: bank.list_accounts(page_token=17)),
    ("account must be", lambda bank: bank.list_transfers(17)),
    ("since has no time zone", lambda bank: bank.list_transfers(since=datetime(2026, 11, 1))),
    ("until must be an int of nanoseconds, a date or a datetime, not float",
     lambda bank: bank.list_transfers(until=1.5)),
    ("until must be a time from 1970 on", lambda bank: bank.list_transfers(until=-1)),
    ("since is 1790000000, which as nanoseconds", lambda bank: bank.list_transfers(since=1_790_000_000)),
    ("until is 1790000000000, which as nanoseconds", lambda bank: next(bank.iter_transfers(until=1_790_000_000_000))),
    ("at is 1790000000000000, which as nanoseconds",
     lambda bank: bank.get_balance_at("a", at=1_790_000_000_000_000)),
    ("iter_transfers has no argument 'from_'", lambda bank: next(bank.iter_transfers(from_="a"))),
    ("give either at or at_index", lambda bank: bank.get_balance_at("a")),
    ("at_index must be 1 or more", lambda bank: bank.get_balance_at("a", at_index=0)),
    ("timeout_s must be a number of seconds, not str", lambda bank: bank.get_balance("a", timeout_s="5")),
    ("timeout_s must be a number of seconds, not timedelta",
     lambda bank: bank.transfer("a", "rent", 1, timeout_s=timedelta(1))),
    ("timeout_s must be a number of seconds, not nan", lambda bank: bank.get_balance("a", timeout_s=nan)),
    ("timeout_s must be a number of seconds, not str", lambda _bank: SyncBankClient(timeout_s="5")),
    ("read must be a read mode such as Stale", lambda _bank: SyncBankClient(read="stale")),
]  # fmt: skip


@pytest.mark.parametrize(("said", "call"), WRONG, ids=lambda value: value if isinstance(value, str) else "")
def test_argument_that_is_wrong_is_named_and_nothing_is_sent(server, bank, said, call):
    before = len(server.requests)
    with pytest.raises((TypeError, ValueError), match=f"^{said}"):
        call(bank)
    assert len(server.requests) == before


@pytest.mark.slow
def test_batch_that_its_memos_make_larger_than_a_request_is_refused_and_nothing_is_sent(server, bank):
    rows = [TransferRequest("a" * 128, "b" * 128, 1, f"{number:0128}", "m" * 256) for number in range(8192)]
    before = len(server.requests)
    with pytest.raises(InvalidArgument, match="use a smaller batch_size"):
        bank.transfer_many(rows, batch_size=len(rows))
    assert len(server.requests) == before


@pytest.mark.parametrize(
    "beginning", [0, 1, datetime.min.replace(tzinfo=UTC), datetime(1970, 1, 1, 0, 0, 2, tzinfo=UTC)]
)
def test_time_before_every_transfer_is_not_taken_for_a_wrong_unit(beginning):
    with FakeServer() as server, SyncBankClient(server.address) as bank:
        bank.try_transfer("a", "b", 1)
        assert len(bank.list_transfers(since=beginning).transfers) == 1
        assert bank.list_transfers(until=beginning).transfers == ()
