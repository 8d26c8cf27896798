"""Decide when a read can be answered: shared ReadIndex rounds, and waits for an applied index.

`Replica` passes each read to `Reads.begin`, and answering.py takes those that `take_answerable` returns. A read's mode
says how fresh the state must be.

1. A linearizable read joins the next *round*, which asks Raft for a read index. While a round is in progress, new
   reads wait for the one after it. So any number of readers costs one round trip at a time. If the quorum is far away
   (core/distance.py), the next round starts at once, and rounds overlap.
2. A confirmed round returns an index. When that index is applied, the state is at least as fresh as the moment when
   the round *started*, by this node's own clock. No other clock is used.
3. The age for `bounded` and `stale` reads is measured from that moment. A bounded read joins a round if the state is
   too old. A stale read never waits, but starts a round for later reads. The driver also requests such a round
   periodically (`AgeWanted`).
4. An `at_least` read and a request for the state digest wait only for their index.
5. Reads that can be answered are handed out in the order in which they became answerable.
6. If an answer needs transfers from history files, the read waits once more, until the driver has read them.
7. A long page of a listing is read in several parts. After each, the read waits behind the others (`with_part`).

Invariant: a linearizable read is answered only after a round that started after the read arrived.
Invariant: at most FAR_IN_FLIGHT_MAX (core/distance.py) rounds are in progress.
Invariant: at most one round without calls, which only updates the age, waits for its index to be applied (`refresh`).
Invariant: `count` is the number of calls that have no answer yet.

Source: Ongaro's thesis (2014), 6.4.
"""

import heapq
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from typing import Final, assert_never

import attrs

from bankd.core.distance import Distance
from bankd.core.ledger.core import Ledger
from bankd.core.ledger.queries import BalanceFound, ChangesPage
from bankd.core.ledger.reads.full_pages import joined, may_stop_early, rest_of
from bankd.core.ledger.spilled import BlocksWanted, HistoryResult, PageRead, PageWanted, Wanted
from bankd.core.replica import refusals
from bankd.core.replica.effects import AnswerCall, ReadDone
from bankd.core.replica.events import DigestCall, ReadCall, ReplyTo
from bankd.errors import Refusal
from bankd.types import AGE_UNKNOWN_MS, AtLeast, Bounded, Linearizable, LogIndex, NodeId, ReadMode, Stale
from bankd.values.classes import value_class

NS_PER_MS: Final = 1_000_000
REFRESH_AFTER_NS: Final = 100 * NS_PER_MS  # with stale reads the known age stays near this, at ten rounds a second
# `Distance` judges by recent round trips whether the quorum is near. These two limits keep its memory short, because
# the quorum moves further away whenever the nearest follower fails.
NEAR_FOR_S: Final = 1.0
ROUND_TRIPS_KEPT: Final = 16


@value_class
class SpilledRead:
    """A read that needs transfers from history files. `index` and `age_ms` describe the state when it first ran."""

    call: ReadCall
    wanted: Wanted
    index: LogIndex
    age_ms: int
    result: HistoryResult | None = None  # None: the driver is reading

    @property
    def reply_to(self) -> ReplyTo:
        return self.call.reply_to

    @property
    def deadline_ns(self) -> int:
        return self.call.deadline_ns


@value_class
class RestOfPage(ReadCall):
    """A read whose `query` asks for the rest of a page."""

    page_so_far: ReadDone  # the earlier parts, joined
    parts: int  # the number of parts in `page_so_far`
    half_time_ns: int  # halfway from the first part to the deadline; after that, a short page may be returned


Waiter = ReadCall | DigestCall | SpilledRead


@value_class
class Round:
    read_id: int
    started_ns: int
    calls: list[ReadCall]


@value_class(order=True)
class IndexWait:
    """Calls that wait until `index` is applied. `order` keeps calls for the same index in the order of arrival."""

    index: LogIndex
    order: int
    calls: list[Waiter] = attrs.field(order=False)
    started_ns: int | None = attrs.field(order=False, default=None)  # when their round started; None: no round


