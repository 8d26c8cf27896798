"""Calculate what a quorum has reached, and whether a vote is won.

These are pure functions of sets of voters. In a joint configuration every decision needs a majority of the old voters
and one of the new voters (paper section 6), so two disjoint groups can never both decide. Learners do not count.

`quorum_index` serves both the commit index (the voters' match indexes) and the read rounds (the newest round that each
voter confirmed).

Sources: paper 5.3 (counting replicas), section 6 (joint consensus).
"""

from collections.abc import Collection, Mapping
from enum import IntEnum, unique
from itertools import repeat

from bankd.core.raft.messages import Configuration
from bankd.types import NodeId


@unique
class VoteResult(IntEnum):
    PENDING = 1
    WON = 2
    LOST = 3


def majority(size: int) -> int:
    """Return how many of `size` voters are a majority."""
    return size // 2 + 1


def quorum_index(configuration: Configuration, reached: Mapping[NodeId, int]) -> int:
    """Return the highest number that a quorum has reached. A voter that is not in `reached` counts as 0."""
    index = _majority_index(configuration.voters, reached)
    if configuration.voters_outgoing:
        index = min(index, _majority_index(configuration.voters_outgoing, reached))
    return index


def has_quorum(configuration: Configuration, nodes: Collection[NodeId]) -> bool:
    """Return whether `nodes` include a majority of the voters, in a joint configuration of both sets."""
    return _has_majority(configuration.voters, nodes) and (
        not configuration.voters_outgoing or _has_majority(configuration.voters_outgoing, nodes)
    )


def vote_result(configuration: Configuration, votes: Mapping[NodeId, bool]) -> VoteResult:
    """Return whether an election is won, lost (it cannot be won any more) or pending."""
    granted = {node for node, yes in votes.items() if yes}
    if has_quorum(configuration, granted):
        return VoteResult.WON
    refused = votes.keys() - granted
    still_possible = (configuration.voters | configuration.voters_outgoing) - refused
    return VoteResult.PENDING if has_quorum(configuration, still_possible) else VoteResult.LOST


def _majority_index(voters: frozenset[NodeId], reached: Mapping[NodeId, int]) -> int:
    if not voters:
        return 0
    # A function call for each voter would take longer than the rest, and every commit does this.
    ascending = [*map(reached.get, voters, repeat(0))]
    ascending.sort()
    return ascending[-majority(len(voters))]


def _has_majority(voters: frozenset[NodeId], nodes: Collection[NodeId]) -> bool:
    return len(voters.intersection(nodes)) >= majority(len(voters))
