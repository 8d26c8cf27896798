"""The base class of `MembershipChanges` and `Upgrade`, which keeps operators' calls until their change is done.

A call is answered when the change is done, or after `REPORT_NS` with the progress so far.
The caller can then show the progress, and retry.

A call that has waited may have put its change into the log, where the next leader can find it. So such a call is never
refused as UNAVAILABLE, which would say that nothing has happened.
"""

from collections.abc import Callable
from typing import Final

from bankd.core.replica import refusals
from bankd.core.replica.effects import AnswerCall, Result
from bankd.core.replica.events import ChangeCall, UpgradeCall
from bankd.errors import Code, Refusal

REPORT_NS: Final = 500_000_000
CALLS_MAX: Final = 16  # these calls come from operators, not from clients


class WaitingCalls[C: (ChangeCall, UpgradeCall)]:
    """The calls that wait for one kind of change. Invariant: every call gets exactly one answer."""

    def __init__(self) -> None:
        self.calls: list[tuple[int, C]] = []  # unanswered calls, with the time by which each must be answered
        self._waited_count = 0  # So many of the first `calls` have waited.

    def add(self, call: C, now_ns: int, answer: AnswerCall) -> None:
        if len(self.calls) >= CALLS_MAX:
            answer(call.reply_to, refusals.overloaded())
        else:
            self.calls.append((min(now_ns + REPORT_NS, call.deadline_ns), call))

    def answer_each(self, result_of: Callable[[C, bool], Result | None], now_ns: int, answer: AnswerCall) -> None:
        """Answer the calls for which `result_of` has a result.

        `result_of(call, is_due)` returns None to let the call wait. `is_due` means that the call's time is up, and then
        it must return a result.
        """
        waiting = []
        for position, (until_ns, call) in enumerate(self.calls):
            result = result_of(call, until_ns <= now_ns)
            if result is None:
                waiting.append((until_ns, call))
            elif position < self._waited_count and isinstance(result, Refusal) and result.code is Code.UNAVAILABLE:
                answer(call.reply_to, refusals.change_unknown(result.message, result.leader_id))
            else:
                answer(call.reply_to, result)
        self.calls, self._waited_count = waiting, len(waiting)

    def refuse_all(self, refusal: Refusal, answer: AnswerCall) -> None:
        self.answer_each(lambda _call, _is_due: refusal, 0, answer)
