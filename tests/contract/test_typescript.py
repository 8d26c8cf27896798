"""The client for Node.js in clients/typescript: its own tests, and a run against real processes that are killed."""

import json
import re
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor
from graphlib import TopologicalSorter
from pathlib import Path

import pytest

from bankd import errors
from bankd.client import Prefix, TransferRequest
from bankd.errors import Exit
from bankd.local import LocalCluster
from bankd.server.auth.roles import Role
from tests import ROOT
from tests.bankctl.harness import bankctl
from tests.contract.helpers import run
from tests.contract.node_js import PACKAGE, make
from tests.server.gateway.harness.calls import Bank
from tests.server.gateway.harness.process import GatewayProcess
from tests.server.gateway.harness.secured import TOKENS
from tests.server.grpc.helpers import SERVING, watch
from tests.wire.tls.chains import Chain

GENERATED = Path("clients/typescript/src/pb")

# Prints the result of each transfer; the second one is invalid.
PAY_MANY = """
const { BankClient } = require('bank-cluster');
(async () => {
  const bank = new BankClient(process.env.BANK_GATEWAY);
  const results = await bank.transferMany([10n, 0n, 20n].map((amount) =>
    ({ from: process.env.FROM, to: process.env.TO, amount })));
  for (const { status, error } of results) console.log(status ?? error.message);
  await bank.close();
})();
"""

# Prints what the history of an account has, over more than one page.
READ_HISTORY = """
const { BankClient } = require('bank-cluster');
(async () => {
  const { FROM: from, TO: to } = process.env;
  const bank = new BankClient(process.env.BANK_GATEWAY);
  await bank.transferMany(Array.from({ length: 1001 }, (_, number) =>
    ({ from, to, amount: BigInt(number + 1), reference: `bill ${number}` })));
  const amounts = [];
  for await (const transfer of bank.listTransfers({ account: to })) amounts.push(transfer.amount);
  console.log(amounts.length, amounts[0], amounts.at(-1));
  const newest = await bank.getTransfersPage({ account: to, newestFirst: true, limit: 2 });
  const { transfers } =
    await bank.getTransfersPage({ account: to, newestFirst: true, limit: 2, pageToken: newest.nextPageToken });
  console.log(newest.balance, newest.transfers.map(({ balance }) => balance),
    transfers.map(({ reference }) => reference));
  const { transfers: [first], balance } = await bank.getTransfersPage({ account: to, text: 'BILL 0' });
  const before = await bank.getTransfersPage({ account: to, until: first.time, newestFirst: true });
  console.log(first.amount, balance, before.balance, before.transfers.length);
  await bank.close();
})();
"""

# Prints what happened to the account, until a payment that it makes itself.
WATCH = """
const { BankClient } = require('bank-cluster');
(async () => {
  const { FROM: from, TO: to } = process.env;
  const bank = new BankClient(process.env.BANK_GATEWAY);
  const abort = new AbortController();
  try {
    for await (const { account, transfer } of bank.watch({ account: to, after: '0', signal: abort.signal })) {
      console.log(account?.account ?? transfer.amount);
      if (account) bank.transfer({ from, to, amount: 7n });
      else abort.abort();
    }
  } catch (error) {
    console.log(error.name);
  }
  await bank.close();
})();
"""

# For each host and file of CAs, prints whether a server with the certificate n1.pem is reached there.
# It has no service.
CONNECT = """
const { readFileSync } = require('fs');
const { Server, ServerCredentials } = require('@grpc/grpc-js');
const { BankClient } = require('bank-cluster');
const [folder, ...tries] = process.argv.slice(1);
const read = (name) => readFileSync(`${folder}/${name}`);
const tls = ServerCredentials.createSsl(null, [{ cert_chain: read('n1.pem'), private_key: read('n1.key') }]);
(async () => {
  for (const [host, cas, timeoutMs] of tries.map((one) => one.split(' '))) {
    const server = new Server();
    const port = await new Promise((resolve) => server.bindAsync(`${host}:0`, tls, (error, port) => resolve(port)));
    const bank = new BankClient(`${host}:${port}`, { tls: { ca: read(cas) }, timeoutMs: Number(timeoutMs) });
    console.log(await bank.getBalance('a').catch((error) => error.code === 'UNIMPLEMENTED'));
    await bank.close();
    server.forceShutdown();
  }
})();
"""

