"""Apply transfers: decide which ones take effect, and what each caller is told.

For each transfer, the first rule that applies decides (docs/reference/rules.md):

1. The row is malformed (K1, K2, K4, K5): ROW_MALFORMED. Nothing is recorded, and the id stays free. Nodes refuse such
   rows before they enter the log (`validation.py`). If one is in the log nevertheless, all nodes decide the same (K14).
2. The id is recorded: the first outcome again, or ROW_ID_CONFLICT if a field differs (K3). No money moves.
3. Otherwise rules.py decides, and the outcome is recorded. So a refused id stays refused.

All transfers of an entry are decided together, one step after the other, column by column. This is much faster than row
by row, and gives the same outcomes. Step 1 reads no state. A retry changes nothing, and its answer never changes, so it
can be answered last. No transfer opens an account, so all rows find the same accounts. Only balances and reversals
depend on the rows before, and they need the only loop over rows, `move`.

That loop is a fast path, which only accepts: it moves the money if both balances stay within their bounds. It hands
every other row to `rules`, so no refusal is decided in two places.

A large batch needs no loop if the sums of its debits and credits show that `move` would accept every row
(`state/account_arrays.py`).

Limits: reversals, and transfers that count against a velocity limit, take five times as long as other transfers.
"""

from array import array
from collections.abc import Iterator, Sequence
from itertools import compress, repeat
from operator import not_
from typing import Final

import attrs

from bankd.core.columns import NO_VALUES, by_row
from bankd.core.ledger.bundles import split_outcome
from bankd.core.ledger.commands import (
    RowDetail,
    SubmitTransfers,
    TransferFields,
    TransfersDone,
    concatenate,
    exceeded_limit,
)
from bankd.core.ledger.recording import Recorder, differing_fields
from bankd.core.ledger.reversals import Reversals
from bankd.core.ledger.rules import Rules
from bankd.core.ledger.state.blocks import TransferRows
from bankd.core.ledger.state.currencies import DEFAULT_NUMBER
from bankd.core.ledger.state.transfers import NO_ACCOUNT, WITH_AVAILABLE, Original, Transfers, missing_accounts
from bankd.core.ledger.validation import malformed_rows, rows_well_formed
from bankd.types import RECORDED_REASONS, ROW_ID_CONFLICT, ROW_MALFORMED, Reason, TransferStatus

_OK: Final = Reason.OK.number
_UNDECIDED: Final = int(TransferStatus.UNKNOWN)
# An outcome byte is the number of a `Reason`, ROW_MALFORMED or ROW_ID_CONFLICT. This table gives the coarser
# `TransferStatus` that callers get. Where the status says less (`beyond_status`), the row's detail has the reason.
_TO_STATUSES: Final = bytes.maketrans(
    bytes(RECORDED_REASONS), bytes([reason.status for reason in RECORDED_REASONS.values()])
)


@attrs.define(eq=False)  # not frozen, which would triple the cost: each log entry makes one
class Answers:
    """One outcome byte for each row, and details for the rows that need them."""

    outcomes: bytearray
    details: dict[int, RowDetail]

    def scatter(self, mask: Sequence[bool], fill: int) -> "Answers":
        """Return answers for all rows of the mask: these ones where it is true, and `fill` elsewhere."""
        rows = list(compress(range(len(mask)), mask))
        outcomes = bytearray([fill]) * len(mask)
        for row, outcome in zip(rows, self.outcomes, strict=True):
            outcomes[row] = outcome
        return Answers(outcomes, {rows[offset]: detail for offset, detail in self.details.items()})


def apply_transfers(recorder: Recorder, batches: Sequence[SubmitTransfers]) -> list[TransfersDone]:
    """Apply consecutive batches. The columns of each must have equal lengths. Return one answer for each batch."""
    rows = concatenate(batches)
    if rows_well_formed(rows):
        answers = _decide_well_formed(recorder, rows, batches)
    else:
        well_formed = list(map(not_, malformed_rows(rows)))
        answers = _decide_well_formed(recorder, rows.select(well_formed)).scatter(well_formed, fill=ROW_MALFORMED)
    outcomes = bytes(answers.outcomes)
    recorder.trace.append(outcomes)  # The trace goes into the digest by which nodes compare their states.
    # If no row has details, each outcome equals its status already.
    statuses = outcomes.translate(_TO_STATUSES) if answers.details else outcomes
    done = TransfersDone(recorder.index, recorder.time_ns, statuses, answers.details)
    parts = [done] if len(batches) == 1 else split_outcome(done, [len(batch.tx_ids) for batch in batches])
    if "currency" not in rows.optional:
        return parts
    # Each answer also describes the currencies that its batch names.
    named = [recorder.accounts.currencies.named(batch.optional.get("currency", ())) for batch in batches]
    return [
        TransfersDone(done.index, done.time_ns, part.outcomes, part.details, currencies)
        for part, currencies in zip(parts, named, strict=True)
    ]


