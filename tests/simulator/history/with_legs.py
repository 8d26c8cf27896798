"""Histories with transactions, answered by the reference bank, and a checker that tries every order with that bank."""

from functools import cache
from random import Random

import attrs

from bankd.core.labels import pack_labels
from bankd.core.ledger import commands
from bankd.core.velocity import pack_limits
from bankd.simulator.history.records import (
    Balance,
    BalanceFound,
    Conflict,
    Move,
    Moved,
    NotFound,
    Open,
    Opened,
    OutcomeFound,
    OutcomeOf,
    Record,
    Refused,
    Transact,
    Transacted,
    transactions_of,
)
from bankd.simulator.reference.bank import ReferenceBank, for_rules
from bankd.simulator.reference.validity import broken_rule
from bankd.simulator.reference.values import Leg
from bankd.simulator.world.draw.transactions import make_leg
from bankd.types import LINEARIZABLE, ROW_ID_CONFLICT, AccountState, LegKind
from bankd.values.velocity_limits import Limit
from tests.core.ledger.aimed_calls import Aimed, AimedWithPeriods


def leg(kind, source="", target="", amount=0, **fields):
    state = fields.pop("state", None)
    if "velocity" in fields:
        fields["velocity"] = [Limit(*limit) for limit in fields["velocity"]]
    return Leg(LegKind(kind), source, target, amount, state=state and AccountState(state), **fields)


def pay(source, target, amount, **fields):
    return leg("transfer", source, target, amount, **fields)


def bank_at(time_ns=0, books=None):
    """Return a reference bank in its first entry."""
    bank = ReferenceBank()
    bank.books = books or bank.books
    bank.begin_entry(1, time_ns)
    return bank


@cache
def _as_sent(transaction):
    def sent(one):
        packed = {"account_labels": pack_labels(one.account_labels)}
        packed["velocity"] = one.velocity is not None and pack_limits(one.velocity)
        return make_leg(**attrs.asdict(one, recurse=False) | packed)

    return commands.Transaction(transaction.tx_id, [*map(sent, transaction.legs)])


def _decide(bank, transaction):
    [done] = bank.decide(commands.SubmitTransactions([_as_sent(transaction)])).outcomes
    return done


def answer(bank, operation):
    """What a client records when the reference bank answers."""
    match operation:
        case Open(name, balance):
            created = bank.decide(commands.CreateAccount(name, balance))
            return Opened(created.success, created.index, created.limit_exceeded)
        case Transact():
            if (done := _decide(bank, operation)).reason is None:
                return Conflict(())
            return Transacted(done.reason, done.index, done.leg, done.available, done.amounts)
        case Move():
            rows = [_decide(bank, one) for one in transactions_of(operation)]
            decided = {row: done for row, done in enumerate(rows) if done.reason is not None}
            return Moved(
                bytes(ROW_ID_CONFLICT if done.reason is None else done.reason.status for done in rows),
                decided={row: done.index for row, done in decided.items()},
                available={row: done.available for row, done in decided.items() if done.available is not None},
                reasons={row: done.reason for row, done in decided.items()},
            )
        case Balance(name):
            account = bank.books.accounts.get(name)
            return NotFound() if account is None else BalanceFound(account.balance, account.held, account.incoming)
    if operation.tx_id not in bank.rows:
        return NotFound()
    if (row := bank.rows[operation.tx_id].record).kind not in (LegKind.TRANSFER, LegKind.CAPTURE):
        return Refused("NOT_A_TRANSFER")
    return OutcomeFound(row.source, row.target, row.amount, row.status, row.index, row.available, row.reason)


@attrs.frozen
class Traffic:
    """`spread`: over how many entries a call may last. `lost`: the share of writes without an answer."""

    entry_writes: int = 2
    spread: float = 1.0
    lost: float = 0.0
    retried: float = 0.0  # of those that are lost


def history(random, bank, operations, traffic, entries, next_time=None):
    """Entry n is decided at the time 100 n, and read at 100 n + 50. Half of the lost writes never arrive.

    With `next_time`, entries have a time of the log, and some have no write: an idle leader's, or one without commands.
    """
    records, retries, times, (write, read) = [], [], {}, operations

    def record(operation, moment, is_write):
        called, returned = (moment + sign * random.randint(1, int(100 * traffic.spread)) for sign in (-1, 1))
        if is_write and random.random() < traffic.lost:
            if random.random() < 0.5:
                answer(bank, operation)
            if random.random() < traffic.retried:
                retries.append(operation)
            return Record(0, operation, called)
        index = bank.index if not is_write or isinstance(operation, Move) else None
        result = answer(bank, operation)
        named = result.decided.values() if isinstance(result, Moved) else [getattr(result, "decided", None)]
        own_times = {one: times[one] for one in named if one in times}
        return Record(0, operation, called, returned, result, index if random.random() < 0.9 else None, own_times)

    while (entries := entries - 1) >= 0 or retries:
        index, has_writes = bank.index + 1, next_time is None or random.random() < 0.8
        times |= {} if next_time is None else {index: next_time()}
        if has_writes or random.random() < 0.7:
            bank.begin_entry(index, times.get(index, 0))
        else:
            bank.index, bank.time_ns = index, times[index]
        if has_writes:
            again, moment = [retries.pop() for _ in range(len(retries))], 100 * bank.index
            records += [record(operation, moment, True) for operation in again]
            records += [record(write(), moment, True) for _ in range(random.randint(1, traffic.entry_writes))]
        records += [record(read(), 100 * bank.index + 50, False) for _ in range(random.randrange(3))]
    random.shuffle(records)
    return records


