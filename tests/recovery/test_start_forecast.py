"""A start does what `bankd verify` predicts: for every case, the prediction is compared with a real start."""

import shutil
from itertools import count
from pathlib import Path

import attrs
import pytest

from bankd.core.raft.messages import Configuration, HardState
from bankd.errors import LogDamaged, NodeError
from bankd.recovery.report import as_text
from bankd.recovery.start_forecast import Outcome
from bankd.recovery.verify import verify
from bankd.storage.files.copy_marker import mark_as_copy
from bankd.storage.files.disk import OsDisk
from bankd.storage.files.file_names import PEERS, REFILL
from bankd.storage.files.identity import Identity
from bankd.storage.log.damaged_log import UNKNOWN_REASON, RefillMarker, encode_marker, set_log_aside
from bankd.storage.log.segment import Owner, encode_header, parse_header
from bankd.storage.log.state_file import STATE_BYTES, Slot, encode_slot
from bankd.storage.peer_starts import PeerStarts, encode_peers
from bankd.storage.replica.start import cluster_id_of, open_disk
from bankd.types import Start, Starts
from bankd.wire.entries import encode_configuration
from tests.markers import BITS_APART
from tests.recovery import directories
from tests.recovery.configs import MEMBERS, config_of
from tests.recovery.damage import LOG, NAMES, NEWER, OLDER, REFILLING, flip
from tests.recovery.directories import (
    compacted,
    final_entries,
    header_of,
    installed,
    ledger_after,
    long_history,
    make,
    save,
    small_history,
    tiny,
)

pytestmark = pytest.mark.slow

OURS = cluster_id_of("main", list(MEMBERS))
ALONE = encode_configuration(Configuration(voters=frozenset({"n1"})), {"n1": MEMBERS["n1"]})


@pytest.fixture(autouse=True)
def made_for_this_cluster(monkeypatch):
    monkeypatch.setattr(directories, "CLUSTER_ID", OURS)


@pytest.fixture
def config(tmp_path):
    return config_of(tmp_path)


@pytest.fixture
def bank(config):
    return compacted(Path(config.node.data_dir))


def compared_with_a_start(config):
    """Return the report, after a real start had the same outcome from the same snapshot."""
    report = verify(Path(config.node.data_dir))
    nonces = count(1)
    try:
        opened = open_disk(config, OsDisk(), lambda: next(nonces))
    except NodeError:
        outcome, from_snapshot = Outcome.REFUSED, None
    else:
        opened.close()
        outcome = Outcome.REFILLING if opened.refilling else Outcome.WHOLE
        from_snapshot = None if opened.restored is None else opened.restored.snapshot.index
    assert report.start.outcome is outcome, report.start.sentence
    assert (report.start.snapshot and report.start.snapshot.index) == from_snapshot, report.start.sentence
    return report


def overwrite(directory, *names):
    for name in names:
        (directory / name).write_bytes(b"nothing readable")


def remove(directory, *names):
    for name in names:
        (directory / name).unlink()


def damage_newest_and_cut(bank):
    """The log is that of before the snapshot was installed."""
    overwrite(bank / "snap", NEWER)
    shutil.rmtree(bank / "wal")
    shutil.copytree(make(bank.parent / "before", small_history()[:3]) / "wal", bank / "wal")


def damage_log(bank):
    flip(bank / "wal" / LOG[1], 600 * 8)


def mark(bank, marker):
    (bank / REFILL).write_bytes(encode_marker(marker))


def lose(bank, *, state_is_void):
    """As a node does when a peer reports the loss."""
    identity = Identity("main", OURS, "n1", 0xABCDEF)
    set_log_aside(OsDisk(), bank, identity, tiny(), "it forgot", state_is_void=state_is_void)


def refilling_and_damaged(bank):
    lose(bank, state_is_void=False)
    (segment,) = (bank / "wal").glob("*.wal")
    flip(segment, 0)


def damage_marker(bank):
    mark(bank, RefillMarker("it forgot", state_is_void=False, first_sequence=9))
    flip(bank / REFILL, 100)


