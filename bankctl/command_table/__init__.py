"""The table of all commands of bankctl, with their arguments, flags and help texts.

To add a command, add it here or to one of the other modules of this folder, and write its function. The parser,
--help, completion and docs/reference/bankctl.md are made from the table.
"""

from typing import Final

import attrs

from bankctl.command_table.backup import BACKUP_COMMANDS
from bankctl.command_table.books import BOOKS_COMMANDS
from bankctl.command_table.operations import CONFIRMING, OPERATOR_COMMANDS, REMOTE
from bankctl.command_table.overview import GROUPS, GUESSES, TASKS
from bankctl.command_table.read_flags import (
    FILE,
    FILE_FLAGS,
    FILE_FORMATS,
    MONTH,
    ORDERS,
    PREFIX,
    READ,
    SINCE,
    TIMEZONE,
    UNTIL,
)
from bankctl.command_table.reverse import REVERSE
from bankctl.command_table.transactions import (
    ACCOUNT,
    ADD_CURRENCY,
    CLOSE_ACCOUNT,
    CLOSE_PERIOD,
    CURRENCY,
    HOLD,
    HOLD_WRITES,
    HOW_TO_PAY,
    LABEL,
    MEMO,
    PAYMENT,
    REFERENCE,
    SETTINGS,
    SPEND,
    SUBMIT,
    TO_CEILING,
    UPDATE_ACCOUNT,
    VALUE_DATE,
    WATERFALL,
    ZONE_OF_END,
)
from bankctl.parsing.command_types import Argument, Command, Flag, Grammar
from bankctl.parsing.values import (
    KINDS,
    check_balance,
    one_of,
    parse_count,
    parse_duration,
    parse_endpoints,
    parse_id_prefix,
    parse_kinds,
    parse_run,
    to_kinds,
)
from bankctl.session.command_context import HISTORY_S
from bankd.base.text.moments import parse_moment
from bankd.base.text.money_text import parse_money

COMPLETE: Final = "__complete"  # called by the completion scripts

FORMATS: Final = ("text", "table", "json", "jsonl", "csv")
COLORS: Final = ("auto", "always", "never")
SHELLS: Final = ("bash", "zsh", "fish")

OUTPUT_SUMMARY: Final = (
    'text, table, json, jsonl or csv. JSON has amounts in minor units, as strings: 12.50 is "1250". '
    "CSV has an apostrophe before a string that a spreadsheet would run as a formula: '=1+1"
)

GLOBAL_FLAGS: Final = (
    Flag("--context", "a saved context to use this time (default: the one in use)", "NAME", default="", env="BANKCTL_CONTEXT"),
    Flag("--endpoints", "addresses of nodes, or a bank:// URL; one node that responds is enough", "HOST:PORT,...", parse_endpoints, "127.0.0.1:7401", env="BANKCTL_ENDPOINTS"),
    Flag("--data", "use the embedded bank in this folder, without a server; other processes may have it open with shared=True", "DIR"),
    Flag("--cluster", "fail if the cluster has another name", "NAME", default="", env="BANKCTL_CLUSTER"),
    Flag("--ca", "use TLS; a PEM file with the CA of the cluster", "FILE", default="", env="BANKCTL_CA"),
    Flag("--certificate", "a PEM file with your client certificate; needs --key", "FILE", default="", env="BANKCTL_CERTIFICATE"),
    Flag("--key", "a PEM file with the private key of the certificate", "FILE", default="", env="BANKCTL_KEY"),
    Flag("--token-file", "a file with your token, readable only for you, or - to be asked for it. BANKCTL_TOKEN may hold the token itself", "FILE", default="", env="BANKCTL_TOKEN_FILE"),
    Flag("--id-prefix", "begin every id that bankctl makes with this; ids that you give stay as they are", "TEXT", parse_id_prefix, "", env="BANKCTL_ID_PREFIX"),
    Flag("--timeout", "time limit of the whole command, such as 500ms or 2s", "TIME", parse_duration, env="BANKCTL_TIMEOUT"),
    Flag("--output", OUTPUT_SUMMARY, "FORMAT", one_of(FORMATS), default="text", offers=FORMATS, short="-o", env="BANKCTL_OUTPUT"),
    Flag("--excel", "write CSV with a byte order mark, without which Excel shows other letters for é or ü; it implies -o csv"),
    Flag("--color", "auto, always or never", "WHEN", one_of(COLORS), "auto", COLORS, env="BANKCTL_COLOR"),
    Flag("--quiet", "print no progress and no notes, only warnings and errors", short="-q"),
    Flag("--verbose", "print more details; on a terminal, also the log index, read mode and latency", short="-v"),
    Flag("--help", "show this help", short="-h"),
    Flag("--version", "show the version of bankctl", short="-V"),
)  # fmt: skip

