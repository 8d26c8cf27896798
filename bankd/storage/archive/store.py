"""What an archive needs from the place that keeps its objects."""

from typing import Protocol


class Store(Protocol):
    """Keeps objects by name. A name has parts with slashes between them. Threads may share a store.

    An object is whole or absent, and every call sees all writes that have returned. All methods block, and raise:
      ArchiveUnreachable: the store failed or did not answer. A write may have taken effect, or may still do so.
      ArchiveUnusable: the store refuses the call, and will do so until a person changes something.
    """

    location: str  # for messages; it has no secret

    def create(self, name: str, data: bytes) -> bool:
        """Store an object durably, unless one has this name. Return whether it was stored."""

    def replace(self, name: str, data: bytes) -> None:
        """Store an object durably, in place of one that has this name."""

    def get(self, name: str, bytes_max: int | None = None) -> bytes | None:
        """Return an object or its first bytes, or None if there is none."""

    def names(self, folder: str, after: str = "") -> list[str]:
        """Return the last parts of the names right below a folder, in any order, if they sort after `after`."""

    def delete(self, name: str) -> None:
        """Delete an object if it exists."""

    def close(self) -> None:
        """Close idle connections."""
