"""`bankd begin` and its setting. faults/processes/test_kubernetes_page.py has them in a cluster."""

import errno
import os
import shutil
import socket
from pathlib import Path

import pytest

from bankd import open_bank
from bankd.base.config import load_config
from bankd.cli.main import main
from bankd.errors import Exit
from bankd.local import LocalCluster, Process, free_ports
from tests.waiting import GIVE_UP_S, wait_for_line, wait_until


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("bankd.cli.provision.begin.PATIENCE_S", 0.0)
    addresses = ",".join(f"127.0.0.1:{port}" for port in free_ports(2))
    assert main(["init", "--manual-begin", "--address", addresses]) == Exit.OK
    return capsys.readouterr().out


def test_init_sets_the_key_in_each_file_only_on_request_and_names_the_command(files):
    assert files.endswith("  bankd begin n1.toml\n")
    assert main(["init"]) == Exit.OK
    keys = [load_config(f"{name}.toml", environ={}).config.cluster.manual_begin for name in ("n1", "n2", "bankd")]
    assert keys == [True, True, False]
    assert "\n#manual_begin = false\n" in Path("bankd.toml").read_text(), "an older release can read the file"


@pytest.mark.parametrize(
    ("address", "note", "is_named"),
    [
        ("127.0.0.1", "other.toml.n1.started", False),
        ("127.0.0.1", "one.toml.n1.started", True),
        ("10.0.0.1", "x", True),
    ],
)
def test_init_names_the_command_if_the_node_will_wait_for_it(address, note, is_named, capsys):
    Path(note).touch()
    assert main(["init", "one.toml", "--address", address]) == Exit.OK
    assert capsys.readouterr().out.endswith("  bankd begin one.toml\n") == is_named


def test_check_says_why_an_empty_node_will_wait_and_writes_no_note(capsys):
    assert main(["check", "n1.toml", "--set", "cluster.manual_begin=false"]) == Exit.OK
    assert "bankd begin" not in capsys.readouterr().out
    assert not list(Path().glob("*.started"))
    Path("n1.toml.n1.started").touch()
    assert main(["check", "n1.toml", "--set", "cluster.manual_begin=false"]) == Exit.OK
    assert "without `bankd begin`, because it has had data before" in " ".join(capsys.readouterr().out.split())


def test_check_says_that_a_node_will_wait_if_it_cannot_write_its_note(capsys, monkeypatch):
    access = os.access
    monkeypatch.setattr(os, "access", lambda path, mode: Path(path) != Path() and access(path, mode))
    assert main(["check", "n1.toml", "--set", "cluster.manual_begin=false"]) == Exit.OK
    assert "because this user cannot write a note" in " ".join(capsys.readouterr().out.split())


def give_data(*_):
    data_dir = Path(load_config("n1.toml", environ={}).config.node.data_dir)
    data_dir.mkdir(parents=True)
    (data_dir / "META").touch(), (data_dir / "LOCK").touch()


def test_begin_writes_the_note_of_a_node_that_has_data_and_says_so(capsys):
    give_data()
    assert main(["begin", "n1.toml"]) == Exit.OK
    assert (note := Path("n1.toml.n1.started").resolve()).exists()
    assert capsys.readouterr().out.split() == f"n1 has data already. That is now noted in {note}.".split()
    assert main(["begin", "n1.toml"]) == Exit.OK
    assert capsys.readouterr().out == "n1 has data already. Nothing was changed.\n"


@pytest.mark.parametrize(
    ("has_data", "manual_begin", "code", "said"),
    [
        (True, "false", Exit.UNHEALTHY, "NOT_NOTED: n1 has data, but the file that notes this cannot be written"),
        (True, "true", Exit.OK, "waits anyway, because cluster.manual_begin is set"),
        (False, "false", Exit.OK, "warning: n1 has data, but the file that notes this cannot be written"),
    ],
)
def test_begin_says_that_it_cannot_write_the_note(has_data, manual_begin, code, said, capsys, monkeypatch):
    def refuse(*_):
        raise OSError(errno.EROFS, "Read-only file system")

    monkeypatch.setattr("bankd.server.node.start_note.write_new", refuse)
    monkeypatch.setattr("bankd.cli.provision.begin._request_bootstrap", give_data)
    if has_data:
        give_data()
    assert main(["begin", "n1.toml", "--set", f"cluster.manual_begin={manual_begin}"]) == code
    assert said in " ".join(capsys.readouterr().err.split())