def of_one_voter(bank):
    """No other node has this data."""
    entries = final_entries(long_history())
    ledger = ledger_after(entries, 6)
    (bank / "snap" / NEWER).unlink()
    header = attrs.evolve(header_of(entries, ledger), configuration=ALONE)
    save(bank, header, list(ledger.freeze().blocks()))


def written_state(bank, owner, term):
    slot = Slot(owner, 0, Starts(1), HardState(term))
    (bank / "wal" / "STATE").write_bytes(encode_slot(slot).ljust(STATE_BYTES, b"\0"))


def segment_of_another(bank):
    header, _ = parse_header((bank / "wal" / LOG[0]).read_bytes(), bank)
    data = (bank / "wal" / LOG[0]).read_bytes()
    (bank / "wal" / LOG[0]).write_bytes(
        encode_header(header, Identity("main", OURS, OTHER.node_id, OTHER.directory_id)) + data[512:]
    )


def foreign_snapshot(bank):
    entries = final_entries(long_history())
    ledger = ledger_after(entries, 6)
    header = attrs.evolve(header_of(entries, ledger), cluster_id=9)
    other = save(bank.parent / "other", header, list(ledger.freeze().blocks()))
    other.replace(bank / "snap" / NEWER)


def unlink_state(bank):
    (bank / "wal" / "STATE").unlink()


def unreadable(path):
    path.unlink(missing_ok=True)
    path.symlink_to("/proc/self/mem")  # reading its first page is an error of input


def both(*wrongs):
    def wrong(bank):
        for one in wrongs:
            one(bank)

    return wrong


