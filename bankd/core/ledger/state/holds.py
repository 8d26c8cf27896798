"""Store the open holds, and find them by id, by expiry time and by account.

Once a hold has ended, only the history has it (K38). The ledger's rules add and remove holds here, and reads/holds.py
lists them.

Each hold is packed into one byte string, its *record*. Two sorted lists share the records: one by id, and one by
expiry. With a UUID as its id, a record takes 128 bytes plus the name of the caller that placed the hold. Objects would
take three times as much, and the garbage collector would visit each of them. A record consists of:

    id · NUL · caller · the numeric fields of `OpenHold`, at fixed offsets from the end

Its key in the list by id is `id · NUL`. No id and no caller's name contains a NUL (K5), so records sort as their ids
do. Its key in the list by expiry is `expires_ns · number`.

The first query for one account's holds builds an index by account, in steps (`index_some`). From then on writes keep it
up to date, and a hold takes 16 bytes more.

Invariants
- `Accounts.held` and `Accounts.incoming` are the sums of these holds (M8), because only `Holds` changes them.
- Each hold has a unique sequence `number` below `Holds.placed`. The number breaks ties between equal expiry times, so
  holds expire in the same order on every node.

See docs/reference/rules.md for codes such as K38, and docs/reference/guarantees.md for M8.
"""

from bisect import bisect_left, insort
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from heapq import merge
from itertools import chain, islice
from operator import itemgetter
from struct import Struct
from typing import Final

from bankd.core.ledger.state.accounts import Accounts
from bankd.core.ledger.state.blocks import OpenHold
from bankd.core.ledger.state.sorted_records import SortedRecords
from bankd.types import CALLER_HOLDS_FEW, HOLDS_MAX, HOLDS_RESERVED, TIME_NS_MAX, TxId

BUCKETS: Final = 4093  # in an index by account; a prime, so that accounts which are opened in groups spread evenly
BUCKET_RECORDS_MAX: Final = 512  # twice the average size of a bucket in a bank with HOLDS_MAX holds

# The fields of `OpenHold` from `expires_ns` on, as `_pack` lists them. They are big-endian, so that comparing their
# bytes compares the numbers.
_FIELDS: Final = Struct(">QQIIqqqQBB")
_EXPIRY_KEY: Final = Struct(">QQ")  # `expires_ns` and `number`
_ACCOUNT: Final = Struct(">I")
_FIELDS_AT: Final = -_FIELDS.size  # These three offsets are negative: they count from the end of a record.
_SOURCE_AT: Final = _FIELDS_AT + _EXPIRY_KEY.size
_TARGET_AT: Final = _SOURCE_AT + _ACCOUNT.size
_AFTER_ALL_KEYS: Final = b"\xff"  # UTF-8 never has this byte.

STEP_HOLDS: Final = 2_000  # indexing this many holds by account takes about 4 ms


class RecordsByAccount:
    """An index from an account to its records, sorted by key. `Holds` has one for sources, and one for targets.

    Most accounts have a hold or two, and a list for each would take more memory than the holds. So accounts share
    BUCKETS short lists. If a bucket is full, further records overflow into a B-tree for their account alone.

    `key_of(record)` returns the key, which must be a prefix of the record. `account_of(record)` returns the account's
    number.

    Limits: a record takes 8 bytes here. A search skips at most BUCKET_RECORDS_MAX records of other accounts.
    """

    def __init__(self, key_of: Callable[[bytes], bytes], account_of: Callable[[bytes], int]) -> None:
        self._key_of, self._account_of = key_of, account_of
        self._buckets = defaultdict[int, list[bytes]](list)
        self._overflow: dict[int, SortedRecords] = {}  # by account number; an empty tree is deleted

    def add(self, account: int, key: bytes, record: bytes) -> None:
        bucket = self._buckets[account % BUCKETS]
        if len(bucket) < BUCKET_RECORDS_MAX:
            insort(bucket, record)
            return
        if account not in self._overflow:
            self._overflow[account] = SortedRecords(self._key_of, key_is_prefix=True)
        self._overflow[account].add(key, record)

    def remove(self, account: int, key: bytes) -> None:
        """Remove the record with this key, which must exist."""
        bucket = self._buckets[account % BUCKETS]
        position = bisect_left(bucket, key)
        if position < len(bucket) and bucket[position].startswith(key):
            del bucket[position]
            return
        self._overflow[account].remove(key)
        if self._overflow[account].first() is None:
            del self._overflow[account]

    def starting_at(self, account: int, key: bytes) -> Iterator[bytes]:
        """Yield an account's records from this key on. The index must not change during the iteration."""
        bucket = self._buckets[account % BUCKETS]
        in_bucket = (record for record in bucket[bisect_left(bucket, key) :] if self._account_of(record) == account)
        return merge(in_bucket, self._overflow[account].starting_at(key)) if account in self._overflow else in_bucket


