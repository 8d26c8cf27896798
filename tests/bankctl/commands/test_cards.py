"""`hold extend` and `hold capture --beyond-hold`, and what the reports show of them."""

import csv
import shlex

import pytest

from bankd.errors import Exit
from tests.bankctl.harness import bankctl

DAY_NS = 86_400 * 10**9
WRITES = {
    "hold extend stay 60 --expires-in 30d": "extend stay  ann -> hotel  60.00 more  now held 360.00  lasts at least",
    "hold extend stay --expires-in never": "more time  now held 300.00  never expires",
    "hold capture stay 320 --beyond-hold": "capture stay  ann -> hotel  320.00  20.00 beyond the hold",
    "hold capture stay 200 --beyond-hold": "200.00  released 100.00",
    "hold capture none 900 --beyond-hold --force --from ann --to hotel": "900.00  forced  900.00 beyond the hold",
    "submit --leg 'extend stay 5' --leg 'capture stay 306 --beyond-hold'": "306.00  1.00 beyond the hold",
}


@pytest.fixture
def ask(server):
    """Ann has 500.00, of which "stay" holds 300.00 for the hotel."""

    def ask(line):
        return bankctl(*shlex.split(line), environ={"BANKCTL_ENDPOINTS": server.address})

    server.bank.open_account("ann", 500_00)
    server.bank.open_account("hotel", 0)
    ask("hold create ann hotel 300 --tx-id stay")
    return ask


@pytest.mark.parametrize("line", WRITES)
def test_write_is_shown_is_repeated_and_passes_the_audit_after_the_first_expiry(ask, server, line):
    assert ask(f"{line} --tx-id t").exit is Exit.OK
    assert WRITES[line] in ask("status t").out
    assert ", nothing " in ask(f"{line} --tx-id t").out
    server.bank.clock_ns += 8 * DAY_NS
    ask("hold release stay 1")
    audit = ask("audit --ended-holds")
    assert (audit.exit, audit.err) == (Exit.OK, "")


@pytest.mark.parametrize(
    ("line", "exit", "words"),
    [
        ("hold extend stay", Exit.USAGE, "give an AMOUNT to add, --expires-in, or both"),
        ("hold extend stay 201", Exit.REFUSED, "201.00 needed"),
        ("hold capture stay 501 --beyond-hold --tx-id tip", Exit.REFUSED, "201.00 needed beyond the hold"),
        ("hold capture stay --beyond-hold --tx-id tip", Exit.USAGE, "--beyond-hold needs an AMOUNT"),
        ("hold capture none 1 --beyond-hold --tx-id tip", Exit.NOT_FOUND, "no hold has the id none"),
        ("hold capture none 1 --beyond-hold --from ann --tx-id tip", Exit.USAGE, "need each other"),
        ("hold capture stay 1 --from ann --to hotel", Exit.USAGE, "and --beyond-hold"),
    ],
)
def test_mistake_is_explained(ask, line, exit, words):
    ran = ask(line)
    assert (ran.exit, words in ran.err) == (exit, True), ran.err


def test_export_has_extensions_and_what_was_beyond(ask, tmp_path):
    for line in ("hold extend stay 60", *[f"hold capture stay 370 --beyond-hold --force --tx-id {n}" for n in "ab"]):
        ask(line)
        assert ask(f"export {tmp_path}/all.csv").exit is Exit.OK
    rows = list(csv.DictReader((tmp_path / "all.csv").read_text().splitlines()))[-3:]
    assert [[row[name] for name in ("change", "amount", "asked", "beyond", "hold", "named_hold")] for row in rows] == [
        ["extend", "", "60.00", "", "stay", ""],
        ["capture", "370.00", "", "10.00", "stay", ""],
        ["capture", "370.00", "", "370.00", "", "stay"],
    ]
