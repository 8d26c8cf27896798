"""What docs/operate/troubleshooting.md shows and names, and the log events in docs/reference/monitoring.md, are what
the programs say.
"""

import re
import shutil
from collections.abc import Callable
from contextlib import closing
from functools import partial
from io import BytesIO
from itertools import count
from pathlib import Path

import attrs
import pytest

from bankctl.cli import parse
from bankctl.commands.cluster import health, status
from bankctl.printing.output import Host, Printer
from bankctl.session.command_context import CommandContext
from bankd import errors
from bankd.base.config import Config
from bankd.base.terminal.failures import SystemRefused
from bankd.core.raft.messages import Entry, EntryType
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.errors import NodeError
from bankd.pb import storage_pb2
from bankd.server.process.descriptors import OpenFilesLimited
from bankd.storage.files.disk import OsDisk
from bankd.storage.files.framed_file import framed
from bankd.storage.replica.start import SHORT_SEGMENT_BYTES_MAX, open_disk
from bankd.types import NodeId
from tests import ROOT
from tests.bankctl.harness import Terminal
from tests.faults.processes.harness.pages import fits, outputs, section_of
from tests.project.troubled_cluster import another_directory, cluster
from tests.recovery.configs import MEMBERS, config_of
from tests.recovery.damage import flip

PAGE = (ROOT / "docs/operate/troubleshooting.md").read_text()
SOURCES = "\n".join(path.read_text() for top in ("bankd", "bankctl") for path in (ROOT / top).rglob("*.py"))


def first_cells(title, page=PAGE):
    """Of the table in a section, without its head."""
    return re.findall(r"^\| (.*?) \|", section_of(page, re.escape(title)), re.MULTILINE)[1:]


# What bankctl prints


class Told(CommandContext):
    """A command's session with nodes that have answered already."""

    def __init__(self, printer, nodes):
        super().__init__(parse(["version"], {}).options, printer)
        self.cluster = self
        self.nodes = nodes
        self.index = nodes[0].applied_index

    @property
    def bank(self):
        return self

    def statuses(self, timeout_s):
        return list(zip(MEMBERS.values(), self.nodes, strict=True))

    def list_accounts(self, limit, read, timeout_s):
        return self


def printed(command, nodes):
    """To a terminal, both streams; each duration as the page has it."""
    terminal = Terminal()
    command(Told(Printer(Host(BytesIO(), terminal, terminal, {"COLUMNS": "80"}), color="never"), nodes))
    return re.sub(r"took [\d.]+ ms", "took 0.9 ms", terminal.getvalue())


def test_health_and_status_on_the_page_are_what_is_printed():
    healthy = printed(partial(health.callback, wait=False), cluster(wiped=False))
    assert [fits(shown, healthy) for shown in outputs(PAGE, "bankctl cluster health")] == [True, True]
    why = f"{MEMBERS['n3']}: n3 has no data, and waits because another node refuses it: {another_directory('n3')}"
    waiting = errors.Unavailable(errors.Refusal(errors.Code.UNAVAILABLE, "WAITS_TO_JOIN", why, retryable=True))
    shown = printed(status.callback, [*cluster(wiped=True)[:2], waiting])
    assert fits(*outputs(PAGE, "bankctl cluster status"), shown), shown


# What a node says that does not start


def alone(config):
    return attrs.evolve(config, cluster=attrs.evolve(config.cluster, bootstrap={NodeId("n1"): MEMBERS["n1"]}))


def start(config):
    numbers = count(1)
    open_disk(config, OsDisk(), lambda: next(numbers)).close()


def rot(data):
    (segment,) = (data / "wal").glob("*.wal")
    flip(segment, 600 * 8)


def another_node(config, data):
    return attrs.evolve(config, node=attrs.evolve(config.node, id=NodeId("n2")))


def another_member(config, data):
    members = {**config.cluster.bootstrap, NodeId("n4"): "127.0.0.1:7431"}
    return attrs.evolve(config, cluster=attrs.evolve(config.cluster, bootstrap=members))


def newer_program(config, data):
    (data / "REFILL").write_bytes(framed(storage_pb2.Refill(format_version=99).SerializeToString()))


def no_directory(config, data):
    data.rename(data.with_name("elsewhere"))
    data.write_text("a file")


def rotten_meta(config, data):
    flip(data / "META", 100)


def half_restored(config, data):
    (data / "META").rename(data / "META.restoring")


def snapshots_alone(config, data):
    (data / "META").unlink()
    shutil.rmtree(data / "wal")
    (data / "snap" / "00000000000000000007-00000000000000000001.snap").write_bytes(b"rows")


def log_and_vote_lost(config, data):
    rot(data)
    (data / "wal" / "STATE").unlink()


def lost_alone(config, data):
    rot(data)


def copied_over(config, data):
    (segment,) = (data / "wal").glob("*.wal")
    with closing(open_disk(config, OsDisk(), count(1).__next__)) as opened:
        entry = Entry(2, 1, EntryType.COMMANDS, bytes(SHORT_SEGMENT_BYTES_MAX))  # It needs the next segment.
        leftover = segment.read_bytes()
        opened.wal.write([(None, (entry,))])
        opened.wal.sync()
    segment.write_bytes(leftover)


