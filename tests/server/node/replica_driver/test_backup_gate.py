"""The tickets and limits of the gate, one at a time. tests/shipper/test_wait_histories.py tries its guarantee."""

from types import SimpleNamespace

import pytest

from bankd.errors import Code, Refusal
from bankd.server.node.replica_driver.backup_gate import ASK_AGAIN_S, NO_SHIPPER_S, STANDBY_AFTER_S, BackupGate
from bankd.values.backup_tickets import LEASE_S, BackupTicket, ConfirmBackup, Standing
from tests.shipper.wait_instances import READ, WRITE

REPLACED = Refusal(Code.UNAVAILABLE, "BANK_REPLACED", "replaced")


class Node:
    """A gate with the mode on, whose start a shipper has confirmed."""

    def __init__(self):
        self.now_s = self.applied_index = 0
        self.is_empty, self.next_expiry_ns = False, None
        self.clock_set_s = 0  # how far the wall clock is ahead of the monotonic one
        self.is_passive, self.ran = False, []
        self.gate = BackupGate(
            first_ticket=100,
            held_reads_max=2,
            shows_problems=True,
            ledger=self,
            now_s=lambda: self.now_s,
            wall_ns=lambda: int((self.now_s + self.clock_set_s) * 10**9),
            answer=lambda call, result: setattr(call, "result", result),
        )
        self.gate.switch(is_on=True)
        self.confirm(self.poll())

    def is_archived(self, index):
        return self.applied_index <= index

    def set_passive(self, *, is_passive):
        self.is_passive = is_passive

    def run(self, call):
        self.ran.append(call)

    def call(self, request):
        return SimpleNamespace(request=request, deadline_ns=10**15, result=None, is_background=False)

    def hold(self, request):
        self.applied_index += request is WRITE
        call = self.call(request)
        assert self.gate.holds(call, "answer")
        return call

    def park(self, request, **options):
        self.gate.park(call := self.call(request), **options)
        return call

    def poll(self, **fields):
        """Return the ticket that the poll gets at once, if any."""
        self.gate.confirm(call := self.call(None), ConfirmBackup(**fields))
        return call.result and call.result.number

    def confirm(self, ticket, **fields):
        assert ticket
        self.poll(confirmed=ticket, **fields)

    def wait(self, seconds, step_s=0.1):
        for _ in range(round(seconds / step_s)):
            self.now_s += step_s
            self.gate.tick()


@pytest.fixture
def node():
    return Node()


@pytest.mark.parametrize("how", ["the mode ends and begins", "a note comes and goes"])
def test_confirmation_from_before_a_new_beginning_counts_for_nothing(node, how):
    node.hold(WRITE)
    ticket = node.poll()
    if how == "the mode ends and begins":
        node.gate.switch(is_on=False), node.gate.switch(is_on=True)
    else:
        node.gate.set_replaced(REPLACED), node.gate.set_replaced(None)
    node.confirm(ticket)
    assert not node.gate.is_confirmed
    node.confirm(node.poll())
    assert node.gate.may_show_all


def test_conflict_confirms_nothing_and_the_gate_asks_again(node):
    write = node.hold(WRITE)
    node.confirm(node.poll(), reason="ARCHIVE_FORKED")
    assert (write.result.reason, node.gate.is_confirmed) == ("OUTCOME_UNKNOWN", False)
    assert node.gate.check(READ).reason == "ARCHIVE_FORKED"
    node.wait(ASK_AGAIN_S + 0.2)
    node.confirm(node.poll())
    assert node.gate.check(WRITE) is None


def test_end_of_the_mode_leaves_no_call_waiting(node):
    write = node.hold(WRITE)
    node.gate.switch(is_on=False)
    assert write.result.reason == "OUTCOME_UNKNOWN"


def test_silent_shipper_stops_even_confirmed_reads_but_a_suspended_process_does_not(node):
    node.wait(3600, step_s=3600)
    assert node.gate.check(READ) is None
    node.wait(NO_SHIPPER_S)
    assert (node.gate.may_show_all, node.gate.check(READ).reason) == (False, "NO_BACKUP")


def test_held_reads_are_limited_and_give_their_places_back(node):
    for _ in range(2):
        node.hold(WRITE)
        *held, surplus = [node.hold(READ) for _ in range(3)]
        assert surplus.result.reason == "BACKUP_BEHIND"
        node.confirm(node.poll())
        assert [read.result for read in held] == ["answer"] * 2


def test_standby_shipper_gets_tickets_only_when_the_active_one_is_silent(node):
    node.hold(WRITE)
    assert not node.poll(is_standby=True)
    node.wait(STANDBY_AFTER_S + 0.2)
    assert node.poll(is_standby=True)


def wait_confirmed_by(node, began_ns):
    """Return the answer to a WaitForBackup that a shipper of this archive confirms."""
    node.gate.wait(call := node.call(None))
    node.confirm(node.poll(archive_began_ns=began_ns), archive_began_ns=began_ns)
    return call.result


def test_cluster_trusts_no_shipper_while_two_archives_have_its_name(node):
    node.gate.switch(is_on=False)
    assert [wait_confirmed_by(node, began_ns) for began_ns in (7, 0, 7)] == [BackupTicket(0)] * 3
    for began_ns in 8, 8, 7:
        assert "two shippers write to different archives" in wait_confirmed_by(node, began_ns).message
    node.wait(NO_SHIPPER_S + 0.2)
    assert wait_confirmed_by(node, 8) == BackupTicket(0)  # The archive has moved, and its old shipper has stopped.


