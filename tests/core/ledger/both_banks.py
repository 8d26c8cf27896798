"""The real ledger and the naive bank with the same log, and a comparison of every answer and every read."""

import sys
from collections import Counter
from random import Random

import attrs

from bankd.core import velocity
from bankd.core.labels import pack_labels
from bankd.core.ledger import core
from bankd.core.ledger.commands import (
    AccountRecord,
    Closing,
    HoldRecord,
)
from bankd.core.ledger.filed import BalancesWanted
from bankd.core.ledger.queries import (
    BalanceFound,
    BalanceSum,
    ChangePosition,
    GetAccount,
    GetBalance,
    GetHold,
    GetTransaction,
    GetTransfer,
    ListAccounts,
    ListClosedPeriods,
    ListCurrencies,
    ListHolds,
    NotFound,
    SumBalances,
)
from bankd.core.ledger.reads import history, holds, past_balances, sums
from bankd.core.ledger.state import account_index, sorted_records
from bankd.types import Currency, HoldState, LegKind, TransferStatus
from tests.core.ledger.drawn_holds import START_NS, DrawWithHolds
from tests.core.ledger.drawn_periods import DrawWithPeriods
from tests.core.ledger.drawn_transactions import (
    LABELS,
    NAMES,
    REFERENCES,
    Draw,
    Transactions,
    for_ledger,
)
from tests.core.ledger.history_files import FiledLedger, Files
from tests.core.ledger.naive_bank import NaiveBank, expiry
from tests.core.ledger.naive_words import (
    key_of,
    kind_of,
    naive_outcomes,
    real_outcomes,
    reason_of,
    stored_of,
    unpacked,
    words,
)
from tests.core.ledger.reads.test_changes import changes
from tests.core.ledger.test_history_files import restored, statement

NAIVE_LIMITS = {
    "currencies_max": 3, "reversals_max": 3, "holds_max": 9, "holds_shared": 6, "caller_holds_few": 3, "parts_max": 2,
    "expiries_max": 2,
}  # fmt: skip
LIMITS = {
    "CURRENCIES_MAX": 3, "REVERSALS_MAX": 3, "HOLDS_MAX": 9, "HOLDS_RESERVED": 3, "CALLER_HOLDS_FEW": 3,
    "HOLD_PARTS_MAX": 2, "EXPIRIES_MAX": 2,
}  # fmt: skip


def make_small(monkeypatch):
    """Set limits that a few rows reach, in each module of the ledger that reads them."""
    for module in [module for name, module in sys.modules.items() if name.startswith("bankd.core.ledger.")]:
        for name in LIMITS.keys() & vars(module).keys():
            monkeypatch.setattr(module, name, LIMITS[name])
    monkeypatch.setattr(core, "FORGET_ROWS", 3)
    monkeypatch.setattr(history, "ROWS_READ_MAX", 25)
    monkeypatch.setattr(history, "VALUES_READ_MAX", 25)
    monkeypatch.setattr(holds, "HOLDS_READ_MAX", 4)
    monkeypatch.setattr(sorted_records, "CHUNK_RECORDS_MAX", 2)
    monkeypatch.setattr(past_balances, "UNDONE_ROWS_MAX", 12)
    monkeypatch.setattr(sums, "STEP_ACCOUNTS", 4)
    monkeypatch.setattr(account_index, "STEP_ROWS", 8)
    monkeypatch.setattr(account_index, "BALANCE_EVERY", 4)


