"""Apply transactions: run their legs, keep all of them or none, and record their rows (K23 to K25).

For each transaction, the first rule that applies decides:

1. Its id is recorded: the first outcome again, or an id conflict if a field of any row differs. Nothing changes.
2. The id of one of its legs is recorded: an id conflict. Nothing is recorded, so its own id stays free.
3. A leg is refused (`rules`): the legs before it are undone, and all rows are recorded as refused.
4. Otherwise all rows are recorded as having taken effect.

Whether an id is new depends on no rule, and the answer to a retry never changes. So consecutive transactions are done
in four passes: add the new ids, decide the new transactions, record all their rows together, and answer.

A transaction begins and ends within one call of `Ledger.apply`. That is why no read and no snapshot can show half of
it (M5).
"""

from array import array
from collections import defaultdict
from collections.abc import Sequence
from itertools import chain
from typing import Any, Final, NamedTuple

import attrs

from bankd.core.columns import Values
from bankd.core.ledger.commands import (
    Leg,
    SubmitTransactions,
    Transaction,
    TransactionDone,
    TransactionsDone,
    TransferRecord,
    effective_amount,
    exceeded_limit,
)
from bankd.core.ledger.recording import Recorder, differing_fields
from bankd.core.ledger.reversals import Reversals
from bankd.core.ledger.rules import Rules, Verdict
from bankd.core.ledger.state.blocks import TransferRows
from bankd.core.ledger.state.currencies import DEFAULT_NUMBER
from bankd.core.ledger.state.transfers import NO_ACCOUNT, WITH_AVAILABLE, Original, named_rows, places
from bankd.types import PAYMENT_KINDS, ROW_ID_CONFLICT, LegKind, Reason, TxId

# A global is faster than a member of an enum.
_OK: Final = Reason.OK
_TRANSFER: Final = LegKind.TRANSFER
_HOLD: Final = LegKind.HOLD
_CAPTURE: Final = LegKind.CAPTURE
_RELEASE: Final = LegKind.RELEASE
_HEADER: Final = Leg(LegKind.TRANSACTION)
_CHANGE_SETTINGS: Final = (LegKind.OPEN, LegKind.UPDATE)


@attrs.define(eq=False)
class _NewRow:
    """A row that is not recorded yet. It begins as it was sent, and then gets what was decided."""

    leg: Leg
    values: dict[str, Any]
    amount: int
    source: int = NO_ACCOUNT
    target: int = NO_ACCOUNT
    reason: Reason = _OK
    available: int = 0


class _Moment(NamedTuple):
    """What held right after a transaction. Its answer is made later, and must not depend on those that follow it."""

    rows: int
    default_code: str


def _rows_of(transaction: Transaction) -> list[_NewRow]:
    """Return the rows of a transaction as it was sent: the header, if there are several legs, and then each leg."""
    legs, common, count = transaction.legs, transaction.values, len(transaction.legs)
    if count == 1:
        rows = [_NewRow(legs[0], {**common, **legs[0].values}, legs[0].amount)]
    else:
        rows = [_NewRow(_HEADER, {**common, "legs": count}, 0)]
        for number, leg in enumerate(legs, 1):
            rows.append(_NewRow(leg, {**common, **leg.values, "leg": number, "legs": count}, leg.amount))
    for row in rows:
        if row.leg.kind is not _TRANSFER:
            row.values["kind"] = row.leg.kind
    return rows


def _has_open_amount(values: Values) -> bool:
    """Whether the ledger decides the amount of this leg, so that the answer must say it."""
    return "up_to" in values or "rest" in values


def apply_transactions(recorder: Recorder, commands: Sequence[SubmitTransactions]) -> list[TransactionsDone]:
    """Apply consecutive commands, which must be well formed. Return one answer for each."""
    return _Applier(recorder).apply(commands)


