"""A single node waits for its archive, and remembers it, although its shipper reaches it only over the network."""

import re
import shlex
import shutil
from contextlib import contextmanager
from pathlib import Path

import pytest

from bankd import open_bank
from bankd.backup import Archive
from bankd.cli.main import main
from bankd.client import SyncBankClient
from bankd.errors import TRY_LATER, ArchiveUnusable, BankReplaced, CannotEmbed
from bankd.local import answers
from tests.bankctl.harness import bankctl
from tests.embedded.archive_changes import assert_pays, follow, move, start_server
from tests.embedded.helpers import free_address, waiting
from tests.shipper.harness import ends, pay, python
from tests.waiting import GIVE_UP_S, wait_until

pytestmark = [pytest.mark.slow, pytest.mark.tools, pytest.mark.processes]


class Server:
    def __init__(self, folder):
        self.folder, self.address = folder, free_address()
        self.shipper_log = folder.with_suffix(".shipper")

    @contextmanager
    def running(self, archive, *flags):
        words = ["-m", "bankd", "serve", self.folder, f"--set=listen.address={self.address}", *flags]
        with python(self.folder.with_suffix(".log"), *words, f"--set=cluster.backed_up={archive}"):
            wait_until("the node listens", lambda: answers(self.address))
            with SyncBankClient(self.address, timeout_s=GIVE_UP_S) as bank:
                yield bank

    def shipping(self, archive):
        return python(self.shipper_log, "-m", "bankctl", "--endpoints", self.address, "backup", "run", archive)

    def ask(self, *words):
        return bankctl("--endpoints", self.address, "--timeout", f"{GIVE_UP_S}s", *words)

    def pay_with_shipper(self, bank, archive, tx_id):
        with self.shipping(archive):
            wait_until("the shipper confirms", lambda: refusal(bank, tx_id) is None)
            assert pay(bank, tx_id) <= ends(archive)[-1]

    def pay_once(self, archive):
        with self.running(archive) as bank:
            self.pay_with_shipper(bank, archive, "served")


def refusal(bank, tx_id):
    try:
        pay(bank, tx_id)
    except TRY_LATER as error:
        return str(error)


def restored(folder, archive, name="restored"):
    waiting(folder, archive).close()
    Archive(archive).restore(folder.with_name(name))
    return Server(folder.with_name(name))


@pytest.mark.parametrize("flags", [(), ("--shared",)])
def test_single_node_waits_for_the_archive_that_it_names_and_its_first_shipper_begins_that(folder, archive, flags):
    server = Server(folder)
    with server.running(archive, *flags) as bank:
        server.pay_with_shipper(bank, archive, "first")
        assert "no process ships it" in refusal(bank, "second")
    with server.running(archive, *flags, "--no-backup-wait") as bank:
        pay(bank, "second")


@pytest.mark.parametrize("history", ["served", "restored", "restored from a file"])
def test_shipper_of_a_node_that_waits_takes_no_empty_volume_for_its_archive(folder, archive, tmp_path, history):
    if history == "served":
        (server := Server(folder)).pay_once(archive)
    elif history == "restored":
        server = restored(folder, archive)
    else:
        waiting(folder, archive).close()
        Archive(archive).extract(file := tmp_path / "bank.snap")
        server = Server(tmp_path / "restored")
        assert main(["restore", str(file), str(server.folder), f"--set=cluster.backed_up={archive}"]) == 0
    move(archive)
    Path(archive).mkdir()
    with server.running(archive) as bank:
        refused = server.ask("backup", "run", archive, "--once")
        assert (refused.exit != 0, "begins no new one" in refused.err, list(Path(archive).iterdir())) == (
            True,
            True,
            [],
        )
        assert server.ask("backup", "run", str(tmp_path / "spare"), "--once").exit == 0
        [command] = re.findall("`bankctl (.*?)`", refused.err)
        assert server.ask(*shlex.split(command)).exit == 0
        server.pay_with_shipper(bank, archive, "later")


def test_running_shipper_waits_until_the_volume_of_its_first_archive_is_back(folder, archive):
    server = Server(folder)
    with server.running(archive) as bank, server.shipping(archive):
        wait_until("the shipper confirms", lambda: refusal(bank, "first") is None)
        away = move(archive)
        with pytest.raises(TRY_LATER):
            bank.transfer("ann", "bob", 1, tx_id="second", timeout_s=3)
        wait_until("the shipper says why", lambda: "begins no new one" in server.shipper_log.read_text())
        Path(away).rename(archive)
        assert pay(bank, "second") <= ends(archive)[-1]


