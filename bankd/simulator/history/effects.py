"""Combine the answers of related calls (a `calls.Component`), to find out what each call did and when.

The result is a list of `Effect`s, which the history checkers then try to put in order. Every call is reduced to rows
like those of a batch of transfers. An opening is a row that pays from the system account `@opening`. A read of a
balance is a row whose source and target are the account, and whose amount is the balance.

If the answer to a write was lost, a retry or a lookup of its id may still show its outcome, and that it was decided by
then. If a lookup does not find an id, the id was decided later or never. So most writes get an outcome and a time
interval here. Only writes that no answer mentions stay unknown.

If two answers exclude each other, no order can explain them, and `effects_of` raises `Contradiction`.
"""

from collections.abc import Iterator, Sequence
from typing import Final

import attrs

from bankd.simulator.history.bank import ACCOUNT_EXISTED, OPENED, Asked
from bankd.simulator.history.calls import Component, HistoryCall
from bankd.simulator.history.real_time import NEVER
from bankd.simulator.history.records import (
    Balance,
    BalanceFound,
    Move,
    Moved,
    NotFound,
    Open,
    Opened,
    OutcomeFound,
    OutcomeOf,
)
from bankd.types import OPENING_ACCOUNT, ROW_ID_CONFLICT, AccountId, TransferStatus

# The statuses of the rows that stand for reads: the account was found, or was not. They extend TransferStatus.
BALANCE_READ: Final = 1003
NO_ACCOUNT_READ: Final = 1004

Key = tuple[str, str | int]  # an id as in `calls.Name`, or ("open", call number) for an opening without a request id
# Source, target, amount, status (None if unknown), and the source's balance after a refusal for insufficient funds.
DecidedRow = tuple[AccountId, AccountId, int, int | None, int | None]


@attrs.define(eq=False)
class Effect:
    """What one call decided or read, at some time between `called` and `returned`.

    `returned` is None if the call may never have taken effect. The log `index` is only a hint for which order to try
    first. `changes` has the net amount that the call adds to each account.
    """

    number: int  # its index in the list of effects
    call: HistoryCall
    keys: tuple[Key, ...]  # the ids that it decides
    rows: tuple[DecidedRow, ...]
    called: int
    returned: int | None
    index: int | None
    due: int = 0  # the time by which it must have taken effect; `readings.in_order` sets it
    accounts: tuple[AccountId, ...] = attrs.field(init=False)
    changes: dict[AccountId, int] = attrs.field(init=False)

    def __attrs_post_init__(self) -> None:
        self.changes = {}
        names = (name for source, target, _, _, _ in self.rows for name in (source, target) if name != OPENING_ACCOUNT)
        self.accounts = tuple(dict.fromkeys(names))
        for source, target, amount, status, _ in self.rows:
            if status in (None, TransferStatus.COMMITTED_OK, OPENED):
                self.changes[source] = self.changes.get(source, 0) - amount
                self.changes[target] = self.changes.get(target, 0) + amount

    @property
    def reads(self) -> bool:
        """Whether this is a read of a balance. A read sees the state after the whole entry at its index."""
        _, _, _, status, _ = self.rows[0]
        return status in (BALANCE_READ, NO_ACCOUNT_READ)

    @property
    def seen(self) -> tuple[AccountId, int] | None:
        """The account whose balance the answer names, and that balance."""
        source, _, amount, status, available = self.rows[0]
        if len(self.rows) > 1 or status == NO_ACCOUNT_READ:
            return None
        if status == BALANCE_READ:
            return source, amount
        return None if available is None else (source, available)


class Contradiction(Exception):
    """No order can explain these calls' answers. `promise` is the broken guarantee (docs/reference/guarantees.md)."""

    def __init__(self, promise: str, text: str, *calls: HistoryCall) -> None:
        super().__init__(text)
        self.promise = promise
        self.text = text
        self.calls = calls


