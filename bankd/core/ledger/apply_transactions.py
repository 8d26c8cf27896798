"""Apply transactions: run their legs, keep all of them or none, and record their rows (K23 to K25).

`Ledger.apply` calls this module. Each leg becomes one row, and a transaction with several legs has a header row before
them.

For each transaction, the first rule that applies decides:

1. Its id is recorded: the first outcome again, or an id conflict if a field of any row differs. Nothing changes.
2. The id of one of its legs is recorded: an id conflict. Nothing is recorded, so its own id stays free.
3. A leg is refused (`rules`): the legs before it are undone, and all rows are recorded as refused.
4. Otherwise all rows are recorded as having taken effect.

A transaction is *new* in cases 3 and 4. The code calls the others *retries*, even if they end in an id conflict.

A new transaction uses up its ids whether or not it is refused. So the new ones can be told from the retries before any
leg has run, and consecutive transactions are applied together, in four passes:

- Add the ids of the new transactions to the index of ids.
- Decide the new transactions, in order.
- Record all their rows at once.
- Answer every transaction, the retries included.

The passes keep the rows in columns, with one list for each field. A fast path accepts most transactions directly in the
columns (transaction_fast_path.py). Any other transaction is converted to one `_NewRow` per row, `Rules` decides its
legs, and the result is written back to the columns.

A transaction begins and ends within one call of `Ledger.apply`. That is why no read and no snapshot can show half of
it (M5).

See docs/reference/rules.md for codes such as K23, and docs/reference/guarantees.md for M5 and M3.
"""

from array import array
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property
from itertools import compress, groupby
from typing import Any, Final, NamedTuple

import attrs

from bankd.core.columns import Values, by_row
from bankd.core.ledger.commands import (
    Leg,
    SubmitTransactions,
    Transaction,
    TransactionColumns,
    TransactionDone,
    TransactionsDone,
    TransferRecord,
    effective_amount,
    exceeded_limit,
    in_columns,
    spread,
)
from bankd.core.ledger.recording import Recorder, differing_fields
from bankd.core.ledger.reversals import Reversals
from bankd.core.ledger.rules import Rules, Verdict
from bankd.core.ledger.state.blocks import TransferRows
from bankd.core.ledger.state.currencies import DEFAULT_NUMBER
from bankd.core.ledger.state.transfers import NO_ACCOUNT, WITH_AVAILABLE, Original, Transfers, named_rows, places
from bankd.core.ledger.transaction_fast_path import FastPath, NewRows
from bankd.types import PAYMENT_KINDS, ROW_ID_CONFLICT, LegKind, LogIndex, Reason, TimeNs, TxId

# A global is faster than a member of an enum.
_OK: Final = Reason.OK
_TRANSFER: Final = LegKind.TRANSFER
_HOLD: Final = LegKind.HOLD
_CAPTURE: Final = LegKind.CAPTURE
_RELEASE: Final = LegKind.RELEASE
_HEADER: Final = Leg(LegKind.TRANSACTION)
_UNDECIDED: Final = TransactionDone(None, LogIndex(0), TimeNs(0))  # a placeholder until a retry is answered
_CHANGE_SETTINGS: Final = (LegKind.OPEN, LegKind.UPDATE)
# The ledger decides the amount of a leg with one of these flags, so the answer reports that amount.
_AMOUNT_FLAGS: Final = frozenset({"up_to", "to_ceiling", "rest"})


@attrs.define(eq=False)
class _NewRow:
    """A row that is not recorded yet. It starts with the request's values, and is updated with the outcome."""

    leg: Leg
    values: dict[str, Any]
    amount: int
    source: int = NO_ACCOUNT  # account numbers
    target: int = NO_ACCOUNT
    reason: Reason = _OK
    available: int = 0  # the amount that a refusal reports; for INSUFFICIENT_FUNDS, what the source could pay
    is_in_chain: bool = False


class _Moment(NamedTuple):
    """The state right after one transaction.

    Answers are built only after all transactions are recorded. With this, an answer ignores the later transactions.
    """

    rows: int  # the length of the history; later rows did not exist yet
    default_code: str  # the code of the default currency, which a later transaction may set


