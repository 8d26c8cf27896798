"""Draw the calls of the clients. They use few accounts, so that all are busy, and they reuse ids.

One client opens each account at the beginning, and a few are opened again later. The other calls are spread evenly, or
many clients call at the same moment, so that writes share an entry and reads share a round. Each run makes some of its
calls during a fault or soon after. A transfer moves a little, or more than the balance. It may name an unknown account,
or break a rule so that every node refuses it. Clients sometimes use an id again, with the same fields or with others
(C03 in tests/FAULTS.md), to test that an id takes effect only once (M3 in docs/reference/guarantees.md).

A `Move` is a batch of transfers.
"""

from collections.abc import Sequence
from typing import Final

from bankd.simulator.history.records import Balance, Open, OutcomeOf
from bankd.simulator.world.clocks import MS
from bankd.simulator.world.plans.plan import READ_MODES, ClockJump, Fault, Move, Operation, Request
from bankd.simulator.world.random import PPM, Stream
from bankd.types import BALANCE_MAX, BATCH_TRANSFERS_MAX, AccountId, TxId

# Each run picks one value from each of these tuples. A repeated value is more likely.
CLIENTS: Final = (1, 2, 4, 8, 30, 100, 100, 100)
ACCOUNTS: Final = (2, 3, 6, 20)
OPERATIONS: Final = (50, 300, 1_000, 2_000)
ROWS_MAX: Final = (1, 1, 1, 5, 60)
BALANCES: Final = (0, 100, 10_000, BALANCE_MAX // 3)

SHORT_NS: Final = 20_000_000_000  # A run that is shorter than this has proportionally fewer calls.
OPENING_NS: Final = 200 * MS  # The calls that open the accounts begin before this time.
BURST_PPM: Final = 700_000  # In this share of the runs, the clients call in bursts.
BURSTS_NS: Final = (MS // 10, 5 * MS, 100 * MS)  # All clients of a burst call within one of these times.
# Each run picks one of these as the share of its calls that are made during a fault.
AT_FAULTS_PPM: Final = (200_000, 500_000, 700_000, 950_000)
AFTER_FAULT_NS: Final = 500 * MS

OPENS_AGAIN_PPM: Final = 20_000
# Each run picks one of these as its share of transfers. The other calls are reads.
MOVE_PPM: Final = (300_000, 700_000, 950_000)
UNKNOWN_ACCOUNT_PPM: Final = 20_000
SAME_ACCOUNT_PPM: Final = 50_000  # About this share of the calls has a row whose target may be its source.
REUSES_ID_PPM: Final = (0, 20_000, 200_000)
SAME_FIELDS_PPM: Final = 500_000

ROWS_REMEMBERED_MAX: Final = 64  # The ids of this many rows are kept for reuse.
UNKNOWN_ACCOUNT: Final = AccountId("nobody")

assert max(ROWS_MAX) <= BATCH_TRANSFERS_MAX

DrawnTransfer = tuple[TxId, AccountId, AccountId, int]


def draw_operations(
    stream: Stream, safety_ns: int, faults: Sequence[Fault] = (), count_max: int | None = None
) -> tuple[int, tuple[Operation, ...]]:
    """Return the number of clients, and their calls in the order of their times.

    If `count_max` is given, there are at most that many calls besides those that first open the accounts.
    """
    clients = stream.pick(CLIENTS)
    caller = Caller(stream, [AccountId(f"a{number}") for number in range(stream.pick(ACCOUNTS))])
    opens = [
        Operation(stream.below(min(OPENING_NS, safety_ns)), stream.below(clients), caller.opening(account))
        for account in caller.accounts
    ]
    count = stream.pick(OPERATIONS) * min(safety_ns, SHORT_NS) // SHORT_NS
    times = draw_times(stream, min(count, count_max or count), clients, faults, safety_ns)
    calls = [Operation(at_ns, client, caller.request()) for at_ns, client in sorted(times)]
    return clients, tuple(sorted([*opens, *calls], key=lambda operation: operation.at_ns))


def draw_times(
    stream: Stream, count: int, clients: int, faults: Sequence[Fault], safety_ns: int
) -> list[tuple[int, int]]:
    """Draw a time and a client for each call. Some times fall anywhere in the run, and the others into faults."""
    at_faults_ppm = stream.pick(AT_FAULTS_PPM) if faults else 0

    def time() -> int:
        return _at_a_fault(stream, faults, safety_ns) if stream.chance(at_faults_ppm) else stream.below(safety_ns)

    if not stream.chance(BURST_PPM):
        return [(time(), stream.below(clients)) for _ in range(count)]
    times: list[tuple[int, int]] = []
    burst_ns = stream.pick(BURSTS_NS)
    while len(times) < count:
        begins_ns = time()
        times += [(min(begins_ns + stream.below(burst_ns), safety_ns - 1), client) for client in range(clients)]
    return times[:count]


def _at_a_fault(stream: Stream, faults: Sequence[Fault], safety_ns: int) -> int:
    fault = stream.pick(faults)
    lasts_ns = 0 if isinstance(fault, ClockJump) else min(fault.for_ns, safety_ns - fault.at_ns)
    return min(fault.at_ns + stream.below(lasts_ns + AFTER_FAULT_NS), safety_ns - 1)


class Caller:
    """Draws the calls one by one."""

    def __init__(self, stream: Stream, accounts: list[AccountId]) -> None:
        self.stream = stream
        self.accounts = accounts
        self._sent_rows: list[DrawnTransfer] = []  # a sample, for reusing their ids and asking for their outcomes
        self._id_count = 0
        self.balance_max = stream.pick(BALANCES)
        self.rows_max = stream.pick(ROWS_MAX)
        self.move_ppm = stream.pick(MOVE_PPM)
        self.reuses_id_ppm = stream.pick(REUSES_ID_PPM)

    def request(self) -> Request:
        stream = self.stream
        if stream.chance(OPENS_AGAIN_PPM):
            return self.opening(stream.pick(self.accounts))
        if stream.chance(self.move_ppm):
            return self.move()
        mode = stream.pick(tuple(READ_MODES.values()))
        if stream.chance(PPM // 4) and self._sent_rows:
            return OutcomeOf(stream.pick(self._sent_rows)[0], mode)
        return Balance(self.account(), mode)

    def opening(self, account: AccountId) -> Open:
        request_id = None if self.stream.chance(PPM // 4) else self.new_id()
        return Open(account, self.stream.between(0, self.balance_max), request_id)

    def move(self) -> Move:
        rows = [self.row() for _ in range(self.stream.between(1, self.rows_max))]
        tx_ids, sources, targets, amounts = zip(*rows, strict=True)
        return Move(tx_ids, sources, targets, amounts)

    def row(self) -> DrawnTransfer:
        stream = self.stream
        source = self.account()
        fields = source, self.target(source), self.amount()
        if self._sent_rows and stream.chance(self.reuses_id_ppm):
            earlier_row = stream.pick(self._sent_rows)
            reused_id = earlier_row[0]
            return earlier_row if stream.chance(SAME_FIELDS_PPM) else (reused_id, *fields)
        row = (self.new_id(), *fields)
        self._keep(row)
        return row

    def account(self) -> AccountId:
        return UNKNOWN_ACCOUNT if self.stream.chance(UNKNOWN_ACCOUNT_PPM) else self.stream.pick(self.accounts)

    def target(self, source: AccountId) -> AccountId:
        """Draw a target. It is seldom the source, because nodes refuse a whole call that has such a row."""
        others = [account for account in self.accounts if account != source]
        return self.account() if self.stream.chance(SAME_ACCOUNT_PPM // self.rows_max) else self.stream.pick(others)

    def amount(self) -> int:
        """Draw an amount, which sometimes exceeds the balance."""
        return self.stream.between(1, max(1, self.stream.pick((10, self.balance_max // 4, self.balance_max))))

    def new_id(self) -> TxId:
        self._id_count += 1
        return TxId(f"t{self._id_count}")

    def _keep(self, row: DrawnTransfer) -> None:
        if len(self._sent_rows) < ROWS_REMEMBERED_MAX:
            self._sent_rows.append(row)
        else:
            self._sent_rows[self.stream.below(ROWS_REMEMBERED_MAX)] = row
