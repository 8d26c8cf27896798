"""Try all orders of the calls of a part that real time allows, up to a bound on the work.

`AllOrders` goes through the returns in time. A *state* is the bank after some operations, and which of the operations
in progress are among them. A returning operation must be among them. If it is not, operations in progress are put in
order, fewest first, until it can come last with its answer. If there is no way, the search goes back to an earlier
return. It never enters a state twice.

It stays short without missing an order:
- Parts of the history that share no account and no id are searched separately; so are, at a return,
  the operations in progress.
- An operation that changes nothing and gets its answer now is put in order now.
- The bank follows from the set of operations in order and their answers. So a state is remembered by their numbers, and
  by the answers of those whose answer is unknown. With transactions it does not follow, so the bank's fingerprint is
  remembered, too.

Sources: Wing and Gong, "Testing and verifying concurrent objects" (1993); Lowe, "Testing for linearizability" (2017):
memory of states, just-in-time order; Horn and Kroening, "Faster linearizability checking via
P-compositionality" (2015).
"""

from collections import deque
from collections.abc import Iterator, Sequence

import attrs

from bankd.simulator.history.bank import Answer, Bank
from bankd.simulator.history.calls import HistoryCall, Part, agrees
from bankd.simulator.history.legs.bank import FullBank
from bankd.simulator.history.real_time import NEVER


@attrs.frozen
class State:
    """A bank, and the calls in progress that it has run already.

    `ordered` has their numbers. `guessed` has the bank's answers to those of them whose outcome is unknown.
    """

    bank: Bank | FullBank
    ordered: frozenset[int] = frozenset()
    guessed: frozenset[tuple[int, Answer]] = frozenset()

    @property
    def identity(self) -> tuple[frozenset[int], frozenset[tuple[int, Answer]], int]:
        return self.ordered, self.guessed, self.bank.fingerprint


class WorkExhausted(Exception):
    """The search cannot say whether there is an order: its budget is used up, or a time that matters is not known."""


@attrs.define(eq=False)
class AllOrders:
    """The search through one part. Its events are calls, with the operations that return one by one."""

    part: Part
    work_left: int
    work_earned: int = 0  # by each return that is passed for the first time
    _left: list[list[State]] = attrs.field(factory=list)  # by number of returns passed: entered, and maybe left
    farthest: int = -1  # the return that was never passed
    last: State = attrs.Factory(lambda own: State(own.part.bank()), takes_self=True)  # before it, or after all returns
    _calls: dict[int, HistoryCall] = attrs.field(factory=dict)

    def has_right_order(self) -> bool:
        """Whether some order gives every call its recorded answer. Raises WorkExhausted."""
        if self._passes_all():
            return True
        bank = self.last.bank
        if isinstance(bank, FullBank) and bank.doubt.from_ns <= min(self._latest_ns(), NEVER - 1):
            raise WorkExhausted
        return False

    def _latest_ns(self) -> int:
        """Return the latest time that the log can have had at the first return that no order has passed."""
        return self.part.times.latest_at_return(self.part.returns[self.farthest].return_ns or 0)

    def _passes_all(self) -> bool:
        returns = self.part.returns
        if not returns:
            return True
        self._calls = {call.number: call for call in self.part.calls}
        ways = [self._ways(0, self.last)]
        self._left = [[] for _ in returns]
        while ways:
            state = next(ways[-1], None)
            if state is None:
                ways.pop()
            elif len(ways) == len(returns):
                self.last = state
                return True
            elif not any(self._covers(left, state) for left in self._left[len(ways)]):
                self._left[len(ways)].append(state)
                ways.append(self._ways(len(ways), state))
        return False

    def _ways(self, number: int, state: State) -> Iterator[State]:
        """Yield the states in which this return can be passed. Those that have run the fewest calls come first."""
        call = self.part.returns[number]
        if number > self.farthest:
            self.farthest, self.last = number, state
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
        """Whether running more calls turns `left` into `state`. If so, the search need not enter `state`.

        Only one order of these calls is tried. So True is certain, and a wrong False only costs time.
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
        return left.bank.fingerprint == state.bank.fingerprint

    def _idle_ordered(self, state: State, in_progress: Sequence[HistoryCall]) -> State:
        """Return the state after every call that changes nothing and gets its recorded answer here."""
        for call in in_progress:
            if call.result is not None and call.number not in state.ordered:
                after = self._ordered(state, call)
                if after is not None and after.bank is state.bank:
                    state = after
        return state

    def _ordered(self, state: State, call: HistoryCall) -> State | None:
        """Return the state after this call, or None if the bank's answer is not the recorded one."""
        if call.number in state.ordered:
            return state
        self.work_left -= 1
        if self.work_left < 0:
            raise WorkExhausted
        answer, bank = call.put_to(state.bank)
        if call.result is None:
            if not call.changes_something(answer):
                return None
            return State(bank, state.ordered | {call.number}, state.guessed | {(call.number, answer)})
        if not agrees(call.operation, call.result, answer):
            return None
        for read in call.together:
            answer, bank = read.put_to(bank)
            if read.result is None or not agrees(read.operation, read.result, answer):
                return None
        return State(bank, state.ordered | {call.number}, state.guessed)

    def _without(self, call: HistoryCall, state: State) -> State:
        """Forget a call that has returned, because every later state includes it."""
        return State(state.bank, state.ordered - {call.number}, state.guessed)
