"""Define the result of `transfer_columns`, the bulk method that takes its transfers as columns.

The result keeps each request with its `Answer`: either the response, which has one outcome byte for each row, or the
error of the whole request. A column such as `statuses` is built only when it is first read.
"""

from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property
from itertools import accumulate, chain
from typing import Final

from bankd.client.core.columns.batches import Answer
from bankd.client.core.transfers import TransferBatch
from bankd.client.results import Transfer
from bankd.errors import BankError
from bankd.types import Reason, TransferStatus
from bankd.values.json_result import Json, json_result

_OK: Final = TransferStatus.COMMITTED_OK
_UNKNOWN: Final = TransferStatus.UNKNOWN.name
# Maps the outcome byte of a row to the name of its status. An id conflict has a byte of its own, but no status.
_STATUS_NAMES: Final = [status.name for status in TransferStatus] + [_UNKNOWN] * (256 - len(TransferStatus))

assert list(TransferStatus) == list(range(len(TransferStatus)))


@json_result
class TransferResults:
    """The outcomes of `transfer_columns`. Each column is a list in the order of the rows, which count from 0.

    Every row that is neither in `refused` nor in `undecided` has moved its money. The result is true if it has rows,
    and is `ok`.
    """

    def __init__(self, batches: Sequence[TransferBatch], answers: Sequence[Answer]) -> None:
        self._batches = batches
        self._answers = answers

    def __len__(self) -> int:
        return sum([len(batch.command) for batch in self._batches])

    def __bool__(self) -> bool:
        return len(self) > 0 and self.ok

    def __repr__(self) -> str:
        return f"<TransferResults of {len(self)} rows: {len(self.refused)} refused, {len(self.undecided)} undecided>"

    @property
    def ok(self) -> bool:
        """Whether every row is known to have moved its money, now or before."""
        return self.error is None and not self.refused

    @cached_property
    def tx_ids(self) -> list[str]:
        """The id of each row, including the ids that the client made. With these ids, rows can safely be sent again."""
        return list(chain.from_iterable([batch.command.tx_ids for batch in self._batches]))

    @cached_property
    def statuses(self) -> list[str]:
        """The name of each row's `TransferStatus`, such as "COMMITTED_OK". Without a recorded outcome: "UNKNOWN"."""
        statuses: list[str] = []
        for _first, batch, answer in self._answered_batches():
            if isinstance(answer, BankError):
                statuses += [_UNKNOWN] * len(batch.command)
            else:
                statuses += [_STATUS_NAMES[outcome] for outcome in answer.outcomes]
        return statuses

    @cached_property
    def reasons(self) -> list[Reason]:
        """For each row "OK", or the `reason` of its error, such as "ACCOUNT_FROZEN", "ID_CONFLICT" or "NOT_SENT"."""
        reasons: list[Reason] = []
        for _first, batch, answer in self._answered_batches():
            reasons += [answer.reason if isinstance(answer, BankError) else Reason.OK] * len(batch.command)
        for row, transfer in self.refused.items():
            assert transfer.error is not None, f"row {row} is refused without an error"
            reasons[row] = transfer.error.reason
        return reasons

    @cached_property
    def repeated(self) -> list[bool]:
        """For each row, whether its outcome was recorded before, so that nothing moved now."""
        repeated = [False] * len(self)
        for first, _batch, answer in self._answered_batches():
            if not isinstance(answer, BankError):
                for row, detail in answer.details.items():
                    repeated[first + row] = detail.repeated
        return repeated

    @cached_property
    def refused(self) -> Mapping[int, Transfer]:
        """The transfers that the ledger refused or whose ids conflict, by row. Each has its `error`."""
        return {
            first + row: batch.result_at(row, answer)
            for first, batch, answer in self._answered_batches()
            if not isinstance(answer, BankError) and answer.outcomes.count(_OK) < len(answer.outcomes)
            for row, outcome in enumerate(answer.outcomes)
            if outcome != _OK
        }

    @cached_property
    def undecided(self) -> list[int]:
        """The rows that got no outcome from the ledger. Send them again with their `tx_ids`.

        Rows with the reason "OUTCOME_UNKNOWN" may have moved their money. For the other rows, this call moved nothing.
        """
        return [
            row
            for first, batch, answer in self._answered_batches()
            if isinstance(answer, BankError)
            for row in range(first, first + len(batch.command))
        ]

    @property
    def error(self) -> BankError | None:
        """Why the first of the `undecided` rows got no outcome, or None if there are none."""
        return next((answer for answer in self._answers if isinstance(answer, BankError)), None)

    @property
    def index(self) -> int:
        """The highest log index in the responses, for the `at_least` of a later read. It is 0 without a response."""
        return max([answer.index for answer in self._answers if not isinstance(answer, BankError)], default=0)

    def transfers(self) -> list[Transfer]:
        """Return an object for every row, as `transfer_many` does."""
        return [
            transfer
            for _first, batch, answer in self._answered_batches()
            for transfer in (batch.failed(answer) if isinstance(answer, BankError) else batch.read(answer))
        ]

    def to_dict(self) -> Json:
        """Return the columns `tx_id`, `status`, `reason` and `repeated`, ready for JSON or for a DataFrame."""
        reasons = list(map(str, self.reasons))
        return {"tx_id": self.tx_ids, "status": self.statuses, "reason": reasons, "repeated": self.repeated}

    def _answered_batches(self) -> Iterator[tuple[int, TransferBatch, Answer]]:
        """Yield the number of each request's first row, the request, and its answer."""
        firsts = accumulate([len(batch.command) for batch in self._batches], initial=0)
        return zip(firsts, self._batches, self._answers, strict=False)