def marked_alone(config, data):
    (data / "REFILL").write_bytes(b"rot")


# What is done to the directory of a node that has run, or to its configuration, by what the page says of the
# next start.
Wrong = Callable[[Config, Path], Config | None]
REFUSALS = {
    '`DATA_DIR_FOREIGN`: "belongs to node"': another_node,
    '`DATA_DIR_FOREIGN`: "whose ids stay those of the first start"': another_member,
    '`DATA_DIR_FOREIGN`: "start a matching bankd"': newer_program,
    '`DATA_DIR_UNUSABLE`: "check the path, its owner and its mode"': no_directory,
    '`DATA_DIR_UNUSABLE`: "restore META from a copy"': rotten_meta,
    '`DATA_DIR_UNUSABLE`: "was interrupted"': half_restored,
    '`DATA_DIR_UNUSABLE`: "holds snapshots, but no META"': snapshots_alone,
    '`LOG_DAMAGED`: "its term and vote with it"': log_and_vote_lost,
    '`LOG_DAMAGED`: "copied over an earlier copy"': copied_over,
    '`LOG_DAMAGED`: "no leader can refill it"': lost_alone,
    '`LOG_DAMAGED`: "move that file away"': marked_alone,
}


@pytest.mark.parametrize("cell", REFUSALS)
def test_a_node_that_does_not_start_says_what_is_on_the_page(cell, tmp_path):
    config, wrong = config_of(tmp_path), REFUSALS[cell]
    if wrong in (copied_over, lost_alone, marked_alone):
        config = alone(config)
    start(config)
    config = wrong(config, Path(config.node.data_dir)) or config
    with pytest.raises(NodeError) as refused:
        start(config)
    reason, words = re.fullmatch(r'`(\w+)`: "(.*)"', cell).groups()
    assert refused.value.reason == reason
    assert words in str(refused.value)


def test_the_page_knows_every_reason_for_which_a_node_ends():
    cells = first_cells("A node does not start")
    assert [cell for cell in cells if '"' in cell] == list(REFUSALS)
    kinds = [kind for kind in vars(errors).values() if isinstance(kind, type) and issubclass(kind, NodeError)]
    ends = {kind.reason for kind in kinds if not issubclass(kind, errors.BankError)}  # Those end only a call.
    ends |= {OpenFilesLimited.reason, SystemRefused.reason, "INTERNAL"}
    ends -= {
        NodeError.reason,
        errors.MustRefill.reason,  # the node restarts by itself
        errors.MustJoin.reason,  # the same
        errors.MustRestart.reason,  # the same
        errors.FileUnusable.reason,  # of other commands
        errors.WebhookStopped.reason,  # the same
        errors.UsageError.reason,  # of a command line, before a node starts
    }
    of_archives = {
        reason for reason in ends if reason.startswith(("ARCHIVE_", "MOMENT_", "BACKUP_", "NO_BACKUP", "BANK_REPLACED"))
    }
    assert all(f"`{reason}`" in (ROOT / "docs/operate/backup.md").read_text() for reason in of_archives)
    ends -= of_archives
    assert {reason for cell in cells for reason in re.findall(r"`([A-Z_]+)`", cell)} == ends


# Words of both


@pytest.mark.slow
def test_reasons_events_and_roles_that_are_named_exist():
    reasons = re.findall(r"`(\w+)`", " ".join(first_cells("Calls fail")))
    monitoring = (ROOT / "docs/reference/monitoring.md").read_text()
    above_table = section_of(monitoring, "Log events").partition("|")[0]
    events = re.findall(r"`(\w+)`", " ".join([above_table, *first_cells("Log events", monitoring)]))
    roles = re.findall(r"`(\w+)`", " ".join(first_cells("What state is a node in?")))
    assert min(len(reasons), len(events), len(roles)) > 5
    assert [word for word in reasons if f'"{word}"' not in SOURCES] == []
    assert [word for word in events if not re.search(rf'"{word}[ "]', SOURCES)] == []
    assert [word for word in roles if not re.search(rf'"{word}"|\b{word.upper()} = ', SOURCES)] == []


def test_every_reason_that_the_alert_on_refused_calls_counts_is_explained():
    counted = re.search(r'result=~"(.*?)"', (ROOT / "deploy" / "prometheus" / "alerts.yml").read_text())[1]
    assert set(counted.split("|")) <= set(re.findall(r"`(\w+)`", " ".join(first_cells("Calls fail"))))


def test_every_alert_has_its_advice():
    alerts = re.findall(r"alert: (\w+)", (ROOT / "deploy" / "prometheus" / "alerts.yml").read_text())
    cells = first_cells("Alerts", (ROOT / "docs/operate/monitor.md").read_text())
    assert sorted(re.findall(r"`(\w+)`", " ".join(cells))) == sorted(alerts)


def test_the_page_on_upgrades_has_every_cluster_version():
    page = (ROOT / "docs/operate/upgrade.md").read_text()
    table = page.partition("| old data |")[0]
    versions = first_cells("Cluster versions and old data", table)
    assert versions == [str(version) for version in range(2, CLUSTER_VERSION_NEWEST + 1)]
    assert f"the newest is {CLUSTER_VERSION_NEWEST}." in page
