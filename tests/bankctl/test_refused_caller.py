"""Commands that ask several nodes report a caller without rights as that, and not as a fault of the cluster."""

import pytest

from bankd.auth.roles import PERMISSION_DENIED
from bankd.errors import Exit
from tests.bankctl.harness import ask
from tests.client.fake_server import Answer, FakeBank, Refuse


def refuse_as_for_a_reader(cluster):
    """Each node still answers for its status, and the first one also for its members and an index."""
    for server, allowed in zip(cluster, (3, 1, 1), strict=True):
        server.script(*[Answer()] * allowed, *[Refuse(PERMISSION_DENIED)] * 5)


def assert_refused(ran, reason):
    assert (ran.exit, ran.out) == (Exit.NOT_ALLOWED, "")
    assert ran.err.splitlines()[-1].startswith(f"error: {reason}: ")


def test_audit_without_the_right_gives_no_verdict(cluster):
    refuse_as_for_a_reader(cluster)
    assert_refused(ask(cluster, "audit"), "PERMISSION_DENIED")


@pytest.mark.parametrize("command", ["audit"])
def test_one_node_that_does_not_know_the_caller_is_no_fault_of_the_cluster(cluster, command):
    cluster[2].valid_tokens = {b"bank_other"}
    ran = ask(cluster, command)
    assert_refused(ran, "UNAUTHENTICATED")
    assert cluster[2].address in ran.err


@pytest.mark.parametrize("command", ["audit"])
def test_refusal_hides_no_fault_that_other_nodes_show(cluster, command):
    cluster[1].bank = FakeBank(addresses=cluster[0].bank.addresses)
    cluster[1].bank.open_account("acct1", 1251)
    cluster[2].valid_tokens = {b"bank_other"}
    assert ask(cluster, command).exit is Exit.UNHEALTHY


def test_backup_asks_no_node_again_that_has_refused_the_caller(cluster, tmp_path):
    refuse_as_for_a_reader(cluster)
    ran = ask(cluster, f"snapshot save {tmp_path}/backup.snap")
    assert_refused(ran, "PERMISSION_DENIED")
    assert ran.err.count("starting again") == 2