def test_second_archive_with_the_same_name_does_not_halt_a_bank_that_waits(node):
    write = node.hold(WRITE)
    node.confirm(node.poll(archive_began_ns=7), archive_began_ns=8)
    assert write.result == "answer"


# The lease


def test_lease_runs_from_the_ticket_and_not_from_its_confirmation(node):
    write = node.hold(WRITE)
    ticket = node.poll()
    node.wait(LEASE_S + 0.1)
    node.confirm(ticket)
    assert write.result == "answer"
    assert not node.gate.may_show_all
    node.hold(READ)


def test_read_late_in_the_lease_is_answered_and_asks_for_the_next_lease(node):
    assert not node.gate.holds(node.call(READ), "answer")
    assert not node.poll()
    node.wait(0.8 * LEASE_S)
    assert not node.gate.may_show_all  # A thread cannot ask, so its read must go through the node.
    assert not node.gate.holds(node.call(READ), "answer")
    node.confirm(node.poll())
    assert node.gate.may_show_all


@pytest.mark.parametrize(
    "change",
    [
        lambda node: setattr(node, "clock_set_s", LEASE_S),
        lambda node: setattr(node, "clock_set_s", -0.1),
        lambda node: vars(node).update(now_s=LEASE_S, clock_set_s=-LEASE_S),
        lambda node: setattr(node, "applied_index", 1),
        lambda node: setattr(node, "is_empty", True),
        lambda node: setattr(node.gate, "closing", Standing.CLOSED),
        lambda node: node.gate.set_following(follows=True),
    ],
    ids=["machine slept", "clock set back", "wall clock stopped", "new entry", "no account", "closed", "standby"],
)
def test_lease_ends(node, change):
    assert node.gate.may_show_all
    change(node)
    assert not node.gate.may_show_all
    node.hold(READ)


def test_read_does_not_share_a_ticket_that_is_older_than_a_lease(node):
    node.hold(WRITE)
    ticket = node.poll()
    early = node.hold(READ)
    node.wait(LEASE_S + 0.1)
    late = node.hold(READ)
    node.confirm(ticket)
    assert (early.result, late.result) == ("answer", None)


# The parked calls of a standby


@pytest.fixture
def standby(node):
    node.applied_index = 5
    node.gate.set_following(follows=True)
    return node


def test_owner_that_becomes_a_standby_gives_none_of_its_held_answers(node):
    write, read = node.hold(WRITE), node.hold(READ)
    node.confirm(node.poll(), followed_index=1)
    assert (write.result.reason, read.result.reason, node.is_passive) == ("OUTCOME_UNKNOWN", "BACKUP_BEHIND", True)


def test_standby_runs_a_call_only_after_a_check_that_began_later(standby):
    early = standby.hold(READ)
    ticket = standby.poll()
    late = standby.park(WRITE)
    assert standby.gate.standing is Standing.READS
    standby.confirm(ticket, followed_index=5)
    assert standby.ran == [early]
    standby.confirm(standby.poll(), followed_index=5)
    assert standby.ran[1] is late
    assert (standby.gate.standing, standby.gate.may_show_all) == (Standing.FOLLOWS, False)


def test_standby_with_an_entry_that_the_archive_lacks_runs_nothing(standby):
    standby.hold(READ)
    standby.confirm(standby.poll(), followed_index=4)
    assert standby.ran == []
    assert standby.poll()


def test_new_write_stays_parked_until_the_node_owns_the_archive(standby):
    write = standby.park(WRITE, is_new_write=True)
    standby.confirm(standby.poll(), followed_index=5)
    assert (standby.ran, standby.gate.standing) == ([], Standing.WRITES)
    standby.wait(0.3)
    standby.confirm(standby.poll())
    assert (standby.ran, standby.gate.standing, standby.is_passive) == ([write], Standing.ACTIVE, False)


def test_denied_claim_refuses_the_new_writes_and_runs_the_reads(standby):
    write, read = standby.park(WRITE, is_new_write=True), standby.hold(READ)
    standby.confirm(standby.poll(), followed_index=5, reason="BANK_REPLACED")
    assert (write.result.reason, write.result.retryable, standby.ran) == ("BANK_REPLACED", False, [read])
    assert standby.gate.check(READ) is None


def test_read_waits_for_the_expiry_of_a_due_hold_and_asks_for_a_claim_when_that_is_overdue(standby):
    standby.next_expiry_ns = 0
    read = standby.hold(READ)
    standby.confirm(standby.poll(), followed_index=5)
    assert (standby.ran, standby.gate.standing) == ([], Standing.READS)
    standby.wait(2.1)
    assert standby.gate.standing is Standing.EXPIRES
    standby.next_expiry_ns = None
    standby.confirm(standby.poll(), followed_index=5)
    assert standby.ran == [read]


def test_parked_write_that_runs_out_of_time_is_known_to_have_written_nothing(standby):
    write = standby.park(WRITE, is_new_write=True)
    write.deadline_ns = 10**9
    standby.wait(1)
    assert (write.result.code, write.result.reason) == (Code.UNAVAILABLE, "BACKUP_BEHIND")
