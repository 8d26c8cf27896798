"""`bankd verify` and `bankd inspect snapshot` with snapshots: their content, how they agree with the log,
and what a start would do.
"""

import io
import json
import os
import shutil
import subprocess
import sys
from array import array
from collections.abc import Callable, Sequence
from pathlib import Path

import attrs
import pytest

from bankd.base.terminal.terminal import Progress
from bankd.cli.main import main
from bankd.core.ledger.state.blocks import Block, StateHead
from bankd.core.raft.messages import Configuration
from bankd.recovery.findings import Finding
from bankd.recovery.log_check import LogCheck
from bankd.recovery.replay import Replay
from bankd.recovery.report import as_text
from bankd.recovery.snapshot_check import check_own_snapshot
from bankd.recovery.verify import verify
from bankd.storage.log.records import Base
from bankd.storage.snapshots.format import SnapshotHeader
from bankd.types import NodeId
from bankd.wire.entries import encode_configuration
from tests import ROOT
from tests.recovery.damage import LOG, NEWER, OLDER, REFILLING, flip
from tests.recovery.directories import (
    CLUSTER_ID,
    compacted,
    final_entries,
    header_of,
    installed,
    ledger_after,
    long_history,
    make,
    noop,
    save,
    small_history,
    take_snapshot,
    vote,
)

pytestmark = pytest.mark.slow


@pytest.fixture
def bank(tmp_path):
    return compacted(tmp_path / "n1")


def lines(report, label):
    return [line[9:] for line in as_text(report).splitlines() if line[:9].rstrip() == label]


def digest_after(index):
    return ledger_after(final_entries(long_history()), index).digest


# Sound directories


def test_compacted_directory_is_sound_and_its_state_is_that_of_the_whole_log(bank):
    report = verify(bank)
    assert (report.damages, report.notes) == ([], [])
    assert [(line.file, line.state, line.indexes) for line in report.files[1:7]] == [
        (LOG[0], "sealed", (4, 6)),
        (LOG[1], "sealed", (5, 6)),
        (LOG[2], "open", (7, 8)),
        ("wal/STATE", "sound", None),
        (OLDER, "sound", (1, 4)),
        (NEWER, "sound", (1, 6)),
    ]
    assert lines(report, "snapshot") == [
        "4 of term 1: 2 accounts, 2 transfers",
        "6 of term 3: 2 accounts, 3 transfers; replaying the log gives the same state, from 4",
    ]
    assert lines(report, "log") == ["7 entries after index 3, 2 of them replaced; the last has index 8 and term 3"]
    assert lines(report, "start") == ["from snapshot 6 and 2 entries of the log"]
    assert (report.ledger.index, report.ledger.digest) == (8, digest_after(8))


def test_log_from_its_first_entry_leads_to_every_snapshot(tmp_path):
    path = make(tmp_path / "n1", long_history())
    for index in (4, 6):
        take_snapshot(path, long_history(), index)
    report = verify(path)
    assert report.is_sound
    assert [line.equal_from for line in report.snapshots] == [0, 4]
    assert lines(report, "snapshot")[0].endswith("; replaying the log gives the same state, from the first entry")


def test_log_that_begins_after_an_installed_snapshot_is_sound(tmp_path):
    report = verify(installed(tmp_path / "n1"))
    assert (report.damages, report.notes) == ([], [])
    assert lines(report, "log") == ["4 entries after index 6, 3 of them replaced; the last has index 7 and term 3"]
    assert lines(report, "start") == ["from snapshot 6 and 1 entry of the log"]
    assert (report.ledger.index, report.ledger.digest) == (7, digest_after(7))


def test_entries_before_a_base_are_ignored(tmp_path):
    """The log was longer than the snapshot that a later leader sent, and differed from it."""
    history = small_history()[:4]
    path = make(tmp_path / "n1", [*history, [(None, [noop(7, 2), noop(8, 2), noop(9, 2)])]])
    take_snapshot(path, long_history(), 6)
    make(path, [[(vote(3), [Base(6, 3), long_history()[6][0][1][0]])]])
    report = verify(path)
    assert (report.damages, report.notes) == ([], [])
    assert (report.log.last_index, report.log.entries, report.log.replaced) == (7, 10, 9)
    assert (report.ledger.index, report.ledger.digest) == (7, digest_after(7))


def test_crash_between_an_installed_snapshot_and_the_base_of_its_log_is_a_note(tmp_path):
    """The log ends in front of the snapshot; or it has other entries there, which no majority had."""
    for name, history in (("shorter", small_history()[:2]), ("other", small_history()[:4])):
        path = make(tmp_path / name, history)
        take_snapshot(path, long_history(), 6)
        report = verify(path)
        assert report.is_sound
        assert [str(note) for note in report.notes] == [
            f"snap/{NEWER}: the log does not hold its last entry; the next start begins a new log after the snapshot"
        ]
        assert lines(report, "start") == ["from snapshot 6; the log does not reach it, and a new one begins after it"]
        assert (report.ledger.index, report.ledger.digest) == (6, digest_after(6))


# Damaged snapshots