BY_AT: Final = Flag("--by", "time or value-date: what decides whether a transfer counts before --at", "ORDER", one_of(ORDERS), "time", ORDERS)  # fmt: skip
OUTCOMES: Final = ("committed", "insufficient-funds", "invalid-account", "limit-exceeded", "invalid-reversal")
KIND: Final = Flag(
    "--kind", "rows of these kinds instead of transfers and captures: transfer, hold, capture, release, expire, open, update, check, currency, close_period, transaction, empty, or all", "KIND,...",
    parse_kinds, offers=KINDS, collect=to_kinds,
)  # fmt: skip
WIDE: Final = Flag(
    "--wide",
    "always give CSV the columns for currencies, labels, transactions and holds (default: if the first page needs them; a later value causes a warning)",
)
STATEMENT_ABOUT: Final = """\
Begins with the opening balance and ends with the closing balance. Each line has the balance after it. An amount below 0 was paid. Refusals and holds move
no money, so they are not listed, but the captures of a hold are. Times are shown in --timezone, with their offset. JSON keeps `time`, `since` and `until`
in UTC, and adds `local_time` and `timezone`.

With --by value-date, a transfer without a value date counts on the day on which it was recorded, in --timezone. A later transfer may be dated back into
any open period. So this statement names its log index, and --at-index prints the same statement again. The statement of a closed period never changes,
except that it shows a code that the default currency gets later."""
HISTORY_ABOUT: Final = """\
The oldest transfer comes first. With an account, each line has its balance after the transfer. The list ends with what was recorded when the command
began. A transfer must meet all conditions. --text reads every transfer, so in a large bank add an account or --since. Without --timeout, each page may
take 60 s.

Refused transfers are listed, too. If an account did not exist, the refusal is only in the history of the other account. For --status, a closed account
or a wrong currency counts as invalid-account. A frozen or blocked account, a ceiling or a velocity limit counts as limit-exceeded.

Only transfers and captures have an `amount`. In the row of a hold, `asked` is the amount that it named, and `held` is what it reserved. In a capture,
release or expiry, `hold` is the id of the hold, `held` is what is left, and `released` is what went back. An expiry has no id of its own."""
ACCOUNTS_ABOUT: Final = """\
All balances are of one moment. On a busy bank, the held amounts in a long list may be newer than its balances. The command then prints a warning.

With --at or --at-index, the list is a trial balance. It has the accounts that existed at that moment, and @opening, which has paid their opening
balances. It has no settings or holds, and --label selects by the labels of today. With --by value-date, --at is a day, and --at-index leaves out what
was recorded later.

The sums follow a trial balance: in a table, under "sums" in JSON, and on stderr with CSV or tab-separated text. JSON lines have sums only with --sum. The
exit code is 8 if all accounts do not add up to 0 in each currency."""
BALANCE_ABOUT: Final = """\
The balance includes money that is held. If the account has open holds, the line ends with what is held, what is incoming, and what is available: the
balance less the floor and what is held. A script that needs these three in any case adds --available.

If the account is past its --spend-until, the line ends with `expired yes`, and nothing is available."""
HOLDS_ABOUT: Final = """\
A hold is due from its expiry time until the ledger has ended it, which usually takes less than a second. It still counts as held, and cannot be
captured. Ended holds are in `bankctl history --kind hold`, and `bankctl hold show` says how one ended."""
WATCH_ABOUT: Final = """\
Shows the changes in the order of the log, and waits for the next one. If the nodes stop responding, it tries again. Each line has the position of its
change. To continue after a restart, pass the position of the last change that you handled with --after. With -o json, each line is a JSON object.
Ctrl-C ends the command with exit code 130."""
IMPORT_ABOUT: Final = """\
CSV files name their columns: account, and optionally initial_balance, currency, floor, ceiling, state, labels and spend_until. Amounts have the decimals of the currency,
and a floor or a ceiling may be none. JSON lines have minor units: {"account":"a","floor":-1250,"labels":{"tier":"gold"}}.
Files are read as spreadsheets and Windows save them. All rows are checked before the first account is opened.

Run the command again after a crash: it continues, and says which accounts it had opened before. An account that exists with other settings is reported
and not changed, and the exit code is 1. Only the settings for which the file has a value are compared.

A row with both an opening balance and settings takes two writes. Between them, the account has the default settings. To avoid that, open the account
without a balance, and pay it from an account with the floor none."""
EXPORT_ABOUT: Final = """\
Writes the history up to the moment when the command started, refused transfers included. If the command is interrupted, run it again: it continues after
the last complete line. In the same way it adds new changes to an older file. --since counts only for a new file. A file that is from another bank, or was
exported with another --account, is refused.

A file keeps the columns that it began with. A new file is wide if you add --wide or if one of its rows needs that. A wide file has all kinds of rows,
and the columns for currencies, settings, transactions, value dates, labels, callers and holds. Any other file has 15 columns, and only opened accounts,
transfers and captures. Later runs leave callers out of such a file, and warn if they leave out anything else. They stop with exit code 2 before the
first change in another currency.

With --excel, a new CSV file begins with a byte order mark. An existing file keeps its mark, or stays without one.

With --format parquet, FILE is a folder, which gets the whole history by month, the accounts and the currencies, for tools such as DuckDB or Spark. This is much
faster, and a later run adds what is new. It needs the extra `parquet`, and takes no flag that selects rows or columns. The folder's file system must have
locks and atomic renames. For object storage, export to a local folder and copy that."""

