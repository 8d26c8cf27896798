"""Follow holds and velocity limits through the log, without a search and at any size (M8 to M10, K40).

As in `bounds`, a finding holds for every order within an entry, and whichever writes of unknown outcome took effect. So
each hold has a least and a most that it can still reserve. The least is 0 as soon as it may be due, or such a write
names it. The most is 0 once a known entry has come after its time.
"""

from collections import Counter, defaultdict
from collections.abc import Sequence
from heapq import heappop, heappush
from typing import NamedTuple

import attrs

from bankd.core.velocity import Limit
from bankd.simulator.history.decisions import Finding
from bankd.simulator.history.legs.times import Times, expiry
from bankd.simulator.history.real_time import NEVER
from bankd.simulator.history.records import BalanceFound
from bankd.simulator.reference.limits import period_end_ns
from bankd.simulator.reference.rules import Leg
from bankd.types import AccountId, LegKind

Side = tuple[AccountId, str]  # an account, and "held" or "incoming"


class Step(NamedTuple):
    """A leg that took effect, with the amount that it moved, reserved or released."""

    id: str
    leg: Leg
    record: int


@attrs.define(eq=False)
class _Used:
    """The least that a velocity limit has counted in the period that ends at `end_ns`."""

    limit: Limit
    end_ns: int = 0
    amount: int = 0
    count: int = 0

    def replace(self, before: int, after: int) -> None:
        """Change the amount with which a payment counts. With the amount 0 it does not count as a payment."""
        self.amount += after - before
        self.count += bool(after) - bool(before)


@attrs.define(eq=False)
class _FollowedHold:
    step: Step
    index: int
    due_max_ns: int
    left: int  # after the captures and releases that are known
    captured: int = 0
    is_surely_open: bool = True
    is_expired: bool = False
    counted_by: Sequence[_Used] = ()
    booked: tuple[int, int, int] = (0, 0, 0)  # in the sums: the least, the most, and the least that limits count


