"""The part of the table of commands that is about transactions, currencies and the settings of accounts.

`LEGS` is the grammar of what `submit` takes in each --leg. A leg is written like the command that does the same alone,
so the two share their arguments and flags.
"""

from typing import Final

import attrs

from bankctl.parsing.command_types import Argument, Command, Flag, Grammar, Group
from bankctl.values import (
    check_amount,
    check_balance,
    check_bound,
    one_of,
    parse_code,
    parse_day,
    parse_exponent,
    parse_label,
    to_labels,
)
from bankd.types import AccountState

STATES: Final = tuple(state.value for state in AccountState)

ACCOUNT: Final = Argument("account", "ACCOUNT", "the account's id")
CODE: Final = Argument("code", "CODE", "2 to 12 capital letters and digits, such as JPY", parse_code)
PAYMENT: Final = (
    Argument("source", "FROM", "the account that pays"),
    Argument("target", "TO", "the account that is paid"),
    Argument("amount", "AMOUNT", "such as 12.50, with at most the decimals of the accounts' currency", check_amount),
)

MEMO: Final = Flag("--memo", "text that is kept with the transfer, such as 'rent March'", "TEXT", default="")
REFERENCE: Final = Flag("--reference", "the same for a reference, such as the number of an invoice", "TEXT", default="")
VALUE_DATE: Final = Flag("--value-date", "the day on which it counts in reports, such as 2026-11-30", "DAY", parse_day)
LABEL: Final = Flag("--label", "a label that is kept with it; may be repeated", "KEY=VALUE", parse_label, collect=to_labels)  # fmt: skip
TX_ID: Final = Flag("--tx-id", "id of this transaction (default: a new one)", "ID")

CURRENCY: Final = Flag("--currency", "its currency, which never changes (default: the bank's default currency)", "CODE", parse_code)  # fmt: skip
HOW_TO_PAY: Final = (
    attrs.evolve(CURRENCY, summary="the currency that both accounts must have (default: that of FROM)"),
    Flag("--up-to", "move as much as the floor of FROM allows, at most AMOUNT"),
    Flag("--force", "skip floor, ceiling and freeze; needs a manager's rights"),
)
SETTINGS: Final = (
    Flag("--floor", "the lowest balance that a debit may leave, such as -500.00, or none", "AMOUNT", check_bound, offers=("none",)),
    Flag("--ceiling", "the highest balance that a credit may leave, or none", "AMOUNT", check_bound, offers=("none",)),
    Flag("--state", "open, no-debits, no-credits, frozen or closed", "STATE", one_of(STATES), offers=STATES),
)  # fmt: skip
NEW_LABEL: Final = attrs.evolve(LABEL, summary="set a label, or remove it with KEY= alone; may be repeated")
DEFINITION: Final = (
    Flag("--exponent", "its decimals, 0 to 9: 2 for EUR, 0 for JPY, 3 for KWD", "COUNT", parse_exponent),
    Flag("--default", "give this code to the default currency instead, which has 2 decimals"),
)

UPDATE_ABOUT: Final = """\
Changes the settings that are named, and no others. A floor below 0 is an overdraft, and an account without a floor is external: money enters and leaves
the bank through it. A bound beyond the present balance stops further debits or credits."""
CLOSE_ABOUT: Final = """\
Only an account with the balance 0 can be closed. With --sweep-to, what it has above 0 is moved in the same transaction. A closed account refuses all
transfers, and `bankctl account update --state open` opens it again."""
CURRENCY_ABOUT: Final = """\
A currency stays forever, and its exponent never changes. Adding it again with the same exponent changes nothing. The default currency is that of all
accounts that name none, and can get a code once."""
SUBMIT_ABOUT: Final = """\
The legs run in order, and all take effect or none. A refusal names the leg and the cause, and the exit code is 1. With --tx-id it is safe to run the
same command again. Words within a leg are quoted as in a shell. There are five kinds of legs:

`transfer FROM TO AMOUNT` takes --currency, --up-to and --force like the command, and --reverses TX_ID. With --up-to and --sweep it moves only what FROM
has above 0.

`open ACCOUNT` takes --currency, --floor, --ceiling, --state and --label. With --exist-ok, an account that exists in this currency stays as it is.

`update ACCOUNT` takes --floor, --ceiling, --state and --label.

`check ACCOUNT` refuses the transaction unless --balance-min, --balance-max, --available-min and --available-max hold at its place. What is available
is the balance above the floor.

`currency CODE` takes --exponent or --default.

Each leg may have its own --memo, --reference and --value-date."""

UPDATE_ACCOUNT: Final = Command(
    ("account", "update"), "change the floor, ceiling, state or labels of an account", "bankctl.commands.transactions:update_account",
    ("account update ann --floor=-500.00 --ceiling 10000.00", "account update eve --state frozen --label case=77"),
    (ACCOUNT,), (*SETTINGS, NEW_LABEL, TX_ID), about=UPDATE_ABOUT,
)  # fmt: skip
CLOSE_ACCOUNT: Final = Command(
    ("account", "close"), "close an account", "bankctl.commands.transactions:close_account",
    ("account close bob", "account close bob --sweep-to ann"),
    (ACCOUNT,), (Flag("--sweep-to", "first move its money to this account", "ACCOUNT"), TX_ID), about=CLOSE_ABOUT,
)  # fmt: skip
ADD_CURRENCY: Final = Command(
    ("currency", "add"), "add a currency, or name the default one", "bankctl.commands.transactions:add_currency",
    ("currency add JPY --exponent 0", "currency add EUR --default"), (CODE,), DEFINITION, about=CURRENCY_ABOUT,
)  # fmt: skip
SUBMIT: Final = Command(
    ("submit",), "make a transaction of several legs, all or none", "bankctl.commands.transactions:submit",
    (
        'submit --leg "transfer ann shop 97" --leg "transfer ann fees 3"',
        'submit --tx-id new-7 --leg "open eve" --leg "transfer ext eve 5.00"',
    ),
    (),
    (
        Flag("--leg", "one leg; repeat it for each, up to 1,000", "LEG", collect=tuple),
        TX_ID, attrs.evolve(MEMO, summary="text that is kept with each leg that has none of its own"), REFERENCE, VALUE_DATE, LABEL,
    ),
    about=SUBMIT_ABOUT,
)  # fmt: skip


def _leg(kind: str, arguments: tuple[Argument, ...], *flags: Flag) -> Command:
    return Command((kind,), "", "", SUBMIT.examples, arguments, (*flags, MEMO, REFERENCE, VALUE_DATE))


_CHECKS: Final = ("--balance-min", "--balance-max", "--available-min", "--available-max")
LEGS: Final = Grammar(
    (
        _leg("transfer", PAYMENT, *HOW_TO_PAY, Flag("--sweep", ""), Flag("--reverses", "a transfer's id", "TX_ID", default="")),
        _leg("open", (ACCOUNT,), CURRENCY, *SETTINGS, LABEL, Flag("--exist-ok", "")),
        _leg("update", (ACCOUNT,), *SETTINGS, NEW_LABEL),
        _leg("check", (ACCOUNT,), *(Flag(word, "an amount", "AMOUNT", check_balance) for word in _CHECKS)),
        _leg("currency", (CODE,), *DEFINITION),
    ),
    (Group((), "", SUBMIT.examples),),
    (),
)  # fmt: skip
