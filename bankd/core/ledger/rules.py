"""The rules of the bank: whether a leg takes effect, and what it changes.

They are K26 to K32, K38 to K45, K52 to K58 and K61 to K63 in docs/reference/rules.md. M1 is in guarantees.md.

The appliers pass each leg, such as "move 500 from ann to bob", to `Rules`. If ann has only 300 available,
`Rules.transfer` returns INSUFFICIENT_FUNDS and 300. These `values` of a leg change how it is decided:
- `up_to`: move as much of the amount as the source can pay. With `sweep`, do not take the source below 0.
- `to_ceiling`: move as much as fits below the target's ceiling.
- `continues`: pay what the previous leg left unpaid.
- `at_most`: move or reserve no more than this cap, whatever is unpaid.
- `force`: skip floors, ceilings, freezes, `spend_until` and velocity limits.
- `beyond_hold`: let a capture exceed its hold. The excess is recorded as `beyond`.

There is one method for each kind of leg. Each goes through its rules in order, and the first one that applies decides.
A leg that is refused has changed nothing. A leg that takes effect writes to an undo log, so that the transaction can be
rolled back if a later leg is refused (`undo`).

To *admit* an amount is to test it against floors, ceilings and velocity limits. A hold is admitted like a transfer, and
later tests count it as if it were paid. So a capture needs no test, except for an excess. An extension needs its own.

The legs must be well formed (`leg_validation`), and their ids new. The appliers decide what is recorded.
"""

from collections.abc import Callable, Container
from typing import Any, Final

from bankd.core.columns import NO_VALUES, Values
from bankd.core.days import ended_everywhere_ns
from bankd.core.labels import labels_fit, update_labels
from bankd.core.ledger.commands import (
    Closing,
    Leg,
    available,
    effective_amount,
    expiry_ns,
    extended_expiry_ns,
    has_ended,
    is_due,
)
from bankd.core.ledger.recording import Recorder
from bankd.core.ledger.reversals import Reversals
from bankd.core.ledger.state.blocks import OpenHold
from bankd.core.ledger.state.currencies import DEFAULT_NUMBER, currency_of_leg
from bankd.core.ledger.state.settings import ALLOW_CREDITS, ALLOW_DEBITS, DEFAULT_BOUNDS, Bounds, make_bounds
from bankd.core.ledger.state.transfers import NO_ACCOUNT
from bankd.core.ledger.state.usages import Usages, allowance, counted, counted_by_force, given_back, with_limits
from bankd.core.velocity import pack_use, unpack_limits
from bankd.types import (
    BALANCE_MAX,
    CURRENCIES_MAX,
    HOLD_EXTENSIONS_MAX,
    HOLD_PARTS_MAX,
    NO_CEILING,
    NO_END,
    NO_FLOOR,
    AccountId,
    AccountState,
    LegKind,
    Reason,
    TxId,
)
from bankd.values.velocity_limits import LimitUse

# The decision about a leg, as (reason, figure, decided):
# - If the reason is OK, `figure` is the amount that moved. After a refusal it is the amount that was available, such as
#   the source's funds, or 0 if the reason has no such amount (see `state.transfers.WITH_AVAILABLE`).
# - `decided` has the optional fields that the decision adds to the leg's row in the history, such as {"held": 500}.
Verdict = tuple[Reason, int, Values]
UndoLog = list[tuple[Callable[..., object], tuple[Any, ...]]]  # what to call, and with which arguments

# A global is faster than a member of an enum.
_OK: Final = Reason.OK
_CLOSED: Final = AccountState.CLOSED
_NOTHING_MOVED: Final[Verdict] = (_OK, 0, NO_VALUES)
_FORCED: Final = make_bounds(NO_FLOOR, NO_CEILING, AccountState.OPEN, NO_END)  # an account's bounds under `force`
# (payer, payee, counts_out, counts_in). The first two are the `Bounds` of the source and of the target: floor, ceiling,
# state and `spend_until`. The last two say whether the velocity limits of the source and of the target count the leg.
_Sides = tuple[Bounds, Bounds, bool, bool]


def refusal(reason: Reason, figure: int = 0) -> Verdict:
    return reason, figure, NO_VALUES


