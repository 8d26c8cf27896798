"""The audit log of a node or a gateway: administrative actions, opening balances and denied calls.

    audit who=ann host=10.0.0.5 call=change_members what='add n4' result=OK

Callers can cause these lines at will, so they are rate limited. Each caller has a limit of its own for each kind of
line: a flood of denied calls hides neither what another caller tries, nor what the same caller achieves.

Repeats of a denial are counted instead of logged, unless its reason is PERMISSION_DENIED. A gateway or a load balancer
without a token may ask every second for as long as it runs.
"""

import logging
from collections.abc import Callable
from typing import Final

from bankd.server.process.logging_setup import LINES_PER_SECOND_MAX, RateLimitedLog, quoted

# The limit for opening balances is high, because an import creates many accounts at once. Each account takes disk space
# anyway, so its log line does not fill the disk much sooner.
OPENINGS_PER_SECOND_MAX: Final = 1000


class AuditLog:
    """The audit lines of all callers. Names come from the file of callers or from certificates, so they are few."""

    def __init__(self, log: logging.Logger, now_s: Callable[[], float]) -> None:
        self._log = log
        self._now_s = now_s
        self._limits: dict[tuple[str, str], RateLimitedLog] = {}  # by caller and kind

    def action(self, who: str, host: str, call: str, what: str, result: str) -> None:
        """Log an administrative call. `result` is OK, or the reason of its refusal."""
        self._limit(who, "done" if result == "OK" else "refused").info("%s", _line(who, host, call, what, result))

    def denial(self, who: str, host: str, call: str, why: str, reason: str) -> None:
        """Log a denied call or page request."""
        limit = self._limit(who, "denied")
        write = limit.info if reason == "PERMISSION_DENIED" else limit.counted_info
        write("%s", _line(who, host, call, why, reason))

    def opening(self, who: str, host: str, what: str, result: str) -> None:
        """Log an opening balance."""
        limit = self._limit(who, "opening", OPENINGS_PER_SECOND_MAX)
        limit.info("%s", _line(who, host, "create_account", what, result))

    def flush(self) -> None:
        """Report the lines that were held back in earlier seconds. Call this about once a second."""
        for limit in self._limits.values():
            limit.flush()

    def _limit(self, who: str, kind: str, lines_max: int = LINES_PER_SECOND_MAX) -> RateLimitedLog:
        if (who, kind) not in self._limits:
            about = f" who={who} kind={kind}"
            self._limits[who, kind] = RateLimitedLog(self._log, self._now_s, lines_max=lines_max, about=about)
        return self._limits[who, kind]


def _line(who: str, host: str, call: str, what: str, result: str) -> str:
    return f"audit who={who} host={host} call={call} what={quoted(what)} result={result}"
