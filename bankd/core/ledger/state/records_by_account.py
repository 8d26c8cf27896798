"""Find the records of one account, in their order. `holds` has such an index for sources, and one for targets.

Most accounts have a hold or two, and a list for each would take more memory than the holds. So accounts share BUCKETS
short lists. A record that finds its bucket full goes into a tree that only its account has.

Limits: a record takes 8 bytes here. A search passes at most BUCKET_RECORDS_MAX records of other accounts.
"""

from bisect import bisect_left, insort
from collections import defaultdict
from collections.abc import Callable, Iterator
from heapq import merge
from typing import Final

from bankd.core.ledger.state.sorted_records import SortedRecords

BUCKETS: Final = 4093  # a prime, so that accounts which are opened in groups spread evenly
BUCKET_RECORDS_MAX: Final = 512  # twice the average, with the most holds that a bank can have


class RecordsByAccount:
    """Each record begins with its key, and `account_of` returns the number of its account."""

    def __init__(self, key_of: Callable[[bytes], bytes], account_of: Callable[[bytes], int]) -> None:
        self._key_of, self._account_of = key_of, account_of
        self._buckets = defaultdict[int, list[bytes]](list)
        self._trees: dict[int, SortedRecords] = {}  # None of them is empty.

    def add(self, account: int, key: bytes, record: bytes) -> None:
        bucket = self._buckets[account % BUCKETS]
        if len(bucket) < BUCKET_RECORDS_MAX:
            insort(bucket, record)
            return
        if account not in self._trees:
            self._trees[account] = SortedRecords(self._key_of, key_is_prefix=True)
        self._trees[account].add(key, record)

    def remove(self, account: int, key: bytes) -> None:
        """Remove the record with this key, which must exist."""
        bucket = self._buckets[account % BUCKETS]
        place = bisect_left(bucket, key)
        if place < len(bucket) and bucket[place].startswith(key):
            del bucket[place]
            return
        self._trees[account].remove(key)
        if self._trees[account].first() is None:
            del self._trees[account]

    def starting_at(self, account: int, key: bytes) -> Iterator[bytes]:
        """Yield an account's records from this key on. Nothing may change meanwhile."""
        bucket = self._buckets[account % BUCKETS]
        own = (record for record in bucket[bisect_left(bucket, key) :] if self._account_of(record) == account)
        return merge(own, self._trees[account].starting_at(key)) if account in self._trees else own
