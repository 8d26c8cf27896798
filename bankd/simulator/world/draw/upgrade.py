"""Draw upgrades: nodes get the new program while the cluster serves, and operators raise the cluster version (`core.versions`).

    new            all nodes run the new program. The leader raises the version by itself, before the first write
    upgraded       the nodes get the new program one after the other, or nearly together, and operators ask for the raise
    unfinished     the same without a raise, so old and new programs work together until the end

In all of them nodes may go back to the old program, alone or together, also after the raise. Then they cannot take part until they have
the new one again.
Clients send some transfers with a memo, which is recorded only since the second version. Some of these have a reference, too, or reverse an
earlier transfer.

Seeds below `FIRST_SEED` stay the runs that they were before there were versions, because tests and reports name them.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

import attrs

from bankd.simulator.world.plans.plan import Downgrade, Fault, Move, Operation, RaiseVersion, Upgrade
from bankd.simulator.world.random import PPM, Stream
from bankd.types import AccountId, NodeId, TxId

FIRST_SEED: Final = 10_000
UPGRADES_PPM: Final = 500_000  # of runs
KINDS: Final = ("new", "new", "upgraded", "upgraded", "unfinished")
NEW_PPM: Final = 200_000  # of nodes run the new program from the beginning
WITHIN: Final = (20, 4, 2)  # all nodes are upgraded within this part of the run
DOWN: Final = (10_000, 100, 20)  # a node is down for at most this part of the run
RETURNS_MAX: Final = (0, 2, 6)  # to the old program
ALL_RETURN_PPM: Final = 200_000  # of these times
UPGRADED_AGAIN_PPM: Final = 700_000  # of nodes that went back, before the repair
RAISES_MAX: Final = 3
ASKING: Final = (20, 2, 1)  # an operator asks for at most this part of the run
MEMOS_PPM: Final = (20_000, 300_000, 900_000)  # of calls with transfers, by run
OTHER_MEMO_PPM: Final = 50_000  # of rows with an id that is used again


def draw_upgrade(
    stream: Stream, nodes: Sequence[NodeId], safety_ns: int
) -> tuple[frozenset[NodeId], tuple[Fault, ...]]:
    """The nodes that run the new program from the beginning, and what happens to programs and version."""
    kind = stream.pick(KINDS)
    down_ns_max = safety_ns // stream.pick(DOWN)
    new, faults = frozenset(nodes), list[Fault]()
    if kind != "new":
        new = frozenset(node for node in nodes if stream.chance(NEW_PPM))
        within_ns = safety_ns // stream.pick(WITHIN)
        begins_ns = stream.below(safety_ns - within_ns)
        for node in nodes:
            if kind == "upgraded" or stream.chance(PPM // 2):
                faults.append(Upgrade(begins_ns + stream.below(within_ns), stream.between(1, down_ns_max), node))
    faults += _returns(stream, nodes, safety_ns, down_ns_max)
    if kind != "unfinished":
        faults += _raises(stream, safety_ns)
    return new, tuple(fault for fault in faults if fault.at_ns < safety_ns)


def _returns(stream: Stream, nodes: Sequence[NodeId], safety_ns: int, down_ns_max: int) -> Iterator[Fault]:
    for _ in range(stream.between(0, stream.pick(RETURNS_MAX))):
        at_ns, one = stream.below(safety_ns), stream.pick(nodes)
        for node in nodes if stream.chance(ALL_RETURN_PPM) else [one]:
            yield Downgrade(at_ns, stream.between(1, down_ns_max), node)
            if stream.chance(UPGRADED_AGAIN_PPM):
                yield Upgrade(at_ns + stream.below(safety_ns // 2), stream.between(1, down_ns_max), node)


def _raises(stream: Stream, safety_ns: int) -> Iterator[Fault]:
    for _ in range(stream.between(1, RAISES_MAX)):
        yield RaiseVersion(stream.below(safety_ns), stream.between(1, safety_ns // stream.pick(ASKING)))


def with_memos(stream: Stream, operations: Iterable[Operation]) -> Iterator[Operation]:
    """The same calls, some with memos. An id that is used again mostly has the memo that it had before."""
    memos_ppm = stream.pick(MEMOS_PPM)
    known: dict[TxId, str] = {}
    first_between: dict[tuple[AccountId, AccountId], TxId] = {}  # the first transfer from one account to another
    originals: dict[TxId, str] = {}
    for operation in operations:
        request = operation.request
        if isinstance(request, Move):
            has_memos = stream.chance(memos_ppm)
            memos = [_memo(stream, known, tx_id, has_memo=has_memos) for tx_id in request.tx_ids]
            references = [f"r{memo}" if memo.endswith(("3", "7")) else "" for memo in memos]
            reverses = []
            for tx_id, source, target, memo in zip(
                request.tx_ids, request.sources, request.targets, memos, strict=True
            ):
                original = first_between.get((target, source), "") if memo.endswith(("6", "7", "8", "9")) else ""
                reverses.append(originals.setdefault(tx_id, original))
                first_between.setdefault((source, target), tx_id)
            request = attrs.evolve(request, memos=tuple(memos), references=tuple(references), reverses=tuple(reverses))
            operation = attrs.evolve(operation, request=request)
        yield operation


def _memo(stream: Stream, known: dict[TxId, str], tx_id: TxId, *, has_memo: bool) -> str:
    drawn = f"m{stream.below(100)}" if has_memo and stream.chance(PPM // 2) else ""
    return drawn if stream.chance(OTHER_MEMO_PPM) else known.setdefault(tx_id, drawn)
