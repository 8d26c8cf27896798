"""Large batches are decided by sums, with a cache of account numbers and runs of ids. No result shows that."""

from collections import Counter
from itertools import count
from random import Random

import attrs
import pytest

from bankd.core import velocity
from bankd.core.columns import to_columns
from bankd.core.ledger import core
from bankd.core.ledger.commands import SubmitTransactions, SubmitTransfers, TransfersDone
from bankd.core.ledger.queries import GetBalance, GetTransfer, ListAccounts, ListTransfers
from bankd.core.ledger.state.account_arrays import CACHED_BYTES_MAX, AccountArrays, NumberCache
from bankd.core.ledger.state.accounts import LARGE_BATCH_ROWS
from bankd.core.ledger.state.transfer_index import TransferIndex
from bankd.types import BALANCE_MAX, BALANCE_MIN, NO_FLOOR, ROW_ID_CONFLICT, ROW_MALFORMED, Reason
from tests.core.ledger.bank import Bank, batch, create
from tests.core.ledger.history_files import Files, SpilledLedger
from tests.core.ledger.legs import currency, hold, open_, pay, transaction, update

NEVER = 2**63
HALF = 2**62
LIMIT = velocity.pack_limits(
    [velocity.Limit("out", "day", 40, None, 0), velocity.Limit("in", "day", 40, None, 0)][::-1]
)
SETUP = [
    currency("JPY", 0),
    *[open_(name, floor=NO_FLOOR) for name in ("ext", "ext:2", "deep", "deep:2")],
    *[open_(name) for name in ("a", "b", "high", "high:2", "held", "shop:ä", "x" * 70)],
    open_("credit", floor=-50),
    open_("capped", ceiling=90),
    open_("limited", floor=-50, velocity=LIMIT),
    open_("yen", currency="JPY", floor=-500),
    open_("yen:2", currency="JPY", floor=-500),
    *[open_(state, state=state, floor=-50) for state in ("no-debits", "no-credits", "frozen", "closed")],
    *[pay("ext", name, 100) for name in ("a", "b", "held", "shop:ä", "x" * 70)],
    pay("deep", "high", BALANCE_MAX - 60),
    pay("deep:2", "high:2", BALANCE_MAX - 60),
    hold("held", "capped", 30),
    hold("deep", "high:2", 20),
]
PLAIN = ["ext", "ext:2", "a", "b", "credit", "capped", "held", "deep", "deep:2", "high", "high:2"]
UNUSUAL = ["limited", "yen", "no-debits", "no-credits", "frozen", "closed", "ghost", "@opening", "shop:ä", "x" * 70]


def bank_with(large_batch_rows, files=None):
    bank = Bank() if files is None else Bank(SpilledLedger(files=files))
    bank.ledger.set_large_batch_rows(large_batch_rows)
    [done] = bank.apply(SubmitTransactions([transaction("setup", *SETUP)]))
    assert done.outcomes[0].reason is Reason.OK
    return bank


