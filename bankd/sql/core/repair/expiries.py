"""Reproduce the original effect of lost payments on holds, although the payments are resent at a later time.

replaying.py resends the lost payments, and asks `Expiries` what to do about their holds. The old bank may or may not
have paid an entry that is still pending. For a hold, there are two cases:

- The bank has lost the hold. Resending it starts a new lifetime. If the original lifetime is over, the repair inserts a
  `Release` among the resent payments, at the point where the hold had expired.
- The hold is a *survivor*: the restored bank has it. But it may have expired since, and the bank would then refuse the
  lost legs that name it. So they are *adapted*. A capture gets `beyond_hold`, which lets it pay without an open hold.
  It keeps its amount and its id, so refunds still find it. A release or an extension is replaced by a check that always
  passes. If a lost payment had ended the hold, the repair also writes a marker transaction with the id
  `lost_end_id(hold)`. The client's `settle` looks for that marker, and does not charge again.

Two kinds of rows in `bankd_checkpoints` keep what a later run could not work out:

- `expired:HOLD` says after which payment a hold is released. It is stored before the payments are resent, because
  resending overwrites their original times. It stays, because another restore of the bank can lose the release.
- `changed:ID` says how much an adapted payment had taken from each hold, and when the hold was due. The expired hold in
  the bank does not show that.
"""

import json
import secrets
from bisect import bisect_left
from collections.abc import Iterator, Mapping, Sequence
from itertools import accumulate
from typing import Any, Final

import attrs

from bankd.client import Hold, Leg, Transaction, TransactionRequest, legs
from bankd.client.rules.repair_ids import lost_end_id, repeated_expiry_id, spare_id
from bankd.client.rules.rows import REPEATED_EXPIRY_MEMO, has_expired, transaction_id
from bankd.sql.core import requests
from bankd.sql.core.bank import Bank
from bankd.sql.core.database import FORMAT, to_json
from bankd.sql.core.entries import Entry, State
from bankd.sql.core.repair.run import Run
from bankd.sql.core.resending import Senders
from bankd.sql.core.sender import Sender
from bankd.types import BALANCE_MAX, EXPIRES_IN_MS_DEFAULT, PAYMENT_KINDS, HoldState, LegKind

_RELEASE_PREFIX: Final = "expired:"  # followed by the id of a hold
_CHANGE_PREFIX: Final = "changed:"  # followed by the id of a payment
_NEVER_NS: Final = 2**63
_EXPIRED: Final = (HoldState.DUE, HoldState.EXPIRED)


@attrs.frozen
class Release(Entry):
    """The release that replaces the expiry of a lost hold. It is sent like an entry, but is not in `bankd_outbox`."""

    hold: str


@attrs.define
class _HoldHistory:
    """What the lost payments did to one hold, judged by their original times."""

    leg: Leg  # the first lost leg that places the hold or refers to it
    position: int  # of that leg's payment, among the lost ones
    survivor: Hold | None  # the hold in the restored bank; None if the bank has lost it
    due_ns: int  # its original expiry time, or _NEVER_NS
    is_ended: bool = False  # by a capture or a release
    # The position of the last lost payment that used the hold while it was open. The release must come after it. Times
    # alone cannot ensure that, because an earlier resend may have overwritten some of them with times after `due_ns`.
    last_open_position: int = 0
    # What each adapted payment had captured or released, less its extensions, by the id of the payment.
    taken: dict[str, int] = attrs.field(factory=dict)

    @property
    def left(self) -> int:
        """What the survivor would still hold after the resent payments."""
        assert self.survivor is not None, "only a survivor's legs are replaced"
        return _left_of(self.survivor, self.taken)


