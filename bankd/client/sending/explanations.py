"""Add details that the ledger does not record to the error of a refused write.

These details are which account or limit caused the refusal, which currency the accounts have, how much the targets of a
waterfall would have taken, and how far a source was below its floor. The client reads the accounts to find them. This
is best effort: if a read fails, the error stays as it is. Rule K65 in docs/reference/rules.md lists the figures.

`explain` is the entry point, and `done` is always the result of the refused write. The *shortfall* is how much more the
source would have needed.
"""

from collections import Counter
from collections.abc import Container, Mapping, Sequence
from typing import Final

import attrs

from bankd.base.system.signal_errors import SuppressOwn
from bankd.base.text.refusal_text import text_of
from bankd.client.account_results import Account
from bankd.client.core.records import replace_error, restate
from bankd.client.core.refusals import (
    as_plain_payment,
    chain_of,
    currency_advice,
    limit_cause,
    limit_metadata,
    may_be_in_chain,
    recorded_error,
    refusal_cause,
)
from bankd.client.operations import Client, countdown
from bankd.client.results import Transfer
from bankd.client.sending.past_accounts import ACCOUNTS_READ_MAX, PastAccounts
from bankd.client.transaction_results import Transaction
from bankd.core.velocity import period_end_ns
from bankd.errors import BankError, InsufficientFunds
from bankd.types import BALANCE_MAX, NO_CEILING, AccountState, Reason
from bankd.values.velocity_limits import LimitUse

LOOK_S_MAX: Final = 1.0  # for all reads together; short, because they only delay a refusal that is already final

_BY_STATE: Final = (Reason.ACCOUNT_CLOSED, Reason.ACCOUNT_FROZEN)
_BY_AMOUNT: Final = (Reason.INSUFFICIENT_FUNDS, Reason.VELOCITY_EXCEEDED)
_CLOSED: Final = frozenset({AccountState.CLOSED})
_NO_DEBITS: Final = frozenset({AccountState.FROZEN, AccountState.NO_DEBITS})
_NO_CREDITS: Final = frozenset({AccountState.FROZEN, AccountState.NO_CREDITS})


async def explain(
    client: Client, done: Transfer | Transaction, left_s: float, limited: Container[str] | None, applied: int = 0
) -> None:
    """Replace `done.error` with a more detailed error of the same class and reason.

    This mutates a frozen result, so call it before the application sees the result. `left_s` is the rest of the call's
    timeout. `limited` has the accounts with velocity limits, or is None if they are unknown.

    The reads wait for the log index of the refusal. A dry run is never logged, so it passes the index of the state that
    it ran on as `applied`.
    """
    if done.reason not in (*_BY_STATE, *_BY_AMOUNT, Reason.CURRENCY_MISMATCH) or left_s <= 0:
        return
    if done.error is not None and "needed_currency" in done.error.metadata:  # The node has named the currency.
        return
    legs = done.legs if isinstance(done, Transaction) else (done,)
    leg = done.legs[done.leg - 1] if isinstance(done, Transaction) else done  # the refused one
    chain = chain_of(leg, legs)
    earlier = [one for one in legs if one.leg < chain[0].leg]
    reader = PastAccounts(client, leg, earlier, applied or leg.index, countdown(client, min(left_s, LOOK_S_MAX)))
    is_waterfall = chain[0].to_ceiling
    with SuppressOwn(BankError):
        if done.reason in _BY_STATE:
            await _name_account(reader, done)
        elif done.reason is Reason.CURRENCY_MISMATCH:
            await _name_currency(reader, done)
        elif done.reason is Reason.VELOCITY_EXCEEDED:
            if is_waterfall and not leg.up_to:
                await _correct_limit_use(reader, done, chain)
        elif leg.continues and not is_waterfall:  # INSUFFICIENT_FUNDS with several sources
            await _name_limit(reader, done, chain, limited)
            await _add_overdraft_of_last(reader, done, chain)
        else:
            # This is INSUFFICIENT_FUNDS with a single source.
            if chain[-1].to_ceiling:
                await _correct_needed_amount(reader, done, chain)
            if leg.available == 0:
                await _add_overdraft(reader, done)


async def _name_account(reader: PastAccounts, done: Transfer | Transaction) -> None:
    """Say which of the two accounts was closed or frozen."""
    source, target = reader.leg.source, reader.leg.target
    if done.reason is Reason.ACCOUNT_CLOSED:
        # The ledger skips a closed source in a chain, so there only the target can be the cause.
        names = (target,) if may_be_in_chain(reader.leg) else (target, source)
        suspects = [(name, _CLOSED, "was closed") for name in names]
    else:
        suspects = [(source, _NO_DEBITS, "allowed no debits"), (target, _NO_CREDITS, "allowed no credits")]
    for name, states, words in suspects:
        account = await reader.unchanged(name)
        if account is not None and account.state in states:
            restate(done, {"account": name}, cause=f"{name} {words}")
            return