def _rows_of(transaction: Transaction) -> list[_NewRow]:
    """Return the rows of a transaction as it was sent: the header, if there are several legs, and then each leg."""
    legs = transaction.legs
    common = transaction.values
    count = len(transaction.legs)
    if count == 1:
        rows = [_NewRow(legs[0], {**common, **legs[0].values}, legs[0].amount)]
    else:
        rows = [_NewRow(_HEADER, {**common, "legs": count}, 0)]
        for number, leg in enumerate(legs, 1):
            rows.append(_NewRow(leg, {**common, **leg.values, "leg": number, "legs": count}, leg.amount))
            if "continues" in leg.values:
                rows[-2].is_in_chain = rows[-1].is_in_chain = True
    for row in rows:
        if row.leg.kind is not _TRANSFER:
            row.values["kind"] = row.leg.kind
        if "to_ceiling" in row.values or "at_most" in row.values:  # Alone, such a leg is a chain of one.
            row.is_in_chain = True
    return rows


def is_retry(transaction: Transaction, records: Sequence[TransferRecord], default_code: str) -> bool:
    """Whether a transaction would get its first outcome again (K25). `records` are the rows that have its ids."""
    rows = _rows_of(transaction)
    return len(records) == len(rows) and not any(
        differing_fields(record, row.leg.source, row.leg.target, row.amount, row.values, default_code)
        for record, row in zip(records, rows, strict=True)
    )


def apply_transactions(recorder: Recorder, commands: Sequence[SubmitTransactions]) -> list[TransactionsDone]:
    """Apply consecutive commands, which must be well formed. Return one answer for each."""
    sent = TransactionColumns.join([command.transactions for command in commands])
    recorder.leg_work += len(sent.values) + sum(map(len, sent.values))  # only to estimate how long this takes
    is_new = recorder.transfers.add_whole(sent.row_ids, sent.row_counts)  # None if all transactions are new
    outcomes = _Applier(recorder, commands, sent, is_new).apply()
    # The trace is hashed into the ledger's digest, by which nodes notice that they have decided differently.
    recorder.trace.append(bytes([outcome.reason.number if outcome.reason else ROW_ID_CONFLICT for outcome in outcomes]))
    answers = []
    begin = 0
    for command in commands:
        codes = [values["currency"] for values in command.transactions.values if "currency" in values]
        end = begin + len(command.transactions.tx_ids)
        currencies = recorder.accounts.currencies.named(codes) if codes else ()
        answers.append(TransactionsDone(outcomes[begin:end], currencies))
        begin = end
    return answers