def _decide_well_formed(recorder: Recorder, rows: SubmitTransfers, batches: Sequence[SubmitTransfers] = ()) -> Answers:
    """Decide rows that are well formed. `batches` are the batches that make up `rows`, if no row was left out."""
    large = recorder.accounts.large_batch_rows
    # The ids of one large batch usually ascend, and are then cheaper to index. Joining batches would lose that order.
    if len(batches) > 1 and len(rows) >= large and max(map(len, batches)) >= large:
        is_new = recorder.transfers.add_each([batch.tx_ids for batch in batches])
    else:
        is_new = recorder.transfers.add(rows.tx_ids)
    if is_new is None:  # All ids are new.
        return _decide_new(recorder, rows)
    answers = _decide_new(recorder, rows.select(is_new)).scatter(is_new, fill=_UNDECIDED)
    default_code = recorder.accounts.currencies.by_number[DEFAULT_NUMBER].code
    for row in compress(range(len(is_new)), map(not_, is_new)):  # the rows that are not new
        answers.outcomes[row], answers.details[row] = _recorded_answer(recorder.transfers, rows.row(row), default_code)
    return answers


def _decide_new(recorder: Recorder, rows: SubmitTransfers) -> Answers:
    """Decide and record rows whose ids are new.

    First the account ids are turned into account numbers. Then the money moves. Every row starts with the answer OK,
    and `_SlowPath` decides the rows that the fast path does not accept. Last, all rows are recorded with their answers.
    """
    accounts, optional = recorder.accounts, rows.optional
    amounts = array("q", rows.amounts)
    is_large = len(amounts) >= accounts.large_batch_rows
    if is_large:
        sources: Sequence[int] = accounts.arrays.numbers.find(rows.sources)
        targets: Sequence[int] = accounts.arrays.numbers.find(rows.targets)
    else:
        sources = list(map(accounts.numbers.get, rows.sources, repeat(NO_ACCOUNT)))
        targets = list(map(accounts.numbers.get, rows.targets, repeat(NO_ACCOUNT)))
    answers = Answers(bytearray([_OK]) * len(sources), {})
    fast_sources = sources  # A row with NO_ACCOUNT here goes to the slow path, which uses the real `sources`.
    if optional or len(accounts.currencies.by_number) > 1:
        fast_sources = _fast_path_sources(recorder, rows, sources, targets)
    slow_path = None  # made for the first row that needs it
    # `move_by_sums` either applies the whole batch, or changes nothing and returns False.
    if not (is_large and accounts.arrays.move_by_sums(fast_sources, targets, amounts)):
        for row in move(accounts.balances, accounts.lowest, accounts.highest, fast_sources, targets, rows.amounts):
            slow_path = slow_path or _SlowPath(recorder, rows, sources, targets, answers)
            slow_path.decide(row)
    if "currency" in optional:
        optional = {**optional, "currency": list(map(accounts.currencies.stored, optional["currency"]))}
    details = answers.details
    sparse_columns = by_row(optional) if optional else NO_VALUES  # as in {"memo": {3: "rent"}}
    if slow_path is not None and slow_path.exceeded:
        sparse_columns = {**sparse_columns, "exceeded": slow_path.exceeded}
    available = [detail.available for detail in details.values() if detail.available is not None] if details else []
    unknown = [(rows.sources[row], rows.targets[row]) for row in details if details[row].missing] if details else []
    recorded = TransferRows(
        ids=rows.tx_ids,
        sources=array("I", sources),
        targets=array("I", targets),
        amounts=amounts,
        statuses=bytes(answers.outcomes),
        available=array("q", available),
        unknown_pairs=unknown,
        optional=sparse_columns,
    )
    recorder.record(recorded, sources, targets)
    return answers


def move(
    balances: "array[int]",
    lowest: Sequence[int],
    highest: Sequence[int],
    sources: Sequence[int],
    targets: Sequence[int],
    amounts: Sequence[int],
) -> Iterator[int]:
    """Move money row after row, where both balances stay within their bounds.

    Yield any other row, so that the caller decides it before the next row moves.

    Sources and targets are account numbers. A row's source is never its target, unless both are NO_ACCOUNT. Some bounds
    are set so that no row passes them: those of NO_ACCOUNT, of an account whose state forbids the transfer, and of an
    account with velocity limits.
    """
    for row, source, target, amount in zip(range(len(amounts)), sources, targets, amounts, strict=True):
        source_balance, target_balance = balances[source] - amount, balances[target] + amount
        if source_balance >= lowest[source] and target_balance <= highest[target]:
            balances[source], balances[target] = source_balance, target_balance
        else:
            yield row