@attrs.define
class IdAnswers:
    """What all answers say about one id.

    That is its outcome, the first return that mentions it, and the last call that did not find it.
    """

    outcome: tuple[Asked, int] | None = None  # (source, target, amount) and the status; None if no answer gives them
    available: int | None = None  # the source's balance, if a refusal reported it
    outcome_call: HistoryCall | None = None  # a call whose answer has the outcome
    first: HistoryCall | None = None  # the call that returned first among those whose answers mention the id
    returned: int = NEVER  # when `first` returned
    absent: HistoryCall | None = None  # the latest lookup that did not find the id
    index: int | None = None  # the log index at which the id was decided
    # For each set of fields that was sent with this id: the first call that sent it, and the row in that call.
    senders: dict[Asked, tuple[HistoryCall, int]] = attrs.field(factory=dict)

    def add(
        self, call: HistoryCall, outcome: tuple[Asked, int] | None, available: int | None, index: int | None
    ) -> None:
        """Merge one answer about this id. `outcome` is None for an id conflict, which shows only that the id exists."""
        assert call.return_ns is not None
        if call.return_ns < self.returned:
            self.returned, self.first = call.return_ns, call
        if outcome is None:
            return
        balances_differ = self.available != available and None not in (self.available, available)
        if self.outcome_call is not None and (self.outcome != outcome or balances_differ):
            raise Contradiction("M3", "two answers give two outcomes of one id", self.outcome_call, call)
        self.outcome, self.outcome_call = outcome, call
        self.available = available if self.available is None else self.available
        self.index = index or self.index


def effects_of(component: Component) -> list[Effect]:
    """Derive what each call of a component must have done. Raises Contradiction.

    1. For each id, note which calls have sent it, and merge all answers that mention it.
    2. Attribute each id to the first call that sent it with the recorded fields. If no answer gives these fields, the
       first sender of each variant may have decided the id.
    3. Make one effect for each read of a balance, and one for each call to which ids were attributed.
    """
    _check_accounts(component)
    ids: dict[Key, IdAnswers] = {}
    for call in component.calls:
        for row_number, key, asked in asked_by(call):
            known = ids.setdefault(key, IdAnswers())
            known.senders.setdefault(asked, (call, row_number))  # The calls are sorted, so this keeps the earliest.
    for call in component.calls:
        _add_answers(call, ids)
    # By the number of a call: the row number, the id and the outcome of each row that it may have decided.
    rows: dict[int, list[tuple[int, Key, DecidedRow]]] = {}
    for key, known in ids.items():
        if known.first is not None and known.absent is not None and known.absent.call_ns > known.returned:
            raise Contradiction("S1", f"{key[0]} {key[1]} had been answered, but a later read did not find it",
                                known.first, known.absent)  # fmt: skip
        for asked, (call, row_number) in known.senders.items():
            status: int | None = None  # Without a known outcome, any sender may have decided the id.
            if known.outcome is not None:
                recorded, status = known.outcome
                if recorded != asked:  # This sender reused the id with other fields, and had no effect.
                    continue
            rows.setdefault(call.number, []).append((row_number, key, (*asked, status, known.available)))
    effects: list[Effect] = []
    for call in component.calls:
        if isinstance(call.operation, Balance):
            effects.append(_read_effect(len(effects), call, call.operation.account))
        elif call.number in rows:
            effects.append(_write_effect(len(effects), call, sorted(rows[call.number], key=lambda row: row[0]), ids))
    return effects


def _check_accounts(component: Component) -> None:
    """Raise Contradiction if a read does not find an account that an earlier answer has shown to exist."""
    open_by: dict[AccountId, HistoryCall] = {}
    for call in component.returns:  # Keep the earliest answer that shows each account.
        for account in _shown_open(call):
            open_by.setdefault(account, call)
    for call in component.returns:
        if isinstance(call.operation, Balance) and isinstance(call.result, NotFound):
            earlier = open_by.get(call.operation.account)
            if earlier is not None and (earlier.return_ns or 0) < call.call_ns:
                text = f"account {call.operation.account} was open, but a later read did not find it"
                raise Contradiction("S1", text, earlier, call)


