"""Interrupt a blocking call at a chosen moment."""

import sys


def call_interrupted(call, client, moment):
    """Make a call, and interrupt it. False if it ended before.

    Python raises KeyboardInterrupt where a function begins, and after a function written in C.
    """
    left = moment

    def interrupt(frame, event, _function):
        nonlocal left
        code = frame.f_code
        if event in ("call", "c_return") and "/bankd/client/" in code.co_filename and code.co_name != "<genexpr>":
            left -= 1
            if left == 0:
                sys.setprofile(None)
                raise KeyboardInterrupt

    sys.setprofile(interrupt)
    try:
        call(client)
    except KeyboardInterrupt:
        return True
    finally:
        sys.setprofile(None)
    return False
