"""`bankd verify`: it finds every flipped bit, describes other damage with its place, and changes nothing."""

import json
import os
import shutil

import pytest

from bankd.cli.main import main
from bankd.core.raft.messages import Entry, EntryType
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.errors import DataDirForeign, DataDirLocked
from bankd.pb import entry_pb2
from bankd.recovery.findings import NOT_CHECKED, NOT_READ_BACK
from bankd.recovery.replay import Replay
from bankd.recovery.report import as_text
from bankd.recovery.verify import run, verify
from bankd.storage.files.framed_file import framed
from bankd.storage.files.identity import Identity, encode_meta
from bankd.storage.files.lock import shared_lock
from bankd.storage.log.records import SECTOR_BYTES
from bankd.storage.log.state_file import inspect_state
from bankd.storage.log.wal import WalOptions
from bankd.wire.entries import decode_batch
from tests.markers import BITS_APART
from tests.recovery.damage import NAMES, content, flip, zeroed
from tests.recovery.directories import (
    commands,
    configuration,
    make,
    noop,
    opening,
    small_history,
    tiny,
    transfers,
    vote,
)
from tests.storage.histories import open_data_dir


@pytest.fixture
def bank(tmp_path):
    return make(tmp_path / "n1", small_history())


def damages(path):
    return [str(damage) for damage in verify(path).damages]


# Sound directories


def test_report_of_a_sound_directory(bank):
    report = verify(bank)
    assert report.is_sound
    assert (report.damages, report.notes) == ([], [])
    assert [(line.file, line.state, line.batches, line.indexes) for line in report.files] == [
        ("META", "sound", None, None),
        (NAMES[0], "sealed", 3, (1, 3)),
        (NAMES[1], "sealed", 3, (4, 6)),
        (NAMES[2], "open", 2, (5, 6)),
        ("wal/STATE", "sound", None, None),
        ("LOCK", NOT_READ_BACK, None, None),
    ]
    assert (report.log.entries, report.log.replaced, report.log.last_index, report.log.last_term) == (8, 2, 6, 3)
    assert report.log.hard_state == vote(3, "n3")
    ledger = report.ledger
    assert (ledger.index, ledger.accounts, ledger.transfers, ledger.totals.imbalance) == (6, 2, 3, 0)


@pytest.mark.parametrize("as_table", [True, False])
def test_nothing_is_changed(bank, as_table, capsys):
    flip(bank / "wal" / NAMES[1], 700 * 8)
    before = content(bank)
    assert run(bank, as_table=as_table) == 8
    assert main(["inspect", "wal", str(bank)]) == 8
    assert main(["inspect", "meta", str(bank)]) == 0
    assert content(bank) == before


def test_files_that_nothing_is_known_of_are_named_and_counted(bank):
    (bank / "snap").mkdir()
    (bank / "snap" / "notes.txt").write_bytes(b"x")
    (bank / "snap" / "writing.tmp").write_bytes(b"x")
    (bank / "wal" / "spare.tmp").write_bytes(b"anything")
    report = verify(bank)
    assert [(line.file, line.state) for line in report.files[5:]] == [
        ("LOCK", NOT_READ_BACK),
        ("snap/notes.txt", NOT_CHECKED),
        ("snap/writing.tmp", NOT_READ_BACK),
        ("wal/spare.tmp", NOT_READ_BACK),
    ]
    assert as_text(report).endswith("verdict  sound, with 1 file not checked")


# Every bit


def two_segments(tmp_path):
    """The smallest complete directory: one segment up to its seal, one that is open,
    and what a run leaves next to them.
    """
    options = WalOptions(segment_bytes=1536, short_segment_bytes=1536, new_nonce=tiny().new_nonce)
    history = [
        [(vote(1, "n1"), [configuration(1), commands(2, 1, opening("alice", 10_000), opening("bob", 0))])],
        [(None, [commands(3, 1, transfers(("t1", "alice", "bob", 1_250)))])],
    ]
    path = make(tmp_path / "n1", history, options)
    for leftover in ("wal/spare.tmp", "wal/short.tmp", "META.tmp"):
        (path / leftover).write_bytes(bytes(8))
    return path


