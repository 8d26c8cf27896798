"""The offline commands keep, check and show holds and velocity limits."""

import json
from itertools import count

import attrs
import pytest

from bankctl.cluster.snapshots import lines_of, row_of
from bankd.cli.main import main
from bankd.core.ledger.queries import ListAccounts, ListHolds
from bankd.core.ledger.state.accounts import Accounts
from bankd.core.ledger.state.blocks import HoldRows, StateHead, TransferRows
from bankd.core.ledger.state.holds import Holds
from bankd.core.raft.messages import Entry, EntryType
from bankd.core.versions import HOLDS_SINCE
from bankd.errors import Exit
from bankd.recovery.force_new_cluster import check_survivor, create_cluster
from bankd.recovery.rows import _describe_commands
from bankd.recovery.verify import examine
from bankd.storage.files.disk import OsDisk
from bankd.storage.replica import files
from bankd.storage.replica.history_reads import apply_entry
from bankd.storage.replica.hold_check import HoldCheck
from bankd.storage.replica.row_check import rows_in_memory
from bankd.wire.entries import encode_batch_head, wrap_command
from bankd.wire.methods import Method
from bankd.wire.transactions import transactions_request
from tests.core.ledger.traffic import restored
from tests.recovery.damage import said
from tests.recovery.directories import TIME_NS, configuration, make, opening, vote
from tests.storage.replica.hotel import SECOND_NS, TRANSACTIONS, alone, apply_next, change, hold, hotel
from tests.storage.replica.nodes import config_of
from tests.storage.replica.shop import backup_of, submit

pytestmark = pytest.mark.slow

HOLDS = "4 open, 19 ended; 1.44 and 5000 JPY is held"


@pytest.fixture
def logged(tmp_path):
    """A data directory whose log has two holds, a capture, and the entry with which an idle leader expires one."""
    night = alone("night", change("capture", "stay", 3, keep_open=True))
    request = transactions_request([hold("stay", 7), hold("brief", 2, expires_in_ms=1), night]).SerializeToString()
    commands = [opening("ann", 10), opening("hotel", 0), wrap_command(Method.SUBMIT_TRANSACTIONS, request)]
    entries = [
        configuration(1, version=HOLDS_SINCE),
        Entry(2, 1, EntryType.COMMANDS, b"".join([encode_batch_head(TIME_NS, HOLDS_SINCE), *commands])),
        Entry(3, 1, EntryType.COMMANDS, encode_batch_head(TIME_NS + SECOND_NS, HOLDS_SINCE)),
    ]
    return make(tmp_path / "n1", [[(vote(1, "n1"), entries)]])


def test_verify_replays_an_entry_without_commands_and_counts_a_capture_as_a_transfer(logged, capsys):
    assert (
        "ledger   2 accounts, 1 transfer, 3 other rows; balances add up to 0, none below 0\n"
        "holds    1 open, 1 ended; 0.04 is held\n"
    ) in said(capsys, "verify", logged)
    ledger = json.loads(said(capsys, "verify", logged, "-o", "json"))["ledger"]
    assert ledger["holds"] == {"open": "1", "due": "0", "placed": "2", "held": "4"}


def test_inspect_shows_the_legs_of_holds_and_an_entry_without_commands(logged, capsys):
    *_, placed, idle = said(capsys, "inspect", "wal", logged, "--from", 2).splitlines()
    assert placed.endswith("2 accounts, 3 transactions (legs: 1 capture, 2 hold)")
    assert idle.endswith("no commands (an idle leader lets holds expire)")


def test_inspect_shows_the_holds_and_limits_of_a_backup(tmp_path, capsys):
    path = backup_of(hotel(), tmp_path)
    shown = said(capsys, "inspect", "snapshot", path)
    assert "other_rows      currency=1 expire=17 hold=26 open=2 release=4 transaction=3 update=1\n" in shown
    assert "with_velocity   2\nholds           open=4 due=0 placed=23 held=144\n" in shown
    found = json.loads(said(capsys, "inspect", "snapshot", path, "-o", "json"))
    assert (found["transfers"], [one["held"] for one in found["currencies"]]) == ("17", ["144", "5000"])


