"""Tune how the process of a node frees memory: Python's cyclic garbage collector, and the allocator of the C library.

The state is large, lives long and has no cycles, but a full collection would stop the node while it visits every object. A frozen object is never
visited again.

glibc maps large blocks one by one, and gives each back when it is freed. But what counts as large rises with the blocks that were freed, up to
32 MiB (mallopt(3)). Then the buffers of a history file leave holes in the heap, which take some 20 MB. So the limit is fixed.
"""

import ctypes
import gc
import sys
from typing import Final

# Objects made between two young collections; the second and third generation after that many of the one before.
# Requests make no cycles, so there is next to nothing to find; exceptions and closed connections make a few.
GC_THRESHOLDS: Final = (50_000, 50, 100)

M_TRIM_THRESHOLD: Final = -1  # from malloc.h
M_MMAP_THRESHOLD: Final = -3
MAPPED_BYTES_MIN: Final = 1 << 20  # more than the buffers of a turn: each mapping costs system calls and page faults
KEPT_FREE_BYTES_MAX: Final = 4 << 20  # at the end of the heap


def tune_heap() -> None:
    """For the whole process. Call it first: frequent collections would slow down loading the program and reading the disk."""
    gc.set_threshold(*GC_THRESHOLDS)
    if sys.platform == "linux" and (mallopt := getattr(ctypes.CDLL(None), "mallopt", None)):  # musl has none
        mallopt(M_MMAP_THRESHOLD, MAPPED_BYTES_MIN)
        mallopt(M_TRIM_THRESHOLD, KEPT_FREE_BYTES_MAX)


def freeze_state() -> None:
    """Collect once, and freeze all other objects. For a node that has read its disk, and does not serve yet."""
    gc.collect()
    gc.freeze()


def freeze_live_objects() -> None:
    """Freeze what lives now, as after a state was restored while the node served; without a collection, which would stop it."""
    gc.freeze()


def collect_frozen_objects() -> None:
    """Free what a node left that ended within this process: the collector would never look at it."""
    gc.unfreeze()
    gc.collect()
