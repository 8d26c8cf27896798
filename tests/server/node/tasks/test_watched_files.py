"""What a node does while a read of its tokens hangs, and while they or its certificates cannot be loaded."""

import os
from contextlib import contextmanager, suppress
from threading import Thread

import pytest
import trio

from bankctl.cluster.security_checks import security_checks
from bankd.base.cluster_view import checks_of, view_of
from bankd.base.config import Config
from bankd.base.config.settings import AuthSection, ClusterSection, NodeSection
from bankd.core.ledger.queries import ListChanges
from bankd.errors import Code, ConfigInvalid
from bankd.server.auth.roles import Role
from bankd.server.node.admission import access as access_module
from bankd.server.node.admission.access import READ_S_MAX, Access
from bankd.server.node.grpc.calls import NodeCalls
from bankd.server.node.monitor.health import Health
from bankd.server.node.replica_driver.view import node_status
from bankd.server.node.tasks.watched_files import CHECK_INTERVAL_S, WatchedFile
from bankd.testing.in_process.world import CLUSTER
from bankd.types import LINEARIZABLE, Stale
from bankd.wire import client_codec as codec
from bankd.wire.hello import Hello, PeerRole
from bankd.wire.methods import Method
from bankd.wire.refusal_codec import decode_refusal
from tests.server.gateway.harness.calls import transfer_request
from tests.server.node.admission.protected import CREATE, TOKENS, connect, pay, protect, reason
from tests.server.node.admission.protected import certificates as certificates
from tests.server.node.admission.protected import tokens as tokens
from tests.server.node.io.encryption import dial_tls, greet
from tests.server.node.scenarios import in_world
from tests.wire.tls.certificates import Certificates, client

ADMIN = TOKENS[Role.ADMIN]
REFUSED = "TOKENS_UNREADABLE"


def watch(tokens):
    access = Access(Config(NodeSection("n1"), ClusterSection("main"), auth=AuthSection(str(tokens))))
    return access, WatchedFile("callers", access.refresh, access.note_overdue)


@contextmanager
def read_in_progress(file, tokens):
    """While the block runs, a reload waits in its read. It then gets the content that the file had before."""
    text, pipe = tokens.read_text(), tokens.with_name("pipe")
    os.mkfifo(pipe)
    pipe.replace(tokens)
    reload = Thread(target=file.reload)
    reload.start()
    with tokens.open("w") as writer:  # This waits for the reader.
        tokens.unlink()
        tokens.write_text(text)
        try:
            yield
        finally:
            writer.write(text)
    reload.join()


def count_seconds(file, seconds):
    for _ in range(seconds):
        file.count_second()


async def test_callers_are_in_doubt_from_a_hung_read_until_the_file_is_loaded(tokens):
    access, file = watch(tokens)
    rights = access.rights_by(ADMIN, None)
    with read_in_progress(file, tokens):
        count_seconds(file, READ_S_MAX)
        assert not access.is_in_doubt(rights)
        tokens.write_text("")
        count_seconds(file, 1)
        assert access.is_in_doubt(rights)
    assert access.is_in_doubt(rights), "the read has returned what the file had before the revocation"
    file.reload()
    assert access.is_in_doubt(rights), "a new content is loaded only at its second read"
    file.reload()
    assert (access.rights_by(ADMIN, None), access.shortage) == (None, None)


async def test_seconds_of_separate_reads_do_not_add_up(tokens):
    access, file = watch(tokens)
    for _ in range(2):
        with read_in_progress(file, tokens):
            count_seconds(file, READ_S_MAX)
        count_seconds(file, 2 * READ_S_MAX)
    assert access.shortage is None


async def test_time_to_parse_is_no_hung_read(tokens, monkeypatch):
    def parse_slowly(*arguments, parse=access_module.parse_callers):
        count_seconds(file, 2 * READ_S_MAX)
        return parse(*arguments)

    access, file = watch(tokens)
    monkeypatch.setattr(access_module, "parse_callers", parse_slowly)
    tokens.write_text("")
    for _ in range(2):
        file.reload()
    assert (access.rights_by(ADMIN, None), access.shortage) == (None, None)