def test_bankctl_shows_the_holds_of_a_backup_and_only_if_the_bank_has_had_one(tmp_path):
    found = files.verify(backup_of(hotel(), tmp_path, 45))
    assert f"holds    {HOLDS}" in lines_of("bank.snap", found)
    assert row_of("bank.snap", found)["open_holds"] == 4
    (tmp_path / "before").mkdir()
    found = files.verify(backup_of(hotel(2), tmp_path / "before", 45))
    assert "hold" not in "".join([*lines_of("bank.snap", found), *row_of("bank.snap", found)])


def test_a_backlog_of_due_holds_is_sound_and_counted(tmp_path):
    ledger = hotel(1)
    apply_next(ledger, [submit(*[hold(f"h{number}", 1, expires_in_ms=1) for number in range(1002)])])
    apply_next(ledger, [])
    totals = files.verify(backup_of(ledger, tmp_path, 1024)).content.totals
    assert totals.holds_text == "2 open (2 due), 1,000 ended; 0.02 is held"


def test_a_restored_cluster_and_its_survivor_have_all_holds_and_answer_retries(tmp_path, capsys):
    config, ledger = config_of(tmp_path), hotel()
    assert f"holds    {HOLDS}. " in said(capsys, "restore", backup_of(hotel(), tmp_path), tmp_path / "n1.toml")
    create_cluster(check_survivor(config), config, OsDisk(), count(100).__next__)
    report, replay = examine(tmp_path / "new")
    assert (report.damages, report.ledger.digest, report.ledger.totals.holds_text) == ([], ledger.digest, HOLDS)
    for query in (ListAccounts(), ListHolds()):
        assert replay.ledger.read(query) == ledger.read(query)
    again = apply_entry(replay.ledger, replay.history, replay.ledger.applied_index + 1, 0, [submit(*TRANSACTIONS)])
    assert again == ledger.apply(ledger.applied_index + 1, 0, [submit(*TRANSACTIONS)])


def with_row(tx_id, **changes):
    """Return what changes one row. An expiry is named by its hold, after "expiry of "."""

    def spoil(block):
        if isinstance(block, TransferRows):
            holds = block.optional["hold"]
            row = [id_ or f"expiry of {holds[row]}" for row, id_ in enumerate(block.ids)].index(tx_id)
            for name, value in changes.items():
                if name in ("amounts", "targets"):
                    getattr(block, name)[row] = value
                else:
                    block.optional[name] = dict(sorted({**block.optional[name], row: value}.items()))
        return block

    return spoil


def with_hold(hold_id, /, **changes):
    def spoil(block):
        if isinstance(block, HoldRows):
            return HoldRows([one._replace(**changes) if one.hold_id == hold_id else one for one in block.holds])
        return block

    return spoil


def without_last_hold(block):
    if isinstance(block, StateHead):
        return attrs.evolve(block, holds=block.holds - 1)
    return HoldRows(block.holds[:-1]) if isinstance(block, HoldRows) else block


def with_another_count(block):
    return attrs.evolve(block, holds_placed=block.holds_placed + 1) if isinstance(block, StateHead) else block


DAMAGES = {
    "a capture that takes more": (
        with_row("night 1", amounts=121),
        "hold 'stay' to add up: it held 300, but the capture 'night 1' moves 121, releases 0 and leaves 180",
    ),
    "an expiry that gives back what was captured": (
        with_row("expiry of brief", released=20),
        "hold 'brief' to add up: it held 15, but its expiry moves 0, releases 20 and leaves 0",
    ),
    "a hold of more than was asked": (
        with_row("card", held=101),
        "hold 'card' to move nothing, and to reserve at most what it asked for",
    ),
    "a capture after the end": (with_row("night 2", hold="card"), "hold 'card' to be open for the capture 'night 2'"),
    "a refused hold that is captured": (
        with_row("night 1", hold="too much"),
        "hold 'too much' to be open for the capture 'night 1'",
    ),
    "two expiries": (with_row("expiry of late 1", hold="late 0"), "hold 'late 0' to be open for its expiry"),
    "a capture at the due time": (
        with_row("brief", expires_in_ms=1000),
        "hold 'brief' not to be due at the time of the capture 'part'",
    ),
    "a release after the due time": (
        with_row("dropped", expires_in_ms=1001),
        "hold 'dropped' not to be due at the time of the release 'drop'",
    ),
    "an early expiry": (with_row("late 3", expires_in_ms=3001), "hold 'late 3' to be due at the time of its expiry"),
    "an expiry of a hold for ever": (
        with_row("expiry of brief", hold="deposit"),
        "hold 'deposit' to be due at the time of its expiry",
    ),
    "half an expiry": (with_row("expiry of brief", held=1, released=14), "hold 'brief' to end with its expiry"),
    "a capture for another account": (
        with_row("night 1", targets=3),
        "hold 'stay' to have the accounts of the capture 'night 1'",
    ),
    "an open hold with another amount": (
        with_hold("stay", held=129),
        "hold 'stay' as its rows leave it, with `held` 130, not 129",
    ),
    "an open hold with another time": (
        with_hold("last", expires_ns=69 * SECOND_NS),
        "hold 'last' as its rows leave it, with `expires_ns` 68000000000, not 69000000000",
    ),
    "an ended hold that is open": (
        with_hold("deposit", hold_id="card"),
        "hold 'card' not to be open, because its rows have ended it or never placed it",
    ),
    "a lost hold": (without_last_hold, "hold 'yen' to be open, because no row has ended it"),
    "another count": (with_another_count, "a count of 23 holds that were placed, not 24"),
}


