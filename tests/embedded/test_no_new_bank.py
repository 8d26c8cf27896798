"""No new, empty bank takes the place of one that was expected: in a program, in bankctl, or in the web server."""

import os
import shutil

import anyio
import pytest
from starlette.testclient import TestClient

from bankctl.session.command_context import FIRST_WRITES
from bankd.cli.main import main
from bankd.embedded import environment, open_bank, open_bank_async
from bankd.errors import DataDirUnusable, Exit
from bankd.web import create_app, serve
from tests.bankctl.harness import COMMANDS, bankctl
from tests.embedded.helpers import free_address
from tests.web.everyone import WRITERS

shared_or_not = pytest.mark.parametrize("shared", [False, True])


@shared_or_not
@pytest.mark.parametrize(("name", "why"), [(".", "no file META"), ("volume/bank", "does not exist")])
def test_without_create_nothing_is_made(shared, name, why, tmp_path):
    with pytest.raises(DataDirUnusable, match=f"no bank in .*{why}"):
        open_bank(tmp_path / name, shared=shared, create=False)
    with pytest.raises(DataDirUnusable, match=f"no bank in .*{why}"):
        anyio.run(open_bank_async(tmp_path / name, shared=shared, create=False).open)
    assert os.listdir(tmp_path) == []


def test_memory_is_always_new():
    with pytest.raises(ValueError, match="always a new bank"):
        open_bank(":memory:", create=False)


@shared_or_not
def test_client_that_is_opened_again_makes_no_second_bank(shared, tmp_path):
    bank = open_bank(tmp_path / "bank", shared=shared)
    bank.close()
    shutil.rmtree(tmp_path / "bank")
    with pytest.raises(DataDirUnusable, match="no bank"), bank:
        pass
    assert os.listdir(tmp_path) == []


def test_bank_that_vanishes_right_before_its_lock_is_not_made_again(folder, monkeypatch):
    real = environment.FolderDisk.take_lock

    def take_lock(disk, directory):
        shutil.rmtree(directory)
        return real(disk, directory)

    monkeypatch.setattr(environment.FolderDisk, "take_lock", take_lock)
    with pytest.raises(DataDirUnusable, match="no bank"):
        open_bank(folder, create=False)
    assert os.listdir(folder) == ["LOCK"]


# bankctl


@pytest.mark.parametrize(
    "words",
    [
        "snapshot save nightly.snap --force",
        "audit",
        "account list",
        "cluster health",
        "export history.csv",
        "seal create seals.txt",
        "transfer ann bob 1.00",
        "currency add USD --exponent 2 --dry-run",
        "period close 2020-01 --yes",
    ],
)
def test_command_that_needs_a_bank_makes_none(words, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    os.mkdir("volume")
    (tmp_path / "nightly.snap").write_text("the last good backup")
    ran = bankctl("--data", "volume", *words.split())
    assert (ran.exit, os.listdir("volume")) == (Exit.USAGE, [])
    assert "there is no bank in volume" in ran.err
    assert (tmp_path / "nightly.snap").read_text() == "the last good backup"


def test_first_write_makes_a_bank_in_an_empty_folder(tmp_path):
    assert FIRST_WRITES.issubset(command.typed for command in COMMANDS)
    assert bankctl("--data", str(tmp_path), "--timeout", "60s", "account", "create", "ann").exit is Exit.OK
    with open_bank(tmp_path, create=False) as bank:
        assert bank.get_balance("ann").balance == 0


# The web server


def assert_write_finds_no_bank(app, folder):
    with TestClient(app, "http://localhost") as http:
        answer = http.post("/v1/accounts", json={"account": "cy"}, headers={"idempotency-key": "k"})
    assert (answer.status_code, folder.exists()) == (503, False)
    assert "there is no bank in" in answer.json()["detail"]


def test_servers_beside_an_application_make_no_bank_of_its_empty_folder(tmp_path, capsys):
    assert main(["web", str(tmp_path), "--allow-writes", "--listen", free_address()]) == Exit.USAGE
    assert main(["serve", str(tmp_path), "--shared"]) == Exit.UNHEALTHY
    assert (capsys.readouterr().err.count("there is no bank"), os.listdir(tmp_path)) == (2, [])
    assert_write_finds_no_bank(create_app(tmp_path / "bank", **WRITERS), tmp_path / "bank")


def test_application_does_not_replace_a_bank_that_is_lost_before_its_first_request(folder):
    app = create_app(folder, **WRITERS, create=True)
    shutil.rmtree(folder)
    assert_write_finds_no_bank(app, folder)


@pytest.mark.slow
def test_worker_that_starts_after_the_bank_is_lost_makes_none(folder, monkeypatch):
    of_workers = []
    monkeypatch.setattr(serve, "serve", lambda options, *_, **__: of_workers.append(options))
    assert main(["web", str(folder), "--allow-writes", "--listen", free_address()]) == 0
    shutil.rmtree(folder)
    assert_write_finds_no_bank(of_workers[0].build(), folder)


@pytest.mark.slow
@pytest.mark.parametrize("flags", [[], ["--no-backup-wait"]])
def test_server_says_at_its_start_that_its_folder_lacks_a_shipper(folder, flags, monkeypatch, capsys):
    open_bank(folder, backup=folder.with_name("archive")).close()
    monkeypatch.setattr(serve, "serve", lambda *_, **__: None)
    assert main(["web", str(folder), "--listen", free_address(), *flags]) == 0
    assert ("backup run" in capsys.readouterr().err) == (not flags)
