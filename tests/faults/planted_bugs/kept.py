"""The kept plans (`plans/`): each is a short run that shows one bug, whatever its seed draws by now.

It imports the product, so a bug must be installed before.
"""

import time
from contextlib import suppress

import attrs

from bankd.simulator.campaign.run import CLUSTERS, GOSSIP
from bankd.simulator.world.plans.check import checked
from bankd.simulator.world.plans.plan import Plan
from bankd.simulator.world.plans.shrink import TENTH_NS, Shrinking, among, cut_off, fewer_items
from bankd.simulator.world.plans.text import PlanInvalid
from tests.faults.planted_bugs.seeds import draw, run_plan

TIMINGS = 50  # of one plan
SHORT_ENOUGH = 3_000  # characters


class ShrunkEnough(Exception):
    """The plan is short, or shrinking has used its processor time."""


def replay(bug, timings=1):
    """The first finding in the bug's plan, or None.

    A change of the program can move the events of a run, so that the bug no longer shows. Each further timing has the
    same faults and calls, and draws its delays and losses from another seed.
    """
    plan = _simulator(bug).loads(bug.plan_file.read_text(encoding="utf-8"))
    findings = (run_plan(attrs.evolve(plan, seed=seed), seed) for seed in range(plan.seed, plan.seed + timings))
    return next(filter(None, findings), None)


def keep(bug, finding, shrink_s):
    """Save the plan of a finding, unless the kept one shows the bug. `shrink_s` is processor time."""
    with suppress(FileNotFoundError, PlanInvalid):
        if replay(bug) is not None:
            return
    plan = _shrunk(bug, finding, time.process_time() + shrink_s)
    head = f"# This plan shows the bug {bug.name}.\n"
    bug.plan_file.parent.mkdir(parents=True, exist_ok=True)
    bug.plan_file.write_text(head + _simulator(bug).dumps(plan), encoding="utf-8")


def _shrunk(bug, finding, end_s):
    simulator, plan = _simulator(bug), draw(finding.seed, bug.level)

    def breaks(candidate):
        if time.process_time() > end_s or len(simulator.dumps(search.best)) <= SHORT_ENOUGH:
            raise ShrunkEnough
        try:
            return _is_same(run_plan(checked(candidate) if isinstance(candidate, Plan) else candidate, 0), finding)
        except PlanInvalid:
            return False

    search = Shrinking(plan, breaks)
    with suppress(ShrunkEnough):
        # The time is limited, so the steps come first that make all further runs much cheaper.
        search.keeps(cut_off(plan, finding.at_ns + TENTH_NS))
        if isinstance(plan, Plan):
            search.keeps(_alone(search.best))
        fewer_items("operations", search)
        search.run()
    return search.best


def _alone(plan):
    """The same calls for one node without faults. Most bugs of the ledger need no more."""
    return among(attrs.evolve(plan, faults=(), stays_down=frozenset(), upgraded=frozenset()), frozenset(plan.nodes[:1]))


def _is_same(found, finding):
    return found is not None and (found.invariant, found.checker) == (finding.invariant, finding.checker)


def _simulator(bug):
    return GOSSIP if bug.level == "mesh" else CLUSTERS
