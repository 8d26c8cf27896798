"""Decide the commands of a dry run on a small ledger that has only an excerpt of the whole one.

`State` copies the accounts, holds and rows that the commands name into an excerpt (excerpt.py). `decide` builds a
temporary `Ledger` from it, and applies the commands with the real code, so no rule is written twice. The recorded rows
of the excerpt are passed in as a `ReadBack`, like rows from history files, so they need no place in the ledger's
columns.

The work is done in steps of a few milliseconds. A node does other things between them, and a client takes them all at
once (`finish`).
"""

from collections import Counter
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from itertools import chain, islice
from typing import Any, Final, Protocol

import attrs

from bankd.core.ledger.commands import Closing, Command, Outcome, TransactionsDone, TransfersDone
from bankd.core.ledger.excerpt import (
    AccountCopy,
    Excerpt,
    HoldCopy,
    Names,
    Opening,
    RecordedRow,
    Totals,
    Write,
    slices,
    weight,
)
from bankd.core.ledger.missing_currency import MissingCurrencies, whole_outcome
from bankd.core.ledger.openings import Openings
from bankd.core.ledger.partial_writes import other_payments
from bankd.core.ledger.spilled import RecordedRequest, RowsWanted, SpilledTransfer
from bankd.core.ledger.state.accounts import OPENING_NUMBER, Accounts
from bankd.core.ledger.state.blocks import OpenHold
from bankd.core.ledger.state.holds import Holds
from bankd.core.ledger.state.periods import Periods
from bankd.core.ledger.state.read_back import ReadBack
from bankd.core.ledger.state.transfer_index import TransferIndex
from bankd.core.ledger.state.transfers import NO_ACCOUNT, Transfers
from bankd.core.ledger.state.usages import Usages, given_back
from bankd.types import OPENING_ACCOUNT, AccountId, LogIndex, TimeNs, TxId

type Steps[T] = Generator[None, Any, T]  # it yields after each step

STEP_ROWS: Final = 256  # rows that are copied or decided in one step, which takes 1 to 5 ms
STEP_ACCOUNTS: Final = 2048

_OTHER_ACCOUNT: Final = AccountId("@other")  # stands for the accounts of recorded rows that no command names


class Applier(Protocol):
    """The methods of `Ledger` that are needed here. Importing the class would be circular."""

    applied_index: LogIndex
    write_index: int

    def apply(self, index: LogIndex, time_ns: TimeNs, commands: Sequence[Command]) -> list[Outcome] | RowsWanted: ...

    def missing_currencies(self, command: Command) -> MissingCurrencies: ...


MakeLedger = Callable[..., Applier]  # the class `Ledger`


@attrs.frozen(eq=False)
class State:
    """The state of a ledger, whole or partial, from which excerpts are copied."""

    accounts: Accounts
    transfers: Transfers
    openings: Openings
    holds: Holds
    periods: Periods

    def copy_accounts(self, numbers: Iterable[int], gains: Mapping[int, int]) -> dict[AccountId, AccountCopy]:
        """Copy the accounts with these numbers. `gains` has amounts to add to balances, by account number."""
        ids, balances, settings = self.accounts.ids, self.accounts.balances, self.accounts.settings
        # The default currency has the number 0, and a copy always names it "".
        codes = ["", *[currency.code for currency in self.accounts.currencies.by_number[1:]]]
        currencies, bounds, labels = settings.currencies, settings.bounds, settings.labels
        held, incoming, usages = self.accounts.held, self.accounts.incoming, self.accounts.usages
        return {
            ids[number]: (
                balances[number] + gains.get(number, 0),
                codes[currencies[number]],
                bounds[number],
                labels[number],
                held[number],
                incoming[number],
                usages.get(number, ()),
            )
            for number in numbers
        }

    def copy_holds(self, holds: Iterable[OpenHold | None]) -> dict[TxId, HoldCopy]:
        ids = self.accounts.ids
        return {hold.hold_id: (ids[hold.source], ids[hold.target], hold) for hold in holds if hold is not None}

    def copy_totals(self, index: int, time_ns: int, next_hold: int, callers: Iterable[str]) -> Totals:
        of_callers = {name: self.holds.of_caller[name] for name in callers}
        return Totals(time_ns, next_hold, self.holds.count, of_callers, self.periods.last_day_at(index))

    def numbers(self, accounts: Iterable[AccountId]) -> list[int]:
        """Return the numbers of those of the accounts that exist."""
        return [number for number in map(self.accounts.numbers.get, accounts) if number is not None]

    def copy_rows(self, ids: Iterable[TxId], spilled: ReadBack, end: int) -> Iterator[tuple[TxId, RecordedRow]]:
        """Yield the rows with these ids that are before row `end`. `spilled` has the rows read from history files."""
        transfers = self.transfers
        for tx_id in ids:
            if (row := spilled.by_id.get(tx_id)) is not None:
                record = transfers.complete(spilled.rows[row])
            elif (row := transfers.index.find(tx_id)) is not None and row < end:
                record = transfers.record_at(row)
            else:
                continue
            returned, reversals = transfers.returned(tx_id, spilled, end)
            yield tx_id, RecordedRow(record, returned, reversals)

    def copy_requests(self, ids: Iterable[TxId], spilled: ReadBack, until_index: int) -> Iterator[tuple[TxId, Opening]]:
        """Yield the requests to open an account that have these ids, and were recorded up to this log index."""
        for request_id in ids:
            opening = self.openings.find(request_id) or spilled.requests.get(request_id)
            if opening is not None and opening.index <= until_index:
                yield request_id, (opening.account, opening.initial_balance, opening.answer, opening.index)


