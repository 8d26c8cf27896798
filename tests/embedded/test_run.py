"""The life of a node's thread: when it counts as ready, who may connect to it, and what its end waits for."""

import itertools
from types import SimpleNamespace

import pytest

from bankd.embedded import make_node, open_bank, run
from bankd.errors import DataDirLocked, Unavailable
from bankd.storage.files.lock import OsLock
from tests.embedded.helpers import balances, share
from tests.embedded.waiting import ONE_ATTEMPT_S


@pytest.mark.parametrize(
    ("differences", "is_ready"),
    [
        ({}, False),
        ({"expiry_ns": None}, True),
        ({"expiry_ns": 11}, True),
        ({"short_of": "disk"}, True),
        ({"replaced": "a note"}, True),
        ({"follows": True}, True),
        ({"expiry_ns": None, "committed_version": 1}, False),
    ],
)
def test_bank_is_ready_once_its_version_is_in_effect_and_no_hold_can_expire(differences, is_ready):
    usual = {"expiry_ns": 10, "short_of": "", "replaced": None, "follows": False, "committed_version": 2}
    state = SimpleNamespace(**usual | differences)
    raft = SimpleNamespace(committed_version=state.committed_version, configuration=SimpleNamespace(version=2))
    replica = SimpleNamespace(raft=raft, ledger=SimpleNamespace(next_expiry_ns=state.expiry_ns))
    node = SimpleNamespace(replica=replica, resources=state, write_gate=state, backup_gate=state)
    assert run._is_up_to_date(node, 10) == is_ready


def test_closing_waits_for_each_stage_of_a_snapshot():
    for index, is_due, can_forget in itertools.product([None, 7], [False, True], [False, True]):
        snapshots = SimpleNamespace(in_progress_index=index, is_due=is_due, can_forget=can_forget)
        node = SimpleNamespace(replica=SimpleNamespace(snapshots=snapshots))
        assert run._has_snapshot_work(node) == any([index, is_due, can_forget])


def test_program_that_ends_closes_its_banks(folder, monkeypatch):
    monkeypatch.setattr(run, "_runs", set())
    with open_bank(folder) as bank:
        run._close_all()
        OsLock(folder).close()
        assert not run._runs
        with pytest.raises(Unavailable, match="is closed"):
            bank.get_balance("ann")


def test_node_that_is_stopped_before_its_thread_begins_touches_nothing(tmp_path, monkeypatch):
    node = make_node(tmp_path / "bank")
    monkeypatch.setattr(run.Run, "start", lambda _: None)
    node.start()
    waiting = node.connect()
    node.close()
    node._run._main()
    with waiting:
        assert (waiting.recv(1), node._run in run._runs, list(tmp_path.iterdir())) == (b"", False, [])


@pytest.mark.slow
def test_without_unix_sockets_clients_reach_only_the_host_of_their_own_folder(folder, tmp_path, monkeypatch):
    monkeypatch.setattr(run, "HAS_UNIX_SOCKETS", False)
    with open_bank(":memory:"), share(folder) as host, share(folder) as guest, share(tmp_path / "other") as other:
        guest.transfer("ann", "bob", 1)
        assert (balances(host), balances(other)) == ({"ann": 99, "bob": 1}, {})
        assert not (folder / "SOCKET").exists()
    with open_bank(folder), pytest.raises(DataDirLocked):
        share(folder, timeout_s=ONE_ATTEMPT_S)
