"""The rules of the bank with transactions, currencies and account settings (docs/guarantees.md, K20 and K23 to K32).

Like the plain bank, it never changes: `answer` returns another one. A transfer is a transaction with one leg here.

The state of the plain bank follows from the commands and their answers, in any order. This one does not: of two
updates of a floor, the later one counts. So it keeps a `fingerprint` of all that can depend on the order.
"""

from collections.abc import Iterator, Mapping, Sequence
from hashlib import blake2b
from typing import Any, Final, NamedTuple

import attrs

from bankd.simulator.history.bank import ACCOUNT_EXISTED, OPENED, Answer, Asked, Fact, Key
from bankd.simulator.history.records import Balance, Leg, Move, Open, Operation, OutcomeOf, Transact
from bankd.types import (
    BALANCE_MAX,
    BALANCE_MIN,
    CURRENCIES_MAX,
    LABELS_BYTES_MAX,
    LABELS_MAX,
    OPENING_ACCOUNT,
    REVERSALS_MAX,
    ROW_ID_CONFLICT,
    AccountId,
    AccountState,
    LegKind,
    Reason,
    TransferStatus,
)

NEW_VALUES_MAX: Final = 32  # each write copies the newest layer, so a larger one is closed
NO_DEBITS: Final = frozenset({AccountState.NO_DEBITS, AccountState.FROZEN, AccountState.CLOSED})
NO_CREDITS: Final = frozenset({AccountState.NO_CREDITS, AccountState.FROZEN, AccountState.CLOSED})

_DEFAULT_CODE: Final = ("currencies", "default")
_CURRENCY_COUNT: Final = ("currencies", "count")
_NOTHING_ASKED: Final = (AccountId(""), AccountId(""), 0)  # what no question for a transfer can be answered with

Trail = tuple["Trail", Operation] | None  # linked: the commands that changed the bank, the last one outermost


class Settings(NamedTuple):
    currency: str = ""  # the default currency, with or without a code
    floor: int = 0
    ceiling: int = BALANCE_MAX
    state: AccountState = AccountState.OPEN
    labels: tuple[tuple[str, str], ...] = ()


@attrs.frozen
class Outcome(Fact):
    """The fact of a transaction, or of one of its rows. `leg` has the cause of a refusal."""

    reason: Reason = Reason.OK
    leg: int = 0
    amounts: tuple[int, ...] = ()  # what each leg moved


class _Row(NamedTuple):
    """What is recorded under an id. `place` is 0 for the id of the transaction, else the number of the leg."""

    legs: tuple[Leg, ...]
    place: int
    outcome: Outcome


class _Refusal(Exception):
    def __init__(self, reason: Reason, available: int | None = None) -> None:
        self.reason, self.available = reason, available


def transactions_of(operation: Move | Transact) -> Iterator[Transact]:
    """Each row of a batch as a transaction, or the transaction itself."""
    if isinstance(operation, Transact):
        yield operation
        return
    none = ("",) * len(operation.tx_ids)
    columns = (operation.sources, operation.targets, operation.amounts, operation.currencies or none)
    for tx_id, *fields in zip(operation.tx_ids, *columns, operation.reverses or none, strict=True):
        yield Transact(tx_id, (Leg(LegKind.TRANSFER, *fields),))


def ids_of(transaction: Transact) -> list[str]:
    """Its own id, and then those of its legs if there are several (K23)."""
    tx_id, legs = transaction.tx_id, len(transaction.legs)
    return [tx_id, *[f"{tx_id}#{leg}" for leg in range(1, legs + 1)]] if legs > 1 else [tx_id]


