"""Check the money invariants on a ledger's history, without the reference bank.

This checker takes the outcome of each row as given, tracks the resulting balances, holds and settings, and checks that
no leg broke an invariant. So it also finds a bug that the ledger and the reference bank share.

A violation names its rule by the id in docs/reference/guarantees.md (M) or docs/reference/rules.md (K):

    M2    floors and ceilings                K53   what a chain takes
    M5    atomic transactions                K54   `spend_until`
    M6    one currency for both accounts     K57   what a waterfall pays
    M7    closed and frozen accounts         K58   the cap of a leg (`at_most`)
    M9    the amounts and expiry of holds    K62   captures beyond a hold
    M10   velocity limits

The expiry of a hold has a row, too. These are some of a row's optional fields:
- `asked` is the requested amount.
- `held` is what the hold still reserves after the row.
- `beyond` is the part of a capture that the hold did not cover.
- `hold` is the id of the hold that the row changes. A capture that took nothing from its hold has `named_hold` instead.

Limits: `force` skips only the rules of the accounts that the caller manages. A row does not say which those are, so
this checker lets a forced leg skip the rules of both its accounts.
"""

from collections.abc import Collection, Iterator, Sequence
from typing import Any, Final

import attrs

from bankd.core.ledger.commands import AccountRecord, TransferRecord
from bankd.core.velocity import unpack_limits
from bankd.simulator.reference.limits import key_of, period_end_ns
from bankd.simulator.reference.values import Leg
from bankd.simulator.world.checkers.records import NodeRecord
from bankd.types import NO_CEILING, NO_END, LegKind, Reason
from bankd.values.velocity_limits import Limit

LIFETIME_FIELDS: Final = {"expires_in_ms", "never_expires"}
SETTINGS: Final = ("floor", "ceiling", "state", "spend_until")

Broken = Iterator[tuple[str, str]]  # the invariant, and how it is broken


@attrs.define(eq=False)
class _Payment:
    """An amount that velocity limits may count: a transfer, a hold, or a later addition to a hold.

    The `amount` of a hold grows with each addition, and shrinks when money is released. Captured money stays in it.
    """

    row: TransferRecord
    amount: int
    held: int = 0
    expires_ns: int | None = None
    adds_to: "_Payment | None" = None  # the open hold that this row adds to; limits count both as one payment


def check_invariants(
    node: NodeRecord, opened: Sequence[AccountRecord], rows: Sequence[TransferRecord], created: Collection[str]
) -> None:
    """Check all rows of a ledger, in their order.

    `opened` has all customer accounts. `created` names the accounts opened by `CreateAccount` rather than by a leg.
    """
    for invariant, text in (*_broken_transactions(rows), *_Tracker(opened, set(created)).check_rows(rows)):
        raise node.violation(invariant, text)


def _broken_transactions(rows: Sequence[TransferRecord]) -> Broken:
    """Check atomicity (M5): a header row is followed by all its legs, at one index, and all or none took effect."""
    for position, header in enumerate(rows):
        if header.kind is LegKind.TRANSACTION:
            count, took_effect = header.optional["legs"], header.reason is Reason.OK
            legs = [
                (leg.tx_id, leg.index, leg.reason is Reason.OK) for leg in rows[position + 1 : position + 1 + count]
            ]
            expected = [(f"{header.tx_id}#{number}", header.index, took_effect) for number in range(1, count + 1)]
            if legs != expected:
                yield "M5", f"{header.tx_id} has {count} legs and is {header.reason.name}, and is followed by {legs}"


def _lifetime(row: TransferRecord) -> Leg:
    """Return a leg with only the expiry fields of this row, to compute when its hold expires."""
    return Leg(row.kind, **{name: row.optional[name] for name in row.optional.keys() & LIFETIME_FIELDS})


def _credit_has_expired(account: dict[str, Any], row: TransferRecord) -> bool:
    return bool(account["spend_until"] != NO_END and account["spend_until"] <= row.time_ns)


def _is_counted_with_hold(payment: _Payment, counted: Collection[_Payment]) -> bool:
    """Whether the payment adds to a hold that a velocity limit counts already.

    A forced hold is treated as counted, although this checker never puts it into `counted`. The ledger does count such
    a hold for an account that the caller does not manage, and then subtracts its releases from the limit's usage. If
    the checker counted the additions but missed those releases, it could report a false violation.
    """
    hold = payment.adds_to
    return hold is not None and (hold in counted or "force" in hold.row.optional)


