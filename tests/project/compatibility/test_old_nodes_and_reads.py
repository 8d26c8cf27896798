"""A node of 0.12.0 and one of today give the same results, and continue the lists of each other."""

from datetime import date, timedelta
from itertools import cycle, zip_longest
from random import Random

import pytest

from bankd.client import NO_FLOOR, SyncBankClient, TransferRequest, legs
from bankd.client.payments import row_source
from bankd.local import LocalCluster
from bankd.server.auth.callers import TOKEN_BYTES, hash_token, make_token
from bankd.types import LegKind
from tests.client.payments.busy_bank import draw_searches, pages, write_history
from tests.project.compatibility.program import release_0_12_0 as release_0_12_0
from tests.web.console.browsing import console, lines
from tests.web.everyone import READERS

pytestmark = [pytest.mark.processes, pytest.mark.tools]


def reports(bank, index):
    days = {"since": date.today() - timedelta(2), "until": date.today() + timedelta(2), "at_index": index}
    return [
        bank.list_changes(after=0, limit=1000, kinds=[*LegKind]).changes,
        bank.list_transfers(amount_min=50, amount_max=5000, limit=1000).transfers,
        bank.turnover(groups={"A": ["a:*"], "B": ["b:1", "b:p"]}, **days).to_dict(),
    ]


@pytest.mark.nightly
@pytest.mark.parametrize("seed", range(4))
def test_old_and_new_nodes_give_the_same_results(tmp_path, release_0_12_0, seed, monkeypatch):
    monkeypatch.setattr(row_source, "SIFTED_PAGE_MIN", 0)
    random, token, tokens = Random(seed), make_token(bytes(range(TOKEN_BYTES))), tmp_path / "tokens.toml"
    tokens.write_text(f'[a]\nrole = "reader"\nread_prefixes = ["a:"]\ntoken = "{hash_token(token)}"\n')
    tokens.chmod(0o600)
    settings = {"auth": f'tokens = "{tokens}"\nrequired = false', "storage": 'min_free = "0B"'}
    with LocalCluster(tmp_path / "cluster", nodes=2, settings=settings) as cluster:
        cluster.nodes["n1"].prefix = release_0_12_0.prefix
        cluster.start()
        with (
            cluster.client(timeout_s=60) as bank,
            SyncBankClient(cluster.endpoints, token=token, timeout_s=60) as tenant,
        ):
            write_history(bank, random, entries=12)
            index, scopes = bank.get_account("a:1").index, [{"account": "a:1"}, {"prefix": "a:"}]
            searches = [(bank, search) for search in draw_searches(bank, random, [{}, *scopes], count=4)]
            searches += [(tenant, search) for search in draw_searches(tenant, random, scopes, count=8)]

            def results(*names):
                """Read one page of each search from each leader."""
                leaders, found = cycle(names), [[] for _ in searches]
                bank.cluster.transfer_leader(next(leaders))
                for of_each in zip_longest(*[pages(*search) for search in searches], fillvalue=[]):
                    found = [earlier + page for earlier, page in zip(found, of_each, strict=True)]
                    bank.cluster.transfer_leader(next(leaders))
                return found, reports(bank, index)

            expected = results("n1")
            assert sum(map(len, expected[0])) > len(searches)
            assert results("n2") == expected
            assert results("n2", "n1") == expected


def test_the_console_finds_a_captured_hold_by_its_amount_on_an_old_node(tmp_path, release_0_12_0):
    with LocalCluster(tmp_path, nodes=1, settings={"storage": 'min_free = "0B"'}) as cluster:
        cluster.nodes["n1"].prefix = release_0_12_0.prefix
        cluster.start()
        with cluster.client(timeout_s=60) as bank:
            bank.submit([legs.open("ann", floor=NO_FLOOR), legs.open("shop")])
            bank.capture(bank.hold("ann", "shop", 32_00, tx_id="card"), 12_00, tx_id="bill")
            bank.reverse("bill")
            bank.transfer_many([TransferRequest("ann", "shop", 1)] * 100)  # enough rows for the prefilter
        with console(f"bank://{cluster.nodes['n1'].address}?timeout=60s", **READERS) as web:
            for outcome in "", "refunded":
                assert [tx_id for tx_id, _ in lines(web.get(f"/payments?amount=32.00&show={outcome}"))] == ["card"]
