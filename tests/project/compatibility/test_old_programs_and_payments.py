"""A node of release 0.5.0 serves today's lists of payments, and that release's page tokens continue them."""

import json

import pytest

from bankd.client import NO_FLOOR, legs
from bankd.local import LocalCluster
from tests.project.compatibility.program import release_0_5_0 as release_0_5_0

pytestmark = [pytest.mark.processes, pytest.mark.tools]

SEARCHES = [
    conditions | {"newest_first": newest_first}
    for conditions in ({"account": "ann"}, {"reference": "R"}, {"state": "captured", "prefix": "shop"})
    for newest_first in (True, False)
]
PRINT_PAGES = """
import json, sys, bankd
with bankd.open_bank("bank://" + sys.argv[1], timeout_s=60) as bank:
    for conditions in json.loads(sys.argv[2]):
        pages = [bank.list_payments(limit=1, **conditions)]
        while pages[-1].next_page_token:
            pages.append(bank.list_payments(limit=1, page_token=pages[-1].next_page_token, **conditions))
        print(json.dumps([[payment.tx_id, page.next_page_token] for page in pages for payment in page.payments]))
"""


def test_page_token_of_0_5_0_repeats_and_skips_no_payment(release_0_5_0, tmp_path):
    with LocalCluster(tmp_path, nodes=1, settings={"storage": 'min_free = "0B"'}) as cluster:
        [node] = cluster.nodes.values()
        node.prefix = release_0_5_0.prefix
        cluster.start()
        with cluster.client(timeout_s=60) as bank:
            bank.submit([legs.open("ann", floor=NO_FLOOR), legs.open("shop")])
            bank.submit([legs.transfer("ann", "shop", 5), legs.hold("ann", "shop", 9)], tx_id="rental", reference="R")
            for _ in range(4):
                bank.capture("rental#2", 1, final=False)
                bank.reverse("rental#1", 1)
            states = [line.state for line in bank.iter_payments(reference="R")]
            assert states == ["refund", "paid"] * 4 + ["held", "partly refunded"]
            assert [line.amount for line in bank.iter_payments(prefix="ann", state="held")] == [5]

            ran = release_0_5_0.run("-c", PRINT_PAGES, cluster.endpoints[0], json.dumps(SEARCHES))
            assert ran.returncode == 0, ran.stderr
            for conditions, pages in zip(SEARCHES, ran.stdout.splitlines(), strict=True):
                ids, tokens = zip(*json.loads(pages), strict=True)
                assert len(ids) >= 4
                for count, token in enumerate(tokens[:-1], 1):
                    rest = bank.list_payments(page_token=token, **conditions)
                    assert tuple(line.tx_id for line in rest if line.tx_id in ids) == ids[count:], conditions
