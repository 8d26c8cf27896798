"""Translate the calls of a plan into the requests that nodes receive, and into the records of a history."""

from typing import Final, assert_never

import attrs

from bankd.core.ledger.commands import AccountCreated, Malformed, RequestConflict, SubmitTransfers, TransfersDone
from bankd.core.ledger.queries import BalanceFound, TransferFound
from bankd.core.replica.effects import ReadDone, Result
from bankd.errors import Refusal
from bankd.simulator.history import records
from bankd.simulator.history.records import Balance, Open, Operation, OutcomeOf, Record
from bankd.simulator.world.plans.plan import Move, Request
from bankd.types import AtLeast, LogIndex, TransferStatus
from bankd.wire import client_codec
from bankd.wire.methods import Method

_TEXTS: Final = frozenset({"memo", "reference", "reverses"})
_INVALID_REVERSAL: Final = TransferStatus.COMMITTED_INVALID_REVERSAL


def resolved(request: Request, seen_index: LogIndex) -> Request:
    """Let a read of the client's own writes ask for `seen_index`, the highest index that the client knows."""
    if isinstance(request, Balance | OutcomeOf) and isinstance(request.mode, AtLeast):
        return attrs.evolve(request, mode=AtLeast(seen_index))
    return request


def batch_of(move: Move) -> SubmitTransfers:
    optional = {"memo": move.memos, "reference": move.references, "reverses": move.reverses}
    present = {name: column for name, column in optional.items() if column}
    return SubmitTransfers(move.tx_ids, move.sources, move.targets, move.amounts, present)


def encoded(request: Request) -> tuple[Method, bytes]:
    match request:
        case Open(account=account, balance=balance, request_id=request_id):
            return Method.CREATE_ACCOUNT, client_codec.encode_create_account(account, balance, request_id)
        case Move():
            return Method.SUBMIT_TRANSFERS, client_codec.encode_submit_transfers(*batch_of(request).columns)
        case Balance(account=account, mode=mode):
            return Method.GET_BALANCE, client_codec.encode_get_balance(account, mode)
        case OutcomeOf(tx_id=tx_id, mode=mode):
            return Method.GET_TRANSFER_STATUS, client_codec.encode_get_transfer_status(tx_id, mode)
        case _:
            assert_never(request)


@attrs.define(eq=False)
class HistoryRecorder:
    """Records all calls in their order, including those without an answer.

    Limits: a history has no memos, references and reversals. If a transfer differs from the recorded one by them alone,
    or is refused as a reversal, the history says that its outcome is unknown. The judges check these transfers instead
    (`judges.state.bank`).
    """

    history: list[Record] = attrs.field(factory=list)
    # This maps the number of a call in progress to its place in the history.
    _places: dict[int, int] = attrs.field(factory=dict)

    def called(self, now_ns: int, client: int, number: int, request: Request) -> None:
        self._places[number] = len(self.history)
        operation: Operation = request
        if isinstance(request, Move):
            operation = records.Move(request.tx_ids, request.sources, request.targets, request.amounts)
        self.history.append(Record(client, operation, now_ns))

    def answered(self, now_ns: int, number: int, result: Result | None) -> LogIndex:
        """Record the end of a call, whose result is None if it is unknown. Return the answer's log index, or 0."""
        place = self._places.pop(number)
        if result is None or _is_about_texts(result):
            return LogIndex(0)
        index = result.index if isinstance(result, TransfersDone | ReadDone) else None
        before = self.history[place]
        self.history[place] = attrs.evolve(before, return_ns=now_ns, result=_answer(before, result), index=index)
        return index or LogIndex(0)


def _answer(call: Record, result: Result) -> records.Result:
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
            return _moved(result)
        case ReadDone(answer=BalanceFound(balance=balance)):
            return records.BalanceFound(balance)
        case ReadDone(answer=TransferFound(record=found)):
            return records.OutcomeFound(
                found.source, found.target, found.amount, found.status, found.index, found.available
            )
        case ReadDone():
            return records.NotFound()
        case _:
            raise AssertionError(f"{call.operation} was answered with {result}")


def _is_about_texts(result: Result) -> bool:
    match result:
        case TransfersDone(outcomes=outcomes, details=details):
            differs = [set(detail.differs) for detail in details.values() if detail.differs]
            return _INVALID_REVERSAL in outcomes or any(fields <= _TEXTS for fields in differs)
        case ReadDone(answer=TransferFound(record=found)):
            return found.status is _INVALID_REVERSAL
        case _:
            return False


def _moved(done: TransfersDone) -> records.Moved:
    if not done.details:
        return records.Moved(done.outcomes)
    details = done.details.items()
    return records.Moved(
        done.outcomes,
        decided={row: detail.index for row, detail in details if detail.index != done.index},
        available={row: detail.available for row, detail in details if detail.available is not None},
        differs={
            row: tuple(field for field in detail.differs if field not in _TEXTS)
            for row, detail in details
            if detail.differs
        },
    )
