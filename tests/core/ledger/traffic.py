"""Send the same traffic to ledgers with and without history files, and compare them."""

from random import Random

import attrs
import pytest

from bankd.core.ledger import core
from bankd.core.ledger.queries import ChangePosition
from bankd.core.ledger.reads import history
from bankd.core.ledger.restore import LedgerBuilder
from bankd.core.ledger.state import account_index, transfers
from bankd.types import TransferStatus
from tests.core.ledger.bank import Bank, batch, create
from tests.core.ledger.history_files import SpilledLedger
from tests.core.ledger.reads.change_pages import changes
from tests.core.ledger.reads.history_pages import pages

ACCOUNTS = ("a", "b", "c", "d", "late")
OK = TransferStatus.COMMITTED_OK


@pytest.fixture(autouse=True)
def small(monkeypatch):
    """Limits that a few transfers reach."""
    monkeypatch.setattr(core, "FORGET_ROWS", 3)
    monkeypatch.setattr(transfers, "REVERSALS_MAX", 3)
    monkeypatch.setattr(history, "ROWS_READ_MAX", 5)
    monkeypatch.setattr(history, "VALUES_READ_MAX", 5)
    monkeypatch.setattr(account_index, "STEP_ROWS", 8)
    monkeypatch.setattr(account_index, "BALANCE_EVERY", 4)


@attrs.define(eq=False)
class Traffic:
    """Rows of every kind: new ones, repeats, conflicts and reversals, of old transfers and of new ones."""

    random: Random
    sent: list = attrs.field(factory=list)

    def row(self):
        kind = self.random.random()
        if self.sent and kind < 0.2:
            return self.random.choice(self.sent)
        if self.sent and kind < 0.3:
            tx_id, source, target, amount, *texts = self.random.choice(self.sent)
            return (tx_id, source, target, amount + self.random.randrange(2), *texts)
        source, target = self.random.sample((*ACCOUNTS, "nobody"), 2)
        reverses = ""
        if self.sent and kind < 0.55:
            reverses, target, source, *_ = self.random.choice(self.sent)
        memo, reference = self.random.choice(["", "rent", "Food"]), self.random.choice(["", "", "inv-7"])
        row = (f"t{len(self.sent)}", source, target, self.random.randint(0, 60), memo, reference, reverses)
        self.sent.append(row)
        return row

    def commands(self):
        """An account may be opened between two batches."""
        batches = [batch(*[self.row() for _ in range(self.random.randint(1, 6))]) for _ in range(2)]
        return [batches[0], create("late", 9), batches[1]] if self.random.random() < 0.1 else batches

    def query(self, ledger):
        moments = [0, 0, *range(0, 1_000 * ledger.applied_index + 2_000, 1_000)]
        return {
            "account": self.random.choice((None, *ACCOUNTS[:4])),
            "since_ns": self.random.choice(moments),
            "until_ns": self.random.choice(moments),
            "until_index": self.random.choice(moments) // 1_000,
            "statuses": self.random.choice([(), (), (OK,), (2, 3)]),
            "text": self.random.choice(["", "", "rent", "INV"]),
            "newest_first": self.random.random() < 0.5,
            "limit": self.random.randint(1, 5),
        }


@attrs.define(eq=False)
class RepeatedTraffic(Traffic):
    """Besides, whole batches are sent again, some transfers are returned in many parts,
    and accounts are opened again.
    """

    batches: list = attrs.field(factory=list)

    def commands(self):
        commands = Traffic.commands(self)
        self.batches.append(commands[-1])
        if self.random.random() < 0.2:
            commands.insert(0, self.random.choice(self.batches))
        account, request = self.random.choice(ACCOUNTS), self.random.randrange(len(self.batches))
        for request_id in (f"r{len(self.batches)}", f"r{request}"):  # a new request; a repeat, or a conflict
            commands.append(create(account, 9, request_id))
        large = [row for row in self.sent if row[3] > 30 and not row[6]]
        if large:
            original, source, target, *_ = self.random.choice(large[::8])
            self.sent.append((f"t{len(self.sent)}", target, source, self.random.randint(1, 5), "", "", original))
            commands.append(batch(self.sent[-1]))
        return commands


def statement(ledger, conditions):
    """Return what all pages show together, and the balance where the first one begins."""
    found = list(pages(ledger, **conditions))
    lines = [line for page in found for line in zip(page.records, page.balances or page.records, strict=True)]
    return found[0].balance, lines


def restored(spilled, blocks):
    builder = LedgerBuilder(spilled)
    for block in blocks:
        builder.add(block)
    return builder.finish()


def compare(files, seed, entries=60):
    """Give the same entries to a ledger with these files and to one without, and ask both the same questions.

    Whenever the first one waits for its files, transfers leave the memory, further files are written,
    and another question is answered.
    """
    random = Random(seed)
    plain, spilled, traffic = Bank(), Bank(SpilledLedger(files=files)), RepeatedTraffic(random)

    def ask_for_transfer():
        tx_id = random.choice(traffic.sent)[0]
        assert spilled.status(tx_id) == plain.status(tx_id)

    def meanwhile():
        spilled.ledger.forget(random.randrange(3))
        if not spilled.ledger.can_forget and random.random() < 0.1:
            spilled.ledger.spill()
        if random.random() < 0.3:
            ask_for_transfer()

    spilled.ledger.meanwhile = meanwhile
    accounts = [create(account, 200) for account in ACCOUNTS[:4]]
    assert spilled.apply(*accounts) == plain.apply(*accounts)
    for _ in range(entries):
        commands = traffic.commands()
        assert spilled.apply(*commands) == plain.apply(*commands)
        assert spilled.ledger.digest == plain.ledger.digest
        if random.random() < 0.2:
            spilled.ledger.forget()
            spilled.ledger.spill()
        spilled.ledger.forget(random.randrange(3))
        ask_for_transfer()
        conditions = traffic.query(plain.ledger)
        assert statement(spilled.ledger, conditions) == statement(plain.ledger, conditions), conditions
        after = ChangePosition(random.randrange(plain.ledger.applied_index + 2), random.randrange(8))
        asked = {"account": conditions["account"], "limit": conditions["limit"]}
        assert changes(spilled.ledger, after, **asked) == changes(plain.ledger, after, **asked), (after, asked)
        changed = spilled.ledger.ledger.accounts_changed_since(after.index)
        assert changed in (None, plain.ledger.accounts_changed_since(after.index))
        if random.random() < 0.1:
            spilled.ledger.forget()
            spilled.ledger.spill()
            spilled.ledger.forget()
            restored_from, blocks = spilled.ledger.blocks()
            spilled.ledger.ledger = restored(restored_from, blocks)
            assert spilled.ledger.blocks()[1] == blocks
    assert files.read > 50
    assert spilled.ledger.ledger.freeze().first_row > 100
    assert spilled.ledger.ledger.freeze().first_request >= 24
    records = [plain.status(tx_id) for tx_id, *_ in traffic.sent]
    assert [spilled.status(tx_id) for tx_id, *_ in traffic.sent] == records
    assert any(record and len(record.reversals) == transfers.REVERSALS_MAX for record in records)
