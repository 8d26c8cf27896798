"""docs/reference/rules.md, in full, through every interface of the bank.

These are the gateway with two gRPC libraries, gRPC in a node, and the nodes' own protocol.
"""

import re
from contextlib import ExitStack, closing
from functools import cache
from itertools import pairwise, product

import attrs
import pytest

from bankd.client import TransferRequest
from bankd.server.auth.roles import Role
from bankd.server.grpc import rpc_handlers
from tests.client.fake_server import WAITED_OUT_S
from tests.contract.contract_cases import (
    CASES,
    ELSEWHERE,
    FAULT_CASES,
    NEVER_SENT_BY,
    NODE_FAULT_CASES,
    RESTART_CASES,
    Refused,
    Then,
)
from tests.contract.contract_clients import Grpcio, GrpcJs, NodeJs, OwnProtocol, Place, TypeScript
from tests.contract.node_js import ROOT
from tests.server.gateway.harness.calls import DEADLINE_S
from tests.server.gateway.harness.node_thread import HISTORY_FILE_ROWS, NodeThread
from tests.server.gateway.harness.process import free_address
from tests.server.gateway.harness.secured import TOKENS
from tests.server.gateway.harness.threaded import GatewayThread

pytestmark = pytest.mark.slow

CLIENTS = {"grpcio": Grpcio, "grpc-js": GrpcJs, "TypeScript": TypeScript, "BankClient": OwnProtocol}
WITHOUT_MESSAGES = ("TypeScript", "BankClient")  # they keep those of answers to themselves
OUTCOME = ("status", "index", "time_ns", "time", "available")
RUNS = [(client, title) for client in CLIENTS for title in CASES if client not in NEVER_SENT_BY.get(title, ())]
RUNS += [(f"{client}, to the node", title) for client in ("grpcio", "grpc-js") for title in CASES]
REFUSED_WITHIN_S = 0.25  # shorter than WAITED_OUT_S: a node tries a call in the same pass of its loop that reads it


@pytest.fixture(scope="module")
def clients(request):
    """Returns the client of a name. It is started when a test first needs it, so most tests need no Node.js."""
    with ExitStack() as stack:

        @cache
        def client_called(name):
            if issubclass(CLIENTS[name], NodeJs):
                request.getfixturevalue("typescript")
            return stack.enter_context(closing(CLIENTS[name]()))

        yield client_called


def run_of(client, *others):
    """The parameters of a test with this client, which may be followed by a comma and its door."""
    needs_node_js = issubclass(CLIENTS[client.partition(",")[0]], NodeJs)
    return pytest.param(client, *others, marks=[pytest.mark.tools] * needs_node_js, id=": ".join([client, *others]))


@pytest.fixture
def places(secured):
    """A real node that requires TLS and tokens, with a gateway, and without one."""
    tokens = {role.value: TOKENS[role] for role in Role}
    return {
        "": Place(secured.tls_address, secured.node_address, secured.ca, tokens),
        "to the node": Place(secured.node_tls_address, secured.node_address, secured.ca, tokens),
    }


@pytest.mark.parametrize(("client", "title"), [run_of(*run) for run in RUNS])
def test_the_contract_holds(client, title, clients, places, name):
    client, _, where = client.partition(", ")
    place, recorded = places[where], {}
    for call, expected in with_ids(CASES[title], f"{name}-"):
        answer = clients(client).call(place, call)
        check(client, call, answer, expected)
        check_same_outcome(recorded, call, answer)


@pytest.mark.faults
@pytest.mark.parametrize("title", FAULT_CASES)
@pytest.mark.parametrize("client", ["grpcio", "grpc-js", "BankClient"])  # client.test.mts has this for TypeScript
def test_the_contract_holds_when_nodes_fail(client, title, clients, node, monkeypatch):
    monkeypatch.setattr(rpc_handlers, "TIMEOUT_S_DEFAULT", WAITED_OUT_S)
    faults, steps = FAULT_CASES[title]
    with GatewayThread((node.address,)) as gateway:
        node.script(*faults)
        for call, expected in steps:
            place = Place(gateway.address, node.address, timeout_s=WAITED_OUT_S)
            check(client, call, clients(client).call(place, call), expected)


class RealCluster:
    """What `Then` can name. Calls go to `node`."""

    def __init__(self, folder, stack):
        self._folder, self._stack = folder, stack
        self._members = {"n1": free_address()}
        self.node = self._make("n1")

    def _make(self, node_id):
        node = NodeThread(self._folder, node_id, self._members)
        self._stack.callback(node.stop)
        return node

    def start(self, **machine):
        self.node.start(**machine)

    def start_one_of_two(self):
        self._members["n2"] = free_address()
        self.node.start()

    def start_the_other(self):
        self._make("n2").start()

    def restart(self, **machine):
        self.node.stop()
        self.node.start(**machine)

    def restart_with_full_disk(self):
        self.restart(free_bytes=0)
        self.node.wait_status(lambda status: status.shortages and status.role == "leader")

    def hang_disk(self):
        self.node.hang_disk()

    def release_disk(self):
        self.node.release_disk()

    def move_transfers_to_files(self):
        with self.node.client() as client:
            client.transfer_many([TransferRequest("x", "y", 1)] * 4 * HISTORY_FILE_ROWS)
            client.cluster.snapshot()
        assert list(self.node.data_dir.glob("hist/*.rows"))


