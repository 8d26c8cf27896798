"""Whole nodes raise a stored bank of an old cluster version to the floor, without an operator."""

import json
import tarfile
from pathlib import Path

import pytest

from bankd import legs, open_bank
from bankd.cli.main import main
from bankd.core.versions import CLUSTER_VERSION_FLOOR as FLOOR
from bankd.errors import Exit
from bankd.server.auth.roles import Role
from bankd.server.node.replica_driver.view import node_status
from bankd.server.process.memory import Memory
from bankd.storage.replica.start import make_replica
from bankd.testing.in_process.world import Settings
from bankd.wire.methods import Method
from tests.faults.in_process.harness.world import World, run
from tests.faults.in_process.steps import N1, N2, N3, wait_spilled
from tests.project.compatibility.write_data import DATA
from tests.server.node.admission.protected import TOKENS, connect, protect, reason
from tests.server.node.admission.protected import certificates as certificates
from tests.server.node.admission.protected import tokens as tokens
from tests.server.node.scenarios import in_world

pytestmark = pytest.mark.slow


def stored_files(version):
    with tarfile.open(DATA / f"version-{version}.tar.xz") as archive:
        return {Path("/", file.name): archive.extractfile(file).read() for file in archive if file.isfile()}


def put_on_disks(world, version):
    files = stored_files(version)
    for node_id, host in world.hosts.items():
        host.disk.restore({path: content for path, content in files.items() if path.parts[1] == node_id})


def versions(world):
    return {node.replica.raft.committed_version for node in world.running()}


@pytest.mark.parametrize("version", [1, 9])
@in_world()
async def test_first_calls_can_use_every_feature_although_a_member_is_down(world, version):
    put_on_disks(world, version)
    await world.start(N1, N2)
    async with world.client(N1, N2) as client:
        steps = [legs.open("new", floor=-9), legs.hold("new", "alice", 5, memo="tea")]
        await client.bank.submit(steps, tx_id="first", timeout_s=20)
        assert (await client.bank.extend_hold("first#2", 2)).ok
    await world.start(N3)
    await world.wait_until(lambda: versions(world) == {FLOOR})
    await world.wait_until(lambda: len({node.replica.ledger.digest for node in world.running()}) == 1)


def test_rows_leave_the_memory_of_nodes_that_have_too_little_of_it_for_a_write(monkeypatch):
    monkeypatch.setitem(make_replica.__kwdefaults__, "snapshot_rows", 32)  # half a history file, as on a real node

    async def scenario(world):
        put_on_disks(world, 1)
        for host in world.hosts.values():
            host.memory = Memory(used_bytes=780 << 20, left_bytes=220 << 20)
        await world.start()
        await wait_spilled(world, 128)
        assert {node.resources.short_of for node in world.running()} == {"memory"}

    run(World(Settings(history_file_rows=64)), scenario)


@in_world()
async def test_token_is_required_before_the_raise(world, certificates, tokens):
    put_on_disks(world, 1)
    protect(world, certificates, tokens)
    await world.start(N1)  # It has no quorum, so the version stays.
    status = node_status(world.node(N1))
    assert (status.cluster_version, status.security.auth) == (1, "required")
    assert await reason(await connect(world, certificates, N1), Method.GET_MEMBERS) == "UNAUTHENTICATED"
    assert await reason(await connect(world, certificates, N1, TOKENS[Role.ADMIN]), Method.GET_MEMBERS) == ""


@pytest.mark.parametrize("version", [1, 9])
def test_restored_backup_that_a_program_only_reads_is_raised_when_it_opens(tmp_path, version):
    path, content = max(item for item in stored_files(version).items() if item[0].parent == Path("/n2/snap"))
    (tmp_path / path.name).write_bytes(content)
    assert main(["restore", str(tmp_path / path.name), str(tmp_path / "bank")]) == Exit.OK
    stored = json.loads((DATA / f"version-{version}.json").read_text())["digests"][int(path.name.partition("-")[0]) - 1]
    for _ in range(2):
        with open_bank(tmp_path / "bank") as bank:
            assert bank.cluster.node_status().cluster_version == FLOOR
            assert bank.cluster.digest(0).digest.hex() == stored
    assert main(["verify", str(tmp_path / "bank")]) == Exit.OK
