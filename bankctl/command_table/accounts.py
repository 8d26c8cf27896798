"""Declare `account`, `currency` and `balance`."""

from typing import Final

import attrs

from bankctl.command_table.read_flags import (
    ACCOUNT,
    BATCH_DRY_RUN,
    FILE,
    FILE_FLAGS,
    ORDERS,
    PREFIX,
    READ,
    TIMEZONE,
    WIDE,
)
from bankctl.command_table.write_flags import CURRENCY, IRREVERSIBLE, LABEL, MEMO, TX_ID
from bankctl.parsing.command_types import Argument, Command, Flag
from bankctl.parsing.limits import parse_limit, to_limit_changes
from bankctl.parsing.periods import parse_end
from bankctl.parsing.values import NO_BOUND, check_bound, one_of, parse_code, parse_count, parse_exponent
from bankctl.session.command_context import HISTORY_S
from bankd.base.text.moments import parse_moment
from bankd.base.text.money_text import parse_money
from bankd.core.velocity import DIRECTIONS, NO_LIMITS, PERIODS
from bankd.types import AccountState

STATES: Final = tuple(state.value for state in AccountState)
# What shell completion offers for --velocity, such as "out/day=".
LIMIT_STARTS: Final = (*(f"{direction}/{period}=" for direction in DIRECTIONS for period in PERIODS), NO_LIMITS)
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
OPENING_ID: Final = Flag(
    "--tx-id", "idempotency key: a retry with the same key succeeds, too (default: a new one)", "ID"
)
BY_AT: Final = Flag(
    "--by",
    "time or value-date: what decides whether a transfer counts before --at",
    "ORDER",
    one_of(ORDERS),
    "time",
    ORDERS,
)
CODE: Final = Argument("code", "CODE", "2 to 12 capital letters and digits, such as JPY", parse_code)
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
ACCOUNTS_ABOUT: Final = """\
All balances are from the same moment. On a busy bank, the held amounts in a long list may be newer than its
balances. The command then prints a warning.

With --at or --at-index, the list is a trial balance. It has the accounts that existed at that moment, and @opening,
which has paid their opening balances. It has no settings or holds, and --label and --expires-before select accounts
by their current settings. With --by value-date, --at is a day, and --at-index leaves out what was recorded later.

A trial balance ends with the sum for each currency. The sums appear in the table, under "sums" in JSON, or on stderr
with CSV or tab-separated text. JSON lines have sums only with --sum. The exit code is 8 if the trial balance covers
all accounts and the sum for any currency is not 0."""
CURRENCY_ABOUT: Final = """\
A currency stays forever, and its exponent never changes. Adding it again with the same exponent changes nothing.
Accounts opened without a currency use the default currency, which can be given a code only once.

A warning says if the exponent is not that of ISO 4217, or if the code was probably meant for the default currency.
With --dry-run or --confirm you see it before anything changes."""
BALANCE_ABOUT: Final = """\
The balance includes money that is held. If the account has open holds, the line ends with what is held, what is
incoming, and what is available: the balance minus the floor and the held amount. Add --available to show these three
amounts even without open holds.

If the account is past its --spend-until, the line ends with `expired yes`, and nothing is available."""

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

ADD_CURRENCY: Final = Command(
    ("currency", "add"),
    "add a currency, or name the default one",
    "bankctl.commands.accounts.currencies:add_currency",
    ("currency add JPY --exponent 0", "currency add EUR --default"),
    (CODE,),
    (*NEW_CURRENCY_FLAGS, *IRREVERSIBLE),
    about=CURRENCY_ABOUT,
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