@pytest.mark.parametrize(("spoil", "expected"), DAMAGES.values(), ids=DAMAGES)
def test_a_backup_whose_holds_do_not_follow_from_its_rows_is_damaged(tmp_path, spoil, expected):  # M8, M9
    ledger = restored(None, map(spoil, hotel().freeze().blocks()))
    assert files.verify(backup_of(ledger, tmp_path, 45)).damage.expected == expected


@pytest.mark.parametrize(
    ("spoil", "expected"),
    [
        (with_row("more"), None),
        (with_row("more", asked=3), "hold 'a' to add up: it held 5, but the extension 'more' adds 3 and leaves 7"),
        (
            with_row("tip", beyond=2),
            "hold 'b' to add up: it held 5, but the capture 'tip' moves 4, releases 0 and leaves 0",
        ),
        (with_hold("a", extensions=0), "hold 'a' as its rows leave it, with `extensions` 1, not 0"),
    ],
)
def test_a_backup_is_checked_with_its_extensions_and_captures_beyond_a_hold(tmp_path, spoil, expected):  # K61 to K63
    ledger, beyond = hotel(1), change("capture", "b", 6, beyond_hold=True)
    more = alone("more", change("extend", "a", 2, never_expires=True))
    apply_next(ledger, [submit(hold("a", 5), hold("b", 5), more, alone("tip", beyond), alone("late", beyond))])
    damage = files.verify(backup_of(restored(None, map(spoil, ledger.freeze().blocks())), tmp_path, 4)).damage
    assert (damage and damage.expected) == expected


def test_a_backup_with_a_wrong_hold_is_not_restored(tmp_path, capsys):
    config_of(tmp_path)
    path = backup_of(restored(None, map(without_last_hold, hotel().freeze().blocks())), tmp_path, 45)
    assert main(["restore", str(path), str(tmp_path / "n1.toml")]) == Exit.UNHEALTHY
    assert "hold 'yen' to be open" in capsys.readouterr().err
    assert not (tmp_path / "new").exists()


@pytest.mark.parametrize(
    ("owner", "method", "expected"),
    [
        (Accounts, "reserve", "account 'ann' to have 4 held and 0 incoming, not 0 and 0"),
        (Holds, "remove", "hold 'brief' not to be open, because its rows have ended it or never placed it"),
    ],
)
def test_verify_finds_a_ledger_that_goes_wrong_after_the_last_snapshot(logged, monkeypatch, owner, method, expected):
    monkeypatch.setattr(owner, method, lambda *_: None)
    assert [str(damage) for damage in examine(logged)[0].damages] == [f"ledger: expected {expected}"]


def test_the_check_keeps_only_the_holds_that_are_open():
    state, check = hotel().freeze(), HoldCheck()
    for entries, rows in rows_in_memory(state):
        check.add(entries, rows)
    assert sorted(check._open) == ["deposit", "last", "stay", "yen"]


def test_inspect_does_not_take_an_empty_batch_for_an_entry_that_lets_holds_expire():  # K68
    body = encode_batch_head(1, HOLDS_SINCE) + wrap_command(Method.SUBMIT_TRANSFERS, b"")
    assert _describe_commands(body)[0] == "only repeats of old ids"
