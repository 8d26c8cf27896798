"""`transfer_columns`: what it sends, and what its result says after refusals and failures."""

import pickle
import subprocess
import sys
from datetime import date, datetime
from importlib import import_module

import attrs
import numpy as np
import pytest

from bankd.client import TransferRequest
from bankd.client.core.batches import BATCHES_AHEAD_MAX
from bankd.embedded import open_bank
from bankd.errors import InvalidArgument, OutcomeUnknown
from tests.client.columns.helpers import DENIED
from tests.client.every_client import every_client
from tests.client.fake_server import Answer, DropAfter, Refuse


@every_client
async def test_rows_travel_in_requests_and_only_refused_ones_become_objects(client, server):
    done = await client.transfer_columns("a", ["b", "nobody", "b", "b", "b"], [600, 1, 500, 300, 100], batch_size=2)
    assert server.batch_rows == [2, 2, 1]
    assert done.reasons == ["OK", "INVALID_ACCOUNT", "INSUFFICIENT_FUNDS", "OK", "OK"]
    assert done.statuses == [f"COMMITTED_{reason}" for reason in done.reasons]
    assert list(done.refused) == [1, 2]
    assert (done.refused[2].tx_id, done.refused[2].available) == (done.tx_ids[2], 400)
    assert (done.ok, done.undecided, done.error, len(done)) == (False, [], None, 5)
    assert done.index == (await client.get_transfer_status(done.tx_ids[-1])).index


def test_no_rows_send_nothing(client, server):
    done = client.transfer_columns([], [], [], tx_ids=[])
    assert (done.ok, done.statuses, done.tx_ids, done.index, server.requests) == (True, [], [], 0, [])


def test_results_are_those_of_transfer_many(bank):
    bank.add_currency("JPY", exponent=0)
    bank.create_account("ann", initial_balance=100)
    bank.create_account("bob")
    bank.create_account("cold", state="frozen")
    bank.transfer("ann", "bob", 1, tx_id="taken")
    requests = [
        TransferRequest("ann", "bob", 10, "paid", memo="rent", reference="r-1"),
        TransferRequest("bob", "ann", 11, "back", reverses="paid"),
        TransferRequest("ann", "cold", 1, "frozen"),
        TransferRequest("ann", "bob", 2, "taken"),
        TransferRequest("ann", "bob", 1, "yen", currency="JPY"),
    ]
    sources, targets, amounts, *others, _value_dates, _labels = zip(*map(attrs.astuple, requests), strict=True)
    named = dict(zip(("tx_ids", "memos", "references", "reverses", "currencies"), others, strict=True))
    first, again = (bank.transfer_columns(sources, targets, amounts, **named) for _ in range(2))
    assert first.reasons == ["OK", "INVALID_REVERSAL", "ACCOUNT_FROZEN", "ID_CONFLICT", "CURRENCY_MISMATCH"]
    assert (first.repeated, again.repeated) == ([False] * 5, [True, True, True, False, True])
    expected = [transfer.to_dict() for transfer in bank.transfer_many(requests)]
    assert [transfer.to_dict() for transfer in again.transfers()] == expected
    assert [transfer.to_dict() for transfer in again.refused.values()] == expected[1:]
    assert again.statuses == [row["status"] for row in expected]
    assert pickle.loads(pickle.dumps(again)).to_dict() == dict(again)


def test_lost_answer_is_asked_for_again_and_pays_once(client, server):
    server.script(DropAfter())
    done = client.transfer_columns("a", "b", [1, 2])
    assert (done.ok, done.repeated, client.get_balance("b").balance) == (True, [False, False], 3)
    assert set(server.tx_id_counts.values()) == {2}


@every_client
async def test_no_request_starts_after_one_has_failed(client, server):
    server.script(Answer(), Refuse(DENIED))
    done = await client.transfer_columns("a", "b", [1] * 12, batch_size=1)
    paid = BATCHES_AHEAD_MAX - 1  # these were on their way
    assert done.reasons == ["OK", "PERMISSION_DENIED", *["OK"] * paid, *["NOT_SENT"] * (10 - paid)]
    assert done.undecided == [1, *range(2 + paid, 12)]
    assert (done.ok, done.refused, done.error.reason) == (False, {}, "PERMISSION_DENIED")
    assert (await client.get_balance("b")).balance == 1 + paid


@pytest.mark.slow
@pytest.mark.bank(seed=1)
@pytest.mark.parametrize("fault", ["lose_answer", "lose_request"])
def test_undecided_rows_are_sent_again_with_the_ids_of_the_result(bank, faulty_bank, fault):
    bank.create_account("ann", initial_balance=100)
    bank.create_account("bob")
    getattr(faulty_bank.faults, fault)()
    done = faulty_bank.transfer_columns("ann", "bob", [1] * 20, batch_size=2)
    assert done.reasons == ["OUTCOME_UNKNOWN"] * 16 + ["NOT_SENT"] * 4
    assert (done.undecided, set(done.statuses), type(done.error)) == (list(range(20)), {"UNKNOWN"}, OutcomeUnknown)
    assert done.transfers()[3].error.tx_id == done.tx_ids[3]
    again = faulty_bank.transfer_columns("ann", "bob", [1] * 20, tx_ids=done.tx_ids)
    assert (again.ok, sum(again.repeated)) == (True, 16 if fault == "lose_answer" else 0)
    assert bank.get_balance("bob").balance == 20