@attrs.define(eq=False)
class Holds:
    """`least` and `most` are the sums for each account. There is at most one finding for each hold and each account."""

    times: Times
    findings: dict[object, Finding] = attrs.field(factory=dict)
    least: Counter[Side] = attrs.field(factory=Counter)
    most: Counter[Side] = attrs.field(factory=Counter)
    _holds: dict[str, _FollowedHold] = attrs.field(factory=dict)
    _doubtful: set[str] = attrs.field(factory=set)  # holds that a write without a place may have placed or changed
    _maybe_due: list[tuple[int, str]] = attrs.field(factory=list)  # these two are heaps
    _surely_due: list[tuple[int, str]] = attrs.field(factory=list)
    _limits: dict[AccountId, list[_Used]] = attrs.field(factory=dict)  # where they are certain
    _doubtful_limits: set[AccountId] = attrs.field(factory=set)

    def doubt(self, id_: str, leg: Leg) -> None:
        """Note a leg that may take effect at any index from now on, or never."""
        if leg.kind is LegKind.HOLD:
            self._doubtful.add(id_)
            self.most.update(dict.fromkeys(_sides(leg), max(leg.amount, 0)))
        elif leg.hold:
            self._doubtful.add(leg.hold)
            if leg.hold in self._holds:
                self._book(self._holds[leg.hold])
        elif leg.velocity is not None:
            self._doubtful_limits.add(leg.source)
            self._limits.pop(leg.source, None)

    def apply(self, index: int, steps: Sequence[Step]) -> None:
        """Call this for each index that has a call, in their order."""
        earliest, latest = self.times.at_index(index)
        settlements, setters = defaultdict[str, list[Step]](list), defaultdict[AccountId, list[Leg]](list)
        for step in steps:
            if step.leg.hold:
                settlements[step.leg.hold].append(step)
            elif step.leg.velocity is not None:
                setters[step.leg.source].append(step.leg)
                self._limits.pop(step.leg.source, None)
        counted = [(step, self._counting(step.leg, earliest) if earliest == latest else []) for step in steps]
        for step, limits in counted:
            if step.leg.kind is LegKind.HOLD and step.leg.amount:
                self._place(
                    _FollowedHold(step, index, expiry(step.leg, latest), step.leg.amount, counted_by=limits), earliest
                )
            else:
                for used in limits:
                    used.replace(0, step.leg.amount)
        for id_, own in settlements.items():
            self._settle(id_, index, earliest, own)
        self._expire(earliest, latest)
        for step, limits in counted:
            self._check_limits(index, step, limits)
        for account, [leg, *others] in setters.items():
            if not (others or leg.exist_ok or account in self._doubtful_limits):
                self._limits[account] = [_Used(limit) for limit in leg.velocity or ()]

    def read(self, index: int, account: AccountId, found: BalanceFound, record: int) -> None:
        for name, amount in ("held", found.held), ("incoming", found.incoming):
            least, most = self.least[account, name], self.most[account, name]
            if not least <= amount <= most:
                left = f"at least {least}" if amount < least else f"at most {most}"
                text = f"account {account} has {amount} {name} at index {index}, but its open holds have {left}"
                self.findings.setdefault(("account", account), Finding("M8", text, (record,)))

    def not_open(self, index: int, leg: Leg, record: int) -> None:
        """Check a leg that was refused with HOLD_NOT_OPEN. No earlier leg of its transaction may name its hold."""
        hold = self._holds.get(leg.hold)
        if hold is not None and hold.index < index and hold.booked[0] and _sides(leg) == _sides(hold.step.leg):
            text = f"was not open at index {index}, before its expiry time and with {hold.left} left"
            self._find("K40", leg.hold, text, hold.step.record, record)

    def _place(self, hold: _FollowedHold, earliest_ns: int) -> None:
        self._holds[hold.step.id] = hold
        self._book(hold)
        if not hold.step.leg.never_expires:
            heappush(self._maybe_due, (expiry(hold.step.leg, earliest_ns), hold.step.id))
            heappush(self._surely_due, (hold.due_max_ns, hold.step.id))

    def _settle(self, id_: str, index: int, earliest_ns: int, steps: Sequence[Step]) -> None:
        """Apply the captures and releases that one entry has for one hold."""
        hold, records = self._holds.get(id_), [step.record for step in steps]
        taken, ends = sum([step.leg.amount for step in steps]), sum([step.leg.ends_hold for step in steps])
        if hold is None:
            if id_ not in self._doubtful:
                self._find("M9", id_, f"was captured or released at index {index}, but it had never opened", *records)
            return
        if earliest_ns >= hold.due_max_ns:
            text = f"was captured or released at index {index}, {earliest_ns - hold.due_max_ns} ns after it was due"
            self._find("K40", id_, text, hold.step.record, *records)
        elif ends > 1 or taken > hold.left:
            text = f"was ended {ends} times" if ends > 1 else f"had {hold.left} left, but {taken} was taken from it"
            self._find("M9", id_, f"{text} at index {index}", hold.step.record, *records)
        hold.left = 0 if ends else max(hold.left - taken, 0)
        hold.captured += sum([step.leg.amount for step in steps if step.leg.kind is LegKind.CAPTURE])
        self._book(hold)

    def _expire(self, earliest_ns: int, latest_ns: int) -> None:
        while self._maybe_due and self._maybe_due[0][0] <= latest_ns:
            hold = self._holds[heappop(self._maybe_due)[1]]
            hold.is_surely_open = False
            self._book(hold)
        while self._surely_due and self._surely_due[0][0] <= min(earliest_ns, self.times.crowded_ns - 1, NEVER - 1):
            hold = self._holds[heappop(self._surely_due)[1]]
            hold.is_expired = True
            self._book(hold)

    def _book(self, hold: _FollowedHold) -> None:
        """Bring the sums up to date after a hold has changed."""
        least = hold.left if hold.is_surely_open and hold.step.id not in self._doubtful else 0
        before, hold.booked = hold.booked, (least, 0 if hold.is_expired else hold.left, least + hold.captured)
        for side in _sides(hold.step.leg):
            self.least[side] += hold.booked[0] - before[0]
            self.most[side] += hold.booked[1] - before[1]
        for used in hold.counted_by:
            used.replace(before[2], hold.booked[2])

    def _counting(self, leg: Leg, time_ns: int) -> list[_Used]:
        """Return the limits that count this leg (K44). A new period gets a new `_Used`, which old holds leave alone."""
        if leg.kind not in (LegKind.TRANSFER, LegKind.HOLD) or leg.force or leg.reverses or not leg.amount:
            return []
        counting = []
        for account, direction in (leg.source, "out"), (leg.target, "in"):
            limits = self._limits.get(account, [])
            limits[:] = [
                _Used(one.limit, period_end_ns(one.limit, time_ns)) if one.end_ns <= time_ns else one for one in limits
            ]
            counting += [used for used in limits if used.limit.direction == direction]
        return counting

    def _check_limits(self, index: int, step: Step, limits: Sequence[_Used]) -> None:
        for used in limits:
            limit = used.limit
            account = step.leg.source if limit.direction == "out" else step.leg.target
            for name, reached, most in ("amount", used.amount, limit.amount), ("count", used.count, limit.count):
                if most is not None and reached > most:
                    text = f"account {account} reaches the {name} {reached} at index {index}, "
                    text += f"past its velocity limit of {most} ({limit.direction}, each {limit.period})"
                    self.findings.setdefault(("account", account), Finding("M10", text, (step.record,)))

    def _find(self, promise: str, id_: str, text: str, *records: int) -> None:
        self.findings.setdefault(id_, Finding(promise, f"hold {id_} {text}", tuple(dict.fromkeys(records))))


def _sides(leg: Leg) -> tuple[Side, Side]:
    return (leg.source, "held"), (leg.target, "incoming")
