"""The real ledger agrees with the naive bank on transactions, currencies and account settings, and on all reads.

K23 to K36, M1 to M7.
"""

from collections import Counter
from random import Random

import attrs
import pytest

from bankd.core.labels import pack_labels, unpack_labels
from bankd.core.ledger import core, rules
from bankd.core.ledger.commands import AccountRecord, CreateAccount, Malformed, TransactionsDone, TransfersDone
from bankd.core.ledger.filed import BalancesWanted
from bankd.core.ledger.queries import (
    BalanceFound,
    BalanceSum,
    ChangePosition,
    GetAccount,
    GetBalance,
    GetTransaction,
    ListAccounts,
    ListCurrencies,
    NotFound,
    SumBalances,
)
from bankd.core.ledger.reads import history, past_accounts, sums
from bankd.core.ledger.state import account_index, transfers
from bankd.types import ROW_ID_CONFLICT, ROW_MALFORMED, Currency, LegKind, Reason, TransferStatus
from tests.core.ledger.bank import Bank, said, stamp
from tests.core.ledger.drawn_transactions import (
    DAYS,
    LABELS,
    NAMES,
    REFERENCES,
    Draw,
    Transactions,
    Transfers,
    for_ledger,
)
from tests.core.ledger.history_files import FiledLedger, Files
from tests.core.ledger.naive_bank import Done, NaiveBank, good_transaction
from tests.core.ledger.reads.test_changes import changes
from tests.core.ledger.test_history_files import restored, statement
from tests.snapshot.test_history import StoredFiles

CURRENCIES_MAX = REVERSALS_MAX = 3


@pytest.fixture(autouse=True)
def small(monkeypatch):
    """Limits that a few rows reach."""
    monkeypatch.setattr(core, "FORGET_ROWS", 3)
    monkeypatch.setattr(transfers, "REVERSALS_MAX", REVERSALS_MAX)
    monkeypatch.setattr(history, "ROWS_READ_MAX", 25)
    monkeypatch.setattr(history, "VALUES_READ_MAX", 25)
    monkeypatch.setattr(rules, "CURRENCIES_MAX", CURRENCIES_MAX)
    monkeypatch.setattr(past_accounts, "UNDONE_ROWS_MAX", 12)
    monkeypatch.setattr(sums, "STEP_ACCOUNTS", 4)
    monkeypatch.setattr(account_index, "STEP_ROWS", 8)
    monkeypatch.setattr(account_index, "BALANCE_EVERY", 4)


def words(reason, available):
    name = "conflict" if reason is None else reason.name.lower().replace("_", " ")
    return name if available is None else f"{name}: {available}"


ANSWERS = [words(reason, None) for reason in Reason if reason is not Reason.OTHER_LEG_REFUSED]


def reason_of(answer):
    return Reason[answer.partition(":")[0].upper().replace(" ", "_")]


def kind_of(row):
    is_empty = "up_to" in row.sent and row.answer == "ok" and not row.moved
    return LegKind("empty" if is_empty else row.sent["kind"])


def naive_outcomes(naive, command):
    if isinstance(command, CreateAccount):
        return [naive.create(command.account, command.initial_balance, command.request_id)]
    if isinstance(command, Transfers):
        return [without_leg(naive.transfer(*row, command.caller)) for row in command.rows]
    if not all(good_transaction(*one) for one in command.transactions):
        return ["malformed"]
    return [naive.transact(*one, command.caller, command.unforced) for one in command.transactions]


def without_leg(done):
    """The answer to a batch names no leg."""
    return Done(done.answer, done.index, 0, done.missing, done.repeated)


def real_outcomes(outcome):
    match outcome:
        case TransactionsDone(outcomes=outcomes):
            return [done_of(one, one.reason, one.leg, one.amounts) for one in outcomes]
        case TransfersDone(outcomes=outcomes, details=details, index=index):
            return [row_done(byte, details.get(row), index) for row, byte in enumerate(outcomes)]
        case Malformed():
            return ["malformed"]
    return said(outcome)


def row_done(byte, detail, index):
    if byte == ROW_MALFORMED:
        return Done("malformed")
    if detail is None:
        return Done(words(Reason(byte), None), index)
    reason = None if byte == ROW_ID_CONFLICT else detail.reason or Reason(byte)
    assert reason is None or reason.status == byte
    return done_of(detail, reason)