@attrs.define(eq=False)
class FullBank:
    """Values are in layers, the newest first. Only a bank that `answer` has not yet returned is written to."""

    _new: dict[Key, Any] = attrs.field(factory=lambda: {("account", OPENING_ACCOUNT): Settings()})
    _older: tuple[Mapping[Key, Any], ...] = ()
    fingerprint: int = 0  # 128 bits, of the settings and of what the outcomes say besides their status
    trail: Trail = None

    def answer(self, operation: Operation) -> tuple[Answer, "FullBank"]:
        """The answer, and the bank after it: this one if the command changed nothing."""
        match operation:
            case Balance(account, _):
                return self.balance(account), self
            case OutcomeOf(tx_id, _):
                row = self._get(("transfer", tx_id))
                return None if row is None else _transfer_in(row), self
        after = FullBank(dict(self._new), self._older, self.fingerprint, (self.trail, operation))
        if isinstance(operation, Open):
            facts: tuple[Fact, ...] = (after._create(operation),)
        else:
            facts = tuple([after._decide(transaction) for transaction in transactions_of(operation)])
        if len(after._new) == len(self._new):  # every change adds an id or an account
            return facts, self
        after._close_layer()
        return facts, after

    def balance(self, account: AccountId) -> int | None:
        """None: no such account."""
        return None if self._get(("account", account)) is None else self._get(("balance", account)) or 0

    # Values

    def _get(self, key: Key) -> Any:
        if key in self._new:
            return self._new[key]
        for layer in self._older:
            if key in layer:
                return layer[key]
        return None

    def _close_layer(self) -> None:
        """Layers of similar sizes are merged, so that there are few, and each value is copied a few times only."""
        if len(self._new) > NEW_VALUES_MAX:
            merged, older = self._new, self._older
            while older and len(older[0]) < 4 * len(merged):
                merged, older = {**older[0], **merged}, older[1:]
            self._new, self._older = {}, (merged, *older)

    def _toggle(self, *value: object) -> None:
        """Add a value to the fingerprint, or take it out again."""
        self.fingerprint ^= int.from_bytes(blake2b(ascii(value).encode(), digest_size=16).digest())

    def _set_settings(self, account: AccountId, settings: Settings) -> None:
        if (before := self._get(("account", account))) is not None:
            self._toggle(account, before)
        self._toggle(account, settings)
        self._new["account", account] = settings

    def _pay(self, source: AccountId, target: AccountId, amount: int) -> None:
        self._new["balance", source] = (self._get(("balance", source)) or 0) - amount
        self._new["balance", target] = (self._get(("balance", target)) or 0) + amount

    def _meaning(self, code: str) -> str:
        return "" if not code or code == self._get(_DEFAULT_CODE) else code

    def _existing(self, account: AccountId) -> tuple[Settings, int]:
        if (settings := self._get(("account", account))) is None:
            raise _Refusal(Reason.INVALID_ACCOUNT)
        return settings, self._get(("balance", account)) or 0

    # Commands

    def _create(self, operation: Open) -> Fact:
        asked, key = (OPENING_ACCOUNT, operation.account, operation.balance), ("request", operation.request_id or "")
        recorded: Fact | None = None if operation.request_id is None else self._get(key)
        if recorded is not None:
            return recorded if recorded.asked == asked else Fact(recorded.asked, ROW_ID_CONFLICT)
        if self.balance(operation.account) is not None:
            fact = Fact(asked, ACCOUNT_EXISTED)
        elif (self.balance(OPENING_ACCOUNT) or 0) - operation.balance < BALANCE_MIN:
            fact = Fact(asked, TransferStatus.COMMITTED_LIMIT_EXCEEDED)
        else:
            fact = Fact(asked, OPENED)
            self._set_settings(operation.account, Settings())
            self._pay(*asked)
        if operation.request_id is not None:
            self._new[key] = fact
        return fact

    def _decide(self, transaction: Transact) -> Outcome:
        legs, ids = transaction.legs, ids_of(transaction)
        recorded: _Row | None = self._get(("transfer", ids[0]))
        if recorded is not None and recorded.place == 0 and self._are_same(recorded.legs, legs):
            return recorded.outcome
        if recorded is not None or any(self._get(("transfer", id_)) for id_ in ids[1:]):
            return Outcome(_NOTHING_ASKED, ROW_ID_CONFLICT)
        outcome = self._run(legs, ids[-len(legs) :])
        self._toggle(ids[0], outcome.reason.value, outcome.leg, outcome.available)
        for place, id_ in enumerate(ids):
            self._new["transfer", id_] = _Row(legs, place, outcome)
        return outcome

    def _are_same(self, recorded: Sequence[Leg], legs: Sequence[Leg]) -> bool:
        """A currency is compared by what it means (K25)."""
        if recorded == legs or len(recorded) != len(legs):
            return recorded == legs
        meant = [attrs.evolve(leg, currency=self._meaning(leg.currency)) for leg in (*recorded, *legs)]
        return meant[: len(legs)] == meant[len(legs) :]

    def _run(self, legs: Sequence[Leg], ids: Sequence[str]) -> Outcome:
        """The legs write to a layer of their own, which is dropped if one is refused."""
        trial, amounts = FullBank({}, (self._new, *self._older), self.fingerprint), list[int]()
        asked = (legs[0].source, legs[0].target, legs[0].amount)
        for number, (leg, id_) in enumerate(zip(legs, ids, strict=True), 1):
            try:
                amounts.append(trial._leg(leg, id_))
            except _Refusal as refusal:
                return Outcome(asked, refusal.reason.status, refusal.available, refusal.reason, number)
        self._new |= trial._new
        self.fingerprint = trial.fingerprint
        return Outcome(asked, TransferStatus.COMMITTED_OK, amounts=tuple(amounts))

    # Legs

    def _leg(self, leg: Leg, id_: str) -> int:
        """Return the money that it moved. Raises _Refusal."""
        match leg.kind:
            case LegKind.TRANSFER:
                return self._transfer(leg, id_)
            case LegKind.OPEN:
                self._open(leg)
            case LegKind.UPDATE:
                self._configure(leg, *self._existing(leg.source))
            case LegKind.CHECK:
                _check(leg, *self._existing(leg.source))
            case _:
                self._add_currency(leg)
        return 0

    def _transfer(self, leg: Leg, id_: str) -> int:
        """The rules are in the order of K26."""
        (source, has), (target, holds), amount = self._existing(leg.source), self._existing(leg.target), leg.amount
        if AccountState.CLOSED in (source.state, target.state):
            raise _Refusal(Reason.ACCOUNT_CLOSED)
        if not source.currency == target.currency == self._meaning(leg.currency):
            raise _Refusal(Reason.CURRENCY_MISMATCH)
        if leg.reverses:
            self._reverse(leg)
        if not leg.force and (source.state in NO_DEBITS or target.state in NO_CREDITS):
            raise _Refusal(Reason.ACCOUNT_FROZEN)
        if leg.up_to and (amount := min(amount, _available(source, has), has if leg.sweep else amount)) <= 0:
            return 0
        if not leg.force and source.floor != BALANCE_MIN and has - amount < source.floor:
            raise _Refusal(Reason.INSUFFICIENT_FUNDS, _available(source, has))
        if has - amount < BALANCE_MIN:
            raise _Refusal(Reason.LIMIT_EXCEEDED)
        if not leg.force and target.ceiling != BALANCE_MAX and holds + amount > target.ceiling:
            raise _Refusal(Reason.CEILING_EXCEEDED, max(target.ceiling - holds, 0))
        if holds + amount > BALANCE_MAX:
            raise _Refusal(Reason.LIMIT_EXCEEDED)
        self._pay(leg.source, leg.target, amount)
        if not leg.reverses:
            self._new["reversible", id_] = (leg.target, leg.source), amount, REVERSALS_MAX
        return amount

    def _reverse(self, leg: Leg) -> None:
        sides, left, times = self._get(("reversible", leg.reverses)) or (None, 0, 0)
        left = left if times and sides == (leg.source, leg.target) else 0
        if leg.amount > left:
            raise _Refusal(Reason.INVALID_REVERSAL, left)
        self._new["reversible", leg.reverses] = sides, left - leg.amount, times - 1

    def _open(self, leg: Leg) -> None:
        currency, existing = self._meaning(leg.currency), self._get(("account", leg.source))
        if existing is not None:
            if not leg.exist_ok or existing.currency != currency:
                raise _Refusal(Reason.ACCOUNT_EXISTS)
        elif currency and self._get(("currency", currency)) is None:
            raise _Refusal(Reason.UNKNOWN_CURRENCY)
        else:
            self._configure(leg, Settings(currency), 0)

    def _configure(self, leg: Leg, before: Settings, balance: int) -> None:
        if leg.state is AccountState.CLOSED and balance:
            raise _Refusal(Reason.ACCOUNT_NOT_EMPTY)
        labels = tuple(sorted(pair for pair in {**dict(before.labels), **leg.account_labels}.items() if pair[1]))
        size = len("".join(map("".join, labels)).encode(errors="surrogatepass"))
        if len(labels) > LABELS_MAX or size > LABELS_BYTES_MAX:
            raise _Refusal(Reason.TOO_MANY_LABELS)
        self._set_settings(leg.source, before._replace(labels=labels, **settings_in(leg)))

    def _add_currency(self, leg: Leg) -> None:
        default, exponent = self._get(_DEFAULT_CODE), self._get(("currency", leg.currency))
        count = self._get(_CURRENCY_COUNT) or 1
        if leg.currency == default if leg.is_default else exponent == (leg.exponent,):
            return
        if leg.currency == default or exponent is not None or (leg.is_default and default is not None):
            raise _Refusal(Reason.CURRENCY_EXISTS)
        if leg.is_default:
            self._new[_DEFAULT_CODE] = leg.currency
        elif count < CURRENCIES_MAX:
            self._new["currency", leg.currency], self._new[_CURRENCY_COUNT] = (leg.exponent,), count + 1
        else:
            raise _Refusal(Reason.TOO_MANY_CURRENCIES)


