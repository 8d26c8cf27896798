"""Find the numbers of many accounts at once, in a cache in front of the dict that has them.

Among 100,000 accounts a look-up in a dict waits for memory four times: for the slot, the entry, the key and the value.
Here numpy hashes all ids, reads the number in the slot of each, and compares the id with the one that this number has.
Only if these differ, the dict is asked. So the hash has no effect on any result. The first account that is found with a
slot keeps it.

Invariant: `_ids[number]` is empty, or the id of that account. An account keeps its id and its number for ever.

Limits: the cache takes 32 to 64 bytes for each account, and once or twice the length of the longest id. The dict
answers for ids of CACHED_BYTES_MAX or more, and for a whole column in which one id is not ASCII.
"""

from __future__ import annotations

from array import array
from collections.abc import Mapping, Sequence
from itertools import repeat
from typing import TYPE_CHECKING, Final

from bankd.types import AccountId
from bankd.values import late_numpy as np

if TYPE_CHECKING:
    import numpy.typing as npt

CACHED_BYTES_MAX: Final = 64
_WORD_BYTES: Final = 8
_SLOT_BITS: Final = 3  # there are 8 slots for each account or more, so about 94% of the accounts have their own
# One odd multiplier for each word of an id.
_MULTIPLIERS: Final = array("Q", [pow(0x9E3779B97F4A7C15, power, 2**64) for power in range(1, 9)])


class NumberCache:
    def __init__(self, numbers: Mapping[AccountId, int]) -> None:
        self._numbers = numbers
        self._clear(_WORD_BYTES)

    def _clear(self, width: int) -> None:
        """Begin again, with room for the present accounts, and for ids of fewer than `width` bytes."""
        account_bits = len(self._numbers).bit_length()
        self._ids = np.zeros(1 << account_bits, f"S{width}")  # by number
        self._slots = np.zeros(1 << account_bits + _SLOT_BITS, np.uint32)
        self._shift = np.uint64(64 - account_bits - _SLOT_BITS)

    def find(self, ids: Sequence[AccountId]) -> array[int]:
        """Return the number of each account, or 0 if there is none. The ids must be well formed (K5)."""
        if len(self._numbers) > len(self._ids):
            self._clear(self._ids.itemsize)
        try:
            # numpy fills short ids with NULs, and cuts long ones. A cut id ends with no NUL, and each cached id does.
            padded = np.array(ids, self._ids.dtype)
        except UnicodeEncodeError:
            return array("I", self._look_up(ids))
        slots = (_hashes(padded) >> self._shift).astype(np.intp)
        numbers = self._slots[slots]
        missed = np.flatnonzero(self._ids.take(numbers) != padded)
        vacant = missed[numbers[missed] == 0]
        numbers[missed] = self._look_up([ids[row] for row in missed.tolist()])
        if len(vacant):
            lengths = np.array([len(ids[row]) for row in vacant.tolist()])
            self._keep(padded[vacant], lengths, slots[vacant], numbers[vacant])
        return array("I", numbers.tobytes())

    def _keep(
        self,
        padded: npt.NDArray[np.bytes_],
        lengths: npt.NDArray[np.intp],
        slots: npt.NDArray[np.intp],
        numbers: npt.NDArray[np.uint32],
    ) -> None:
        """Put the accounts that exist into their vacant slots. If an id is too long, make room for it instead."""
        kept = (numbers != 0) & (lengths < CACHED_BYTES_MAX)
        longest = int(lengths[kept].max(initial=0))
        if longest >= padded.itemsize:
            self._clear((longest // _WORD_BYTES + 1) * _WORD_BYTES)
        else:
            self._ids[numbers[kept]], self._slots[slots[kept]] = padded[kept], numbers[kept]

    def _look_up(self, ids: Sequence[AccountId]) -> list[int]:
        return list(map(self._numbers.get, ids, repeat(0)))


def _hashes(padded: npt.NDArray[np.bytes_]) -> npt.NDArray[np.uint64]:
    """Return a hash of each id. Its upper bits depend on all bytes."""
    words = padded.view(np.uint64).reshape(len(padded), padded.itemsize // _WORD_BYTES)
    sums: npt.NDArray[np.uint64] = words @ np.frombuffer(_MULTIPLIERS, np.uint64, words.shape[1])
    sums ^= sums >> np.uint64(32)  # otherwise ids that count up may crowd into few slots
    sums *= np.uint64(_MULTIPLIERS[0])
    return sums