class Holds:
    """Owns the open holds, and what they reserve in the accounts."""

    def __init__(self, accounts: Accounts) -> None:
        self.count = 0  # of open holds
        self.placed = 0  # how many holds were ever placed, which is also the number of the next hold
        self.of_caller = Counter[str]()  # the number of open holds of each named caller
        self._accounts = accounts
        self._by_id = SortedRecords(_id_key, key_is_prefix=True)
        self._by_expiry = SortedRecords(itemgetter(slice(_FIELDS_AT, _SOURCE_AT)))  # without those that never expire
        self._by_source = RecordsByAccount(_id_key, _source_of)
        self._by_target = RecordsByAccount(_id_key, _target_of)
        # `_by_source` and `_by_target` cover the holds with keys below this one. It is b"" until a query needs them,
        # and _AFTER_ALL_KEYS once they are complete.
        self._indexed_before = b""

    def has_room(self, caller: str) -> bool:
        """Whether this caller may place another hold (K42).

        The last HOLDS_RESERVED slots are only for callers with few open holds, so that one client cannot lock out all
        others. A caller without a name ("") may use all slots.
        """
        if self.count < HOLDS_MAX - HOLDS_RESERVED:
            return True
        return self.count < HOLDS_MAX and (not caller or self.of_caller[caller] < CALLER_HOLDS_FEW)

    def find(self, hold_id: str) -> OpenHold | None:
        record = self._by_id.find(hold_id.encode() + b"\0")
        return None if record is None else _unpack(record)

    def place(self, hold: OpenHold) -> None:
        """Add a new hold."""
        assert hold.number == self.placed, f"{hold} is not the next of {self.placed} holds"
        self.placed += 1
        self.add(hold)

    def undo_place(self, hold: OpenHold) -> None:
        """Take back the last `place`. Its transaction was refused."""
        self.remove(hold)
        self.placed -= 1

    def can_add(self, hold: OpenHold) -> bool:
        """Whether no open hold has the same expiry key as this one."""
        return self._by_expiry.find(_EXPIRY_KEY.pack(hold.expires_ns, hold.number)) is None

    def add(self, hold: OpenHold) -> None:
        """Insert a hold that already has its number, and reserve its amount in both accounts.

        To change a hold, the rules `remove` it and `add` the new version. Dry runs also add copies of real holds.
        """
        key = hold.hold_id.encode() + b"\0"
        record = _pack(hold)
        self._by_id.add(key, record)
        if key < self._indexed_before:
            self._by_source.add(hold.source, key, record)
            self._by_target.add(hold.target, key, record)
        if hold.expires_ns:  # 0 means that the hold never expires.
            self._by_expiry.add(record[_FIELDS_AT:_SOURCE_AT], record)
        self.count += 1
        if hold.caller:
            self.of_caller[hold.caller] += 1
        self._accounts.reserve(hold.source, hold.target, hold.held)

    def extend(self, holds: Sequence[OpenHold]) -> bool:
        """Add holds from a snapshot. Return False if an id or an expiry key occurs twice.

        Raises OverflowError if an account's reserved total exceeds 64 bits.
        """
        assert not self._indexed_before, "the index by account would lack them"
        for hold in holds:
            self._accounts.reserve(hold.source, hold.target, hold.held)
        self.count += len(holds)
        self.of_caller.update([hold.caller for hold in holds if hold.caller])
        records = list(map(_pack, holds))
        expiring = [record for record, hold in zip(records, holds, strict=True) if hold.expires_ns]
        return self._by_id.extend(records) and self._by_expiry.extend(expiring)

    def remove(self, hold: OpenHold) -> None:
        """Remove a hold, which must be exactly as it was added."""
        key = hold.hold_id.encode() + b"\0"
        self._by_id.remove(key)
        if key < self._indexed_before:
            self._by_source.remove(hold.source, key)
            self._by_target.remove(hold.target, key)
        if hold.expires_ns:
            self._by_expiry.remove(_EXPIRY_KEY.pack(hold.expires_ns, hold.number))
        self.count -= 1
        if hold.caller:
            holds_left = self.of_caller.pop(hold.caller) - 1
            if holds_left:  # Keep no entry for a count of 0.
                self.of_caller[hold.caller] = holds_left
        self._accounts.reserve(hold.source, hold.target, -hold.held)

    @property
    def next_expiry_ns(self) -> int | None:
        """When the first hold is due, or None if none ever is."""
        record = self._by_expiry.first() if self.count else None
        return None if record is None else _EXPIRY_KEY.unpack_from(record, _FIELDS_AT)[0]

    def count_due(self, time_ns: int) -> int:
        """Return how many open holds expire at this time or earlier.

        Every hold's number is below `placed`, so the search key sorts after all holds that expire exactly at `time_ns`.
        """
        clamped_ns = min(max(time_ns, 0), TIME_NS_MAX)
        return self._by_expiry.count_before(_EXPIRY_KEY.pack(clamped_ns, self.placed))

    def due(self, time_ns: int, limit: int) -> list[OpenHold]:
        """Return the first holds that are due at this time, in the order in which they expire."""
        earliest_first = self._by_expiry.starting_at(b"")
        count = min(self.count_due(time_ns), limit)
        return list(map(_unpack, islice(earliest_first, count)))

    def index_some(self) -> bool:
        """Add the next STEP_HOLDS holds to the index by account. Return whether the index is complete."""
        if self._indexed_before == _AFTER_ALL_KEYS:
            return True
        records = self._by_id.starting_at(self._indexed_before)
        for record in islice(records, STEP_HOLDS):
            key = _id_key(record)
            self._by_source.add(_source_of(record), key, record)
            self._by_target.add(_target_of(record), key, record)
        next_record = next(records, None)
        self._indexed_before = _AFTER_ALL_KEYS if next_record is None else _id_key(next_record)
        return next_record is None

    def after(self, hold_id: str, account: int | None) -> Iterator[OpenHold]:
        """Yield the holds whose ids sort after `hold_id`. No hold may change during the iteration.

        If `account` is not None, yield only the holds that have this account number as their source or target.
        """
        key = hold_id.encode() + b"\1"  # sorts right after the record of `hold_id`, whose key ends with NUL
        if account is None:
            return map(_unpack, self._by_id.starting_at(key))
        while not self.index_some():
            pass
        return map(_unpack, merge(self._by_source.starting_at(account, key), self._by_target.starting_at(account, key)))

    def freeze(self) -> "FrozenHolds":
        return FrozenHolds(self._by_id.share())


