"""Declare the arguments, flags and help of the commands that write transactions, holds and settings.

`LEGS` is the grammar of what `submit` takes in each --leg. A leg is written like the command that does the same alone,
so the two share their arguments and flags.

A `Command` takes its words, its summary, its implementation as "module:function", two examples, its arguments and its
flags, in that order (see parsing/command_types.py). The `_ABOUT` texts are the long descriptions in --help.
"""

from typing import Final

import attrs

from bankctl.command_table.operations import CONFIRM, IRREVERSIBLE, YES
from bankctl.command_table.read_flags import TIMEZONE
from bankctl.parsing.command_types import Argument, Command, Flag, Grammar, Group
from bankctl.parsing.limits import parse_limit, to_limit_changes
from bankctl.parsing.periods import parse_end
from bankctl.parsing.values import (
    NO_BOUND,
    NO_EXPIRY,
    check_amount,
    check_balance,
    check_bound,
    one_of,
    parse_code,
    parse_day,
    parse_exponent,
    parse_label,
    parse_last_day,
    parse_lifetime,
    to_labels,
)
from bankd.core.velocity import DIRECTIONS, NO_LIMITS, PERIODS
from bankd.types import AccountState

STATES: Final = tuple(state.value for state in AccountState)
# What shell completion offers for --velocity, such as "out/day=".
LIMIT_STARTS: Final = (*(f"{direction}/{period}=" for direction in DIRECTIONS for period in PERIODS), NO_LIMITS)

ACCOUNT: Final = Argument("account", "ACCOUNT", "the account's id")
CODE: Final = Argument("code", "CODE", "2 to 12 capital letters and digits, such as JPY", parse_code)
_FROM: Final = Argument("source", "FROM", "the account that pays")
_TO: Final = Argument("target", "TO", "the account that is paid")
_AMOUNT: Final = Argument(
    "amount", "AMOUNT", "such as 12.50, with at most the decimals of the accounts' currency", check_amount
)
PAYMENT: Final = (_FROM, _TO, _AMOUNT)
HOLD: Final = Argument("hold", "HOLD", "the id of the hold, or of the leg that placed it, such as order-7#1")
PART_OF_HOLD: Final = (
    HOLD,
    Argument("amount", "AMOUNT", "such as 12.50 (default: all that is still held)", check_amount, required=False),
)

MEMO: Final = Flag("--memo", 'text that is kept with the transfer, such as "rent March"', "TEXT", default="")
REFERENCE: Final = Flag("--reference", "like --memo, for a reference such as an invoice number", "TEXT", default="")
VALUE_DATE: Final = Flag("--value-date", "the day on which it counts in reports, such as 2026-11-30", "DAY", parse_day)
LABEL: Final = Flag(
    "--label", "a label that is kept with it; may be repeated", "KEY=VALUE", parse_label, collect=to_labels
)
TX_ID: Final = Flag("--tx-id", "idempotency key: the id of this transaction (default: a new one)", "ID")

