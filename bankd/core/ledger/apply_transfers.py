"""Apply transfers: decide which ones take effect, and what each caller is told.

For each transfer, the first rule that applies decides (docs/guarantees.md):

1. The row is malformed (K1, K2, K4, K5): ROW_MALFORMED. Nothing is recorded, and the id stays free. Nodes refuse such
   rows before they enter the log (`validation.py`). If one is in the log nevertheless, all nodes decide the same (K14).
2. The id is recorded: the first outcome again, or ROW_ID_CONFLICT if a field differs (K3). No money moves.
3. An account is unknown: INVALID_ACCOUNT.
4. It reverses another transfer, of which less is left: INVALID_REVERSAL (K20).
5. The amount is greater than the balance of the source: INSUFFICIENT_FUNDS.
6. The balance of the target would leave the signed 64-bit range: LIMIT_EXCEEDED (K9).
7. Otherwise both balances change: OK.

Outcomes 3 to 7 are recorded, so a refused id stays refused. The source cannot leave the 64-bit range: its balance is 0
or more, and the amount is not greater.

All transfers of an entry are decided together, one rule after the other, column by column. This is much faster than row
by row, and gives the same outcomes. Rule 1 reads no state. A retry changes nothing, and its answer never changes, so it
can be answered last. No transfer opens an account, so rule 3 finds the same accounts for all rows. Only rules 4 to 7
depend on the rows before, and are the only loop over rows, `move`.

Limits: a reversal takes five times as long as another transfer.
"""

from array import array
from collections.abc import Sequence
from itertools import chain, compress, repeat
from operator import not_
from struct import pack
from typing import Final

import attrs

from bankd.core.columns import NO_VALUES, OPTIONAL, REQUIRED, by_row
from bankd.core.ledger.bundles import split_outcome
from bankd.core.ledger.commands import (
    RowDetail,
    SubmitTransfers,
    TransferFields,
    TransferRecord,
    TransfersDone,
    concatenate,
)
from bankd.core.ledger.reversals import BatchReversals
from bankd.core.ledger.state.accounts import Accounts
from bankd.core.ledger.state.blocks import TransferRows
from bankd.core.ledger.state.transfers import NO_ACCOUNT, Transfers, missing_accounts, places
from bankd.core.ledger.validation import malformed_rows, rows_well_formed
from bankd.types import BALANCE_MAX, ROW_ID_CONFLICT, ROW_MALFORMED, LogIndex, TimeNs, TransferStatus

_OK: Final = int(TransferStatus.COMMITTED_OK)
_INSUFFICIENT_FUNDS: Final = int(TransferStatus.COMMITTED_INSUFFICIENT_FUNDS)
_INVALID_ACCOUNT: Final = int(TransferStatus.COMMITTED_INVALID_ACCOUNT)
_LIMIT_EXCEEDED: Final = int(TransferStatus.COMMITTED_LIMIT_EXCEEDED)
_INVALID_REVERSAL: Final = int(TransferStatus.COMMITTED_INVALID_REVERSAL)
_UNDECIDED: Final = int(TransferStatus.UNKNOWN)


# Each log entry makes an instance of both classes. So they are not frozen, which would triple the cost.


@attrs.define(eq=False)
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
        return Answers(outcomes, {rows[place]: detail for place, detail in self.details.items()})


