"""Deploys from a server and from release 0.12.0, which do not take turns, and rollbacks to that release."""

import shutil

import pytest

from bankd import open_bank
from bankd.backup import Archive
from bankd.errors import ArchiveForeign, BankReplaced, NodeError
from tests.embedded.deploys import files_of, paid_ids
from tests.embedded.deploys import instances as instances
from tests.embedded.deploys import kind as kind
from tests.embedded.helpers import free_address
from tests.project.compatibility.program import release_0_12_0 as release_0_12_0
from tests.shipper.harness import pay, python
from tests.waiting import GIVE_UP_S

pytestmark = [pytest.mark.tools, pytest.mark.processes]

PAY = """
import os, sys
from bankd import open_bank

folder, archive, waits, ending, tx_id = sys.argv[1:]
with open_bank(folder, backup=archive or None, backup_wait=waits == "True", timeout_s=60) as bank:
    if tx_id == "first":
        bank.create_account("ann", initial_balance=10**9)
        bank.create_account("bob")
    bank.transfer("ann", "bob", 1, tx_id=tx_id)
    if archive:
        bank.backup.wait()
    if ending == "kill":
        os._exit(0)
"""


@pytest.fixture
def run_release(release_0_12_0, instances):
    def run(name, tx_id, *, archive=instances.archive, waits=True, ending="close", may_fail=False):
        ran = release_0_12_0.run("-c", PAY, instances.place / name, archive, waits, ending, tx_id)
        assert may_fail or ran.returncode == 0, ran.stderr
        return ran

    return run


def ids_in_folder(folder):
    with open_bank(folder, backup_wait=False, timeout_s=GIVE_UP_S) as bank:
        return paid_ids(bank)


def assert_start_is_refused(instances, name):
    before = files_of(instances.archive)
    with pytest.raises(ArchiveForeign if name == "missing" else BankReplaced, match="bankd restore"):
        instances.start(name)
    assert files_of(instances.archive) == before


@pytest.mark.nightly
def test_start_after_a_server_is_refused(instances):
    instances.start_first("outdated")
    instances.close("outdated")
    instances.run("served", "second")
    address = free_address()
    command = ["-m", "bankd", "serve", instances.place / "served", "--set", f"listen.address={address}"]
    command += ["--set", f"cluster.backed_up={instances.archive}"]
    shipper = ["-m", "bankctl", "backup", "run", instances.archive, "--endpoints", address]
    with (
        python(instances.place / "server.log", *command),
        python(instances.place / "shipper.log", *shipper) as shipping,
        open_bank(f"bank://{address}/main", timeout_s=GIVE_UP_S) as bank,
    ):
        pay(bank, "third")
        shipping.popen.terminate()
        shipping.popen.wait(GIVE_UP_S)
        for name in "missing", "outdated":
            assert_start_is_refused(instances, name)


@pytest.mark.nightly
@pytest.mark.parametrize(("waits", "ending"), [(True, "close"), (False, "kill")])
def test_start_after_the_release_needs_one_restore_because_it_records_no_closing(instances, run_release, waits, ending):
    run_release("released", "first", waits=waits)
    shutil.copytree(instances.place / "released", instances.place / "outdated")
    run_release("released", "second", waits=waits, ending=ending)
    for name in "missing", "outdated":
        assert_start_is_refused(instances, name)
    Archive(instances.archive).restore(instances.place / "by restore")
    instances.run("by restore", "third")
    instances.run("next", "fourth")
    instances.assert_archive_has("first", "second", "third", "fourth", timelines=2)


@pytest.mark.nightly
@pytest.mark.parametrize("ending", ["close", "kill"])
def test_folder_of_the_release_is_upgraded_in_place_and_then_takes_turns(instances, run_release, ending):
    run_release("old", "first", ending=ending)
    pay(instances.start("old"), "second")
    pay(instances.start("new"), "third")
    instances.assert_archive_has("first", "second", "third")


@pytest.mark.parametrize(
    ("is_first", "is_restored"),
    [(False, False), (False, True), (True, True)],
    ids=["rolled back", "rolled back and replaced", "never upgraded"],
)
@pytest.mark.nightly
def test_write_of_the_release_that_the_archive_lacks_is_never_overwritten(
    instances, run_release, is_first, is_restored
):
    if is_first:
        run_release("old", "first")
    else:
        instances.start_first()
        instances.close("old")
    run_release("old", "only here", archive="", waits=False)
    if is_restored:
        Archive(instances.archive).restore(instances.place / "new")
    instances.run("new", "second")
    for _ in range(2):
        with pytest.raises(NodeError):
            instances.start("old")
    assert ids_in_folder(instances.place / "old") == ["first", "only here"]


@pytest.mark.parametrize("way", ["fetched folder", "folder that has only read", "restore"])
@pytest.mark.nightly
def test_rollback_to_the_release_works_and_so_does_the_next_upgrade(instances, run_release, release_0_12_0, way):
    instances.start_first()
    instances.run("new", "second")
    instances.close("old")
    name = "new" if way == "fetched folder" else "back"
    if way == "restore":
        release_0_12_0.output("-m", "bankd", "restore", instances.archive, instances.place / name)
    elif way == "folder that has only read":
        instances.run(name)
    run_release(name, "third")
    release_0_12_0.output("-m", "bankd", "verify", instances.place / name)
    release_0_12_0.output("-m", "bankctl", "backup", "check", instances.archive, "--replay")
    instances.run(name)
    instances.run("newer", "fourth")
    instances.assert_archive_has("first", "second", "third", "fourth", timelines=1 + (way == "restore"))


@pytest.mark.nightly
@pytest.mark.parametrize("name", ["missing", "old"])
def test_release_refuses_a_missing_or_outdated_folder_and_leaves_the_bank_as_it_is(instances, run_release, name):
    instances.start_first()
    instances.close("old")
    instances.run("new", "second")
    error = run_release(name, "refused", may_fail=True).stderr.splitlines()[-1]
    assert ("ArchiveForeign" if name == "missing" else "BankReplaced") in error
    instances.run(name, "third")
    instances.assert_archive_has("first", "second", "third")
