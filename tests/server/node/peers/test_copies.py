"""What the guard of n1 does with the responses to its probes. test_copy_rules.py has the tables of its decisions.

The log has each node at "nX:1". A node's nonces are listed newest first.
"""

from functools import partial
from types import SimpleNamespace

import attrs
import pytest
import trio
import trio.testing

from bankd.core.versions import CLUSTER_VERSION_FLOOR
from bankd.errors import Code, NodeCopied, Refusal
from bankd.server.node.peers.address_book import AddressBook
from bankd.server.node.peers.copies import PROBE_S, REFUSAL_S, CopyGuard
from bankd.storage.files.copy_marker import read_original_address
from bankd.storage.files.identity import Identity
from bankd.wire.hello import Endpoint, Hello, PeerRole, RunningCopy, copy_in_refusal, copy_is_running, encode_hello
from tests.server.node.peers.helpers import DATA, a_disk, new_known_peers

CLUSTER_ID = 5
FROZEN = "frozen"  # It accepts the connection, and sends nothing.
OTHER_REFUSAL = Refusal(Code.FAILED_PRECONDITION, "WRONG_NODE", "")


def started(node_id, *nonces, reaches=None, **changes):
    endpoints = tuple(Endpoint(*pair) for pair in (reaches or {}).items())
    hello = Hello(
        PeerRole.PEER,
        "bank",
        CLUSTER_ID,
        node_id,
        int(node_id[1:]),
        boots=len(nonces),
        nonces=nonces,
        cluster_version_max=CLUSTER_VERSION_FLOOR,
    )
    return attrs.evolve(hello, endpoints=endpoints, **changes)


OURS = started("n1", 3, 2, 1)
ORIGINAL = started("n1", 2, 1, leader_id="n2")
N2 = started("n2", 2, 1)


class Node:
    """The node n1, which has met N2. `network` says who responds at each address."""

    def __init__(self, network=None, *, address="n1:1", members=3, is_new=False):
        self.network, self.probed = dict(network or {}), []
        logged = {f"n{number}": f"n{number}:1" for number in range(1, members + 1)}
        self.book = AddressBook({}, new_known_peers(), "n1", {"n1": address})
        self.book.set_members(logged, {})
        self.book.known_peers.record_start("n2", N2.start)
        self._disk, self._identity = a_disk(), Identity("bank", CLUSTER_ID, "n1", OURS.directory_id)
        self.guard = CopyGuard(
            SimpleNamespace(connect=self._connect, disk=self._disk),
            SimpleNamespace(path=DATA, identity=self._identity, is_new=is_new),
            self.book,
            SimpleNamespace(node_id="n1", configuration=SimpleNamespace(voters=logged.keys())),
        )

    async def _connect(self, address):
        self.probed.append(address)
        if address not in self.network:
            raise ConnectionRefusedError
        ours, theirs = trio.testing.memory_stream_pair()
        if self.network[address] is not FROZEN:
            await theirs.send_all(encode_hello(self.network[address]))
        return ours

    @property
    def marked_original(self):
        return read_original_address(self._disk, DATA, self._identity)

    async def start(self, advertised, listening):
        """Return the address of the original for which the node exits, or None if it starts."""
        named = None
        try:
            await self.guard.require_no_copy(advertised=advertised, listening=listening)
        except* NodeCopied as group:
            named = group.exceptions[0].address
        return named

    async def is_refused(self, peer="n2", address="n2:1", copy_at="there:1", nonce=9):
        """Let a member refuse the node for a copy, as a link reports it. Return whether the node is paused."""
        refusal = copy_is_running("n1", RunningCopy(copy_at, nonce, "n2"))
        self.guard.handle_refusal(refusal, OURS)
        await self.guard.pause_if_refused(peer, address, refusal, OURS)
        return self.guard.is_paused


def n2_names(address, **changes):
    return {"n2:1": started("n2", 2, 1, reaches={"n1": address}, **changes)}


# Before the node listens


@pytest.mark.parametrize(
    ("network", "members", "original"),
    [
        pytest.param({}, 3, None, id="all are silent"),
        pytest.param(n2_names("n1:1") | {"n1:1": ORIGINAL}, 5, "n1:1", id="a member names the original"),
        pytest.param({"new:1": ORIGINAL}, 3, "new:1", id="the original has the advertised address"),
        pytest.param({"n1:1": ORIGINAL}, 3, None, id="only a discarded machine runs"),
        pytest.param(n2_names("n1:1") | {"n1:1": FROZEN}, 3, None, id="the original is frozen"),
        pytest.param({"n2:1": N2, "n1:1": ORIGINAL}, 3, None, id="the member names no address"),
        pytest.param(n2_names("n1:1") | {"n1:1": started("n1", 1, directory_id=8)}, 3, None, id="another directory"),
        pytest.param(n2_names("n1:1", cluster_id=6) | {"n1:1": ORIGINAL}, 3, None, id="another cluster names it"),
        pytest.param({"n2:1": started("n1", 1, reaches={"n1": "n2:1"})}, 3, None, id="a machine names itself"),
        pytest.param(n2_names("n1:1") | {"n1:1": started("n1", 2, 1)}, 3, "n1:1", id="two of three, no leader"),
        pytest.param(n2_names("n1:1") | {"n1:1": started("n1", 2, 1)}, 4, None, id="two of four, no leader"),
    ],
)
@pytest.mark.parametrize("listening", ["0.0.0.0:1", "new:1"])
async def test_node_at_a_new_address_exits_only_if_its_original_responds(
    network, members, original, listening, autojump_clock
):
    node, began_s = Node(network, address="new:1", members=members), trio.current_time()
    if original == listening:  # The node finds that one when it cannot listen.
        original = None
    assert (await node.start("new:1", listening), node.marked_original) == (original, original)
    assert trio.current_time() - began_s <= 2 * PROBE_S
    assert "" not in node.probed


