"""The real ledger agrees with the reference bank on transactions, currencies, account settings, holds, closed
periods, chains, credit that ends, and on all reads.

K23 to K36, K38 to K46, K52 to K54, M1 to M10.
"""

from collections import Counter

import pytest

from bankd.types import RECORDED_REASONS, HoldState, LegKind, Reason
from tests.core.ledger.aimed_calls import (
    Aimed,
    AimedWithCards,
    AimedWithEverything,
    AimedWithHolds,
    AimedWithPeriods,
    AimedWithSpending,
    AimedWithWaterfalls,
)
from tests.core.ledger.both_banks import compare, make_small
from tests.core.ledger.history_files import Files
from tests.storage.replica.stored_files import StoredFiles

ANSWERS = [
    reason
    for reason in RECORDED_REASONS.values()
    if reason not in (Reason.OTHER_LEG_REFUSED, Reason.TOO_MANY_HOLD_EXTENSIONS)
]
OF_HOLDS = [answer for answer in ANSWERS if "HOLD" in answer.name or "VELOCITY" in answer.name]
OF_PERIODS = [answer for answer in ANSWERS if "PERIOD" in answer.name]
OTHERS = [answer for answer in ANSWERS if answer not in (*OF_HOLDS, *OF_PERIODS, Reason.ACCOUNT_EXPIRED)]


@pytest.fixture(autouse=True)
def small(monkeypatch):
    make_small(monkeypatch)


def seen_in(seeds, kind):
    return sum((compare(seed, None, kind) for seed in seeds), Counter())


def test_every_answer_and_read_agrees_with_the_reference_bank_and_every_reason_occurs():
    seen = seen_in(range(4), Aimed)
    assert [answer for answer in OTHERS if not (seen[answer, False] and seen[answer, True])] == []
    assert min(seen[None, False], seen["malformed"]) > 10
    assert seen["sum of an earlier index"] > 3  # A sum of few accounts has only one step.


@pytest.mark.seeds
def test_they_agree_on_holds_and_velocity_limits_and_every_state_of_a_hold_occurs():
    seen = seen_in(range(4), AimedWithHolds)
    assert [answer for answer in OF_HOLDS if not (seen[answer, False] and seen[answer, True])] == []
    assert [state for state in HoldState if not seen[state]] == []


@pytest.mark.seeds
def test_they_agree_on_closed_periods():
    seen = seen_in(range(2), AimedWithPeriods)
    assert [answer for answer in OF_PERIODS if not (seen[answer, False] and seen[answer, True])] == []


@pytest.mark.seeds
def test_they_agree_on_chains_and_on_credit_that_ends():
    seen = seen_in(range(2), AimedWithSpending)
    assert min(seen[Reason.ACCOUNT_EXPIRED, False], seen[Reason.ACCOUNT_EXPIRED, True]) > 0
    for kind, when_idle in (LegKind.TRANSFER, LegKind.EMPTY), (LegKind.HOLD, LegKind.HOLD):
        assert seen["continues", kind, Reason.OK, True]
        assert seen["continues", when_idle, Reason.OK, False]
        assert seen["continues", kind, Reason.INSUFFICIENT_FUNDS, False]


@pytest.mark.seeds
def test_both_banks_agree_on_waterfalls_and_caps():
    seen = seen_in(range(3), AimedWithWaterfalls)
    assert seen["continues", LegKind.TRANSFER, Reason.OK, True]
    for reason in (Reason.CEILING_EXCEEDED, Reason.INSUFFICIENT_FUNDS, Reason.ACCOUNT_FROZEN):
        assert seen["continues", LegKind.TRANSFER, reason, False]


@pytest.mark.nightly
@pytest.mark.seeds
def test_they_agree_on_extensions_and_captures_beyond_a_hold():
    seen = seen_in(range(6), AimedWithCards) + compare(6, StoredFiles(), AimedWithCards)
    assert seen[Reason.TOO_MANY_HOLD_EXTENSIONS, False]
    assert seen["beyond", Reason.OK, True]
    for reason in (Reason.OK, Reason.INSUFFICIENT_FUNDS, Reason.VELOCITY_EXCEEDED, Reason.LIMIT_EXCEEDED):
        assert seen["beyond", reason, False]


@pytest.mark.nightly
@pytest.mark.seeds
def test_they_agree_on_many_more_commands():
    seen = seen_in(range(4, 12), Aimed) + seen_in(range(4, 16), AimedWithHolds)
    seen += seen_in(range(2, 8), AimedWithPeriods)
    seen += seen_in(range(2, 8), AimedWithSpending) + seen_in(range(2), AimedWithEverything)
    assert min(seen[answer, False] for answer in ANSWERS) > 2


@pytest.mark.seeds
@pytest.mark.parametrize(
    ("kind", "seed"),
    [(Files, 1), *[pytest.param(StoredFiles, seed, marks=pytest.mark.seeds) for seed in range(3)]],
)
def test_they_agree_when_rows_are_in_history_files(kind, seed):
    files = kind()
    compare(seed, files, [AimedWithPeriods, AimedWithHolds, AimedWithEverything][seed])
    assert files.read > 50


def test_they_agree_on_a_short_history_with_every_kind_of_leg_and_with_files():
    files = Files()
    compare(1, files, AimedWithEverything, entries=30)
    assert files.read > 20