CURRENCY: Final = Flag(
    "--currency", "its currency, which never changes (default: the bank's default currency)", "CODE", parse_code
)
HOW_TO_PAY: Final = (
    attrs.evolve(CURRENCY, summary="the currency that both accounts must have (default: that of FROM)"),
    Flag("--up-to", "take as much as FROM has available and its velocity limits allow, at most AMOUNT"),
    Flag("--force", "skip floor, ceiling, freeze and velocity limits; needs a manager's permissions"),
)
TO_CEILING: Final = Flag("--to-ceiling", "move as much as TO can take below its ceiling, at most AMOUNT")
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
SETTINGS: Final = (
    Flag(
        "--floor",
        "the lowest balance that a debit may leave, such as -500.00, or none",
        "AMOUNT",
        check_bound,
        offers=("none",),
    ),
    Flag("--ceiling", "the highest balance that a credit may leave, or none", "AMOUNT", check_bound, offers=("none",)),
    Flag("--state", "open, no-debits, no-credits, frozen or closed", "STATE", one_of(STATES), offers=STATES),
    Flag(
        "--velocity",
        "a velocity limit, such as out/day=1000.00 or in/week=20x; may be repeated",
        "LIMIT",
        parse_limit,
        offers=LIMIT_STARTS,
        collect=to_limit_changes,
    ),
    Flag(
        "--spend-until",
        "when its money can no longer be spent, such as 2027-02-01 (the start of that day, in UTC) or "
        "2027-02-01T18:00+01:00, or none",
        "TIME",
        parse_end,
        offers=(NO_BOUND,),
    ),
)
SPEND_UNTIL_TIMEZONE: Final = attrs.evolve(
    TIMEZONE, summary="time zone of --spend-until instead of UTC, such as Europe/Zurich"
)
NEW_LABEL: Final = attrs.evolve(LABEL, summary="set a label, or remove it with KEY= alone; may be repeated")
NEW_CURRENCY_FLAGS: Final = (
    Flag("--exponent", "its decimals, 0 to 9: 2 for EUR, 0 for JPY, 3 for KWD", "COUNT", parse_exponent),
    Flag("--default", "give this code to the default currency instead, which has 2 decimals"),
)

UPDATE_ABOUT: Final = """\
Changes the settings that are named, and no others. A floor below 0 is an overdraft, and an account without a floor
is external: money enters and leaves the bank through it. A floor above the current balance stops further debits, and
a ceiling below it stops further credits.

A velocity limit caps what goes out or comes in during a calendar day, week or month: `out/day=1000.00` is an amount,
`in/week=20x` a number of payments, and `out/month=1000.00+20x` both. Periods begin at midnight UTC, or at an offset:
`out/day@+09:00=1000.00`. An account has at most 4 limits.

A new limit replaces the one with the same direction and period, and the others stay. `out/day=none` removes one, and
`none` removes all that the command does not name. The command reads the current limits, writes the whole updated
set, and prints the result.

From the time of --spend-until on, the account is expired: it keeps its balance, but only a forced transfer, a
reversal or the capture of an earlier hold can take money from it. A later time, or `none`, lets it pay again."""
CLOSE_ABOUT: Final = """\
Only an account with the balance 0 and without open holds can be closed. With --sweep-to, a positive balance is moved
in the same transaction. A closed account refuses all transfers, and `bankctl account update --state open` opens it
again."""
CURRENCY_ABOUT: Final = """\
A currency stays forever, and its exponent never changes. Adding it again with the same exponent changes nothing.
Accounts opened without a currency use the default currency, which can be given a code only once.

A warning says if the exponent is not that of ISO 4217, or if the code was probably meant for the default currency.
With --dry-run or --confirm you see it before anything changes."""
SUBMIT_ABOUT: Final = """\
The legs run in order, and all take effect or none. A refusal names the leg and the cause, and the exit code is 1.
With --tx-id it is safe to run the same command again. Words within a leg are quoted as in a shell. These are the
kinds of legs:

`transfer FROM TO AMOUNT` takes --currency, --up-to, --to-ceiling and --force like the command, and --reverses TX_ID.
With --up-to and --sweep it moves only what FROM has above 0.

`hold FROM TO AMOUNT`, `extend HOLD [AMOUNT]`, `capture HOLD [AMOUNT]` and `release HOLD [AMOUNT]` work like the
commands of `bankctl hold`, and take --expires-in, --keep-open, --beyond-hold, --from, --to, --currency, --up-to and
--force as those do. Among several legs, a hold has the id of its leg: the first leg of --tx-id order-7 places
order-7#1, which a later leg may name.

With --continues, a transfer or a hold asks only for what the legs before it have left open, as in `bankctl spend`.
The leg before it needs --up-to, and the same TO and AMOUNT: --leg "transfer gift shop 97 --up-to" --leg "transfer
ann shop 97 --continues". In a waterfall, the leg before it has --to-ceiling and the same FROM instead. --at-most
AMOUNT caps one leg of either chain.

`open ACCOUNT` takes --currency, --floor, --ceiling, --state, --velocity, --spend-until and --label. With --exist-ok,
an account that exists in this currency stays as it is.

`update ACCOUNT` takes --floor, --ceiling, --state, --velocity, --spend-until and --label.

`check ACCOUNT` refuses the transaction unless --balance-min, --balance-max, --available-min and --available-max are
met after the legs before it. What is available is the balance above the floor, less what is held, and at least 0. So
--available-min 0 can never fail: to refuse an overdrawn account, use --balance-min 0.

`currency CODE` takes --exponent or --default. `close_period PERIOD` works like `bankctl period close`.

Each leg may have its own --memo, --reference and --value-date."""
HOLD_ABOUT: Final = """\
No balance changes, but FROM cannot spend the money, and a capture cannot fail for lack of funds. The hold lasts
until it is captured or released, or until it expires. It has the id of this command, and with --tx-id it is safe to
run the same command again."""
EXTEND_ABOUT: Final = """\
The hold keeps its id. Only AMOUNT is tested against funds and velocity limits, and a refusal leaves the hold as it
was. An extension never shortens the hold. **AMOUNT is added again each time**, unless you give the extension an id
with --tx-id. It needs cluster version 12."""
CAPTURE_ABOUT: Final = """\
Moves the money to the account for which it is held, and releases what is left. With --keep-open **a part is captured
again each time**, unless you give the capture an id with --tx-id. A capture is a payment: statements list it, and
`bankctl reverse` returns it.

--beyond-hold is for a tip or a late settlement, and needs cluster version 12. It also pays after the hold has ended,
so **it pays again each time**, unless you give --tx-id."""
RELEASE_ABOUT: Final = """\
The account that was to pay can spend the money again. With AMOUNT, the rest stays held, and **that part is released
again each time**, unless you give the release an id with --tx-id."""

