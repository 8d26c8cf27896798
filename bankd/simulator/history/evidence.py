"""Gather from a history what is known of every id and every log index.

If one answer says that transfer t1 was paid at log index 7, and a lookup as of index 9 does not find t1, an
acknowledged write was lost. That is a `Finding` against the guarantee S1 of docs/reference/guarantees.md. The others
here are M3 (an id has one outcome) and R1 (linearizability).

This is the first step of `witness.py`. `gather` passes over the records once, and prepares these for the replay:

- `groups`: what was decided at an index, each id once, however many answers mention it. Answers that contradict each
  other (one id at two indexes, or with two outcomes) are findings already.
- `reads`: what was read at an index.
- `real_time`: the times of the calls and returns at each position in the log.
- `unknown`: writes that may have taken effect, at an index that no answer names.

The answer to a retry names the index at which the id was first decided. That happened between the first call that sent
the id, answered or not, and the first return of an answer that mentions the id.

The operations in a record are `Move` (a batch of transfers, with a row for each), `Open` (of an account), `Balance`,
and `OutcomeOf` (the lookup of an id).
"""

from collections.abc import Container, Iterable, Sequence
from typing import Final

import attrs

from bankd.simulator.history.bank import Asked
from bankd.simulator.history.decisions import (
    BALANCE_READ,
    NO_ACCOUNT_READ,
    Decision,
    Finding,
    described,
    opening_status,
)
from bankd.simulator.history.real_time import LONG_AGO, NEVER, RealTime
from bankd.simulator.history.records import (
    Balance,
    BalanceFound,
    Conflict,
    Move,
    Moved,
    NotFound,
    Open,
    Opened,
    OutcomeFound,
    OutcomeOf,
    Record,
    Refused,
)
from bankd.types import (
    OPENING_ACCOUNT,
    ROW_ID_CONFLICT,
    ROW_MALFORMED,
    AtLeast,
    Bounded,
    LogIndex,
    ReadMode,
    Stale,
    TxId,
)

NS_PER_MS: Final = 1_000_000

# A `Decision` is a plain tuple. It begins with what was `Asked` (source, target, amount), and these fields follow.
_STATUS: Final = 3
_AVAILABLE: Final = 4  # the available balance, or None if the answer does not have it
_RECORD: Final = 5  # the number of the record with the answer
_INDEX: Final = 6  # the log index

# A transfer's id, ("request", id) for an opening, or ("open", record number) for an opening without a request id.
Key = TxId | tuple[str, object]

TRANSFER_FIELDS: Final = ("from", "to", "amount")
OPENING_FIELDS: Final = ("", "account", "initial_balance")  # The source is always `@opening`, so it has no name.


@attrs.frozen
class UnknownWrite:
    """A write that took effect at any index from `index_min` on, or never."""

    key: Key
    asked: Asked
    call_ns: int
    index_min: int  # follows from lookups that did not find the id; real time may give a higher bound

    @property
    def opens(self) -> bool:
        return self.asked[0] == OPENING_ACCOUNT


@attrs.define
class Mentions:
    """The earliest call that sent an id, and the earliest return that mentions it. It was decided in between."""

    called_min: int = NEVER
    returned_min: int = NEVER
    record: int = -1  # the number of the record with that return; -1 until there is one


@attrs.frozen
class IdConflict:
    """An answer that reports an id conflict: the id is already recorded with other fields."""

    key: Key
    asked: Asked
    differs: tuple[str, ...]
    record: int