class Reads:
    """The reads that have no answer yet."""

    def __init__(self, calls_max: int, near_rounds_max: int = 1) -> None:
        self._near_rounds_max = near_rounds_max  # concurrent rounds if the quorum is near; only the simulator raises it
        self._calls_max = calls_max
        self._queued: list[ReadCall] = []  # reads that wait for the next round to start
        self._rounds: dict[int, Round] = {}  # in progress, by their ids
        self.distance = Distance(NEAR_FOR_S, ROUND_TRIPS_KEPT)
        self.needs_new_round = False  # whether `start_round` would start a round now
        self.waiting: list[IndexWait] = []  # a heap of the calls that wait for an index; no item is without calls
        self.refresh: IndexWait | None = None  # a confirmed round without calls, which waits for its index
        self.answerable: deque[Waiter] = deque()  # `take_answerable` returns them
        # The reads that wait for history files, by what the driver is reading for them. No list is empty.
        self.in_files: dict[Wanted, list[SpilledRead]] = {}
        self._order = 0  # the last `IndexWait.order`
        self._last_read_id = 0
        self._refresh_wanted = False  # whether to start a round even without calls, to update the age
        # The start time of the newest round whose index is applied, or None if there is no such round yet.
        self._fresh_as_of_ns: int | None = None
        self.count = 0

    @property
    def must_wait_for_round(self) -> bool:
        """Whether a linearizable read that comes now must wait for the end of a round before its own starts."""
        return len(self._rounds) >= self.distance.in_flight_max(self._near_rounds_max)

    def needs_round(self, mode: ReadMode, now_ns: int) -> bool:
        """Return whether a read of this kind would have to ask the leader now."""
        match mode:
            case Linearizable():
                return True
            case Bounded(max_age_ms=max_age_ms):
                return not self.is_within(max_age_ms, now_ns)
            case AtLeast() | Stale():
                return False
            case _:
                assert_never(mode)

    def begin(
        self, call: ReadCall | DigestCall, leader_id: NodeId | None, ledger: Ledger, now_ns: int, answer: AnswerCall
    ) -> None:
        """Let a call wait, or refuse it."""
        if self.count >= self._calls_max:
            answer(call.reply_to, refusals.overloaded())
        elif isinstance(call, DigestCall):
            self.add(attrs.evolve(call, index=call.index or ledger.applied_index), now_ns)  # 0 means the present state.
        elif leader_id is None and self.needs_round(call.mode, now_ns):
            answer(call.reply_to, refusals.not_leader(None))
        else:
            self.add(call, now_ns)

    def add(self, call: ReadCall | DigestCall, now_ns: int) -> None:
        self.count += 1
        if isinstance(call, DigestCall):
            self._wait_for(call.index, [call])
        elif self.needs_round(call.mode, now_ns):
            self._queued.append(call)
            self.needs_new_round = not self.must_wait_for_round
        elif isinstance(call.mode, AtLeast):
            self._wait_for(call.mode.index, [call])
        else:
            self.answerable.append(call)
            if isinstance(call.mode, Stale):
                self.refresh_age(now_ns)

    def refresh_age(self, now_ns: int) -> None:
        """Ask for a round without calls, unless the state is known to be fresh."""
        # While `refresh` waits for its index to be applied, a new round cannot help. It would wait at least as long.
        if self.refresh is None:
            self._refresh_wanted |= self.age_ms(now_ns) * NS_PER_MS > REFRESH_AFTER_NS
            self._update_needs_new_round()

    def _update_needs_new_round(self) -> None:
        if self._queued:
            self.needs_new_round = not self.must_wait_for_round
        else:
            self.needs_new_round = self._refresh_wanted and not self._rounds

    def start_round(self, now_ns: int) -> int | None:
        """Start a round for all waiting reads. Return the id for `Raft.request_read`, or None."""
        if not self.needs_new_round:
            return None
        self._last_read_id += 1
        self._rounds[self._last_read_id] = Round(self._last_read_id, now_ns, self._queued)
        self._queued = []
        self._refresh_wanted = self.needs_new_round = False
        return self._last_read_id

    def confirmed(self, read_id: int, index: LogIndex, now_ns: int) -> None:
        """Let the reads of a round wait for the read index that Raft has confirmed."""
        if (round_ := self._rounds.pop(read_id, None)) is None:
            return  # an answer to an earlier round
        self.distance.note((now_ns - round_.started_ns) / 1e9, now_ns / 1e9)
        self._update_needs_new_round()
        if round_.calls:
            self._wait_for(index, round_.calls, round_.started_ns)
        elif self.refresh is None:
            self.refresh = IndexWait(index, self._order, [], round_.started_ns)

    def refused(self, read_id: int) -> list[ReadCall]:
        """Return the calls of a round that cannot be confirmed."""
        if (round_ := self._rounds.pop(read_id, None)) is None:
            return []
        self._update_needs_new_round()
        self.count -= len(round_.calls)
        return round_.calls

    def take_answerable(self, applied: LogIndex) -> Iterator[Waiter]:
        """Remove and return, one by one, the calls that can be answered from a state that has applied `applied`.

        The caller may stop early. The next call of this method then returns the rest.
        """
        while self.waiting and self.waiting[0].index <= applied:
            wait = heapq.heappop(self.waiting)
            self._note_freshness(wait)
            self.answerable.extend(wait.calls)
        if self.refresh is not None and self.refresh.index <= applied:
            self._note_freshness(self.refresh)
            self.refresh = None
        while self.answerable:
            self.count -= 1
            yield self.answerable.popleft()

    def put_back(self, call: ReadCall) -> None:
        """Let a call that `take_answerable` returned wait behind the others: the ledger is not ready for it yet."""
        self.count += 1
        self.answerable.append(call)

    def wait_for_files(self, read: SpilledRead) -> None:
        """Let a read wait for the driver."""
        self.count += 1
        self.in_files.setdefault(read.wanted, []).append(read)

    def history_read(self, wanted: Wanted, result: HistoryResult) -> None:
        """Make the calls that wait for `wanted` answerable, with the result from the history files."""
        for read in self.in_files.pop(wanted, ()):
            self.answerable.append(attrs.evolve(read, result=result))

    def history_unreadable(self, wanted: Wanted) -> Sequence[SpilledRead]:
        """Remove and return the calls that wait for `wanted`, which the driver has failed to read."""
        calls = self.in_files.pop(wanted, [])
        self.count -= len(calls)
        return calls

    def answer_spilled(
        self, read: SpilledRead, ledger: Ledger, now_ns: int, clock_ns: int
    ) -> ReadDone | Refusal | SpilledRead | None:
        """Answer a read for which the driver has read history files.

        If the driver has read a page, the answer is built from that page. If it has read rows or balances, the ledger
        gets them, and the query is run again. The ledger prepares a long query in several steps (`Ledger.prepare`), and
        the result is None if steps are left.
        """
        if isinstance(read.wanted, PageWanted | BlocksWanted):
            assert isinstance(read.result, PageRead), f"{read.result} is no page"
            return ReadDone(ledger.spilled_page(read.wanted, read.result), read.index, read.age_ms)
        assert not isinstance(read.result, PageRead | None), f"{read.result} has no rows or balances"
        ledger.supply(read.result)
        return self.answer(read.call, ledger, now_ns, clock_ns) if ledger.prepare(read.call.query) else None

    def answer(self, call: ReadCall, ledger: Ledger, now_ns: int, clock_ns: int) -> ReadDone | Refusal | SpilledRead:
        """Answer a read from the state of this ledger, or return what it needs from history files.

        `now_ns` is the monotonic time, for the state's age. `clock_ns` is the wall-clock time, by which holds are due.
        """
        if not ledger.applied_index:
            return refusals.no_state()
        age_ms = 0 if isinstance(call.mode, Linearizable) else self.age_ms(now_ns)
        is_first_part = not isinstance(call, RestOfPage)
        if is_first_part and isinstance(call.mode, Bounded) and not self.is_within(call.mode.max_age_ms, now_ns):
            return refusals.too_old(age_ms, call.mode.max_age_ms)
        answer = ledger.read(call.query, clock_ns)
        if isinstance(answer, Wanted):
            return SpilledRead(call, answer, ledger.applied_index, age_ms)
        return ReadDone(answer, ledger.applied_index, age_ms)

    def expire(self, now_ns: int) -> list[Waiter]:
        """Remove and return every call whose deadline has passed.

        A round in progress continues, to learn the state's age.
        """
        return self._take_out(lambda call: call.deadline_ns <= now_ns)

    def take_all(self) -> list[Waiter]:
        """Remove and return every call: none can be answered here any more."""
        return self._take_out(lambda call: True)

    def take_beyond(self, index: LogIndex) -> list[Waiter]:
        """Remove and return the calls that wait for a later index than this one."""
        taken = [call for wait in self.waiting if wait.index > index for call in wait.calls]
        self.waiting = [wait for wait in self.waiting if wait.index <= index]
        heapq.heapify(self.waiting)
        self.count -= len(taken)
        return taken

    def _take_out(self, should_remove: Callable[[Waiter], bool]) -> list[Waiter]:
        taken: list[Waiter] = []

        def keep(call: Waiter) -> bool:
            """Return whether the call stays. If it does not, add it to `taken`."""
            if not should_remove(call):
                return True
            taken.append(call)
            return False

        self._queued = [call for call in self._queued if keep(call)]
        self._update_needs_new_round()
        self.answerable = deque([call for call in self.answerable if keep(call)])
        for round_ in self._rounds.values():
            round_.calls[:] = [call for call in round_.calls if keep(call)]
        in_files = {wanted: [read for read in reads if keep(read)] for wanted, reads in self.in_files.items()}
        self.in_files = {wanted: reads for wanted, reads in in_files.items() if reads}
        for wait in self.waiting:
            wait.calls[:] = [call for call in wait.calls if keep(call)]
        if taken:
            self.waiting = [wait for wait in self.waiting if wait.calls]
            heapq.heapify(self.waiting)
        self.count -= len(taken)
        return taken

    def is_within(self, max_age_ms: int, now_ns: int) -> bool:
        """Whether the applied state is certainly not older than this. False if the age is unknown."""
        return self._fresh_as_of_ns is not None and self.age_ms(now_ns) <= max_age_ms

    def age_ms(self, now_ns: int) -> int:
        """Return the maximum age of the applied state, in milliseconds, rounded up."""
        if self._fresh_as_of_ns is None:
            return AGE_UNKNOWN_MS
        return -(-(now_ns - self._fresh_as_of_ns) // NS_PER_MS)

    def _note_freshness(self, wait: IndexWait) -> None:
        if wait.started_ns is not None:
            self._fresh_as_of_ns = max(self._fresh_as_of_ns or 0, wait.started_ns)

    def _wait_for(self, index: LogIndex, calls: Sequence[Waiter], started_ns: int | None = None) -> None:
        self._order += 1
        heapq.heappush(self.waiting, IndexWait(index, self._order, list(calls), started_ns))


def with_part(call: ReadCall, done: ReadDone, now_ns: int) -> ReadDone | RestOfPage:
    """Join the part `done` to the earlier parts. Return the finished answer, or the call for the rest of the page.

    Once half of the call's time is used up, a page that may stop early is returned short, so that it arrives in time.
    """
    if isinstance(done.answer, BalanceFound):  # the most frequent answer
        return done
    rest = rest_of(call.query, done.answer, done.index)
    if isinstance(call, RestOfPage):
        parts = call.parts + 1
        half_time_ns = call.half_time_ns
        # A page of changes reads on into newer entries. Other pages show the state at the index of their first part.
        index = done.index if isinstance(done.answer, ChangesPage) else call.page_so_far.index
        done = ReadDone(joined(call.page_so_far.answer, done.answer), index, call.page_so_far.age_ms)
    else:
        parts = 1
        half_time_ns = (now_ns + call.deadline_ns) // 2
    if rest is None or (now_ns > half_time_ns and may_stop_early(rest, parts)):
        return done
    return RestOfPage(call.reply_to, rest, call.mode, call.deadline_ns, done, parts, half_time_ns)
