"""Declare the `hold` commands."""

from typing import Final

import attrs

from bankctl.command_table.read_flags import READ
from bankctl.command_table.write_flags import (
    AMOUNT,
    HOW_TO_PAY,
    MEMO,
    METADATA_FLAGS,
    MULTI_SOURCE_FLAGS,
    PAYMENT,
    TO,
    TX_ID,
    VALUE_DATE,
    YES,
)
from bankctl.parsing.command_types import Argument, Command, Flag
from bankctl.parsing.values import NO_EXPIRY, check_amount, check_balance, parse_count, parse_lifetime

HOLD: Final = Argument("hold", "HOLD", "the id of the hold, or of the leg that placed it, such as order-7#1")
PART_OF_HOLD: Final = (
    HOLD,
    Argument("amount", "AMOUNT", "such as 12.50 (default: all that is still held)", check_amount, required=False),
)
_EXPIRES_IN: Final = Flag(
    "--expires-in",
    "when it expires, such as 15m, 72h, 30d or never",
    "TIME",
    parse_lifetime,
    default="7d",
    offers=(NO_EXPIRY,),
)
HOW_TO_HOLD: Final = (_EXPIRES_IN, *HOW_TO_PAY)
ADDED_TO_HOLD: Final = (
    HOLD,
    Argument("amount", "AMOUNT", "what to add, such as 12.50 (default: nothing)", check_amount, required=False),
)
LATER_EXPIRY: Final = Flag(
    "--expires-in",
    "make the hold last at least this long from now, such as 72h, 30d or never",
    "TIME",
    parse_lifetime,
    offers=(NO_EXPIRY,),
)
SKIP_FREEZE: Final = Flag("--force", "skip a freeze; needs a manager's permissions")
HOW_TO_CAPTURE: Final = (
    Flag("--keep-open", "go on holding what is left after AMOUNT, instead of releasing it"),
    attrs.evolve(
        SKIP_FREEZE,
        summary=(
            "skip a freeze, and beyond the hold also floor, ceiling and velocity limits; needs a manager's permissions"
        ),
    ),
    Flag(
        "--beyond-hold", "pay AMOUNT even if the hold has less, or is not open; the excess is checked like a transfer"
    ),
    Flag("--from", "with --beyond-hold and --to: the account that pays, so that HOLD need not exist", "ACCOUNT"),
    Flag("--to", "with --from: the account that is paid", "ACCOUNT"),
)

HOLD_ABOUT: Final = """\
No balance changes, but FROM cannot spend the money, and a capture cannot fail for lack of funds. The hold lasts
until it is captured or released, or until it expires. It has the id of this command, and with --tx-id it is safe to
run the same command again."""
EXTEND_ABOUT: Final = """\
The hold keeps its id. Only AMOUNT is tested against funds and velocity limits, and a refusal leaves the hold as it
was. An extension never shortens the hold. **AMOUNT is added again each time**, unless you give the extension an id
with --tx-id."""
CAPTURE_ABOUT: Final = """\
Moves the money to the account for which it is held, and releases what is left. With --keep-open **a part is captured
again each time**, unless you give the capture an id with --tx-id. A capture is a payment: statements list it, and
`bankctl reverse` returns it.

--beyond-hold is for a tip or a late settlement. It also pays after the hold has ended, so **it pays again each
time**, unless you give --tx-id."""
RELEASE_ABOUT: Final = """\
The account that was to pay can spend the money again. With AMOUNT, the rest stays held, and **that part is released
again each time**, unless you give the release an id with --tx-id."""
RESERVE_ABOUT: Final = """\
Chooses the money as `bankctl spend` does, and places a hold on each account that gives some. End the reservation
with `bankctl hold settle`, which needs the id of this command. With --tx-id it is safe to run the same command
again."""
SETTLE_ABOUT: Final = """\
Captures the holds of a reservation in their order until AMOUNT is reached, and releases the rest. That works even if
an account has expired since, but not after the holds have expired. With --tx-id it is safe to run the same command
again. To refund the payment, give that id to `bankctl reverse`.

With --beyond-hold, AMOUNT may be more than is held, and the holds may have expired. The same accounts pay the excess
in their order. With --force, the last one goes into debt if they have too little. With --force or with one account,
velocity limits count the excess as they do for `hold capture --beyond-hold`. After an expiry, **only --tx-id
prevents a second charge**."""
RELEASE_ALL_ABOUT: Final = """\
Usually run by an admin. Revoke the caller first, or it can place new holds meanwhile. The command asks before it
releases anything. If it is interrupted, run it again: it releases the holds that are still open."""
HOLDS_ABOUT: Final = """\
A hold is due from its expiry time until the ledger has ended it, which usually takes less than a second. It still
counts as held, and cannot be captured. Ended holds are in `bankctl history --kind hold`, and `bankctl hold show`
says how one ended."""


