"""Count payments against the velocity limits of one account (K43, K44).

A velocity limit caps the amount or the number of payments per day, week or month, in the direction "out" or "in". The
ledger's rules (rules.py) call these functions, and store the results in `Accounts.usages`.

A *usage* is a limit with the amount and the payments counted in its current period. `Usages` are immutable, so a
rollback or a snapshot only needs a reference to the old tuple. Nothing happens when a period ends: a usage of a past
period counts as 0, and the next payment replaces it.

A hold counts when it is placed, and releasing it lowers the usage again, but only if that same usage has counted it.
Holds have sequence numbers, and `next_hold` is the number that the next one will get. A new usage stores that number as
`first_hold`, and counts the holds from there on. Unlike a timestamp, this is exact even if a limit was removed and set
again within one log entry.

See docs/reference/rules.md for K43 and K44.
"""

from collections.abc import Iterable

from bankd.core.ledger.state.blocks import Usage
from bankd.core.velocity import period_end_ns
from bankd.types import BALANCE_MAX
from bankd.values.velocity_limits import Limit, LimitUse

Usages = tuple[Usage, ...]


def with_limits(old: Usages, limits: Iterable[Limit], time_ns: int, next_hold: int) -> Usages:
    """Return the usages for new limits. A limit keeps its counts if its direction, period and offset are unchanged."""
    kept = {_period_key(usage.limit): usage for usage in old}
    return tuple(
        [kept.get(_period_key(limit), _unused(limit, time_ns, next_hold))._replace(limit=limit) for limit in limits]
    )


def uses(usages: Usages, time_ns: int) -> tuple[LimitUse, ...]:
    """Return what is used of each limit at this time."""
    present = [_present(usage, time_ns, next_hold=0) for usage in usages]  # `first_hold` is not reported, so 0 will do.
    return tuple([LimitUse(one.limit, one.amount, one.payments, one.resets_ns) for one in present])


def allowance(usages: Usages, time_ns: int) -> int:
    """Return the most that the limits let one more payment take out of the account."""
    allowed = BALANCE_MAX
    for limit, amount, payments, _, _ in [_present(one, time_ns, 0) for one in usages if one.limit.direction == "out"]:
        if limit.count is not None and payments >= limit.count:
            return 0
        if limit.amount is not None:
            allowed = min(allowed, max(limit.amount - amount, 0))
    return allowed


def counted(
    usages: Usages, direction: str, amount: int, new_payments: int, time_ns: int, next_hold: int
) -> Usages | LimitUse | None:
    """Return the usages after one more amount, or the first limit that it would exceed, or None on an overflow.

    `new_payments` is 1, or 0 if the amount adds to an open hold, which already counts as a payment.
    """
    after = []
    for usage in usages:
        if usage.limit.direction != direction:
            after.append(usage)
            continue
        limit, used, payments, resets_ns, first_hold = _present(usage, time_ns, next_hold)
        if (limit.amount is not None and used + amount > limit.amount) or (
            new_payments and limit.count is not None and payments >= limit.count
        ):
            return LimitUse(limit, used, payments, resets_ns)
        if used + amount > BALANCE_MAX:
            return None
        after.append(Usage(limit, used + amount, payments + new_payments, resets_ns, first_hold))
    return tuple(after)


def counted_by_force(
    usages: Usages, direction: str, amount: int, new_payments: int, time_ns: int, next_hold: int
) -> Usages:
    """Like `counted`, for an amount that no limit may refuse. A sum stops at the largest number of 64 bits."""

    def add(usage: Usage) -> Usage:
        return usage._replace(amount=min(usage.amount + amount, BALANCE_MAX), payments=usage.payments + new_payments)

    return tuple(
        [add(_present(one, time_ns, next_hold)) if one.limit.direction == direction else one for one in usages]
    )


def given_back(usages: Usages, direction: str, hold: int, amount: int, payments: int, time_ns: int) -> Usages:
    """Return the usages after the hold with this number has released an amount.

    `payments` is 1 if the hold ended without any capture, and so no longer counts as a payment. Otherwise it is 0.
    """
    return tuple(
        [
            usage._replace(amount=usage.amount - amount, payments=usage.payments - payments)
            if usage.limit.direction == direction and time_ns < usage.resets_ns and hold >= usage.first_hold
            else usage
            for usage in usages
        ]
    )


def describe(usages: Usages) -> bytes:
    """Return the figures of some usages, for the state digest. The limits are hashed with the rows that set them."""
    return " ".join([str(figure) for usage in usages for figure in usage[1:]]).encode()


def _present(usage: Usage, time_ns: int, next_hold: int) -> Usage:
    """Return the usage, or an empty one if its period has ended."""
    return usage if time_ns < usage.resets_ns else _unused(usage.limit, time_ns, next_hold)


def _unused(limit: Limit, time_ns: int, next_hold: int) -> Usage:
    return Usage(limit, amount=0, payments=0, resets_ns=period_end_ns(limit, time_ns), first_hold=next_hold)


def _period_key(limit: Limit) -> tuple[str, str, int]:
    return limit.direction, limit.period, limit.utc_offset_minutes
