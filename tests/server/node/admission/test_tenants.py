"""A tenant gets the same answers from two banks that differ only in what others have and did (K49, K50)."""

import json
import re
from functools import partial

import pytest
import trio
from google.protobuf import text_format
from google.protobuf.message_factory import GetMessageClass

from bankd.client.drivers.aio_driver import AioDriver
from bankd.client.toolkit.options import ClientOptions
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.errors import Refusal
from bankd.pb import bank_pb2, cluster_pb2, dry_run_pb2, ledger_pb2
from bankd.server.auth.callers import TOKEN_BYTES, hash_token, make_token
from bankd.server.auth.roles import PAGES, Role
from bankd.server.auth.tenants import TENANT_METHODS
from bankd.server.gateway.service import BankGateway
from bankd.server.grpc.change_streams import PATH as WATCH_PATH
from bankd.server.grpc.rpc_handlers import SERVICES
from bankd.server.node.tasks.watched_files import CHECK_INTERVAL_S
from bankd.testing.in_process.client import client_environment
from bankd.testing.in_process.scheduler import Process
from bankd.testing.in_process.world import AT_ONCE, CLUSTER, Settings, address_of
from bankd.wire.frames import FrameKind
from bankd.wire.methods import Method
from bankd.wire.refusal_codec import decode_refusal
from tests.faults.in_process.harness.world import World, run
from tests.server.node.admission import tenant_calls as calls
from tests.server.node.admission.protected import TOKENS, connect, protect, wait_version
from tests.server.node.admission.protected import certificates as certificates
from tests.server.node.admission.protected import tokens as tokens
from tests.server.node.admission.tenant_calls import DENIED
from tests.server.node.grpc.callers import Callers
from tests.server.node.monitor.visiting import show_pages, visit
from tests.server.node.scenarios import in_world
from tests.wire.tls.certificates import client

TENANT = make_token(b"t" * TOKEN_BYTES)
RPCS = {
    re.sub("(?<!^)(?=[A-Z])", "_", rpc.name).upper(): rpc
    for module in (bank_pb2, ledger_pb2, cluster_pb2)
    for service in module.DESCRIPTOR.services_by_name.values()
    for rpc in service.methods
}
OF_GRPC = {method for methods in SERVICES.values() for method in methods.values()}
SPILLED = {"history_file_rows": 4}
CARRIED = {"currencies": "Currencies", "account": "Account", "row": "Row", "hold": "Hold", "request": "Opening"}
# What docs/operate/security.md lists as shared: places in the log, times, and how the nodes are.
SHARED = re.compile(
    r"\b(\w*index|\w+_ns|age_ms|rtt_us|last_heard_ms|position|next_page_token|row_tokens):? (\d+|\"[^\"]*\")"
)


def add_tenant(tokens, rights=calls.RIGHTS, role="teller"):
    others = tokens.read_text().partition("[tenant]")[0]
    tokens.write_text(f'{others}[tenant]\nrole = "{role}"\ntoken = "{hash_token(TENANT)}"\n{rights}')


def encode(method, fields):
    return GetMessageClass(RPCS[method.name].input_type)(**fields).SerializeToString() if fields else b""


def text_of(method, answer):
    """Return all that an answer says."""
    if isinstance(answer, Refusal):
        metadata = {key: value for key, value in answer.metadata.items() if key != "index"}
        return f"{answer.reason}: {answer.message} {sorted(metadata.items())}"
    message = GetMessageClass(RPCS[method.name].output_type).FromString(answer)
    parts = [message]
    if method is Method.LIST_TRANSFERS and message.packed_rows:
        parts += [str(row[:4] + row[6:]) for row in json.loads(message.packed_rows) if row]  # without index and time
        message.ClearField("packed_rows")
    for key in sorted(message.carried) if method is Method.DRY_RUN else ():
        parts += [key, getattr(dry_run_pb2, CARRIED[key.split()[0]]).FromString(message.carried.pop(key))]
    return " ".join(
        one if isinstance(one, str) else text_format.MessageToString(one, as_one_line=True) for one in parts
    )