class _Applier:
    """Decides, records and answers the transactions of one run of commands. The new ids are in the index already.

    A transaction's `position` counts all that were sent, and `at` counts only the new ones. If a retry is followed by a
    new transaction, that one has `position` 1 and `at` 0. An `offset` counts the rows of the new transactions.
    """

    def __init__(
        self,
        recorder: Recorder,
        commands: Sequence[SubmitTransactions],
        sent: TransactionColumns,
        is_new: list[bool] | None,
    ) -> None:
        self._recorder = recorder
        self._accounts = recorder.accounts
        self._transfers = recorder.transfers
        self._sent = sent
        self._is_new = is_new or [True] * len(sent.tx_ids)
        # The command that each new transaction came in.
        self._commands = [command for command in commands for _ in command.transactions.tx_ids]
        if is_new is not None:  # Leave the retries out of `_commands` and `_rows`. Only `_sent` keeps them.
            sent = in_columns(list(compress(sent, is_new)))
            self._commands = list(compress(self._commands, is_new))
        self._rows = NewRows(recorder, sent, [command.caller for command in self._commands])
        # Where the current transaction starts in `_rows`, and those of its rows that the rules have accepted so far.
        self._current_start = 0
        self._current_rows: list[_NewRow] = []
        self._refused: dict[int, _NewRow] = {}  # by offset

    @cached_property
    def _reversals(self) -> Reversals:
        return Reversals(self._transfers, self._new_original)

    @cached_property
    def _rules(self) -> Rules:
        """The rules, created lazily because the fast path decides most entries alone."""
        return Rules(self._recorder, self._reversals)

    def apply(self) -> list[TransactionDone]:
        """Decide and record the new transactions, and return an answer for each transaction that was sent.

        Every new transaction first gets the answer of a success. The answers to refused transactions and to retries
        are then built from the recorded rows, and replace what is at their positions.
        """
        moments = self._decide_all()
        optional = self._record()
        outcomes = self._answers_of_new(optional)
        if len(outcomes) < len(self._is_new):  # Make room for the answers to the retries.
            of_new = iter(outcomes)
            outcomes = [next(of_new) if is_new else _UNDECIDED for is_new in self._is_new]
        for position, moment in moments.items():
            outcomes[position] = _recorded_answer(self._transfers, self._sent[position], self._is_new[position], moment)
        return outcomes

    # Deciding

    def _decide_all(self) -> dict[int, _Moment]:
        """Decide the new transactions. Return the `_Moment` of each retry and each refusal, by its `position`."""
        fast_path = FastPath(self._recorder, self._rows)
        moments = {}
        position = 0  # counts all transactions, retries included
        decided = 0  # counts only new transactions
        for is_new, group in groupby(self._is_new):
            count = len(list(group))
            if is_new:
                new = range(decided, decided + count)
                # `accept` applies the simple transactions itself, and yields only those that need the rules.
                needing_rules = fast_path.accept(new) if self._recorder.uses_fast_path else new
                retries_before = position - decided
                for at in needing_rules:
                    if not self._decide(at):
                        moments[retries_before + at] = self._moment(decided=at + 1)  # This includes its own rows.
                decided += count
            else:
                moments |= dict.fromkeys(range(position, position + count), self._moment(decided))
            position += count
        return moments

    def _decide(self, at: int) -> bool:
        """Let the rules decide a new transaction. Return whether it took effect."""
        rows = _rows_of(self._rows.sent[at])
        command = self._commands[at]
        first = self._rows.starts[at]
        ids = self._rows.ids[first : first + len(rows)]
        took_effect = True
        self._current_start, self._current_rows = first, []
        for row, tx_id in zip(rows, ids, strict=True):
            if row.leg is not _HEADER and not self._run(row, tx_id, command):
                self._refuse(rows, row, ids)
                self._refused.update(enumerate(rows, first))
                took_effect = False
                break
            self._current_rows.append(row)
        self._rules.keep()  # After a refusal, everything is undone already, so this keeps nothing.
        for row in rows:
            if row.leg.values or row.leg.kind is _HOLD:
                self._settle_values(row)
        self._store(rows)
        return took_effect

    def _run(self, row: _NewRow, tx_id: TxId, command: SubmitTransactions) -> bool:
        """Let the rules decide one leg. Return whether it took effect.

        Each rule returns a reason, a figure, and values to add to the row. If the reason is OK, the figure is the
        amount that moved. Otherwise it is the amount that the refusal reports.

        A leg whose value date is in a closed period is refused, but only if it breaks no other rule (K46). So the leg
        runs first, and `_refuse` undoes it afterwards.
        """
        leg = row.leg
        numbers = self._accounts.numbers
        row.source, row.target = numbers.get(leg.source, NO_ACCOUNT), numbers.get(leg.target, NO_ACCOUNT)
        is_dated_back = "value_date" in row.values and row.values["value_date"] <= self._recorder.periods.last_day
        if row.is_in_chain:
            reason, figure, new_values = self._rules.link(leg, tx_id, command.caller, row.source, row.target)
        elif leg.kind is _TRANSFER:
            reason, figure, new_values = self._rules.transfer(
                row.source, row.target, leg.amount, leg.values, command.unforced
            )
        else:
            reason, figure, new_values = self._run_other(row, tx_id, command)
        if is_dated_back and reason is _OK:
            reason, figure = Reason.PERIOD_CLOSED, 0
        elif new_values:
            row.values.update(new_values)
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
        if leg.kind is LegKind.EXTEND:
            return rules.extend(row.source, row.target, leg.amount, leg.values)
        verdict = rules.without_money(leg)
        row.source = self._accounts.numbers.get(leg.source, NO_ACCOUNT)  # the leg may have opened it
        return verdict

    def _settle_values(self, row: _NewRow) -> None:
        """Change the values that depend on how the whole transaction ended."""
        values = row.values
        # If the row's amount may differ from the request, store the requested amount, to compare a retry with it. A
        # transfer that has moved nothing is recorded with the kind EMPTY.
        if row.leg.amount and ("up_to" in values or row.is_in_chain or row.leg.kind not in PAYMENT_KINDS):
            values["asked"] = row.leg.amount
            if row.amount == 0 and row.leg.kind is _TRANSFER:
                values["kind"] = LegKind.EMPTY
        # A capture with `beyond_hold` may take nothing from a hold, and its row then has no value "held". Readers take
        # every row with "hold" for a change of that hold, so this row stores the id as "named_hold" instead (K63).
        if "beyond_hold" in values and "held" not in values:
            values["named_hold"] = values.pop("hold")
        # Rows do not store the default currency's code, for which `stored` returns "". That code is certain only now,
        # because a leg of this transaction may have set it, and may have been undone since.
        is_default = "currency" in values and not self._accounts.currencies.stored(values["currency"])
        if is_default and row.leg.kind is not LegKind.CURRENCY:
            del values["currency"]

    def _refuse(self, rows: Sequence[_NewRow], cause: _NewRow, ids: Sequence[TxId]) -> None:
        """Undo a transaction, and mark all its rows as refused. `cause` is the row that broke a rule."""
        self._rules.undo()
        numbers_before_undo = (cause.source, cause.target)
        number_of = self._accounts.numbers.get
        for row, tx_id in zip(rows, ids, strict=True):
            self._reversals.forget(tx_id)
            # If an opening was undone, the next account will get its number. So no row may keep that number.
            row.source, row.target = number_of(row.leg.source, NO_ACCOUNT), number_of(row.leg.target, NO_ACCOUNT)
            row.amount = row.leg.amount if row.leg.kind in PAYMENT_KINDS else 0
            row.values.pop("held", None)
            row.values.pop("released", None)
            if row is not cause:
                row.reason = Reason.OTHER_LEG_REFUSED
                row.values.pop("beyond", None)
        # Suppose that leg 1 opens account A, and leg 2 pays from A to an unknown account B. After the rollback neither
        # exists, but only B must be reported as missing. So record which side was undone (1: source, 2: target).
        if cause.reason is Reason.INVALID_ACCOUNT and numbers_before_undo != (cause.source, cause.target):
            cause.values["undone"] = 1 if numbers_before_undo[0] != cause.source else 2

    def _store(self, decided: Sequence[_NewRow]) -> None:
        """Write rows of the present transaction into the columns."""
        rows = self._rows
        for offset, row in enumerate(decided, self._current_start):
            rows.sources[offset] = row.source
            rows.targets[offset] = row.target
            rows.amounts[offset] = row.amount
            rows.statuses[offset] = row.reason.number
            rows.values[offset] = row.values
            rows.kinds[offset] = row.values.get("kind", _TRANSFER)

    def _new_original(self, offset: int) -> Original | None:
        """Look up a row that a leg wants to reverse, and that is among the new rows, which are not recorded yet.

        `Reversals` calls this. Return None if the row is not decided yet, or cannot be reversed.
        """
        if offset >= self._current_start + len(self._current_rows):
            return None
        if offset >= self._current_start:  # It is an earlier leg of this transaction, and not in the columns yet.
            self._store(self._current_rows)
        rows = self._rows
        if rows.statuses[offset] != _OK.number or rows.amounts[offset] == 0 or "reverses" in rows.values[offset]:
            return None
        return Original(rows.sources[offset], rows.targets[offset], rows.amounts[offset])

    # Recording

    def _record(self) -> Mapping[str, Mapping[int, Any]]:
        """Record the new rows. Return their optional columns."""
        rows, refused = self._rows, self._refused
        sources, targets, statuses = rows.sources, rows.targets, bytes(rows.statuses)
        available = array("q")
        unknown_pairs = []
        optional = _optional_columns(rows)
        if refused:
            # Only some reasons store `available`. A row that lacks an account number stores its accounts' ids.
            available.extend([refused[offset].available for offset in places(statuses, *WITH_AVAILABLE)])
            named = [refused[offset].leg for offset in named_rows(statuses, sources, targets)]
            unknown_pairs = [(leg.source, leg.target) for leg in named]
        numbers = array("I", sources), array("I", targets), array("q", rows.amounts)
        recorded = TransferRows(rows.ids, *numbers, statuses, available, unknown_pairs, optional)
        self._recorder.record(recorded, sources, targets)
        self._recorder.trace.append(statuses)
        for offset, kind in optional.get("kind", {}).items():
            if kind in _CHANGE_SETTINGS:
                self._recorder.trace.append(self._accounts.settings.describe(sources[offset]))
        return optional

    # Answering

    def _answers_of_new(self, optional: Mapping[str, Mapping[int, Any]]) -> list[TransactionDone]:
        """Return the answer that each new transaction gets if it took effect."""
        rows, index, time_ns = self._rows, self._recorder.index, self._recorder.time_ns
        answers = [TransactionDone(_OK, index, time_ns)] * len(self._commands)
        if _AMOUNT_FLAGS.isdisjoint(optional) and "beyond" not in optional:
            return answers
        flagged_rows = [row for name in _AMOUNT_FLAGS for row in optional.get(name, ())]
        for at, legs in self._transactions_with(flagged_rows):
            amounts = tuple(map(effective_amount, rows.amounts[legs], rows.values[legs], strict=False))
            answers[at] = TransactionDone(_OK, index, time_ns, amounts=amounts)
        for at, legs in self._transactions_with(optional.get("beyond", ())):
            answers[at] = attrs.evolve(answers[at], beyond=_beyond(rows.values[legs]))
        return answers

    def _transactions_with(self, some_rows: Iterable[int]) -> list[tuple[int, slice]]:
        """Return the new transactions that have one of these rows, each with the rows of its legs."""
        starts, leg_counts = self._rows.starts, self._rows.sent.leg_counts
        transactions = {bisect_right(starts, row) - 1 for row in some_rows}
        # The legs are the last rows of a transaction, after its header if it has one.
        return [(at, slice(starts[at + 1] - leg_counts[at], starts[at + 1])) for at in transactions]

    def _moment(self, decided: int) -> _Moment:
        """Return the current state, after this many new transactions were decided."""
        default_code = self._accounts.currencies.by_number[DEFAULT_NUMBER].code
        return _Moment(len(self._transfers) + self._rows.starts[decided], default_code)