def settings_in(leg: Leg) -> dict[str, Any]:
    """The bounds and the state that an `open` or an `update` names."""
    named = {"floor": leg.floor, "ceiling": leg.ceiling, "state": leg.state}
    return {name: value for name, value in named.items() if value is not None}


def _available(settings: Settings, balance: int) -> int:
    return min(max(balance - settings.floor, 0), BALANCE_MAX)


def _check(leg: Leg, settings: Settings, balance: int) -> None:
    available = _available(settings, balance)
    for least, found, most in (
        (leg.balance_min, balance, leg.balance_max),
        (leg.available_min, available, leg.available_max),
    ):
        if (least is not None and found < least) or (most is not None and found > most):
            raise _Refusal(Reason.CHECK_FAILED, found)


def _transfer_in(row: _Row) -> Outcome:
    """What a question for the outcome of this id is answered with. A leg with `up_to` has the amount that it moved."""
    number, outcome = max(row.place, 1), row.outcome
    leg = row.legs[number - 1]
    amount = outcome.amounts[number - 1] if outcome.amounts else leg.amount
    is_transfer = leg.kind is LegKind.TRANSFER and (row.place or len(row.legs) == 1) and (amount or outcome.leg)
    asked: Asked = (leg.source, leg.target, amount) if is_transfer else _NOTHING_ASKED
    if outcome.leg in (0, number):
        return Outcome(asked, outcome.status, outcome.available, outcome.reason)
    return Outcome(asked, Reason.OTHER_LEG_REFUSED.status, None, Reason.OTHER_LEG_REFUSED)
