"""History files in a simulated cluster: written with snapshots, read again for old transfers,
and the same everywhere.
"""

from collections import Counter
from collections.abc import Callable

import attrs
import pytest

from bankd.core.ledger import repeats
from bankd.core.ledger.commands import Leg, SubmitTransfers, Transaction
from bankd.core.ledger.queries import GetTransfer, ListTransfers
from bankd.core.ledger.spilled import HistoryFile, PageWanted, RowsWanted
from bankd.core.replica import held_writes
from bankd.errors import MustRefill
from bankd.simulator.world.checkers import Checkers, Violation
from bankd.simulator.world.cluster import Cluster
from bankd.simulator.world.disk import SimDisk
from bankd.simulator.world.plans.plan import (
    Crash,
    Fault,
    Limits,
    Move,
    Open,
    Operation,
    Plan,
    RaiseVersion,
    Request,
    Rot,
    Submit,
    Upgrade,
)
from bankd.storage.files.file_names import HISTORY_SUFFIX
from bankd.types import LegKind, TxId
from tests.simulator.world.clusters import MS, N1, N2, N3, NODES, A, B, S, plan

ALL = frozenset(NODES)
ROWS = 8
SECONDS = 10


def with_files(*faults: Fault) -> Plan:
    """Snapshots often, and an old id again every second: at first it is in memory, later in a file."""
    begins = plan(*faults, seconds=SECONDS, calls=60)
    opens = [Operation(1_800 * MS, 1, Open(account, 1_000)) for account in (A, B)]
    again = [Operation((3 + at_s) * S, 1, Move((TxId("t0"),), (A,), (B,), (1,))) for at_s in range(SECONDS - 3)]
    return attrs.evolve(
        begins,
        clients=2,
        product=attrs.evolve(begins.product, snapshot_every=20),
        limits=Limits(history_file_rows=ROWS),
        operations=(*begins.operations, *opens, *again),
    )


class Watched(Checkers):
    """Checkers that remember what nodes wanted from their files."""

    wanted = ()
    ended = ()

    def turned(self, now_ns, node, replica, events, effects):
        self.wanted += tuple((node, wanted) for wanted in effects.wanted)
        super().turned(now_ns, node, replica, events, effects)

    def process_ended(self, now_ns, node, why):
        self.ended += ((node, why),)
        super().process_ended(now_ns, node, why)


def run(plan: Plan, prepare: Callable[[Cluster], None] = lambda cluster: None) -> tuple[Cluster, Watched]:
    checkers = Watched(plan)
    cluster = Cluster(plan, checkers, None)
    cluster.context.watchers = (checkers,)
    prepare(cluster)
    cluster.run()
    return cluster, checkers


def ledgers(cluster):
    return [node.process.replica.ledger for node in cluster.nodes.values() if node.process is not None]


def nodes_that_read_rows(checkers: Watched) -> set[str]:
    return {node for node, wanted in checkers.wanted if isinstance(wanted, RowsWanted)}


@pytest.mark.slow
def test_only_the_leader_reads_repeats_from_its_files() -> None:  # K68
    cluster, checkers = run(with_files())
    assert nodes_that_read_rows(checkers) == {name for name, node in cluster.nodes.items() if node.leads}
    files = {ledger.spilled.files for ledger in ledgers(cluster)}
    assert len(files) == 1
    assert len(files.pop()) >= 5