@attrs.define(eq=False)
class Expiries:
    """The holds that the lost payments name. Call `read` first."""

    _run: Run
    _bank: Bank
    _lost: Senders  # the lost payments in their original order, each with the sender of its outbox
    _histories: dict[str, _HoldHistory] = attrs.field(factory=dict)
    _changes: dict[str, dict[str, Any]] = attrs.field(factory=dict)  # the `changed:` rows, by hold and payment
    _ended: set[str] = attrs.field(factory=set)  # the holds whose marker this run has written, or would write
    _now_ns: int = 0  # by the bank's clock; 0 until it is first needed

    async def read(self, senders: Sequence[Sender[Any]]) -> None:
        """Build the history of each hold from the lost payments, and from the `changed:` rows of earlier runs."""
        lost_ids = {entry.tx_id for entry in self._lost}
        for sender in senders:
            for tx_id, row in (await sender.entries.database.rows_named(_CHANGE_PREFIX)).items():
                for hold, change in json.loads(row)["holds"].items():
                    if tx_id in lost_ids:  # Its amount counts only after it is resent again (`record_changes`).
                        change["taken"] = 0
                    self._changes.setdefault(hold, {})[tx_id] = change
        for position, entry in enumerate(self._lost):
            for _, hold, leg in _legs_of_holds(entry):
                history = await self._history_of(hold, leg, position)
                paid_ns = self._paid_ns(entry, hold)
                _apply(history, leg, paid_ns)
                if paid_ns < history.due_ns:
                    history.last_open_position = position
                self._now_ns = self._now_ns or await _bank_time_ns(self._bank, entry)
            self._run.report("reading the lost payments", position + 1, len(self._lost))

    def _paid_ns(self, entry: Entry, hold: str) -> int:
        """Return the original time of a payment, to compare it with the time when the hold was due.

        Two results stand in for a time that is not known:

        - 0, which is before every expiry, if an earlier run has adapted the payment. Resending may have overwritten the
          payment's time, but its `changed:` row proves that the hold was still open.
        - _NEVER_NS, which is after every expiry, for a pending entry.
        """
        if entry.tx_id in self._changes.get(hold, ()):
            return 0
        return _NEVER_NS if entry.state == State.PENDING else entry.bank_ns

    async def _history_of(self, hold: str, leg: Leg, position: int) -> _HoldHistory:
        """Return the history of a hold. At the first call, start it from the bank's record and the stored changes."""
        if hold not in self._histories:
            survivor = await self._bank.get_hold(hold)
            # A lost hold gets its expiry later, from the leg that places it.
            due_ns = 0 if survivor is None else (survivor.expires_ns or _NEVER_NS)
            history = self._histories[hold] = _HoldHistory(leg, position, survivor, due_ns)
            for tx_id, change in self._changes.get(hold, {}).items():
                history.taken[tx_id] = change["taken"]
                history.due_ns = max(history.due_ns, change["due_ns"])
        return self._histories[hold]

    async def _store(self, sender: Sender[Any], prefix: str, rows: dict[str, Any]) -> None:
        if rows and not self._run.is_dry:
            async with sender.entries.transaction() as session:
                for name, row in sorted(rows.items()):
                    await sender.entries.database.put_checkpoint(session, prefix + name, row)

    async def releases(self, senders: Sequence[Sender[Any]]) -> dict[str, list[Entry]]:
        """Return the releases to insert among the lost payments, by the id of the payment that they follow.

        The key "" has the releases that must be sent before the first payment.
        """
        lost_ids = {entry.tx_id for entry in self._lost}
        releases: dict[str, list[Entry]] = {}
        for sender in senders:
            for hold, row in sorted((await self._stored_releases(sender, lost_ids)).items()):
                if row["after"] in lost_ids:
                    releases.setdefault(row["after"], []).append(_release(hold, row))
                elif (placed := await self._bank.get_hold(hold)) is not None and placed.state == HoldState.OPEN:
                    # The bank has the payment that the release should follow, but not the release.
                    releases.setdefault("", []).append(_release(hold, row))
        return releases

    async def _stored_releases(self, sender: Sender[Any], lost_ids: set[str]) -> dict[str, Any]:
        """Store an `expired:` row for each lost hold of an outbox that needs a release. Return all rows, by hold id."""
        database = sender.entries.database
        lost = list(self._lost)
        stored = {hold: json.loads(row) for hold, row in (await database.rows_named(_RELEASE_PREFIX)).items()}
        # `times[i]` is the latest time of the lost payments up to position i. Unlike their own times, this list is
        # certain to be sorted, as bisect needs.
        times = list(accumulate((entry.bank_ns for entry in lost), max))
        new = {}
        for hold, history in self._histories.items():
            # A hold needs a release if resending places it again, and its original lifetime is over by now.
            is_placed_again = history.survivor is None and history.leg.kind is LegKind.HOLD
            is_overdue = not history.is_ended and history.due_ns <= max(self._now_ns, times[-1])
            is_stored = hold in stored and stored[hold]["after"] in lost_ids
            if not is_placed_again or not is_overdue or is_stored:
                continue
            placing_payment = lost[history.position]
            if self._lost[placing_payment] is sender:  # The row belongs in the outbox that has placed the hold.
                # Put the release before the first payment that was made after the hold became due. The search starts
                # after the last payment that found the hold open, because that payment needs the hold.
                release_position = bisect_left(times, history.due_ns, history.last_open_position + 1)
                last_before = lost[release_position - 1]
                accounts = {"source": history.leg.source, "target": history.leg.target}
                new[hold] = {"after": last_before.tx_id, "currency": history.leg.values.get("currency", ""), **accounts}
        await self._store(sender, _RELEASE_PREFIX, new)
        return stored | new

    def was_bypassed(self, hold: str) -> bool:
        """Whether an earlier run has resent a payment without this hold, because it had expired."""
        return hold in self._changes

    async def held_before(self, entry: Entry, hold: Hold) -> int:
        """Return what a hold, which has expired by now, reserved just before `entry` was originally paid.

        `entry` must be the next payment to resend. The bank's own figures lack the effect of the adapted payments.
        """
        if (history := self._histories.get(hold.id)) is not None:
            due_ns = history.due_ns
        else:
            changes = self._changes.get(hold.id, {})
            due_ns = max([hold.expires_ns or 0, *(change["due_ns"] for change in changes.values())])
        return await self._left(hold) if self._paid_ns(entry, hold.id) < due_ns else 0

    async def left_for_pending(self, hold: Hold) -> int:
        """Return what a pending entry could capture of a hold if the hold had not expired."""
        # If a repair has sent a `Release` in place of the expiry, the amount that it released is what was left.
        released = sum(row.released or 0 for row in hold.rows if row.memo == REPEATED_EXPIRY_MEMO)
        return released or await self._left(hold)

    async def _left(self, hold: Hold) -> int:
        """Return what the payments that were resent so far have left of an expired hold."""
        # Nothing is left if a resent payment had ended the hold. This run or an earlier one has then written a marker.
        if hold.id in self._ended:
            return 0
        if self.was_bypassed(hold.id) and await self._bank.get_transaction(lost_end_id(hold.id)) is not None:
            return 0
        stored = {tx_id: change["taken"] for tx_id, change in self._changes.get(hold.id, {}).items()}
        taken = self._histories[hold.id].taken if hold.id in self._histories else stored
        return max(_left_of(hold, taken), 0)

    async def read_again(self, entries: Sequence[Entry]) -> None:
        """Read the holds of these payments again. One may have expired during the repair."""
        for hold in {hold for entry in entries for _, hold, _ in _legs_of_holds(entry)}:
            self._histories[hold].survivor = await self._bank.get_hold(hold)

    async def adapted(self, entry: Entry) -> Entry:
        """Return the entry with the legs that name expired survivors adapted, as the module's docstring describes.

        Call this only for an entry that the old bank is known to have paid, because `beyond_hold` charges the payer
        even though the hold has ended.
        """
        expired = {}  # the legs to adapt, by their numbers
        for number, hold, leg in _legs_of_holds(entry):
            # `read` has seen only the lost payments, so the hold of a pending entry may have no history yet.
            await self._history_of(hold, leg, position=0)
            self._now_ns = self._now_ns or await _bank_time_ns(self._bank, entry)
            if self._needs_adapting(hold, leg):
                expired[number] = leg
        if not expired:
            return entry
        if (payment := await self._bank.get_transaction(entry.tx_id)) is not None:  # A run before a crash has sent it.
            return as_resent(entry, payment)
        is_pending = entry.state == State.PENDING
        if is_pending and any(leg.kind is LegKind.CAPTURE and "rest" in leg.values for leg in expired.values()):
            return entry  # It captures the rest, and neither the outbox nor the bank knows how much that was.
        amounts = [] if is_pending else json.loads(entry.amounts_json)
        # The check that replaces a release or an extension needs an account. A tenant, which is a caller that is
        # restricted to some accounts, must name one of its own.
        accounts = {number: self._run.own_account([leg]) or leg.source for number, leg in expired.items()}
        return _without_holds(entry, accounts, amounts)

    async def record_changes(self, resent: Senders) -> None:
        """Store the `changed:` rows of these payments, and write the marker of each expired hold that they had ended.

        Raises NotAllowed if the caller is a tenant, and the id of such a hold lacks its id prefix.
        """
        rows: dict[Sender[Any], dict[str, Any]] = {}
        by_hold: dict[str, list[Leg]] = {}
        for entry, sender in resent.items():
            for hold, hold_legs in self._adapted_legs_by_hold(entry).items():
                history = self._histories[hold]
                history.taken[entry.tx_id] = sum(map(_taken_by, hold_legs))
                row = rows.setdefault(sender, {}).setdefault(entry.tx_id, {"holds": {}})
                row["holds"][hold] = {"taken": history.taken[entry.tx_id], "due_ns": history.due_ns}
                by_hold.setdefault(hold, []).extend(hold_legs)
        for sender, changes in rows.items():
            await self._store(sender, _CHANGE_PREFIX, changes)
        markers = []
        for hold, hold_legs in by_hold.items():
            if any(map(_is_final, hold_legs)) or self._histories[hold].left <= 0:
                self._ended.add(hold)
                check = legs.check(self._run.own_account(hold_legs) or hold_legs[0].source, balance_max=BALANCE_MAX)
                markers.append(TransactionRequest([check], lost_end_id(hold), "a hold had ended before a restore"))
        if markers and not self._run.is_dry:
            for result in await self._bank.submit_many(markers):
                requests.decided(result)  # raises if the bank has given no outcome

    def _adapted_legs_by_hold(self, entry: Entry) -> dict[str, list[Leg]]:
        """Return the legs of a payment that need adapting, by hold, if the hold was open at the original time.

        The hold was open if the payment's time is before the expiry. It was also open if a leg lacks `beyond_hold`,
        because the bank would have refused that leg otherwise.
        """
        by_hold: dict[str, list[Leg]] = {}
        for _, hold, leg in _legs_of_holds(entry):
            if self._needs_adapting(hold, leg):
                by_hold.setdefault(hold, []).append(leg)
        return {
            hold: hold_legs
            for hold, hold_legs in by_hold.items()
            if self._paid_ns(entry, hold) < self._histories[hold].due_ns
            or any("beyond_hold" not in leg.values for leg in hold_legs)
        }

    def _needs_adapting(self, hold: str, leg: Leg) -> bool:
        """Return whether a leg captures, releases or extends a survivor that has expired in the restored bank.

        There is one exception. Suppose that a lost extension would have kept the hold open until today. A check in its
        place would silently drop the reservation. So that leg stays, its dry run fails, and the operator is asked.
        """
        history = self._histories[hold]
        if leg.kind is LegKind.HOLD or history.survivor is None or history.survivor.state not in _EXPIRED:
            return False
        return leg.kind is not LegKind.EXTEND or history.is_ended or history.due_ns <= self._now_ns


