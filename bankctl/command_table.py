"""The table of all commands of bankctl, with their arguments, flags and help texts.

To add a command, add it here and write its function. The parser, --help, completion and docs/bankctl.md are made from
this table.
"""

from typing import Final

import attrs

from bankctl.command_context import HISTORY_S
from bankctl.money import parse_amount, parse_money
from bankctl.parsing.command_types import Argument, Command, Flag, Grammar, Group
from bankctl.periods import parse_moment, parse_month, parse_zone
from bankctl.values import (
    one_of,
    parse_columns,
    parse_context,
    parse_count,
    parse_duration,
    parse_encoding,
    parse_endpoints,
    parse_read_mode,
    parse_run,
)

COMPLETE: Final = "__complete"  # called by the completion scripts

FORMATS: Final = ("text", "table", "json", "jsonl", "csv")
COLORS: Final = ("auto", "always", "never")
READS: Final = ("linearizable", "stale", "bounded:", "at-least:")
FILE_FORMATS: Final = ("csv", "jsonl")
SHELLS: Final = ("bash", "zsh", "fish")

OUTPUT_SUMMARY: Final = (
    'text, table, json, jsonl or csv. JSON has amounts in minor units, as text: 12.50 is "1250". '
    "CSV has an apostrophe before a text that a spreadsheet would run as a formula: '=1+1"
)

GLOBAL_FLAGS: Final = (
    Flag("--context", "a saved context to use this time (default: the one in use)", "NAME", default="", env="BANKCTL_CONTEXT"),
    Flag("--endpoints", "addresses of nodes; one that answers is enough", "HOST:PORT,...", parse_endpoints, "127.0.0.1:7401", env="BANKCTL_ENDPOINTS"),
    Flag("--cluster", "fail if the cluster has another name", "NAME", default="", env="BANKCTL_CLUSTER"),
    Flag("--ca", "use TLS; a PEM file with the CA of the cluster", "FILE", default="", env="BANKCTL_CA"),
    Flag("--certificate", "a PEM file with your client certificate; needs --key", "FILE", default="", env="BANKCTL_CERTIFICATE"),
    Flag("--key", "a PEM file with the private key of the certificate", "FILE", default="", env="BANKCTL_KEY"),
    Flag("--token-file", "a file with your token, readable only for you, or - to be asked for it. BANKCTL_TOKEN may hold the token itself", "FILE", default="", env="BANKCTL_TOKEN_FILE"),
    Flag("--timeout", "time limit of the whole command, such as 500ms or 2s", "TIME", parse_duration, env="BANKCTL_TIMEOUT"),
    Flag("--output", OUTPUT_SUMMARY, "FORMAT", one_of(FORMATS), default="text", offers=FORMATS, short="-o", env="BANKCTL_OUTPUT"),
    Flag("--color", "auto, always or never", "WHEN", one_of(COLORS), "auto", COLORS, env="BANKCTL_COLOR"),
    Flag("--quiet", "print no progress and no notes, only warnings and errors", short="-q"),
    Flag("--verbose", "print more details", short="-v"),
    Flag("--help", "show this help", short="-h"),
    Flag("--version", "show the version of bankctl", short="-V"),
)  # fmt: skip

# What a command ignores that asks no node.
REMOTE: Final = ("--context", "--endpoints", "--cluster", "--ca", "--certificate", "--key", "--token-file", "--timeout")

READ: Final = Flag(
    "--read", "linearizable, stale, bounded:TIME or at-least:INDEX", "MODE", parse_read_mode, "linearizable", READS, env="BANKCTL_READ",
)  # fmt: skip

