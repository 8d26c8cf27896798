"""Hold a leader's writes back while their ids are looked up in history files, so that the log does not wait for them.

An entry that needs rows from history files stops every node until that node has read them (applying.py). For thousands
of old ids on a cold disk, that takes tens of seconds. So a write with ids in doubt is *held* before it is proposed
(K68):

1. The leader looks the ids up, a few at a time, while it proposes the writes of other callers.
2. It takes the repeats out of the write (core/ledger/repeats.py), so no follower has to read their rows.
3. It proposes the other payments, and answers the whole write when their entry is applied. It keeps the rows that these
   payments need, such as the original of a refund, so that it need not read them again. The followers read those rows
   meanwhile (read_ahead.py).

Later writes overtake a held one. The exception is a *pipelined* write, which its client has sent behind other requests
of the same job: it is held until the earlier writes of its connection are proposed. Otherwise a job that is run again
could spend money before an earlier request has paid it in. For the same reason a held write outlasts its deadline, like
one in the log: its caller hears that the outcome is unknown, and goes on with the job.

An entry whose rows were not all read ahead asks for them when it is applied, as on a follower. That happens after a
failed lookup, and if a new history file appears in the meantime.

Invariant: a held write is in no log, so it can be dropped, and refused as UNAVAILABLE.
Invariant: at most one lookup is in flight.

See docs/reference/rules.md for K68.
"""

from collections import Counter, deque
from collections.abc import Callable, Sequence
from functools import cache
from itertools import chain
from typing import Final, Protocol

import attrs

from bankd.core.ledger.commands import Command, CreateAccount, SubmitTransactions, SubmitTransfers
from bankd.core.ledger.core import Ledger
from bankd.core.ledger.lookups import ids_in_doubt
from bankd.core.ledger.repeats import ids_by_payment, without_repeats
from bankd.core.ledger.spilled import RowsRead, RowsWanted, Spilled
from bankd.core.replica import refusals
from bankd.core.replica.effects import AnswerCall
from bankd.core.replica.events import LookedUp, ReplyTo, WriteCall
from bankd.core.replica.writes import Writes
from bankd.core.versions import Versions
from bankd.errors import Refusal

# A lookup has this many ids of the oldest write, and as many of others. An id takes a read of the index and one of its
# row. So at 4 ms a read, a caller with one id in doubt waits for two lookups, or half a second. A lookup is longer only
# for a transaction with many legs, which is not split.
SHARE_IDS: Final = 16
BUNDLE_IDS_MAX: Final = 4  # So few ids in doubt are probably false positives, and not worth splitting a bundle.
HELD_BYTES_MAX: Final = 64 * 1024 * 1024  # enough for all the largest requests that one job has in flight
# Writes that are past their deadline have these limits of their own. At either, their senders get no more writes held.
LATE_WRITES_MAX: Final = 1024
LATE_BYTES_MAX: Final = HELD_BYTES_MAX
# At these, no sender does. The waiting writes of one caller may all become late at once, and must not reach them.
ALL_LATE_WRITES_MAX: Final = 16 * LATE_WRITES_MAX
ALL_LATE_BYTES_MAX: Final = 3 * LATE_BYTES_MAX
PAYMENT_BYTES: Final = 512  # the memory for a payment in doubt and its outcome, in addition to the request's bytes
ROWS_KEPT_MAX: Final = 16_384  # rows that are read ahead for entries; two full batches of refunds
BEFORE_LOG: Final = range(-1, 0)  # `RowsWanted.entries` of a lookup, whose writes have no entry yet


class EncodedWrite(Protocol):
    @property
    def command(self) -> Command: ...
    @property
    def raw(self) -> bytes: ...


EncodeWrite = Callable[[SubmitTransfers | SubmitTransactions, Versions], EncodedWrite | Refusal]


@attrs.define(eq=False)
class _Held:
    call: WriteCall
    looked_up: LookedUp
    pending: deque[tuple[int, Sequence[str]]]  # the payments that are not looked up yet: a position, and ids
    size_bytes: int
    is_ready: bool = False  # It is looked up, and waits for no earlier write.


