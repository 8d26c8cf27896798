"""The oldest transfers leave the memory for files, and callers get the same answers."""

from unittest.mock import patch

import pytest
import trio

from bankd.core.replica.events import HistoryRead
from bankd.errors import BankError, DiskFailed, IdConflict
from bankd.server.node.replica_driver import snapshots, stalls
from bankd.server.node.replica_driver.view import node_status
from bankd.server.node.tasks import history_repair
from bankd.server.node.tasks import run as tasks
from bankd.simulator.history.records import BalanceFound
from bankd.storage.files.file_names import REFERENCES_SUFFIX
from bankd.storage.replica import history_jobs, manager
from bankd.storage.replica.history_jobs import HistoryJobs
from bankd.storage.replica.history_reads import read_history
from bankd.storage.replica.jobs import long_pause
from bankd.types import NodeId
from tests.faults.in_process.harness.client import open_two
from tests.faults.in_process.steps import FILE_ROWS, pay, spilled_rows, wait_spilled

N1, N2, N3 = map(NodeId, ("n1", "n2", "n3"))

pytestmark = pytest.mark.world(snapshot_every=6, history_file_rows=FILE_ROWS)


def files_of(cluster, name=N1, suffix=".rows"):
    return sorted(
        path for path in cluster.hosts[name].disk.copy() if path.suffix == suffix and path.parent.name == "hist"
    )


async def require_whole_history(client, count):
    """Ask for every transfer in every way."""
    bank = client.bank
    lines = [line async for line in bank.iter_transfers("a")]
    assert [line.tx_id for line in lines] == [f"t{number}" for number in range(count)]
    assert [line.balance for line in lines] == [10_000 - number for number in range(1, count + 1)]
    for number in (0, FILE_ROWS, count - 1):
        again = await bank.try_transfer("a", "b", 1, tx_id=f"t{number}")
        assert again.repeated
        assert (await bank.get_transfer_status(f"t{number}")).amount == 1
    assert await client.balance("b") == BalanceFound(count)


async def start_without(cluster, faults, name, damaged, *, has_log=True):
    """Stop a node, delete a file, start it, and wait until it has everything again: from its log, or from a leader."""
    await faults.kill(name)
    cluster.hosts[name].disk.unlink(damaged)
    if not has_log:
        cluster.hosts[name].flip_bit_in_log()
    await cluster.start(name)
    await cluster.wait_until(lambda: cluster.node(name).refill is None and spilled_rows(cluster.node(name)) > 0)


@pytest.fixture
def check_often(monkeypatch):
    monkeypatch.setattr(tasks, "HISTORY_CHECK_S", 0.5)
    monkeypatch.setattr(history_repair, "REPAIR_S", 1.0)


@pytest.mark.slow
async def test_transfers_in_files_are_found_and_never_made_twice(cluster, client):
    await open_two(client)
    await pay(client, 30)
    await wait_spilled(cluster, 2 * FILE_ROWS)
    await cluster.wait_until(lambda: len({len(files_of(cluster, name)) for name in cluster.node_ids}) == 1)
    names = [[path.name for path in files_of(cluster, name)] for name in cluster.node_ids]
    assert names[0] == names[1] == names[2]
    await require_whole_history(client, 30)


@pytest.mark.faults
async def test_requests_to_open_an_account_leave_the_memory_and_keep_their_answers(cluster, faults, client):  # K8
    bank = client.bank
    await open_two(client)
    await client.open("c", 5)
    opened_at = (await bank.get_account("c")).created_index
    request_id = cluster.history.records[-1].operation.request_id
    await pay(client, 20)
    await wait_spilled(cluster, FILE_ROWS)
    await faults.kill(*cluster.node_ids)
    await cluster.start()
    assert [node.replica.ledger.freeze().first_request for node in cluster.running()] == [3, 3, 3]
    assert (await bank.create_account("c", initial_balance=5, tx_id=request_id)).index == opened_at
    with pytest.raises(IdConflict):
        await bank.create_account("c", initial_balance=6, tx_id=request_id)


@pytest.mark.faults
async def test_a_damaged_id_index_is_made_again_while_an_entry_waits_for_it(cluster, client):  # K3
    await open_two(client)
    await pay(client, 40)
    await wait_spilled(cluster, 4 * FILE_ROWS)
    nodes = cluster.running()
    for name in cluster.node_ids:
        cluster.hosts[name].disk._names[files_of(cluster, name, ".ids")[0]].flip(100)
        cluster.hosts[name].disk.unlink(files_of(cluster, name, ".ids")[1])
    await cluster.wait_leader()
    assert (await client.bank.try_transfer("a", "b", 1, tx_id="t0", timeout_s=10.0)).repeated
    assert [*cluster.running()] == [*nodes], "none started again"