@attrs.define(eq=False)
class Pair:
    """`past` has the naive bank's accounts and holds after each log index, and `times` the time of each entry."""

    random: Random
    ledger: FiledLedger
    naive: NaiveBank
    draw: Draw
    past: list = attrs.field(factory=lambda: [NaiveBank()])
    times: list = attrs.field(factory=lambda: [0])
    seen: Counter = attrs.field(factory=Counter)

    def apply(self, draw_command, count=None):
        """The naive bank goes first, so that each command of the entry is drawn for the state that it meets."""
        naive, commands, expected = self.naive, [], []
        naive.index, naive.time = naive.index + 1, self.draw.next_time()
        self.times.append(naive.time)
        naive.expire()
        for _ in range(self.random.choice([1, 1, 2, 4]) if count is None else count):
            commands.append(draw_command())
            expected.append(naive_outcomes(naive, commands[-1]))
        outcomes = self.ledger.apply(naive.index, naive.time, [*map(for_ledger, commands)])
        for command, outcome, wanted in zip(commands, outcomes, expected, strict=True):
            assert real_outcomes(outcome, self.times) == wanted, command
            self.seen.update(
                one if isinstance(one, str) else (one.answer.split(":")[0], one.repeated) for one in wanted
            )
        self.past.append(NaiveBank(accounts=dict(naive.accounts), holds=dict(naive.holds)))

    def read(self, query):
        ledger = self.ledger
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

    def account(self, name, balances_index=-1, holds_index=-1):
        one, then = self.naive.accounts[name], self.past[holds_index]
        uses = self.naive.uses(name, "in") + self.naive.uses(name, "out")
        return AccountRecord(
            name, self.past[balances_index].accounts[name].balance, one.initial, one.created, self.times[one.created],
            self.currency(one.currency), one.floor, one.ceiling, one.state, pack_labels(one.labels), one.updated,
            then.held(name), then.incoming(name),
            tuple(velocity.LimitUse(velocity.Limit(*limit), *figures) for limit, *figures in uses),
        )  # fmt: skip

    def hold(self, id_):
        row, hold = self.naive.rows[id_], self.naive.holds.get(id_)
        if hold is None:
            state, figures = "empty" if row.answer == "ok" else "refused", [0] * 5
        else:
            figures = [hold.amount, hold.held, hold.captured, hold.released, hold.expired]
            if hold.held:
                state = "due" if self.naive.is_due(hold) else "open"
            else:
                state = self.naive.rows[hold.changes[-1]].sent["kind"] + "d"
        expires = expiry(row.sent, self.times[row.index]) or 0
        return HoldRecord(
            id_, row.sent["source"], row.sent["target"], HoldState(state), *figures, self.times[row.index], expires,
            self.currency(row.sent.get("currency", "")), row.caller,
        )  # fmt: skip

    def check_row(self, record, key):
        row = self.naive.rows[key]
        amount, sent = stored_of(row)
        source, target = sent.pop("source", ""), sent.pop("target", "")
        assert (key_of(record), record.source, record.target, record.amount) == (key, source, target, amount)
        assert (words(record.reason, record.available), record.missing) == (row.answer, row.missing)
        assert (record.status, record.index, record.time_ns) == (record.reason.status, row.index, self.times[row.index])
        stored = {"caller": "", **record.optional, "kind": record.kind}
        stored = {name: unpacked(name, value) for name, value in stored.items() if name != "undone"}
        assert self.naive.same(stored, sent), (stored, row)
        if sent["kind"] in ("update", "check") and row.answer == "ok":
            assert record.currency == self.currency(self.naive.accounts[source].currency)
        elif target or sent["kind"] == "open" or (sent["kind"] == "currency" and row.answer == "ok"):
            assert record.currency == self.currency(sent.get("currency", ""))

    def rows_of(self, account, kinds):
        """The ids of the rows that a list shows, each with the account's balance after it."""
        opened = self.naive.accounts.get(account)
        balance = opened.initial if opened else None
        for tx_id, row in self.naive.rows.items():
            sides = row.sent.get("source"), row.sent.get("target")
            if account is not None and account in sides:
                balance += -row.moved if account == sides[0] else row.moved
            if kind_of(row) in (kinds or ["transfer", "capture"]) and (account is None or account in row.accounts):
                yield tx_id, balance

    # Reads

    def check_state(self):
        ledger, naive = self.ledger, self.naive
        for name in [*NAMES, *naive.accounts]:
            if name in naive.accounts:
                record = self.account(name)
                assert self.read(GetAccount(name)).record == record
                figures = record.balance, record.currency, record.held, record.incoming, record.floor
                assert self.read(GetBalance(name)) == BalanceFound(*figures)
            else:
                assert self.read(GetAccount(name)) == NotFound()
        assert self.read(ListCurrencies()).currencies == tuple(map(self.currency, naive.exponents))
        closings = tuple(Closing(day, index, self.times[index]) for day, index in naive.closings)
        assert self.read(ListClosedPeriods()).closings == closings
        assert (ledger.transfer_count, ledger.account_count) == (len(naive.rows), len(naive.accounts) - 1)
        assert not ledger.imbalance()
        for code in naive.exponents:
            assert sum(one.balance for one in naive.accounts.values() if one.currency == code) == 0  # M1
        for name in [name for name, one in naive.accounts.items() if one.state == "closed"]:
            assert naive.balances[name] == naive.held(name) == naive.incoming(name) == 0  # M7
        left = naive.open_holds.values()
        assert (ledger.open_hold_count, ledger.holds_placed) == (len(left), len(naive.holds))
        assert ledger.due_hold_count(naive.time) == sum(map(naive.is_due, left))
        assert ledger.next_expiry_ns == min((hold.expires for hold in left if hold.expires), default=None)

    def check_hold(self, id_):
        found, naive = self.read(GetHold(id_)), self.naive
        if id_ not in naive.rows or naive.rows[id_].sent["kind"] != "hold":
            assert found == NotFound()
            return
        assert found.record == self.hold(id_)
        keys = [id_, *naive.holds[id_].changes] if id_ in naive.holds else [id_]
        for record, key in zip(found.rows, keys, strict=True):
            self.check_row(record, key)
        self.seen[found.record.state] += 1

    def check_holds(self):
        naive, choice = self.naive, self.random.choice
        account, limit = choice([None, choice([*naive.accounts][1:] or [None])]), choice([1, 2, 100])
        ids = [id_ for id_, hold in naive.open_holds.items() if account in (None, hold.source, hold.target)]
        found, after = [], None
        while after != "":
            page = self.read(ListHolds(account, after or "", limit))
            assert len(page.records) <= limit
            found, after = [*found, *page.records], page.next_after
        assert found == [*map(self.hold, sorted(ids, key=str.encode))]
        placed = [id_ for id_, row in naive.rows.items() if row.sent["kind"] == "hold"]
        for id_ in choice([*self.draw.rows(), "unknown"]), choice(placed or ["unknown"]), choice(ids or ["unknown"]):
            self.check_hold(id_)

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
        assert self.read(GetTransfer(tx_id)).record == attrs.evolve(found.rows[ids.index(tx_id)], reversals=reversals)

    def conditions(self):
        choice, names = self.random.choice, [name for name in self.naive.accounts if name != "@opening"]
        kinds = choice([(), tuple(LegKind), tuple(self.random.sample([*LegKind], 2))])
        return {"account": choice([None, choice(names or [None])]), "kinds": kinds, "limit": choice([1, 2, 7, 100])}

    def check_list(self):
        choice, asked = self.random.choice, self.conditions()
        asked["newest_first"] = choice([False, True])
        statuses, until = choice([(), (), (choice([*TransferStatus][1:]),)]), choice([0, choice(range(len(self.past)))])
        days = self.draw.days()
        reference, first, last = (choice(["", "", "", choice(pool)]) for pool in (REFERENCES, days, days))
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
        lines = statement(self.ledger, asked)[1][:: -1 if asked["newest_first"] else 1]
        assert [(key_of(record), balance if asked["account"] else None) for record, balance in lines] == expected, asked
        for record, _ in lines[-5:]:
            self.check_row(record, key_of(record))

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
        found = changes(self.ledger, after, **asked)
        names = [getattr(change.record, "account", None) or key_of(change.record) for change in found]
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
        found, after, more = [], "", True
        while more:
            page = self.read(ListAccounts(after, limit, system, index, prefix, pack_labels(labels)))
            found += [record.account for record in page.records]
            for record in page.records:
                assert record == self.account(record.account, index or -1, page.holds_index or index or -1)
            if page.holds_index:  # K41
                later = sum(row.index > index for row in self.naive.rows.values())
                assert 0 < index < page.holds_index
                assert later > past_balances.UNDONE_ROWS_MAX or self.ledger.freeze().first_row
            after, more = page.next_after or (found[-1] if found else ""), page.more
        assert found == self.selected(self.past[index or -1].accounts, *selection)

    def sums(self, names):
        naive = self.naive
        for code in naive.exponents:
            if group := [name for name in names if naive.accounts[name].currency == code]:
                balance, *reserved = (sum(map(of, group)) for of in (naive.balances.get, naive.held, naive.incoming))
                yield BalanceSum(self.currency(code), balance, len(group), *reserved)

    def check_sums(self):
        """Entries are applied while the sum is made, and it is of one log index nevertheless (K36)."""
        prefix, labels, system = selection = self.selection()
        query, first, expected = SumBalances(prefix, pack_labels(labels), system), self.naive.index, {}
        while True:
            expected[self.naive.index] = tuple(self.sums(self.selected(self.naive.accounts, *selection)))
            if self.ledger.prepare(query):
                break
            if self.naive.index < first + 2:
                self.apply(self.draw.command)
        found = self.ledger.read(query)
        assert found.sums == expected[found.index]
        self.seen["sum of an earlier index"] += found.index < self.naive.index