@pytest.mark.faults
@pytest.mark.parametrize("title", NODE_FAULT_CASES | RESTART_CASES)
def test_the_contract_holds_when_a_real_node_fails_or_restarts(title, clients, tmp_path, monkeypatch):
    """To save starts, all clients and doors share one node. They take each step in turn, with ids of their own."""
    recorded = {}
    with ExitStack() as stack:
        cluster = RealCluster(tmp_path, stack)
        doors = {"node": lambda: cluster.node.grpc_address}
        if title in RESTART_CASES:
            gateway = stack.enter_context(GatewayThread((cluster.node.address,)))
            doors["gateway"] = lambda: gateway.address
        callers = list(product(doors, ("grpcio", "grpc-js")))
        for step, door, client in in_turns((NODE_FAULT_CASES | RESTART_CASES)[title], callers):
            if isinstance(step, Then):
                getattr(cluster, step.event)(**step.arguments)
                continue
            call, expected = with_ids(step, f"{door}-{client}-")
            is_waited_out = isinstance(expected, Refused) and expected.retryable
            monkeypatch.setattr(rpc_handlers, "TIMEOUT_S_DEFAULT", REFUSED_WITHIN_S if is_waited_out else DEADLINE_S)
            answer = clients(client).call(Place(doors[door](), cluster.node.address), call)
            check(client, call, answer, expected)
            check_same_outcome(recorded, call, answer)
    stamps = sorted((int(outcome["index"]), int(outcome["time_ns"])) for outcome in recorded.values())
    assert all(earlier < later for (_, earlier), (_, later) in pairwise(stamps)), stamps  # K15


def test_every_decision_is_in_the_table():
    decisions = set(
        re.findall(r"^(?:- \*\*|### )(K\d+)\b", (ROOT / "docs/reference/rules.md").read_text(), re.MULTILINE)
    )
    tested = {title.partition(" ")[0] for title in (*CASES, *FAULT_CASES, *RESTART_CASES)}
    assert decisions - tested == ELSEWHERE.keys()


def in_turns(steps, callers):
    """Each step with its door and client.

    An event happens once. Every caller makes a call, or takes all steps of a list.
    """
    for step in steps:
        for caller in callers[:1] if isinstance(step, Then) else callers:
            for one in step if isinstance(step, list) else [step]:
                yield one, *caller


def with_ids(value, prefix):
    """The same, with the prefix in place of every "~"."""
    match value:
        case str():
            return value.replace("~", prefix)
        case dict():
            return {key: with_ids(one, prefix) for key, one in value.items()}
        case list() | tuple():
            return type(value)(with_ids(one, prefix) for one in value)
        case int() | None:
            return value
        case _:
            return type(value)(**with_ids(attrs.asdict(value, recurse=False), prefix))


def check(client, call, answer, expected):
    if isinstance(expected, Refused):
        assert isinstance(answer, Refused), f"{call}: not refused, but answered: {answer}"
        assert (answer.code, answer.reason, answer.retryable) == (expected.code, expected.reason, expected.retryable)
        assert all(name in answer.names[0] for name in expected.names), answer
        assert expected.metadata.items() <= answer.metadata.items()
        return
    assert not isinstance(answer, Refused), f"{call}: {answer}"
    if "sum of the balances" in expected:
        answer["sum of the balances"] = sum(int(account["balance"]) for account in answer["accounts"])
    if "ids" in expected:
        answer["ids"] = [tx_id_of(one) for one in answer["transfers"]]
    if "hold ids" in expected:
        answer["hold ids"] = [one["id"] for one in answer["holds"]]
    for first in expected.keys() & {"detail", "outcome", "row", "sum"}:
        answer[first] = answer[f"{first}s"][0]
    if "changed" in expected:
        answer["changed"] = [
            one["opened"]["account"]["id"] if one.get("opened") else tx_id_of(one["transfer"])
            for one in answer["changes"]
        ]
    for field, value in expected.items():
        if field == "message" and client in WITHOUT_MESSAGES:
            continue
        assert named_part(answer[field], value) == value, (call, answer)


def named_part(found, expected):
    """Leave out the fields that are not expected, at any depth."""
    return {key: named_part(found[key], one) for key, one in expected.items()} if isinstance(expected, dict) else found


def check_same_outcome(recorded, call, answer):
    """`recorded` collects the first outcome of each id (M3)."""
    if call.method in ("Transfer", "GetTransferStatus") and not isinstance(answer, Refused):
        outcome = {field: answer[field] for field in OUTCOME if field in answer}
        assert recorded.setdefault(call.request["client_tx_id"]["id"], outcome) == outcome


def tx_id_of(transfer):
    return transfer.get("client_tx_id") or transfer["tx_id"]
