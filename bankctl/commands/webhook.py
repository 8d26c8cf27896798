"""`webhook`: post the bank's events to another service. bankd/webhooks does the work."""

import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from functools import partial
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, Final

from bankctl.errors import OutOfTime, Reached, failure_of_exception, needing_extra, usage
from bankctl.parsing.command import Group
from bankctl.parsing.global_flags import REMOTE
from bankctl.parsing.values import parse_count
from bankctl.printing.columns import INT, MILLIS, TEXT, TIME, WORD, YES_NO, Column, Row, to_the_millisecond
from bankctl.printing.output import Record, one_line
from bankctl.session.command_context import LOOK_UP_S, CommandContext
from bankd.base.terminal.parameters import argument, option
from bankd.base.text.units import rough_duration
from bankd.errors import BankError, Error, Exit

if TYPE_CHECKING:
    from bankd.client import BankClient
    from bankd.webhooks import Webhook, WebhookStatus

REOPEN_S: Final = 1.0

SECRET: Final = (Column("file", TEXT), Column("secret", WORD))
SKIPPED: Final = (Column("file", TEXT), Column("skipped", WORD))
STATUS: Final = (
    Column("file", TEXT),
    Column("url", TEXT, "URL"),
    Column("types", WORD, in_table=False),  # with commas between them; absent: all
    Column("running", YES_NO),
    Column("stuck", YES_NO),
    Column("position", WORD),
    Column("waiting", INT),
    Column("more", YES_NO, in_table=False),  # more events than `waiting` may wait
    Column("lag_ms", MILLIS, "LAG"),
    Column("skipped", INT),
    Column("last_error", TEXT, below_if_narrow=True),
    Column("last_error_at", TIME, in_table=False),
)

FILE: Final = argument("file", help="the webhook's file")

webhook = Group(
    "webhook",
    help="Post events to another service.",
    examples=("webhook add shop.webhook --url https://shop.example/events --from now", "webhook run shop.webhook"),
)


@webhook.command(
    "add",
    examples=(
        "webhook add shop.webhook --url https://shop.example/events --from now",
        "webhook add all.webhook --url http://localhost:8000 --from start",
    ),
    timeout_s=LOOK_UP_S,
)
@FILE
@option("--url", metavar="URL", required=True, help="where to post the events")
@option(
    "--from",
    "start",
    metavar="POSITION",
    required=True,
    help="now, start for the whole history, or the position of the last event that the receiver has",
)
@option(
    "--type",
    "types",
    metavar="TYPE,...",
    type=lambda text: [word.strip() for word in text.split(",")],
    collect=lambda lists: tuple(chain.from_iterable(lists)),
    help=(
        "only events with a leg of these types: payment.succeeded, payment.refused, refund.succeeded, hold.placed, "
        "hold.extended, hold.captured, hold.released, hold.expired, account.opened, account.updated, currency.added or "
        "period.closed (default: all)"
    ),
)
@option("--allow-remote-plaintext", is_flag=True, help="allow http:// beyond this machine")
def add_webhook(
    context: CommandContext,
    *,
    file: str,
    url: str,
    start: str,
    types: tuple[str, ...],
    allow_remote_plaintext: bool,
) -> Exit:
    """Make a webhook, and print its secret.

    Writes a private file with the URL, a new secret and the position in the bank's history. The receiver needs the
    secret to verify events. Keep the file on a disk that lasts. Webhooks need the extra `webhooks`.
    """
    add = partial(_open(file).add, url=url, start=start, types=types, allow_remote_plaintext=allow_remote_plaintext)
    with _wrong_input("no file was written"):
        secret = _with_bank(context, add)
    _print_secret(context, file, secret, "bankctl webhook run sends the events")
    return Exit.OK


@webhook.command(
    "run",
    examples=("webhook run shop.webhook", "webhook run shop.webhook --concurrency 16"),
    timeout_s=None,
    # Without the wait, this process would go on hosting a folder whose application has moved to another one.
    ignores=("--excel", "--no-backup-wait"),
)
@FILE
@option(
    "--concurrency",
    metavar="COUNT",
    type=parse_count,
    default="1",
    help="how many requests may be under way, up to 100; with more than 1, events arrive in any order",
)
def run_webhook(context: CommandContext, *, file: str, concurrency: int) -> Exit:
    """Send events, until stopped.

    Each event arrives at least once, and in the order of the log. An event is repeated until the receiver answers with
    a 2xx status, after pauses that grow from 1 s to 60 s. While the bank cannot be reached, it warns and keeps trying.
    With --data, it waits while no process ships a folder that has an archive. For such a folder that is not to be
    shipped, such as a copy for tests, start `bankd serve FOLDER --shared --no-backup-wait`, and use its address.

    The exit code is 8 if a restore has lost events that were sent, or if the receiver answers 410.
    """
    opened = _open(file)
    from bankctl.session.tasks import run_tasks
    from bankd.webhooks.sender import NOT_SERVED

    warn, last_reason = partial(context.printer.warn_now, fields={}), ""

    def note_wait(reason: str) -> None:
        nonlocal last_reason
        if reason != last_reason:
            warn(f"the webhook waits: {NOT_SERVED[reason]}")
        last_reason = reason

    run_tasks(opened.status)  # Refuse a missing file before any wait.
    context.reached = Reached("the webhook is stopped", "run the command again to send the remaining events")
    while True:
        # This process must not host a bank that its application has left. That would hinder the application's return.
        if _lacks_shipper(context):
            note_wait("NO_BACKUP")
        else:
            try:
                with _wrong_input("correct --concurrency"):
                    _with_bank(context, partial(opened.run, concurrency=concurrency, standby=False, warn=warn))
            except BankError as error:
                context.close_folder()
                if error.reason in NOT_SERVED:
                    note_wait(error.reason)
                # A restored cluster and a replaced folder refuse the old client. A new one finds out what was lost.
                elif error.reason not in ("WRONG_CLUSTER", "DATA_DIR_FOREIGN") or _is_new_client_refused(context):
                    raise
        time.sleep(context.at_most_s(REOPEN_S))


