"""The rules for two processes that run as the same node: which one is refused, pauses or exits.

These are pure functions. copies.py explains the problem, probes the network, and acts on the results.

`ours` is this node's `Hello`, and `theirs` is that of a connecting peer.
"""

from bankd.types import Start
from bankd.wire.hello import Hello, RunningCopy, is_later_start


def may_be_copy(theirs: Hello, known: Start, address: str, *, is_linked: bool) -> bool:
    """Whether a connecting member may be a copy, so that its `known` start should be probed at `address`.

    `known` and `address` are the member's last known start and address. `is_linked` says that this node still has a
    connection to the member, which an ordinary restart would have broken.
    """
    if known == theirs.start or known.directory_id != theirs.directory_id:
        return False
    is_ordinary_restart = not is_linked and theirs.address_of(theirs.node_id) == address
    return not is_ordinary_restart


def must_refuse(running: Hello, theirs: Hello, known: Start) -> bool:
    """Whether the connecting process (`theirs`) must be refused, because the probed one (`running`) is its copy.

    The probed process must be the known start, or descend from it. Otherwise a retired machine that is switched on
    again could lock out its successor.
    """
    is_copy = running.directory_id == theirs.directory_id and running.start != theirs.start
    return is_copy and is_later_start(running, known)


def has_majority(other: RunningCopy, voters: int) -> bool:
    """Whether the other copy knows a leader, or forms a majority together with the peer that told this node of it."""
    other_and_peer = 2
    return bool(other.leader_id) or other_and_peer > voters / 2


def must_exit(ours: Hello, other: RunningCopy, voters: int, *, is_newcomer: bool) -> bool:
    """Whether this node, which a peer has refused in favour of `other`, is surely not the original.

    `is_newcomer` says that this node runs at a new address, and that no peer has accepted it there yet.
    """
    # `nonces[1:]` are the earlier starts of this directory. If one of them still runs, the directory is its clone.
    was_copied_from_other = other.nonce in ours.nonces[1:]
    return (was_copied_from_other or is_newcomer) and has_majority(other, voters)


def must_pause(other: RunningCopy, member: Hello, known: Start | None, *, is_trusted: bool) -> bool:
    """Whether this node must pause, because `member` refuses it in favour of the running copy `other`.

    `known` is the last start of that member that the node has met. `is_trusted` says that the node would accept the
    member as a peer, at the address where it responded.

    Retired machines that are switched on again may refuse this node, too. Each condition below keeps them from halting
    the bank.
    """
    if not other.leader_id:
        return False  # The other copy and its peers cannot commit, so pausing would leave no working cluster.
    # With `copied`, the member itself reports that its data directory is an older copy.
    member_is_outdated = member.copied or (known is not None and not is_later_start(member, known))
    return is_trusted and not member_is_outdated