class FrozenHolds(Iterable[OpenHold]):
    """A view of the open holds for a snapshot, in the order of their ids. Later writes do not change it."""

    def __init__(self, chunks: Sequence[Sequence[bytes]]) -> None:
        self._chunks = chunks

    def __iter__(self) -> Iterator[OpenHold]:
        return map(_unpack, chain.from_iterable(self._chunks))


def _id_key(record: bytes) -> bytes:
    """Return the id with its terminating NUL."""
    return record[: record.index(0) + 1]


def _source_of(record: bytes) -> int:
    return int.from_bytes(record[_SOURCE_AT:_TARGET_AT])


def _target_of(record: bytes) -> int:
    return int.from_bytes(record[_TARGET_AT : _TARGET_AT + _ACCOUNT.size])


def _pack(hold: OpenHold) -> bytes:
    """Return the record of a hold.

    Each of its last two bytes has a count in 7 bits, and a flag in the lowest bit. `parts` counts the captures and
    releases so far. The flags say whether the velocity limits of the source and of the target apply to the hold.
    """
    fields = _FIELDS.pack(
        hold.expires_ns, hold.number, hold.source, hold.target, hold.amount, hold.held, hold.captured,
        hold.created_ns, 2 * hold.parts + hold.counts_out, 2 * hold.extensions + hold.counts_in,
    )  # fmt: skip
    return f"{hold.hold_id}\0{hold.caller}".encode() + fields


def _unpack(record: bytes) -> OpenHold:
    hold_id, caller = record[:_FIELDS_AT].decode().split("\0")
    fields = _FIELDS.unpack_from(record, _FIELDS_AT)
    expires_ns, number, source, target, amount, held, captured, created_ns, parts_byte, extensions_byte = fields
    parts, counts_out = parts_byte >> 1, (parts_byte & 1) == 1
    extensions, counts_in = extensions_byte >> 1, (extensions_byte & 1) == 1
    return OpenHold(
        TxId(hold_id), caller, expires_ns, number, source, target, amount, held, captured, created_ns, parts,
        counts_out, counts_in, extensions,
    )  # fmt: skip