@webhook.command("status", examples=("webhook status shop.webhook", "webhook status shop.webhook -o json"))
@FILE
def status_of_webhook(context: CommandContext, *, file: str) -> Exit:
    """Show the lag and the last error.

    The exit code is 8 if the webhook is not running, or is stuck: an event is failing, or the sender cannot read the
    bank. If this command cannot read the bank, it warns and leaves out the lag.
    """
    from bankctl.session.tasks import run_tasks

    opened = _open(file)
    status = run_tasks(opened.status)
    try:
        status = _with_bank(context, opened.status)
        if status.lag_ms is None:
            context.printer.warn("the lag is unknown: the bank was restored, and has lost this webhook's position")
    except (Error, OutOfTime) as error:
        context.printer.warn(f"the lag is unknown: {failure_of_exception(error, None).message}")
    context.printer.record(Record(STATUS, _row(file, status), _text(status)))
    return Exit.OK if status.ok else Exit.UNHEALTHY


@webhook.command(
    "rotate", examples=("webhook rotate shop.webhook", "webhook rotate shop.webhook -o json"), ignores=REMOTE
)
@FILE
def rotate_webhook(context: CommandContext, *, file: str) -> Exit:
    """Make a new secret, and print it.

    The webhook may be running. Each request is also signed with the four secrets before the new one, so no delivery
    fails while you change the receiver's secret.
    """
    _print_secret(context, file, _open(file).rotate(), "the old secret works until you replace it in the receiver")
    return Exit.OK


@webhook.command("skip", examples=("webhook skip shop.webhook", "webhook skip shop.webhook -o json"), ignores=REMOTE)
@FILE
def skip_webhook(context: CommandContext, *, file: str) -> Exit:
    """Skip the event that is failing, or go on after a restore.

    The event is not sent again, and its id stays in the file. The webhook may be running. If no event is failing,
    nothing is skipped.

    If a restore has stopped the webhook, this accepts the loss. The next run first sends the event bank.restored,
    which cannot be skipped.
    """
    opened = _open(file)
    with _wrong_input(""):
        skipped = opened.skip()
    is_restore = skipped == "bank.restored"
    text = f"the next run first sends {skipped}" if is_restore else f"event {skipped} is skipped"
    context.conclude(Record(SKIPPED, {"file": file, "skipped": skipped}, text))
    return Exit.OK


def _open(file: str) -> "Webhook":
    with needing_extra("webhooks", "a webhook"):
        from bankd.webhooks import Webhook
    return Webhook(file)


@contextmanager
def _wrong_input(hint: str) -> Iterator[None]:
    try:
        yield
    except ValueError as error:
        raise usage(str(error), hint) from None


def _with_bank[T](context: CommandContext, call: "Callable[[BankClient], Awaitable[T]]") -> T:
    """Call an async function with a new client, within --timeout."""
    from bankctl.session.tasks import run_in_time
    from bankd.client import BankClient

    client = context.make_client(BankClient)

    async def main() -> T:
        async with client:
            return await call(client)

    return run_in_time(context, main)


def _lacks_shipper(context: CommandContext) -> bool:
    if context.options.data is None:
        return False
    from bankd.embedded.backup_locks import lacks_shipper

    return lacks_shipper(Path(context.options.data))


def _is_new_client_refused(context: CommandContext) -> bool:
    try:
        _with_bank(context, lambda bank: bank.list_changes())
    except BankError as error:
        return not error.retryable
    return False


def _print_secret(context: CommandContext, file: str, secret: str, note: str) -> None:
    # `conclude` would repeat the secret in an error, which ends up in logs.
    context.reached = Reached(f"{file} has a new secret", "bankctl webhook rotate prints another")
    context.printer.record(Record(SECRET, {"file": file, "secret": secret}, secret))
    context.printer.flush()
    context.printer.note(f"give this secret to the receiver; it is not shown again ({note})")


def _row(file: str, status: "WebhookStatus") -> Row:
    return {
        **{name: getattr(status, name) for name in ("url", "running", "stuck", "position", "waiting", "more")},
        "file": file,
        "types": ",".join(status.types) or None,
        "lag_ms": status.lag_ms,
        "skipped": len(status.skipped),
        "last_error": status.last_error,
        "last_error_at": status.last_error_ns,
    }


def _text(status: "WebhookStatus") -> str:
    state = ("stuck" if status.stuck else "running") if status.running else "not running"
    lag = "unknown"
    if status.lag_ms is not None:
        waiting = f"{'at least ' if status.more else ''}{status.waiting:,}"
        lag = f"{rough_duration(status.lag_ms / 1000)}, events waiting: {waiting}"
    lines = {
        "state": state,
        "url": status.url,
        "types": ", ".join(status.types) or "all",
        "position": status.position,
        "lag": lag,
        "skipped": f"{len(status.skipped)}, the last is {status.skipped[-1]}" if status.skipped else "",
        "last error": "none",
    }
    if status.last_error_ns is not None:
        lines["last error"] = f"{to_the_millisecond(status.last_error_ns)} {status.last_error}"
    return "\n".join(f"{name:<12}{one_line(value)}" for name, value in lines.items() if value)
