"""The fault tests cannot pass by leaving their histories undecided."""

import pytest

from bankd.simulator.history.linearizability import Verdict
from tests.faults.processes.harness.verdict import require_mostly_decided


def test_most_histories_must_be_decided():
    require_mostly_decided([])
    require_mostly_decided([Verdict.UNDECIDED, Verdict.LINEARIZABLE])
    with pytest.raises(AssertionError, match="2 of 3 histories undecided"):
        require_mostly_decided([Verdict.UNDECIDED, Verdict.LINEARIZABLE, Verdict.UNDECIDED])
