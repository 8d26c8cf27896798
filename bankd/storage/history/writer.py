"""Write one history file, block by block.

format.py describes the file. replica/history.py calls `encode` or `encode_requests` for each block of rows, then
`add_page` for each page of the table by account, and finally `seal`.

Each call is one bounded piece of work. Encoding takes a fraction of a millisecond;
`flush` and `seal` block on the disk.
"""

from bankd.core.ledger.reads.conditions import KEY_COLUMNS
from bankd.core.ledger.spilled import HistoryFile, RowKind
from bankd.core.ledger.state.blocks import EntryRows, RequestRows, TransferRows
from bankd.storage.history.account_table import EncodedPage, encode_array
from bankd.storage.history.directory import ExtentsBuilder, ValueDatesBuilder, encode_end, encode_head
from bankd.storage.history.format import content_hash, encode_block, encode_requests
from bankd.storage.history.store import HistoryStore


class HistoryWriter:
    """Writes one history file. `flush` and `seal` may raise DiskFull or DiskFailed; after that, call only `abandon`."""

    def __init__(self, store: HistoryStore, kind: RowKind, first_row: int, rows: int, format_: int = 1) -> None:
        """Start a draft of a history file.

        `format_` must be the lowest one that the content fits (`AccountTable.format`).
        """
        self._kind = kind
        self._store = store
        self._draft = store.create("writing")
        self._head = encode_head(kind, format_, first_row, rows)
        self._hash = content_hash()
        self._blocks, self._pages = ExtentsBuilder(), ExtentsBuilder()
        self._value_dates = ValueDatesBuilder()
        self._has_references = False  # whether any row has a reference or a label, which need indexing
        self._encoded = [self._head]  # the bytes that `flush` has not written yet

    def encode(self, entries: EntryRows, rows: TransferRows) -> None:
        """Add the next block of transfers, in memory. `entries` has their log indexes and times."""
        data = encode_block(entries, rows, encode_array)
        self._blocks.add(data, entries.indexes[0], entries.times[0])
        self._has_references |= any(map(rows.optional.get, KEY_COLUMNS))
        self._value_dates.add(rows.optional.get("value_date", {}).values())
        self._encoded.append(data)

    def encode_requests(self, rows: RequestRows) -> None:
        """Add the next block of requests, in memory."""
        data = encode_requests(rows)
        self._blocks.add(data, rows.indexes[0], 0)  # Requests have no time.
        self._encoded.append(data)

    def add_page(self, page: EncodedPage) -> None:
        """Add the next page of the account table, in memory. Pages follow the last block."""
        self._pages.add(page.data, page.account, page.row)
        self._encoded.append(page.data)

    @property
    def unwritten_bytes(self) -> int:
        return sum(map(len, self._encoded))

    def flush(self) -> None:
        """Write what was encoded."""
        data = b"".join(self._encoded)
        self._encoded.clear()
        self._hash.update(data)
        self._draft.append_in_pieces(data)

    def seal(self, number: int) -> HistoryFile:
        """Make the file durable under its name. Call nothing afterwards."""
        self._encoded.append(encode_end(self._head, self._blocks, self._pages, self._value_dates))
        self.flush()
        file = HistoryFile(self._hash.digest(), self._draft.size, number, self._kind)
        self._store.add(self._draft, file)
        if not self._has_references:
            self._store.without_references.add(file)
        return file

    def abandon(self) -> None:
        self._draft.abandon()
