"""Group the answers of related calls (a `calls.Component`) by id, and replace the calls' times by places in the log.

This prepares the search in `log_order.py`. With places in `call_ns` and `return_ns`, the ordinary search for a
linearization tries only orders that agree with the log.

A *place* is a position in the log, as in `real_time`.

An answer that names a log index *claims* that its id was decided there. Each claim becomes one call at that place,
however often the id was retried. The reads of one index become one call, because they saw the same state. An answer
without an index gets the range of places that real time allows. For a write of unknown outcome, that range has no end.

None of these steps excludes the order in which the bank really ran the calls.

See docs/reference/guarantees.md for M3 and R1, and docs/reference/rules.md for K25.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Final, NamedTuple

import attrs

from bankd.simulator.history.calls import Component, HistoryCall, Name, rows_of
from bankd.simulator.history.decisions import Finding
from bankd.simulator.history.evidence import seen_since
from bankd.simulator.history.real_time import LONG_AGO, Bounds, RealTime
from bankd.simulator.history.records import (
    Balance,
    Conflict,
    Move,
    Moved,
    NotFound,
    Open,
    Opened,
    Operation,
    OutcomeFound,
    OutcomeOf,
    Transact,
    Transacted,
    transactions_of,
)
from bankd.types import ROW_ID_CONFLICT, AtLeast, Linearizable

UNDECIDED: Final = -1  # in place of a log index: the answer records nothing, or does not say where


class Sender(NamedTuple):
    """A call that sent an id, and so may have decided it."""

    call: HistoryCall
    asked: Operation  # the part of the call that has this id; a row of a batch becomes a transaction


@attrs.frozen
class Placed:
    """The calls of a component, renumbered, and with places as their times.

    `origins[n]` is the call of the history from which call n was made. `claims` has the numbers of the calls that
    decide ids at a known place.
    """

    component: Component
    origins: Sequence[HistoryCall]
    claims: frozenset[int]


@attrs.define(eq=False)
class Claims:
    """What the answers of a component say about ids. It adds their places to `real_time`, which all share."""

    component: Component
    real_time: RealTime
    drift_ppm_max: int = 0  # how far a node's clock may drift; a bounded read may be that much staler
    findings: list[Finding] = attrs.field(factory=list)
    unindexed: int = 0  # how many answers name no log index
    # By id: the calls that may have decided it. Of equal calls, only the first is here.
    _senders: dict[Name, list[Sender]] = attrs.field(factory=lambda: defaultdict(list))
    # By id: the log index at which it was decided, and the first call whose answer says so.
    _decided: dict[Name, tuple[int, HistoryCall]] = attrs.field(factory=dict)
    # By id: each distinct claim about it, as a call that has only this id.
    _claimed: dict[Name, list[HistoryCall]] = attrs.field(factory=dict)
    # Each item has a place, the call that the search runs there, and the call of the history that it comes from.
    _exact: list[tuple[int, HistoryCall, HistoryCall]] = attrs.field(factory=list)
    # Like `_exact`, for the calls without a known place.
    _unplaced: list[tuple[HistoryCall, HistoryCall]] = attrs.field(factory=list)
    _claims: set[HistoryCall] = attrs.field(factory=set)  # the calls in `_exact` that are claims

    def __attrs_post_init__(self) -> None:
        """Go through the calls in three passes.

        The first collects the senders of each id. The second adds the answered reads and writes. The third adds each
        write of unknown outcome, unless answers have claimed all of its ids.
        """
        sent_rows: dict[Operation, set[tuple[int, Name]]] = defaultdict(set)
        for call in self.component.calls:
            known = sent_rows[call.operation]
            for row, (key, asked) in enumerate(zip(_keys(call), _split_by_id(call.operation), strict=False)):
                if (row, key) not in known and not _is_conflict(call, row):
                    known.add((row, key))
                    self._senders[key].append(Sender(call, asked))
        for call in self.component.returns:
            if isinstance(call.operation, Balance | OutcomeOf):
                self._read(call, call.operation)
            else:
                self._write(call)
        for call in self.component.calls:
            if call.result is None and not all(key in self._claimed for key in _keys(call)):
                self._unplaced.append((call, call))

    def placed(self, bounds: Bounds) -> Placed:
        """Give each call the range of places at which it can have happened.

        `bounds` must come from `real_time` after all components have added to it.
        """
        # Each item has the first and the last place, the call to run, and the call of the history.
        ranged: list[tuple[int, int | None, HistoryCall, HistoryCall]]
        ranged = [(place, place, call, origin) for place, call, origin in _with_reads_joined(self._exact)]
        for call, origin in self._unplaced:
            if call.return_ns is None:
                ranged.append((2 * bounds.write_min(call.call_ns), None, call, origin))
            else:
                first = bounds.position_min(call.call_ns)
                ranged.append((first, max(first, bounds.position_max(call.return_ns)), call, origin))
        ranged.sort(key=lambda span: span[0])
        calls = [
            attrs.evolve(call, number=number, call_ns=first, return_ns=last)
            for number, (first, last, call, _) in enumerate(ranged)
        ]
        claims = frozenset(number for number, (_, _, call, _) in enumerate(ranged) if call in self._claims)
        return Placed(Component(calls, self.component.times), [origin for _, _, _, origin in ranged], claims)

    # Writes

    def _write(self, call: HistoryCall) -> None:
        """Add an answered write. Each of its ids becomes a claim, unless an equal claim is known from a retry.

        An id is added without a claim in two cases: the answer does not say where it was decided, or another call has
        sent the same id with other currency codes, so that either call may have decided it (`_differ_in_codes`).
        """
        if call.index is not None:
            self.real_time.add(2 * call.index, call.call_ns, call.return_ns, call.number)
        new: list[tuple[int, int, HistoryCall]] = []  # the row, where it was decided, the row as a call
        for row, (key, (index, row_call)) in enumerate(zip(_keys(call), _answers(call), strict=True)):
            if index == UNDECIDED:
                self._add_without_claim(row_call, call)
                continue
            first_sent_ns = self._senders[key][0].call.call_ns
            self._decide(key, index, call, first_sent_ns)
            if _differ_in_codes(row_call, self._senders[key]):
                self._add_without_claim(row_call, call)
                continue
            known = self._claimed.setdefault(key, [])
            if not any((row_call.operation, row_call.result) == (other.operation, other.result) for other in known):
                known.append(row_call)
                new.append((row, index, row_call))
        self._claim(call, new)

    def _claim(self, call: HistoryCall, new: Sequence[tuple[int, int, HistoryCall]]) -> None:
        """Add a call's new claims. Each item of `new` has a row's number, its log index, and the row as a call.

        Several rows become one claim if they were decided at the same index, and each of their ids has only one sender.
        They then ran together, as one batch. Otherwise each row becomes a claim of its own.
        """
        senders = [self._senders[key] for _, _, row_call in new for key in _keys(row_call)]
        if (
            len(new) > 1
            and len({index for _, index, _ in new}) == 1
            and all(len(id_senders) == 1 for id_senders in senders)
        ):
            _, common_index, _ = new[0]
            batch = rows_of(call, [row for row, _, _ in new])
            [only_sender] = senders[0]
            claims = [(common_index, batch, only_sender.call)]
        else:
            claims = [
                (index, row_call, _first_sender_of(row_call, id_senders))
                for (_, index, row_call), id_senders in zip(new, senders, strict=True)
            ]
        for index, claim, origin in claims:
            self._claims.add(claim)
            self._exact.append((2 * index, claim, origin))

    def _decide(self, key: Name, index: int, call: HistoryCall, first_sent_ns: int) -> None:
        """Note that the answer to `call` says that an id was decided at `index`, and report any contradiction."""
        first_index, first = self._decided.setdefault(key, (index, call))
        if index != first_index:
            self._report(
                "M3", f"{key[0]} {key[1]} has two outcomes, at index {first_index} and at {index}", first, call
            )
        if call.index is not None and index > call.index:
            self._report(
                "R1", f"{key[0]} {key[1]} was answered from index {call.index}, but decided later, at {index}", call
            )
        self.real_time.add(2 * index, first_sent_ns, call.return_ns, call.number)

    def _add_without_claim(self, call: HistoryCall, origin: HistoryCall) -> None:
        """Add an answer that is no claim: an id conflict, or an answer that does not say where its id was decided."""
        if call.index is not None:
            is_read = isinstance(call.operation, Balance | OutcomeOf)
            place = 2 * call.index + 1 if is_read else 2 * call.index
            self._exact.append((place, call, origin))
        else:
            self.unindexed += 1
            self._unplaced.append((call, origin))

    # Reads

    def _read(self, call: HistoryCall, operation: Balance | OutcomeOf) -> None:
        """Add an answered read. A read without a log index that may be stale has no place, and is only counted."""
        mode, index = operation.mode, call.index
        if index is not None:
            if isinstance(mode, AtLeast) and index < mode.index:
                self._report("R1", f"a state of index {index} was read where at least {mode.index} was asked for", call)
            since = seen_since(call.call_ns, mode, self.drift_ppm_max)
            self.real_time.add(2 * index + 1, since, call.return_ns, call.number)
        if isinstance(operation, OutcomeOf) and isinstance(call.result, OutcomeFound):
            # A recorded outcome never changes, so two reads can replace this one: a read just before the decision
            # must not find the id, and a read just after it must find this outcome. The id may have been sent at any
            # time before, hence LONG_AGO.
            decided = call.result.decided
            self._decide(("transfer", operation.tx_id), decided, call, LONG_AGO)
            self._exact.append((2 * decided - 1, attrs.evolve(call, result=NotFound()), call))
            self._exact.append((2 * decided + 1, call, call))
        elif index is not None or isinstance(mode, Linearizable):
            self._add_without_claim(call, call)
        else:
            self.unindexed += 1

    def _report(self, promise: str, text: str, *calls: HistoryCall) -> None:
        self.findings.append(Finding(promise, text, tuple([call.number for call in calls])))


def _keys(call: HistoryCall) -> Sequence[Name]:
    """Return the id of each row or transaction that a call writes."""
    match call.operation:
        case Open(request_id=request_id):
            return [("opening", str(call.number)) if request_id is None else ("request", request_id)]
        case Move(tx_ids=tx_ids):
            return [("transfer", tx_id) for tx_id in tx_ids]
        case Transact(tx_id=tx_id):
            return [("transfer", tx_id)]
    return ()


def _is_conflict(call: HistoryCall, row: int) -> bool:
    result = call.result
    return isinstance(result, Conflict) or (isinstance(result, Moved) and result.statuses[row] == ROW_ID_CONFLICT)


def _answers(call: HistoryCall) -> Iterator[tuple[int, HistoryCall]]:
    """Yield for each id of an answered write the index at which it was decided, and a call with only that id."""
    match call.result:
        case Moved(statuses=statuses, decided=decided):
            for row, status in enumerate(statuses):
                index = None if status == ROW_ID_CONFLICT else decided.get(row, call.index)
                yield UNDECIDED if index is None else index, rows_of(call, [row])
        case Opened(decided=int(index)) | Transacted(decided=int(index)):
            yield index, call
        case _:
            yield UNDECIDED, call


def _first_sender_of(claim: HistoryCall, senders: Sequence[Sender]) -> HistoryCall:
    """Return the first of these calls that has the same fields as the claim."""
    [own] = _split_by_id(claim.operation)
    return next(call for call, asked in senders if asked == own)


def _differ_in_codes(answered: HistoryCall, senders: Sequence[Sender]) -> bool:
    """Whether another sender of this call's id has sent the same legs, except for their currency codes.

    For example, one call names no currency, and the other names EUR. Once the default currency has the code EUR, each
    is a retry of the other (K25). Until then, they are decided differently, and no answer says which came first.
    """
    if len(senders) == 1 or isinstance(answered.operation, Open):
        return False
    [own] = _split_by_id(answered.operation)
    return any(asked != own and _without_codes(asked) == _without_codes(own) for _, asked in senders)


def _without_codes(unit: Operation) -> object:
    return isinstance(unit, Transact) and (unit.tx_id, [attrs.evolve(leg, currency="") for leg in unit.legs])


def _split_by_id(operation: Operation) -> list[Operation]:
    """Split an operation into one operation for each id: each row of a batch becomes a transaction."""
    return list(transactions_of(operation)) if isinstance(operation, Move | Transact) else [operation]


def _with_reads_joined(
    exact: Sequence[tuple[int, HistoryCall, HistoryCall]],
) -> Iterator[tuple[int, HistoryCall, HistoryCall]]:
    """Sort the calls by place, and join the reads of each place into one call."""
    for place, group in groupby(sorted(exact, key=lambda item: item[0]), key=lambda item: item[0]):
        if place % 2 == 0:  # writes
            yield from group
            continue
        (_, first, origin), *others = group
        reads = tuple([call for _, call, _ in others])
        names = first.names.union(*[read.names for read in reads])
        yield place, attrs.evolve(first, together=reads, names=names), origin
