"""Provide the messages, warnings and JSON helpers that the client shares with bankctl and our other packages.

The warnings cover two mistakes of applications: ending an account prefix with `*` as in the patterns of a chart of
accounts, and dating payments before an account's opening balance.
"""

from collections.abc import Sequence
from typing import Final

from bankd.base.text.times import rfc3339
from bankd.errors import BankError, Code, InvalidArgument, Refusal
from bankd.types import AtLeast, Bounded, ReadMode
from bankd.values.json_result import Json
from bankd.values.velocity_limits import LimitUse

# The outcome of a request that was skipped because an earlier one had failed.
NOT_SENT: Final = Refusal(Code.UNAVAILABLE, "NOT_SENT", "not sent", retryable=True)
NO_WILDCARD: Final = "unlike a pattern of a chart, a prefix takes no *"
PREFIX_LOGGER: Final = "bankd.client.prefix"
SEE_START: Final = 'see "Start your books" in docs/finance/books.md'
REPEATED_END: Final = ", nothing moved now)"  # how the message of a repeated refusal ends


def read_name(mode: ReadMode) -> str:
    """Return the name of a read mode, as used on the command line and in JSON."""
    match mode:
        case Bounded():
            return "bounded"
        case AtLeast():
            return "at-least"
        case _:
            return type(mode).__name__.lower()


def without_row_number(refusal: Refusal) -> str:
    """Return the message of an error about one row of a bulk call, without the "row 3: " that it may begin with."""
    return refusal.message.removeprefix(f"row {refusal.metadata.get('row')}: ")


def initial_balance_not_allowed(no_floor: str) -> InvalidArgument:
    """Return the error for an opening with settings and a balance. `no_floor` is how the caller writes NO_FLOOR."""
    message = (
        "an account with a currency or settings begins with the balance 0 (leave out initial_balance, and "
        f"transfer the money from an account with {no_floor})"
    )
    return InvalidArgument(Refusal(Code.INVALID_ARGUMENT, "INITIAL_BALANCE_NOT_ALLOWED", message))


def warn_of_wildcard(prefix: object) -> None:
    """Log a hint if a prefix that has selected nothing ends with `*`. It is no error, because an id may have a `*`."""
    if isinstance(prefix, str) and prefix.endswith("*"):
        import logging  # Programs that never get here start faster without it.

        bare_prefix = prefix.rstrip("*")
        advice = f"write {bare_prefix!r}" if bare_prefix else "leave it out"
        logging.getLogger(PREFIX_LOGGER).warning("the prefix %r selects nothing: %s (%s)", prefix, NO_WILDCARD, advice)


def late_openings_warning(accounts: Sequence[str]) -> str:
    """Return a sentence about the `late_openings` of a result, or "" if there are none."""
    if not accounts:
        return ""
    why = "an opening balance counts from the day on which its account was opened, but payments are dated before that"
    return f"these figures lack the opening balance of {some_of(accounts)}: {why} ({SEE_START})"


def some_of(accounts: Sequence[str]) -> str:
    """Name the first three accounts, for a message."""
    return ", ".join(accounts[:3]) + (" and others" if accounts[3:] else "")


def wildcard_note(prefix: str) -> str:
    """Return the hint for the error of a payment or a refund whose prefix selects nothing, or "" without a `*`.

    It suggests no other prefix, because "credit:ann" in place of "credit:ann*" would also move Anna's money.
    """
    return f" ({NO_WILDCARD})" if prefix.endswith("*") else ""


def use_json(use: LimitUse) -> Json:
    """Return a velocity limit and its current usage as JSON."""
    fields: Json = dict(use)  # type: ignore[call-overload]  # `json_result` makes this work
    return fields | {"resets_at": rfc3339(use.resets_ns)}


def is_repeated(error: BankError) -> bool:
    """Return whether an error repeats a refusal that was recorded before. Only its message says so."""
    return error.refusal.message.endswith(REPEATED_END)
