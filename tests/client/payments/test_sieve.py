"""A node leaves out no payment that has the amount, by whichever rule the client finds that."""

from random import Random

import pytest

from bankd import open_bank
from bankd.client import NO_FLOOR, legs
from bankd.client.payments import row_source
from bankd.client.rules.lines import amounts_in
from bankd.core.ledger.reads import history
from bankd.storage.replica import history_search
from tests.ages import aged

pytestmark = pytest.mark.slow

ACCOUNTS = ["a:1", "a:2", "b:1", "c:1"]


@pytest.fixture(scope="module", params=["young", "old"])
def bank(request, tmp_path_factory):
    random, pair = Random(1), {"source": "a:1", "target": "b:1"}
    with aged(request.param, file_rows=24), open_bank(tmp_path_factory.mktemp("bank"), timeout_s=60) as bank:
        bank.submit([legs.open(name, floor=NO_FLOOR) for name in ACCOUNTS])
        for name in ("grown", "shrunk", "captured"):
            bank.submit([legs.hold("a:1", "b:1", 500)], tx_id=name)
        bank.submit([legs.extend("grown", 70, **pair), legs.release("grown", **pair)])
        bank.submit([legs.capture("shrunk", 90, final=False, **pair), legs.capture("captured", 450, **pair)])
        bank.try_submit([legs.hold("a:1", "nobody", 333)])
        for count in (1, 2, 3, 4, 5, 6, 2, 3):
            bank.submit([legs.transfer(*random.sample(ACCOUNTS, 2), random.randint(1, 10**6)) for _ in range(count)])
        yield bank


@pytest.mark.parametrize("scope", [{}, {"account": "a:1"}, {"prefix": "a:", "newest_first": False}])
def test_each_figure_finds_its_payments(bank, scope, monkeypatch):
    monkeypatch.setattr(history, "SIFTED_ROWS_MIN", 1)
    monkeypatch.setattr(history_search, "SIFTED_ROWS_MIN", 1)
    monkeypatch.setattr(row_source, "SIFTED_PAGE_MIN", 0)
    lines = [(line, {amount for _, amount in amounts_in(line)}) for line in bank.iter_payments(**scope)]
    for amount in set().union(*[figures for _, figures in lines]):
        pages = [bank.list_payments(amount=amount, limit=1, **scope)]
        while token := pages[-1].next_page_token:
            pages.append(bank.list_payments(amount=amount, limit=1, page_token=token, **scope))
        assert [line for page in pages for line in page.payments] == [line for line, own in lines if amount in own]
