"""The id of this process, without asking the kernel each time.

A client must not use what a fork copied: its connections, its locks, its ids. So it compares process ids before
every call and every write's id, where a system call would be felt. Hooks (os.register_at_fork) would miss the workers of
uWSGI, which runs them only on request.

Linux empties a marked page of memory in every child of a fork (madvise(2), MADV_WIPEONFORK). The id is kept in such a
page, and asked for again where it is gone.
"""

import mmap
import os
import sys
from collections.abc import Callable
from typing import Final

_MADV_WIPEONFORK: Final = 18  # Linux 4.14 and later; the mmap module has no name for it
_MADV_NONE: Final = -1  # no advice at all


def _new_page() -> memoryview | None:
    """One number that is 0 again in every child; None where the system cannot do that."""
    if sys.platform != "linux":
        return None
    page = mmap.mmap(-1, mmap.PAGESIZE, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS)
    if _takes(page, _MADV_NONE) or not _takes(
        page, _MADV_WIPEONFORK
    ):  # emulators (qemu) take any advice, and follow none
        return None
    return memoryview(page).cast("Q")


def _takes(page: mmap.mmap, advice: int) -> bool:
    try:
        page.madvise(advice)
    except OSError:
        return False
    return True


def _reader(page: memoryview) -> Callable[[], int]:
    def ask() -> int:
        page[0] = os.getpid()
        return page[0]

    return lambda: page[0] or ask()


_PAGE: Final = _new_page()

process_id: Final[Callable[[], int]] = os.getpid if _PAGE is None else _reader(_PAGE)