async def _name_currency(reader: PastAccounts, done: Transfer | Transaction) -> None:
    """Say which currency to pass. The currency of an account never changes."""
    leg = reader.leg
    accounts = [await reader.current(name) for name in (leg.source, leg.target)]
    currencies = {account.account: account.currency for account in accounts if account is not None}
    restate(done, advice=currency_advice(currencies))


async def _name_limit(
    reader: PastAccounts, done: Transfer | Transaction, chain: Sequence[Transfer], limited: Container[str] | None
) -> None:
    """Name a velocity limit that lets a source pay less than its funds and its cap would allow.

    The last source is checked, too: the ledger tests funds before limits, so INSUFFICIENT_FUNDS can mask a limit there.
    The balance and the limit's usage may have changed since the refusal, so the message does not claim it as the cause.
    """
    leg = reader.leg
    caps = _caps_by_source(chain)
    suspects = [name for name in caps if limited is None or name in limited]
    for name in suspects[:ACCOUNTS_READ_MAX]:
        account = await reader.unchanged(name)
        if account is None:
            continue
        use = _tightest_limit(account, leg.time_ns)
        funds = BALANCE_MAX if account.available is None else account.available
        if use is not None and allowance(use) < min(funds, caps[name]):
            payment = as_plain_payment(attrs.evolve(leg, source=name), leg.asked)
            note = f"when the client looked afterwards, a velocity limit held money back: {limit_cause(payment, use)}"
            cause = refusal_cause(leg, Reason.INSUFFICIENT_FUNDS, chain, is_limited=True)
            restate(done, limit_metadata(payment, use), cause=f"{cause}; {note}")
            return


async def _correct_needed_amount(
    reader: PastAccounts, done: Transfer | Transaction, waterfall: Sequence[Transfer]
) -> None:
    """Report what the targets would have taken as the amount needed.

    If 100 was offered to targets that have room for 60, the row records 100, but the source needed only 60.
    """
    if (amounts := await _waterfall_amounts(reader, waterfall)) is not None:
        _word_as_one_payment(reader, done, as_plain_payment(reader.leg, sum(amounts)))


async def _correct_limit_use(reader: PastAccounts, done: Transfer | Transaction, waterfall: Sequence[Transfer]) -> None:
    """Restate a velocity refusal as if the waterfall had been one payment.

    The usage in the refused row includes the waterfall's own earlier legs, which were rolled back. So subtract them,
    and report all that the waterfall would have counted against the limit as the amount.
    """
    leg, use = reader.leg, reader.leg.exceeded
    if use is None or (amounts := await _waterfall_amounts(reader, waterfall)) is None:
        return
    # The amounts that count against the limit, by leg number. An incoming limit counts only its own account's legs.
    counted = {
        one.leg: amount
        for one, amount in zip(waterfall, amounts, strict=True)
        if amount and (use.limit.direction == "out" or one.target == leg.target)
    }
    earlier = [amount for number, amount in counted.items() if number < leg.leg]
    before = attrs.evolve(use, amount=use.amount - sum(earlier), count=use.count - len(earlier))
    payment = as_plain_payment(attrs.evolve(leg, exceeded=before), sum(counted.values()))
    _word_as_one_payment(reader, done, payment)


def _word_as_one_payment(reader: PastAccounts, done: Transfer | Transaction, payment: Transfer) -> None:
    """Build the error again, as if `payment` had been sent in place of the refused waterfall."""
    assert done.error is not None, "only a refused write is explained"
    assert done.reason is not None, "only a refused write is explained"
    retry = text_of(done.error).retry  # A dry run has none.
    replace_error(done, recorded_error(payment, done.reason, [*reader.earlier, payment]))
    restate(done, retry=retry)


async def _add_overdraft(reader: PastAccounts, done: Transfer | Transaction) -> None:
    """Add to the shortfall how far the source was below its floor. The row says only that nothing was available."""
    if not _shortfall(done):
        return
    source = await reader.unchanged(reader.leg.source)
    if source is None:
        return
    funds = await _funds(reader, source, may_have_changed=done.repeated or source.available != 0)
    if funds is not None:
        _note_overdraft(done, source, funds)