OWNER = Owner(OURS, "n1", 0xABCDEF)
OTHER = attrs.evolve(OWNER, node_id="n2")
WHY = f"{REFILLING} (reason: it forgot)"
UNKNOWN = f"{REFILLING} (reason: {UNKNOWN_REASON})"
DOUBT = "none: term and vote are in doubt (expected wal/STATE, which is missing), and it could vote twice"
CASES = [
    (
        "the newest snapshot is damaged",
        lambda bank: overwrite(bank / "snap", NEWER),
        Outcome.WHOLE,
        "from snapshot 4 and 4 entries of the log, since the newest snapshot is damaged: nothing is lost",
    ),
    (
        "the older snapshot is damaged",
        lambda bank: overwrite(bank / "snap", OLDER),
        Outcome.WHOLE,
        "from snapshot 6 and 2 entries of the log",
    ),
    (
        "both snapshots are damaged",
        lambda bank: overwrite(bank / "snap", OLDER, NEWER),
        Outcome.REFILLING,
        f"with an empty log, {REFILLING}",
    ),
    (
        "both snapshots are lost",
        lambda bank: shutil.rmtree(bank / "snap"),
        Outcome.REFILLING,
        f"with an empty log, {REFILLING}",
    ),
    (
        "the newest snapshot is damaged and the log does not reach as far",
        damage_newest_and_cut,
        Outcome.WHOLE,
        "from snapshot 4 and 0 entries of the log, since the newest snapshot is damaged: nothing is lost",
    ),
    (
        "the log is damaged after a snapshot",
        damage_log,
        Outcome.REFILLING,
        f"with an empty log after snapshot 6, {REFILLING}",
    ),
    (
        "segments are missing in front of which the newest snapshot ends",
        lambda bank: remove(bank / "wal", *LOG[:2]),
        Outcome.WHOLE,
        "from snapshot 6 and 2 entries of the log",
    ),
    (
        "META is damaged",
        lambda bank: flip(bank / "META", 100),
        Outcome.REFUSED,
        "none: META does not say which node's directory this is",
    ),
    (
        "a refill stands and has a snapshot",
        lambda bank: lose(bank, state_is_void=False),
        Outcome.REFILLING,
        f"from snapshot 6; the log does not reach it, and a new one begins after it, {WHY}",
    ),
    (
        "a refill stands and the state was void",
        lambda bank: lose(bank, state_is_void=True),
        Outcome.REFILLING,
        f"from 0 entries of the log, {WHY}",
    ),
    (
        "a refill was marked and interrupted",
        lambda bank: mark(bank, RefillMarker("it forgot", state_is_void=False, first_sequence=9)),
        Outcome.REFILLING,
        f"with an empty log after snapshot 6, {WHY}",
    ),
    (
        "a refill of a void state was marked and interrupted",
        lambda bank: mark(bank, RefillMarker("it forgot", state_is_void=True, first_sequence=9)),
        Outcome.REFILLING,
        f"with an empty log, {WHY}",
    ),
    ("the marker is damaged", damage_marker, Outcome.REFILLING, f"with an empty log, {UNKNOWN}"),
    ("the marker is damaged and term and vote are lost", both(damage_marker, unlink_state), Outcome.REFUSED, DOUBT),
    (
        "the marker is not given back",
        lambda bank: unreadable(bank / REFILL),
        Outcome.REFUSED,
        "none: the disk cannot read REFILL",
    ),
    (
        "a refill stands and the new log is damaged",
        refilling_and_damaged,
        Outcome.REFILLING,
        f"with an empty log after snapshot 6, {WHY}",
    ),
    (
        "term and vote are lost and the log has them",
        unlink_state,
        Outcome.WHOLE,
        "from snapshot 6 and 2 entries of the log",
    ),
    ("term and vote are lost with the log", both(damage_log, unlink_state), Outcome.REFUSED, DOUBT),
    (
        "term and vote are not given back",
        lambda bank: unreadable(bank / "wal" / "STATE"),
        Outcome.REFUSED,
        "none: the disk cannot read wal/STATE",
    ),
    (
        "what is known of peers is not given back",
        lambda bank: unreadable(bank / PEERS),
        Outcome.WHOLE,
        "from snapshot 6 and 2 entries of the log",
    ),
    (
        "the log has forgotten a term",
        lambda bank: written_state(bank, OWNER, 9),
        Outcome.REFILLING,
        f"with an empty log after snapshot 6, {REFILLING}",
    ),
    (
        "term and vote are another node's",
        lambda bank: written_state(bank, OTHER, 1),
        Outcome.REFUSED,
        f"none: wal/STATE belongs to {OTHER}",
    ),
    (
        "a segment is another node's",
        segment_of_another,
        Outcome.REFUSED,
        f"none: wal/{LOG[0]} belongs to {OTHER}",
    ),
    (
        "the log is damaged in a cluster of one",
        both(of_one_voter, damage_log),
        Outcome.REFUSED,
        "none: n1 is the only voter, so no leader can refill it; restore a backup",
    ),
    (
        "the newest snapshot is of another cluster",
        foreign_snapshot,
        Outcome.REFUSED,
        f"none: snap/{NEWER} belongs to another cluster",
    ),
    (
        "a refill was interrupted and a snapshot that stays is of another cluster",
        both(
            foreign_snapshot, lambda bank: mark(bank, RefillMarker("it forgot", state_is_void=False, first_sequence=9))
        ),
        Outcome.REFUSED,
        f"none: snap/{NEWER} belongs to another cluster",
    ),
    (
        "a refill was interrupted and a snapshot that is replaced is of another cluster",
        both(
            foreign_snapshot, lambda bank: mark(bank, RefillMarker("it forgot", state_is_void=True, first_sequence=9))
        ),
        Outcome.REFILLING,
        f"with an empty log, {WHY}",
    ),
]


@pytest.mark.parametrize(("wrong", "outcome", "sentence"), [row[1:] for row in CASES], ids=[row[0] for row in CASES])
def test_a_start_does_what_verify_predicts(bank, config, wrong, outcome, sentence):
    wrong(bank)
    start = compared_with_a_start(config).start
    assert (start.outcome, start.sentence) == (outcome, sentence)


