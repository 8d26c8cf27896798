"""The settings of a node and a gateway: one class for each TOML section, one field for each key.

A field has the kind of its value, its default as TOML text, a sample and its help text. No other place describes a key.
The field has the key's name, followed by the unit if there is one (`heartbeat_s` holds the key `heartbeat` in seconds).

To add a key: add the field, use it, and run `make docs`.
"""

import tomllib
from collections.abc import Iterator, Mapping
from enum import Enum, unique
from typing import Any, Final

import attrs

from bankd.base.config import kinds
from bankd.base.config.kinds import Kind
from bankd.types import NodeId


@unique
class Role(Enum):
    """The process that reads the configuration. Each role requires other keys."""

    NODE = "node"
    GATEWAY = "gateway"


NEITHER: Final = frozenset[Role]()
NODE: Final = frozenset({Role.NODE})
GATEWAY: Final = frozenset({Role.GATEWAY})
BOTH: Final = NODE | GATEWAY


@attrs.frozen
class Setting:
    """The description of one key. `default` and `sample` are TOML text; a key without default is unset."""

    kind: Kind[Any]
    help: str
    default: str | None
    sample: str
    required_by: frozenset[Role]


def setting[T](
    kind: Kind[T],
    help: str,
    *,
    default: str | None = None,
    sample: str | None = None,
    required_by: frozenset[Role] = NEITHER,
) -> T:
    """Declare a key as a field. `sample` is the value in a file that `bankd init` writes, if it is not the default."""
    assert default or sample, f"a key needs a default or a sample: {help}"
    value = kind.unset if default is None else kind.parse(tomllib.loads(f"value = {default}")["value"])
    described = Setting(kind, help, default, sample or default or "", required_by)
    field: T = attrs.field(default=value, metadata={"setting": described})
    return field


@attrs.frozen
class NodeSection:
    """This node."""

    id: NodeId = setting(
        kinds.NODE_NAME,
        "The name of the node, unique in the cluster. It stays the same as long as the data directory exists.",
        sample='"n1"',
        required_by=NODE,
    )
    data_dir: str = setting(
        kinds.TEXT,
        "Folder for the log and the snapshots. The first start creates it with mode 0700. Only one process can use it at a time.",
        sample='"data/n1"',
        required_by=NODE,
    )
    role: str = setting(
        kinds.choice("voter", "learner"),
        "The role of the node after it is added to the cluster. A learner receives all data and serves reads, but never votes. Ignored for nodes listed in `bootstrap`.",
        default='"voter"',
    )
    labels: tuple[tuple[str, str], ...] = setting(
        kinds.LABELS,
        'Notes for operators, such as "zone=eu-1a". `bankctl cluster members` shows them.',
        default="[]",
    )
    create: bool = setting(
        kinds.FLAG,
        "Whether `bankd serve` starts with a missing or empty data directory. With false, a volume that is not mounted is an error, and the node exits.",
        default="true",
    )


@attrs.frozen
class ClusterSection:
    """The cluster of this node or gateway."""

    name: str = setting(
        kinds.CLUSTER_NAME,
        "The name of the cluster, the same for all nodes and gateways. Connections from another cluster are refused.",
        sample='"main"',
        required_by=BOTH,
    )
    bootstrap: Mapping[NodeId, str] = setting(
        kinds.NODES,
        "The first voters and their addresses, the same list on each of them. A node needs this or cluster.join.",
        sample='["n1=127.0.0.1:7401", "n2=127.0.0.1:7411", "n3=127.0.0.1:7421"]',
    )
    join: tuple[str, ...] = setting(
        kinds.SEEDS,
        "For a node that joins a running cluster: addresses of its members. One that answers is enough. "
        "Then the node waits until `bankctl cluster add-node` adds it.",
        default="[]",
    )
    manual_begin: bool = setting(
        kinds.FLAG,
        "Whether only `bankd begin` bootstraps the bank. A node without data then waits for that command, or to be "
        "added or replaced. Without this setting, a node with a configuration file bootstraps by itself only at its "
        "first start, and only if all its addresses are on loopback.",
        default="false",
    )
    lead_at_once: bool = setting(
        kinds.FLAG,
        "Whether a single node without cluster.join skips the election timeout at its start. Remove it before you add "
        "a node: the wait lets the others stop an old copy or an empty disk from becoming a second bank.",
        default="false",
    )
    backed_up: str = setting(
        kinds.ARCHIVE,
        'The archive that `bankctl backup run` ships this cluster to, such as "s3://acme/bank". Clients can then call '
        "`bank.backup.wait`, which only a shipper of this archive confirms. Set it on every node. A single node "
        "answers only with what this archive has, unless it is started with `--no-backup-wait`.",
        default="false",
    )