def done_of(outcome, reason, leg=0, amounts=()):
    if reason is None:
        assert outcome.differs
        return Done("conflict", leg=leg)
    assert outcome.time_ns == stamp(outcome.index)
    return Done(words(reason, outcome.available), outcome.index, leg, outcome.missing, outcome.repeated, amounts)


@attrs.define(eq=False)
class Pair:
    """Both banks, with the same log. `past` has the naive bank's accounts after each log index."""

    random: Random
    real: Bank
    naive: NaiveBank
    past: list = attrs.field(factory=lambda: [NaiveBank().accounts])
    seen: Counter = attrs.field(factory=Counter)

    def apply(self, draw_command):
        """The naive bank goes first, so that each command of the entry is drawn for the state that it meets."""
        self.naive.index += 1
        commands, expected = [], []
        for _ in range(self.random.choice([1, 1, 2, 4])):
            commands.append(draw_command())
            expected.append(naive_outcomes(self.naive, commands[-1]))
        outcomes = self.real.apply(*map(for_ledger, commands))
        for command, outcome, wanted in zip(commands, outcomes, expected, strict=True):
            assert real_outcomes(outcome) == wanted, command
            self.seen.update(
                one if isinstance(one, str) else (one.answer.split(":")[0], one.repeated) for one in wanted
            )
        self.past.append(dict(self.naive.accounts))

    def read(self, query):
        ledger = self.real.ledger
        while not ledger.prepare(query):
            pass
        answer = ledger.read(query)
        return ledger.filed_page(answer, ledger.files.answer(answer)) if isinstance(answer, BalancesWanted) else answer

    # What the naive bank expects of records

    def currency(self, code):
        naive = self.naive
        if not naive.meaning(code):
            return Currency(naive.default_code, 2, is_default=True)
        return Currency(code, naive.exponents.get(code, 2))

    def account(self, name, balance=None):
        one = self.naive.accounts[name]
        return AccountRecord(
            name, one.balance if balance is None else balance, one.initial, one.created, stamp(one.created),
            self.currency(one.currency), one.floor, one.ceiling, one.state, pack_labels(one.labels), one.updated,
        )  # fmt: skip

    def check_row(self, record, tx_id):
        row = self.naive.rows[tx_id]
        sent = dict(row.sent)
        source, target, amount = sent.pop("source", ""), sent.pop("target", ""), sent.pop("amount", 0)
        if "up_to" in sent:
            sent["asked"], amount = amount, row.moved if row.answer == "ok" else amount
        assert (record.tx_id, record.source, record.target, record.amount) == (tx_id, source, target, amount)
        assert (words(record.reason, record.available), record.missing) == (row.answer, row.missing)
        assert (record.status, record.index, record.time_ns) == (record.reason.status, row.index, stamp(row.index))
        stored = {"caller": "", **record.optional, "kind": record.kind}
        stored = {name: unpack_labels(value) if "labels" in name else value for name, value in stored.items()}
        stored.pop("undone", None)
        assert self.naive.same(stored, sent | {"kind": kind_of(row), "caller": row.caller}), (stored, row)
        if sent["kind"] in ("update", "check") and row.answer == "ok":
            assert record.currency == self.currency(self.naive.accounts[source].currency)
        elif sent["kind"] in ("transfer", "open") or (sent["kind"] == "currency" and row.answer == "ok"):
            assert record.currency == self.currency(sent.get("currency", ""))

    def rows_of(self, account, kinds):
        """The ids of the rows that a list shows, each with the account's balance after it."""
        opened = self.naive.accounts.get(account)
        balance = opened.initial if opened else None
        for tx_id, row in self.naive.rows.items():
            sides = row.sent.get("source"), row.sent.get("target")
            if account is not None and account in sides:
                balance += -row.moved if account == sides[0] else row.moved
            if kind_of(row) in (kinds or [LegKind.TRANSFER]) and (account is None or account in row.accounts):
                yield tx_id, balance

    # Reads

    def check_state(self):
        ledger, naive = self.real.ledger, self.naive
        for name in [*NAMES, *naive.accounts]:
            if name in naive.accounts:
                record = self.account(name)
                assert self.read(GetAccount(name)).record == record
                assert self.read(GetBalance(name)) == BalanceFound(record.balance, record.currency)
            else:
                assert self.read(GetAccount(name)) == NotFound()
        assert self.read(ListCurrencies()).currencies == tuple(map(self.currency, naive.exponents))
        assert (ledger.transfer_count, ledger.account_count) == (len(naive.rows), len(naive.accounts) - 1)
        assert not ledger.imbalance()
        for code in naive.exponents:
            assert sum(one.balance for one in naive.accounts.values() if one.currency == code) == 0  # M1
        assert not any(one.balance for one in naive.accounts.values() if one.state == "closed")  # M7

    def check_transaction(self, tx_id):
        found, row = self.read(GetTransaction(tx_id)), self.naive.rows.get(tx_id)
        if row is None:
            assert found == NotFound()
            return
        own = tx_id.rpartition("#")[0] if "leg" in row.sent else tx_id
        ids = [own] + [f"{own}#{leg + 1}" for leg in range(row.sent.get("legs", 0))]
        for record, id_ in zip(found.rows, ids, strict=True):
            self.check_row(record, id_)
            assert record.reversed == sum(self.naive.reversals(id_).values())
        reversals = tuple(self.naive.reversals(tx_id))
        assert self.real.status(tx_id) == attrs.evolve(found.rows[ids.index(tx_id)], reversals=reversals)

    def conditions(self):
        choice, names = self.random.choice, [name for name in self.naive.accounts if name != "@opening"]
        kinds = choice([(), tuple(LegKind), tuple(self.random.sample([*LegKind], 2))])
        return {"account": choice([None, choice(names or [None])]), "kinds": kinds, "limit": choice([1, 2, 7, 100])}

    def check_list(self):
        choice, asked = self.random.choice, self.conditions()
        asked["newest_first"] = choice([False, True])
        statuses, until = choice([(), (), (choice([*TransferStatus][1:]),)]), choice([0, choice(range(len(self.past)))])
        reference, first, last = (choice(["", "", "", choice(pool)]) for pool in (REFERENCES, DAYS, DAYS))
        asked |= {"statuses": statuses, "until_index": until, "reference": reference}
        asked |= {"value_date_min": first, "value_date_max": last}

        def matches(row):
            day = row.sent.get("value_date", "")
            return (
                (not statuses or reason_of(row.answer).status in statuses)
                and (not until or row.index <= until)
                and reference in ("", row.sent.get("reference"))
                and (not (first or last) or (day and first <= day <= (last or day)))
            )

        expected = [one for one in self.rows_of(asked["account"], asked["kinds"]) if matches(self.naive.rows[one[0]])]
        lines = statement(self.real.ledger, asked)[1][:: -1 if asked["newest_first"] else 1]
        assert [(record.tx_id, balance if asked["account"] else None) for record, balance in lines] == expected, asked
        for record, _ in lines[-5:]:
            self.check_row(record, record.tx_id)

    def check_changes(self):
        """Within an entry the openings come first, and positions count all rows (K21, K35)."""
        asked, naive = self.conditions(), self.naive
        after = ChangePosition(self.random.randrange(naive.index + 1), self.random.randrange(8))
        shown = dict(self.rows_of(asked["account"], asked["kinds"]))
        everything = [
            (one.created, name, asked["account"] in (None, name)) for name, one in naive.accounts.items() if one.created
        ]
        everything += [(row.index, tx_id, tx_id in shown) for tx_id, row in naive.rows.items()]
        places, expected = Counter(), []
        for index, name, is_shown in sorted(everything, key=lambda one: one[0]):
            places[index] += 1
            if is_shown and (position := ChangePosition(index, places[index])) > after:
                expected.append((position, name))
        found = changes(self.real.ledger, after, **asked)
        names = [getattr(change.record, "tx_id", None) or change.record.account for change in found]
        assert [(change.position, name) for change, name in zip(found, names, strict=True)] == expected, (after, asked)
        for change, name in zip(found, names, strict=True):
            if isinstance(change.record, AccountRecord):
                one = naive.accounts[name]
                assert (change.record.balance, change.record.currency) == (one.initial, self.currency(one.currency))
            elif asked["account"]:
                assert change.balance == shown[name]

    def selection(self):
        choice = self.random.choice
        labels = choice([{}, {}, choice(LABELS)])
        return choice(["", "", "shop:", "y:1", "@", "z"]), labels, choice([False, True])

    def selected(self, accounts, prefix, labels, system):
        names = [name for name in accounts if name.startswith(prefix) and (system or name != "@opening")]
        return sorted(
            (name for name in names if labels.items() <= self.naive.accounts[name].labels.items()), key=str.encode
        )

    def check_accounts(self):
        """A list of a past moment has the balances of then and the settings of now (K36)."""
        prefix, labels, system = selection = self.selection()
        index, limit = self.random.choice([0, self.random.randrange(len(self.past))]), self.random.choice([1, 3, 100])
        accounts = self.past[index or -1]
        found, after, more = [], "", True
        while more:
            page = self.read(ListAccounts(after, limit, system, index, prefix, pack_labels(labels)))
            found += page.records
            after, more = page.next_after or (found[-1].account if found else ""), page.more
        assert found == [self.account(name, accounts[name].balance) for name in self.selected(accounts, *selection)]

    def check_sums(self, draw):
        """Entries are applied while the sum is made, and it is of one log index nevertheless (K36)."""
        prefix, labels, system = selection = self.selection()
        query, first, expected = SumBalances(prefix, pack_labels(labels), system), self.naive.index, {}
        while True:
            chosen = [self.naive.accounts[name] for name in self.selected(self.naive.accounts, *selection)]
            groups = {code: [one.balance for one in chosen if one.currency == code] for code in self.naive.exponents}
            sums = [BalanceSum(self.currency(code), sum(group), len(group)) for code, group in groups.items() if group]
            expected[self.naive.index] = tuple(sums)
            if self.real.ledger.prepare(query):
                break
            if self.naive.index < first + 2:
                self.apply(draw.command)
        found = self.real.ledger.read(query)
        assert found.sums == expected[found.index]
        self.seen["sum of an earlier index"] += found.index < self.naive.index