# Pays with a new client for each list of addresses, and prints the status or the reason of the error.
PAY_AT = """
const { BankClient } = require('bank-cluster');
performance.now = () => 0; // A server that is slow on a busy machine must still count.
(async () => {
  for (const addresses of process.argv.slice(1)) {
    const bank = new BankClient(addresses, { timeoutMs: 60000 });
    const ending = await bank.transfer({ from: 'ann', to: 'bob', amount: 1n }).catch((error) => error);
    console.log(ending.status ?? ending.reason);
    await bank.close();
  }
})();
"""

# Prints the name of each class of errors, and those of the classes that catch it.
CATCHERS = """
const classes = Object.entries(require('bank-cluster')).filter(([name]) => name.endsWith('Error'));
for (const [name, kind] of classes) {
  const error = new kind({ metadata: {} });
  console.log(name, ...classes.filter(([, other]) => error instanceof other).map(([catcher]) => catcher));
}
"""

pytestmark = pytest.mark.tools


def run_example(name, folder, address, **environment):
    """Run a program of the README, with the gateway at `address`."""
    source = (PACKAGE / "test" / f"{name}.mts").read_text()
    assert f"```ts\n{source}```" in (PACKAGE / "README.md").read_text()
    code, addresses = re.subn(r"(127\.0\.0\.1|localhost):\d+", address, (PACKAGE / "build" / f"{name}.mjs").read_text())
    assert addresses == 1
    (folder / "node_modules").mkdir()
    (folder / "node_modules" / "bank-cluster").symlink_to(PACKAGE)
    (folder / "example.mjs").write_text(code)
    return run("node", "example.mjs", cwd=folder, **environment)


def test_its_files_import_each_other_in_no_circle():
    """Imports of types count, too. A CycleError names the circle."""
    source, imports = (PACKAGE / "src").resolve(), {}
    for file in source.rglob("*.ts"):
        names = re.findall(r"""['"](\.[\w./]+)\.js['"]""", file.read_text())
        imports[file.with_suffix("")] = [(file.parent / name).resolve() for name in names]
    order = [module.relative_to(source).as_posix() for module in TopologicalSorter(imports).static_order()]
    assert order.index("errors") < order.index("refunds/rule") < order.index("client") < order.index("index")


@pytest.mark.usefixtures("typescript")
@pytest.mark.parametrize("subject", ["binding", "client", "every_method", "sockets"])
def test_the_client_passes_its_own_tests(subject):
    run("node", "--test", f"build/{subject}.test.mjs")


@pytest.mark.usefixtures("typescript")
@pytest.mark.parametrize("parent", ["TransferRefused", "LimitExceeded", "NotFound", "AccountNotFound"])
def test_a_class_of_errors_catches_the_same_errors_as_in_python(parent):
    lines = [line.split() for line in run("node", "-e", CATCHERS).splitlines()]
    in_node_js = {name: f"{parent}Error" in catchers for name, *catchers in lines if name != "BankError"}
    classes = {name: getattr(errors, name.removesuffix("Error")) for name in in_node_js}
    assert in_node_js == {name: issubclass(kind, getattr(errors, parent)) for name, kind in classes.items()}


@pytest.mark.usefixtures("typescript")
def test_its_messages_are_what_the_protos_say(tmp_path):
    make("proto-typescript", f"OUT={tmp_path}")
    fresh, committed = (
        {file.relative_to(root): file.read_text() for file in (root / GENERATED).rglob("*.ts")}
        for root in (tmp_path, ROOT)
    )
    assert fresh == committed, "run `make proto`"


@pytest.mark.usefixtures("typescript")
def test_the_program_in_its_readme_pays_once_though_it_is_run_twice(gateway_address, tmp_path):
    for folder in (tmp_path / "first", tmp_path / "second"):
        folder.mkdir()
        assert run_example("example", folder, gateway_address) == "COMMITTED_OK 3000n\n"


