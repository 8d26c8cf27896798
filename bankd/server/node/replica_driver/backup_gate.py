"""Hold answers back until a shipper has confirmed that the backup has the writes which they show.

The node knows nothing of the archive. It hands out numbered *tickets*, each of which stands for all writes that were
applied by then. A shipper long-polls for the newest ticket, stores those writes, and confirms the ticket
(shipper/waiters.py). Tickets are not stored or replicated: after a restart or a change of the leader, the clients send
their calls again, and these get new tickets.

Two kinds of calls wait for a ticket:

- WaitForBackup, which is `bank.backup.wait` in the client of a cluster.
- With `backup_wait` (`is_on`), each write, and each read that may show an unconfirmed entry or that finds no *lease*.
  Stale reads are exempt, and so are the calls of operators and of the shipper itself.

A confirmed ticket gives a lease, which ends LEASE_S after the ticket was handed out. Whoever takes the bank over from
this node stores nothing new until that time is over (shipper/ownership.py), so a read within the lease is fresh.

A node that `follows` the archive has no lease, and makes no entries. Its calls are parked here, and standby.py runs
them after their ticket is confirmed.

With `backup_wait`, the gate also refuses calls before they begin:

| the backup                                | writes  | reads                                            |
|-------------------------------------------|---------|--------------------------------------------------|
| has not confirmed this start of the node  | refused | wait, because the folder may be out of date      |
| has owed a confirmation for OVERDUE_S     | refused | refused if they could show an unconfirmed write  |
| has no shipper, or shows another bank     | refused | refused                                          |

Only the refusals of the last row are final. A client retries the others until its own time is up.

This module does no I/O, so that the random histories of tests/shipper can run it. backup_mode.py connects it to a node.
"""

from collections import deque
from collections.abc import Callable
from math import inf
from typing import Final, NamedTuple, Protocol

import attrs

from bankd.core.ledger.queries import ChangePosition, ChangesPage, ListChanges, ReadLog
from bankd.core.replica import refusals
from bankd.core.replica.effects import ReadDone, Result
from bankd.errors import ArchiveForked, BackupBehind, BankReplaced, Code, Refusal
from bankd.server.node.replica_driver.backup_refusals import (
    MODE,
    TWO_ARCHIVES,
    for_write,
    missing_shipper,
    not_written,
    other_shipper,
    outcome_unknown,
)
from bankd.server.node.replica_driver.calls import PendingCall
from bankd.types import LogIndex, Stale
from bankd.values.backup_tickets import LEASE_S, BackupTicket, ConfirmBackup, Standing
from bankd.values.copies import evolve
from bankd.wire.reads import Read
from bankd.wire.requests import Request, Write

POLL_S: Final = 1.0  # how long a shipper's poll waits for a new ticket
STANDBY_AFTER_S: Final = 2 * POLL_S  # If the active shipper has not polled for so long, the others get the tickets.
NO_SHIPPER_S: Final = 3 * POLL_S  # If no shipper has polled for so long, there is none.
OVERDUE_S: Final = 3.0
RENEW_S: Final = 0.7 * LEASE_S  # A read that finds a lease of this age asks for the next one, so that none has to wait.
PARKED_AGAIN_S: Final = 0.2  # how often a standby asks again for the calls that wait for an expiry or a takeover
EXPIRY_OVERDUE_S: Final = 2.0  # An owner that runs has stored the expiry of a hold by then.
ASK_AGAIN_S: Final = 2.0  # how often to ask whether a person has ended a fork
# A held call fails this long before its deadline, so that its caller learns the cause instead of just timing out.
BEFORE_DEADLINE_S: Final = 0.2
TICK_S_MAX: Final = 0.25  # After a longer pause, the process was suspended, and its own shipper could not poll.
TICKETS_MAX: Final = 1000  # The oldest ones are forgotten. A later ticket covers their writes.

_UNCONFIRMED: Final = -1


