"""Run the checkers for `bankd check-history`, and format their results as text, JSON and an exit code.

The command runs both checkers: the witness, which trusts the log indexes in the results, and the search, which does
not.
"""

import json
from collections.abc import Iterator, Sequence
from typing import Final

import attrs

from bankd.errors import Exit
from bankd.simulator.history.decisions import Report
from bankd.simulator.history.json_lines import plain
from bankd.simulator.history.linearizability import Searched, Verdict, search
from bankd.simulator.history.records import Record
from bankd.simulator.history.witness import examine

SHOWN_MAX: Final = 20  # The text output lists this many findings. The JSON output has all.

_EXITS: Final = {Verdict.VIOLATED: Exit.UNHEALTHY, Verdict.UNDECIDED: Exit.OUTCOME_UNKNOWN}


@attrs.frozen
class Results:
    """The results of the witness and of the search. A checker that did not run has None."""

    report: Report | None
    searched: Searched | None

    @property
    def exit_code(self) -> Exit:
        """The command's exit code. A violation from either checker takes precedence over an undecided search."""
        if self.report is not None and self.report.findings:
            return Exit.UNHEALTHY
        return Exit.OK if self.searched is None else _EXITS.get(self.searched.verdict, Exit.OK)


def run_checkers(records: Sequence[Record], checker: str, *, drift_ppm_max: int) -> Results:
    """Check a history with "witness", "search" or "both". Only the witness uses `drift_ppm_max`."""
    report = None if checker == "search" else examine(records, drift_ppm_max=drift_ppm_max)
    return Results(report, None if checker == "witness" else search(records))


def as_text(results: Results) -> str:
    """Format the results as printable ASCII, because ids in a history may contain terminal control characters."""
    lines = [] if results.report is None else list(_report_lines(results.report))
    if results.searched is not None:
        lines += _searched_lines(results.searched)
    return "\n".join(map(plain, lines))


def as_json(results: Results) -> str:
    shown: dict[str, object] = {}
    if results.report is not None:
        shown["witness"] = attrs.asdict(results.report)
    if results.searched is not None:
        shown["search"] = attrs.asdict(results.searched) | {"verdict": results.searched.verdict.value}
    return json.dumps(shown)


def _report_lines(report: Report) -> Iterator[str]:
    verdict = f"{len(report.findings):,} wrong" if report.findings else "nothing wrong"
    yield f"witness: {verdict} in {report.operations:,} operations, of which {report.unjudged:,} could not be judged"
    for finding in report.findings[:SHOWN_MAX]:
        records = ", ".join(map(str, finding.records[:SHOWN_MAX]))
        yield f"  {finding.promise}: {finding.text} (records {records})"
    if len(report.findings) > SHOWN_MAX:
        yield f"  and {len(report.findings) - SHOWN_MAX:,} more"


def _searched_lines(searched: Searched) -> Iterator[str]:
    yield f"search: {searched.verdict.value}, {searched.passed_over:,} records passed over"
    yield from (f"  {line}" for line in searched.window)
