"""Tune how a node frees memory: Python's cyclic garbage collector, and the allocator of the C library.

The ledger's in-memory state is large, lives long and has no cycles, but a full collection would pause the node while it
visits every object. So the state is frozen with `gc.freeze`: the collector never visits a frozen object.

glibc maps each large block separately, and returns it to the system when it is freed. But its threshold for "large"
rises with the size of the freed blocks, up to 32 MiB (mallopt(3)). The buffers of a history file then leave about 20 MB
of holes in the heap. Setting the threshold explicitly keeps it from rising.
"""

import ctypes
import gc
import sys
from typing import Final

# The arguments of `gc.set_threshold`: allocations between two young collections, then how many collections of one
# generation trigger the next. They are high because requests create no cycles; only exceptions and closed connections
# create a few.
GC_THRESHOLDS: Final = (50_000, 50, 100)

M_TRIM_THRESHOLD: Final = -1  # from malloc.h
M_MMAP_THRESHOLD: Final = -3
# Larger than the main loop's usual buffers, because each mapping costs system calls and page faults.
MAPPED_BYTES_MIN: Final = 1 << 20
KEPT_FREE_BYTES_MAX: Final = 4 << 20  # more free memory at the end of the heap is returned to the system


def tune_heap() -> None:
    """Tune the collector and the allocator for the whole process.

    Call this first, because frequent collections would slow down importing the program and reading the disk.
    """
    gc.set_threshold(*GC_THRESHOLDS)
    if sys.platform == "linux" and (mallopt := getattr(ctypes.CDLL(None), "mallopt", None)):  # musl has none
        mallopt(M_MMAP_THRESHOLD, MAPPED_BYTES_MIN)
        mallopt(M_TRIM_THRESHOLD, KEPT_FREE_BYTES_MAX)


def return_free_memory() -> None:
    """Give the free pages within the heap back to the system, so that they no longer count as used.

    By itself, glibc returns only the end of the heap (malloc_trim(3)), but a node frees its oldest blocks first.
    """
    if sys.platform == "linux" and (malloc_trim := getattr(ctypes.CDLL(None), "malloc_trim", None)):  # musl has none
        malloc_trim(0)


def freeze_state() -> None:
    """Collect garbage once, and freeze the surviving objects.

    A node calls this after reading its disk and before it serves.
    """
    gc.collect()
    gc.freeze()


def freeze_live_objects() -> None:
    """Freeze all current objects without collecting first, because a collection would pause the node.

    A node calls this when it has restored a state while it serves.
    """
    gc.freeze()


def collect_frozen_objects() -> None:
    """Free the objects of a node that has stopped within this process.

    They are frozen, so no other collection frees them.
    """
    gc.unfreeze()
    gc.collect()
