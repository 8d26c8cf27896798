"""The clients of release 0.12.0 work with today's nodes and gateways, and today's clients with those of 0.12.0.

tour.py and tour.cjs make the calls. The right results are those that 0.12.0 gets from its own node.
"""

import json
import re
from contextlib import contextmanager
from pathlib import Path

import pytest

from bankd.local import LocalCluster
from tests.contract.helpers import run
from tests.contract.node_js import PACKAGE, make
from tests.project.compatibility.program import TODAY
from tests.project.compatibility.program import release_0_12_0 as release_0_12_0
from tests.requirements import needs

pytestmark = [pytest.mark.processes, pytest.mark.tools, pytest.mark.gate(cases=None)]

HERE = Path(__file__).parent
# The fields that differ between two banks with the same payments, and the messages, which may be reworded.
VARYING = re.compile(r"time|position|address|digest|message|resets_ns|\w+(_at|At)|\w*[iI]ndex")


@contextmanager
def one_node(directory, node, gateway=None):
    """Yield a new cluster whose node and gateway run these programs. Without a gateway, the node serves gRPC."""
    with LocalCluster(directory, nodes=1, grpc=True, settings={"storage": 'min_free = "0B"'}) as cluster:
        cluster.nodes["n1"].prefix = node.prefix
        cluster.start()
        if gateway:
            cluster.gateway.prefix = gateway.prefix
            cluster.start_gateway()
        yield cluster


def differences(expected, actual, place=""):
    """List the values that `actual` lacks or has changed. It may have further keys."""
    if isinstance(expected, dict) and isinstance(actual, dict):
        lost = [f"{place}.{key} is missing" for key in expected if key not in actual]
        keys = [key for key in expected if key in actual]
        return lost + [line for key in keys for line in differences(expected[key], actual[key], f"{place}.{key}")]
    if isinstance(expected, list) and isinstance(actual, list) and len(expected) == len(actual):
        pairs = enumerate(zip(expected, actual, strict=True))
        return [line for number, pair in pairs for line in differences(*pair, f"{place}[{number}]")]
    may_vary = VARYING.fullmatch(place.rpartition(".")[2]) and type(expected) is type(actual)
    return [] if may_vary or expected == actual else [f"{place}: {expected!r} is now {actual!r}"]


def test_the_released_program_is_not_this_checkout(release_0_12_0):
    files = release_0_12_0.output("-c", "import bankctl, bankd; print(bankctl.__file__, bankd.__file__, sep='\\n')")
    assert {Path(file).parents[1] for file in files.splitlines()} == {release_0_12_0.sources}


# Python and bankctl


def python_tour(program, cluster):
    return json.loads(program.output(HERE / "tour.py", *cluster.endpoints, cwd=cluster.directory))


@pytest.fixture(scope="module")
def python_results(release_0_12_0, tmp_path_factory):
    """What 0.12.0 gets from its own node, in a first run and in a second one."""
    with one_node(tmp_path_factory.mktemp("released"), release_0_12_0) as cluster:
        return [python_tour(release_0_12_0, cluster) for _ in range(2)]


@pytest.mark.parametrize("old", ["client", "node"])
def test_python_and_bankctl_get_the_same_results_and_the_other_release_repeats_their_writes(
    release_0_12_0, python_results, tmp_path, old
):
    client, node = (release_0_12_0, TODAY) if old == "client" else (TODAY, release_0_12_0)
    first, second = python_results
    with one_node(tmp_path, node) as cluster:
        assert differences(first, python_tour(client, cluster)) == []
        assert differences(second, python_tour(node, cluster)) == []


FILL = """
from bankd import NO_FLOOR, legs
bank.submit([legs.open("ann", floor=NO_FLOOR), *[legs.open(f"shop{number}") for number in range(4)]])
for number in range(4):
    bank.transfer("ann", f"shop{number}", 1, tx_id=f"paid{number}")
    bank.hold("ann", f"shop{number}", 1, tx_id=f"held{number}")
"""
# Continues each list at the token that it reads, and prints one item of each with the next token.
NEXT_PAGES = """
accounts, holds, transfers, payments, position = json.load(sys.stdin)
pages = [
    bank.list_accounts(prefix="shop", limit=1, page_token=accounts),
    bank.list_holds("ann", limit=1, page_token=holds),
    bank.list_transfers("ann", limit=1, page_token=transfers),
    bank.list_payments("ann", limit=1, page_token=payments, state="paid"),
]
changes = bank.list_changes("ann", after=position, limit=1)
items = [pages[0].accounts[0].account, *[next(iter(page)).tx_id for page in pages[1:]], changes.changes[0].position]
print(json.dumps([items, [*[page.next_page_token for page in pages], changes.position]]))
"""


