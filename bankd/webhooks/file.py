"""Keep the settings and the progress of a webhook in one private JSON file.

The file is replaced atomically, so it can be read without a lock. Two empty files beside it serve as locks. A sender
holds `NAME.run` as long as it runs. Each change of the file holds `NAME.edit`, so that `rotate` and `skip` can work
beside a sender.
"""

import json
import os
import time
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from secrets import token_bytes
from typing import Any, Final

import attrs
from attrs.validators import deep_iterable, in_, instance_of, min_len, optional

from bankd.base.system.file_errors import open_secret, unreadable, unwritable
from bankd.base.system.os_files import changed_ns, lock_file, open_file, sync_directory
from bankd.base.system.replaced_files import inherit_access
from bankd.base.system.temporary import replace_files, write_new
from bankd.base.text.units import byte_size
from bankd.client import Change
from bankd.errors import FileUnusable
from bankd.webhooks.events import RESTORED, TYPES, Event, EventReader
from bankd.webhooks.positions import place_of, time_after_ns
from bankd.webhooks.receiver import checked_url

FORMAT: Final = 1
FILE_BYTES_MAX: Final = 2**22  # enough for 90,000 skipped events
SECRET_PREFIX: Final = "whsec_"
SECRET_BYTES: Final = 32  # The specification allows 24 to 64.
EDIT_WAIT_S: Final = 10.0  # how long to wait for another change of the file, which takes two syncs of the disk
RUN_WAIT_S: Final = 1.0  # `status` holds the lock of a sender for a moment.
LOCK_POLL_S: Final = 0.005
IF_MISSING: Final = (
    "check the path; if the file is lost, add the webhook again, from the last position that the receiver has"
)

_TEXT: Final = instance_of(str)
_LIST: Final = instance_of(list)


def new_secret() -> str:
    return SECRET_PREFIX + b64encode(token_bytes(SECRET_BYTES)).decode()


def _is_secret(_owner: object, _field: object, secret: str) -> None:
    if not b64decode(secret.removeprefix(SECRET_PREFIX), validate=True):
        raise ValueError("a secret is empty")


def _is_position(_owner: object, _field: object, position: str) -> None:
    place_of(position)


def _is_restore(_owner: object, _field: object, restore: list[str]) -> None:
    _before, _after = map(place_of, restore)


@attrs.define(kw_only=True, on_setattr=attrs.setters.NO_OP)
class Progress:
    """How far a webhook has come. While a sender runs, only that sender changes it, in a copy of its own."""

    position: str = attrs.field(validator=_is_position)  # Every event up to here was accepted, or skipped.
    # The receiver may have the events up to this position. It is saved before they are sent, so that even after a kill
    # the webhook knows whether a restore has lost any of them. "0" means that none was sent.
    sent: str = attrs.field(default="0", validator=_is_position)
    # For each restore in the history that was read, the last change before it and the first change after it.
    restores: list[list[str]] = attrs.field(factory=list, validator=deep_iterable(_is_restore, _LIST))
    lost_after: str = attrs.field(default="", validator=_TEXT)  # A restore has lost the sent events after this one.
    restored_to: str = attrs.field(default="", validator=_TEXT)  # where the webhook last went back to
    restored_ns: int = attrs.field(default=0, validator=instance_of(int))  # the time of `skip`, until it is reported
    # The value of `sent` at each `skip` that is not reported yet.
    lost: list[str] = attrs.field(factory=list, validator=deep_iterable(_is_position, _LIST))
    reported_in: int | None = attrs.field(default=None, validator=optional(instance_of(int)))  # see `EventReader`
    failing: str = attrs.field(default="", validator=_TEXT)  # the id of the first event whose last try has failed
    is_stuck: bool = attrs.field(default=False, validator=instance_of(bool))  # `error` still lasts.
    error: str = attrs.field(default="", validator=_TEXT)  # the last one
    error_ns: int = attrs.field(default=0, validator=instance_of(int))
    sender: str = attrs.field(default="", validator=_TEXT)  # a random name of the last run
    saved_ns: int = attrs.field(default=0, validator=instance_of(int))

    def restored_event(self, following: Change | None = None) -> Event:
        """Return the `bank.restored` that is due after `skip`. `following` is the bank's change after `restored_to`.

        The receiver undoes the events that come before `following`, and those that are older than this event. Another
        webhook may have brought it events of the restored bank. So if all lost events are older than `following`, or
        come before it, this event is not newer than that change.
        """
        time_ns = max([self.restored_ns, *map(time_after_ns, self.lost)])
        if following is not None and all(
            time_after_ns(lost) <= following.time_ns or place_of(lost) < place_of(following.position)
            for lost in self.lost
        ):
            time_ns = min(time_ns, following.time_ns)
        next_position = "" if following is None else following.position
        return Event([RESTORED], self.restored_to, time_ns, next_position=next_position, skipped_ns=self.restored_ns)

    def raise_sent(self, position: str) -> None:
        self.sent = max(self.sent, position, key=place_of)

    def add_restores(self, restores: Sequence[list[str]]) -> None:
        self.restores = [*self.restores, *[restore for restore in restores if restore not in self.restores]]

    def reader(self, types: Sequence[str]) -> EventReader:
        return EventReader(self.position, types, self.restored_to, self.reported_in)

    def forget_after(self, last: str) -> None:
        """Forget what was read after `last`, which is a change that the bank still has."""
        self.position = min(last, self.position, key=place_of)
        self.sent = min(self.sent, last, key=place_of)
        self.restores = [[before, after] for before, after in self.restores if place_of(after) <= place_of(last)]

    def go_back(self, last: str) -> None:
        """Accept that the bank has lost the changes after `last`."""
        self.forget_after(last)
        self.restored_to, self.reported_in = last, None