@attrs.define(eq=False)
class TransferApplier:
    """Applies the transfers of one log entry. `trace` collects what the state digest must cover."""

    accounts: Accounts
    transfers: Transfers
    index: LogIndex
    time_ns: TimeNs
    trace: list[bytes]

    def apply(self, batches: Sequence[SubmitTransfers]) -> list[TransfersDone]:
        """Apply consecutive batches. The columns of each must have equal lengths. Return one answer for each batch."""
        answers = self._decide(concatenate(batches))
        outcomes = bytes(answers.outcomes)
        self.trace.append(outcomes)
        done = TransfersDone(self.index, self.time_ns, outcomes, answers.details)
        return [done] if len(batches) == 1 else split_outcome(done, [len(batch.tx_ids) for batch in batches])

    def _decide(self, rows: SubmitTransfers) -> Answers:
        if rows_well_formed(rows):
            return self._decide_well_formed(rows)
        well_formed = list(map(not_, malformed_rows(rows)))
        answers = self._decide_well_formed(rows.select(well_formed))
        return answers.scatter(well_formed, fill=ROW_MALFORMED)

    def _decide_well_formed(self, rows: SubmitTransfers) -> Answers:
        is_new = self.transfers.add(rows.tx_ids)
        if is_new is None:
            return self._decide_new(rows)
        answers = self._decide_new(rows.select(is_new)).scatter(is_new, fill=_UNDECIDED)
        for row in compress(range(len(is_new)), map(not_, is_new)):
            answers.outcomes[row], answers.details[row] = self._recorded_answer(rows.row(row))
        return answers

    def _decide_new(self, rows: SubmitTransfers) -> Answers:
        """Decide and record rows whose ids are new."""
        number_of = self.accounts.numbers.get
        sources = list(map(number_of, rows.sources, repeat(NO_ACCOUNT)))
        targets = list(map(number_of, rows.targets, repeat(NO_ACCOUNT)))
        reversals = None
        if "reverses" in rows.optional:
            reversals = BatchReversals(self.transfers, sources, targets, rows.amounts, rows.optional["reverses"])
        statuses, available = move(self.accounts.balances, sources, targets, rows.amounts, reversals)
        recorded = TransferRows(
            ids=rows.tx_ids,
            sources=array("I", sources),
            targets=array("I", targets),
            amounts=array("q", rows.amounts),
            statuses=bytes(statuses),
            available=array("q", available.values()),
            unknown_pairs=[(rows.sources[row], rows.targets[row]) for row in places(statuses, _INVALID_ACCOUNT)],
            optional=by_row(rows.optional) if rows.optional else NO_VALUES,
        )
        self.transfers.record(recorded, self.index, self.time_ns)
        self._trace(recorded, sources, targets)
        details = {row: RowDetail(self.index, self.time_ns, balance) for row, balance in available.items()}
        if recorded.unknown_pairs:
            for row, pair in zip(places(statuses, _INVALID_ACCOUNT), recorded.unknown_pairs, strict=True):
                missing = missing_accounts(pair, sources[row], targets[row])
                details[row] = RowDetail(self.index, self.time_ns, missing=missing)
        return Answers(statuses, details)

    def _recorded_answer(self, row: TransferFields) -> tuple[int, RowDetail]:
        """Answer a row whose id is recorded."""
        recorded = self.transfers.find_row(row[0])
        assert recorded is not None, f"{row} was taken for a retry, but its id is not recorded"
        first = self.transfers.record_at(recorded)
        differs = _differing_fields(first, row)
        if differs:
            return ROW_ID_CONFLICT, RowDetail(first.index, first.time_ns, differs=differs)
        detail = RowDetail(first.index, first.time_ns, first.available, missing=first.missing, repeated=True)
        return first.status, detail

    def _trace(self, rows: TransferRows, sources: Sequence[int], targets: Sequence[int]) -> None:
        """Add the recorded rows to the digest, and the new balance of every account that they name.

        No id or text contains the NUL that separates them (K5). `apply` adds the statuses. `available` is left out,
        because it follows from the rest.
        """
        balances, column = self.accounts.balances, f"{len(sources)}q"  # `pack` takes half the time of an array
        self.trace += (
            "\0".join(rows.ids).encode(),
            rows.sources.tobytes(),
            rows.targets.tobytes(),
            rows.amounts.tobytes(),
            "\0".join(chain.from_iterable(rows.unknown_pairs)).encode(),
            pack(column, *[balances[number] for number in sources]),
            pack(column, *[balances[number] for number in targets]),
        )
        # A column without values adds nothing, so that the digest equals that of the programs that do not know it.
        for optional in OPTIONAL if rows.optional else ():
            if values := rows.optional.get(optional.name):
                joined = "\0".join([f"{row} {value}" for row, value in values.items()]).encode()
                self.trace += (optional.digest_label, joined) if optional.digest_label else (joined,)


def move(
    balances: list[int],
    sources: Sequence[int],
    targets: Sequence[int],
    amounts: Sequence[int],
    reversals: BatchReversals | None = None,
) -> tuple[bytearray, dict[int, int]]:
    """Move money row after row.

    Return the status of each row, and by row what was available where that was less than the amount. Sources and
    targets are account numbers, which differ in each row, unless both accounts are unknown. Amounts are 1 or more, and
    fit into a signed 64-bit integer.
    """
    statuses = bytearray([_OK]) * len(amounts)
    available: dict[int, int] = {}
    for row, source, target, amount in zip(range(len(amounts)), sources, targets, amounts, strict=True):
        if source == NO_ACCOUNT or target == NO_ACCOUNT:
            statuses[row] = _INVALID_ACCOUNT
            continue
        original = None
        if reversals is not None and reversals.reverses[row]:
            original = reversals.original(row, statuses)
            left = 0 if original is None else original.left_for(source, target)
            if amount > left:
                statuses[row] = _INVALID_REVERSAL
                available[row] = left
                continue
        source_balance = balances[source]
        if amount > source_balance:
            statuses[row] = _INSUFFICIENT_FUNDS
            available[row] = source_balance
            continue
        target_balance = balances[target] + amount
        if target_balance > BALANCE_MAX:
            statuses[row] = _LIMIT_EXCEEDED
            continue
        # Nothing may fail from here on: both balances change, or none (M1).
        balances[source] = source_balance - amount
        balances[target] = target_balance
        if original is not None:
            original.take(amount)
    return statuses, available


def _differing_fields(first: TransferRecord, row: TransferFields) -> tuple[str, ...]:
    """Return the names of the compared columns in which a retry differs from the recorded transfer."""
    recorded = (first.tx_id, first.source, first.target, first.amount, first.optional)
    if recorded == row:
        return ()
    differing = [column for column, old, new in zip(REQUIRED, recorded, row, strict=False) if old != new]
    differing += [column for column in OPTIONAL if first.optional.get(column.name) != row[-1].get(column.name)]
    return tuple(column.name for column in differing if column.compared)
