"""Search for an order of calls that agrees with the log indexes in their answers.

The search works on one component of a history. claims.py gives each call its place in the log, and makes a claim of
each call that decided an id at a known place.

The search is the linearizability search of all_orders.py, with places instead of times. A `Placed` component has copies
of the real calls, whose `call_ns` and `return_ns` hold their first and last possible place. The two are equal if the
place is known. So calls are concurrent only if they share a log entry or name no index, and there is far less to try.

The search visits the calls in the order of their returns. To pass a return, it runs calls in progress on a model bank
until the returning call gets its recorded answer, and it backtracks if that fails.

There are two entry points. `witnessed` serves witness.py, the checker that trusts log indexes, and reports a violation
if no order exists. `proposed_order` gives linearizability.py its first guess.
"""

from collections import Counter, deque
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Final

import attrs

from bankd.simulator.history.all_orders import AllOrders, State, WorkExhausted
from bankd.simulator.history.calls import Component, HistoryCall, agrees
from bankd.simulator.history.decisions import Finding
from bankd.simulator.history.json_lines import operation_text, result_text
from bankd.simulator.history.legs.bank import FullBank
from bankd.simulator.history.legs.bounds import broken_bounds
from bankd.simulator.history.legs.claims import Claims, Placed
from bankd.simulator.history.real_time import NEVER, Bounds, RealTime
from bankd.simulator.history.records import (
    Balance,
    Move,
    Moved,
    Opened,
    OutcomeOf,
    Transact,
    Transacted,
    transactions_of,
)
from bankd.types import LegKind, Reason, TransferStatus

WITNESS_WORK: Final = 5_000  # `witnessed` begins with a budget of this many operations for each component.
WORK_EACH: Final = 40  # The budget grows by this much with each return that the search reaches.
SHOWN_MAX: Final = 6  # calls in a finding
TEXT_MAX: Final = 300  # characters of each


class _NoOrder(Exception):
    """The search has failed from a state that every order reaches, so backtracking cannot help."""