class _Ticket(NamedTuple):
    number: int
    applied_index: int  # when the ticket was handed out
    wanted_s: float  # since when a caller has waited for it
    issued_s: float  # when it was handed out, by the monotonic clock
    issued_ns: int  # the same by the wall clock


class _Held(NamedTuple):
    ticket: int
    call: PendingCall
    result: Result | BackupTicket


class _Parked(NamedTuple):
    ticket: int
    call: PendingCall
    is_new_write: bool  # It was tried, and would record something.
    since_ns: int  # A read must show the holds as expired that were due at this time.


class Ledger(Protocol):
    """What the gate needs of its node."""

    @property
    def applied_index(self) -> int: ...

    @property
    def is_empty(self) -> bool:
        """Whether the bank has no account. Its archive then has no owner, so it gets no lease."""

    @property
    def next_expiry_ns(self) -> int | None:
        """When the next hold is due, or None if there is none, or if the node has no room for that entry."""

    def is_archived(self, index: int) -> bool:
        """Return whether the archive has the node's whole log, given that it has it up to this index."""

    def set_passive(self, *, is_passive: bool) -> None:
        """Stop or resume making entries."""

    def run(self, call: PendingCall) -> None:
        """Run a parked call. A passive node only tries a write, and parks it again if it is a new one."""


def shows_writes(request: Request) -> bool:
    """Return whether the answer to a request must wait for the backup of the writes before it."""
    if isinstance(request, Read):
        return not isinstance(request.mode, Stale) and not isinstance(request.query, ReadLog)
    return isinstance(request, Write)


