"""One driver for each client that docs/reference/rules.md is tested with.

They take the same calls, and give answers of the same shape.
"""

import base64
import json
import subprocess
from functools import cache
from typing import ClassVar

import attrs
import grpc
from google.protobuf import json_format
from google.rpc import error_details_pb2, status_pb2
from grpc_status import rpc_status

from bankd.client import AtLeast, Bounded, Linearizable, Stale, SyncBankClient, TransferRequest
from bankd.errors import AccountExists, BankError, IdConflict, LimitExceeded, TransferRefused
from bankd.pb import bank_pb2, bank_pb2_grpc, ledger_pb2, ledger_pb2_grpc
from bankd.types import TransferStatus
from tests import ROOT
from tests.contract.contract_cases import Refused
from tests.contract.node_js import PACKAGE


@attrs.frozen
class Place:
    """A bank with its two doors. `ca` "" means plain text; `tokens` are by role."""

    gateway: str
    node: str
    ca: str = ""
    tokens: dict[str, str] = attrs.field(factory=dict)
    timeout_s: float = 60.0  # of the clients that have a limit of their own


# gRPC


def refused(code, message, status):
    """The parts of a gRPC error, which must have an ErrorInfo."""
    info, retry = error_details_pb2.ErrorInfo(), error_details_pb2.RetryInfo()
    assert any(detail.Unpack(info) for detail in status.details), f"no ErrorInfo: {code} {message}"
    assert info.domain == "bank.v1"
    retryable = any(detail.Unpack(retry) for detail in status.details)
    return Refused(code, info.reason, (message,), dict(info.metadata), retryable)


class Grpcio:
    """Python's gRPC library."""

    def __init__(self):
        self._stubs = cache(self._connect)
        self._channels = []

    def close(self):
        for channel in self._channels:
            channel.close()

    def _connect(self, address, ca):
        with_tls = ca and grpc.ssl_channel_credentials(ca.read_bytes())
        channel = grpc.secure_channel(address, with_tls) if with_tls else grpc.insecure_channel(address)
        self._channels.append(channel)
        return bank_pb2_grpc.BankServiceStub(channel), ledger_pb2_grpc.LedgerServiceStub(channel)

    def call(self, place, call):
        stub = next(stub for stub in self._stubs(place.gateway, place.ca) if hasattr(stub, call.method))
        module = bank_pb2 if hasattr(bank_pb2, f"{call.method}Request") else ledger_pb2
        request = json_format.ParseDict(call.request, getattr(module, f"{call.method}Request")())
        token = place.tokens.get(call.caller)
        try:
            answer = getattr(stub, call.method)(
                request, metadata=[("authorization", f"Bearer {token}")] if token else []
            )
        except grpc.RpcError as error:
            return refused(error.code().name, error.details(), rpc_status.from_call(error) or status_pb2.Status())
        return json_format.MessageToDict(
            answer, preserving_proto_field_name=True, always_print_fields_with_no_presence=True
        )


class NodeJs:
    """A program for Node.js that makes the calls, in a process of its own."""

    program: ClassVar[str]

    def __init__(self):
        command = ["node", str(ROOT / "tests/contract" / self.program), str(PACKAGE), str(ROOT / "proto")]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def close(self):
        self._process.communicate()

    def call(self, place, call):
        line = {
            "method": call.method,
            "request": call.request,
            "address": place.gateway,
            "ca": str(place.ca),
            "token": place.tokens.get(call.caller),
            "timeout_ms": place.timeout_s * 1000,
        }
        print(json.dumps(line), file=self._process.stdin, flush=True)
        return self.read(json.loads(self._process.stdout.readline()))


class GrpcJs(NodeJs):
    """Node.js's gRPC library."""

    program = "contract_grpc_js.mjs"

    def read(self, result):
        if "answer" in result:
            return result["answer"]
        status = status_pb2.Status.FromString(base64.b64decode(result["details"]))
        return refused(result["code"], result["message"], status)


class TypeScript(NodeJs):
    """Our own client for Node.js."""

    program = "contract_typescript.mjs"

    def read(self, result):
        if "refused" not in result:
            return result
        error = result["refused"]
        return Refused(names=(error.pop("message"),), **error)