class HeldWrites:
    """The held writes, in the order of their arrival."""

    def __init__(self, writes: Writes, encode: EncodeWrite) -> None:
        self._writes = writes
        self._encode = encode
        self._held: list[_Held] = []
        self._senders = Counter[object]()  # how many writes of each connection are held, and not ready
        self._asked: dict[_Held, int] = {}  # how many pending payments of each write `lookup` covers
        self.lookup: RowsWanted | None = None  # what the driver is reading
        self._late: list[_Held] = []  # the held writes that were answered at their deadline
        self.has_ready = False  # whether `pass_on` would return a held write
        self.for_followers: list[str] = []  # the ids that they should read ahead; the replica takes them out

    def __len__(self) -> int:
        return len(self._held)

    @property
    def waiting(self) -> int:
        """How many held writes have no answer yet."""
        return len(self._held) - len(self._late)

    def pass_on(self, calls: list[WriteCall], spilled: Spilled, answer: AnswerCall) -> list[WriteCall]:
        """Hold those of the new `calls` that must wait. Return the writes to propose now, the ready ones first."""
        passed = []
        if self.has_ready:
            passed = [held.call for held in self._held if held.is_ready]
            self._held, self.has_ready = [held for held in self._held if not held.is_ready], False
            self._late = [held for held in self._late if not held.is_ready]
        in_doubt = set(chain(*ids_in_doubt(spilled, [call.command for call in calls])))
        if not (in_doubt or self._held):
            return passed + calls
        held_bytes = None  # It is added up only if a write must be held.
        has_too_many_late = cache(self._has_too_many_late)  # It scans all late writes, and the loop adds none.
        for call in calls:
            pending = ids_by_payment(call.command, in_doubt) if in_doubt else []
            if not pending and not (call.is_pipelined and self._senders[call.sender]):
                passed.append(call)
                continue
            held_bytes = held_bytes or sum([held.size_bytes for held in self._held if held.call.reply_to is not None])
            if call.is_bundle and (len(pending) > BUNDLE_IDS_MAX or len(self._held) >= SHARE_IDS):
                answer(call.reply_to, refusals.bundle_has_old_ids())  # Its other callers must not wait.
            elif held_bytes > HELD_BYTES_MAX or has_too_many_late(call.sender):
                answer(call.reply_to, refusals.overloaded())
            else:
                held_bytes += self._hold(call, spilled, pending).size_bytes
        return passed

    def _has_too_many_late(self, sender: object) -> bool:
        """Whether late writes keep this sender's next one from being held."""
        late_bytes = sum([held.size_bytes for held in self._late])
        if len(self._late) >= ALL_LATE_WRITES_MAX or late_bytes >= ALL_LATE_BYTES_MAX:
            return True
        has_many = len(self._late) >= LATE_WRITES_MAX or late_bytes >= LATE_BYTES_MAX
        return has_many and any(held.call.sender == sender for held in self._late)

    def _hold(self, call: WriteCall, spilled: Spilled, pending: Sequence[tuple[int, Sequence[str]]]) -> _Held:
        # Even a write without ids in doubt must remember the files, because its ids may move into newer ones while it
        # waits. Its entry would otherwise take a repeat for a new payment.
        looked_up = LookedUp(call.command, spilled)
        size_bytes = len(call.raw) + PAYMENT_BYTES * len(pending)
        held = _Held(attrs.evolve(call, looked_up=looked_up), looked_up, deque(pending), size_bytes)
        self._held.append(held)
        self._senders[call.sender] += 1
        return held

    def start_lookup(self, spilled: Spilled | None) -> RowsWanted | None:
        """Return the next ids to look up, or None if there are none, or a lookup is in flight.

        The oldest write always gets a share, so that it ends. The other share goes first to writes that are not
        pipelined, and to the connections with the fewest payments left, so that a single retry does not wait for a job.
        """
        if self.lookup is not None or spilled is None:
            return None
        waiting = [held for held in self._held if held.pending]
        if not waiting:
            return None
        left = Counter[object]()
        for held in waiting:
            left[held.call.sender] += len(held.pending)
        self._asked = {}
        self._add_share(waiting)
        waiting.sort(key=lambda held: (held.call.is_pipelined, left[held.call.sender], len(held.pending)))
        self._add_share(waiting)
        ids, request_ids = dict[str, None](), dict[str, None]()  # ordered sets
        for held, count in self._asked.items():
            for place in range(count):
                wanted = request_ids if isinstance(held.call.command, CreateAccount) else ids
                wanted.update(dict.fromkeys(held.pending[place][1]))
        self.lookup = RowsWanted(spilled, BEFORE_LOG, tuple(ids), tuple(request_ids))
        return self.lookup

    def _add_share(self, writes: Sequence[_Held]) -> None:
        """Add payments of the first of these writes to `_asked`, until they have SHARE_IDS ids."""
        ids_left = SHARE_IDS
        for held in writes:
            count = self._asked.get(held, 0)
            while ids_left > 0 and count < len(held.pending):
                ids_left -= len(held.pending[count][1])
                count += 1
            self._asked[held] = count
            if ids_left <= 0:
                return

    def finish_lookup(self, read: RowsRead | None, ledger: Ledger, versions: Versions) -> None:
        """Take the result of the lookup. None means that a file cannot be read."""
        asked, self._asked, self.lookup = self._asked, {}, None
        for held, count in asked.items():
            if read is None:  # Leave the rest to the log, so that this node gives way to one that can read the file.
                held.pending.clear()
                held.looked_up.spilled = None
            else:
                self._note_rows(held, dict([held.pending.popleft() for _ in range(count)]), read, ledger)
            if not held.pending and held.looked_up.repeats:
                held.call = self._shortened(held, versions)
        self._find_ready()

    def _note_rows(self, held: _Held, payments: dict[int, Sequence[str]], read: RowsRead, ledger: Ledger) -> None:
        """Note the outcomes of the repeats among these payments, and keep the rows that the others need."""
        looked_up = held.looked_up
        looked_up.repeats |= ledger.find_repeats(held.call.command, payments, read)
        needed = {id_ for position, ids in payments.items() if position not in looked_up.repeats for id_ in ids}
        rows = {row: transfer for row, transfer in read.transfers.items() if transfer.record.tx_id in needed}
        if held.pending:  # Otherwise the entry comes as soon as a hint would.
            self.for_followers += [transfer.record.tx_id for transfer in rows.values()]
        if rows and self._count_rows_kept() + len(rows) > ROWS_KEPT_MAX:
            looked_up.spilled = None
        if looked_up.spilled is read.wanted.spilled:
            looked_up.transfers |= rows
            looked_up.returned |= {id_: sums for id_, sums in read.returned.items() if id_ in needed}

    def _count_rows_kept(self) -> int:
        return self._writes.count_rows_kept() + sum([len(held.looked_up.transfers) for held in self._held])

    def _shortened(self, held: _Held, versions: Versions) -> WriteCall:
        """Return the call without its repeats."""
        call = held.call
        rest = self._encode(without_repeats(call.command, held.looked_up.repeats), versions)
        if isinstance(rest, Refusal):  # The client's own encoding fits a limit that ours does not. Log all of it.
            return attrs.evolve(call, looked_up=LookedUp(call.command, None))
        return attrs.evolve(call, command=rest.command, raw=rest.raw, version=versions.now)

    def _find_ready(self) -> None:
        self._senders.clear()
        for held in self._held:
            call = held.call
            held.is_ready = not held.pending and not (call.is_pipelined and self._senders[call.sender])
            if not held.is_ready:
                self._senders[call.sender] += 1
        self.has_ready = self._senders.total() < len(self._held)

    def take_all(self) -> list[WriteCall]:
        """Remove and return all held writes. The caller must answer each that has a `reply_to`."""
        calls = [held.call for held in self._held]
        self._held, self._late, self._asked, self.has_ready = [], [], {}, False
        self._senders.clear()
        return calls

    def expire(self, now_ns: int) -> list[ReplyTo]:
        """Return where to answer the writes whose deadline has passed. These writes stay held, without a `reply_to`."""
        expired = []
        for held in self._held:
            if held.call.deadline_ns <= now_ns and held.call.reply_to is not None:
                expired.append(held.call.reply_to)
                held.call = attrs.evolve(held.call, reply_to=None)
                self._late.append(held)
        return expired
