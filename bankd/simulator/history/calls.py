"""Turn the records of a history into calls, and split them into independent components for the search.

Calls in different components cannot affect each other, so each component is searched for a linearization on its own. A
call's *names* are the things that it touches, such as accounts and ids.

The search runs the calls on a *model bank*: `Bank` for plain transfers, or `FullBank` for all rules. A model bank
answers a batch with one `Fact` for each row, and any other write with a tuple of one `Fact`. `FullBank` may give the
more detailed subclass `Outcome`. `agrees` compares such an `answer` with the `result` that the history has recorded.

Calls belong to one component if they share an account, an id or a currency code. So do all calls that close a period or
have a value date. Every opening is paid from the account `@opening`, which would join nearly all components. So that
account counts as shared only if a client reads its balance, or if the openings could bring it to its limit.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import cached_property
from typing import Any, Final

import attrs

from bankd.simulator.history.bank import ACCOUNT_EXISTED, OPENED, Answer, Bank, Fact
from bankd.simulator.history.legs.bank import FullBank, Outcome
from bankd.simulator.history.legs.times import Times
from bankd.simulator.history.real_time import NEVER
from bankd.simulator.history.records import (
    Balance,
    BalanceFound,
    Conflict,
    Move,
    Moved,
    NotFound,
    Open,
    Opened,
    Operation,
    OutcomeFound,
    OutcomeOf,
    Record,
    Refused,
    Result,
    Transact,
    Transacted,
    ids_of,
    transactions_of,
)
from bankd.types import (
    BALANCE_MAX,
    OPENING_ACCOUNT,
    ROW_ID_CONFLICT,
    ROW_MALFORMED,
    LegKind,
    Linearizable,
    Reason,
    TransferStatus,
)

# A kind and a value, such as ("account", "ann"). The other kinds are "transfer", "request", "currency" and "period".
Name = tuple[str, str]

_ID_KINDS: Final = ("transfer", "request")
# What an id conflict calls the source, the target and the amount. The source of an opening never differs.
_TRANSFER_FIELDS: Final = ("from", "to", "amount")
_OPENING_FIELDS: Final = ("", "account", "initial_balance")


@attrs.frozen(eq=False)
class HistoryCall:
    """One call of a history.

    `number` is the record's index in the history. `result` and `return_ns` are None for an unknown outcome.
    """

    number: int
    operation: Operation
    call_ns: int
    return_ns: int | None
    result: Result | None
    names: frozenset[Name]
    index: int | None = None  # the log index in the answer, if it has one
    asked_again: bool = False  # another call sends or looks up one of its ids
    codes: frozenset[Name] = frozenset()  # the currencies that any call has sent with one of its ids
    together: tuple["HistoryCall", ...] = ()  # other reads of the same state, which must run right after this call

    @property
    def rows(self) -> int:
        return len(self.operation.tx_ids) if isinstance(self.operation, Move) else 1

    def put_to(self, bank: Bank | FullBank, latest_ns: int = NEVER) -> tuple[Answer, Bank | FullBank]:
        """Run this call on a model bank, and return the answer and the resulting bank.

        A recorded balance read may show that some holds had expired by then. The bank first expires those holds, but
        only if they are due by the log time `latest_ns`.
        """
        if isinstance(bank, FullBank) and isinstance(self.operation, Balance) and isinstance(self.result, BalanceFound):
            bank = bank.waited_for(self.operation.account, self.result, latest_ns)
        return bank.answer(self.operation)

    def changes_something(self, answer: Answer) -> bool:
        """Whether other calls could notice that this write of unknown outcome got this answer.

        They could if the write succeeded, or if they use one of its ids.
        """
        assert isinstance(answer, tuple)
        return self.asked_again or any(fact.status in (TransferStatus.COMMITTED_OK, OPENED) for fact in answer)


@attrs.define(eq=False)
class Component:
    """Calls that share accounts or ids, directly or through other calls, in the order of their times."""

    calls: list[HistoryCall]
    times: Times  # the timestamps of log entries, from the whole history
    needs_trail: bool = False  # Its bank must remember the order of the writes, which only a FullBank does.

    @cached_property
    def is_plain(self) -> bool:
        return all(map(is_plain, self.calls))

    def bank(self) -> Bank | FullBank:
        """Return an empty bank that knows the rules which these calls need."""
        return Bank() if self.is_plain and not self.needs_trail else FullBank(self.times)

    @cached_property
    def returns(self) -> list[HistoryCall]:
        """The answered calls, in the order in which they returned."""
        return sorted(
            [call for call in self.calls if call.return_ns is not None], key=lambda call: (call.return_ns, call.number)
        )

    def related(self, return_index: int) -> list[HistoryCall]:
        """Return the call `returns[return_index]`, and the concurrent calls that may have to run before it.

        These are the calls that are in progress when it returns, and that share a name with it, directly or through
        each other. The other calls in progress can run later. The result is sorted by the time of return, which is
        often the order in which the calls took effect. Calls without an answer come last.
        """
        names = set(self.returns[return_index].names)
        remaining = self._in_progress[return_index]
        related = list[HistoryCall]()
        while sharing := [call for call in remaining if not names.isdisjoint(call.names)]:
            related += sharing
            remaining = [call for call in remaining if names.isdisjoint(call.names)]
            names.update(*(call.names for call in sharing))
        return sorted(related, key=lambda call: (call.return_ns is None, call.return_ns or call.call_ns, call.number))

    @cached_property
    def _in_progress(self) -> list[list[HistoryCall]]:
        """For each call in `returns`, the calls in progress when it returns, itself included, by their start times."""
        by_call = sorted(self.calls, key=lambda call: (call.call_ns, call.number))
        current: list[HistoryCall] = []
        windows: list[list[HistoryCall]] = []
        made = 0
        for returning in self.returns:
            assert returning.return_ns is not None
            while made < len(by_call) and by_call[made].call_ns <= returning.return_ns:
                current.append(by_call[made])
                made += 1
            windows.append(list(current))
            current.remove(returning)
        return windows


def is_plain(call: HistoryCall | Record) -> bool:
    """Whether a call shows no transaction, currency, reversal or hold. Such calls need only a `Bank`."""
    operation, result = call.operation, call.result
    if type(result) is BalanceFound:
        return not (result.held or result.incoming)
    if type(operation) is Move:
        return not (operation.currencies or operation.reverses)
    return type(operation) is not Transact


def components_of(records: Sequence[Record], *, all_reads: bool = False) -> tuple[list[Component], int]:
    """Return the components of a history, and the number of records that are in none.

    Refused calls and reads without an answer are left out. Unless `all_reads` is set, so are reads whose mode allows a
    stale answer.
    """
    calls = [call for number, record in enumerate(records) if (call := _call(number, record, all_reads)) is not None]
    if not all(map(is_plain, calls)):
        calls = _with_codes_of_their_ids(calls)
    if not _opening_account_matters(calls):
        shared = frozenset({("account", str(OPENING_ACCOUNT))})
        calls = [attrs.evolve(call, names=call.names - shared) for call in calls]
    calls = sorted(_asked_again(calls), key=lambda call: (call.call_ns, call.number))
    times = Times.of(records)
    components = [
        Component([calls[number] for number in component], times)
        for component in connected([call.names for call in calls])
    ]
    return components, len(records) - len(calls)


def _call(number: int, record: Record, all_reads: bool) -> HistoryCall | None:
    """Convert a record, without the malformed rows of a batch. Return None if `components_of` leaves the record out."""
    operation, result = record.operation, record.result
    if isinstance(result, Refused):
        return None
    if isinstance(operation, Balance | OutcomeOf):
        if result is None:
            return None
        if not all_reads and not isinstance(operation.mode, Linearizable):
            return None
    if isinstance(operation, Move) and isinstance(result, Moved) and ROW_MALFORMED in result.statuses:
        well_formed = [row for row, status in enumerate(result.statuses) if status != ROW_MALFORMED]
        operation, result = _some_rows(operation, result, well_formed)
    return HistoryCall(
        number, operation, record.call_ns, record.return_ns, result, frozenset(_names(operation)), record.index
    )


def _some_rows(operation: Move, result: Moved, rows: Sequence[int]) -> tuple[Move, Moved]:
    """Return a batch and its answer with only these rows, renumbered from 0."""

    def picked(by_row: Mapping[int, Any]) -> dict[int, Any]:
        return {new_row: by_row[row] for new_row, row in enumerate(rows) if row in by_row}

    columns = attrs.astuple(operation, recurse=False)
    move = Move(*[tuple([column[row] for row in rows]) if column else () for column in columns])
    statuses = bytes([result.statuses[row] for row in rows])
    return move, Moved(
        statuses, picked(result.decided), picked(result.available), picked(result.differs), picked(result.reasons)
    )


def rows_of(call: HistoryCall, rows: Sequence[int]) -> HistoryCall:
    """Return an answered batch with only these rows, and without the indexes at which they were decided."""
    assert isinstance(call.operation, Move)
    assert isinstance(call.result, Moved)
    operation, result = _some_rows(call.operation, call.result, rows)
    names = frozenset(_names(operation)) | call.codes
    return attrs.evolve(call, operation=operation, result=attrs.evolve(result, decided={}), names=names)


def _names(operation: Operation) -> Iterable[Name]:
    """Yield the accounts and ids of an operation. The order of two operations that share none makes no difference."""
    match operation:
        case Open(account, _, request_id):
            yield from (("account", account), ("account", OPENING_ACCOUNT))
            if request_id is not None:
                yield "request", request_id
        case Move():
            yield from (("account", account) for account in (*operation.sources, *operation.targets))
            yield from (("transfer", tx_id) for tx_id in operation.tx_ids)
            yield from (("transfer", tx_id) for tx_id in operation.reverses if tx_id)
            yield from (("currency", code) for code in operation.currencies if code)
        case Transact():
            yield from (("transfer", tx_id) for tx_id in ids_of(operation))
            for leg in operation.legs:
                named = (
                    ("account", leg.source),
                    ("account", leg.target),
                    ("transfer", leg.reverses),
                    ("currency", leg.currency),
                )
                yield from (name for name in named if name[1])
                if leg.kind is LegKind.CURRENCY:
                    # All new currencies compete: only one can be the default, and their number is limited.
                    yield "currency", ""
                if leg.kind is LegKind.CLOSE_PERIOD or leg.value_date:
                    yield "period", ""
        case Balance(account, _):
            yield "account", account
        case OutcomeOf(tx_id, _):
            yield "transfer", tx_id


def _with_codes_of_their_ids(calls: Sequence[HistoryCall]) -> list[HistoryCall]:
    """Add to each call the currency codes that any call has sent with one of its ids.

    For example, a transfer names no currency, and its retry names EUR. The retry is an id conflict unless the default
    currency has the code EUR by then (K25 in docs/reference/rules.md). So both calls depend on the call that adds EUR.
    """
    codes: dict[Name, set[Name]] = defaultdict(set)
    for call in calls:
        if isinstance(call.operation, Move | Transact):
            for transaction in transactions_of(call.operation):
                codes["transfer", transaction.tx_id].update(
                    ("currency", leg.currency) for leg in transaction.legs if leg.currency
                )
    codes_by_call = [frozenset[Name]().union(*[codes[name] for name in call.names if name in codes]) for call in calls]
    return [
        attrs.evolve(call, names=call.names | call_codes, codes=call_codes)
        for call, call_codes in zip(calls, codes_by_call, strict=True)
    ]


def _opening_account_matters(calls: Iterable[HistoryCall]) -> bool:
    read = any(isinstance(call.operation, Balance) and call.operation.account == OPENING_ACCOUNT for call in calls)
    return read or sum(call.operation.balance for call in calls if isinstance(call.operation, Open)) > BALANCE_MAX


def _asked_again(calls: Iterable[HistoryCall]) -> list[HistoryCall]:
    """Set `asked_again` on each call that shares an id with another call."""
    calls_by_name = Counter(name for call in calls for name in call.names)
    return [
        attrs.evolve(
            call, asked_again=any(kind in _ID_KINDS and calls_by_name[kind, id_] > 1 for kind, id_ in call.names)
        )
        for call in calls
    ]


def connected(names: Iterable[Collection[object]]) -> list[list[int]]:
    """Group the positions of items that share a name, directly or through others. This is a union-find by size."""
    components: dict[object, list[int]] = {}  # the component of each name; names of one component share the list
    names_of: dict[int, set[object]] = {}  # the names of each component, by the component's id()
    for call_number, item_names in enumerate(names):
        touched_by_id = {id(components[name]): components[name] for name in item_names if name in components}
        # Merge all components that this item touches into the largest of them.
        touched = sorted(touched_by_id.values(), key=len)
        component = touched.pop() if touched else []
        known = names_of.setdefault(id(component), set())
        for smaller in touched:
            component += smaller
            joined = names_of.pop(id(smaller))
            known |= joined
            components.update(dict.fromkeys(joined, component))
        component.append(call_number)
        known.update(item_names)
        components.update(dict.fromkeys(item_names, component))
    distinct_components = {id(component): component for component in components.values()}
    return [sorted(component) for component in distinct_components.values()]


def agrees(operation: Operation, result: Result, answer: Answer) -> bool:
    """Whether the bank's answer is the recorded one. Log indexes and values that were not recorded are ignored."""
    match result:
        case Moved():
            assert isinstance(operation, Move)
            assert isinstance(answer, tuple)
            return all(_row_agrees(operation, result, row, fact) for row, fact in enumerate(answer))
        case Opened(success=success, limit_exceeded=limit_exceeded):
            assert isinstance(answer, tuple)
            refused = TransferStatus.COMMITTED_LIMIT_EXCEEDED if limit_exceeded else ACCOUNT_EXISTED
            return answer[0].status == (OPENED if success else refused)
        case Transacted():
            assert isinstance(answer, tuple)
            return isinstance(answer[0], Outcome) and _outcome_agrees(answer[0], result)
        case Conflict(differs=differs):
            assert isinstance(answer, tuple)
            if not isinstance(operation, Open):
                return answer[0].status == ROW_ID_CONFLICT
            asked = (OPENING_ACCOUNT, operation.account, operation.balance)
            return _conflicts(answer[0], asked, differs, _OPENING_FIELDS)
        case BalanceFound():
            return answer == result
        case OutcomeFound():
            answered = Fact((result.source, result.target, result.amount), result.status, result.available)
            return isinstance(answer, Fact) and _fact_agrees(answer, answered, result.reason)
        case NotFound():
            return answer is None
        case Refused():
            raise AssertionError("what was refused has no place in an order")


