"""The published .proto files, compiled as users in any language do it: `protoc -I proto`."""

import subprocess
import sys

import pytest
from grpc_tools import protoc as compiler  # type: ignore[import-untyped]

from tests import ROOT

PROTO = ROOT / "proto"
FILES = sorted(str(path.relative_to(PROTO)) for path in PROTO.rglob("*.proto"))

# Everything that a program needs for both services, and one call's request made with it.
CLIENT_FILES = ("bank.proto", "ledger.proto", "bankd/pb/bank.proto")
PROGRAM = """
import bank_pb2, ledger_pb2, ledger_pb2_grpc
assert ledger_pb2_grpc.LedgerServiceStub
print(ledger_pb2.GetAccountRequest(account=bank_pb2.AccountId(id="rent")).SerializeToString().hex())
"""


def protoc(*arguments):
    """It writes what is wrong to stderr, which pytest shows."""
    assert compiler.main(["protoc", *arguments]) == 0


@pytest.mark.parametrize("file", FILES)
def test_each_file_compiles_by_itself(file, tmp_path):
    protoc(f"-I{PROTO}", f"--descriptor_set_out={tmp_path / 'set'}", file)


@pytest.mark.slow
def test_generated_python_code_works_without_our_package(tmp_path):
    protoc(f"-I{PROTO}", f"--python_out={tmp_path}", f"--grpc_python_out={tmp_path}", *CLIENT_FILES)
    for package in (tmp_path / "bankd", tmp_path / "bankd" / "pb"):
        (package / "__init__.py").touch()  # hides ours, which is installed here
    command = [sys.executable, "-c", PROGRAM]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (0, "0a060a0472656e74\n"), done.stderr
