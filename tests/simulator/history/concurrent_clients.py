"""Make histories of clients that call one after the other, all at the same time on few accounts, from a seed.

`model` draws moments and puts calls around them; here each client waits for its answer or gives up, as real ones do. So
there are never more calls in progress than clients, besides writes of unknown outcome. Such a write takes effect soon,
late or never, and its client may ask for it later or send it again.
"""

import random

import attrs

from bankd.simulator.history.records import (
    Balance,
    BalanceFound,
    Move,
    Moved,
    NotFound,
    Open,
    Opened,
    Operation,
    OutcomeFound,
    OutcomeOf,
    Record,
    Result,
)
from bankd.types import LINEARIZABLE, AccountId, LogIndex, TransferStatus, TxId

MS = 1_000_000
SHORT = TransferStatus.COMMITTED_INSUFFICIENT_FUNDS


@attrs.frozen
class Workload:
    """Odds are of 1."""

    clients: int = 8
    accounts: int = 5
    opening: int = 1_000
    amount_max: int = 100
    reads: float = 0.25  # of the calls: balances
    outcomes: float = 0.05  # of the calls: of a client's earlier transfer
    unknown: float = 0.1  # of the writes
    resolved: float = 0.5  # of those: asked for or sent again by the client's next call
    never: float = 0.5  # of those: without effect
    late: float = 0.1  # of those: takes effect long after the client gave up
    outage: float = 0.0  # share of each second in which no write is answered, as after the loss of a leader
    latency_ms: int = 10  # at most, on each way
    indexed: bool = True  # answers name log indexes, as the product's do


@attrs.define
class Planned:
    """A call whose times are drawn. `effect_ns` is None for a write that never takes effect."""

    client: int
    operation: Operation
    call_ns: int
    effect_ns: int | None
    return_ns: int | None = None
    answer: tuple[Result, LogIndex | None] | None = None

    def record(self) -> Record:
        if self.return_ns is None or self.answer is None:
            return Record(self.client, self.operation, self.call_ns)
        return Record(self.client, self.operation, self.call_ns, self.return_ns, *self.answer)


def concurrent_history(seed: int, calls: int, shape: Workload = Workload()) -> list[Record]:
    chance = random.Random(seed)
    names = [AccountId(f"a{number}") for number in range(shape.accounts)]
    planned = [
        Planned(0, Open(name, shape.opening, TxId(f"open-{name}")), 2 * number, 2 * number, 2 * number + 1)
        for number, name in enumerate(names)
    ]
    for client in range(shape.clients):
        planned += Client(client, names, shape, chance).calls(calls // shape.clients)
    answer(planned, shape)
    return [call.record() for call in planned]


@attrs.define
class Client:
    number: int
    accounts: list[AccountId]
    shape: Workload
    chance: random.Random
    now: int = MS
    asked: list[Move] = attrs.field(factory=list)
    doubtful: Move | None = None  # of unknown outcome, to be resolved next

    def calls(self, calls: int) -> list[Planned]:
        return [self.call(self.next_operation(number)) for number in range(calls)]

    def next_operation(self, number: int) -> Operation:
        draw, shape = self.chance.random(), self.shape
        if (doubtful := self.doubtful) is not None:
            self.doubtful = None
            return doubtful if draw < 0.5 else OutcomeOf(doubtful.tx_ids[0], LINEARIZABLE)
        if draw < shape.reads:
            return Balance(self.chance.choice(self.accounts), LINEARIZABLE)
        if self.asked and draw < shape.reads + shape.outcomes:
            return OutcomeOf(self.chance.choice(self.asked).tx_ids[0], LINEARIZABLE)
        source, target = self.chance.sample(self.accounts, 2)
        amount = self.chance.randint(1, shape.amount_max)
        self.asked.append(Move((TxId(f"t{self.number}-{number}"),), (source,), (target,), (amount,)))
        return self.asked[-1]

    def call(self, operation: Operation) -> Planned:
        called = self.now + self.moment()
        effect = called + self.moment()
        answered = (
            called % (1_000 * MS) >= self.shape.outage * 1_000 * MS and self.chance.random() >= self.shape.unknown
        )
        if not isinstance(operation, Move) or answered:
            self.now = effect + self.moment()
            return Planned(self.number, operation, called, effect, self.now)
        self.now = called + 3 * self.shape.latency_ms * MS
        self.doubtful = operation if self.chance.random() < self.shape.resolved else None
        draw = self.chance.random()
        if draw < self.shape.never:
            return Planned(self.number, operation, called, None)
        return Planned(
            self.number, operation, called, effect + (50 * self.moment() if draw > 1 - self.shape.late else 0)
        )

    def moment(self) -> int:
        return self.chance.randint(1, self.shape.latency_ms * MS)


def answer(planned: list[Planned], shape: Workload) -> None:
    """Let each call take effect at its moment."""
    balances: dict[AccountId, int] = {}
    outcomes: dict[TxId, OutcomeFound] = {}
    effective = [(call.effect_ns, number, call) for number, call in enumerate(planned) if call.effect_ns is not None]
    for index, (_, _, call) in enumerate(sorted(effective), 1):
        at = LogIndex(index)
        match call.operation:
            case Open(account, balance):
                balances[account] = balance
                call.answer = Opened(True, at if shape.indexed else None), None
            case Move(tx_ids=(tx_id,)) as move:
                outcome = outcomes.setdefault(tx_id, outcomes.get(tx_id) or decide(move, balances, at))
                available = {} if outcome.available is None else {0: outcome.available}
                decided = {0: outcome.decided} if shape.indexed else {}
                call.answer = Moved(bytes([outcome.status]), decided, available), None
            case Balance(account):
                call.answer = BalanceFound(balances[account]), at if shape.indexed else None
            case OutcomeOf(tx_id):
                call.answer = outcomes.get(tx_id, NotFound()), None


def decide(move: Move, balances: dict[AccountId, int], at: LogIndex) -> OutcomeFound:
    (source,), (target,), (amount,) = move.sources, move.targets, move.amounts
    if balances[source] < amount:
        return OutcomeFound(source, target, amount, int(SHORT), at, balances[source])
    balances[source] -= amount
    balances[target] += amount
    return OutcomeFound(source, target, amount, int(TransferStatus.COMMITTED_OK), at)