@pytest.mark.nightly
@pytest.mark.processes
@pytest.mark.faults
def test_local_cluster_begins_a_new_bank_after_its_data_was_deleted_but_its_node_alone_does_not(tmp_path):
    with LocalCluster(tmp_path / "cluster", nodes=1) as cluster:
        [node] = cluster.nodes.values()
        cluster.start()
        node.kill()
        shutil.rmtree(cluster.directory / "n1")
        node.start()
        wait_until("the node says why it waits", lambda: "n1.toml.n1.started" in node.log_tail())
        assert node.terminate() == Exit.OK
        assert not (cluster.directory / "n1" / "META").exists()
        cluster.start()
        assert cluster.leader() == "n1"


def test_command_makes_no_directory_where_no_node_runs(capsys):
    assert main(["begin", "n1.toml"]) == Exit.UNAVAILABLE
    assert f"NOT_BEGUN: no node runs with the data directory {Path.cwd()}/data/n1" in capsys.readouterr().err
    assert not Path("data").exists()


def test_command_is_for_a_first_member(capsys):
    overrides = ["--set", "node.id=n3", "--set", "cluster.join=127.0.0.1:1"]
    assert main(["begin", "n1.toml", *overrides]) == Exit.USAGE
    assert "n3 is not in cluster.bootstrap" in capsys.readouterr().err


@pytest.mark.processes
@pytest.mark.tools
def test_empty_folder_waits_for_the_command_and_tells_systemd_that_it_has_started(tmp_path, monkeypatch):
    monkeypatch.setattr("bankd.cli.provision.begin.PATIENCE_S", GIVE_UP_S)
    address = f"127.0.0.1:{free_ports(1)[0]}"
    folder = tmp_path / "bank"
    folder.mkdir()
    words = [str(folder), "--set", f"listen.address={address}"]
    node = Process("n1", ["serve", *words], folder, tmp_path / "log", address, ("env", f"NOTIFY_SOCKET={tmp_path}/s"))
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind("s")
        systemd.settimeout(GIVE_UP_S)
        node.start()
        try:
            assert systemd.recv(100) == b"READY=1"
            assert not (folder / "META").exists()
            wait_for_line(node, "waits for `bankd begin bank`")
            assert main(["begin", "bank", *words[1:]]) == Exit.OK
            assert (folder / "META").exists()
        finally:
            node.kill()


@pytest.mark.slow
@pytest.mark.processes
def test_command_says_so_if_the_node_at_the_address_has_another_data_directory(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr("bankd.cli.provision.begin.PATIENCE_S", 0.3)
    monkeypatch.setattr("bankd.cli.provision.begin.STATUS_TIMEOUT_S", GIVE_UP_S)
    unused = tmp_path / "unused"
    unused.mkdir()
    (unused / "LOCK").touch()  # A node that once waited in this directory has left the file behind.
    with LocalCluster(tmp_path / "running", nodes=1) as cluster:
        cluster.start()
        [address] = cluster.endpoints
        assert main(["init", "other.toml", "--cluster", cluster.name, "--address", address]) == Exit.OK
        assert main(["begin", "other.toml", "--set", f"node.data_dir={unused}"]) == Exit.UNAVAILABLE
    expected = f"NOT_BEGUN: the node at {address} already belongs to a cluster, but {unused} has no data"
    assert expected in " ".join(capsys.readouterr().err.split())


@pytest.mark.slow
def test_command_begins_no_bank_beside_the_archive_of_a_lost_one(tmp_path, capsys):
    words = ["begin", "n1.toml", "--set", f"cluster.backed_up={tmp_path / 'archive'}"]
    assert main(words) == Exit.UNAVAILABLE
    assert ("no node runs" in capsys.readouterr().err, Path("archive").exists()) == (True, False)
    with open_bank("lost", backup="archive") as bank:
        bank.create_account("ann")
    assert main(words) == Exit.UNAVAILABLE
    assert "holds the backup of a bank" in capsys.readouterr().err