@pytest.mark.parametrize(("content", "why"), [(None, "is missing or cannot be read"), ("[secret", "has mistakes")])
async def test_missing_or_faulty_file_keeps_the_old_callers_also_after_a_hung_read(tokens, content, why):
    access, file = watch(tokens)
    with read_in_progress(file, tokens):
        count_seconds(file, READ_S_MAX + 1)
    tokens.unlink() if content is None else tokens.write_text(content)
    for _ in range(2):
        with suppress(ConfigInvalid):
            access.refresh()
    rights = access.rights_by(ADMIN, None)
    assert (rights.role, access.is_in_doubt(rights), access.is_outdated) == (Role.ADMIN, False, True)
    assert access.shortage.text == f"keeps its old callers: auth.tokens {why}"


def hang_read(node):
    """The simulated world has no threads that could hang. This leaves the node in the state after a hung read."""
    node.access.read_hangs = True
    node.access._end_reload = lambda problem: None


async def start_protected(world, certificates, tokens, **options):
    protect(world, certificates, tokens, **options)
    await world.start()
    leader = await world.wait_leader()
    assert await reason(await connect(world, certificates, leader, ADMIN), *CREATE) == ""
    await world.wait_until(lambda: all(node.replica.ledger.account_count for node in world.running()))
    return leader


def read(mode):
    return Method.GET_BALANCE, codec.encode_get_balance("a", mode)


@pytest.mark.slow
@pytest.mark.parametrize("role", ["leader", "follower"])
@in_world()
async def test_node_whose_read_hangs_serves_only_status_and_stale_reads(world, certificates, tokens, role):
    leader = await start_protected(world, certificates, tokens)
    victim = leader if role == "leader" else world.followers()[0]
    by_token = await connect(world, certificates, victim, ADMIN)
    by_certificate = await connect(world, certificates, victim, name="admin")
    node = world.node(victim)
    hang_read(node)
    for caller in by_token, by_certificate:
        for call in (Method.SUBMIT_TRANSFERS, pay("a")), read(LINEARIZABLE), (Method.TRANSFER_LEADERSHIP, b""):
            refusal = decode_refusal((await caller.call(*call)).body)
            # A client leaves a node that is unavailable, unless the node names itself as the leader.
            assert (refusal.reason, refusal.code, refusal.retryable) == (REFUSED, Code.UNAVAILABLE, True)
            assert not refusal.leader_address
        for call in read(Stale()), (Method.GET_NODE_STATUS,), (Method.GET_MEMBERS,):
            assert await reason(caller, *call) == ""
    newcomer = await dial_tls(world, certificates.credentials(client("x", CLUSTER)), victim)
    assert await greet(newcomer, Hello(PeerRole.CLIENT, CLUSTER, credentials=b"a new token")) == REFUSED
    assert "auth.tokens hangs" in Health(world.hosts[victim].config, node).why_not_ready()
    [check] = [one for one in checks_of(view_of([("x:1", node_status(node))])) if one.name == victim]
    assert (check.good, "a read of auth.tokens has hung for 10 s" in check.detail) == (False, True)
    await world.wait_until(lambda: not node.replica.leads)
    other = await connect(world, certificates, await world.wait_leader(), ADMIN)
    assert await reason(other, Method.SUBMIT_TRANSFERS, pay("a")) == ""


@pytest.mark.slow
@in_world()
async def test_poll_that_began_before_the_read_hung_gets_no_changes(world, certificates, tokens):
    leader = await start_protected(world, certificates, tokens)
    victim = world.followers()[0]
    watcher = await connect(world, certificates, victim, ADMIN)
    newest = await watcher.call(Method.LIST_CHANGES, codec.encode_list_changes(ListChanges(), LINEARIZABLE))
    _, position, *_ = codec.decode_list_changes(newest.body)
    await watcher.send(
        Method.LIST_CHANGES, codec.encode_list_changes(ListChanges(), LINEARIZABLE, position, wait_ms=5000)
    )
    await world.pause()
    hang_read(world.node(victim))
    payer = await connect(world, certificates, leader, ADMIN)
    assert await reason(payer, Method.CREATE_ACCOUNT, codec.encode_create_account("b", 9, None)) == ""
    assert decode_refusal((await watcher.receive()).body).reason == REFUSED


