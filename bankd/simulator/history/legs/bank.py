"""A bank with all rules, which answers one command after the other (docs/guarantees.md, K23 to K25).

Like the plain bank, it never changes: `answer` returns another one. A transfer is a transaction with one leg here.

A transaction runs at the time that an answer gives for its id. If none does, the bank takes the earliest time that it
can have had, and notes from when on a later one could make a difference (`Doubt`).
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, nullcontext
from typing import Final, NamedTuple

import attrs

from bankd.simulator.history.bank import ACCOUNT_EXISTED, OPENED, Answer, Asked, Fact
from bankd.simulator.history.legs.books import Books, Settings
from bankd.simulator.history.legs.rules import Refusal, Rules, meaning
from bankd.simulator.history.legs.times import Times, over_everywhere
from bankd.simulator.history.records import (
    Balance,
    BalanceFound,
    Leg,
    Open,
    Operation,
    OutcomeOf,
    Transact,
    ids_of,
    legs_by_id,
    transactions_of,
)
from bankd.types import BALANCE_MIN, OPENING_ACCOUNT, PAYMENT_KINDS, ROW_ID_CONFLICT, AccountId, Reason, TransferStatus

_NOTHING_ASKED: Final = (AccountId(""), AccountId(""), 0)  # what no question for a transfer can be answered with

Trail = tuple["Trail", Operation] | None  # linked: the commands that changed the bank, the last one outermost


@attrs.frozen
class Outcome(Fact):
    """The fact of a transaction, or of one of its rows. `leg` has the cause of a refusal."""

    reason: Reason = Reason.OK
    leg: int = 0
    amounts: tuple[int, ...] = ()  # what each leg moved, reserved or released


class _Row(NamedTuple):
    """What is recorded under an id. `place` is 0 for the id of the transaction, else the number of the leg."""

    legs: tuple[Leg, ...]
    place: int
    outcome: Outcome


class _TooLate(Exception):
    """The time of a transaction has passed for one of its accounts, so it cannot come here in any order (K15)."""


@attrs.define
class Doubt:
    """From this time of the log on, some bank of a search may have answered otherwise than the ledger must."""

    from_ns: int


@attrs.define(eq=False)
class FullBank:
    """Only a bank that has not yet been returned is written to. All that follow from one bank share its `doubt`."""

    _times: Times
    doubt: Doubt = attrs.Factory(lambda own: Doubt(own._times.crowded_ns), takes_self=True)
    _books: Books = attrs.field(factory=Books)
    trail: Trail = None

    @property
    def fingerprint(self) -> int:
        return self._books.fingerprint

    def answer(self, operation: Operation) -> tuple[Answer, "FullBank"]:
        """The answer, and the bank after it: this one if the command changed nothing."""
        match operation:
            case Balance(account, _):
                balance, reserved = self.balance(account), self._books.reserved(account)
                return None if balance is None else BalanceFound(balance, reserved.held, reserved.incoming), self
            case OutcomeOf(tx_id, _):
                row = self._books.get(("transfer", tx_id))
                return None if row is None else _transfer_in(row), self
        after = FullBank(self._times, self.doubt, self._books.copy(), (self.trail, operation))
        if isinstance(operation, Open):
            facts: tuple[Fact, ...] = (after._create(operation),)
        else:
            try:
                facts = tuple([after._decide(transaction) for transaction in transactions_of(operation)])
            except _TooLate:
                return (Fact(_NOTHING_ASKED, TransferStatus.UNKNOWN),), self
        if len(after._books.new) == len(self._books.new):  # every change adds an id or an account
            return facts, self
        after._books.close_layer()
        return facts, after

    def waited_for(self, account: AccountId, found: BalanceFound, latest_ns: int) -> "FullBank":
        """The bank after the fewest expiries that leave no more held and incoming than a read has found.

        A read has no time, and so it may come after any expiry up to `latest_ns`. The clock of its account then refuses
        the writes of an earlier time.
        """
        books = self._books
        while (now := books.reserved(account)).held > found.held or now.incoming > found.incoming:
            if now.due is None or now.due.due_ns > latest_ns:
                break
            books = books.copy() if books is self._books else books
            books.advance(account, now.due.due_ns)
        return self if books is self._books else FullBank(self._times, self.doubt, books, self.trail)

    def balance(self, account: AccountId) -> int | None:
        """None: no such account."""
        return self._books.balance(account)

    # Commands

    def _create(self, operation: Open) -> Fact:
        asked, key = (OPENING_ACCOUNT, operation.account, operation.balance), ("request", operation.request_id or "")
        recorded: Fact | None = None if operation.request_id is None else self._books.get(key)
        if recorded is not None:
            return recorded if recorded.asked == asked else Fact(recorded.asked, ROW_ID_CONFLICT)
        if self.balance(operation.account) is not None:
            fact = Fact(asked, ACCOUNT_EXISTED)
        elif (self.balance(OPENING_ACCOUNT) or 0) - operation.balance < BALANCE_MIN:
            fact = Fact(asked, TransferStatus.COMMITTED_LIMIT_EXCEEDED)
        else:
            fact = Fact(asked, OPENED)
            self._books.put(("account", operation.account), Settings())
            self._books.pay(*asked)
        if operation.request_id is not None:
            self._books.new[key] = fact
        return fact

    def _decide(self, transaction: Transact) -> Outcome:
        legs, ids = transaction.legs, ids_of(transaction)
        recorded: _Row | None = self._books.get(("transfer", ids[0]))
        if recorded is not None and recorded.place == 0 and self._are_same(recorded.legs, legs):
            return recorded.outcome
        if recorded is not None or any(self._books.get(("transfer", id_)) for id_ in ids[1:]):
            return Outcome(_NOTHING_ASKED, ROW_ID_CONFLICT)
        outcome = self._run(transaction)
        self._books.toggle(ids[0], outcome.reason.value, outcome.leg, outcome.available)
        for place, id_ in enumerate(ids):
            self._books.new["transfer", id_] = _Row(legs, place, outcome)
        return outcome

    def _are_same(self, recorded: Sequence[Leg], legs: Sequence[Leg]) -> bool:
        """A currency is compared by what it means (K25)."""
        if recorded == legs or len(recorded) != len(legs):
            return recorded == legs
        meant = [attrs.evolve(leg, currency=meaning(self._books, leg.currency)) for leg in (*recorded, *legs)]
        return meant[: len(legs)] == meant[len(legs) :]

    def _run(self, transaction: Transact) -> Outcome:
        """The legs write to a layer of their own, which is dropped if one is refused."""
        books, first, amounts = self._books, transaction.legs[0], list[int]()
        trial, asked = (
            Books({}, (books.new, *books.older), books.fingerprint),
            (first.source, first.target, first.amount),
        )
        try:
            with self._at_its_time(transaction, trial) if self._times.matter else nullcontext(0) as time_ns:
                for id_, leg in legs_by_id(transaction):
                    amounts.append(Rules(trial, time_ns).run(leg, id_))
        except Refusal as refusal:
            return Outcome(asked, refusal.reason.status, refusal.available, refusal.reason, len(amounts) + 1)
        books.new |= trial.new
        books.fingerprint = trial.fingerprint
        return Outcome(asked, TransferStatus.COMMITTED_OK, amounts=tuple(amounts))

    @contextmanager
    def _at_its_time(self, transaction: Transact, trial: Books) -> Iterator[int]:
        """Set the clocks of the accounts that a transaction names, and give it its time. Raises _TooLate."""
        accounts = {name: None for leg in transaction.legs for name in (leg.source, leg.target) if name}
        clock_ns = max([trial.reserved(account).clock_ns for account in accounts], default=0)
        known_ns = self._times.of_transaction(transaction)
        time_ns = max(clock_ns, self._times.earliest[transaction.tx_id]) if known_ns is None else known_ns
        if time_ns < clock_ns:
            raise _TooLate
        for account in accounts:
            trial.advance(account, time_ns)
        changes = [trial.reserved(account).next_change_ns for account in accounts]
        try:
            yield time_ns
        finally:
            if known_ns is None:
                changes += [trial.reserved(account).next_change_ns for account in accounts]
                ends = [over_everywhere(leg.last_day) for leg in transaction.legs if leg.last_day]
                changes += [end_ns for end_ns in ends if end_ns > time_ns]
                self.doubt.from_ns = min([self.doubt.from_ns, *changes])


def _transfer_in(row: _Row) -> Outcome:
    """What a question for the outcome of this id is answered with. A leg that took effect has what it moved."""
    number, outcome = max(row.place, 1), row.outcome
    leg = row.legs[number - 1]
    amount = outcome.amounts[number - 1] if outcome.amounts else leg.amount
    is_transfer = leg.kind in PAYMENT_KINDS and (row.place or len(row.legs) == 1) and (amount or outcome.leg)
    asked: Asked = (leg.source, leg.target, amount) if is_transfer else _NOTHING_ASKED
    if outcome.leg in (0, number):
        return Outcome(asked, outcome.status, outcome.available, outcome.reason)
    return Outcome(asked, Reason.OTHER_LEG_REFUSED.status, None, Reason.OTHER_LEG_REFUSED)