@attrs.define(eq=False, kw_only=True)
class BackupGate:
    """The tickets of one start of a node, and the calls that wait for them. Each call gets exactly one `answer`.

    `first_ticket` must be random, so that a confirmation for another node or start matches no ticket of this one.
    `shows_problems` says whether callers may see a shipper's messages, which name hosts and the archive.
    """

    _first_ticket: int
    _held_reads_max: int
    _shows_problems: bool
    _ledger: Ledger
    _now_s: Callable[[], float]
    _wall_ns: Callable[[], int]
    _answer: Callable[[PendingCall, Result | BackupTicket], None]
    is_on: bool = False
    archive: str | None = None  # the path or URL of the awaited archive, if it is known; only for messages
    follows: bool = False
    called_ns: int = 0  # when it last held a write that shows traffic, by the wall clock
    closing: Standing | None = None  # CLOSED or HANDS_OVER: the node takes no further lease.
    _archived_index: int = _UNCONFIRMED  # like `_stored_index`, but a conflict does not reset it
    _stored_index: int = _UNCONFIRMED  # the `applied_index` of the last confirmed ticket
    _lease: _Ticket | None = None
    _parked: list[_Parked] = attrs.Factory(list)
    _last_ticket: int = attrs.Factory(lambda self: self._first_ticket, takes_self=True)  # the last one handed out
    _tickets: deque[_Ticket] = attrs.Factory(lambda: deque(maxlen=TICKETS_MAX))  # handed out, and not yet confirmed
    _wanted_s: float = inf  # since when a further ticket is needed; inf if none is
    _held: list[_Held] = attrs.Factory(list)
    _held_reads: int = 0
    _polls: list[tuple[PendingCall, float]] = attrs.Factory(list)  # each with the time at which it ends
    _report: ConfirmBackup = attrs.Factory(ConfirmBackup)  # the last poll, which may say why the backup is behind
    _active_polled_s: float = -inf
    _silent_s: float = 0.0  # how long the node has run since the last poll of any shipper
    _has_been_polled: bool = False
    _other_polled_s: float = -inf  # when a shipper of another archive last called
    _archive_began_ns: int = 0  # as the last shipper that knows it has reported
    _archive_seen_s: float = -inf  # when that shipper called
    _two_archives_s: float = -inf  # when two shippers last showed different archives with the awaited name
    _ticked_s: float = -inf
    _conflict: Refusal | None = None  # why a restore may give another bank, as of the last confirmation
    _ask_again_s: float = inf
    _replaced: Refusal | None = None  # The folder has a note that another bank has taken its place.

    @property
    def is_active(self) -> bool:
        """Whether `tick` has anything to do."""
        return bool(self.is_on or self._held or self._parked or self._polls)

    @property
    def is_confirmed(self) -> bool:
        """Whether a shipper has confirmed the bank since the mode began, and has reported no other bank since."""
        return self._stored_index != _UNCONFIRMED

    @property
    def may_show_all(self) -> bool:
        """Whether a read may be answered from the ledger at once. Any thread may ask."""
        return not self.is_on or (self._covers(self._lease, RENEW_S) and self._final_refusal() is None)

    @property
    def knows_other_owner(self) -> bool:
        """Whether a shipper has told this node that it does not own the archive."""
        refusal = self._replaced or self._conflict
        return (self.follows and self.is_confirmed) or (refusal is not None and refusal.reason == BankReplaced.reason)

    @property
    def standing(self) -> Standing:
        if self.closing is not None:
            return self.closing
        if self.follows:
            return max(map(self._need_of, self._parked), default=Standing.FOLLOWS)
        return Standing.ACTIVE if self.is_confirmed or not self.is_on else Standing.FOLLOWS

    def _need_of(self, parked: _Parked) -> Standing:
        if parked.is_new_write:
            return Standing.WRITES
        overdue_ns = min(parked.since_ns, self._wall_ns() - int(EXPIRY_OVERDUE_S * 1e9))
        return Standing.EXPIRES if self._waits_for_expiry(parked.call, overdue_ns) else Standing.READS

    def _waits_for_expiry(self, call: PendingCall, time_ns: int) -> bool:
        expiry_ns = self._ledger.next_expiry_ns
        return isinstance(call.request, Read) and expiry_ns is not None and expiry_ns <= time_ns

    def _covers(self, ticket: _Ticket | None, age_s_max: float = LEASE_S) -> bool:
        """Return whether a ticket is young, and stands for the present state.

        Both clocks must agree. The monotonic one may stand still while the machine sleeps, and the other may be set.
        """
        if ticket is None or ticket.applied_index < self._ledger.applied_index or self.closing or self._ledger.is_empty:
            return False
        return self._now_s() - ticket.issued_s < age_s_max and 0 <= self._wall_ns() - ticket.issued_ns < age_s_max * 1e9

    def set_following(self, *, follows: bool) -> None:
        """Become a standby, or stop being one. A standby's answers that were made as the owner are void."""
        self.follows = follows
        self._ledger.set_passive(is_passive=follows)
        if follows:
            self._lease = None
            self._release(lambda held: not isinstance(held.result, BackupTicket), refusals.standby())

    def switch(self, *, is_on: bool) -> None:
        """Turn `backup_wait` on or off."""
        if is_on == self.is_on:
            return
        self.is_on = is_on
        self.refuse_all(self._behind())  # The clients try again, under the new rules.
        self._silent_s = 0.0
        if is_on:
            self.start_over()

    def set_replaced(self, refusal: Refusal | None) -> None:
        """Record the error of the folder's note that the bank is replaced, or None if it has no such note."""
        has_changed, self._replaced = refusal != self._replaced, refusal
        if has_changed and self.is_on:
            self.start_over()

    def start_over(self) -> None:
        """Forget all confirmations, and those that are on their way. Ask for a new one."""
        self._stored_index, self._lease = _UNCONFIRMED, None
        self._first_ticket = self._last_ticket
        self._tickets.clear()
        self._ask()

    # The calls of clients

    def check(self, request: Request) -> Refusal | None:
        """Return why a new call cannot begin with `backup_wait`, or None. See the table in the module's docstring."""
        if not shows_writes(request):
            return None
        refusal = self._final_refusal()
        if not isinstance(request, Write):
            return refusal or (self._behind() if self._is_overdue and not self._covers(self._lease) else None)
        if refusal is None and (self._is_overdue or not (self.is_confirmed or self.follows)):
            refusal = self._behind()
        return refusal and not_written(for_write(refusal))

    @property
    def _is_overdue(self) -> bool:
        return self._now_s() > (self._tickets[0].wanted_s if self._tickets else self._wanted_s) + OVERDUE_S

    def holds(self, call: PendingCall, result: Result) -> bool:
        """With `backup_wait`, take over an answer that may be unconfirmed or outdated. Return whether it did so."""
        is_failure = isinstance(result, Refusal) and result.retryable  # It says nothing about the ledger.
        if is_failure or not shows_writes(call.request):
            return False
        if self._covers(self._lease):
            if not (self._tickets or self._covers(self._lease, RENEW_S)):
                self._ask()
            return False
        is_read = isinstance(call.request, Read)
        if is_read and self._held_reads >= self._held_reads_max:
            self._answer(call, self._behind())
        elif not self.follows:
            self._hold(call, result)
        elif is_read:
            self.park(call)
        else:  # The write was proposed just before this node lost the archive.
            self._answer(call, outcome_unknown(refusals.standby()))
        return True

    def holds_stale_changes(self, call: PendingCall, result: Result) -> bool:
        """Keep even a stale page of the change feed within the archived log. Return whether this takes the call over.

        Another instance would use the index of a lost entry again, and a watch that had passed it would not notice.
        """
        request = call.request
        if not (isinstance(request, Read) and isinstance(request.query, ListChanges) and isinstance(result, ReadDone)):
            return False
        page, archived = result.answer, self._archived_index
        if not isinstance(page, ChangesPage) or archived == _UNCONFIRMED or self._ledger.is_archived(archived):
            return False
        if not page.changes or page.changes[-1].position.index <= archived:
            end = max(ChangePosition(LogIndex(archived + 1), 0), request.query.after or ChangePosition(LogIndex(0), 0))
            self._answer(call, evolve(result, answer=attrs.evolve(page, position=min(page.position, end))))
        elif self._final_refusal() or self._is_overdue or self._held_reads >= self._held_reads_max:
            self._answer(call, self._final_refusal() or self._behind())
        else:
            self._hold(call, result)
        return True

    def _hold(self, call: PendingCall, result: Result) -> None:
        self._held_reads += isinstance(call.request, Read)
        if isinstance(call.request, Write) and not call.is_background:
            self.called_ns = self._wall_ns()
        is_covered = self._tickets and self._covers(self._tickets[-1])
        self._held.append(_Held(self._last_ticket if is_covered else self._ask(), call, result))

    def park(self, call: PendingCall, *, is_new_write: bool = False) -> None:
        """Keep a call of a standby until the archive has been read again, or until this node owns it."""
        self._held_reads += isinstance(call.request, Read)
        self._parked.append(_Parked(self._ask(), call, is_new_write, self._wall_ns()))

    def wait(self, call: PendingCall) -> None:
        """Take a call of WaitForBackup. It always needs a new ticket, because this node may lack the newest writes."""
        self._held.append(_Held(self._ask(), call, BackupTicket(0)))

    def _ask(self) -> int:
        """Ask the shippers for a confirmation of all writes so far, and return the number of its ticket."""
        number = self._last_ticket + 1
        self._wanted_s = min(self._wanted_s, self._now_s())
        if self._polls:
            self._end_polls(BackupTicket(self._newest_ticket()))
        return number

    def _newest_ticket(self) -> int:
        """Return the ticket to hand out, or 0 if all are confirmed. One ticket serves all calls since the last poll."""
        if self._wanted_s < inf:
            self._last_ticket += 1
            index = self._ledger.applied_index
            self._tickets.append(_Ticket(self._last_ticket, index, self._wanted_s, self._now_s(), self._wall_ns()))
            self._wanted_s = inf
        return self._last_ticket if self._tickets else 0

    # The calls of shippers

    def confirm(self, call: PendingCall, request: ConfirmBackup) -> None:
        """Take a call of ConfirmBackup, which is either a confirmation or a poll."""
        if request.archive_began_ns:
            self._note_archive(request.archive_began_ns)
        if not request.confirmed:
            self._poll(call, request)
            return
        if self._first_ticket < request.confirmed <= self._last_ticket:
            self._settle(request)
        self._answer(call, BackupTicket(0))

    def _note_archive(self, began_ns: int) -> None:
        now_s = self._now_s()
        if began_ns != self._archive_began_ns and now_s < self._archive_seen_s + NO_SHIPPER_S:
            self._two_archives_s = now_s
        self._archive_began_ns, self._archive_seen_s = began_ns, now_s

    def _two_archives(self) -> Refusal | None:
        """Return why WaitForBackup can trust no shipper, or None. A spare shipper must not halt a bank that waits."""
        return TWO_ARCHIVES if not self.is_on and self._now_s() < self._two_archives_s + NO_SHIPPER_S else None

    def note_other_shipper(self) -> Refusal | None:
        """Note the call of a shipper of another archive. Return the clients' refusal if there is no other shipper."""
        self._other_polled_s = self._now_s()
        return other_shipper(self.archive) if self._silent_s > NO_SHIPPER_S else None

    def _poll(self, call: PendingCall, request: ConfirmBackup) -> None:
        now_s = self._now_s()
        self._silent_s, self._has_been_polled = 0.0, True
        if not request.is_standby:
            self._active_polled_s = now_s
        elif now_s < self._active_polled_s + STANDBY_AFTER_S:  # Two shippers would only double the requests.
            self._answer(call, BackupTicket(0))
            return
        self._report = request
        if (number := self._newest_ticket()) not in (0, request.known):
            self._answer(call, BackupTicket(number))
        elif request.is_standby:
            self._answer(call, BackupTicket(0))
        else:
            self._polls.append((call, now_s + POLL_S))

    def _settle(self, request: ConfirmBackup) -> None:
        """Answer the calls of the confirmed tickets: with their results, or with the shipper's conflict."""
        refusal = Refusal(Code.UNAVAILABLE, request.reason, self._problem(request)) if request.reason else None
        conflict = None if request.followed_index else refusal
        if not self._tickets or self._tickets[0].number > request.confirmed:
            return  # Another shipper has confirmed them, and may have known more.
        while self._tickets and self._tickets[0].number <= request.confirmed:
            ticket = self._tickets.popleft()
        if request.followed_index:
            self.set_following(follows=True)
            if not self._ledger.is_archived(request.followed_index):
                self._ask()
                return
        elif conflict is None and self.follows:
            self.set_following(follows=False)
        self._stored_index = ticket.applied_index if conflict is None else _UNCONFIRMED
        self._archived_index = max(self._archived_index, self._stored_index)
        self._lease = ticket if conflict is None and not self.follows else None
        self._conflict = conflict
        self._ask_again_s = inf if conflict is None else self._now_s() + ASK_AGAIN_S
        self._release(lambda held: held.ticket <= request.confirmed, conflict or self._two_archives())
        if conflict is not None:
            self._refuse_parked(lambda parked: parked.ticket <= request.confirmed, conflict)
        elif refusal is not None:  # It may not take the archive over.
            self._refuse_parked(lambda parked: self._need_of(parked) >= Standing.EXPIRES, refusal)
        if conflict is None:
            self._run_parked(request.confirmed)

    def _run_parked(self, confirmed: int) -> None:
        """Run the parked calls that the confirmation is enough for. An owner's answers pass through `holds` anyway."""

        def is_due(parked: _Parked) -> bool:
            is_checked = not self.follows or (parked.ticket <= confirmed and not parked.is_new_write)
            return is_checked and not self._waits_for_expiry(parked.call, parked.since_ns)

        for call in self._unpark(is_due):
            self._ledger.run(call)
        if self._parked:
            self._ask_again_s = self._now_s() + PARKED_AGAIN_S

    def _refuse_parked(self, is_due: Callable[[_Parked], bool], refusal: Refusal) -> None:
        for call in self._unpark(is_due):
            self._answer(call, not_written(for_write(refusal)) if isinstance(call.request, Write) else refusal)

    def _unpark(self, is_due: Callable[[_Parked], bool]) -> list[PendingCall]:
        parked, self._parked = self._parked, []
        due = []
        for one in parked:
            if is_due(one):
                self._held_reads -= isinstance(one.call.request, Read)
                due.append(one.call)
            else:
                self._parked.append(one)
        return due

    # Endings

    def tick(self) -> None:
        """End the calls whose time is up, or that no confirmation will reach."""
        now_s = self._now_s()
        self._silent_s += min(now_s - self._ticked_s, TICK_S_MAX)
        self._ticked_s = now_s
        if self._polls and now_s >= self._polls[0][1]:
            self._end_polls(BackupTicket(0))
        if self.is_on and now_s >= self._ask_again_s:
            self._ask_again_s = inf
            self._ask()
        if self._parked and not self.follows:
            self._run_parked(0)
        if not (self._held or self._parked):
            return

        def is_late(waiting: _Held | _Parked) -> bool:
            return now_s + BEFORE_DEADLINE_S >= waiting.call.deadline_ns / 1e9

        if self.is_on and (refusal := self._final_refusal()) is not None:
            self._refuse_waiting(lambda _: True, refusal)
        self._refuse_waiting(is_late, self._behind())

    def refuse_all(self, refusal: Refusal) -> None:
        """End all calls that wait here, as when the node shuts down or no longer leads."""
        self._end_polls(refusal)
        self._refuse_waiting(lambda _: True, refusal)

    def _refuse_waiting(self, is_due: Callable[[_Held | _Parked], bool], refusal: Refusal) -> None:
        self._release(is_due, refusal)
        self._refuse_parked(is_due, refusal)

    def _end_polls(self, result: BackupTicket | Refusal) -> None:
        polls, self._polls = self._polls, []
        for call, _ in polls:
            self._answer(call, result)

    def _release(self, is_due: Callable[[_Held], bool], refusal: Refusal | None) -> None:
        """Give the matching calls their results, or else this refusal."""
        due = list(filter(is_due, self._held))
        self._held = [held for held in self._held if not is_due(held)]
        for _, call, result in due:
            self._held_reads -= isinstance(call.request, Read)
            if refusal is None:
                self._answer(call, result)
            else:
                self._answer(call, outcome_unknown(refusal) if isinstance(call.request, Write) else refusal)

    # Errors

    def _final_refusal(self) -> Refusal | None:
        """Return why no confirmation will come until a person acts, or None."""
        return self._replaced or (self._no_shipper() if self._silent_s > NO_SHIPPER_S else self._conflict)

    def _no_shipper(self) -> Refusal:
        archive = self.archive if self._shows_problems else None
        has_other_shipper = self._now_s() < self._other_polled_s + STANDBY_AFTER_S
        return other_shipper(archive) if has_other_shipper else missing_shipper(archive)

    def _behind(self) -> Refusal:
        """Return the refusal for a call whose confirmation is late. It is final if the shipper reports another bank."""
        if (refusal := self._two_archives()) is not None:
            return refusal
        report = self._report
        if self._now_s() > self._active_polled_s + NO_SHIPPER_S and not self.is_on:
            message = (
                "no shipper of the archive in cluster.backed_up has asked the leader for the writes (start `bankctl "
                "backup run` with that URL or path; a shipper of another archive does not count)"
            )
        elif report.reason in (ArchiveForked.reason, BankReplaced.reason):
            return Refusal(Code.UNAVAILABLE, report.reason, self._problem(report))
        elif self.is_on and not self._has_been_polled:  # A call with a short timeout must learn the cause, too.
            return attrs.evolve(self._no_shipper(), retryable=True)
        elif self.is_on:
            message = f"{MODE}, and the backup is behind: {self._problem(report)}"
        else:
            message = self._problem(report)
        return Refusal(Code.UNAVAILABLE, BackupBehind.reason, message, retryable=True)

    def _problem(self, report: ConfirmBackup) -> str:
        if self._shows_problems and report.problem:
            return report.problem
        return f"the shipper reports {report.reason or 'no progress'} (see its log, and `bankctl backup list`)"