def decide(
    make_ledger: MakeLedger, excerpt: Excerpt, index: LogIndex, commands: Sequence[Write], keep: Names
) -> Steps[tuple[list[Outcome], Excerpt, bool]]:
    """Decide valid commands as if they were the entry after `index`, in a ledger that has nothing but the excerpt.

    Like every entry, it first ends the holds that have expired. Return the outcomes, an excerpt of the resulting state
    with the accounts, rows, requests and holds that `keep` names, and whether a command has recorded anything.
    """
    state = yield from _restore(excerpt)
    restored_hold_ids = yield from _restore_holds(state, excerpt)
    ledger = make_ledger(**attrs.asdict(state, recurse=False))
    time_ns = TimeNs(excerpt.totals.time_ns)
    if state.holds.count_due(time_ns):  # An entry without commands only expires the holds, as a step of its own.
        ledger.applied_index = index
        ledger.apply(LogIndex(index + 1), time_ns, [])
        yield
    # A large command is cut into slices of STEP_ROWS rows, so that no step takes long.
    outcomes: list[Outcome] = []
    rows_in_step = 0
    for command in commands:
        missing = ledger.missing_currencies(command)  # A leader would keep these payments out of the log.
        logged = other_payments(command, missing) if missing else command
        slice_outcomes: list[Outcome] = []
        # Each slice is applied as the same log entry, so the applied index is reset each time.
        for command_slice in () if logged is None else slices(logged, STEP_ROWS):
            ledger.applied_index = index
            decided = ledger.apply(LogIndex(index + 1), time_ns, [command_slice])
            assert isinstance(decided, list), "a partial ledger has no history files"
            slice_outcomes += decided
            rows_in_step += weight(command_slice)
            if rows_in_step >= STEP_ROWS:
                rows_in_step = 0
                yield
        if missing:
            outcomes.append(whole_outcome(command, None if logged is None else _join(slice_outcomes), missing))
        else:
            outcomes.append(_join(slice_outcomes))

    # Copy what `keep` names from the resulting state.
    spilled = state.transfers.read_back
    kept = Excerpt(state.accounts.currencies.by_number, state.copy_accounts(state.numbers(keep.accounts), gains={}))
    kept.requests.update(state.copy_requests(keep.requests, spilled, index + 1))
    kept.totals = state.copy_totals(index + 1, time_ns, state.holds.placed, excerpt.totals.of_callers)
    # In an excerpt, None marks a hold that has ended. A hold that `_restore_holds` left out keeps its old copy. Each
    # restored hold is first marked as ended, and then gets a new copy if it is still open.
    still_open = state.copy_holds(map(state.holds.find, keep.holds))
    holds = excerpt.holds | dict.fromkeys(restored_hold_ids) | still_open
    kept.holds = {id_: holds[id_] for id_ in keep.holds if id_ in holds}
    for ids in cut(keep.rows, STEP_ROWS):
        kept.rows.update(state.copy_rows(ids, spilled, len(state.transfers)))
        yield
    return outcomes, kept, ledger.write_index > 0


def finish[T](steps: Steps[T]) -> T:
    """Take all steps, and return the result."""
    try:
        while True:
            next(steps)
    except StopIteration as end:
        result: T = end.value
        return result


def cut[T](items: Iterable[T], size: int) -> Iterator[list[T]]:
    """Yield the items in lists of at most `size`."""
    iterator = iter(items)
    while chunk := list(islice(iterator, size)):
        yield chunk