async def expired_holds_captured_by(bank: Bank, entry: Entry) -> list[Hold]:
    """Return the expired holds that a pending entry captures without `beyond_hold`.

    The bank refuses such an entry now, although the old bank may have paid it before the expiry.
    """
    return await expired_among(bank, await _captured_holds(bank, entry))


def planned_expiries_captured_by(entry: Entry, planned: Mapping[str, list[str]]) -> list[str]:
    """Return those of the `planned` holds that a pending entry captures.

    `planned` comes from the dry run of a repair. It has the lost holds that the real run would place again and then
    release. It maps the id of each transaction that placed such holds to the ids of the holds.
    """
    if reservation := _charged_reservation(entry):
        return planned.get(reservation, [])
    return planned_among(_captured_by_legs(entry), planned)


def planned_among(hold_ids: Sequence[str], planned: Mapping[str, list[str]]) -> list[str]:
    """Return those of these holds that a dry run plans to release. See `planned_expiries_captured_by`."""
    return [hold for hold in hold_ids if hold in planned.get(hold.partition("#")[0], ())]


def holds_changed_beside_a_payment(entry: Entry) -> list[str]:
    """Return the holds that an entry releases or extends, if another of its legs moves money.

    If one of these holds has expired, the bank refuses the whole entry, and so also a leg such as a cancellation fee.
    """
    hold_ids = [hold for _, hold, leg in _legs_of_holds(entry) if leg.kind in (LegKind.RELEASE, LegKind.EXTEND)]
    return hold_ids if hold_ids and any(leg.kind in PAYMENT_KINDS for leg in requests.decode(entry).legs) else []


