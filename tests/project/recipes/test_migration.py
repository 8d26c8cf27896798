"""The `catch-up` of "Migrate a ledger" under seeded histories, while the old system goes on."""

import random
import runpy
import sqlite3
from collections import Counter
from contextlib import closing, suppress
from datetime import date, timedelta
from functools import partial

from bankd.errors import IdConflict
from bankd.testing import open_memory_bank
from tests import ROOT
from tests.project.recipes.history import History, for_seeds

EXAMPLE = ROOT / "examples" / "move_in"
catch_up = runpy.run_path(str(EXAMPLE / "move.py"))["catch_up"]
ACCOUNTS = {1: "outside:1", 2: "wallet:2", 3: "shop:3"}


class OldSystem:
    """Writes random rows, and keeps its own account of what they mean."""

    def __init__(self, database, clock, dice):
        self.balances, self._holds, self._entries = Counter(), {}, {}
        self._database, self._clock, self._dice = database, clock, dice
        database.executescript((EXAMPLE / "old.sql").read_text().partition("INSERT")[0])
        for key, account in ACCOUNTS.items():
            self._write("INSERT INTO accounts VALUES (?, ?, ?, NULL)", key, self._now(), account.partition(":")[0])

    def held(self):
        return sum(cents for cents, expires_at in self._holds.values() if expires_at > self._now())

    def add_entry(self):
        """Add a payment, or a refund, which may be for more than was paid."""
        key, cents = len(self._entries) + 1, self._dice.randint(1, 100)
        refund_of = self._dice.choice([None, self._dice.choice([None, *self._entries])])
        payer, payee = self._entries[refund_of][::-1] if refund_of else self._dice.sample([*ACCOUNTS], 2)
        self._write("INSERT INTO entries VALUES (?, ?, NULL, ?)", key, self._now(), refund_of)
        self._write("INSERT INTO legs VALUES (?, 1, ?, ?, ?)", key, payer, payee, cents)
        self._entries[key] = payer, payee
        self.balances.update({ACCOUNTS[payer]: -cents, ACCOUNTS[payee]: cents})

    def change_hold(self):
        """Place a hold, or change the amount of an open one, or end it."""
        key, cents = self._dice.randint(1, 3), self._dice.randint(1, 100)
        if key not in self._holds:
            expires_at = str(self._clock.now + timedelta(days=self._dice.choice([1, 3000, 3000])))
            self._write("INSERT INTO holds VALUES (?, ?, 2, 3, ?, ?, NULL)", key, self._now(), cents, expires_at)
            self._holds[key] = cents, expires_at
        elif self._holds[key][0] and self._dice.random() < 0.7:
            self._write("UPDATE holds SET cents = ? WHERE id = ?", cents, key)
            self._holds[key] = cents, self._holds[key][1]
        elif self._holds[key][0]:
            self._write("UPDATE holds SET ended_at = ? WHERE id = ?", self._now(), key)
            self._holds[key] = 0, ""

    def _now(self):
        return str(self._clock.now)

    def _write(self, statement, *values):
        self._database.execute(statement, values)


def run_job(snapshot, bank):
    with closing(sqlite3.connect(":memory:")) as old:
        old.deserialize(snapshot)
        with suppress(IdConflict):  # Another run has changed a hold first. This run fails, and the next one goes on.
            catch_up(old, bank, date.min)


@for_seeds
def test_bank_has_the_balances_and_holds_of_the_old_system_after_runs_that_overlap(seed):
    with open_memory_bank(seed=seed) as bank, closing(sqlite3.connect(":memory:", isolation_level=None)) as database:
        history = History(bank, seed)
        old = OldSystem(database, bank.clock, history.dice)
        for _ in range(2):
            snapshots = []
            for _ in range(2):
                old.add_entry()
                old.change_hold()
                old.change_hold()
                snapshots.append(database.serialize())
            assert all(history.run([partial(run_job, snapshot, bank) for snapshot in snapshots]))
        catch_up(database, bank, date.min)
        assert [bank.get_balance(account).balance for account in ACCOUNTS.values()] == [
            old.balances[account] for account in ACCOUNTS.values()
        ]
        assert bank.get_balance("wallet:2").held == old.held()


def test_run_leaves_a_hold_alone_that_a_later_run_has_copied():
    with open_memory_bank() as bank, closing(sqlite3.connect(":memory:", isolation_level=None)) as database:
        old = OldSystem(database, bank.clock, random.Random(0))
        earlier = database.serialize()
        old.change_hold()
        catch_up(database, bank, date.min)
        run_job(earlier, bank)
        assert bank.get_balance("wallet:2").held == old.held() > 0
