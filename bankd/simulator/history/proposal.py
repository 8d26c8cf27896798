"""Guess an order for related calls (a `calls.Component`), and accept it only if a replay gives every recorded answer.

This is the fast path of the linearizability checker (`linearizability.py`) for plain transfers. Three modules build the
guess:

1. `effects`: what each call did, and by when, as all answers together show it
2. `unknown`: which writes of unknown outcome took effect, from the balances that were read later
3. `ordering`: an order in which each read finds its balance

These steps leave out calls without an effect, such as retries and lookups of an outcome. Each is inserted afterwards:
after the write that decided its id, or before that write if the call did not find the id.
"""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from itertools import islice, product
from typing import Final

import attrs

from bankd.simulator.history.calls import Component, HistoryCall, agrees
from bankd.simulator.history.effects import Contradiction, Effect, Key, asked_by, effects_of
from bankd.simulator.history.ordering import Order, Ordering
from bankd.simulator.history.readings import UNEXPLAINED, explained
from bankd.simulator.history.records import NotFound, OutcomeOf
from bankd.simulator.history.unknown import OUTAGES, SINGLE, Unknown

GUESSES_MAX: Final = 10
GUESS_STEPS: Final = 200  # One try of a guess counts as this many steps of the budget.


def has_order(component: Component, steps_max: int) -> bool:
    """Return whether a linearization was found. False does not prove that there is none.

    Raises Contradiction if the answers exclude each other, and so break a promise of docs/reference/guarantees.md.
    """
    effects = effects_of(component)
    for effect, possible in explained(effects):
        if possible is False:  # No set of writes adds up to the balance that was read. None means undecided.
            raise Contradiction("R1", UNEXPLAINED, effect.call)
    few_tries, all_tries = steps_max // (10 * GUESS_STEPS), steps_max // GUESS_STEPS
    for variant in _with_and_without_indexes(effects):
        unknown = Unknown.of(variant)
        # Try a small budget before the full one, each with both models of how answers get lost: in bursts, or singly.
        for tries, loss_model in product((few_tries, all_tries), (OUTAGES, SINGLE)):
            for guess in islice(unknown.guesses(tries, loss_model), GUESSES_MAX):
                order = Ordering.of(guess, steps_max // GUESSES_MAX).search()
                if order is not None and gives_the_answers(_all_calls(component, order), component):
                    return True
    return False


def _with_and_without_indexes(effects: list[Effect]) -> Iterator[list[Effect]]:
    """Yield the effects with their log indexes, and then without them, because wrong indexes mislead the search."""
    if any(effect.index is not None for effect in effects):
        yield effects
    yield [attrs.evolve(effect, index=None) for effect in effects]


def gives_the_answers(order: Sequence[HistoryCall], component: Component) -> bool:
    """Whether this order respects real time, has every answered call, and gives each its recorded answer."""
    bank = component.bank()
    latest_call_ns = order[0].call_ns if order else 0
    for call in order:
        latest_call_ns = max(latest_call_ns, call.call_ns)
        if call.return_ns is not None and call.return_ns < latest_call_ns:
            return False
        answer, bank = call.put_to(bank)
        if call.result is not None and not agrees(call.operation, call.result, answer):
            return False
    numbers = {call.number for call in order}
    return len(numbers) == len(order) and all(call.number in numbers for call in component.returns)


def _all_calls(component: Component, order: Order) -> list[HistoryCall]:
    """Return the calls of the ordered effects, with the answered calls that had no effect inserted among them."""
    steps: list[tuple[Effect, int]] = []
    while order is not None:  # An `Order` is a linked list, from the last effect back to the first.
        order, effect, time_ns = order
        steps.append((effect, time_ns))
    steps.reverse()
    times_ns = [time_ns for _, time_ns in steps]
    decided: dict[Key, int] = {key: position for position, (effect, _) in enumerate(steps) for key in effect.keys}
    placed = {effect.call.number for effect, _ in steps}
    # Each item is (position, rank, time, call). At one position, the inserted calls (rank 0) come first, in the order
    # of their times, and then the effect (rank 1).
    calls = [(position, 1, 0, effect.call) for position, (effect, _) in enumerate(steps)]
    for call in component.returns:
        if call.number not in placed:
            calls.append((_slot(call, times_ns, decided), 0, call.call_ns, call))
    return [call for _, _, _, call in sorted(calls, key=lambda slotted: slotted[:3])]


def _slot(call: HistoryCall, times_ns: list[int], decided: dict[Key, int]) -> int:
    """Return the position in the order at which to insert a call that has no effect.

    The call goes after the effects up to the time at which it was made. It moves to a later position if it must
    follow the write that decided one of its ids. A lookup that did not find its id must precede that write instead.

    `times_ns` has the time of each ordered effect, and `decided` the position of the effect that decided each id.
    """
    slot = bisect_right(times_ns, call.call_ns)
    if isinstance(call.operation, OutcomeOf):
        position = decided.get(("transfer", call.operation.tx_id))
        if isinstance(call.result, NotFound):
            return slot if position is None else min(slot, position)
        return slot if position is None else max(slot, position + 1)
    return max([slot, *(decided[key] + 1 for _, key, _ in asked_by(call) if key in decided)])
