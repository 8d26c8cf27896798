"""Choose the source accounts for a `spend` or a `reserve` with a `Prefix`, and recognize the retry of such a payment.

For example, a payment from `Prefix("credit:ann:")` takes from Ann's credit accounts, first from those that expire
first.

The ledger never searches for accounts: the client lists them, and names each source in a leg. The list may be out of
date when the legs arrive. That is safe, because the ledger decides what each source gives.

The functions that begin with `note_` add details to the error of a refused payment. The outbox that the comments
mention is that of `bankd.sql`.
"""

from collections.abc import Sequence
from functools import partial
from itertools import accumulate
from typing import Final

from bankd.base.text.prefixes import lacks_separator
from bankd.client.sending.explanations import add_note, allowance
from bankd.client.toolkit.answers import wildcard_note
from bankd.client.transaction_results import Transaction
from bankd.core.ledger.commands import AccountRecord
from bankd.core.ledger.leg_validation import HEADER_ID_BYTES_MAX
from bankd.core.ledger.validation import CLIENT_TX_ID_INVALID, refuse
from bankd.errors import Code, InvalidArgument, Refusal
from bankd.types import BALANCE_MAX, LEGS_MAX, AccountState, Reason, TransferStatus
from bankd.wire.refusal_codec import to_error

SOURCES_USUAL_MAX: Final = 100  # Each source costs a row of the history, even if it gives nothing.
# Concurrent payments see the same list, and all empty its first accounts. So the sources should cover this many
# payments of the same amount. Otherwise the last ones would be refused although the customer has money.
PAYMENTS_COVERED: Final = 1000


def choose(prefix: str, accounts: Sequence[AccountRecord], target: str, amount: int, code: str) -> list[str]:
    """Return the sources in the order of spending. `code` is that of the currency, as the accounts show it.

    If no account is eligible, this returns an ineligible one, so that the payment is still sent. The ledger then
    records a refusal under the id, or finds that the call is the retry of an earlier payment.

    Raises:
      NoSources: there is no account but the target.
    """
    ineligibility = partial(_ineligibility, code)
    others = [record for record in accounts if record.account != target]
    if not others:
        but_target = " other than the target" if accounts else ""
        note = "" if accounts else wildcard_note(prefix)
        message = f"no account{but_target} begins with {prefix!r}, so nothing was sent{note}"
        raise to_error(refuse("NO_SOURCES", message, prefix=prefix, **_shortfall_metadata(amount)))
    # Spend first what expires first. The sort is stable, so ties stay in the byte order of their ids.
    usable = sorted(
        [record for record in others if not any(ineligibility(record))], key=lambda record: record.spend_until
    )
    if not usable:
        return [min(others, key=ineligibility).account]
    if len(usable) > SOURCES_USUAL_MAX:
        usable = _trim_sources(usable, amount)
    return [record.account for record in usable]


def _ineligibility(code: str, record: AccountRecord) -> tuple[bool, bool, bool]:
    """Return a flag for each reason why an account cannot pay, worst first, so that it also serves as a sort key."""
    return record.currency.code != code, record.state is AccountState.CLOSED, record.expired


def _trim_sources(usable: Sequence[AccountRecord], amount: int) -> list[AccountRecord]:
    """Shorten the list towards SOURCES_USUAL_MAX accounts, keeping its order.

    Empty accounts are dropped first, from the end. Earlier ones stay if there is room, because a refund may fill one
    before the payment arrives. Funded accounts beyond the limit stay only as far as PAYMENTS_COVERED needs them, up to
    LEGS_MAX.
    """
    funded = [record for record in usable if record.available != 0]
    room_for_empty = SOURCES_USUAL_MAX - len(funded)
    if room_for_empty > 0:
        empty = [record.account for record in usable if record.available == 0]
        dropped = set(empty[room_for_empty:])
        return [record for record in usable if record.account not in dropped]
    totals = accumulate(map(_spendable, funded))
    # Count the accounts up to the first at which the running total covers that many payments.
    needed = 1 + sum([total < amount * PAYMENTS_COVERED for total in totals])
    return funded[: min(max(needed, SOURCES_USUAL_MAX), LEGS_MAX)]


