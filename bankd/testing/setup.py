"""Adapt a `Session` (the in-memory bank of one test) to pytest, for the fixtures in plugin.py.

This passes on the arguments of `@pytest.mark.bank`, and turns usage errors into test failures without a traceback.
"""

import os
from typing import Any, Final

import pytest

from bankd.base.text.shell import shell_word
from bankd.errors import CannotEmbed

try:
    from bankd.testing.session import SeedInvalid, Session, UnusedFault
except CannotEmbed as error:
    raise pytest.fail.Exception(str(error), pytrace=False) from None

from bankd.testing.clients import FaultyBank, MemoryBank, SyncFaultyBank, SyncMemoryBank

FAULTY_FIXTURES: Final = frozenset({"faulty_bank", "async_faulty_bank"})


class Setup:
    """One bank for all fixtures of a test. It has three nodes if one of the fixtures is faulty, and otherwise one."""

    def __init__(self, request: pytest.FixtureRequest) -> None:
        self._is_faulty = not FAULTY_FIXTURES.isdisjoint({request.fixturename, *request.fixturenames})
        # Build the command that reruns this test from the directory where pytest was started. A failure prints it.
        file = os.path.relpath(request.node.path, request.config.invocation_params.dir)
        test = f"{file}::{request.node.nodeid.partition('::')[2]}"
        try:
            session = Session(
                is_faulty=self._is_faulty, command=f"pytest {shell_word(test)}", **_marker_arguments(request.node)
            )
        except SeedInvalid as error:
            raise pytest.fail.Exception(str(error), pytrace=False) from None
        self._session = session.__enter__()

    def bank(self) -> SyncMemoryBank:
        return self._session.bank()

    def async_bank(self) -> MemoryBank:
        return self._session.async_bank()

    def faulty_bank(self) -> SyncFaultyBank:
        return self._faulty_session().faulty_bank()

    def async_faulty_bank(self) -> FaultyBank:
        return self._faulty_session().async_faulty_bank()

    def failed(self, error: BaseException) -> None:
        """Tell the bank of the test's error, which pytest does not pass to fixtures."""
        self._session.failed(error)

    def close(self) -> None:
        try:
            self._session.__exit__(None, None, None)
        except UnusedFault as error:
            raise pytest.fail.Exception(str(error), pytrace=False) from None

    def _faulty_session(self) -> Session:
        if not self._is_faulty:
            pytest.fail("this test's bank has started without faults (ask for the faulty bank first)", pytrace=False)
        return self._session


def _marker_arguments(test: pytest.Item) -> dict[str, Any]:
    """Return the arguments of the test's markers. Those of the function win over those of its class or module."""
    arguments: dict[str, Any] = {}
    for marker in test.iter_markers("bank"):
        if wrong := [*marker.args, *(marker.kwargs.keys() - {"start", "seed"})]:
            pytest.fail(f"@pytest.mark.bank takes only start=... and seed=..., not {wrong[0]!r}", pytrace=False)
        arguments = {**marker.kwargs, **arguments}
    return arguments
