"""Calls that are joined into one request get the results that they would get alone."""

import pytest

from bankd.core.ledger.bundles import split_outcome, split_refusal
from bankd.core.ledger.commands import RowDetail, TransfersDone
from bankd.core.replica import refusals
from bankd.errors import Code, Refusal


def test_each_call_gets_its_own_rows_and_their_details_counted_from_zero():
    short, repeated = RowDetail(7, 70, available=3), RowDetail(2, 20, repeated=True)
    assert split_outcome(TransfersDone(7, 70, b"\1\2\1\1", {1: short, 3: repeated}), [1, 1, 2]) == [
        TransfersDone(7, 70, b"\1", {}),
        TransfersDone(7, 70, b"\2", {0: short}),
        TransfersDone(7, 70, b"\1\1", {1: repeated}),
    ]


@pytest.mark.parametrize(
    ("refusal", "is_for_all"),
    [
        (refusals.overloaded(), True),
        (refusals.outcome_unknown(None), True),
        (Refusal(Code.UNKNOWN, "OUTCOME_UNKNOWN", "not marked as retryable"), True),
        (Refusal(Code.INVALID_ARGUMENT, "AMOUNT_INVALID", "of one row"), False),
    ],
)
def test_refusal_that_may_concern_one_call_sends_each_call_alone(refusal, is_for_all):  # K11
    assert split_refusal(refusal, 2) == [refusal if is_for_all else None] * 2
