"""The transfers in SQLite that the embedded bank is compared with keep the same promises."""

from contextlib import closing

import pytest

from bankd import open_bank
from bench.compare import embedded_calls
from bench.compare.embedded import open_sqlite, transfer_in_sqlite
from bench.harness.workloads import OPENING, account


def test_transfer_in_sqlite_is_synced_checks_the_funds_and_takes_effect_once(tmp_path):
    ann, bob = account(0), account(1)
    with closing(open_sqlite(tmp_path / "db")) as database:
        modes = [database.execute(f"PRAGMA {name}").fetchone()[0] for name in ("journal_mode", "synchronous")]
        asked = [(bob, 5, "once"), (bob, 5, "once"), (bob, OPENING, "too much"), ("nobody", 1, "unknown")]
        assert [transfer_in_sqlite(database, ann, *one) for one in asked] == [True, True, False, False]
        assert not database.in_transaction
        balances = dict(database.execute("SELECT id, balance FROM accounts"))
    assert modes == ["wal", 2]  # 2 is FULL.
    assert (balances[ann], balances[bob]) == (OPENING - 5, OPENING + 5)


@pytest.mark.slow
def test_single_calls_leave_the_same_balances_and_pages_in_both_systems(tmp_path):
    with open_bank(":memory:") as client, closing(embedded_calls.Sqlite(tmp_path / "db", syncs=False)) as database:
        for system in (embedded_calls.Bank(client), database):
            system.transfer(7)
            system.checkout(107)
            assert (system.balance(7), system.page(7)) == (-20, [5] * 4)
