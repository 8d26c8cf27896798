"""Check that history files have the same bytes on every node, and are durable when a node lists them (D1, S3).

The ledger does no I/O itself: if a query needs spilled rows, it returns a `...Wanted` value, and its caller supplies
the data.

The checkers keep one copy of each file. From it they read the transfers that a ledger no longer has in memory, without
touching a node's disk. states.py and reports.py compare these transfers like everything else in a ledger.

A node also has an index of the ids in its files, whose method `in_doubt` returns those of the given ids that may be in
a file. The checkers find rows without that index, so `check_ids` tests separately that it misses no id.

See docs/reference/guarantees.md for D1, S1 and S3.
"""

import hashlib
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

import attrs

from bankd.core.ledger.core import Ledger
from bankd.core.ledger.queries import Answer, ListTransfers, Query, TransfersPage
from bankd.core.ledger.spilled import (
    BalancesRead,
    BalancesWanted,
    BlocksWanted,
    HistoryFile,
    PageRead,
    PageWanted,
    PaymentsRead,
    PaymentsWanted,
    RowKind,
    RowsRead,
    RowsWanted,
    SpilledTransfer,
    of_kind,
)
from bankd.simulator.world.checkers.records import ClusterRecord, NodeRecord
from bankd.simulator.world.disk import SimDisk
from bankd.simulator.world.plans.plan import OlderCopy, Rot, Wipe
from bankd.simulator.world.random import Stream
from bankd.storage.history.format import CONTENT_ID_BYTES, HistoryBlock, file_name
from bankd.storage.history.reader import HistoryReader, SizedFile
from bankd.storage.replica.history_reads import HistoryFiles as ReadFiles
from bankd.storage.replica.history_reads import read_history
from bankd.storage.replica.jobs import run_steps
from bankd.types import Reason, TxId

_DIRECTORY: Final = Path("/copies/hist")


class _Copy(HistoryReader):
    """A file that keeps its decoded blocks, because the checkers read each of them for many pages."""

    def __init__(self, path: Path, file: SizedFile) -> None:
        super().__init__(path, file)
        self._decoded: dict[int, HistoryBlock] = {}  # by first row

    def block(self, row: int) -> HistoryBlock:
        first_row = self.block_rows(row).start
        if first_row not in self._decoded:
            self._decoded[first_row] = super().block(first_row)
        return self._decoded[first_row]