async def _add_overdraft_of_last(reader: PastAccounts, done: Transfer | Transaction, chain: Sequence[Transfer]) -> None:
    """Do what `_add_overdraft` does, for a chain of several sources.

    The overdraft is that of the last source that could pay the shortfall if it were topped up. So a source is skipped
    if it is closed, if its `spend_until` has passed, or if its cap or a velocity limit would not allow the payment.
    """
    if not (missing := _shortfall(done)):
        return
    time_ns = reader.leg.time_ns
    caps = _caps_by_source(chain)
    for name in list(reversed(caps))[:ACCOUNTS_READ_MAX]:
        if (source := await reader.unchanged(name)) is None:
            return
        has_ended = source.spend_until_ns is not None and source.spend_until_ns <= time_ns
        if has_ended or source.state is AccountState.CLOSED:
            continue
        if (funds := await _funds(reader, source, may_have_changed=done.repeated)) is None:
            return
        use = _tightest_limit(source, time_ns)
        allowed = caps[name] if use is None else min(caps[name], allowance(use))
        if max(funds, 0) + missing <= allowed:
            _note_overdraft(done, source, funds)
            return


async def _funds(reader: PastAccounts, source: Account, *, may_have_changed: bool) -> int | None:
    """Return what a source had above its floor and its holds, which may be negative, or None if that is not known.

    `may_have_changed` says that the balance is likely to have changed since the refusal, so the old one must be read.
    """
    balance_min = source.floor + source.held
    if source.balance >= balance_min and not may_have_changed:
        return source.balance - balance_min  # That is the usual case, and not worth a second read.
    balance = await reader.balance_then(source)
    return None if balance is None else balance - balance_min


def _note_overdraft(done: Transfer | Transaction, source: Account, funds: int) -> None:
    if funds < 0:
        name = source.account
        shortfall = _shortfall(done) - funds
        facts = {"overdrawn": name, "below_floor": str(-funds), "shortfall": str(shortfall)}
        add_note(done, f"{name} was {-funds} below its floor, so it needed {shortfall} more", facts)


def _shortfall(done: Transfer | Transaction) -> int:
    assert isinstance(done.error, InsufficientFunds), f"{done.error!r} has no shortfall"
    return done.error.shortfall


async def _waterfall_amounts(reader: PastAccounts, waterfall: Sequence[Transfer]) -> list[int] | None:
    """Return what each leg of a waterfall would have paid from an unlimited source, or None if that is unknown.

    As in the ledger (K57), a leg pays the minimum of the remaining amount, its cap, and the room of its target.
    """
    amounts: list[int] = []
    rooms: dict[str, int] = {}
    remaining = waterfall[0].asked
    for leg in waterfall:
        amount = min(remaining, _cap(leg))
        if amount and leg.to_ceiling:
            if leg.target not in rooms:
                if len(rooms) == ACCOUNTS_READ_MAX:
                    return None
                room = await _room(reader, leg.target)
                if room is None:
                    return None
                rooms[leg.target] = room
            amount = min(amount, rooms[leg.target])
            rooms[leg.target] -= amount
        amounts.append(amount)
        remaining -= amount
    return amounts


async def _room(reader: PastAccounts, name: str) -> int | None:
    """Return how much fitted below a target's ceiling at the time of the refusal, or None if that is unknown."""
    if (target := await reader.unchanged(name)) is None:
        return None
    if target.state is AccountState.CLOSED:
        return 0
    if target.ceiling == NO_CEILING:
        return BALANCE_MAX
    balance = await reader.balance_then(target)
    return None if balance is None else max(target.ceiling - balance - target.incoming, 0)


def _cap(leg: Transfer) -> int:
    """Return the most that a leg of a chain may pay."""
    return leg.asked if leg.at_most is None else min(leg.at_most, leg.asked)


def _caps_by_source(chain: Sequence[Transfer]) -> Counter[str]:
    caps = Counter[str]()
    for leg in chain:
        caps[leg.source] += _cap(leg)
    return caps


def _tightest_limit(account: Account, time_ns: int) -> LimitUse | None:
    """Return the velocity limit with the least allowance, of those whose current period includes `time_ns`."""
    of_that_period = [use for use in account.velocity if use.resets_ns == period_end_ns(use.limit, time_ns)]
    return min(of_that_period, key=allowance, default=None)


def allowance(use: LimitUse) -> int:
    """Return the most that a limit lets one more payment take out of its account."""
    limit = use.limit
    if limit.direction != "out":
        return BALANCE_MAX
    if limit.count is not None and use.count >= limit.count:
        return 0
    return BALANCE_MAX if limit.amount is None else max(limit.amount - use.amount, 0)


def add_note(done: Transfer | Transaction, note: str, facts: Mapping[str, str], advice: str = "") -> None:
    """Add a sentence, metadata and any advice to the error of a refused write that no caller has seen yet."""
    assert done.error is not None, "only a refused write has an error to add to"
    text = text_of(done.error)
    restate(done, facts, cause=f"{text.cause}; {note}", advice=advice or text.advice)