def test_damage_in_a_snapshot_alone_is_damage_though_nothing_is_lost(bank):
    (bank / "snap" / NEWER).write_bytes(b"rows")
    assert main(["verify", str(bank)]) == 8
    assert as_text(verify(bank)).splitlines()[-2:] == [
        f"DAMAGE   snap/{NEWER} at byte 0: expected a snapshot header with a right checksum",
        "verdict  DAMAGED, 1 damage",
    ]


def test_log_that_begins_after_the_newest_sound_snapshot_is_damage(tmp_path):
    """The installed snapshot is damaged, and a new log was begun after it."""
    path = installed(tmp_path / "n1")
    take_snapshot(path, long_history(), 4)
    (path / "snap" / NEWER).write_bytes(b"rows")
    report = verify(path)
    assert [str(damage) for damage in report.damages] == [
        "wal/: expected a log that begins at index 5 or before, as no sound snapshot reaches further, not at 7",
        f"snap/{NEWER} at byte 0: expected a snapshot header with a right checksum",
    ]
    assert lines(report, "start") == [f"with an empty log after snapshot 4, {REFILLING}"]
    assert report.ledger.index == 4


# Snapshots that differ from the replayed log

Change = Callable[[SnapshotHeader, Sequence[Block]], tuple[SnapshotHeader, list[Block]]]


def changed_header(**changes):
    return lambda header, blocks: (attrs.evolve(header, **changes), list(blocks))


def digest_everywhere(header, blocks):
    head, *rows = blocks
    assert isinstance(head, StateHead)
    return attrs.evolve(header, digest=b"d" * 16), [attrs.evolve(head, digest=b"d" * 16), *rows]


def money_moved(header, blocks):
    """One minor unit from one account to the other: every sum is right."""
    head, accounts, *rows = blocks
    first, second = accounts.balances
    return header, [head, attrs.evolve(accounts, balances=[first - 1, second + 1]), *rows]


def opened_earlier(header, blocks):
    head, accounts, *rows = blocks
    first, *others = accounts.created_times
    return header, [head, attrs.evolve(accounts, created_times=array("Q", [first - 1, *others])), *rows]


OTHERS = encode_configuration(Configuration(frozenset({"n1"})), {})
ELSEWHERE = encode_configuration(Configuration(frozenset(map(NodeId, ("n1", "n2", "n3")))), {"n1": "10.0.0.1:1"})

DIVERGED = [
    ("another digest", digest_everywhere, "expected digest 27ab1c48"),
    ("money moved", money_moved, "expected balances that follow from the opening balances and all transfers"),
    ("another time", opened_earlier,
     "expected the same rows as after replaying the log: AccountRows that differ from AccountRows in the file"),
    (
        "other members",
        changed_header(configuration=OTHERS),
        "expected the configuration that the log has there, voters n1 n2 n3, not voters n1",
    ),
    ("members that have moved", changed_header(configuration=ELSEWHERE), None),
    ("a digest in the header alone", changed_header(digest=bytes(16)), "expected rows of index, time and digest 6, "),
    ("a time in the header alone", changed_header(time_ns=1), "expected rows of index, time and digest 6, 1, "),
    ("a log of another size", changed_header(commands_bytes=1),
     "expected 126 bytes of commands in the log up to there, not 1"),
    ("no configuration", changed_header(configuration=b""),
     "expected a configuration, not a configuration without voters"),
    ("rows missing", lambda header, blocks: (header, blocks[:-1]),
     "expected the rows of a ledger, not rows that are missing"),
    ("another cluster", changed_header(cluster_id=9),
     "expected a snapshot of cluster 7f3a9c2055d1e804, not of 0000000000000009"),
]  # fmt: skip


@pytest.mark.parametrize(("change", "expected"), [row[1:] for row in DIVERGED], ids=[row[0] for row in DIVERGED])
def test_snapshot_that_the_log_does_not_lead_to_is_damage(bank, change, expected):
    """Its checksums are right: a fault of a program or of memory made it."""
    entries = final_entries(long_history())
    ledger = ledger_after(entries, 6)
    (bank / "snap" / NEWER).unlink()
    (bank / "snap" / OLDER).rename(bank / "older")
    header, blocks = change(header_of(entries, ledger), list(ledger.freeze().blocks()))
    save(bank, header, blocks)
    (bank / "older").rename(bank / "snap" / OLDER)
    found = verify(bank).damages
    assert [damage.file for damage in found] == ([] if expected is None else [f"snap/{NEWER}"])
    assert expected is None or found[0].message.startswith(expected)


def test_snapshot_under_another_name_is_damage(bank):
    name = f"{7:020}-{3:020}.snap"
    (bank / "snap" / NEWER).rename(bank / "snap" / name)
    assert verify(bank).damages == [
        Finding(f"snap/{name}", 0, f"expected snapshot {name}, not {NEWER} under another name")
    ]


# bankd inspect snapshot


