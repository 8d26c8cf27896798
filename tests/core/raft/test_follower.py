"""The follower's side: paper figure 2, AppendEntries, receiver implementation."""

import pytest

from bankd.core.raft.messages import (
    AppendResponse,
    Entry,
    EntryType,
    SnapshotRef,
    SnapshotRequest,
)
from bankd.core.raft.ready import (
    ChunkReceived,
    MessageIgnored,
)
from bankd.wire.entries import encode_configuration
from tests.core.raft.cluster import Cluster
from tests.core.raft.solo import (
    N1,
    N2,
    QUIET,
    THREE,
    append,
    entries,
    finish_writes,
    heartbeat,
    node,
    sent,
    tick,
)


def persist_of(raft):
    persist = raft.ready().persist
    assert persist is not None
    return persist


def answers(raft):
    ready = raft.ready()
    assert not any(isinstance(message, AppendResponse) for message in ready.send_now)
    held = ready.persist.then_send if ready.persist else ()
    return [(answer.accepted, answer.match_index) for answer in held if isinstance(answer, AppendResponse)]


def test_follower_answers_append_only_after_persist():
    # Paper figure 2, "respond after"; D20
    raft = node()
    raft.step(append(N2, 1, (0, 0), entries((1, 1), (2, 1))))
    ready = raft.ready()
    assert ready.send_now == ()
    assert ready.persist.entries == entries((1, 1), (2, 1))
    assert ready.persist.then_send == (AppendResponse(N2, N1, 1, True, 2),)
    assert raft.stable_index == 0
    raft.persisted(ready.persist.write_seq)
    assert raft.stable_index == 2


def test_follower_with_a_stalled_disk_accepts_no_appends():
    # D16, B1: a leader asks with every heartbeat
    raft = node()
    raft.step(append(N2, 1, (0, 0), entries((1, 1))))
    hung = persist_of(raft)
    writes = 0
    for _ in range(10 * QUIET.election_ticks):
        raft.tick()
        raft.step(heartbeat(N2, 1, 0))
        raft.step(append(N2, 1, (1, 1), ()))
        writes += raft.ready().persist is not None
    assert writes < QUIET.election_ticks
    raft.persisted(hung.write_seq + writes)
    raft.step(append(N2, 1, (1, 1), entries((2, 1))))
    assert answers(raft) == [(True, 2)]


def test_follower_with_a_stalled_disk_accepts_no_snapshot():
    raft = node()
    raft.step(append(N2, 1, (0, 0), entries((1, 1))))
    hung = persist_of(raft)
    tick(raft, QUIET.election_ticks)
    snapshot = SnapshotRef(9, 1, 10, b"a")
    raft.step(SnapshotRequest(N1, N2, 1, snapshot))
    assert raft.ready().chunks_received == ()
    raft.persisted(hung.write_seq)
    raft.step(SnapshotRequest(N1, N2, 1, snapshot))
    assert raft.ready().chunks_received == (ChunkReceived(snapshot, 0, b""),)


def test_follower_without_room_ignores_commands_and_snapshots_and_confirms_reads():
    # K13: it takes what a new leader and a change of the members need
    raft = node(terms=[1])
    raft.set_takes_commands(False)
    raft.step(append(N2, 1, (1, 1), entries((2, 1))))
    raft.step(append(N2, 1, (2, 1), ()))  # the leader asks about the append without an answer
    raft.step(SnapshotRequest(N1, N2, 1, SnapshotRef(9, 1, 10, b"a")))
    raft.step(heartbeat(N2, 1, read_round=3))
    ready = raft.ready()
    assert (raft.last_index, ready.chunks_received) == (1, ())
    assert [(answer.sender, answer.read_round) for answer in ready.send_now] == [(N1, 3)]
    assert ready.persist is None
    raft.step(append(N2, 1, (1, 1), (Entry(2, 1, EntryType.NOOP, b""),)))
    assert answers(raft) == [(True, 2)]
    raft.set_takes_commands(True)
    raft.step(append(N2, 1, (2, 1), entries((3, 1))))
    assert answers(raft) == [(True, 3)]