@pytest.mark.slow
@pytest.mark.bank(seed=1)
@pytest.mark.parametrize("as_columns", [True, False])
def test_dated_rows_whose_answer_is_lost_name_their_ids_and_are_paid_once(bank, faulty_bank, as_columns):
    def send():
        if as_columns:
            return faulty_bank.transfer_columns("ann", "bob", [5, 5], tx_ids=ids, value_dates=[day, day]).transfers()
        return faulty_bank.transfer_many([TransferRequest("ann", "bob", 5, id_, value_date=day) for id_ in ids])

    ids, day = ["one", "two"], date(2020, 2, 3)
    bank.create_account("ann", initial_balance=100)
    bank.create_account("bob")
    faulty_bank.faults.lose_answer()
    assert [(type(one.error), one.error.tx_id) for one in send()] == [(OutcomeUnknown, id_) for id_ in ids]
    assert [(one.ok, one.repeated, one.value_date) for one in send()] == [(True, True, day)] * 2
    assert bank.get_balance("bob").balance == 10


async def test_async_fixture_takes_columns(async_bank):
    tx_ids = async_bank.make_tx_ids(2)
    done = await async_bank.transfer_columns("ann", "bob", [1, 2], tx_ids=tx_ids)
    assert (done.tx_ids, done.reasons) == (tx_ids, ["INVALID_ACCOUNT"] * 2)


def test_embedded_bank_takes_columns(tmp_path):
    with open_bank(tmp_path / "bank") as bank:
        bank.create_account("ann", initial_balance=2)
        bank.create_account("bob")
        assert bank.transfer_columns("ann", "bob", [2, 1]).reasons == ["OK", "INSUFFICIENT_FUNDS"]


def test_request_that_texts_make_too_large_is_refused(client, server):
    with pytest.raises(InvalidArgument, match="use a smaller batch_size"):
        client.transfer_columns("a" * 128, "b" * 128, [1] * 8192, memos="m" * 256, batch_size=8192)
    assert not server.requests


@pytest.mark.tools
def test_lists_load_no_library_of_columns(server):
    program = (
        "import sys; from bankd.client import SyncBankClient\n"
        "with SyncBankClient(sys.argv[1]) as bank: assert bank.transfer_columns('a', ['b'], [1], memos=[None]).ok\n"
        "print(sorted({'numpy', 'pandas', 'polars', 'pyarrow'} & sys.modules.keys()))"
    )
    assert subprocess.check_output([sys.executable, "-c", program, server.address], text=True) == "[]\n"


DAY = date(2026, 11, 30)
DAYS = {
    "dates": lambda: [DAY, None],
    "texts": lambda: ["2026-11-30", ""],
    "numpy days": lambda: np.array([DAY, None], "datetime64[D]"),
    "numpy nanoseconds": lambda: np.array([DAY, None], "datetime64[ns]"),
    "pandas": lambda: (pd := import_module("pandas")).to_datetime(pd.Series(["2026-11-30", None])),
    "polars": lambda: import_module("polars").Series([DAY, None]),
    "arrow": lambda: import_module("pyarrow").array([DAY, None]),
}


@pytest.mark.slow
@pytest.mark.parametrize("days", DAYS.values(), ids=DAYS)
def test_value_dates_are_recorded(client, server, days):
    done = client.transfer_columns("a", "b", [1, 2], value_dates=days())
    assert [client.get_transfer_status(tx_id).value_date for tx_id in done.tx_ids] == [DAY, None]


@pytest.mark.parametrize("day", [DAY, np.datetime64(DAY, "ns")])
def test_rows_with_a_value_date_have_the_results_of_single_transfers(bank, day):
    bank.create_account("ann", initial_balance=100)
    bank.create_account("bob")
    bank.create_account("cold", state="frozen")
    bank.transfer("ann", "bob", 1, tx_id="taken")
    ids, targets = ["paid", "poor", "frozen", "typo", "taken"], ["bob", "bob", "cold", "eve", "bob"]
    amounts = [10, 500, 1, 1, 1]
    for repeated in (False, True):
        done = bank.transfer_columns("ann", targets, amounts, tx_ids=ids, memos="m", value_dates=day, batch_size=2)
        assert done.reasons == ["OK", "INSUFFICIENT_FUNDS", "ACCOUNT_FROZEN", "INVALID_ACCOUNT", "ID_CONFLICT"]
        assert done.repeated == [repeated] * 4 + [False]
    rows = zip(ids, targets, amounts, strict=True)
    singles = [bank.try_transfer("ann", to, amount, tx_id=id_, memo="m", value_date=DAY) for id_, to, amount in rows]
    assert done.transfers() == singles
    assert list(done.refused.values()) == singles[1:]


def test_dated_rows_are_not_repeated_after_the_clients_own_retry(client, server):
    server.script(DropAfter())
    done = client.transfer_columns("a", "b", [1, 2], value_dates=DAY)
    assert (done.ok, done.repeated, client.get_balance("b").balance) == (True, [False, False], 3)


@pytest.mark.parametrize(
    ("day", "error"), [("30.11.2026", InvalidArgument), (datetime(2026, 11, 30, 9), TypeError), (20261130, TypeError)]
)
def test_invalid_value_date_names_its_row_and_nothing_is_sent(client, server, day, error):
    with pytest.raises(error, match="row 2 of value_dates"):
        client.transfer_columns("a", "b", 1, value_dates=[DAY, DAY, day], batch_size=2)
    assert server.requests == []
