"""Give nodes TLS, and connect to them."""

import attrs

from bankd.base.config.settings import TlsSection
from bankd.server.node.io.tls_stream import TlsStream, do_now
from bankd.testing.in_process.world import CLUSTER
from bankd.wire.frames import FrameKind
from bankd.wire.hello import decode_hello, encode_hello
from bankd.wire.refusal_codec import decode_refusal
from bankd.wire.tls.session import TlsSession
from tests.faults.in_process.harness.caller import Caller
from tests.faults.in_process.harness.world import NODES
from tests.wire.tls.certificates import node


def secure(world, certificates, mode, *node_ids):
    """From its next start on, a node has this mode."""
    for node_id in node_ids or NODES:
        files = certificates.issue(node(node_id, CLUSTER))
        host, tls = world.hosts[node_id], TlsSection(files.certificate, files.key, files.ca, mode)
        host.config = attrs.evolve(host.config, tls=tls)


async def dial_tls(world, credentials, node_id):
    """Connect with TLS, and say nothing."""
    stream = (await world.connect(node_id)).stream
    session = TlsSession(credentials.dialing, dials=True)
    encrypted = TlsStream(stream, session)
    await encrypted.do_handshake(do_now)
    return Caller(encrypted)


async def greet(caller, hello):
    """The reason why a node refuses this Hello; empty if it accepts it."""
    await caller.stream.send_all(encode_hello(hello))
    frame = await caller.receive()
    if frame.kind is FrameKind.ERROR:
        return decode_refusal(frame.body).reason
    caller.hello = decode_hello(frame)
    return ""
