"""How fast news spreads in a mesh, and that a short pause is not taken for a death."""

from math import ceil, log2

import pytest

from bankd.core.gossip.options import MeshOptions
from tests.simulator.gossip.lab import Lab, S, deaths_in_an_hour_of_pauses, die, join_and_leave

pytestmark = pytest.mark.seeds


@pytest.mark.parametrize(("size", "trials"), [(5, 20), (50, 3)])
def test_joins_and_leaves_are_known_to_all_in_logarithmic_time(size: int, trials: int) -> None:
    lab = Lab(size, 1, MeshOptions())
    periods = [taken for _ in range(trials) for taken in join_and_leave(lab)]
    assert max(periods) <= 3 * ceil(log2(size))


def test_dead_member_is_noticed_within_a_few_suspicions() -> None:
    lab = Lab(5, 1, MeshOptions())
    assert max(last for _, last in (die(lab) for _ in range(10))) <= 20


@pytest.mark.nightly
def test_a_pause_of_two_seconds_in_each_minute_marks_no_member_dead() -> None:
    assert deaths_in_an_hour_of_pauses(Lab(5, 1, MeshOptions()), 2 * S) == 0
