"""Send the steps of a batch in chunks and in order, and yield each row's outcome.

Sending stops if the cluster fails, the time is up, or the user presses Ctrl-C. The other rows are then reported as not
sent.

To tell new payments from earlier ones, the command reads the last log index before it sends the first row. A payment at
or below that index was made before this run. This needs no clock. A payment that the client retries after a lost
response has a higher index, and so still counts as new.
"""

from collections.abc import Iterator, Sequence
from typing import Final

import attrs

from bankctl.batch.plan import Plan, Step
from bankctl.batch.refunded import Refunds
from bankctl.batch.report import Result, Sums, may_be_paid_before, rows_of, unanswered, word_of
from bankctl.batch.tally import CHUNK_ROWS, IN_DOUBT, NOT_SENT, Tally
from bankctl.errors import OutOfTime
from bankctl.printing.columns import Row
from bankctl.session.command_context import CommandContext
from bankd.errors import BankError, OutcomeUnknown, Unavailable
from bankd.types import TransferStatus

CHUNK_S: Final = 30.0  # The default timeout of one chunk. It is long enough for several failovers.

_UNKNOWN: Final = TransferStatus.UNKNOWN


@attrs.frozen
class Prepared:
    """A batch that is ready to be sent."""

    plan: Plan
    last_index: int  # the last log index before the first row is sent
    # Set if the lookups for the plan failed; all rows then get this error, and none is sent.
    failure: BankError | None = None


class Sending:
    """Sends the rows and gives a result for each, in the order of effect.

    The fields count steps, and are final once `results` is exhausted.
    """

    def __init__(self, context: CommandContext, prepared: Prepared, tally: Tally) -> None:
        self.refused = 0  # steps that were refused, in this run or an earlier one
        self.repeated = 0  # payments that were made before, and moved nothing now
        self.first_paid_ns = 0  # when the earliest repeated payment was made; 0 if there is none
        self.sums = Sums()  # only if the file uses currencies or transactions
        self.refunds = Refunds(context, prepared.last_index)
        self._context = context
        self._prepared = prepared
        self._tally = tally

    def results(self) -> Iterator[Row]:
        plan = self._prepared.plan
        for chunk in self._tally.shown(plan.chunks()):  # with a progress bar
            chunk_results = self._send(chunk)
            self._find_refunds(chunk, chunk_results)
            # Each step's outcome in words, such as "already paid but refunded since".
            outcomes = [
                self.refunds.qualify(word_of(result, is_repeated=self._is_repeated(result)), step)
                for step, result in zip(chunk, chunk_results, strict=True)
            ]
            self._tally.add([(outcome, one.error) for outcome, one in zip(outcomes, chunk_results, strict=True)])
            for step, result, outcome in zip(chunk, chunk_results, outcomes, strict=True):
                is_repeated = self._is_repeated(result)
                self._count(result, is_repeated=is_repeated)
                if plan.is_wide:
                    self.sums.add(step, outcome)
                yield from rows_of(step, result, self.refunds, is_repeated=is_repeated)

    def _send(self, steps: Sequence[Step]) -> Sequence[Result]:
        """Send a chunk, unless sending has stopped. Return a result for every step, even one that was not sent.

        If Ctrl-C interrupts the request, the steps may or may not be paid, so their outcome is reported as unknown.
        """
        error = self._prepared.failure or Unavailable(NOT_SENT)
        try:
            if self._prepared.failure is None and self._tally.may_send:
                return self._submit(steps)
        except OutOfTime:
            pass
        except KeyboardInterrupt:
            self._tally.is_interrupted = True
            error = OutcomeUnknown(IN_DOUBT)
        return [unanswered(step, error) for step in steps]

    def _submit(self, steps: Sequence[Step]) -> Sequence[Result]:
        """Send the steps in one request, so that they take effect in order."""
        timeout_s = self._context.left_s() or CHUNK_S
        bank = self._context.bank
        self._tally.sending(len(steps))
        if self._prepared.plan.needs_transactions:
            return bank.submit_many([step.transaction() for step in steps], batch_size=CHUNK_ROWS, timeout_s=timeout_s)
        return bank.transfer_many([step.transfer() for step in steps], batch_size=CHUNK_ROWS, timeout_s=timeout_s)

    def _find_refunds(self, steps: Sequence[Step], chunk_results: Sequence[Result]) -> None:
        """Look up whether the steps that an earlier run may have paid were refunded since."""
        try:
            self.refunds.add_steps(
                step
                for step, result in zip(steps, chunk_results, strict=True)
                if may_be_paid_before(result, is_repeated=self._is_repeated(result))
            )
        except KeyboardInterrupt:  # The answers must still be printed, and no more rows are sent.
            self._tally.is_interrupted = True

    def _is_repeated(self, result: Result) -> bool:
        """Return whether the outcome was recorded before this run. The index 0 means that it is not recorded."""
        return 0 < result.index <= self._prepared.last_index and result.status is not _UNKNOWN

    def _count(self, result: Result, *, is_repeated: bool) -> None:
        if not result.ok:
            if result.status is not _UNKNOWN:
                self.refused += 1
        elif is_repeated:
            self.repeated += 1
            self.first_paid_ns = min(self.first_paid_ns or result.time_ns, result.time_ns)

    @property
    def steps(self) -> int:
        return self._prepared.plan.step_count
