"""The indexes of snapshots depend on the log alone."""

from itertools import accumulate

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bankd.core.replica.snapshot_policy import SnapshotPolicy


def snapshot_indexes(policy, sizes, begun_at=0):
    """The indexes at which a node comes to one that begins with the state after entry `begun_at`,
    counting as it goes.
    """
    sums, reached = [0, *accumulate(sizes)], []
    left = policy.distance_to_next(begun_at, sums[begun_at])
    for index in range(begun_at + 1, len(sums)):
        left -= policy.commands_bytes + policy.entries * sizes[index - 1]
        if left <= 0:
            reached.append(index)
            left = policy.distance_to_next(index, sums[index])
    return reached


@pytest.mark.parametrize(
    ("policy", "sizes", "expected"),
    [
        (SnapshotPolicy(entries=3), [50] * 10, [3, 6, 9]),
        (SnapshotPolicy(commands_bytes=100), [50] * 7, [2, 4, 6]),
        (SnapshotPolicy(commands_bytes=100), [99, 1, 0, 250, 49, 1], [2, 4, 6]),  # what is too much counts for the next
        (SnapshotPolicy(entries=4, commands_bytes=100), [25] * 8, [2, 4, 6, 8]),  # half by number, half by size
        (SnapshotPolicy(), [1 << 20] * 10, []),
    ],
)
def test_snapshots_are_due_by_number_and_size_of_entries(policy, sizes, expected):
    assert snapshot_indexes(policy, sizes) == expected


@pytest.mark.slow
@given(
    st.builds(SnapshotPolicy, st.integers(1, 20), st.integers(1, 2_000)),
    st.lists(st.integers(0, 500), min_size=1, max_size=60),
    st.data(),
)
def test_snapshot_indexes_do_not_depend_on_where_a_node_started(policy, sizes, data):
    everywhere = snapshot_indexes(policy, sizes)
    begun_at = data.draw(st.integers(0, len(sizes)))
    assert snapshot_indexes(policy, sizes, begun_at) == [index for index in everywhere if index > begun_at]
    for before, after in zip([0, *everywhere], [*everywhere, len(sizes) + 1], strict=True):
        between = sizes[before : after - 1]  # without the entry at which a snapshot is due
        assert len(between) < policy.entries
        assert sum(between) < policy.commands_bytes
