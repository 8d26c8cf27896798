"""The interface of the object store that holds an archive."""

from collections.abc import Callable
from typing import Protocol

import attrs

from bankd.errors import ArchiveDamaged, ArchiveUnreachable


class StoreBusy(ArchiveUnreachable):
    """The store is up, but has responded with a transient error such as throttling."""


class ObjectCold(ArchiveDamaged):
    """An object is in a cold storage class, such as Glacier, and cannot be read. Readers treat it as damaged."""


def cold(name: str) -> ObjectCold:
    advice = "restore it in the store, copy it to STANDARD, and remove the bucket's lifecycle rule"
    return ObjectCold(f"{name} is in a cold storage class such as Glacier, and cannot be read ({advice})")


@attrs.frozen
class Patience:
    """How long to keep retrying during an S3 outage. Restores and replays use it, since they cannot be resumed."""

    warn: Callable[[str], None]  # is called once for each outage, from any thread
    wait_s: float = 90.0


class Store(Protocol):
    """An object store. Names are paths with slashes. Implementations are thread-safe.

    Writes are atomic, and every call sees all writes that have returned. All methods block, and raise:
      ArchiveUnreachable: the store failed or did not answer. A write may have taken effect, or may still do so.
      ArchiveUnusable: the store refuses the call, and will do so until a person changes something.
    """

    location: str  # for messages; it has no secret
    lists_ranges: bool  # whether `listing` can seek to `after`, instead of scanning the whole folder

    @property
    def has_client(self) -> bool:
        """Whether the first request has built what it needs to reach the store."""

    def create(self, name: str, data: bytes) -> bool:
        """Store an object durably, unless one has this name. Return whether it was stored."""

    def replace(self, name: str, data: bytes) -> None:
        """Store an object durably, in place of one that has this name."""

    def get(self, name: str, bytes_max: int | None = None) -> bytes | None:
        """Return an object or its first bytes, or None if there is none. Raises ObjectCold, too."""

    def get_end(self, name: str, bytes_max: int) -> bytes | None:
        """Return the last bytes of an object, as `get` does with its first bytes."""

    def stored_ns(self, name: str) -> int:
        """Return when an object that exists was stored, by the store's clock."""

    def listing(self, folder: str, after: str = "", until: str = "") -> dict[str, bool]:
        """List the direct children of `folder` whose names sort after `after`, in any order.

        The result maps each name, without the folder, to whether the object is in a cold storage class. `until` is a
        hint: names that sort after it may be left out.
        """

    def delete(self, name: str) -> None:
        """Delete an object if it exists."""

    def close(self) -> None:
        """Close idle connections, and end the retries of other threads."""
