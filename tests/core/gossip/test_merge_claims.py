"""Claims about one name form a semilattice: neither their order nor their repetition changes the result."""

from itertools import permutations

import attrs
import pytest
from hypothesis import given
from hypothesis import strategies as st

from bankd.core.gossip.messages import Claim, MemberRole, MemberState, merge_claims

few = st.integers(0, 2)
claims = st.builds(
    Claim,
    node_id=st.just("n1"),
    directory_id=few,
    incarnation=few,
    address=st.sampled_from(["a:1", "b:1"]),
    state=st.sampled_from(MemberState),
    role=st.sampled_from(MemberRole),
    heartbeat=few,
    applied_index=few,
    digest=st.sampled_from([b"", bytes(16)]),
    suspected_by=st.sampled_from(["", "n2"]),
)


@pytest.mark.slow
@given(claims, claims)
def test_merge_is_commutative(one, other):
    assert merge_claims(one, other) == merge_claims(other, one)


@pytest.mark.slow
@given(claims, claims, claims)
def test_merge_is_associative(one, other, third):
    assert merge_claims(merge_claims(one, other), third) == merge_claims(one, merge_claims(other, third))


@given(claims, claims)
def test_merge_is_idempotent(one, other):
    known = merge_claims(one, other)
    assert merge_claims(known, one) is known
    assert merge_claims(known, attrs.evolve(other)) is known


ALIVE = Claim("n1", 5, 3, "a:1", MemberState.ALIVE, MemberRole.VOTER, heartbeat=10)


@pytest.mark.parametrize(
    ("known", "claim", "result"),
    [
        ({}, {"state": MemberState.DEAD, "heartbeat": 1}, {"state": MemberState.DEAD}),
        ({"state": MemberState.DEAD}, {"heartbeat": 99}, {"state": MemberState.DEAD, "heartbeat": 99}),
        ({"state": MemberState.DEAD}, {"incarnation": 4, "heartbeat": 0}, {"incarnation": 4, "heartbeat": 0}),
        ({"state": MemberState.DEAD}, {"state": MemberState.LEFT}, {"state": MemberState.LEFT}),
        ({}, {"state": MemberState.DEAD, "incarnation": 2}, {}),
        ({}, {"heartbeat": 11, "address": "b:1"}, {"heartbeat": 11, "address": "b:1"}),
        ({}, {"directory_id": 9, "incarnation": 2}, {}),
    ],
    ids=[
        "the worse state within one incarnation",
        "dead, with the data of a later heartbeat",
        "a refuted death",
        "left, which only the member itself says",
        "a higher incarnation, whatever the lower one says",
        "the later heartbeat, with a new address",
        "the higher incarnation, of whichever directory",
    ],
)
def test_which_claim_wins(known, claim, result):
    claims = [attrs.evolve(ALIVE, **change) for change in (known, claim)]
    for one, other in permutations(claims):
        assert merge_claims(one, other) == attrs.evolve(ALIVE, **result)
