"""Judge a world at its end: what its clients were told, what its nodes hold, and what is on its disks.

The cluster is given time to make progress and to agree; then the power goes off everywhere, and what a majority of
the disks kept must account for every answer that a client was given. Invariants are named as in
docs/reference/guarantees.md. The witness judges every answer once more, without the ledger.
"""

from itertools import chain

import attrs
import trio

from bankd.core.ledger.core import Ledger
from bankd.core.ledger.state.blocks import AccountRows, RequestAnswer, RequestRows, TransferRows
from bankd.core.raft.messages import EntryType
from bankd.simulator.history.records import Move, Moved, Open, Opened, Refused
from bankd.simulator.history.witness import examine
from bankd.storage.log.recovery import Recovered
from bankd.storage.replica.history_reads import HistoryFiles, apply_entry
from bankd.storage.replica.restore import Restored
from bankd.storage.replica.start import open_disk
from bankd.testing.in_process.world import ELECTION_TIMEOUT_S, PATIENCE_S
from bankd.types import ROW_ID_CONFLICT, LogIndex
from bankd.wire.entries import decode_batch
from tests.faults.in_process.steps import NEW

DRIFT_PPM_MAX = 200_000  # worlds have clocks that run fast or slow by as much as a tenth, and more
FINDINGS_SHOWN = 10


async def judge(world, faults):
    """Raises AssertionError, which names the invariant. Nothing runs any more on return; what the witness said is."""
    await faults.end_all()
    await _see_progress(world)
    await _see_agreement(world)
    agreed = world.running()[0].replica.ledger
    commit_index = max(node.replica.raft.commit_index for node in world.running())
    await faults.lose_power(*world.node_ids)
    ledger, history = _ledger_on([_what_is_on(host) for host in world.hosts.values()], commit_index)
    assert ledger.digest == agreed.digest, "S3: the nodes' state is not that of their disks"
    assert ledger.imbalance() == 0, f"M1: the balances sum up to {ledger.imbalance()}"
    _judge_answers(world, ledger, history)
    report = examine(world.history.records, drift_ppm_max=DRIFT_PPM_MAX)
    findings = report.findings[:FINDINGS_SHOWN]
    assert not findings, "\n".join(f"{finding.promise}: {finding.text}" for finding in findings)
    return report


async def _see_progress(world):
    """V1: within ten election timeouts a client's write is acknowledged."""
    async with world.client() as client:
        with trio.move_on_after(PATIENCE_S):
            attempt = 0
            while not isinstance(await client.open(f"progress-{attempt}", timeout_s=ELECTION_TIMEOUT_S), Opened):
                attempt += 1
            return
    raise AssertionError("V1: no write was acknowledged within ten election timeouts of the last fault")


async def _see_agreement(world):
    """Every node that is not lost gets as far as every other, and is then in the same state."""
    nodes = len(world.node_ids) - len(world.lost)

    def applied():
        return [node.replica.ledger.applied_index for node in world.running()]

    with trio.move_on_after(PATIENCE_S):
        while len(applied()) != nodes or len(set(applied())) != 1:
            await world.pause()
    assert len(applied()) == nodes, f"V1: {len(applied())} of {nodes} nodes run"
    assert len(set(applied())) == 1, f"S1: some node never gets what the others hold: applied are {applied()}"
    digests = {node.identity.node_id: node.replica.ledger.digest.hex() for node in world.running()}
    assert len(set(digests.values())) == 1, f"S3: digests differ at index {applied()[0]}: {digests}"


@attrs.frozen
class Kept:
    """What a disk holds: a state, or none, and the log."""

    restored: Restored | None
    log: Recovered
    history: HistoryFiles

    @property
    def covered_index(self):
        return LogIndex(0) if self.restored is None else self.restored.snapshot.index

    def holds(self, index):
        return self.log.base_index < index <= self.log.last_index


def _what_is_on(host):
    opened = open_disk(host.config, host.disk, lambda: 1, version_max=NEW)
    opened.close()
    files = () if opened.restored is None else opened.restored.state.header.files
    return Kept(opened.restored, opened.recovered, HistoryFiles(opened.store.history, files))


def _ledger_on(disks, commit_index):
    """S1: each committed entry is on a majority of the disks, and the same on each, or covered there by a snapshot.

    What the logs no longer hold is taken from the snapshot that reaches furthest.
    """
    furthest = max(disks, key=lambda disk: disk.covered_index)
    ledger = Ledger() if furthest.restored is None else furthest.restored.state.ledger
    for index in map(LogIndex, range(1, commit_index + 1)):
        copies = [disk.log.entry_at(index) for disk in disks if disk.holds(index)]
        covered = sum(not disk.holds(index) and disk.covered_index >= index for disk in disks)
        held = covered + max(map(copies.count, copies), default=0)
        assert held > len(disks) // 2, f"S1: entry {index} of {commit_index} is on {held} of {len(disks)} disks"
        if index > furthest.covered_index:
            entry = max(copies, key=copies.count)
            if entry.type is EntryType.COMMANDS:
                batch = decode_batch(entry.body, NEW)
                apply_entry(ledger, furthest.history, index, batch.time_ns, batch.commands)
            else:
                ledger.skip(index)
    return ledger, furthest.history


def _judge_answers(world, ledger, history):
    records, recorded, state = world.history.records, {}, ledger.freeze()
    readers = map(history.source.reader, history.listed)
    spilled = (block.rows() for reader in readers for block in reader.blocks_from(reader.first_row, reader.end_row))
    for block in chain(state.blocks(state.spilled), spilled):
        match block:
            case AccountRows(balances=balances):
                assert min(balances) >= 0, "M2: a balance below 0"
            case TransferRows(ids=ids, statuses=answers) | RequestRows(ids=ids, answers=answers):
                recorded |= zip(ids, answers, strict=True)
    intents = {tx_id for record in records for tx_id in _ids_of(record)}
    unknown = sorted(recorded.keys() - intents)
    assert not unknown, f"M3: the log holds ids that no intent had: {unknown}"
    in_earnest = {tx_id for record in records if not isinstance(record.result, Refused) for tx_id in _ids_of(record)}
    found = sorted(recorded.keys() - in_earnest)
    assert not found, f"K11: whenever these were sent, they were said to have had no effect: {found}"
    for record in records:
        for tx_id, answer in _answers_of(record):
            assert tx_id in recorded, f"S1: {tx_id} was acknowledged and is lost: {record}"
            held = recorded[tx_id]
            assert held == answer, f"M3: {tx_id} has {held} in the log, and was answered {record}"


def _ids_of(record):
    match record.operation:
        case Move(tx_ids=tx_ids):
            yield from tx_ids
        case Open(request_id=request_id) if request_id is not None:
            yield request_id


def _answers_of(record):
    """What the log must say of each id that was answered for."""
    match record.operation, record.result:
        case Move(tx_ids=tx_ids), Moved(statuses=statuses):
            for tx_id, status in zip(tx_ids, statuses, strict=True):
                if status != ROW_ID_CONFLICT:
                    yield tx_id, status
        case Open(request_id=request_id), Opened(success=success) if request_id is not None:
            yield request_id, RequestAnswer.OPENED if success else RequestAnswer.EXISTED
