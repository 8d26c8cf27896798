"""Run the functions of a recipe under a seeded history: in parallel, each twice, with lost messages and a moving clock.

Each call has a thread, but only one thread runs at a time. The seed decides which one goes on before and after each
request to the bank. So other calls also come between the reads and the write of a `settle` or a refund.
"""

import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from datetime import timedelta
from unittest.mock import patch

import pytest

from bankd.errors import Code, OutcomeUnknown, Refusal, TransferNotFound, TransferRefused
from bankd.testing.clients import SteppingDriver
from tests.markers import marked

for_seeds = pytest.mark.parametrize("seed", [0, *marked(pytest.mark.seeds, range(1, 8))])
JUMPS = (timedelta(minutes=10), timedelta(days=1), timedelta(days=40))


class History:
    """`dice` decides all that happens, and a test may draw its events from it."""

    def __init__(self, bank, seed, jumps=JUMPS):
        self.dice, self._clock, self._jumps = random.Random(seed), bank.clock, jumps
        self._waiting, self._paused = [], threading.Semaphore(0)
        self._of_thread = threading.local()

    def run(self, calls):
        """Make each call twice, all in parallel. Return for each whether one of the two ended without a refusal."""
        futures = []
        with ExitStack() as stack, ThreadPoolExecutor(2 * len(calls)) as threads:
            for name in "run", "run_row", "run_batches":
                stack.enter_context(
                    patch.object(SteppingDriver, name, self._with_pauses(getattr(SteppingDriver, name)))
                )
            for call in calls * 2:
                futures.append(threads.submit(self._until_answered, call))
                self._paused.acquire()
            while self._waiting:
                if self.dice.random() < 0.02:
                    self._clock.advance(self.dice.choice(self._jumps))
                # The call that ran last often goes on. Otherwise all calls would be at the same stage.
                place = -1 if self.dice.random() < 0.6 else self.dice.randrange(len(self._waiting))
                self._waiting.pop(place).set()
                self._paused.acquire()
        answers = [future.result() for future in futures]
        return [first or second for first, second in zip(answers[: len(calls)], answers[len(calls) :], strict=True)]

    def pause(self, may_lose=False):
        """Let another call go on. With `may_lose`, this call may then learn that its message was lost."""
        if not hasattr(self._of_thread, "is_call"):
            return
        self._waiting.append(turn := threading.Event())
        self._paused.release()
        turn.wait()
        if may_lose and self.dice.random() < 0.05:
            raise OutcomeUnknown(Refusal(Code.UNKNOWN, "OUTCOME_UNKNOWN", "the test has lost a message"))

    def _with_pauses(self, send):
        async def request(*arguments, **options):
            self.pause(may_lose=True)
            try:
                return await send(*arguments, **options)
            finally:
                self.pause(may_lose=True)

        return request

    def _until_answered(self, call):
        self._of_thread.is_call = True
        try:
            while True:
                with suppress(OutcomeUnknown, TransferNotFound):  # A refund may come before its payment.
                    call()
                    return True
        except TransferRefused:
            return False
        finally:
            self._paused.release()
