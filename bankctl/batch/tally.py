"""Count the outcomes of a file's rows while they are sent, so that an interrupted command can report its progress.

Invariant: each row has an outcome, is in doubt (sent without a response yet), or is not sent. `CommandContext.reached`
has these counts.

`batch` and `account import` use a `Tally` in the same way. For each chunk they call `sending` before the request, and
`add` with the outcomes. At the end they call `finish`.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

import attrs

from bankctl.errors import CommandFailed, Reached, exit_code, failure_of
from bankctl.session.command_context import CommandContext
from bankd.client.toolkit.answers import NOT_SENT as NOT_SENT
from bankd.errors import BankError, Code, Exit, Refusal
from bankd.types import LEGS_MAX, Reason

_BACKUP_REASONS: Final = (Reason.NO_BACKUP, Reason.BACKUP_BEHIND, Reason.BANK_REPLACED, Reason.ARCHIVE_FORKED)


CHUNK_ROWS: Final = 1000  # The rows of one request. At most this many are in doubt after a crash.
assert LEGS_MAX <= CHUNK_ROWS, "a transaction fits into a chunk"
SEVERITY: Final = (  # from the best to the worst; the exit code of a file is that of its worst row
    Exit.OK,
    Exit.REFUSED,
    Exit.NOT_FOUND,
    Exit.USAGE,
    Exit.ID_CONFLICT,
    Exit.UNAVAILABLE,
    Exit.NOT_ALLOWED,
    Exit.OUTCOME_UNKNOWN,
    Exit.INTERNAL,
)
# These outcomes concern only one row, so sending continues after them.
CONTINUES_AFTER: Final = frozenset(SEVERITY[: SEVERITY.index(Exit.UNAVAILABLE)])

IN_DOUBT: Final = Refusal(
    Code.CANCELLED, "OUTCOME_UNKNOWN", "outcome unknown: interrupted before the answer", retryable=True
)


def rows_in_words(count: int) -> str:
    return "1 row" if count == 1 else f"{count} rows"


class Tally:
    """Counts the outcomes of one file, shows a progress bar, and chooses the exit code.

    `rows` is the number of outcomes to expect, where a whole transaction counts as one. `resume_hint` tells the user
    how to continue after a failure. `size` replaces the row count in the summary, as in "5 rows in 2 transactions".
    """

    def __init__(self, context: CommandContext, file: str, rows: int, resume_hint: str, *, size: str = "") -> None:
        self.is_interrupted = False
        self._context = context
        self._file = file
        self._rows = rows
        self._size = size or rows_in_words(rows)
        self.resume_hint = resume_hint
        self._counts: Counter[str] = Counter()  # by the text of the outcome, such as "already paid"
        self._exit = Exit.OK
        self._worst: BankError | None = None  # the first error with that exit code
        self._progress = context.printer.progress(rows)

    @property
    def may_send(self) -> bool:
        """Whether further rows are sent: neither the user nor a failure has ended it."""
        return not self.is_interrupted and self._exit in CONTINUES_AFTER

    def chunks[T](self, rows: Sequence[T]) -> Iterator[tuple[int, Sequence[T]]]:
        """Yield the rows that are sent together, with the position of the first."""
        return self.shown((start, rows[start : start + CHUNK_ROWS]) for start in range(0, len(rows), CHUNK_ROWS))

    def shown[T](self, chunks: Iterable[T]) -> Iterator[T]:
        """Yield each chunk, and show the progress bar while it is sent. `add` hides the bar again."""
        for chunk in chunks:
            self._progress.show()
            yield chunk
            self._context.printer.flush()  # what is done must be printed before the next chunk may fail

    def sending(self, rows: int) -> None:
        """Mark this many further rows as in doubt, until `add` gets their outcomes."""
        self._publish(self._counts + Counter({error_words(IN_DOUBT.reason): rows}))

    def add(self, outcomes: Sequence[tuple[str, BankError | None]]) -> None:
        """Count the next rows, each with its outcome in a few words. Call it before the rows are printed."""
        for words, error in outcomes:
            self._counts[words] += 1
            if error is not None:
                code = exit_code(error)
                if SEVERITY.index(code) > SEVERITY.index(self._exit):
                    self._exit, self._worst = code, error
        self._publish(self._counts)
        self._progress.advance(len(outcomes))
        self._progress.hide()

    def note_missing_output(self) -> None:
        """Let the error of the interrupted command say that some outcomes were not printed."""
        self._size = f"the output lacks some rows, and --dry-run shows which are paid; {self._size}"
        self._publish(self._counts)

    def finish(self) -> Exit:
        """Print the summary, and return the exit code.

        Raises:
          KeyboardInterrupt: the sending was interrupted.
          CommandFailed: a failure stopped the sending, and notes are turned off, so only an error can report it.
        """
        printer = self._context.printer
        summary = self._summary(self._counts)
        printer.flush()
        if self.is_interrupted:
            raise KeyboardInterrupt
        if self._worst is None or self._exit in CONTINUES_AFTER:
            printer.note(summary)
        elif printer.takes_notes:
            # The rows show only the error's name. If the caller is restricted to a prefix, the full message says which.
            # If the bank waits for its backup, it says what must happen before another run can succeed.
            is_restricted = self._worst.metadata.keys() & {"read_prefix", "id_prefix", "target_prefix"}
            if is_restricted or self._worst.reason in _BACKUP_REASONS:
                printer.note(failure_of(self._worst).sentence)
            printer.note(f"{summary} ({self.resume_hint})")
        else:
            failure = attrs.evolve(failure_of(self._worst), hint="")
            raise CommandFailed(Reached(summary, self.resume_hint).added_to(failure))
        return self._exit

    def _publish(self, counts: Counter[str]) -> None:
        """Store the counts in the context, for the error of an interrupted command. Uncounted rows are "not sent"."""
        counts = counts + Counter({error_words(NOT_SENT.reason): self._rows - counts.total()})
        rows_in_doubt = counts[error_words(IN_DOUBT.reason)]
        metadata = {"file": self._file} if rows_in_doubt else {}
        self._context.reached = Reached(self._summary(counts), self.resume_hint, metadata)

    def _summary(self, counts: Counter[str]) -> str:
        parts = ", ".join(f"{count} {in_summary(words)}" for words, count in counts.items())
        return f"{self._size}: {parts or 'nothing to do'}"


def error_words(reason: str) -> str:
    return reason.lower().replace("_", " ")


def in_summary(words: str) -> str:
    """Return an outcome as a summary names it. An earlier run may have paid a row that this run has not sent."""
    return "not tried in this run" if words == error_words(NOT_SENT.reason) else words