def _fast_path_sources(
    recorder: Recorder, rows: SubmitTransfers, sources: Sequence[int], targets: Sequence[int]
) -> Sequence[int]:
    """Return the sources for `move`, with NO_ACCOUNT in the rows that need other rules besides the bounds."""
    currencies, currency_of = recorder.accounts.currencies, recorder.accounts.settings.currencies
    if len(currencies.by_number) > 1 or "currency" in rows.optional:
        named = map(currencies.numbers.get, rows.optional.get("currency", repeat("")))
        sides = zip(sources, targets, named, strict=False)
        sources = [
            source if currency_of[source] == currency_of[target] == currency else NO_ACCOUNT
            for source, target, currency in sides
        ]
    if "reverses" in rows.optional:
        sources = [
            NO_ACCOUNT if reverses else source
            for source, reverses in zip(sources, rows.optional["reverses"], strict=True)
        ]
    return sources


class _SlowPath:
    """Decides the rows that `move` did not accept, in order, and notes their answers."""

    def __init__(
        self,
        recorder: Recorder,
        rows: SubmitTransfers,
        sources: Sequence[int],
        targets: Sequence[int],
        answers: Answers,
    ) -> None:
        self._recorder = recorder
        self._rows = rows
        self._sources = sources
        self._targets = targets
        self._answers = answers
        self._current_row = 0  # the row that is being decided
        self._rules = Rules(recorder, Reversals(recorder.transfers, self._new_original))
        self.exceeded: dict[int, str] = {}  # for each row that a velocity limit has refused, that limit in packed form

    def decide(self, row: int) -> None:
        self._current_row = row
        _, source_id, target_id, amount, values = self._rows.row(row)
        source, target = self._sources[row], self._targets[row]
        # Some refusals report a `figure`, such as the available funds. `added_values` are to be recorded with the row.
        reason, figure, added_values = self._rules.transfer(source, target, amount, values)
        self._rules.keep()  # Clear the undo log, because a plain transfer is never rolled back.
        self._answers.outcomes[row] = reason.number
        if added_values:
            self.exceeded[row] = added_values["exceeded"]
        # LIMIT_EXCEEDED is about the overflow of a balance, and not about a velocity limit. It has no details.
        if reason is not Reason.OK and reason is not Reason.LIMIT_EXCEEDED:
            lacks_account = NO_ACCOUNT in (source, target)
            self._answers.details[row] = RowDetail(
                self._recorder.index,
                self._recorder.time_ns,
                available=figure if reason.number in WITH_AVAILABLE else None,
                missing=missing_accounts((source_id, target_id), source, target) if lacks_account else (),
                reason=reason.beyond_status,
                exceeded=exceeded_limit(added_values),
            )

    def _new_original(self, row: int) -> Original | None:
        """Return the row of this batch that a reversal names. None if it is undecided, refused or itself a reversal."""
        if row >= self._current_row or self._answers.outcomes[row] != _OK or self._rows.optional["reverses"][row]:
            return None
        return Original(self._sources[row], self._targets[row], self._rows.amounts[row])


def answer_repeat(transfers: Transfers, row: TransferFields, default_code: str) -> tuple[int, RowDetail]:
    """Return the byte and the detail that `TransfersDone` has for a row whose id is recorded."""
    outcome, detail = _recorded_answer(transfers, row, default_code)
    return _TO_STATUSES[outcome], detail


def _recorded_answer(transfers: Transfers, row: TransferFields, default_code: str) -> tuple[int, RowDetail]:
    """Answer a row whose id is recorded."""
    tx_id, source, target, amount, values = row
    recorded = transfers.find_row(tx_id)
    assert recorded is not None, f"{row} was taken for a retry, but its id is not recorded"
    first = transfers.record_at(recorded)
    if differs := differing_fields(first, source, target, amount, values, default_code):
        return ROW_ID_CONFLICT, RowDetail(first.index, first.time_ns, differs=differs)
    reason = first.reason.beyond_status
    return first.reason.number, RowDetail(
        first.index,
        first.time_ns,
        first.available,
        missing=first.missing,
        repeated=True,
        reason=reason,
        exceeded=exceeded_limit(first.optional),
    )
