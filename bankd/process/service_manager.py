"""Tell systemd how this process is, as sd_notify(3) describes: it has started, it stops, it works.

A process that systemd did not start as `Type=notify` has no socket for that, and says nothing.
"""

import os
import socket
from collections.abc import Mapping
from contextlib import suppress
from typing import Final, Self

import attrs

STARTED: Final = "READY=1"
STOPPING: Final = "STOPPING=1"
WORKS: Final = "WATCHDOG=1"
SIGNS_PER_WATCHDOG: Final = 2  # as sd_watchdog_enabled(3) recommends


@attrs.frozen
class ServiceManager:
    """`watchdog_s`: systemd ends the process if it does not say for so long that it works. None: it does not."""

    address: str = ""  # of the socket; "": there is none
    watchdog_s: float | None = None

    @classmethod
    def from_environment(cls, variables: Mapping[str, str] = os.environ) -> Self:
        is_watched = variables.get("WATCHDOG_PID", str(os.getpid())) == str(os.getpid())
        limit_us = variables.get("WATCHDOG_USEC", "") if is_watched else ""
        return cls(variables.get("NOTIFY_SOCKET", ""), int(limit_us) / 1e6 if limit_us.isdecimal() else None)

    def notify(self, state: str) -> None:
        """Never blocks, and raises nothing: systemd may be gone for a moment."""
        if not self.address:
            return
        place = f"\0{self.address[1:]}" if self.address.startswith("@") else self.address
        with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as to_systemd:
            to_systemd.setblocking(False)
            to_systemd.sendto(state.encode(), place)
