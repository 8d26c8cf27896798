"""Histories with transactions, answered by the naive bank, and a judge that tries every order with that bank."""

from copy import copy
from functools import cache
from random import Random

import attrs

from bankd.simulator.history.records import (
    Balance,
    BalanceFound,
    Conflict,
    Leg,
    Limit,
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
)
from bankd.types import LINEARIZABLE, ROW_ID_CONFLICT, AccountState, LegKind, Reason
from tests.core.ledger import naive_input
from tests.core.ledger.drawn_holds import DrawWithHolds
from tests.core.ledger.drawn_transactions import Draw, Transfers
from tests.core.ledger.naive_bank import NaiveBank


def leg(kind, source="", target="", amount=0, **fields):
    fields = {name: value for name, value in fields.items() if name not in ("memo", "reference")}
    state = fields.pop("state", None)
    if "velocity" in fields:
        fields["velocity"] = [Limit(*limit) for limit in fields["velocity"]]
    return Leg(LegKind(kind), source, target, amount, state=state and AccountState(state), **fields)


def pay(source, target, amount, **fields):
    return leg("transfer", source, target, amount, **fields)


@cache
def _naive_leg(one):
    default = attrs.asdict(Leg(None), recurse=False)
    fields = {name: value for name, value in attrs.asdict(one, recurse=False).items() if value != default[name]}
    if "velocity" in fields:
        fields["velocity"] = frozenset(naive_input.Limit(*attrs.astuple(limit)) for limit in one.velocity)
    return fields


def _reason(answer):
    name, _, available = answer.partition(": ")
    return Reason[name.upper().replace(" ", "_")], int(available) if available else None


def answer(naive, operation):
    """What a client records when the naive bank answers."""
    match operation:
        case Open(account, balance):
            said = naive.create(account, balance, None)
            return Opened(said == "created", naive.index, limit_exceeded=said == "limit exceeded")
        case Transact(tx_id, legs):
            done = naive.transact(tx_id, [*map(_naive_leg, legs)], {})
            if done.answer == "conflict":
                return Conflict(())
            reason, available = _reason(done.answer)
            return Transacted(reason, done.index, done.leg, available, done.amounts)
        case Move():
            return _moved(naive, operation)
        case Balance(account):
            if account not in naive.accounts:
                return NotFound()
            return BalanceFound(naive.balances[account], naive.held(account), naive.incoming(account))
    if (row := naive.rows.get(operation.tx_id)) is None:
        return NotFound()
    (reason, available), sent = _reason(row.answer), row.sent
    if sent["kind"] not in ("transfer", "capture") or (reason is Reason.OK and not row.moved):
        return Refused("NOT_A_TRANSFER")
    amount = row.moved or sent.get("amount", 0)
    return OutcomeFound(sent["source"], sent["target"], amount, reason.status, row.index, available, reason)


def _moved(naive, move):
    statuses, decided, available, reasons = [], {}, {}, {}
    none = [""] * len(move.tx_ids)
    columns = move.sources, move.targets, move.amounts, move.currencies or none, move.reverses or none
    for row, (tx_id, *fields) in enumerate(zip(move.tx_ids, *columns, strict=True)):
        done = naive.transfer(tx_id, _naive_leg(Leg(LegKind.TRANSFER, *fields)))
        if done.answer == "conflict":
            statuses.append(ROW_ID_CONFLICT)
            continue
        decided[row], (reasons[row], left) = done.index, _reason(done.answer)
        statuses.append(reasons[row].status)
        available |= {} if left is None else {row: left}
    return Moved(bytes(statuses), decided, available, {}, reasons)


@attrs.frozen
class Traffic:
    """`spread`: over how many entries a call may last. `lost`: the share of writes without an answer."""

    entry_writes: int = 2
    spread: float = 1.0
    lost: float = 0.0
    retried: float = 0.0  # of those that are lost