async def framed(caller, method, body):
    frame = await caller.call(method, body)
    return decode_refusal(frame.body) if frame.kind is FrameKind.ERROR else frame.body


async def ask(caller, method, fields):
    return text_of(method, await framed(caller, method, encode(method, fields)))


async def called_back(begin, flush, method, body, *, beside=False):
    """`beside`: a second call of the same method arrives with it, so that both may share a request."""
    answers, answered = [], trio.Event()
    begin(method, body, 10.0, lambda answer: (answers.append(answer), answered.set()))
    if beside and method is not Method.CREATE_ACCOUNT:
        begin(method, body, 10.0, lambda answer: None)
    flush()
    await answered.wait()
    return answers[0]


async def start_bank(world, certificates, tokens, bank=0):
    """Return the leader, and an admin's connection to it."""
    protect(world, certificates, tokens)
    await world.start()
    await wait_version(world, CLUSTER_VERSION_NEWEST)
    leader = await world.wait_leader()
    admin = await connect(world, certificates, leader, TOKENS[Role.ADMIN])
    for method, fields in calls.history_of(bank):
        assert isinstance(await framed(admin, method, encode(method, fields)), bytes)
    return leader, admin


async def open_doors(world, certificates, leader, nursery):
    """Return a function for each way into the cluster, which makes a call as the tenant."""
    doors, follower = {}, world.followers()[0]
    for name, node_id in (("leader", leader), ("follower", follower)):
        doors[name] = partial(framed, await connect(world, certificates, node_id, TENANT))
        grpc = Callers(world, node_id).calls
        nursery.start_soon(grpc.run)
        begin = partial(grpc.begin, token=TENANT)
        doors[f"grpc-{name}"] = partial(called_back, begin, grpc.flush)
        doors[f"grpc-{name}-bundled"] = partial(called_back, begin, grpc.flush, beside=True)
    options = ClientOptions([address_of(follower)], token=TENANT, ca=certificates.ca)
    driver = AioDriver(options, client_environment(world.network, Process("gateway"), 0))
    await driver.open()
    doors["gateway"] = partial(called_back, BankGateway(driver).begin, driver.flush, beside=True)
    return doors, driver


def answers_of(bank, certificates, tokens, chosen, settings):
    """Return the text of each answer that the tenant gets in this bank, without what is shared."""
    found = []

    async def scenario(world):
        leader, admin = await start_bank(world, certificates, tokens, bank)
        if settings:
            await ask(admin, Method.TRIGGER_SNAPSHOT, {})
            await world.wait_until(lambda: world.node(leader).replica.ledger._transfers.first_row >= 16)
        async with trio.open_nursery() as nursery:
            doors, gateway = await open_doors(world, certificates, leader, nursery)
            for door in chosen(doors):
                for method, fields, expected in calls.calls_of(door):
                    if method in OF_GRPC or door in ("leader", "follower"):
                        text = text_of(method, await doors[door](method, encode(method, fields)))
                        assert expected in text, (door, method.name, fields)
                        # An age of 0 is left out of the text, so even its name depends on time.
                        found.append((door, method.name, fields, SHARED.sub(r"\1", text).replace(" age_ms", "")))
            await gateway.close()
            nursery.cancel_scope.cancel()

    run(World(Settings(latency_s_max=0.0, disk=AT_ONCE, **settings)), scenario)
    return found


def test_every_call_and_every_field_of_a_request_is_tried():
    tried = calls.calls_of("door")
    assert {method for method, _, _ in tried} == set(Method)
    # A watch is a series of ListChanges calls, which go through the same doors.
    assert RPCS.keys() - Method.__members__.keys() == {"WATCH_CHANGES"}
    assert WATCH_PATH.endswith(RPCS["WATCH_CHANGES"].name)
    for method in TENANT_METHODS:
        named = {name for one, fields, expected in tried if one is method and expected != DENIED for name in fields}
        assert named == set(RPCS[method.name].input_type.fields_by_name), method.name


