"""Check the options of a client, and read them from a URL such as bank://host:port,host:port/cluster?timeout=2s.

This module also has the protocols through which a client reaches an embedded bank (`bankd.embedded`).
"""

import re
import sys
from collections.abc import Callable, Mapping, Sequence
from os import PathLike
from time import time_ns
from typing import TYPE_CHECKING, Any, Final, Protocol, runtime_checkable

import attrs

from bankd.base.text import address
from bankd.base.text.address import join_address
from bankd.base.text.units import SECONDS_PER_UNIT, parse_quantity
from bankd.client.core.arguments import read_mode
from bankd.client.core.known_cluster import KnownCluster
from bankd.client.core.outages import Outages
from bankd.client.retry import RetryPolicy
from bankd.client.toolkit.arguments import check_id_prefix, seconds
from bankd.client.toolkit.tokens import Token, hidden
from bankd.errors import CertificateUnusable, Refusal, without_tokens
from bankd.types import LINEARIZABLE, ReadMode, Stale

FilePath = str | PathLike[str]

DEFAULT_ENDPOINT: Final = "127.0.0.1:7401"
DEFAULT_PORT: Final = 7401
TIMEOUT_S: Final = 5.0  # covers every try; an election takes 1 to 2 s, so one failover fits in
IN_FLIGHT_MAX: Final = 256  # calls that may wait for answers at the same time
BATCH_SIZE: Final = 1000  # rows of one request of transfer_many
# A stale read for facts that only a restore can change, such as an account's currency. A leaderless node may be left
# over from before a restore, so until the client has pinned a cluster id, such a node gets a linearizable read instead.
# core/calls.py recognizes this object by identity.
GLANCE: Final = Stale()
ONE_TRY: Final = RetryPolicy(tries_max=1)


if TYPE_CHECKING:
    from socket import socket

    from bankd.client.core.pending import ClientCall
    from bankd.core.ledger.queries import BalanceFound
    from bankd.wire.hello import Hello
    from bankd.wire.methods import Method
    from bankd.wire.tls.credentials import Credentials  # programs without TLS never load OpenSSL


class LocalInbox(Protocol):
    """An in-process channel to a local node, which is faster than a socket."""

    def post(self, call: "ClientCall[Any]", deadline_s: float) -> Callable[[float], object] | None:
        """Send a call, or return None if it needs a socket.

        Return a function that waits for at most so many seconds. It returns a `Refusal`, an answer for
        `ClientCall.result_of`, or None if neither has come.
        """

    def note_socket_use(self) -> None:
        """Tell the node that bytes wait on one of its sockets."""

    def peek_balance(self, account: str) -> "tuple[BalanceFound, int] | None":
        """Return a linearizable balance and its log index without waiting, or None if that needs a call."""


class LocalNode(Protocol):
    """A node in the client's own process (`bankd.embedded`). Connections to its address do not use the network."""

    @property
    def address(self) -> str: ...

    @property
    def inbox(self) -> LocalInbox | None: ...

    @property
    def client_features(self) -> int:
        """The bits for the client's Hello, which say whether its calls wait for the backup."""

    def clock_ns(self) -> int:
        """Return the time of the node's clock, in nanoseconds since 1970 UTC."""

    def check(self) -> None:
        """Raise Unavailable, with the cause, if the node takes no calls from this process."""

    def connect(self) -> "socket":
        """Return a non-blocking socket that is connected to the node. Raises as `check`, or OSError. Never waits."""

    def note_answer(self, method: "Method", body: bytes) -> None:
        """Take note of what the bank has acknowledged. Raises ProtocolError if the body is malformed."""


@runtime_checkable
class SharedFolder(LocalNode, Protocol):
    """An embedded bank whose data directory several processes have opened. Any one of them may host the node."""

    @property
    def host(self) -> str:
        """The process that the client has last connected to, in words for a message."""

    def check_host(self, hello: "Hello") -> None:
        """Raise HandshakeRefused unless this node is the bank that the client has opened, with all its writes."""

    def explain_silence(self) -> Refusal:
        """Return why calls get no answer at present. The refusal is retryable."""


def _shared_folder(options: "ClientOptions") -> SharedFolder | None:
    return options.local_node if isinstance(options.local_node, SharedFolder) else None


