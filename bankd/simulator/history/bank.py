"""A model bank with plain transfers only, which the linearizability search runs one command at a time.

The search tries commands in many orders, so a bank is immutable: `answer` returns a new bank. A bank holds facts that
never change (the recorded outcome of an id, an open account), and the net amount moved for each account. To keep copies
small, a bank stores only recent changes, and refers to a base bank for the rest.

Opening an account is modelled as a payment of its initial balance from the system account `@opening`.
"""

from typing import ClassVar, Final

import attrs

from bankd.simulator.history.records import Balance, BalanceFound, Move, Open, Operation, OutcomeOf, Transact
from bankd.types import (
    BALANCE_MAX,
    BALANCE_MIN,
    OPENING_ACCOUNT,
    ROW_ID_CONFLICT,
    AccountId,
    TransferStatus,
)

NEW_FACTS_MAX: Final = 64  # With more new facts, a bank merges them with the older bank's into a new base.

OPENED: Final = 1001  # These two statuses of openings extend TransferStatus.
ACCOUNT_EXISTED: Final = 1002

Key = tuple[str, str]  # ("transfer", tx id), ("request", request id), ("account", account)
Asked = tuple[AccountId, AccountId, int]  # source, target, amount; the source of an opening is `@opening`


@attrs.frozen
class Fact:
    """A recorded outcome. After a refusal for insufficient funds, `available` is the balance of the source."""

    asked: Asked
    status: int
    available: int | None = None


# What the bank answers:
# - A write gets one fact for each row. If the row's id is recorded with other fields, the fact has the status
#   ROW_ID_CONFLICT, and `asked` has the recorded fields.
# - A read of a balance gets `BalanceFound`, or None if the account does not exist.
# - A read of an outcome gets the recorded fact, or None if the id is not recorded.
Answer = tuple[Fact, ...] | Fact | BalanceFound | None


@attrs.frozen(eq=False)
class Bank:
    # The search tells banks apart by this hash of their order-dependent state.
    fingerprint: ClassVar[int] = 0  # constant, because the same answers leave the same state in any order

    _base: "Bank | None" = None
    _facts: dict[Key, Fact] = attrs.field(factory=dict)
    _moved: dict[AccountId, int] = attrs.field(factory=dict)

    def answer(self, operation: Operation) -> tuple[Answer, "Bank"]:
        """Return the answer, and the bank after the command. That is this bank if the command changed nothing."""
        match operation:
            case Balance(account, _):
                balance = self.balance(account)
                found = None if balance is None else BalanceFound(balance)
                return found, self
            case OutcomeOf(tx_id, _):
                return self._fact(("transfer", tx_id)), self
        assert not isinstance(operation, Transact), "a part with a transaction has the bank of `legs`"
        after = Bank(self._base, dict(self._facts), dict(self._moved))
        facts = after._write(operation)
        # Every change adds a fact, so an equal count means that nothing changed.
        if len(after._facts) == len(self._facts):
            return facts, self
        return facts, after._compact()

    def balance(self, account: AccountId) -> int | None:
        """Return the balance of an account, or None if it does not exist."""
        if account != OPENING_ACCOUNT and self._fact(("account", account)) is None:
            return None
        return self._moved.get(account, 0) + (self._base._moved.get(account, 0) if self._base else 0)

    def _fact(self, key: Key) -> Fact | None:
        return self._facts.get(key) or (self._base._facts.get(key) if self._base else None)

    def _write(self, operation: Open | Move) -> tuple[Fact, ...]:
        match operation:
            case Open(account, balance, request_id):
                key = None if request_id is None else ("request", request_id)
                return (self._decide(key, (OPENING_ACCOUNT, account, balance)),)
            case Move(tx_ids, sources, targets, amounts):
                rows = zip(tx_ids, zip(sources, targets, amounts, strict=True), strict=True)
                return tuple([self._decide(("transfer", tx_id), asked) for tx_id, asked in rows])

    def _decide(self, key: Key | None, asked: Asked) -> Fact:
        """Return the outcome recorded under `key`, or decide and record it. An opening without an id has no key."""
        recorded = None if key is None else self._fact(key)
        if recorded is not None:
            return recorded if recorded.asked == asked else Fact(recorded.asked, ROW_ID_CONFLICT)
        decided = self._open(asked) if asked[0] == OPENING_ACCOUNT else self._transfer(asked)
        if key is not None:
            self._facts[key] = decided
        return decided

    def _transfer(self, asked: Asked) -> Fact:
        source, target, amount = asked
        source_balance, target_balance = self.balance(source), self.balance(target)
        if source_balance is None or target_balance is None:
            return Fact(asked, TransferStatus.COMMITTED_INVALID_ACCOUNT)
        if amount > source_balance:
            return Fact(asked, TransferStatus.COMMITTED_INSUFFICIENT_FUNDS, source_balance)
        if target_balance + amount > BALANCE_MAX:
            return Fact(asked, TransferStatus.COMMITTED_LIMIT_EXCEEDED)
        self._move(asked)
        return Fact(asked, TransferStatus.COMMITTED_OK)

    def _open(self, asked: Asked) -> Fact:
        source, account, amount = asked
        if self.balance(account) is not None:
            return Fact(asked, ACCOUNT_EXISTED)
        if (self.balance(source) or 0) - amount < BALANCE_MIN:
            return Fact(asked, TransferStatus.COMMITTED_LIMIT_EXCEEDED)
        self._move(asked)
        self._facts["account", account] = Fact(asked, OPENED)
        return Fact(asked, OPENED)

    def _move(self, asked: Asked) -> None:
        source, target, amount = asked
        self._moved[source] = self._moved.get(source, 0) - amount
        self._moved[target] = self._moved.get(target, 0) + amount

    def _compact(self) -> "Bank":
        if len(self._facts) <= NEW_FACTS_MAX:
            return self
        base = self._base or Bank()
        moved = dict(base._moved)
        for account, amount in self._moved.items():
            moved[account] = moved.get(account, 0) + amount
        new_base = Bank(facts=base._facts | self._facts, moved=moved)
        return Bank(base=new_base)
