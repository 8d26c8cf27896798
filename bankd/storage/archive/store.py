"""What an archive needs from the place that keeps its objects."""

from collections.abc import Callable
from typing import Protocol

import attrs

from bankd.errors import ArchiveDamaged, ArchiveUnreachable


class StoreBusy(ArchiveUnreachable):
    """The store answers, and asks for another try."""


class ObjectCold(ArchiveDamaged):
    """An object is in a storage class that cannot be read. Readers go around it, as they do with damage."""


def cold(name: str) -> ObjectCold:
    advice = "restore it in the store, copy it to STANDARD, and remove the bucket's lifecycle rule"
    return ObjectCold(f"{name} is in a cold storage class such as Glacier, and cannot be read ({advice})")


@attrs.frozen
class Patience:
    """How long a request outlasts an outage of a bucket, for a restore or a replay that would have to begin again."""

    warn: Callable[[str], None]  # is called once for each outage, from any thread
    wait_s: float = 90.0


class Store(Protocol):
    """Keeps objects by name. A name has parts with slashes between them. Threads may share a store.

    An object is whole or absent, and every call sees all writes that have returned. All methods block, and raise:
      ArchiveUnreachable: the store failed or did not answer. A write may have taken effect, or may still do so.
      ArchiveUnusable: the store refuses the call, and will do so until a person changes something.
    """

    location: str  # for messages; it has no secret
    lists_ranges: bool  # A listing costs only as much as the names that it returns, however many others there are.

    def create(self, name: str, data: bytes) -> bool:
        """Store an object durably, unless one has this name. Return whether it was stored."""

    def replace(self, name: str, data: bytes) -> None:
        """Store an object durably, in place of one that has this name."""

    def get(self, name: str, bytes_max: int | None = None) -> bytes | None:
        """Return an object or its first bytes, or None if there is none. Raises ObjectCold, too."""

    def get_end(self, name: str, bytes_max: int) -> bytes | None:
        """Return the last bytes of an object, as `get` does with its first bytes."""

    def listing(self, folder: str, after: str = "", until: str = "") -> dict[str, bool]:
        """Return the last parts of the names right below a folder, in any order, if they sort after `after`.

        The value of a name says whether its object is in a cold storage class. With `until`, the names that sort after
        that one may be left out.
        """

    def delete(self, name: str) -> None:
        """Delete an object if it exists."""

    def close(self) -> None:
        """Close idle connections, and end the retries of other threads."""