def test_segment_that_the_disk_does_not_give_back_ends_a_start(bank):
    unreadable(bank / "wal" / LOG[1])
    assert verify(bank).start.sentence == f"none: the disk cannot read wal/{LOG[1]}"
    flip(bank / "wal" / LOG[0], 600 * 8)  # is read first, and then the log is put aside
    assert verify(bank).start.outcome is Outcome.REFILLING


@pytest.fixture
def config_of_one(tmp_path):
    """There is no other member. Without a snapshot the first configuration in the log says so."""
    config = config_of(tmp_path)
    config = attrs.evolve(config, cluster=attrs.evolve(config.cluster, bootstrap={"n1": MEMBERS["n1"]}))
    directories.CLUSTER_ID = cluster_id_of("main", ["n1"])  # put back by the fixture above
    make(Path(config.node.data_dir), of_one(small_history()))
    return config


def test_directory_that_is_marked_as_a_copy_is_intact_but_does_not_start(config, bank):
    mark_as_copy(OsDisk(), bank, Identity("main", OURS, "n1", 0xABCDEF), "10.0.0.1:7401")
    report = compared_with_a_start(config)
    assert (report.start.outcome, report.is_sound) == (Outcome.REFUSED, True)
    assert "running at 10.0.0.1:7401" in report.start.sentence
    assert [line.state for line in report.files if line.file == "COPY"] == ["sound"]


@pytest.mark.parametrize("content", [None, b"", b"made on Monday \xff", b"0000000000000007 10.0.0.1:7401\n"])
def test_other_file_or_folder_named_copy_stops_no_start(config, bank, content):
    if content is None:
        (bank / "COPY").mkdir()
    else:
        (bank / "COPY").write_bytes(content)
    assert compared_with_a_start(config).start.outcome is Outcome.WHOLE


def of_one(history):
    """The same history in a cluster of one."""
    alone = attrs.evolve(final_entries(history)[0], body=ALONE)
    return [[(directories.vote(1, "n1"), [alone])], *history[1:]]


def test_damaged_log_of_the_only_member_is_not_replaced(config_of_one):
    flip(Path(config_of_one.node.data_dir) / "wal" / NAMES[1], 600 * 8)
    assert compared_with_a_start(config_of_one).start.outcome is Outcome.REFUSED


def test_damaged_log_is_replaced_if_other_members_have_joined(config_of_one):
    bank = Path(config_of_one.node.data_dir)
    PeerStarts(OsDisk(), bank).note({name: Start(1, 1, 1) for name in ("n2", "n3")})
    flip(bank / "wal" / NAMES[1], 600 * 8)
    assert compared_with_a_start(config_of_one).start.outcome is Outcome.REFILLING


def test_damaged_marker_of_the_only_member_changes_nothing(config_of_one):
    """The log is sound: without the marker the node starts as before."""
    bank = Path(config_of_one.node.data_dir)
    (bank / REFILL).write_bytes(b"nothing readable")
    assert compared_with_a_start(config_of_one).start.sentence == (
        "none: REFILL is damaged, and n1 is the only voter, so no leader can refill it; "
        "if nothing else is wrong, move REFILL out of the data directory"
    )
    with pytest.raises(LogDamaged, match=r"REFILL is damaged.* the only voter.* move that file away"):
        open_disk(config_of_one, OsDisk(), lambda: 1)
    (bank / REFILL).unlink()
    assert compared_with_a_start(config_of_one).start.sentence == "from 6 entries of the log"


def test_damaged_snapshot_with_a_log_that_begins_after_it_needs_a_refill(config):
    bank = installed(Path(config.node.data_dir))
    (bank / "snap" / NEWER).write_bytes(b"nothing readable")
    assert compared_with_a_start(config).start.sentence == f"with an empty log, {REFILLING}"


def test_directory_without_meta_in_which_a_log_was_opened_is_refused(config):
    bank = make(Path(config.node.data_dir), [])
    (bank / "META").unlink()
    report = compared_with_a_start(config)
    assert (report.start.outcome, report.is_sound) == (Outcome.REFUSED, False)


