"""Times and time zones as people type them: each is read as it is meant, or refused."""

import sys
import zoneinfo
from datetime import UTC

import pytest

from bankctl.errors import CommandFailed
from bankctl.parsing.periods import nanoseconds, parse_moment, parse_zone
from bankd.base.text.times import rfc3339
from bankd.errors import Exit


def read(text, zone=UTC):
    return rfc3339(nanoseconds("--at", parse_moment(text), zone))


@pytest.mark.parametrize(
    ("text", "meant"),
    [
        ("2026-11-01", "2026-11-01T00:00:00.000000000Z"),
        ("2026-W44-7", "2026-11-01T00:00:00.000000000Z"),
        ("2026-11-01T12", "2026-11-01T12:00:00.000000000Z"),
        ("20261101T1230", "2026-11-01T12:30:00.000000000Z"),
        ("2026-11-01 12:30:05 +0100", "2026-11-01T11:30:05.000000000Z"),
        ("2026-11-01T12:30-03:30", "2026-11-01T16:00:00.000000000Z"),
        ("2026-11-01t12:30:05,5z", "2026-11-01T12:30:05.500000000Z"),
        ("2026-11-01T12:30:05.123456789Z", "2026-11-01T12:30:05.123456789Z"),
    ],
)
def test_a_time_of_iso_8601_is_read_to_the_nanosecond(text, meant):
    assert read(text) == meant


@pytest.mark.parametrize(
    "text",
    [
        *("2026-11-01T12.30", "2026-11-01T12:30.5", "2026-11-01+01:00", "2026-11-01-05:00", "2026-11-01T12:30:00:50"),
        *("2026-11-01T12:30+01:75", "2026-11-01T12:30+24:00", "2026-11-01T12:30:00.1234567891", "2026-02-30"),
        *("1701011200000", "2026-11-01T24:00", "01/11/2026", "２０２６-11-01"),
    ],
)
def test_any_other_text_is_refused(text):
    with pytest.raises(ValueError, match="is not a time"):
        parse_moment(text)


@pytest.mark.parametrize("text", ["2026-03-29T02:30", "2026-10-25T02:30"])
def test_a_time_that_the_clocks_skip_or_repeat_needs_its_offset(text):
    zone = parse_zone("Europe/Zurich")
    with pytest.raises(CommandFailed) as caught:
        read(text, zone)
    assert all(f"{text}:00+0{hours}:00" in caught.value.failure.hint for hours in (1, 2))
    assert read(f"{text}+02:00", zone).endswith("T00:30:00.000000000Z")


def test_a_day_without_a_midnight_begins_when_the_clocks_are_changed():
    assert read("2018-11-04", parse_zone("America/Sao_Paulo")) == "2018-11-04T03:00:00.000000000Z"


def test_a_mistyped_zone_gets_a_suggestion():
    with pytest.raises(ValueError, match="did you mean Europe/Zurich"):
        parse_zone("Europe/Zuerich")


def test_a_machine_without_time_zones_is_told_to_install_them(monkeypatch):
    for module in ("tzdata", "tzdata.zoneinfo", "tzdata.zoneinfo.Asia"):
        monkeypatch.setitem(sys.modules, module, None)
    zoneinfo.reset_tzpath([])
    try:
        with pytest.raises(ValueError, match="has no time zone database: install it"):
            parse_zone("Asia/Thimphu")
    finally:
        zoneinfo.reset_tzpath()
    assert parse_zone("utc") is UTC


@pytest.mark.parametrize("line", ["balance acct1 --at {}-01-01", "statement acct1 --month {}-01"])
def test_a_balance_in_the_future_has_a_warning_for_people_and_for_programs(ask, server, line):
    quiet, program = (ask(f"{line.format(2400)} {flag}") for flag in ("-q", "-o json"))
    assert quiet.exit is program.exit is Exit.OK
    assert quiet.err == f"warning: {program.error['warning']}\n"
    assert ask(line.format(2024)).err == ""
