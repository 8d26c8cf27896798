"""Declare `cluster` and `audit`."""

from typing import Final

from bankctl.command_table.write_flags import IRREVERSIBLE, YES
from bankctl.parsing.command_types import Argument, Command, Flag
from bankctl.parsing.values import parse_count, parse_duration

NEW_NODE: Final = Argument("node", "NODE", "its node.id")
ADDRESS: Final = Flag(
    "--address", "address where the other nodes reach it (default: the one that it announces)", "HOST:PORT", default=""
)
DRY_RUN: Final = Flag("--dry-run", "show the resulting members, or why the change is refused, and change nothing")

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
AUDIT_ABOUT: Final = """\
Compares all nodes at one log index, and checks that each currency adds up to 0. If holds are open, it lists them and
all accounts. Each account's held and incoming amounts must match its open holds. Each hold's captured, released and
remaining amounts must add up to what it reserved. The bank can keep taking writes during the audit.

The exit code is 8 if a check fails, or if a node does not respond. Without --timeout, each request may take 30 s,
and a page of the history 60 s."""

CLUSTER_COMMANDS: Final = (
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
)

AUDIT: Final = Command(
    ("audit",),
    "check that currencies and holds add up, and all nodes agree",
    "bankctl.commands.cluster.audit:audit",
    ("audit", "audit --ended-holds -o json"),
    (),
    (Flag("--ended-holds", "check the holds that have ended, too; this reads the whole history"),),
    about=AUDIT_ABOUT,
    timeout_s=None,
)