class _Tracker:
    """Tracks balances, holds and limits through the rows that took effect, and yields each broken invariant."""

    def __init__(self, opened: Sequence[AccountRecord], existing: set[str]) -> None:
        defaults = {"held": 0, "incoming": 0, "floor": 0, "ceiling": NO_CEILING, "state": "open"}
        defaults["spend_until"] = NO_END
        self._accounts: dict[str, dict[str, Any]] = {
            record.account: {"balance": record.initial_balance, **defaults} for record in opened
        }
        self._currencies = {record.account: record.currency for record in opened}
        self._existing = existing
        self._holds: dict[str, _Payment] = {}
        # by account and limit: the payments counted since the limit was set
        self._counted: dict[str, dict[Limit, list[_Payment]]] = {}
        self._chain_remaining = 0  # what the earlier legs of the present chain have not taken
        self._passed_over = ""  # an earlier account of that chain which could have given or taken more
        self._is_waterfall = False

    def check_rows(self, rows: Sequence[TransferRecord]) -> Broken:
        """Apply and check each row by what it does: it pays, places a hold, changes a hold, or changes settings.

        Refused rows are skipped, and so are rows without a source, such as headers. A leg of a chain is also checked
        against the earlier legs of that chain.
        """
        for row in rows:
            if row.reason is not Reason.OK or not row.source:
                continue
            if row.source not in self._accounts or (row.target and row.target not in self._accounts):
                yield "M6", f"{row.tx_id} took effect with an account that was never opened: {row}"
            elif row.target and not self._currencies[row.source] == self._currencies[row.target] == row.currency:
                yield "M6", f"{row.tx_id} moved {row.currency} between accounts of another currency"
            elif row.kind is LegKind.TRANSFER or "named_hold" in row.optional:  # It pays without using a hold.
                yield from self._move_and_reserve(row, 0)
                yield from self._check_bounds_and_limits(_Payment(row, row.amount))
            elif row.kind is LegKind.HOLD and (held := row.optional["held"]):
                self._holds[row.tx_id] = _Payment(row, held, held, _lifetime(row).expiry_ns(row.time_ns))
                yield from self._move_and_reserve(row, held)
                yield from self._check_bounds_and_limits(self._holds[row.tx_id])
            elif "hold" in row.optional:
                yield from self._change_hold(row)
            elif row.kind is LegKind.UPDATE or (row.kind is LegKind.OPEN and row.source not in self._existing):
                yield from self._apply_settings(row)
            if row.optional.keys() & {"up_to", "continues", "to_ceiling", "at_most"}:
                yield from self._check_chain(row)

    def _check_chain(self, row: TransferRecord) -> Broken:
        """Check that a chain takes no more than its amount, and uses an account only after exhausting the earlier ones.

        A *chain* is a run of legs that share one amount: each leg takes from what the earlier legs left. A *waterfall*
        is a chain that fills its targets up to their ceilings. Each leg but the first has the flag `continues`.
        """
        if "continues" not in row.optional:
            self._chain_remaining, self._passed_over = row.optional["asked"], ""
            self._is_waterfall = "to_ceiling" in row.optional
        # A leg must take all that remains, unless it has the flag that allows a partial amount.
        rule, partial_flag = ("K57", "to_ceiling") if self._is_waterfall else ("K53", "up_to")
        taken = row.amount + row.optional.get("held", 0)
        if taken > self._chain_remaining or (taken < self._chain_remaining and partial_flag not in row.optional):
            yield rule, f"{row.tx_id} took {taken}, and {self._chain_remaining} was still open"
        if taken and self._passed_over:
            left = "room" if self._is_waterfall else "money"
            yield rule, f"{row.tx_id} took {taken} from {row.source}, although {self._passed_over} had {left} left"
        if taken > row.optional.get("at_most", taken):
            yield "K58", f"{row.tx_id} took {taken}, which is more than its cap of {row.optional['at_most']}"
        self._chain_remaining -= taken
        if taken != row.optional.get("at_most"):  # A leg that has reached its cap need not exhaust its account.
            self._passed_over = self._passed_over or self._not_exhausted(row)

    def _not_exhausted(self, row: TransferRecord) -> str:
        """Return the leg's source if it certainly could have given more, and otherwise "".

        In a waterfall, return the leg's target instead, if it certainly could have taken more.
        """
        if self._is_waterfall:
            target = self._accounts.get(row.target)
            if target is None or target["state"] == "closed":
                return ""
            return row.target if target["balance"] + target["incoming"] < target["ceiling"] else ""
        source = self._accounts.get(row.source)
        if (
            source is None
            or source["state"] == "closed"
            or _credit_has_expired(source, row)
            or self._counted.get(row.source)  # A velocity limit may have kept it from giving more.
        ):
            return ""
        return row.source if source["balance"] - source["held"] > max(source["floor"], 0) else ""

    def _apply_settings(self, row: TransferRecord) -> Broken:
        self._existing.add(row.source)
        account = self._accounts[row.source]
        account |= {name: row.optional[name] for name in SETTINGS if name in row.optional}
        if "velocity" in row.optional:
            # A new limit keeps the payments of an old one with the same direction, period and UTC offset (`key_of`).
            before = {key_of(limit): payments for limit, payments in self._counted.get(row.source, {}).items()}
            limits = unpack_limits(row.optional["velocity"])
            self._counted[row.source] = {limit: before.get(key_of(limit), []) for limit in limits}
        if account["state"] == "closed" and (account["balance"] or account["held"] or account["incoming"]):
            yield "M7", f"{row.tx_id} closed {row.source}, which had {account}"

    def _check_bounds_and_limits(self, payment: _Payment) -> Broken:
        """Check the bounds and the limits of the accounts, which the payment has changed already."""
        row = payment.row
        source, target = self._accounts[row.source], self._accounts[row.target]
        # Reversals and forced legs are not counted, except for the part of a capture that goes beyond its hold.
        if not (row.reverses or row.optional.get("force")) or "beyond" in row.optional:
            yield from self._count_in_limits(payment, row.source, "out")
            yield from self._count_in_limits(payment, row.target, "in")
        if row.optional.get("force"):
            return
        lowest, highest = source["balance"] - source["held"], target["balance"] + target["incoming"]
        if lowest < source["floor"] or highest > target["ceiling"]:
            yield "M2", f"{row.tx_id} left {row.source} with {source}, and {row.target} with {target}"
        if not row.reverses and _credit_has_expired(source, row):
            yield "K54", f"{row.tx_id} spent from {row.source} at {row.time_ns}, which had {source}"

    def _count_in_limits(self, payment: _Payment, name: str, direction: str) -> Broken:
        """Add a payment to the current period of each "in" or "out" limit of the account `name`, and check the limit.

        An addition to a hold counts towards a limit's amount, but not as another payment.
        """
        for limit, payments in self._counted.get(name, {}).items():
            if limit.direction != direction:
                continue
            if payments and period_end_ns(limit, payments[-1].row.time_ns) <= payment.row.time_ns:
                payments.clear()
            payments.append(payment)
            # `_change_hold` includes each addition in its hold's `amount`. So skip the additions to a hold that is
            # counted, or they would count twice. Also skip fully released holds, whose amount is 0.
            separate = [paid for paid in payments if paid.amount and not _is_counted_with_hold(paid, payments)]
            amounts = [paid.amount for paid in separate]
            count = sum([paid.adds_to is None for paid in separate])
            exceeds_amount = limit.amount is not None and sum(amounts) > limit.amount
            exceeds_count = limit.count is not None and count > limit.count and payment.adds_to is None
            if (exceeds_amount or exceeds_count) and not payment.row.optional.get("force"):
                yield "M10", f"{payment.row.tx_id} takes {name} to the payments {amounts}, and it has {limit}"

    def _change_hold(self, row: TransferRecord) -> Broken:
        """Check and apply a capture, release, extension or expiry of a hold."""
        hold_id, released = row.optional["hold"], row.optional.get("released", 0)
        hold = self._holds.get(hold_id)
        row_name = f"{row.tx_id or 'an expiry'} at {row.index}"
        if hold is None or not hold.held or (hold.row.source, hold.row.target) != (row.source, row.target):
            yield "M9", f"{row_name} changes {hold_id}, which is no open hold of its accounts"
            return
        expires_ns = hold.expires_ns
        beyond = row.optional.get("beyond", 0)
        # From its expiry time on, a hold can only expire. Before that time, it must not.
        is_due = expires_ns is not None and expires_ns <= row.time_ns
        if is_due != (row.kind is LegKind.EXPIRE):
            yield "M9", f"{row_name} has the time {row.time_ns}, and {hold_id} is due at {expires_ns or 'no time'}"
        # An extension adds its requested amount to the hold, and a capture adds the part that goes beyond the hold.
        # `growth` is the net change of what the hold reserves.
        added = row.optional.get("asked", 0) if row.kind is LegKind.EXTEND else beyond
        growth = added - row.amount - released
        if row.optional["held"] < 0 or row.optional["held"] != hold.held + growth:
            yield "M9", f"{hold_id} held {hold.held} before {row}"
        if beyond and (released or row.optional["held"]):
            yield "K62", f"{row_name} goes beyond {hold_id}, and does not take all that it held"
        hold.amount += added - released
        hold.held = row.optional["held"]
        hold.expires_ns = _lifetime(row).extended_ns(expires_ns, row.time_ns)
        yield from self._move_and_reserve(row, growth)
        if added:
            yield from self._check_bounds_and_limits(_Payment(row, added, adds_to=hold))

    def _move_and_reserve(self, row: TransferRecord, reserved: int) -> Broken:
        """Move the money of a row, and change what is reserved. Check that the states of its accounts allow this."""
        source, target = self._accounts[row.source], self._accounts[row.target]
        source["balance"] -= row.amount
        target["balance"] += row.amount
        source["held"] += reserved
        target["incoming"] += reserved
        states = source["state"], target["state"]
        is_frozen = states[0] in ("no-debits", "frozen") or states[1] in ("no-credits", "frozen")
        # A freeze does not stop a forced leg, or a row that neither moves money nor reserves more, such as a release.
        is_exempt = row.optional.get("force") or not (row.amount or reserved > 0)
        if "closed" in states or (is_frozen and not is_exempt):
            yield "M7", f"{row.tx_id or 'an expiry'} changed an account that is {states[0]} and one that is {states[1]}"
