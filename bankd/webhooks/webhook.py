"""Define `Webhook`, with a method for each command of `bankctl webhook`."""

import logging
import os
import time
from collections.abc import Callable, Collection
from contextlib import ExitStack
from typing import Final, NoReturn

import anyio.to_thread
import attrs

from bankd.base.text.shell import shell_command
from bankd.client import BankClient, ChangesPage
from bankd.core.ledger.queries import PAGE_RECORDS_MAX
from bankd.errors import BankError, NotAllowed
from bankd.values.json_result import json_result
from bankd.webhooks.events import RESTORED, RESTORED_ID_PREFIX, TYPES, Event
from bankd.webhooks.file import Content, FileInUse, Progress, WebhookFile, new_secret
from bankd.webhooks.positions import has_survived, last_change_up_to, place_of, read_page, restores_up_to
from bankd.webhooks.receiver import checked_url, without_secrets
from bankd.webhooks.sender import NOT_SERVED, SILENCE_S_MAX, Sender, require_same_bank

CONCURRENCY_MAX: Final = 100
SECRETS_MAX: Final = 5  # Each request has a signature for each.
STANDBY_POLL_S: Final = 0.25
HANDOVER_S: Final = 2.0  # how long a sender without a bank leaves the file to others
FIRST_SAVE_S: Final = 2.0
STATUS_PAGES_MAX: Final = 20  # `status` counts the events in this many pages of changes.

_log: Final = logging.getLogger("bankd.webhooks")


@json_result
@attrs.frozen(kw_only=True)
class WebhookStatus:
    """The state of a webhook. `waiting` and `lag_ms` are None if the bank was not asked, or was restored."""

    url: str  # without its user name, password and query
    types: tuple[str, ...]  # empty means all
    position: str  # every event up to here was accepted or skipped
    running: bool
    stuck: bool  # an event is failing, the bank cannot be read, or the sender has stopped with an error or hangs
    waiting: int | None = None  # the events after `position`, among the next 20,000 changes
    more: bool = False  # there are more changes than those
    lag_ms: int | None = None  # the age of the oldest of these events; 0 if there is none
    last_error: str | None = None  # also if deliveries work again
    last_error_ns: int | None = None  # its time, in nanoseconds since 1970 UTC
    skipped: tuple[str, ...] = ()  # the ids of the skipped events

    @property
    def ok(self) -> bool:
        """Whether the webhook is running, and is not stuck."""
        return self.running and not self.stuck