async def expired_holds_named_by(bank: Bank, entry: Entry) -> list[Hold]:
    """Return the expired holds that any leg of an entry places, extends, captures or releases."""
    return await expired_among(bank, [hold for _, hold, _ in _legs_of_holds(entry)])


async def expired_among(bank: Bank, hold_ids: Sequence[str]) -> list[Hold]:
    """Return those of these holds that the bank has, and that have expired."""
    holds = [await bank.get_hold(hold_id) for hold_id in dict.fromkeys(hold_ids)]
    return [hold for hold in holds if hold is not None and (hold.state in _EXPIRED or has_expired(hold))]


async def _captured_holds(bank: Bank, entry: Entry) -> list[str]:
    """Return the holds that a pending entry captures without `beyond_hold`."""
    if reservation := _charged_reservation(entry):
        placed = await bank.get_transaction(reservation)
        return [] if placed is None else [row.tx_id for row in placed.legs if row.held]
    return _captured_by_legs(entry)


def _charged_reservation(entry: Entry) -> str:
    """Return the id of the reservation that an entry charges with `settle`, or "" if it does something else.

    An entry stores either legs or a call of the client. A reservation is a transaction that has placed holds.
    """
    if '"reservation":' not in entry.request or requests.has_legs(entry):
        return ""
    call = requests.call_of(entry)
    return str(call["reservation"]) if call["name"] == "settle" and call["amount"] else ""


