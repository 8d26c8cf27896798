"""Fuzz one target with atheris: `python -m tests.fuzz csv_files --minutes 10`. The exit code is 1 after a finding.

A run goes on after a finding. It prints each different failure once, and saves its input. The corpus stays, so the next
run continues where this one ended.
"""

import argparse
import gc
import os
import sys
import time
import traceback
import tracemalloc
from pathlib import Path
from types import FunctionType

import atheris

from tests.fuzz.judge import Hang, judge, without_checksums
from tests.fuzz.targets import INPUT_BYTES_MAX, TARGETS, load

# Memory is measured in one second of so many, because that is slow. To start and stop for single inputs would not do:
# the process grows by some KB each time.
MEASURED_EVERY_S = 4
PROCESS_MIB_MAX = 1024  # libFuzzer ends a larger process. That covers all inputs, and the memory of C libraries.
SHRINKING_S_MAX = 2


class Run:
    def __init__(self, name, folder, minutes):
        self._name = name
        self._target = load(name)
        self._folder = folder
        self._minutes = minutes
        self._began_s = 0
        self._inputs = 0
        self._failures = set()

    def start(self):
        """Hand over to libFuzzer, which never returns."""
        corpus = self._folder / "corpus"
        corpus.mkdir(parents=True, exist_ok=True)
        for number, seed in enumerate(self._target.seeds()):
            (corpus / f"seed-{number}").write_bytes(seed)
            self._target.read(seed)  # This imports what the parser loads late.
        instrument(self._target.COVERED)
        gc.freeze()
        limits = [f"-max_len={INPUT_BYTES_MAX}", f"-rss_limit_mb={PROCESS_MIB_MAX}"]
        atheris.Setup([sys.argv[0], *limits, f"-artifact_prefix={self._folder}/", str(corpus)], self._try)
        self._began_s = time.process_time()
        atheris.Fuzz()

    def _try(self, data):
        self._inputs += 1
        cpu_s = time.process_time() - self._began_s
        if cpu_s % MEASURED_EVERY_S >= 1:
            tracemalloc.stop()
        elif not tracemalloc.is_tracing():
            tracemalloc.start()
        error = self._error_of(data)
        if error is not None and name_of(error) not in self._failures:
            self._failures.add(name_of(error))
            path = self._folder / name_of(error)
            path.write_bytes(self._shrunk(data, error))
            print(f"FINDING {path}", *traceback.format_exception(error), sep="\n", file=sys.stderr)
        if (minutes := cpu_s / 60) >= self._minutes:
            counts = f"{self._inputs:,} inputs, {len(self._failures)} findings"
            print(f"RESULT {self._name}: {minutes:.1f} CPU minutes, {counts}", file=sys.stderr, flush=True)
            os._exit(1 if self._failures else 0)  # libFuzzer's own time limit counts the wall clock.

    def _error_of(self, data):
        try:
            judge(self._target, data)
        except (Exception, Hang) as error:
            return error
        return None

    def _shrunk(self, data, error):
        """Remove ever smaller pieces of an input, as long as it fails in the same way."""
        size, end_s = len(data), time.process_time() + SHRINKING_S_MAX
        while size := size // 2:
            for at in reversed(range(0, len(data), size)):
                if time.process_time() > end_s:
                    return data
                shorter = data[:at] + data[at + size :]
                other = self._error_of(shorter)
                if other is not None and name_of(other) == name_of(error):
                    data = shorter
        return data


def name_of(error):
    """Name a failure by its class, and by the last line of the product in its traceback."""
    frames = reversed(list(traceback.walk_tb(error.__traceback__)))
    places = (f"{frame.f_globals.get('__name__')}-{line}" for frame, line in frames)
    place = next((place for place in places if place.startswith(("bankd.", "bankctl."))), "target")
    return "Hang" if isinstance(error, Hang) else f"{type(error).__name__}-{place}"


def instrument(prefixes):
    """Let the functions of these modules report their branches. All of the product would take long, and distract."""
    for function in gc.get_objects():
        if type(function) is FunctionType and function.__globals__.get("__name__", "").startswith(prefixes):
            atheris.instrument_func(function)


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.fuzz", description=__doc__)
    parser.add_argument("target", choices=TARGETS)
    parser.add_argument("--minutes", type=float, default=10, help="of CPU time")
    parser.add_argument("--folder", type=Path, default=Path(".tools/fuzz"), help="for the corpus and the findings")
    options = parser.parse_args()
    with without_checksums():
        Run(options.target, options.folder / options.target, options.minutes).start()


if __name__ == "__main__":
    main()
