"""Search for an order in which one bank gives exactly the recorded answers.

This is the linearizability checker of `bankd check-history`. Its input is a history: the calls that clients made, with
their times and answers. Its *work* budget counts the calls that it runs on a model bank.

The order must keep that of real time: what returned before something else was called comes first. A write of unknown
outcome has no return: it took effect at any time after its call, or never. No verdict depends on a log index.
The history is split into independent components (`calls`). Each component goes through up to three steps:

1. `all_orders` with little work: enough for histories with few concurrent calls.
2. An order is proposed and replayed. The first proposal follows the log indexes (`legs.log_order`). Plain transfers get
   a second one from their balances (`proposal`), unless answers exclude each other, which is a violation (`effects`).
   That decides nearly every right history with many concurrent calls or many unknown outcomes.
3. `all_orders` again, with the full budget.

Finding an order is NP-hard. So the work is bounded, and there is a third verdict, undecided. That is also the verdict
where an expiry depends on a time that no answer gives. Reads that need not be linearizable (stale, bounded, at least)
are skipped and counted.

In a history of any size, the search finds an id, an account or an outcome that a later answer contradicts. It also
finds a balance that no writes add up to, if at most 12 writes may or may not have come before the read. It finds other
wrong answers only if few calls are in progress at the same time, and few outcomes stay unknown.
"""

from collections.abc import Sequence
from contextlib import suppress
from enum import Enum, unique
from typing import Final

import attrs

from bankd.simulator.history.all_orders import AllOrders, WorkExhausted
from bankd.simulator.history.calls import Component, HistoryCall, components_of
from bankd.simulator.history.effects import Contradiction
from bankd.simulator.history.json_lines import operation_text, result_text
from bankd.simulator.history.legs.log_order import proposed_order
from bankd.simulator.history.proposal import gives_the_answers, has_order
from bankd.simulator.history.records import Record
from bankd.types import AccountId

WORK_MAX: Final = 1_000_000  # The search may run this many operations in one component. Each takes about 10 us.
EASY_WORK: Final = 500  # the initial budget of step 1
EASY_WORK_EACH: Final = 6  # added to that budget for each return; with five clients, a return needs 2 to 4

Explanation = tuple[tuple[str, ...], tuple[int, ...]]  # lines for people, and the records that they name


@unique
class Verdict(Enum):
    LINEARIZABLE = "linearizable"
    VIOLATED = "violated"
    UNDECIDED = "undecided"


@attrs.frozen
class Searched:
    """The result of the search for a linearization.

    `window` has lines of text that show where every order fails. `passed_over` counts the skipped records.
    """

    verdict: Verdict
    window: tuple[str, ...] = ()
    records: tuple[int, ...] = ()  # the positions in the history of the calls that `window` shows
    passed_over: int = 0


def search(records: Sequence[Record], *, work_max: int = WORK_MAX) -> Searched:
    """Search for a linearization of a history. The verdict is UNDECIDED if `work_max` is not enough for a component."""
    components, passed_over = components_of(records)
    undecided = False
    for component in components:
        try:
            wrong = _violation_in(component, work_max)
        except WorkExhausted:
            undecided = True
            continue
        if wrong is not None:
            window, shown_records = wrong
            return Searched(Verdict.VIOLATED, window, shown_records, passed_over)
    return Searched(Verdict.UNDECIDED if undecided else Verdict.LINEARIZABLE, passed_over=passed_over)


def _violation_in(component: Component, work_max: int) -> Explanation | None:
    """Explain why this component has no linearization, or return None if it has one. Raises WorkExhausted.

    This runs the three steps of the module's docstring. Step 1 is skipped if `work_max` is at most EASY_WORK.
    """
    if work_max > EASY_WORK:
        orders = AllOrders(component, work_left=EASY_WORK, work_earned=EASY_WORK_EACH)
        with suppress(WorkExhausted):
            return None if orders.has_right_order() else explained(orders)
    try:
        if _proposal_succeeds(component, work_max // 2):
            return None
    except Contradiction as contradiction:
        return contradicted(contradiction)
    orders = AllOrders(component, work_max)
    return None if orders.has_right_order() else explained(orders)


def _proposal_succeeds(component: Component, work_max: int) -> bool:
    """Do step 2, and return whether the proposed order gives the recorded answers. Raises Contradiction."""
    follows_log = not component.is_plain or any(call.index is not None for call in component.calls)
    if follows_log and gives_the_answers(proposed_order(component, work_max // 4), component):
        return True
    # Without transactions, holds, currencies and reversals, the balances alone suggest an order.
    return component.is_plain and has_order(component, work_max)


def explained(orders: AllOrders) -> Explanation:
    """Describe the return at which every order fails, and the calls that were in progress then."""
    component = orders.component
    ordered = orders.last.ordered
    returning = component.returns[orders.farthest]
    in_progress = component.related(orders.farthest)
    accounts = sorted({id_ for call in in_progress for kind, id_ in call.names if kind == "account"})
    began = min(call.call_ns for call in in_progress)
    lines = [f"no order of these gives record {returning.number} its answer (times from {began} ns)"]
    balances = [f"{account} {_shown(orders.last.bank.balance(AccountId(account)))}" for account in accounts]
    lines.append("before: " + ", ".join(balances))
    for call in in_progress:
        mark = "=>" if call is returning else " *" if call.number in ordered else "  "
        lines.append(f"{mark} record {call.number}: {_times(call, began)}  {_text(call)}")
    if ordered:
        lines.append("* in order already, before the others")
    return tuple(lines), tuple(call.number for call in in_progress)


def contradicted(contradiction: Contradiction) -> Explanation:
    began = min(call.call_ns for call in contradiction.calls)
    lines = [f"{contradiction.text} (times from {began} ns)"]
    lines += [f"   record {call.number}: {_times(call, began)}  {_text(call)}" for call in contradiction.calls]
    return tuple(lines), tuple(call.number for call in contradiction.calls)


def _shown(balance: int | None) -> str:
    return "not open" if balance is None else str(balance)


def _times(call: HistoryCall, began: int) -> str:
    returned = "never" if call.return_ns is None else str(call.return_ns - began)
    return f"[{call.call_ns - began}, {returned}]"


def _text(call: HistoryCall) -> str:
    answer = "outcome unknown" if call.result is None else result_text(call.result)
    return f"{operation_text(call.operation)} -> {answer}"