def wide_history(seed, traffic, entries, bank=None, kind=Aimed):
    """With all valid calls that the ledger's tests send. Only a history that closes periods keeps its value dates."""
    random, bank = Random(seed), bank or bank_at()
    draw, ready = kind(seed, bank, edges=0.2 * (seed % 2)), []
    undated = {} if kind is AimedWithPeriods else {"value_date": ""}

    def operations(command):
        if isinstance(command, commands.CreateAccount):
            return [Open(command.account, command.initial_balance)]
        if isinstance(command, commands.SubmitTransfers):
            texts = [command.optional.get(name, ()) for name in ("currency", "reverses")]
            move = Move(*map(tuple, (*command.columns[:4], *texts)))
            return [] if any(broken_rule(_as_sent(one)) for one in transactions_of(move)) else [move]
        return [
            Transact(one.tx_id, tuple(attrs.evolve(for_rules(its), **undated) for its in one.legs))
            for one in command.transactions
            if not broken_rule(one)
        ]

    def write():
        while not ready:
            ready.extend(operations(draw.command()))
        return ready.pop(0)

    def read():
        if bank.rows and random.random() < 0.3:
            return OutcomeOf(random.choice([*bank.rows, f"t{len(bank.rows)}"]), LINEARIZABLE)
        return Balance(random.choice([*sorted(bank.touched.get(bank.index, ())), "a0", "c0"]), LINEARIZABLE)

    return history(random, bank, (write, read), traffic, entries, draw.next_time if bank.time_ns else None)


def narrow_history(seed, traffic, entries):
    """Three accounts and few values, so that the order of any two calls is likely to matter."""
    random, bank, sent = Random(seed), bank_at(), []
    opened = [Record(0, Open(name, 3), 0, 1, answer(bank, Open(name, 3))) for name in "ab"]

    def one_leg():
        source, target = random.sample("aabbc" if random.random() < 0.3 else "ab", 2)
        target = target if target != source else "c"
        flags = random.choice([{}, {}, {}, {"up_to": True}, {"force": True}, {"currency": "EUR"}, {"reverses": "t0"}])
        return random.choice([
            *[pay(source, target, random.randint(1, 4), **flags)] * 5,
            *[leg("update", "a", floor=random.choice([-2, 0, 2]))] * 2,
            leg("update", "a", state=random.choice(["open", "frozen"])),
            leg("update", target, ceiling=random.choice([4, 9])),
            leg("open", "c", exist_ok=True, floor=random.choice([-2, 0])),
            leg("check", source, available_min=3),
            leg("currency", currency="EUR", exponent=2, is_default=True),
        ])  # fmt: skip

    def write():
        if sent and random.random() < 0.15:
            tx_id, legs = attrs.astuple(random.choice(sent), recurse=False)
            return Transact(tx_id, tuple(attrs.evolve(one, currency="") if one.amount else one for one in legs))
        sent.append(Transact(f"t{len(sent)}", tuple(one_leg() for _ in range(random.choice([1, 1, 2])))))
        if random.random() < 0.2:
            return Move((sent[-1].tx_id, f"m{len(sent)}"), ("a", "b"), ("b", "a"), (random.randint(1, 4), 2))
        return sent[-1]

    def read():
        if random.random() < 0.25:
            return OutcomeOf(random.choice(sent).tx_id + random.choice(["", "#2"]), LINEARIZABLE)
        return Balance(random.choice("aabbc"), LINEARIZABLE)

    return opened + history(random, bank, (write, read), traffic, entries)


def _without_indexes(result):
    return attrs.evolve(result, decided=None) if hasattr(result, "decided") else result


def _after(operations):
    bank = bank_at()
    for operation in operations:
        answer(bank, operation)
    return bank


def has_an_order(records, before=(), tried=None):
    """Try every order that real time allows. A write of unknown outcome may be left out."""
    bank, tried = _after(before), [] if tried is None else tried
    if (state := (records, bank.books, bank.rows)) in tried:
        return False
    tried.append(state)
    records = [one for one in records if not isinstance(one.result, Refused)]
    first_return = min((one.return_ns for one in records if one.result is not None), default=None)
    if first_return is None:
        return True
    for place, record in enumerate(records):
        if record.call_ns <= first_return:
            said = _without_indexes(answer(_after(before), record.operation))
            fits = record.result is None or said == _without_indexes(record.result)
            if fits and has_an_order(records[:place] + records[place + 1 :], (*before, record.operation), tried):
                return True
    return False
