"""A far quorum is told from a near one, and from a busy one."""

import pytest

from bankd.core.distance import Distance


@pytest.mark.parametrize(
    ("round_trips_ms", "is_far"),
    [
        pytest.param([2] * 50, False, id="zones"),
        pytest.param([40, 43, 41], True, id="regions"),
        pytest.param([40, 40], False, id="too few to tell"),
        pytest.param([40] * 20 + [120], True, id="regions with one hiccup"),
        pytest.param([3] + [40] * 20, False, id="a burst of load"),
        pytest.param([12, 40, 25, 60, 30] * 20, False, id="lasting load"),
        pytest.param([40] * 20 + [90] * 20, False, id="far and overloaded"),
        pytest.param([3] + [40] * 30, True, id="the near follower has failed"),
        pytest.param([15] * 9 + [80] * 32, True, id="the nearer region has failed"),
        pytest.param([40] * 30 + [3], False, id="it is back"),
    ],
)
def test_only_round_trips_that_are_all_long_and_alike_mean_distance(round_trips_ms, is_far):
    distance, now_s = Distance(near_for_s=1.0, samples_max=32), 0.0
    for round_trip_ms in round_trips_ms:
        now_s += round_trip_ms / 1000
        distance.note(round_trip_ms / 1000, now_s)
    assert distance.in_flight_max(2) == (32 if is_far else 2)
