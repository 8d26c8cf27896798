"""What a reader is told after restores, from memory and from history files."""

from random import Random

import attrs
import pytest

from bankd.core.ledger.core import Ledger
from bankd.core.ledger.queries import ChangePosition, ListChanges, Rollback
from bankd.core.ledger.spilled import PageWanted
from bankd.storage.replica.history_reads import HistoryFiles, read_history
from bankd.storage.replica.jobs import run_steps
from bankd.types import INDEX_STEP
from tests.core.ledger.bank import batch, create, restored, stamp
from tests.storage.replica.nodes import Node

START = ChangePosition(1, 0)


def grow(ledger, random, entries):
    """Apply entries that open an account, pay, or do both."""
    for _ in range(entries):
        index = ledger.applied_index + 1
        opening = create(f"account{index}")
        payments = batch(*[(f"t{index}-{row}", "a", "b", 1) for row in range(random.randint(1, 9))])
        ledger.apply(index, stamp(index), random.choice([[opening], [payments], [payments, opening]]))


def positions(ledger):
    """Those of all changes, and those after their entries."""
    found = [change.position for change in ledger.read(ListChanges(START, limit=1000)).changes]
    return found, {ChangePosition(position.index + 1, 0) for position in found}


def restore(backup, step):
    head, *rows = backup
    return restored([attrs.evolve(head, applied_index=step * INDEX_STEP), *rows])


def rollbacks(ledger, node, query):
    """Those of all pages."""
    while True:
        page = ledger.read(query)
        if isinstance(page, PageWanted):
            files = HistoryFiles(node.store.history, node.store.newest_files)
            page = ledger.spilled_page(page, run_steps(read_history(files, page)))
        yield from filter(None, [page.rollback])
        if not page.more:
            assert ledger.read(attrs.evolve(query, after=page.position)).rollback is None
            return
        query = attrs.evolve(query, after=page.position)


@pytest.mark.slow
@pytest.mark.parametrize("later_entries", [0, 5])
@pytest.mark.parametrize("seed", range(6))
def test_only_a_reader_after_the_last_surviving_change_is_told_and_only_once(tmp_path, seed, later_entries):
    random, first = Random(seed), Ledger()
    first.apply(1, stamp(1), [create("a", 1000), create("b")])
    early = [*first.freeze().blocks()]
    grow(first, random, seed)
    late, last = [*first.freeze().blocks()], positions(first)[0][-1]
    grow(first, random, 2)
    given_up, ledger = restore(early, 1), restore(late, 3)
    grow(given_up, random, 2)
    grow(ledger, random, later_entries)

    expected = {START: []}
    for history, told in [
        (given_up, [Rollback(last, stamp(last.index), may_have_missed=True)]),
        (first, [Rollback(last, stamp(last.index), may_have_missed=False)]),
        (ledger, []),
    ]:
        expected |= dict.fromkeys(set().union(*positions(history)), told)

    def check():
        for after, told in expected.items():
            query = ListChanges(after, random.choice([None, "b"]), limit=random.choice([5, 100]))
            assert [*rollbacks(ledger, node, query)] == told, after

    node = Node(tmp_path / "n1")
    check()
    node.take(ledger)
    check()