TX_ID_ABOUT: Final = (
    "The id is an idempotency key: it moves money once. With --tx-id it is safe to run the same command again."
)
OPENING_ID: Final = Flag(
    "--tx-id", "idempotency key, with which the same command succeeds again (default: a new one)", "ID"
)
KEEP_DATES: Final = Flag("--keep-dates", "for an export: give each payment without a value date the day of its time")
BATCH_DRY_RUN: Final = Flag("--dry-run", "say what would be refused, and why, and send nothing")
BATCH_ABOUT: Final = """\
A file names its columns: from, to, amount, and optionally tx_id, memo, reference, reverses, currency, value_date, labels and transaction. Files are read
as spreadsheets and Windows save them. All rows are checked before the first is sent, and a value with two possible meanings is refused. Rows with the
same value in the column transaction take effect together, or not at all. Workbooks need the extra `xlsx`, and Parquet files the extra `parquet`.

Amounts have the decimals of their accounts' currency, and may have its sign or code. JSON has minor units: {"from":"a","to":"b","amount":1250}. In
Parquet, whole numbers and floats need --units, and accounts and ids must be text. No amount is rounded, so a float with more than 15 digits is refused.

An id moves money once. So the same file can be sent again after a crash: it continues, and nothing is paid twice. A row without an id gets one that is
computed from all payments of the file, from --run and from --id-prefix. These two flags may have 75 bytes together. **A file without ids pays all its
rows again if you edit it, or change one of these flags.** Only a file that was begun without a prefix keeps its ids when you add one.

Rows with the accounts and the amount of a payment of the last 40 days get a warning. A file that was plainly paid before is refused. This check reads
about 3,000 payments, or three for every ten rows of a larger file. It may go on for a second with --confirm or with fewer than 5,000 rows.

A dry run needs only permission to read, and warns if your token may not send the file. A tenant needs permission to send it.
The dry run asks in parts of 1,000 rows, and says if the bank changed
between them. With --read stale, a row that was just paid may show as `would be committed`.

In JSON and CSV results, `group` is the row's value in the column transaction, and `cause_row` is the row that got the transaction refused. In JSON,
`exceeded` names the velocity limit that refused a row, and `repeated` marks a row that was decided before."""