@pytest.mark.nightly
@pytest.mark.processes
@pytest.mark.usefixtures("typescript")
def test_it_makes_transactions_and_the_checkout_in_its_readme_pays_once(tmp_path):
    """They add currencies and list all rows, so they get a bank of their own."""
    with LocalCluster(tmp_path, name="main", nodes=1, grpc=True) as cluster:
        cluster.start()
        [address] = cluster.grpc_addresses.values()
        run("node", "--test", "build/transactions.test.mjs", BANK_GATEWAY=address)
        for folder in (tmp_path / "first", tmp_path / "second"):
            folder.mkdir()
            assert run_example("example_checkout", folder, address) == "[ 'order-7#1', 'order-7#2' ] 9700n\n"


@pytest.mark.nightly
@pytest.mark.processes
@pytest.mark.usefixtures("typescript")
def test_it_makes_holds_and_the_card_payment_in_its_readme_pays_once(tmp_path):
    with LocalCluster(tmp_path, name="main", nodes=1, grpc=True) as cluster:
        cluster.start()
        [address] = cluster.grpc_addresses.values()
        run("node", "--test", "build/holds.test.mjs", BANK_GATEWAY=address)
        for folder in (tmp_path / "first", tmp_path / "second"):
            folder.mkdir()
            assert run_example("example_card", folder, address) == "captured 6000n 21600n\n"


@pytest.mark.nightly
@pytest.mark.processes
@pytest.mark.usefixtures("typescript")
def test_it_spends_from_several_accounts_and_the_python_client_repeats_its_calls(tmp_path):
    with LocalCluster(tmp_path, name="main", nodes=1, grpc=True) as cluster:
        cluster.start()
        [address] = cluster.grpc_addresses.values()
        run("node", "--test", "build/spending.test.mjs", BANK_GATEWAY=address)
        for folder in (tmp_path / "first", tmp_path / "second"):
            folder.mkdir()
            assert run_example("example_credit", folder, address) == "[ 500n, 300n ]\n"
        with cluster.client(timeout_s=60) as bank:
            assert bank.spend(Prefix("credit:ann:"), "revenue", 8_00, tx_id="job-7").repeated
            assert bank.reserve(Prefix("credit:ann:"), "revenue", 20_00, tx_id="job-8").repeated
            assert bank.settle("job-8", 12_00, tx_id="job-8-done").repeated
            assert bank.get_balance("revenue").balance == 20_00


@pytest.mark.processes
@pytest.mark.usefixtures("typescript")
def test_it_refunds_parts_of_payments(tmp_path):
    with LocalCluster(tmp_path, name="main", nodes=1, grpc=True) as cluster:
        cluster.start()
        [address] = cluster.grpc_addresses.values()
        run("node", "--test", "build/refunds.test.mjs", BANK_GATEWAY=address)


@pytest.mark.nightly
@pytest.mark.processes
@pytest.mark.usefixtures("typescript")
def test_the_sum_in_its_readme_stops_at_a_restore_and_counts_no_payment_twice(tmp_path):
    backup, folder = str(tmp_path / "bank.snap"), tmp_path / "program"
    folder.mkdir()
    with LocalCluster(tmp_path, name="main", nodes=1, grpc=True) as cluster:
        cluster.start()
        [address] = cluster.grpc_addresses.values()
        with cluster.client(timeout_s=60) as bank:
            bank.create_account("dora", initial_balance=100_00)
            bank.create_account("emil")
            bank.transfer_many([TransferRequest("dora", "emil", 5)] * 200)  # more than a page
            bank.transfer_many([TransferRequest("dora", "emil", 500_00), TransferRequest("emil", "dora", 1)])
            assert bankctl("--endpoints", *cluster.endpoints, "snapshot", "save", backup).exit is Exit.OK
            assert run_example("example_sum", folder, address) == "1000n\n"
            bank.transfer("dora", "emil", 20_00, tx_id="lost")
        assert run("node", "example.mjs", cwd=folder) == "3000n\n"

        cluster.stop()
        shutil.rmtree(tmp_path / "n1")
        run(sys.executable, "-m", "bankd", "restore", backup, tmp_path / "n1.toml")
        cluster.start()
        with cluster.client(timeout_s=60) as bank:
            bank.transfer("dora", "emil", 20_00, tx_id="lost")
            bank.transfer("dora", "emil", 5_00)
        with pytest.raises(AssertionError, match=r"Error: the bank was restored: delete sum\.json"):
            run("node", "example.mjs", cwd=folder)
        (folder / "sum.json").unlink()
        assert run("node", "example.mjs", cwd=folder) == "3500n\n"


