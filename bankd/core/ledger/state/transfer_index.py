"""The index of the recorded transfers in memory: from an id to its row, and from a row to its id.

The row of each id is in one of 64 dicts, because a single one would stop the node when it grows. CPython copies a dict
that is full, which took 0.4 s at 2.8 million ids and 0.8 s at 5.6 million: longer than an election timeout, and on
every node at the same log index. Choosing the dict takes 0.2 us an id. The choice depends on the process
(PYTHONHASHSEED), but no answer depends on the choice.

The ids by row are a list, so that a snapshot can copy a range of them.

Invariant: the first id since the bank began has row 0, the next new one row 1, and so on. `ids[row - base]` is the id
of a row. The ids before `first` are forgotten: history files have them.
"""

from collections.abc import Iterable, Sequence
from itertools import compress
from operator import eq
from typing import Final

import attrs

from bankd.types import TxId

_SHARDS: Final = 64  # a power of two
_SHARD_MASK: Final = _SHARDS - 1
_FORGOTTEN: Final = TxId("")
SPARSE_IDS_MIN: Final = 1_000_000  # fewer forgotten ids waste little, until their dict grows the next time


@attrs.define(eq=False, init=False)
class TransferIndex:
    first: int  # the first row that is in memory
    base: int  # of columns: the row of their first value, at most `first`
    ids: list[TxId]
    sparse: list[int]  # the dicts from which many ids were deleted, which gives no memory back
    _deleted: int  # ids since then
    _shards: list[dict[TxId, int]]

    def __init__(self, first: int = 0) -> None:
        self.first = self.base = first
        self.ids = []
        self.sparse = []
        self._deleted = 0
        self._shards = [{} for _ in range(_SHARDS)]

    def __len__(self) -> int:
        return self.base + len(self.ids)

    def find(self, tx_id: TxId) -> int | None:
        return self._shards[hash(tx_id) & _SHARD_MASK].get(tx_id)

    def has_any(self, tx_ids: Iterable[TxId]) -> bool:
        shards = self._shards
        return True in [id_ in shards[hash(id_) & _SHARD_MASK] for id_ in tx_ids]

    def add(self, tx_ids: Sequence[TxId]) -> list[bool] | None:
        """Add the ids that are not recorded yet, in order. Return which ones these are, or None for all.

        If an id occurs several times in `tx_ids`, only the first one counts as new.
        """
        first = self.base + len(self.ids)
        shards = self._shards
        rows = range(first, first + len(tx_ids))
        found = [shards[hash(id_) & _SHARD_MASK].setdefault(id_, row) for id_, row in zip(tx_ids, rows, strict=True)]
        if found == list(rows):
            self.ids += tx_ids
            return None
        is_new = list(map(eq, found, rows))
        self.ids += compress(tx_ids, is_new)
        self._renumber(first)
        return is_new

    def _renumber(self, first: int) -> None:
        """Give the ids from row `first` on consecutive rows. Ids that were recorded before left gaps between them."""
        for row, tx_id in enumerate(self.ids[first - self.base :], first):
            self._shards[hash(tx_id) & _SHARD_MASK][tx_id] = row

    def forget(self, end: int) -> int:
        """Forget the ids before row `end`.

        Return how many values must leave the front of each column: none, or at least half of them.

        Otherwise each step would move all that follow.
        """
        places = slice(self.first - self.base, end - self.base)
        shards = self._shards
        for tx_id in self.ids[places]:
            del shards[hash(tx_id) & _SHARD_MASK][tx_id]
        self.ids[places] = [_FORGOTTEN] * (end - self.first)
        self._deleted += end - self.first
        self.first = end
        if self._deleted >= SPARSE_IDS_MIN:
            self.sparse, self._deleted = list(range(_SHARDS)), 0
        forgotten = end - self.base
        if 2 * forgotten < len(self.ids):
            return 0
        del self.ids[:forgotten]
        self.base = end
        return forgotten

    def shrink(self) -> None:
        """Give back the memory of forgotten ids in one dict."""
        shard = self.sparse.pop()
        self._shards[shard] = dict(self._shards[shard])