@pytest.mark.clusters
@pytest.mark.parametrize(
    ("chosen", "settings"),
    [
        pytest.param(lambda doors: ["follower"], {}, id="through a follower"),
        pytest.param(list, {}, id="through every door", marks=pytest.mark.seeds),
        pytest.param(lambda doors: ["leader"], SPILLED, id="from history files", marks=pytest.mark.seeds),
    ],
)
def test_no_answer_depends_on_what_others_have_and_did(certificates, tokens, chosen, settings):
    add_tenant(tokens)
    first, second = (answers_of(bank, certificates, tokens, chosen, settings) for bank in (0, 1))
    for one, other in zip(first, second, strict=True):
        assert one == other
        assert "secret" not in one[-1]


@pytest.mark.clusters
@in_world()
async def test_it_gets_no_page_with_data(world, certificates, tokens):
    add_tenant(tokens)
    show_pages(world)
    protect(world, certificates, tokens)
    await world.start()
    await world.wait_leader()
    await trio.sleep(1)
    asker = await visit(world, "n1", certificates.credentials(client("nobody", CLUSTER)).dialing)
    routes = re.findall(r"/[\w.]*", (await asker.get("/none")).body)
    assert set(routes) == PAGES.keys()
    statuses = {path: (await asker.get(path, method="HEAD", token=TENANT)).status for path in routes}
    without_data = ("/", "/dashboard.css", "/dashboard.js", "/livez", "/readyz")
    assert statuses == dict.fromkeys(routes, 403) | dict.fromkeys(without_data, 200)


@pytest.mark.clusters
@in_world()
async def test_a_caller_gets_what_its_present_prefixes_promise(world, certificates, tokens):
    add_tenant(tokens, 'prefixes = ["a:"]\nid_prefixes = ["t-"]\n')
    leader, admin = await start_bank(world, certificates, tokens)
    tenant, watcher = [await connect(world, certificates, leader, TENANT) for _ in range(2)]
    assert "balance: 3" in await ask(tenant, Method.GET_ACCOUNT, calls.of("b:poor"))
    assert "available: 100" in await ask(tenant, *calls.transfer("t-1", "a:1", "b:capped", 500))
    assert "must begin with 't-'" in await ask(tenant, *calls.transfer("1", "a:1", "b:1", 1))
    assert "denied: true" in await ask(tenant, *calls.dry(calls.batch("1", "a:1", "b:1", 1)))

    watch = {"after": str(world.node(leader).replica.ledger.applied_index), "wait_ms": 30_000}
    await watcher.send(Method.LIST_CHANGES, encode(Method.LIST_CHANGES, watch))
    add_tenant(tokens, 'prefixes = ["a:"]\nread_prefixes = ["a:"]\n')
    await trio.sleep(3 * CHECK_INTERVAL_S)
    await ask(admin, *calls.transfer("b-late", "b:1", "b:2", 1))
    refusal = decode_refusal((await watcher.receive()).body)
    assert (refusal.reason, refusal.retryable) == ("RIGHTS_CHANGED", True)
    assert DENIED in await ask(watcher, Method.LIST_CHANGES, watch)
    assert "COMMITTED_OK" in await ask(tenant, *calls.transfer("1", "a:1", "b:1", 1))
    assert "other fields (client_tx_id)" in await ask(tenant, *calls.transfer("b-late", "a:1", "b:2", 1))

    add_tenant(tokens, 'id_prefixes = ["t-"]\n', role="admin")
    await trio.sleep(3 * CHECK_INTERVAL_S)
    assert "COMMITTED_OK" in await ask(tenant, *calls.transfer("t-2", "b:1", "b:2", 1))
    assert "must begin with 't-'" in await ask(tenant, *calls.transfer("2", "b:1", "b:2", 1))
