"""One file of a simulated disk has two contents: what a read returns, and what is durable.

`current` is the page cache, and `durable` the disk itself. `dirty` has the ranges that were written since the last
sync, as whole sectors of 512 bytes. A power loss keeps any of these sectors. It may tear one of them, at its start or
at its end, because a head passes a sector in one direction. The new size of a file may be lost or kept, too: a file may
have grown without its content, and then reads as zeros. The caller decides what survives, sector by sector.
"""

from collections.abc import Callable, Iterator
from typing import Final

import attrs

SECTOR: Final = 512  # A sector has this many bytes.

Survives = Callable[[], bool | slice]
"""Decides what survives a power loss.

It is called for each sector that differs from the disk, and then for each changed size and name. A slice means that
this part of a sector survives; for a size or a name it counts as True.
"""


@attrs.define(eq=False)
class Inode:
    current: bytearray = attrs.field(factory=bytearray)
    durable: bytearray = attrs.field(factory=bytearray)
    filled: int = 0  # This many bytes from the start were written at some time, so the disk has space for them.
    dirty: list[tuple[int, int]] = attrs.field(factory=list)  # Each is a range of bytes that covers whole sectors.
    resized: bool = False  # The size has changed since the last sync.
    forgotten: bool = False  # A sync has failed, so some bytes are neither durable nor marked as dirty.

    @classmethod
    def of(cls, content: bytes) -> "Inode":
        return cls(bytearray(content), bytearray(content), len(content))

    def copy(self) -> "Inode":
        return Inode(
            bytearray(self.current), bytearray(self.durable), self.filled, self.dirty[:], self.resized, self.forgotten
        )

    def write(self, data: bytes | bytearray, offset: int) -> None:
        end = offset + len(data)
        self.resized |= end > len(self.current)
        if offset > len(self.current):
            self.current.extend(bytes(offset - len(self.current)))
        self.current[offset:end] = data
        self.filled = max(self.filled, end)
        # Round the range outwards to whole sectors.
        self.dirty.append((offset // SECTOR * SECTOR, -(-end // SECTOR) * SECTOR))

    def truncate(self, size: int) -> None:
        self.resized |= size != len(self.current)
        self.filled = min(self.filled, size)
        _resize(self.current, size)

    def sync(self) -> None:
        """Write what is marked dirty to the disk, and nothing else, as a kernel does."""
        for start, end in self.dirty:
            self._keep(start, end)
        _resize(self.durable, len(self.current))
        self._mark_clean()

    def fail_sync(self, survives: Survives) -> None:
        """Write only a part to the disk, but mark everything as clean, so that no later sync writes the rest.

        Real kernels do this (Rebello et al., "Can Applications Recover from fsync Failures?", ATC 2020). No sector is
        torn here, because a sector that a later power loss tore a second time would look damaged.
        """
        self._keep_survivors(lambda: survives() is True)
        self._mark_clean()
        self.forgotten = True

    def lose_power(self, survives: Survives) -> None:
        if not (self.dirty or self.resized or self.forgotten):
            return
        self._keep_survivors(survives)
        self.current = bytearray(self.durable)
        self.filled = len(self.current)
        self.forgotten = False
        self._mark_clean()

    def flip(self, bit: int) -> None:
        for content in (self.durable, self.current):
            if bit // 8 < len(content):
                content[bit // 8] ^= 1 << bit % 8

    def _mark_clean(self) -> None:
        self.dirty.clear()
        self.resized = False

    def _keep_survivors(self, survives: Survives) -> None:
        for sector in self._dirty_sectors():
            kept = survives()
            if isinstance(kept, slice):
                self._keep_part(sector, kept)
            elif kept:
                self._keep(sector, sector + SECTOR)
        if self.resized and survives():
            _resize(self.durable, len(self.current))

    def _dirty_sectors(self) -> Iterator[int]:
        size = len(self.current)
        sectors = {sector for start, end in self.dirty for sector in range(start, min(end, size), SECTOR)}
        return (sector for sector in sorted(sectors) if self._differs(sector))

    def _differs(self, sector: int) -> bool:
        return self.current[sector : sector + SECTOR] != self.durable[sector : sector + SECTOR]

    def _keep(self, start: int, end: int) -> None:
        """Copy a range of bytes from the page cache to the disk."""
        if start > len(self.durable):
            self.durable.extend(bytes(start - len(self.durable)))
        written = self.current[start:end]
        self.durable[start : start + len(written)] = written

    def _keep_part(self, sector: int, part: slice) -> None:
        """Tear a sector: only `part` of it gets the new bytes. `sector` is its offset in the file."""
        after = self.current[sector : sector + SECTOR]
        torn = self.durable[sector : sector + len(after)].ljust(len(after), b"\0")
        torn[part] = after[part]
        _resize(self.durable, max(len(self.durable), sector + len(torn)))
        self.durable[sector : sector + len(torn)] = torn


def _resize(content: bytearray, size: int) -> None:
    del content[size:]
    content.extend(bytes(size - len(content)))