def history(random, naive, operations, traffic, entries, next_time=None):
    """Entry n is decided at the time 100 n, and read at 100 n + 50. Half of the lost writes never arrive.

    With `next_time`, entries have a time of the log, and some have no write: an idle leader's, or one without commands.
    """
    records, retries, times, (write, read) = [], [], {}, operations

    def record(operation, moment, is_write):
        called, returned = (moment + sign * random.randint(1, int(100 * traffic.spread)) for sign in (-1, 1))
        if is_write and random.random() < traffic.lost:
            if random.random() < 0.5:
                answer(naive, operation)
            if random.random() < traffic.retried:
                retries.append(operation)
            return Record(0, operation, called)
        index = naive.index if not is_write or isinstance(operation, Move) else None
        result = answer(naive, operation)
        named = result.decided.values() if isinstance(result, Moved) else [getattr(result, "decided", None)]
        own_times = {one: times[one] for one in named if one in times}
        return Record(0, operation, called, returned, result, index if random.random() < 0.9 else None, own_times)

    while (entries := entries - 1) >= 0 or retries:
        naive.index += 1
        has_writes = next_time is None or random.random() < 0.8
        if next_time is not None:
            times[naive.index] = naive.time = next_time()
            if has_writes or random.random() < 0.7:
                naive.expire()
        if has_writes:
            again, moment = [retries.pop() for _ in range(len(retries))], 100 * naive.index
            records += [record(operation, moment, True) for operation in again]
            records += [record(write(), moment, True) for _ in range(random.randint(1, traffic.entry_writes))]
        records += [record(read(), 100 * naive.index + 50, False) for _ in range(random.randrange(3))]
    random.shuffle(records)
    return records


def wide_history(seed, traffic, entries, naive=None, kind=None):
    """With all that the tests of the ledger send. Holds and velocity limits come with a bank that has a time.

    Only a `kind` of draw that is given keeps its value dates.
    """
    random, naive = Random(seed), naive or NaiveBank()
    draw = (kind or (DrawWithHolds if naive.time else Draw))(random, naive, edges=0.2 * (seed % 2))

    def write():
        if len(naive.accounts) < 4:
            return Open(draw.name(), random.randrange(300))
        if random.random() < 0.7:
            tx_id, legs, _ = draw.transaction()
            undated = {} if kind else {"value_date": ""}
            return Transact(tx_id, tuple(leg(**one | undated) for one in legs))
        rows = Transfers([draw.row() for _ in range(random.randint(1, 3))], "").rows
        names = ("source", "target", "amount", "currency", "reverses")
        return Move(tuple(id_ for id_, _ in rows), *[tuple(one.get(name, "") for _, one in rows) for name in names])

    def read():
        if naive.rows and random.random() < 0.3:
            return OutcomeOf(random.choice([*draw.rows(), f"t{len(draw.sent)}"]), LINEARIZABLE)
        return Balance(draw.name(), LINEARIZABLE)

    return history(random, naive, (write, read), traffic, entries, draw.next_time if naive.time else None)


def narrow_history(seed, traffic, entries):
    """Three accounts and few values, so that the order of any two calls is likely to matter."""
    random, naive, sent = Random(seed), NaiveBank(index=1), []
    opened = [Record(0, Open(name, 3), 0, 1, answer(naive, Open(name, 3))) for name in "ab"]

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

    return opened + history(random, naive, (write, read), traffic, entries)


def _without_indexes(result):
    return attrs.evolve(result, decided=None) if hasattr(result, "decided") else result


def has_an_order(records, naive=None, tried=None):
    """Try every order that real time allows. A write of unknown outcome may be left out."""
    naive, tried = naive or NaiveBank(), [] if tried is None else tried
    if (state := (records, naive)) in tried:
        return False
    tried.append(state)
    records = [one for one in records if not isinstance(one.result, Refused)]
    first_return = min((one.return_ns for one in records if one.result is not None), default=None)
    if first_return is None:
        return True
    for place, record in enumerate(records):
        if record.call_ns <= first_return:
            after = copy(naive)
            after.accounts, after.exponents, after.rows = dict(naive.accounts), dict(naive.exponents), dict(naive.rows)
            said = _without_indexes(answer(after, record.operation))
            fits = record.result is None or said == _without_indexes(record.result)
            if fits and has_an_order(records[:place] + records[place + 1 :], after, tried):
                return True
    return False