def _load_credentials(options: "ClientOptions") -> "Credentials | None":
    """Load the files for TLS, or return None for plain text. Raises ValueError if one is missing or unusable."""
    ca, certificate, key = options.ca, options.certificate, options.key
    if ca is None:
        if certificate is not None or key is not None:
            raise ValueError("a certificate needs the CA of the cluster, too: give ca")
        return None
    if (certificate is None) != (key is None):
        raise ValueError("certificate and key belong together: give both, or none")
    from bankd.wire.tls.credentials import CertificateFiles, Credentials

    try:
        return Credentials(CertificateFiles(*[str(path or "") for path in (ca, certificate, key)]))
    except CertificateUnusable as error:
        why = without_tokens(str(error))
    raise ValueError(why)  # This is outside `except`, so that the first error, which may show a token, is not chained.


def _new_outages(options: "ClientOptions") -> Outages:
    """Return a new record of outages. They are not logged for an unshared embedded node, which logs its own."""
    return Outages(is_logged=options.local_node is None or options.shared_folder is not None)


def new_known_cluster(options: "ClientOptions") -> KnownCluster:
    """Return the initial `KnownCluster` of a client that has not connected yet."""
    node = options.local_node
    features = 0 if node is None else node.client_features
    return KnownCluster(
        options.cluster or "", is_local=node is not None, features=features, addresses=options.endpoints
    )


def _wall_clock(options: "ClientOptions") -> Callable[[], int]:
    return time_ns if options.local_node is None else options.local_node.clock_ns


def _time_limit(timeout_s: float) -> float:
    return seconds("timeout_s", timeout_s)


def _read_mode(read: ReadMode) -> ReadMode:
    return read_mode(read, at_least=None, default=LINEARIZABLE)


def _refuse_token(what: str, text: str) -> None:
    """Raise ValueError if the text has a token. Later errors would repeat it, and a host name would go to DNS."""
    if without_tokens(text) != text:
        raise ValueError(f"{what} must not contain a token (pass it as token=)")


def parse_endpoints(endpoints: str | Sequence[str]) -> tuple[str, ...]:
    """Return the addresses as host:port, in the given order and without duplicates.

    `endpoints` is one address, several separated by commas, or a sequence. A missing port means 7401.

    Raises:
      ValueError: there is no address, or one is invalid.
    """
    texts = endpoints.split(",") if isinstance(endpoints, str) else endpoints
    addresses = tuple(dict.fromkeys(join_address(*split_address(text.strip())) for text in texts))
    if not addresses:
        raise ValueError("no endpoint was given")
    return addresses


def split_address(text: str) -> tuple[str, int]:
    """Return the host and the port of "host", "host:port", "[v6]" or "[v6]:port". Raises ValueError."""
    _refuse_token("an endpoint", text)
    return address.split_address(text, DEFAULT_PORT)