@pytest.mark.parametrize("by_snapshot", [False, True])
def test_new_leader_serves_reads_with_the_vote_of_a_follower_that_lags_without_room(by_snapshot):  # K13
    cluster = Cluster(["n1", "n2", "n3"])
    cluster.elect("n1")
    cluster.raft("n2").set_takes_commands(False)
    last = cluster.propose("n1", b"a", b"b", b"c") + 2
    cluster.pass_time(20)
    assert cluster.raft("n2").last_index < last == cluster.raft("n3").last_index
    if by_snapshot:
        cluster.take_snapshot("n3", last)
        cluster.compact("n3")
    cluster.crash("n1")
    cluster.pass_time(200)
    assert cluster.leader() == "n3"
    assert cluster.raft("n3").can_serve
    last = cluster.propose("n3", b"d")
    cluster.pass_time(200)
    assert cluster.raft("n2").last_index < last


def test_follower_with_too_little_room_to_catch_up_takes_nothing_from_a_new_leader():
    raft = node(terms=[1])
    raft.set_takes_commands(False, catches_up=False)
    raft.step(append(N2, 2, (1, 1), entries((2, 1), (3, 2))))
    raft.step(SnapshotRequest(N1, N2, 2, SnapshotRef(9, 1, 10, b"a")))
    assert raft.ready().chunks_received == ()
    assert raft.last_index == 1


def test_hard_state_is_written_with_or_before_the_entries_of_its_term():
    raft = node(terms=[1])
    raft.step(append(N2, 3, (1, 1), entries((2, 3))))
    persist = persist_of(raft)
    assert (persist.hard_state.term, persist.entries) == (3, entries((2, 3)))
    raft.step(append(N2, 3, (2, 3), entries((3, 3))))
    assert persist_of(raft).hard_state is None


@pytest.mark.parametrize(
    ("prev", "new", "expected", "last_index"),
    [
        ((3, 2), ((4, 3),), (True, 4), 4),
        ((3, 1), ((4, 3),), (False, 3), 3),  # another term there
        ((9, 2), ((10, 3),), (False, 9), 3),  # a gap
        ((1, 1), ((2, 1),), (True, 2), 3),  # what is held already stays, and says no more than the message
        ((1, 1), ((2, 3),), (True, 2), 2),  # a conflict goes, with all after it
        ((0, 0), (), (True, 0), 3),
    ],
)
def test_append_is_accepted_only_after_a_matching_entry(prev, new, expected, last_index):
    # Paper 5.3, consistency check
    raft = node(terms=[1, 1, 2])
    raft.step(append(N2, 3, prev, entries(*new)))
    assert answers(raft) == [expected]
    assert raft.last_index == last_index


@pytest.mark.parametrize(
    ("prev", "hint"), [((9, 5), (5, 4)), ((5, 3), (2, 1)), ((4, 2), (2, 1)), ((3, 1), (2, 1)), ((5, 0), (0, 0))]
)
def test_rejection_has_a_hint_where_the_logs_may_match(prev, hint):
    raft = node(terms=[1, 1, 4, 4, 4])
    raft.step(append(N2, 5, prev))
    (answer,) = persist_of(raft).then_send
    assert (answer.accepted, answer.hint_index, answer.hint_term) == (False, *hint)


@pytest.mark.parametrize(("leader_commit", "count", "commit"), [(0, 2, 0), (2, 2, 2), (9, 2, 3), (9, 0, 1), (3, 1, 2)])
def test_follower_commits_only_entries_known_to_match(leader_commit, count, commit):
    # Paper figure 2, receiver rule 5: entries after the message's last may be another leader's
    raft = node(terms=[1, 1, 1, 1])
    raft.step(append(N2, 1, (1, 1), entries((2, 1), (3, 1))[:count], leader_commit))
    assert raft.commit_index == commit