def answer_repeat(transfers: Transfers, transaction: Transaction, default_code: str) -> TransactionDone:
    """Return the outcome of a transaction whose id is recorded."""
    return _recorded_answer(transfers, transaction, False, _Moment(len(transfers), default_code))


def _recorded_answer(transfers: Transfers, transaction: Transaction, is_new: bool, moment: _Moment) -> TransactionDone:
    """Build the answer to a retry, or to a new transaction that was refused, from the recorded rows.

    Both take this path, so that a refusal and its retry get equal answers (M3). If a recorded row differs from the
    request, the answer is an id conflict, whose reason is None. Otherwise it is the refusal of the leg that broke a
    rule, or a success.
    """
    records = list[TransferRecord]()
    for leg_number, (tx_id, sent) in enumerate(zip(transaction.row_ids, _rows_of(transaction), strict=True)):
        row = transfers.find_row(tx_id)
        if row is None or row >= moment.rows:  # This id was still free when the transaction had its turn.
            continue
        record = transfers.record_at(row)
        # If an earlier id was skipped, the transaction's own id is free, but the id of this leg is taken (case 2).
        if len(records) < leg_number:
            differs: tuple[str, ...] = ("client_tx_id",)
        else:
            differs = differing_fields(
                record, sent.leg.source, sent.leg.target, sent.amount, sent.values, moment.default_code
            )
        if differs:
            return TransactionDone(None, record.index, record.time_ns, leg=leg_number, differs=differs)
        records.append(record)
    legs = records[-len(transaction.legs) :]
    index = legs[0].index
    time_ns = legs[0].time_ns
    repeated = not is_new
    beyond = _beyond([leg.optional for leg in legs])
    for leg_number, leg in enumerate(legs, 1):
        if leg.reason is not _OK and leg.reason is not Reason.OTHER_LEG_REFUSED:
            return TransactionDone(
                leg.reason, index, time_ns, leg_number, leg.available, leg.missing,
                repeated=repeated, exceeded=exceeded_limit(leg.optional), beyond=beyond,
            )  # fmt: skip
    has_variable_amount = any(_AMOUNT_FLAGS.intersection(leg.optional) for leg in legs)
    amounts = [effective_amount(leg.amount, leg.optional) for leg in legs] if has_variable_amount else ()
    return TransactionDone(_OK, index, time_ns, repeated=repeated, amounts=tuple(amounts), beyond=beyond)


