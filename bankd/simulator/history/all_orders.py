"""Search all orders of calls that real time allows, up to a bound on the work.

The search works on one component of a history.

`AllOrders` visits the returns in the order of time. A *state* is a bank, and the set of calls in progress that the bank
has already run. To *pass* a return, the bank must have run the returning call and given its recorded answer. If it has
not, the search runs other calls in progress, as few as possible, until the returning call gets that answer. If that
fails, the search backtracks to an earlier return. It never enters a state twice.

These rules prune the search without missing an order:
- At a return, the search tries only the calls in progress that share an account or an id with the returning call,
  directly or through other such calls (`Component.related`). The rest can run later.
- A call that changes nothing, and gets its recorded answer in the current state, runs at once.
- With plain transfers, the bank depends only on which calls have run and on their answers. So a state is identified by
  the numbers of these calls, and by the answers guessed for calls of unknown outcome. With transactions, the bank also
  depends on the order, so the identity includes the bank's fingerprint.

Sources: Wing and Gong, "Testing and verifying concurrent objects" (1993); Lowe, "Testing for linearizability" (2017):
memoization of states, just-in-time linearization; Horn and Kroening, "Faster linearizability checking via
P-compositionality" (2015).
"""

from collections import deque
from collections.abc import Iterator, Sequence

import attrs

from bankd.simulator.history.bank import Answer, Bank
from bankd.simulator.history.calls import Component, HistoryCall, agrees
from bankd.simulator.history.legs.bank import FullBank
from bankd.simulator.history.real_time import NEVER


@attrs.frozen
class State:
    """A bank, and the calls in progress that it has run already.

    `ordered` has the numbers of these calls. Some have no recorded answer, because their outcome is unknown. For each
    of those, `guessed` has its number and the answer that the bank gave.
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
    """A depth-first search for a linearization of one component."""

    component: Component
    work_left: int  # how many more calls the search may run
    work_earned: int = 0  # added to `work_left` whenever the search reaches a new return
    # the states that were entered, by the number of returns passed
    _entered: list[list[State]] = attrs.field(factory=list)
    farthest: int = -1  # the index in `component.returns` of the latest return that the search has reached; -1 at first
    # The state before the return `farthest`, or the final state if an order was found.
    last: State = attrs.Factory(lambda own: State(own.component.bank()), takes_self=True)
    _calls: dict[int, HistoryCall] = attrs.field(factory=dict)

    def has_right_order(self) -> bool:
        """Whether some order gives every call its recorded answer. Raises WorkExhausted."""
        if self._passes_all():
            return True
        bank = self.last.bank
        # The bank may have had to guess the timestamp of a write, say near a hold's expiry. From the log time
        # `doubt.from_ns` on, a correct ledger may then answer differently. If the search failed after that time, it
        # proves nothing. If there is no such time, `doubt.from_ns` is NEVER, and `NEVER - 1` keeps this test false.
        if isinstance(bank, FullBank) and bank.doubt.from_ns <= min(self._latest_ns(), NEVER - 1):
            raise WorkExhausted
        return False

    def _latest_ns(self) -> int:
        """Return the latest time that the log can have had at the first return that no order has passed."""
        return self.component.times.latest_at_return(self.component.returns[self.farthest].return_ns or 0)

    def _passes_all(self) -> bool:
        """Search depth-first for a way to pass all returns, and return whether there is one."""
        returns = self.component.returns
        if not returns:
            return True
        self._calls = {call.number: call for call in self.component.calls}
        # `stack[n]` yields the states that have passed return n, so `len(stack)` is the index of the next return.
        stack = [self._states_after(0, self.last)]
        self._entered = [[] for _ in returns]
        while stack:
            state = next(stack[-1], None)
            if state is None:
                stack.pop()
            elif len(stack) == len(returns):
                self.last = state
                return True
            elif not any(self._covers(entered, state) for entered in self._entered[len(stack)]):
                self._entered[len(stack)].append(state)
                stack.append(self._states_after(len(stack), state))
        return False

    def _states_after(self, return_index: int, state: State) -> Iterator[State]:
        """Yield the states that result from passing this return, starting from `state`.

        This is a breadth-first search over the other calls in progress. So the states that have run the fewest calls
        come first.
        """
        call = self.component.returns[return_index]
        if return_index > self.farthest:
            self.farthest, self.last = return_index, state
            self.work_left += self.work_earned
        if call.number in state.ordered:
            yield self._without(call, state)
            return
        in_progress = self.component.related(return_index)
        tried = {state.identity}
        queue = deque([state])
        while queue:
            before = self._run_no_ops(queue.popleft(), in_progress)
            passed = self._run_call(before, call)
            if passed is not None:
                yield self._without(call, passed)
            for other in in_progress:
                if other is call or other.number in before.ordered:
                    continue
                after = self._run_call(before, other)
                # A call that changes nothing returns the same bank object, and cannot help the returning call.
                if after is not None and after.bank is not before.bank and after.identity not in tried:
                    tried.add(after.identity)
                    queue.append(after)

    def _covers(self, entered: State, state: State) -> bool:
        """Whether `state` can be reached from `entered` by running the calls that only `state` has run.

        If so, searching from `entered` covers all that can follow `state`, and the search need not enter `state`.

        Only one order of these calls is tried. So True is certain, and a wrong False only costs time.
        """
        if not (entered.ordered <= state.ordered and entered.guessed <= state.guessed):
            return False
        missing = sorted(state.ordered - entered.ordered)
        while missing:
            for number in missing:
                after = self._run_call(entered, self._calls[number])
                if after is not None and after.guessed <= state.guessed:
                    entered = after
                    missing.remove(number)
                    break
            else:
                return False
        return entered.bank.fingerprint == state.bank.fingerprint

    def _run_no_ops(self, state: State, in_progress: Sequence[HistoryCall]) -> State:
        """Return the state after every call that changes nothing and gets its recorded answer here."""
        for call in in_progress:
            if call.result is not None and call.number not in state.ordered:
                after = self._run_call(state, call)
                if after is not None and after.bank is state.bank:
                    state = after
        return state

    def _run_call(self, state: State, call: HistoryCall) -> State | None:
        """Return the state after this call, or None if the bank's answer is not the recorded one."""
        if call.number in state.ordered:
            return state
        self.work_left -= 1
        if self.work_left < 0:
            raise WorkExhausted
        answer, bank = call.put_to(state.bank)
        if call.result is None:  # Its outcome is unknown, so it is worth running only if it has an effect.
            if not call.changes_something(answer):
                return None
            return State(bank, state.ordered | {call.number}, state.guessed | {(call.number, answer)})
        if not agrees(call.operation, call.result, answer):
            return None
        for read in call.together:  # These reads saw the same state, so nothing may run between them.
            answer, bank = read.put_to(bank)
            if read.result is None or not agrees(read.operation, read.result, answer):
                return None
        return State(bank, state.ordered | {call.number}, state.guessed)

    def _without(self, call: HistoryCall, state: State) -> State:
        """Forget a call that has returned, because every later state includes it."""
        return State(state.bank, state.ordered - {call.number}, state.guessed)
