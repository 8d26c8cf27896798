"""History files as plain values: what a driver does for a ledger, without a disk."""

from bisect import bisect_left, bisect_right
from math import inf

import attrs

from bankd.core.ledger.commands import TransferRecord
from bankd.core.ledger.core import Ledger
from bankd.core.ledger.reads import history
from bankd.core.ledger.reads.plan import Part, in_page_order
from bankd.core.ledger.spilled import (
    BalancesRead,
    BalancesWanted,
    HistoryFile,
    PageRead,
    PageWanted,
    PaymentsWanted,
    RecordedRequest,
    RowKind,
    RowsRead,
    RowsWanted,
    Spilled,
    SpilledTransfer,
)
from bankd.core.ledger.state.transfers import WITH_AVAILABLE, missing_accounts
from bankd.types import Reason, TransferStatus

OK = TransferStatus.COMMITTED_OK


@attrs.define(eq=False)
class Files:
    """All rows that were ever spilled.

    New ids are often in doubt, and a look-up often brings the `extra_rows` besides those that it must.
    """

    file_rows: int = 8
    extra_rows: tuple[int, ...] = (0, 5)
    transfers: list[SpilledTransfer] = attrs.field(factory=list)
    balances: list[tuple[int, int]] = attrs.field(factory=list)  # of source and target after each
    requests: list[tuple[str, RecordedRequest]] = attrs.field(factory=list)
    read: int = 0  # how often the ledger asked

    def take(self, state):
        """Write the new files of a frozen state. Return what they all have."""
        balances = {}
        assert state.first_row <= len(self.transfers)
        for row in range(state.first_row, state.head.transfers // self.file_rows * self.file_rows):
            transfer = spilled_transfer(state.transfer_rows(row, row + 1), state.entry_rows(row, row + 1))
            after = []
            for number, sign in ((transfer.source, -1), (transfer.target, 1)):
                balance = balances.get(number, state.first_balances()[number])
                balances[number] = balance + sign * transfer.record.amount * (transfer.record.status is OK)
                after.append(balances[number])
            if row == len(self.transfers):
                self.transfers.append(transfer)
                self.balances.append(tuple(after))
            assert (self.transfers[row], self.balances[row]) == (transfer, tuple(after)), "files differ"
        for row in range(state.first_request, state.head.requests // self.file_rows * self.file_rows):
            rows = state.request_rows(row, row + 1)
            request = RecordedRequest(rows.accounts[0], rows.initial_balances[0], rows.answers[0], rows.indexes[0])
            if row == len(self.requests):
                self.requests.append((rows.ids[0], request))
            assert self.requests[row] == (rows.ids[0], request), "files differ"
        return self.spilled(state.head.transfers // self.file_rows, state.head.requests // self.file_rows)

    def spilled(self, files, request_files=0):
        listed = [HistoryFile(bytes([number]) * 16, 100 + number, number) for number in range(files)]
        listed += [HistoryFile(bytes(16), 50, number, RowKind.REQUESTS) for number in range(request_files)]
        ids, request_ids = (
            SpilledIds(lambda: {transfer.record.tx_id for transfer in self.transfers}, bool(self.extra_rows)),
            SpilledIds(lambda: {request_id for request_id, _ in self.requests}, bool(self.extra_rows)),
        )
        spilled = Spilled(files * self.file_rows, tuple(listed), ids, request_files * self.file_rows, request_ids)
        return spilled if listed else None

    def answer(self, wanted):
        self.read += 1
        if isinstance(wanted, BalancesWanted):
            return self._past_balances(wanted)
        return self._rows(wanted) if isinstance(wanted, RowsWanted) else self._page(wanted)

    def _past_balances(self, wanted):
        """Take back the transfers that came after the moment, or add those before it."""
        index, time_ns = wanted.moment.index or inf, wanted.moment.time_ns or inf
        records = [transfer.record for transfer in self.transfers]
        goal = next(row for row, one in enumerate(records) if one.index > index or one.time_ns >= time_ns)
        balances, sign = wanted.balances[:], 1 if wanted.row < goal else -1
        for transfer in self.transfers[min(goal, wanted.row) : max(goal, wanted.row)][::sign]:
            if transfer.record.status is OK:
                balances[transfer.source] -= sign * transfer.record.amount
                balances[transfer.target] += sign * transfer.record.amount
        return BalancesRead(wanted, balances, goal, goal, records[goal].index)

    def _rows(self, wanted):
        transfers, returned = {}, {}
        for row, transfer in enumerate(self.transfers[: wanted.spilled.rows]):
            record = transfer.record
            reverses = record.status is OK and record.reverses in wanted.ids
            is_extra = row in self.extra_rows and len(wanted.ids) % 3
            changes = record.status is OK and record.optional.get("hold") in wanted.ids
            if record.tx_id in wanted.ids or is_extra or ((reverses or changes) and not wanted.entries):
                transfers[row] = transfer
            if reverses:
                amount, count = returned.get(record.reverses, (0, 0))
                returned[record.reverses] = amount + record.amount, count + 1
        requests = {id_: one for id_, one in self.requests[: wanted.spilled.requests] if id_ in wanted.request_ids}
        return RowsRead(wanted, transfers, returned, requests)

    def _page(self, wanted: PageWanted):
        """Read every row from the first one on, so that nothing can be wrong."""
        query, number = wanted.query, wanted.number
        records = [transfer.record for transfer in self.transfers]
        begin = max(wanted.begin, bisect_left(records, query.since_ns, key=lambda one: one.time_ns))
        if wanted.after is not None:
            skipped = max(wanted.after.place - wanted.openings, 0)
            begin = min(self._first_row(wanted.after.index) + skipped, self._first_row(wanted.after.index + 1))
        end = wanted.end
        if query.until_ns:
            end = min(end, bisect_left(records, query.until_ns, key=lambda one: one.time_ns))
        if query.until_index:
            end = min(end, bisect_right(records, query.until_index, key=lambda one: one.index))
        own = [row for row in range(len(records)) if number is None or number in self._numbers(row)]
        held = [self._balance(row, number) for row in own if row < (end if query.newest_first else begin)]
        rows = [row for row in own if begin <= row < end][:: -1 if query.newest_first else 1]
        part, found = Part(wanted.plan, in_page_order(query, begin, end)), []
        rows = [row for row in rows if row in part.window and wanted.plan.selects(records[row].optional.get)]
        for row in rows[: history.ROWS_READ_MAX]:
            if not part.ends_page and part.offer(row, matches=matches(query, records[row])):
                found.append(row)
        if part.window and not part.ends_page and len(rows) <= history.ROWS_READ_MAX:
            part.pass_over(part.window[-1])
        next_row = part.end().next_row
        last = (end if next_row is None else next_row) - 1
        return PageRead(
            tuple([self.transfers[row] for row in found]),
            () if number is None else tuple([self._balance(row, number) for row in found]),
            (held or [wanted.opening])[-1] if wanted.wants_balance else None,
            part.end(),
            tuple([self._place(row) for row in found]),
            (records[last].index, self._place(last) + 1) if wanted.after else None,
        )

    def _first_row(self, index):
        return bisect_left(self.transfers, index, key=lambda one: one.record.index)

    def _place(self, row):
        """How many transfers of its entry come before this row."""
        return row - self._first_row(self.transfers[row].record.index)

    def _numbers(self, row):
        return self.transfers[row].source, self.transfers[row].target

    def _balance(self, row, number):
        return self.balances[row][self._numbers(row).index(number)] if number is not None else None


def matches(query, record):
    has_text = any(query.text.lower() in record.optional.get(name, "").lower() for name in ("memo", "reference"))
    day, first, last = record.optional.get("value_date", ""), query.value_date_min, query.value_date_max
    return (
        has_text
        and (not query.statuses or record.status in query.statuses)
        and record.kind in (query.kinds or ["transfer", "capture"])
        and query.reference in ("", record.optional.get("reference"))
        and (not (first or last) or (day != "" and first <= day <= (last or day)))
    )


def spilled_transfer(rows, entries):
    """Return the only row of a block, as it comes from a file."""
    source, target = rows.unknown_pairs[0] if rows.unknown_pairs else ("", "")
    record = TransferRecord(
        tx_id=rows.ids[0],
        source=source,
        target=target,
        amount=rows.amounts[0],
        status=Reason(rows.statuses[0]).status,
        reason=Reason(rows.statuses[0]),
        index=entries.indexes[0],
        time_ns=entries.times[0],
        available=rows.available[0] if rows.statuses[0] in WITH_AVAILABLE else None,
        optional={name: values[0] for name, values in rows.optional.items()},
        missing=missing_accounts((source, target), rows.sources[0], rows.targets[0]) if source else (),
    )
    return SpilledTransfer(rows.sources[0], rows.targets[0], record)


@attrs.frozen(eq=False)
class SpilledIds:
    """`recorded` returns the ids in files, also in those that the ledger does not know yet."""

    recorded: object
    errs: bool

    def in_doubt(self, ids):
        recorded = self.recorded()
        return [id_ for id_ in ids if id_ in recorded or (self.errs and sum(map(ord, id_)) % 3 == 0)]


@attrs.define(eq=False)
class SpilledLedger:
    """A ledger with its driver. It answers as a ledger that has everything in memory.

    `meanwhile`: what else happens while the driver reads from files.
    """

    ledger: Ledger = attrs.field(factory=Ledger)
    files: Files = attrs.field(factory=Files)
    meanwhile: object = lambda: None

    def __getattr__(self, name):
        return getattr(self.ledger, name)

    def apply(self, index, time_ns, commands):
        digest = self.ledger.digest
        while isinstance(outcomes := self.ledger.apply(index, time_ns, commands), RowsWanted):
            assert (self.ledger.applied_index, self.ledger.digest) == (index - 1, digest)
            self.meanwhile()
            self.ledger.supply(self.files.answer(outcomes))
        return outcomes

    def read(self, query):
        while isinstance(answer := self.ledger.read(query), RowsWanted | BalancesWanted | PaymentsWanted):
            self.meanwhile()
            self.ledger.supply(self.files.answer(answer))
        if isinstance(answer, PageWanted):
            self.meanwhile()
            return self.ledger.spilled_page(answer, self.files.answer(answer))
        return answer

    def spill(self):
        """Write all files that are complete. The rows leave the memory with `forget`."""
        spilled = self.files.take(self.ledger.freeze())
        if spilled is not None:
            self.ledger.note_spilled(spilled)

    def forget(self, steps=None):
        while self.ledger.can_forget and steps != 0:
            self.ledger.forget()
            steps = None if steps is None else steps - 1

    def blocks(self):
        """A snapshot after the last call of `spill`."""
        counts = self.ledger.transfer_count, self.ledger.request_count
        spilled = self.files.spilled(*[count // self.files.file_rows for count in counts])
        return spilled, list(self.ledger.freeze().blocks(spilled))
