"""The page "Move an existing ledger", and its program for SQL tables."""

import re
import runpy
import shlex
import sqlite3
from contextlib import closing
from datetime import UTC, datetime

import pytest

from bankd import open_bank
from bankd.errors import Exit, IdConflict, InsufficientFunds, InvalidReversal
from tests import ROOT
from tests.bankctl.harness import bankctl
from tests.project.manual.examples import python_of, run_checked

PAGE = (ROOT / "docs/recipes/migrate.md").read_text(encoding="utf-8").partition("\n## Bulk loads")[0]
EXAMPLE = ROOT / "examples" / "move_in"
main = runpy.run_path(str(EXAMPLE / "move.py"))["main"]


def move(*words):
    return main(["old.db", "my-bank", *words])


def change_old(script):
    with closing(sqlite3.connect("old.db")) as old:
        old.executescript(script)


@pytest.fixture(autouse=True)
def old_ledger(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    change_old((EXAMPLE / "old.sql").read_text())


@pytest.mark.slow
def test_examples_and_commands_of_the_page_work(capsys):
    run_checked(python_of(PAGE), {}, capsys)
    assert [main(line.split()) for line in re.findall(r"^python move.py (.*)", PAGE, re.MULTILINE)] == [0, 0, 0]
    assert f"`{capsys.readouterr().out.strip()}`" in PAGE
    ran = [bankctl(*shlex.split(line)) for line in re.findall(r"^bankctl ([^>\n]*)", PAGE, re.MULTILINE)]
    assert {one.exit for one in ran} == {Exit.OK}
    assert "Helmet and lights" in ran[0].out
    assert "was imported" in ran[1].out


@pytest.mark.slow
def test_times_refunds_holds_and_floors_arrive():
    move("import")
    with open_bank("my-bank") as bank:
        assert bank.get_transaction("entry:2").time == datetime(2024, 5, 6, 17, 45, 10, tzinfo=UTC)
        with pytest.raises(InvalidReversal):
            bank.reverse("entry:2#1", 57_01)
        assert bank.capture("hold:3").amount == 120_00
        with pytest.raises(InsufficientFunds):
            bank.transfer("wallet:4", "shop:3", 20_01)


@pytest.mark.slow
def test_catching_up_repeats_the_overlap_and_keeps_late_entries_in_their_months(capsys):
    move("import")
    change_old(f"""
        INSERT INTO accounts VALUES (5, '2025-03-01 08:00:00', 'wallet', 'Ben');
        INSERT INTO entries VALUES (7, '2025-03-02 08:00:00', '{"€" * 100}', NULL);
        INSERT INTO legs VALUES (7, 1, 4, 5, 700);
        UPDATE holds SET ended_at = '2025-03-03 08:00:00' WHERE ended_at IS NULL;
    """)
    assert move("compare") == 1
    assert {"2025-03 wallet:5: old 700, new 0", "held wallet:4: old 0, new 12000"} < {
        *capsys.readouterr().out.split("\n")
    }
    for _ in range(2):
        move("catch-up", "2023-01-01")
    assert move("compare") == 0


@pytest.mark.slow
def test_entry_that_was_moved_to_another_month_is_found_although_todays_balances_agree(capsys):
    move("import")
    change_old("UPDATE entries SET created_at = '2024-06-01 00:00:00' WHERE id = 5")
    assert move("compare") == 1
    assert capsys.readouterr().out == "2024-05 outside:1: old -10000, new 0\n2024-05 wallet:4: old 4000, new -6000\n"
    with pytest.raises(IdConflict, match="while copying entry 5"):
        move("catch-up", "2024-01-01")


@pytest.mark.slow
def test_refund_of_two_legs_between_the_same_accounts_leaves_only_the_rest_to_refund():
    change_old("""
        INSERT INTO entries VALUES (7, '2025-03-01 08:00:00', NULL, NULL), (8, '2025-03-02 08:00:00', NULL, 7);
        INSERT INTO legs VALUES (7, 1, 4, 3, 700), (7, 2, 4, 3, 100), (8, 1, 3, 4, 650), (8, 2, 3, 4, 100);
    """)
    move("import")
    with open_bank("my-bank") as bank:
        assert bank.reverse("entry:7").amount == 50


@pytest.mark.slow
def test_refund_that_the_bank_cannot_link_is_copied_once_with_a_warning(capsys):
    move("import")
    change_old("""
        INSERT INTO entries VALUES (7, '2025-03-01 08:00:00', 'Too much', 2), (8, '2025-03-02 08:00:00', 'Undone', 7),
            (9, '2025-03-03 08:00:00', 'Undone', 3);
        INSERT INTO legs VALUES (7, 1, 3, 4, 7000), (8, 1, 4, 3, 1300), (9, 1, 4, 3, 2000);
    """)
    for _ in range(2):
        move("catch-up", "2025-02-01")
    assert "entry:7 is copied without its link to entry:2" in capsys.readouterr().err
    assert move("compare") == 0


@pytest.mark.slow
def test_catching_up_after_a_long_pause_leaves_no_gap():
    move("import")
    change_old("""
        INSERT INTO accounts VALUES (5, '2025-03-01 08:00:00', 'wallet', 'Ben');
        INSERT INTO entries VALUES (7, '2025-03-09 08:00:00', NULL, NULL);
        INSERT INTO legs VALUES (7, 1, 4, 5, 700);
    """)
    move("catch-up", "2025-03-08")
    assert move("compare") == 0


@pytest.mark.slow
def test_hold_for_its_own_payer_is_left_out_and_a_far_expiry_is_none():
    change_old("""
        INSERT INTO holds VALUES (4, '2025-03-01 08:00:00', 4, 4, 5, NULL, '2025-03-02 08:00:00'),
            (5, '2025-03-01 08:00:00', 4, 3, 5, '9999-12-31 00:00:00', NULL);
    """)
    move("import")
    assert move("compare") == 0


@pytest.mark.parametrize(
    "change",
    [
        """INSERT INTO accounts VALUES (5, '2025-03-01 10:00:01', 'wallet', 'Ben');
        INSERT INTO entries VALUES (7, '2025-03-01 10:00:00', NULL, NULL); INSERT INTO legs VALUES (7, 1, 1, 5, 500)""",
        "UPDATE holds SET cents = 99000 WHERE id = 3",
        "UPDATE holds SET cents = 1 WHERE id = 3",
        "INSERT INTO holds VALUES (4, '2025-03-01 08:00:00', 4, 3, 5, '2025-03-08 08:00:00', NULL)",
        "INSERT INTO holds VALUES (4, '2025-03-01 08:00:00', 4, 3, 5, 'infinity', NULL)",
        "INSERT INTO holds VALUES (4, '2025-03-01 08:00:00', 4, 4, 5, NULL, NULL)",
    ],
    ids=["entry before its account", "grown", "shrunk", "expired without an end", "endless", "for its payer"],
)
@pytest.mark.slow
def test_catching_up_follows_untidy_rows(change):
    move("import")
    change_old(change)
    for since in ("2025-03-01", "2023-01-01"):
        move("catch-up", since)
        assert move("compare") == 0


@pytest.mark.slow
def test_hold_from_before_the_overlap_grows_and_loses_its_expiry():
    change_old("INSERT INTO holds VALUES (4, '2024-12-01 08:00:00', 4, 3, 5, datetime('now', '+1 day'), NULL)")
    move("import")
    change_old("UPDATE holds SET cents = 7, expires_at = NULL WHERE id = 4")
    move("catch-up", "2025-03-01")
    with open_bank("my-bank") as bank:
        hold = bank.get_hold("hold:4")
    assert (hold.held, hold.expires_at) == (7, None)
