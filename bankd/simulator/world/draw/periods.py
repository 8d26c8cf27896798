"""Add closed periods (K45 and K46 in docs/reference/rules.md) to a plan whose clients send transactions.

Once an accounting period is closed, the bank refuses legs whose value date lies in it.

The plan's legs already have value dates on three consecutive days (`DAYS`). A day can be closed once it has ended at
UTC-12, and the clocks are set so that the second day ends there during the run. So the first day can be closed from the
start, the second day from its end on, and the third day only after clocks have jumped. Closings are sent at random
times and right around the end of the second day, mixed with payments whose value dates lie in the periods.

Seeds below `FIRST_SEED` close no periods, because tests and reports refer to their runs.
"""

from collections.abc import Iterator, Sequence
from typing import Final

import attrs

from bankd.core.ledger.commands import Leg, Transaction
from bankd.simulator.reference.limits import day_over_ns
from bankd.simulator.world.clocks import EPOCH_NS, MS, S
from bankd.simulator.world.draw.holds import has_holds
from bankd.simulator.world.draw.spending import has_spending
from bankd.simulator.world.draw.transactions import DAYS, given, has_transactions, make_leg
from bankd.simulator.world.plans.plan import READ_MODES, Ask, NodeTraits, Operation, Plan, Request, Submit
from bankd.simulator.world.random import PPM, Stream
from bankd.types import NO_FLOOR, LegKind, TxId

FIRST_SEED: Final = 40_000
PERIODS_PPM: Final = 500_000  # From FIRST_SEED on, this share of the runs with transactions or holds closes periods.
CLIENTS: Final = 6  # Extra clients make these calls, because the plan's other clients may be busy.
CALLS: Final = 40
NEAR_NS: Final = (5 * MS, 100 * MS, S)  # A call near the end of the day is at most one of these away from it.
EARLIER_DAYS: Final = ("1970-01-01", "2024-02-29", "2026-10-31")
INVALID_DAYS: Final = ("1969-12-31", "2026-11-31")


def has_periods(seed: int) -> bool:
    # Runs with spending are excluded: their `spend_until` times rely on the clocks that `with_periods` would shift.
    transacts = (has_transactions(seed) or has_holds(seed)) and not has_spending(seed)
    return seed >= FIRST_SEED and transacts and Stream(seed, "swarm periods").chance(PERIODS_PPM)


def with_periods(plan: Plan, traits: Sequence[NodeTraits]) -> Plan:
    """Return the plan with calls that close periods. `traits` are those of its nodes before any clock was set."""
    stream = Stream(plan.seed, "periods")
    safety_ns = plan.safety_ns
    day_end_ns = stream.between(safety_ns // 3, safety_ns * 2 // 3)
    # Shift all wall clocks, so that the second day ends at the simulated time `day_end_ns`.
    shift_ns = day_over_ns(DAYS[1]) - EPOCH_NS - day_end_ns
    operations = list(plan.operations)
    for number in range(CALLS):
        near_ns = min(stream.pick(NEAR_NS), safety_ns // 4)
        is_near = stream.chance(PPM // 3)
        at_ns = day_end_ns + stream.between(-near_ns, near_ns) if is_near else stream.below(safety_ns)
        request = _request(stream, TxId(f"p{number}"))
        client = plan.clients + stream.below(CLIENTS)
        operations.append(Operation(at_ns, client, request))
        if stream.chance(PPM // 4):  # A retry gets its first outcome, also if its day has ended or was closed since.
            operations.append(Operation(stream.between(at_ns, safety_ns - 1), client, request))
    return attrs.evolve(
        plan,
        clients=plan.clients + CLIENTS,
        operations=tuple(sorted(operations, key=lambda operation: operation.at_ns)),
        traits=tuple(attrs.evolve(node, wall_offset_ns=node.wall_offset_ns + shift_ns) for node in traits),
    )


def _request(stream: Stream, tx_id: TxId) -> Request:
    """Draw a read of the closed periods or of their closings, or else a transaction made of `closing_legs`."""
    if stream.chance(PPM // 5):
        mode = stream.pick(tuple(READ_MODES.values()))
        return stream.pick((Ask("periods", mode), Ask("periods", mode), Ask("rows", mode, {"kinds": "close_period"})))
    day = stream.pick((*DAYS, DAYS[1], DAYS[1], stream.pick(EARLIER_DAYS)))
    shared_values = given(value_date=day) if stream.chance(PPM // 4) else {}
    return Submit((Transaction(tx_id, tuple(closing_legs(stream, day)), shared_values),))


def closing_legs(stream: Stream, day: str) -> Iterator[Leg]:
    """Yield a closing, a payment on its day, or both in any order. Sometimes a last leg fails, and undoes them."""
    last_day = stream.pick(INVALID_DAYS) if stream.chance(PPM // 40) else day  # Nodes must refuse the whole call.
    closing = [make_leg(LegKind.CLOSE_PERIOD, last_day=last_day)]
    payment = [
        make_leg(LegKind.OPEN, "px", floor=NO_FLOOR, exist_ok=True),
        make_leg(LegKind.OPEN, "p0", exist_ok=True),
        make_leg(LegKind.TRANSFER, "px", "p0", 1, value_date=day, force=stream.chance(PPM // 3)),
    ]
    yield from stream.pick((closing, closing, payment, payment, payment + closing, closing + payment))
    if stream.chance(PPM // 6):
        yield make_leg(LegKind.CHECK, "p0", balance_max=-1)  # This check always fails.
