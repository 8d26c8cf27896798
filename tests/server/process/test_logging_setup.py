"""What others can cause neither forges lines in the log nor fills the disk with them.

An operator changes form and levels without a restart.
"""

import json
import logging
import os
import re
import signal
import sys
from io import StringIO
from threading import Event

import pytest
import trio
from trio.testing import memory_stream_pair, open_stream_to_socket_listener

from bankd.base.config.settings import Config, LogSection
from bankd.errors import ConfigInvalid, Exit
from bankd.server.node.admission.audit import log as audit_log
from bankd.server.node.io.error_text import describe_error, innermost, peer_host
from bankd.server.node.io.transport import TcpTransport
from bankd.server.node.serve import run
from bankd.server.process.logging_setup import (
    AUDIT_LOGGERS,
    LINES_PER_SECOND_MAX,
    LOGGERS,
    REMEMBERED_LINES_MAX,
    REPEATED_EVERY_S,
    TEXT_CHARS_MAX,
    RateLimitedLog,
    configure_logging,
    quoted,
    reload_logging,
)
from tests import ROOT
from tests.bankctl.harness import Terminal


def test_text_from_a_peer_is_quoted_and_cut_in_the_log():
    assert "\n" not in quoted("n2\nERROR disk_failed")
    assert len(quoted("x" * 10_000)) <= TEXT_CHARS_MAX + len("'...'")


def test_first_cause_of_nested_groups_is_logged():
    group = ExceptionGroup("a", [ExceptionGroup("b", [ValueError("no\nway"), OSError("late")])])
    assert isinstance(innermost(group), ValueError)
    assert describe_error(group) == repr("ValueError: no\nway")


async def test_host_at_the_other_end_is_named_while_there_is_one():
    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
    async with listener, await open_stream_to_socket_listener(listener):
        stream = await listener.accept()
        stream = TcpTransport(stream)
        assert peer_host(stream) == "127.0.0.1"
        await stream.aclose()
        assert peer_host(stream) == "?"
    assert peer_host(memory_stream_pair()[0]) == "?"


def test_flood_of_warnings_is_cut_and_counted(caplog):
    now_s = 5.0
    rationed = RateLimitedLog(logging.getLogger("test"), lambda: now_s)
    for number in range(1000):
        rationed.warning("handshake_refused number=%d", number)
    assert len(caplog.messages) == LINES_PER_SECOND_MAX
    now_s = 6.0
    rationed.warning("handshake_refused number=%d", 1000)
    held_back = 1000 - LINES_PER_SECOND_MAX
    assert caplog.messages[LINES_PER_SECOND_MAX:] == [
        f"lines_held_back count={held_back}",
        "handshake_refused number=1000",
    ]


def test_lines_below_the_level_of_the_logger_are_not_reported_as_held_back(caplog):
    caplog.set_level(logging.WARNING, "test")
    now_s = 5.0
    rationed = RateLimitedLog(logging.getLogger("test"), lambda: now_s)
    for number in range(2 * LINES_PER_SECOND_MAX):
        rationed.info("audit number=%d", number)
        rationed.counted_info("audit number=%d", number)
    now_s = 6.0
    rationed.flush()
    assert caplog.messages == []


def test_warning_that_comes_again_is_counted_and_said_every_ten_minutes(caplog):
    now_s = 5.0
    rationed = RateLimitedLog(logging.getLogger("test"), lambda: now_s)
    while now_s < 5 + 2 * REPEATED_EVERY_S:
        rationed.warning("handshake_refused peer=%s", "n3")
        rationed.warning("handshake_refused peer=%s", "n4")
        now_s += 1
    assert caplog.messages == [
        "handshake_refused peer=n3",
        "handshake_refused peer=n4",
        "handshake_refused peer=n3 again=600",
        "handshake_refused peer=n4 again=600",
    ]
    rationed.forget()
    rationed.warning("handshake_refused peer=%s", "n3")
    assert caplog.messages[4:] == ["handshake_refused peer=n3"]


def test_rate_limited_log_remembers_a_bounded_number_of_lines(caplog):  # B1
    now_s = 0.0
    rationed = RateLimitedLog(logging.getLogger("test"), lambda: now_s)
    for number in range(REMEMBERED_LINES_MAX + 1):
        rationed.warning("handshake_refused number=%d", number)
        now_s += 1
    caplog.clear()
    rationed.warning("handshake_refused number=%d", 1)
    assert caplog.messages == []
    rationed.warning("handshake_refused number=%d", 0)
    assert caplog.messages == ["handshake_refused number=0"], "the oldest was forgotten"


# What the configuration says