def _shown_open(call: HistoryCall) -> Sequence[AccountId]:
    match call.operation, call.result:
        case Open(account), Opened(limit_exceeded=False):
            return (account,)
        case Balance(account), BalanceFound():
            return (account,)
        case Move() as move, Moved(statuses=statuses):
            paid = [row for row, status in enumerate(statuses) if status == TransferStatus.COMMITTED_OK]
            return [account for row in paid for account in (move.sources[row], move.targets[row])]
    return ()


def asked_by(call: HistoryCall) -> Iterator[tuple[int, Key, Asked]]:
    """Yield the row number, the id and (source, target, amount) of each row that a call writes."""
    match call.operation:
        case Move(tx_ids, sources, targets, amounts):
            columns = zip(tx_ids, sources, targets, amounts, strict=True)
            for row, (tx_id, source, target, amount) in enumerate(columns):
                yield row, ("transfer", tx_id), (source, target, amount)
        case Open(account, balance, request_id):
            key = ("open", call.number) if request_id is None else ("request", request_id)
            yield 0, key, (OPENING_ACCOUNT, account, balance)


def _add_answers(call: HistoryCall, ids: dict[Key, IdAnswers]) -> None:
    match call.operation, call.result:
        case Move(), Moved() as moved:
            for row, key, asked in asked_by(call):
                status = moved.statuses[row]
                outcome = None if status == ROW_ID_CONFLICT else (asked, status)
                ids[key].add(call, outcome, moved.available.get(row), moved.decided.get(row, call.index))
        case Open(), Opened() as opened:
            ((_, key, asked),) = asked_by(call)
            refused = TransferStatus.COMMITTED_LIMIT_EXCEEDED if opened.limit_exceeded else ACCOUNT_EXISTED
            ids[key].add(call, (asked, OPENED if opened.success else refused), None, opened.decided)
        case OutcomeOf(tx_id), OutcomeFound() as answer:
            asked = (answer.source, answer.target, answer.amount)
            known = ids.setdefault(("transfer", tx_id), IdAnswers())
            known.add(call, (asked, answer.status), answer.available, answer.decided)
            if asked not in known.senders:
                raise Contradiction("M3", "this answer names a transfer that no client asked for", call)
        case OutcomeOf(tx_id), _:
            known = ids.setdefault(("transfer", tx_id), IdAnswers())
            if known.absent is None or known.absent.call_ns < call.call_ns:
                known.absent = call


def _read_effect(number: int, call: HistoryCall, account: AccountId) -> Effect:
    balance = call.result.balance if isinstance(call.result, BalanceFound) else None
    row = (account, account, balance or 0, NO_ACCOUNT_READ if balance is None else BALANCE_READ, None)
    return Effect(number, call, (), (row,), call.call_ns, call.return_ns, call.index)


def _write_effect(
    number: int, call: HistoryCall, rows: Sequence[tuple[int, Key, DecidedRow]], ids: dict[Key, IdAnswers]
) -> Effect:
    """Build the effect of the rows that this call is taken to have decided.

    The effect happened after the start of this call, and after the start of every lookup that missed one of its ids. It
    happened before any answer that mentions one of these ids returned.
    """
    known = [ids[key] for _, key, _ in rows]
    for id_answers in known:
        if id_answers.first is not None and id_answers.returned < call.call_ns:
            raise Contradiction("M3", "an answer names an id before any client sent it", id_answers.first, call)
    called = max([call.call_ns, *(id_answers.absent.call_ns for id_answers in known if id_answers.absent is not None)])
    returned = min(id_answers.returned for id_answers in known)
    index = next((id_answers.index for id_answers in known if id_answers.index), None)
    keys = tuple(key for _, key, _ in rows)
    decided_rows = tuple(row for _, _, row in rows)
    return Effect(number, call, keys, decided_rows, called, None if returned == NEVER else returned, index)
