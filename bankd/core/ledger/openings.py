"""Open accounts, and record the answers to requests that have a request id (K7, K8).

`Ledger.apply` passes each `CreateAccount` to `Openings.decide`. The request id is an optional idempotency key. The
system account `@opening` pays the opening balance, so that all balances still add up to 0.

The first rule that applies decides:

1. The request is malformed (K5, K6): `Malformed`. Nothing is recorded.
2. The request id is recorded: the first answer again, or `RequestConflict` if a field differs.
3. The account exists: success = false. It keeps its balance.
4. `@opening` cannot pay the opening balance without leaving the signed 64-bit range (K9): success = false,
   `limit_exceeded`.
5. Otherwise the account is opened: success = true.

Answers 3 to 5 are recorded if there is a request id (K10), so the same request always gets the same answer. Without a
request id nothing is recorded, and a retry of a successful opening is told that the account exists. A request id and a
transfer id may be equal: they are separate namespaces.

A client that opens an account "unless it exists" records a request each time. So the oldest requests leave the memory
for history files, as transfers do.

See docs/reference/rules.md for codes such as K7.
"""

from array import array
from collections.abc import Mapping
from struct import pack

import attrs

from bankd.core.ledger.commands import AccountCreated, CreateAccount, Malformed, RequestConflict
from bankd.core.ledger.spilled import RecordedRequest
from bankd.core.ledger.state.accounts import OPENING_NUMBER, Accounts
from bankd.core.ledger.state.blocks import RequestAnswer, RequestRows
from bankd.core.ledger.validation import validate_create_account
from bankd.types import AccountId, LogIndex, TimeNs, TxId


