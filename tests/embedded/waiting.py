"""Wait for what a node's threads do, and let a call's time run out, without a race against a real timeout."""

import math
import threading
import time
from contextlib import contextmanager

import pytest

from bankd.client.drivers import sockets

POLL_S = 0.005
ONE_ATTEMPT_S = 1e-9  # With this timeout, `open_bank` makes one whole attempt to reach a host or to become one.


def wait_until(is_reached):
    give_up_at = time.monotonic() + 60
    while not is_reached():
        assert time.monotonic() < give_up_at
        time.sleep(POLL_S)


@contextmanager
def time_runs_out(when=lambda: True):
    """End a blocking call of this thread as at its deadline, once it waits and `when()` is true."""
    caller, real_poll = threading.current_thread(), sockets.Sockets.poll

    def poll(self, wait_s_max):
        if threading.current_thread() is caller and when():
            self.core._expire(math.inf)
        else:
            real_poll(self, min(wait_s_max, POLL_S))

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sockets.Sockets, "poll", poll)
        patch.setattr(sockets, "PING_AFTER_S", POLL_S)  # The fast path waits this long before it polls.
        yield


def time_runs_out_on(bank, words):
    """The same, once the client of a shared folder explains its wait with these words."""
    return time_runs_out(lambda: words in bank._node.explain_silence().message)
