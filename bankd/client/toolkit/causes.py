"""Explain to a person why the ledger refused a transfer or a leg, in the same words for bankctl and the web console.

`Wording.cause` is the entry point, and returns a text such as "bob had room for 3.00 below its ceiling". A refusal
stays recorded, so the text is in the past tense. `done` is always the refused row. This module does no I/O: past.py
reads the `Background`, which has the accounts as they were at the refusal.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final, Self

import attrs

from bankd.base.text.refusal_text import text_of
from bankd.client import NEVER, Account, Hold, Transfer
from bankd.client.core.refusals import may_be_in_chain
from bankd.client.rules.rows import transaction_id
from bankd.client.toolkit.arguments import moment
from bankd.errors import VelocityExceeded
from bankd.types import (
    CALLER_HOLDS_FEW,
    CURRENCIES_MAX,
    HOLD_EXTENSIONS_MAX,
    HOLD_PARTS_MAX,
    HOLDS_MAX,
    HOLDS_RESERVED,
    LABELS_BYTES_MAX,
    LABELS_MAX,
    AccountState,
    HoldState,
    Reason,
)
from bankd.values.velocity_limits import Limit, LimitUse

# The messages for a tenant, which may not see the amounts of other accounts.
WITHOUT_FIGURES: Final[Mapping[Reason | None, str]] = {
    Reason.INSUFFICIENT_FUNDS: "{source} had too little",
    Reason.CEILING_EXCEEDED: "{target} had too little room below its ceiling",
    Reason.VELOCITY_EXCEEDED: "a velocity limit of {source} or {target} did not allow it",
}


@attrs.frozen
class Settings:
    """The settings of an account that can explain a refusal. The defaults are those of a new account."""

    account: str
    currency: str
    state: AccountState = AccountState.OPEN
    floor: int = 0
    spend_until_ns: int | None = None

    def after(self, row: Transfer) -> Self:
        """Return the settings after an `open` or an `update`."""
        changes = {name: row.settings[name] for name in ("state", "floor") if name in row.settings}
        if (end := row.settings.get("spend_until")) is not None:
            changes["spend_until_ns"] = None if end is NEVER else moment("spend_until", end)
        return attrs.evolve(self, **changes)

    def has_expired(self, time_ns: int) -> bool:
        return self.spend_until_ns is not None and self.spend_until_ns <= time_ns


@attrs.frozen
class Funds:
    """The money of a refused row's source. If the row had nothing available, `held` is a lower bound."""

    currency: str
    exponent: int
    balance: int
    held: int
    floor: int = 0  # only with INSUFFICIENT_FUNDS
    incoming: int = 0  # only with ACCOUNT_NOT_EMPTY, like `velocity`
    velocity: Sequence[LimitUse] = ()


@attrs.frozen
class Background:
    """What was looked up to explain a refusal.

    `accounts` and `funds` are as of the refusal. `has_no_hold` says that the row's hold does not exist.
    """

    accounts: Sequence[Settings] = ()
    funds: Funds | None = None
    hold: Hold | None = None
    has_no_hold: bool = False

    def account(self, name: str) -> Settings | None:
        return next((one for one in self.accounts if one.account == name), None)


NOTHING_KNOWN: Final = Background()