@pytest.mark.seeds
@pytest.mark.parametrize("apart", BITS_APART)
def test_flipped_bit_in_any_byte_is_found_or_means_nothing(tmp_path, apart):
    """Damage in its own file and sector; in the zeros after the last batch, the remains of an unfinished write."""
    path = two_segments(tmp_path)
    sound = verify(path)
    assert sound.is_sound
    assert [line.state for line in sound.files[:3]] == ["sound", "sealed", "open"]
    unwritten = 2 * SECTOR_BYTES
    for file in sorted(file for file in path.rglob("*") if file.is_file() and file.name != "STATE"):
        name = str(file.relative_to(path))
        is_segment, is_open = name.endswith(".wal"), name.startswith("wal/0000000002")
        for bit in range(0, file.stat().st_size * 8, apart):
            flip(file, bit)
            report = verify(path)
            at = bit // 8 // SECTOR_BYTES * SECTOR_BYTES if is_segment else 0
            if is_open and at >= unwritten:
                assert report.is_sound
                assert [(note.file, note.offset) for note in report.notes] == [(name, unwritten)], (
                    f"bit {bit} of {name}"
                )
                assert report.ledger == sound.ledger
            elif is_segment or name == "META":
                assert [(damage.file, damage.offset) for damage in report.damages] == [(name, at)], (
                    f"bit {bit} of {name}"
                )
            else:
                assert report == sound, f"bit {bit} of {name} should mean nothing"
            flip(file, bit)


def test_flipped_bit_after_a_seal_is_found_though_no_node_reads_it(bank):
    options = WalOptions(segment_bytes=2560, short_segment_bytes=2560, new_nonce=tiny().new_nonce)
    big = (None, [commands(2, 1, transfers(*[(f"t{row}", "a", "b", 1) for row in range(90)]))])
    path = make(bank.parent / "roomy", [[(vote(1), [configuration(1)])], [big]], options)
    first = sorted((path / "wal").iterdir())[0]
    assert verify(path).files[1].state == "sealed"
    flip(first, 2559 * 8)
    assert damages(path) == [f"wal/{first.name} at byte 2559: expected zeros after the seal, not 01..."]


# Descriptions of damage


def test_log_and_ledger_are_reported_up_to_the_first_damage(bank):
    flip(bank / "wal" / NAMES[1], (SECTOR_BYTES + 40) * 8)
    report = verify(bank)
    assert (report.log.last_index, report.ledger.index, report.ledger.accounts, report.ledger.transfers) == (3, 3, 2, 0)
    assert as_text(report).splitlines()[-1] == (
        "verdict  DAMAGED, 1 damage; log and ledger are shown up to index 3, after which the log is damaged"
    )


def test_every_damage_is_found_and_not_only_the_first(bank):
    flip(bank / "META", 0)
    flip(bank / "wal" / NAMES[0], 0)
    flip(bank / "wal" / NAMES[0], (SECTOR_BYTES + 80) * 8)
    flip(bank / "wal" / NAMES[1], (2 * SECTOR_BYTES + 80) * 8)
    flip(bank / "wal" / NAMES[2], (2 * SECTOR_BYTES + 80) * 8)
    assert [(damage.file.removeprefix("wal/"), damage.offset) for damage in verify(bank).damages] == [
        ("META", 0),
        (NAMES[0], 0),
        (NAMES[0], 512),
        (NAMES[1], 1024),
        (NAMES[2], 1024),
    ]


def of_another_node(wal):
    other = open_data_dir(wal.parent.parent / "n2", node_id="n2", directory_id=5, options=tiny())
    shutil.copy(other.wal_dir / NAMES[0], wal / NAMES[0])
    other.close()


WRONGS = [
    (
        "a segment is missing",
        lambda wal: (wal / NAMES[1]).unlink(),
        [f"wal/{NAMES[2]} at byte 0: expected segment 2, not 3"],
    ),
    (
        "the first segment is missing",
        lambda wal: (wal / NAMES[0]).unlink(),
        ["wal/: expected a log that begins at index 1 or before, as no sound snapshot reaches further, not at 4"],
    ),
    (
        "the last segment is missing",
        lambda wal: (wal / NAMES[2]).unlink(),
        [f"wal/{NAMES[1]}: expected a segment after this one, which is sealed"],
    ),
    ("all segments are missing", lambda wal: shutil.rmtree(wal),
     ["wal/: expected at least one segment: a log was begun here"]),
    (
        "a segment under the name of a next one",
        lambda wal: shutil.copy(wal / NAMES[2], wal / "0000000004-00000000000000000007.wal"),
        [
            f"wal/0000000004-00000000000000000007.wal at byte 0: expected segment 0000000004-00000000000000000007.wal, "
            f"not {NAMES[2]} under another name",
            f"wal/{NAMES[2]} at byte 1536: expected a seal: 0000000004-00000000000000000007.wal follows",
        ],
    ),
    (
        "a segment that was cut",
        lambda wal: os.truncate(wal / NAMES[0], 1536),
        [
            f"wal/{NAMES[0]} at byte 1536: expected 2048 bytes in this file, not 1536: it was cut after it was written",
            f"wal/{NAMES[0]} at byte 1536: expected a seal: {NAMES[1]} follows",
        ],
    ),
    (
        "a batch that became zeros",
        lambda wal: zeroed(wal / NAMES[1], 512, 1024),
        [
            f"wal/{NAMES[1]} at byte 512: expected the header of batch 4, not zeros; "
            "the batch at byte 1024 proves that it was durable"
        ],
    ),
    (
        "META is missing",
        lambda wal: (wal.parent / "META").unlink(),
        ["META: expected the name of this log's owner, but the file is missing"],
    ),
    (
        "a segment of another node",
        of_another_node,
        [
            f"wal/{NAMES[0]} at byte 0: expected a segment of node n1 (directory id 0000000000abcdef) of cluster "
            "7f3a9c2055d1e804, not of node n2 (directory id 0000000000000005) of cluster 0000000000000007",
            f"wal/{NAMES[0]} at byte 512: expected a seal: {NAMES[1]} follows",
        ],
    ),
]  # fmt: skip


