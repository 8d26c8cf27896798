"""The values that the reference bank's `rules` work with: legs, accounts, holds, currencies, and the outcome of a leg.

K9 and similar ids refer to docs/reference/rules.md.

A currency is its code, and the default currency is "" even after it has got a code.
"""

from collections.abc import Collection, Mapping
from typing import Any, Final, NamedTuple

import attrs

from bankd.simulator.reference.limits import Counter, Tally
from bankd.types import AccountId, AccountState, Currency, LegKind, LogIndex, Reason
from bankd.values.velocity_limits import Limit, LimitUse

# Every figure fits into 64 bits (K9). The two ends of that range also mean "no floor", and "no ceiling" or "never".
INT64_MIN: Final = -(2**63)
INT64_MAX: Final = 2**63 - 1

DEFAULT_EXPONENT: Final = 2  # K27
LIFETIME_DEFAULT_MS: Final = 7 * 86_400_000  # K40


def _in_order(limits: tuple[Limit, ...] | None) -> tuple[Limit, ...] | None:
    """Sort limits into the order in which they are tested (K43). A retry may list them in a different order."""
    return None if limits is None else tuple(sorted(limits, key=lambda limit: (limit.direction, limit.period)))


@attrs.frozen
class Leg:
    """The fields of proto/ledger.proto that decide what a leg does. A leg with one account has it in `source`."""

    kind: LegKind
    source: AccountId = AccountId("")
    target: AccountId = AccountId("")
    amount: int = 0
    currency: str = ""
    reverses: str = ""  # the id of the payment that this leg refunds
    up_to: bool = False  # take as much of the amount as the source can give
    sweep: bool = False  # with `up_to`: do not use an overdraft
    force: bool = False  # skip bounds, freezes, velocity limits and `spend_until`
    floor: int | None = None  # the lowest balance allowed; None, here and below, means that the leg does not set it
    ceiling: int | None = None
    state: AccountState | None = None
    account_labels: Mapping[str, str] = attrs.field(factory=dict, hash=False)
    exist_ok: bool = False
    balance_min: int | None = None  # These four are the conditions of a `check`.
    balance_max: int | None = None
    available_min: int | None = None
    available_max: int | None = None
    exponent: int | None = None  # the decimal places of a new currency
    is_default: bool = False
    hold: str = ""  # the id of the hold to capture, release or extend
    rest: bool = False  # capture or release all that is still held
    keep_open: bool = False  # do not release what a capture leaves
    expires_in_ms: int | None = None
    never_expires: bool = False
    velocity: tuple[Limit, ...] | None = attrs.field(default=None, converter=_in_order)
    value_date: str = ""
    last_day: str = ""  # the end of the accounting period to close
    continues: bool = False  # share one amount with the previous leg, and take what is left of it
    spend_until: int | None = None  # when the account's credit expires, in nanoseconds since 1970
    to_ceiling: bool = False  # pay only as much as fits under the target's ceiling
    at_most: int | None = None  # a cap on this leg's share of the amount
    beyond_hold: bool = False  # let a capture take more than is held

    @property
    def has_open_amount(self) -> bool:
        """Whether the bank decides how much it moves, reserves or releases."""
        return self.up_to or self.to_ceiling or self.continues or self.rest

    @property
    def ends_hold(self) -> bool:
        """Whether it ends its hold if it takes effect, whatever the hold still has (K39)."""
        return self.rest or (self.kind is LegKind.CAPTURE and not self.keep_open)

    @property
    def settings(self) -> dict[str, Any]:
        """The bounds, the state and the end of spending that an `open` or an `update` names."""
        named = {"floor": self.floor, "ceiling": self.ceiling, "state": self.state, "spend_until": self.spend_until}
        return {name: value for name, value in named.items() if value is not None}

    def expiry_ns(self, placed_ns: int) -> int | None:
        """Return when a hold is due that is placed at this time, or None if it never is (K40)."""
        lifetime_ms = LIFETIME_DEFAULT_MS if self.expires_in_ms is None else self.expires_in_ms
        return None if self.never_expires else placed_ns + lifetime_ms * 10**6

    def extended_ns(self, expires_ns: int | None, time_ns: int) -> int | None:
        """Return when a hold with this expiry is due after this extension, or None if it never is (K61)."""
        if expires_ns is None or self.never_expires:
            return None
        return expires_ns if self.expires_in_ms is None else max(expires_ns, time_ns + self.expires_in_ms * 10**6)