def _captured_by_legs(entry: Entry) -> list[str]:
    hold_legs = _legs_of_holds(entry)
    return [hold for _, hold, leg in hold_legs if leg.kind is LegKind.CAPTURE and "beyond_hold" not in leg.values]


def as_resent(entry: Entry, payment: Transaction) -> Entry:
    """Adapt the entry to match `payment`, the bank's record of an earlier resend, so that it causes no id conflict."""
    rows = dict(enumerate(payment.legs))
    accounts = {
        number: rows[number].source
        for number, _, leg in _legs_of_holds(entry)
        if leg.kind is not LegKind.HOLD and number in rows
        if rows[number].beyond_hold or rows[number].kind is LegKind.CHECK
    }
    return _without_holds(entry, accounts, [row.amount for row in payment.legs])


def _without_holds(entry: Entry, accounts: dict[int, str], amounts: Sequence[int]) -> Entry:
    """Adapt the legs whose numbers are the keys of `accounts`.

    A capture gets `beyond_hold`, and if it took the rest, its amount from `amounts`. Any other leg becomes a check of
    its account in `accounts`.
    """
    fields = json.loads(entry.request)
    for number, account in accounts.items():
        if capture := fields["legs"][number].get("capture"):
            if capture.pop("rest", False):
                capture["amount"] = str(amounts[number])
            capture["beyond_hold"] = True
        else:
            fields["legs"][number] = {"check": {"account": account, "available_min": "0"}}
    return attrs.evolve(entry, request=to_json(fields))


