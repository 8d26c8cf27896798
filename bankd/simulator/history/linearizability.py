"""Search for an order in which one bank gives exactly the recorded answers.

The order must keep that of real time: what returned before something else was called comes first. A write of unknown
outcome has no return: it took effect at any time after its call, or never. No verdict depends on a log index.
There are three steps:

1. `AllOrders` with little work: enough for histories with few concurrent calls.
2. Answers that exclude each other are a violation (`effects`). Otherwise an order is proposed and replayed
   (`proposal`). That decides nearly every right history with many concurrent calls or many unknown outcomes.
3. `AllOrders` with all the work that is left.

`AllOrders` goes through the returns in time. A *state* is the bank after some operations, and which of the operations
in progress are among them. A returning operation must be among them. If it is not, operations in progress are put in
order, fewest first, until it can come last with its answer. If there is no way, the search goes back to an earlier
return. It never enters a state twice.

It stays short without missing an order:
- Parts of the history that share no account and no id are searched separately; so are, at a return,
  the operations in progress.
- An operation that changes nothing and gets its answer now is put in order now.
- The bank follows from the set of operations in order and their answers. So a state is remembered by their numbers, and
  by the answers of those whose answer is unknown.

Finding an order is NP-hard. So the work is bounded, and there is a third verdict, undecided. Reads that need not be
linearizable (stale, bounded, at least) are skipped and counted.

Sources: Wing and Gong, "Testing and verifying concurrent objects" (1993); Lowe, "Testing for linearizability" (2017):
memory of states, just-in-time order; Horn and Kroening, "Faster linearizability checking via
P-compositionality" (2015).
"""

from collections import deque
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from enum import Enum, unique
from typing import Final

import attrs

from bankd.simulator.history.bank import Answer, Bank
from bankd.simulator.history.calls import Call, Part, agrees, parts_of
from bankd.simulator.history.effects import Contradiction
from bankd.simulator.history.json_lines import operation_text, result_text
from bankd.simulator.history.proposal import has_order
from bankd.simulator.history.records import Record
from bankd.types import AccountId

WORK_MAX: Final = 1_000_000  # operations tried in some bank; 10 us each
EASY_WORK: Final = 500  # of the first step, and
EASY_WORK_EACH: Final = 6  # more for each return that it passes: 2 to 4 are usual with five clients

Explanation = tuple[tuple[str, ...], tuple[int, ...]]  # lines for people, and the records that they name


@unique
class Verdict(Enum):
    LINEARIZABLE = "linearizable"
    VIOLATED = "violated"
    UNDECIDED = "undecided"


@attrs.frozen
class Searched:
    """`window`: where no order goes on, in lines for people. `passed_over`: records that were not looked at."""

    verdict: Verdict
    window: tuple[str, ...] = ()
    records: tuple[int, ...] = ()
    passed_over: int = 0


@attrs.frozen
class State:
    """`ordered` are calls in progress, by number, that were put in order; `guessed` the answers of those
    without one.
    """

    bank: Bank
    ordered: frozenset[int] = frozenset()
    guessed: frozenset[tuple[int, Answer]] = frozenset()

    @property
    def identity(self) -> tuple[frozenset[int], frozenset[tuple[int, Answer]]]:
        return self.ordered, self.guessed


def search(records: Sequence[Record], *, work_max: int = WORK_MAX) -> Searched:
    """Find an order, or the place where there is none. A violation is proof; of the rest see the header."""
    parts, passed_over = parts_of(records)
    undecided = False
    for part in parts:
        try:
            wrong = _wrong(part, work_max)
        except WorkExhausted:
            undecided = True
            continue
        if wrong is not None:
            return Searched(Verdict.VIOLATED, *wrong, passed_over)
    return Searched(Verdict.UNDECIDED if undecided else Verdict.LINEARIZABLE, passed_over=passed_over)


