"""Declare `transfer`, `spend`, `waterfall`, `submit` and `status`.

`LEGS` is the grammar of what `submit` takes in each --leg. A leg is written like the command that does the same alone,
so the two share their arguments and flags.
"""

from typing import Final

import attrs

from bankctl.command_table.accounts import CODE, NEW_CURRENCY_FLAGS, NEW_LABEL, SETTINGS
from bankctl.command_table.books import PERIOD
from bankctl.command_table.holds import ADDED_TO_HOLD, HOW_TO_CAPTURE, HOW_TO_HOLD, LATER_EXPIRY, PART_OF_HOLD
from bankctl.command_table.read_flags import ACCOUNT, READ
from bankctl.command_table.write_flags import (
    AMOUNT,
    CAPS,
    CONFIRM,
    CURRENCY,
    FROM,
    HOW_TO_PAY,
    LABEL,
    MEMO,
    METADATA_FLAGS,
    MULTI_SOURCE_FLAGS,
    PAYMENT,
    REFERENCE,
    TO,
    TX_ID,
    VALUE_DATE,
    YES,
)
from bankctl.parsing.command_types import Argument, Command, Flag, Grammar, Group
from bankctl.parsing.values import check_balance

TO_CEILING: Final = Flag("--to-ceiling", "move as much as TO can take below its ceiling, at most AMOUNT")

TX_ID_ABOUT: Final = (
    "The id is an idempotency key: it moves money once. With --tx-id it is safe to run the same command again."
)
SPEND_ABOUT: Final = """\
Each account gives what it has available, until AMOUNT is reached. If they have too little in total, nothing moves. A
closed or expired account gives nothing. The payment is one transaction, with a leg for each account.

With --prefix, the account that expires first pays first, and those without an expiry follow in the order of their
ids. End the prefix with a separator, because ann also selects anna:paid. With --tx-id it is safe to run the same
command again, even if the prefix selects other accounts by then."""
WATERFALL_ABOUT: Final = """\
Each account takes what fits below its ceiling, and the rest goes on to the next. So a debt, which is a balance below
0 with the ceiling 0, is never overpaid. If money is left after the last account, or if FROM has too little, nothing
moves. The payment is one transaction, with a leg for each account. With --tx-id it is safe to run the same command
again."""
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

TRANSFER: Final = Command(
    ("transfer",),
    "move money from one account to another",
    "bankctl.commands.payments.transfers:transfer",
    ("transfer acct1 acct2 30.00", "transfer acct1 acct2 30.00 --tx-id rent-2025-01"),
    PAYMENT,
    (
        Flag("--tx-id", "idempotency key: the id of this transfer (default: a new one)", "ID"),
        MEMO,
        REFERENCE,
        VALUE_DATE,
        LABEL,
        *HOW_TO_PAY,
        TO_CEILING,
    ),
    about=TX_ID_ABOUT,
)

SPEND: Final = Command(
    ("spend",),
    "pay from several accounts, one after the other",
    "bankctl.commands.payments.spending:spend",
    ("spend --from ann:promo --from ann:paid revenue 30.00", "spend --prefix ann: revenue 30.00 --tx-id job-8"),
    (TO, AMOUNT),
    MULTI_SOURCE_FLAGS,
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
    (FROM, AMOUNT),
    (
        Flag("--to", "an account that is paid; repeat it for each, in the order of payment", "ACCOUNT", collect=tuple),
        attrs.evolve(CAPS, summary="a cap for one of these accounts, such as loan:7:fees=5.00; may be repeated"),
        Flag("--up-to", "move as much as FROM has and the accounts take, at most AMOUNT"),
        TX_ID,
        attrs.evolve(CURRENCY, summary="the currency of the payment (default: that of FROM)"),
        *METADATA_FLAGS,
    ),
    about=WATERFALL_ABOUT,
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

STATUS: Final = Command(
    ("status",),
    "show the outcome of a transfer, or a transaction with its legs",
    "bankctl.commands.payments.transfers:status",
    ("status rent-2025-01", "status rent-2025-01 -o json"),
    (Argument("tx_id", "TX_ID", "the id of the transfer or the transaction"),),
    (READ,),
    about="The exit code is 0 if it was committed, 1 if it was refused, and 3 if it is not recorded.",
)


def _leg(kind: str, arguments: tuple[Argument, ...], *flags: Flag) -> Command:
    """Declare the syntax of one kind of --leg. A leg is only parsed, so it has no summary and no function."""
    return Command((kind,), "", "", SUBMIT.examples, arguments, (*flags, MEMO, REFERENCE, VALUE_DATE))


_CHECKS: Final = ("--balance-min", "--balance-max", "--available-min", "--available-max")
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