@attrs.frozen
class ClientOptions:
    """The validated arguments of a client, which `SyncBankClient` documents, and the state that its connections share.

    `follow_leader` is false for a client that must speak only to the node that it was given. All clients that are made
    from these options share `known`, the pinned identity of their bank. So once one client is bound to a bank, all of
    them refuse other banks. They also share `outages`, the record of unresponsive nodes.

    Raises:
      ValueError: an endpoint, a limit, a certificate or the id prefix is invalid.
    """

    endpoints: tuple[str, ...] = attrs.field(converter=parse_endpoints)
    cluster: str | None = None
    timeout_s: float = attrs.field(default=TIMEOUT_S, converter=_time_limit, validator=attrs.validators.gt(0.0))
    retry: RetryPolicy = attrs.field(factory=RetryPolicy)
    read: ReadMode = attrs.field(default=LINEARIZABLE, converter=_read_mode)
    max_in_flight: int = attrs.field(default=IN_FLIGHT_MAX, validator=attrs.validators.ge(1))
    ca: FilePath | None = None
    certificate: FilePath | None = None
    key: FilePath | None = None
    token: Token = attrs.field(default=Token(""), converter=hidden)
    local_node: LocalNode | None = None
    follow_leader: bool = True
    needs_tokens: bool = False  # Refuse nodes that have no tokens (core/token_check.py).
    caller_role: str = ""  # A web server without a token limits its user to this role, and has this name recorded.
    caller_name: str = ""
    credentials: "Credentials | None" = attrs.field(default=attrs.Factory(_load_credentials, takes_self=True))
    clock_ns: Callable[[], int] = attrs.field(default=attrs.Factory(_wall_clock, takes_self=True))
    id_prefix: str = attrs.field(default="", converter=check_id_prefix)
    shared_folder: SharedFolder | None = attrs.field(init=False, default=attrs.Factory(_shared_folder, takes_self=True))
    outages: Outages = attrs.field(default=attrs.Factory(_new_outages, takes_self=True), repr=False)
    known: KnownCluster = attrs.field(default=attrs.Factory(new_known_cluster, takes_self=True), repr=False)

    def __attrs_post_init__(self) -> None:
        self.token.check()
        if self.token and self.credentials is None and not all(map(address.is_loopback, self.endpoints)):
            raise ValueError("a token is sent only with TLS, or to this machine: give ca, the CA of the cluster")

    def limit_s(self, timeout_s: float | None) -> float:
        """Return the timeout of a call: its own if it has one, and otherwise the client's."""
        return self.timeout_s if timeout_s is None else _time_limit(timeout_s)

    def for_watches(self) -> "ClientOptions":
        """Return these options for the connection that watches share.

        Each watch has one call in flight. With a limit, some watches would get no changes while the others wait.
        """
        return attrs.evolve(self, max_in_flight=sys.maxsize)

    def pinned_to(self, address: str, retry: RetryPolicy = ONE_TRY, *, any_bank: bool = False) -> "ClientOptions":
        """Return these options for a client that speaks only to the node at `address`. By default it tries once.

        A client pins the *bank number*, a hash of the bank's first account, and refuses a node that has another one.
        `any_bank` turns that check off, for requests such as a status, which a node without accounts must answer, too.
        """
        if self.shared_folder is not None:  # The address that the host process reports may belong to another bank.
            address = self.shared_folder.address
        outages = Outages(is_logged=False)  # The failure of one node is no outage of the bank.
        known = self.known.without_number() if any_bank else self.known
        return attrs.evolve(self, endpoints=address, retry=retry, follow_leader=False, outages=outages, known=known)


# URLs

SCHEME: Final = "bank"


def parse_url(url: str, **overrides: object) -> dict[str, Any]:
    """Return the keyword arguments that the URL stands for. `overrides` win over the URL.

    Raises:
      ValueError: the URL has another scheme, no host, a user name, or an unknown or invalid setting.
    """
    from urllib.parse import parse_qsl, unquote  # most programs do without it

    _refuse_token("a URL", url)
    # urllib expects one host. Given several IPv6 addresses in brackets, it would take only the first.
    # The pattern has the case-insensitive scheme, and then three groups: the hosts up to the first /, ? or #, the path
    # up to a ? or #, and the optional query after the ?. A fragment after # is ignored.
    parts = re.fullmatch(rf"(?i:{SCHEME})://([^/?#]*)([^?#]*)(?:\?([^#]*))?(?:#.*)?", url.strip())
    if parts is None:
        raise ValueError(f"{url!r} does not begin with {SCHEME}://")
    hosts, path, query = parts.groups("")
    if not hosts:
        raise ValueError(f"{url!r} names no host")
    if "@" in hosts:  # the message leaves the URL out, since it may hold a password
        raise ValueError(f"a {SCHEME}:// URL has no user name or password (leave out what stands before the @)")
    settings: dict[str, object] = {"endpoints": unquote(hosts)}
    if cluster := unquote(path).strip("/"):
        settings["cluster"] = cluster
    for name, text in parse_qsl(query, keep_blank_values=True):
        if name not in _SETTINGS:
            raise ValueError(f"{name!r} is not a setting of a URL; known are {', '.join(_SETTINGS)}")
        keyword, read = _SETTINGS[name]
        settings[keyword] = read(text)
    return settings | overrides


def _duration_s(text: str) -> float:
    if (duration_s := parse_quantity(text, SECONDS_PER_UNIT)) is None:
        raise ValueError(f"{text!r} is not a duration such as 2s or 150ms")
    return duration_s


def _count(text: str) -> int:
    if not text.isdecimal():
        raise ValueError(f"{text!r} is not a whole number such as 64")
    return int(text)


# For each query parameter of a URL: the client's keyword argument, and the parser of its value.
_SETTINGS: Final[Mapping[str, tuple[str, Callable[[str], object]]]] = {
    "timeout": ("timeout_s", _duration_s),
    "max_in_flight": ("max_in_flight", _count),
    "ca": ("ca", str),
    "certificate": ("certificate", str),
    "key": ("key", str),
    "id_prefix": ("id_prefix", str),
}