@pytest.mark.parametrize(
    ("options", "listening", "probed"),
    [
        pytest.param({}, "n1:1", [], id="a restart"),
        pytest.param({}, "0.0.0.0:1", ["n1:1"], id="a restart that listens on all addresses"),
        pytest.param({"is_new": True}, "0.0.0.0:1", [], id="a new directory"),
    ],
)
async def test_node_that_has_not_moved_asks_no_member(options, listening, probed):
    node = Node(**options)
    assert (await node.start("n1:1", listening), node.probed) == (None, probed)


async def test_copy_of_a_single_node_exits_without_a_marker():
    node = Node({"n1:1": ORIGINAL}, members=1)
    assert (await node.start("n1:1", "0.0.0.0:1"), node.marked_original) == ("n1:1", None)


# A peer connects


@pytest.mark.parametrize(
    ("theirs", "running", "is_probed", "is_refused"),
    [
        pytest.param(started("n2", 3, 2, 1), N2, True, True, id="its original runs"),
        pytest.param(started("n2", 3, 2, 1), None, True, False, id="it has moved"),
        pytest.param(started("n2", 3, 2, 1), FROZEN, True, False, id="its original is frozen"),
        pytest.param(started("n2", 3, 2, 1), started("n2", 9, 1), True, False, id="a discarded machine runs"),
        pytest.param(N2, N2, False, False, id="the known start"),
        pytest.param(started("n3", 1), N2, False, False, id="it was never met"),
    ],
)
async def test_peer_is_refused_only_while_its_known_start_responds(
    theirs, running, is_probed, is_refused, autojump_clock
):
    node = Node({"n2:1": running} if running else {})
    refusal = await node.guard.check_peer(theirs, is_linked=True, host="10.0.0.9")
    assert (refusal and copy_in_refusal(refusal)) == (RunningCopy("n2:1", 2, "") if is_refused else None)
    assert (bool(node.probed), list(node.guard.alarms)) == (is_probed, ["n2"] if is_refused else [])


async def test_node_that_is_no_member_any_more_is_not_probed():
    node = Node(members=1)
    assert (await node.guard.check_peer(started("n2", 3, 2, 1), is_linked=True, host="10.0.0.9"), node.probed) == (
        None,
        [],
    )


async def test_health_fails_until_the_last_refusal_of_a_copy_is_old(autojump_clock):
    guard = Node({"n2:1": N2}).guard
    await guard.check_peer(started("n2", 3, 2, 1), is_linked=True, host="10.0.0.9")
    assert not guard.expire(trio.current_time() + REFUSAL_S - 1, lambda peer: True)
    assert guard.shortage.refuses_writes
    assert "refuses a running copy of n2" in guard.shortage.text
    assert not guard.expire(trio.current_time() + REFUSAL_S, lambda peer: True)
    assert guard.shortage is None


@pytest.mark.parametrize(
    ("advertised", "to_stop"), [("old:1", "old:1"), ("n2:1", "10.0.0.9"), ("", "10.0.0.9"), ("a b\n:1", "10.0.0.9")]
)
async def test_health_names_the_refused_machine_and_never_the_accepted_one(advertised, to_stop):
    guard = Node({"n2:1": N2}).guard
    await guard.check_peer(started("n2", 3, 2, 1, reaches={"n2": advertised}), is_linked=True, host="10.0.0.9")
    assert f"accepts the one at n2:1: stop {to_stop}, unless" in guard.shortage.text


# A peer refuses the node


async def test_alarm_against_a_peer_is_logged_once_and_stands_until_its_last_refusal_is_old(caplog, autojump_clock):
    guard = Node().guard
    for _ in range(2):
        autojump_clock.jump(REFUSAL_S / 2)
        guard.dispute("n3", "n3:1", OTHER_REFUSAL)
    guard.expire(trio.current_time() + REFUSAL_S - 1, lambda peer: False)
    assert "n3 calls it an older copy: stop n3:1" in guard.shortage.text
    assert (caplog.text.count("log_kept"), guard.is_paused) == (1, False)
    guard.expire(trio.current_time() + REFUSAL_S, lambda peer: False)
    assert guard.shortage is None


