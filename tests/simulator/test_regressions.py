"""Saved plans that once showed a bug. None of them may break an invariant now.

A file is what `bankd sim --seed N --shrink --transcript FILE` wrote, with a comment that says what was wrong.
Its name says what must hold.
"""

from pathlib import Path

import pytest

from bankd.simulator.campaign.run import CLUSTERS, GOSSIP

HERE = Path(__file__).parent
PLANS = [
    pytest.param(simulator, file, id=file.stem)
    for simulator, folder in ((CLUSTERS, "world"), (GOSSIP, "gossip"))
    for file in sorted((HERE / folder / "regressions").glob("*.txt"))
]


@pytest.mark.parametrize(("simulator", "file"), PLANS)
def test_what_once_broke_holds(simulator, file):
    text = file.read_text()
    assert text.startswith("# "), "say in a comment which bug it once showed"
    result = simulator.run(simulator.loads(text)).result
    assert result.broken is None, f"{result.broken.report}\n{simulator.command} {file.relative_to(Path.cwd())}"