@attrs.frozen
class Wording:
    """Builds the explanations with a program's own formatters for amounts, limits and times.

    `money`, `limit` and `use` take the currency from their first argument.
    """

    money: Callable[[Transfer, int], str]
    limit: Callable[[Transfer, Limit], str]
    use: Callable[[Transfer, LimitUse], str]  # a limit, with what is used of it
    time: Callable[[int], str]

    def cause(self, done: Transfer, known: Background = NOTHING_KNOWN) -> str:
        """Return what made the ledger refuse a row, or "" if there is no more to say than the reason.

        If earlier legs of the transaction may have changed a figure, the text begins by saying so.
        """
        when = "" if done.error is None else text_of(done.error).moment
        return when + self._cause_by_reason(done, known)

    def _cause_by_reason(self, done: Transfer, known: Background) -> str:
        """Return the text for the row's reason.

        The branches handle the refusals whose text depends on more than the reason. The table at the end has one text
        for each other reason.
        """
        source = done.source
        available = self.money(done, done.available or 0)
        either = " or ".join(filter(None, (source, done.target)))
        if done.reason in (Reason.ACCOUNT_CLOSED, Reason.ACCOUNT_FROZEN, Reason.CURRENCY_MISMATCH):
            return _obstacles(done, known.accounts)
        if done.reason is Reason.HOLD_NOT_OPEN:
            return f"hold {done.hold} {self._why_not_open(done, known)}"
        if done.reason is Reason.ACCOUNT_NOT_EMPTY:
            return self._why_not_empty(done, known.funds)
        if done.reason is Reason.ACCOUNT_EXPIRED:
            return self.expiry(source, known.account(source))
        if done.left_over:
            return f"the targets could take {available} in all, so {self.money(done, done.left_over)} was left over"
        may_have_several_sources = (done.continues or done.at_most is not None) and not done.to_ceiling
        if done.reason is Reason.INSUFFICIENT_FUNDS and may_have_several_sources:
            return self._too_little_in_all(done) + self.overdraft(done)
        if isinstance(done.error, VelocityExceeded) and (use := done.error.exceeded):
            return self.limit_reached(done, done.error.account, use)
        if done.available is None and done.reason in WITHOUT_FIGURES:
            return WITHOUT_FIGURES[done.reason].format(source=source, target=done.target)
        if done.reason is Reason.INSUFFICIENT_FUNDS and done.beyond:
            beyond = self.money(done, done.beyond)
            return f"{source} had {available} available for the {beyond} beyond the hold{self.overdraft(done)}"
        if done.reason is Reason.INSUFFICIENT_FUNDS:
            return f"{source} had {available}{self._explain_available(done, known.funds)}{self.overdraft(done)}"
        if done.reason is Reason.INVALID_REVERSAL and done.available:
            return f"{available} of {done.reverses} was left to reverse"
        causes: Mapping[Reason | None, str] = {
            Reason.INVALID_ACCOUNT: f"{' and '.join(done.missing) or either} did not exist",
            Reason.INVALID_REVERSAL: f"nothing of {done.reverses} could be reversed",
            Reason.CEILING_EXCEEDED: f"{done.target} had room for {available} below its ceiling",
            Reason.CHECK_FAILED: f"the check found {available}",
            Reason.ACCOUNT_EXISTS: f"{source} existed already",
            Reason.TOO_MANY_LABELS: f"an account has at most {LABELS_MAX} labels, of {LABELS_BYTES_MAX} bytes in all",
            Reason.UNKNOWN_CURRENCY: f"the bank had no currency {done.currency}",
            Reason.CURRENCY_EXISTS: f"{done.currency} was defined differently, or the default currency had "
            "another code",
            Reason.TOO_MANY_CURRENCIES: f"a bank has at most {CURRENCIES_MAX:,} currencies",
            Reason.HOLD_EXCEEDED: f"hold {done.hold} held only {available}",
            Reason.TOO_MANY_HOLDS: f"a bank has at most {HOLDS_MAX:,} open holds, and the last {HOLDS_RESERVED:,} "
            f"are for callers with fewer than {CALLER_HOLDS_FEW:,}",
            Reason.TOO_MANY_HOLD_PARTS: f"at most {HOLD_PARTS_MAX} captures and releases may leave a hold open",
            Reason.TOO_MANY_HOLD_EXTENSIONS: f"a hold takes at most {HOLD_EXTENSIONS_MAX} extensions",
            Reason.PERIOD_CLOSED: f"the value date {done.value_date} was in a closed period",
            Reason.PERIOD_NOT_OVER: f"{done.settings.get('last_day')} had not ended in every time zone, which it "
            "has at 12:00 UTC of the next day",
        }
        return causes.get(done.reason, "")

    def limit_reached(self, done: Transfer, account: str, use: LimitUse) -> str:
        """Say how much of its velocity limit an account had used when this row was refused."""
        limit = self.limit(done, use.limit)
        used = used_text(use, partial(self.money, done))
        assert done.error is not None, "only a refused row has reached a limit"
        is_upper_bound = "needed_is_max" in done.error.metadata
        amount = self.money(done, int(done.error.metadata["needed"]))
        needed = "" if use.limit.amount is None else f", {'up to ' if is_upper_bound else ''}{amount} needed"
        return f"{account} had used {used} of its limit {limit}{needed}; it starts again on {self.time(use.resets_ns)}"

    def overdraft(self, done: Transfer) -> str:
        """Return a note to end a message with, if the client has found that a source was below its floor (K65)."""
        facts = {} if done.error is None else done.error.metadata
        if "overdrawn" not in facts:
            return ""
        below, shortfall = (self.money(done, int(facts[name])) for name in ("below_floor", "shortfall"))
        return f"; {facts['overdrawn']} was {below} below its floor, so it needed {shortfall} more"

    def expiry(self, name: str, account: Settings | None) -> str:
        """Say that the `spend_until` of an account had passed, and when, if that is known."""
        end_ns = account.spend_until_ns if account else None
        when = f" on {self.time(end_ns)}" if end_ns else ""
        return f"the credit of {name} had ended{when}"

    def held(self, done: Transfer, funds: Funds) -> str:
        """Return how much of its source's money was held when a row was refused for insufficient funds."""
        return f"{'' if done.available else 'at least '}{self.money(done, funds.held)}"

    def _explain_available(self, done: Transfer, funds: Funds | None) -> str:
        """Say after "ann had 5.00" how that amount follows from the balance, unless it was the balance."""
        if funds is None:
            return " available"
        balance, floor = self.money(done, funds.balance), self.money(done, funds.floor)
        if funds.held:
            with_floor = f", with a floor of {floor}," if funds.floor else ""
            return f" available: its balance was {balance}{with_floor} and {self.held(done, funds)} was held"
        if funds.floor:
            return f" above its floor of {floor}: its balance was {balance}"
        return "" if funds.balance == done.available else f" available: its balance was {balance}"

    def _too_little_in_all(self, done: Transfer) -> str:
        """Say how much was missing in all sources together.

        The last leg of a chain records what its sources could give. A tenant may not get that figure.
        """
        if done.available is None:
            return "the sources could give too little in all"
        missing = (done.amount or done.asked) - done.available
        given = self.money(done, done.available)
        return f"the sources could give {given} in all, so {self.money(done, missing)} was missing"

    def _why_not_empty(self, done: Transfer, funds: Funds | None) -> str:
        """Say why an account could not be closed. The row does not say whether a balance or a hold was the cause."""
        name = done.source
        if funds is None:
            return f"the balance of {name} was not 0, or it had an open hold"
        done = attrs.evolve(done, currency=funds.currency, exponent=funds.exponent)  # An update names no currency.
        if funds.held or funds.incoming:
            held, incoming = self.money(done, funds.held), self.money(done, funds.incoming)
            return f"{name} had open holds: {held} held, {incoming} incoming"
        return f"the balance of {name} was not 0{self._limit_on_sweep(done, funds)}"

    def _limit_on_sweep(self, done: Transfer, funds: Funds) -> str:
        """Name a velocity limit that keeps a sweep from emptying the account, or return "".

        A limit reduces a sweep instead of refusing it (K29), so the recorded refusal does not mention the limit.
        """
        if funds.balance <= 0:
            return ""
        for use in funds.velocity:
            limit = use.limit
            exceeds_amount = limit.amount is not None and use.amount + funds.balance > limit.amount
            exceeds_count = limit.count is not None and use.count >= limit.count
            if limit.direction == "out" and (exceeds_amount or exceeds_count):
                return f", and a sweep cannot pass its limit {self.use(done, use)}"
        return ""

    def _why_not_open(self, done: Transfer, known: Background) -> str:
        """Say why a capture or a release found no open hold.

        `known.hold` was read after the refusal, and may have been placed or have ended since. So the log indexes of its
        first row, which placed it, and of its last row are compared with that of the refusal.
        """
        hold = known.hold
        if known.has_no_hold or (hold and hold.rows[0].index > done.index):
            return "did not exist"
        if hold is None:
            return "had ended, was due, was never placed, or had other accounts"
        if (hold.source, hold.target) != (done.source, done.target):
            return f"is from {hold.source} to {hold.target}"
        in_same_transaction = done.legs and transaction_id(hold.rows[0]) == transaction_id(done)
        had_ended = not hold.held and hold.rows[-1].index <= done.index
        if had_ended and not in_same_transaction:
            return self.hold_fate(hold)
        if not in_same_transaction and hold.expires_ns is not None and hold.expires_ns <= done.time_ns:
            return f"expired on {self.time(hold.expires_ns)}"
        return "was not open after the legs before this one" if done.leg > 1 else "was not placed yet"

    def hold_fate(self, hold: Hold) -> str:
        """Return how a hold has ended, or when it will, as words that follow its name."""
        last = hold.rows[-1]
        expiry = None if hold.expires_ns is None else self.time(hold.expires_ns)
        match hold.state:
            case HoldState.OPEN:
                return f"expires on {expiry}" if expiry else "never expires"
            case HoldState.DUE | HoldState.EXPIRED:
                return f"expired on {expiry}"
            case HoldState.REFUSED:
                return "was refused, and reserved nothing"
            case HoldState.EMPTY:
                return "found nothing to reserve"
            case _:
                return f"was {hold.state} by {last.tx_id} on {self.time(last.time_ns)}"


