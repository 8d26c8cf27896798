"""Check a history by its log indexes: sort by index, replay the bank, compare every answer, check real time.

The log indexes in the answers witness the order in which things happened, so this checker need not search for an order.
It takes a few microseconds per operation, and works for all read modes. The checker trusts the indexes: if two nodes
disagree about an index, it notices only if an answer fits no log.

A history splits into independent components (`calls.py`). A component is *plain* if it has only openings, simple
transfers and reads. `Replay` checks the plain components. The package `legs` checks the other components, such as those
with transactions or holds. The log order of all components together must agree with real time. Answers without an index
are checked by real time alone.

The checker finds wrong balances and statuses, one id with two outcomes (M3), an acknowledged id that is missing (S1), a
log order that real time forbids (R1), and reads that are staler than requested. docs/reference/guarantees.md explains
these codes.

Limits: it misses wrong money on an account that no client reads or debits. A payment without an index is not compared
with the balances of its time, and counts as not checked. No answer shows the order of the commands within one entry, so
any order that fits is accepted. `hypotheses` says what writes of unknown outcome can hide.
"""

from collections.abc import Container, Sequence
from typing import Final

from bankd.simulator.history.calls import Component, components_of, is_plain
from bankd.simulator.history.decisions import Finding, Report
from bankd.simulator.history.effects import Contradiction, effects_of
from bankd.simulator.history.evidence import Evidence
from bankd.simulator.history.hypotheses import Hypotheses
from bankd.simulator.history.legs.claims import Claims
from bankd.simulator.history.legs.log_order import witnessed
from bankd.simulator.history.readings import UNEXPLAINED, explained
from bankd.simulator.history.records import Record
from bankd.simulator.history.replay import Replay
from bankd.types import OPENING_ACCOUNT, AccountId

DRIFT_PPM_MAX: Final = 1_000  # how far a node's clock may drift from the history's: ten times a quartz clock's error


def check(records: Sequence[Record], *, drift_ppm_max: int = DRIFT_PPM_MAX) -> list[Finding]:
    """Return the violations in a history. The module's docstring says which kinds this checker can miss."""
    return list(examine(records, drift_ppm_max=drift_ppm_max).findings)


def examine(records: Sequence[Record], *, drift_ppm_max: int = DRIFT_PPM_MAX) -> Report:
    """Check a history, and report how much of it could be checked. The records may come in any order.

    The plain components are replayed index by index. Then the answers without an index are checked by real time, and
    the components that are not plain (`leg_components`) by the package `legs`. What no check could decide counts as
    `unjudged`.

    `drift_ppm_max` says how far a node's clock may drift from the history's. A bounded read may be that much staler.
    """
    evidence = Evidence(drift_ppm_max)
    leg_components = _components_with_legs(records)
    leg_records = {call.number for component in leg_components for call in component.calls}
    evidence.gather(records, leg_records)
    # `Claims` holds what the answers of one component say about the log.
    claims = [Claims(component, evidence.real_time, drift_ppm_max) for component in leg_components]
    balances: dict[AccountId, int] = {OPENING_ACCOUNT: 0}
    replay = Replay(balances, _hypotheses(evidence, balances), evidence.record_of)
    for index in sorted(evidence.groups.keys() | evidence.reads.keys()):
        if writes := evidence.groups.get(index):
            replay.decide(index, writes)
        if reads := evidence.reads.get(index):
            replay.read(index, reads)
    time_findings, unjudged = _check_by_time(records, leg_records) if evidence.unindexed else ([], 0)
    leg_report = _check_with_legs(claims, evidence)
    findings = (
        *evidence.findings,
        *evidence.real_time.findings(),
        *replay.findings,
        *time_findings,
        *leg_report.findings,
    )
    unjudged += evidence.unjudged + replay.unjudged + leg_report.unjudged
    return Report(findings, evidence.operations + leg_report.operations, unjudged)


def _components_with_legs(records: Sequence[Record]) -> list[Component]:
    """Return the components that are not plain, with their reads of every mode."""
    if all(map(is_plain, records)):
        return []  # This saves splitting a long history of plain transfers.
    components, _ = components_of(records, all_reads=True)
    return [component for component in components if not component.is_plain]


def _check_with_legs(components: Sequence[Claims], evidence: Evidence) -> Report:
    """Check the components that are not plain."""
    if not components:
        return Report((), 0, 0)
    bounds = evidence.real_time.bounds()
    checked = [witnessed(claims, bounds) for claims in components]
    # All components share the log's timestamps, so report these only once.
    time_findings = components[0].component.times.findings
    return Report(
        findings=(*time_findings, *[finding for findings, _ in checked for finding in findings]),
        operations=sum([call.rows for claims in components for call in claims.component.calls]),
        unjudged=sum([unjudged for _, unjudged in checked]),
    )


def _check_by_time(records: Sequence[Record], left_out: Container[int]) -> tuple[list[Finding], int]:
    """Check answers by real time alone. Return the findings, and how many unindexed balances stay unchecked."""
    findings = list[Finding]()
    unjudged = 0
    components, _ = components_of(records)
    for component in components:
        if component.calls[0].number in left_out:
            continue
        try:
            for effect, possible in explained(effects_of(component)):
                # `possible` says whether some writes add up to the balance that was read, or is None if there are too
                # many to try. That is no gap if the read has an index, because `Replay` has checked it.
                if possible is None and effect.index is None:
                    unjudged += 1
                elif possible is False:
                    findings.append(Finding("R1", UNEXPLAINED, (effect.call.number,)))
        except Contradiction as contradiction:
            findings.append(
                Finding(contradiction.promise, contradiction.text, tuple([call.number for call in contradiction.calls]))
            )
    return findings, unjudged


def _hypotheses(evidence: Evidence, balances: dict[AccountId, int]) -> Hypotheses:
    """Set up the tracking of writes of unknown outcome, each with the lowest log index that it can have."""
    if not evidence.unknown:
        return Hypotheses(balances, (), ())
    bounds = evidence.real_time.bounds()
    earliest = [max(write.index_min, bounds.write_min(write.call_ns)) for write in evidence.unknown]
    return Hypotheses(balances, evidence.unknown, earliest)
