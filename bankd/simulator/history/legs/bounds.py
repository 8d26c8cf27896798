"""Find wrong balances, and violations of floors, ceilings and account states, without a search (M2, M4, M5, M7).

It also finds a period that is closed before it is over (K45), a value date in a closed period (K46), and credit that
is spent after its end (K54).

The clients' answers say which payments and changes of settings each log entry had, but not in which order. So a setting
of an account, such as its floor, has a set of possible values: its values before the entry, the values that the entry
sets, and the values from writes of unknown outcome. A violation is reported only if it occurs with every possible
value, and so in every order.

`log_order.py` runs this check before its search. The input is a `Placed`: related client calls, sorted by their
positions in the log. Its `claims` are the writes whose log index is known. Any other write is doubtful. A `record` is
the number by which a finding cites a call of the history.

Ids such as M2 and K45 refer to docs/reference/guarantees.md and docs/reference/rules.md.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Any

import attrs

from bankd.simulator.history.calls import HistoryCall
from bankd.simulator.history.decisions import Finding
from bankd.simulator.history.legs.claims import Placed
from bankd.simulator.history.legs.holds import Holds, Step
from bankd.simulator.history.legs.times import Times
from bankd.simulator.history.records import (
    Balance,
    BalanceFound,
    Move,
    Moved,
    Open,
    Opened,
    Transact,
    Transacted,
    legs_by_id,
    transactions_of,
)
from bankd.simulator.reference.limits import day_over_ns
from bankd.simulator.reference.rules import NO_CREDITS, NO_DEBITS
from bankd.simulator.reference.values import Account, Leg
from bankd.types import OPENING_ACCOUNT, PAYMENT_KINDS, AccountId, AccountState, LegKind, Reason, TransferStatus

Setting = tuple[AccountId, str]  # an account, and "floor", "ceiling", "state" or "spend_until"


def broken_bounds(placed: Placed) -> list[Finding]:
    """Return at most one finding for each account, one for periods, and the findings of `Holds`.

    This walks the log positions in order. At each one, it notes the doubtful writes, applies and checks the writes that
    took effect there, and then checks the reads and the HOLD_NOT_OPEN refusals against the resulting state.
    """
    accounts = _Accounts(Holds(placed.component.times))
    sizes = _sizes_of_holds(placed.component.calls)
    periods = _Periods(placed.component.times)
    # In a placed component, `call_ns` and `return_ns` hold log positions: 2i for the writes of index i, 2i+1 for its
    # reads.
    for position, group in groupby(placed.component.calls, key=lambda call: call.call_ns):
        index = position // 2
        calls = list(group)
        steps = dict[str, Step]()  # the legs that took effect at this position, by id
        for call in calls:
            for id_, leg in _legs(call):
                if call.number in placed.claims:
                    # Several answers may report the same leg, in more or less detail. It counts once.
                    steps.setdefault(id_, Step(id_, leg, placed.origins[call.number].number))
                elif leg.rest:  # It takes all that is left of its hold, so assume the most.
                    accounts.doubt(id_, attrs.evolve(leg, amount=sizes[leg.hold]))
                else:
                    accounts.doubt(id_, leg)
        accounts.apply(index, list(steps.values()))
        periods.apply(index, list(steps.values()))
        for call in calls:
            # A read can be checked only if its position is exact, and not a range.
            if call.return_ns == position:
                accounts.read(index, call, placed.origins[call.number].number)
                for read in call.together:  # other reads of the same state
                    accounts.read(index, read, read.number)
            if call.number in placed.claims and (refused := _found_no_hold(call)) is not None:
                accounts.holds.not_open(index, refused, placed.origins[call.number].number)
    return [*accounts.holds.findings.values(), *accounts.findings.values(), *periods.findings[:1]]


def _legs(call: HistoryCall) -> Iterator[tuple[str, Leg]]:
    """Yield the id and the leg for each leg of a call that took effect, or for all legs if the call has no answer.

    If the ledger has chosen a leg's amount, the yielded leg has the amount from the answer.
    """
    match call.operation, call.result:
        case Open(account, balance), None | Opened(success=True):
            # An opening counts as a forced transfer. The NUL keeps its made-up id apart from all real ones.
            yield f"\0{account}", Leg(LegKind.TRANSFER, OPENING_ACCOUNT, account, balance, force=True)
        case Move() as move, None | Moved() as result:
            for row, sent in enumerate(transactions_of(move)):
                if result is None or result.statuses[row] == TransferStatus.COMMITTED_OK:
                    yield sent.tx_id, sent.legs[0]
        case Transact() as transaction, None | Transacted(reason=Reason.OK) as result:
            for number, (id_, leg) in enumerate(legs_by_id(transaction)):
                yield id_, attrs.evolve(leg, amount=result.amounts[number]) if result and leg.has_open_amount else leg


def _sizes_of_holds(calls: Sequence[HistoryCall]) -> Counter[str]:
    """Return the most that each hold can have reserved, by its id."""
    initial, added = Counter[str](), Counter[str]()
    for call in calls:
        if isinstance(call.operation, Transact):
            for id_, leg in _legs(call):
                if leg.kind is LegKind.HOLD:
                    initial[id_] = max(initial[id_], leg.amount)
                elif leg.kind is LegKind.EXTEND:
                    added[leg.hold] += max(leg.amount, 0)
    return initial + added


def _found_no_hold(call: HistoryCall) -> Leg | None:
    """Return the leg that got HOLD_NOT_OPEN, unless an earlier leg of its transaction may have ended the hold."""
    match call.operation, call.result:
        case Transact(legs=legs), Transacted(reason=Reason.HOLD_NOT_OPEN, leg=number) if 0 <= number <= len(legs):
            # `number` counts from 1. It is 0 if the answer names no leg, and then only a single leg is unambiguous.
            *earlier, refused = legs[: number or len(legs)]
            is_unambiguous = number or not earlier
            if is_unambiguous and all(leg.hold != refused.hold for leg in earlier):
                return refused
    return None


@attrs.define(eq=False)
class _Periods:
    """Tracks the closed periods. A closing binds only later entries, because the order within an entry is unknown."""

    _times: Times
    findings: list[Finding] = attrs.field(factory=list)
    _last_day: str = ""
    _closed_by: int = 0  # the number of the record that closed `_last_day`

    def apply(self, index: int, steps: Sequence[Step]) -> None:
        for id_, leg, record in steps:
            if leg.value_date and leg.value_date <= self._last_day:
                text = f"{id_} is dated {leg.value_date} at index {index}, but {self._last_day} was closed before"
                self.findings.append(Finding("K46", text, (self._closed_by, record)))
        for id_, leg, record in steps:
            if leg.kind is not LegKind.CLOSE_PERIOD:
                continue
            _, latest_ns = self._times.at_index(index)
            if latest_ns < day_over_ns(leg.last_day):
                text = f"{id_} closes {leg.last_day} at index {index}, before that day has ended at UTC-12"
                self.findings.append(Finding("K45", text, (record,)))
            if leg.last_day > self._last_day:
                self._last_day, self._closed_by = leg.last_day, record


@attrs.define(eq=False)
class _Accounts:
    """The range in which each account's balance can lie.

    `balances` follow from the writes with a known log index. Other writes may have added up to `gains`, and taken up to
    `losses`.
    """

    holds: Holds
    findings: dict[AccountId, Finding] = attrs.field(factory=dict)
    balances: Counter[AccountId] = attrs.field(factory=Counter)
    gains: Counter[AccountId] = attrs.field(factory=Counter)
    losses: Counter[AccountId] = attrs.field(factory=Counter)
    settings: dict[Setting, set[Any]] = attrs.field(factory=dict)  # the values that known writes may have left
    doubtful: dict[Setting, set[Any]] = attrs.field(factory=lambda: defaultdict(set))  # the values from doubtful writes

    def doubt(self, id_: str, leg: Leg) -> None:
        """Record a leg that may take effect at any index from now on, or never."""
        self.holds.doubt(id_, leg)
        if leg.kind in PAYMENT_KINDS:
            self.losses[leg.source] += max(leg.amount, 0)
            self.gains[leg.target] += max(leg.amount, 0)
        for name, value in leg.settings.items():
            self.doubtful[leg.source, name].add(value)

    def apply(self, index: int, steps: Sequence[Step]) -> None:
        """Apply and check the legs that took effect in one log entry.

        Within the entry, a setting may have its old value or any new one. Afterwards only the new values remain, unless
        they all come from an `open` with `exist_ok`, which leaves an existing account unchanged.
        """
        after: dict[Setting, set[Any]] = defaultdict(set)
        replaced = set[Setting]()
        for _, leg, _ in steps:
            for name, value in leg.settings.items():
                after[leg.source, name].add(value)
                if not leg.exist_ok:
                    replaced.add((leg.source, name))
        for setting, values in after.items():
            self.settings[setting] = self._known(setting) | values
        depends_on_time = self.holds.times.has_timed_legs
        if depends_on_time or any(step.leg.hold for step in steps):
            self.holds.apply(index, steps)
        self._move(index, [step for step in steps if step.leg.amount and step.leg.kind is not LegKind.RELEASE])
        self.settings |= {setting: after[setting] for setting in replaced}

    def read(self, index: int, call: HistoryCall, record: int) -> None:
        if isinstance(call.operation, Balance) and isinstance(call.result, BalanceFound):
            account, seen_balance = call.operation.account, call.result.balance
            self.holds.read(index, account, call.result, record)
            if not -self.losses[account] <= seen_balance - self.balances[account] <= self.gains[account]:
                text = f"has {seen_balance} at index {index}, but the writes up to there leave {self.balances[account]}"
                self._report("R1", account, text, record)

    def _move(self, index: int, steps: Sequence[Step]) -> None:
        """Apply one entry's payments, and check account states, floors and ceilings.

        The order within the entry is unknown, so floors and ceilings are checked at its end. This is why that is sound:

        1. Right after an account's last unforced debit or hold, its balance minus `held` is at least its floor.
        2. Afterwards, only forced legs can lower that difference. A capture either takes money that was already held,
           or is tested against the floor like any debit.
        3. So at the end of the entry, the floor must hold once the entry's forced debits are added back.

        Likewise, a ceiling must hold once the forced credits are subtracted.
        """
        forced_out, forced_in = Counter[AccountId](), Counter[AccountId]()
        for _, leg, _ in steps:
            if leg.kind in PAYMENT_KINDS:
                self.balances[leg.source] -= leg.amount
                self.balances[leg.target] += leg.amount
            forced_out[leg.source] += leg.amount * leg.force
            forced_in[leg.target] += leg.amount * leg.force
        for _, leg, record in steps:
            self._check_states(index, leg, record)
            if leg.force or leg.kind is LegKind.CAPTURE:
                continue
            self._check_spend_until(index, leg, record)
            source, target = leg.source, leg.target
            held, incoming = self.holds.least[source, "held"], self.holds.least[target, "incoming"]
            floor, ceiling = min(self._possible(source, "floor")), max(self._possible(target, "ceiling"))
            # Test the most favourable case: the most that the source can have had, and the least for the target.
            most = self.balances[source] + self.gains[source] + forced_out[source] - held
            if most < floor:
                left = f"{most} besides {held} held" if held else most
                self._report("M2", source, f"is left with {left} at index {index}, below its floor of {floor}", record)
            least = self.balances[target] - self.losses[target] - forced_in[target] + incoming
            if least > ceiling:
                reached = f"{least} with {incoming} incoming" if incoming else least
                self._report(
                    "M2", target, f"reaches {reached} at index {index}, above its ceiling of {ceiling}", record
                )

    def _check_states(self, index: int, leg: Leg, record: int) -> None:
        """Report the source or the target if every state that it can have had forbids this leg."""
        verbs = ("paid", "was paid") if leg.kind in PAYMENT_KINDS else ("reserved", "was promised")
        for account, verb, barring in zip((leg.source, leg.target), verbs, (NO_DEBITS, NO_CREDITS), strict=True):
            states = self._possible(account, "state")
            forbidden = {AccountState.CLOSED} if leg.force else barring
            if states <= forbidden:
                text = f"{verb} {leg.amount} at index {index}, but its state was {' or '.join(sorted(states))}"
                self._report("M7", account, text, record)

    def _check_spend_until(self, index: int, leg: Leg, record: int) -> None:
        """Report a leg that spent its source's credit after the latest possible `spend_until`. A reversal is exempt."""
        latest_end = Account(spend_until=max(self._possible(leg.source, "spend_until")))
        if leg.reverses:
            return
        earliest_ns, _ = self.holds.times.at_index(index)
        if latest_end.has_ended(earliest_ns):
            text = f"spent {leg.amount} at index {index}, but its credit ended at {latest_end.spend_until}"
            self._report("K54", leg.source, text, record)

    def _known(self, setting: Setting) -> set[Any]:
        """Return the values that known writes may have left, or else the default of a new account."""
        _, name = setting
        return self.settings.get(setting) or {getattr(Account(), name)}

    def _possible(self, account: AccountId, name: str) -> set[Any]:
        return self._known((account, name)) | self.doubtful.get((account, name), set())

    def _report(self, promise: str, account: AccountId, text: str, record: int) -> None:
        self.findings.setdefault(account, Finding(promise, f"account {account} {text}", (record,)))
