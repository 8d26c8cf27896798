"""Draw upgrades: nodes get the new release while the cluster serves, and operators raise the cluster version.

The new release is a pretend next one (`plans.plan.NEW_VERSION`). The cluster gets its version only when all members
support it.

There are three kinds of runs:

- In a "new" run, all nodes start with the new release. The leader raises the version before the first write.
- In an "upgraded" run, the nodes get the new release one after the other or nearly together, and operators ask to raise
  the version.
- In an "unfinished" run, no operator raises the version, so old and new releases work together until the end.

In each kind, nodes may be downgraded, alone or together. A node that is downgraded after the version was raised cannot
take part until it is upgraded again.

Clients send some transfers with a memo. Some of these transfers also have a reference, or reverse an earlier transfer.
Runs with transactions have calls of their own (`transactions.py`).

Seeds below `FIRST_SEED` draw no upgrades. Tests and reports refer to their runs, so those must not change.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

import attrs

from bankd.simulator.world.plans.plan import Downgrade, Fault, Move, Operation, RaiseVersion, Upgrade
from bankd.simulator.world.random import PPM, Stream
from bankd.types import AccountId, NodeId, TxId

FIRST_SEED: Final = 10_000
UPGRADES_PPM: Final = 500_000  # This share of the runs from FIRST_SEED on draws an upgrade.
KINDS: Final = ("new", "new", "upgraded", "upgraded", "unfinished")
NEW_PPM: Final = 200_000  # This share of the nodes runs the new release from the beginning.
ROLLOUT_DIVISORS: Final = (20, 4, 2)  # All nodes are upgraded within the run's length divided by one of these.
DOWNTIME_DIVISORS: Final = (10_000, 100, 20)  # A node is down for at most the run's length divided by one of these.
DOWNGRADES_MAX: Final = (0, 2, 6)  # One of these limits the number of downgrades.
ALL_DOWNGRADE_PPM: Final = 200_000  # This share of the downgrades affects all nodes together.
UPGRADED_AGAIN_PPM: Final = 700_000  # This share of the nodes that were downgraded draws another upgrade.
RAISES_MAX: Final = 3
ASKING_DIVISORS: Final = (20, 2, 1)  # An operator keeps asking for at most the run's length divided by one of these.
# Each run picks one of these as the share of its transfer calls with memos.
MEMOS_PPM: Final = (20_000, 300_000, 900_000)
OTHER_MEMO_PPM: Final = 50_000  # This share of the rows with a reused id gets a memo that is drawn again.


def draw_upgrade(
    stream: Stream, nodes: Sequence[NodeId], safety_ns: int
) -> tuple[frozenset[NodeId], tuple[Fault, ...]]:
    """Return the nodes that start with the new release, and the upgrades, downgrades and raises of the run."""
    kind = stream.pick(KINDS)
    down_ns_max = safety_ns // stream.pick(DOWNTIME_DIVISORS)
    new = frozenset(nodes)
    faults = list[Fault]()
    if kind != "new":
        new = frozenset(node for node in nodes if stream.chance(NEW_PPM))
        within_ns = safety_ns // stream.pick(ROLLOUT_DIVISORS)
        begins_ns = stream.below(safety_ns - within_ns)
        for node in nodes:
            if kind == "upgraded" or stream.chance(PPM // 2):
                faults.append(Upgrade(begins_ns + stream.below(within_ns), stream.between(1, down_ns_max), node))
    faults += _downgrades(stream, nodes, safety_ns, down_ns_max)
    if kind != "unfinished":
        faults += _version_raises(stream, safety_ns)
    return new, tuple(fault for fault in faults if fault.at_ns < safety_ns)


def _downgrades(stream: Stream, nodes: Sequence[NodeId], safety_ns: int, down_ns_max: int) -> Iterator[Fault]:
    for _ in range(stream.between(0, stream.pick(DOWNGRADES_MAX))):
        at_ns = stream.below(safety_ns)
        chosen = stream.pick(nodes)
        for node in nodes if stream.chance(ALL_DOWNGRADE_PPM) else [chosen]:
            yield Downgrade(at_ns, stream.between(1, down_ns_max), node)
            if stream.chance(UPGRADED_AGAIN_PPM):
                yield Upgrade(at_ns + stream.below(safety_ns // 2), stream.between(1, down_ns_max), node)


def _version_raises(stream: Stream, safety_ns: int) -> Iterator[Fault]:
    for _ in range(stream.between(1, RAISES_MAX)):
        yield RaiseVersion(stream.below(safety_ns), stream.between(1, safety_ns // stream.pick(ASKING_DIVISORS)))


def with_memos(stream: Stream, operations: Iterable[Operation]) -> Iterator[Operation]:
    """Return the same calls, some with memos. An id that is used again mostly has the memo that it had before."""
    memos_ppm = stream.pick(MEMOS_PPM)
    first_memos: dict[TxId, str] = {}
    # For each (source, target), the id of the first such transfer. A transfer in the other direction may reverse it.
    first_between: dict[tuple[AccountId, AccountId], TxId] = {}
    originals: dict[TxId, str] = {}  # This maps each id to the transfer that it reverses, or to "".
    for operation in operations:
        request = operation.request
        if isinstance(request, Move):
            has_memos = stream.chance(memos_ppm)
            memos = [_memo(stream, first_memos, tx_id, has_memo=has_memos) for tx_id in request.tx_ids]
            # The last digit of its memo decides whether a row gets a reference, and whether it is a reversal.
            references = [f"r{memo}" if memo.endswith(("3", "7")) else "" for memo in memos]
            reverses = []
            for tx_id, source, target, memo in zip(
                request.tx_ids, request.sources, request.targets, memos, strict=True
            ):
                is_reversal = memo.endswith(("6", "7", "8", "9"))
                original = first_between.get((target, source), "") if is_reversal else ""
                reverses.append(originals.setdefault(tx_id, original))  # A reused id keeps its first original.
                first_between.setdefault((source, target), tx_id)
            request = attrs.evolve(request, memos=tuple(memos), references=tuple(references), reverses=tuple(reverses))
            operation = attrs.evolve(operation, request=request)
        yield operation


def _memo(stream: Stream, first_memos: dict[TxId, str], tx_id: TxId, *, has_memo: bool) -> str:
    drawn = f"m{stream.below(100)}" if has_memo and stream.chance(PPM // 2) else ""
    return drawn if stream.chance(OTHER_MEMO_PPM) else first_memos.setdefault(tx_id, drawn)
