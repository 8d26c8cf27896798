"""Check holds and velocity limits in one pass over the log, without a search (M8 to M10, K40).

`bounds.py` passes in the legs of each log entry, as clients' answers show them. The check reports a finding if an
account's `held` or `incoming` differs from its open holds (M8), a hold gives more than it has or ends twice (M9), a
velocity limit is exceeded (M10), or a hold expires early or late (K40). The timestamp of an entry may be known only as
a range, and then so is the expiry time.

As in `bounds`, a finding must be true for every order within an entry, no matter which writes of unknown outcome took
effect. So each hold has a lower and an upper bound (`least`, `most`) for the amount that it still reserves. The lower
bound is 0 once the hold may be due, or is doubtful. The upper bound is 0 once a known entry is later than the hold's
expiry.

A capture with `beyond_hold` succeeds whether its hold is open or not. Unless it has certainly ended the hold, it counts
here as a write of unknown outcome.
"""

from collections import Counter, defaultdict
from collections.abc import Sequence
from heapq import heappop, heappush
from typing import NamedTuple

import attrs

from bankd.simulator.history.decisions import Finding
from bankd.simulator.history.legs.times import Times, expiry
from bankd.simulator.history.real_time import NEVER
from bankd.simulator.history.records import BalanceFound
from bankd.simulator.reference.limits import period_end_ns
from bankd.simulator.reference.values import Leg
from bankd.types import AccountId, LegKind
from bankd.values.velocity_limits import Limit

Side = tuple[AccountId, str]  # an account, and "held" or "incoming"


class Step(NamedTuple):
    """A leg that took effect, with the amount that it moved, reserved or released."""

    id: str
    leg: Leg
    record: int  # the number of the client's call in the history


@attrs.define(eq=False)
class _LimitUsage:
    """Lower bounds for the amount and the number of payments that a velocity limit has counted in one period.

    The period ends at `end_ns`.
    """

    limit: Limit
    end_ns: int = 0
    amount: int = 0
    count: int = 0

    def replace(self, before: int, after: int) -> None:
        """Change the amount of one counted payment from `before` to `after`. 0 means that it is not counted at all."""
        self.amount += after - before
        self.count += bool(after) - bool(before)


class _Contribution(NamedTuple):
    """What one hold currently adds to `Holds.least`, to `Holds.most`, and to the usage of its velocity limits."""

    least: int = 0
    most: int = 0
    counted: int = 0  # for the velocity limits: `least` plus what has been captured


@attrs.define(eq=False)
class _TrackedHold:
    step: Step  # the leg that placed the hold
    index: int  # the log index of that leg
    left: int = 0  # the amount still reserved, after the extensions, captures and releases that are known
    due_min_ns: int = 0  # the earliest and the latest expiry time that it can have
    due_max_ns: int = 0
    captured: int = 0
    is_surely_open: bool = True  # False once it may be due
    is_expired: bool = False  # True once it must have expired
    counted_by: Sequence[_LimitUsage] = ()
    contribution: _Contribution = attrs.field(factory=_Contribution)


