"""The flags of `bankd sim`, and which of them can be combined.

A plan is drawn from a seed, or read from a file. `bankd sim` runs either one plan (`one.py`) or the plans of many seeds
(`many.py`). With `--mesh`, it simulates only the gossip protocol, instead of a cluster of Raft replicas.

The exit code is 0 if nothing failed, 8 if something did, 130 after Ctrl-C, SIGTERM and SIGHUP, and 2 if the output or a
file cannot be written.
"""

import argparse
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from bankd.base.terminal.output import require_stdout
from bankd.base.terminal.parser import Parser, UsageError, hours, whole

SEED_MAX: Final = 2**63 - 1
MEMBERS_MAX: Final = 200
COUNT_MAX: Final = 10**12  # years of work
JOBS_MAX: Final = 1_000  # each is a process
DAY_S: Final = 86_400

# Flags that apply only to one run, to many runs, to plans drawn from seeds, and to clusters of replicas.
ONE_RUN_FLAGS: Final = ("shrink", "transcript", "history", "trace")
MANY_RUNS_FLAGS: Final = ("count", "hours", "jobs", "failures")
SEED_FLAGS: Final = ("nodes", "seconds", "members")
CLUSTER_FLAGS: Final = ("nodes", "seconds", "history")


def declare(parser: Parser) -> None:
    flags = parser.flags
    which = flags.add_mutually_exclusive_group()
    which.add_argument("--seed", metavar="N", type=whole(0, SEED_MAX), help="run this seed and show what happened")
    which.add_argument("--plan", metavar="FILE", type=Path, help="run the plan in this text file")
    which.add_argument(
        "--from", metavar="N", type=whole(0, SEED_MAX), dest="first", help="run many seeds from N on; default: random"
    )
    flags.add_argument("--mesh", action="store_true", help="simulate only the gossip protocol, not a Raft cluster")
    flags.add_argument(
        "--members",
        metavar="N",
        type=whole(1, MEMBERS_MAX),
        help="number of members with --mesh; default: random, 2 to 200",
    )
    flags.add_argument(
        "--nodes", metavar="N", type=whole(1, 7), help="number of nodes, 1 to 7; default: random, 3 to 7"
    )
    flags.add_argument(
        "--seconds", metavar="S", type=whole(1, DAY_S), help="simulated seconds with faults; default: 60"
    )
    flags.add_argument("--shrink", action="store_true", help="find the smallest plan that violates the same invariant")
    flags.add_argument(
        "--transcript", metavar="FILE", type=Path, help="write the plan as text; with --shrink, the shrunk plan"
    )
    flags.add_argument(
        "--history", metavar="FILE", type=Path, help="write the responses that clients got, for check-history"
    )
    flags.add_argument("--trace", action="store_true", help="show every event, in columns")
    flags.add_argument(
        "--count",
        metavar="M",
        type=whole(1, COUNT_MAX),
        help="number of seeds to run; default: 500, or no limit with --hours",
    )
    flags.add_argument("--hours", metavar="H", type=hours, help="stop starting new seeds after H hours")
    flags.add_argument(
        "--jobs", metavar="J", type=whole(1, JOBS_MAX), help="number of processes; default: one for each core"
    )
    flags.add_argument(
        "--failures",
        metavar="FILE",
        type=Path,
        help="append the failing seeds to this file; default: sim-failures.txt",
    )
    flags.add_argument("--json", action="store_true", help="print one JSON object")


def run(options: argparse.Namespace) -> int:
    refuse_misplaced(options)
    require_stdout()
    return one_run(options) if options.seed is not None or options.plan is not None else many_runs(options)


def one_run(options: argparse.Namespace) -> int:
    from bankd.simulator.campaign import one
    from bankd.simulator.campaign.run import CLUSTERS, GOSSIP, SECONDS, Seed

    run_options = one.RunOptions(options.shrink, options.transcript, options.history, options.trace, options.json)
    if options.plan is None:
        nodes = options.members if options.mesh else options.nodes
        return one.run_drawn(Seed(options.seed, nodes, options.seconds or SECONDS, options.mesh), run_options)
    if options.mesh:
        return one.run_file(GOSSIP, options.plan, run_options)
    return one.run_file(CLUSTERS, options.plan, run_options)


def many_runs(options: argparse.Namespace) -> int:
    from bankd.simulator.campaign import many
    from bankd.simulator.campaign.run import SECONDS

    count = 500 if options.count is None and options.hours is None else options.count
    if options.first is not None and count is not None and options.first + count - 1 > SEED_MAX:
        raise UsageError(f"there are no {count:,} seeds from {options.first} on, the largest is {SEED_MAX}")
    campaign = many.CampaignOptions(
        first=many.random_seed() if options.first is None else options.first,
        count=count,
        hours=options.hours,
        jobs=options.jobs or os.cpu_count() or 1,
        failures=options.failures or Path("sim-failures.txt"),
        nodes=options.members if options.mesh else options.nodes,
        seconds=options.seconds or SECONDS,
        mesh=options.mesh,
    )
    return many.run(campaign, as_json=options.json)


def refuse_misplaced(options: argparse.Namespace) -> None:
    """Refuse flags that have no effect on this kind of run."""

    def refuse(flags: Sequence[str], what_for: str) -> None:
        for flag in flags:
            if getattr(options, flag):
                raise UsageError(f"--{flag} is for {what_for} (see bankd sim --help)")

    if options.json and options.trace:
        raise UsageError("--trace is for people and --json for programs: leave one out (see bankd sim --help)")
    if options.mesh:
        refuse(CLUSTER_FLAGS, "cluster runs, not for --mesh")
    else:
        refuse(("members",), "runs with --mesh")
    if options.plan is not None:
        refuse(SEED_FLAGS, "runs from a seed; a plan file has its own value")
    if options.plan is not None or options.seed is not None:
        refuse(MANY_RUNS_FLAGS, "runs of many seeds, not for --seed or --plan")
    else:
        refuse(ONE_RUN_FLAGS, "a single run, with --seed or --plan")
