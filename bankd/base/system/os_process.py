"""Portable access to the process's user id, resource limits and fork hooks on Linux, macOS and Windows."""

import os
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Final

if sys.platform != "win32":
    import pwd
    import resource

# Limits on the number of open files, for systems that report no usable one.
FILES_WHEN_UNLIMITED: Final = 65_536  # some kernels do not accept "unlimited"
FILES_ON_MACOS: Final = 10_240  # macOS reports no hard limit, but may refuse more than its OPEN_MAX.
FILES_ON_WINDOWS: Final = 512  # Windows has no such limit, but Python's `select` takes no more sockets there.


def user_id() -> int:
    """Return the effective user, as `st_uid` names the owner of a file. On Windows both are always 0."""
    return 0 if sys.platform == "win32" else os.geteuid()


def user_name(user: int) -> str:
    if sys.platform != "win32":
        with suppress(KeyError):
            return pwd.getpwuid(user).pw_name
    return str(user)


def around_forks(before: Callable[[], object], in_parent: Callable[[], object], in_child: Callable[[], object]) -> None:
    """Have these functions called at each fork. Windows does not fork."""
    if sys.platform != "win32":
        os.register_at_fork(before=before, after_in_parent=in_parent, after_in_child=in_child)


def soft_limit(name: str) -> int | None:
    """Return a limit of getrlimit(2), such as "RLIMIT_AS", or None if there is none."""
    if sys.platform == "win32":
        return FILES_ON_WINDOWS if name == "RLIMIT_NOFILE" else None
    soft, _ = resource.getrlimit(getattr(resource, name))
    return None if soft == resource.RLIM_INFINITY else soft


def raise_open_files_max() -> int:
    """Raise this process's limit of open files as far as the system allows, and return it."""
    if sys.platform == "win32":
        return FILES_ON_WINDOWS
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = hard if hard != resource.RLIM_INFINITY else max(soft, FILES_WHEN_UNLIMITED)
    if soft == resource.RLIM_INFINITY or soft >= wanted:
        return wanted
    for limit in (wanted, FILES_ON_MACOS):
        if soft < limit <= wanted:
            with suppress(OSError, ValueError):  # Some systems allow less than they report.
                resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
                return limit
    return soft