class _Applier:
    """Applies one run of commands."""

    def __init__(self, recorder: Recorder) -> None:
        self._recorder = recorder
        self._accounts = recorder.accounts
        self._transfers = recorder.transfers
        self._rows: list[_NewRow] = []  # decided, and not recorded yet
        self._reversals = Reversals(self._transfers, self._new_original)
        self._rules = Rules(recorder, self._reversals)
        self._plain = TransactionDone(_OK, recorder.index, recorder.time_ns)  # the usual answer

    def apply(self, commands: Sequence[SubmitTransactions]) -> list[TransactionsDone]:
        sent = [(transaction, command) for command in commands for transaction in command.transactions]
        ids = [transaction.row_ids for transaction, _ in sent]
        self._recorder.leg_work += sum([1 + len(leg.values) for transaction, _ in sent for leg in transaction.legs])
        is_new = self._transfers.add_whole(ids)
        decided: list[TransactionDone | _Moment] = []
        for (transaction, command), own_ids, new in zip(sent, ids, is_new, strict=True):
            done = self._decide(transaction, command, own_ids) if new else None
            decided.append(done or self._moment())  # A retry or a refusal is answered from its recorded rows.
        self._record([id_ for own, new in zip(ids, is_new, strict=True) if new for id_ in own])
        outcomes = [
            self._recorded_answer(sent[at][0], ids[at], is_new[at], one) if isinstance(one, _Moment) else one
            for at, one in enumerate(decided)
        ]
        self._recorder.trace.append(bytes([outcome.reason or ROW_ID_CONFLICT for outcome in outcomes]))
        return self._split(commands, outcomes)

    # Deciding

    def _decide(
        self, transaction: Transaction, command: SubmitTransactions, ids: Sequence[TxId]
    ) -> TransactionDone | None:
        """Decide a new transaction. Return its answer if it took effect."""
        rows, first, took_effect, has_open_amount = _rows_of(transaction), len(self._rows), True, False
        for row, tx_id in zip(rows, ids, strict=True):
            if row.leg is not _HEADER and not self._run(row, tx_id, command):
                self._refuse(rows, row, ids)
                self._rows[first:], took_effect = rows, False
                break
            self._rows.append(row)
        self._rules.keep()
        for row in rows:
            if command.caller:
                row.values["caller"] = command.caller
            if row.leg.values or row.leg.kind is _HOLD:
                self._settle_values(row)
                has_open_amount = has_open_amount or _has_open_amount(row.values)
        if took_effect and has_open_amount:
            amounts = tuple([effective_amount(row.amount, row.values) for row in rows if row.leg is not _HEADER])
            return TransactionDone(_OK, self._plain.index, self._plain.time_ns, amounts=amounts)
        return self._plain if took_effect else None

    def _run(self, row: _NewRow, tx_id: TxId, command: SubmitTransactions) -> bool:
        """Let the rules decide one leg. Return whether it took effect."""
        leg, numbers = row.leg, self._accounts.numbers
        row.source, row.target = numbers.get(leg.source, NO_ACCOUNT), numbers.get(leg.target, NO_ACCOUNT)
        is_dated_back = "value_date" in row.values and row.values["value_date"] <= self._recorder.periods.last_day
        if leg.kind is _TRANSFER:
            reason, figure, decided = self._rules.transfer(
                row.source, row.target, leg.amount, leg.values, command.unforced
            )
        else:
            reason, figure, decided = self._run_other(row, tx_id, command)
        if is_dated_back and reason is _OK:  # this rule is the last one (K46); `_refuse` undoes what the leg did
            reason, figure = Reason.PERIOD_CLOSED, 0
        elif decided:
            row.values.update(decided)
        if reason is _OK:
            row.amount = figure
            return True
        row.reason, row.available = reason, figure
        return False

    def _run_other(self, row: _NewRow, tx_id: TxId, command: SubmitTransactions) -> Verdict:
        leg, rules = row.leg, self._rules
        if leg.kind is _HOLD:
            return rules.hold(tx_id, command.caller, row.source, row.target, leg.amount, leg.values, command.unforced)
        if leg.kind is _CAPTURE:
            return rules.capture(row.source, row.target, leg.amount, leg.values, command.unforced)
        if leg.kind is _RELEASE:
            return rules.release(row.source, row.target, leg.amount, leg.values)
        verdict = rules.without_money(leg)
        row.source = self._accounts.numbers.get(leg.source, NO_ACCOUNT)  # the leg may have opened it
        return verdict

    def _settle_values(self, row: _NewRow) -> None:
        """Change the values that depend on how the whole transaction ended."""
        values = row.values
        if row.leg.amount and ("up_to" in values or row.leg.kind not in PAYMENT_KINDS):
            values["asked"] = row.leg.amount
            if row.amount == 0 and row.leg.kind is _TRANSFER:
                values["kind"] = LegKind.EMPTY
        # Only now is it certain which code the default currency has: a leg that gave it one may have been undone.
        is_default = "currency" in values and not self._accounts.currencies.stored(values["currency"])
        if is_default and row.leg.kind is not LegKind.CURRENCY:
            del values["currency"]

    def _refuse(self, rows: Sequence[_NewRow], cause: _NewRow, ids: Sequence[TxId]) -> None:
        """Undo a transaction, and make its rows say so."""
        self._rules.undo()
        found = (cause.source, cause.target)
        number_of = self._accounts.numbers.get
        for row, tx_id in zip(rows, ids, strict=True):
            self._reversals.forget(tx_id)
            # The number of an account whose opening was undone goes to the next account, so no row may keep it.
            row.source, row.target = number_of(row.leg.source, NO_ACCOUNT), number_of(row.leg.target, NO_ACCOUNT)
            row.amount = row.leg.amount if row.leg.kind in PAYMENT_KINDS else 0
            row.values.pop("held", None)
            row.values.pop("released", None)
            if row is not cause:
                row.reason = Reason.OTHER_LEG_REFUSED
        if cause.reason is Reason.INVALID_ACCOUNT and found != (cause.source, cause.target):
            cause.values["undone"] = 1 if found[0] != cause.source else 2

    def _new_original(self, place: int) -> Original | None:
        row = self._rows[place] if place < len(self._rows) else None
        if row is None or row.reason is not _OK or row.amount == 0 or "reverses" in row.values:
            return None
        return Original(row.source, row.target, row.amount)

    # Recording

    def _record(self, ids: Sequence[TxId]) -> None:
        rows, optional = self._rows, defaultdict[str, dict[int, Any]](dict)
        for place, row in enumerate(rows):
            for name, value in row.values.items():
                optional[name][place] = value
        sources, targets = [row.source for row in rows], [row.target for row in rows]
        statuses = bytes([row.reason for row in rows])
        named = [rows[place].leg for place in named_rows(statuses, sources, targets)]
        recorded = TransferRows(
            ids=ids,
            sources=array("I", sources),
            targets=array("I", targets),
            amounts=array("q", [row.amount for row in rows]),
            statuses=statuses,
            available=array("q", [rows[place].available for place in places(statuses, *WITH_AVAILABLE)]),
            unknown_pairs=[(leg.source, leg.target) for leg in named],
            optional=dict(optional),
        )
        self._recorder.record(recorded, sources, targets)
        changed = [row.source for row in rows if row.leg.kind in _CHANGE_SETTINGS]
        self._recorder.trace += (statuses, *map(self._accounts.settings.describe, changed))

    # Answering

    def _moment(self) -> _Moment:
        return _Moment(len(self._transfers) + len(self._rows), self._accounts.currencies.by_number[DEFAULT_NUMBER].code)

    def _recorded_answer(
        self, transaction: Transaction, ids: Sequence[TxId], is_new: bool, moment: _Moment
    ) -> TransactionDone:
        """Answer a retry from the recorded rows. A refusal comes from there, too, so that both cannot differ (M3)."""
        transfers, records = self._transfers, list[TransferRecord]()
        for place, (tx_id, sent) in enumerate(zip(ids, _rows_of(transaction), strict=True)):
            row = transfers.find_row(tx_id)
            if row is None or row >= moment.rows:
                continue
            record = transfers.record_at(row)
            if len(records) < place:  # its own id is free
                differs: tuple[str, ...] = ("client_tx_id",)
            else:
                differs = differing_fields(
                    record, sent.leg.source, sent.leg.target, sent.amount, sent.values, moment.default_code
                )
            if differs:
                return TransactionDone(None, record.index, record.time_ns, leg=place, differs=differs)
            records.append(record)
        legs = records[-len(transaction.legs) :]
        index, time_ns, repeated = legs[0].index, legs[0].time_ns, not is_new
        for place, leg in enumerate(legs, 1):
            if leg.reason not in (_OK, Reason.OTHER_LEG_REFUSED):
                exceeded = exceeded_limit(leg.optional)
                return TransactionDone(
                    leg.reason, index, time_ns, place, leg.available, leg.missing, repeated=repeated, exceeded=exceeded
                )
        has_open_amount = any(_has_open_amount(leg.optional) for leg in legs)
        amounts = [effective_amount(leg.amount, leg.optional) for leg in legs] if has_open_amount else ()
        return TransactionDone(_OK, index, time_ns, repeated=repeated, amounts=tuple(amounts))

    def _split(self, commands: Sequence[SubmitTransactions], outcomes: list[TransactionDone]) -> list[TransactionsDone]:
        answers, begin = [], 0
        for command in commands:
            legs = chain.from_iterable([transaction.legs for transaction in command.transactions])
            codes = [leg.values["currency"] for leg in legs if "currency" in leg.values]
            end = begin + len(command.transactions)
            answers.append(
                TransactionsDone(outcomes[begin:end], self._accounts.currencies.named(codes) if codes else ())
            )
            begin = end
        return answers
