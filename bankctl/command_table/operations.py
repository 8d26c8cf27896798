"""Declare the arguments, flags and help of `cluster`, `snapshot`, `audit`, `bench` and `context`.

A `Command` takes its words, its summary, its implementation as "module:function", two examples, its arguments and its
flags, in that order (see parsing/command_types.py). The `_ABOUT` texts are the long descriptions in --help.
"""

from typing import Final

import attrs

from bankctl.parsing.command_types import Argument, Command, Flag
from bankctl.parsing.values import parse_context, parse_count, parse_duration, parse_switch

# The global flags for reaching a bank. A command that contacts no node lists them in `ignores`, and so warns of them.
REMOTE: Final = (
    "--context",
    "--endpoints",
    "--data",
    "--cluster",
    "--ca",
    "--certificate",
    "--key",
    "--token-file",
    "--id-prefix",
    "--timeout",
)

SAVE_ABOUT: Final = """\
Takes a snapshot on one node, downloads it and replays it. FILE is written only if the backup is complete and no
damage is found. It holds all writes that were acknowledged before the command. If no quorum responds, this cannot be
known: then --stale saves the state of the most up-to-date node that responds, and the latest writes may be missing.
A warning says how many of that node's log entries are left out.

If the new backup replaces a backup from another cluster, or one with later writes, the old file is kept as
NAME.replaced-1.

If the cluster version is too new for this bankctl, the backup is kept without a replay, and a warning says so. In
DIR it is then one file with everything.

Old transfers never change. So with --to-dir each backup adds the history files that DIR lacks, and one file with all
accounts and up to 262,143 recent transfers. Delete old backups (.state) as you like, but keep every .rows file that
a backup still needs.

If the connection is lost, the download continues over a new one. If the node does not come back, the command starts
again with another node. A history file that is damaged on one node is taken from another."""
AUDIT_ABOUT: Final = """\
Compares all nodes at one log index, and checks that each currency adds up to 0. If holds are open, it lists them and
all accounts. Each account's held and incoming amounts must match its open holds. Each hold's captured, released and
remaining amounts must add up to what it reserved. The bank can keep taking writes during the audit.

The exit code is 8 if a check fails, or if a node does not respond. Without --timeout, each request may take 30 s,
and a page of the history 60 s."""
STALE: Final = Flag("--stale", "ask one node instead of a quorum: the latest acknowledged writes may be missing")

CONTEXT: Final = Argument("name", "NAME", "the context", parse_context)
CONTEXT_ABOUT: Final = """\
Saves the flags --endpoints, --cluster, --ca, --certificate, --key and --token-file, or the values of their
environment variables. After `bankctl context use NAME`, every command uses the saved values, unless a flag or a
variable overrides them. Certificates and keys stay where they are; the token is copied into the contexts file,
bankctl/contexts.json in $XDG_CONFIG_HOME or ~/.config, which only you can read."""

NEW_NODE: Final = Argument("node", "NODE", "its node.id")
ADDRESS: Final = Flag(
    "--address", "address where the other nodes reach it (default: the one that it announces)", "HOST:PORT", default=""
)
DRY_RUN: Final = Flag("--dry-run", "show the resulting members, or why the change is refused, and change nothing")
YES: Final = Flag("--yes", "do not ask for confirmation")
CONFIRM: Final = Flag(
    "--confirm",
    "say what will happen, and ask first; a context can make this the default",
    parse=parse_switch,
    env="BANKCTL_CONFIRM",
)
CONFIRMING: Final = (CONFIRM, YES)  # see bankctl/session/confirmation.py
# The flags of a command that cannot be undone.
IRREVERSIBLE: Final = (
    Flag("--dry-run", "say what would happen, or why it would be refused, and change nothing"),
    *CONFIRMING,
)
TOP_ABOUT: Final = """\
On a terminal it draws the newest sample in place. Elsewhere it prints each sample: as plain lines, with -o json as
one object in a line, and with -o csv as one record for each node. `commit` is the median time from when the leader
gets a write until a majority has stored it, `read` the time of one linearizable read, as this machine sees it.
Changes are listed from the start of the command on. Ctrl-C ends it with exit code 130, q with 0."""
UPGRADE_ABOUT: Final = """\
Run it once when all nodes run the new release. It raises the cluster version, and is refused if a member does not
respond or cannot read the new version. Before, each node can roll back to its old release. Afterwards none can."""
ADD_ABOUT: Final = """\
Start the node with cluster.join first. It receives all data, and votes once it has caught up. If the command is
interrupted, run it again: it continues."""
REPLACE_ABOUT: Final = """\
The new node first receives all data. Then it votes in place of the old one, in one step.

Without NEW, the same node joins again with an empty disk, because it lost its own. It may be running already, or be
started while the command waits for it."""