def _row_agrees(operation: Move, result: Moved, row: int, fact: Fact) -> bool:
    asked = operation.sources[row], operation.targets[row], operation.amounts[row]
    if result.statuses[row] == ROW_ID_CONFLICT:
        return _conflicts(fact, asked, result.differs.get(row, ()), _TRANSFER_FIELDS)
    return _fact_agrees(fact, Fact(asked, result.statuses[row], result.available.get(row)), result.reasons.get(row))


def _outcome_agrees(outcome: Outcome, result: Transacted) -> bool:
    # A history may omit `leg` and `amounts`. They then match whatever the model bank says.
    recorded = (result.reason, result.leg or outcome.leg, result.amounts or outcome.amounts)
    is_same = outcome.status != ROW_ID_CONFLICT and recorded == (outcome.reason, outcome.leg, outcome.amounts)
    return is_same and result.available in (None, outcome.available)


def _fact_agrees(fact: Fact, answered: Fact, reason: Reason | None) -> bool:
    if reason is not None and reason.number != (fact.reason.number if isinstance(fact, Outcome) else fact.status):
        return False
    available_agrees = answered.available in (None, fact.available)
    return fact.asked == answered.asked and fact.status == answered.status and available_agrees


def _conflicts(fact: Fact, asked: tuple[str, str, int], differs: tuple[str, ...], fields: tuple[str, ...]) -> bool:
    """Whether the model bank also finds an id conflict, in exactly the fields that the history names in `differs`.

    `asked` is the source, target and amount of this call, and `fact.asked` has those of the call that first used the
    id. `fields` has the names of these three values.
    """
    if isinstance(fact, Outcome):  # what is recorded may be any kind of row, so the fields are not compared
        return fact.status == ROW_ID_CONFLICT
    differing = {field for field, recorded, other in zip(fields, fact.asked, asked, strict=True) if recorded != other}
    return fact.status == ROW_ID_CONFLICT and differing == set(differs)