@pytest.mark.slow
@in_world()
async def test_caller_that_needs_no_token_is_served_while_the_read_hangs(world, certificates, tokens):
    await start_protected(world, certificates, tokens, required=False)
    victim = world.followers()[0]
    hang_read(world.node(victim))
    assert await reason(await connect(world, certificates, victim), *read(LINEARIZABLE)) == ""
    assert await reason(await connect(world, certificates, victim, ADMIN), *read(LINEARIZABLE)) == REFUSED


@pytest.mark.slow
@pytest.mark.parametrize("token", [ADMIN, "a new token"], ids=["listed", "unknown"])
@in_world()
async def test_grpc_callers_hear_at_once_that_they_need_another_node(world, certificates, tokens, token):
    await start_protected(world, certificates, tokens)
    victim = world.followers()[0]
    hang_read(world.node(victim))
    calls = NodeCalls(Health(world.hosts[victim].config, world.node(victim)), lambda work: work())
    answers = []
    for number in range(3):  # These would form two bundles.
        transfer = transfer_request("a", "b", 1, f"t{number}").SerializeToString()
        for call in (Method.TRANSFER, transfer), read(LINEARIZABLE):
            calls.begin(*call, 60.0, answers.append, token)
    calls.flush()
    assert [(answer.reason, answer.code, answer.retryable) for answer in answers] == 6 * [
        (REFUSED, Code.UNAVAILABLE, True)
    ]


@pytest.mark.slow
@in_world()
async def test_node_with_a_faulty_file_stays_ready_and_leads(world, certificates, tokens):
    leader = await start_protected(world, certificates, tokens)
    tokens.write_text("[admin")
    await trio.sleep(3 * CHECK_INTERVAL_S)
    node = world.node(leader)
    assert (node.replica.leads, Health(world.hosts[leader].config, node).why_not_ready()) == (True, "")
    assert [shortage.text for shortage in node_status(node).shortages] == [
        "keeps its old callers: auth.tokens has mistakes"
    ]
    assert await reason(await connect(world, certificates, leader, ADMIN), *read(LINEARIZABLE)) == ""


@pytest.mark.slow
@in_world()
async def test_health_fails_while_a_node_cannot_load_its_certificates(world, certificates, tokens):
    def failed_checks():
        return [check for check in security_checks(view_of([("x:1", node_status(node))])) if not check.good]

    leader = await start_protected(world, certificates, tokens)
    operator = await connect(world, certificates, leader, ADMIN)
    node, ca = world.node(leader), tokens.with_name("ca.pem")
    sound = ca.read_text()
    ca.write_text(sound[:100])
    await trio.sleep(2 * CHECK_INTERVAL_S)
    [check] = failed_checks()
    assert check.detail.startswith(f"{leader} could not load the files of [tls], so a removed CA may still be trusted")
    assert await reason(operator, *read(LINEARIZABLE)) == ""
    ca.write_text(sound)
    await trio.sleep(2 * CHECK_INTERVAL_S)
    assert failed_checks() == []


@pytest.mark.slow
@in_world()
async def test_status_shows_that_a_node_trusts_another_ca(world, certificates, tokens):
    node = world.node(await start_protected(world, certificates, tokens))
    before, ca = node_status(node).security.cas, tokens.with_name("ca.pem")
    (other := tokens.with_name("other")).mkdir()
    Certificates(other).credentials(client("x", CLUSTER))
    ca.write_text(ca.read_text() + (other / "ca.pem").read_text())
    await trio.sleep(2 * CHECK_INTERVAL_S)
    assert node_status(node).security.cas not in (before, "")
