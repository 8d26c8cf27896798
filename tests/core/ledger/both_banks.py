"""The ledger and the reference bank with the same log, and a comparison of every answer and every read."""

import sys
from collections import Counter
from random import Random

import attrs

from bankd.core.labels import pack_labels
from bankd.core.ledger import core
from bankd.core.ledger.commands import AccountRecord, TransactionsDone, TransfersDone
from bankd.core.ledger.queries import (
    ChangePosition,
    GetAccount,
    GetBalance,
    GetHold,
    GetTransaction,
    GetTransfer,
    HoldFound,
    ListAccounts,
    ListClosedPeriods,
    ListCurrencies,
    ListHolds,
    ListTransfers,
    SumBalances,
)
from bankd.core.ledger.reads import history, past_balances, sums
from bankd.core.ledger.spilled import BalancesWanted
from bankd.core.ledger.state import account_index, holds, key_index, sorted_records
from bankd.simulator.reference.bank import ReferenceBank, is_same_outcome
from bankd.simulator.reference.reads import BankAt, listed, sums_of
from bankd.types import ROW_ID_CONFLICT, ROW_MALFORMED, LegKind, Reason, TransferStatus
from tests.core.ledger.aimed_calls import Aimed, AimedWithHolds
from tests.core.ledger.bank import said
from tests.core.ledger.history_files import Files, SpilledLedger
from tests.core.ledger.reads.change_pages import changes
from tests.core.ledger.traffic import restored, statement

LIMITS = {
    "CURRENCIES_MAX": 5, "REVERSALS_MAX": 3, "HOLDS_MAX": 9, "HOLDS_RESERVED": 3, "CALLER_HOLDS_FEW": 3,
    "HOLD_PARTS_MAX": 2, "HOLD_EXTENSIONS_MAX": 2, "EXPIRIES_MAX": 2,
}  # fmt: skip


def make_small(monkeypatch):
    """Set limits that a few rows reach, in each module of the two banks that reads them."""
    packages = ("bankd.core.ledger.", "bankd.simulator.reference.")
    for module in [module for name, module in sys.modules.items() if name.startswith(packages)]:
        for name in LIMITS.keys() & vars(module).keys():
            monkeypatch.setattr(module, name, LIMITS[name])
    monkeypatch.setattr(core, "FORGET_ROWS", 3)
    monkeypatch.setattr(history, "ROWS_READ_MAX", 25)
    monkeypatch.setattr(history, "VALUES_READ_MAX", 25)
    monkeypatch.setattr(holds, "STEP_HOLDS", 2)
    monkeypatch.setattr(holds, "BUCKETS", 2)
    monkeypatch.setattr(holds, "BUCKET_RECORDS_MAX", 1)
    monkeypatch.setattr("bankd.core.ledger.state.accounts.FEW_ACCOUNTS", 1)
    monkeypatch.setattr(key_index, "CHUNK", 4)
    monkeypatch.setattr(sorted_records, "CHUNK_RECORDS_MAX", 2)
    monkeypatch.setattr(past_balances, "UNDONE_ROWS_MAX", 12)
    monkeypatch.setattr(sums, "STEP_ACCOUNTS", 4)
    monkeypatch.setattr(account_index, "STEP_ROWS", 8)
    monkeypatch.setattr(account_index, "BALANCE_EVERY", 4)


def reasons_in(outcome):
    """Yield the reason of each transaction or row, which is None for a conflict, and whether it was a retry."""
    if isinstance(outcome, TransactionsDone):
        yield from ((one.reason, one.repeated) for one in outcome.outcomes)
    elif isinstance(outcome, TransfersDone):
        for row, byte in enumerate(outcome.outcomes):
            if byte != ROW_MALFORMED:
                detail = outcome.details.get(row)
                reason = None if byte == ROW_ID_CONFLICT else (detail and detail.reason) or Reason(byte)
                yield reason, bool(detail and detail.repeated)
    else:
        yield from said(outcome)


