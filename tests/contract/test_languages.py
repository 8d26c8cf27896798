"""The programs in clients/: made with the commands in their first lines, and run against a bank."""

import os
import re
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import pytest
from google.rpc import error_details_pb2, status_pb2

from bankd.pb import bank_pb2, bank_pb2_grpc
from tests.client.fake_server import NeverAnswer
from tests.contract.node_js import ROOT
from tests.requirements import check_marks, lacks
from tests.server.gateway.harness.threaded import GatewayThread

PAGE = ROOT / "docs/guide/grpc.md"
BUILD_SECONDS_MAX = 600  # of a compiler that has compiled nothing before, on a busy machine
RUN_SECONDS_MAX = 120
FILES = ("go/pay.go", "java/Pay.java", "rust/src/main.rs")

GO_LIBRARIES = "/usr/share/gocode"  # Debian's: its Go finds them without modules
# By name: with every library of the folder, Java takes seconds to start.
JARS = """grpc-api grpc-context grpc-core grpc-netty grpc-protobuf grpc-protobuf-lite grpc-stub protobuf guava gson
    perfmark-api netty-buffer netty-codec netty-codec-http netty-codec-http2 netty-common netty-handler
    netty-handler-proxy netty-resolver netty-transport netty-transport-native-unix-common
    geronimo-annotation-1.3-spec"""
JAVA_LIBRARIES = [f"/usr/share/java/{name}.jar" for name in JARS.split()]
RUST_LIBRARIES = os.environ.get("RUST_LIBRARIES", "/usr/share/cargo/registry")  # Debian's, since version 13

# Programs and files that tell whether the packages are there. `.ci/run` installs the same packages.
NEEDED = {
    "go": (
        "protoc",
        "go",
        "protoc-gen-go",
        "protoc-gen-go-grpc",
        f"{GO_LIBRARIES}/src/github.com/golang/protobuf/proto/registry.go",
    ),
    "java": ("protoc", "javac", "grpc_java_plugin", *JAVA_LIBRARIES),
    "rust": ("protoc", "cargo", f"{RUST_LIBRARIES}/tonic-build-0.12.3"),
}
PACKAGES = {
    "go": """protobuf-compiler golang-go protoc-gen-go protoc-gen-go-grpc golang-google-grpc-dev
        golang-google-genproto-dev golang-github-golang-protobuf-1-5-dev""",
    "java": """protobuf-compiler default-jdk-headless protobuf-compiler-grpc-java-plugin libgrpc-java libprotobuf-java
        libnetty-java libguava-java libgoogle-gson-java libperfmark-java libgeronimo-annotation-1.3-spec-java""",
    "rust": "protobuf-compiler cargo librust-tonic-dev librust-tonic-build-dev librust-rand-dev",
}

# Runs Pay in a thread that was interrupted before.
INTERRUPTED = """
class PayInterrupted {
    public static void main(String[] arguments) throws Exception {
        Thread.currentThread().interrupt();
        Pay.main(arguments);
    }
}
"""


def run(*command, folder, limit_s=RUN_SECONDS_MAX, exit_code=0):
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=limit_s, check=False)
    assert done.returncode == exit_code, done.stdout + done.stderr
    return done.stdout


def make_stubs(language, folder):
    """With the command in the program's header, in a folder that has proto/."""
    (folder / "proto").symlink_to(ROOT / "proto")
    [source] = [ROOT / "clients" / file for file in FILES if file.startswith(language)]
    command = re.search(rf"protoc -I proto --{language}_out=.*", source.read_text())
    run("sh", "-c", command[0], folder=folder)


@pytest.fixture(scope="session")
def go_program(tmp_path_factory):
    place = tmp_path_factory.mktemp("go")
    folder = place / "src" / "pay"
    folder.mkdir(parents=True)
    make_stubs("go", folder)
    shutil.copy(ROOT / "clients" / "go" / "pay.go", folder)
    paths = ["GO111MODULE=off", f"GOPATH={place}:{GO_LIBRARIES}"]
    run("env", *paths, "go", "build", "-o", "pay", ".", folder=folder, limit_s=BUILD_SECONDS_MAX)
    return [str(folder / "pay")]


@pytest.fixture(scope="session")
def java_program(tmp_path_factory):
    folder = tmp_path_factory.mktemp("java")
    make_stubs("java", folder)
    shutil.copy(ROOT / "clients" / "java" / "Pay.java", folder)
    (folder / "PayInterrupted.java").write_text(INTERRUPTED)
    sources = [str(path) for path in folder.rglob("*.java")]
    libraries = ":".join(JAVA_LIBRARIES)
    run("javac", "-proc:none", "-cp", libraries, "-d", "classes", *sources, folder=folder, limit_s=BUILD_SECONDS_MAX)
    return ["java", "-cp", f"{folder}/classes:{libraries}", "Pay"]


@pytest.fixture(scope="session")
def rust_program(tmp_path_factory):
    folder = shutil.copytree(ROOT / "clients" / "rust", tmp_path_factory.mktemp("rust") / "pay")
    (folder / "proto").symlink_to(ROOT / "proto")
    settings = [
        "source.crates-io.replace-with='debian'",
        f"source.debian.directory='{RUST_LIBRARIES}'",
        "profile.dev.debug=false",
    ]
    run(
        "cargo",
        "build",
        "--offline",
        *[f"--config={one}" for one in settings],
        folder=folder,
        limit_s=BUILD_SECONDS_MAX,
    )
    return [str(folder / "target" / "debug" / "pay")]


