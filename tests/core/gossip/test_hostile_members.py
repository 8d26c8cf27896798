"""No message makes a member raise an exception, or lose the live members for long (FAULTS G04, A1)."""

from collections import Counter

import attrs
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from bankd.core.gossip.local_member import INCARNATION_AT_START_MAX, INCARNATION_FROM_OTHERS_MAX
from bankd.core.gossip.messages import (
    INCARNATION_MAX,
    MEMBERS_MAX,
    Ack,
    Claim,
    GossipMessage,
    MemberRole,
    MemberState,
    Nack,
    Ping,
    PingRequest,
    PushPull,
)
from bankd.core.gossip.ready import GossipMessageIgnored
from bankd.core.gossip.unconfirmed import PINGS_MAX, TRIES_MAX
from tests.core.gossip.cluster import CLUSTER_ID, Cluster, address_of, claim_of
from tests.core.gossip.solo import Solo, alive
from tests.core.nodes import node_ids

names = st.sampled_from(["n1", "n2", "n3", "n9"])
directory_ids = st.one_of(st.just(0), st.just(2**64 - 1))
claims = st.builds(
    lambda name, directory_id, incarnation, address, state, heartbeat, suspected_by: Claim(
        name,
        directory_id if directory_id else claim_of(name).directory_id,
        incarnation,
        address,
        state,
        MemberRole.VOTER,
        heartbeat,
        heartbeat,
        suspected_by=suspected_by,
    ),
    names,
    directory_ids,
    st.sampled_from([0, 1, 2, 5, INCARNATION_FROM_OTHERS_MAX, INCARNATION_MAX, 2**64]),
    st.sampled_from(["n1:7401", "n2:7401", "nowhere:1"]),
    st.sampled_from(MemberState),
    st.sampled_from([0, 1, 50, 2**63]),
    st.one_of(st.just(""), names),
)
lists = st.lists(claims, max_size=4).map(tuple)
sequences = st.integers(0, 3)
bodies = st.one_of(
    st.builds(Ping, sequences, names),
    st.builds(PingRequest, sequences, names),
    st.builds(Ack, sequences),
    st.builds(Nack, sequences),
    st.builds(PushPull, lists, st.booleans()),
)
messages = st.builds(GossipMessage, st.sampled_from([CLUSTER_ID, CLUSTER_ID, 8]), names, lists, bodies)


@pytest.mark.seeds
@settings(max_examples=200, deadline=None)
@given(st.lists(st.tuples(messages, st.booleans()), max_size=8))
def test_members_agree_that_all_are_alive_after_any_false_messages(sequence):
    cluster = Cluster()
    cluster.grow(node_ids(3), periods=6)
    for message, is_signed in sequence:
        if is_signed and message.claims:
            message = attrs.evolve(message, sender=message.claims[0].node_id)
        incarnation = cluster.member("n1", "n1").claim.incarnation
        cluster.step(address_of("n1"), message)
        assert incarnation <= cluster.member("n1", "n1").claim.incarnation <= INCARNATION_MAX
        cluster.pass_time(0.5)
    for _ in range(3):  # a false node that took the name of a member must first be found dead
        cluster.pass_time(40)
        states = {state for name in node_ids(3) for state in cluster.states(name).values()}
        if states == {MemberState.ALIVE}:
            break
    assert states == {MemberState.ALIVE}


@pytest.mark.parametrize("periods", [0.25, 0.5, 4.5, 8])
def test_members_with_forged_addresses_find_each_other_again(periods):
    """Each refutes with an incarnation that is believed only from itself, and pings the other at the wrong address."""
    cluster = Cluster()
    cluster.grow(node_ids(3), periods=6 + periods)
    n2, n3 = (
        attrs.evolve(claim_of(name), incarnation=INCARNATION_FROM_OTHERS_MAX, address="n1:7401")
        for name in ("n2", "n3")
    )
    cluster.step(address_of("n1"), GossipMessage(CLUSTER_ID, n2.node_id, (n2, n3), Ack(0)))
    cluster.pass_time(40)
    for name in node_ids(3):
        assert set(cluster.states(name).values()) == {MemberState.ALIVE}


