"""Make the bank of one test from its marker, hand out its clients, and end it."""

import os
import select
import sys
from typing import Any, Final

import pytest

if sys.platform == "win32":
    pytest.fail("the bank of a test needs Linux or macOS (on Windows use WSL)", pytrace=False)
if not (hasattr(select, "epoll") or hasattr(select, "kqueue")):  # trio needs one, and monkey patching removes both.
    pytest.fail("the bank of a test cannot run under gevent or eventlet (test without monkey patching)", pytrace=False)

from bankd.client.core.arguments import whole
from bankd.shell import shell_word
from bankd.testing.clients import FaultyBank, MemoryBank, SyncFaultyBank, SyncMemoryBank
from bankd.testing.cluster import START, Cluster
from bankd.testing.faults import FaultPlan

SEED_VARIABLE: Final = "BANKD_SEED"
FAULTY: Final = frozenset({"faulty_bank", "async_faulty_bank"})
LINES_MAX: Final = 20  # of the faults' log, in the report of a failure


class Setup:
    """One bank for all fixtures of a test. It has three nodes if one of the fixtures is faulty, and otherwise one."""

    def __init__(self, request: pytest.FixtureRequest) -> None:
        arguments = _marked(request.node)
        is_faulty = not FAULTY.isdisjoint({request.fixturename, *request.fixturenames})
        start, seed = arguments.get("start", START), _seed(arguments.get("seed"))
        file = os.path.relpath(request.node.path, request.config.invocation_params.dir)
        self._test = f"{file}::{request.node.nodeid.partition('::')[2]}"
        self._cluster = cluster = Cluster(nodes=3 if is_faulty else 1, start=start, seed=seed)
        self._faults = FaultPlan(cluster) if is_faulty else None
        self._has_failed = False
        cluster.stepper.run(cluster.start)

    def bank(self) -> SyncMemoryBank:
        return SyncMemoryBank(self._cluster)

    def async_bank(self) -> MemoryBank:
        return MemoryBank(self._cluster)

    def faulty_bank(self) -> SyncFaultyBank:
        return SyncFaultyBank(self._cluster, self._fault_plan())

    def async_faulty_bank(self) -> FaultyBank:
        return FaultyBank(self._cluster, self._fault_plan())

    def failed(self, error: BaseException) -> None:
        """Add the faults that have happened to the test's error, and the command that repeats them."""
        self._has_failed = True
        if self._faults is None or not (log := self._faults.log):
            return
        title = "faults:" if len(log) <= LINES_MAX else f"the last {LINES_MAX} of {len(log)} faults:"
        command = f"{SEED_VARIABLE}={self._cluster.seed} pytest {shell_word(self._test)}"
        error.add_note(
            "\n".join([title, *(f"  {line}" for line in log[-LINES_MAX:]), f"to repeat this run: {command}"])
        )

    def close(self) -> None:
        """End the bank. A test that has planned a fault in vain has not tested what it says, so it fails."""
        self._cluster.stepper.close()
        if self._faults is not None and not self._has_failed and (unused := self._faults.unused):
            pytest.fail(
                f"no call met the fault {unused[0]} (does the code write through the faulty bank? "
                "For reads give reads=True; faults.clear() forgets a fault)",
                pytrace=False,
            )

    def _fault_plan(self) -> FaultPlan:
        if self._faults is None:
            pytest.fail("this test's bank has started without faults (ask for the faulty bank first)", pytrace=False)
        return self._faults


def _marked(test: pytest.Item) -> dict[str, Any]:
    """Return the arguments of the test's markers. Those of the function win over those of its class or module."""
    arguments: dict[str, Any] = {}
    for marker in test.iter_markers("bank"):
        if wrong := [*marker.args, *(marker.kwargs.keys() - {"start", "seed"})]:
            pytest.fail(f"@pytest.mark.bank takes only start=... and seed=..., not {wrong[0]!r}", pytrace=False)
        arguments = {**marker.kwargs, **arguments}
    return arguments


def _seed(marked: object) -> int:
    if text := os.environ.get(SEED_VARIABLE):
        if not text.isdecimal():
            pytest.fail(f"{SEED_VARIABLE} must be a whole number, such as 42, not {text!r}", pytrace=False)
        return int(text)
    return int.from_bytes(os.urandom(4)) if marked is None else whole("seed", marked)
