"""Answer one command of a history after the other, by the rules of the reference bank.

The history checkers run calls on this model in many orders, to find one that gives the recorded answers.

Like the bank for plain transfers (`history/bank.py`), `FullBank` is immutable: `answer` returns a new bank. A transfer
is a transaction with one leg here.

Log time decides when holds expire, for example. Each account has a *clock*: the log time up to which it has advanced. A
transaction runs at the log time that a recorded answer gives for its id. If no answer gives one, the bank assumes the
earliest possible time. `Doubt` records the first time at which that assumption could change an answer.
"""

from collections.abc import Sequence
from copy import copy
from typing import Final, NamedTuple

import attrs

from bankd.simulator.history.bank import ACCOUNT_EXISTED, OPENED, Answer, Asked, Fact
from bankd.simulator.history.legs.books import Layers, TimedBooks
from bankd.simulator.history.legs.times import Times
from bankd.simulator.history.records import (
    Balance,
    BalanceFound,
    Open,
    Operation,
    OutcomeOf,
    Transact,
    ids_of,
    legs_by_id,
    transactions_of,
)
from bankd.simulator.reference.limits import day_over_ns
from bankd.simulator.reference.values import Declined, Effect, Leg, Place
from bankd.types import OPENING_ACCOUNT, PAYMENT_KINDS, ROW_ID_CONFLICT, TIME_NS_MAX, AccountId, Reason, TransferStatus

# A fact's `asked` is (source, target, amount). This value stands for no transfer, and matches no answer to `OutcomeOf`.
_NOTHING_ASKED: Final = (AccountId(""), AccountId(""), 0)

Trail = tuple["Trail", Operation] | None  # a linked list of the commands that changed the bank, the newest first


@attrs.frozen
class Outcome(Fact):
    """The outcome of a transaction, or of one of its legs. `leg` is the number of the refused leg, or 0."""

    reason: Reason = Reason.OK
    leg: int = 0
    amounts: tuple[int, ...] = ()  # what each leg moved, reserved or released


class _Decided(NamedTuple):
    """The *row* that is recorded under the id of a transaction, or of one of its legs.

    `leg_number` is 0 for the transaction's own id, and otherwise the number of the leg, from 1 on. `legs` and `outcome`
    are always those of the whole transaction.
    """

    legs: tuple[Leg, ...]
    leg_number: int
    outcome: Outcome

    def essence(self) -> object:
        """Return the details that go into the fingerprint. The id of a leg has none."""
        return None if self.leg_number else (self.outcome.reason.number, self.outcome.leg, self.outcome.available)


class _TooLate(Exception):
    """A transaction cannot come next, because the clock of one of its accounts is already past its time.

    Times strictly increase along the log (K15 in docs/reference/rules.md).
    """


@attrs.define
class Doubt:
    """The log time from which a correct ledger may answer differently from the banks of the search."""

    from_ns: int

    def add(self, *moments_ns: int) -> None:
        self.from_ns = min([self.from_ns, *moments_ns])