@pytest.mark.faults
@pytest.mark.world(snapshot_every=1000, history_file_rows=FILE_ROWS)
async def test_writes_are_refused_while_the_next_history_file_does_not_fit(cluster, client, monkeypatch):  # K13
    monkeypatch.setattr(manager, "ROW_BYTES", 2**50)
    await open_two(client)
    await pay(client, FILE_ROWS - 1)
    await trio.sleep(3)
    await pay(client, 1, first=FILE_ROWS)
    await trio.sleep(3)
    with pytest.raises(BankError, match="less disk space"):
        await client.bank.transfer("a", "b", 1, timeout_s=2.0)
    monkeypatch.undo()
    await trio.sleep(3)
    await pay(client, 1, first=FILE_ROWS + 1)


@pytest.mark.faults
async def test_a_start_logs_that_it_has_made_a_missing_id_index_again(cluster, faults, client, caplog):
    await open_two(client)
    await pay(client, 30)
    await wait_spilled(cluster, 2 * FILE_ROWS)
    await faults.kill(*cluster.node_ids)
    for segment in files_of(cluster, N1, ".ids"):
        cluster.hosts[N1].disk.unlink(segment)
    await cluster.start()
    [logged] = [message for message in caplog.messages if message.startswith("id_index")]
    assert logged.startswith("id_index_damaged history_files=")


def reference_segments(cluster, name):
    return [path for path in files_of(cluster, name, ".ids") if path.name.endswith(REFERENCES_SUFFIX)]


@pytest.mark.faults
async def test_references_are_found_while_their_index_is_lost_and_the_nodes_make_it_again(  # K47
    cluster, faults, client, caplog
):
    async def require_found():
        for newest_first in (False, True):
            found = [one.tx_id async for one in client.bank.iter_transfers(reference="r1", newest_first=newest_first)]
            assert found == [f"t{number}" for number in range(1, 30, 4)][:: -1 if newest_first else 1]

    def delete_segments():
        for name in cluster.node_ids:
            for segment in reference_segments(cluster, name):
                cluster.hosts[name].disk.unlink(segment)

    def logged(event):
        return sum(message.startswith(event) for message in caplog.messages)

    caplog.set_level("INFO")
    await open_two(client)
    for number in range(30):
        await client.move("a", "b", 1, tx_id=f"t{number}", reference=f"r{number % 4}")
    await cluster.wait_until(lambda: all(len(reference_segments(cluster, name)) == 3 for name in cluster.node_ids))
    await wait_spilled(cluster, 3 * FILE_ROWS)
    await require_found()
    delete_segments()
    await require_found()
    await cluster.wait_until(lambda: any(len(reference_segments(cluster, name)) == 3 for name in cluster.node_ids))
    assert logged("reference_index_damaged")
    await faults.kill(*cluster.node_ids)
    delete_segments()  # as in the data of a program without this index
    caplog.clear()
    await cluster.start()
    await require_found()
    await cluster.wait_until(lambda: logged("references_indexed what='3 history files'") == 3)
    assert not logged("reference_index_damaged")


@pytest.mark.faults
async def test_restarted_nodes_know_what_is_in_files(cluster, faults, client):
    await open_two(client)
    await pay(client, 30)
    await wait_spilled(cluster, 2 * FILE_ROWS)
    await faults.kill(*cluster.node_ids)
    await cluster.start()
    await cluster.wait_leader()
    await require_whole_history(client, 30)


@pytest.mark.faults
async def test_a_node_starts_without_a_history_file_and_gets_it_from_another_one(check_often, cluster, faults, client):
    await open_two(client)
    await pay(client, 40)
    await wait_spilled(cluster, 4 * FILE_ROWS)
    away = cluster.followers()[0]
    lost = files_of(cluster, away)[1]
    await start_without(cluster, faults, away, lost)
    assert not [path for path in cluster.hosts[away].disk.copy() if path.suffix == ".damaged"], "it kept its log"
    await cluster.wait_until(lambda: lost in files_of(cluster, away))
    await require_whole_history(client, 40)


@pytest.mark.faults
async def test_a_damaged_history_file_is_found_and_fetched_again_while_the_node_keeps_its_log_and_its_vote(
    check_often, cluster, client
):
    await open_two(client)
    await pay(client, 40)
    await wait_spilled(cluster, 4 * FILE_ROWS)
    name = cluster.followers()[0]
    node, disk, damaged = cluster.node(name), cluster.hosts[name].disk, files_of(cluster, name)[0]
    sound = disk.copy()[damaged]
    disk._names[damaged].flip(800)
    disk.fail_next("create", DiskFailed("create failed: Too many open files"))  # so the first attempt fails
    await cluster.wait_until(lambda: node_status(node).shortages)
    assert [one.text for one in node_status(node).shortages] == [f"cannot read hist/{damaged.name}"]
    await cluster.wait_until(lambda: not node_status(node).shortages)
    assert disk.copy()[damaged] == sound
    assert cluster.node(name) is node, "it did not start again"
    assert node.refill is None
    await require_whole_history(client, 40)


