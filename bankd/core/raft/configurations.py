"""Track the configurations in the log: which one this node uses, and which ones other nodes may use.

A node uses the newest configuration in its log, committed or not (paper section 6). When that entry is truncated, the
node goes back to the configuration before it. So different nodes can use different configurations at the same time: the
newest committed one, or any later one. Each voter of these may need a vote, or may have to lead (`possible`).

The cluster version never decreases along the log (see `core.versions`). A stored log may have a configuration without a
version after one with a version. Such a configuration inherits the previous version.

Configurations older than the newest committed one are dropped. An entry that cannot be decoded is skipped, on every
node alike; no correct leader writes one.

Sources: paper section 6; thesis 4.2.2, figure 4.6 (a leader that its newest configuration excludes).

See tests/FAULTS.md for R09.
"""

from collections.abc import Callable, Iterable, Mapping

import attrs

from bankd.core.raft.messages import Configuration, Entry, EntryType
from bankd.errors import ProtocolError
from bankd.types import DirectoryId, LogIndex, NodeId

Addresses = Mapping[NodeId, str]


@attrs.frozen
class ConfigurationCodec:
    """Encodes and decodes the body of a CONFIG entry. `decode` raises ProtocolError."""

    encode: Callable[[Configuration, Addresses], bytes]
    decode: Callable[[bytes], tuple[Configuration, Addresses]]

    def keep_version(self, body: bytes, version: int) -> bytes:
        """Return the body of a CONFIG entry with its cluster version raised to at least `version`."""
        configuration, addresses = self.decode(body)
        if configuration.version >= version:
            return body
        return self.encode(attrs.evolve(configuration, version=version), addresses)


@attrs.frozen
class ConfigurationEntry:
    """A configuration, the addresses of its members, and the index of its entry.

    A configuration that came with a snapshot has the snapshot's index.
    """

    index: LogIndex
    configuration: Configuration
    addresses: Addresses


NO_CONFIGURATION = ConfigurationEntry(LogIndex(0), Configuration(frozenset()), {})


class Configurations:
    """The configurations that may still be needed, oldest first. This node uses `newest`.

    Invariant: indexes increase along `_entries`. The first one is committed, or is the one that the node started with.
    """

    __slots__ = ("_entries", "codec", "newest")

    def __init__(self, codec: ConfigurationCodec, index: LogIndex, body: bytes, entries: Iterable[Entry]) -> None:
        """Collect the configurations of a log.

        `body` is the configuration as of `index`, empty if none is known. `entries` is the log after `index`.
        """
        self.codec = codec
        self.reset(index, body)
        for entry in entries:
            if entry.type is EntryType.CONFIG:
                self.append(entry)

    def reset(self, index: LogIndex, body: bytes) -> None:
        """Keep only the configuration of a snapshot (R09)."""
        self.newest = ConfigurationEntry(index, *self.codec.decode(body)) if body else NO_CONFIGURATION
        self._entries = [self.newest]

    def append(self, entry: Entry) -> None:
        """Use the configuration of a CONFIG entry, unless it is known already."""
        if entry.index <= self.newest.index:
            return
        try:
            body = self.codec.keep_version(entry.body, self.newest.configuration.version)
            self.newest = ConfigurationEntry(entry.index, *self.codec.decode(body))
        except ProtocolError:
            return
        self._entries.append(self.newest)

    def truncate(self, from_index: LogIndex) -> None:
        """Go back to the newest configuration before `from_index`."""
        while len(self._entries) > 1 and self._entries[-1].index >= from_index:
            self._entries.pop()
        self.newest = self._entries[-1]

    def possible(self, commit_index: LogIndex) -> list[ConfigurationEntry]:
        """Return every configuration that some node may use: the newest committed one and all later ones."""
        while len(self._entries) > 1 and self._entries[1].index <= commit_index:
            del self._entries[0]
        return self._entries

    def member_index(self, node_id: NodeId) -> LogIndex:
        """Return the index of the newest known configuration that includes this member, or 0."""
        return max(
            [entry.index for entry in self._entries if node_id in entry.configuration.members], default=LogIndex(0)
        )

    def added_index(self, node_id: NodeId, directory_id: DirectoryId) -> LogIndex:
        """Return the index of a committed configuration that has this voter with this data directory, or 0.

        A new node becomes a voter only after its addition as a learner is committed. So the oldest configuration that
        has the directory is committed, even if this node has restarted and does not know its commit index yet.
        """
        newest = self.newest.configuration
        member = (node_id, directory_id)
        if node_id not in newest.voters | newest.voters_outgoing or member not in newest.directory_ids:
            return LogIndex(0)
        return next(entry.index for entry in self._entries if member in entry.configuration.directory_ids)

    def encode(self, configuration: Configuration, addresses: Addresses) -> bytes:
        return self.codec.encode(configuration, addresses)