@pytest.mark.parametrize("has_paid", [False, True])
def test_node_that_was_only_served_does_not_leave_an_archive_that_has_replaced_it(folder, archive, tmp_path, has_paid):
    (old := restored(folder, archive)).pay_once(archive)
    Archive(archive).restore(tmp_path / "new")
    with waiting(tmp_path / "new", archive) as bank:
        if has_paid:
            pay(bank)
    with pytest.raises(ArchiveUnusable, match=r"cluster\.backed_up names") as raised:
        start_server(old.folder, other := str(tmp_path / "other"))
    assert follow(raised.value) != [0, 0]
    with pytest.raises(BankReplaced):
        waiting(old.folder, other)


def test_restored_node_gets_an_archive_of_its_own_and_changes_it_as_the_error_says(folder, archive, tmp_path):
    (staging := restored(folder, archive)).pay_once(str(tmp_path / "own"))
    assert_pays(folder, archive)
    with pytest.raises(ArchiveUnusable, match=f"was backed up to {tmp_path / 'own'}") as raised:
        start_server(staging.folder, other := str(tmp_path / "other"))
    assert follow(raised.value) == [0, 0]
    start_server(staging.folder, other)


def test_node_that_was_only_served_follows_a_move_but_takes_no_spare_for_one(folder, archive, tmp_path):
    server, spare = Server(folder), str(tmp_path / "spare")
    with server.running(archive) as bank:
        server.pay_with_shipper(bank, archive, "first")
        assert server.ask("backup", "run", spare, "--once").exit == 0
    start_server(folder, moved := move(archive))
    shutil.rmtree(moved)
    with pytest.raises(ArchiveUnusable, match=f"was backed up to {moved}"):
        start_server(folder, spare)


@pytest.mark.nightly
def test_node_that_names_its_archive_waits_only_while_it_is_the_only_voter(folder, archive, tmp_path):
    (tmp_path / "n2").mkdir()
    first, second = Server(folder), Server(tmp_path / "n2")
    joins = "--set=node.id=n2", f"--set=cluster.join={first.address}"
    with first.running(archive) as bank, second.running(archive, *joins):
        assert "no process ships it" in refusal(bank, "alone")
        assert (ran := first.ask("cluster", "add-node", "n2", "--address", second.address)).exit == 0, ran.err
        for leader in "n2", "n1":
            bank.cluster.transfer_leader(leader)
            pay(bank)
        assert (ran := first.ask("cluster", "remove-node", "n2", "--yes")).exit == 0, ran.err
        wait_until("the node waits again", lambda: refusal(bank, "alone") is not None)


@contextmanager
def with_second_node(first, archive, *flags):
    (second := Server(first.folder.with_name("n2"))).folder.mkdir()
    with second.running(archive, "--set=node.id=n2", f"--set=cluster.join={first.address}") as bank:
        assert (ran := first.ask("cluster", "add-node", "n2", "--address", second.address, *flags)).exit == 0, ran.err
        yield bank


@pytest.mark.nightly
def test_learner_does_not_end_the_waiting_of_the_only_voter(folder, archive):
    first = Server(folder)
    with first.running(archive) as bank, with_second_node(first, archive, "--learner") as at_learner:
        first.pay_with_shipper(bank, archive, "shipped")
        assert "no process ships it" in refusal(bank, "at the voter")
        assert "no process ships it" in refusal(at_learner, "at the learner")
    with first.running(archive) as bank:
        assert "no process ships it" in refusal(bank, "after a restart")


def test_only_voter_with_a_learner_does_not_leave_its_archive_by_a_setting(folder, archive, tmp_path):
    first = Server(folder)
    with first.running(archive) as bank, with_second_node(first, archive, "--learner"):
        first.pay_with_shipper(bank, archive, "shipped")
    with pytest.raises(ArchiveUnusable, match=f"was backed up to {archive}"):
        start_server(folder, str(tmp_path / "other"))


@pytest.mark.nightly
def test_folder_waits_again_after_its_second_node_is_removed(folder, archive):
    assert_pays(folder, archive)
    first = Server(folder)
    with first.running("false", "--no-backup-wait"), with_second_node(first, "false"):
        assert (ran := first.ask("cluster", "remove-node", "n2", "--yes")).exit == 0, ran.err
    with open_bank(folder, timeout_s=GIVE_UP_S) as bank:
        assert "no process ships it" in refusal(bank, "job")
    assert_pays(folder, archive)


def test_folder_of_a_cluster_does_not_open_with_a_backup_that_it_could_not_wait_for(folder, archive):
    first = Server(folder)
    with first.running("false"), with_second_node(first, "false"):
        pass
    with pytest.raises(CannotEmbed):
        waiting(folder, archive)


@pytest.mark.nightly
def test_node_that_grows_into_a_cluster_remembers_that_its_archive_has_existed(folder, archive):
    (first := restored(folder, archive)).pay_once(archive)
    move(archive)
    with first.running(archive), with_second_node(first, archive):
        assert "begins no new one" in first.ask("backup", "run", archive, "--once").err
        assert [path.suffix for path in first.folder.glob("SHIPPER-*")] == [".archive"]