@pytest.fixture(params=["go", "java", "rust"])
def program(request):
    """The command that runs it."""
    for name in NEEDED[request.param]:
        check_marks(name)
    if not all(shutil.which(name) or Path(name).exists() for name in NEEDED[request.param]):
        packages = " ".join(PACKAGES[request.param].split())
        lacks(f"a program or library is missing (on Debian: apt-get install {packages})")
    return request.getfixturevalue(f"{request.param}_program")


def pay(program, address, *bill, exit_code=0):
    return run(*program, address, *bill, folder=ROOT, exit_code=exit_code)


@pytest.mark.nightly
@pytest.mark.tools
def test_program_pays_once_whatever_its_locale(program, bank, gateway_address, name):
    source, target = f"{name}-a", f"{name}-b"
    bank.create(source, 100)
    bank.create(target)
    bill = [gateway_address, source, target, "30", f"{name}-März"]
    subprocess.run(["env", "LC_ALL=C", *program, *bill], cwd=ROOT, capture_output=True, timeout=RUN_SECONDS_MAX)
    assert pay(["env", "LC_ALL=C.UTF-8", *program], *bill) == "paid\n"
    assert bank.balance(target).balance == 30


@pytest.mark.nightly
@pytest.mark.tools
def test_program_pays_once_though_it_is_run_twice(program, bank, gateway_address, name):
    source, target = f"{name}-a", f"{name}-b"
    bank.create(source, 100)
    bank.create(target)
    for _ in range(2):
        assert pay(program, gateway_address, source, target, "60", name) == "paid\n"
    assert bank.balance(target).balance == 60
    refused = pay(program, gateway_address, source, target, "60", f"{name}-2", exit_code=1)
    assert refused == "refused: COMMITTED_INSUFFICIENT_FUNDS\n"
    conflict = pay(program, gateway_address, source, target, "61", name, exit_code=1)
    assert conflict.startswith(
        "not paid: the id belongs to another bill, which may be paid. Take no new id before you know: "
    )
    assert pay(program, gateway_address, source, target, "0", f"{name}-3", exit_code=1).startswith("not paid: ")


@pytest.mark.nightly
@pytest.mark.tools
def test_program_sends_the_same_id_again_when_it_got_no_answer(program, node):
    node.script(NeverAnswer(apply=True))
    with GatewayThread((node.address,)) as gateway:
        assert pay(program, gateway.address, "a", "b", "60", "t") == "paid\n"
    assert node.tx_id_counts["t"] == 2
    assert node.bank.ledger.transfer_count == 1


class RefusingBank(bank_pb2_grpc.BankServiceServicer):
    """Refuses each try with an error that has details, as a gateway's errors do."""

    def __init__(self, code):
        self._code = code

    def Transfer(self, request, context):
        status = status_pb2.Status(code=self._code.value[0], message="not now")
        status.details.add().Pack(error_details_pb2.ErrorInfo(reason=self._code.name))
        context.set_trailing_metadata([("grpc-status-details-bin", status.SerializeToString())])
        context.abort(self._code, status.message)


def pay_at(program, servicer, exit_code):
    server = grpc.server(ThreadPoolExecutor(1))
    bank_pb2_grpc.add_BankServiceServicer_to_server(servicer, server)
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    try:
        return pay(program, f"127.0.0.1:{port}", "a", "b", "60", "t", exit_code=exit_code)
    finally:
        server.stop(None).wait()


@pytest.mark.nightly
@pytest.mark.tools
@pytest.mark.parametrize("code", ["UNAVAILABLE", "UNAUTHENTICATED", "FAILED_PRECONDITION"])
def test_program_says_perhaps_paid_if_an_error_says_nothing_about_an_earlier_run(program, code):  # K11
    printed = pay_at(program, RefusingBank(grpc.StatusCode[code]), exit_code=6)
    assert printed.startswith("perhaps paid: run this again with the same id: ")


class NewerBank(bank_pb2_grpc.BankServiceServicer):
    """Its transfers can end in a way that no program knows today."""

    def Transfer(self, request, context):
        return bank_pb2.TransferResponse(status=99)


@pytest.mark.nightly
@pytest.mark.tools
def test_program_says_perhaps_paid_if_it_does_not_know_the_status(program):
    printed = pay_at(program, NewerBank(), exit_code=6)
    assert printed == "perhaps paid: send it again with the same id from a newer program: status 99\n"


@pytest.mark.nightly
@pytest.mark.tools
@pytest.mark.parametrize("program", ["java"], indirect=True)
def test_program_says_perhaps_paid_if_it_is_interrupted_after_it_sent_the_bill(program, gateway_address, name):
    interrupted = [*program[:-1], "PayInterrupted"]
    printed = pay(interrupted, gateway_address, f"{name}-a", f"{name}-b", "60", name, exit_code=6)
    assert printed.startswith("perhaps paid: run this again with the same id: ")


def test_page_links_the_programs_that_are_tested():
    page = PAGE.read_text()
    missing = [file for file in FILES if f"](../../clients/{file})" not in page]
    assert missing == []