@attrs.frozen(kw_only=True)
class Content:
    url: str = attrs.field(validator=_TEXT)
    allow_remote_plaintext: bool = attrs.field(validator=instance_of(bool))
    types: list[str] = attrs.field(validator=deep_iterable(in_(TYPES), _LIST))  # Empty means all.
    secrets: list[str] = attrs.field(validator=[deep_iterable(_is_secret, _LIST), min_len(1)], repr=False)  # new first
    skipped: list[str] = attrs.field(factory=list, validator=deep_iterable(_TEXT, _LIST))  # ids of events
    progress: Progress


class FileInUse(FileUnusable):
    """Another process holds a lock of the file."""


class WebhookFile:
    """All methods raise FileUnusable."""

    def __init__(self, path: str | os.PathLike[str]) -> None:
        self.name = os.fspath(path)  # for messages
        self._path = Path(os.path.realpath(path))  # A symbolic link must lead to the same locks.
        self._cached: tuple[tuple[int, ...], Content] | None = None  # with the inode, size and time of its file

    def create(self, content: Content) -> None:
        try:
            write_new(self._path, _encode(content), 0o600)
            sync_directory(self._path.parent)
        except FileExistsError:
            raise FileUnusable(f"{self.name} exists and was not changed (choose another name)") from None
        except OSError as error:
            with suppress(OSError):
                if not self._path.stat().st_size:  # A full disk has left an empty file.
                    self._path.unlink()
            raise unwritable(self.name, error) from None

    def read(self) -> Content:
        """Return the present content. This is cheap enough to be called for each request."""
        try:
            status = os.stat(self._path)
        except OSError as error:
            raise unreadable(self.name, error, IF_MISSING) from None
        version, cached = (status.st_ino, status.st_size, changed_ns(status)), self._cached
        if cached is None or cached[0] != version:
            cached = self._cached = version, self._load()
        return cached[1]

    def change(self, edit: Callable[[Content], Content]) -> Content:
        """Replace the content durably by what `edit` makes of it, and return the new content."""
        with self._locked("edit", EDIT_WAIT_S, "another process is changing it (try again)"):
            content = edit(self._load())
            replace_files({self._path: (_encode(content), 0o600)})
        return content

    @contextmanager
    def running(self) -> Iterator[None]:
        """Keep every other sender out during the block."""
        with self._locked("run", RUN_WAIT_S, "another process runs this webhook (stop that one first)"):
            yield

    def is_running(self) -> bool:
        path = self._lock_path("run")
        try:
            with open(path, "rb") as lock:
                lock_file(lock.fileno(), shared=True)
        except BlockingIOError:
            return True
        except FileNotFoundError:
            pass
        except OSError as error:
            raise unreadable(path, error) from None
        return False

    def _lock_path(self, purpose: str) -> Path:
        return self._path.with_name(f"{self._path.name}.{purpose}")

    @contextmanager
    def _locked(self, purpose: str, wait_s: float, if_held: str) -> Iterator[None]:
        self.read()  # A mistyped name must leave no lock file behind.
        path, give_up_at = self._lock_path(purpose), time.monotonic() + wait_s
        try:
            descriptor = open_file(path, os.O_RDWR | os.O_CREAT)
        except OSError as error:
            raise unwritable(path, error) from None
        try:
            with suppress(OSError):  # After a command under sudo, the file's owner must still be able to take the lock.
                inherit_access(path, self._path, is_secret=True)
            while not _try_lock(descriptor, path):
                if time.monotonic() > give_up_at:
                    raise FileInUse(f"{self.name} is in use: {if_held}")
                time.sleep(LOCK_POLL_S)
            yield
        finally:
            os.close(descriptor)

    def _load(self) -> Content:
        try:
            with open_secret(self._path) as file:
                return self._decode(file.buffer.read(FILE_BYTES_MAX + 1))
        except OSError as error:
            raise unreadable(self.name, error, IF_MISSING) from None
        except ValueError as error:
            raise FileUnusable(str(error)) from None

    def _decode(self, text: bytes) -> Content:
        if len(text) > FILE_BYTES_MAX:
            advice = "check the path, or delete old ids from its list `skipped`"
            raise FileUnusable(f"{self.name} is larger than the limit of {byte_size(FILE_BYTES_MAX)} ({advice})")
        try:
            fields: dict[str, Any] = json.loads(text)
            if fields.pop("format") > FORMAT:
                raise FileUnusable(f"{self.name} was written by a newer release (upgrade this program)")
            content = Content(**{**fields, "progress": Progress(**fields["progress"])})
        except ValueError, TypeError, KeyError, AttributeError, RecursionError:  # The error might show a secret.
            raise FileUnusable(f"{self.name} is damaged, or is not the file of a webhook ({IF_MISSING})") from None
        try:
            checked_url(content.url, allow_remote_plaintext=content.allow_remote_plaintext)
        except ValueError as error:
            raise FileUnusable(f"{self.name} has a wrong url: {error}") from None
        return content


def _try_lock(descriptor: int, path: Path) -> bool:
    try:
        lock_file(descriptor)
    except BlockingIOError:
        return False
    except OSError as error:
        raise unwritable(path, error) from None
    return True


def _encode(content: Content) -> bytes:
    return json.dumps({"format": FORMAT, **attrs.asdict(content)}, indent=2).encode() + b"\n"
