"""Resend the payments that a restored bank has lost, up to the first that would end differently.

Suppose that the bank is restored to 09:00, and the outbox has payments that were made at 09:05. Their entries are then
lost, and must be paid again with the same amounts. resending.py searches for an order in which each payment fits, which
means that it ends as before. This module adds expired holds (expiries.py), tenants, and the *plan* that
`repair(dry_run=True)` returns.

The old bank may have paid an entry that is still pending, and a lost payment may need its money. An *erased* entry no
longer has its request, for example after a prune. expiries.py adapts the legs whose hold has expired. A `Question`
stops the repair, and tells the operator what to decide. "Order" always means a sequence here.

A resent hold gets a new lifetime. So if the original hold had expired, a `Release` is sent in place of that expiry.

The work is a queue of *groups*. A group has either the payments that shared one entry of the Raft log, or the releases
that follow those payments. Each round takes some groups from the front, checks them with a dry run, and sends them at
once.
"""

import secrets
from collections import deque
from collections.abc import Sequence
from functools import cached_property
from itertools import chain, groupby, islice, takewhile
from typing import Any, Final

import attrs

from bankd import errors
from bankd.client import Leg, Transaction, TransactionRequest, legs
from bankd.client.rules.repair_ids import spare_id
from bankd.errors import Code
from bankd.sql.core import requests, resending
from bankd.sql.core.bank import Bank
from bankd.sql.core.entries import Entry, State
from bankd.sql.core.marks import Mark
from bankd.sql.core.repair.advice import describe_expired, question_about, replacement_advice
from bankd.sql.core.repair.expiries import Expiries, Release, expired_holds_captured_by
from bankd.sql.core.repair.run import Question, Run
from bankd.sql.core.sender import Sender
from bankd.types import BALANCE_MAX, LEGS_MAX

# Each dry run of a plan repeats all earlier payments (`_Plan`), which could take quadratic time. So a plan has a budget
# of REPEATS_MIN transactions, plus REPEATS_EACH_MAX for each lost payment.
REPEATS_EACH_MAX: Final = 10
REPEATS_MIN: Final = 50_000


async def replay(run: Run, senders: Sequence[Sender[Any]]) -> Expiries | None:
    """Resend the lost payments, or only list them in a dry run.

    Return the state of their holds, or None if the replay has stopped at a question.
    """
    if not run.is_dry:
        await resending.mark_lost(senders)
    lost = await resending.all_lost(senders)
    expiries = Expiries(run, senders[0].bank, lost)
    replayer = _Replayer(run, senders, lost, expiries)
    try:
        await replayer.send_all()
    except Question as question:
        run.ask(question)
        for tx_id in replayer.left:
            if tx_id != question.tx_id:
                run.note("wait", tx_id)
        return None
    if not run.is_dry:
        for sender in senders:
            await resending.refuse_again(sender)  # The bank may have lost refusals, too.
    return expiries


class _SearchTooLong(Exception):
    """A plan has used up its budget of dry-run transactions."""


@attrs.define(eq=False)
class _Plan:
    """Stands in for the bank in a repair that sends nothing.

    The bank keeps no state between dry runs. So each dry run first repeats `planned`, the requests that a real repair
    would have sent by now.
    """

    _bank: Bank
    _repeats_left: int
    planned: list[TransactionRequest] = attrs.field(factory=list)

    async def dry_run(self, requests: Sequence[TransactionRequest]) -> Sequence[Transaction]:
        self._repeats_left -= len(self.planned) + len(requests)
        if self._repeats_left < 0:
            raise _SearchTooLong
        results = await self._bank.dry_run([*self.planned, *requests])
        return results[len(self.planned) :]


