"""Define the results of the calls for accounts: `Account`, `Balance` and `AccountsPage`.

Amounts are ints of minor units, and fields that end in `_ns` are nanoseconds since 1970 UTC. `index` is the index in
the Raft log that a result reflects. A field of the type `X | OrNone` is None only if settings and holds were not read,
as for a past balance. results.py has the other conventions.
"""

from collections.abc import Mapping
from datetime import datetime

import attrs

from bankd.base.text.times import rfc3339
from bankd.client.pages import Page
from bankd.client.result_parts import EXPONENT, NO_FIELDS, OrNone, currency_json, holds_json, setting_json, without_none
from bankd.client.toolkit.answers import read_name, use_json
from bankd.core.ledger.commands import shown_available
from bankd.types import NO_CEILING, AccountState, Bounded, ReadMode, Stale
from bankd.values.json_result import Json, fields_json, json_result
from bankd.values.times import to_datetime
from bankd.values.velocity_limits import LimitUse


@json_result
@attrs.frozen
class Account:
    """An account as of the log index `index`.

    `create_account` returns the account as it was opened. Its `balance` is then the opening balance, and `created_ns`
    is 0 if that response carries no time.

    In a trial balance, and in any other list with `at` or `balances_only`, the settings, `held`, `incoming` and
    `available` are None, because those of a past moment are not known. Otherwise the settings are the current ones. The
    account in a `Change` does not show its settings.

    `repeated` says that the `tx_id` was recorded before, at `index`, and that nothing moved now. In every result it
    can be false after a lost answer, so it must not decide whether to ship an order. Comparisons ignore it, so the
    response to a retry equals the first response.
    """

    account: str
    balance: int
    initial_balance: int
    created_index: int
    created_ns: int
    index: int
    repeated: bool = attrs.field(default=False, eq=False)
    currency: str = ""  # its code; empty for the default currency until that is given a code
    exponent: int = EXPONENT  # the decimals of the currency
    floor: int | OrNone = 0  # the lowest balance that a debit may leave, or NO_FLOOR
    ceiling: int | OrNone = NO_CEILING  # the highest balance that a credit may leave
    state: AccountState | OrNone = AccountState.OPEN
    labels: Mapping[str, str] | OrNone = NO_FIELDS
    updated_index: int | OrNone = 0  # the log index of its last update, or 0 if it was never updated
    held: int | OrNone = 0  # the sum of its outgoing open holds, which `balance` still includes
    incoming: int | OrNone = 0  # the sum of its incoming open holds, which `balance` does not include yet
    velocity: tuple[LimitUse, ...] | OrNone = ()  # its limits, and how much of each is used in this period
    provisional: bool = False  # it was listed for a time in the future, so its balance may still change
    spend_until_ns: int | None = None  # from this time on its money cannot be spent; None means never
    expired: bool = False  # `spend_until` had passed when the account was read, by the bank's clock

    @property
    def spend_until(self) -> datetime | None:
        """The time from which the account's money cannot be spent, in UTC, or None if there is no such time."""
        return None if self.spend_until_ns is None else to_datetime(self.spend_until_ns)

    @property
    def created_at(self) -> datetime | None:
        """When it was opened, in UTC. It is None if the response to `create_account` carries no time."""
        return to_datetime(self.created_ns) if self.created_ns else None

    @property
    def available(self) -> int | None:
        """The balance minus `held` and minus the floor, but at least 0. A freeze does not change it.

        It is 0 if the account has `expired`. Otherwise it is None if the account has no floor.
        """
        if self.floor is None:
            return None
        return shown_available(self.balance, self.held, self.floor, expired=self.expired)

    def to_dict(self) -> Json:
        """Return the fields ready for JSON, in the shape of `bankctl -o json`. Default settings are left out."""
        # With a floor of 0, no holds and no expiry, the JSON omits `available`, which follows from the balance.
        is_plain = not (self.floor or self.held or self.incoming or self.expired)
        return without_none(
            {
                "account": self.account,
                "balance": str(self.balance),
                "initial_balance": str(self.initial_balance),
                "created_at": rfc3339(self.created_ns) if self.created_ns else None,
                "created_index": str(self.created_index),
                "index": str(self.index),
                "repeated": self.repeated or None,
                **currency_json(self.currency, self.exponent),
                "floor": setting_json("floor", self.floor) if self.floor else None,
                "available": None if is_plain or self.available is None else str(self.available),
                "ceiling": None if self.ceiling in (NO_CEILING, None) else str(self.ceiling),
                "state": None if self.state in (AccountState.OPEN, None) else self.state.value,
                "labels": dict(self.labels or ()) or None,
                "updated_index": str(self.updated_index) if self.updated_index else None,
                **holds_json(self.held, self.incoming),
                "velocity": list(map(use_json, self.velocity or ())) or None,
                "spend_until": None if self.spend_until_ns is None else rfc3339(self.spend_until_ns),
                "expired": self.expired or None,
                "provisional": self.provisional or None,
            }
        )


