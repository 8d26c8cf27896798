"""Answer dry runs: copy what their commands name, as of one log index, and decide them on the copy (K37).

1. Ask history files for the ids that they may have.
2. Copy the currencies and the accounts in one step. That fixes the log index.
3. Copy the recorded rows and requests, step by step. They never change, so later ones only have to be left out.
4. Lay over this what the client carries from its earlier requests, and decide (`partial_ledger`).

The ledger applies further entries between any two steps. If it gets a new history file during the first three, rows may
have left the memory that were not asked for, so these steps begin again.

The work of a dry run belongs to its query, and ends with it. So a call that is abandoned leaves nothing behind.
"""

from collections import defaultdict
from collections.abc import Generator, Sequence
from typing import Final, TypeVar

import attrs

from bankd.core.ledger.excerpt import Excerpt, Names
from bankd.core.ledger.filed import AS_FOR_ENTRY, Filed, RowsWanted
from bankd.core.ledger.partial_ledger import STEP_ACCOUNTS, STEP_ROWS, MakeLedger, State, cut, decide
from bankd.core.ledger.queries import DryRun, DryRunDone
from bankd.core.ledger.state.accounts import OPENING_NUMBER
from bankd.core.ledger.state.read_back import NOTHING_READ, ReadBack
from bankd.types import LogIndex, TimeNs

# To begin with an earlier state, the rows since then are taken back in one step. So many take about 10 ms.
UNDONE_ROWS_MAX: Final = 50_000

T = TypeVar("T")
# After a step it yields nothing, or what it wants from history files. Then it is sent their rows.
Work = Generator[RowsWanted | None, ReadBack | None, T]


@attrs.define(eq=False)
class _Run:
    """How far one dry run has come."""

    owner: "DryRuns"
    steps: Work[DryRunDone]
    result: DryRunDone | RowsWanted | None = None


class DryRuns:
    """Does the steps of dry runs for one ledger."""

    def __init__(self, state: State, make_ledger: MakeLedger) -> None:
        self._state = state
        self._make_ledger = make_ledger
        self._index, self._time_ns = LogIndex(0), TimeNs(0)  # of the ledger, in the present step

    def step(
        self, query: DryRun, index: LogIndex, time_ns: TimeNs, supplied: RowsWanted | None
    ) -> DryRunDone | RowsWanted | None:
        """Do one step, if one can be done. Return the answer, what history files must be asked, or None.

        The ledger has this index and time, and has read back what `supplied` names.
        """
        run: _Run | None = query.progress.get("run")
        if run is None or run.owner is not self:  # a snapshot may have replaced the ledger
            # The steps get a copy of the query. In a circle of references, their memory would be freed much later.
            run = query.progress["run"] = _Run(self, self._steps(attrs.evolve(query)))
        if run.result is None or run.result == supplied:
            self._index, self._time_ns = index, time_ns
            try:
                run.result = run.steps.send(None if run.result is None else self._state.transfers.read_back)
            except StopIteration as end:
                run.result = end.value
        return None if run.result == supplied else run.result

    def _steps(self, query: DryRun) -> Work[DryRunDone]:
        names = Names()
        for command in query.commands:
            names.add(command)
        yield None
        while (copied := (yield from self._copy(names, query.at_index))) is None:
            pass
        excerpt, index = copied
        excerpt.overwrite(query.carried, names)
        steps = decide(self._make_ledger, excerpt, index, self._time_ns, query.commands, query.keep)
        return DryRunDone(index, *(yield from steps))

    def _copy(self, names: Names, at_index: LogIndex) -> Work[tuple[Excerpt, LogIndex] | None]:
        """Return the excerpt and its log index, or None if a history file came in between."""
        state = self._state
        filed = state.transfers.filed
        read_back = NOTHING_READ if filed is None else (yield from _read_files(filed, names))
        if state.transfers.filed is not filed:
            return None
        excerpt, index, end = self._copy_accounts(names, at_index)
        excerpt.requests.update(state.copy_requests(names.requests, read_back, index))
        for ids in cut(names.rows, STEP_ROWS):
            copied = len(excerpt.rows)
            excerpt.rows.update(state.copy_rows(ids, read_back, end))
            if len(excerpt.rows) > copied:  # new ids take hardly any time
                yield None
            if state.transfers.filed is not filed:
                return None
        return excerpt, index

    def _copy_accounts(self, names: Names, at_index: LogIndex) -> tuple[Excerpt, LogIndex, int]:
        """Return the currencies and the accounts, their log index, and the first row after that index."""
        state, gains = self._state, defaultdict[int, int](int)
        accounts, transfers = state.accounts, state.transfers
        numbers, index, end = state.numbers(names.accounts), self._index, len(transfers)
        if 0 < at_index < index and self._can_go_back(at_index, numbers):
            index, end, count = at_index, transfers.first_row_behind(at_index), accounts.first_opened_at(at_index + 1)
            numbers = [number for number in numbers if number < count]
            transfers.undo(gains, end)
            gains[OPENING_NUMBER] = sum(accounts.initial_balances(count))
        return Excerpt(accounts.currencies.by_number, state.copy_accounts(numbers, gains)), index, end

    def _can_go_back(self, index: LogIndex, numbers: Sequence[int]) -> bool:
        """Whether these accounts can be had as of this log index. Earlier settings are not kept."""
        accounts, transfers = self._state.accounts, self._state.transfers
        row, count = transfers.first_row_behind(index), accounts.first_opened_at(index + 1)
        return (
            (transfers.filed is None or row > transfers.filed.rows)
            and len(transfers) - row + len(accounts.ids) - count <= UNDONE_ROWS_MAX
            and all(accounts.settings.updated_indexes[number] <= index for number in numbers if number < count)
        )


def _read_files(filed: Filed, names: Names) -> Work[ReadBack]:
    """Return what history files have under these names."""
    ids: list[str] = []
    for some in cut(sorted(names.rows), STEP_ACCOUNTS):
        ids += filed.ids.in_doubt(some)
        yield None
    request_ids = filed.request_ids.in_doubt(sorted(names.requests))
    if not ids and not request_ids:
        return NOTHING_READ
    read = yield RowsWanted(filed, AS_FOR_ENTRY, tuple(ids), tuple(request_ids))
    assert read is not None, "a dry run goes on only when it has its rows"
    return read