class Webhook:
    """The webhook whose settings and progress are in the file at `path`. Its async methods work on asyncio and trio.

    Each method raises `FileUnusable` if the file cannot be read or written, or if other users can read it.
    """

    def __init__(self, path: str | os.PathLike[str]) -> None:
        self._file = WebhookFile(path)

    async def add(
        self,
        bank: BankClient,
        url: str,
        *,
        start: str,
        types: Collection[str] = (),
        allow_remote_plaintext: bool = False,
    ) -> str:
        """Write the file of a new webhook, and return its secret.

        `start` is "now", "start" for the bank's whole history, or the position of the last event that the receiver has.
        Without `types`, all events are sent. A `url` with http needs `allow_remote_plaintext`, unless it is loopback.

        Raises:
          FileUnusable: the file exists.
          NotAllowed: the caller is a tenant, and so cannot read whole transactions.
          ValueError: an argument is wrong, or a restore has lost the position `start`.
          BankError: the position `start` is from another bank (reason "POSITION_UNKNOWN").
        """
        _require_async(bank)
        checked_url(url, allow_remote_plaintext=allow_remote_plaintext)
        if isinstance(types, str):
            raise TypeError(f"types must be a list, such as [{types!r}]")
        if unknown := [name for name in types if name not in (*TYPES, RESTORED)]:
            raise ValueError(f"{unknown[0]!r} is not a type of event: {', '.join(sorted(TYPES))}")
        if types and {*types} == {RESTORED}:
            raise ValueError(f"{RESTORED} is always sent, so name the other types that the receiver needs")
        content = Content(
            url=url,
            allow_remote_plaintext=allow_remote_plaintext,
            types=sorted({*types} - {RESTORED}),
            secrets=[new_secret()],
            progress=await _first_progress(bank, start),
        )
        await anyio.to_thread.run_sync(self._file.create, content)
        return content.secrets[0]

    async def run(
        self, bank: BankClient, *, concurrency: int = 1, standby: bool = True, warn: Callable[[str], None] | None = None
    ) -> NoReturn:
        """Send events until the task is cancelled. It outlasts outages of the receiver and of the bank.

        Each event arrives at least once. With a `concurrency` above 1, up to 100, that many requests are under way at
        once, and events arrive in any order. `warn` gets a message for each failure. By default these are logged to
        "bankd.webhooks".

        With `standby`, the call waits while another process runs the file, another instance has taken an embedded bank
        over, or no process ships that bank to its archive. Otherwise it raises.

        Raises:
          FileUnusable: the file is missing.
          WebhookStopped: a restore has lost events that were sent, this is another bank, or the receiver answered 410.
          BankError: trying again cannot help. After a restore the reason is "WRONG_CLUSTER": run it with a new client.
        """
        _require_async(bank)
        if not 1 <= concurrency <= CONCURRENCY_MAX:
            raise ValueError(f"concurrency must be from 1 to {CONCURRENCY_MAX}, not {concurrency}")
        warn, last_cause = warn or _log.warning, ""
        while True:
            with ExitStack() as stack:
                await self._take_file(stack, standby=standby)
                try:
                    await Sender(self._file, bank, concurrency, warn).run()
                except NotAllowed as error:
                    raise _explained(error) from None
                except BankError as error:
                    if (cause := NOT_SERVED.get(error.reason)) is None or not standby:
                        raise
            # The file is free now, so that the instance which has the bank can take it.
            if cause != last_cause:
                warn(f"the webhook waits: {cause}")
            last_cause = cause
            await anyio.sleep(HANDOVER_S)

    async def _take_file(self, stack: ExitStack, *, standby: bool) -> None:
        while True:
            try:
                return await anyio.to_thread.run_sync(stack.enter_context, self._file.running())
            except FileInUse:
                if not standby:
                    raise
            while self._file.is_running():  # noqa: ASYNC110 - another process holds the lock
                await anyio.sleep(STANDBY_POLL_S)

    async def status(self, bank: BankClient | None = None) -> WebhookStatus:
        """Return the state of the webhook, which any process may be running. Without `bank`, the lag is left out.

        Raises:
          WebhookStopped: this is another bank.
        """
        if was_silent := self._is_silent():  # A sender that has just started has not saved yet.
            await anyio.sleep(FIRST_SAVE_S)
        is_running, content = self._file.is_running(), self._file.read()
        progress = content.progress
        status = WebhookStatus(
            url=without_secrets(content.url),
            types=tuple(content.types),
            position=progress.position,
            running=is_running,
            stuck=progress.is_stuck or (was_silent and self._is_silent()),
            last_error=progress.error or None,
            last_error_ns=progress.error_ns or None,
            skipped=tuple(content.skipped),
        )
        if bank is None:
            return status
        _require_async(bank)
        await require_same_bank(bank, self._file, progress)
        if not await has_survived(bank, progress.position):
            return status
        waiting, last_page = await _waiting_events(bank, content)
        # If the pages had no event of the wanted types, an unread one is at most as old as their last change.
        times_ns = [event.time_ns for event in waiting[:1]] or [one.time_ns for one in last_page.changes[-1:]]
        lag_ns = time.time_ns() - times_ns[0] if times_ns and (waiting or last_page.more) else 0
        return attrs.evolve(status, waiting=len(waiting), more=last_page.more, lag_ms=max(lag_ns, 0) // 1_000_000)

    def rotate(self) -> str:
        """Make a new secret, and return it. A running webhook uses it from its next request on.

        Each request is also signed with the four secrets before it, so the receiver can change over at any time.
        """
        secret = new_secret()
        self._file.change(lambda content: attrs.evolve(content, secrets=[secret, *content.secrets][:SECRETS_MAX]))
        return secret

    def skip(self) -> str:
        """Skip the first event that is failing, and return its id, which stays in the file. The webhook may be running.

        If `run` has stopped because of a restore, accept the loss instead, and return "bank.restored". The next run
        sends that event first.

        Raises:
          ValueError: no event is failing, or the failing one is "bank.restored". Nothing is skipped.
        """
        if self._file.read().progress.lost_after:
            with self._file.running():
                self._file.change(self._accept_loss)
            return RESTORED
        return self._file.change(self._skip_failing).skipped[-1]

    def _is_silent(self) -> bool:
        silence_s = (time.time_ns() - self._file.read().progress.saved_ns) / 1e9
        return silence_s > SILENCE_S_MAX and self._file.is_running()

    def _skip_failing(self, content: Content) -> Content:
        failing = content.progress.failing
        if not failing or failing in content.skipped:
            raise self._nothing_to_skip()
        if failing.startswith(RESTORED_ID_PREFIX):
            raise ValueError(
                f"{RESTORED} cannot be skipped, because the receiver may have events that the bank has lost: let the "
                "receiver undo those, and answer with a 2xx status"
            )
        return attrs.evolve(content, skipped=[*content.skipped, failing])

    def _accept_loss(self, content: Content) -> Content:
        progress = content.progress
        if not (last := progress.lost_after):  # Another process was faster.
            raise self._nothing_to_skip()
        progress.restored_ns, progress.lost = time.time_ns(), [*progress.lost, progress.sent]
        progress.go_back(last)
        progress.lost_after, progress.failing, progress.is_stuck = "", "", False
        return content

    def _nothing_to_skip(self) -> ValueError:
        see = shell_command("bankctl webhook status", self._file.name)
        return ValueError(f"no event is failing, so nothing was skipped; see: {see}")


def _require_async(bank: object) -> None:
    if not isinstance(bank, BankClient):
        raise TypeError(f"a webhook needs an async client, from open_bank_async, and got {type(bank).__name__}")


def _explained(error: NotAllowed) -> NotAllowed:
    """Return the error with the cause, if it has refused a tenant."""
    if "read_prefix" not in error.metadata:
        return error
    message = (
        f"this caller sees only the accounts that begin with {error.metadata['read_prefix']!r}, and can watch only one "
        "of them at a time, but a webhook needs whole transactions in one order"
    )
    advice = "use a token without --read-prefix, and pass each tenant's events on from your receiver"
    return NotAllowed(attrs.evolve(error.refusal, message=message, metadata={"advice": advice}))


async def _first_progress(bank: BankClient, start: str) -> Progress:
    after = {"now": None, "start": "0"}.get(start, start)
    if after is not None:
        try:
            place_of(after)
        except ValueError, TypeError:
            example = "5_1-qzdxzxipgttasjg"
            raise ValueError(f"a webhook begins at now, start or a position such as {example}, not {start!r}") from None
    try:
        page = await read_page(bank, after)
    except NotAllowed as error:
        raise _explained(error) from None
    if (rollback := page.rollback) is not None and not rollback.may_have_missed:
        raise ValueError(
            f"the bank was restored, and has lost the changes after {rollback.last_position}: let the receiver undo "
            "its events after that position, and begin there"
        )
    # A node does not notice every lost position. If it has letters, they must have the time of the change at its place.
    if rollback is not None or (after is not None and "-" in after and not await has_survived(bank, after)):
        raise ValueError(
            f"the bank has no change at {after}: if that is an event's position, the bank was restored, so begin at "
            "the receiver's last position that this command accepts, and let the receiver undo its later events; if "
            "it is the position of a page of changes, leave out its letters"
        )
    position = await last_change_up_to(bank, after or page.position)
    # The receiver has the events up to a position that was given, so a restore must not lose them unnoticed.
    has_events = after is not None and place_of(position)[1]
    return Progress(
        position=position, sent=position if has_events else "0", restores=await restores_up_to(bank, position)
    )


async def _waiting_events(bank: BankClient, content: Content) -> tuple[list[Event], ChangesPage]:
    """Return the events that are not delivered yet, as far as `status` reads, and the last page that it has read."""
    reader = content.progress.reader(content.types)
    page = await read_page(bank, reader.first_after, PAGE_RECORDS_MAX)
    events = [content.progress.restored_event()] if content.progress.restored_ns else []
    events += reader.read(page)
    for _ in range(STATUS_PAGES_MAX - 1):
        if not page.more:
            break
        page = await read_page(bank, page.position, PAGE_RECORDS_MAX)
        events += reader.read(page)
    return events, page