@attrs.define(eq=False)
class Evidence:
    """What the responses of a history claim, sorted by log index.

    `drift_ppm_max` says how far a node's clock may drift from the history's, which matters to bounded reads.
    """

    drift_ppm_max: int
    findings: list[Finding] = attrs.field(factory=list)
    groups: dict[int, list[Decision]] = attrs.field(factory=dict)
    reads: dict[int, list[Decision]] = attrs.field(factory=dict)
    real_time: RealTime = attrs.field(factory=RealTime)
    unknown: list[UnknownWrite] = attrs.field(factory=list)
    operations: int = 0  # how many operations were examined; each row of a batch counts
    unjudged: int = 0  # how many writes cannot be checked, because their answer names no index
    # Maps each made-up record number to the real one (see `_free_from_row_order`).
    record_of: dict[int, int] = attrs.field(factory=dict)
    unindexed: bool = False  # whether any answer, to a write or a read, names no index
    _records: Sequence[Record] = ()
    _decided: dict[Key, Decision] = attrs.field(factory=dict)  # by id: the decision in the first record that has one
    _mentions: dict[Key, Mentions] = attrs.field(factory=dict)
    # By id: the fields and the call time of each write whose log index is unknown.
    _attempts: dict[Key, list[tuple[Asked, int]]] = attrs.field(factory=dict)
    # By id: the numbers of further records that sent the id, and so may have decided it.
    _senders: dict[Key, list[int]] = attrs.field(factory=dict)
    # The lookups that did not find their id: the id, the log index that was read, and the record number.
    _absences: list[tuple[Key, int, int]] = attrs.field(factory=list)
    # By id, for the ids without a known decision: the highest index at which a lookup did not find it.
    _absent: dict[Key, int] = attrs.field(factory=dict)
    _conflicts: list[IdConflict] = attrs.field(factory=list)

    def gather(self, records: Sequence[Record], left_out: Container[int] = ()) -> None:
        """Collect the claims of the records.

        The records whose numbers are in `left_out` are skipped. They share no account and no id with the rest.
        """
        self._records = records
        for number, record in enumerate(records):
            if number in left_out:
                continue
            operation = record.operation
            if type(operation) is Move:  # nearly always
                self._move(number, record, operation)
            elif type(operation) is Balance:
                self._balance(number, record, operation)
            elif type(operation) is Open:
                self._open(number, record, operation)
            elif type(operation) is OutcomeOf:
                self._outcome(number, record, operation)
            else:
                self.operations += 1  # a transaction that was refused before the log
        self._conclude()

    # Writes

    def _move(self, number: int, record: Record, operation: Move) -> None:
        result, index = record.result, record.index
        rows = len(operation.tx_ids)
        self.operations += rows
        if type(result) is not Moved:
            if result is None:  # The call got no answer, so each row may have taken effect.
                for row in range(rows):
                    self._add_attempt(operation.tx_ids[row], _asked(operation, row), record.call_ns)
                    self._add_sender(operation.tx_ids[row], number)
            return
        if index is not None:
            self.real_time.add(2 * index, record.call_ns, record.return_ns, number)
        if index is None or result.decided or result.available or result.differs:
            for row in range(rows):
                self._row(number, record, operation, result, row)
        else:
            self._plain_rows(number, operation, result.statuses, index)

    def _plain_rows(self, number: int, operation: Move, statuses: bytes, index: int) -> None:
        """Record a batch whose rows were all decided at `index`, and have no details. This hot path inlines `_row`."""
        group = self.groups.setdefault(index, [])
        first_decision = self._decided.setdefault
        for tx_id, source, target, amount, status in zip(
            operation.tx_ids, operation.sources, operation.targets, operation.amounts, statuses, strict=True
        ):
            if status == ROW_MALFORMED:
                continue
            decision = (source, target, amount, status, None, number, index)
            if first_decision(tx_id, decision) is decision:
                group.append(decision)
            else:
                self._compare(tx_id, decision)
                self._mention(tx_id, self._records[number], number, may_have_decided=True)
                self._add_sender(tx_id, number)

    def _row(self, number: int, record: Record, operation: Move, result: Moved, row: int) -> None:
        """Record one row of an answered batch: as an id conflict, an attempt without an index, or a decision."""
        key, asked, status = operation.tx_ids[row], _asked(operation, row), result.statuses[row]
        if status == ROW_MALFORMED:
            return
        if status == ROW_ID_CONFLICT:
            self._conflicts.append(IdConflict(key, asked, result.differs.get(row, ()), number))
            return
        # `result.decided` has the log index of each row that was not decided at `record.index`, such as a retry.
        decided = result.decided.get(row, record.index)
        if decided is None:
            self.unjudged += 1
            self.unindexed = True
            self._add_attempt(key, asked, record.call_ns)
            return
        known = key in self._decided  # An earlier record has a decision for this id.
        self._add_decision(key, (*asked, status, result.available.get(row), number, decided))
        if known or row in result.decided:
            self._mention(key, record, number, may_have_decided=True)
            self._add_sender(key, number)
        if row in result.decided:
            self._check_not_after(decided, record.index, number, f"transfer {key}")

    def _open(self, number: int, record: Record, operation: Open) -> None:
        self.operations += 1
        key: Key = ("open", number) if operation.request_id is None else ("request", operation.request_id)
        asked = (OPENING_ACCOUNT, operation.account, operation.balance)
        match record.result:
            case Opened(decided=int(decided)) as opened:
                self._add_decision(key, (*asked, opening_status(opened), None, number, decided))
                self._mention(key, record, number, may_have_decided=True)
            case Conflict(differs=differs):
                self._conflicts.append(IdConflict(key, asked, differs, number))
            case None | Opened():  # The call got no answer, or one that names no index.
                if record.result is not None:
                    self.unjudged += 1
                    self.unindexed = True
                self._add_attempt(key, asked, record.call_ns)
            case _:
                assert type(record.result) is Refused, record.result

    def _add_attempt(self, key: Key, asked: Asked, call_ns: int) -> None:
        self._attempts.setdefault(key, []).append((asked, call_ns))

    def _add_sender(self, key: Key, number: int) -> None:
        self._senders.setdefault(key, []).append(number)

    def _add_decision(self, key: Key, decision: Decision) -> None:
        if self._decided.setdefault(key, decision) is decision:
            self.groups.setdefault(decision[_INDEX], []).append(decision)
        else:
            self._compare(key, decision)

    def _compare(self, key: Key, decision: Decision) -> None:
        """Report a finding if this decision differs from the one that an earlier answer gave for the same id."""
        first = self._decided[key]
        is_other_outcome = first[:_AVAILABLE] != decision[:_AVAILABLE]  # the request and its status
        if is_other_outcome or first[_INDEX] != decision[_INDEX] or differ(first[_AVAILABLE], decision[_AVAILABLE]):
            outcomes = [f"{described(answer)} at index {answer[_INDEX]}" for answer in (first, decision)]
            self._report(
                "M3",
                f"{named(key)} has two outcomes: {outcomes[0]}, and {outcomes[1]}",
                first[_RECORD],
                decision[_RECORD],
            )

    def _mention(self, key: Key, record: Record, number: int, *, may_have_decided: bool) -> None:
        """Narrow the time at which an id was decided, with a record whose answer mentions the id.

        The id was decided before that answer returned. If this call may have decided it, the time of the call is also
        a candidate for the lower bound. A lookup or an id conflict decides nothing.
        """
        mentions = self._mentions.setdefault(key, Mentions())
        if may_have_decided:
            mentions.called_min = min(mentions.called_min, record.call_ns)
        if record.return_ns is not None and record.return_ns < mentions.returned_min:
            mentions.returned_min, mentions.record = record.return_ns, number

    # Reads

    def _balance(self, number: int, record: Record, operation: Balance) -> None:
        self.operations += 1
        result, index = record.result, record.index
        if result is None or type(result) is Refused:
            return
        if index is None:
            self.unindexed = True
            return
        self._add_read_time(number, record, operation.mode, index)
        account = operation.account
        if type(result) is BalanceFound:
            decision = (account, account, result.balance, BALANCE_READ, None, number, index)
        else:
            decision = (account, account, 0, NO_ACCOUNT_READ, None, number, index)
        self.reads.setdefault(index, []).append(decision)

    def _outcome(self, number: int, record: Record, operation: OutcomeOf) -> None:
        self.operations += 1
        result, index, key = record.result, record.index, operation.tx_id
        if result is None or type(result) is Refused:
            return
        if index is None:
            self.unindexed = True
        else:
            self._add_read_time(number, record, operation.mode, index)
        if isinstance(result, OutcomeFound):
            asked = (result.source, result.target, result.amount)
            self._add_decision(key, (*asked, result.status, result.available, number, result.decided))
            self._mention(key, record, number, may_have_decided=False)
            self._check_not_after(result.decided, index, number, f"transfer {key}")
        elif type(result) is NotFound and index is not None:
            self._absences.append((key, index, number))

    def _add_read_time(self, number: int, record: Record, mode: ReadMode, index: int) -> None:
        if type(mode) is AtLeast and index < mode.index:
            self._report("R1", f"a state of index {index} was read where at least {mode.index} was asked for", number)
        since = seen_since(record.call_ns, mode, self.drift_ppm_max)
        self.real_time.add(2 * index + 1, since, record.return_ns, number)

    def _check_not_after(self, decided: int, index: LogIndex | None, number: int, what: str) -> None:
        if index is not None and decided > index:
            self._report("R1", f"{what} was answered from index {index}, but decided later, at {decided}", number)

    # Checks that need all records

    def _conclude(self) -> None:
        for key, index, number in self._absences:
            self._check_absence(key, index, number)
        for conflict in self._conflicts:
            self._check_conflict(conflict)
        for key, mentions in self._mentions.items():
            self._add_decision_time(key, mentions)
        for key, attempts in self._attempts.items():
            if key not in self._decided:
                self._add_unknown(key, attempts)
        for key, senders in self._senders.items():
            if key in self._decided:
                self._free_from_row_order(key, senders)

    def _check_absence(self, key: Key, index: int, number: int) -> None:
        decision = self._decided.get(key)
        if decision is None:
            self._absent[key] = max(index, self._absent.get(key, 0))
        elif decision[_INDEX] <= index:
            text = f"{named(key)} was not there as of index {index}, but was decided at {decision[_INDEX]}"
            self._report("S1", text, decision[_RECORD], number)

    def _check_conflict(self, conflict: IdConflict) -> None:
        """Check that an id conflict names exactly the fields that differ from the recorded request.

        If no answer shows which request was recorded, any attempt of unknown outcome may be the one.
        """
        key, record = conflict.key, conflict.record
        fields = OPENING_FIELDS if isinstance(key, tuple) else TRANSFER_FIELDS
        decision = self._decided.get(key)
        if decision is None:
            maybe_recorded = [asked for asked, _ in self._attempts.get(key, ())]
        else:
            maybe_recorded = [decision[:_STATUS]]
        valid_reports = [_differing(asked, conflict.asked, fields) for asked in maybe_recorded]
        if set(conflict.differs) not in valid_reports:
            reported_fields = ", ".join(conflict.differs) or "nothing"
            recorded = "nothing that was asked with it" if decision is None else described(decision)
            numbers = (record,) if decision is None else (decision[_RECORD], record)
            self._report(
                "M3", f"{named(key)}: reported to differ in {reported_fields}, recorded is {recorded}", *numbers
            )
        elif decision is not None:
            self._mention(key, self._records[record], record, may_have_decided=False)

    def _add_decision_time(self, key: Key, mentions: Mentions) -> None:
        """Tell `real_time` between which times an id was decided, or report that no client ever sent it."""
        decision = self._decided[key]
        first = self._records[decision[_RECORD]]
        # Any call that sent the id with the decided fields may have decided it, even one that got no answer.
        calls = [call_ns for asked, call_ns in self._attempts.get(key, ()) if asked == decision[:_STATUS]]
        if type(first.operation) is not OutcomeOf:
            calls.append(first.call_ns)
        called = min([mentions.called_min, *calls])
        if called == NEVER:
            self._report("M3", f"{named(key)}, {described(decision)}, was never asked for", mentions.record)
            return
        self.real_time.add(2 * decision[_INDEX], called, mentions.returned_min, mentions.record)

    def _free_from_row_order(self, key: Key, senders: Iterable[int]) -> None:
        """Free a decision from the row order of its batch, if a different batch also sent its id.

        The rows of a batch are decided in their order, so the replay keeps the decisions of one record number in order.
        But say that one batch sends [t1, t2], and another sends [t2]. The second batch may have decided t2 before t1,
        and no answer shows that. So the decision of t2 gets a made-up record number of its own.
        """
        decision = self._decided[key]
        rows = _ids(self._records[decision[_RECORD]])
        if len(rows) > 1 and any(_ids(self._records[sender]) != rows for sender in senders):
            new_record = len(self._records) + len(self.record_of)
            self.record_of[new_record] = decision[_RECORD]
            group = self.groups[decision[_INDEX]]
            group[group.index(decision)] = (*decision[:_RECORD], new_record, decision[_INDEX])

    def _add_unknown(self, key: Key, attempts: Iterable[tuple[Asked, int]]) -> None:
        first_calls: dict[Asked, int] = {}
        for asked, call_ns in attempts:
            first_calls[asked] = min(call_ns, first_calls.get(asked, NEVER))
        self.unknown += [
            UnknownWrite(key, asked, call_ns, self._absent.get(key, 0) + 1) for asked, call_ns in first_calls.items()
        ]

    def _report(self, promise: str, text: str, *records: int) -> None:
        self.findings.append(Finding(promise, text, records))


def seen_since(call_ns: int, mode: ReadMode, drift_ppm_max: int) -> int:
    """Return a time such that a read in this mode must see every write that had returned by then."""
    if type(mode) is Bounded:
        return call_ns - mode.max_age_ms * NS_PER_MS * (1_000_000 + drift_ppm_max) // 1_000_000
    return LONG_AGO if type(mode) is Stale or type(mode) is AtLeast else call_ns


def _asked(operation: Move, row: int) -> Asked:
    return operation.sources[row], operation.targets[row], operation.amounts[row]


def _ids(record: Record) -> Sequence[TxId]:
    return record.operation.tx_ids if type(record.operation) is Move else ()


def _differing(first: Asked, other: Asked, fields: tuple[str, ...]) -> set[str]:
    return {
        field
        for field, first_value, other_value in zip(fields, first, other, strict=True)
        if first_value != other_value
    }


def differ(first: int | None, other: int | None) -> bool:
    """Whether both values are known, and differ."""
    return first is not None and other is not None and first != other


def named(key: Key) -> str:
    return f"transfer {key}" if isinstance(key, str) else f"{key[0]} {key[1]}"