@attrs.define(eq=False)
class Openings:
    """Owns the recorded requests: their columns, and the row of each request id.

    Invariant: rows are in the order in which the requests were decided. A row never changes. Those before `first_row`
    are in history files, and the columns begin there.
    """

    _accounts: Accounts
    first_row: int = 0
    _row_by_id: dict[TxId, int] = attrs.field(factory=dict)
    _ids: list[TxId] = attrs.field(factory=list)
    _account_ids: list[AccountId] = attrs.field(factory=list)  # the account that was to be opened
    _initial_balances: "array[int]" = attrs.field(factory=lambda: array("q"))
    _indexes: "array[int]" = attrs.field(factory=lambda: array("Q"))  # the log index of the first answer
    _answers: bytearray = attrs.field(factory=bytearray)  # one `RequestAnswer` per row

    def __len__(self) -> int:
        """Return the number of requests that were ever recorded, history files included."""
        return self.first_row + len(self._ids)

    def decide(
        self,
        command: CreateAccount,
        index: LogIndex,
        time_ns: TimeNs,
        trace: list[bytes],
        spilled: Mapping[str, RecordedRequest],
    ) -> AccountCreated | RequestConflict | Malformed:
        """Open the account, or return why not.

        Append what the state digest must cover to `trace`. `spilled` has the request, if a history file has it.
        """
        if validate_create_account(command) is not None:
            trace.append(b"malformed")
            return Malformed()
        outcome = self.recorded_answer(command, spilled) or self._decide_new(command, index, time_ns)
        self._trace(command, outcome, trace)
        return outcome

    def rows(self, begin: int, end: int) -> RequestRows:
        assert begin >= self.first_row, f"request {begin} is in a history file"
        span = slice(begin - self.first_row, end - self.first_row)
        return RequestRows(
            ids=self._ids[span],
            accounts=self._account_ids[span],
            initial_balances=self._initial_balances[span],
            indexes=self._indexes[span],
            answers=bytes(self._answers[span]),
        )

    def extend(self, rows: RequestRows) -> bool:
        """Append requests from a snapshot. Return whether all their ids are new."""
        first = len(self)
        self._row_by_id.update(zip(rows.ids, range(first, first + len(rows.ids)), strict=True))
        self._ids += rows.ids
        self._account_ids += map(self._accounts.interned, rows.accounts)
        self._initial_balances += rows.initial_balances
        self._indexes += rows.indexes
        self._answers += rows.answers
        return len(self._row_by_id) == len(self._ids)

    def forget(self, end: int, *, is_last: bool) -> None:
        """Forget the rows before row `end`. They are in history files.

        The caller may forget many rows in several calls. It sets `is_last` in the final one, to free the memory.
        """
        count = end - self.first_row
        self.first_row = end
        for request_id in self._ids[:count]:
            del self._row_by_id[request_id]
        for column in (self._ids, self._account_ids, self._initial_balances, self._indexes, self._answers):
            del column[:count]
        if is_last:
            self._row_by_id = dict(self._row_by_id)  # A dict does not shrink when keys are deleted, so copy it.

    def find(self, request_id: TxId) -> RecordedRequest | None:
        """Return the request with this id, if it is in memory."""
        row = self._row_by_id.get(request_id)
        if row is None:
            return None
        offset = row - self.first_row
        return RecordedRequest(
            self._account_ids[offset], self._initial_balances[offset], self._answers[offset], self._indexes[offset]
        )

    def find_write_index(self) -> int | None:
        """Return the log index of the newest request: 0 if there is none, and None if it has left the memory."""
        if self._indexes:
            return self._indexes[-1]
        return None if self.first_row else 0

    def recorded_answer(
        self, command: CreateAccount, spilled: Mapping[str, RecordedRequest]
    ) -> AccountCreated | RequestConflict | None:
        """Return the answer to a request whose id is recorded, or None if the request is new."""
        if command.request_id is None:
            return None
        first = self.find(command.request_id) or spilled.get(command.request_id)
        if first is None:
            return None
        same = {
            "account": first.account == command.account,
            "initial_balance": first.initial_balance == command.initial_balance,
        }
        differs = tuple(field for field, equal in same.items() if not equal)
        return RequestConflict(differs) if differs else _answer(first.answer, first.index)

    def _decide_new(self, command: CreateAccount, index: LogIndex, time_ns: TimeNs) -> AccountCreated:
        answer = self._open(command, index, time_ns)
        if command.request_id is not None:
            self._record(command.request_id, command, answer)
        return answer

    def _record(self, request_id: TxId, command: CreateAccount, answer: AccountCreated) -> None:
        self._row_by_id[request_id] = len(self)
        self._ids.append(request_id)
        self._account_ids.append(self._accounts.interned(command.account))
        self._initial_balances.append(command.initial_balance)
        self._indexes.append(answer.index)
        self._answers.append(_answer_number(answer))

    def _open(self, command: CreateAccount, index: LogIndex, time_ns: TimeNs) -> AccountCreated:
        if command.account in self._accounts.numbers:
            return AccountCreated(success=False, index=index)
        if not self._accounts.can_fund(command.initial_balance):
            return AccountCreated(success=False, index=index, limit_exceeded=True)
        self._accounts.open(command.account, command.initial_balance, index, time_ns)
        return AccountCreated(success=True, index=index)

    def _trace(self, command: CreateAccount, outcome: AccountCreated | RequestConflict, trace: list[bytes]) -> None:
        trace += (
            _outcome_bytes(outcome),
            command.account.encode(),
            (command.request_id or "").encode(),
            pack("<q", command.initial_balance),
            pack("<q", self._accounts.balance(command.account) or 0),
            pack("<q", self._accounts.balances[OPENING_NUMBER]),
        )


def _outcome_bytes(outcome: AccountCreated | RequestConflict) -> bytes:
    if isinstance(outcome, RequestConflict):
        return ",".join(outcome.differs).encode()
    return pack("<2?Q", outcome.success, outcome.limit_exceeded, outcome.index)


def _answer_number(answer: AccountCreated) -> RequestAnswer:
    if answer.success:
        return RequestAnswer.OPENED
    return RequestAnswer.LIMIT_EXCEEDED if answer.limit_exceeded else RequestAnswer.EXISTED


def _answer(number: int, index: int) -> AccountCreated:
    """Rebuild the answer for a retry from a stored `RequestAnswer`."""
    return AccountCreated(
        success=number == RequestAnswer.OPENED,
        index=LogIndex(index),
        limit_exceeded=number == RequestAnswer.LIMIT_EXCEEDED,
        repeated=True,
    )
