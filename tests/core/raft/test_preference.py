"""When a leader hands over to a preferred node, and how long it waits after a handover that did not last."""

from itertools import pairwise
from types import SimpleNamespace

import attrs
import pytest

from bankd.core.raft.messages import Configuration
from bankd.core.raft.preference import LeaderPreference
from bankd.core.raft.progress import ProgressState, ProgressView

VOTERS = frozenset({"n1", "n2", "far"})
CAUGHT_UP = ProgressView(9, 10, ProgressState.REPLICATE, recent_active=True, refilling=False)


def handovers(leads_for_s, *, preferred=("n1",), unfit=frozenset(), progress=CAUGHT_UP, **status):
    """Return the time and target of each handover. The targets lead for these times; 0 means that a transfer fails."""
    usual = {"term": 1, "commit_index": 9, "configuration_index": 1, "configuration": Configuration(VOTERS)}
    raft = SimpleNamespace(leader_id="far", progress={"n1": progress, "n2": progress}, **usual | status)
    preference, made, returns_s = LeaderPreference(raft, preferred), [], None
    for now_s in range(2500):
        if now_s == returns_s:
            raft.leader_id, raft.term = "far", raft.term + 1
        raft.can_serve = raft.leader_id == "far"
        if target := preference.check(now_s, unfit):
            made.append((now_s, target))
            if len(made) > len(leads_for_s):
                break
            if lasts_s := leads_for_s[len(made) - 1]:
                raft.leader_id, raft.term, returns_s = target, raft.term + 1, now_s + lasts_s
    return made


def test_leader_hands_over_after_five_seconds():
    assert handovers([]) == [(5, "n1")]


@pytest.mark.parametrize(
    "obstacle",
    [
        {"progress": attrs.evolve(CAUGHT_UP, match_index=8)},
        {"progress": attrs.evolve(CAUGHT_UP, recent_active=False)},
        {"progress": attrs.evolve(CAUGHT_UP, refilling=True)},
        {"progress": attrs.evolve(CAUGHT_UP, applies_backlog=True)},
        {"unfit": {"n1"}},
        {"preferred": ("n9",)},
        {"configuration": Configuration(VOTERS - {"n1"}, learners=frozenset({"n1"}))},
        {"configuration": Configuration(VOTERS, voters_outgoing=VOTERS - {"n2"})},
        {"configuration_index": 10},
    ],
)
def test_leader_stays_if_no_preferred_voter_is_ready(obstacle):
    assert handovers([], **obstacle) == []


@pytest.mark.parametrize(
    ("leads_for_s", "waits_s"),
    [
        ([0] * 8, [10, 20, 40, 80, 160, 320, 600, 600]),
        ([59, 2, 30], [10, 20, 40]),
        ([0, 0, 61, 0], [10, 20, 5, 10]),
    ],
)
def test_wait_doubles_until_a_handover_lasts_for_a_minute(leads_for_s, waits_s):
    gaps_s = [later - earlier for (earlier, _), (later, _) in pairwise(handovers(leads_for_s))]
    assert [gap_s - max(led_s, 1) for gap_s, led_s in zip(gaps_s, leads_for_s, strict=True)] == waits_s


def test_next_preferred_node_is_tried_after_a_failure():
    assert [target for _, target in handovers([0, 0], preferred=("n1", "n2"))] == ["n1", "n2", "n1"]
