"""Report the exception that ends `bankd`, and tell the failures of the operating system from bugs of ours."""

import errno
import traceback
from typing import Final

from bankd.base.system.file_errors import explain
from bankd.base.terminal.output import complain, tell
from bankd.errors import ConfigInvalid, Exit, FileUnusable, NodeError, OutOfMemory
from bankd.types import Reason

# These errors come from the system. Other errors that name no file, such as EBADF and EINVAL, are our own bugs.
SYSTEM_ERRNOS: Final = frozenset(
    {errno.ENOENT, errno.EACCES, errno.EPERM, errno.EROFS, errno.EIO}
    | {errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EMFILE, errno.ENFILE}
)
NO_THREAD: Final = "can't start new thread"  # Python has no class for this error, only a RuntimeError with this text.


class SystemRefused(NodeError):
    """An error of the operating system that has no file name."""

    reason = Reason("SYSTEM_REFUSED")


def report_failure(error: BaseException) -> int:
    """Print `error: REASON: message` on stderr, and return the exit code.

    A lack of memory or threads, and an OSError such as a full disk or a denied permission, are reported like a
    NodeError. Any other exception is a bug: its stack is printed, and the exit code is 10.
    """
    known = error if isinstance(error, NodeError) else as_exhaustion(error) or _as_system_error(error)
    if known is None:
        tell("".join(traceback.format_exception(error)), verbatim=True)
        complain("INTERNAL", f"{type(error).__name__}: {error} (this is a bug in bankd; please report the lines above)")
        return Exit.INTERNAL
    for message in known.faults if isinstance(known, ConfigInvalid) else [str(known)]:
        complain(known.reason, message)
    return known.exit_code


def _as_system_error(error: BaseException) -> NodeError | None:
    """Convert an unhandled OSError to the error to report. Return None if the exception indicates a bug."""
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    if not isinstance(error, OSError):
        return None
    if error.filename is not None:
        return FileUnusable(f"{error.filename} cannot be used: {explain(error)}")
    return SystemRefused(explain(error)) if error.errno in SYSTEM_ERRNOS else None


def as_exhaustion(error: BaseException | None) -> NodeError | None:
    """Return the error to report if a lack of memory or of threads is among these errors, or led to them."""
    while error is not None:
        members = error.exceptions if isinstance(error, BaseExceptionGroup) else ()
        if exhaustion := next(filter(None, map(as_exhaustion, members)), None):
            return exhaustion
        if isinstance(error, MemoryError):
            return OutOfMemory()
        if is_refused_thread(error):
            return SystemRefused(
                "the system gave this process no further thread (raise its limit on threads: TasksMax of its systemd "
                "unit, the pids limit of its container, or ulimit -u; each thread also needs memory under ulimit -v "
                "and -d; then start it again)"
            )
        error = error.__cause__ or error.__context__
    return None


def is_refused_thread(error: BaseException) -> bool:
    return isinstance(error, RuntimeError) and str(error).startswith(NO_THREAD)