@attrs.frozen
class ListenSection:
    """The port for clients and for the other nodes."""

    address: str = setting(kinds.ADDRESS, "The address to listen on.", default='"127.0.0.1:7401"')
    advertise: str = setting(
        kinds.OPTIONAL_ADDRESS,
        'The address that others connect to, the same as in cluster.bootstrap. "" means listen.address. '
        "Required if that is every interface (0.0.0.0).",
        default='""',
    )
    allow_remote_plaintext: bool = setting(
        kinds.FLAG,
        "Allow plain text on another address than loopback. Traffic is then neither encrypted nor authenticated, so a node also needs auth.required to be false.",
        default="false",
    )
    http: str = setting(
        kinds.OPTIONAL_ADDRESS,
        "The address of the dashboard, and of /metrics, /status, /livez and /readyz (docs/operate/monitor.md). With [tls] they need "
        'https. "" means none.',
        default='""',
    )
    grpc: str = setting(
        kinds.OPTIONAL_ADDRESS,
        "The address where this node serves gRPC clients that speak plain text, without a gateway (docs/guide/grpc.md says which to choose). "
        '"" means none.',
        default='""',
    )
    grpc_tls: str = setting(
        kinds.OPTIONAL_ADDRESS,
        "The same for gRPC clients that speak TLS. The certificate of the node must have the host names that they connect to: "
        '`bankd cert node ID --host HOST` makes one. "" means none.',
        default='""',
    )
    http_hosts: tuple[str, ...] = setting(
        kinds.HOSTS,
        "The host names under which listen.http and gateway.http serve their pages, so that no web page can read them by DNS rebinding. "
        "IP addresses, localhost and the host of that address are always allowed. Other names are refused.",
        default="[]",
    )


@attrs.frozen
class TlsSection:
    """TLS between nodes, and for clients.

    Without this section all traffic is plain text. Certificates are read again when their files change. A gateway
    connects to the nodes as a client without a certificate, and needs only `ca`. Its certificate is for
    gateway.listen_tls.
    """

    certificate: str = setting(
        kinds.optional(kinds.TEXT),
        "PEM file with the certificate of this node. `bankd cert node` makes one.",
        default='""',
    )
    key: str = setting(kinds.optional(kinds.TEXT), "PEM file with the private key of the certificate.", default='""')
    ca: str = setting(
        kinds.optional(kinds.TEXT),
        "PEM file with the CA that signs the certificates of all nodes and clients. While you replace a CA, the file holds both.",
        default='""',
    )
    mode: str = setting(
        kinds.optional(kinds.choice("accept", "dial", "require")),
        "Whether plain text is still allowed. accept: this node takes plain text and TLS, and connects to others in plain text. "
        'dial: it takes both, and connects with TLS. require: only TLS. "" means require. To secure a running cluster, set accept on '
        "each node in turn, then dial on each, then require.",
        default='""',
    )

    @property
    def dials(self) -> bool:
        """Whether this node, or gateway, connects to nodes with TLS."""
        return bool(self.ca) and self.mode != "accept"

    @property
    def takes_plaintext(self) -> bool:
        return not self.certificate or self.mode in ("accept", "dial")


@attrs.frozen
class AuthSection:
    """Which clients may make which calls."""

    tokens: str = setting(
        kinds.optional(kinds.TEXT),
        "TOML file with the callers: the hashes of their tokens, their roles and accounts (bankd/server/auth/callers.py). It is read again when it "
        'changes. "" means that only root and the Unix user who runs the node may connect, on loopback. They may do everything.',
        default='""',
    )
    required: bool = setting(
        kinds.FLAG,
        "Refuse callers that have neither a valid token nor a certificate, or without `tokens` all but the owner. With false, everyone "
        "who reaches a port may do everything. A gateway reads this key, too: with false it serves nodes without tokens to everyone.",
        default="true",
    )


