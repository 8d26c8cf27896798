"""What the results of a check and of a repair print, and when they are ok."""

import pytest

from bankd.sql import Findings, Repair, RepairStep
from bankd.sql.core.results import LEFT_CAPTURE_ADVICE


@pytest.mark.parametrize("kind", ["only_in_sql", "only_in_bank", "stuck", "unhandled"])
def test_any_finding_is_not_ok_and_makes_the_result_false(kind):
    findings = Findings(**{kind: ("a",)})
    assert (findings.ok, str(findings)) == (False, f"1 {kind} (a)")
    assert (bool(findings), bool(Findings())) == (False, True)


def test_lines_that_need_a_person_come_last_and_are_counted():
    steps = [
        RepairStep("ask", "a", "why"),
        *[RepairStep("check", tx_id, "why") for tx_id in "bc"],
        RepairStep("leave", "d", LEFT_CAPTURE_ADVICE),
        RepairStep("resend", "e"),
    ]
    *lines, counts, last = str(Repair(tuple(steps))).splitlines()
    assert ([line.split()[1] for line in lines], counts) == ([*"ebcda"], "in all: 1 ask, 2 check, 1 leave, 1 resend")
    assert last == (
        "answer each line with 'ask', in order, and repair again; "
        "check by hand: 1 pending capture left out, "
        "2 orders whose handlers may have decided differently before the restore"
    )
