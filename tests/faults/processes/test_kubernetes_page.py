"""The steps for a new bank (docs/operate/deploy.md) and for lost volumes (deploy/kubernetes/README.md).

Each pod is a process with the Kubernetes file's configuration, variables, TLS and tokens, on the loopback interface.
`kubectl exec` is a stand-in. The tests themselves start and stop the pods.
"""

import os
import re
import shlex
import shutil
import ssl
import subprocess
from http.client import HTTPSConnection

import pytest
import yaml

from bankd.client import SyncBankClient
from bankd.errors import Exit
from bankd.local import Process, free_ports
from tests.faults.processes.harness.pages import section_of, typed
from tests.faults.processes.installing import install
from tests.project.compatibility.program import TODAY
from tests.project.deploy.files import DEPLOY
from tests.waiting import GIVE_UP_S, wait_until

pytestmark = [pytest.mark.processes, pytest.mark.faults]

PAGES = (DEPLOY.parent / "docs/operate/deploy.md").read_text() + (DEPLOY / "kubernetes/README.md").read_text()
CONFIG_MAP, *_, STATEFUL_SET = yaml.safe_load_all((DEPLOY / "kubernetes/bank-cluster.yaml").read_text())
PODS = ("bank-0", "bank-1", "bank-2")
KUBECTL = """\
#!/bin/sh
shift 3
if test "$1" = -i; then shift; fi
pod=$1
shift 2
cd "$pod" && . ../"$pod".env && exec "$@"
"""


def command(title, words):
    """The one command of a section that has these words."""
    [found] = [text for _, text, _ in typed(section_of(PAGES, title)) if words in text]
    return found


BEGIN, HEALTH = command("Kubernetes", "bankd begin"), command("Kubernetes", "cluster health")
BANKCTL = "kubectl -n bank exec -i bank-0 -- bankctl --token-file - {} < admin.token"


class Pods:
    def __init__(self, home):
        self.home, self.bin = home, install(TODAY, home / "bin")
        (self.bin / "kubectl").write_text(KUBECTL)
        (self.bin / "kubectl").chmod(0o755)
        self.addresses = {pod: f"127.0.0.1:{free_ports(1)[0]}" for pod in PODS}
        self.pages = {pod: f"127.0.0.1:{free_ports(1)[0]}" for pod in PODS}
        (home / "config").mkdir()
        (home / "config/bankd.toml").write_text(self.as_here(CONFIG_MAP["data"]["bankd.toml"]))
        for words in ("cert ca", "cert node", "token add"):
            self.must(command("Kubernetes", words).replace("bank-$n.nodes.bank.svc", "127.0.0.1"))
        self.must("mkdir callers && mv tokens.toml callers")
        self.processes = {pod: self._make(pod) for pod in PODS}

    def as_here(self, text):
        text = re.sub(r"(bank-\d)\.nodes\.bank\.svc(:7401)?", lambda found: self.addresses[found[1]], text)
        return text.replace("/etc/bank-cluster", str(self.home))

    def _make(self, pod):
        [container] = STATEFUL_SET["spec"]["template"]["spec"]["containers"]
        given = {one["name"]: one.get("value", pod).replace("$(BANKD_NODE__ID)", pod) for one in container["env"]}
        variables = {name: self.as_here(value) for name, value in given.items()} | {
            "BANKD_NODE__DATA_DIR": str(self.home / pod / "data"),
            "BANKD_LISTEN__ADDRESS": self.addresses[pod],
            "BANKD_LISTEN__HTTP": self.pages[pod],
            "BANKD_LISTEN__HTTP_HOSTS": "localhost",
            "BANKD_STORAGE__SEGMENT_SIZE": "1MiB",
        }
        words = [f"{name}={value}" for name, value in variables.items()]
        (self.home / pod).mkdir()
        (self.home / f"{pod}.env").write_text(f"export {shlex.join(words)}\n")
        arguments = [self.as_here(word) for word in container["args"]]
        log_path = self.home / f"{pod}.log"
        return Process(pod, arguments, self.home / "config/bankd.toml", log_path, self.addresses[pod], ("env", *words))

    def type(self, text):
        environ = {"PATH": f"{self.bin}:{os.environ['PATH']}", "HOME": str(self.home), "NO_COLOR": "1"}
        words = ["bash", "-ec", self.as_here(text)]
        done = subprocess.run(words, cwd=self.home, env=environ, capture_output=True, text=True, timeout=2 * GIVE_UP_S)
        return done.returncode, done.stdout + done.stderr

    def must(self, text):
        code, said = self.type(text)
        assert code == Exit.OK, f"{text}\n{said}"
        return said

    def probe(self, pod, path):
        connection = HTTPSConnection(self.pages[pod], context=ssl._create_unverified_context(), timeout=GIVE_UP_S)
        try:
            connection.request("GET", path)
            return connection.getresponse().read().decode()
        except OSError:
            return ""
        finally:
            connection.close()

    def wait_for(self, words, *pods):
        wait_until(f"{pods} say {words!r}", lambda: all(words in self.probe(pod, "/readyz") for pod in pods))

    def start(self, *pods):
        for pod in pods:
            self.processes[pod].start()

    def stop(self):
        for process in self.processes.values():
            if process.running:
                process.kill()

    def lose(self, *pods):
        """The pods come back with empty volumes."""
        for pod in pods:
            self.processes[pod].kill()
            shutil.rmtree(self.home / pod / "data")
        self.start(*pods)

    def client(self):
        token = (self.home / "admin.token").read_text().strip()
        ca = self.home / "certs/ca.pem"
        return SyncBankClient(list(self.addresses.values()), ca=ca, token=token, timeout_s=GIVE_UP_S)

    def require_the_bank(self):
        self.wait_for("ok\n", *PODS)
        self.must(HEALTH)
        with self.client() as client:
            assert client.get_balance("alice").balance == 100


