"""`bankd recover` begins only where a node is lost and a cluster can take it in.

At night it is easily typed on the wrong machine.
"""

from pathlib import Path

import attrs
import pytest

from bankd import open_bank
from bankd.errors import BankError, Code, DataDirLocked, DataDirUnusable, Refusal
from bankd.recovery.recover import (
    NotRecovered,
    describe_plan,
    find_earlier_attempt,
    find_leader,
    require_lost_node,
    run,
    why_no_leader,
)
from bankd.status import MemberStatus
from bankd.storage.data_dir import DataDir
from bankd.storage.files.disk import OsDisk
from bankd.storage.files.identity import Identity, MetaDamaged
from bankd.storage.install_data_dir import set_aside_damaged
from bankd.storage.replica.start import as_joining
from bankd.types import ClusterId, DirectoryId, NodeId
from tests.project.troubled_cluster import cluster
from tests.recovery.configs import MEMBERS, config_of
from tests.recovery.directories import compacted, small_history
from tests.recovery.directories import make as fill

N3 = NodeId("n3")
LEADER = cluster(wiped=False)[0]
OURS = Identity("main", LEADER.cluster_id, N3, DirectoryId(33), id_given=True)


def make(path, *, id_given):
    return DataDir.open_or_create(
        path, cluster="main", cluster_id=ClusterId(7), node_id=N3, new_directory_id=lambda: 33, id_given=id_given
    )


def test_directory_that_holds_something_is_left_as_it_is(tmp_path):
    disk = OsDisk()
    assert find_earlier_attempt(disk, tmp_path / "none") is None
    assert not (tmp_path / "none").exists()
    (tmp_path / "lost+found").mkdir()
    assert find_earlier_attempt(disk, tmp_path) is None, "a disk that was just formatted"
    (tmp_path / "notes").touch()
    with pytest.raises(DataDirUnusable, match=r"is not empty \(it holds notes\)"):
        find_earlier_attempt(disk, tmp_path)
    full = fill(tmp_path / "full", small_history())
    with pytest.raises(DataDirUnusable, match=r"move it away with mv .*full .*full\.lost"):
        find_earlier_attempt(disk, full)
    compacted(tmp_path / "more")
    with pytest.raises(DataDirUnusable, match="it holds META"):
        find_earlier_attempt(disk, tmp_path / "more")


def test_log_in_which_nothing_was_written_is_no_loss(tmp_path):
    """A supervisor has started the node on its new disk."""
    started = fill(tmp_path / "n1", small_history()[:1])
    assert find_earlier_attempt(OsDisk(), started) is not None


def test_what_an_earlier_attempt_left_is_gone_on_with(tmp_path):
    data_dir = make(tmp_path / "n3", id_given=True)
    with pytest.raises(DataDirLocked):
        find_earlier_attempt(OsDisk(), tmp_path / "n3")
    data_dir.close()
    assert find_earlier_attempt(OsDisk(), tmp_path / "n3") == data_dir.identity


def with_n3(**changes):
    """The leader's word when n3 is not what it was."""
    lost = attrs.evolve(MemberStatus(N3, MEMBERS["n3"], voter=True, identity=DirectoryId(33)), **changes)
    return attrs.evolve(LEADER, members=(*LEADER.members[:2], lost))


LEFT_ALONE = [
    (
        with_n3(connected=True),
        None,
        NotRecovered,
        "n3 is running, and has lost nothing: n1 reaches it at 127.0.0.1:7421",
    ),
    (with_n3(voter=False), None, NotRecovered, "n3 is a learner"),
    (with_n3(), OURS, NotRecovered, "n3 votes with this data directory"),
    (with_n3(identity=DirectoryId(34)), OURS, DataDirUnusable, "n3 has used another directory since"),
    (with_n3(), attrs.evolve(OURS, cluster_id=ClusterId(7)), DataDirUnusable, "belongs to cluster 0000000000000007"),
]