SINCE: Final = Flag("--since", "only what was recorded from this time on, such as 2026-11-01", "TIME", parse_moment)
UNTIL: Final = Flag("--until", "only what was recorded before this time", "TIME", parse_moment)
TIMEZONE: Final = Flag(
    "--timezone", "time zone of the times that you give, such as Europe/Zurich", "ZONE", parse_zone, "UTC"
)
OUTCOMES: Final = ("committed", "insufficient-funds", "invalid-account", "limit-exceeded", "invalid-reversal")
HISTORY_ABOUT: Final = """\
The oldest transfer comes first. With an account, each line has its balance after the transfer. The list ends with what was recorded when the command
began. A transfer that was refused because an account did not exist belongs to the other account alone."""
WATCH_ABOUT: Final = """\
Shows the changes in the order of the log, and waits for the next one. If the nodes stop answering, it tries again. Each line has the position of its
change. To continue after a restart, pass the position of the last change that you handled with --after. With -o json, each line is a JSON object.
Ctrl-C ends the command with exit code 130."""
IMPORT_ABOUT: Final = """\
CSV files name their columns: account, and optionally initial_balance, with decimal amounts. JSON lines have it in minor units: {"account":"a","initial_balance":1250}.
Files are read as spreadsheets and Windows save them. All rows are checked before the first account is opened. Run the command again after a crash: it
continues, and says which accounts it had opened before."""
EXPORT_ABOUT: Final = """\
Writes what `bankctl watch --after 0` shows, up to the moment when the command started. If it is interrupted, run it again: it continues after the last
complete line. In the same way it adds new changes to an older file; --since counts only for a new one. A file that is from another bank, or was exported with another --account, is refused."""

ACCOUNT: Final = Argument("account", "ACCOUNT", "the account's id")
TX_ID_ABOUT: Final = "An id moves money once. With --tx-id it is safe to run the same command again."
MEMO: Final = Flag("--memo", "text that is kept with the transfer, such as 'rent March'", "TEXT", default="")
REFERENCE: Final = Flag("--reference", "the same for a reference, such as the number of an invoice", "TEXT", default="")
REVERSE_ABOUT: Final = """\
Moves money from the account that was paid to the one that paid. The original transfer stays as it is, and `bankctl status` shows what was
returned of it. All reversals of a transfer together never return more than it moved, so a full reversal that is repeated is refused.
**A part is returned again each time**, unless you give the reversal an id with --tx-id."""
FILE: Final = Argument("file", "FILE", "a .csv or .jsonl file, or - for stdin", takes_file=True)
FILE_FORMAT: Final = Flag(
    "--format", "csv or jsonl (default: by the name of the file)", "FORMAT", one_of(FILE_FORMATS), offers=FILE_FORMATS
)
ENCODING: Final = Flag("--encoding", "encoding of a file that is not Unicode, such as cp1252", "NAME", parse_encoding)
IGNORE: Final = Flag("--ignore", "columns to ignore", "COLUMN,...", parse_columns, default="")
DECIMAL_MARK: Final = Flag(
    "--decimal-mark", "what stands before the decimals of amounts, . or , (decides 1.250)", "MARK", one_of((".", ","))
)
BATCH_DRY_RUN: Final = Flag("--dry-run", "say what would be refused, and why, and send nothing")
BATCH_ABOUT: Final = """\
CSV files name their columns (from, to, amount, and optionally tx_id, memo, reference and reverses) and have decimal amounts. JSON lines have amounts in minor units:
{"from":"a","to":"b","amount":1250}. Files are read as spreadsheets and Windows save them. All rows are checked before the first is sent,
and a value with two possible meanings is refused.

An id moves money once. A row without an id gets one that is computed from all payments of the file. So the same file, saved in any form, can be
sent again after a crash: it continues, and nothing is paid twice. To pay the same payments again, such as next month's salaries, name the run:
--run february. A file that was edited is a new batch, and pays all its rows: send refused or corrected rows in a file of their own.

Files that version 0.1.0 sent are recognised, with two exceptions, which are paid again: a file without ids that was saved in another form
since, and ids whose spaces were removed since, unless each had one space, in front."""
SAVE_ABOUT: Final = """\
Takes a snapshot on one node, downloads it and replays it. FILE is written only if the backup is complete and sound. It holds all writes that
were acknowledged before the command. If no quorum answers, this cannot be known: then --stale saves the state of the most
up-to-date node that answers, and the latest writes may be missing.

Old transfers never change. So with --to-dir each backup adds a small file to DIR, and the history files that are not there yet. Delete old backups
(.state) as you like, but no .rows file that a backup still needs.

If the connection is lost, the download continues over a new one. If the node does not come back, the command starts again with another node."""
STALE: Final = Flag("--stale", "ask one node, and no quorum: the latest acknowledged writes may be missing")