def with_old_writes(*faults: Fault) -> Plan:
    """Six clients send old writes of each kind again, some together with new payments and with refunds."""
    legs = [Leg(LegKind.TRANSFER, A, B, 1)] * 2
    old = Transaction(TxId("old"), legs), Transaction(TxId("hold"), [Leg(LegKind.HOLD, A, B, 1)])

    def request(number: int) -> Request:
        new_id, old_id = TxId(f"new{number}"), TxId(f"t{number % 20}")
        refund = Transaction(new_id, [Leg(LegKind.TRANSFER, B, A, 1, {"reverses": old_id})])
        return [
            Move((old_id, new_id, TxId("t1")), (A,) * 3, (B,) * 3, (1, 1, 2)),
            Move((old_id,), (A,), (B,), (1,)),
            Submit(old),
            Submit((old[0], refund, old[1]), "shop"),
            Open(A, 1_000, TxId(A)),
        ][number % 5]

    begins = with_files(*faults)
    again = [Operation(6 * S + number // 6 * 200 * MS, 2 + number % 6, request(number)) for number in range(90)]
    operations = (*begins.operations, Operation(2 * S, 2, Submit(old)), *again)
    return attrs.evolve(begins, clients=8, operations=operations)


@pytest.mark.slow
def test_the_originals_of_refunds_are_found_in_files_on_every_node() -> None:
    assert nodes_that_read_rows(run(with_old_writes())[1]) == ALL


@pytest.mark.seeds
@pytest.mark.parametrize("node", NODES)
def test_old_writes_get_their_first_answers_while_a_node_crashes(node) -> None:  # K68
    run(with_old_writes(Crash(7 * S, S, node, power=True)))


class ForgetfulCounter[T](Counter[T]):
    """Says that no connection has a held write."""

    def __getitem__(self, key):
        return 0


@pytest.mark.seeds
@pytest.mark.parametrize(
    ("owner", "name", "mistake", "words"),
    [
        (held_writes, "without_repeats", lambda *_: SubmitTransfers((), (), (), ()), "logs"),
        (repeats, "with_transfers", lambda logged, *_: logged, "answers command"),
        (held_writes, "Counter", ForgetfulCounter, "pipelined"),
    ],
    ids=["new payments left out", "repeats not answered", "overtakes"],
)
def test_the_checkers_find_a_wrong_lookup(monkeypatch, owner, name, mistake, words) -> None:  # K68
    monkeypatch.setattr(owner, name, mistake)
    with pytest.raises(Violation, match=words):
        run(with_old_writes())


@pytest.mark.seeds
def test_old_transfers_leave_the_memory_and_stay_readable_across_an_upgrade() -> None:
    upgrades = [Upgrade((3 + place) * S, 100 * MS, node) for place, node in enumerate(NODES)]
    cluster, _ = run(with_files(*upgrades, RaiseVersion(6 * S, 4 * S)))
    for ledger in ledgers(cluster):
        assert ledger.freeze().first_row >= 5 * ROWS
        assert isinstance(ledger.read(GetTransfer("t0")), RowsWanted)
        assert isinstance(ledger.read(ListTransfers(A)), PageWanted)


@pytest.mark.seeds
@pytest.mark.parametrize("rows", [48, 24], ids=["at the end of a file", "in its middle too, as on a node"])
def test_each_file_brings_a_snapshot_whatever_the_settings_say(rows: int) -> None:  # B1
    begins = with_files()
    product, limits = (
        attrs.evolve(begins.product, snapshot_every=10**6),
        Limits(history_file_rows=48, snapshot_rows=rows),
    )
    cluster, _ = run(attrs.evolve(begins, product=product, limits=limits))
    assert [ledger.freeze().first_row for ledger in ledgers(cluster)] == [48] * 3


@pytest.mark.seeds
@pytest.mark.parametrize("power", [False, True])
def test_a_crash_in_any_operation_on_history_files_loses_nothing(power: bool) -> None:
    crashes = [Crash((3 + number) * S, 200 * MS, N2, power, 7 * number + 1) for number in range(6)]
    cluster, _ = run(with_files(*crashes))
    assert len({ledger.digest for ledger in ledgers(cluster)}) == 1


@pytest.mark.seeds
def test_a_node_whose_history_rots_names_the_file_and_gets_it_again_when_an_operator_has_deleted_it() -> None:
    """The checkers demand that it has applied everything in the end."""
    flipped = []

    def flip(disk: SimDisk) -> None:
        path = next(path for path in sorted(disk.copy()) if path.suffix == HISTORY_SUFFIX)
        disk._names[path].flip(8 * 200)
        flipped.append(path)

    def prepare(cluster: Cluster) -> None:
        disk = cluster.nodes[N3].disk
        disk.flip_durable_bit = lambda _stream: flip(disk)  # type: ignore[method-assign]

    cluster, checkers = run(with_files(Rot(7 * S, 100 * MS, N3)), prepare)
    assert flipped
    assert (N3, "damaged history") in checkers.ended
    assert all((node, MustRefill.reason) not in checkers.ended for node in NODES)
    assert len({ledger.spilled.files for ledger in ledgers(cluster)}) == 1


@pytest.mark.slow
def test_a_node_with_other_files_or_without_its_files_is_found() -> None:
    cluster, checkers = run(with_files())
    replica = cluster.nodes[N1].process.replica
    spilled = replica.ledger.spilled

    def show(files):
        checkers._snapshots._history.listed(checkers._cluster.nodes[N1], files)

    with pytest.raises(Violation, match="S3"):
        show((HistoryFile(b"x" * 16, 100, 0), *spilled.files[1:]))
    with pytest.raises(Violation, match="D1"):
        show((*spilled.files, HistoryFile(b"x" * 16, 100, 99)))
