"""The outbox's background worker: it sends the entries that were left pending, and regularly runs the check.

This implements `Outbox.run` and `Outbox.flush`. The check compares the database with the bank.
"""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Final

import attrs

from bankd.errors import TRY_LATER, BankError, Code
from bankd.sql.core import groups, requests
from bankd.sql.core.background import RETRY_S_MAX, is_permanent, log
from bankd.sql.core.checking import findings, scan_bank
from bankd.sql.core.database import BATCH_ROWS
from bankd.sql.core.entries import Entry, State
from bankd.sql.core.fatal import CONFIRM_S, Suspects
from bankd.sql.core.results import Pending
from bankd.sql.core.sender import Postponed, Sender
from bankd.values.backup_tickets import STANDBY

POLL_S: Final = 1.0
HEAD_START_NS: Final = 10**9  # The process that has added an entry usually sends it within this time.
PAUSE_S_MAX: Final = 300.0  # A failing entry is retried after 1, 2, 4 and so on seconds, up to this.
CHECK_INTERVAL_S: Final = 60.0
# An entry's refusal may be recorded by another sender than the caller that added the entry. That caller then has this
# long to fetch the refusal, before `report_refusals` logs it.
FETCH_NS: Final = 60 * 10**9
ROUNDS_MAX: Final = 10  # of one `flush`; handlers or other processes may add entries forever
WATCH_S: Final = 30.0  # The watchdog's interval. A task that is still running after a whole interval is logged.

# A standby refuses the worker's new writes, which would take the bank from the instance that has the traffic. If the
# same entry is refused for so many steps, in which no other instance records a payment, the worker insists.
STANDBY_STEPS: Final = 10

# Each transaction of `run` begins with this statement, which sets timeouts for that transaction only. An entry whose
# row is locked then fails quickly, and the worker tries the next. PostgreSQL gets a lock timeout of 1 s, and a
# statement timeout of 60 s unless one is set already. SQLite gets a no-op: it has one lock for all rows, and the driver
# limits the wait for that lock.
LIMITS: Final = {
    "postgresql": """SELECT set_config('lock_timeout', '1s', true), set_config(
        'statement_timeout', coalesce(nullif(current_setting('statement_timeout'), '0'), '60s'), true)""",
    "sqlite": "SELECT 1",
}


async def flush_with_follow_ups[S](sender: Sender[S], keys: frozenset[str] | None) -> bool:
    """Finish the entries of these keys, or all, and then their follow-ups. Return whether none is pending.

    Each round finishes the entries that are pending, and their handlers may add entries for the next round. With
    `keys`, the first failure raises Pending. Without `keys`, an entry that a round leaves unfinished is `stuck`, and
    later rounds skip it.

    The rounds stop early if only stuck entries remain. They also stop once the handler of a refused entry has added a
    follow-up. Such a follow-up is often another attempt at the same payment, and would be refused now, too. So it is
    left for the next call.
    """
    left = await _remaining_ids(sender, keys)
    stuck = set[str]()
    for _ in range(ROUNDS_MAX):
        # `follow_ups` maps each follow-up to the outcome of the entry whose handler added it.
        if stuck.issuperset(left) or any(sender.follow_ups.get(tx_id) == State.REFUSED for tx_id in left):
            break
        if keys is not None:
            for tx_id in left:
                await sender.finish(tx_id)
        else:
            stuck.update(await flush(sender, is_due=lambda entry: entry.tx_id not in stuck))
        left = await _remaining_ids(sender, keys)
    return not left


async def _remaining_ids[S](sender: Sender[S], keys: frozenset[str] | None) -> list[str]:
    """Return the ids of some entries that still have to be finished. The list is empty only if there are none.

    Without `keys`, these are the first batch of all pending entries. With `keys`, they are the last pending entry of
    each key, and the pending follow-ups.
    """
    if keys is None:
        return [entry.tx_id for entry in await sender.entries.pending_after(0)]
    async with sender.entries.transaction() as session:
        last = await sender.entries.last_pending(session, keys)
        return last + await sender.entries.pending_among(session, sender.follow_ups)


