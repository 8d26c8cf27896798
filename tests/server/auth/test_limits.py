"""How many calls a caller may have waiting, and how many it may make in a second."""

from bankd.errors import Code
from bankd.server.auth.limits import BURST_S, CallLimiter, Rates

PLACES = 1000
RATE = 100


def fill(limiter, caller):
    """Take what a caller gets, and return how many that are."""
    count = 0
    while limiter.check(caller) is None:
        limiter.take(caller)
        count += 1
    return count


def test_one_caller_gets_nearly_all_places_and_never_the_last():  # X05
    limiter = CallLimiter(PLACES)
    assert fill(limiter, "greedy") == 8 * PLACES // 9 + 1
    refusal = limiter.check("greedy")
    assert (refusal.code, refusal.reason, refusal.retryable) == (Code.RESOURCE_EXHAUSTED, "OVERLOADED", True)
    assert refusal.retry_after_ms > 0
    for another in "abc":
        assert fill(limiter, another) > 0


def test_place_is_free_again_after_the_answer():
    limiter = CallLimiter(1)
    assert fill(limiter, "a") == 1
    assert limiter.check("b") is not None
    limiter.give_back("a")
    assert fill(limiter, "b") == 1


def test_calls_that_come_together_are_counted_as_if_they_came_one_by_one():
    together, alone = Rates(8), Rates(8)  # an eighth is exact: with other rates, rounding may allow one call more
    for now_s, calls in [(0.0, 3), (0.0, 6), (0.0, 2), (0.3, 3), (0.4, 1), (9.0, 10), (20.0, 9)]:
        are_allowed = together.allows("web", now_s, calls)
        assert are_allowed == (sum(alone.count("web", now_s) for _ in range(calls)) == calls)
        for count in [calls] if are_allowed else [1] * calls:
            together.count("web", now_s, count)


def test_calls_that_come_together_get_slots_exactly_if_each_would_get_one():
    for taken in range(20):
        limiter = CallLimiter(20)
        limiter.take("web", taken)
        most = sum(limiter.check("web", calls) is None for calls in range(1, 30))
        assert most == fill(limiter, "web")


def test_caller_beyond_its_rate_is_refused_and_others_are_not():  # X05
    rates = Rates(RATE)
    now_s = 0.0

    def accepted(caller, tries):
        return sum(rates.count(caller, now_s) for _ in range(tries))

    burst = int(RATE * BURST_S)
    assert abs(accepted("greedy", 10 * burst) - burst) <= 1
    refusal = rates.refusal
    assert (refusal.code, refusal.reason, refusal.retryable) == (Code.RESOURCE_EXHAUSTED, "RATE_LIMITED", True)
    assert refusal.retry_after_ms > 0
    assert accepted("web", burst - 1) == burst - 1
    for _ in range(10):
        now_s += 0.5
        rates.forget_idle(now_s)
        assert abs(accepted("greedy", burst) - RATE / 2) <= 1
