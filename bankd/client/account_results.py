"""Define the results of the calls for accounts. They follow the conventions of results.py."""

from collections.abc import Mapping
from datetime import datetime

import attrs

from bankd.client.result_parts import (
    EXPONENT,
    NO_FIELDS,
    OrNone,
    currency_json,
    holds_json,
    read_name,
    rfc3339,
    setting_json,
    use_json,
    without_none,
)
from bankd.core.ledger.commands import available
from bankd.core.velocity import LimitUse
from bankd.text.units import to_datetime
from bankd.types import (
    NO_CEILING,
    NO_FLOOR,
    AccountState,
    Bounded,
    ReadMode,
    Stale,
)
from bankd.values.json_result import Json, fields_json, json_result


@json_result
@attrs.frozen
class Account:
    """An account as of the log index `index`.

    `create_account` returns the account as it was opened. Its `balance` is then the opening balance, and `created_ns`
    is 0 if that answer carries no time.

    In a trial balance, and in any other list with `at` or `balances_only`, the settings, `held`, `incoming` and
    `available` are None, because those of a past moment are not known. Otherwise the settings are the present ones. The
    account of a `Change` has none.

    `repeated` says that the request id was recorded before, at `index`, and that nothing moved now. Comparisons ignore
    it, so the answer to a retry equals the first answer.
    """

    account: str
    balance: int
    initial_balance: int
    created_index: int
    created_ns: int
    index: int
    repeated: bool = attrs.field(default=False, eq=False)
    currency: str = ""  # its code; empty for the default currency while that has none
    exponent: int = EXPONENT  # the decimals of the currency
    floor: int | OrNone = 0  # the lowest balance that a debit may leave, or NO_FLOOR
    ceiling: int | OrNone = NO_CEILING  # the highest balance that a credit may leave
    state: AccountState | OrNone = AccountState.OPEN
    labels: Mapping[str, str] | OrNone = NO_FIELDS
    updated_index: int | OrNone = 0  # the log index of its last update; 0: it had none
    held: int | OrNone = 0  # the sum of the open holds from it, which `balance` still includes
    incoming: int | OrNone = 0  # the sum of the open holds to it, which `balance` does not include yet
    velocity: tuple[LimitUse, ...] | OrNone = ()  # its limits, and what is used of them in the present period
    provisional: bool = False  # it was listed for a time that has not come, so its balance may still change

    @property
    def created_at(self) -> datetime | None:
        """When it was opened, in UTC. It is None if the answer to `create_account` carries no time."""
        return to_datetime(self.created_ns) if self.created_ns else None

    @property
    def available(self) -> int | None:
        """The balance less `held` and the floor, at least 0, whatever the state is. It is None without a floor."""
        return None if self.floor in (NO_FLOOR, None) else available(self.balance, self.held, self.floor)

    def to_dict(self) -> Json:
        """Return the fields ready for JSON, in the shape of `bankctl -o json`. Default settings are left out."""
        is_plain = not (self.floor or self.held or self.incoming)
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
                "available": None if is_plain or self.floor == NO_FLOOR else str(self.available),
                "ceiling": None if self.ceiling in (NO_CEILING, None) else str(self.ceiling),
                "state": None if self.state in (AccountState.OPEN, None) else self.state.value,
                "labels": dict(self.labels or ()) or None,
                "updated_index": str(self.updated_index) if self.updated_index else None,
                **holds_json(self.held, self.incoming),
                "velocity": list(map(use_json, self.velocity or ())) or None,
                "provisional": self.provisional or None,
            }
        )


@json_result
@attrs.frozen
class Balance:
    """The balance of an account as of the log index `index`.

    `read` is the read mode that was used. With `Bounded` and `Stale`, `age_ms` says how old the balance may be.

    `provisional` says that `get_balance_at` was asked for a time in the future. The balance is then the present one,
    and may still change.

    `available` is what the account can pay or reserve: the balance less `held` and the floor, at least 0. It is None
    if the account has no floor. `get_balance_at` knows only the balance: there it is None, like `held` and `incoming`.
    """

    account: str
    balance: int
    index: int
    age_ms: int
    read: ReadMode
    provisional: bool = False
    currency: str = ""  # its code; empty for the default currency while that has none
    exponent: int = EXPONENT
    held: int | OrNone = 0
    incoming: int | OrNone = 0
    # Comparisons ignore this field, so that an older pickle equals a new result.
    available: int | None = attrs.field(default=None, eq=False)

    def to_dict(self) -> Json:
        """Return the fields ready for JSON.

        `age_ms` is included only if the read mode allows an old answer, and `held`, `incoming` and `available` only if
        the account has open holds.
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
                "available": str(self.available) if holds and self.available is not None else None,
            }
        )


@json_result
@attrs.frozen
class AccountsPage:
    """A page of accounts, in byte order of their ids.

    If `more` is true, another page follows: pass `next_after` as its `after`. A page that was requested with `at_index`
    or `labels` may be short, or even empty, although others follow.

    If `held` and `incoming` of a past moment are no longer known, they are those of the later log index `holds_index`.
    Otherwise that is 0.

    `provisional` says that `at` has not come by the node's clock. The balances are then the present ones.
    """

    accounts: tuple[Account, ...]
    more: bool
    index: int
    age_ms: int
    next_after: str = attrs.field(default="", eq=False)
    holds_index: int = 0
    provisional: bool = False

    def to_dict(self) -> Json:
        """Return the fields ready for JSON, in the shape of `bankctl -o json`."""
        return fields_json(self, "next_after", "holds_index", "provisional")
