"""Notify systemd that this process has started, is working, or is stopping, as sd_notify(3) describes.

A process that systemd did not start with `Type=notify` has no notification socket, and sends nothing.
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
PINGS_PER_WATCHDOG: Final = 2  # how often WORKS is sent per watchdog timeout, as sd_watchdog_enabled(3) recommends


@attrs.frozen
class ServiceManager:
    """The connection to systemd.

    systemd kills the process if it does not report WORKS for `watchdog_s` seconds.
    None means that there is no watchdog.
    """

    address: str = ""  # the address of the notification socket; empty if there is none
    watchdog_s: float | None = None

    @classmethod
    def from_environment(cls, variables: Mapping[str, str] = os.environ) -> Self:
        is_watched = variables.get("WATCHDOG_PID", str(os.getpid())) == str(os.getpid())
        limit_us = variables.get("WATCHDOG_USEC", "") if is_watched else ""
        return cls(variables.get("NOTIFY_SOCKET", ""), int(limit_us) / 1e6 if limit_us.isdecimal() else None)

    def notify(self, state: str) -> None:
        """Send a state to systemd.

        This never blocks, and ignores errors, because systemd may be briefly unavailable.
        """
        if not self.address:
            return
        # A leading @ stands for a socket in Linux's abstract namespace, whose name begins with a NUL.
        sockaddr = f"\0{self.address[1:]}" if self.address.startswith("@") else self.address
        with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as to_systemd:
            to_systemd.setblocking(False)
            to_systemd.sendto(state.encode(), sockaddr)
