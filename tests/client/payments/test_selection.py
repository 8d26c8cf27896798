"""The pure decisions of a list: which texts match, and what a selection asks of a node."""

from types import SimpleNamespace

import pytest

from bankd.client.payments.row_cache import in_batches
from bankd.client.payments.selection import Selection, Texts


def row(**fields):
    return SimpleNamespace(**{"memo": "", "reference": "", "labels": {}, "caller": "", "time_ns": 5, **fields})


@pytest.mark.parametrize(
    ("texts", "own", "original", "matches"),
    [
        (Texts(caller="job", caller_since_ns=5), row(caller="job"), row(), True),
        (Texts(caller="job", caller_since_ns=6), row(caller="job"), row(), False),
        (Texts(caller="job"), row(caller="other"), row(caller="job"), False),
        (Texts(reference="R"), row(), row(reference="R"), True),
        (Texts(reference="R"), row(reference="R2"), row(), False),
        (Texts(labels={"a": "1"}), row(labels={"a": "1", "b": "2"}), row(), True),
        (Texts(labels={"a": "1", "b": "2"}), row(labels={"a": "1"}), row(labels={"b": "2"}), False),
        (Texts(words=("STRASSE",)), row(), row(memo="Hauptstraße"), True),
    ],
)
def test_a_payment_matches_through_its_original_except_by_the_caller(texts, own, original, matches):
    linked = SimpleNamespace(rows_with_holds=[own], rows_of_originals=[original])
    assert (bool(texts), texts.match(linked), texts.lead_of(linked) is not None) == (True, matches, matches)


def test_node_is_asked_for_the_rarest_text():
    given = {"reference": "R", "labels": {"a": "1"}, "words": ("a", "long"), "caller": "job"}
    for name, asked in (given | {"words": ("long",)}).items():
        assert Texts(**given).rarest == Texts(**{name: asked})
        del given[name]


@pytest.mark.parametrize(
    ("conditions", "is_filtered", "needs_transfers"),
    [
        ({"prefix": "a", "leg_amount": 1}, False, False),
        ({"text": "a"}, True, False),
        ({"amount": []}, True, False),
        ({"where": bool}, True, False),
        ({"state": "captured"}, True, False),
        ({"state": "captured", "leg_amount": 1}, True, True),
        ({"state": "held", "leg_amount": 1}, True, False),
    ],
)
def test_what_a_node_cannot_select(conditions, is_filtered, needs_transfers):
    selection = Selection.of(None, conditions)
    assert (selection.is_filtered, selection.needs_transfers) == (is_filtered, needs_transfers)


@pytest.mark.parametrize(("sizes", "batches"), [([], []), ([2, 3, 1], [[2, 3], [1]]), ([5, 4, 2], [[5], [4], [2]])])
def test_batches_are_as_full_as_the_limit_allows(sizes, batches):
    assert [*in_batches(sizes, int, 5)] == batches