def _spendable(record: AccountRecord) -> int:
    """Return the most that an account can pay now, given its funds and its velocity limits."""
    funds = BALANCE_MAX if record.available is None else record.available  # None: it has no floor
    return min([funds, *map(allowance, record.velocity)])


def note_left_out(done: Transaction, accounts: Sequence[AccountRecord], code: str) -> None:
    """If the sources had too little and others with money were left out, say so in the error."""
    if done.reason is not Reason.INSUFFICIENT_FUNDS or len(done.legs) < SOURCES_USUAL_MAX:
        return
    named = {done.legs[0].target, *[leg.source for leg in done.legs]}
    others = [record for record in accounts if record.account not in named and not any(_ineligibility(code, record))]
    if left_out := sum([_spendable(record) > 0 for record in others]):
        note = (
            f"the payment named {len(done.legs)} accounts, and left out {left_out} more that have money, "
            f"because one payment can take from at most {LEGS_MAX} accounts"
        )
        add_note(done, note, {"sources_left_out": str(left_out)}, advice="send it again, whole or in parts")


def note_closed(done: Transaction, accounts: Sequence[AccountRecord], amount: int) -> None:
    """If the payment failed because its only source was closed, report that as insufficient funds, too."""
    if done.reason is not Reason.ACCOUNT_CLOSED or done.error is None or len(done.legs) > 1:
        return
    source = done.legs[0].source
    # If the source was closed after `accounts` were listed, only the error names it.
    if _is_closed(source, accounts) or done.error.metadata.get("account") == source:
        add_note(done, "no account with the prefix could pay", _shortfall_metadata(amount))


def check_open(sources: Sequence[str], accounts: Sequence[AccountRecord], target: str, amount: int) -> None:
    """Raise SourcesClosed if `choose` has found only a closed account.

    The outbox checks this up front. It does not store the prefix, so it cannot apply `note_closed` after sending.
    """
    source = sources[0]
    if _is_closed(source, accounts):
        metadata = {"from": source, "to": target, "account": source, **_shortfall_metadata(amount)}
        message = f"{source} was closed; no account with the prefix could pay"
        raise to_error(Refusal(Code.FAILED_PRECONDITION, "ACCOUNT_CLOSED", message, metadata=metadata))


def _is_closed(source: str, accounts: Sequence[AccountRecord]) -> bool:
    return any(record.account == source and record.state is AccountState.CLOSED for record in accounts)


def _shortfall_metadata(amount: int) -> dict[str, str]:
    """Return the metadata of an `InsufficientFunds` with nothing available, or {} if the amount is invalid."""
    return {"available": "0", "needed": str(amount), "shortfall": str(amount)} if 0 < amount <= BALANCE_MAX else {}


def check_prefix(prefix: str) -> None:
    """Refuse a prefix that could spend the money of another customer, whose name only begins alike.

    That applies even if no such account exists yet, so that a program fails in its first test.
    """
    if lacks_separator(prefix):
        raise ValueError(
            f"the prefix {prefix!r} ends in a letter or a digit, so it would also spend from {prefix + '0'!r} "
            f"(end it with a separator, as in {prefix + ':'!r}, or name the accounts)"
        )


def check_id(tx_id: str) -> None:
    """Refuse an id that is too long for a transaction of several legs.

    That applies even if the prefix has only one account now, because a retry may find a second one.
    """
    if len(tx_id.encode(errors="replace")) > HEADER_ID_BYTES_MAX:
        message = f"with a prefix, the id has at most {HEADER_ID_BYTES_MAX} bytes, because each leg adds its number"
        raise InvalidArgument(refuse(CLIENT_TX_ID_INVALID, message, limit=str(HEADER_ID_BYTES_MAX)))


def may_be_retry(done: Transaction) -> bool:
    """Whether this error may mean that the call is a retry, and has chosen other sources than the first try.

    Usually that is an id conflict. But the caller may also lack the rights for a new account.
    """
    codes = (Code.ALREADY_EXISTS, Code.PERMISSION_DENIED)
    return done.status is TransferStatus.UNKNOWN and done.error is not None and done.error.code in codes


def recorded_sources(prefix: str, target: str, recorded: Transaction) -> list[str] | None:
    """Return the sources of a recorded transaction, or None if `choose` could never have returned them."""
    sources = [leg.source for leg in recorded.legs]
    return sources if all(source.startswith(prefix) and source != target for source in sources) else None
