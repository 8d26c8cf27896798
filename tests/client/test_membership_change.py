"""`replace_node` removes a node that has a new disk, adds it again, and asks until each change is done."""

import attrs
import pytest

from bankd.client import ClusterAdmin
from bankd.client.cluster_operations import is_member_with_its_disk
from bankd.client.core.call_errors import outcome_unknown
from bankd.client.toolkit.blocking import run_blocking
from bankd.client.toolkit.options import ClientOptions
from bankd.core.replica import refusals
from bankd.errors import BankError, Code, OutcomeUnknown, Refusal
from bankd.status import MembershipReport, Newcomer
from bankd.types import DirectoryId, LogIndex, NodeId
from bankd.wire.methods import Method
from bankd.wire.operator_calls import ChangeMembers
from bankd.wire.refusal_codec import to_error
from bankd.wire.requests import decode_request
from tests.bankctl.commands.asking import node
from tests.bankctl.statuses import MEMBERS

N3 = NodeId("n3")
OLD_DISK, NEW_DISK = DirectoryId(1), DirectoryId(2)

# The requests of the client.
REMOVE = ChangeMembers((), frozenset({N3}), is_dry=False)
ADD = ChangeMembers((Newcomer(N3),), frozenset(), is_dry=False)

# The answers of the leader. It refuses to add n3 while n3 runs with its old disk, and while n3 is down.
DONE = MembershipReport(LogIndex(5), (NodeId("n1"), NodeId("n2")), (), is_done=True)
UNDER_WAY = attrs.evolve(DONE, is_done=False)
STILL_HAS_OLD_DISK = to_error(refusals.former_member(N3))
NOT_RUNNING = to_error(refusals.node_not_seen(N3))


class ScriptedDriver:
    """A driver without nodes. Each request for a change takes a second, and gets the next of the `answers`.

    n3 runs with its new disk, and the leader knows it as a member with `member_disk`.
    """

    def __init__(self, *answers, member_disk=OLD_DISK):
        self.requests = []
        self._statuses = statuses_of(member_disk)
        self._answers = iter(answers)
        self._now = 0.0

    def now(self):
        return self._now

    async def run_all(self, _status_calls):
        return self._statuses

    async def run(self, call, timeout_s):
        if call.method == Method.GET_NODE_STATUS:
            _address, status_of_leader = self._statuses[0]
            return status_of_leader
        self._now += 1.0
        self.requests.append(decode_request(call.method, call.body))
        answer = next(self._answers)
        if isinstance(answer, BankError):
            raise answer
        return answer


def statuses_of(member_disk):
    """Return the address and the status of the leader n1, of n2, and of n3."""
    members = (*MEMBERS[:2], attrs.evolve(MEMBERS[2], identity=member_disk))
    return [node(1, members=members), node(2), node(3, incarnation=NEW_DISK)]


def replace_n3(driver, watch=None, *, timeout_s=60.0):
    admin = ClusterAdmin(driver, ClientOptions(("n1:1",)))
    return run_blocking(admin.replace_node("n3", "n3", watch=watch, timeout_s=timeout_s))


def test_node_with_a_new_disk_is_removed_and_added_once_it_runs():
    reports = []
    driver = ScriptedDriver(UNDER_WAY, DONE, STILL_HAS_OLD_DISK, NOT_RUNNING, UNDER_WAY, DONE)
    assert replace_n3(driver, reports.append) == DONE
    assert driver.requests == [REMOVE, REMOVE, ADD, ADD, ADD, ADD]
    after_the_two_refusals = reports[2:4]
    assert [(report.awaited, report.is_done) for report in after_the_two_refusals] == [(N3, False)] * 2


def test_node_that_is_a_member_with_its_new_disk_already_is_not_removed_again():
    """An operator has stopped the command while n3 caught up, and runs it again."""
    driver = ScriptedDriver(DONE, member_disk=NEW_DISK)
    replace_n3(driver)
    assert driver.requests == [ADD]


def test_node_that_does_not_answer_does_not_count_as_a_member_with_its_disk():
    """It may be started later, with a new disk."""
    *without_n3, _n3 = statuses_of(OLD_DISK)
    assert not is_member_with_its_disk("n3", without_n3)


@pytest.mark.parametrize(("last", "reason"), [(NOT_RUNNING, "NODE_NOT_SEEN"), (UNDER_WAY, "CHANGE_UNDER_WAY")])
def test_change_that_takes_too_long_ends_with_what_is_missing(last, reason):
    with pytest.raises(BankError) as ended:
        replace_n3(ScriptedDriver(DONE, last), timeout_s=2.0)
    assert ended.value.reason == reason
    assert isinstance(ended.value, OutcomeUnknown) == (last is UNDER_WAY)


def test_refused_removal_is_not_tried_again():
    with pytest.raises(BankError, match="no running node has the name n3"):
        replace_n3(ScriptedDriver(NOT_RUNNING))


@pytest.mark.parametrize(
    ("answers", "reason"),
    [
        ([UNDER_WAY, to_error(refusals.not_leader(None))], "CHANGE_UNDER_WAY"),
        ([UNDER_WAY, to_error(Refusal(Code.UNAUTHENTICATED, "UNAUTHENTICATED", "revoked"))], "CHANGE_UNDER_WAY"),
        ([outcome_unknown("", "a later call has requested the opposite change")], "CHANGE_UNDER_WAY"),
        ([UNDER_WAY, to_error(refusals.opposite_wanted())], "OPPOSITE_WANTED"),
        ([to_error(refusals.not_leader(None))], "NO_LEADER"),
    ],
)
def test_request_that_the_client_gives_up_early_is_not_repeated_and_hides_no_earlier_one(answers, reason):
    admin = ClusterAdmin(ScriptedDriver(*answers), ClientOptions(("n1:1",)))
    with pytest.raises(BankError, match=answers[-1].refusal.message) as ended:
        run_blocking(admin.remove_node("n3", timeout_s=60.0))
    assert ended.value.reason == reason
