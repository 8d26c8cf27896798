"""What is asked of a cluster to change its members, in which order, and when it is given up."""

import attrs
import pytest

from bankd.client import ClusterAdmin
from bankd.client.cluster_operations import is_member_with_its_disk
from bankd.client.toolkit.blocking import run_blocking
from bankd.client.toolkit.options import ClientOptions
from bankd.core.replica import refusals
from bankd.errors import BankError, OutcomeUnknown
from bankd.status import MembershipReport, Newcomer
from bankd.types import DirectoryId, LogIndex, NodeId
from bankd.wire.methods import Method
from bankd.wire.operator_calls import ChangeMembers
from bankd.wire.refusal_codec import to_error
from bankd.wire.requests import decode_request
from tests.bankctl.commands.asking import node
from tests.bankctl.statuses import MEMBERS

N3 = NodeId("n3")
REMOVE, ADD = (
    ChangeMembers((), frozenset({N3}), is_dry=False),
    ChangeMembers((Newcomer(N3),), frozenset(), is_dry=False),
)
DONE = MembershipReport(LogIndex(5), (NodeId("n1"), NodeId("n2")), (), is_done=True)
UNDER_WAY = attrs.evolve(DONE, is_done=False)
FORMER, ABSENT = (to_error(refusal(N3)) for refusal in (refusals.former_member, refusals.node_not_seen))


class Script:
    """A driver whose changes take a second each and get these answers. `statuses`: what the nodes say before."""

    def __init__(self, *answers, statuses=None):
        self._statuses = statuses or statuses_of(member=1, there=2)
        self.asked = []
        self._answers = iter(answers)
        self._now = 0.0

    def now(self):
        return self._now

    async def run_all(self, functions):
        return self._statuses

    async def run(self, call, timeout_s):
        if call.method == Method.GET_NODE_STATUS:
            return self._statuses[0][1]
        self._now += 1.0
        self.asked.append(decode_request(call.method, call.body))
        answer = next(self._answers)
        if isinstance(answer, BankError):
            raise answer
        return answer


def statuses_of(*, member, there):
    """The leader knows n3 with the one data directory, and n3 runs with the other."""
    members = (*MEMBERS[:2], attrs.evolve(MEMBERS[2], identity=DirectoryId(member)))
    return [node(1, members=members), node(2), node(3, incarnation=DirectoryId(there))]


def come_back(script, watch=None, *, timeout_s=60.0):
    """Replace n3 by itself, with another disk."""
    admin = ClusterAdmin(script, ClientOptions(("n1:1",)))
    return run_blocking(admin.replace_node("n3", "n3", watch=watch, timeout_s=timeout_s))


def test_node_with_another_disk_is_removed_and_added_once_it_is_there():
    told = []
    script = Script(UNDER_WAY, DONE, FORMER, ABSENT, UNDER_WAY, DONE)
    assert come_back(script, told.append) == DONE
    assert script.asked == [REMOVE, REMOVE, ADD, ADD, ADD, ADD]
    assert [(report.awaited, report.is_done) for report in told[2:4]] == [(N3, False)] * 2


def test_node_that_is_a_member_with_its_new_disk_already_is_not_removed_again():
    """The command was ended while it caught up, and is given once more."""
    script = Script(DONE, statuses=statuses_of(member=2, there=2))
    come_back(script)
    assert script.asked == [ADD]
    assert not is_member_with_its_disk("n3", statuses_of(member=1, there=2)[:2]), "it may be started later"


@pytest.mark.parametrize(("last", "reason"), [(ABSENT, "NODE_NOT_SEEN"), (UNDER_WAY, "CHANGE_UNDER_WAY")])
def test_change_that_takes_too_long_ends_with_what_is_missing(last, reason):
    with pytest.raises(BankError) as ended:
        come_back(Script(DONE, last), timeout_s=2.0)
    assert ended.value.reason == reason
    assert isinstance(ended.value, OutcomeUnknown) == (last is UNDER_WAY)


def test_any_other_refusal_ends_it():
    with pytest.raises(BankError, match="no running node has the name n3"):
        come_back(Script(ABSENT))  # nothing was removed yet
