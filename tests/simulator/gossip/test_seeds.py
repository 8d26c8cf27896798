"""Seeds of gossip clusters, the same ones each time (`make campaign MESH=1` draws others).

A seed is always the same run.
"""

import pytest

from bankd.simulator.campaign.run import GOSSIP, Seed, run_seed

FIRST = 1000
COUNT = 14
LARGEST = 1005  # Its 200 members take half a minute, so only campaigns run meshes of that size.
REPLAYED = 2  # of them


@pytest.mark.seeds
@pytest.mark.parametrize("number", [number for number in range(FIRST, FIRST + COUNT) if number != LARGEST])
def test_seeds_break_no_invariant(number):
    """Each mesh runs for 60 to 240 of its periods."""
    seed = Seed(number, mesh=True)
    result = run_seed(seed)
    assert result.broken is None, f"{result.broken.report}\n{seed.command}"
    assert result.counts["letters"] > 30 * result.nodes, "so few messages show little"


@pytest.mark.slow
def test_a_seed_is_the_same_run_again_also_from_a_text():
    digests = set()
    for seed in range(FIRST, FIRST + REPLAYED):
        plan = GOSSIP.draw(Seed(seed, nodes=5, mesh=True))
        digest = GOSSIP.run(plan).result.digest
        assert GOSSIP.run(GOSSIP.loads(GOSSIP.dumps(plan))).result.digest == digest
        digests.add(digest)
    assert len(digests) == REPLAYED, "another seed is another run"
