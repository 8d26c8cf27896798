"""One whole node on a real socket: the direct write, and clients that read late or never."""

from contextlib import aclosing, asynccontextmanager
from functools import partial

import attrs
import pytest
import trio

from bankd.base.config.settings import ClusterSection, LimitsSection, ListenSection, NodeSection, RaftSection
from bankd.core.ledger.queries import ListAccounts
from bankd.local import free_ports
from bankd.server.node.io.environment import system_environment
from bankd.server.node.io.replies import CONGESTED_BYTES
from bankd.server.node.io.sockets import connect_tcp, is_refused
from bankd.server.node.serve import serve
from bankd.testing.in_process.world import CLUSTER, Settings, config_of
from bankd.types import LINEARIZABLE
from bankd.wire import client_codec as codec
from bankd.wire.frames import FrameKind, encode_frame
from bankd.wire.hello import Hello, PeerRole, decode_hello, encode_hello
from bankd.wire.methods import Method
from tests.faults.in_process.harness.caller import Caller

N1 = "n1"
ACCOUNTS = 1000
PAGES = 150  # of about 170 KB each: three times what a connection may leave unread
WAIT_S = 30  # a bound for a broken test, not a measure
PAGE = codec.encode_read(ListAccounts("", ACCOUNTS, False), LINEARIZABLE)
GET = codec.encode_get_balance("a", LINEARIZABLE)


class SingleNode:
    def __init__(self, node, address):
        self.node = node
        self._address = address
        self._callers = []

    async def wait_leads(self):
        while not self.node.replica.raft.can_serve:  # noqa: ASYNC110 (there is no event)
            await trio.sleep(0.01)

    async def aclose(self):
        for caller in self._callers:
            await caller.stream.aclose()

    async def dial(self):
        caller = Caller(await connect_tcp(self._address))
        self._callers.append(caller)
        await caller.stream.send_all(encode_hello(Hello(PeerRole.CLIENT, CLUSTER)))
        caller.hello = decode_hello(await caller.receive())
        return caller


@asynccontextmanager
async def single_node(directory):
    """A cluster of one, with a thousand accounts of the longest names."""
    address = f"127.0.0.1:{free_ports(1)[0]}"
    config = attrs.evolve(
        config_of(N1, Settings(limits=LimitsSection())),
        node=NodeSection(id=N1, data_dir=str(directory)),
        cluster=ClusterSection(name=CLUSTER, bootstrap={N1: address}),
        listen=ListenSection(address=address, advertise=address),
        raft=RaftSection(heartbeat_s=0.1, election_timeout_s=0.5),  # a write that takes longer ends its leadership
    )
    environment = attrs.evolve(system_environment(), open_files_max=lambda: 1024)
    shutdown = trio.Event()
    with trio.fail_after(WAIT_S):
        async with trio.open_nursery() as nursery:
            started = []
            is_up = trio.Event()

            def on_started(node):
                started.append(node)
                is_up.set()

            nursery.start_soon(partial(serve, config, environment, shutdown, on_started=on_started))
            await is_up.wait()
            single = SingleNode(started[0], address)
            async with aclosing(single):
                await single.wait_leads()
                await open_accounts(await single.dial())
                yield single
            shutdown.set()


async def open_accounts(caller):
    for number in range(ACCOUNTS):
        await caller.send(Method.CREATE_ACCOUNT, codec.encode_create_account(f"{number:0128}", 1, None))
    for _ in range(ACCOUNTS):
        assert (await caller.receive()).kind is FrameKind.RESPONSE


@pytest.mark.faults
async def test_client_that_never_reads_costs_a_bounded_outbox_and_delays_no_other_client(tmp_path):  # N07
    async with single_node(tmp_path) as single:
        deaf = await single.dial()
        request = encode_frame(FrameKind.REQUEST, Method.LIST_ACCOUNTS, 1, PAGE)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(deaf.stream.send_all, request * 100_000)  # gigabytes of answers
            caller = await single.dial()
            for _ in range(200):
                assert (await caller.call(Method.GET_BALANCE, GET)).kind is FrameKind.ERROR  # no such account
                assert single.node.calls_under_way < 20
            nursery.cancel_scope.cancel()


@pytest.mark.faults
async def test_small_calls_in_a_burst_are_all_answered_while_the_connection_is_congested(tmp_path):
    async with single_node(tmp_path) as single:
        caller = await single.dial()
        count = 2 * CONGESTED_BYTES // 128
        frames = [encode_frame(FrameKind.REQUEST, Method.GET_BALANCE, number, GET) for number in range(count)]
        async with trio.open_nursery() as nursery:
            nursery.start_soon(caller.stream.send_all, b"".join(frames))
            assert {(await caller.receive()).call_id for _ in range(count)} == set(range(count))


async def test_dial_tells_whether_no_process_listens():
    with pytest.raises(OSError) as refused:
        await connect_tcp(f"localhost:{free_ports(1)[0]}")
    with pytest.raises(OSError) as unknown:
        await connect_tcp("no port")
    assert (is_refused(refused.value), is_refused(unknown.value)) == (True, False)