@attrs.define(eq=False)
class Pair:
    random: Random
    ledger: SpilledLedger
    bank: ReferenceBank
    draw: Aimed
    seen: Counter = attrs.field(factory=Counter)

    def apply(self, draw_command, count=None):
        """The reference bank goes first, so that each command of the entry is drawn for the state that it meets."""
        bank, commands, expected = self.bank, [], []
        bank.begin_entry(bank.index + 1, self.draw.next_time())
        for _ in range(self.random.choice([1, 1, 2, 4]) if count is None else count):
            commands.append(draw_command())
            expected.append(bank.decide(commands[-1]))
        outcomes = self.ledger.apply(bank.index, bank.time_ns, commands)
        for command, outcome, wanted in zip(commands, outcomes, expected, strict=True):
            assert is_same_outcome(outcome, wanted), (command, outcome, wanted)
            self.seen.update(reasons_in(wanted))

    def read(self, query):
        ledger = self.ledger
        while not ledger.prepare(query):
            pass
        answer = ledger.read(query)
        return (
            ledger.spilled_page(answer, ledger.files.answer(answer)) if isinstance(answer, BalancesWanted) else answer
        )

    def at(self, index=0):
        return BankAt(self.bank, index or self.bank.index)

    def check(self, query):
        found = self.read(query)
        assert self.at().mistake(query, found) is None, query
        return found

    def any_id(self):
        return self.random.choice([*self.bank.rows, "unknown"])

    def any_account(self):
        """A customer's account, or None."""
        return self.random.choice([None, self.random.choice([*self.bank.accounts][1:] or [None])])

    def rows_of(self, account):
        """Yield each row with its number, and with the account's balance after it, if its statement shows the row."""
        balance = account and self.bank.books.accounts[account].initial_balance
        for number, (row, record) in enumerate(zip(self.bank.history, self.at().rows(), strict=True)):
            if account in row.accounts and record.reason is Reason.OK:
                balance += -record.amount if account == record.source else record.amount
            if account is None or account in row.accounts:
                yield number, record, balance

    # Reads

    def check_state(self):
        ledger, bank, accounts = self.ledger, self.bank, self.bank.books.accounts
        for name in sorted({"unknown", *accounts}.union(*bank.touched.values())):  # also those that were undone
            self.check(GetAccount(name))
            self.check(GetBalance(name))
        self.check(ListCurrencies())
        self.check(ListClosedPeriods())
        assert (ledger.transfer_count, ledger.account_count) == (len(bank.history), len(accounts) - 1)
        assert not ledger.imbalance()
        assert not any(one.balance for one in sums_of(self.at().accounts(ListAccounts(system=True))))  # M1
        left = self.at().open_holds()
        for name, one in accounts.items():
            assert one.state != "closed" or one.balance == one.held == one.incoming == 0  # M7
            assert one.held == sum(hold.held for hold in left if hold.source == name)  # M8
            assert one.incoming == sum(hold.held for hold in left if hold.target == name)
        assert (ledger.open_hold_count, ledger.holds_placed) == (len(left), bank.holds_placed)
        assert ledger.due_hold_count(bank.time_ns) == sum(hold.state == "due" for hold in left)
        assert ledger.next_expiry_ns == min((hold.expires_ns for hold in left if hold.expires_ns), default=None)

    def check_hold(self, id_):
        if isinstance(found := self.check(GetHold(id_)), HoldFound):
            self.seen[found.record.state] += 1

    def check_holds(self):
        bank, choice = self.bank, self.random.choice
        account, limit, after = self.any_account(), choice([1, 2, 100]), None
        while after != "":
            after = self.check(ListHolds(account, after or "", limit)).next_after
        for id_ in self.any_id(), choice([*bank.hold_rows] or ["unknown"]), choice([*bank.books.holds] or ["unknown"]):
            self.check_hold(id_)

    def check_transaction(self, tx_id):
        self.check(GetTransaction(tx_id))
        self.check(GetTransfer(tx_id))

    def conditions(self):
        kinds = self.random.choice([(), tuple(LegKind), tuple(self.random.sample([*LegKind], 2))])
        return {"account": self.any_account(), "kinds": kinds, "limit": self.random.choice([1, 2, 7, 100])}

    def check_list(self):
        choice, asked, days = self.random.choice, self.conditions(), self.draw.days()
        asked["newest_first"] = choice([False, True])
        statuses = choice([(), (), (choice([*TransferStatus][1:]),)])
        until = choice([0, self.random.randint(0, self.bank.index)])
        reference, first, last = (choice(["", "", "", choice(pool)]) for pool in (["r1", "r12", "R1"], days, days))
        asked |= {"statuses": statuses, "until_index": until, "reference": reference}
        asked |= {"value_date_min": first, "value_date_max": last}
        query = ListTransfers(**asked)
        expected = [
            (record, balance)
            for _, record, balance in self.rows_of(query.account)
            if listed([record], query) and (not statuses or record.status in statuses)
            if not until or record.index <= until
        ]
        lines = statement(self.ledger, asked)[1][:: -1 if query.newest_first else 1]
        found = [(self.at().as_listed(record), query.account and balance) for record, balance in lines]
        assert found == expected, asked

    def check_changes(self):
        """Within an entry the openings come first, and positions count all rows (K21, K35)."""
        asked, bank, now = self.conditions(), self.bank, self.at()
        after = ChangePosition(self.random.randrange(bank.index + 1), self.random.randrange(8))
        account, query = asked["account"], ListTransfers(kinds=asked["kinds"])
        shown = {number: (row, balance) for number, row, balance in self.rows_of(account) if listed([row], query)}
        everything = [
            (one.created_index, account in (None, one.account) and (one.account, one.initial_balance, one.currency))
            for one in map(now.account, [*bank.books.accounts][1:])
        ]
        everything += [(row.record.index, shown.get(number)) for number, row in enumerate(bank.history)]
        places, expected = Counter(), []
        for index, change in sorted(everything, key=lambda one: one[0]):
            places[index] += 1
            if change and (position := ChangePosition(index, places[index])) > after:
                expected.append((position, *change))
        found = [
            (one.position, one.record.account, one.record.balance, one.record.currency)
            if isinstance(one.record, AccountRecord)
            else (one.position, now.as_listed(one.record), account and one.balance)
            for one in changes(self.ledger, after, **asked)
        ]
        assert found == expected, (after, asked)

    def selection(self):
        choice = self.random.choice
        labels = choice([{}, {}, choice([{"tier": "gold"}, {"tier": "go"}, {"k7": "v", "k8": "v"}])])
        prefix = choice(["", "", "a", "y1", "nä", "@", "z"])
        return {"prefix": prefix, "labels": pack_labels(labels), "system": choice([False, True])}

    def check_accounts(self):
        """A list of a past moment has the balances of then and the settings of now (K36)."""
        bank, choice, selection = self.bank, self.random.choice, self.selection()
        index, limit = choice([0, self.random.randint(0, bank.index)]), choice([1, 3, 100])
        found, after, more = [], "", True
        while more:
            query = ListAccounts(after, limit, selection["system"], index, selection["prefix"], selection["labels"])
            page = self.read(query)
            found += [record.account for record in page.records]
            for record in page.records:
                then, reserved = (self.at(at).account(record.account) for at in (index, page.holds_index or index))
                figures = {"balance": then.balance, "held": reserved.held, "incoming": reserved.incoming}
                assert record == attrs.evolve(self.at().account(record.account), **figures)
            if page.holds_index:  # K41
                later = sum(row.record.index > index for row in bank.history)
                assert 0 < index < page.holds_index
                assert later > past_balances.UNDONE_ROWS_MAX or self.ledger.freeze().first_row
            after, more = page.next_after or (found[-1] if found else ""), page.more
        selected = self.at().accounts(ListAccounts(**selection))
        assert found == [one.account for one in selected if not index or one.created_index <= index]

    def check_sums(self):
        """Entries are applied while the sum is made, and it is of one log index nevertheless (K36)."""
        query, first = SumBalances(**self.selection()), self.bank.index
        while not self.ledger.prepare(query):
            if self.bank.index < first + 2:
                self.apply(self.draw.command)
        found = self.ledger.read(query)
        assert first <= found.index <= self.bank.index
        assert self.at(found.index).mistake(query, found) is None
        added = ["", *self.bank.books.currencies.exponents]
        places = [0 if one.currency.is_default else added.index(one.currency.code) for one in found.sums]
        assert places == sorted(places)
        self.seen["sum of an earlier index"] += found.index < self.bank.index