@pytest.mark.parametrize(
    ("prev", "new", "reason"),
    [
        ((2, 9), ((3, 9),), "committed_entry_contradicted"),
        ((1, 9), (), "committed_entry_contradicted"),
        ((3, 1), ((5, 9),), "append_malformed"),  # a gap inside
        ((3, 1), ((4, 9), (4, 9)), "append_malformed"),
        ((3, 1), ((4, 9), (5, 8)), "append_malformed"),  # terms fall
        ((3, 1), ((4, 10),), "append_malformed"),  # of a term to come
        ((3, 10), (), "append_malformed"),
    ],
)
def test_append_that_no_correct_leader_sends_is_ignored_and_reported(prev, new, reason):
    raft = node(terms=[1, 1, 1])
    raft.step(append(N2, 9, (3, 1), commit=2))
    finish_writes(raft)
    raft.step(append(N2, 9, prev, entries(*new)))
    ready = raft.ready()
    assert ready.events == (MessageIgnored(N2, reason),)
    assert ready.persist is None
    assert (raft.last_index, raft.commit_index) == (3, 2)


@pytest.mark.parametrize(("has_room", "index", "lacks"), [(True, 2, False), (False, 1, False), (False, 2, True)])
def test_follower_says_which_entries_it_cannot_store(has_room, index, lacks):
    raft = node(terms=[1])
    raft.set_takes_commands(has_room)
    assert raft.lacks_room_for(index) == lacks


# Snapshots


@pytest.mark.parametrize(("term", "offset", "is_valid"), [(1, 8, True), (1, 9, False), (2, 8, False)])
def test_chunk_beyond_its_snapshot_or_of_a_later_term_is_ignored_and_reported(term, offset, is_valid):
    raft = node(term=1)
    raft.step(SnapshotRequest(N1, N2, 1, SnapshotRef(9, term, 10, b"a"), offset, b"xy"))
    ready = raft.ready()
    assert bool(ready.chunks_received) == is_valid
    assert (MessageIgnored(N2, "snapshot_malformed") in ready.events) == (not is_valid)


def follower_after_a_snapshot():
    """Its snapshot ends at index 5. The entries 6 to 8 are neither committed nor durable."""
    raft = node(term=2, snapshot=SnapshotRef(5, 1, 10, b"a"))
    raft.step(append(N2, 2, (5, 1), entries((6, 1), (7, 1), (8, 1))))
    raft.ready()
    return raft


@pytest.mark.parametrize(("prev", "expected"), [((4, 1), [(True, 5)]), ((5, 2), []), ((5, 1), [(True, 5)])])
def test_append_before_the_snapshot_is_acknowledged_unless_it_contradicts_it(prev, expected):
    raft = follower_after_a_snapshot()
    raft.step(append(N2, 2, prev))
    assert answers(raft) == expected


@pytest.mark.parametrize(
    ("end", "is_needed", "commit_index", "last_index"),
    [((4, 1), False, 5, 8), ((7, 1), False, 7, 8), ((7, 2), True, 7, 7), ((9, 2), True, 9, 9)],
)
def test_snapshot_replaces_the_log_only_if_the_log_lacks_its_last_entry(end, is_needed, commit_index, last_index):
    raft = follower_after_a_snapshot()
    assert raft.install_snapshot(SnapshotRef(*end, 10, b"b"), encode_configuration(THREE, {})) == is_needed
    assert [answer.match_index for answer in sent(finish_writes(raft))] == [commit_index]
    assert (raft.commit_index, raft.last_index, raft.stable_index) == (commit_index, last_index, last_index)


def test_snapshot_restarts_the_log_on_disk_even_if_no_leader_is_known():
    raft, snapshot = node(term=1), SnapshotRef(9, 1, 10, b"a")
    raft.install_snapshot(snapshot, encode_configuration(THREE, {}))
    assert persist_of(raft).base == snapshot
