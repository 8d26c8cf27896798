"""Each condition of a list selects the right rows, alone and with any other, and only a scan has short pages (K47)."""

from functools import cache
from itertools import product
from random import Random

import attrs
import pytest

from bankd.core.labels import pack_labels
from bankd.core.ledger.queries import (
    ListTransfers,
)
from bankd.core.ledger.reads import history, plan
from bankd.core.ledger.state import key_index
from bankd.types import LegKind, TransferStatus
from tests.core.ledger.bank import Bank, create, stamp
from tests.core.ledger.history_files import SpilledLedger
from tests.core.ledger.legs import (
    hold,
    pay,
    submit,
)
from tests.core.ledger.reads.history_pages import is_wanted, listed, whole_page
from tests.storage.replica.stored_files import StoredFiles

NAMES = ["a:1", "a:2", "b:1", "b:2"]
VALUES = {
    "labels": [{"job": "7"}, {"job": "70"}, {"job": "7", "team": "x"}],
    "reference": ["inv-1", "inv-10"],
    "memo": ["Straße", "tea"],
    "value_date": ["2026-10-01", "2026-11-01", "2026-12-01"],
    "caller": ["app", "app2"],
}
CONDITIONS = {
    "account": "a:1",
    "prefix": "a:",
    "labels": pack_labels({"job": "7"}),
    "reference": "inv-1",
    "caller": "app",
    "text": "STRASS",
    "value_date_min": "2026-11-01",
    "value_date_max": "2026-11-01",
    "amount_min": 3,
    "amount_max": 3,
    "statuses": (TransferStatus.COMMITTED_INSUFFICIENT_FUNDS,),
    "kinds": (LegKind.HOLD,),
    "since_ns": stamp(9),
    "until_ns": stamp(30),
    "until_index": 20,
}
TENANT = {"within": ("a:",), "prefix": "a:"}


@pytest.fixture(autouse=True)
def small_limits(monkeypatch):
    monkeypatch.setattr(plan, "SELECTED_ROWS_MAX", 6)
    monkeypatch.setattr(plan, "BANK_ROWS_MAX", 15)
    monkeypatch.setattr(history, "ROWS_READ_MAX", 12)
    monkeypatch.setattr(history, "VALUES_READ_MAX", 4)
    monkeypatch.setattr(history, "COLUMN_ROWS_MIN", 8)
    monkeypatch.setattr(history, "MERGED_ACCOUNTS_MAX", 2)
    monkeypatch.setattr(key_index, "CHUNK", 4)


@cache
def ledger_with(kinds, *, is_spilled=False):
    random, bank = Random(1), Bank(SpilledLedger(files=StoredFiles(file_rows=24)))
    bank.apply(*[create(name, 6) for name in NAMES])
    for number in range(40):
        values = {name: random.choice(choices) for name, choices in VALUES.items() if random.random() < 0.7}
        submit(bank, f"t{number}", random.choice(kinds)(*random.sample(NAMES, 2), random.randint(1, 5)), **values)
    if is_spilled:
        bank.ledger.spill()
        bank.ledger.forget()
    return bank.ledger


def whole_pages(ledger, query):
    pages = [whole_page(ledger, query)]
    while pages[-1].next:
        pages.append(whole_page(ledger, attrs.evolve(query, position=pages[-1].next)))
    return pages


@pytest.mark.parametrize("name", CONDITIONS)
@pytest.mark.parametrize("kinds", [(pay,), (pay, pay, pay, hold)], ids=["only transfers", "with holds"])
def test_a_list_has_exactly_the_rows_that_meet_both_of_two_conditions(kinds, name):
    ledger = ledger_with(kinds)
    rows = listed(ledger, kinds=tuple(LegKind))
    for other in [TENANT, *[{key: value} for key, value in CONDITIONS.items()]]:
        newest_first = name < min(other)  # Two conditions meet twice, and so get both directions.
        query = ListTransfers(limit=7, newest_first=newest_first, **{name: CONDITIONS[name]} | other)
        found = [row for page in whole_pages(ledger, query) for row in page.records]
        assert found == [row for row in rows if is_wanted(query, row)][:: -1 if query.newest_first else 1], query