@pytest.fixture
def pods(tmp_path):
    pods = Pods(tmp_path)
    yield pods
    pods.stop()


@pytest.fixture
def bank(pods):
    pods.start(*PODS)
    pods.must(BEGIN)
    pods.wait_for("ok\n", *PODS)
    with pods.client() as client:
        client.create_account("alice", initial_balance=100)
    pods.must(BANKCTL.format("audit"))  # Then every pod has the account.
    return pods


@pytest.mark.nightly
def test_pods_are_alive_and_not_ready_until_the_command_which_needs_all_and_may_be_repeated(pods):
    pods.start("bank-0", "bank-1")
    pods.wait_for(f"waits for {pods.addresses['bank-2']}", "bank-0")
    code, said = pods.type(BEGIN)
    assert (code, f"waits for {pods.addresses['bank-2']}" in said) == (Exit.UNAVAILABLE, True), said
    pods.start("bank-2")
    pods.wait_for("waits for `bankd begin ", *PODS)
    assert pods.probe("bank-0", "/livez") == "ok\n"
    for words in "cluster status", "cluster health":
        code, said = pods.type(BANKCTL.format(words))
        assert (code, "WAITS_TO_BEGIN" in said, "waits for `bankd begin " in said) == (Exit.UNAVAILABLE, True, True), (
            said
        )
    pods.must(f"{BEGIN} & first=$!; {BEGIN.replace('bank-0', 'bank-1')}; wait $first")
    pods.must(HEALTH)
    assert pods.must(BEGIN) == "bank-0 has data already. Nothing was changed.\n"


@pytest.mark.nightly
def test_one_lost_volume_is_replaced(bank):
    bank.lose("bank-2")
    bank.wait_for("replace-node bank-2", "bank-2")
    status = bank.must(BANKCTL.format("cluster status"))
    assert re.search(r"^bank-2\t\S+\twaiting\t.*replace-node bank-2$", status, re.MULTILINE | re.DOTALL), status
    for words in "cluster health", "audit":
        code, said = bank.type(BANKCTL.format(words))
        assert (code, "bank-2 has no data" in said) == (Exit.UNHEALTHY, True), said
    bank.must(command("Lost volumes", "replace-node"))
    bank.require_the_bank()


@pytest.mark.nightly
def test_two_lost_volumes_refuse_the_command_and_the_survivor_continues(bank):
    bank.lose("bank-1", "bank-2")
    code, said = bank.type(BEGIN.replace("bank-0", "bank-1"))
    assert (code, "NOT_BEGUN" in said) == (Exit.UNAVAILABLE, True), said
    bank.stop()
    bank.must(command("Lost volumes", "force-new-cluster"))
    bank.start(*PODS)
    wait_until("both are listed", lambda: bank.type(BANKCTL.format("cluster members"))[1].count("not a member") == 2)
    bank.must(command("Lost volumes", "add-node"))
    bank.require_the_bank()


@pytest.mark.nightly
def test_three_lost_volumes_wait_for_the_restore_and_a_later_loss_is_recovered(bank):
    bank.must(BANKCTL.format("snapshot save ../backup.snap"))
    bank.lose(*PODS)
    bank.wait_for("or else for a restore", *PODS)
    bank.stop()
    bank.must(re.search(r"^\$ (for n in .*sh -ec .*?done)$", section_of(PAGES, "Restore"), re.M | re.S)[1])
    bank.start(*PODS)
    bank.require_the_bank()
    bank.processes["bank-2"].kill()
    shutil.rmtree(bank.home / "bank-2/data")
    recover = "bankd recover /etc/bank-cluster/config/bankd.toml --yes --token-file ../admin.token"
    bank.must(f"kubectl -n bank exec bank-2 -- {recover}")
    bank.start("bank-2")
    bank.require_the_bank()
