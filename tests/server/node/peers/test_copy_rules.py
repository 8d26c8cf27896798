"""Who is refused, who exits and who pauses when a node runs twice. A node's nonces are listed newest first."""

import attrs
import pytest

from bankd.server.node.peers.copy_rules import may_be_copy, must_exit, must_pause, must_refuse
from bankd.wire.hello import Endpoint, Hello, PeerRole, RunningCopy


def started(*nonces, **changes):
    hello = Hello(PeerRole.PEER, node_id="n1", directory_id=7, boots=len(nonces), nonces=nonces)
    return attrs.evolve(hello, endpoints=(Endpoint("n1", "here:1"),), **changes)


KNOWN = started(2, 1).start


@pytest.mark.parametrize(
    ("theirs", "address", "is_linked", "expected"),
    [
        pytest.param(started(2, 1), "there:1", True, False, id="the known start"),
        pytest.param(started(3, directory_id=8), "there:1", True, False, id="another directory"),
        pytest.param(started(3, 2, 1), "here:1", False, False, id="a restart"),
        pytest.param(started(3, 2, 1), "here:1", True, True, id="the known start is still linked"),
        pytest.param(started(3, 2, 1), "there:1", False, True, id="another address"),
    ],
)
def test_which_start_is_probed(theirs, address, is_linked, expected):
    assert may_be_copy(theirs, KNOWN, address, is_linked=is_linked) is expected


@pytest.mark.parametrize(
    ("running", "expected"),
    [
        pytest.param(started(2, 1), True, id="the known start"),
        pytest.param(started(4, 2, 1), True, id="its restart"),
        pytest.param(started(3, 2, 1), False, id="the one that connects"),
        pytest.param(started(2, 1, directory_id=8), False, id="another directory"),
        pytest.param(started(9, 1), False, id="a discarded machine"),
        pytest.param(started(10, 9, 1), False, id="a discarded machine that booted twice"),
    ],
)
def test_which_process_keeps_another_out(running, expected):
    assert must_refuse(running, started(3, 2, 1), KNOWN) is expected


@pytest.mark.parametrize(
    ("nonce", "leader", "voters", "is_newcomer", "expected"),
    [
        pytest.param(2, "n2", 5, False, True, id="copied from the other"),
        pytest.param(9, "n2", 5, True, True, id="a newcomer"),
        pytest.param(9, "", 3, True, True, id="the other and the peer are a majority"),
        pytest.param(2, "", 4, True, False, id="they are no majority"),
        pytest.param(9, "n2", 3, False, False, id="either may be the real one"),
    ],
)
def test_which_refused_node_exits(nonce, leader, voters, is_newcomer, expected):
    other = RunningCopy("there:1", nonce, leader)
    assert must_exit(started(3, 2, 1), other, voters, is_newcomer=is_newcomer) is expected


@pytest.mark.parametrize(
    ("member", "known", "leader", "is_trusted", "expected"),
    [
        pytest.param(started(2, 1), KNOWN, "n2", True, True, id="the known member"),
        pytest.param(started(3, 2, 1), KNOWN, "n2", True, True, id="it has restarted"),
        pytest.param(started(2, 1), None, "n2", True, True, id="it was never met"),
        pytest.param(started(2, 1), KNOWN, "", True, False, id="the copy has no leader"),
        pytest.param(started(2, 1), KNOWN, "n2", False, False, id="it is not accepted"),
        pytest.param(started(9, 1), KNOWN, "n2", True, False, id="an older copy"),
        pytest.param(started(3, 2, 1, copied=True), KNOWN, "n2", True, False, id="an older copy that refills"),
    ],
)
def test_which_refusal_pauses_a_node(member, known, leader, is_trusted, expected):
    assert must_pause(RunningCopy("there:1", 9, leader), member, known, is_trusted=is_trusted) is expected