def _beyond(legs: Iterable[Values]) -> tuple[int, ...]:
    """Return how much each leg captured in excess of its hold, or () if no leg did."""
    parts = tuple([values.get("beyond", 0) for values in legs])
    return parts if any(parts) else ()


def _optional_columns(rows: NewRows) -> dict[str, dict[int, Any]]:
    """Return the values of the rows by column, as they are recorded."""
    optional: defaultdict[str, dict[int, Any]] = defaultdict(dict)
    for offset, values in compress(enumerate(rows.values), rows.values):
        for name, value in values.items():
            optional[name][offset] = value
    sent, counts = rows.sent, rows.sent.row_counts
    for name, inherited in by_row({name: spread(column, counts) for name, column in sent.notes.items()}).items():
        # The value of a leg overrides that of its transaction. The rows of a column must ascend.
        optional[name] = dict(sorted((inherited | optional[name]).items())) if name in optional else inherited
    if rows.kinds.count(_TRANSFER) < len(rows.kinds):
        optional["kind"] = {offset: kind for offset, kind in enumerate(rows.kinds) if kind is not _TRANSFER}
    if not sent.has_single_legs:
        # Row 0 is the header, or the only leg. Neither has a leg number. `legs` counts all rows but the header.
        numbers = [number for count in counts for number in range(count)]
        optional |= by_row({"leg": numbers, "legs": spread([count - 1 for count in counts], counts)})
    if any(rows.callers):
        optional |= by_row({"caller": spread(rows.callers, counts)})
    return dict(optional)