def _restore(excerpt: Excerpt) -> Steps[State]:
    """Build the state of a ledger from an excerpt, except for its holds."""
    accounts = Accounts(large_batch_rows=2**63)  # Large batches would use numpy, which a client may not have.
    accounts.currencies.replace(excerpt.currencies)
    accounts.open(_OTHER_ACCOUNT, 0, LogIndex(0), TimeNs(0))
    for chunk in cut(excerpt.accounts.items(), STEP_ACCOUNTS):
        for account, (balance, code, bounds, labels, held, incoming, usages) in chunk:
            if account == OPENING_ACCOUNT:
                accounts.balances[OPENING_NUMBER] = balance
            else:
                # Open it empty and set the balance afterwards, because an opening balance would debit @opening.
                accounts.open(account, 0, LogIndex(0), TimeNs(0), accounts.currencies.numbers[code], bounds, labels)
                accounts.balances[-1] = balance
                if held or incoming or usages:
                    accounts.held[-1], accounts.incoming[-1] = held, incoming
                    accounts.set_usages(len(accounts.ids) - 1, usages)
        yield
    number_of = accounts.numbers.get
    other = accounts.numbers[_OTHER_ACCOUNT]
    # A row names its accounts by number. It has NO_ACCOUNT if it names none, or one that did not exist. An account that
    # exists, but is not in the excerpt, gets the number of the placeholder `_OTHER_ACCOUNT`.
    rows: list[SpilledTransfer] = []
    for records in cut([row.record for row in excerpt.rows.values()], STEP_ACCOUNTS):
        for record in records:
            names = (record.source, record.target)
            source, target = [
                NO_ACCOUNT if not id_ or id_ in record.missing else number_of(id_, other) for id_ in names
            ]
            rows.append(SpilledTransfer(source, target, record))
        yield
    transfers = Transfers(accounts)
    transfers.index = TransferIndex(len(rows))  # New rows are numbered after the copied ones.
    transfers.read_back = ReadBack(
        rows=dict(enumerate(rows)),
        returned={tx_id: (row.returned, row.reversals) for tx_id, row in excerpt.rows.items() if row.reversals},
        requests={request_id: RecordedRequest(*fields) for request_id, fields in excerpt.requests.items()},
    )
    day = excerpt.totals.last_closed_day
    periods = Periods((Closing(day, LogIndex(0), TimeNs(0)),) if day else ())
    return State(accounts, transfers, Openings(accounts), Holds(accounts), periods)


def _restore_holds(state: State, excerpt: Excerpt) -> Steps[list[TxId]]:
    """Add the open holds of the excerpt to the state, if they fit the copied accounts. Return the added ids.

    An open hold is part of its source's `held`, of its target's `incoming`, and of the usage of their velocity limits.
    The copied accounts should include these amounts already. To test that, this works out what a release of the hold
    would leave. If one of the figures would become negative, the copies cannot include the hold.

    Such a hold is left out, and so counts as not open. That happens if the commands do not name both of its accounts.
    It also happens in a dry run of several calls, if an earlier call copied an account before the hold was placed.
    """
    accounts = state.accounts
    holds = state.holds
    totals = excerpt.totals
    added = list[TxId]()
    # Each added hold is subtracted from these copies, so they show what is left for the remaining holds.
    held, incoming, usages = accounts.held[:], accounts.incoming[:], dict(accounts.usages)
    for chunk in cut(filter(None, excerpt.holds.values()), STEP_ROWS):
        for source_id, target_id, hold in chunk:
            source, target = [accounts.numbers.get(id_, NO_ACCOUNT) for id_ in (source_id, target_id)]
            # A release gives a velocity limit one payment back, unless a part of the hold was captured.
            payments = 0 if hold.captured else 1
            sides = (source, "out", hold.counts_out), (target, "in", hold.counts_in)
            usages_after_release = {
                account: given_back(usages[account], direction, hold.number, hold.held, payments, totals.time_ns)
                for account, direction, limits_apply in sides
                if limits_apply and account in usages
            }
            is_reserved = hold.held <= min(held[source], incoming[target])
            is_included = is_reserved and not any(map(_is_negative, usages_after_release.values()))
            # Also leave out a hold whose number could clash with that of a later hold, or of one that is added already.
            if is_included and hold.number < totals.next_hold and holds.can_add(hold):
                held[source] -= hold.held
                incoming[target] -= hold.held
                usages |= usages_after_release
                accounts.reserve(source, target, -hold.held)  # `holds.add` reserves the amount again.
                holds.add(hold._replace(source=source, target=target))
                added.append(hold.hold_id)
        yield
    # The counters are those of the whole ledger, so they include the holds outside the excerpt.
    holds.placed = totals.next_hold
    holds.count = max(holds.count, totals.open_holds)
    holds.of_caller |= Counter(totals.of_callers)  # `|` keeps the greater count of each caller
    return added


def _is_negative(usages: Usages) -> bool:
    return any(min(usage.amount, usage.payments) < 0 for usage in usages)


def _join(parts: Sequence[Any]) -> Outcome:
    """Return the outcome of a command, given those of its slices."""
    first: Outcome = parts[0]
    if len(parts) == 1:
        return first
    currencies = tuple({currency.code: currency for part in parts for currency in part.currencies}.values())
    if not isinstance(first, TransfersDone):
        return TransactionsDone(list(chain.from_iterable([part.outcomes for part in parts])), currencies)
    # Each slice numbers its rows from 0. Renumber them as rows of the whole command.
    details = {at * STEP_ROWS + row: detail for at, part in enumerate(parts) for row, detail in part.details.items()}
    return TransfersDone(first.index, first.time_ns, b"".join([part.outcomes for part in parts]), details, currencies)