@attrs.frozen
class RaftSection:
    """How fast the cluster replaces a lost leader."""

    heartbeat_s: float = setting(
        kinds.duration("10ms", "10s"),
        "How often the leader sends a heartbeat. At most a third of election_timeout.",
        default='"100ms"',
    )
    election_timeout_s: float = setting(
        kinds.duration("50ms", "60s"),
        "How long a follower waits for a heartbeat before it starts an election. Each wait is random, between this time and twice as long. If the process of the leader ends, the election starts after a fraction of this time.",
        default='"1s"',
    )
    preferred_leaders: tuple[NodeId, ...] = setting(
        kinds.NODE_NAMES,
        "The nodes that should lead, such as those near your clients. Another leader hands over to one of them that has "
        "kept up for 5 seconds. Use the same list on all nodes.",
        default="[]",
    )


@attrs.frozen
class StorageSection:
    """The log on disk."""

    segment_size_bytes: int = setting(
        kinds.size("64KiB", "4GiB"),
        "The size of one log file. The next one is created ahead of time.",
        default='"64MiB"',
    )
    snapshot_every: int = setting(
        kinds.whole(1, 1_000_000_000),
        "Take a snapshot after this many log entries. One entry holds all writes that arrive together. The node keeps the log "
        "after its second newest snapshot. Use the same value on all nodes: otherwise a follower that is receiving a snapshot "
        "must start again when the leader changes. A cluster with history files also takes one after 8,192 entries or 131,072 transfers.",
        default="100000",
    )
    snapshot_every_size_bytes: int = setting(
        kinds.size("64KiB", "1TiB"),
        "Take a snapshot after writes of this size. The two limits add up: half of each is enough. The log is in memory, "
        "so a node lowers this size to about a sixteenth of its memory.",
        default='"64MiB"',
    )
    min_free_bytes: int | None = setting(
        kinds.size_or_auto("0B", "1024TiB"),
        "With less free disk space than this, writes are refused with RESOURCE_EXHAUSTED. Reads still work. "
        '"auto" is a tenth of the volume, at least two segments and at most 1GiB.',
        default='"auto"',
    )


@attrs.frozen
class LimitsSection:
    """Limits of one node."""

    max_in_flight: int = setting(
        kinds.whole(1, 1_000_000),
        "How many writes may wait for a response on this node, over all connections. The same number of reads, of watches, "
        "and of calls forwarded to each other node may wait besides. More are refused with a retry delay. One caller alone gets "
        "8 of 9 slots, so that others still find one.",
        default="10000",
    )
    max_rate: int = setting(
        kinds.whole(1, 1_000_000),
        "How many calls per second one caller may make on this node; a batch is one call. More are refused with a retry delay. A caller "
        "is the name in a token or client certificate, or else an address.",
        default="50000",
    )
    memory_bytes: int | None = setting(
        kinds.size_or_auto("16MiB", "1024TiB"),
        "How much memory this node may use. When it has used two thirds of it, writes are refused with RESOURCE_EXHAUSTED. Reads still "
        'work. "auto" is what the machine has left, or less if a container, a systemd unit or ulimit sets a limit.',
        default='"auto"',
    )
    drain_timeout_s: float = setting(
        kinds.duration("0s", "10m"),
        "How long the process waits for calls in progress after SIGTERM.",
        default='"15s"',
    )


@attrs.frozen
class GossipSection:
    """How nodes find each other and notice failures (docs/internals/gossip.md). It has no influence on quorums."""

    interval_s: float = setting(
        kinds.duration("50ms", "60s"),
        "How often a node pings another one. A failed node is reported after about ten times as long.",
        default='"500ms"',
    )


