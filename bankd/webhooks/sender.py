"""Follow the change feed, and post each event until the receiver accepts it.

Two positions in the file make the guarantees:

- `position` passes an event only after the receiver has accepted it. So after a kill, events are repeated, and none is
  left out. Each run begins there, and sends in the order of the log.
- `sent` passes an event before its first request. So a run can tell whether a restore has lost an event that the
  receiver may have. A sync for each event would be slow, so `sent` is saved some events ahead. A failure and the end of
  a run save its exact value, so only after a kill can a run report the loss of an event that was never sent.
"""

import random
import time
from collections.abc import AsyncGenerator, Callable, Iterator, Mapping, Sequence
from contextlib import aclosing, suppress
from copy import copy
from itertools import groupby
from secrets import token_hex
from typing import Final, NoReturn, cast

import anyio
import anyio.to_thread
import attrs
import httpx2

from bankd.base.text.shell import shell_command
from bankd.client import BankClient, ChangesPage, Hold
from bankd.client.toolkit.tasks import for_each
from bankd.errors import BankError, FileUnusable, NodeError, WebhookStopped
from bankd.types import LINEARIZABLE
from bankd.webhooks import receiver
from bankd.webhooks.events import RESTORED, Event, Message
from bankd.webhooks.file import Content, Progress, WebhookFile
from bankd.webhooks.positions import (
    ALL_KINDS,
    generation_of,
    has_survived,
    is_same_bank,
    last_shared_change,
    place_of,
    read_page,
)

BACKOFF_S_MIN: Final = 1.0
BACKOFF_S_MAX: Final = 60.0
JITTER: Final = 0.1  # the share by which a pause may be longer
SKIP_POLL_S: Final = 0.25  # how often a pause looks whether its event was skipped
BANK_RETRY_S: Final = 1.0
RECHECK_TIMEOUT_S: Final = 2.0  # A bank that is down must not delay a retry for long.
SAVE_AHEAD_EVENTS: Final = 200
SAVE_S: Final = 1.0  # how often progress is saved, at most, apart from `sent`
IDLE_SAVE_S: Final = 30.0  # An idle sender saves, too, so that `status` can tell it from a frozen one.
SILENCE_S_MAX: Final = BACKOFF_S_MAX + receiver.TIMEOUT_S + 30.0  # the longest time between two saves
# With these reasons, an embedded bank answers again after a deploy, or another instance does.
NOT_SERVED: Final[Mapping[str, str]] = {
    "BANK_REPLACED": "another instance has taken the bank over",
    "NO_BACKUP": "no process ships the bank's folder to its archive, as an application with backup= does",
}


class _HistoryChanged(Exception):
    """The bank lacks changes that this run has read."""


def backoffs_s() -> Iterator[float]:
    pause_s = BACKOFF_S_MIN
    while True:
        yield min(pause_s * random.uniform(1.0, 1.0 + JITTER), BACKOFF_S_MAX)
        pause_s = min(pause_s * 2, BACKOFF_S_MAX)


async def require_same_bank(bank: BankClient, file: WebhookFile, progress: Progress) -> None:
    if not await is_same_bank(bank, progress.position):
        raise WebhookStopped(
            f"{file.name} belongs to another bank (check the address or the folder; for a new bank, add a new webhook)"
        )