class Place(NamedTuple):
    """Where in the log a leg runs, and who sent it. `force` does not skip the rules of the `unforced` accounts."""

    log_index: LogIndex = LogIndex(0)
    time_ns: int = 0
    caller: str = ""
    unforced: Collection[AccountId] = ()


class Account(NamedTuple):
    balance: int = 0
    currency: str = ""
    floor: int = 0
    ceiling: int = INT64_MAX
    state: AccountState = AccountState.OPEN
    labels: Mapping[str, str] = {}
    held: int = 0  # what its open holds have reserved
    incoming: int = 0  # what open holds have promised to it
    velocity: tuple[Counter, ...] = ()
    initial_balance: int = 0
    created_index: LogIndex = LogIndex(0)
    updated_index: LogIndex = LogIndex(0)
    spend_until: int = INT64_MAX

    @property
    def available(self) -> int:
        """The amount that the account can pay, ignoring `spend_until`."""
        return min(max(self.balance - self.held - self.floor, 0), INT64_MAX)

    def has_ended(self, time_ns: int) -> bool:
        """Whether the account's credit has expired by this time."""
        return self.spend_until < INT64_MAX and self.spend_until <= time_ns

    def counters(self, direction: str, time_ns: int) -> list[Counter]:
        return [counter.at(time_ns) for counter in self.velocity if counter.limit.direction == direction]


class ReferenceHold(NamedTuple):
    source: AccountId
    target: AccountId
    held: int
    expires_ns: int | None  # None if it never expires
    caller: str
    counted_by: tuple[Tally, ...]  # the velocity counters that counted it
    parts: int = 0  # the captures and releases that have left it open
    has_captured: bool = False
    taken: int = 0  # the amount captured and released so far
    extensions: int = 0

    def is_due(self, time_ns: int) -> bool:
        return self.expires_ns is not None and self.expires_ns <= time_ns


class Reversible(NamedTuple):
    """A transfer or a capture that moved money, and is no reversal itself."""

    source: AccountId
    target: AccountId
    left: int  # the amount that can still be reversed
    reversals: int = 0


class Currencies(NamedTuple):
    default_code: str = ""
    exponents: Mapping[str, int] = {}  # of all currencies except the default, in the order in which they were added

    def meant_by(self, code: str) -> str:
        """Normalize a currency code: the default currency's code becomes the empty string."""
        return "" if code == self.default_code else code

    def has(self, code: str) -> bool:
        return not self.meant_by(code) or code in self.exponents

    def shown(self, code: str) -> Currency:
        """Return a currency as answers have it. A code that the bank does not have gets the default exponent."""
        if not self.meant_by(code):
            return Currency(self.default_code, DEFAULT_EXPONENT, is_default=True)
        return Currency(code, self.exponents.get(code, DEFAULT_EXPONENT))


class Effect(NamedTuple):
    amount: int = 0  # what the leg has moved, reserved or released
    held: int = 0  # what its hold still holds
    released: int = 0
    beyond: int = 0  # the part of a capture that no hold covered


@attrs.define(eq=False)
class Declined(Exception):
    """A rule has refused a leg. The refusal becomes the recorded outcome of the transaction."""

    reason: Reason
    available: int | None = None  # the figure that explains the reason, such as what could have been paid
    missing: tuple[AccountId, ...] = ()
    exceeded: LimitUse | None = None
    leg: int = 0  # the number of the refused leg, from 1 on
    left_over: int = 0  # what no target of a waterfall could take
    beyond: int = 0  # the part of a capture that no hold covered, if that part was refused