@pytest.mark.parametrize("apart", BITS_APART)
def test_flipped_bits_of_a_marker_and_of_what_is_known_of_peers_are_found(bank, apart):
    mark(bank, RefillMarker("it forgot", state_is_void=True, first_sequence=1))
    seen = {"n2": Start(7, 3, 1)}
    (bank / PEERS).write_bytes(encode_peers(seen))
    report = verify(bank)
    assert report.is_sound
    assert [(line.file, line.state) for line in report.files[1:3]] == [("REFILL", "sound"), ("PEERS", "sound")]
    for name in (REFILL, PEERS):
        for bit in range(0, (bank / name).stat().st_size * 8, apart):
            flip(bank / name, bit)
            assert [(damage.file, damage.offset) for damage in verify(bank).damages] == [(name, 0)], f"{name} bit {bit}"
            flip(bank / name, bit)


def test_replaced_files_are_listed_and_are_no_damage(bank):
    damage_log(bank)
    lose(bank, state_is_void=True)
    report = verify(bank)
    assert report.is_sound
    kept = [line.file for line in report.files if line.state == "set aside"]
    assert kept == sorted([f"snap/{name}.damaged" for name in (OLDER, NEWER)] + [f"wal/{name}.damaged" for name in LOG])
    assert as_text(report).endswith("verdict  sound")


# History files


def remove_history(bank, *suffixes):
    for suffix in suffixes:
        (file,) = (bank / "hist").glob(f"*{suffix}")
        file.unlink()


def damage_history(bank):
    (rows,) = (bank / "hist").glob("*.rows")
    flip(rows, 100 * 8)


@pytest.mark.parametrize(
    "wrong", [damage_history, lambda bank: remove_history(bank, ".rows")], ids=["damaged", "missing"]
)
def test_a_start_needs_only_the_ids_of_a_damaged_history_file(config, wrong):
    bank = compacted(Path(config.node.data_dir), file_rows=2)
    sound = verify(bank)
    assert sound.is_sound
    (rows,) = (bank / "hist").glob("*.rows")
    wrong(bank)
    report = compared_with_a_start(config)
    assert report.start.sentence == (
        "from snapshot 6 and 2 entries of the log; the node gets each damaged history file from another one"
    )
    assert [damage.file for damage in report.damages] == [f"hist/{rows.name}"]
    assert report.ledger == sound.ledger


def test_history_file_without_ids_is_needed_for_a_start(config):
    bank = compacted(Path(config.node.data_dir), file_rows=2)
    remove_history(bank, ".rows", ".ids")
    assert compared_with_a_start(config).start.sentence == f"with an empty log, {REFILLING}"


def test_only_member_gets_a_damaged_history_file_from_a_backup(config_of_one):
    """To restore the whole backup would lose the writes since then."""
    bank = Path(config_of_one.node.data_dir)
    shutil.rmtree(bank)
    compacted(bank, of_one(long_history()), file_rows=2)
    remove_history(bank, ".rows")
    assert compared_with_a_start(config_of_one).start.sentence == (
        "from snapshot 6 and 2 entries of the log; copy each damaged history file from a backup: no other node has it"
    )
    remove_history(bank, ".ids")
    assert compared_with_a_start(config_of_one).start.sentence == (
        "none: n1 is the only voter, so no leader can refill it; copy each damaged history file from a backup"
    )


def test_entry_that_needs_a_damaged_history_file_is_no_damage_of_the_log(config):
    again = directories.commands(9, 3, directories.transfers(("t1", "alice", "bob", 1_250)))
    bank = compacted(Path(config.node.data_dir), [*long_history(), [(None, [again])]], file_rows=2)
    assert verify(bank).ledger.index == 9
    remove_history(bank, ".rows")
    report = compared_with_a_start(config)
    assert (len(report.damages), report.ledger.index) == (1, 8)
    assert [note.message for note in report.notes] == [
        "the entry at index 9 needs a damaged history file; the ledger is shown up to the entry before"
    ]