class _Replayer:
    """Resends the lost payments of one repair, round by round."""

    def __init__(self, run: Run, senders: Sequence[Sender[Any]], lost: resending.Senders, expiries: Expiries) -> None:
        # The lost entries that are not resent yet, as the outbox stores them. `_groups` has their adapted forms.
        self.left = {entry.tx_id: entry for entry in lost}
        self._run = run
        self._senders = senders
        self._lost = lost  # maps each lost entry to the sender of its outbox
        self._bank = senders[0].bank
        self._plan = _Plan(self._bank, REPEATS_MIN + REPEATS_EACH_MAX * len(lost))
        self._dry_run = self._plan.dry_run if run.is_dry else self._bank.dry_run
        self._expiries = expiries
        self._pending: dict[str, Entry] = {}  # the pending entries that a search has tried, with their stored legs
        self._groups = deque[list[Entry]]()
        self._next_id = next(iter(self.left), "")  # the first id of the current round, for questions

    async def send_all(self) -> None:
        """Send all groups in order. Raises Question at the first payment that cannot be resent."""
        try:
            await self._make_groups()
            while self._groups:
                await self._send(await self._next_order())
                self._run.report("resending", len(self._lost) - len(self.left), len(self._lost))
        except _SearchTooLong:
            cause = "the plan ends here, because the search for an order of the payments takes long"
            answer = "call repair without dry_run, which searches faster"
            raise Question(self._next_id, cause, answer, is_about_plan=True) from None
        except errors.NotAllowed as denial:
            if denial.code is not Code.PERMISSION_DENIED:
                raise
            cause = f"the bank denies this step or a later one: {denial}"
            raise Question(self._next_id, cause, "call repair with a client that has this permission") from None

    async def _make_groups(self) -> None:
        await self._expiries.read(self._senders)
        releases = await self._expiries.releases(self._senders)
        groups = [releases.get("", [])]  # These releases come before all payments.
        for _, entries in groupby(self._lost, lambda entry: entry.resend_rank):
            group = [await self._expiries.adapted(entry) for entry in entries]
            releases_after = [release for entry in group for release in releases.get(entry.tx_id, [])]
            groups += [group, releases_after]
        self._groups.extend(filter(None, groups))

    def _window(self) -> list[list[Entry]]:
        """Return the leading groups that one round may take. They end before the first group with an erased entry."""
        window = []
        size = 0
        for group in takewhile(lambda group: all(entry.has_request for entry in group), self._groups):
            window.append(group)
            size += len(group)
            # End the round after releases, so that the payments before and after them get different log entries. If the
            # bank loses these payments again, they form two groups, and the releases still fit in between.
            if not self._run.is_dry and (size >= resending.BATCH_LEGS or isinstance(group[0], Release)):
                break
        return window

    async def _next_order(self) -> list[Entry]:
        """Take the next groups, and return their entries in an order that reproduces the original amounts."""
        window = self._window()
        self._next_id = self._groups[0][0].tx_id
        differences = await resending.differences_in(self._dry_run, [*chain(*window)])
        # Take the leading groups in which all lost payments fit. If the first group does not fit, rehearse it alone.
        differing = resending.only_lost(differences).keys()
        fitting_groups = list(takewhile(differing.isdisjoint, window))
        if fitting_groups:
            taken: list[Entry] = []
            for _ in fitting_groups:
                taken += self._groups.popleft()
            # Only a release can still differ here. Its hold has already ended, so the release is left out.
            return [entry for entry in taken if entry not in differences]
        return await self._rehearse([self.left[entry.tx_id] for entry in self._groups.popleft()])

    async def _rehearse(self, stored: list[Entry]) -> list[Entry]:
        """Return a working order for a group in which a payment differs or is erased. Raises Question if none is found.

        1. An erased entry cannot be resent. It is only recorded, provided that the bank has its payment.
        2. The first search reorders the other entries. If that is not enough, it adds pending entries.
        3. If reordering was not enough, a second search adds releases from the next group instead (`_with_releases`).
        4. One of the two results is chosen. If both searches have failed, a payment that differs becomes the question.
        """
        for erased in [entry for entry in stored if not entry.has_request]:
            if (payment := await resending.erased_payment(self._bank, erased)) is None:
                raise Question(erased.tx_id, resending.why_erased(erased), replacement_advice(erased))
            await self._record({erased: payment})
        await self._expiries.read_again(stored)
        group = [await self._expiries.adapted(entry) for entry in stored if entry.has_request]
        later = [
            entry for entry in islice(chain.from_iterable(self._groups), resending.BATCH_LEGS) if entry.has_request
        ]
        order, differences = await resending.rehearse(self._senders, self._dry_run, group, later, self._adapted_pending)
        fails_alone = differences or any(entry.state == State.PENDING for entry in order)
        order_with_releases = await self._with_releases(group) if fails_alone else []
        # If both searches have worked, the first has added a pending entry, which may never have been paid. So prefer
        # the order with releases, unless it makes a later payment differ.
        if order_with_releases and (differences or await self._all_fit_after(order_with_releases)):
            unused_releases = [one for one in self._groups.popleft() if one not in order_with_releases]
            if unused_releases:
                self._groups.appendleft(unused_releases)
            return order_with_releases
        if differences:
            entry, result = next(iter(differences.items()))
            await self._check_refunded_captures(entry)
            question = await self._question(entry, result)
            is_about_money = result.ok or isinstance(result.error, errors.InsufficientFunds | errors.InvalidReversal)
            note = await self._pending_capture_hint(entry) if is_about_money else ""
            raise Question(entry.tx_id, f"{question}{note}", question.answer)
        return order

    async def _question(self, entry: Entry, result: Transaction, *, is_recorded: bool = False) -> Question:
        stored = self.left.get(entry.tx_id, entry)  # An adapted entry no longer names all its holds.
        return await question_about(self._bank, self._expiries, stored, result, is_recorded=is_recorded)

    async def _with_releases(self, group: list[Entry]) -> list[Entry]:
        """Try to make a group work by moving the next releases in between its payments. Return the order, or [].

        Suppose that payment A came before a hold expired, and payment B after it. An earlier repair has resent both in
        one log entry, so they now form one group. If another restore loses them and the hold, too, the hold's release
        belongs between A and B. The search starts with the releases right before the first payment that differs.
        """
        following = self._groups[0] if self._groups else []
        releases = [one for one in following if isinstance(one, Release) and self._expiries.was_bypassed(one.hold)]
        if not releases:
            return []
        differences = await resending.differences_in(self._dry_run, group)
        fitting = list(takewhile(lambda entry: entry not in differences, group))
        likely = [*fitting, *releases, *group[len(fitting) :]]
        order, _ = await resending.search_order(self._dry_run, likely, resending.ORDERS_MAX)
        refused = await resending.differences_in(self._dry_run, order)
        return [] if resending.only_lost(refused) else [entry for entry in order if entry not in refused]

    async def _all_fit_after(self, order: list[Entry]) -> bool:
        """Whether no lost payment differs if `order` is sent, and then all remaining groups."""
        entries = [entry for entry in dict.fromkeys(chain(order, *self._groups)) if entry.has_request]
        return not resending.only_lost(await resending.differences_in(self._dry_run, entries))

    async def _adapted_pending(self, entry: Entry) -> Entry:
        """Remember a pending entry that the search tries, and adapt it to expired holds if a lost payment refunds it.

        An adapted capture is paid even without its hold (`beyond_hold`). That is wrong if the capture came too late,
        and the old bank never paid it. Only a refund of the entry proves that the old bank did pay it.
        """
        self._pending[entry.tx_id] = entry
        return await self._expiries.adapted(entry) if self._refunded_ids & _leg_ids(entry) else entry

    @cached_property
    def _refunded_ids(self) -> set[str]:
        return {leg_id for entry in self._lost if entry.has_request for leg_id in _refunded_by(entry)}

    async def _check_refunded_captures(self, refund: Entry) -> None:
        """Raise Question if `refund` pays back a pending capture whose hold has expired, and that cannot be adapted."""
        refunded = _refunded_by(refund)
        for entry in self._pending.values():
            if not refunded & _leg_ids(entry) or await self._bank.get_transaction(entry.tx_id) is not None:
                continue
            can_be_adapted = await self._expiries.adapted(entry) != entry
            if can_be_adapted:
                continue
            if holds := await expired_holds_captured_by(self._bank, entry):
                expired = await describe_expired(self._expiries, holds)
                cause = f"it refunds the pending {entry.tx_id}, which cannot capture again: {expired}"
                answer = (
                    f"call dismiss({refund.tx_id!r}), and make any other legs yourself; {entry.tx_id} will be refused, "
                    "so after the repair, once it is charged in full with a new id, "
                    f"refund the first amounts {refund.amounts_json}"
                )
                raise Question(refund.tx_id, cause, answer)

    async def _pending_capture_hint(self, lost: Entry) -> str:
        """Return a hint at a pending capture that may explain why a lost payment differs, or "".

        Such a capture shares an account with the payment, is not in the bank, and has an expired hold.
        """
        for entry in self._pending.values():
            shares_account = not _accounts_of(entry).isdisjoint(_accounts_of(lost))
            if not shares_account or await self._bank.get_transaction(entry.tx_id) is not None:
                continue
            if holds := await expired_holds_captured_by(self._bank, entry):
                expired = await describe_expired(self._expiries, holds)
                return f"; the lost bank may have paid the pending {entry.tx_id} before it, but {expired}"
        return ""

    async def _send(self, order: list[Entry]) -> None:
        """Send the entries in batches, and record what was paid, even if a question or a denial stops a batch.

        A dry repair only adds the entries to its plan. In a real repair, an entry that a tenant's dry run cannot fully
        test (`_has_hidden_limits`) is sent alone, after a trial (`_send_trial`).
        """
        if self._run.is_dry:
            self._plan.planned += map(requests.decode, order)
            stored = [self.left[entry.tx_id] for entry in order if entry.state == State.LOST]
            await self._expiries.record_changes({entry: self._lost[entry] for entry in stored})
            self._note_steps(order)
            return
        for needs_trial, entries in groupby(order, self._has_hidden_limits):
            for batch in resending.batches(list(entries)):
                paid: dict[Entry, Transaction] = {}
                try:
                    if needs_trial:
                        for entry in batch:
                            await self._send_trial(entry)
                            await self._submit([entry], paid)
                    else:
                        await self._submit(batch, paid)
                except Question, errors.NotAllowed:
                    await self._record(paid)
                    raise
                await self._record(paid)

    async def _submit(self, entries: Sequence[Entry], paid: dict[Entry, Transaction]) -> None:
        """Send entries in one request, and add those that do not differ to `paid`. Raises Question for the others.

        A refused release is ignored.
        """
        for entry in entries:
            is_adapted_pending = entry.state == State.PENDING and entry != self._pending[entry.tx_id]
            if is_adapted_pending:
                await self._prepare_adapted(self._pending[entry.tx_id])
        sent = await self._bank.submit_many([requests.decode(entry) for entry in entries])
        results = dict(zip(entries, sent, strict=True))
        paid.update({entry: tx for entry, tx in results.items() if not resending.difference(entry, tx)})
        for entry, result in results.items():
            if resending.difference(entry, requests.decided(result)) and not isinstance(entry, Release):
                raise await self._question(entry, result, is_recorded=True)  # Another client has written meanwhile.

    async def _prepare_adapted(self, pending: Entry) -> None:
        """Store what a pending entry takes from its expired holds, and mark it as decided. Then it may be sent adapted.

        Suppose that the repair sent the entry first, and then crashed. The bank has the entry, so no later repair would
        send it or store those amounts. And without the mark, a worker would send the entry's original legs, and get an
        id conflict.
        """
        sender = next(one for one in self._senders if one.name == requests.outbox_of(pending))
        await self._expiries.record_changes({pending: sender})
        await self._run.mark(sender, [pending.tx_id], Mark.DECIDED)

    def _has_hidden_limits(self, entry: Entry) -> bool:
        """Whether a tenant's payment has both own and foreign accounts. Its dry run ignores foreign limits (K49)."""
        if not self._run.prefixes or isinstance(entry, Release):
            return False
        is_own = {name.startswith(self._run.prefixes) for name in _accounts_of(entry)}
        return True in is_own and False in is_own

    async def _send_trial(self, entry: Entry) -> None:
        """Test a payment against the limits that a tenant's dry run ignores. Raises Question if it would be refused.

        This is a real write under a spare id, with an extra last leg that always fails. So no money moves, and the
        payment's own id stays unused. If the bank gets as far as that leg, the others have passed.
        """
        request = requests.decode(entry)
        tx_id = spare_id(entry.tx_id, f"try:{secrets.token_hex(8)}")
        trial_legs = [_renamed(leg, entry.tx_id, tx_id) for leg in request.legs]
        if len(trial_legs) == LEGS_MAX:
            cause = "it has too many legs to be tried under a spare id"
            raise Question(entry.tx_id, cause, "call repair with an admin's client, and without prefixes")
        trial_legs.append(legs.check(self._run.own_account(trial_legs) or "", balance_min=BALANCE_MAX))
        trial = TransactionRequest(trial_legs, tx_id, "tried for a repair", value_date=request.value_date)
        result = await requests.submit(self._bank, trial)
        # The trial may also fail because a crashed or concurrent run has already resent the payment, which used up the
        # money or the limit. That needs no question.
        if result.leg != len(trial_legs) and await self._bank.get_transaction(entry.tx_id) is None:
            raise await self._question(entry, result)

    async def _record(self, paid: dict[Entry, Transaction]) -> None:
        """Record the lost entries among `paid` as resent, together with their changes to expired holds."""
        if not self._run.is_dry:
            stored = {self.left[entry.tx_id]: payment for entry, payment in paid.items() if entry.state == State.LOST}
            # Store the changes first. After a crash in between, the entries are still lost, and the next run does both.
            await self._expiries.record_changes({entry: self._lost[entry] for entry in stored})
            await resending.record(self._lost, stored)
        self._note_steps(list(paid))

    def _note_steps(self, sent: list[Entry]) -> None:
        for entry in sent:
            if isinstance(entry, Release):
                self._run.note("release", entry.hold, "it had expired")
            elif entry.state == State.PENDING:
                self._run.note("send", entry.tx_id, "it is pending, and a lost payment needs its money")
            else:
                stored = self.left.pop(entry.tx_id)
                is_adapted = entry != stored
                self._run.note("resend", entry.tx_id, "its hold has expired" if is_adapted else "")


def _legs_of(entry: Entry) -> list[Leg]:
    return list(requests.decode(entry).legs)


def _leg_ids(entry: Entry) -> set[str]:
    count = len(_legs_of(entry))
    return {f"{entry.tx_id}#{number}" for number in range(1, count + 1)} if count > 1 else {entry.tx_id}


def _refunded_by(entry: Entry) -> set[str]:
    return {leg.values["reverses"] for leg in _legs_of(entry) if "reverses" in leg.values}


def _accounts_of(entry: Entry) -> set[str]:
    return {name for leg in _legs_of(entry) for name in (leg.source, leg.target) if name}


def _renamed(leg: Leg, old_id: str, new_id: str) -> Leg:
    """Return a leg whose references to other legs of the transaction `old_id` point to `new_id` instead."""
    values = dict(leg.values)
    for field in "hold", "reverses":
        if values.get(field, "").startswith(f"{old_id}#"):
            values[field] = new_id + values[field].removeprefix(old_id)
    return attrs.evolve(leg, values=values)
