"""A DNS server that does not answer holds up the names that were asked of it, and nothing else."""

import socket
from collections import Counter
from contextlib import contextmanager
from functools import partial
from threading import Event

import attrs
import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from bankd.base.config.settings import ClusterSection, ListenSection, NodeSection
from bankd.local import free_ports
from bankd.server.node.io.environment import system_environment
from bankd.server.node.io.error_text import describe_error
from bankd.server.node.io.resolver import LOOKUPS_MAX
from bankd.server.node.serve import serve
from bankd.testing.in_process.world import CLUSTER, Settings, config_of

WAIT_S = 30  # a bound for a broken test, not a measure


class Names:
    """A resolver: names that begin with "hung" get their answer when they are let go, "here" is this machine."""

    def __init__(self):
        self.asked = Counter()
        self.let_go = Event()

    def look_up(self, host, *more):
        name = host.decode()
        self.asked[name] += 1
        if name.startswith("hung"):
            self.let_go.wait()
        elif name != "here":
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return socket.getaddrinfo("127.0.0.1", *more)


@pytest.fixture
def names():
    names = Names()
    yield names
    names.let_go.set()


@contextmanager
def port_here():
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server.getsockname()[1]


async def give_up_on(connect, address):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(connect, address)
        await wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()


async def test_attempts_that_were_given_up_share_one_look_up_and_the_next_one_gets_its_answer(names):
    connect = system_environment(names.look_up).connect
    with port_here() as port, trio.fail_after(WAIT_S):
        for _ in range(5):
            await give_up_on(connect, f"hung:{port}")
        names.let_go.set()
        await (await connect(f"hung:{port}")).aclose()
        assert names.asked["hung"] == 1
        await (await connect(f"hung:{port}")).aclose()
        assert names.asked["hung"] == 2, "an answer is used once: addresses change"


async def test_names_that_hang_take_neither_the_threads_of_the_disk_nor_those_of_other_names(names, tmp_path):
    environment = system_environment(names.look_up)
    with port_here() as port, trio.fail_after(WAIT_S):
        for number in range(LOOKUPS_MAX - 1):
            await give_up_on(environment.connect, f"hung{number}:{port}")
        await (await environment.connect(f"here:{port}")).aclose()
        assert await environment.read_free_bytes(str(tmp_path)) > 0
        await give_up_on(environment.connect, f"hung:{port}")
        with pytest.raises(OSError, match=f"{LOOKUPS_MAX} other names are being looked up"):
            await environment.connect(f"here:{port}")


async def test_unknown_host_name_is_named_as_the_cause(names):
    with pytest.raises(OSError, match="known") as raised:
        await system_environment(names.look_up).connect("nosuch:1")
    assert describe_error(raised.value) == "'name or service not known'"


@pytest.mark.nightly
@pytest.mark.clusters
@pytest.mark.parametrize(("hung", "has_begun"), [("its own name", False), ("its peers", False), ("its peers", True)])
async def test_node_ends_in_order_while_names_hang(names, tmp_path, hung, has_begun):
    (port,) = free_ports(1)
    own = f"hung:{port}" if hung == "its own name" else f"127.0.0.1:{port}"
    members = {"n1": own, "n2": "hung2:1", "n3": "hung3:1"}
    config = attrs.evolve(
        config_of("n1", Settings()),
        node=NodeSection(id="n1", data_dir=str(tmp_path)),
        cluster=ClusterSection(name=CLUSTER, bootstrap=members),
        listen=ListenSection(address=own, advertise=own),
    )
    shutdown, is_up = trio.Event(), trio.Event()

    def on_started(_node):
        is_up.set()

    environment = system_environment(names.look_up)
    with trio.fail_after(WAIT_S):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(partial(serve, config, environment, shutdown, on_started=on_started))
            while not names.asked:  # noqa: ASYNC110 (there is no event)
                await trio.sleep(0.001)
            if has_begun:  # An empty node first asks its peers, and starts without their answers.
                await is_up.wait()
            shutdown.set()
    assert is_up.is_set() is has_begun
