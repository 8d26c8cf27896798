"""One trace from a client's call through the nodes and the log to the answer."""

import pytest
import trio

from bankd.client.core import cluster_calls
from bankd.pb import wire_pb2
from bankd.simulator.history.records import Opened
from bankd.testing.in_process.world import address_of
from bankd.wire.frames import FrameKind, encode_frame
from bankd.wire.methods import Feature, Method
from bankd.wire.refusal_codec import decode_refusal
from bankd.wire.tracing.spans import TRACE_BYTES_MAX
from tests.faults.in_process.harness.client import open_two
from tests.server.node.scenarios import in_world
from tests.wire.tracing.recorded import CLIENT, INTERNAL, SERVER
from tests.wire.tracing.recorded import spans as spans


def node_of(span):
    return span.attributes["bankd.node.id"]


@pytest.mark.faults
async def test_trace_of_a_transfer_leads_to_the_disk_of_every_node(spans, cluster, client):
    await open_two(client)
    with spans.tracer.start_as_current_span("rent"):
        await client.move("a", "b", 1)
    await trio.sleep(0.5)  # for the slower follower
    [call] = spans.below(spans.named("rent"))
    assert (call.name, call.kind, call.attributes["rpc.status_code"]) == ("SubmitTransfers", CLIENT, "OK")
    [served] = spans.below(call)
    assert (served.name, served.kind, node_of(served)) == ("SubmitTransfers", SERVER, cluster.leaders()[0])
    stores = spans.below(served)
    assert sorted(map(node_of, stores)) == sorted(cluster.node_ids)
    for store in stores:
        assert store.kind is INTERNAL
        assert store.attributes["bankd.log.index"] == served.attributes["bankd.log.index"]
        assert served.start_time <= store.start_time <= store.end_time


@in_world()
async def test_trace_of_a_transaction_has_its_log_entry(world, spans):
    await world.start()
    await trio.sleep(3)
    async with world.client(await world.wait_leader()) as client:
        with spans.tracer.start_as_current_span("yen"):
            await client.bank.add_currency("JPY", exponent=0)
    await trio.sleep(0.5)
    served = spans.below(spans.below(spans.named("yen"))[0])[-1]
    assert (served.name, len(spans.below(served))) == ("SubmitTransactions", len(world.node_ids))


@pytest.mark.slow
async def test_call_that_a_follower_forwards_has_a_span_on_both_nodes(spans, cluster, client):
    [leader], follower = cluster.leaders(), cluster.followers()[0]
    async with client.bank._driver.pinned_to(address_of(follower)) as driver:
        with spans.tracer.start_as_current_span("upgrade"):
            await driver.run(cluster_calls.upgrade(), 5.0)
    [forwarded] = spans.below(spans.below(spans.named("upgrade"))[0])
    [served] = spans.below(forwarded)
    assert (node_of(forwarded), node_of(served)) == (follower, leader)


@pytest.mark.slow
async def test_span_of_transfers_that_travel_together_links_to_all_callers(spans, cluster, client):
    await open_two(client)

    async def pay(name):
        with spans.tracer.start_as_current_span(name):
            await client.move("a", "b", 1)

    names = [f"payment {number}" for number in range(6)]
    async with trio.open_nursery() as nursery:
        for name in names:
            nursery.start_soon(pay, name)
    payments = [spans.below(spans.named(name))[0] for name in names]
    served = [one for payment in payments for one in spans.below(payment, SERVER)]
    parents = [one.parent.span_id for one in served]
    linked = [link.context.span_id for one in served for link in one.links]
    assert len(served) < len(payments)
    assert sorted(parents + linked) == sorted(payment.context.span_id for payment in payments)


@pytest.mark.slow
async def test_refused_call_says_why_and_names_no_account(spans, cluster, client):
    assert isinstance(await client.open("alice"), Opened)
    with spans.tracer.start_as_current_span("look"):
        await client.move("alice", "bob", 1, memo="for you")
        await client.balance("bob")
    _, call = spans.below(spans.named("look"))
    [served] = spans.below(call)
    assert [span.attributes["error.type"] for span in (call, served)] == ["ACCOUNT_NOT_FOUND"] * 2
    assert not call.status.is_ok
    assert served.status.is_unset, "the error is the caller's, not the node's"
    # Whatever is in a span was put there on purpose: the messages of errors name accounts.
    text = "".join(span.to_json() for span in spans.all())
    assert not [secret for secret in ("alice", "bob", "for you") if secret in text]


@pytest.mark.slow
async def test_node_closes_a_connection_with_a_trace_that_it_did_not_ask_for(cluster):
    caller = await cluster.dial("n1")
    assert not caller.hello.features & Feature.TRACE
    await caller.stream.send_all(encode_frame(FrameKind.TRACE, Method.NONE, 1))
    with pytest.raises(trio.EndOfChannel):
        await caller.receive()


@pytest.mark.slow
@pytest.mark.parametrize("body", [b"\xff", b"\n\x00" * TRACE_BYTES_MAX], ids=["malformed", "too long"])
async def test_node_closes_a_connection_with_an_invalid_trace(spans, cluster, body):
    caller = await cluster.dial("n1")
    assert caller.hello.features & Feature.TRACE
    await caller.stream.send_all(encode_frame(FrameKind.TRACE, Method.NONE, 1, body))
    with pytest.raises(trio.EndOfChannel):
        await caller.call(Method.GET_NODE_STATUS, b"")


@pytest.mark.slow
async def test_traced_call_that_the_node_does_not_know_is_refused(spans, cluster):
    """A newer client learns by that to do without."""
    caller = await cluster.dial("n1")
    trace = wire_pb2.TraceContext(traceparent=f"00-{1:032x}-{1:016x}-01").SerializeToString()
    await caller.stream.send_all(encode_frame(FrameKind.TRACE, Method.NONE, 1, trace))
    assert decode_refusal((await caller.call(200, b"")).body).reason == "METHOD_UNKNOWN"
    assert spans.named("bankd").attributes["rpc.method_original"] == "200"


@pytest.mark.slow
@pytest.mark.parametrize("traceparent", ["", "nonsense", f"00-{1:032x}-{1:016x}-00"])
async def test_call_without_a_recorded_trace_is_answered_and_gets_no_span(spans, cluster, traceparent):
    caller = await cluster.dial("n1")
    trace = wire_pb2.TraceContext(traceparent=traceparent, callers=[traceparent]).SerializeToString()
    await caller.stream.send_all(encode_frame(FrameKind.TRACE, Method.NONE, 1, trace))
    assert (await caller.call(Method.GET_NODE_STATUS, b"")).kind is FrameKind.RESPONSE
    assert spans.all() == ()
