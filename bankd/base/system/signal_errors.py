"""Distinguish an exception raised by the application's signal handler from a failure in our own code.

Python runs a signal handler in the middle of any code of the main thread, and raises the handler's exception there. An
alarm often raises TimeoutError, which is an OSError. So `except OSError` around a system call would take the alarm for
a broken connection, and the program would never see it.

Python does not mark such exceptions, so this module searches the traceback for the frame of a handler. A handler
receives the interrupted frame as an argument, which usually identifies it.
"""

import signal
from types import FrameType, TracebackType


def is_from_signal_handler(error: BaseException) -> bool:
    """Return whether the error has passed through a signal handler on its way to the frame that caught it."""
    trace = error.__traceback__
    while trace is not None and trace.tb_next is not None:
        if _is_handler(trace.tb_next.tb_frame, interrupted=trace.tb_frame):
            return True
        trace = trace.tb_next
    return False


def raise_if_from_signal_handler(error: BaseException) -> None:
    """Raise the error again if a signal handler raised it. Call this first in an `except` block."""
    if is_from_signal_handler(error):
        raise error


class SuppressOwn:
    """A context manager like `contextlib.suppress` that lets the exception of a signal handler pass."""

    def __init__(self, *kinds: type[Exception]) -> None:
        self._kinds = kinds

    def __enter__(self) -> None:
        pass

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> bool:
        return isinstance(error, self._kinds) and not is_from_signal_handler(error)


def _is_handler(frame: FrameType, interrupted: FrameType) -> bool:
    """Whether `frame` is a signal handler's: it holds the interrupted frame, or runs an installed handler's code."""
    if frame.f_globals.get("__name__", "").startswith("bankd."):
        return False
    for value in frame.f_locals.values():
        if value is interrupted or (type(value) is tuple and any(item is interrupted for item in value)):  # *args
            return True
    handlers = map(signal.getsignal, signal.valid_signals())
    return any(getattr(handler, "__code__", None) is frame.f_code for handler in handlers)
