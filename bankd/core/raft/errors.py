"""Why a node cannot do what the caller asks, as exceptions.

`Raft.propose`, `change_members`, `revert_change` and `transfer_leadership` raise them before anything changes, so a
retry is always safe. The replica catches them and answers its callers. Messages from peers never raise.

See tests/FAULTS.md for R07.
"""

from collections.abc import Iterable

from bankd.types import NodeId


class NotLeader(Exception):
    """Only the leader can do this. `leader_id` is the leader that this node knows, if any."""

    def __init__(self, leader_id: NodeId | None) -> None:
        super().__init__(f"not the leader; leader is {leader_id or 'unknown'}")
        self.leader_id = leader_id


class ProposalRefused(Exception):
    """The leader accepts no proposals now. `reason`: "uncommitted_limit" or "leadership_transfer"."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason


class ChangeRefused(Exception):
    """A membership change was refused. `nodes` are the nodes that caused it, and `reason` is one of these:

    "leadership_transfer"    a leadership transfer is in progress
    "not_serving_yet"        the leader has not committed an entry of its term: there may be a change it does not
                             know (R07)
    "change_in_progress"     the last change is not complete
    "no_voters"              the new configuration has no voters
    "not_caught_up"          `nodes` are refilling, or not learners that keep up: as voters they would delay commits
    "no_quorum"              `nodes` do not respond, and without them the new voters have no majority
    "nothing_to_give_up"     no joint configuration is in use, or it is committed and can only be completed
    """

    def __init__(self, reason: str, nodes: Iterable[NodeId] = ()) -> None:
        self.reason = reason
        self.nodes = tuple(sorted(nodes))
        super().__init__(f"{reason}: {', '.join(self.nodes)}" if self.nodes else reason)


class InvalidTransferTarget(Exception):
    """Leadership can only go to another voter that is not refilling. `target` is None if no voter qualifies."""

    def __init__(self, target: NodeId | None, *, is_refilling: bool = False) -> None:
        problem = "is refilling" if is_refilling else "is not another voter"
        super().__init__("there is no other voter" if target is None else f"{target} {problem}")
        self.target = target
