"""Send the transfers of a batch in chunks, in order, and give the outcome of each row.

Sending stops if the cluster fails, the time is up, or the user presses Ctrl-C. The other rows are then reported as not
sent.

A payment was made before if its log index is not newer than the log was before the first row was sent. This needs no
clock, and a payment that the client repeats because an answer was lost does not look like an old one.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

import attrs

from bankctl.batch.tally import CHUNK_ROWS, IN_DOUBT, NOT_SENT, Tally, error_words
from bankctl.command_context import CommandContext
from bankctl.errors import OutOfTime
from bankctl.outcomes import STATUS, WORDS, find_missing, optional_columns, row_of
from bankctl.printing.columns import INT, MONEY, TEXT, TIME, YES_NO, Column, Row, to_cells
from bankd.client import Transfer, TransferRequest
from bankd.core.columns import BY_NAME
from bankd.errors import BankError, OutcomeUnknown, Unavailable
from bankd.types import TransferStatus

CHUNK_S: Final = 30.0  # to get one chunk answered, when --timeout does not say: some failovers long

FIRST_COLUMNS: Final = (
    Column("row", INT),
    Column("tx_id", TEXT, "TX ID"),
    Column("from", TEXT),
    Column("to", TEXT),
    Column("amount", MONEY),
    Column("status", STATUS),
    Column("index", INT),
    Column("time", TIME, in_table=False),
    Column("error", TEXT),
    Column("repeated", YES_NO),  # recorded before, and nothing moved now; absent: it was not
    Column("missing", TEXT),  # accounts that did not exist, with commas between
    *optional_columns(TEXT),
)
COLUMNS: Final = (*FIRST_COLUMNS, *optional_columns(TEXT, later=True))

_UNKNOWN: Final = TransferStatus.UNKNOWN
DAY_CHARS: Final = 10  # of a time in RFC 3339


@attrs.frozen
class Prepared:
    """What is to be sent, and the last index of the log before that. With a `failure` nothing may be sent."""

    requests: Sequence[TransferRequest]
    last_index: int
    failure: BankError | None = None


class Sending:
    """Sends the rows and gives a result for each, in order. The fields hold once all are given."""

    def __init__(self, context: CommandContext, prepared: Prepared, tally: Tally) -> None:
        self.refused = 0  # now or before
        self.repeated = 0  # payments that were made before, and moved nothing now
        self.first_paid_ns = 0  # when the first of them was made
        self._context = context
        self._prepared = prepared
        self._tally = tally

    def results(self) -> Iterator[Row]:
        for start, chunk in self._tally.chunks(self._prepared.requests):
            done = self._send(chunk)
            self._tally.add([(word_of(one, is_repeated=self._is_repeated(one)), one.error) for one in done])
            missing = self._find_missing(done)
            for number, transfer in enumerate(done, start + 1):
                is_repeated = self._is_repeated(transfer)
                self._count(transfer, is_repeated=is_repeated)
                yield numbered_row(number, transfer, missing.get(transfer.tx_id, ()), is_repeated=is_repeated)

    def _send(self, requests: Sequence[TransferRequest]) -> list[Transfer]:
        if self._prepared.failure is not None:
            return unanswered(requests, self._prepared.failure)
        if not self._tally.may_send:
            return unanswered(requests, Unavailable(NOT_SENT))
        try:
            timeout_s = self._context.left_s() or CHUNK_S
            self._tally.sending(len(requests))
            return self._context.bank.transfer_many(requests, batch_size=CHUNK_ROWS, timeout_s=timeout_s)
        except OutOfTime:
            return unanswered(requests, Unavailable(NOT_SENT))
        except KeyboardInterrupt:
            self._tally.is_interrupted = True
            return unanswered(requests, OutcomeUnknown(IN_DOUBT))

    def _find_missing(self, done: Sequence[Transfer]) -> Mapping[str, tuple[str, ...]]:
        try:
            return find_missing(self._context, done)
        except KeyboardInterrupt:  # the answers must be printed, and no more rows are sent
            self._tally.is_interrupted = True
            return {}

    def _is_repeated(self, transfer: Transfer) -> bool:
        return 0 < transfer.index <= self._prepared.last_index and transfer.status is not _UNKNOWN

    def _count(self, transfer: Transfer, *, is_repeated: bool) -> None:
        if transfer.status is not TransferStatus.COMMITTED_OK:
            self.refused += transfer.status is not _UNKNOWN
        elif is_repeated:
            self.repeated += 1
            self.first_paid_ns = min(self.first_paid_ns or transfer.time_ns, transfer.time_ns)

    @property
    def rows(self) -> int:
        return len(self._prepared.requests)


def unanswered(requests: Sequence[TransferRequest], error: BankError) -> list[Transfer]:
    return [
        Transfer(request.tx_id or "", request.source, request.target, request.amount, _UNKNOWN, 0, 0, error=error)
        for request in requests
    ]


def numbered_row(number: int, transfer: Transfer, missing: Sequence[str], *, is_repeated: bool) -> Row:
    error = transfer.error.reason if transfer.error else None
    own: Row = {"row": number, "error": error, "repeated": is_repeated or None, "missing": ",".join(missing) or None}
    return {**row_of(transfer), **own}


def word_of(transfer: Transfer, *, is_repeated: bool) -> str:
    """Return the outcome in a few words."""
    if transfer.status is _UNKNOWN and transfer.error:
        return error_words(transfer.error.reason)
    if not is_repeated:
        return WORDS[transfer.status]
    return "already paid" if transfer.status is TransferStatus.COMMITTED_OK else f"already {WORDS[transfer.status]}"


def line_of(row: Row) -> str:
    cells = dict(zip((column.key for column in COLUMNS), to_cells(COLUMNS, row), strict=True))
    texts = "".join([f"  {name} {row[name]}" for name in BY_NAME if name in row])
    outcome = cells["error"] if cells["index"] == "-" else f"{outcome_of(row, cells['time'])}  index {cells['index']}"
    return f"{cells['row']}  {cells['from']} -> {cells['to']}  {cells['amount']}  {outcome}  id {cells['tx_id']}{texts}"


def outcome_of(row: Row, time: str) -> str:
    status = TransferStatus[str(row["status"])]
    outcome = WORDS[status] + (f" ({row['missing']} did not exist)" if row["missing"] else "")
    if not row["repeated"]:
        return outcome
    if status is TransferStatus.COMMITTED_OK:
        return f"already paid on {time[:DAY_CHARS]}, nothing moved now"
    return f"already {outcome} (on {time[:DAY_CHARS]})"
