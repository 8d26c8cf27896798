"""Derive the timestamps of log entries from the answers in a history.

A history has a `Record` for each call of a client, and involves two clocks. The *history's clock* says when a call was
sent (`call_ns`) and when it returned (`return_ns`). The other clock is log time, which decides hold expiries, velocity
periods, period closings and `spend_until`.

The answer to a write has the timestamp of its entry. The answer to a read has no timestamp, and no client sees the
empty entries of an idle leader. So the time of some entries is only known to lie between two known timestamps.

Codes such as K40 are rules in docs/reference/rules.md.
"""

from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import accumulate, pairwise

import attrs

from bankd.simulator.history.decisions import Finding
from bankd.simulator.history.real_time import NEVER
from bankd.simulator.history.records import (
    Move,
    Moved,
    OutcomeFound,
    OutcomeOf,
    Record,
    Transact,
    Transacted,
    ids_of,
    legs_by_id,
    transactions_of,
)
from bankd.simulator.reference.rules import EXPIRIES_MAX, HOLDS_MAX, HOLDS_RESERVED
from bankd.simulator.reference.values import Leg
from bankd.types import ROW_ID_CONFLICT, ROW_MALFORMED, LegKind, LogIndex, Reason


def expiry(hold: Leg, placed_ns: int) -> int:
    """Return when a hold is due, or NEVER."""
    due_ns = hold.expiry_ns(placed_ns)
    return NEVER if due_ns is None else min(due_ns, NEVER)