def refused_words(reason: Reason) -> str:
    return f"refused: {reason.name.lower().replace('_', ' ')}"


def used_text(use: LimitUse, money: Callable[[int], str]) -> str:
    """Return how much of a velocity limit is used: its amount, its count, or both, as in `950.00 and 3 payments`."""
    used = [] if use.limit.amount is None else [money(use.amount)]
    used += [] if use.limit.count is None else [f"{use.count} {'payment' if use.count == 1 else 'payments'}"]
    return " and ".join(used)


def beside_balance(source: Funds | Account | None) -> str:
    """Return the words to append to "ann has 5.00" if that amount may not be the balance."""
    if source is None or source.held:
        return " available"
    return " above its floor" if source.floor else ""


def _obstacles(done: Transfer, accounts: Sequence[Settings]) -> str:
    """Name the account whose state or currency caused a refusal, or both accounts if that is not known."""
    if done.reason is Reason.CURRENCY_MISMATCH:
        wanted = done.currency or "the default currency"
        facts = [f"{one.account} has {one.currency or 'the default currency'}" for one in accounts]
        return f"{' and '.join(facts)}, and both need {wanted}" if facts else f"both accounts need {wanted}"
    if done.reason is Reason.ACCOUNT_CLOSED:
        closed = [one.account for one in accounts if one.state is AccountState.CLOSED]
        if may_be_in_chain(done):  # A chain skips a closed source, so only the target can be the cause.
            closed = [name for name in closed if name == done.target]
        return " and ".join(f"{name} was closed" for name in closed) or f"{done.source} or {done.target} was closed"
    # For each account: the state other than FROZEN that blocks this transfer, and the word for what it blocks.
    blocking = {done.source: (AccountState.NO_DEBITS, "debits"), done.target: (AccountState.NO_CREDITS, "credits")}
    facts = []
    for one in accounts:
        blocking_state, what_is_blocked = blocking[one.account]
        if one.state in (AccountState.FROZEN, blocking_state):
            facts.append(f"{one.account} allowed no {what_is_blocked}")
    return " and ".join(facts) or f"{done.source} allowed no debits, or {done.target} no credits"
