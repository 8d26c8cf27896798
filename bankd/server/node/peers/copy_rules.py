"""The decisions about running copies of a node, as pure functions. copies.py gathers the facts, and acts."""

from bankd.types import Start
from bankd.wire.hello import Hello, RunningCopy, is_later_start


def may_be_copy(theirs: Hello, known: Start, address: str, *, is_linked: bool) -> bool:
    """Whether a member that connects is worth a probe of `address`, where its `known` start was reached."""
    if known == theirs.start or known.directory_id != theirs.directory_id:
        return False
    is_ordinary_restart = not is_linked and theirs.address_of(theirs.node_id) == address
    return not is_ordinary_restart


def keeps_out(running: Hello, theirs: Hello, known: Start) -> bool:
    """Whether the process that responded to that probe keeps the one that connects out.

    A discarded machine that runs again does not follow the known start, and must not keep its successor out.
    """
    is_copy = running.directory_id == theirs.directory_id and running.start != theirs.start
    return is_copy and is_later_start(running, known)


def has_majority(other: RunningCopy, voters: int) -> bool:
    """Whether a process that one peer has named is part of a majority, unlike a few discarded machines."""
    other_and_peer = 2
    return bool(other.leader_id) or other_and_peer > voters / 2


def must_exit(ours: Hello, other: RunningCopy, voters: int, *, is_newcomer: bool) -> bool:
    """Whether a refused node is surely not the original. A newcomer has moved, and no peer has accepted it yet."""
    was_copied_from_other = other.nonce in ours.nonces[1:]
    return (was_copied_from_other or is_newcomer) and has_majority(other, voters)


def must_pause(other: RunningCopy, member: Hello, known: Start | None, *, is_trusted: bool) -> bool:
    """Whether a node pauses, because `member` refuses it for the running copy `other`.

    `known` is the last start of that member that the node has met. `is_trusted` says that the node would accept the
    member as a peer, at the address where it responded. Each condition keeps discarded machines from halting the bank.
    """
    if not other.leader_id:
        return False  # Nothing commits over there, so a pause would leave no bank at all.
    is_older_copy = member.copied or (known is not None and not is_later_start(member, known))
    return is_trusted and not is_older_copy