def compare(seed, files, entries=60):
    """Return how often each answer was given. With `files`, rows leave the memory at random moments."""
    random = Random(seed)
    ledger = FiledLedger(files=files or Files(file_rows=10**6))
    ledger.meanwhile = lambda: ledger.forget(random.randrange(2))
    pair = Pair(random, Bank(ledger), NaiveBank(currencies_max=CURRENCIES_MAX, reversals_max=REVERSALS_MAX))
    draw = Draw(random, pair.naive, edges=[0, 0.3][seed % 2], plain=[15, 0, 0][seed % 3])
    for _ in range(entries):
        pair.apply(draw.command)
        pair.check_transaction(random.choice([*pair.naive.rows, "unknown"]))
        random.choice([pair.check_state, pair.check_list, pair.check_changes, pair.check_accounts])()
        if random.random() < 0.1:
            pair.check_sums(draw)
        if random.random() < 0.2:
            ledger.forget()
            ledger.file()
        if random.random() < 0.1:
            ledger.forget()
            ledger.file()
            ledger.forget()
            digest, (filed, blocks) = ledger.digest, ledger.blocks()
            ledger.ledger = restored(filed, blocks)
            assert (ledger.digest, ledger.blocks()[1]) == (digest, blocks)
    again = iter([Transactions([*draw.sent], "late", frozenset())])
    pair.apply(lambda: next(again, None) or draw.command())
    pair.check_state()
    for tx_id in [*pair.naive.rows][::4]:
        pair.check_transaction(tx_id)
    return pair.seen


def test_every_answer_and_read_agrees_with_the_naive_bank_and_every_reason_occurs():
    seen = sum((compare(seed, None) for seed in range(4)), Counter())
    assert [answer for answer in ANSWERS if not (seen[answer, False] and seen[answer, True])] == []
    assert min(seen["conflict", False], seen["malformed"], seen["sum of an earlier index"]) > 10


@pytest.mark.long
def test_they_agree_on_many_more_commands():
    seen = sum((compare(seed, None) for seed in range(4, 18)), Counter())
    assert min(seen[answer, False] for answer in ANSWERS) > 2


@pytest.mark.parametrize(
    ("kind", "seed"),
    [(Files, 1), *[pytest.param(StoredFiles, seed, marks=pytest.mark.long) for seed in range(3)]],
)
def test_they_agree_when_rows_are_in_history_files(kind, seed):
    files = kind()
    compare(seed, files)
    assert files.read > 50
