"""A node that sifts rows leaves out no payment that fits, by whichever rule the client finds that."""

from functools import partial
from random import Random

import pytest

from bankd import open_bank
from bankd.client import NO_FLOOR, TransactionRequest, legs
from bankd.client.payments import row_source
from bankd.client.payments.reader import PaymentReader
from bankd.client.payments.search import Search
from bankd.client.rules.lines import amounts_in
from bankd.core.ledger.reads import history
from bankd.storage.replica import history_search
from tests.ages import aged
from tests.client.payments.busy_bank import draw_searches, pages, write_history

pytestmark = pytest.mark.slow

SCOPES = [{}, {"account": "a:1"}, {"prefix": "a:"}]
EACH_AGE = pytest.mark.parametrize("age", ["young", "old"])


@pytest.fixture
def bank(age, tmp_path, monkeypatch):
    monkeypatch.setattr(history, "SIFTED_ROWS_MIN", 1)
    monkeypatch.setattr(history_search, "SIFTED_ROWS_MIN", 1)
    monkeypatch.setattr(row_source, "SIFTED_PAGE_MIN", 0)
    with aged(age, file_rows=100), open_bank(tmp_path, timeout_s=60) as bank:
        yield bank


@EACH_AGE
def test_each_figure_finds_its_payments(bank):
    random, pair, accounts = Random(1), {"source": "a:1", "target": "b:1"}, ["a:1", "a:2", "b:1", "c:1"]
    bank.submit([legs.open(name, floor=NO_FLOOR) for name in accounts])
    for name in ("grown", "shrunk", "captured"):
        bank.submit([legs.hold("a:1", "b:1", 500)], tx_id=name)
    bank.submit([legs.extend("grown", 70, **pair), legs.release("grown", **pair)])
    bank.submit([legs.capture("shrunk", 90, final=False, **pair), legs.capture("captured", 450, **pair)])
    bank.try_submit([legs.hold("a:1", "nobody", 333)])
    for count in (1, 2, 3, 4, 5, 6):
        bank.submit([legs.transfer(*random.sample(accounts, 2), random.randint(1, 10**6)) for _ in range(count)])
    bank.submit([legs.open(f"filler:{number}") for number in range(100)])
    for scope in SCOPES:
        lines = [(line.tx_id, {amount for _, amount in amounts_in(line)}) for line in bank.iter_payments(**scope)]
        for amount in set().union(*[figures for _, figures in lines]):
            found = [line.tx_id for line in bank.iter_payments(amount=amount, **scope)]
            assert found == [tx_id for tx_id, figures in lines if amount in figures]


@pytest.mark.nightly
@EACH_AGE
@pytest.mark.parametrize("seed", [0, *[pytest.param(seed, marks=pytest.mark.nightly) for seed in range(1, 12)]])
@pytest.mark.parametrize("for_console", [False, True])
def test_random_search_finds_the_same_with_hints_on_all_pages_on_some_and_on_none(bank, seed, for_console, monkeypatch):
    monkeypatch.setattr(Search, "begin", partial(Search.begin, for_console=for_console))
    random, may_sift = Random(seed), row_source.RowSource._may_sift
    monkeypatch.setattr(history_search, "REVERSAL_SCAN_BLOCKS_MAX", random.choice([1, 100]))
    write_history(bank, random, entries=12)

    def found(search, share):
        monkeypatch.setattr(row_source.RowSource, "_may_sift", lambda *own: random.random() < share and may_sift(*own))
        return [*filter(None, pages(bank, search))]

    holds = [*bank.iter_transfers(kinds=["hold"])]
    for search in draw_searches(bank, random, SCOPES, count=8 if seed else 2):
        if for_console:
            some = random.sample(holds, 8)
            search |= {"amount": [*search.get("amount", [])[:8], *(hold.held or 1 for hold in some)]}
            search |= {"until": random.choice([None, some[0].time_ns + 1]), "since": None}
        assert found(search, 0) == found(search, 1) == found(search, 0.5), search


@EACH_AGE
@pytest.mark.parametrize("search", [{"amount": 10_007}, {"state": "partly refunded"}])
def test_search_reads_few_card_payments_with_fees(bank, search, monkeypatch):
    bank.submit([legs.open(name, floor=NO_FLOOR) for name in ("ann", "shop", "fees")])
    requests = []
    for number in range(100):
        holds = [legs.hold("ann", "shop", 1000 * (number + 1)), legs.hold("ann", "fees", 7)]
        ends = [legs.capture(f"h{number}#{leg}", source="ann", target=to) for leg, to in ((1, "shop"), (2, "fees"))]
        requests += [TransactionRequest(holds, f"h{number}"), TransactionRequest(ends, f"c{number}")]
    bank.submit_many(requests)
    bank.reverse("c9#1", 5)
    read, lines = [], PaymentReader.lines
    monkeypatch.setattr(PaymentReader, "lines", lambda own, row, *more: read.append(row) or lines(own, row, *more))
    assert [payment.tx_id for payment in bank.iter_payments(**search)] == ["c9"]
    assert len(read) < 15


@pytest.mark.parametrize("age", ["young"])
def test_search_that_stops_early_says_how_far_it_has_come(bank, monkeypatch):
    monkeypatch.setattr(history, "SIFTED_ROWS_MAX", 4)
    bank.submit([legs.open("ann", floor=NO_FLOOR), legs.open("shop")])
    paid = [bank.transfer("ann", "shop", 5) for _ in range(9)]
    page = bank.list_payments(amount=999, search_s=0)
    assert (page.stopped_early, page.reached_ns) == (True, paid[4].time_ns)


@EACH_AGE
@pytest.mark.parametrize(("for_console", "amount"), [(False, 100_00), (True, 99_00)])
def test_search_by_amount_reads_no_captured_holds_that_it_does_not_list(bank, for_console, amount, monkeypatch):
    monkeypatch.setattr(Search, "begin", partial(Search.begin, for_console=for_console))
    bank.submit([legs.open("ann", floor=NO_FLOOR), legs.open("shop")])
    bank.transfer("ann", "shop", amount, tx_id="wanted")
    requests = []
    for number in range(100):
        capture = legs.capture(f"h{number}", 43_21, source="ann", target="shop")
        requests += [
            TransactionRequest([legs.hold("ann", "shop", 100_00)], f"h{number}"),
            TransactionRequest([capture]),
        ]
    bank.submit_many(requests)
    read, read_rows = [], PaymentReader.read
    monkeypatch.setattr(PaymentReader, "read", lambda own, rows: read.extend(rows) or read_rows(own, rows))
    assert [payment.tx_id for payment in bank.iter_payments(amount=amount)] == ["wanted"]
    assert len(read) < 15
