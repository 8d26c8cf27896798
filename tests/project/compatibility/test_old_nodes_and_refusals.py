"""The reads that correct the figures of a refusal (K65) also work with a node of release 0.4.0."""

import pytest

from bankd.client import NO_FLOOR, Limit, TransactionRequest, legs
from bankd.client.sending import explanations
from bankd.local import LocalCluster
from tests.project.compatibility.program import release_0_4_0 as release_0_4_0

pytestmark = [pytest.mark.processes, pytest.mark.tools]


def test_refusals_of_a_node_of_0_4_0_get_true_figures(tmp_path, release_0_4_0, monkeypatch):
    monkeypatch.setattr(explanations, "LOOK_S_MAX", 30.0)  # on a busy machine, too
    with LocalCluster(tmp_path, nodes=1, settings={"storage": 'min_free = "0B"'}) as cluster:
        [node] = cluster.nodes.values()
        node.prefix = release_0_4_0.prefix
        cluster.start()
        with cluster.client(timeout_s=30.0) as bank:
            bank.submit([*map(legs.open, ("ann", "bob", "shop")), legs.open("debt", floor=NO_FLOOR, ceiling=0)])
            bank.submit([legs.transfer("debt", "ann", 90), legs.transfer("debt", "shop", 10)])
            bank.transfer("bob", "shop", 30, force=True)
            payment = [legs.transfer("ann", "debt", 5000, to_ceiling=True)]
            assert bank.dry_run([TransactionRequest(payment, "t")]).results[0].error.shortfall == 10
            assert bank.try_submit(payment).error.shortfall == 10
            assert bank.try_transfer("bob", "shop", 10).error.shortfall == 40
            assert bank.try_spend(["ann", "bob"], "shop", 100).error.shortfall == 40
            bank.update_account("ann", floor=NO_FLOOR, velocity=[Limit("out", "day", 110)])
            assert bank.try_waterfall("ann", ["debt", "shop"], 120).error.exceeded.amount == 0
