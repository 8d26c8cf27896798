"""Record the calls of a run as a history, for the checkers that see only what clients asked and got.

Each simulated client calls `called` and `answered` for every attempt. This module converts the requests and responses
to the types of `history/records.py`.

Limits:
- A history has no memos, references or labels of transactions. It has value dates only if the run closes periods, and
  only on legs. A call may reuse an id, and differ from the first call only in these four fields. The history cannot
  explain that id conflict, so it records the call's outcome as unknown.
- In a run without transactions, the history also leaves out which transfer a reversal pays back. An id conflict in only
  that field is then recorded as unknown, too, and so is a refusal with INVALID_REVERSAL.
- A history cannot say which accounts a caller manages. A run in which that matters has no history.
- Of the reads, it has only balances and the outcomes of transfers.

The run's own checkers cover what the history leaves out (`checkers.state.bank`).
"""

from typing import Final

import attrs

from bankd.core.ledger.commands import (
    AccountCreated,
    Malformed,
    RequestConflict,
    Transaction,
    TransactionDone,
    TransactionsDone,
    TransfersDone,
)
from bankd.core.ledger.queries import BalanceFound, TransferFound
from bankd.core.replica.effects import ReadDone, Result
from bankd.errors import Refusal
from bankd.simulator.history import records
from bankd.simulator.history.records import Operation, Record
from bankd.simulator.reference.bank import for_rules, rows_sent
from bankd.simulator.reference.values import Leg
from bankd.simulator.world.plans.plan import Ask, Move, Plan, Request, Submit
from bankd.types import PAYMENT_KINDS, LegKind, LogIndex, Reason

UNRECORDED: Final = frozenset({"memo", "reference", "value_date", "labels"})

Times = dict[LogIndex, int]
# The kinds of legs, and the values of legs, that make outcomes depend on the time.
TIMED_KINDS: Final = frozenset({LegKind.HOLD, LegKind.EXTEND, LegKind.CAPTURE, LegKind.RELEASE, LegKind.CLOSE_PERIOD})
TIMED_VALUES: Final = frozenset({"velocity", "spend_until"})