made_up = st.integers(0, INCARNATION_MAX) | st.integers(
    INCARNATION_FROM_OTHERS_MAX - 1, INCARNATION_FROM_OTHERS_MAX + 3
)
made_up |= st.integers(INCARNATION_AT_START_MAX - 1, INCARNATION_AT_START_MAX + 3)


@pytest.mark.seeds
@settings(max_examples=50, deadline=None)
@given(st.lists(made_up, min_size=1, max_size=4), st.sampled_from([MemberState.SUSPECT, MemberState.DEAD]))
def test_member_that_false_claims_call_dead_is_alive_for_all_even_after_restarts(incarnations, state):
    cluster = Cluster()
    cluster.grow(node_ids(3), periods=6)
    liar = attrs.evolve(claim_of("n9"), incarnation=1)

    def send_false_claims(*readers):
        for incarnation in incarnations:
            for directory_id in (0, 5):
                lie = attrs.evolve(claim_of("n3", directory_id=directory_id), incarnation=incarnation, state=state)
                for name in readers:
                    cluster.step(address_of(name), GossipMessage(CLUSTER_ID, liar.node_id, (liar, lie), Ack(1)))
            cluster.pass_time(0.5)

    send_false_claims(*node_ids(3))
    cluster.pass_time(40)
    assert set(cluster.states("n3").values()) == {MemberState.ALIVE}
    for name in ("n1", "n3"):
        cluster.crash(name)
        cluster.start(name)
        send_false_claims("n3")
        cluster.pass_time(40)
        assert set(cluster.states("n3").values()) == {MemberState.ALIVE}


@pytest.mark.slow
def test_thousand_false_names_cost_few_pings_and_keep_no_node_from_joining():
    """All members receive the names, and the new node receives them while it joins."""
    cluster = Cluster()
    cluster.grow(node_ids(3), periods=6)
    pings = Counter[int]()  # by period
    period_ns = cluster.options.period_ns
    cluster.on_send = lambda _, envelope: pings.update(
        [cluster.now_ns // period_ns] if "false" in envelope.address else []
    )
    cluster.start("n4")
    sender = cluster.member("n1", "n2").claim
    for state in (MemberState.ALIVE, MemberState.DEAD):
        false_members = tuple(alive(f"false{number}", state=state) for number in range(MEMBERS_MAX))
        for name in node_ids(4):
            cluster.step(
                address_of(name), GossipMessage(CLUSTER_ID, sender.node_id, (sender,), PushPull(false_members, False))
            )
    all_nodes = set(node_ids(4))
    cluster.pass_time(3)
    assert {name: set(cluster.mesh(name).members) for name in all_nodes} == dict.fromkeys(all_nodes, all_nodes)
    cluster.pass_time(60)
    assert set(cluster.mesh("n1").members) == all_nodes
    assert max(pings.values()) <= 4 * TRIES_MAX * PINGS_MAX
    assert 0 < pings[max(pings) - 1] <= 4, "one each"


@pytest.mark.seeds
def test_table_is_bounded_and_members_that_left_make_room():
    solo = Solo(2)

    def add_members(prefix):
        for number in range(MEMBERS_MAX):
            solo.receive(alive(f"{prefix}{number}"), Ack(0))

    add_members("early")
    held = set(solo.mesh.members)
    assert len(held) == MEMBERS_MAX
    assert {event.reason for event in solo.events if isinstance(event, GossipMessageIgnored)} == {"mesh_full"}
    for number in range(MEMBERS_MAX):
        solo.receive(alive(f"early{number}", state=MemberState.LEFT), Ack(0))
    assert set(solo.mesh.members) == held
    add_members("late")
    assert len(solo.mesh.members) == MEMBERS_MAX
    assert {"n1", "n2", "late0"} <= set(solo.mesh.members)