@pytest.mark.parametrize(("leader", "begun", "kind", "words"), LEFT_ALONE, ids=[row[3][:20] for row in LEFT_ALONE])
def test_node_that_is_not_lost_is_left_alone(tmp_path, leader, begun, kind, words):
    with pytest.raises(kind, match=words):
        require_lost_node(config_of(tmp_path, "n3"), leader, begun)


def test_directory_of_a_removed_node_must_be_moved_away(tmp_path):
    config = config_of(tmp_path, "n3")
    with open_bank(config.node.data_dir) as bank:
        bank.create_account("ann")
    with pytest.raises(DataDirUnusable, match=r"n3 was removed with .* move it away with"):
        require_lost_node(config, attrs.evolve(LEADER, members=LEADER.members[:2]), OURS)


def test_node_that_was_started_on_its_new_disk_is_lost_all_the_same(tmp_path):
    started = attrs.evolve(OURS, directory_id=DirectoryId(34), id_given=False)
    require_lost_node(config_of(tmp_path, "n3"), with_n3(), started)


def test_lost_node_is_taken_in_whether_it_was_a_member_or_not(tmp_path):
    config = config_of(tmp_path, "n3")
    unknown = attrs.evolve(LEADER, members=LEADER.members[:2])
    for leader, begun, words in (
        (with_n3(), None, "All data on n3's lost disk is gone for this cluster. The others continue without it."),
        (
            with_n3(connected=True, outside="another directory"),
            None,
            "All data on n3's lost disk is gone for this cluster. The others continue without it.",
        ),
        (
            with_n3(voter=False),
            OURS,
            "All data on n3's lost disk is gone for this cluster. The others continue without it.",
        ),
        (unknown, None, "n3 is not a member now. The cluster adds it."),
    ):
        require_lost_node(config, leader, begun)
        assert words in describe_plan(config, leader)


def test_without_a_leader_the_way_out_is_named(tmp_path):
    config = config_of(tmp_path, "n3")
    survivor = attrs.evolve(LEADER, role="follower", leader_id=None)
    silent = BankError(Refusal(Code.UNAVAILABLE, "NO_ENDPOINT", "b:1: connection refused"))
    told = why_no_leader(config, [("a:1", survivor), ("b:1", silent)])
    assert "only n1 of the voters n1 n2 n3 can be reached" in told
    assert "bankd force-new-cluster" in told
    assert "no other node of cluster main answers (b:1: connection refused)" in why_no_leader(config, [("b:1", silent)])
    alone = attrs.evolve(config, cluster=attrs.evolve(config.cluster, bootstrap={N3: MEMBERS["n3"]}))
    with pytest.raises(NotRecovered, match="names no other node"):
        find_leader(as_joining(alone))


def test_files_with_a_damaged_meta_are_set_aside_and_the_directory_then_counts_as_empty(tmp_path):
    path = tmp_path / "n3"
    for number in (1, 2):
        make(path, id_given=False).close()
        (path / "META").write_bytes(b"rot")
        log = {file.name: file.read_bytes() for file in (path / "wal").iterdir()}
        with pytest.raises(MetaDamaged):
            find_earlier_attempt(OsDisk(), path)
        aside = set_aside_damaged(OsDisk(), path)
        assert (aside.name, (aside / "META").read_bytes()) == (f"former-damaged-{number}", b"rot")
        assert {file.name: file.read_bytes() for file in (aside / "wal").iterdir()} == log
        assert find_earlier_attempt(OsDisk(), path) is None


def test_only_node_with_a_damaged_meta_is_not_told_that_its_data_is_gone(tmp_path):
    config = config_of(tmp_path, "n3")
    alone = attrs.evolve(config, cluster=attrs.evolve(config.cluster, bootstrap={N3: MEMBERS["n3"]}))
    path = Path(alone.node.data_dir)
    make(path, id_given=False).close()
    (path / "META").write_bytes(b"rot")
    with pytest.raises(MetaDamaged, match="restore META from a copy"):
        run(alone, yes=True, dry_run=False)
