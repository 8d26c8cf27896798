"""A node's page is full, or it is the last one, or it says that a scan has stopped."""

from datetime import date

import pytest

from bankd import open_bank
from bankd.client import NO_FLOOR, legs
from bankd.core.ledger.reads import history, plan
from bankd.core.ledger.state import accounts
from bankd.core.replica import reads
from bankd.storage.replica import history_reads
from tests.ages import aged
from tests.bankctl.harness import bankctl


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("old")


@pytest.fixture(scope="module")
def bank(folder):
    """ann has 30 old payments, which 100 of others follow, and a new one. The hotel has 30 holds, and a payment."""
    with aged(file_rows=32), open_bank(folder, timeout_s=60, shared=True) as bank:
        bank.submit([legs.open("cards", floor=NO_FLOOR), legs.open("ann"), legs.open("fees")])
        bank.transfer_columns("cards", "ann", [10] * 30)
        bank.submit([legs.open(f"b{number:02}", labels={"rest": str(number % 10)}) for number in range(40)])
        bank.submit([legs.open("hotel"), *[legs.hold("cards", "hotel", 1)] * 30], reference="stay")
        bank.transfer("cards", "hotel", 1, tx_id="room", reference="stay")
        bank.transfer_columns("cards", "fees", [1] * 100)
        bank.transfer("ann", "fees", 5, tx_id="new", memo="tea", reference="INV-1", labels={"order": "1"})
        bank.get_balance("ann")
        assert len(list(folder.glob("hist/*.rows"))) == 6
        yield bank


@pytest.fixture(autouse=True)
def _small_parts(monkeypatch):
    monkeypatch.setattr(history, "VALUES_READ_MAX", 3)
    monkeypatch.setattr(history_reads, "BLOCKS_MAX", 3)
    monkeypatch.setattr(accounts, "IDS_READ_MAX", 3)
    monkeypatch.setattr(plan, "SELECTED_ROWS_MAX", 25)
    monkeypatch.setattr(plan, "BANK_ROWS_MAX", 120)


@pytest.mark.slow
def test_the_newest_twenty_come_from_memory_and_from_files(bank):
    page = bank.list_transfers("ann", newest_first=True, limit=20)
    assert [row.balance for row in page.transfers] == [295, *range(300, 110, -10)]
    assert (page.balance, page.stopped_early) == (295, False)
    last = bank.list_transfers("ann", newest_first=True, limit=11, page_token=page.next_page_token)
    assert (len(last.transfers), last.next_page_token) == (11, "")


@pytest.mark.parametrize("conditions", [{"reference": "INV-1"}, {"labels": {"order": "1"}}])
@pytest.mark.parametrize("account", [None, "fees"])
def test_a_payment_of_a_second_ago_is_on_the_first_page(bank, account, conditions):
    page = bank.list_transfers(account, **conditions)
    assert ([row.tx_id for row in page.transfers], page.next_page_token) == (["new"], "")


@pytest.mark.parametrize("account", [None, "ann"])
def test_a_scan_stops_at_its_bound_and_says_so(bank, account):
    first = bank.list_transfers(account, text="tea")
    assert (first.transfers, first.stopped_early) == ((), True)
    last = bank.list_transfers(account, text="tea", page_token=first.next_page_token)
    assert ([row.tx_id for row in last.transfers], last.stopped_early) == (["new"], False)


@pytest.fixture
def _late(monkeypatch):
    """Each part of a page, except the first, ends just before the deadline."""

    def with_late_part(call, done, now_ns):
        return reads.with_part(call, done, call.deadline_ns - 1 if isinstance(call, reads.RestOfPage) else now_ns)

    monkeypatch.setattr("bankd.core.replica.answering.with_part", with_late_part)
    monkeypatch.setattr(history_reads, "ROWS_PER_BLOCK", 1)


def test_a_page_passes_over_rows_of_other_kinds_while_it_has_time(bank, monkeypatch):
    monkeypatch.setattr(history_reads, "ROWS_PER_BLOCK", 1)
    assert [row.tx_id for row in bank.list_transfers("hotel").transfers] == ["room"]


@pytest.mark.usefixtures("_late")
def test_a_long_page_stops_early_before_it_would_time_out(bank):
    page = bank.list_transfers("hotel")
    assert (page.transfers, page.stopped_early) == ((), True)
    assert [row.tx_id for row in bank.iter_transfers("hotel")] == ["room"]
    assert bank.list_changes("hotel", after=0).more


@pytest.mark.usefixtures("_late")
def test_a_slow_node_cuts_neither_a_page_of_few_parts_nor_a_search_by_reference(bank):
    assert not bank.list_transfers("fees", newest_first=True, limit=15).stopped_early
    assert [row.tx_id for row in bank.list_transfers(reference="stay").transfers] == ["room"]


@pytest.mark.usefixtures("bank")
def test_bankctl_has_the_columns_of_a_row_behind_an_empty_page(folder):
    command = ["--data", str(folder), "-o", "csv", "history"]
    scanned = bankctl(*command, "--text", "tea").out
    assert "labels" in scanned
    assert scanned == bankctl(*command, "--reference", "INV-1").out


def test_a_page_of_accounts_passes_over_any_number_of_others(bank):
    assert [one.account for one in bank.list_accounts(labels={"rest": "9"}, limit=3).accounts] == ["b09", "b19", "b29"]
    past = bank.list_accounts(at_index=bank.get_account("ann").created_index)
    assert ([one.account for one in past.accounts], past.more) == (["ann", "cards", "fees"], False)


def test_a_page_of_changes_goes_on_where_the_files_end(bank):
    page = bank.list_changes("ann", after=0)
    assert (len(page.changes), page.more) == (1 + 31, False)


def test_a_balance_by_value_date_reads_no_row_without_a_value_date(bank, monkeypatch):
    read = []
    monkeypatch.setattr(history_reads._SpilledPart, "_read_row", lambda part, row, balance: read.append(row))
    assert bank.get_balance_at("fees", at=date(2200, 1, 1), by="value-date").balance == 105
    assert read == []