async def flush[S](
    sender: Sender[S], is_due: Callable[[Entry], bool], on_failure: Callable[[Entry], None] | None = None
) -> set[str]:
    """Try each pending entry that is due, and return the ids that stay pending.

    Neighbours without handlers are first tried as a group (groups.py). Raises Pending for a failure that the other
    entries would meet, too.
    """
    waiting_keys: set[str] = set()  # the keys of unfinished entries; later entries with these keys must wait
    unfinished = set()
    after = 0

    def may_try(entry: Entry) -> bool:
        return waiting_keys.isdisjoint(entry.key_set) and is_due(entry)

    while True:
        batch = await sender.entries.pending_after(after)
        group_end = 0  # the position in `batch` after the last group
        recorded: set[str] = set()  # the ids that were recorded with that group
        for position, entry in enumerate(batch):
            group = groups.leading_group(batch[position:], may_try) if position >= group_end else []
            if len(group) > 1 and may_try(entry):  # The watchdog names the entry that was asked about last.
                group_end = position + len(group)
                recorded = await groups.try_to_pay(sender, group)
            if entry.tx_id in recorded:
                continue
            if may_try(entry):
                with suppress(Postponed):
                    if await try_to_finish(sender, entry):
                        continue
                    if on_failure is not None:
                        on_failure(entry)
            waiting_keys |= entry.key_set
            unfinished.add(entry.tx_id)
        if len(batch) < BATCH_ROWS:
            return unfinished
        after = batch[-1].id


async def try_to_finish[S](sender: Sender[S], entry: Entry) -> bool:
    """Finish an entry, or log why it stays pending. Raises Pending if the other entries would fail, too."""
    try:
        await sender.finish(entry.tx_id)
    except Pending as error:
        if affects_all_entries(error):
            raise
        log_pending(error)
        return False
    return True


def affects_all_entries(error: Pending) -> bool:
    """Return whether the failure lies with the bank, the database or the client, and not with one entry."""
    cause = error.__cause__
    is_outage = not isinstance(cause, BankError) or isinstance(cause, TRY_LATER) or cause.code is Code.UNAUTHENTICATED
    return is_outage or error.reason == "BANK_BEHIND" or is_permanent(error)


async def report_refusals[S](sender: Sender[S]) -> None:
    """Log an error for each refusal that has no handler, and that no caller has fetched in time."""
    while refused := await sender.entries.unreported(time.time_ns() - FETCH_NS):
        for entry in refused:
            if await sender.entries.set_reported(entry):
                error = requests.decode_error(entry)
                log.error("%s has ended with %s, and no handler was told: %s", entry.tx_id, error.reason, error)


def log_pending(error: Pending) -> None:
    log.error("%s: %s", error.reason, error, exc_info=error if error.reason == "NOT_RECORDED" else None)


@attrs.frozen
class _Pause:
    """The backoff of an entry that has failed. `ends_s` is a time of the monotonic clock."""

    duration_s: float
    ends_s: float


@attrs.frozen
class _Work:
    """What the worker is doing, for the watchdog."""

    number: int  # tells a repetition of the same work from work that hangs
    description: str


