"""Find wrong balances, passed bounds and ignored states, without a search and at any size (M2, M4, M5, M7).

The answers say what each log entry moved and set, but not in which order. So an account has a set of possible values
for each setting: those before the entry, those that it sets, and those of writes that may have taken effect. A finding
here holds for all of them, and so for every order.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Any

import attrs

from bankd.simulator.history.calls import Call
from bankd.simulator.history.decisions import Finding
from bankd.simulator.history.legs.bank import NO_CREDITS, NO_DEBITS, Settings, settings_in, transactions_of
from bankd.simulator.history.legs.claims import Placed
from bankd.simulator.history.records import Balance, BalanceFound, Leg, Move, Moved, Open, Opened, Transact, Transacted
from bankd.types import OPENING_ACCOUNT, AccountId, AccountState, LegKind, Reason, TransferStatus

Setting = tuple[AccountId, str]  # an account, and "floor", "ceiling" or "state"
Step = tuple[Leg, int]  # a leg that took effect, with the amount that it moved; the number of its record


def broken_bounds(placed: Placed) -> list[Finding]:
    """At most one finding for each account."""
    accounts = _Accounts()
    for place, group in groupby(placed.part.calls, key=lambda call: call.call_ns):
        calls, steps, done = list(group), list[Step](), set[object]()
        for call in calls:
            if call.number not in placed.claims:
                accounts.doubt(list(_legs(call)))
                continue
            for key, leg in _legs(call):  # two claims of one id may differ in what they leave out
                if key not in done:
                    done.add(key)
                    steps.append((leg, placed.origins[call.number].number))
        accounts.apply(place // 2, steps)
        for call in calls:
            if call.return_ns == place:
                accounts.read(place // 2, call, placed.origins[call.number].number)
                for read in call.together:
                    accounts.read(place // 2, read, read.number)
    return list(accounts.findings.values())


def _legs(call: Call) -> Iterator[tuple[object, Leg]]:
    """The legs that took effect, or without an answer all. Each comes with a key, and with the amount that it moved."""
    match call.operation, call.result:
        case Open(account, balance), None | Opened(success=True):
            yield account, Leg(LegKind.TRANSFER, OPENING_ACCOUNT, account, balance, force=True)
        case Move() as move, None | Moved() as result:
            for row, one in enumerate(transactions_of(move)):
                if result is None or result.statuses[row] == TransferStatus.COMMITTED_OK:
                    yield (one.tx_id, 0), one.legs[0]
        case Transact(tx_id, legs), None | Transacted(reason=Reason.OK) as result:
            for number, leg in enumerate(legs):
                yield (tx_id, number), attrs.evolve(leg, amount=result.amounts[number]) if result and leg.up_to else leg


@attrs.define(eq=False)
class _Accounts:
    """`balances` follow from the claims. Other writes may have added up to `gains`, and taken up to `losses`."""

    findings: dict[AccountId, Finding] = attrs.field(factory=dict)
    balances: Counter[AccountId] = attrs.field(factory=Counter)
    gains: Counter[AccountId] = attrs.field(factory=Counter)
    losses: Counter[AccountId] = attrs.field(factory=Counter)
    settings: dict[Setting, set[Any]] = attrs.field(factory=dict)
    doubtful: dict[Setting, set[Any]] = attrs.field(factory=lambda: defaultdict(set))

    def doubt(self, legs: Sequence[tuple[object, Leg]]) -> None:
        for _, leg in legs:
            self.losses[leg.source] += max(leg.amount, 0)
            self.gains[leg.target] += max(leg.amount, 0)
            for name, value in settings_in(leg).items():
                self.doubtful[leg.source, name].add(value)

    def apply(self, index: int, steps: Sequence[Step]) -> None:
        after: dict[Setting, set[Any]] = defaultdict(set)
        replaced = set[Setting]()
        for leg, _ in steps:
            for name, value in settings_in(leg).items():
                after[leg.source, name].add(value)
                if not leg.exist_ok:
                    replaced.add((leg.source, name))
        for setting, values in after.items():
            self.settings[setting] = self._known(setting) | values
        self._move(index, [step for step in steps if step[0].kind is LegKind.TRANSFER and step[0].amount])
        self.settings |= {setting: after[setting] for setting in replaced}

    def read(self, index: int, call: Call, record: int) -> None:
        if isinstance(call.operation, Balance) and isinstance(call.result, BalanceFound):
            account, found = call.operation.account, call.result.balance
            if not -self.losses[account] <= found - self.balances[account] <= self.gains[account]:
                text = f"has {found} at index {index}, but the writes up to there leave {self.balances[account]}"
                self._find("R1", account, text, record)

    def _move(self, index: int, steps: Sequence[Step]) -> None:
        """After its last debit that is not forced, an account is at its floor or above. Only forced ones can follow."""
        forced_out, forced_in = Counter[AccountId](), Counter[AccountId]()
        for leg, _ in steps:
            self.balances[leg.source] -= leg.amount
            self.balances[leg.target] += leg.amount
            forced_out[leg.source] += leg.amount * leg.force
            forced_in[leg.target] += leg.amount * leg.force
        for leg, record in steps:
            source, target = leg.source, leg.target
            for account, verb, barring in (source, "paid", NO_DEBITS), (target, "was paid", NO_CREDITS):
                states = self._possible(account, "state")
                if states <= ({AccountState.CLOSED} if leg.force else barring):
                    text = f"{verb} {leg.amount} at index {index}, but its state was {' or '.join(sorted(states))}"
                    self._find("M7", account, text, record)
            if leg.force:
                continue
            floor, ceiling = min(self._possible(source, "floor")), max(self._possible(target, "ceiling"))
            if (most := self.balances[source] + self.gains[source] + forced_out[source]) < floor:
                self._find("M2", source, f"is left with {most} at index {index}, below its floor of {floor}", record)
            if (least := self.balances[target] - self.losses[target] - forced_in[target]) > ceiling:
                self._find("M2", target, f"reaches {least} at index {index}, above its ceiling of {ceiling}", record)

    def _known(self, setting: Setting) -> set[Any]:
        return self.settings.get(setting) or {getattr(Settings(), setting[1])}

    def _possible(self, account: AccountId, name: str) -> set[Any]:
        return self._known((account, name)) | self.doubtful.get((account, name), set())

    def _find(self, promise: str, account: AccountId, text: str, record: int) -> None:
        self.findings.setdefault(account, Finding(promise, f"account {account} {text}", (record,)))