@attrs.frozen
class LogSection:
    """The log that is written to stderr. After SIGHUP a node or gateway reads this section again, without a restart."""

    level: str = setting(kinds.choice(*kinds.LOG_LEVELS), "The lowest level that is written.", default='"info"')
    levels: tuple[tuple[str, str], ...] = setting(
        kinds.LEVELS,
        'Other levels for single modules and all below them, such as "bankd.node.links=debug". A log line names its module after the level.',
        default="[]",
    )
    format: str = setting(
        kinds.choice("text", "json", "auto"),
        "One line for each event: text for people, or JSON for programs. auto: text on a terminal, and JSON elsewhere.",
        default='"text"',
    )


@attrs.frozen
class GatewaySection:
    """The gRPC server in a process of its own, `bankd gateway`.

    A node with listen.grpc uses `drain_delay` and `max_connection_age`, too.
    """

    listen: str = setting(
        kinds.OPTIONAL_ADDRESS,
        'The address for gRPC clients that speak plain text. "" means none.',
        default='"127.0.0.1:50051"',
    )
    listen_tls: str = setting(
        kinds.OPTIONAL_ADDRESS,
        "The address for gRPC clients that speak TLS. It needs tls.certificate and tls.key. The certificate must have the host names that clients "
        'connect to: `bankd cert client NAME --host HOST` makes one. "" means none.',
        default='""',
    )
    endpoints: tuple[str, ...] = setting(
        kinds.ADDRESSES,
        "Addresses of nodes. One that answers is enough; list all, so that any may fail.",
        sample='["127.0.0.1:7401", "127.0.0.1:7411", "127.0.0.1:7421"]',
        required_by=GATEWAY,
    )
    allow_remote_plaintext: bool = setting(
        kinds.FLAG, "The same as listen.allow_remote_plaintext, for gateway.listen and gateway.http.", default="false"
    )
    http: str = setting(
        kinds.OPTIONAL_ADDRESS,
        "The address of the gateway's pages for monitoring: /metrics, /livez and /readyz. With tls.certificate they need https. "
        '"" means none.',
        default='""',
    )
    drain_delay_s: float = setting(
        kinds.duration("0s", "10m"),
        "How long the process still accepts gRPC calls after SIGTERM, while /readyz and the gRPC health service report that it stops. Behind a load balancer or in "
        "Kubernetes: longer than these need to notice.",
        default='"0s"',
    )
    max_connection_age_s: float = setting(
        kinds.duration("0s", "168h"),
        "After this time, gRPC clients are told to connect again, so that new servers get their share. No call fails. 0s means never.",
        default='"0s"',
    )


@attrs.frozen
class Config:
    """The whole configuration, checked. `listen.advertise` is never empty here."""

    node: NodeSection = attrs.field(factory=NodeSection)
    cluster: ClusterSection = attrs.field(factory=ClusterSection)
    listen: ListenSection = attrs.field(factory=ListenSection)
    tls: TlsSection = attrs.field(factory=TlsSection)
    auth: AuthSection = attrs.field(factory=AuthSection)
    raft: RaftSection = attrs.field(factory=RaftSection)
    storage: StorageSection = attrs.field(factory=StorageSection)
    limits: LimitsSection = attrs.field(factory=LimitsSection)
    gossip: GossipSection = attrs.field(factory=GossipSection)
    log: LogSection = attrs.field(factory=LogSection)
    gateway: GatewaySection = attrs.field(factory=GatewaySection)


def sections() -> Iterator[tuple[str, type, dict[str, str]]]:
    """Every section: its name, its class, and the class's field names by dotted key."""
    for section in attrs.fields(Config):
        assert section.type is not None, f"{section.name} has no class"
        fields = {f"{section.name}.{key_of(field.name)}": field.name for field in attrs.fields(section.type)}
        yield section.name, section.type, fields


def key_of(field: str) -> str:
    return field.removesuffix("_bytes").removesuffix("_s")


SETTINGS: Final[Mapping[str, Setting]] = {
    key: attrs.fields_dict(section)[field].metadata["setting"]
    for _, section, fields in sections()
    for key, field in fields.items()
}


def build(values: Mapping[str, object]) -> Config:
    """Make a Config from parsed values by key; an absent key takes its default."""
    built = {
        name: section(**{field: values[key] for key, field in fields.items() if key in values})
        for name, section, fields in sections()
    }
    return Config(**built)