CONTEXT: Final = Argument("name", "NAME", "the context", parse_context)
CONTEXT_ABOUT: Final = """\
Saves the flags --endpoints, --cluster, --ca, --certificate, --key and --token-file, or the values of their variables. After `bankctl context use
NAME` every command takes from it what neither a flag nor a variable gives. Certificates and keys stay where they are; the token is copied into the
file of the contexts, bankctl/contexts.json in $XDG_CONFIG_HOME or ~/.config, which only you can read."""

NEW_NODE: Final = Argument("node", "NODE", "its node.id")
ADDRESS: Final = Flag(
    "--address", "address where the other nodes reach it (default: the one that it announces)", "HOST:PORT", default=""
)
DRY_RUN: Final = Flag("--dry-run", "show the resulting members, or why the change is refused, and change nothing")
YES: Final = Flag("--yes", "do not ask for confirmation")
TOP_ABOUT: Final = """\
On a terminal it draws the newest sample in place. Elsewhere it prints each sample: as plain lines, with -o json as one object in a line, and with
-o csv as one record for each node. `commit` is the median time from when the leader gets a write until a majority has stored it, `read` the time of one
linearizable read, as this machine sees it. Changes are listed from the start of the command on. Ctrl-C ends it with exit code 130, q with 0."""
UPGRADE_ABOUT: Final = """\
Run it once when all nodes run the new program. It raises the cluster version, and is refused if a member does not answer or cannot read the new
version. Before, each node can go back to its old program. Afterwards none can."""
ADD_ABOUT: Final = """\
Start the node with cluster.join first. It receives all data, and votes once it has caught up. If the command is interrupted, run it again: it
continues."""
REPLACE_ABOUT: Final = """\
The new node first receives all data. Then it votes in place of the old one, in one step.

Without NEW, the same node joins again with an empty disk, because it lost its own. It may be running already, or be started while the command
waits for it."""