SPEND_ABOUT: Final = """\
Each account gives what it has available, until AMOUNT is reached. If they have too little in total, nothing moves. A
closed or expired account gives nothing. The payment is one transaction, with a leg for each account. Several
accounts need cluster version 10.

With --prefix, the account that expires first pays first, and those without an expiry follow in the order of their
ids. End the prefix with a separator, because ann also selects anna:paid. With --tx-id it is safe to run the same
command again, even if the prefix selects other accounts by then."""
WATERFALL_ABOUT: Final = """\
Each account takes what fits below its ceiling, and the rest goes on to the next. So a debt, which is a balance below
0 with the ceiling 0, is never overpaid. If money is left after the last account, or if FROM has too little, nothing
moves. The payment is one transaction, with a leg for each account, and needs cluster version 11. With --tx-id it is
safe to run the same command again."""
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

UPDATE_ACCOUNT: Final = Command(
    ("account", "update"),
    "change the bounds, state, limits or labels of an account",
    "bankctl.commands.accounts.account_update:update_account",
    (
        "account update ann --floor=-500.00 --ceiling 10000.00",
        "account update eve --state frozen --velocity out/day=1000.00",
    ),
    (ACCOUNT,),
    (
        *SETTINGS,
        SPEND_UNTIL_TIMEZONE,
        NEW_LABEL,
        TX_ID,
        attrs.evolve(MEMO, summary="text that is kept with the change, such as its reason"),
    ),
    about=UPDATE_ABOUT,
)
CLOSE_ACCOUNT: Final = Command(
    ("account", "close"),
    "close an account",
    "bankctl.commands.accounts.account_update:close_account",
    ("account close bob", "account close bob --sweep-to ann"),
    (ACCOUNT,),
    (
        Flag("--sweep-to", "first move its money to this account", "ACCOUNT"),
        Flag("--sweep-expired", "also move credit whose --spend-until has passed"),
        TX_ID,
    ),
    about=CLOSE_ABOUT,
)
ADD_CURRENCY: Final = Command(
    ("currency", "add"),
    "add a currency, or name the default one",
    "bankctl.commands.accounts.currencies:add_currency",
    ("currency add JPY --exponent 0", "currency add EUR --default"),
    (CODE,),
    (*NEW_CURRENCY_FLAGS, *IRREVERSIBLE),
    about=CURRENCY_ABOUT,
)
PERIOD: Final = Argument("day", "PERIOD", "a month such as 2026-11, or a last day such as 2026-11-15", parse_last_day)
PERIOD_ABOUT: Final = """\
Closes the period and all days before it. From then on their statements never change: a transfer with a value date on
one of these days is refused. This cannot be undone. The last day must have ended in every time zone, which it has at
12:00 UTC of the next day. Only an admin may close a period, and the cluster needs version 9."""
CLOSE_PERIOD: Final = Command(
    ("period", "close"),
    "close a month, so that its statements never change",
    "bankctl.commands.books.closed_periods:close_period",
    ("period close 2026-11 --confirm", "period close 2026-12-15 --dry-run"),
    (PERIOD,),
    (TX_ID, *IRREVERSIBLE),
    about=PERIOD_ABOUT,
)
SUBMIT: Final = Command(
    ("submit",),
    "make an atomic transaction of several legs",
    "bankctl.commands.payments.transactions:submit",
    (
        'submit --leg "transfer ann shop 97" --leg "transfer ann fees 3"',
        'submit --tx-id new-7 --leg "open eve" --leg "transfer ext eve 5.00"',
    ),
    (),
    (
        Flag("--leg", "one leg; repeat it for each, up to 1,000", "LEG", collect=tuple),
        TX_ID,
        attrs.evolve(MEMO, summary="text that is kept with each leg that has none of its own"),
        REFERENCE,
        VALUE_DATE,
        LABEL,
        attrs.evolve(
            CONFIRM,
            summary="ask first if a leg adds a currency or closes a period; a context can make this the default",
        ),
        YES,
    ),
    about=SUBMIT_ABOUT,
)
_METADATA_FLAGS: Final = (
    attrs.evolve(MEMO, summary='text that is kept with it, such as "room 12"'),
    REFERENCE,
    VALUE_DATE,
    LABEL,
)
_CAPS: Final = Flag(
    "--at-most",
    "a cap for one of these accounts, such as ann:promo=6.00; may be repeated",
    "ACCOUNT=AMOUNT",
    collect=tuple,
)
_MULTI_SOURCE_FLAGS: Final = (
    Flag("--from", "an account that pays; repeat it for each, in the order of spending", "ACCOUNT", collect=tuple),
    _CAPS,
    Flag("--prefix", "pay from all accounts whose id begins with this, such as ann:", "TEXT"),
    TX_ID,
    attrs.evolve(
        CURRENCY,
        summary=(
            "the currency of the payment (default: that of TO); with --prefix, a caller that cannot read TO may have "
            "to give it"
        ),
    ),
    *_METADATA_FLAGS,
)