@pytest.mark.parametrize(("wrong", "sentences"), [row[1:] for row in WRONGS], ids=[row[0] for row in WRONGS])
def test_wrong_directory_is_described_in_words(bank, wrong, sentences):
    wrong(bank / "wal")
    assert damages(bank) == sentences


def test_bytes_that_the_disk_does_not_give_back_are_damage_in_their_file(bank):
    (bank / "wal" / NAMES[1]).unlink()
    (bank / "wal" / NAMES[1]).symlink_to("/proc/self/mem")  # reading its first page is an error of input
    assert damages(bank) == [
        f"wal/{NAMES[1]} at byte 0: expected readable bytes, not an error of the disk (Input/output error)"
    ]
    assert [line.state for line in verify(bank).files[1:4]] == ["sealed", "unreadable", "open"]


def test_entry_that_cannot_be_applied_is_damage(tmp_path):
    version = CLUSTER_VERSION_NEWEST + 1
    newer = entry_pb2.CommandBatch(version=version).SerializeToString()
    odd = Entry(2, 1, EntryType.COMMANDS, newer)
    assert damages(make(tmp_path / "n1", [[(vote(1), [configuration(1), odd, noop(3, 1)])]])) == [
        "wal/0000000001-00000000000000000001.wal at byte 512: expected an entry at index 2 that can be applied, "
        f"not the log has an entry of cluster version {version}, and this program reads versions up to {version - 1}: "
        "start this node with a newer bankd"
    ]
    empty = Entry(1, 1, EntryType.CONFIG, b"")
    (damage,) = damages(make(tmp_path / "n2", [[(vote(1), [empty])]]))
    assert "at index 1 that can be applied, not a configuration without voters" in damage


def test_balances_that_do_not_add_up_are_damage():
    """No log can bring that about: a fault of the memory, or a bug."""
    replay = Replay()
    batch = decode_batch(commands(1, 1, opening("alice", 5), opening("bob", 5)).body)
    replay.ledger.apply(1, batch.time_ns, batch.commands)
    assert replay.summary().totals.imbalance == 0
    assert replay.damages == []
    replay.ledger._accounts.balances[1] = -2
    found = replay.summary().totals
    assert (found.imbalance, found.negative_accounts) == (-7, 1)
    assert [str(damage) for damage in replay.damages] == [
        "ledger: expected balances that add up to 0 with none below 0, but they add up to -7 with 1 below 0"
    ]


# The copy of term and vote


@pytest.mark.nightly
@pytest.mark.seeds
@pytest.mark.parametrize("apart", BITS_APART)
def test_flipped_bit_in_the_copy_of_term_and_vote_is_found_unless_no_start_reads_it(bank, apart):
    copy = bank / "wal" / "STATE"
    newest = inspect_state(copy.read_bytes(), copy).newest
    for bit in range(0, copy.stat().st_size * 8, apart):
        flip(copy, bit)
        found = [damage.file for damage in verify(bank).damages]
        is_newest = bit // 8 // SECTOR_BYTES == newest.sequence % 2
        assert found == (["wal/STATE"] if is_newest else []), f"bit {bit}"
        flip(copy, bit)