def test_snapshots_of_a_directory_are_shown_as_a_promise(bank, capsys):
    assert main(["inspect", "snapshot", str(bank), "-o", "json"]) == 0
    older, newer = map(json.loads, capsys.readouterr().out.splitlines())
    assert len(newer.pop("content_id")) == 32
    assert newer == {
        "file": str(bank / "snap" / NEWER), "bytes": str((bank / "snap" / NEWER).stat().st_size), "sound": True,
        "cluster_id": "7f3a9c2055d1e804", "index": "6", "term": "3", "time": "2026-02-02T02:40:06.000000000Z",
        "commands_bytes": "126", "digest": digest_after(6).hex(),
        "voters": ["n1", "n2", "n3"], "voters_outgoing": [], "learners": [],
        "addresses": {"n1": "127.0.0.1:7401", "n2": "127.0.0.1:7411", "n3": "127.0.0.1:7421"}, "cluster_version": 1,
        "accounts": "2", "transfers": "3", "openings": "0", "chunks": "4", "content_bytes": "159",
    }  # fmt: skip
    assert older["index"] == "4"


def test_snap_directory_and_single_files_under_any_name_say_the_same(bank, capsys):
    def rows(*words):
        assert main([*words, "-o", "json"]) == 0
        return [json.loads(line) for line in capsys.readouterr().out.splitlines()]

    shown = rows("inspect", "snapshot", str(bank))
    assert rows("inspect", "snapshot", str(bank / "snap")) == shown
    backup = Path(shutil.copy(bank / "snap" / NEWER, bank / "backup"))
    for command in (["inspect", "snapshot"], ["verify"]):
        assert [{**row, "file": shown[1]["file"]} for row in rows(*command, str(backup))] == shown[1:]


def test_damaged_snapshot_is_shown_as_far_as_it_reads_and_exits_with_8(bank, capsys):
    file = bank / "snap" / NEWER

    def shown():
        assert main(["verify", str(file)]) == 8
        return [line.split()[0] for line in capsys.readouterr().out.splitlines()]

    whole = [
        "cluster_id",
        "index",
        "term",
        "time",
        "commands_bytes",
        "digest",
        "voters",
        "addresses",
        "cluster_version",
    ]
    flip(file, 300 * 8)
    assert shown() == ["file", "bytes", "sound", "damage", "damage_offset", *whole]
    os.truncate(file, 300)
    assert shown() == ["file", "bytes", "sound", "damage", "damage_offset", *whole]
    flip(file, 0)
    assert shown() == ["file", "bytes", "sound", "damage", "damage_offset"]


@pytest.mark.tools
def test_reader_that_leaves_early_changes_no_verdict(bank):
    flip(bank / "snap" / NEWER, 300 * 8)
    for command in (["verify", str(bank)], ["verify", str(bank / "snap" / NEWER)], ["inspect", "snapshot", str(bank)]):
        reader, writer = os.pipe()
        os.close(reader)
        words = [sys.executable, "-m", "bankd", *command]
        ended = subprocess.run(words, stdout=writer, stderr=subprocess.PIPE, cwd=ROOT, check=False)
        os.close(writer)
        assert (ended.returncode, ended.stderr) == (8, b""), command


@pytest.mark.tools
def test_full_disk_under_the_output_is_reported_and_keeps_the_exit_code(bank):
    for code in (2, 8):
        with open("/dev/full", "wb") as full:
            words = [sys.executable, "-m", "bankd", "verify", str(bank)]
            ended = subprocess.run(words, stdout=full, stderr=subprocess.PIPE, cwd=ROOT, check=False)
        said = b"error: OUTPUT_UNUSABLE: stdout cannot be written: No space left on device\n"
        assert (ended.returncode, ended.stderr) == (code, said)
        flip(bank / "META", 100)


def test_what_holds_no_snapshot_is_refused_in_one_line(tmp_path, capsys):
    path = make(tmp_path / "n1", small_history())
    (tmp_path / "notes.txt").write_text("hello")
    for words, sentence in (
        (
            path,
            "holds no snapshot: there is no file that ends in .snap or .state "
            "(name a data directory, its snap/, or a snapshot)",
        ),
        (tmp_path / "notes.txt", "is not a snapshot: it does not begin with BANKSNP"),
        (tmp_path / "none", "cannot be read: No such file or directory (check the path)"),
    ):
        assert main(["inspect", "snapshot", str(words)]) == 2
        assert capsys.readouterr() == ("", f"error: FILE_UNUSABLE: {words} {sentence}\n")


# The second reading


def test_disk_that_gives_another_snapshot_at_the_second_reading_is_found_out(bank):
    older, newer = (check_own_snapshot(bank / "snap" / name, name, CLUSTER_ID) for name in (OLDER, NEWER))
    log = LogCheck(None)
    paths = [bank / "wal" / name for name in LOG]
    log.run(paths, Progress(io.StringIO(), 1))
    replay = Replay()
    replay.load_snapshot(older)
    for file in (OLDER, NEWER):
        flip(bank / "snap" / file, 300 * 8)
    replay.run(log, Progress(io.StringIO(), 1), [newer])
    replay.load_snapshot(older)
    assert [damage.file for damage in replay.damages] == [NEWER, OLDER]
    ending = ": the file was intact when first read, but the disk now returns other bytes"
    assert all(damage.message.endswith(ending) for damage in replay.damages)
    assert replay.ledger.applied_index == 8
