"""The table of all commands of bankctl. The parser, --help, completion and docs/reference/bankctl.md are made from it.

The table mirrors `bankctl.commands`. Each *subject* has a module here, which declares its commands, and a folder of the
same name there, which implements them: holds.py and commands/holds/. All commands with the same first word belong to
one subject. The modules `*_flags` have what several subjects share. Every start of bankctl imports the whole table, so
the table only names the functions, and does not import them.

A `Command` takes its words, its summary, its implementation as "module:function", two examples, its arguments and its
flags, in that order. The `_ABOUT` texts are the long descriptions in --help. A `Flag` takes its spelling, its help
text, the placeholder of its value, the value's parser, the default, and the values for shell completion, in that order.
parsing/command_types.py has the other attributes, and docs/internals/development.md the steps to add a command.
"""

from typing import Final

from bankctl.command_table import (
    accounts,
    backup,
    batch,
    bench,
    books,
    cluster,
    history,
    holds,
    payments,
    program,
    reverse,
)
from bankctl.command_table.global_flags import GLOBAL_FLAGS
from bankctl.parsing.command_types import Grammar, Group

# The command groups, such as `bankctl account`. Each has its path, its summary and two examples for --help.
GROUPS: Final = (
    Group((), "the command line of a bank-cluster", ("balance acct1", "cluster status --endpoints 127.0.0.1:7411")),
    Group(("account",), "accounts", ("account create acct1 --initial 12.50", "account list")),
    Group(
        ("hold",),
        "reserved money",
        ("hold create ann hotel 300.00 --tx-id stay-4", "hold capture stay-4 280.00"),
    ),
    Group(("currency",), "currencies", ("currency add JPY --exponent 0", "currency list")),
    Group(("period",), "closed periods", ("period close 2026-11", "period list")),
    Group(("cluster",), "the cluster and its nodes", ("cluster status", "cluster health")),
    Group(("context",), "saved clusters and credentials", ("context list", "context use bank")),
    Group(("backup",), "point-in-time backup", ("backup run s3://acme/bank", "backup list s3://acme/bank")),
    Group(("snapshot",), "snapshots and backups", ("snapshot save bank.snap", "snapshot show bank.snap")),
    Group(
        ("report",),
        "reports",
        ("report turnover --month 2026-11", "report income --month 2026-11 --chart chart.toml"),
    ),
    Group(("seal",), "proof that the history is unchanged", ("seal create november.seal", "seal check november.seal")),
    Group(("bench",), "benchmarks", ("bench run --duration 10s", "bench run --concurrency 8 --batch 1000 --verify")),
)

# The sections of `bankctl --help`, each with the commands and groups that it lists.
TASKS: Final = {
    "everyday": ("balance", "transfer", "history", "status", "reverse", "account"),
    "more ways to pay": ("submit", "hold", "spend", "waterfall", "batch", "currency"),
    "finance": ("statement", "report", "reconcile", "period", "seal", "export", "watch"),
    "operations": ("cluster", "backup", "snapshot", "audit", "bench"),
    "this program": ("context", "completion", "version"),
}

# For each real command, the wrong names that people try. `bankctl pay` then answers "did you mean transfer?".
_GUESSES_BY_COMMAND: Final = {
    "transfer": ("pay", "send", "deposit", "withdraw"),
    "reverse": ("refund", "undo", "revert"),
    "history": ("payments", "transactions", "transfers", "log", "search"),
    "submit": ("transaction",),
    "account create": ("open", "account open", "account add", "account new"),
    "account close": ("account delete", "account remove"),
    "account update --state frozen": ("freeze", "account freeze"),
    "hold create": ("authorize",),
    "hold release": ("void", "hold void", "hold cancel"),
    "cluster members": ("member", "nodes", "cluster list", "cluster nodes"),
    "cluster add-node": ("join", "cluster join", "cluster add"),
    "cluster remove-node": ("cluster remove", "cluster leave"),
    "snapshot save": ("backup create", "snapshot create"),
    "backup check": ("backup status", "backup verify"),
    "context add": ("login", "config"),
    "batch --batch-id with the same name": ("batch --run",),  # Without the name, a paid file would be paid again.
    "batch --keep-dates": ("batch --keep-days",),
    "help flags": ("flags", "options"),
    "bankd restore": ("restore", "backup restore", "snapshot restore"),
    "bankd serve": ("serve", "start"),
    **{f"bankd {name}": (name,) for name in ("token", "cert", "init", "demo", "web", "gateway", "verify", "recover")},
}
GUESSES: Final = {guess: command for command, guesses in _GUESSES_BY_COMMAND.items() for guess in guesses}

COMPLETE: Final = "__complete"  # called by the completion scripts

# The help and the reference list the commands in this order.
COMMANDS: Final = (
    accounts.CREATE_ACCOUNT,
    accounts.UPDATE_ACCOUNT,
    accounts.CLOSE_ACCOUNT,
    accounts.IMPORT_ACCOUNTS,
    accounts.SHOW_ACCOUNT,
    accounts.LIST_ACCOUNTS,
    accounts.ADD_CURRENCY,
    accounts.LIST_CURRENCIES,
    books.CLOSE_PERIOD,
    books.LIST_PERIODS,
    accounts.BALANCE,
    history.HISTORY,
    books.STATEMENT,
    history.WATCH,
    history.EXPORT,
    payments.TRANSFER,
    payments.SPEND,
    payments.WATERFALL,
    payments.SUBMIT,
    *holds.HOLD_WRITES,
    holds.LIST_HOLDS,
    holds.SHOW_HOLD,
    reverse.REVERSE,
    payments.STATUS,
    batch.BATCH,
    *books.BOOKS_COMMANDS,
    *cluster.CLUSTER_COMMANDS,
    *backup.SNAPSHOT_COMMANDS,
    cluster.AUDIT,
    bench.RUN_BENCH,
    *program.CONTEXT_COMMANDS,
    *backup.BACKUP_COMMANDS,
    program.COMPLETION,
    program.VERSION,
)

GRAMMAR: Final = Grammar(COMMANDS, GROUPS, GLOBAL_FLAGS, TASKS, GUESSES)