@attrs.define
class Draw:
    """Draws batches for the state of a bank. Most are harmless, or pass a bound by one unit, or just reach it."""

    random: Random
    bank: Bank
    numbers: object = attrs.field(factory=count)
    sent: list = attrs.field(factory=list)

    def entry(self):
        return [self.batch() if self.random.random() < 0.9 else self.change() for _ in range(self.one_of(1, 1, 1, 3))]

    def one_of(self, *choices):
        return self.random.choice(choices)

    def change(self):
        name = self.one_of("a", "b", "capped", "credit")
        leg = self.one_of(
            hold(name, self.one_of("held", "high"), 3),
            update(name, floor=self.one_of(BALANCE_MAX, 20, 0, 0, -50), ceiling=BALANCE_MAX),
            update(name, floor=NO_FLOOR, ceiling=self.one_of(BALANCE_MIN, 150, BALANCE_MAX)),
            open_("ghost") if len(self.sent) > 200 else pay("ext", name, 50),
        )
        return SubmitTransactions([transaction(self.one_of(f"change {next(self.numbers)}", self.old_row()[0]), leg)])

    def batch(self):
        start = f"{self.one_of(next(self.numbers), self.random.randrange(400)):03}"  # it may fall into an earlier run
        rows = [[f"{start}-{next(self.numbers):05}", *row] for row in self.rows()]
        for _ in range(self.one_of(0, 0, 0, 1, 2)):
            self.spoil(rows)
        self.sent += rows
        *columns, values = zip(*rows, strict=True)
        return SubmitTransfers(*map(list, columns), to_columns(values))

    def rows(self):
        source, target = self.random.sample(PLAIN, 2)
        payer, payee = [self.bank.ledger.read(GetBalance(name)) for name in (source, target)]
        [ceiling] = [one.ceiling for one in self.bank.ledger.read(ListAccounts()).records if one.account == target]
        room = min(payer.balance - payer.held - payer.floor, ceiling - payee.balance - payee.incoming)
        match self.random.randrange(8):
            case 0 | 1 | 2 if 3 <= room < BALANCE_MAX:
                parts = (room // 3, room // 3, room - 2 * (room // 3) + self.one_of(-1, 0, 0, 1))
                return [(source, target, part, {}) for part in parts]
            case 3:  # a sum of 2**64 or a little more would look like a small one
                return [(source, target, HALF + self.one_of(0, 1), {}) for _ in range(self.one_of(1, 2, 4))]
            case 4:  # the second row needs the money of the first
                return [("ext", "b", 500, {}), ("b", "ext", 500, {})][:: self.one_of(1, -1)]
            case 5:
                return [(*self.random.sample(["yen", "yen:2"], 2), 7, {"currency": "JPY", "memo": "m"})] * 2
        return [(*self.random.sample(PLAIN, 2), self.one_of(1, 2, 9), {}) for _ in range(self.random.randint(1, 6))]

    def old_row(self):
        return self.random.choice(self.sent[-self.one_of(5, 999) :] or [["setup", "a", "b", 1, {}]])

    def spoil(self, rows):
        row, old = self.random.choice(rows), self.old_row()
        match self.random.randrange(8):
            case 0:
                rows.append(self.one_of(row, old))
            case 1:
                row[0] = old[0]
            case 2:
                row[1:] = old[2], old[1], 1, {"reverses": old[0]}
            case 3:
                row[1] = row[2]
            case 4:
                rows.reverse()
            case _:
                row[self.one_of(1, 2)] = self.random.choice(UNUSUAL)
        rows[:] = map(list, rows)


def count_results(monkeypatch, seen, owner, name):
    method = getattr(owner, name)

    def counting(*arguments):
        seen[name, result := method(*arguments)] += 1
        return result

    monkeypatch.setattr(owner, name, counting)


def shown(bank):
    """The state as text, in which a number of numpy differs from an int."""
    ledger = bank.ledger
    state = ledger.freeze()
    return repr((list(state.blocks(ledger.spilled)), state.first_balances(), ledger.read(ListTransfers(account="a"))))


@pytest.mark.parametrize("seeds", [range(1), pytest.param(range(1, 9), marks=pytest.mark.seeds)], ids=["few", "many"])
def test_outcomes_digests_snapshots_and_files_are_those_of_the_loop(monkeypatch, seeds):
    seen = Counter()
    count_results(monkeypatch, seen, AccountArrays, "move_by_sums")
    count_results(monkeypatch, seen, TransferIndex, "add_as_run")
    monkeypatch.setattr(core, "FORGET_ROWS", 5)
    for seed in seeds:
        loop, sums = [bank_with(rows, Files(file_rows=64)) for rows in (NEVER, 1 + seed % 2)]
        draw = Draw(Random(seed), loop)
        for step in range(1, 201):
            commands = draw.entry()
            outcomes = loop.apply(*commands)
            assert repr(sums.apply(*commands)) == repr(outcomes), (seed, commands)
            assert (sums.ledger.digest, sums.ledger.imbalance()) == (loop.ledger.digest, 0), (seed, commands)
            seen.update(byte for one in outcomes if isinstance(one, TransfersDone) for byte in one.outcomes)
            seen.update(why.reason for one in outcomes for why in getattr(one, "details", {}).values())
            asked = GetTransfer(draw.old_row()[0])
            assert sums.ledger.read(asked) == loop.ledger.read(asked)
            for bank in (loop, sums):
                if step % 50 == 0:
                    bank.ledger.spill()
                bank.ledger.forget(steps=1)
        assert shown(sums) == shown(loop)
        assert attrs.astuple(sums.ledger.files)[2:5] == attrs.astuple(loop.ledger.files)[2:5]
    assert min(seen[name, result] for name in ("move_by_sums", "add_as_run") for result in (True, False)) > 40
    refusals = "INSUFFICIENT_FUNDS INVALID_ACCOUNT LIMIT_EXCEEDED INVALID_REVERSAL CEILING_EXCEEDED ACCOUNT_FROZEN"
    reasons = [Reason[name] for name in f"{refusals} ACCOUNT_CLOSED CURRENCY_MISMATCH VELOCITY_EXCEEDED".split()]
    assert [one for one in reasons if not seen[one] + seen[one.number]] == []  # in a detail, or as the outcome byte
    assert min(seen[ROW_ID_CONFLICT], seen[ROW_MALFORMED]) > 0


@pytest.mark.parametrize(
    ("source", "target", "room"),
    [
        ("a", "b", 100),
        ("credit", "b", 50),
        ("held", "b", 70),
        ("ext", "capped", 60),
        ("deep:2", "b", 61),  # down to the least of 64 bits
        ("deep", "b", 41),
        ("ext", "high", 60),  # up to the greatest
        ("ext", "high:2", 40),
    ],
)
@pytest.mark.parametrize("excess", [0, 1])
def test_sums_decide_up_to_a_bound_and_the_loop_beyond_it(monkeypatch, source, target, room, excess):
    bank, seen = bank_with(1), Counter()
    count_results(monkeypatch, seen, AccountArrays, "move_by_sums")
    done = bank.submit(("t1", source, target, room - 1), ("t2", source, target, 1 + excess))
    assert seen == {("move_by_sums", not excess): 1}
    assert [byte == Reason.OK.number for byte in done.outcomes] == [True, not excess]


def test_debits_that_add_up_to_64_bits_and_a_little_do_not_count_as_that_little():
    bank = bank_with(1)
    done = bank.submit(*[(f"t{number}", "a", "b", HALF + 1) for number in range(4)])
    assert set(done.outcomes) == {Reason.INSUFFICIENT_FUNDS.number}


def test_each_large_batch_of_an_entry_is_decided_by_sums_and_indexed_as_a_run_in_any_order(monkeypatch):
    bank, seen = Bank(), Counter()
    bank.apply(create("a", 10**6), create("b"))
    count_results(monkeypatch, seen, AccountArrays, "move_by_sums")
    count_results(monkeypatch, seen, TransferIndex, "add_as_run")
    made = {name: batch(*[(f"{name}{row:04}", "a", "b", 1) for row in range(LARGE_BATCH_ROWS)]) for name in "xyz"}
    bank.apply(made["z"], batch(("lone", "a", "b", 1)), made["x"])
    bank.apply(made["y"])
    assert seen == {("move_by_sums", True): 2, ("add_as_run", True): 3}
    bank.apply(*made.values())
    assert bank.balance("b") == 3 * LARGE_BATCH_ROWS + 1


@pytest.mark.parametrize("sent", ["t1", "t2", "t3"])
def test_a_large_batch_does_not_pay_a_row_again_that_was_sent_alone(sent):
    bank = bank_with(2)
    bank.submit((sent, "a", "b", 1))
    bank.submit(*[(tx_id, "a", "b", 1) for tx_id in ("t1", "t2", "t3")])
    assert bank.balance("b") == 103


@pytest.mark.parametrize("seed", range(3))
def test_the_cache_finds_the_numbers_that_the_dict_has_while_accounts_are_opened(seed):
    """Ids begin alike and end at each width of the cache, so a cut id would be taken for another."""
    random, numbers = Random(seed), {"@opening": 0}
    cache = NumberCache(numbers)
    for longest in range(1, CACHED_BYTES_MAX + 12):
        ids = ["a" * random.randint(0, longest) + random.choice("aab0") for _ in range(40)]
        ids += ["ä"] * (longest % 9 == 0)
        for _ in range(3):
            assert cache.find(ids).tolist() == [numbers.get(id_, 0) for id_ in ids]
            for id_ in random.sample(ids, 3):
                numbers.setdefault(id_, len(numbers))


@pytest.mark.parametrize("shape", ["acct{}", "customer:{:08}:main", "00000000-0000-4000-8000-{:012x}"])
def test_the_cache_spares_the_dict_most_ids(shape):
    class Counting(dict):
        asked = 0

        def get(self, *arguments):
            self.asked += 1
            return super().get(*arguments)

    ids = [shape.format(number) for number in range(4000)]
    numbers = Counting({id_: number for number, id_ in enumerate(["@opening", *ids])})
    cache = NumberCache(numbers)
    for _ in range(3):
        numbers.asked = 0
        cache.find(ids)
    assert numbers.asked < len(ids) // 10


@pytest.mark.parametrize("balances", [[BALANCE_MAX] * 3, [BALANCE_MIN] * 2, [BALANCE_MAX, BALANCE_MAX, 2], [-1, 1]])
def test_the_imbalance_is_exact_beyond_64_bits(balances):
    bank = Bank()
    for number, balance in enumerate(balances):
        bank.create(f"a{number}")
        bank.ledger._accounts.balances[-1] = balance
    assert bank.ledger.imbalance() == sum(balances)