class HistoryRecorder:
    """Records all calls in their order, including those without an answer."""

    def __init__(self, plan: Plan) -> None:
        submits = [operation.request for operation in plan.operations if isinstance(operation.request, Submit)]
        self.history: list[Record] = []
        # `unforced` has the accounts that the caller does not manage, which a history cannot express.
        self._is_recording = not any(submit.unforced for submit in submits)
        self._unrecorded = UNRECORDED if submits else UNRECORDED | {"reverses"}
        legs = [leg for submit in submits for transaction in submit.transactions for leg in transaction.legs]
        # A run whose legs may depend on the time records each entry's time.
        self._needs_times = any(leg.kind in TIMED_KINDS or leg.values.keys() & TIMED_VALUES for leg in legs)
        self._needs_value_dates = any(leg.kind is LegKind.CLOSE_PERIOD for leg in legs)
        # This maps the number of a call in progress to its positions in the history: one for each transaction.
        self._positions: dict[int, range] = {}

    def called(self, now_ns: int, client: int, number: int, request: Request) -> None:
        operations = self._operations(request) if self._is_recording else []
        self._positions[number] = range(len(self.history), len(self.history) + len(operations))
        self.history += [Record(client, operation, now_ns) for operation in operations]

    def answered(self, now_ns: int, number: int, result: Result | None) -> LogIndex:
        """Record the end of a call, whose result is None if it is unknown. Return the answer's log index, or 0."""
        positions = self._positions.pop(number)
        if isinstance(result, TransactionsDone):
            # In a run without a history, `positions` is empty, so the lengths differ.
            for position, outcome in zip(positions, result.outcomes, strict=self._is_recording):
                self._answer(position, now_ns, self._transacted(outcome), _times(outcome))
            return max(outcome.index for outcome in result.outcomes)
        if result is None or (answer := self._result(result)) is None:
            return LogIndex(0)
        index = result.index if isinstance(result, TransfersDone | ReadDone) else None
        recorded_index = None if isinstance(answer, records.Refused) else index
        for position in positions:
            self._answer(position, now_ns, answer, _times(result), recorded_index)
        return index or LogIndex(0)

    def _answer(
        self, position: int, now_ns: int, result: records.Result | None, times: Times, index: LogIndex | None = None
    ) -> None:
        if result is not None:
            record = self.history[position]
            times = times if self._needs_times else {}
            self.history[position] = attrs.evolve(record, return_ns=now_ns, result=result, index=index, times=times)

    def _operations(self, request: Request) -> list[Operation]:
        match request:
            case Move():
                columns = request.tx_ids, request.sources, request.targets, request.amounts
                reverses = () if "reverses" in self._unrecorded else request.reverses
                return [records.Move(*columns, request.currencies, reverses)]
            case Submit(transactions=transactions):
                return [records.Transact(transaction.tx_id, self._legs(transaction)) for transaction in transactions]
            case Ask():
                return []
            case _:
                return [request]

    def _legs(self, transaction: Transaction) -> tuple[Leg, ...]:
        legs = [for_rules(leg) for leg in rows_sent(transaction).values() if leg.kind is not LegKind.TRANSACTION]
        return tuple(legs if self._needs_value_dates else [attrs.evolve(leg, value_date="") for leg in legs])

    def _result(self, result: Result) -> records.Result | None:
        """Return what the history says of an answer, or None if it must say that the outcome is unknown."""
        match result:
            case Refusal(reason=reason):
                return records.Refused(reason)
            case Malformed():
                return records.Refused("MALFORMED")
            case AccountCreated(success=success, index=index, limit_exceeded=limit_exceeded):
                return records.Opened(success, index, limit_exceeded)
            case RequestConflict(differs=differs):
                return records.Conflict(differs)
            case TransfersDone():
                return self._moved(result)
            case ReadDone(answer=BalanceFound(balance=balance, held=held, incoming=incoming)):
                return records.BalanceFound(balance, held, incoming)
            case ReadDone(answer=TransferFound(record=row)) if row.kind not in PAYMENT_KINDS:
                return records.Refused("NOT_A_TRANSFER")
            case ReadDone(answer=TransferFound(record=row)):
                specific_reason = None if row.reason.number == row.status else row.reason
                found = records.OutcomeFound(
                    row.source, row.target, row.amount, row.status, row.index, row.available, specific_reason
                )
                return None if self._is_unexplained(row.status) else found
            case ReadDone():
                return records.NotFound()
            case _:
                raise AssertionError(f"a client was answered with {result}")

    def _moved(self, done: TransfersDone) -> records.Moved | None:
        details = done.details.items()
        differs = {row: self._recorded_fields(detail.differs) for row, detail in details if detail.differs}
        # A row has an empty tuple if its id conflict is only in fields that the history leaves out.
        if not all(differs.values()) or any(map(self._is_unexplained, done.outcomes)):
            return None
        return records.Moved(
            done.outcomes,
            decided={row: detail.index for row, detail in details if detail.index != done.index},
            available={row: detail.available for row, detail in details if detail.available is not None},
            differs=differs,
            reasons={row: detail.reason for row, detail in details if detail.reason is not None},
        )

    def _transacted(self, done: TransactionDone) -> records.Result | None:
        if done.reason is not None:
            return records.Transacted(done.reason, done.index, done.leg, done.available, done.amounts)
        differs = self._recorded_fields(done.differs)
        return records.Conflict(differs) if differs else None

    def _recorded_fields(self, fields: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(field for field in fields if field not in self._unrecorded)

    def _is_unexplained(self, status: int) -> bool:
        """Whether this status refuses a reversal, which a history without reversals cannot explain."""
        return status == Reason.INVALID_REVERSAL.number and "reverses" in self._unrecorded


def _times(answer: Result | TransactionDone) -> Times:
    """Return the time of each log entry that an answer names. Rules that read the time need them."""
    match answer:
        case TransactionDone():
            return {answer.index: answer.time_ns}
        case TransfersDone():
            return {answer.index: answer.time_ns} | {
                row_detail.index: row_detail.time_ns for row_detail in answer.details.values()
            }
        case ReadDone(answer=TransferFound(record=row)):
            return {row.index: row.time_ns}
        case _:
            return {}