links, loop = (logging.getLogger(f"bankd.node.{module}") for module in ("links", "loop"))


@pytest.fixture
def stderr(monkeypatch):
    """Where the log goes; afterwards it is as before."""
    root = logging.getLogger()
    handlers, level = root.handlers[:], root.level
    root.handlers.clear()  # those of pytest stay open

    def become(stream):
        monkeypatch.setattr(sys, "stderr", stream)
        return stream

    yield become
    configure_logging(LogSection())
    root.handlers[:] = handlers
    root.setLevel(level)
    for name in AUDIT_LOGGERS:  # Each configuration turns them on, and later tests expect an empty log.
        logging.getLogger(name).setLevel(logging.NOTSET)


@pytest.mark.parametrize(
    ("form", "stream", "begin"),
    [
        ("text", StringIO, "20"),  # scripts that read the log of the first version have these lines
        ("text", Terminal, "20"),
        ("auto", Terminal, "20"),
        ("auto", StringIO, '{"time":'),
        ("json", Terminal, '{"time":'),
    ],
)
def test_log_is_for_people_or_programs(stderr, form, stream, begin):
    written = stderr(stream())
    configure_logging(LogSection(format=form))
    links.info("peer_connected peer=%s", "n2")
    assert written.getvalue().startswith(begin)
    assert "\x1b" not in written.getvalue()


def test_warnings_stand_out_on_a_terminal_unless_it_wants_no_color(stderr, monkeypatch):
    monkeypatch.delenv("NO_COLOR", raising=False)
    written = stderr(Terminal())
    configure_logging(LogSection())
    links.warning("peer_unreachable")
    assert " \x1b[33mWARNING\x1b[0m bankd.node.links peer_unreachable\n" in written.getvalue()
    monkeypatch.setenv("NO_COLOR", "1")
    configure_logging(LogSection())
    links.warning("peer_unreachable")
    assert " WARNING bankd.node.links peer_unreachable\n" in written.getvalue()


def test_levels_of_modules_change_without_a_restart_and_back(stderr):
    written = stderr(StringIO())
    configure_logging(
        LogSection(level="warning", levels=(("bankd.node.audit", "error"), ("bankd.node.links", "debug")))
    )
    links.debug("one")
    loop.info("hidden")
    audit_log.info("hidden")
    reload_logging(lambda: LogSection(format="json"))
    links.debug("hidden")
    loop.info("two")
    audit_log.info("audit")
    first, *rest = written.getvalue().splitlines()
    assert first.endswith("DEBUG bankd.node.links one")
    assert [json.loads(line)["event"] for line in rest] == ["log_configured", "two", "audit"]


def test_sighup_reloads_the_log(stderr):
    stderr(StringIO())
    is_reloaded = Event()

    async def serve_node(_config, _environment, _shutdown):
        os.kill(os.getpid(), signal.SIGHUP)
        await trio.to_thread.run_sync(is_reloaded.wait)

    assert run(Config(), serve_node, reload_log=is_reloaded.set) == Exit.OK


def test_faulty_configuration_changes_no_level_and_is_told(stderr):
    written = stderr(StringIO())
    configure_logging(LogSection(level="warning"))

    def load():
        raise ConfigInvalid(["f.toml:3 log.level: is wrong"])

    reload_logging(load)
    loop.info("hidden")
    (line,) = written.getvalue().splitlines()
    assert "file_not_loaded what=log why=" in line
    assert "f.toml:3 log.level: is wrong" in line


def test_level_for_a_module_that_does_not_exist_is_told(stderr):
    written = stderr(StringIO())
    configure_logging(
        LogSection(levels=(("bankd.node.link", "debug"), ("bankd.node.links", "debug"), ("grpc", "error")))
    )
    (line,) = written.getvalue().splitlines()
    assert "log_module_unknown name=bankd.node.link " in line


def test_table_of_loggers_has_those_of_the_program():
    root, used = ROOT, set()
    for file in root.glob("bankd/**/*.py"):
        module = ".".join(file.relative_to(root).with_suffix("").parts)
        used |= {name or module for name in re.findall(r'getLogger\((?:__name__|"(.+)")\)', file.read_text())}
    # No server has these, so no configuration sets their level.
    used -= {
        "bankd.backup",
        "bankd.client",
        "bankd.embedded",
        "bankd.sql",
        "bankd.temporal.group_worker",
        "bankd.temporal.payments",
        "bankd.webhooks",
        "bankd.temporal.reconciliation",
        "uvicorn",
        "uvicorn.error",
    }
    assert used == {f"{parent}.{last}" for parent, names in LOGGERS.items() for last in names.split()}