COMMANDS: Final = (
    Command(
        ("account", "create"), "open an account", "bankctl.commands.accounts:create",
        ("account create acct1 --initial 12.50", "account create acct2 -o json"),
        (ACCOUNT,),
        (Flag("--initial", "opening balance", "AMOUNT", parse_money, "0.00"),),
    ),
    Command(
        ("account", "import"), "open the accounts of a file", "bankctl.commands.account_import:import_accounts",
        ("account import accounts.csv", "account import - --format jsonl < accounts.jsonl"), (FILE,),
        (FILE_FORMAT, ENCODING, IGNORE), about=IMPORT_ABOUT, timeout_s=None,
    ),
    Command(
        ("account", "show"), "show an account and how it was opened", "bankctl.commands.accounts:show",
        ("account show acct1", "account show acct1 --read stale"), (ACCOUNT,), (READ,),
    ),
    Command(
        ("account", "list"), "list accounts, sorted by id", "bankctl.commands.accounts:list_all",
        ("account list --limit 20", "account list --system -o csv"), (),
        (
            Flag("--after", "list only accounts after this one", "ACCOUNT", default=""),
            Flag("--limit", "list at most this many (default: all)", "COUNT", parse_count),
            Flag("--system", "include system accounts, which begin with @"),
            READ,
        ),
        timeout_s=None,
    ),
    Command(
        ("balance",), "show the balance of an account", "bankctl.commands.accounts:balance",
        ("balance acct1", "balance acct1 --read bounded:500ms -o json"), (ACCOUNT,),
        (
            READ,
            Flag("--at", "the balance right before this time, such as 2026-11-01T12:30", "TIME", parse_moment, timeout_s=HISTORY_S),
            Flag("--at-index", "the balance right after this log index", "INDEX", parse_count, timeout_s=HISTORY_S),
            TIMEZONE,
        ),
    ),
    Command(
        ("history",), "list the transfers of an account, or of all", "bankctl.commands.history:history",
        ("history acct1 --since 2026-11-01", "history --text rent --newest-first --limit 20"),
        (Argument("account", "ACCOUNT", "only transfers from or to this account", required=False),),
        (
            SINCE, UNTIL, TIMEZONE,
            Flag("--status", "only transfers with this outcome", "OUTCOME", one_of(OUTCOMES), offers=OUTCOMES),
            Flag("--text", "only transfers whose memo or reference contains this, in upper or lower case", "TEXT", default=""),
            Flag("--newest-first", "begin with the newest transfer"),
            Flag("--limit", "list at most this many (default: all)", "COUNT", parse_count),
            READ,
        ),
        about=HISTORY_ABOUT, timeout_s=None,
    ),
    Command(
        ("statement",), "list what changed the balance of an account in a month", "bankctl.commands.history:statement",
        ("statement acct1 --month 2026-11", "statement acct1 --month 2026-11 --timezone Europe/Zurich -o csv"), (ACCOUNT,),
        (Flag("--month", "a month, such as 2026-11", "MONTH", parse_month), SINCE, UNTIL, TIMEZONE, READ),
        about="Begins with the opening balance and ends with the closing balance. Each line has the balance after it. An amount below 0 was paid.",
        timeout_s=None,
    ),
    Command(
        ("watch",), "show every opened account and decided transfer as it comes", "bankctl.commands.watch:watch",
        ("watch", "watch acct1 --after 4182_1 -o jsonl"),
        (Argument("account", "ACCOUNT", "only its opening, and the transfers from or to it", required=False),),
        (
            Flag("--after", "show the changes after this position or log index; 0 is the beginning of the bank (default: only new changes)", "POSITION"),
            Flag("--limit", "end after this many changes (default: at Ctrl-C)", "COUNT", parse_count),
            READ,
        ),
        about=WATCH_ABOUT, timeout_s=None,
    ),
    Command(
        ("export",), "write every opened account and decided transfer to a file", "bankctl.commands.export:export",
        ("export history.csv", "export acct1.jsonl --account acct1 --since 2026-11-01"),
        (Argument("file", "FILE", "a .csv or .jsonl file; if it exists, it is continued", takes_file=True),),
        (
            Flag("--account", "only the opening of this account, and the transfers from or to it", "ACCOUNT"),
            SINCE, UNTIL, TIMEZONE, FILE_FORMAT,
            Flag("--force", "replace FILE if it exists"),
            READ,
        ),
        about=EXPORT_ABOUT, timeout_s=None,
    ),
    Command(
        ("transfer",), "move money from one account to another", "bankctl.commands.transfers:transfer",
        ("transfer acct1 acct2 30.00", "transfer acct1 acct2 30.00 --tx-id rent-2025-01"),
        (
            Argument("source", "FROM", "the account that pays"),
            Argument("target", "TO", "the account that is paid"),
            Argument("amount", "AMOUNT", "such as 12.50", parse_amount),
        ),
        (
            Flag("--tx-id", "id of this transfer (default: a new one)", "ID"),
            MEMO, REFERENCE,
        ),
        about=TX_ID_ABOUT,
    ),
    Command(
        ("reverse",), "return the money of a transfer, or a part of it", "bankctl.commands.transfers:reverse",
        ("reverse rent-2025-01", "reverse rent-2025-01 --amount 12.50 --tx-id rent-2025-01-back"),
        (Argument("original", "TX_ID", "the id of the transfer to reverse"),),
        (
            Flag("--amount", "return only this much (default: all that is left)", "AMOUNT", parse_amount),
            Flag("--tx-id", "id of the reversal, which is a transfer of its own (default: a new one)", "ID"),
            MEMO, REFERENCE,
        ),
        about=REVERSE_ABOUT,
    ),
    Command(
        ("status",), "show the outcome of a transfer", "bankctl.commands.transfers:status",
        ("status rent-2025-01", "status rent-2025-01 -o json"),
        (Argument("tx_id", "TX_ID", "the transfer's id"),), (READ,),
        about="The exit code is 0 if the transfer was committed, 1 if it was refused, and 3 if it is not recorded.",
    ),
    Command(
        ("batch",), "send the transfers of a file", "bankctl.commands.batch:batch",
        ("batch payments.csv", "batch - --format jsonl -o csv < payments.jsonl"),
        (FILE,),
        (
            FILE_FORMAT,
            Flag("--run", "pay a file without ids again, once for each name", "NAME", parse_run),
            ENCODING,
            IGNORE,
            BATCH_DRY_RUN,
            attrs.evolve(READ, summary=f"with --dry-run: {READ.summary}", needs=BATCH_DRY_RUN),
        ),
        about=BATCH_ABOUT, timeout_s=None,
    ),
    Command(
        ("cluster", "status"), "show the leader and the state of every node", "bankctl.commands.cluster:status",
        ("cluster status", "cluster status -o json"),
    ),
    Command(
        ("cluster", "members"), "list all nodes, also dead ones and those that wait to be added", "bankctl.commands.cluster:members",
        ("cluster members", "cluster members -o csv"),
    ),
    Command(
        ("cluster", "health"), "check that all nodes answer and agree", "bankctl.commands.cluster:health",
        ("cluster health", "cluster health --wait --timeout 5m"), (),
        (Flag("--wait", "repeat until all checks pass, for at most 60 s or --timeout", timeout_s=60.0),),
        about="Asks every node, and makes one linearizable read, which needs a quorum. The exit code is 8 if a check fails.",
    ),
    Command(
        ("cluster", "top"), "watch the cluster: nodes, throughput, latency, elections", "bankctl.commands.top:top",
        ("cluster top", "cluster top --interval 10s -o json"), (),
        (
            Flag("--interval", "time between two samples", "TIME", parse_duration, "1s"),
            Flag("--count", "end after this many samples (default: at q or Ctrl-C)", "COUNT", parse_count),
        ),
        about=TOP_ABOUT, timeout_s=None,
    ),
    Command(
        ("cluster", "transfer-leader"), "hand leadership to another node", "bankctl.commands.cluster:transfer_leader",
        ("cluster transfer-leader", "cluster transfer-leader n2"),
        (Argument("node", "NODE", "the new leader (default: the most up-to-date voter)", required=False, may_be_empty=True),),
    ),
    Command(
        ("cluster", "upgrade"), "raise the cluster version after all nodes got a new program", "bankctl.commands.cluster:upgrade",
        ("cluster upgrade", "cluster upgrade -o json"), about=UPGRADE_ABOUT,
    ),
    Command(
        ("cluster", "add-node"), "add a running node to the cluster", "bankctl.commands.members:add_node",
        ("cluster add-node n4", "cluster add-node n4 --address 10.0.0.4:7401 --learner"), (NEW_NODE,),
        (ADDRESS, Flag("--learner", "it receives all data, and does not vote"), DRY_RUN),
        about=ADD_ABOUT, timeout_s=None,
    ),
    Command(
        ("cluster", "promote"), "let a learner vote", "bankctl.commands.members:promote",
        ("cluster promote n4", "cluster promote n4 -o json"), (Argument("node", "NODE", "the learner"),),
        about="Waits until the node has caught up.", timeout_s=None,
    ),
    Command(
        ("cluster", "replace-node"), "replace a node by a new one, or by itself with an empty disk", "bankctl.commands.members:replace_node",
        ("cluster replace-node n3 n4", "cluster replace-node n3 --yes"),
        (
            Argument("old", "OLD", "the node to replace"),
            Argument("new", "NEW", "its replacement (default: the same node, with an empty disk)", required=False),
        ),
        (ADDRESS, DRY_RUN, YES), about=REPLACE_ABOUT, timeout_s=None,
    ),
    Command(
        ("cluster", "remove-node"), "remove a node from the cluster", "bankctl.commands.members:remove_node",
        ("cluster remove-node n3", "cluster remove-node n3 --dry-run"), (Argument("node", "NODE", "the node to remove"),),
        (DRY_RUN, YES), about="The removed node ends by itself. The removal is refused if the other nodes would have no quorum.", timeout_s=None,
    ),
    Command(
        ("snapshot", "trigger"), "make a node take a snapshot", "bankctl.commands.snapshot:trigger",
        ("snapshot trigger", "snapshot trigger n2 -o json"),
        (Argument("node", "NODE", "which node (default: the leader)", required=False),), (STALE,),
        about="Waits until the snapshot is durable on the node, which may then delete the log before it.", timeout_s=300.0,
    ),
    Command(
        ("snapshot", "save"), "save a backup of the whole bank to a file", "bankctl.commands.snapshot:save",
        ("snapshot save bank.snap", "snapshot save --to-dir backups"),
        (Argument("file", "FILE", "the file to write, with everything", required=False, takes_file=True),),
        (
            Flag("--to-dir", "write to this folder instead, and only what it lacks", "DIR"),
            Flag("--node", "node to take it from (default: the leader, if there is one)", "NODE"),
            Flag("--force", "replace FILE, or what DIR has of another cluster under the same name"),
            STALE,
        ),
        about=SAVE_ABOUT, timeout_s=None,
    ),
    Command(
        ("snapshot", "show"), "check a backup and show what it holds", "bankctl.commands.snapshot:show",
        ("snapshot show bank.snap", "snapshot show bank.snap -o json"),
        (Argument("file", "FILE", "a backup, or a node's own .snap file", takes_file=True),),
        about="Reads and replays the whole file, as a node would. Needs no cluster. The exit code is 8 if the file is damaged.", timeout_s=None,
        ignores=REMOTE,
    ),
    Command(
        ("audit",), "check that balances add up to 0 and all nodes have the same state", "bankctl.commands.audit:audit",
        ("audit", "audit -o json"),
        about="Compares all nodes at one log index. The exit code is 8 if the sum is not 0, if two nodes differ, or if a node does not answer.", timeout_s=30.0,
    ),
    Command(
        ("bench", "run"), "measure transfers against a running cluster", "bankctl.commands.bench:run",
        ("bench run --duration 10s --verify", "bench run --concurrency 8 --batch 1000"), (),
        (
            Flag("--concurrency", "callers at the same time", "COUNT", parse_count, "64"),
            Flag("--batch", "transfers in each call", "COUNT", parse_count, "1"),
            Flag("--duration", "how long to send transfers", "TIME", parse_duration, "30s"),
            Flag("--accounts", "accounts to open and use", "COUNT", parse_count, "1000"),
            Flag("--verify", "check balances and outcomes afterwards"),
        ),
        about="Opens new accounts, which stay in the ledger.", timeout_s=None,
    ),
    Command(
        ("context", "add"), "save a cluster's addresses, its CA, and your token or certificate", "bankctl.commands.contexts:add",
        ("context add bank --endpoints 10.0.0.1:7401 --ca ca.pem --token-file -", "context add local"),
        (CONTEXT,), (Flag("--replace", "replace the context if it exists"),), about=CONTEXT_ABOUT, ignores=("--context", "--timeout"),
    ),
    Command(
        ("context", "use"), "use a saved context from now on", "bankctl.commands.contexts:use",
        ("context use bank", "context use default"), (CONTEXT,),
        about="The context `default` is always there, and saves nothing: flags and variables alone count.", ignores=REMOTE,
    ),
    Command(
        ("context", "list"), "list the saved contexts", "bankctl.commands.contexts:list_all",
        ("context list", "context list -o json"), ignores=REMOTE,
    ),
    Command(
        ("context", "remove"), "remove a saved context", "bankctl.commands.contexts:remove",
        ("context remove bank", "context remove bank -q"), (CONTEXT,), ignores=REMOTE,
    ),
    Command(
        ("completion",), "print the completion script of a shell", "bankctl.completion:completion",
        ("completion bash > ~/.local/share/bash-completion/completions/bankctl", "completion fish | source"),
        (Argument("shell", "SHELL", "bash, zsh or fish", one_of(SHELLS), offers=SHELLS),), ignores=(*REMOTE, "--output"),
    ),
    Command(
        ("version",), "show the version of bankctl", "bankctl.cli:version",
        ("version", "version -o json"), ignores=REMOTE,
    ),
)  # fmt: skip

GROUPS: Final = (
    Group((), "the command line of a bank-cluster", ("balance acct1", "cluster status --endpoints 127.0.0.1:7411")),
    Group(("account",), "accounts", ("account create acct1 --initial 12.50", "account list")),
    Group(("cluster",), "the cluster and its nodes", ("cluster status", "cluster health")),
    Group(("context",), "saved clusters, and who you are there", ("context list", "context use bank")),
    Group(("snapshot",), "snapshots and backups", ("snapshot save bank.snap", "snapshot show bank.snap")),
    Group(("bench",), "measurements", ("bench run --duration 10s", "bench run --concurrency 8 --batch 1000 --verify")),
)

GRAMMAR: Final = Grammar(COMMANDS, GROUPS, GLOBAL_FLAGS)