@attrs.define(eq=False)
class Holds:
    """Follows each hold through a history.

    `least` and `most` are the bounds for each account's `held` and `incoming`, summed over its holds. There is at most
    one finding for each hold and each account.
    """

    times: Times
    findings: dict[object, Finding] = attrs.field(factory=dict)
    least: Counter[Side] = attrs.field(factory=Counter)
    most: Counter[Side] = attrs.field(factory=Counter)
    _holds: dict[str, _TrackedHold] = attrs.field(factory=dict)
    # The ids of the holds that writes with an unknown log index may have placed or changed.
    _doubtful: set[str] = attrs.field(factory=set)
    _maybe_added: Counter[str] = attrs.field(factory=Counter)  # what these writes may have added to each hold
    _maybe_prolonged: set[str] = attrs.field(factory=set)  # holds whose expiry these writes may have postponed
    _maybe_due: list[tuple[int, str]] = attrs.field(factory=list)  # a heap of (`due_min_ns`, hold id)
    _surely_due: list[tuple[int, str]] = attrs.field(factory=list)  # a heap of (`due_max_ns`, hold id)
    _limits: dict[AccountId, list[_LimitUsage]] = attrs.field(factory=dict)  # only limits that are known for sure
    _doubtful_limits: set[AccountId] = attrs.field(factory=set)  # accounts whose limits an unknown write may have set

    def doubt(self, id_: str, leg: Leg) -> None:
        """Note a leg that may take effect at any index from now on, or never."""
        if leg.kind is LegKind.HOLD:
            self._doubtful.add(id_)
            self.most.update(dict.fromkeys(_account_sides(leg), max(leg.amount, 0)))
        elif leg.hold:
            if leg.kind is LegKind.EXTEND:
                self._maybe_added[leg.hold] += max(leg.amount, 0)
                self.most.update(dict.fromkeys(_account_sides(leg), max(leg.amount, 0)))
            if _sets_expiry(leg):
                self._maybe_prolonged.add(leg.hold)
            self._doubtful.add(leg.hold)
            if leg.hold in self._holds:
                self._update_sums(self._holds[leg.hold])
        elif leg.velocity is not None:
            self._doubtful_limits.add(leg.source)
            self._limits.pop(leg.source, None)

    def apply(self, index: int, steps: Sequence[Step]) -> None:
        """Apply the legs of one log entry. Call this in log order, for each index that has a call.

        The real order within the entry is not known. So new holds and transfers come first, then the changes of each
        hold, and then the expiries. Velocity limits are checked after all of these. If the entry sets an account's
        limits, none of that account's limits is checked in this entry.
        """
        earliest, latest = self.times.at_index(index)
        settlements = defaultdict[str, list[Step]](list)  # extensions, captures and releases, by hold id
        limit_changes = defaultdict[AccountId, list[Leg]](list)
        for step in steps:
            if step.leg.hold:
                settlements[step.leg.hold].append(step)
            elif step.leg.velocity is not None:
                limit_changes[step.leg.source].append(step.leg)
                self._limits.pop(step.leg.source, None)
        # Count a leg only if the entry's exact time is known, because the time decides the limit's period.
        counted = [(step, self._limits_counting(step.leg, earliest) if earliest == latest else []) for step in steps]
        for step, limits in counted:
            if step.leg.kind is LegKind.HOLD and step.leg.amount:
                self._holds[step.id] = _TrackedHold(step, index, counted_by=limits)
                self._grow(self._holds[step.id], step.leg, index)
            elif step.leg.kind is LegKind.TRANSFER:
                for usage in limits:
                    usage.replace(0, step.leg.amount)
        for id_, hold_steps in settlements.items():
            if certain := [step for step in hold_steps if not step.leg.beyond_hold]:
                self._settle(id_, index, earliest, certain)
            for step in hold_steps:
                if step.leg.beyond_hold:
                    self._capture_beyond(step, index, latest)
        self._expire(earliest, latest)
        for step, limits in counted:
            self._check_limits(index, step, limits)
        # New limits are certain only if exactly one leg set them. An `open` with `exist_ok` may have changed nothing.
        for account, [leg, *others] in limit_changes.items():
            is_uncertain = others or leg.exist_ok or account in self._doubtful_limits
            if not is_uncertain:
                self._limits[account] = [_LimitUsage(limit) for limit in leg.velocity or ()]

    def read(self, index: int, account: AccountId, answer: BalanceFound, record: int) -> None:
        """Check that `held` and `incoming` in the answer to a balance read lie within their bounds."""
        for name, amount in ("held", answer.held), ("incoming", answer.incoming):
            least, most = self.least[account, name], self.most[account, name]
            if not least <= amount <= most:
                bound = f"at least {least}" if amount < least else f"at most {most}"
                text = f"account {account} has {amount} {name} at index {index}, but its open holds have {bound}"
                self.findings.setdefault(("account", account), Finding("M8", text, (record,)))

    def not_open(self, index: int, leg: Leg, record: int) -> None:
        """Report a leg that was refused with HOLD_NOT_OPEN, if its hold was certainly open.

        Do not call this if an earlier leg of the same transaction names the hold, because that leg may have ended it.
        """
        hold = self._holds.get(leg.hold)
        if (
            hold is not None
            and hold.index < index
            and hold.contribution.least  # It certainly still reserves something.
            and _account_sides(leg) == _account_sides(hold.step.leg)
        ):
            text = f"was not open at index {index}, before its expiry time and with {hold.left} left"
            self._report("K40", leg.hold, text, hold.step.record, record)

    def _grow(self, hold: _TrackedHold, leg: Leg, index: int) -> None:
        """Add the amount and the lifetime of the leg that places or extends a hold."""
        hold.left += leg.amount
        if _sets_expiry(leg):
            earliest_ns, latest_ns = self.times.at_index(index)
            hold.due_min_ns = max(hold.due_min_ns, expiry(leg, earliest_ns))
            hold.due_max_ns = max(hold.due_max_ns, expiry(leg, latest_ns))
            if hold.due_min_ns < NEVER:
                heappush(self._maybe_due, (hold.due_min_ns, hold.step.id))
                heappush(self._surely_due, (hold.due_max_ns, hold.step.id))
        self._update_sums(hold)

    def _capture_beyond(self, step: Step, index: int, latest_ns: int) -> None:
        """End the hold if this capture with `beyond_hold` has certainly ended it. Otherwise make the hold doubtful."""
        hold = self._holds.get(step.leg.hold)
        if hold is None or _account_sides(step.leg) != _account_sides(hold.step.leg):
            return
        is_within_lifetime = hold.index < index and latest_ns < hold.due_min_ns
        if step.leg.ends_hold and is_within_lifetime:
            hold.left = 0
            self._update_sums(hold)
        else:
            self.doubt(step.id, step.leg)

    def _settle(self, id_: str, index: int, earliest_ns: int, steps: Sequence[Step]) -> None:
        """Apply the extensions, captures and releases that one entry has for one hold, and report impossible ones.

        The hold must have been placed, must not be due, and must have enough left. Extensions are applied first,
        because that order leaves the most to capture.
        """
        hold = self._holds.get(id_)
        records = [step.record for step in steps]
        extensions = [step for step in steps if step.leg.kind is LegKind.EXTEND]
        changed = f"was {'extended' if extensions else 'captured or released'} at index {index}"
        if hold is None:
            if id_ not in self._doubtful:
                self._report("M9", id_, f"{changed}, but it had never opened", *records)
            for step in extensions:
                self.doubt(step.id, step.leg)
            return
        records.insert(0, hold.step.record)
        if earliest_ns >= hold.due_max_ns and id_ not in self._maybe_prolonged:
            self._report("K40", id_, f"{changed}, {earliest_ns - hold.due_max_ns} ns after it was due", *records)
        if extensions and not (hold.left or self._maybe_added[id_]):
            self._report("M9", id_, f"{changed}, but it had ended", *records)
        for step in extensions:
            self._grow(hold, step.leg, index)
        taken = sum([step.leg.amount for step in steps if step.leg.kind is not LegKind.EXTEND])
        ends = sum([step.leg.ends_hold for step in steps])
        if ends > 1 or taken > hold.left + self._maybe_added[id_]:
            text = f"was ended {ends} times" if ends > 1 else f"had {hold.left} left, but {taken} was taken from it"
            self._report("M9", id_, f"{text} at index {index}", *records)
        hold.left = 0 if ends else max(hold.left - taken, 0)
        hold.captured += sum([step.leg.amount for step in steps if step.leg.kind is LegKind.CAPTURE])
        self._update_sums(hold)

    def _expire(self, earliest_ns: int, latest_ns: int) -> None:
        """Mark the holds that may be due at an entry with this range of times, and then those that must have expired.

        An extension pushes a hold's new expiry onto the heaps, and leaves the old one there. So both loops check the
        hold's current expiry again.
        """
        while self._maybe_due and self._maybe_due[0][0] <= latest_ns:
            _, id_ = heappop(self._maybe_due)
            hold = self._holds[id_]
            hold.is_surely_open = latest_ns < hold.due_min_ns
            self._update_sums(hold)
        # From `overload_ns` on, the ledger may have a backlog of expiries, so a due hold may still be reserved. The two
        # `- 1` exclude the holds that are due exactly then, or NEVER.
        while self._surely_due and self._surely_due[0][0] <= min(earliest_ns, self.times.overload_ns - 1, NEVER - 1):
            due_ns, id_ = heappop(self._surely_due)
            hold = self._holds[id_]
            is_stale = due_ns != hold.due_max_ns
            hold.is_expired = not is_stale and id_ not in self._maybe_prolonged
            self._update_sums(hold)

    def _update_sums(self, hold: _TrackedHold) -> None:
        """Bring the sums up to date after a hold has changed."""
        least = hold.left if hold.is_surely_open and hold.step.id not in self._doubtful else 0
        now = _Contribution(least, most=0 if hold.is_expired else hold.left, counted=least + hold.captured)
        before, hold.contribution = hold.contribution, now
        for side in _account_sides(hold.step.leg):
            self.least[side] += now.least - before.least
            self.most[side] += now.most - before.most
        for usage in hold.counted_by:
            usage.replace(before.counted, now.counted)

    def _limits_counting(self, leg: Leg, time_ns: int) -> list[_LimitUsage]:
        """Return the usage of each velocity limit that counts this leg (K44).

        A new period gets a new object, so that releasing a hold of an earlier period does not lower the new usage.
        """
        is_tested = leg.kind in (LegKind.TRANSFER, LegKind.HOLD, LegKind.EXTEND)
        if not is_tested or leg.force or leg.reverses or not leg.amount:
            return []
        counting = []
        for account, direction in (leg.source, "out"), (leg.target, "in"):
            limits = self._limits.get(account, [])
            limits[:] = [
                _LimitUsage(usage.limit, period_end_ns(usage.limit, time_ns)) if usage.end_ns <= time_ns else usage
                for usage in limits
            ]
            counting += [usage for usage in limits if usage.limit.direction == direction]
        return counting

    def _check_limits(self, index: int, step: Step, limits: Sequence[_LimitUsage]) -> None:
        for usage in limits:
            limit = usage.limit
            account = step.leg.source if limit.direction == "out" else step.leg.target
            for name, reached, most in ("amount", usage.amount, limit.amount), ("count", usage.count, limit.count):
                if most is not None and reached > most:
                    text = f"account {account} reaches the {name} {reached} at index {index}, "
                    text += f"past its velocity limit of {most} ({limit.direction}, each {limit.period})"
                    self.findings.setdefault(("account", account), Finding("M10", text, (step.record,)))

    def _report(self, promise: str, id_: str, text: str, *records: int) -> None:
        self.findings.setdefault(id_, Finding(promise, f"hold {id_} {text}", tuple(dict.fromkeys(records))))


def _sets_expiry(leg: Leg) -> bool:
    return leg.kind is LegKind.HOLD or leg.never_expires or leg.expires_in_ms is not None


def _account_sides(leg: Leg) -> tuple[Side, Side]:
    return (leg.source, "held"), (leg.target, "incoming")