@pytest.mark.nightly
@pytest.mark.processes
@pytest.mark.usefixtures("typescript")
def test_it_pays_in_the_bank_that_most_of_its_nodes_and_gateways_show(tmp_path):
    with (
        LocalCluster(tmp_path / "real", name="main", nodes=1, grpc=True) as real,
        LocalCluster(tmp_path / "staging", name="main", nodes=1, grpc=True) as staging,
    ):
        for cluster in (real, staging):
            cluster.start()
            with cluster.client(timeout_s=60) as bank:
                bank.create_account("ann", initial_balance=10)
                bank.create_account("bob")
        [own], [foreign] = real.grpc_addresses.values(), staging.grpc_addresses.values()
        with GatewayProcess(tmp_path, real.endpoints) as gateway, gateway.channel() as channel:
            assert SERVING in watch(channel)
            printed = run("node", "-e", PAY_AT, f"{foreign},{own}", f"{foreign},{own},{gateway.address}")
        assert printed.split() == ["WRONG_CLUSTER", "COMMITTED_OK"]
        for cluster, balance in ((real, 1), (staging, 0)):
            with cluster.client(timeout_s=60) as bank:
                assert bank.get_balance("bob").balance == balance


@pytest.mark.usefixtures("typescript")
def test_an_invalid_transfer_of_many_fails_alone(bank, gateway_address, name):
    source, target = f"{name}-a", f"{name}-b"
    bank.create(source, 100)
    bank.create(target)
    printed = run("node", "-e", PAY_MANY, BANK_GATEWAY=gateway_address, FROM=source, TO=target)
    assert printed.splitlines() == ["COMMITTED_OK", "amount must be 1 or more minor units", "COMMITTED_OK"]
    assert bank.balance(target).balance == 30


@pytest.mark.usefixtures("typescript")
def test_it_reads_a_history_over_all_of_its_pages(bank, gateway_address, name):
    source, target = f"{name}-a", f"{name}-b"
    bank.create(source, 1_000_000)
    bank.create(target)
    printed = run("node", "-e", READ_HISTORY, BANK_GATEWAY=gateway_address, FROM=source, TO=target)
    assert printed.splitlines() == [
        "1001 1n 1001n",
        "501501n [ 501501n, 500500n ] [ 'bill 998', 'bill 997' ]",
        "1n undefined 0n 0",
    ]


@pytest.mark.usefixtures("typescript")
def test_it_follows_what_happens_to_an_account_until_it_is_aborted(bank, gateway_address, name):
    bank.create(f"{name}-a", 100)
    bank.create(name)
    printed = run("node", "-e", WATCH, BANK_GATEWAY=gateway_address, FROM=f"{name}-a", TO=name)
    assert printed.splitlines() == [name, "7n", "AbortError"]


@pytest.mark.usefixtures("typescript")
def test_it_speaks_tls_and_sends_a_token(secured, tmp_path):
    with secured.channel(TOKENS[Role.ADMIN]) as channel:
        Bank(channel).create("frida", 2**60)
    (tmp_path / "certs").symlink_to(secured.ca.parent)
    printed = run_example("example_tls", tmp_path, secured.tls_address, BANK_TOKEN=TOKENS[Role.READER])
    assert f"frida {2**60}n" in printed.splitlines()


@pytest.mark.usefixtures("typescript")
def test_it_checks_an_ip_address_against_the_certificate_and_trusts_an_intermediate_ca(tmp_path):
    check_certificates(tmp_path, PACKAGE)