@attrs.define(eq=False)
class Times:
    """The times of one history. `has_timed_legs` is false, and all else is empty, if no leg depends on the time."""

    has_timed_legs: bool = False
    decided: dict[str, int] = attrs.field(factory=dict)  # by id: the log time of its decision, if an answer gives it
    # By id: a lower bound for the time of its decision. That is the highest timestamp in the answers that had returned
    # before the id was first sent.
    earliest: dict[str, int] = attrs.field(factory=dict)
    # The log time from which the ledger may have hit a limit that the checkers' model of the bank lacks. There are two:
    # one entry ends at most EXPIRIES_MAX due holds (K40), and only so many holds may be open (K42).
    overload_ns: int = NEVER
    findings: list[Finding] = attrs.field(factory=list)
    _first_calls: dict[str, int] = attrs.field(factory=dict)  # by id: the `call_ns` of the first call that sent it
    _indexes: Sequence[int] = ()  # the log indexes whose timestamps are known, ascending
    _times: Sequence[int] = ()  # the timestamp of each entry in `_indexes`

    @classmethod
    def of(cls, records: Sequence[Record]) -> "Times":
        legs = (leg for record in records if isinstance(record.operation, Transact) for leg in record.operation.legs)
        kinds = (LegKind.HOLD, LegKind.CLOSE_PERIOD)
        times = cls(has_timed_legs=any(leg.kind in kinds or leg.velocity or leg.spend_until for leg in legs))
        if times.has_timed_legs:
            times._gather_entries(records)
            times._gather_ids(records)
            times.overload_ns = times._overload_from(records)
        return times

    def of_transaction(self, transaction: Transact) -> int | None:
        """Return when a transaction was decided, or None if the time is known for none of its ids."""
        return next((self.decided[id_] for id_ in ids_of(transaction) if id_ in self.decided), None)

    def at_index(self, index: int) -> tuple[int, int]:
        """Return the earliest and the latest time that the entry at this index can have. The latest may be NEVER."""
        before, after = bisect_right(self._indexes, index), bisect_left(self._indexes, index)
        earliest = self._times[before - 1] if before else 0
        latest = self._times[after] if after < len(self._times) else NEVER
        return earliest, latest

    def latest_at_return(self, return_ns: int) -> int:
        """Return the latest time that the log can have had at this moment of the history's clock, or NEVER.

        An id that was first sent after `return_ns` was also decided after it, so its timestamp is an upper bound.
        """
        later = [time for id_, time in self.decided.items() if self._first_calls.get(id_, return_ns) > return_ns]
        return min(later, default=NEVER)

    def _gather_entries(self, records: Sequence[Record]) -> None:
        """Collect the known timestamps, and add a finding wherever they do not strictly increase along the log."""
        reported_by = {
            (index, time): number for number, record in enumerate(records) for index, time in record.times.items()
        }
        entries = sorted(reported_by)
        self._indexes, self._times = [index for index, _ in entries], [time for _, time in entries]
        for (index, time), (next_index, next_time) in pairwise(entries):
            if index == next_index or time >= next_time:
                text = f"the entry at index {index} has the time {time}, and that at index {next_index} has {next_time}"
                record_numbers = (reported_by[index, time], reported_by[next_index, next_time])
                self.findings.append(Finding("K15", text, record_numbers))

    def _gather_ids(self, records: Sequence[Record]) -> None:
        """Fill `decided` and `_first_calls` from the records, and then derive `earliest`."""
        for record in records:
            for id_, index in _decisions(record):
                if index is not None and index in record.times:
                    self.decided.setdefault(id_, record.times[index])
            if isinstance(record.operation, Move | Transact):
                for transaction in transactions_of(record.operation):
                    self._first_calls[transaction.tx_id] = min(
                        self._first_calls.get(transaction.tx_id, NEVER), record.call_ns
                    )
        # For each answer with timestamps: when it returned, and its highest timestamp.
        answers = sorted((record.return_ns or 0, max(record.times.values())) for record in records if record.times)
        # `latest[n]` is the highest timestamp in the first n answers. An id that is sent after them cannot get an
        # earlier timestamp.
        latest = [0, *accumulate([time for _, time in answers], max)]
        for tx_id, call_ns in self._first_calls.items():
            answers_before = bisect_left(answers, (call_ns, 0))
            self.earliest[tx_id] = latest[answers_before]

    def _overload_from(self, records: Sequence[Record]) -> int:
        """Return `overload_ns`.

        First collect the holds that may have been placed, including those of calls without an answer. If the bank may
        have reached its limit of open holds, the result is 0. Otherwise it is the start of the first interval between
        two known timestamps in which more than EXPIRIES_MAX holds can become due, or NEVER if there is none.
        """
        # Pairs of a hold's id and its expiry, which is None if unknown. An extended hold has a pair for each expiry.
        holds = set[tuple[str, int | None]]()
        ended = set[str]()  # the holds that a capture or a release has certainly ended
        is_full = False
        for record in records:
            if not isinstance(record.operation, Transact):
                continue
            placed_ns = self.decided.get(record.operation.tx_id)
            reason = record.result.reason if isinstance(record.result, Transacted) else None
            is_full |= reason is Reason.TOO_MANY_HOLDS
            for id_, leg in legs_by_id(record.operation):
                sets_expiry = leg.kind is LegKind.HOLD or leg.expires_in_ms is not None
                may_have_succeeded = record.result is None or reason is Reason.OK
                if sets_expiry and may_have_succeeded:
                    holds.add((leg.hold or id_, None if placed_ns is None else expiry(leg, placed_ns)))
                elif reason is Reason.OK and leg.ends_hold and not leg.beyond_hold:
                    ended.add(leg.hold)
        if is_full or len(holds) >= HOLDS_MAX - HOLDS_RESERVED:
            return 0
        # Each interval reaches from just after one known timestamp to the next. -1 begins the interval before them all.
        interval_starts = [-1, *sorted(self._times)]
        expiries = [due for id_, due in holds if id_ not in ended and due != NEVER]
        intervals = [max(bisect_left(interval_starts, due) - 1, 0) for due in expiries if due is not None]
        due_in_interval = Counter([interval_starts[interval] for interval in intervals])
        due_max = EXPIRIES_MAX - expiries.count(None)  # A hold whose expiry is unknown counts in every interval.
        return next((start_ns + 1 for start_ns in interval_starts if due_in_interval[start_ns] > due_max), NEVER)


def _decisions(record: Record) -> Iterator[tuple[str, LogIndex | None]]:
    """Yield the ids whose outcomes an answer gives, each with the index at which it was decided."""
    match record.operation, record.result:
        case Move(tx_ids=tx_ids), Moved(statuses=statuses, decided=decided):
            for row, tx_id in enumerate(tx_ids):
                if statuses[row] not in (ROW_ID_CONFLICT, ROW_MALFORMED):
                    yield tx_id, decided.get(row, record.index)
        case (Transact(tx_id=id_), Transacted(decided=index)) | (OutcomeOf(tx_id=id_), OutcomeFound(decided=index)):
            yield id_, index