@attrs.define(eq=False)
class Worker[S]:
    """The state of one `run`. Pauses are kept in memory, so a deploy with a fixed handler retries at once.

    Only an entry whose handler has ended a process waits after a restart (fatal.py).
    """

    _new_sender: Callable[[], Sender[S]]
    _prefix: str  # limits the check to a tenant's accounts; "" for all accounts
    _is_stopped: Callable[[], bool]
    _pauses: dict[str, _Pause] = attrs.field(factory=dict)
    _suspects: Suspects = attrs.field(factory=Suspects)
    _refused: tuple[str, int] | None = None  # the id that a standby has refused in the last step, and the last payment
    _refused_steps: int = 0  # for how many steps it has; negative after an outage
    _has_started: bool = False
    _check_at_s: float = 0.0  # when the next check is due, by the monotonic clock
    _work: _Work = _Work(0, "starting")

    @contextmanager
    def watched(self) -> Iterator[None]:
        """Run a watchdog thread. It logs hangs that no database timeout ends, as in a handler or a dead connection."""

        def watch() -> None:
            previous = self._work
            while not ended.wait(WATCH_S):
                current = self._work
                if current.number == previous.number:
                    log.error("the outbox is stuck: it has been %s for over %g s", current.description, WATCH_S)
                previous = current

        ended = threading.Event()
        threading.Thread(target=watch, name="bankd.sql watch", daemon=True).start()
        try:
            yield
        finally:
            ended.set()

    def _note_work(self, description: str) -> None:
        self._work = _Work(self._work.number + 1, description)

    async def step(self) -> float:
        """Send the pending entries, and then run the check if it is due. Return the seconds until the next step.

        The check's scan of the bank stops after about POLL_S, so that it does not hold up the sending.
        """
        self._note_work("reading the pending entries")
        sender = self._new_sender()
        sender.is_background = self._refused_steps < STANDBY_STEPS
        sender.guard = partial(self._suspects.guard, sender)
        if not self._has_started:
            if not await self._suspects.read_attempts(sender):
                return CONFIRM_S
            self._has_started = True
        await self._send(sender)
        if time.monotonic() < self._check_at_s or self._is_stopped():
            return POLL_S
        self._check_at_s = time.monotonic() + CHECK_INTERVAL_S  # A check that fails must not slow the sending.
        self._note_work("comparing the database with the bank")
        await report_refusals(sender)
        yield_at_s = time.monotonic() + POLL_S
        if not await scan_bank(sender, self._prefix, lambda: time.monotonic() > yield_at_s):
            self._check_at_s = 0.0  # The scan is incomplete. Send the pending entries, and then resume it at once.
            return 0.0
        result = await findings(sender)
        if not result.ok:
            advice = " (call repair)" if result.only_in_sql or result.only_in_bank else ""
            log.error("the outbox %s needs an operator: %s%s", sender.name, result, advice)
        return POLL_S

    async def _send(self, sender: Sender[S]) -> None:
        """Send the entries that are due, up to the first one that a standby refuses. Raises Pending."""

        def on_failure(entry: Entry) -> None:
            self._pause(entry)
            sender.entries.database.recover()  # The handler may have met a dead connection, even to another database.

        refused, self._refused = self._refused, None
        steps, self._refused_steps = self._refused_steps, -int(RETRY_S_MAX / POLL_S)  # Other workers back off, too.
        try:
            unfinished = await flush(sender, self._is_due, on_failure)
            while self._suspects.end_pass():
                unfinished = await flush(sender, self._is_due, on_failure)
        except Pending as error:
            if error.reason != STANDBY:
                raise
            last_payment = await sender.entries.last_payment()
            self._refused = error.metadata["client_tx_id"], 0 if last_payment is None else last_payment.paid_index
            self._refused_steps = (steps if self._refused == refused else min(steps, 0)) + 1
            return
        self._refused_steps = 0
        self._pauses = {tx_id: pause for tx_id, pause in self._pauses.items() if tx_id in unfinished}

    def _is_due(self, entry: Entry) -> bool:
        """Return whether to try an entry now. `flush` asks just before it tries, so this also tells the watchdog."""
        self._note_work(f"finishing {entry.tx_id}")
        is_new = 0 <= time.time_ns() - entry.added_ns < HEAD_START_NS
        is_paused = entry.tx_id in self._pauses and time.monotonic() < self._pauses[entry.tx_id].ends_s
        return not (is_new or is_paused or self._is_stopped())

    def _pause(self, entry: Entry) -> None:
        last = self._pauses.get(entry.tx_id)
        duration_s = POLL_S if last is None else min(2 * last.duration_s, PAUSE_S_MAX)
        self._pauses[entry.tx_id] = _Pause(duration_s, time.monotonic() + duration_s)