def check_certificates(tmp_path, package):
    """With --throw-deprecation an older Node.js refuses an IP address as the name of a server, as the newest does."""
    chain = Chain(tmp_path)
    chain.write()
    chain.join("mid.pem", "mid")
    (tmp_path / "other.pem").write_bytes(chain.sign("root", None, 900).certificate_pem)
    reached = ["127.0.0.1 ca.pem 60000", "127.0.0.1 mid.pem 60000", "localhost mid.pem 60000"]
    refused = ["127.0.0.2 ca.pem 400", "127.0.0.1 other.pem 400"]
    printed = run("node", "--throw-deprecation", "-e", CONNECT, str(tmp_path), *reached, *refused, cwd=package)
    assert printed.split() == ["true"] * len(reached) + ["false"] * len(refused)


@pytest.mark.nightly
@pytest.mark.processes
@pytest.mark.usefixtures("typescript")
def test_it_works_with_the_oldest_dependencies_that_it_allows(tmp_path):
    package = tmp_path / "package"
    for built in ("dist", "build"):
        shutil.copytree(PACKAGE / built, package / built)
    manifest = json.loads((PACKAGE / "package.json").read_text())
    oldest = {name: allowed.removeprefix("^") for name, allowed in manifest["dependencies"].items()}
    (package / "package.json").write_text(json.dumps({**manifest, "dependencies": oldest, "devDependencies": {}}))
    run("npm", "install", "--no-audit", "--no-fund", "--ignore-scripts", cwd=package)
    for name, version in oldest.items():
        assert json.loads((package / "node_modules" / name / "package.json").read_text())["version"] == version

    def with_a_bank(subject):
        with LocalCluster(tmp_path / subject, name="main", nodes=1, grpc=True) as cluster:
            cluster.start()
            [address] = cluster.grpc_addresses.values()
            run("node", "--test", f"build/{subject}.test.mjs", cwd=package, BANK_GATEWAY=address)

    with ThreadPoolExecutor(4) as pool:  # They mostly wait: for time-outs, elections and processes that start.
        others = [
            pool.submit(run, "node", "--test", "build/client.test.mjs", cwd=package),
            pool.submit(check_certificates, tmp_path, package),
            *(pool.submit(with_a_bank, subject) for subject in ("transactions", "holds")),
        ]
        with LocalCluster(tmp_path / "failover", name="main", grpc=True) as cluster:
            cluster.start()
            pay_while_killing([cluster.nodes[cluster.wait_leader()].pid], cluster.grpc_addresses.values(), package)
    for other in others:
        other.result()


@pytest.mark.nightly
@pytest.mark.usefixtures("typescript")
def test_its_package_can_be_installed_and_holds_all_that_it_needs(tmp_path):
    run("npm", "pack", "--pack-destination", str(tmp_path))
    [package] = tmp_path.glob("*.tgz")
    run("npm", "install", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix", str(tmp_path), str(package))
    program = "const { BankClient } = require('bank-cluster'); new BankClient('localhost').close()"
    run("node", "-e", program, cwd=tmp_path)


@pytest.mark.faults
@pytest.mark.processes
@pytest.mark.usefixtures("typescript")
def test_no_money_moves_twice_while_a_gateway_and_the_leader_are_killed(tmp_path):
    with LocalCluster(tmp_path, name="main") as cluster:
        cluster.start()
        cluster.start_gateway()
        with GatewayProcess(tmp_path, cluster.endpoints) as second, second.channel():
            victims = (cluster.gateway.pid, cluster.nodes[cluster.wait_leader()].pid)
            pay_while_killing(victims, (cluster.gateway_address, second.address))


@pytest.mark.nightly
@pytest.mark.faults
@pytest.mark.processes
@pytest.mark.usefixtures("typescript")
def test_no_money_moves_twice_while_the_leader_is_killed_that_serves_grpc_itself(tmp_path):
    with LocalCluster(tmp_path, name="main", grpc=True) as cluster:
        cluster.start()
        pay_while_killing([cluster.nodes[cluster.wait_leader()].pid], cluster.grpc_addresses.values())


def pay_while_killing(victims, addresses, package=PACKAGE):
    """The program checks that each transfer was answered, and moved money once."""
    program = ("node", "--test", "build/failover.test.mjs")
    run(*program, cwd=package, BANK_GATEWAYS=",".join(addresses), BANK_VICTIMS=",".join(map(str, victims)))