def call(program, cluster, code, **options):
    """Run code that uses `bank`, and return what it has printed."""
    connect = "import json, sys, bankd\nbank = bankd.SyncBankClient(sys.argv[1], timeout_s=60)"
    return program.output("-c", f"{connect}{code}bank.close()", *cluster.endpoints, **options)


@pytest.mark.nightly
def test_each_release_continues_the_page_tokens_and_positions_of_the_other(release_0_12_0, tmp_path):
    with one_node(tmp_path, TODAY) as cluster:
        call(release_0_12_0, cluster, FILL)
        tokens, rows = ["", "", "", "", "0"], []
        for program in release_0_12_0, TODAY, release_0_12_0:
            items, tokens = json.loads(call(program, cluster, NEXT_PAGES, input=json.dumps(tokens)))
            rows.append(items)
        with cluster.client() as bank:
            positions = [change.position for change in bank.list_changes("ann", after=0).changes]
    assert rows == [[f"shop{n}", f"held{n}", f"paid{n}", f"paid{3 - n}", positions[n]] for n in range(3)]


FORGET_THE_CURRENCY = """
bank.add_currency("JPY", exponent=0)
bank.submit([bankd.legs.open(name, currency="JPY", floor=-99) for name in ("ann", "bob")])
try:
    bank.transfer("ann", "bob", 5, tx_id="yen")
except bankd.errors.BankError as error:
    print(error.reason, bank.get_balance("bob").balance)
print(bank.transfer_many([bankd.TransferRequest("ann", "bob", 5, "yen", currency="JPY")])[0].ok)
"""


@pytest.mark.parametrize("old", ["client", "node"])
def test_transfer_without_its_currency_is_refused_and_only_a_new_node_keeps_its_id_free(release_0_12_0, tmp_path, old):
    client, node = (release_0_12_0, TODAY) if old == "client" else (TODAY, release_0_12_0)
    with one_node(tmp_path, node) as cluster:
        assert call(client, cluster, FORGET_THE_CURRENCY).split() == ["CURRENCY_MISMATCH", "0", str(node is TODAY)]


# Node.js


@pytest.fixture(scope="module")
def released_package(release_0_12_0):
    """Build the client of 0.12.0 and its tests, with the packages that this checkout's client has."""
    needs("node", package="nodejs")
    needs("npm")
    make("typescript")
    package = release_0_12_0.sources / "clients/typescript"
    if not (package / "node_modules").exists():
        (package / "node_modules").symlink_to(PACKAGE / "node_modules")
        run("npm", "run", "pretest", cwd=package)
    return package


def node_js_tour(package, cluster):
    address = cluster.gateway_address if cluster.gateway.running else cluster.grpc_addresses["n1"]
    return json.loads(run("node", HERE / "tour.cjs", package, address))


@pytest.fixture(scope="module")
def node_js_results(release_0_12_0, released_package, tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("released"), release_0_12_0) as cluster:
        return [node_js_tour(released_package, cluster) for _ in range(2)]


@pytest.mark.parametrize(
    ("client", "gateway", "node"),
    [("old", None, "new"), ("old", "old", "new"), ("old", "new", "old"), ("new", None, "old")],
)
def test_node_js_gets_the_same_results_and_the_other_release_repeats_its_writes(
    release_0_12_0, released_package, node_js_results, tmp_path, client, gateway, node
):
    programs = {"old": release_0_12_0, "new": TODAY, None: None}
    packages = (released_package, PACKAGE) if client == "old" else (PACKAGE, released_package)
    with one_node(tmp_path, programs[node], programs[gateway]) as cluster:
        for package, expected in zip(packages, node_js_results, strict=True):
            assert differences(expected, node_js_tour(package, cluster)) == []


@pytest.mark.nightly
@pytest.mark.parametrize("subject", ["transactions", "holds", "spending"])
def test_node_js_client_of_0_12_0_passes_its_own_tests_at_a_new_node(released_package, tmp_path, subject):
    with one_node(tmp_path, TODAY) as cluster:
        address = cluster.grpc_addresses["n1"]
        run("node", "--test", f"build/{subject}.test.mjs", cwd=released_package, BANK_GATEWAY=address)