COMMANDS: Final = (
    Command(
        ("account", "create"), "open an account", "bankctl.commands.accounts.account:create",
        ("account create acct1 --initial 12.50", "account create ext:yen --currency JPY --floor none"),
        (ACCOUNT,),
        (Flag("--initial", "opening balance, in the default currency", "AMOUNT", parse_money, "0.00"), CURRENCY, *SETTINGS, ZONE_OF_END, LABEL, OPENING_ID),
        about="An account that is opened with a currency or settings begins with the balance 0. Its money comes from an account with --floor none. `bankctl account update --help` explains the settings.",
    ),
    UPDATE_ACCOUNT,
    CLOSE_ACCOUNT,
    Command(
        ("account", "import"), "open the accounts of a file", "bankctl.commands.accounts.account_import:import_accounts",
        ("account import accounts.csv --dry-run", "account import accounts.txt --format jsonl"), (FILE,),
        (*FILE_FLAGS, BATCH_DRY_RUN), about=IMPORT_ABOUT, timeout_s=None,
    ),
    Command(
        ("account", "show"), "show an account, its settings, and how it was opened", "bankctl.commands.accounts.account:show",
        ("account show acct1", "account show acct1 --read stale"), (ACCOUNT,), (READ,),
    ),
    Command(
        ("account", "list"), "list accounts, sorted by id", "bankctl.commands.accounts.account_list:list_all",
        ("account list --at 2026-12-01 -o csv", "account list --prefix shop: --label tier=gold --sum"), (),
        (
            Flag("--after", "list only accounts after this one", "ACCOUNT", default=""),
            Flag("--limit", "list at most this many (default: all)", "COUNT", parse_count),
            PREFIX,
            attrs.evolve(LABEL, summary="only accounts that have this label; may be repeated"),
            Flag("--system", "include system accounts, which begin with @"),
            Flag("--sum", "instead of the accounts, show the sum of their balances for each currency"),
            Flag("--at", "a trial balance: the balances right before this time, such as 2026-12-01, and their sums", "TIME", parse_moment),
            Flag("--at-index", "the same, right after this log index", "INDEX", parse_count),
            BY_AT,
            TIMEZONE, WIDE, READ,
        ),
        about=ACCOUNTS_ABOUT, timeout_s=None,
    ),
    ADD_CURRENCY,
    Command(
        ("currency", "list"), "list the currencies and their decimals", "bankctl.commands.accounts.account:list_currencies",
        ("currency list", "currency list -o json"), (), (READ,),
    ),
    CLOSE_PERIOD,
    Command(
        ("period", "list"), "list the closed periods", "bankctl.commands.payments.transactions:list_periods",
        ("period list", "period list -o json"), (), (READ,),
    ),
    Command(
        ("balance",), "show the balance of an account", "bankctl.commands.accounts.account:balance",
        ("balance acct1", "balance acct1 --read bounded:500ms -o json"), (ACCOUNT,),
        (
            READ,
            Flag("--at", "the balance right before this time, such as 2026-11-01T12:30", "TIME", parse_moment, timeout_s=HISTORY_S),
            Flag("--at-index", "the balance right after this log index", "INDEX", parse_count, timeout_s=HISTORY_S),
            BY_AT, TIMEZONE,
            Flag("--available", "show what is held, incoming and available, also without a hold"),
        ),
        about=BALANCE_ABOUT,
    ),
    Command(
        ("history",), "list the transfers of an account, or of all", "bankctl.commands.history.listing:history",
        ("history acct1 --since 2026-11-01", "history --caller shop --newest-first --limit 20"),
        (Argument("account", "ACCOUNT", "only transfers from or to this account", required=False),),
        (
            SINCE, UNTIL, TIMEZONE,
            Flag("--status", "only transfers with this outcome", "OUTCOME", one_of(OUTCOMES), offers=OUTCOMES),
            Flag("--text", "only transfers whose memo or reference contains this, in upper or lower case", "TEXT", default=""),
            Flag("--reference", "only transfers with exactly this reference", "TEXT"),
            Flag("--caller", "what the caller of this name did: its rows of all kinds, unless you add --kind", "NAME"),
            attrs.evolve(PREFIX, summary="only transfers from or to the accounts whose id begins with this"),
            attrs.evolve(LABEL, summary="only transfers whose transaction has this label; may be repeated"),
            Flag("--amount-min", "only transfers of at least this amount", "AMOUNT", check_balance),
            Flag("--amount-max", "only transfers of at most this amount", "AMOUNT", check_balance),
            attrs.evolve(CURRENCY, summary="only transfers in this currency, which is also that of the two amounts"),
            KIND, WIDE,
            Flag("--newest-first", "begin with the newest transfer"),
            Flag("--limit", "list at most this many (default: all)", "COUNT", parse_count),
            READ,
        ),
        about=HISTORY_ABOUT, timeout_s=None,
    ),
    Command(
        ("statement",), "list what changed the balance of an account in a month", "bankctl.commands.books.statement:statement",
        ("statement acct1 --month 2026-11 --by value-date", "statement acct1 --month 2026-11 --timezone Europe/Zurich -o csv"), (ACCOUNT,),
        (
            MONTH, SINCE, UNTIL,
            attrs.evolve(TIMEZONE, summary="time zone of the period and of the times that are shown, such as Europe/Zurich"),
            Flag("--by", "time or value-date: what decides the period and the order of a transfer", "ORDER", one_of(ORDERS), "time", ORDERS),
            Flag("--at-index", "by value date, only what was recorded up to this log index", "INDEX", parse_count),
            WIDE, READ,
        ),
        about=STATEMENT_ABOUT, timeout_s=None,
    ),
    Command(
        ("watch",), "show every opened account and decided transfer as it comes", "bankctl.commands.history.watch:watch",
        ("watch", "watch acct1 --after 4182_1 -o jsonl"),
        (Argument("account", "ACCOUNT", "only its opening, and the transfers from or to it", required=False),),
        (
            Flag("--after", "show the changes after this position or log index; 0 is the beginning of the bank (default: only new changes)", "POSITION"),
            Flag("--limit", "exit after this many changes (default: at Ctrl-C)", "COUNT", parse_count),
            KIND, WIDE, READ,
        ),
        about=WATCH_ABOUT, timeout_s=None,
    ),
    Command(
        ("export",), "write the history as CSV, JSON lines or Parquet", "bankctl.commands.history.export:export",
        ("export history.csv", "export acct1.jsonl --account acct1 --since 2026-11-01"),
        (Argument("file", "FILE", "a .csv or .jsonl file, or a folder for Parquet; if it exists, it is continued", takes_file=True),),
        (
            Flag("--account", "only the opening of this account, and the transfers from or to it", "ACCOUNT"),
            SINCE, UNTIL, TIMEZONE,
            Flag("--format", "csv, jsonl or parquet (default: csv or jsonl, by the name of the file)", "FORMAT", one_of(FILE_FORMATS), offers=FILE_FORMATS),
            Flag("--force", "replace FILE if it exists"),
            attrs.evolve(WIDE, summary="give a new file all columns, so that it can later take any change"),
            Flag("--backup", "for Parquet: read this backup, and no cluster", "FILE"),
            Flag("--node", "for Parquet: node to read from (default: a follower, if there is one)", "NODE"),
            READ,
        ),
        about=EXPORT_ABOUT, timeout_s=None,
    ),
    Command(
        ("transfer",), "move money from one account to another", "bankctl.commands.payments.transfers:transfer",
        ("transfer acct1 acct2 30.00", "transfer acct1 acct2 30.00 --tx-id rent-2025-01"),
        PAYMENT,
        (
            Flag("--tx-id", "idempotency key: the id of this transfer (default: a new one)", "ID"),
            MEMO, REFERENCE, VALUE_DATE, LABEL, *HOW_TO_PAY, TO_CEILING,
        ),
        about=TX_ID_ABOUT,
    ),
    SPEND,
    WATERFALL,
    SUBMIT,
    *HOLD_WRITES,
    Command(
        ("hold", "list"), "list the holds that are open or due, sorted by id", "bankctl.commands.holds:list_open",
        ("hold list", "hold list ann -o csv"), (Argument("account", "ACCOUNT", "only holds from or to this account", required=False),),
        (
            Flag("--after", "list only holds after this one", "HOLD", default=""),
            Flag("--limit", "list at most this many (default: all)", "COUNT", parse_count),
            READ,
        ),
        about=HOLDS_ABOUT, timeout_s=None,
    ),
    Command(
        ("hold", "show"), "show what a hold still holds, or how it ended", "bankctl.commands.holds:show",
        ("hold show stay-4", "hold show order-7#1 -o json"), (HOLD,), (READ,),
        about="Lists the hold with its captures, releases and expiry. In CSV and JSON lines, each of these rows has the state of the hold as hold_state.\nThe exit code is 1 if the hold was refused, and 3 if it is not recorded.",
    ),
    REVERSE,
    Command(
        ("status",), "show the outcome of a transfer, or a transaction with its legs", "bankctl.commands.payments.transfers:status",
        ("status rent-2025-01", "status rent-2025-01 -o json"),
        (Argument("tx_id", "TX_ID", "the id of the transfer or the transaction"),), (READ,),
        about="The exit code is 0 if it was committed, 1 if it was refused, and 3 if it is not recorded.",
    ),
    Command(
        ("batch",), "send the transfers of a file", "bankctl.commands.batch.command:batch",
        ("batch payments.csv --confirm", "batch payments.txt --format jsonl -o csv"),
        (FILE,),
        (
            *FILE_FLAGS,
            Flag("--from", "the account that pays, for a file without the column from", "ACCOUNT"),
            Flag("--run", "pay a file without ids again, once for each name", "NAME", parse_run),
            *CONFIRMING,
            Flag("--expect-total", 'refuse a file with another total, such as 3900.00; for several currencies repeat it, as in "1630 JPY"', "AMOUNT", collect=tuple),
            Flag("--expect-rows", "refuse a file with another number of payments", "COUNT", parse_count),
            Flag("--refuse-lookalikes", "refuse a file if a row is a possible duplicate of a payment of the last 40 days, or if that cannot be ruled out in 10 s"),
            Flag("--allow-lookalikes", "pay a file although it is a possible duplicate of one that was paid"),
            Flag("--force-expired", "for an export: force the payments from accounts with a spend_until, which may have passed since; needs a manager's permissions"),
            Flag("--keep-forced", "for an export: force the payments that were forced, and all captures; needs a manager's permissions"),
            KEEP_DATES,
            Flag("--keep-days", "an older name of --keep-dates", same_as=KEEP_DATES.word),
            attrs.evolve(TIMEZONE, summary="with --keep-dates: the time zone of your books, such as Europe/Zurich", needs=KEEP_DATES),
            BATCH_DRY_RUN,
            attrs.evolve(READ, summary=f"with --dry-run: {READ.summary}", needs=BATCH_DRY_RUN),
        ),
        about=BATCH_ABOUT, timeout_s=None,
    ),
    *BOOKS_COMMANDS,
    *OPERATOR_COMMANDS,
    *BACKUP_COMMANDS,
    Command(
        ("completion",), "print the completion script of a shell", "bankctl.commands.completion:completion",
        ("completion bash > ~/.local/share/bash-completion/completions/bankctl", "completion fish | source"),
        (Argument("shell", "SHELL", "bash, zsh or fish", one_of(SHELLS), offers=SHELLS),), ignores=(*REMOTE, "--output", "--excel"),
    ),
    Command(
        ("version",), "show the version of bankctl", "bankctl.cli:version",
        ("version", "version -o json"), ignores=REMOTE,
    ),
)  # fmt: skip

GRAMMAR: Final = Grammar(COMMANDS, GROUPS, GLOBAL_FLAGS, TASKS, GUESSES)