def _for_holds(flags: tuple[Flag, ...]) -> list[Flag]:
    """Return the flags with another help text for --value-date, because reports do not count holds."""
    summary = "a day that is kept with it; reports count the capture, which needs its own --value-date"
    return [attrs.evolve(flag, summary=summary) if flag is VALUE_DATE else flag for flag in flags]


SPEND: Final = Command(
    ("spend",),
    "pay from several accounts, one after the other",
    "bankctl.commands.payments.spending:spend",
    ("spend --from ann:promo --from ann:paid revenue 30.00", "spend --prefix ann: revenue 30.00 --tx-id job-8"),
    (_TO, _AMOUNT),
    _MULTI_SOURCE_FLAGS,
    about=SPEND_ABOUT,
)
WATERFALL: Final = Command(
    ("waterfall",),
    "pay several debts, one after the other",
    "bankctl.commands.payments.spending:waterfall",
    (
        "waterfall cards 250.00 --to loan:7:fees --to loan:7:principal",
        "waterfall ann 80.00 --to fees --to loan --at-most fees=5.00 --up-to",
    ),
    (_FROM, _AMOUNT),
    (
        Flag("--to", "an account that is paid; repeat it for each, in the order of payment", "ACCOUNT", collect=tuple),
        attrs.evolve(_CAPS, summary="a cap for one of these accounts, such as loan:7:fees=5.00; may be repeated"),
        Flag("--up-to", "move as much as FROM has and the accounts take, at most AMOUNT"),
        TX_ID,
        attrs.evolve(CURRENCY, summary="the currency of the payment (default: that of FROM)"),
        *_METADATA_FLAGS,
    ),
    about=WATERFALL_ABOUT,
)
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
            *_for_holds(_METADATA_FLAGS),
        ),
        about=HOLD_ABOUT,
    ),
    Command(
        ("hold", "extend"),
        "add an amount to a hold, or let it last longer",
        "bankctl.commands.holds:extend",
        ("hold extend stay-4 60.00 --tx-id stay-4-more", "hold extend stay-4 --expires-in 30d"),
        ADDED_TO_HOLD,
        (attrs.evolve(TX_ID, summary="id of this extension (default: a new one)"), LATER_EXPIRY, *_METADATA_FLAGS),
        about=EXTEND_ABOUT,
    ),
    Command(
        ("hold", "capture"),
        "pay the money of a hold, or a part of it",
        "bankctl.commands.holds:capture",
        ("hold capture stay-4", "hold capture stay-4 120.00 --keep-open --tx-id night-1"),
        PART_OF_HOLD,
        (attrs.evolve(TX_ID, summary="id of this capture (default: a new one)"), *HOW_TO_CAPTURE, *_METADATA_FLAGS),
        about=CAPTURE_ABOUT,
    ),
    Command(
        ("hold", "release"),
        "give the money of a hold back, or a part of it",
        "bankctl.commands.holds:release",
        ("hold release stay-4", "hold release stay-4 60.00 --tx-id stay-4-shorter"),
        PART_OF_HOLD,
        (attrs.evolve(TX_ID, summary="id of this release (default: a new one)"), *_METADATA_FLAGS),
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
        (_TO, _AMOUNT),
        (*_for_holds(_MULTI_SOURCE_FLAGS), _EXPIRES_IN),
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
            *_METADATA_FLAGS,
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


def _leg(kind: str, arguments: tuple[Argument, ...], *flags: Flag) -> Command:
    """Declare the syntax of one kind of --leg. A leg is only parsed, so it has no summary and no function."""
    return Command((kind,), "", "", SUBMIT.examples, arguments, (*flags, MEMO, REFERENCE, VALUE_DATE))


_CHECKS: Final = ("--balance-min", "--balance-max", "--available-min", "--available-max")
# A "chain" is a run of legs that together move one amount, from several sources or to several targets.
_CHAIN_FLAGS: Final = (Flag("--continues", ""), Flag("--at-most", "an amount", "AMOUNT"))
LEGS: Final = Grammar(
    commands=(
        _leg(
            "transfer",
            PAYMENT,
            *HOW_TO_PAY,
            TO_CEILING,
            *_CHAIN_FLAGS,
            Flag("--sweep", ""),
            Flag("--reverses", "a transfer's id", "TX_ID", default=""),
        ),
        _leg("hold", PAYMENT, *HOW_TO_HOLD, *_CHAIN_FLAGS),
        _leg("extend", ADDED_TO_HOLD, LATER_EXPIRY),
        _leg("capture", PART_OF_HOLD, *HOW_TO_CAPTURE),
        _leg("release", PART_OF_HOLD),
        _leg("open", (ACCOUNT,), CURRENCY, *SETTINGS, LABEL, Flag("--exist-ok", "")),
        _leg("update", (ACCOUNT,), *SETTINGS, NEW_LABEL),
        _leg("check", (ACCOUNT,), *(Flag(word, "an amount", "AMOUNT", check_balance) for word in _CHECKS)),
        _leg("currency", (CODE,), *NEW_CURRENCY_FLAGS),
        _leg("close_period", (PERIOD,)),
    ),
    groups=(Group((), "", SUBMIT.examples),),  # only the root group, which has no words
    global_flags=(),
)