def _wrong(part: Part, work_max: int) -> Explanation | None:
    """Why no order of this part is right; None if one is. Raises WorkExhausted."""
    if work_max > EASY_WORK:
        orders = AllOrders(part, EASY_WORK, EASY_WORK_EACH)
        with suppress(WorkExhausted):
            return None if orders.has_right_order() else orders.explanation()
    try:
        if has_order(part, work_max // 2):
            return None
    except Contradiction as found:
        return contradicted(found)
    orders = AllOrders(part, work_max)
    return None if orders.has_right_order() else orders.explanation()


class WorkExhausted(Exception):
    """Raised by `AllOrders`, caught in `search`."""


@attrs.define(eq=False)
class AllOrders:
    """The search through one part. Its events are calls, with the operations that return one by one."""

    part: Part
    work_left: int
    work_earned: int = 0  # by each return that is passed for the first time
    _left: list[list[State]] = attrs.field(factory=list)  # by number of returns passed: entered, and maybe left
    _farthest: int = -1  # the return that was never passed, and the state before it
    _farthest_state: State = attrs.field(factory=lambda: State(Bank()))
    _calls: dict[int, Call] = attrs.field(factory=dict)

    def has_right_order(self) -> bool:
        """Whether some way leads past every return. Raises WorkExhausted."""
        returns = self.part.returns
        if not returns:
            return True
        self._calls = {call.number: call for call in self.part.calls}
        ways = [self._ways(0, State(Bank()))]
        self._left = [[] for _ in returns]
        while ways:
            state = next(ways[-1], None)
            if state is None:
                ways.pop()
            elif len(ways) == len(returns):
                return True
            elif not any(self._covers(left, state) for left in self._left[len(ways)]):
                self._left[len(ways)].append(state)
                ways.append(self._ways(len(ways), state))
        return False

    def _ways(self, number: int, state: State) -> Iterator[State]:
        """The states in which this return can be passed, those that order fewest calls first."""
        call = self.part.returns[number]
        if number > self._farthest:
            self._farthest, self._farthest_state = number, state
            self.work_left += self.work_earned
        if call.number in state.ordered:
            yield self._without(call, state)
            return
        in_progress = self.part.related(number)
        tried = {state.identity}
        queue = deque([state])
        while queue:
            before = self._idle_ordered(queue.popleft(), in_progress)
            last = self._ordered(before, call)
            if last is not None:
                yield self._without(call, last)
            for other in in_progress:
                after = None if other is call or other.number in before.ordered else self._ordered(before, other)
                if after is not None and after.bank is not before.bank and after.identity not in tried:
                    tried.add(after.identity)
                    queue.append(after)

    def _covers(self, left: State, state: State) -> bool:
        """Whether a state is another one with more calls put in order. Then all that follows was tried from there.

        Calls are put in order as they come: a yes is sure, a no may be wrong and costs only time.
        """
        if not (left.ordered <= state.ordered and left.guessed <= state.guessed):
            return False
        missing = sorted(state.ordered - left.ordered)
        while missing:
            for number in missing:
                after = self._ordered(left, self._calls[number])
                if after is not None and after.guessed <= state.guessed:
                    left = after
                    missing.remove(number)
                    break
            else:
                return False
        return True

    def _idle_ordered(self, state: State, in_progress: Sequence[Call]) -> State:
        """With every call in order that changes nothing and gets its answer here."""
        for call in in_progress:
            if call.result is not None and call.number not in state.ordered:
                after = self._ordered(state, call)
                if after is not None and after.bank is state.bank:
                    state = after
        return state

    def _ordered(self, state: State, call: Call) -> State | None:
        """With this call put in order, if it can be."""
        if call.number in state.ordered:
            return state
        self.work_left -= 1
        if self.work_left < 0:
            raise WorkExhausted
        answer, bank = state.bank.answer(call.operation)
        if call.result is None:
            if not call.changes_something(answer):
                return None
            return State(bank, state.ordered | {call.number}, state.guessed | {(call.number, answer)})
        if not agrees(call.operation, call.result, answer):
            return None
        return State(bank, state.ordered | {call.number}, state.guessed)

    def _without(self, call: Call, state: State) -> State:
        """Past its return, a call is in every state: it need not be remembered."""
        return State(state.bank, state.ordered - {call.number}, state.guessed)

    def explanation(self) -> Explanation:
        return explained(self.part, self._farthest, self._farthest_state.bank, self._farthest_state.ordered)


def explained(part: Part, number: int, bank: Bank, ordered: Collection[int]) -> Explanation:
    """`ordered`: calls in progress that were in order already."""
    returning = part.returns[number]
    in_progress = part.related(number)
    accounts = sorted({id_ for call in in_progress for kind, id_ in call.names if kind == "account"})
    began = min(call.call_ns for call in in_progress)
    lines = [f"no order of these gives record {returning.number} its answer (times from {began} ns)"]
    lines.append("before: " + ", ".join(f"{account} {_shown(bank, account)}" for account in accounts))
    for call in in_progress:
        mark = "=>" if call is returning else " *" if call.number in ordered else "  "
        lines.append(f"{mark} record {call.number}: {_times(call, began)}  {_text(call)}")
    if ordered:
        lines.append("* in order already, before the others")
    return tuple(lines), tuple(call.number for call in in_progress)


def contradicted(found: Contradiction) -> Explanation:
    began = min(call.call_ns for call in found.calls)
    lines = [f"{found.text} (times from {began} ns)"]
    lines += [f"   record {call.number}: {_times(call, began)}  {_text(call)}" for call in found.calls]
    return tuple(lines), tuple(call.number for call in found.calls)


def _shown(bank: Bank, account: str) -> str:
    balance = bank.balance(AccountId(account))
    return "not open" if balance is None else str(balance)


def _times(call: Call, began: int) -> str:
    returned = "never" if call.return_ns is None else str(call.return_ns - began)
    return f"[{call.call_ns - began}, {returned}]"


def _text(call: Call) -> str:
    answer = "outcome unknown" if call.result is None else result_text(call.result)
    return f"{operation_text(call.operation)} -> {answer}"
