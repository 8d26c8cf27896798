"""Answer dry runs: copy the state that their commands refer to, and apply the commands to that copy (K37).

A dry run tells a client what its commands would do, and changes nothing. The work is a generator, which the ledger
advances in short steps so that it never blocks the node:

1. Look up the ids that may be in history files.
2. Copy the currencies, accounts and holds in one atomic step. This pins the log index and the time.
3. Copy the recorded rows, and the recorded requests to open accounts, in several steps. They are immutable, so it is
   enough to skip those that were recorded after the pinned index.
4. Expire the holds that are due, as the next real entry would. This uses a separate copy, and may free funds.
5. Apply the commands to the excerpt (`partial_ledger`).

Two things adjust this copy, the excerpt, before step 5. A client sends a long dry run as several queries, and carries
the changes of the earlier ones over in `query.carried`, which overwrites the excerpt. And for a tenant, the data of the
accounts outside `query.within` is removed.

The ledger keeps applying entries between steps. If it writes a history file during steps 1 to 3, rows that step 1 did
not look up may have left the memory, so these steps start over.

A dry run keeps all its state in `query.progress`, so an abandoned call needs no cleanup.

See docs/reference/rules.md for K37.
"""

from collections import defaultdict
from collections.abc import Generator, Sequence
from itertools import chain
from typing import Final

import attrs

from bankd.core.ledger.commands import SubmitTransactions, is_due
from bankd.core.ledger.excerpt import FIRST_DRY_HOLD, Excerpt, Names
from bankd.core.ledger.partial_ledger import STEP_ACCOUNTS, STEP_ROWS, MakeLedger, State, cut, decide
from bankd.core.ledger.queries import DryRun, DryRunDone
from bankd.core.ledger.reads.within import hide_accounts, hide_records, retried_rows
from bankd.core.ledger.spilled import WITHOUT_LINKED_ROWS, RowsWanted, Spilled
from bankd.core.ledger.state.accounts import OPENING_NUMBER
from bankd.core.ledger.state.read_back import NOTHING_READ, ReadBack
from bankd.types import EXPIRIES_MAX, LogIndex, TimeNs

# A dry run at an earlier log index must undo all later rows in one step. This many rows take about 10 ms.
UNDONE_ROWS_MAX: Final = 50_000

# A generator that yields None after each step, or yields a `RowsWanted` and is then sent those rows.
type Steps[T] = Generator[RowsWanted | None, ReadBack | None, T]


@attrs.define(eq=False)
class _Run:
    """How far one dry run has come."""

    owner: "DryRuns"
    steps: Steps[DryRunDone]
    result: DryRunDone | RowsWanted | None = None  # the last value from `steps`; None: ready for the next step


@attrs.frozen
class _Copy:
    """What a dry run begins with."""

    excerpt: Excerpt  # without the holds that are due, since no leg can use them
    due: Excerpt  # the holds that the next entry would end, with their accounts
    index: LogIndex  # the pinned log index
    end: int  # the first row after that index


