"""A real node that requires TLS and tokens, and a gateway before it: what callers with and without rights see."""

import re
import ssl
from contextlib import contextmanager

import attrs
import grpc

from bankd.local import LocalCluster, Process
from bankd.server.auth.callers import TOKEN_BYTES, hash_token, make_token
from bankd.server.auth.roles import Role
from tests.server.gateway.harness.process import GatewayProcess, free_address
from tests.server.grpc.helpers import SERVING, watch
from tests.waiting import whole_log
from tests.wire.tls.certificates import Certificates, client, node

TOKENS = {role: make_token(bytes([number]) * TOKEN_BYTES) for number, role in enumerate(Role)}
TENANT = make_token(b"t" * TOKEN_BYTES)
UNKNOWN_TOKEN = make_token(b"?" * TOKEN_BYTES)
GATEWAY = client("gateway")
HOSTS = ("localhost", "127.0.0.1")
CALLERS = "".join(f'[{role.value}]\nrole = "{role.value}"\ntoken = "{hash_token(TOKENS[role])}"\n' for role in Role)
CALLER_OF_TENANT = f"""[acme]
role = "teller"
prefixes = ["acme:"]
read_prefixes = ["acme:"]
id_prefixes = ["acme-"]
token = "{hash_token(TENANT)}"
"""


@attrs.frozen
class Secured:
    """`tls_address` and `http_address` are on localhost, which is in the gateway's certificate.

    At `node_tls_address` the node serves gRPC itself.
    """

    address: str
    node_address: str
    node_tls_address: str
    tls_address: str
    http_address: str
    certificates: Certificates
    process: GatewayProcess
    node: Process

    @property
    def ca(self):
        return self.certificates.ca

    def renew_certificate(self):
        self.certificates.issue(GATEWAY, hosts=HOSTS)

    def shown_certificate(self):
        host, port = self.tls_address.split(":")
        return ssl.get_server_certificate((host, int(port)), ca_certs=str(self.ca))

    def channel(self, token=""):
        """A channel over TLS. Without a token its calls have none."""
        credentials = grpc.ssl_channel_credentials(self.ca.read_bytes())
        if token:
            credentials = grpc.composite_channel_credentials(credentials, grpc.access_token_call_credentials(token))
        return grpc.secure_channel(self.tls_address, credentials)


@contextmanager
def run_secured(folder):
    """The teller and the manager may pay from the account `mine`, and open accounts.

    At the end, no token that any test has sent may be in a log.
    """
    certificates = Certificates(folder)
    tokens = folder / "tokens.toml"
    tokens.write_text(
        re.sub(r'"(teller|manager)"\n', r'\g<0>accounts = ["mine", "@opening"]\n', CALLERS) + CALLER_OF_TENANT
    )
    node_tls_address = free_address().replace("127.0.0.1", "localhost")
    settings = {
        "tls": tls_section(certificates.issue(node("n1"), hosts=HOSTS)),
        "auth": f'tokens = "{tokens}"',
        "listen": f'grpc_tls = "{node_tls_address}"',
    }
    gateway_files = certificates.issue(GATEWAY, hosts=HOSTS)
    with LocalCluster(folder / "cluster", nodes=1, name="main", settings=settings) as cluster:
        [process] = cluster.nodes.values()
        process.start()
        tls_address, http_address = (free_address().replace("127.0.0.1", "localhost") for _ in range(2))
        gateway_settings = f'listen_tls = "{tls_address}"\nhttp = "{http_address}"\n[tls]\n{tls_section(gateway_files)}'
        gateway_settings += '\n[listen]\nhttp_hosts = ["Gateway.example."]'
        with GatewayProcess(folder, cluster.endpoints, settings=gateway_settings) as gateway:
            with gateway.channel() as channel:
                assert SERVING in watch(channel)  # a leader is known
            yield Secured(
                gateway.address,
                process.address,
                node_tls_address,
                tls_address,
                http_address,
                certificates,
                gateway,
                process,
            )
    for ended in (process, gateway):
        assert not [token for token in (*TOKENS.values(), TENANT, UNKNOWN_TOKEN) if token in whole_log(ended)]


def tls_section(files):
    return f'ca = "{files.ca}"\ncertificate = "{files.certificate}"\nkey = "{files.key}"'