OPERATOR_COMMANDS: Final = (
    Command(
        ("cluster", "status"),
        "show the leader and the state of every node",
        "bankctl.commands.cluster.status:status",
        ("cluster status", "cluster status -o json"),
    ),
    Command(
        ("cluster", "members"),
        "list all nodes, also dead ones and those that wait to be added",
        "bankctl.commands.cluster.status:members",
        ("cluster members", "cluster members -o csv"),
    ),
    Command(
        ("cluster", "health"),
        "check that all nodes respond and agree",
        "bankctl.commands.cluster.status:health",
        ("cluster health", "cluster health --wait --timeout 5m"),
        (),
        (Flag("--wait", "repeat until all checks pass, for at most 60 s or --timeout", timeout_s=60.0),),
        about=(
            "Asks every node, and makes one linearizable read, which needs a quorum. The exit code is 8 if a check "
            "fails."
        ),
    ),
    Command(
        ("cluster", "top"),
        "watch the cluster: nodes, throughput, latency, elections",
        "bankctl.commands.cluster.top:top",
        ("cluster top", "cluster top --interval 10s -o json"),
        (),
        (
            Flag("--interval", "time between two samples", "TIME", parse_duration, "1s"),
            Flag("--count", "exit after this many samples (default: at q or Ctrl-C)", "COUNT", parse_count),
        ),
        about=TOP_ABOUT,
        timeout_s=None,
    ),
    Command(
        ("cluster", "transfer-leader"),
        "hand leadership to another node",
        "bankctl.commands.cluster.status:transfer_leader",
        ("cluster transfer-leader", "cluster transfer-leader n2"),
        (
            Argument(
                "node", "NODE", "the new leader (default: the most up-to-date voter)", required=False, may_be_empty=True
            ),
        ),
    ),
    Command(
        ("cluster", "upgrade"),
        "finalize a rolling upgrade: raise the cluster version",
        "bankctl.commands.cluster.upgrade:upgrade",
        ("cluster upgrade --dry-run", "cluster upgrade --confirm"),
        (),
        IRREVERSIBLE,
        about=UPGRADE_ABOUT,
    ),
    Command(
        ("cluster", "add-node"),
        "add a running node to the cluster",
        "bankctl.commands.cluster.members:add_node",
        ("cluster add-node n4", "cluster add-node n4 --address 10.0.0.4:7401 --learner"),
        (NEW_NODE,),
        (ADDRESS, Flag("--learner", "it receives all data, and does not vote"), DRY_RUN),
        about=ADD_ABOUT,
        timeout_s=None,
    ),
    Command(
        ("cluster", "promote"),
        "let a learner vote",
        "bankctl.commands.cluster.members:promote",
        ("cluster promote n4", "cluster promote n4 -o json"),
        (Argument("node", "NODE", "the learner"),),
        about="Waits until the node has caught up.",
        timeout_s=None,
    ),
    Command(
        ("cluster", "replace-node"),
        "replace a node by a new one, or by itself with an empty disk",
        "bankctl.commands.cluster.members:replace_node",
        ("cluster replace-node n3 n4", "cluster replace-node n3 --yes"),
        (
            Argument("old", "OLD", "the node to replace"),
            Argument("new", "NEW", "its replacement (default: the same node, with an empty disk)", required=False),
        ),
        (ADDRESS, DRY_RUN, YES),
        about=REPLACE_ABOUT,
        timeout_s=None,
    ),
    Command(
        ("cluster", "remove-node"),
        "remove a node from the cluster",
        "bankctl.commands.cluster.members:remove_node",
        ("cluster remove-node n3", "cluster remove-node n3 --dry-run"),
        (Argument("node", "NODE", "the node to remove"),),
        (DRY_RUN, YES),
        about="The removed node exits by itself. The removal is refused if the other nodes would have no quorum.",
        timeout_s=None,
    ),
    Command(
        ("snapshot", "trigger"),
        "make a node take a snapshot",
        "bankctl.commands.backup.snapshot:trigger",
        ("snapshot trigger", "snapshot trigger n2 -o json"),
        (Argument("node", "NODE", "which node (default: the leader)", required=False),),
        (STALE,),
        about="Waits until the snapshot is durable on the node, which may then delete the log before it.",
        timeout_s=300.0,
    ),
    Command(
        ("snapshot", "save"),
        "save a backup of the whole bank to a file",
        "bankctl.commands.backup.snapshot:save",
        ("snapshot save bank.snap", "snapshot save --to-dir backups"),
        (Argument("file", "FILE", "the file to write, with everything", required=False, takes_file=True),),
        (
            Flag("--to-dir", "write to this folder instead, which keeps old transfers only once", "DIR"),
            Flag("--node", "node to take it from (default: the leader, if there is one)", "NODE"),
            Flag("--force", "replace FILE, or another cluster's files of the same name in DIR"),
            STALE,
        ),
        about=SAVE_ABOUT,
        timeout_s=None,
    ),
    Command(
        ("snapshot", "show"),
        "check a backup and show what it holds",
        "bankctl.commands.backup.snapshot:show",
        ("snapshot show bank.snap", "snapshot show bank.snap -o json"),
        (Argument("file", "FILE", "a backup, or a node's own .snap file", takes_file=True),),
        about=(
            "Reads and replays the whole file, as a node would. Needs no cluster. The exit code is 8 if the file is "
            "damaged."
        ),
        timeout_s=None,
        ignores=REMOTE,
    ),
    Command(
        ("audit",),
        "check that currencies and holds add up, and all nodes agree",
        "bankctl.commands.cluster.audit:audit",
        ("audit", "audit --ended-holds -o json"),
        (),
        (Flag("--ended-holds", "check the holds that have ended, too; this reads the whole history"),),
        about=AUDIT_ABOUT,
        timeout_s=None,
    ),
    Command(
        ("bench", "run"),
        "measure transfers against a running cluster",
        "bankctl.commands.bench.command:run",
        ("bench run --duration 10s --verify", "bench run --concurrency 8 --batch 1000"),
        (),
        (
            Flag("--concurrency", "number of concurrent callers", "COUNT", parse_count, "64"),
            Flag("--batch", "transfers in each call", "COUNT", parse_count, "1"),
            Flag("--duration", "how long to send transfers", "TIME", parse_duration, "30s"),
            Flag("--accounts", "accounts to open and use", "COUNT", parse_count, "1000"),
            Flag("--verify", "check balances and outcomes afterwards"),
        ),
        about=(
            "Opens new accounts, which stay in the ledger. The exit code is 8 if every transfer fails, or if "
            "--verify finds a fault."
        ),
        timeout_s=None,
    ),
    Command(
        ("context", "add"),
        "save a cluster's addresses, its CA, and your token or certificate",
        "bankctl.commands.program.contexts:add",
        ("context add bank --endpoints 10.0.0.1:7401 --ca ca.pem --token-file -", "context add local"),
        (CONTEXT,),
        (
            Flag("--replace", "replace the context if it exists"),
            attrs.evolve(
                CONFIRM,
                summary="make --confirm the default of the commands that have it; their --yes skips the question",
            ),
        ),
        about=CONTEXT_ABOUT,
        ignores=("--context", "--timeout"),
    ),
    Command(
        ("context", "use"),
        "use a saved context from now on",
        "bankctl.commands.program.contexts:use",
        ("context use bank", "context use default"),
        (CONTEXT,),
        about="The context `default` always exists and is empty, so only flags and environment variables apply.",
        ignores=REMOTE,
    ),
    Command(
        ("context", "list"),
        "list the saved contexts",
        "bankctl.commands.program.contexts:list_all",
        ("context list", "context list -o json"),
        ignores=REMOTE,
    ),
    Command(
        ("context", "remove"),
        "remove a saved context",
        "bankctl.commands.program.contexts:remove",
        ("context remove bank", "context remove bank -q"),
        (CONTEXT,),
        ignores=REMOTE,
    ),
)