def test_copy_shows_that_the_log_has_lost_a_vote(bank):
    """An older copy of the log alone, sound by itself."""
    older = make(bank.parent / "older", small_history()[:4])
    for name in NAMES:
        (bank / "wal" / name).unlink()
    for file in (older / "wal").glob("*.wal"):
        shutil.copy(file, bank / "wal")
    report = verify(bank)
    assert [str(damage) for damage in report.damages] == [
        "wal/STATE: expected a log with term 3 and a vote for n3, as STATE has it, "
        "not one with term 2 and a vote for n2"
    ]
    assert report.start.sentence.startswith("with an empty log, as a refilling node")


# Traces of a crash


def test_unfinished_write_is_a_note_and_not_damage(bank):
    last = bank / "wal" / NAMES[2]
    zeroed(last, 2 * SECTOR_BYTES + 511, 3 * SECTOR_BYTES)
    report = verify(bank)
    assert report.exit_code == 0
    assert [str(note) for note in report.notes] == [
        f"wal/{NAMES[2]} at byte 1024: an unfinished write (some of its sectors were not written whole); "
        "the next start cuts it off"
    ]
    assert report.log.last_index == 5


def test_segment_of_an_interrupted_roll_is_a_note(bank):
    zeroed(bank / "wal" / NAMES[2], SECTOR_BYTES, 2048)
    zeroed(bank / "wal" / NAMES[1], 3 * SECTOR_BYTES, 2048)
    (bank / "wal" / "STATE").unlink()  # it knows of the vote of then
    report = verify(bank)
    assert report.is_sound
    assert [line.state for line in report.files[1:4]] == ["sealed", "open", "unused"]
    assert report.notes[0].message == "a roll made this segment and was interrupted; the next start removes it"


def test_directory_whose_making_was_interrupted_is_sound(bank):
    path = make(bank.parent / "young", [])
    (path / "META").unlink()
    (path / "wal" / "STATE").unlink()  # made when the log is first opened, which is after META
    assert verify(path).is_sound


# Refusals


def test_no_node_starts_while_its_directory_is_verified(bank, capsys):
    """Others may look at the same time."""
    with shared_lock(bank):
        assert run(bank, as_table=False) == 0
        with pytest.raises(DataDirLocked):
            make(bank, [])
    make(bank, [])


def test_newer_formats_are_refused_and_not_called_damaged(bank, tmp_path):
    meta = encode_meta(Identity("main", 7, "n1", 1))
    newer = entry_pb2.Meta.FromString(meta[8:])
    newer.format_version = 3
    (bank / "META").write_bytes(framed(newer.SerializeToString()))
    with pytest.raises(DataDirForeign, match="format 3, this program knows 2: start a matching bankd"):
        verify(bank)


def test_what_is_no_data_directory_is_refused_in_one_line(tmp_path, capsys):
    (tmp_path / "other").mkdir()
    (tmp_path / "other" / "notes.txt").write_text("hello")
    for path, sentence in (
        ("other", "is not a data directory: it holds neither META nor wal/ (name what node.data_dir names)"),
        ("none", "cannot be read: No such file or directory (check the path)"),
        ("other/notes.txt", "is not a snapshot: it does not begin with BANKSNP"),
    ):
        assert main(["verify", str(tmp_path / path)]) == 2
        assert capsys.readouterr() == ("", f"error: FILE_UNUSABLE: {tmp_path / path} {sentence}\n")


# The promise of JSON


def test_json_has_every_fact_as_a_promise(bank, capsys):
    flip(bank / "wal" / NAMES[2], (SECTOR_BYTES * 2 + 60) * 8)
    assert main(["verify", str(bank), "-o", "json"]) == 8
    shown = json.loads(capsys.readouterr().out)
    assert shown.pop("damages")[0].keys() == {"file", "offset", "message"}
    assert shown.pop("files")[3] == {
        "file": NAMES[2], "bytes": "2048", "state": "damaged", "batches": "1", "first_index": "5", "last_index": "5",
    }  # fmt: skip
    assert len(shown["ledger"].pop("digest")) == 32
    assert shown == {
        "data_dir": str(bank),
        "sound": False,
        "identity": {
            "cluster": "main",
            "cluster_id": "7f3a9c2055d1e804",
            "node_id": "n1",
            "incarnation": "0000000000abcdef",
        },
        "snapshots": [],
        "log": {
            "entries": "7", "replaced": "2", "base_index": "0", "last_index": "5", "last_term": "3",
            "term": "3", "voted_for": "n3",
        },
        "ledger": {"index": "5", "accounts": "2", "transfers": "2", "imbalance": "0", "negative_accounts": "0"},
        "start": {
            "outcome": "refilling",
            "snapshot_index": None,
            "message":
                "with an empty log, as a refilling node: it does not vote until a leader has sent it all data again",
        },
        "notes": [],
    }  # fmt: skip