def compare(seed, files, *, has_holds, has_periods=False, entries=60):
    """Return how often each answer was given. With `files`, rows leave the memory at random moments."""
    random, naive = Random(seed), NaiveBank(time=START_NS * has_holds, **NAIVE_LIMITS)
    ledger = FiledLedger(files=files or Files(file_rows=10**6))
    ledger.meanwhile = lambda: ledger.forget(random.randrange(2))
    kind = DrawWithPeriods if has_periods else DrawWithHolds if has_holds else Draw
    draw = kind(random, naive, edges=[0, 0.3][seed % 2], plain=[15, 0, 0][seed % 3])
    pair = Pair(random, ledger, naive, draw)
    for _ in range(entries):
        frozen = ledger.freeze() if files is None and random.random() < 0.1 else None
        blocks = frozen and list(frozen.blocks())
        pair.apply(draw.command, 0 if has_holds and random.random() < 0.1 else None)
        assert blocks == (frozen and list(frozen.blocks())), "an entry has changed a frozen state"
        pair.check_transaction(random.choice([*draw.rows(), "unknown"]))
        random.choice([pair.check_state, pair.check_list, pair.check_changes, pair.check_accounts])()
        if has_holds:
            pair.check_holds()
        if random.random() < 0.1:
            pair.check_sums()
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
    for tx_id in [*draw.rows()][::4]:
        pair.check_transaction(tx_id)
    for id_ in naive.holds:
        pair.check_hold(id_)
    return pair.seen