class LogOrders(AllOrders):
    """`AllOrders` for calls with places in the log. It prunes more, because only a claim can decide its ids."""

    def __init__(self, placed: Placed, work_max: int) -> None:
        super().__init__(placed.component, work_max, WORK_EACH)
        self._claims = placed.claims
        self._refusals = {number for number in placed.claims if _is_refusal(placed.component.calls[number])}
        self._places_with_one_state = set(_find_places_with_one_state(placed.component))

    def _latest_ns(self) -> int:
        """Return the latest timestamp that the log can have had at the farthest return that the search has reached."""
        place = self.component.returns[self.farthest].return_ns or 0
        _, latest_ns = self.component.times.at_index(place // 2)
        return latest_ns

    def _passes_all(self) -> bool:
        try:
            return super()._passes_all()
        except _NoOrder:
            return False

    def _states_after(self, number: int, state: State) -> Iterator[State]:
        """Yield the states in which the return with this number can be passed, and prune if all of them fail.

        The code after `yield from` runs only when the search is about to backtrack past this return. Suppose that this
        is the first return at its place, and that every order of the calls before that place leaves the same bank.
        Trying another order of these calls would only lead here again, so the whole search ends.
        """
        yield from super()._states_after(number, state)
        previous_place = self.component.returns[max(number - 1, 0)].return_ns or 0
        place = self.component.returns[number].return_ns or 0
        if previous_place < place and place in self._places_with_one_state:
            raise _NoOrder

    def _run_no_ops(self, state: State, in_progress: Sequence[HistoryCall]) -> State:
        """Run the calls that change nothing, and then each refused claim that gets its recorded answer now.

        A refusal records its ids and changes nothing else, so it can run as early as possible. The only calls that must
        precede it are reads that did not find one of its ids. These change nothing, so they have already run.
        """
        state = super()._run_no_ops(state, [call for call in in_progress if call.number not in self._claims])
        for call in in_progress:
            if call.number in self._refusals:
                state = self._run_call(state, call) or state
        return state


def _is_refusal(call: HistoryCall) -> bool:
    match call.result:
        case Moved(statuses=statuses):
            return TransferStatus.COMMITTED_OK not in statuses
        case Transacted(reason=reason):
            return reason is not Reason.OK
    return isinstance(call.result, Opened) and not call.result.success


def _find_places_with_one_state(component: Component) -> Iterator[int]:
    """Yield the places of the log entries before which every order of the calls leaves the same state.

    Most writes of one entry commute, as long as each gets its recorded answer. So an entry qualifies if all earlier
    calls have ended before it. The scan stops at the first calls whose order can matter.
    """
    in_progress_until = -1  # the last place at which one of the calls so far may still run
    for place, group in groupby(component.calls, key=lambda call: call.call_ns):
        is_entry = place % 2 == 0
        if is_entry and place > in_progress_until:
            yield place
        calls = list(group)
        if (
            _has_write_without_place(component, calls)
            or _configure_twice(calls)
            or _limits_or_holds_depend_on_order(calls)
        ):
            return  # From here on, two orders can leave different states.
        in_progress_until = max(in_progress_until, *[call.return_ns or 0 for call in calls])


def _has_write_without_place(component: Component, calls: Sequence[HistoryCall]) -> bool:
    """Whether the place of a write is only known as a range.

    If holds can expire, a read of a balance counts as a write, because the model bank may expire holds to answer it.
    """
    reads = OutcomeOf if component.times.has_timed_legs else Balance | OutcomeOf
    return any(call.return_ns != call.call_ns and not isinstance(call.operation, reads) for call in calls)


def _configure_twice(calls: Sequence[HistoryCall]) -> bool:
    """Whether two of these calls open or update the same account. The later one then decides its settings."""
    configured = Counter[str]()
    for call in calls:
        if isinstance(call.operation, Transact) and not _is_refusal(call):
            configured.update({leg.source for leg in call.operation.legs if leg.kind in (LegKind.OPEN, LegKind.UPDATE)})
    return any(count > 1 for count in configured.values())


def _limits_or_holds_depend_on_order(calls: Sequence[HistoryCall]) -> bool:
    """Whether two of these writes use the same account, and a write among them makes the order on that account matter.

    The order matters if a write sets the account's velocity limits, or captures more from it than a hold has reserved.
    """
    writes = [call for call in calls if not _is_refusal(call)]
    legs = [leg for call in writes if isinstance(call.operation, Transact) for leg in call.operation.legs]
    # `call.names` has the accounts and ids that a call uses, as pairs such as ("account", "a1").
    order_sensitive = {("account", leg.source) for leg in legs if leg.velocity or leg.beyond_hold}
    writes_by_account = Counter(name for call in writes for name in call.names & order_sensitive)
    return any(count > 1 for count in writes_by_account.values())


def witnessed(claims: Claims, bounds: Bounds) -> tuple[list[Finding], int]:
    """Return the findings in a component, and the number of its answers that could not be checked."""
    placed = claims.placed(bounds)
    if findings := claims.findings or broken_bounds(placed):
        return findings, claims.unindexed
    orders = LogOrders(placed, WITNESS_WORK)
    try:
        if orders.has_right_order():
            return [], claims.unindexed
        return [_finding(placed, orders.farthest)], claims.unindexed
    except WorkExhausted:
        # The answers from the farthest return on were not checked. Count those with an exact place, because
        # `claims.unindexed` already counts the answers that name no index. A call stands for one answer for each of its
        # `rows`, and for the other reads of the same state that were merged into it (`together`).
        unchecked = [call for call in placed.component.returns[orders.farthest :] if call.return_ns == call.call_ns]
        return [], claims.unindexed + sum([len(call.together) + call.rows for call in unchecked])


def _finding(placed: Placed, number: int) -> Finding:
    """Describe the calls at the return `number`, which no order has passed. The call that did not fit comes first.

    The finding has the code R1 of docs/reference/guarantees.md.
    """
    stuck = placed.component.returns[number]
    calls = [stuck] + [
        related
        for related in placed.component.related(number)
        if related is not stuck and related.call_ns == stuck.return_ns
    ]
    records = [placed.origins[call.number].number for call in calls] + [read.number for read in stuck.together]
    calls += stuck.together  # These reads saw the same state, and were checked as one with it.
    texts = [
        f"{operation_text(related.operation)[:TEXT_MAX]} -> {result_text(related.result)[:TEXT_MAX]}"
        for related in calls[:SHOWN_MAX]
        if related.result
    ]
    more = f" and {len(calls) - SHOWN_MAX} more" if len(calls) > SHOWN_MAX else ""
    where = f"at index {stuck.call_ns // 2}" if stuck.call_ns == stuck.return_ns else "at any index"
    return Finding("R1", f"{where} this cannot be: {'; '.join(texts)}{more}", tuple(dict.fromkeys(records)))


def proposed_order(component: Component, work_max: int) -> list[HistoryCall]:
    """Return the real calls in the order that the log indexes suggest. It may be wrong or incomplete."""
    real_time = RealTime()
    placed = Claims(component, real_time).placed(real_time.bounds())
    placed = attrs.evolve(placed, component=attrs.evolve(placed.component, needs_trail=True))
    orders = LogOrders(placed, work_max)
    try:
        if not orders.has_right_order():
            return []
    except WorkExhausted:
        return []
    assert isinstance(orders.last.bank, FullBank)
    # The bank's `trail` is a linked list of the operations that changed it, the newest first. Each link is a pair of
    # the older trail and one operation. `placed.origins` leads from a placed call back to the real call.
    origins = {id(call.operation): placed.origins[call.number] for call in reversed(placed.component.calls)}
    trail = orders.last.bank.trail
    writes = list[HistoryCall]()
    while trail is not None:
        trail, operation = trail
        writes.append(origins[id(operation)])
    oldest_first = list(dict.fromkeys(reversed(writes)))  # A call with several operations counts once.
    return list(_with_other_calls(component, oldest_first))


def _with_other_calls(component: Component, writes: Sequence[HistoryCall]) -> Iterator[HistoryCall]:
    """Yield the writes in their order, and each other answered call as early as real time and its answer allow.

    `component` has the real calls, so here `call_ns` and `return_ns` are times.

    This replays the writes on a model bank. Before each write, it yields every other call that may come next, changes
    nothing, and gets its recorded answer from that bank. Yielding one call may allow others, so it repeats until none
    fits.

    A read of a balance may change the bank, because holds may have to expire to explain its answer. That is allowed,
    but only for holds that are due by the log time of the next write.
    """
    bank = component.bank()
    write_set = set(writes)
    done = set[HistoryCall]()
    returns = deque(component.returns)
    # Each of the other calls is first `waiting` until real time allows it, and then `ready` until its answer matches.
    ready = list[HistoryCall]()
    waiting = deque([call for call in component.calls if call.result is not None and call not in write_set])
    for write in (*writes, None):  # The final None places the calls that come after the last write.
        made_progress = True
        latest_ns = NEVER if write is None else _decided_ns(write, component)
        while made_progress:
            while returns and returns[0] in done:
                returns.popleft()
            # A call may come next if it began before the earliest return that is not in the order yet.
            while waiting and waiting[0].call_ns <= (returns[0].return_ns or 0):
                ready.append(waiting.popleft())
            made_progress = False
            for call in list(ready):
                answer, after = call.put_to(bank, latest_ns)
                changes_nothing = after is bank or isinstance(call.operation, Balance)
                if changes_nothing and call.result is not None and agrees(call.operation, call.result, answer):
                    made_progress = True
                    bank = after
                    ready.remove(call)
                    done.add(call)
                    yield call
        if write is not None:
            bank = bank.answer(write.operation)[1]
            done.add(write)
            yield write


def _decided_ns(write: HistoryCall, component: Component) -> int:
    """Return the time of the log at which a write decided its last id, or 0 if that is not known."""
    transactions = transactions_of(write.operation) if isinstance(write.operation, Move | Transact) else ()
    return max([component.times.of_transaction(transaction) or 0 for transaction in transactions], default=0)
