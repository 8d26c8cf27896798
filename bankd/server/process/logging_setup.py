"""Write the node's log to stderr: one line per event, as text or as JSON.

Modules log `event_name key=value ...`. The JSON form only separates the event name from the rest and adds the fields of
the log record, so both forms say the same. Events that clients or peers can cause at will go through a
`RateLimitedLog`, so that they can neither fill the disk nor hide new events.
"""

import json
import logging
import os
import sys
import time
from collections.abc import Callable
from math import inf
from threading import Lock
from typing import Final

import attrs

from bankd.base.config.settings import LogSection
from bankd.base.terminal.drawing import styled
from bankd.base.terminal.output import wrap
from bankd.errors import ConfigInvalid, without_tokens
from bankd.server.process.stderr_stream import unblock_stderr

log = logging.getLogger("bankd.node.logging_setup")

# The known loggers: each parent, with the names of its children separated by spaces. Operators configure these names,
# so a logger keeps its name when its module moves.
LOGGERS: Final = {
    "bankd.client": "outages",
    "bankd.gateway": "audit certificate health node_server pages serve server service",
    "bankd.grpc_server": "calls transport",
    "bankd.http": "pages server",
    "bankd.node": "acceptor access audit calls clock_watch copies dashboard encryption exit_deadline "
    "gossip_sender gossiper history_repair joining links logging_setup node pages progress readiness serve "
    "preferred_leaders stalls supply_watch watched_files write_gate",
    "bankd.tracing": "gateway",
}
AUDIT_LOGGERS: Final = ("bankd.node.audit", "bankd.gateway.audit")  # `log.level` does not silence these
LEVEL_STYLES: Final = {"WARNING": "yellow", "ERROR": "bold red", "CRITICAL": "bold red"}
_levels_before: Final[dict[str, int]] = {}  # the original level of each logger that the configuration changed
_reloading: Final = Lock()  # signals may arrive faster than the file is read, and the last one must win

LINES_PER_SECOND_MAX: Final = 10  # enough to see what happens, and about 200 MB a day at worst


REPEATED_EVERY_S: Final = 600.0  # so that a truncated or rotated log still says what is wrong
REMEMBERED_LINES_MAX: Final = 100
TEXT_CHARS_MAX: Final = 200


def quoted(text: str) -> str:
    """Return text from outside quoted, escaped, and cut, so that it can neither start a line nor fill the log."""
    return repr(text if len(text) <= TEXT_CHARS_MAX else text[:TEXT_CHARS_MAX] + "...")


@attrs.define
class _Line:
    """When a warning was last written, and how often it has been suppressed since."""

    written_s: float
    held_back: int = 0


class RateLimitedLog:
    """A log that writes at most `lines_max` lines per second, and later reports how many it suppressed.

    That report is the warning `lines_held_back`, and `about` is appended to it. Lines below the logger's level do not
    count as suppressed, because the operator does not want them anyway.

    A warning that repeats one from the last ten minutes is only counted. The first repeat after that time is written,
    with the count as `again=N`. Repeated `info` lines are written each time.
    """

    def __init__(
        self, log: logging.Logger, now_s: Callable[[], float], *, lines_max: int = LINES_PER_SECOND_MAX, about: str = ""
    ) -> None:
        self._about = about
        self._lines_max = lines_max
        self._log = log
        self._now_s = now_s
        self._second = 0
        self._lines = 0  # logged in that second, including suppressed ones
        self._written: dict[str, _Line] = {}  # recent warnings by their text, oldest first

    def warning(self, message: str, *arguments: object) -> None:
        self._write_or_count(logging.WARNING, message % arguments)

    def counted_info(self, message: str, *arguments: object) -> None:
        """Log at the level of `info`, and count repeats as `warning` does."""
        self._write_or_count(logging.INFO, message % arguments)

    def _write_or_count(self, level: int, text: str) -> None:
        if not self._log.isEnabledFor(level):
            return
        now_s = self._now_s()
        line = self._written.get(text)
        if line is not None and now_s - line.written_s < REPEATED_EVERY_S:
            line.held_back += 1
        elif self._has_room(int(now_s)):
            self._remember(text, now_s)
            count = "" if line is None else f" again={line.held_back + 1}"
            self._log.log(level, "%s%s", text, count)

    def info(self, message: str, *arguments: object) -> None:
        if self._log.isEnabledFor(logging.INFO) and self._has_room(int(self._now_s())):
            self._log.info(message, *arguments)

    def forget(self) -> None:
        """Forget the recent warnings, so that a problem that returns is logged immediately."""
        self._written.clear()

    def flush(self) -> None:
        """Report the lines that were suppressed in an earlier second now, and not only before the next line."""
        self._roll_over(int(self._now_s()))

    def _has_room(self, second: int) -> bool:
        """Count one line, and return whether it is within this second's limit."""
        self._roll_over(second)
        self._lines += 1
        return self._lines <= self._lines_max

    def _roll_over(self, second: int) -> None:
        """If a new second has begun, reset the count, and report how many lines were suppressed before."""
        if second != self._second:
            held_back = max(self._lines - self._lines_max, 0)
            self._second, self._lines = second, 0
            if held_back:
                self._log.warning("lines_held_back count=%d%s", held_back, self._about)

    def _remember(self, text: str, now_s: float) -> None:
        self._written.pop(text, None)
        if len(self._written) >= REMEMBERED_LINES_MAX:
            del self._written[next(iter(self._written))]
        self._written[text] = _Line(now_s)