class Rules:
    """Decides the legs of one log entry.

    `source` and `target` are account numbers, or NO_ACCOUNT for an unknown id. `unforced` has the accounts whose rules
    apply even to a leg with `force`.
    """

    def __init__(self, recorder: Recorder, reversals: Reversals | None = None) -> None:
        self.undo_log: UndoLog = []
        self._recorder = recorder
        self._accounts = recorder.accounts
        self._holds = recorder.holds
        self._time_ns = recorder.time_ns
        self._reversals = reversals
        self._given = 0  # what the legs of the current chain have paid or reserved so far
        self._is_waterfall = False  # whether the current chain is a waterfall

    def keep(self) -> None:
        """Make the legs so far final, so that `undo` no longer takes them back."""
        self.undo_log.clear()

    def undo(self) -> None:
        """Roll back all legs since the last `keep`, the last one first."""
        while self.undo_log:
            restore, arguments = self.undo_log.pop()
            restore(*arguments)

    # The legs that move or reserve money

    def transfer(
        self, source: int, target: int, amount: int, values: Values, unforced: Container[AccountId] = ()
    ) -> Verdict:
        """Move money (K26)."""
        if (fault := self._fault_of_accounts(source, target, values)) is not None:
            return refusal(fault)
        original = None
        if "reverses" in values:
            assert self._reversals is not None, "these rules were made without reversals"
            original = self._reversals.original(values["reverses"])
            left = 0 if original is None else original.left_for(source, target)
            if amount > left:
                return refusal(Reason.INVALID_REVERSAL, left)
        verdict = self._admit(source, target, amount, values, self._sides(source, target, values, unforced))
        reason, amount, _ = verdict
        if reason is _OK:
            self._move(source, target, amount)
            self.undo_log.append((self._move, (target, source, amount)))
            if original is not None:
                original.take(amount)
                self.undo_log.append((original.give_back, (amount,)))
        return verdict

    def hold(
        self,
        hold_id: TxId,
        caller: str,
        source: int,
        target: int,
        amount: int,
        values: Values,
        unforced: Container[AccountId],
    ) -> Verdict:
        """Reserve money (K38)."""
        if (fault := self._fault_of_accounts(source, target, values)) is not None:
            return refusal(fault)
        holds, time_ns = self._holds, self._time_ns
        if not holds.has_room(caller):
            return refusal(Reason.TOO_MANY_HOLDS)
        sides = self._sides(source, target, values, unforced)
        amount_max = BALANCE_MAX - max(self._accounts.held[source], self._accounts.incoming[target])
        verdict = self._admit(source, target, amount, values, sides, amount_max)
        reason, amount, _ = verdict
        if reason is not _OK:
            return verdict
        if amount:
            expires_ns = expiry_ns(time_ns, values)
            number = holds.placed
            _, _, counts_out, counts_in = sides
            held, captured, parts = amount, 0, 0
            hold = OpenHold(
                hold_id, caller, expires_ns, number, source, target, amount, held, captured, time_ns, parts,
                counts_out, counts_in,
            )  # fmt: skip
            holds.place(hold)
            self.undo_log.append((holds.undo_place, (hold,)))
        return _OK, 0, {"held": amount}

    def link(self, leg: Leg, leg_id: TxId, caller: str, source: int, target: int) -> Verdict:
        """Decide one leg of a chain: a transfer or a hold of what the preceding legs have not covered (K53).

        Every leg carries the amount of the whole chain. If that is 100 and the first source gave 30, the second is
        asked for 70. With `up_to`, a source may give less than that, and leave the rest to the next leg. Without
        `up_to`, a shortfall is refused with INSUFFICIENT_FUNDS, and the figure is what the sources so far could give
        together. A closed or expired source can give nothing. `_pay_target` decides the legs of a waterfall instead.
        """
        values = leg.values
        is_hold = leg.kind is LegKind.HOLD
        if "continues" not in values:
            self._given = 0
            self._is_waterfall = "to_ceiling" in values
        if self._is_waterfall:
            return self._pay_target(source, target, leg.amount - self._given, values)
        if (fault := self._fault_of_accounts(source, target, values, source_may_be_closed=True)) is not None:
            return refusal(fault)
        wanted = leg.amount - self._given
        payer = self._accounts.settings.bounds[source]
        can_pay = payer.state is not _CLOSED and not has_ended(payer.spend_until, self._time_ns)
        if "at_most" in values and values["at_most"] < wanted:
            wanted = values["at_most"]
            if "up_to" not in values:  # No later source pays what exceeds the cap (K58).
                could_give = min(wanted, self._can_give(source, payer, values)) if can_pay else 0
                return refusal(Reason.INSUFFICIENT_FUNDS, self._given + could_give)
        if wanted and can_pay:
            if is_hold:
                reason, figure, decided = self.hold(leg_id, caller, source, target, wanted, values, ())
            else:
                reason, figure, decided = self.transfer(source, target, wanted, values)
        elif wanted and "up_to" not in values:
            reason, figure, decided = refusal(Reason.INSUFFICIENT_FUNDS)
        else:
            reason, figure = _OK, 0
            decided = {"held": 0} if is_hold else NO_VALUES
        if reason is Reason.INSUFFICIENT_FUNDS:
            return refusal(reason, self._given + figure)
        if reason is _OK:
            self._given += effective_amount(figure, decided)
        return reason, figure, decided

    def extend(self, source: int, target: int, amount: int, values: Values) -> Verdict:
        """Add an amount to an open hold, give it a later expiry, or both (K61)."""
        if (fault := self._fault_of_accounts(source, target, values)) is not None:
            return refusal(fault)
        if (hold := self._open_hold(source, target, values)) is None:
            return refusal(Reason.HOLD_NOT_OPEN)
        if hold.extensions >= HOLD_EXTENSIONS_MAX:
            return refusal(Reason.TOO_MANY_HOLD_EXTENSIONS)
        if amount:
            sides = self._sides(source, target, values, ())
            amount_max = BALANCE_MAX - max(self._accounts.held[source], self._accounts.incoming[target], hold.amount)
            verdict = self._admit(source, target, amount, values, sides, amount_max, new_payments=0)
            if verdict[0] is not _OK:
                return verdict
        extended = hold._replace(
            amount=hold.amount + amount,
            held=hold.held + amount,
            expires_ns=extended_expiry_ns(hold.expires_ns, self._time_ns, values),
            extensions=hold.extensions + 1,
        )
        self._remove_hold(hold)
        self._add_hold(extended)
        return _OK, 0, {"held": extended.held}

    def capture(self, source: int, target: int, amount: int, values: Values, unforced: Container[AccountId]) -> Verdict:
        """Move reserved money, and release what is left unless the hold is to stay open (K39).

        An amount of 0 captures all that the hold still reserves.
        """
        if (fault := self._fault_of_accounts(source, target, values)) is not None:
            return refusal(fault)
        hold = self._open_hold(source, target, values)
        keeps_open = "keep_open" in values
        if "beyond_hold" in values:
            # Pay the whole amount as excess if no hold is open, or if the hold allows no more partial captures (K63).
            # The latter stays open. If it ended, its payer could cancel it by using up the HOLD_PARTS_MAX captures.
            if hold is None or (keeps_open and _is_one_part_too_many(hold, amount)):
                return self._capture_beyond(None, source, target, amount, values, unforced)
            if amount > hold.held:
                return self._capture_beyond(hold, source, target, amount, values, unforced)
        if hold is None:
            return refusal(Reason.HOLD_NOT_OPEN)
        if (refused := _refusal_of_part(hold, amount, keeps_open=keeps_open)) is not None:
            return refused
        payer, payee, _, _ = self._sides(source, target, values, unforced)
        if payer.state not in ALLOW_DEBITS or payee.state not in ALLOW_CREDITS:
            return refusal(Reason.ACCOUNT_FROZEN)
        amount = amount or hold.held
        self._move(source, target, amount)
        self.undo_log.append((self._move, (target, source, amount)))
        released = 0 if keeps_open else hold.held - amount
        return _OK, amount, self._reduce(hold, captured=amount, released=released)

    def release(self, source: int, target: int, amount: int, values: Values) -> Verdict:
        """Give reserved money back to the source, whatever the states of the accounts (K39)."""
        if (fault := self._fault_of_accounts(source, target, values)) is not None:
            return refusal(fault)
        if (hold := self._open_hold(source, target, values)) is None:
            return refusal(Reason.HOLD_NOT_OPEN)
        if (refused := _refusal_of_part(hold, amount, keeps_open=True)) is not None:
            return refused
        return _OK, 0, self._reduce(hold, captured=0, released=amount or hold.held)

    def expire(self, hold: OpenHold) -> None:
        """End a hold that is due (K40). That cannot be refused or undone."""
        self._reduce(hold, captured=0, released=hold.held)
        self.keep()

    # Helpers of these legs

    def _capture_beyond(
        self,
        hold: OpenHold | None,
        source: int,
        target: int,
        amount: int,
        values: Values,
        unforced: Container[AccountId],
    ) -> Verdict:
        """Capture all that `hold` has, and admit the excess like a transfer. With None, all is excess (K62, K63)."""
        beyond = amount if hold is None else amount - hold.held
        sides, new_payments = self._sides(source, target, values, unforced), (1 if hold is None else 0)
        # The hold is still open during this test. Otherwise its money could pay for the part beyond it, too.
        reason, figure, decided = self._admit(source, target, beyond, values, sides, new_payments=new_payments)
        if reason is not _OK:
            return reason, figure, {**decided, "beyond": beyond}
        self._count_forced(source, target, beyond, sides, new_payments)
        self._move(source, target, amount)
        self.undo_log.append((self._move, (target, source, amount)))
        of_hold = NO_VALUES if hold is None else self._reduce(hold, captured=hold.held, released=0)
        return _OK, amount, {**of_hold, "beyond": beyond}

    def _pay_target(self, source: int, target: int, still_open: int, values: Values) -> Verdict:
        """Decide a leg of a waterfall: move as much of the unpaid amount `still_open` as the target can take (K57)."""
        fault = self._fault_of_accounts(source, target, values, source_may_be_closed=True, target_may_be_closed=True)
        if fault is not None:
            return refusal(fault)
        bounds = self._accounts.settings.bounds
        payer, payee = bounds[source], bounds[target]
        part = min(still_open, values.get("at_most", still_open), self._can_take(target, payee)) if still_open else 0
        if part < still_open and "to_ceiling" not in values:
            return Reason.CEILING_EXCEEDED, self._given + part, {"left_over": still_open - part}
        if part == 0:
            return _NOTHING_MOVED
        if payer.state is _CLOSED or has_ended(payer.spend_until, self._time_ns):
            return _NOTHING_MOVED if "up_to" in values else refusal(Reason.INSUFFICIENT_FUNDS, self._given)
        if "up_to" in values and payer.state in ALLOW_DEBITS and not self._can_give(source, payer, values):
            return _NOTHING_MOVED  # `_admit` would refuse a frozen target, although no money reaches it.
        counts_out = counts_in = True
        reason, figure, decided = self._admit(source, target, part, values, (payer, payee, counts_out, counts_in))
        if reason is _OK:
            self._move(source, target, figure)
            self.undo_log.append((self._move, (target, source, figure)))
            self._given += figure
        elif reason is Reason.INSUFFICIENT_FUNDS:
            figure += self._given
        return reason, figure, decided

    def _can_give(self, source: int, payer: Bounds, values: Values) -> int:
        """Return the most that the floor and the velocity limits of an account let a leg take from it (K29)."""
        accounts = self._accounts
        balance, held = accounts.balances[source], accounts.held[source]
        funds = available(balance, held, max(payer.floor, 0) if "sweep" in values else payer.floor)
        usages = accounts.usages.get(source)
        return min(funds, allowance(usages, self._time_ns)) if usages else funds

    def _can_take(self, target: int, payee: Bounds) -> int:
        """Return the most that fits below the ceiling of an account, beside its incoming holds (K56)."""
        if payee.state is _CLOSED:
            return 0
        if payee.ceiling == NO_CEILING:
            return BALANCE_MAX
        return max(payee.ceiling - self._accounts.balances[target] - self._accounts.incoming[target], 0)

    def _fault_of_accounts(
        self,
        source: int,
        target: int,
        values: Values,
        *,
        source_may_be_closed: bool = False,
        target_may_be_closed: bool = False,
    ) -> Reason | None:
        """Return why a leg cannot use these accounts (unknown, closed, or in another currency), or None."""
        if source == NO_ACCOUNT or target == NO_ACCOUNT:
            return Reason.INVALID_ACCOUNT
        settings = self._accounts.settings
        bounds = settings.bounds
        if bounds[source].state is _CLOSED and not source_may_be_closed:
            return Reason.ACCOUNT_CLOSED
        if bounds[target].state is _CLOSED and not target_may_be_closed:
            return Reason.ACCOUNT_CLOSED
        currency = self._accounts.currencies.numbers.get(values.get("currency", ""))
        if not currency == settings.currencies[source] == settings.currencies[target]:
            return Reason.CURRENCY_MISMATCH
        return None

    def _sides(self, source: int, target: int, values: Values, unforced: Container[AccountId]) -> _Sides:
        """Return which rules of its accounts apply to a leg."""
        bounds = self._accounts.settings.bounds
        counts = "reverses" not in values  # Velocity limits do not count reversals.
        if "force" not in values:
            return bounds[source], bounds[target], counts, counts
        binds_source, binds_target = self._accounts.ids[source] in unforced, self._accounts.ids[target] in unforced
        payer, payee = bounds[source] if binds_source else _FORCED, bounds[target] if binds_target else _FORCED
        return payer, payee, counts and binds_source, counts and binds_target

    def _admit(
        self,
        source: int,
        target: int,
        amount: int,
        values: Values,
        sides: _Sides,
        amount_max: int = BALANCE_MAX,
        *,
        new_payments: int = 1,
    ) -> Verdict:
        """Test a transfer or a hold against states, bounds and velocity limits. If it passes, the limits count it.

        With OK, the figure is the admitted amount, which `up_to` may have lowered. The limits have then changed, so the
        caller must carry out the whole leg, and may no longer refuse it (M1).

        `amount_max` keeps reserved totals within 64 bits. `new_payments` is 0 if the amount adds to a hold that the
        velocity limits have already counted as a payment.
        """
        accounts = self._accounts
        payer, payee, counts_out, counts_in = sides
        if payer.state not in ALLOW_DEBITS or payee.state not in ALLOW_CREDITS:
            return refusal(Reason.ACCOUNT_FROZEN)
        if has_ended(payer.spend_until, self._time_ns) and "reverses" not in values:
            return refusal(Reason.ACCOUNT_EXPIRED)
        balance, held = accounts.balances[source], accounts.held[source]
        if "up_to" in values:
            amount = min(amount, self._can_give(source, payer, values))
            if amount == 0:
                return _NOTHING_MOVED
        # NO_FLOOR and NO_CEILING are the ends of the 64-bit range. Crossing one gives LIMIT_EXCEEDED (K9, K28).
        if balance - held - amount < payer.floor:
            if payer.floor == NO_FLOOR:
                return refusal(Reason.LIMIT_EXCEEDED)
            return refusal(Reason.INSUFFICIENT_FUNDS, available(balance, held, payer.floor))
        room = payee.ceiling - accounts.balances[target] - accounts.incoming[target]
        if amount > room and payee.ceiling != NO_CEILING:
            return refusal(Reason.CEILING_EXCEEDED, max(room, 0))
        if amount > room or amount > amount_max:
            return refusal(Reason.LIMIT_EXCEEDED)
        if accounts.usages:
            limited_source = source if counts_out else NO_ACCOUNT
            limited_target = target if counts_in else NO_ACCOUNT
            return self._count(limited_source, limited_target, amount, new_payments)
        return _OK, amount, NO_VALUES

    def _count(self, source: int, target: int, amount: int, new_payments: int) -> Verdict:
        """Count a payment in both accounts' velocity limits, or refuse it and count nothing (K43). Skip NO_ACCOUNT."""
        usages = self._accounts.usages
        changes = list[tuple[int, Usages]]()
        for number, direction in ((source, "out"), (target, "in")):
            if number in usages:
                after = counted(usages[number], direction, amount, new_payments, self._time_ns, self._holds.placed)
                if after is None:  # The used amount would overflow 64 bits.
                    return refusal(Reason.LIMIT_EXCEEDED)
                if isinstance(after, LimitUse):
                    return Reason.VELOCITY_EXCEEDED, 0, {"exceeded": pack_use(after)}
                changes.append((number, after))
        for number, after in changes:
            self._replace_usages(number, after)
        return _OK, amount, NO_VALUES

    def _count_forced(self, source: int, target: int, amount: int, sides: _Sides, new_payments: int) -> None:
        """Count an amount in the limits that `force` has skipped. Otherwise a forced excess would use up no limit."""
        usages, time_ns = self._accounts.usages, self._time_ns
        _, _, is_counted_out, is_counted_in = sides
        for number, direction, is_counted in ((source, "out", is_counted_out), (target, "in", is_counted_in)):
            if number in usages and not is_counted:
                after = counted_by_force(usages[number], direction, amount, new_payments, time_ns, self._holds.placed)
                self._replace_usages(number, after)

    def _open_hold(self, source: int, target: int, values: Values) -> OpenHold | None:
        """Return the hold that a leg names, if it is open and has these accounts."""
        hold = self._holds.find(values["hold"])
        # A hold can still be here after its expiry, if more holds were due than one entry may end.
        if hold is None or hold.source != source or hold.target != target or is_due(hold.expires_ns, self._time_ns):
            return None
        return hold

    def _remove_hold(self, hold: OpenHold) -> None:
        self._holds.remove(hold)
        self.undo_log.append((self._holds.add, (hold,)))

    def _add_hold(self, hold: OpenHold) -> None:
        self._holds.add(hold)
        self.undo_log.append((self._holds.remove, (hold,)))

    def _reduce(self, hold: OpenHold, *, captured: int, released: int) -> Values:
        """Take money out of a hold, which ends if nothing is left. Return the values that its row gets."""
        left = hold.held - captured - released
        self._remove_hold(hold)
        if left:
            self._add_hold(hold._replace(held=left, captured=hold.captured + captured, parts=hold.parts + 1))
        if not released:
            return {"held": left}
        if self._accounts.usages:
            self._give_back(hold, released, is_unused=not (left or captured or hold.captured))
        return {"held": left, "released": released}

    def _give_back(self, hold: OpenHold, amount: int, *, is_unused: bool) -> None:
        """Return what a hold has released to the velocity limits that counted it (K44).

        `is_unused` says that the hold has ended without any capture. It then no longer counts as a payment, either.
        """
        usages = self._accounts.usages
        for number, direction, counts in ((hold.source, "out", hold.counts_out), (hold.target, "in", hold.counts_in)):
            if counts and number in usages:
                after = given_back(usages[number], direction, hold.number, amount, int(is_unused), self._time_ns)
                self._replace_usages(number, after)

    def _replace_usages(self, number: int, after: Usages) -> None:
        usages = self._accounts.usages
        self.undo_log.append((usages.__setitem__, (number, usages[number])))
        usages[number] = after

    def _move(self, source: int, target: int, amount: int) -> None:
        balances = self._accounts.balances
        balances[source] -= amount
        balances[target] += amount

    # The legs that move and reserve no money

    def without_money(self, leg: Leg) -> Verdict:
        """Decide an `open`, `update`, `check`, `currency` or `close_period` (K27, K30 to K32, K45)."""
        number = self._accounts.numbers.get(leg.source)
        figure = 0
        if leg.kind is LegKind.CURRENCY:
            reason = self._add_currency(leg.values)
        elif leg.kind is LegKind.CLOSE_PERIOD:
            reason = self._close_period(leg.values["last_day"])
        elif leg.kind is LegKind.OPEN:
            reason = self._open(leg.source, number, leg.values)
        elif number is None:
            reason = Reason.INVALID_ACCOUNT
        elif leg.kind is LegKind.UPDATE:
            reason = self._update(number, leg.values)
        else:
            assert leg.kind is LegKind.CHECK, f"{leg} is malformed"
            reason, figure = self._check(number, leg.values)
        return reason, figure, NO_VALUES

    def _open(self, account: AccountId, number: int | None, values: Values) -> Reason:
        accounts = self._accounts
        currency = accounts.currencies.numbers.get(values.get("currency", ""))
        if number is not None:
            is_accepted = "exist_ok" in values and accounts.settings.currencies[number] == currency
            return Reason.OK if is_accepted else Reason.ACCOUNT_EXISTS
        if currency is None:
            return Reason.UNKNOWN_CURRENCY
        bounds, labels = _updated_bounds(DEFAULT_BOUNDS, values), values.get("account_labels", "")
        accounts.open(account, 0, self._recorder.index, self._recorder.time_ns, currency, bounds, labels)
        self.undo_log.append((accounts.undo_open, ()))
        if "velocity" in values:
            self._set_limits(accounts.numbers[account], values["velocity"])
        return Reason.OK

    def _update(self, number: int, values: Values) -> Reason:
        accounts, settings = self._accounts, self._accounts.settings
        old_bounds, old_labels = settings.bounds[number], settings.labels[number]
        bounds = _updated_bounds(old_bounds, values)
        is_in_use = accounts.balances[number] or accounts.held[number] or accounts.incoming[number]
        if bounds.state is AccountState.CLOSED and is_in_use:
            return Reason.ACCOUNT_NOT_EMPTY
        labels = update_labels(old_labels, values["account_labels"]) if "account_labels" in values else old_labels
        if not labels_fit(labels):
            return Reason.TOO_MANY_LABELS
        self.undo_log.append((accounts.update, (number, old_bounds, old_labels, settings.updated_indexes[number])))
        accounts.update(number, bounds, labels, self._recorder.index)
        if "velocity" in values:
            self._set_limits(number, values["velocity"])
        return Reason.OK

    def _set_limits(self, number: int, packed: str) -> None:
        accounts, recorder = self._accounts, self._recorder
        old = accounts.usages.get(number, ())
        self.undo_log.append((accounts.set_usages, (number, old)))
        accounts.set_usages(number, with_limits(old, unpack_limits(packed), recorder.time_ns, recorder.holds.placed))

    def _check(self, number: int, values: Values) -> tuple[Reason, int]:
        accounts = self._accounts
        balance, held, bounds = accounts.balances[number], accounts.held[number], accounts.settings.bounds[number]
        funds = 0 if has_ended(bounds.spend_until, self._time_ns) else available(balance, held, bounds.floor)
        for name, actual in (("balance", balance), ("available", funds)):
            if not values.get(f"{name}_min", actual) <= actual <= values.get(f"{name}_max", actual):
                return Reason.CHECK_FAILED, actual
        return Reason.OK, 0

    def _add_currency(self, values: Values) -> Reason:
        currencies = self._accounts.currencies
        new = currency_of_leg(values)
        if (existing := currencies.find(new.code)) is not None:
            return Reason.OK if existing == new else Reason.CURRENCY_EXISTS
        if new.is_default and currencies.by_number[DEFAULT_NUMBER].code:
            return Reason.CURRENCY_EXISTS
        if not new.is_default and len(currencies.by_number) >= CURRENCIES_MAX:
            return Reason.TOO_MANY_CURRENCIES
        currencies.add(new)
        self.undo_log.append((currencies.undo_add, (new,)))
        return Reason.OK

    def _close_period(self, last_day: str) -> Reason:
        recorder, periods = self._recorder, self._recorder.periods
        if last_day <= periods.last_day:
            return Reason.OK
        if recorder.time_ns < ended_everywhere_ns(last_day):
            return Reason.PERIOD_NOT_OVER
        self.undo_log.append((periods.replace, (periods.closings,)))
        periods.replace((*periods.closings, Closing(last_day, recorder.index, recorder.time_ns)))
        return Reason.OK


def _refusal_of_part(hold: OpenHold, amount: int, *, keeps_open: bool) -> Verdict | None:
    """Return why a leg may not take this amount out of a hold, or None. An amount of 0 means all that is held."""
    if amount > hold.held:
        return refusal(Reason.HOLD_EXCEEDED, hold.held)
    if keeps_open and _is_one_part_too_many(hold, amount):
        return refusal(Reason.TOO_MANY_HOLD_PARTS)
    return None


def _is_one_part_too_many(hold: OpenHold, amount: int) -> bool:
    """Whether taking this amount would leave the hold open after more than HOLD_PARTS_MAX captures and releases."""
    return 0 < amount < hold.held and hold.parts >= HOLD_PARTS_MAX


def _updated_bounds(old: Bounds, values: Values) -> Bounds:
    return make_bounds(
        values.get("floor", old.floor),
        values.get("ceiling", old.ceiling),
        values.get("state", old.state),
        values.get("spend_until", old.spend_until),
    )