def _legs_of_holds(entry: Entry) -> Iterator[tuple[int, str, Leg]]:
    """Yield each leg that places or changes a hold, with its number from 0 on, and the id of the hold."""
    may_have_holds = '"hold":' in entry.request and requests.has_legs(entry)  # Decoding is slow.
    entry_legs = list(requests.decode(entry).legs) if may_have_holds else []
    for number, leg in enumerate(entry_legs):
        if leg.kind is LegKind.HOLD:
            # A hold has the id of the leg that placed it: "order#2", or just "order" if that is the only leg.
            hold_id = f"{entry.tx_id}#{number + 1}" if len(entry_legs) > 1 else entry.tx_id
            yield number, hold_id, leg
        elif "hold" in leg.values:
            yield number, leg.values["hold"], leg


def _apply(history: _HoldHistory, leg: Leg, time_ns: int) -> None:
    """Update when a hold is due, or whether it has ended, for a leg that was paid at `time_ns`."""
    if leg.values.get("never_expires"):
        history.due_ns = _NEVER_NS
    elif leg.kind is LegKind.HOLD or "expires_in_ms" in leg.values:
        lifetime_ns = leg.values.get("expires_in_ms", EXPIRES_IN_MS_DEFAULT) * 10**6
        history.due_ns = max(history.due_ns, time_ns + lifetime_ns)
    elif time_ns < history.due_ns:  # With `beyond_hold`, a capture may have come after the expiry.
        history.is_ended |= _is_final(leg)


def _left_of(hold: Hold, taken: Mapping[str, int]) -> int:
    """Return what a hold had when it expired, less what the payments in `taken` have taken from it.

    A payment that is among the hold's rows is skipped, because the bank has already subtracted its amount.
    """
    counted = {transaction_id(row) for row in hold.rows}
    held_at_expiry = hold.held or hold.expired  # The amount moves to `expired` when the bank records the expiry.
    return held_at_expiry - sum(amount for tx_id, amount in taken.items() if tx_id not in counted)


def _taken_by(leg: Leg) -> int:
    return -leg.amount if leg.kind is LegKind.EXTEND else leg.amount


def _is_final(leg: Leg) -> bool:
    """Return whether a leg ends its hold, whatever is left: it takes the rest, or captures without `keep_open`."""
    return "rest" in leg.values or (leg.kind is LegKind.CAPTURE and "keep_open" not in leg.values)


async def _bank_time_ns(bank: Bank, entry: Entry) -> int:
    """Return the bank's current time, from a dry run. It uses the entry's legs, which even a tenant may send."""
    unused_id = spare_id(entry.tx_id, secrets.token_hex(8))
    [result] = await bank.dry_run([attrs.evolve(requests.decode(entry), tx_id=unused_id)])
    return result.time_ns


def _release(hold: str, row: dict[str, Any]) -> Release:
    tx_id = repeated_expiry_id(hold)
    release = legs.release(hold, source=row["source"], target=row["target"], currency=row["currency"])
    request = requests.encode([release], tx_id, REPEATED_EXPIRY_MEMO)
    return Release(
        tx_id, request, handler="", data="", keys="[]", digest="", id=0, format=FORMAT, state=State.DONE, outcome="",
        added_ns=0, ended_ns=0, bank_index=0, bank_ns=0, hold=hold,
    )  # fmt: skip
