"""Find planted bugs: `python -m tests.faults.planted_bugs NAME [--from 1] [--count 500]`, or `--all` of them.

`NAME` may be `none`: the shipped program, which must be clean.
"""

import argparse
import gc
import json
import logging
import os
import sys
import time

import attrs

from tests.faults.planted_bugs.bugs import BUGS, EDGE_BUGS, LEVELS, WITHOUT_PLANS
from tests.faults.planted_bugs.hunt import SEEDS_MAX, hunt_all

NONE = "none"  # no bug: the program as it is shipped
SHRINK_S = 8  # of processor time, for one plan
COLLECTED_EVERY = 200_000  # objects: imports and runs make few cycles, so frequent collections only cost time


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.faults.planted_bugs", description=__doc__)
    what = parser.add_mutually_exclusive_group(required=True)
    what.add_argument("name", nargs="?", choices=[NONE, *BUGS, *EDGE_BUGS], metavar="NAME", help="of a bug")
    what.add_argument("--all", action="store_true", help="search for every bug, and renew the table")
    parser.add_argument(
        "--from", dest="first", type=int, default=1, metavar="SEED", help="first seed to run; default: 1, as with --all"
    )
    parser.add_argument(
        "--count", type=int, default=SEEDS_MAX, metavar="N", help=f"so many seeds at most; default: {SEEDS_MAX}"
    )
    parser.add_argument("--level", choices=LEVELS, help="of the seeds; default: the bug's. With --all: only its bugs")
    parser.add_argument("--json", action="store_true", help="one line for programs")
    plans = parser.add_mutually_exclusive_group()
    plans.add_argument("--keep", action="store_true", help="save a shrunk plan of the finding, unless one is fresh")
    plans.add_argument("--replay", action="store_true", help="run the kept plan instead of seeds")
    parser.add_argument(
        "--shrink-seconds", type=float, default=SHRINK_S, metavar="S", help=f"for --keep; default: {SHRINK_S}"
    )
    options = parser.parse_args()
    bug = (BUGS | EDGE_BUGS).get(options.name)
    if (options.keep or options.replay) and (bug is None or bug.test or bug.level in WITHOUT_PLANS or options.level):
        parser.error("--keep and --replay need the name of a bug of a simulated world, and no --level")
    if options.replay and not bug.plan_file.exists():
        parser.error(f"{bug.name} has no plan; --keep saves one")
    os.environ["OPENBLAS_NUM_THREADS"] = "1"  # as `bankd` does: idle threads of numpy use processor time
    gc.set_threshold(COLLECTED_EVERY)
    if options.all:
        logging.disable()
        return hunt_all(options.count, LEVELS.get(options.level))
    return hunt(bug, options)


def hunt(bug, options):
    """Search in this process, with a bug or with None. Returns 1 if nothing was found."""
    if bug is not None:
        bug.install()
    began_s = time.perf_counter()
    if bug is not None and bug.test:
        from tests.faults.planted_bugs import named_test  # a search needs no pytest

        finding = named_test.run(bug.test)
    else:
        finding = search(bug, options)
    took_s = time.perf_counter() - began_s
    if options.json:
        print(json.dumps(finding and attrs.asdict(finding)))
    else:
        print(f"{options.name}: {finding or 'not found'}\nsearched for {took_s:.1f} s")
    return int(finding is None)


def search(bug, options):
    """Run the seeds, or the bug's plan."""
    from tests.faults.planted_bugs import kept, seeds  # they import the product

    logging.disable()  # whole programs say much
    gc.freeze()
    if options.replay:
        return kept.replay(bug, kept.TIMINGS)
    level = LEVELS[options.level] if options.level else bug.level if bug is not None else 1
    finding = seeds.search(range(options.first, options.first + options.count), level)
    if options.keep and finding is not None:
        kept.keep(bug, finding, options.shrink_seconds)
    return finding


if __name__ == "__main__":
    sys.exit(main())
