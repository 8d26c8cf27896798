"""A cluster with TLS and tokens, and calls to it."""

import attrs
import pytest

from bankd.base.config.settings import AuthSection
from bankd.core.ledger.commands import Leg, SubmitTransfers, Transaction
from bankd.core.ledger.queries import GetTransaction
from bankd.server.auth.callers import TOKEN_BYTES, hash_token, make_token
from bankd.server.auth.roles import Role
from bankd.testing.in_process.world import CLUSTER
from bankd.types import LegKind
from bankd.wire import client_codec as codec
from bankd.wire.frames import FrameKind
from bankd.wire.hello import Hello, PeerRole
from bankd.wire.methods import Method
from bankd.wire.refusal_codec import decode_refusal
from bankd.wire.transactions import transactions_request
from tests.faults.in_process.harness.world import NODES
from tests.server.node.io.encryption import dial_tls, greet, secure
from tests.wire.tls.certificates import Certificates, client

TOKENS = {role: make_token(bytes([number]) * TOKEN_BYTES) for number, role in enumerate(Role)}


@pytest.fixture
def certificates(tmp_path):
    return Certificates(tmp_path)


@pytest.fixture
def tokens(tmp_path):
    """A caller for each role. The teller may pay from `mine`, and has a certificate, too.

    The manager has the accounts that begin with `shop-`.
    """
    lines = [f'[{role.value}]\nrole = "{role.value}"\ntoken = "{hash_token(TOKENS[role])}"\n' for role in Role]
    file = tmp_path / "tokens.toml"
    text = "".join(lines).replace('role = "teller"\n', 'role = "teller"\naccounts = ["mine"]\n')
    file.write_text(text.replace('role = "manager"\n', 'role = "manager"\nprefixes = ["shop-"]\n'))
    return file


def protect(world, certificates, tokens, *, required=True):
    secure(world, certificates, "require")
    for host in world.hosts.values():
        host.config = attrs.evolve(host.config, auth=AuthSection(str(tokens), required))


async def connect(world, certificates, node_id, token="", name="nobody"):
    caller = await dial_tls(world, certificates.credentials(client(name, CLUSTER)), node_id)
    assert await greet(caller, Hello(PeerRole.CLIENT, CLUSTER, credentials=token.encode())) == ""
    return caller


async def reason(caller, method, body=b"", flags=0):
    """Why a call was refused; empty if it was not."""
    frame = await caller.call(method, body, flags=flags)
    return decode_refusal(frame.body).reason if frame.kind is FrameKind.ERROR else ""


def pay(*sources):
    rows = len(sources)
    tx_ids = [f"{'-'.join(sources)}-{row}" for row in range(rows)]
    return codec.encode_submit_transfers(*SubmitTransfers(tx_ids, sources, ["b"] * rows, [1] * rows).columns)


CREATE = Method.CREATE_ACCOUNT, codec.encode_create_account("a", 9, None)


async def wait_version(world, version):
    await world.wait_until(lambda: min(world.node(name).replica.raft.committed_version for name in NODES) >= version)


def submit(tx_id, *legs):
    return Method.SUBMIT_TRANSACTIONS, transactions_request([Transaction(tx_id, legs)]).SerializeToString()


def opening(account, **settings):
    return Leg(LegKind.OPEN, account, values=settings)


def forced(source, target, **texts):
    return Leg(LegKind.TRANSFER, source, target, 5, {"force": True, **texts})


def callers_of(world, tx_id):
    """The caller on each row of a transaction, which must be the same on all nodes."""
    found = [node.replica.ledger.read(GetTransaction(tx_id)).rows for node in world.running()]
    [callers] = {tuple(row.optional.get("caller", "") for row in rows) for rows in found}
    return callers
