"""What it costs to open a large folder."""

import time

import pytest

from bankd import open_bank
from bankd.core.replica import snapshots
from bankd.embedded.shared import SharedNode
from bankd.errors import Exit
from tests.bankctl.harness import bankctl


def snapshots_in(folder):
    return sorted(folder.glob("snap/*"))


@pytest.mark.parametrize("shared", [False, True])
def test_a_long_log_is_applied_at_one_start_at_most(folder, monkeypatch, shared):
    with open_bank(folder) as bank:
        bank.transfer_columns("ann", "bob", [1] * 500)
    assert snapshots_in(folder) == []
    monkeypatch.setattr(snapshots, "REPLAYED_ROWS_MIN", 500)
    open_bank(folder, shared=shared).close()
    [taken] = snapshots_in(folder)
    with open_bank(folder, shared=shared) as bank:
        bank.transfer("bob", "ann", 100)
    assert snapshots_in(folder) == [taken]


def test_bankctl_does_not_count_the_opening_against_its_timeout(folder, monkeypatch):
    open_node, monotonic = SharedNode.open, time.monotonic

    def open_for_an_hour(node):
        open_node(node)
        monkeypatch.setattr(time, "monotonic", lambda: monotonic() + 3600)

    monkeypatch.setattr(SharedNode, "open", open_for_an_hour)
    ran = bankctl("--data", str(folder), "--timeout", "1m", "balance", "ann")
    assert ran.exit is Exit.OK, ran.err