class HistoryFiles:
    def __init__(self, cluster: ClusterRecord) -> None:
        self._cluster = cluster
        self._files: dict[tuple[RowKind, int], HistoryFile] = {}  # that any node has listed, by kind and number
        self._disk = SimDisk(Stream(0, "copies of history files"))
        self._disk.mkdir(_DIRECTORY)
        self._copies: dict[HistoryFile, _Copy] = {}  # the files of transfers that were copied, from the first one on
        # For each id, by row number: the transfer with that id, its reversals, and the rows that changed it as a hold.
        self._rows: dict[str, dict[int, SpilledTransfer]] = {}
        self._ids: list[TxId] = []  # by row; an expiry has none
        self._pages: dict[PageWanted, PageRead] = {}  # a cache, because most nodes have the same state at the end

    def listed(self, node: NodeRecord, files: Sequence[HistoryFile]) -> None:
        """Check the files that a node relies on from now on."""
        for file in files:
            known = self._files.setdefault((file.kind, file.number), file)
            if file != known:
                raise node.violation("S3", f"has {_named(file)} as {_shown(file)}, and others have {_shown(known)}")
            if file not in node.history_files:
                self._check_durable(node, file)
        node.history_files = set(files)

    def _check_durable(self, node: NodeRecord, file: HistoryFile) -> None:
        """Check that the file is intact on the node's disk, unless a fault has changed that disk. Copy it if needed."""
        content = node.read_history_file(file_name(file))
        if content is None or _content_id(content) != file.content_id or len(content) != file.size_bytes:
            if not self._cluster.is_tampered(node.name, Rot, OlderCopy, Wipe):
                raise node.violation("D1", f"lists {_named(file)}, which is not on its disk as a whole")
        elif file.kind is RowKind.TRANSFERS and file.number == len(self._copies):  # It is the next file to copy.
            self._copy_file(file, content)

    def _copy_file(self, file: HistoryFile, content: bytes) -> None:
        path = _DIRECTORY / file_name(file)
        copy = self._disk.create(path)
        copy.pwrite(content, 0)
        self._copies[file] = _Copy(path, copy)
        for block in self.reader(file).blocks():
            for row in range(block.first_row, block.first_row + len(block)):
                transfer = block.transfer(row)
                record = transfer.record
                self._ids.append(record.tx_id)
                changed_hold = record.optional.get("hold") if record.reason is Reason.OK else None
                for tx_id in filter(None, (record.tx_id, record.reverses, changed_hold)):
                    self._rows.setdefault(tx_id, {})[row] = transfer

    def reader(self, file: HistoryFile) -> HistoryReader:
        return self._copies[file]

    def check_ids(self, node: NodeRecord, ledger: Ledger) -> None:
        """Check that a ledger recognizes the ids in its history files. Otherwise it would execute a retry again."""
        if ledger.spilled is None:
            return
        ids = [tx_id for tx_id in self._ids[: ledger.spilled.rows] if tx_id]
        if unknown := sorted(set(ids).difference(ledger.spilled.ids.in_doubt(ids))):
            raise node.violation("S1", f"does not know that its history files have {unknown[0]}")

    def can_read(self, ledger: Ledger) -> bool:
        """Whether the checkers have a copy of every file of this ledger.

        A copy is missing if every node's file had a flipped bit when the checkers could have copied it.
        """
        return ledger.spilled is None or len(of_kind(ledger.spilled.files, RowKind.TRANSFERS)) <= len(self._copies)

    def read(self, ledger: Ledger, query: Query) -> Answer:
        """Answer a query as the node would. This requires `can_read`."""
        answer = ledger.read(query)
        while isinstance(answer, RowsWanted | BalancesWanted | PaymentsWanted):
            ledger.supply(self._read_rows(answer) if isinstance(answer, RowsWanted) else self._add_up(ledger, answer))
            answer = ledger.read(query)
        if isinstance(answer, PageWanted):
            page = self._pages.get(answer)
            if page is None:
                read = run_steps(read_history(ReadFiles(self, tuple(self._copies)), answer))
                assert isinstance(read, PageRead), f"{read} is no page"
                page = self._pages[answer] = read
            return ledger.spilled_page(answer, page)
        assert not isinstance(answer, BlocksWanted), "no checker asks for blocks"
        return answer

    def pages(self, ledger: Ledger, query: ListTransfers) -> Iterator[TransfersPage]:
        while True:
            page = self.read(ledger, query)
            assert isinstance(page, TransfersPage), f"transfers were asked for, not {page}"
            yield page
            if page.next is None:
                return
            query = attrs.evolve(query, position=page.next)

    def _add_up(self, ledger: Ledger, wanted: BalancesWanted | PaymentsWanted) -> BalancesRead | PaymentsRead:
        """Sum balances or payments over this ledger's files only. The checkers may have later ones from other nodes."""
        assert ledger.spilled is not None, f"a ledger without files has {wanted}"
        read = run_steps(read_history(ReadFiles(self, ledger.spilled.files), wanted))
        assert isinstance(read, BalancesRead | PaymentsRead), f"{read} does not answer {wanted}"
        return read

    def _read_rows(self, wanted: RowsWanted) -> RowsRead:
        listed = [item for tx_id in wanted.ids for item in self._rows.get(tx_id, {}).items()]
        rows = {row: transfer for row, transfer in listed if row < wanted.spilled.rows}
        reversed_totals: dict[str, tuple[int, int]] = {}  # by id: the amount and the number of its reversals
        for record in [transfer.record for transfer in rows.values()]:
            if record.reverses in wanted.ids and record.reason is Reason.OK:
                amount, count = reversed_totals.get(record.reverses, (0, 0))
                reversed_totals[record.reverses] = amount + record.amount, count + 1
        return RowsRead(wanted, rows, reversed_totals, requests={})


def _content_id(content: bytes) -> bytes:
    return hashlib.blake2b(content, digest_size=CONTENT_ID_BYTES).digest()


def _named(file: HistoryFile) -> str:
    return f"history file {file.number}{' of requests' if file.kind is RowKind.REQUESTS else ''}"


def _shown(file: HistoryFile) -> str:
    return f"{file.content_id.hex()[:8]} of {file.size_bytes} bytes"