# The nodes' own protocol


class OwnProtocol:
    """SyncBankClient. It keeps messages of answers to itself, and raises what the ledger refused."""

    def __init__(self):
        self._clients = cache(self._connect)
        self._opened = []

    def close(self):
        for client in self._opened:
            client.close()

    def _connect(self, address, ca, token, timeout_s):
        client = SyncBankClient(address, ca=ca or None, token=token, timeout_s=timeout_s)
        self._opened.append(client)
        return client

    def call(self, place, call):
        client = self._clients(place.node, place.ca, place.tokens.get(call.caller, ""), place.timeout_s)
        try:
            return getattr(self, call.method)(client, call.request)
        except BankError as error:
            return Refused(error.code.name, error.reason, (str(error),), dict(error.metadata), error.retryable)

    def CreateAccount(self, client, request):
        request_id = request.get("request_id", {}).get("id")
        try:
            opened = client.create_account(
                request["account"]["id"], initial_balance=int(request["initial_balance"]), tx_id=request_id
            )
        except (AccountExists, LimitExceeded) as error:
            is_repeated = "nothing moved now" in str(error)
            return {"success": False, "limit_exceeded": isinstance(error, LimitExceeded), "repeated": is_repeated}
        return {"success": True, "repeated": opened.repeated}

    def GetBalance(self, client, request):
        found = client.get_balance(request["account"]["id"], read=read_mode(**request.get("read", {})))
        return {"balance": str(found.balance)}

    def GetAccount(self, client, request):
        return {"account": client.get_account(request["account"]["id"]).to_dict()}

    def ListAccounts(self, client, request):
        fields = dict(request)
        return client.list_accounts(page_token=fields.pop("after", ""), **fields).to_dict()

    def Transfer(self, client, request):
        ids = [request[name]["id"] for name in ("from", "to", "client_tx_id")]
        texts = {name: request[name] for name in ("memo", "reference", "reverses") if name in request}
        amount = int(request["amount"])
        if "reverses" in texts:  # `reverse` finds the accounts itself
            [found] = client.transfer_many([TransferRequest(*ids[:2], amount, ids[2], **texts)])
        else:
            found = client.try_transfer(*ids[:2], amount, tx_id=ids[2], **texts)
        if found.error is not None and not isinstance(found.error, TransferRefused):
            raise found.error
        return {**found.to_dict(), "missing": list(found.missing)}

    def GetTransferStatus(self, client, request):
        tx_id = request["client_tx_id"]["id"]
        found = client.get_transfer_status(tx_id)
        if found is None:
            return Refused("NOT_FOUND", "TRANSFER_NOT_FOUND", (tx_id,))
        ids = {"from": {"id": found.source}, "to": {"id": found.target}, "missing": list(found.missing)}
        return {**found.to_dict(), **ids}

    def ListTransfers(self, client, request):
        conditions = {**request, "statuses": [TransferStatus[name] for name in request.get("statuses", ())]}
        return client.list_transfers(conditions.pop("account")["id"], **conditions).to_dict()

    def ListChanges(self, client, request):
        page = client.list_changes(request["account"]["id"], after=request["after"])
        changes = [
            {
                "opened": one.account and {"account": {"id": one.account.account}},
                "transfer": one.transfer and one.transfer.to_dict(),
            }
            for one in page.changes
        ]
        return {"changes": changes, "more": page.more}

    def SubmitTransfers(self, client, request):
        columns = [request[name] for name in ("sources", "targets", "amounts", "client_tx_ids")]
        rows = client.transfer_many([TransferRequest(*row) for row in zip(*columns, strict=True)])
        outcomes = bytes([255 if isinstance(row.error, IdConflict) else row.status for row in rows])
        return {"outcomes": base64.b64encode(outcomes).decode()}


def read_mode(mode="LINEARIZABLE", max_age_ms="0", index="0"):
    modes = {"LINEARIZABLE": Linearizable(), "LEASE": Linearizable(), "STALE": Stale()}
    return modes.get(mode) or (Bounded(int(max_age_ms)) if mode == "BOUNDED" else AtLeast(int(index)))