@attrs.define(eq=False)
class FullBank:
    """A bank with all rules. It never changes once it has been returned, and its successors share its `doubt`."""

    _times: Times
    doubt: Doubt = attrs.Factory(lambda own: Doubt(own._times.overload_ns), takes_self=True)
    _timed: TimedBooks = attrs.field(factory=TimedBooks.empty)  # accounts and holds, with a clock for each account
    # `_decided` has the outcomes of transactions, and `_requests` those of account openings, both by id. `Layers` is a
    # dict that is cheap to copy. Its argument selects the part of each value that goes into the fingerprint.
    _decided: Layers[str, _Decided] = attrs.field(factory=lambda: Layers(_Decided.essence))
    _requests: Layers[str, Fact] = attrs.field(factory=lambda: Layers(lambda _: None))
    trail: Trail = None

    @property
    def fingerprint(self) -> int:
        """A hash of the state that depends on the order of commands. The search recognizes visited states by it."""
        return self._timed.fingerprint ^ self._decided.fingerprint

    def answer(self, operation: Operation) -> tuple[Answer, "FullBank"]:
        """Return the answer, and the bank after the command.

        A write runs on a copy of this bank. After a read, or a write that changed nothing, this bank itself is
        returned.
        """
        match operation:
            case Balance(name, _):
                account = self._timed.books.accounts.get(name)
                found = None if account is None else BalanceFound(account.balance, account.held, account.incoming)
                return found, self
            case OutcomeOf(tx_id, _):
                row = self._decided.get(tx_id)
                return (None if row is None else _transfer_in(row)), self
        trail = (self.trail, operation)
        after = FullBank(self._times, self.doubt, self._timed.copy(), copy(self._decided), self._requests, trail)
        if isinstance(operation, Open):
            facts: tuple[Fact, ...] = (after._create(operation),)
        else:
            try:
                facts = tuple([after._decide(transaction) for transaction in transactions_of(operation)])
            except _TooLate:
                # Return a status that matches no recorded answer, so that the search rejects this order of the calls.
                return (Fact(_NOTHING_ASKED, TransferStatus.UNKNOWN),), self
        is_unchanged = after._size() == self._size()
        return facts, (self if is_unchanged else after)

    def _size(self) -> int:
        """Count the ids and accounts. Every change adds one, so an equal size means an unchanged bank."""
        return len(self._decided) + len(self._requests) + len(self._timed.books.accounts)

    def waited_for(self, name: AccountId, answer: BalanceFound, latest_ns: int) -> "FullBank":
        """Return the bank after the fewest expiries that bring `held` and `incoming` down to what a read has found.

        The answer to a read has no log time, so any hold that is due by `latest_ns` may have expired before it. Each
        expiry advances the account's clock, so that no write with an earlier time can be ordered after the read.
        """
        timed = self._timed
        while account := timed.books.accounts.get(name):
            if account.held <= answer.held and account.incoming <= answer.incoming:
                break
            due = timed.clock(name).due  # the account's next expiry
            if due is None or due.due_ns > latest_ns:
                break
            if timed is self._timed:
                timed = timed.copy()
            timed.advance(name, due.due_ns)
        return self if timed is self._timed else attrs.evolve(self, timed=timed)

    def balance(self, name: AccountId) -> int | None:
        """Return the balance of an account, or None if it does not exist."""
        return account.balance if (account := self._timed.books.accounts.get(name)) else None

    # Commands

    def _create(self, operation: Open) -> Fact:
        asked = (OPENING_ACCOUNT, operation.account, operation.balance)
        request_id = operation.request_id
        recorded: Fact | None = None if request_id is None else self._requests.get(request_id)
        if recorded is not None:
            return recorded if recorded.asked == asked else Fact(recorded.asked, ROW_ID_CONFLICT)
        try:
            self._timed.books.create(operation.account, operation.balance, Place())
            fact = Fact(asked, OPENED)
        except Declined as refusal:
            fact = Fact(asked, ACCOUNT_EXISTED if refusal.reason is Reason.ACCOUNT_EXISTS else refusal.reason.status)
        if request_id is not None:
            self._requests = copy(self._requests)
            self._requests[request_id] = fact
        return fact

    def _decide(self, transaction: Transact) -> Outcome:
        """Run a new transaction, and record its outcome under all of its ids.

        A retry gets the recorded outcome instead. Any other reuse of one of the ids is a conflict.
        """
        legs = transaction.legs
        ids = ids_of(transaction)  # the transaction's own id, and then those of its legs
        recorded: _Decided | None = self._decided.get(ids[0])
        if recorded is not None and recorded.leg_number == 0 and self._are_same(recorded.legs, legs):
            return recorded.outcome
        if recorded is not None or any(map(self._decided.get, ids[1:])):
            return Outcome(_NOTHING_ASKED, ROW_ID_CONFLICT)
        asked = (legs[0].source, legs[0].target, legs[0].amount)
        try:
            amounts = tuple([effect.amount for effect in self._run(transaction)])
            outcome = Outcome(asked, TransferStatus.COMMITTED_OK, amounts=amounts)
        except Declined as refusal:
            outcome = Outcome(asked, refusal.reason.status, refusal.available, refusal.reason, refusal.leg)
        for row_number, id_ in enumerate(ids):
            self._decided[id_] = _Decided(legs, row_number, outcome)
        return outcome

    def _are_same(self, recorded: Sequence[Leg], legs: Sequence[Leg]) -> bool:
        """Whether a retry has the recorded legs. Two codes that mean the same currency count as equal (K25)."""
        if recorded == legs:
            return True
        if len(recorded) != len(legs):
            return False
        meant_by = self._timed.books.currencies.meant_by
        meant = [attrs.evolve(leg, currency=meant_by(leg.currency)) for leg in (*recorded, *legs)]
        return meant[: len(legs)] == meant[len(legs) :]

    def _run(self, transaction: Transact) -> list[Effect]:
        """Run a transaction at its time. Raises _TooLate or Declined, and then leaves the clocks as they were.

        If no leg of the whole history depends on time, only the legs run. Otherwise there are three steps:

        1. Choose the time: the recorded one, or else the earliest that the history and the accounts' clocks allow.
        2. Advance the clocks of the transaction's accounts to that time, which expires their due holds.
        3. Run the legs, and schedule the expiries of new or extended holds.
        """
        legs = dict(legs_by_id(transaction))
        if not self._times.has_timed_legs:
            return self._timed.books.transact(legs, Place())
        timed = self._timed.copy()
        names = {name: None for leg in transaction.legs for name in (leg.source, leg.target) if name}
        clock_ns = max([timed.clock(name).now_ns for name in names], default=0)
        known_ns = self._times.of_transaction(transaction)
        time_ns = max(clock_ns, self._times.earliest[transaction.tx_id]) if known_ns is None else known_ns
        if time_ns < clock_ns:
            raise _TooLate
        for name in names:
            timed.advance(name, time_ns)
        if known_ns is None:
            # The time is only assumed. The outcome may differ if the real time was past one of these deadlines.
            ends = [day_over_ns(leg.last_day) for leg in transaction.legs if leg.last_day]
            ends += [leg.spend_until for leg in transaction.legs if leg.spend_until]
            future_ends = [end_ns for end_ns in ends if time_ns < end_ns < TIME_NS_MAX]
            self.doubt.add(*map(timed.next_change_ns, names), *future_ends)
        effects = timed.books.transact(legs, Place(time_ns=time_ns))
        for hold_id in dict.fromkeys([leg.hold or leg_id for leg_id, leg in legs.items()]):
            timed.schedule(hold_id, before=self._timed.books.holds.get(hold_id))
        if known_ns is None:  # The transaction may have added deadlines, such as the expiry of a new hold.
            self.doubt.add(*map(timed.next_change_ns, names))
        self._timed = timed
        return effects


def _transfer_in(row: _Decided) -> Outcome:
    """Return the answer to `OutcomeOf` for this row. If the leg took effect, the amount is what it moved."""
    number = max(row.leg_number, 1)  # The id of the transaction itself stands for its first leg.
    outcome = row.outcome
    leg = row.legs[number - 1]
    amount = outcome.amounts[number - 1] if outcome.amounts else leg.amount
    # A lookup finds no transfer under the id of a transaction with several legs, or for a leg that succeeded but moved
    # nothing.
    names_one_leg = row.leg_number != 0 or len(row.legs) == 1
    was_refused = outcome.leg != 0
    is_transfer = leg.kind in PAYMENT_KINDS and names_one_leg and (amount != 0 or was_refused)
    asked: Asked = (leg.source, leg.target, amount) if is_transfer else _NOTHING_ASKED
    if outcome.leg in (0, number):  # No leg was refused, or this one was.
        return Outcome(asked, outcome.status, outcome.available, outcome.reason)
    return Outcome(asked, Reason.OTHER_LEG_REFUSED.status, None, Reason.OTHER_LEG_REFUSED)