@pytest.mark.parametrize(
    ("address", "is_accepted", "nonce", "exits"),
    [
        pytest.param("n1:1", True, 2, True, id="it was copied from the other"),
        pytest.param("new:1", False, 9, True, id="it has moved, and no peer has accepted it"),
        pytest.param("new:1", True, 9, False, id="a peer has accepted its move"),
        pytest.param("n1:1", False, 9, False, id="it has not moved"),
    ],
)
async def test_refused_node_exits_only_if_it_is_surely_the_copy(address, is_accepted, nonce, exits, caplog):
    node = Node(address=address)
    if is_accepted:
        node.book.record_reached("n3", "n3:1")
    if exits:
        with pytest.raises(NodeCopied, match="COPY"):
            await node.is_refused(nonce=nonce)
    else:
        for _ in range(2):
            await node.is_refused(nonce=nonce)
    assert node.marked_original == ("there:1" if exits else None)
    assert caplog.text.count("node_runs_twice") == (0 if exits else 1)


@pytest.mark.parametrize(
    ("member", "pauses"),
    [
        pytest.param(N2, True, id="the known member"),
        pytest.param(None, False, id="it is gone"),
        pytest.param(started("n3", 2, 1), False, id="another member has its address"),
        pytest.param(started("n2", 3, 2, 1, cluster_id=6), False, id="it is of another cluster"),
        pytest.param(started("n2", 9, 1), False, id="it is an older copy"),
    ],
)
async def test_only_a_member_that_the_node_accepts_pauses_it(member, pauses):
    assert await Node({"n2:1": member} if member else {}).is_refused() is pauses


async def test_node_that_is_no_member_does_not_pause_one():
    newcomer = started("n9", 1, configuration_index=7)
    node = Node({"n9:1": newcomer})
    assert node.book.check_hello(OURS, newcomer) is None
    assert not await node.is_refused("n9", "n9:1")


async def test_copy_of_a_member_does_not_pause_the_node_that_refuses_it():
    copy = started("n2", 3, 2, 1)
    node = Node({"n2:1": N2, "staging:1": copy})
    await node.guard.check_peer(copy, is_linked=True, host="10.0.0.9")
    assert not await node.is_refused(address="staging:1")
    assert await node.is_refused(address="n2:1")


@pytest.mark.parametrize(
    ("reached", "copy_at", "pauses"),
    [
        pytest.param({"n2": "n2:1"}, "n1:1", True, id="it has moved alone"),
        pytest.param({"n3": "n3:1"}, "n1:1", False, id="only its log has the address of the member"),
        pytest.param({"n2": "n2:1", "n3": "new:3"}, "n1:1", False, id="a majority has left the old machines"),
        pytest.param({"n2": "n2:1", "n3": "new:3"}, "there:1", True, id="the copy is no old machine"),
    ],
)
async def test_old_machines_do_not_pause_their_successors(reached, copy_at, pauses):
    node = Node({"n2:1": N2}, address="new:1")
    for peer, address in reached.items():
        node.book.record_reached(peer, address)
    assert await node.is_refused(copy_at=copy_at) is pauses


@pytest.mark.parametrize(("address", "has_copy"), [("n1:1", True), ("new:1", False), ("new:1", True)])
async def test_only_a_moved_node_with_a_copy_distrusts_an_address_that_it_has_not_reached(address, has_copy):
    node = Node(address=address)
    node.book.record_reached("n2", "new:2")
    if has_copy:
        await node.is_refused()
    is_other = partial(node.guard.is_other_cluster, "n2")
    assert (is_other("new:2"), is_other("n2:1")) == (False, has_copy and address == "new:1")


async def test_other_refusals_change_nothing():
    node = Node({"n2:1": N2}, address="new:1")
    node.guard.handle_refusal(OTHER_REFUSAL, OURS)
    await node.guard.pause_if_refused("n2", "n2:1", OTHER_REFUSAL, OURS)
    assert (node.guard.shortage, node.probed) == (None, [])


@pytest.mark.parametrize(
    ("after_s", "linked", "ends"), [(REFUSAL_S - 1, "n3", False), (REFUSAL_S, "n3", True), (0, "n2", True)]
)
async def test_pause_lasts_until_the_member_accepts_the_node_or_its_last_refusal_is_old(
    after_s, linked, ends, caplog, autojump_clock
):
    node = Node({"n2:1": N2})
    for _ in range(2):
        autojump_clock.jump(REFUSAL_S / 2)
        await node.is_refused()
    assert "is paused, because n2 has reached a running copy of it at there:1: stop n1:1" in node.guard.shortage.text
    assert caplog.text.count("node_paused") == 1
    assert node.guard.expire(trio.current_time() + after_s, lambda peer: peer == linked) is ends
    assert node.guard.is_paused is not ends