@json_result
@attrs.frozen
class Balance:
    """The balance of an account as of the log index `index`.

    `read` is the read mode that was used. With `Bounded` and `Stale`, `age_ms` says how old the balance may be.

    `provisional` says that `get_balance_at` was asked for a time in the future. The balance then has what is recorded
    so far, and may still change.

    `available` is what the account can pay or reserve: the balance minus `held` and minus the floor, but at least 0. It
    is None if the account has no floor. In a result of `get_balance_at`, `available`, `held` and `incoming` are all
    None.

    `expired` says that the account's `spend_until` has passed, by the bank's clock. Then `available` is 0.

    `late_openings` warns that a balance by value date lacks the opening balance. Say an account was opened with money
    in March, and a payment was dated back to January. Its balance for February counts only that payment, and
    `late_openings` then has the account's id.
    """

    account: str
    balance: int
    index: int
    age_ms: int
    read: ReadMode
    provisional: bool = False
    currency: str = ""  # its code; empty for the default currency until that is given a code
    exponent: int = EXPONENT
    held: int | OrNone = 0
    incoming: int | OrNone = 0
    # Comparisons ignore this field.
    available: int | None = attrs.field(default=None, eq=False)
    expired: bool = False
    late_openings: tuple[str, ...] = attrs.field(default=(), eq=False)

    def to_dict(self) -> Json:
        """Return the fields ready for JSON.

        `age_ms` is included only if the read mode allows an old answer, and `held`, `incoming` and `available` only if
        the account has open holds. An account that has expired has `available`, too.
        """
        holds = holds_json(self.held, self.incoming)
        return without_none(
            {
                "account": self.account,
                "balance": str(self.balance),
                "index": str(self.index),
                "read": read_name(self.read),
                "age_ms": str(self.age_ms) if isinstance(self.read, Bounded | Stale) else None,
                "provisional": self.provisional or None,
                **currency_json(self.currency, self.exponent),
                **holds,
                "available": str(self.available) if (holds or self.expired) and self.available is not None else None,
                "expired": self.expired or None,
                "late_openings": list(self.late_openings) or None,
            }
        )


@json_result
@attrs.frozen
class AccountsPage(Page[Account]):
    """A page of accounts, in byte order of their ids.

    If `more` is true, another page follows: pass `next_page_token` as its `page_token`. Only the last page can be
    short.

    `holds_index` is usually 0. On a busy bank, the node may no longer know what was held at `index`. Then `held` and
    `incoming` are newer than the balances, and `holds_index` is their log index.

    `provisional` says that `at` is in the future by the node's clock. The page then has the current balances.
    """

    _ITEMS = "accounts"

    accounts: tuple[Account, ...]
    more: bool
    index: int
    age_ms: int
    next_after: str = attrs.field(default="", eq=False)
    holds_index: int = 0
    provisional: bool = False

    @property
    def next_page_token(self) -> str:
        """The `page_token` of the next page, or "" if this page is the last."""
        return self.next_after if self.more else ""

    def to_dict(self) -> Json:
        """Return the fields ready for JSON, in the shape of `bankctl -o json`."""
        omitted_if_empty = ("next_after", "holds_index", "provisional")
        return fields_json(self, *omitted_if_empty)
