"""Data directories with a known content, created by the code that a node uses."""

import attrs

from bankd.core.ledger.core import Ledger
from bankd.core.raft.messages import Configuration, Entry, EntryType, HardState
from bankd.core.versions import HISTORY_SINCE
from bankd.pb import bank_pb2, ledger_pb2
from bankd.storage.files.disk import OsDisk
from bankd.storage.history.store import HistoryStore
from bankd.storage.log.records import Base
from bankd.storage.log.wal import Wal
from bankd.storage.replica.history import extend_history
from bankd.storage.replica.indexing import Indexer
from bankd.storage.replica.jobs import run_steps
from bankd.storage.snapshots.format import SnapshotHeader, file_name
from bankd.storage.snapshots.store import SnapshotStore
from bankd.wire.entries import decode_batch, encode_batch_head, encode_configuration, wrap_command
from bankd.wire.methods import Method
from bankd.wire.snapshots.rows import encode_block
from tests.storage import histories
from tests.storage.histories import open_data_dir, write_all

CLUSTER_ID = 0x7F3A9C2055D1E804

TIME_NS = 1_770_000_000_000_000_000  # of the first entry with commands; each has its index in seconds more


def tiny():
    """Segments of four sectors: a header, two batches, a seal."""
    return histories.tiny(segment_bytes=2048)


def opening(account, balance):
    request = bank_pb2.CreateAccountRequest(account=bank_pb2.AccountId(id=account), initial_balance=balance)
    return wrap_command(Method.CREATE_ACCOUNT, request.SerializeToString())


def transfers(*rows):
    """Of id, source, target, amount."""
    ids, sources, targets, amounts = zip(*rows, strict=True)
    request = ledger_pb2.SubmitTransfersRequest(client_tx_ids=ids, sources=sources, targets=targets, amounts=amounts)
    return wrap_command(Method.SUBMIT_TRANSFERS, request.SerializeToString())


def commands(index, term, *wrapped):
    head = encode_batch_head(TIME_NS + index * 10**9)
    return Entry(index, term, EntryType.COMMANDS, head + b"".join(wrapped))


def noop(index, term):
    return Entry(index, term, EntryType.NOOP, b"")


def raised(index, term):
    """The entry that raises the cluster version to 2."""
    return configuration(index, term, version=2)


def configuration(index, term=1, *, version=1):
    members = {"n1": "127.0.0.1:7401", "n2": "127.0.0.1:7411", "n3": "127.0.0.1:7421"}
    body = encode_configuration(Configuration(frozenset(members), version=version), members)
    return Entry(index, term, EntryType.CONFIG, body)


def vote(term, voted_for=None):
    return HardState(term, voted_for if voted_for else None)


def small_history():
    """A bank with two accounts, and a leader of term 3 that replaced what one of term 2 had written."""
    return [
        [(vote(1, "n1"), [configuration(1)])],
        [(None, [noop(2, 1), commands(3, 1, opening("alice", 10_000), opening("bob", 0))])],
        [(None, [commands(4, 1, transfers(("t1", "alice", "bob", 1_250), ("t2", "bob", "alice", 9_999)))])],
        [(vote(2, "n2"), [noop(5, 2), commands(6, 2, transfers(("t3", "alice", "bob", 1)))])],
        [(vote(3, "n3"), [noop(5, 3)])],
        [(None, [commands(6, 3, transfers(("t4", "bob", "alice", 250)))])],
    ]


def make(path, history, options=None):
    """Make a data directory whose log was written batch by batch. It is closed on return."""
    options = options or tiny()
    opened = open_data_dir(path, cluster_id=CLUSTER_ID, options=options)
    wal, _ = Wal.open(OsDisk(), opened.wal_dir, opened.identity, options, 2**62)
    write_all(wal, history)
    wal.close()
    opened.close()
    return path


def prune(path, covered):
    opened = open_data_dir(path, cluster_id=CLUSTER_ID)
    wal, _ = Wal.open(OsDisk(), opened.wal_dir, opened.identity, tiny())
    assert wal.prune(covered)
    wal.close()
    opened.close()


def final_entries(history):
    """The entries that no later one replaced, from index 1 on."""
    log = []
    for batch in history:
        for _, entries in batch:
            for entry in entries:
                log[entry.index - 1 :] = [entry]
    return log


def ledger_after(entries, index):
    ledger = Ledger()
    for entry in entries[:index]:
        if entry.type is EntryType.COMMANDS:
            batch = decode_batch(entry.body)
            ledger.apply(entry.index, batch.time_ns, batch.commands)
        else:
            ledger.skip(entry.index)
    return ledger


def save(path, header, blocks):
    """Add a snapshot to the data directory `path`, one chunk a block."""
    store = SnapshotStore.open(OsDisk(), path / "snap", header.cluster_id)
    writer = store.begin(header)
    for block in blocks:
        writer.add(encode_block(block))
    writer.seal()
    return path / "snap" / file_name(header.index, header.term)


def header_of(entries, ledger):
    last = entries[ledger.applied_index - 1]
    members = [entry.body for entry in entries[: ledger.applied_index] if entry.type is EntryType.CONFIG]
    before = entries[: ledger.applied_index]
    size = sum(len(entry.body) for entry in before if entry.type is EntryType.COMMANDS)
    return SnapshotHeader(CLUSTER_ID, last.index, last.term, ledger.last_time_ns, size, ledger.digest, members[-1])


def take_snapshot(path, history, index, file_rows=0):
    """Add the snapshot that a node with this history takes after the entry at `index`.

    `file_rows`: transfers in a history file; 0: there are none.
    """
    entries = final_entries(history)
    ledger = ledger_after(entries, index)
    header, state = header_of(entries, ledger), ledger.freeze()
    if not file_rows:
        return save(path, header, list(state.blocks()))
    store = HistoryStore(OsDisk(), path / "hist")
    spilled = run_steps(extend_history(store, Indexer(store), state, file_rows, version=HISTORY_SINCE))
    header = attrs.evolve(header, cluster_version=HISTORY_SINCE, files=spilled.files)
    return save(path, header, list(state.blocks(spilled)))


def long_history():
    """The small one, and two entries more."""
    return [
        *small_history(),
        [(None, [commands(7, 3, transfers(("t5", "alice", "bob", 7)))])],
        [(None, [commands(8, 3, opening("carol", 5))])],
    ]


def compacted(path, history=None, file_rows=0):
    """A directory with snapshots of index 4 and 6, whose log begins at 4 and ends at 8."""
    history = history or long_history()
    make(path, history)
    take_snapshot(path, history, 4, file_rows)
    take_snapshot(path, history, 6, file_rows)
    prune(path, 4)
    return path


def installed(path, *, with_base=True):
    """A directory into which the snapshot of index 6 was installed from a leader, and a new log begun after it:
    where that was not interrupted before."""
    history = long_history()
    make(path, history[:2])
    take_snapshot(path, history, 6)
    if with_base:
        make(path, [[(vote(3), [Base(6, 3), history[6][0][1][0]])]])
    return path