def _for_holds(flags: tuple[Flag, ...]) -> list[Flag]:
    """Return the flags with another help text for --value-date, because reports do not count holds."""
    summary = "a day that is kept with it; reports count the capture, which needs its own --value-date"
    return [attrs.evolve(flag, summary=summary) if flag is VALUE_DATE else flag for flag in flags]


HOLD_WRITES: Final = (
    Command(
        ("hold", "create"),
        "reserve money of one account for another",
        "bankctl.commands.holds:create",
        (
            "hold create ann hotel 300.00 --expires-in 72h --tx-id stay-4",
            "hold create ann fuel 150.00 --up-to --expires-in 15m",
        ),
        PAYMENT,
        (
            attrs.evolve(TX_ID, summary="id of this hold (default: a new one)"),
            *HOW_TO_HOLD,
            *_for_holds(METADATA_FLAGS),
        ),
        about=HOLD_ABOUT,
    ),
    Command(
        ("hold", "extend"),
        "add an amount to a hold, or let it last longer",
        "bankctl.commands.holds:extend",
        ("hold extend stay-4 60.00 --tx-id stay-4-more", "hold extend stay-4 --expires-in 30d"),
        ADDED_TO_HOLD,
        (attrs.evolve(TX_ID, summary="id of this extension (default: a new one)"), LATER_EXPIRY, *METADATA_FLAGS),
        about=EXTEND_ABOUT,
    ),
    Command(
        ("hold", "capture"),
        "pay the money of a hold, or a part of it",
        "bankctl.commands.holds:capture",
        ("hold capture stay-4", "hold capture stay-4 120.00 --keep-open --tx-id night-1"),
        PART_OF_HOLD,
        (attrs.evolve(TX_ID, summary="id of this capture (default: a new one)"), *HOW_TO_CAPTURE, *METADATA_FLAGS),
        about=CAPTURE_ABOUT,
    ),
    Command(
        ("hold", "release"),
        "give the money of a hold back, or a part of it",
        "bankctl.commands.holds:release",
        ("hold release stay-4", "hold release stay-4 60.00 --tx-id stay-4-shorter"),
        PART_OF_HOLD,
        (attrs.evolve(TX_ID, summary="id of this release (default: a new one)"), *METADATA_FLAGS),
        about=RELEASE_ABOUT,
    ),
    Command(
        ("hold", "reserve"),
        "reserve money of several accounts, one after the other",
        "bankctl.commands.holds.reservations:reserve",
        (
            "hold reserve --prefix ann: revenue 50.00 --tx-id job-9",
            "hold reserve --from gift --from ann shop 97.00 --expires-in 1h",
        ),
        (TO, AMOUNT),
        (*_for_holds(MULTI_SOURCE_FLAGS), _EXPIRES_IN),
        about=RESERVE_ABOUT,
    ),
    Command(
        ("hold", "settle"),
        "pay a part of a reservation, and release the rest",
        "bankctl.commands.holds.reservations:settle",
        ("hold settle job-9 12.00 --tx-id job-9-done", "hold settle job-9 0"),
        (
            Argument("reservation", "RESERVATION", "the id of a `hold reserve`"),
            Argument("amount", "AMOUNT", "such as 12.50, or 0 to release all", check_balance),
        ),
        (
            TX_ID,
            Flag("--beyond-hold", "take what the holds lack from the same accounts, even after an expiry"),
            SKIP_FREEZE,
            *METADATA_FLAGS,
        ),
        about=SETTLE_ABOUT,
    ),
    Command(
        ("hold", "release-all"),
        "release all open holds that one caller has placed",
        "bankctl.commands.holds:release_all",
        ("hold release-all shop --dry-run", 'hold release-all shop --memo "token leaked" --yes'),
        (Argument("caller", "CALLER", "its name, as in bankd token list"),),
        (
            attrs.evolve(MEMO, summary="text that is kept with each release"),
            Flag("--dry-run", "list these holds, and release nothing"),
            YES,
        ),
        about=RELEASE_ALL_ABOUT,
        timeout_s=None,
    ),
)

LIST_HOLDS: Final = Command(
    ("hold", "list"),
    "list the holds that are open or due, sorted by id",
    "bankctl.commands.holds:list_open",
    ("hold list", "hold list ann -o csv"),
    (Argument("account", "ACCOUNT", "only holds from or to this account", required=False),),
    (
        Flag("--after", "list only holds after this one", "HOLD", default=""),
        Flag("--limit", "list at most this many (default: all)", "COUNT", parse_count),
        READ,
    ),
    about=HOLDS_ABOUT,
    timeout_s=None,
)

SHOW_HOLD: Final = Command(
    ("hold", "show"),
    "show what a hold still holds, or how it ended",
    "bankctl.commands.holds:show",
    ("hold show stay-4", "hold show order-7#1 -o json"),
    (HOLD,),
    (READ,),
    about=(
        "Lists the hold with its captures, releases and expiry. In CSV and JSON lines, each of these rows has the "
        "state of the hold as hold_state.\nThe exit code is 1 if the hold was refused, and 3 if it is not recorded."
    ),
)
