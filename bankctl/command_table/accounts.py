"""Declare the arguments, flags and help of `account create|import|show|list`, `currency list` and `balance`.

A `Command` takes its words, its summary, its implementation as "module:function", two examples, its arguments and its
flags, in that order (see parsing/command_types.py). The `_ABOUT` texts are the long descriptions in --help.
"""

from typing import Final

import attrs

from bankctl.command_table.read_flags import (
    BATCH_DRY_RUN,
    FILE,
    FILE_FLAGS,
    ORDERS,
    PREFIX,
    READ,
    TIMEZONE,
    WIDE,
)
from bankctl.command_table.transactions import (
    ACCOUNT,
    CURRENCY,
    LABEL,
    SETTINGS,
    SPEND_UNTIL_TIMEZONE,
)
from bankctl.parsing.command_types import Command, Flag
from bankctl.parsing.values import (
    one_of,
    parse_count,
)
from bankctl.session.command_context import HISTORY_S
from bankd.base.text.moments import parse_moment
from bankd.base.text.money_text import parse_money

BY_AT: Final = Flag(
    "--by",
    "time or value-date: what decides whether a transfer counts before --at",
    "ORDER",
    one_of(ORDERS),
    "time",
    ORDERS,
)
ACCOUNTS_ABOUT: Final = """\
All balances are from the same moment. On a busy bank, the held amounts in a long list may be newer than its
balances. The command then prints a warning.

With --at or --at-index, the list is a trial balance. It has the accounts that existed at that moment, and @opening,
which has paid their opening balances. It has no settings or holds, and --label and --expires-before select accounts
by their current settings. With --by value-date, --at is a day, and --at-index leaves out what was recorded later.

A trial balance ends with the sum for each currency. The sums appear in the table, under "sums" in JSON, or on stderr
with CSV or tab-separated text. JSON lines have sums only with --sum. The exit code is 8 if the trial balance covers
all accounts and the sum for any currency is not 0."""
BALANCE_ABOUT: Final = """\
The balance includes money that is held. If the account has open holds, the line ends with what is held, what is
incoming, and what is available: the balance minus the floor and the held amount. Add --available to show these three
amounts even without open holds.

If the account is past its --spend-until, the line ends with `expired yes`, and nothing is available."""
IMPORT_ABOUT: Final = """\
The header of a CSV file names its columns: account, and optionally initial_balance, currency, floor, ceiling, state,
labels and spend_until. Amounts have the decimals of the currency, and a floor or a ceiling may be `none`. JSON lines
have minor units: {"account":"a","floor":-1250,"labels":{"tier":"gold"}}. Files saved by spreadsheets or Windows
programs are accepted. All rows are checked before the first account is opened.

Run the command again after a crash: it continues, and says which accounts it had opened before. An account that
exists with other settings is reported and not changed, and the exit code is 1. Only the settings for which the file
has a value are compared.

A row with both an opening balance and settings takes two writes. Between them, the account has the default settings.
To avoid that, open the account without a balance, and fund it from an account that has no floor (--floor none)."""
OPENING_ID: Final = Flag(
    "--tx-id", "idempotency key: a retry with the same key succeeds, too (default: a new one)", "ID"
)

CREATE_ACCOUNT: Final = Command(
    ("account", "create"),
    "open an account",
    "bankctl.commands.accounts.account:create",
    ("account create acct1 --initial 12.50", "account create ext:yen --currency JPY --floor none"),
    (ACCOUNT,),
    (
        Flag("--initial", "opening balance, in the default currency", "AMOUNT", parse_money, "0.00"),
        CURRENCY,
        *SETTINGS,
        SPEND_UNTIL_TIMEZONE,
        LABEL,
        OPENING_ID,
    ),
    about=(
        "An account that is opened with a currency or settings begins with the balance 0. Its money comes from an "
        "account with --floor none. `bankctl account update --help` explains the settings."
    ),
)

IMPORT_ACCOUNTS: Final = Command(
    ("account", "import"),
    "open the accounts of a file",
    "bankctl.commands.accounts.account_import:import_accounts",
    ("account import accounts.csv --dry-run", "account import accounts.txt --format jsonl"),
    (FILE,),
    (*FILE_FLAGS, BATCH_DRY_RUN),
    about=IMPORT_ABOUT,
    timeout_s=None,
)

SHOW_ACCOUNT: Final = Command(
    ("account", "show"),
    "show an account, its settings, and how it was opened",
    "bankctl.commands.accounts.account:show",
    ("account show acct1", "account show acct1 --read stale"),
    (ACCOUNT,),
    (READ,),
)

LIST_ACCOUNTS: Final = Command(
    ("account", "list"),
    "list accounts, sorted by id",
    "bankctl.commands.accounts.account_list:list_all",
    ("account list --at 2026-12-01 -o csv", "account list --prefix shop: --label tier=gold --sum"),
    (),
    (
        Flag("--after", "list only accounts after this one", "ACCOUNT", default=""),
        Flag("--limit", "list at most this many (default: all)", "COUNT", parse_count),
        PREFIX,
        attrs.evolve(LABEL, summary="only accounts that have this label; may be repeated"),
        Flag(
            "--expires-before",
            "only accounts that are not closed, and whose --spend-until is at or before this time, such as 2027-02-01",
            "TIME",
            parse_moment,
        ),
        Flag("--system", "include system accounts, which begin with @"),
        Flag("--sum", "instead of the accounts, show the sum of their balances for each currency"),
        Flag(
            "--at",
            "a trial balance: the balances right before this time, such as 2026-12-01, and their sums",
            "TIME",
            parse_moment,
        ),
        Flag("--at-index", "a trial balance right after this log index", "INDEX", parse_count),
        BY_AT,
        TIMEZONE,
        WIDE,
        READ,
    ),
    about=ACCOUNTS_ABOUT,
    timeout_s=None,
)

LIST_CURRENCIES: Final = Command(
    ("currency", "list"),
    "list the currencies and their decimals",
    "bankctl.commands.accounts.currencies:list_currencies",
    ("currency list", "currency list -o json"),
    (),
    (READ,),
)

BALANCE: Final = Command(
    ("balance",),
    "show the balance of an account",
    "bankctl.commands.accounts.account:balance",
    ("balance acct1", "balance acct1 --read bounded:500ms -o json"),
    (ACCOUNT,),
    (
        READ,
        Flag(
            "--at",
            "the balance right before this time, such as 2026-11-01T12:30",
            "TIME",
            parse_moment,
            timeout_s=HISTORY_S,
        ),
        Flag("--at-index", "the balance right after this log index", "INDEX", parse_count, timeout_s=HISTORY_S),
        BY_AT,
        TIMEZONE,
        Flag("--available", "show what is held, incoming and available, even without open holds"),
    ),
    about=BALANCE_ABOUT,
)