class DryRuns:
    """Does the steps of dry runs for one ledger."""

    def __init__(self, state: State, make_ledger: MakeLedger) -> None:
        self._state = state
        self._make_ledger = make_ledger
        self._index, self._time_ns = LogIndex(0), TimeNs(0)  # of the ledger, in the present step

    def step(
        self, query: DryRun, index: LogIndex, time_ns: TimeNs, supplied: RowsWanted | None, clock_ns: int
    ) -> DryRunDone | RowsWanted | None:
        """Advance a dry run by one step. Return its result, the rows that it needs from history files, or else None.

        After None, the ledger simply calls again. After a `RowsWanted`, it loads those rows first, and passes the same
        `RowsWanted` back as `supplied`. Until then, further calls do not advance the run.

        `index` and `time_ns` are the ledger's current ones. `clock_ns` is the time that a new entry would get, or 0 if
        that is unknown. Only the `clock_ns` of the first step is used.
        """
        clock_ns = query.progress.setdefault("clock_ns", clock_ns)
        run: _Run | None = query.progress.get("run")
        if run is None or run.owner is not self:  # a snapshot may have replaced the ledger
            # The steps get a copy of the query. Otherwise a reference cycle would delay freeing their memory.
            run = query.progress["run"] = _Run(self, self._steps(attrs.evolve(query), clock_ns))
        # Resume unless the run is done, or waits for rows that have not been supplied.
        if run.result is None or run.result == supplied:
            self._index, self._time_ns = index, time_ns
            try:
                run.result = run.steps.send(None if run.result is None else self._state.transfers.read_back)
            except StopIteration as end:
                run.result = end.value
        # If the run asks again for the rows that were just supplied, return None: it only needs another step.
        return None if run.result == supplied else run.result

    def _steps(self, query: DryRun, clock_ns: int) -> Steps[DryRunDone]:
        """Do the five steps in the module's docstring."""
        names = Names()  # the ids of the accounts, rows, requests and holds that the commands refer to
        for command in query.commands:
            names.add(command)
        yield None
        copy: _Copy | None = None
        while copy is None:
            copy = yield from self._copy(query, names, clock_ns)
        excerpt, index = copy.excerpt, copy.index
        if copy.due.holds:
            # An entry without commands only expires the due holds.
            _, freed, _ = yield from decide(self._make_ledger, copy.due, index, [], Names(set(excerpt.accounts)))
            excerpt.overwrite(freed, names)
        # The order matters for a tenant. Records are hidden before the carried changes are added, and accounts after.
        retried = retried_rows(query.within, excerpt, query.commands) if query.within else []
        if query.within:
            hide_records(query.within, excerpt, query.commands)
        excerpt.overwrite(query.carried, names)
        for record in retried:  # Restore the hidden fields of retried rows, or a retry would look like an id conflict.
            excerpt.rows[record.tx_id] = attrs.evolve(excerpt.rows[record.tx_id], record=record)
        if query.within:
            hide_accounts(query.within, excerpt)
        steps = decide(self._make_ledger, excerpt, index, query.commands, query.keep)
        return DryRunDone(index, *(yield from steps))

    def _copy(self, query: DryRun, names: Names, clock_ns: int) -> Steps[_Copy | None]:
        """Do steps 1 to 3. Return the copy, or None if a new history file was written meanwhile."""
        state = self._state
        spilled = state.transfers.spilled
        read_back = NOTHING_READ if spilled is None else (yield from _read_files(spilled, names))
        if state.transfers.spilled is not spilled:
            return None
        copy = self._copy_mutable(query, names, clock_ns)
        excerpt, index, end = copy.excerpt, copy.index, copy.end
        excerpt.requests.update(state.copy_requests(names.requests, read_back, index))
        for ids in cut(names.rows, STEP_ROWS):
            copied = len(excerpt.rows)
            excerpt.rows.update(state.copy_rows(ids, read_back, end))
            if len(excerpt.rows) > copied:  # Looking up unused ids is so cheap that it needs no step of its own.
                yield None
            if state.transfers.spilled is not spilled:
                return None
        return copy

    def _copy_mutable(self, query: DryRun, names: Names, clock_ns: int) -> _Copy:
        """Copy the mutable state: currencies, accounts, holds and totals.

        All queries of a long dry run should see one state, but the ledger moves on between them. So the balances in
        the copy are *rewound* to `query.at_index` by undoing the later rows. If that is impossible, the copy shows the
        present state, and its `index` says so.
        """
        state = self._state
        gains = defaultdict[int, int](int)  # what the rewind adds to each balance, by account number
        at_index = query.at_index
        accounts, transfers = state.accounts, state.transfers
        numbers = state.numbers(names.accounts)
        index = self._index
        end = len(transfers)
        # Only a tenant's own accounts may prevent the rewind. Otherwise the index in the response would reveal that
        # another account has changed.
        visible = [one for one in numbers if accounts.ids[one].startswith(query.within)] if query.within else numbers
        if 0 < at_index < index and self._can_rewind(at_index, visible):
            index = at_index
            end = transfers.first_row_after(at_index)
            account_count = accounts.first_opened_at(at_index + 1)
            numbers = [number for number in numbers if number < account_count]
            transfers.undo(gains, end)
            # `@opening` gets back the initial balances of the accounts that were opened later.
            gains[OPENING_NUMBER] = sum(accounts.initial_balances(account_count))
        # If the copy is at the requested index, keep the time of the run's first query. Otherwise use the present time.
        kept_ns = query.carried.totals.time_ns if index == at_index else 0
        time_ns = kept_ns or max(clock_ns, self._time_ns)
        callers = {command.caller for command in query.commands if isinstance(command, SubmitTransactions)}
        totals = state.copy_totals(index, time_ns, FIRST_DRY_HOLD, callers)
        excerpt = Excerpt(accounts.currencies.by_number, state.copy_accounts(numbers, gains), totals=totals)
        for id_, (source, target, hold) in state.copy_holds(map(state.holds.find, names.holds)).items():
            if source in excerpt.accounts and target in excerpt.accounts and not is_due(hold.expires_ns, time_ns):
                excerpt.holds[id_] = source, target, hold
        due = state.holds.due(time_ns, EXPIRIES_MAX)
        due_accounts = state.copy_accounts({number for hold in due for number in (hold.source, hold.target)}, gains)
        due_excerpt = Excerpt(excerpt.currencies, due_accounts, holds={**state.copy_holds(due)}, totals=totals)
        return _Copy(excerpt, due_excerpt, index, end)

    def _can_rewind(self, index: LogIndex, numbers: Sequence[int]) -> bool:
        """Whether these accounts can be rebuilt as of this log index.

        The later rows must be few, and in memory. Only balances can be rewound, so the accounts' settings, holds and
        usage of velocity limits must not have changed since.
        """
        accounts, transfers = self._state.accounts, self._state.transfers
        first_later_row = transfers.first_row_after(index)
        account_count = accounts.first_opened_at(index + 1)  # as of `index`
        existing = {number for number in numbers if number < account_count}
        later_rows = len(transfers) - first_later_row
        later_accounts = len(accounts.ids) - account_count
        return (
            (transfers.spilled is None or first_later_row > transfers.spilled.rows)
            and later_rows + later_accounts <= UNDONE_ROWS_MAX
            and all(accounts.settings.updated_indexes[number] <= index for number in existing)
            and not self._have_holds_or_usages_changed(existing, first_later_row)
        )

    def _have_holds_or_usages_changed(self, numbers: set[int], begin: int) -> bool:
        """Whether a row from `begin` on has changed a hold of one of these accounts, or may have counted in a limit."""
        transfers = self._state.transfers
        limited = numbers & self._state.accounts.usages.keys()
        # The rows that changed a hold, as offsets from `begin`.
        of_holds = transfers.block("held", begin, len(transfers))
        pairs = list(transfers.accounts_of(begin, len(transfers))) if limited or of_holds else []
        is_counted = not limited.isdisjoint(chain.from_iterable(pairs))
        accounts_of_holds = chain.from_iterable(map(pairs.__getitem__, of_holds))
        return is_counted or not numbers.isdisjoint(accounts_of_holds)


def _read_files(spilled: Spilled, names: Names) -> Steps[ReadBack]:
    """Look up these row ids and request ids in the history files."""
    ids: list[str] = []
    for chunk in cut(sorted(names.rows), STEP_ACCOUNTS):
        ids += spilled.ids.in_doubt(chunk)  # those that a file may have; the others are certainly in none
        yield None
    request_ids = spilled.request_ids.in_doubt(sorted(names.requests))
    if not ids and not request_ids:
        return NOTHING_READ
    read = yield RowsWanted(spilled, WITHOUT_LINKED_ROWS, tuple(ids), tuple(request_ids))
    assert read is not None, "a dry run goes on only when it has its rows"
    return read