@pytest.mark.parametrize("name", CONDITIONS)
def test_pages_are_the_same_with_history_files(name):
    young, old = ledger_with((pay,)), ledger_with((pay,), is_spilled=True)
    for account, newest_first in product([None, "b:1"], [False, True]):
        query = ListTransfers(limit=7, newest_first=newest_first, **{"account": account, name: CONDITIONS[name]})
        assert whole_pages(old, query) == whole_pages(young, query), query


SCANS = [{name: CONDITIONS[name]} for name in ("text", "caller", "amount_min", "amount_max", "statuses", "kinds")]
KEYS = [{name: CONDITIONS[name]} for name in ("reference", "labels")]
DATES = [{name: CONDITIONS[name]} for name in ("value_date_min", "value_date_max")]
USUAL = [{"kinds": (LegKind.TRANSFER,)}, {"statuses": (TransferStatus.COMMITTED_OK,)}, {"account": "a:1"}]


@pytest.mark.parametrize(
    ("asked", "end"),
    [
        *[(asked, None) for asked in [*KEYS, *DATES, *USUAL, {"prefix": "a:"}, TENANT]],
        *[(asked, 15) for asked in [*SCANS, {"prefix": "a"}]],
        *[(asked | {"account": "a:1"}, 6) for asked in [{"text": "x"}, {"prefix": "a:"}]],
        *[(asked | {"text": "x"}, 12) for asked in [*KEYS, *DATES]],
        ({"account": "a:1", "caller": "app"}, 12),
        *[(asked | TENANT, 6) for asked in [*KEYS, {"caller": "app"}]],
        (TENANT | {"text": "x"} | DATES[0], 12),
        ({"within": ("a",), "prefix": "a"} | DATES[0], 15),
    ],
)
def test_only_a_scan_stops_early_after_a_fixed_number_of_rows_or_of_selected_rows(asked, end):
    """Every second row has values. The prefix `a` has too many accounts for the index."""
    page = whole_page(alternating_ledger(), ListTransfers(**asked))
    assert (page.next and page.next.row) == end


@cache
def alternating_ledger():
    bank = Bank()
    bank.apply(create("a:1", 100), create("a:2"), create("another"))
    values = {"labels": {"job": "7"}, "reference": "inv-1", "value_date": "2026-11-01", "caller": "app"}
    for number in range(20):
        submit(bank, f"t{number}", pay("a:1", "a:2", 1), **{} if number % 2 else values)
    return bank.ledger


@pytest.mark.parametrize("account", [None, "a"])
def test_an_account_that_did_not_exist_is_not_taken_for_the_opening_account(account):
    bank = Bank()
    bank.apply(create("a"))
    bank.submit(("t", "a", "nobody", 1), ("u", "nobody", "a", 1))
    assert listed(bank.ledger, account=account, prefix="@") == []


@pytest.mark.parametrize("asked", [*KEYS, *DATES, *SCANS])
@pytest.mark.parametrize("kinds", [(pay,), (pay, pay, pay, hold)], ids=["only transfers", "with holds"])
def test_a_condition_holds_without_any_index_for_a_tenant_with_many_accounts(monkeypatch, kinds, asked):
    monkeypatch.setattr(history, "MERGED_ACCOUNTS_MAX", 1)
    ledger, rows = ledger_with(kinds), listed(ledger_with(kinds), kinds=tuple(LegKind))
    assert listed(ledger, **asked, **TENANT) == [
        row for row in rows if is_wanted(ListTransfers(**asked, **TENANT), row)
    ]


def test_a_prefix_labels_and_amounts_make_a_query_a_search():
    searches = [name for name, value in CONDITIONS.items() if ListTransfers(**{name: value}).is_search]
    assert searches == ["prefix", "labels", "amount_min", "amount_max"]