class Sender:
    """One run of a webhook. Its caller holds the lock `WebhookFile.running`."""

    def __init__(self, file: WebhookFile, bank: BankClient, concurrency: int, warn: Callable[[str], None]) -> None:
        content = file.read()
        self._url_with_password = httpx2.URL(content.url)
        self._url = self._url_with_password.copy_with(userinfo=b"")  # The HTTP client logs the URL of each request.
        self._file, self._bank, self._concurrency, self._warn = file, bank, concurrency, warn
        self._types = content.types
        self._progress = attrs.evolve(content.progress, sender=token_hex(8), failing="", is_stuck=False)
        self._saved = content.progress
        self._may_send_up_to = place_of(content.progress.sent)  # The file's `sent` is at least this.
        self._saving = anyio.Lock()
        self._saved_at_s = anyio.current_time()
        self._failing: dict[str, tuple[int, int]] = {}  # the place of each failing event, by its id

    async def run(self) -> NoReturn:
        await self._save()
        try:
            async with receiver.new_client(self._url_with_password, self._concurrency) as client:
                while True:
                    await self._follow_until_outage(client)
                    await anyio.sleep(BANK_RETRY_S)
        except (BankError, NodeError) as error:
            self._note_error(NOT_SERVED.get(error.reason, str(error)))
            raise
        finally:
            with suppress(FileUnusable):  # The last save is still true. This one only spares repeats.
                self._write(self._progress)

    # Reading the bank

    async def _follow_until_outage(self, client: httpx2.AsyncClient) -> None:
        try:
            await self._check_history()
            await self._follow(client)
        except _HistoryChanged:
            pass
        except BankError as error:
            if error.reason in NOT_SERVED or not (error.retryable or error.reason == "POSITION_UNKNOWN"):
                raise
            cause = f"the bank cannot be read: {error}"
            if not self._progress.is_stuck or cause != self._progress.error:
                self._warn(f"{cause} (trying again)")
            self._note_error(cause)
            await self._save()

    async def _check_history(self) -> None:
        """Go back to before the changes that a restore has lost. Raises WebhookStopped if some of them were sent."""
        progress = self._progress
        await require_same_bank(self._bank, self._file, progress)
        positions = sorted([progress.position, progress.sent], key=place_of)
        lost = [position for position in positions if not await has_survived(self._bank, position)]
        if not lost:
            progress.forget_after(positions[-1])  # It is read again.
        else:
            last = await last_shared_change(self._bank, progress.restores, lost[0])
            if progress.sent in lost:
                progress.lost_after = last
                raise WebhookStopped(
                    f"the bank was restored, and has lost the events after position {last}; the receiver may have "
                    f"those up to {progress.sent} (to send it {RESTORED} and go on, run "
                    f"{shell_command('bankctl webhook skip', self._file.name)}, and start the webhook again)"
                )
            self._warn(f"the bank was restored to position {last}, and has lost no event that was sent")
            progress.go_back(last)
        progress.lost_after = ""
        self._failing.clear()
        await self._save_failing()

    async def _follow(self, client: httpx2.AsyncClient) -> None:
        progress = self._progress
        if progress.restored_ns:
            generation = generation_of((await read_page(self._bank, None)).position)
            event = progress.restored_event(*(await read_page(self._bank, progress.restored_to)).changes)
            await self._deliver(client, event.message(), ahead=event.position)
            progress.restored_ns, progress.lost, progress.reported_in = 0, [], generation
            await self._save()
        reader, last_read = progress.reader(self._types), progress.position
        pages = self._bank.watch_pages(
            after=reader.first_after, kinds=ALL_KINDS, read=LINEARIZABLE, on_error=_end_watch
        )
        async with aclosing(cast("AsyncGenerator[ChangesPage]", pages)):
            async for page in pages:
                # A node may restart from an old copy of its folder so quickly that the client reports nothing.
                if not await has_survived(self._bank, last_read):
                    raise _HistoryChanged
                last_read = page.changes[-1].position if page.changes else last_read
                events = reader.read(page)
                progress.add_restores(reader.restores)
                # The receiver must undo lost events before it gets later ones, so nothing overtakes `bank.restored`.
                for _, group in groupby(await self._messages_of(events), lambda one: one.type == RESTORED):
                    await self._deliver_all(client, list(group))
                progress.position = reader.position
                if events and not page.more:
                    await self._save()
                else:
                    await self._save_after(IDLE_SAVE_S if progress.position == self._saved.position else SAVE_S)

    async def _messages_of(self, events: Sequence[Event]) -> list[Message]:
        holds: dict[str, Hold] = {}

        async def look_up(event: Event) -> None:
            if (hold := await self._bank.get_hold(event.expired_hold, at_least=event.rows[0].index)) is None:
                raise _HistoryChanged
            holds[hold.id] = hold

        await for_each([event for event in events if event.expired_hold], look_up)
        return [event.message(holds.get(event.expired_hold)) for event in events]

    # Sending

    async def _deliver_all(self, client: httpx2.AsyncClient, messages: Sequence[Message]) -> None:
        done: set[int] = set()
        passed = 0  # This many messages at the front are done.

        async def deliver(number: int) -> None:
            nonlocal passed
            ahead = messages[min(number + SAVE_AHEAD_EVENTS, len(messages) - 1)]
            await self._deliver(client, messages[number], ahead.position)
            done.add(number)
            while passed in done:
                self._progress.position = messages[passed].position
                passed += 1
            await self._save_after(SAVE_S)

        await for_each(range(len(messages)), deliver, self._concurrency)

    async def _deliver(self, client: httpx2.AsyncClient, message: Message, ahead: str) -> None:
        """Post an event until it is accepted or skipped. If `sent` must be saved first, it is moved up to `ahead`."""
        if message.type != RESTORED:  # Its position is that of a change which may never have been sent.
            await self._note_sending(message.position, ahead)
        pauses_s = backoffs_s()
        # The file is read for each try, because `rotate` and `skip` may have changed it.
        while message.id not in (content := self._require_own(self._file.read())).skipped:
            failure = await receiver.post(client, self._url, message, content.secrets)
            if failure is None:
                break
            self._failing[message.id] = place_of(message.position)
            cause = f"{message.type} {message.id} at position {message.position} is not delivered: {failure.cause}"
            self._note_error(cause)
            if failure.status == receiver.GONE:
                raise WebhookStopped(f"{cause} (it asks for no more events; to try again, start the webhook again)")
            pause_s = max(next(pauses_s), min(failure.retry_after_s, BACKOFF_S_MAX))
            await self._save_failing()
            self._warn(f"{cause} (trying again in {pause_s:.0f} s)")
            await self._pause(message, pause_s)
        if self._failing.pop(message.id, None):
            await self._save_failing()

    async def _pause(self, message: Message, pause_s: float) -> None:
        """Wait for the next try of an event. Raises _HistoryChanged if the bank answers, and has lost that event."""
        with anyio.move_on_after(pause_s):
            while message.id not in self._file.read().skipped:  # noqa: ASYNC110 - another process changes the file
                await anyio.sleep(SKIP_POLL_S)
        try:
            if not await has_survived(self._bank, message.position, RECHECK_TIMEOUT_S):
                raise _HistoryChanged
        except BankError as error:
            if not error.retryable:
                raise

    # Saving

    def _first_failing(self) -> str:
        return min(self._failing, key=self._failing.__getitem__, default="")

    def _note_error(self, cause: str) -> None:
        progress = self._progress
        progress.failing, progress.is_stuck = self._first_failing(), True
        progress.error, progress.error_ns = cause, time.time_ns()

    async def _save_failing(self) -> None:
        self._progress.failing, self._progress.is_stuck = self._first_failing(), bool(self._failing)
        await self._save()

    async def _note_sending(self, position: str, ahead: str) -> None:
        """Return once the file says that the receiver may have the event at this position."""
        if place_of(position) > self._may_send_up_to:
            async with self._saving:
                if place_of(position) > self._may_send_up_to:  # Another worker may have saved meanwhile.
                    progress = copy(self._progress)
                    progress.raise_sent(ahead)
                    await anyio.to_thread.run_sync(self._write, progress)
                    self._may_send_up_to, self._saved_at_s = place_of(ahead), anyio.current_time()
        self._progress.raise_sent(position)

    async def _save_after(self, interval_s: float) -> None:
        if anyio.current_time() >= self._saved_at_s + interval_s:
            await self._save()

    async def _save(self) -> None:
        """Save the progress, with the exact value of `sent`."""
        self._saved_at_s = anyio.current_time()
        async with self._saving:
            # Lower this first. Otherwise a worker could begin a later event while the file gets the lower value.
            self._may_send_up_to = place_of(self._progress.sent)
            await anyio.to_thread.run_sync(self._write, copy(self._progress))

    def _write(self, progress: Progress) -> None:
        progress.saved_ns = time.time_ns()
        self._saved = self._file.change(
            lambda content: attrs.evolve(self._require_own(content), progress=progress)
        ).progress

    def _require_own(self, content: Content) -> Content:
        """Return the file's content, unless the file is another one by now, or its lock has failed."""
        if content.progress.sender not in (self._progress.sender, self._saved.sender):
            raise FileUnusable(f"{self._file.name} was replaced, or another process has begun to run it")
        return content


def _end_watch(error: BankError) -> NoReturn:
    """Raise the error of an outage, so that it is saved for `status`. A watch would only try again."""
    raise error