@pytest.mark.faults
async def test_a_history_file_that_the_leader_cannot_send_comes_from_another_node(cluster, faults, client):
    await open_two(client)
    await pay(client, 40)
    await wait_spilled(cluster, 4 * FILE_ROWS)
    leader, away = await cluster.wait_leader(), cluster.followers()[0]
    damaged = files_of(cluster, leader)[1]
    cluster.hosts[leader].disk._names[damaged].flip(800)
    lost = files_of(cluster, away)[1]
    for segment in files_of(cluster, away, ".ids"):
        cluster.hosts[away].disk.unlink(segment)
    await start_without(cluster, faults, away, lost, has_log=False)
    assert lost in files_of(cluster, away)
    assert cluster.node(leader).refill is None
    await require_whole_history(client, 40)


@pytest.mark.faults
async def test_a_leader_that_cannot_read_what_an_entry_needs_lets_another_node_lead(
    check_often, cluster, faults, client
):
    await open_two(client)
    await pay(client, 40)
    await wait_spilled(cluster, 4 * FILE_ROWS)
    leader, away = await cluster.wait_leader(), cluster.followers()[0]
    damaged = files_of(cluster, leader)[0]
    await faults.kill(away)
    cluster.hosts[leader].disk._names[damaged].flip(800)
    await client.bank.try_transfer("a", "b", 1, tx_id="t0")
    assert await cluster.wait_leader() != leader
    again = await client.bank.try_transfer("a", "b", 1, tx_id="t0")
    assert again.repeated
    await pay(client, 1, first=40)
    stuck = cluster.node(leader).replica
    await cluster.wait_until(lambda: not stuck.is_stuck and stuck.ledger.applied_index == stuck.raft.commit_index)


@pytest.mark.faults
@pytest.mark.parametrize("is_logged", [False, True], ids=["before the log", "for its entry"])
async def test_a_leader_whose_read_for_a_write_hangs_lets_another_node_lead(cluster, client, monkeypatch, is_logged):
    await open_two(client)
    await pay(client, 40)
    await wait_spilled(cluster, 4 * FILE_ROWS)
    leader = await cluster.wait_leader()
    node, hung = cluster.node(leader), []
    jobs = node._inline_reads._jobs
    read_later = HistoryJobs.read_later

    def hang(self, wanted):
        if self is not jobs:
            read_later(self, wanted)
        elif is_logged and wanted is node.replica.awaited_lookup:
            node.loop.post(HistoryRead(wanted, None))  # After a failed lookup, the write is logged as it is.
        else:
            hung.append(wanted)

    monkeypatch.setattr(HistoryJobs, "read_later", hang)
    again = await client.bank.try_transfer("a", "b", 1, tx_id="t0", timeout_s=20)
    assert (again.ok, cluster.node(leader).replica.leads) == (True, False)
    assert "has not finished a read" in node_status(node).shortages[0].text
    await pay(client, 1, first=40)
    async with cluster.client(leader) as reader:
        assert await reader.balance("b") == BalanceFound(41)
    monkeypatch.undo()
    for wanted in hung:
        jobs.read_later(wanted)
    await cluster.wait_until(lambda: node.replica.awaited_lookup is None)
    await cluster.wait_until(lambda: node.replica.ledger.applied_index == node.replica.raft.commit_index)
    assert not node_status(node).shortages


@pytest.mark.faults
async def test_a_long_read_that_makes_progress_changes_no_leader(cluster, client, monkeypatch, caplog):
    def read_slowly(files, wanted):
        for _ in range(round(3 * stalls.STALL_S / snapshots.LONG_PAUSE_S)):
            yield long_pause
        return (yield from read_history(files, wanted))

    await open_two(client)
    await pay(client, 40)
    await wait_spilled(cluster, 4 * FILE_ROWS)
    leader = await cluster.wait_leader()
    term = cluster.node(leader).replica.raft.term
    monkeypatch.setattr(history_jobs, "read_history", read_slowly)
    began_s = trio.current_time()
    again = await client.bank.try_transfer("a", "b", 1, tx_id="t0", timeout_s=30)
    assert (again.ok, trio.current_time() - began_s > 2 * stalls.STALL_S) == (True, True)
    assert (cluster.node(leader).replica.raft.term, "log_stalled" in caplog.text) == (term, False)
    monkeypatch.undo()


@pytest.mark.faults
async def test_a_follower_that_cannot_read_what_an_entry_needs_sends_its_readers_away(cluster, client):
    await open_two(client)
    await pay(client, 40)
    await wait_spilled(cluster, 4 * FILE_ROWS)
    follower = cluster.followers()[0]
    node, file = cluster.node(follower), cluster.hosts[follower].disk._names[files_of(cluster, follower)[0]]
    with patch.object(HistoryJobs, "check_later"), patch.object(history_repair, "REPAIR_S", 60):
        file.flip(800)
        # Most repeats stay out of the log. This one does not, because the default currency may still become EUR.
        await client.bank.try_transfer("a", "b", 1, tx_id="t0", currency="EUR")
        await pay(client, 1, first=40)
        await cluster.wait_until(lambda: node.replica.is_stuck)
        assert node.stalls.last_reachable_index == node.replica.ledger.applied_index
        async with cluster.client(follower) as reader:
            assert await reader.balance("b", timeout_s=0.9) == BalanceFound(41)
        file.flip(800)
