"""The values of the bank with all rules, kept so that a changed copy costs little.

The state of the plain bank follows from the commands and their answers, in any order. This one does not: of two
updates of a floor, the later one counts. So it keeps a `fingerprint` of all that can depend on the order.

Each account has a clock of its own, and a hold expires for each of its two accounts when that clock passes its time.
One clock for the bank would connect all calls, and the search could no longer leave those of other accounts for later.
"""

from collections.abc import Mapping
from hashlib import blake2b
from typing import Any, Final, NamedTuple

import attrs

from bankd.simulator.history.bank import Key
from bankd.simulator.history.legs.times import period_end
from bankd.simulator.history.real_time import NEVER
from bankd.simulator.history.records import Limit
from bankd.types import BALANCE_MAX, OPENING_ACCOUNT, AccountId, AccountState

NEW_VALUES_MAX: Final = 32  # each write copies the newest layer, so a larger one is closed

Tally = tuple[str, str, str, int]  # the direction, the period, `since` and `end_ns` of a `Used`


class Settings(NamedTuple):
    currency: str = ""  # the default currency, with or without a code
    floor: int = 0
    ceiling: int = BALANCE_MAX
    state: AccountState = AccountState.OPEN
    labels: tuple[tuple[str, str], ...] = ()


class Used(NamedTuple):
    """A velocity limit, and what it has counted in the period that ends at `end_ns`. The leg `since` has set it."""

    limit: Limit
    since: str
    end_ns: int
    amount: int = 0
    payments: int = 0

    @property
    def tally(self) -> Tally:
        return self.limit.direction, self.limit.period, self.since, self.end_ns


class Hold(NamedTuple):
    """`held` stays as it is when the hold expires."""

    source: AccountId
    target: AccountId
    due_ns: int
    held: int
    tallies: tuple[Tally, ...]  # that have counted it
    parts: int = 0
    is_captured: bool = False


class _Due(NamedTuple):
    """A leftist heap of holds by their expiry times, which never changes (Okasaki, 1998, section 3.1)."""

    due_ns: int
    hold: str
    rank: int = 1
    left: "_Due | None" = None
    right: "_Due | None" = None


def _merged(one: _Due | None, other: _Due | None) -> _Due | None:
    if one is None or other is None:
        return one or other
    first, second = (one, other) if one.due_ns <= other.due_ns else (other, one)
    low, high = sorted([first.left, _merged(first.right, second)], key=lambda heap: heap.rank if heap else 0)
    return _Due(first.due_ns, first.hold, low.rank + 1 if low else 1, high, low)


class Reserved(NamedTuple):
    """All of an account that changes with time, as of its clock."""

    clock_ns: int = 0
    held: int = 0
    incoming: int = 0
    limits: tuple[Used, ...] = ()  # in the order in which they are tested
    due: _Due | None = None  # it may have holds that have ended

    @property
    def next_change_ns(self) -> int:
        return min([self.due.due_ns if self.due else NEVER, *[used.end_ns for used in self.limits]])

    def with_hold(self, account: AccountId, id_: str, hold: Hold) -> "Reserved":
        due = self.due if hold.due_ns == NEVER else _merged(self.due, _Due(hold.due_ns, id_))
        return self._grown(account, hold, hold.held)._replace(due=due)

    def reduced(self, account: AccountId, hold: Hold, captured: int, released: int) -> "Reserved":
        """What is released goes back to the limits that counted it (K44)."""
        is_unused = released == hold.held > 0 and not hold.is_captured
        limits = [
            used._replace(amount=used.amount - released, payments=used.payments - is_unused)
            if used.tally in hold.tallies and (used.limit.direction == "out") == (account == hold.source)
            else used
            for used in self.limits
        ]
        return self._grown(account, hold, -captured - released)._replace(limits=tuple(limits))

    def _grown(self, account: AccountId, hold: Hold, amount: int) -> "Reserved":
        if account == hold.source:
            return self._replace(held=self.held + amount)
        return self._replace(incoming=self.incoming + amount)


_NOTHING_RESERVED: Final = Reserved()


@attrs.define(eq=False)
class Books:
    """Values are in layers, the newest first. Only the newest one is written to."""

    new: dict[Key, Any] = attrs.field(factory=lambda: {("account", OPENING_ACCOUNT): Settings()})
    older: tuple[Mapping[Key, Any], ...] = ()
    fingerprint: int = 0  # 128 bits, of settings, holds and clocks, and of what the outcomes say besides their status

    def copy(self) -> "Books":
        return Books(dict(self.new), self.older, self.fingerprint)

    def get(self, key: Key) -> Any:
        if key in self.new:
            return self.new[key]
        for layer in self.older:
            if key in layer:
                return layer[key]
        return None

    def close_layer(self) -> None:
        """Layers of similar sizes are merged, so that there are few, and each value is copied a few times only."""
        if len(self.new) > NEW_VALUES_MAX:
            merged, older = self.new, self.older
            while older and len(older[0]) < 4 * len(merged):
                merged, older = {**older[0], **merged}, older[1:]
            self.new, self.older = {}, (merged, *older)

    def toggle(self, *value: object) -> None:
        """Add a value to the fingerprint, or take it out again."""
        self.fingerprint ^= int.from_bytes(blake2b(ascii(value).encode(), digest_size=16).digest())

    def put(self, key: Key, value: Settings | Hold | Reserved) -> None:
        """Write a value that can depend on the order. A heap is left out: it follows from the holds and the clock."""
        for one in self.get(key), value:
            if one is not None:
                self.toggle(key, one._replace(due=None) if isinstance(one, Reserved) else one)
        self.new[key] = value

    def balance(self, account: AccountId) -> int | None:
        """None: no such account."""
        return None if self.get(("account", account)) is None else self.get(("balance", account)) or 0

    def pay(self, source: AccountId, target: AccountId, amount: int) -> None:
        self.new["balance", source] = (self.get(("balance", source)) or 0) - amount
        self.new["balance", target] = (self.get(("balance", target)) or 0) + amount

    def reserved(self, account: AccountId) -> Reserved:
        return self.get(("reserved", account)) or _NOTHING_RESERVED

    def advance(self, account: AccountId, time_ns: int) -> None:
        """Set the clock of an account: its holds that are due expire, and new periods begin."""
        reserved = self.reserved(account)
        while (first := reserved.due) is not None and first.due_ns <= time_ns:
            hold: Hold = self.get(("hold", first.hold))
            reserved = reserved.reduced(account, hold, 0, hold.held)._replace(due=_merged(first.left, first.right))
        limits = [
            used if time_ns < used.end_ns else Used(used.limit, used.since, period_end(used.limit, time_ns))
            for used in reserved.limits
        ]
        self.put(("reserved", account), reserved._replace(clock_ns=time_ns, limits=tuple(limits)))