def legs_of_chains(bank):
    """Yield the kind and the reason of each leg that continues a chain, and whether it took something."""
    for row in (row.record for row in bank.history if "continues" in row.record.optional):
        yield (
            "continues",
            row.kind,
            row.reason,
            row.reason is Reason.OK and bool(row.amount or row.optional.get("held")),
        )


def compare(seed, files, kind, *, entries=60):
    """Return how often each answer was given. With `files`, rows leave the memory at random moments."""
    random, bank = Random(seed), ReferenceBank()
    ledger = SpilledLedger(files=files or Files(file_rows=10**6))
    ledger.meanwhile = lambda: ledger.forget(random.randrange(2))
    has_holds = issubclass(kind, AimedWithHolds)
    draw = kind(seed, bank, edges=[0, 0.3][seed % 2], plain=[15, 0, 0][seed % 3])
    pair = Pair(random, ledger, bank, draw)
    for _ in range(entries):
        frozen = ledger.freeze() if files is None and random.random() < 0.1 else None
        blocks = frozen and list(frozen.blocks())
        pair.apply(draw.command, 0 if has_holds and random.random() < 0.1 else None)
        assert blocks == (frozen and list(frozen.blocks())), "an entry has changed a frozen state"
        pair.check_transaction(pair.any_id())
        random.choice([pair.check_state, pair.check_list, pair.check_changes, pair.check_accounts])()
        if has_holds:
            pair.check_holds()
        if random.random() < 0.1:
            pair.check_sums()
        if random.random() < 0.2:
            ledger.forget()
            ledger.spill()
        if random.random() < 0.1:
            ledger.forget()
            ledger.spill()
            ledger.forget()
            digest, (spilled, blocks) = ledger.digest, ledger.blocks()
            ledger.ledger = restored(spilled, blocks)
            assert (ledger.digest, ledger.blocks()[1]) == (digest, blocks)
    again = iter([draw.sent()])
    pair.apply(lambda: next(again, None) or draw.command())
    pair.check_state()
    for tx_id in [*bank.rows][::4]:
        pair.check_transaction(tx_id)
    for id_ in bank.hold_rows:
        pair.check_hold(id_)
    pair.seen.update(legs_of_chains(bank))
    pair.seen.update(
        ("beyond", row.reason, "hold" in row.optional) for row in pair.at().rows() if "beyond" in row.optional
    )
    return pair.seen
