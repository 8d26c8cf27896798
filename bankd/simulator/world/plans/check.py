"""Refuse a plan that cannot be carried out, or that would do something other than it says.

`bankd sim --plan` calls `checked` on the plan that it has read. Each helper yields one error message for each problem.

A generated plan is always valid, but a hand-written plan may not be. Without these checks, a misspelt disk operation
would never fail, a fault after the end would never begin, and an invalid setting would look like a bug in the product.
"""

from collections.abc import Iterator, Mapping
from typing import Final

import attrs

from bankd.core.velocity import NO_LIMITS, unpack_limits
from bankd.simulator.history.records import Open
from bankd.simulator.world.clocks import DAY_NS
from bankd.simulator.world.plans.plan import DISK_OPERATIONS, Ask, FailingDisk, LinkFault, Move, OlderCopy, Plan, Submit
from bankd.simulator.world.plans.text import PlanInvalid, word_of
from bankd.simulator.world.random import PPM
from bankd.types import BALANCE_MAX, BALANCE_MIN, LegKind

NODES_MAX: Final = 9
CLIENTS_MAX: Final = 1_000
NAME_CHARACTERS_MAX: Final = 64
YEAR_NS: Final = 365 * DAY_NS
COUNT_MAX: Final = 2**62
# The lowest and highest value of a field of this name, where the default range of `_numbers` does not fit.
LIMITS: Final[Mapping[str, tuple[int, int]]] = {
    "heartbeat_ns": (1_000_000, DAY_NS),
    "segment_bytes": (4 << 10, 1 << 30),
    "drift_ppm": (-PPM // 2, PPM // 2),
    "wall_offset_ns": (-20 * YEAR_NS, 20 * YEAR_NS),
    "by_ns": (-YEAR_NS, YEAR_NS),
    "operations": (0, COUNT_MAX),  # These are the disk operations until a crash. With 0, the crash waits for none.
}


def checked(plan: Plan) -> Plan:
    """Return the plan, or raise PlanInvalid with the first rule that it breaks."""
    for broken in _broken_rules(plan):
        raise PlanInvalid(broken)
    return plan


def _broken_rules(plan: Plan) -> Iterator[str]:
    yield from _nodes(plan)
    if not 0 <= plan.clients <= CLIENTS_MAX:
        yield f"clients: 0 to {CLIENTS_MAX}, not {plan.clients}"
    if not 0 < plan.safety_ns <= DAY_NS:  # This is the first part of a run, in which faults and calls happen.
        yield "safety: longer than 0s, and a day at most"
    if not 0 <= plan.idle_ns <= DAY_NS:
        yield "idle: 0s to a day"
    for kind in ("product", "limits", "network", "disk"):
        yield from _numbers(kind, getattr(plan, kind))
    for node, traits in zip(plan.nodes, plan.traits, strict=False):
        yield from _numbers(f"traits {node}", traits)
    if plan.product.election_timeout_ns <= 2 * plan.product.heartbeat_ns:
        yield "product: an election_timeout of more than two heartbeats"
    if plan.network.delay_ns_min > plan.network.delay_ns_max:
        yield "network: delay_min is more than delay_max"
    yield from _faults(plan)
    yield from _operations(plan)


def _numbers(name: str, settings: attrs.AttrsInstance) -> Iterator[str]:
    """Yield an error for each number out of range. A field that is not in LIMITS gets the range of its unit."""
    for field in attrs.fields(type(settings)):
        value = getattr(settings, field.name)
        if not isinstance(value, int) or isinstance(value, bool):
            continue
        words = field.name.split("_")
        if "ns" in words:
            usual = (0, DAY_NS)
        elif "ppm" in words:
            usual = (0, PPM)
        else:
            usual = (1, COUNT_MAX)
        low, high = LIMITS.get(field.name, usual)
        if not low <= value <= high:
            yield f"{name}: {field.name} of {low} to {high}, not {value}"


def _nodes(plan: Plan) -> Iterator[str]:
    if not 1 <= len(plan.nodes) <= NODES_MAX or len(set(plan.nodes)) < len(plan.nodes):
        yield f"nodes: 1 to {NODES_MAX} different ones, not {len(plan.nodes)}"
    for node in plan.nodes:
        if len(node) > NAME_CHARACTERS_MAX or not node.isprintable():
            yield f"nodes: a printable name of {NAME_CHARACTERS_MAX} characters at most, not {node[:NAME_CHARACTERS_MAX]!a}"  # noqa: E501
    if not plan.founders:
        yield "joining: not all nodes, because there must be a cluster to join"
    # A majority of the first members must run at the end, or commits cannot resume (V1, docs/reference/guarantees.md).
    elif 2 * len(plan.stays_down - plan.joining) >= len(plan.founders):
        down, members = len(plan.stays_down - plan.joining), len(plan.founders)
        yield f"stays-down: less than half of the {members} first members, not {down}"


def _faults(plan: Plan) -> Iterator[str]:
    for fault in plan.faults:
        name = f"{word_of(type(fault))} at {fault.at_ns / 10**9:g}s"
        if not 0 <= fault.at_ns < plan.safety_ns:
            yield f"{name}: the fault would never begin, because faults end at {plan.safety_ns / 10**9:g}s"
        yield from _numbers(name, fault)
        match fault:
            case LinkFault(links=links) if any(sender == receiver for sender, receiver in links):
                yield f"{name}: a link must not lead from a node to itself"
            case FailingDisk(operation=operation) if operation not in DISK_OPERATIONS:
                yield f"{name}: there is no operation {operation!r} (one of {', '.join(DISK_OPERATIONS)})"
            case OlderCopy(taken_ns=taken_ns) if taken_ns > fault.at_ns:
                yield f"{name}: the copy must be taken before it is put back"


def _operations(plan: Plan) -> Iterator[str]:
    for operation in plan.operations:
        name = f"client {operation.client} at {operation.at_ns / 10**9:g}s"
        if not 0 <= operation.client < plan.clients:
            yield f"{name}: there is no such client; the plan has {plan.clients}, numbered from 0"
        if not 0 <= operation.at_ns < plan.safety_ns:
            yield f"{name}: the call would never be made, because calls end at {plan.safety_ns / 10**9:g}s"
        match operation.request:
            case Move(tx_ids=()):
                yield f"{name}: a move must have at least one row"
            case Move(amounts=amounts) if not all(BALANCE_MIN <= amount <= BALANCE_MAX for amount in amounts):
                yield f"{name}: an amount does not fit in 64 bits"
            case Open(balance=balance) if not BALANCE_MIN <= balance <= BALANCE_MAX:
                yield f"{name}: a balance does not fit in 64 bits"
            case Submit() as submit:
                yield from (f"{name}: {broken}" for broken in _transactions(submit))
            case Ask(values={"kinds": kinds}) if not set(kinds.split(",")) <= set(LegKind):
                yield f"{name}: kinds of rows with commas between them ({', '.join(LegKind)}), not {kinds!r}"
            case Ask(values={"limit": limit}) if not 0 <= limit < 2**32:
                yield f"{name}: the limit must be an unsigned 32-bit number"


def _transactions(submit: Submit) -> Iterator[str]:
    """Yield an error for each value that cannot be encoded. Invalid transactions are allowed, to test refusals."""
    if not submit.transactions:
        yield "a submit must have at least one transaction"
    for leg in (leg for transaction in submit.transactions for leg in transaction.legs):
        numbers = [leg.amount, *(value for value in leg.values.values() if isinstance(value, int))]
        limits = unpack_limits(leg.values.get("velocity", NO_LIMITS))
        numbers += [figure or 0 for limit in limits for figure in (limit.amount, limit.count)]
        if not all(BALANCE_MIN <= number <= BALANCE_MAX for number in numbers):
            yield "an amount or a bound does not fit in 64 bits"
        if not 0 <= leg.values.get("exponent", 0) < 2**32:
            yield "an exponent must be an unsigned 32-bit number"
        if leg.values.get("expires_in_ms", 0) < 0:
            yield "an expires_in_ms that is negative"
