"""Bloom filters that tell which hashes a segment of the id index may have. A filter never misses a hash, and names a few others.

A filter is a row of blocks of eight 32-bit words. A hash chooses one block by its upper half, and sets one bit in each word there. So a look-up reads
one place in memory, and the hashes of one range make their part of the filter without the others.

| bits for each hash | 8 | 10 | 12 | 16 | 24 |
|---|---|---|---|---|---|
| other hashes that it names, of 1,000 | 33 | 13 | 5 | 1.3 | 0.2 |

Source: Putze, Sanders and Singler, "Cache-, Hash- and Space-Efficient Bloom Filters" (2007), for the blocks.
"""

from typing import Final

import numpy as np
import numpy.typing as npt

BLOCK_BYTES: Final = 32
_WORDS: Final = 8
# Hashes of one block have equal upper bits. Multiplied by an odd number, each of their bytes depends on the lower bits, too.
_MIXER: Final = 0x9E3779B97F4A7C15
_HALF: Final = np.uint64(32)

Hashes = npt.NDArray[np.uint64]


class Probe:
    """Hashes to look up. What they ask of a block is the same in every filter."""

    def __init__(self, hashes: Hashes) -> None:
        self.upper_halves = hashes >> _HALF
        mixed = (hashes * np.uint64(_MIXER)).astype("<u8", copy=False).view(np.uint8).reshape(-1, _WORDS)
        self.bits = np.left_shift(np.uint32(1), mixed & np.uint8(31), dtype="<u4").view("<u8")

    def places(self, blocks: int) -> npt.NDArray[np.intp]:
        """Return the block of each hash, in a filter of so many."""
        return (self.upper_halves * np.uint64(blocks) >> _HALF).astype(np.intp)


def bits_of(hash_: int) -> int:
    """Return what `Probe` has for one hash, as a number of 256 bits. For a few hashes this takes a tenth of numpy's time."""
    mixed = (hash_ * _MIXER % 2**64).to_bytes(_WORDS, "little")
    return sum([1 << 32 * word + (byte & 31) for word, byte in enumerate(mixed)])


def encode_part(hashes: Hashes, number: int, parts: int, blocks: int) -> bytes:
    """Return one of the equal parts of a filter of so many blocks. `hashes`: all that belong there, in any order."""
    size = blocks // parts
    part = np.zeros((size, BLOCK_BYTES // 8), "<u8")
    if len(hashes):
        probe = Probe(np.sort(hashes, kind="stable"))
        places = probe.places(blocks) - number * size
        firsts = np.flatnonzero(np.diff(places, prepend=-1))
        part[places[firsts]] = np.bitwise_or.reduceat(probe.bits, firsts)
    return part.tobytes()


class Filter:
    def __init__(self, data: memoryview) -> None:
        """`data`: all parts, joined."""
        self._data = data
        self._blocks = np.frombuffer(data, "<u8").reshape(-1, BLOCK_BYTES // 8)

    def may_have(self, probe: Probe) -> npt.NDArray[np.bool_]:
        missing = probe.bits & ~self._blocks.take(probe.places(len(self._blocks)), axis=0)
        found: npt.NDArray[np.bool_] = missing[:, 0] | missing[:, 1] | missing[:, 2] | missing[:, 3] == 0
        return found

    def may_have_one(self, hash_: int, bits: int) -> bool:
        """`bits`: `bits_of(hash_)`."""
        begin = ((hash_ >> 32) * len(self._blocks) >> 32) * BLOCK_BYTES
        return int.from_bytes(self._data[begin : begin + BLOCK_BYTES], "little") & bits == bits