class JsonFormatter(logging.Formatter):
    """Writes one JSON object per line, with time (RFC 3339, UTC), level, logger, event, detail, and any stack."""

    def format(self, record: logging.LogRecord) -> str:
        event, _, detail = record.getMessage().partition(" ")
        seconds = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(record.created))
        line = {
            "time": f"{seconds}.{int(record.msecs):03d}Z",
            "level": record.levelname.lower(),
            "logger": record.name,
            "event": event,
            "detail": detail,
        }
        if record.exc_info:
            line["stack"] = self.formatException(record.exc_info)
        return without_tokens(json.dumps(line, ensure_ascii=False))


class TextFormatter(logging.Formatter):
    """Writes lines like `2026-01-31T12:00:00.123Z INFO bankd.node.links peer_connected peer=n2`.

    With `colored`, the level of warnings and errors is highlighted. Lines that are wider than `room` are wrapped.
    """

    converter = staticmethod(time.gmtime)

    def __init__(self, *, colored: bool = False, room: float = inf) -> None:
        super().__init__("%(asctime)s.%(msecs)03dZ %(levelname)s %(name)s %(message)s", "%Y-%m-%dT%H:%M:%S")
        # `styled` imports rich. Do that now, because the first warning may be that no file can be opened.
        self._styled_levels = {level: styled(level, style, colored) for level, style in LEVEL_STYLES.items()}
        self._room = room

    def format(self, record: logging.LogRecord) -> str:
        line = wrap(without_tokens(super().format(record)), self._room)
        return line.replace(record.levelname, self._styled_levels.get(record.levelname, record.levelname), 1)


def formatter_of(section: LogSection) -> logging.Formatter:
    is_terminal = sys.stderr.isatty()
    if section.format == "json" or (section.format == "auto" and not is_terminal):
        return JsonFormatter()
    return TextFormatter(colored=is_terminal and not os.environ.get("NO_COLOR"), room=_window_columns())


def _window_columns() -> float:
    """Return the width of the window that shows the log.

    The terminal of a detached container has no size. A program reads that log, and needs one line per event.
    """
    try:
        return os.get_terminal_size(sys.stderr.fileno()).columns or inf
    except OSError:
        return inf


def configure_logging(section: LogSection) -> None:
    """Send everything at or above the configured levels to stderr."""
    logging.basicConfig(handlers=[logging.StreamHandler(sys.stderr)], force=True)
    _apply(section)


def reload_logging(load: Callable[[], LogSection]) -> None:
    """Apply the log settings that `load` reads. If they are invalid, log a warning and change nothing. This blocks."""
    with _reloading:
        try:
            section = load()
        except ConfigInvalid as error:
            log.warning("file_not_loaded what=log why=%r", str(error))
            return
        _apply(section)
        levels = ",".join("=".join(pair) for pair in section.levels)
        log.info("log_configured level=%s levels=%s format=%s", section.level, levels, section.format)


def _apply(section: LogSection) -> None:
    """Set the format and the levels. First reset the levels that an earlier call has set, which may now be unlisted."""
    root = logging.getLogger()
    for handler in root.handlers:
        handler.setFormatter(formatter_of(section))
    root.setLevel(section.level.upper())
    while _levels_before:
        module, before = _levels_before.popitem()
        logging.getLogger(module).setLevel(before)
    audit_levels = [(name, "info") for name in AUDIT_LOGGERS]
    for module, level in (*audit_levels, *section.levels):
        logger = logging.getLogger(module)
        _levels_before.setdefault(module, logger.level)
        logger.setLevel(level.upper())
        if module.startswith("bankd.") and not _is_logger(module):
            log.warning("log_module_unknown name=%s why='the program has no such logger'", module)


def _is_logger(name: str) -> bool:
    parent, _, last = name.rpartition(".")
    return name in LOGGERS or last in LOGGERS.get(parent, "").split()


def keep_stderr_from_blocking() -> None:
    """Keep a server process running even if its stderr is no longer read (see stderr_stream.py)."""

    def lost_line(count: int) -> str:
        template = "log_lines_lost count=%d why='stderr was not read, or could not be written'"
        record = log.makeRecord(log.name, logging.WARNING, __file__, 0, template, (count,), None)
        formatters = [handler.formatter for handler in logging.getLogger().handlers if handler.formatter is not None]
        formatter = formatters[0] if formatters else TextFormatter()
        return f"{formatter.format(record)}\n"

    unblock_stderr(lost_line)
