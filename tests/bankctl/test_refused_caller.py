"""Commands that ask several nodes report a caller without rights as that, and not as a fault of the cluster."""

import pytest

from bankctl.cluster import status as commands
from bankctl.cluster import top
from bankd.errors import Code, Exit, Refusal
from bankd.server.auth.roles import PERMISSION_DENIED
from bankd.status import SecurityStatus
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


@pytest.mark.parametrize("command", ["audit", "cluster health", "cluster health --wait --timeout 2s"])
def test_one_node_that_does_not_know_the_caller_is_no_fault_of_the_cluster(cluster, command):
    cluster[2].valid_tokens = {b"bank_other"}
    ran = ask(cluster, command)
    assert_refused(ran, "UNAUTHENTICATED")
    assert cluster[2].address in ran.err


@pytest.mark.parametrize("command", ["audit", "cluster health"])
def test_refusal_hides_no_fault_that_other_nodes_show(cluster, command):
    cluster[1].bank = FakeBank(addresses=cluster[0].bank.addresses)
    cluster[1].bank.open_account("acct1", 1251)
    cluster[2].valid_tokens = {b"bank_other"}
    assert ask(cluster, command).exit is Exit.UNHEALTHY


@pytest.mark.parametrize("auth", ["required", "optional"])
def test_health_says_that_a_node_which_alone_refuses_the_caller_may_accept_a_revoked_token(cluster, auth):
    """If the other nodes need no token, the caller may simply have given none."""
    for server in cluster:
        server.security = SecurityStatus("require", auth, False, (), 0, "aa")
    cluster[2].valid_tokens = {b"bank_other"}
    ran = ask(cluster, "cluster health")
    advice = "n3 refuses this caller, whom the other nodes accept, so a revoked token may still work"
    assert (advice in ran.err, "--token-file" in ran.err) == (auth == "required", auth == "optional")


def test_backup_asks_no_node_again_that_has_refused_the_caller(cluster, tmp_path):
    refuse_as_for_a_reader(cluster)
    ran = ask(cluster, f"snapshot save {tmp_path}/backup.snap")
    assert_refused(ran, "PERMISSION_DENIED")
    assert ran.err.count("starting again") == 2


@pytest.mark.parametrize("command", ["audit", "cluster health", "cluster status", "cluster top --count 1"])
def test_wrong_token_is_named_also_while_the_first_node_is_down(cluster, command):
    for server in cluster:
        server.valid_tokens = {b"bank_other"}
    cluster[0].stop()
    endpoints = ",".join(server.address for server in cluster)
    assert_refused(ask(cluster, command, f"--endpoints {endpoints}"), "UNAUTHENTICATED")


def test_status_says_which_node_refuses_the_caller(cluster):
    cluster[2].valid_tokens = {b"bank_other"}
    ran = ask(cluster, "cluster status")
    assert (ran.exit, ran.err.startswith("n3 refuses this caller: ")) == (Exit.OK, True)


def test_health_waits_until_a_node_has_learned_of_the_caller(cluster, monkeypatch):
    cluster[2].valid_tokens = {b"bank_other"}
    monkeypatch.setattr(commands, "sleep", lambda seconds: setattr(cluster[2], "valid_tokens", None))
    ran = ask(cluster, "cluster health --wait")
    assert (ran.exit, ran.err.startswith("waiting until this caller is accepted: ")) == (Exit.OK, True)


def test_health_does_not_wait_if_the_unix_user_is_refused(cluster, monkeypatch):
    for server in cluster:
        server.hello_refusal = Refusal(Code.PERMISSION_DENIED, "NOT_OWNER", "the caller is uid 7")
    monkeypatch.setattr(commands, "sleep", lambda seconds: pytest.fail("it waits"))
    assert_refused(ask(cluster, "cluster health --wait"), "NOT_OWNER")


def test_top_ends_when_its_caller_is_revoked(cluster, monkeypatch):
    def revoke_after(context):
        sample = take_sample(context)
        for server in cluster:
            server.valid_tokens = {b"bank_other"}
        return sample

    take_sample = top.take_sample
    monkeypatch.setattr(top, "take_sample", revoke_after)
    ran = ask(cluster, "cluster top --count 2 --interval 100ms")
    assert (ran.exit, ran.err.startswith("error: UNAUTHENTICATED: ")) == (Exit.NOT_ALLOWED, True)
