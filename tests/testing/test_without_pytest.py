"""The context managers of `bankd.testing`, under unittest and Hypothesis."""

import re
import subprocess
import sys
import threading
import unittest
from datetime import date, datetime, timedelta

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from bankd.errors import OutcomeUnknown
from bankd.testing import open_faulty_bank, open_faulty_bank_async, open_memory_bank, open_memory_bank_async
from bankd.testing.stepper import THREAD

MARCH = date(2026, 3, 31)


def with_accounts(bank):
    bank.create_account("ann", initial_balance=100)
    bank.create_account("shop")
    return bank


class Blocking(unittest.TestCase):
    def setUp(self):
        self.bank = with_accounts(self.enterContext(open_memory_bank(start=MARCH)))

    def test_clock_moves_and_ends_a_hold(self):
        self.bank.hold("ann", "shop", 30, expires_in=timedelta(days=1))
        self.bank.clock.advance(timedelta(days=1))
        assert (self.bank.get_balance("ann").available, self.bank.clock.now.month) == (100, 4)


class Async(unittest.IsolatedAsyncioTestCase):
    async def test_with_and_async_with_both_work(self):
        bank = self.enterContext(open_memory_bank_async())
        await bank.create_account("ann")
        async with open_faulty_bank_async() as faulty:
            faulty.faults.lose_answer()
            with pytest.raises(OutcomeUnknown):
                await faulty.create_account("ann", initial_balance=7)
            assert [(await one.get_balance("ann")).balance for one in (bank, faulty)] == [0, 7]


@pytest.mark.slow
def test_failure_names_the_faults_and_the_seed_and_ends_the_bank(monkeypatch):
    monkeypatch.delenv("BANKD_SEED", raising=False)
    with pytest.raises(OutcomeUnknown) as raised, open_faulty_bank(seed=7) as bank:  # noqa: PT012
        bank.faults.lose_request(times=2)
        bank.create_account("ann")
    assert raised.value.__notes__[-1].splitlines() == [
        "faults:",
        "  call 1: lose_request, OutcomeUnknown",
        "to repeat this run: set BANKD_SEED=7",
    ]
    assert THREAD not in [thread.name for thread in threading.enumerate()]


def test_fault_that_no_call_meets_fails_the_test():
    with pytest.raises(AssertionError, match="no call met the fault overload"), open_faulty_bank() as bank:
        bank.faults.overload()


@pytest.mark.parametrize("wrong", [{"start": datetime(2026, 1, 1)}, {"seed": "7"}])
def test_wrong_argument_is_named_and_leaves_no_thread(wrong):
    with pytest.raises((TypeError, ValueError), match=next(iter(wrong))):
        open_memory_bank(**wrong).__enter__()
    assert THREAD not in [thread.name for thread in threading.enumerate()]


@pytest.mark.slow
@settings(max_examples=5, deadline=None, derandomize=True, database=None)
@given(amount=st.integers(1, 100), seed=st.integers())
def test_each_example_of_hypothesis_gets_a_new_bank(amount, seed):
    with open_memory_bank(seed=seed) as bank:
        with_accounts(bank).transfer("ann", "shop", amount)
        assert bank.get_balance("shop").balance == amount


PAYS_TWICE = """
import contextlib, sys, unittest
sys.modules["pytest"] = None  # as if it were not installed
from hypothesis import Phase, given, settings, strategies as st
from bankd.errors import OutcomeUnknown
from bankd.testing import open_faulty_bank

class Payments(unittest.TestCase):
    @settings(deadline=None, derandomize=True, database=None, phases=[Phase.generate, Phase.shrink])
    @given(lost=st.integers(0, 2))
    def test_pays_once(self, lost):
        with open_faulty_bank(seed=1) as bank:
            bank.create_account("ann", initial_balance=100)
            bank.create_account("shop")
            for _ in range(lost):
                bank.faults.lose_answer()
            for _ in range(lost + 1):
                with contextlib.suppress(OutcomeUnknown):
                    bank.transfer("ann", "shop", 1)
            self.assertEqual(bank.get_balance("shop").balance, 1)

unittest.main()
"""


@pytest.mark.nightly
@pytest.mark.tools
def test_hypothesis_finds_the_smallest_double_payment_without_pytest(tmp_path):
    report = subprocess.run([sys.executable, "-c", PAYS_TWICE], cwd=tmp_path, capture_output=True, text=True).stderr
    assert re.search(r"AssertionError: 2 != 1\nfaults:\n  call 3: lose_answer, .*lost=1,", report, re.DOTALL), report
