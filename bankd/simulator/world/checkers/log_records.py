"""The logs as the checkers record them: the committed log, and the log of each node.

Configurations are read from the entries. Each node uses the newest one in its log, committed or not.
"""

from bisect import bisect_right
from collections.abc import Collection, Iterable
from functools import lru_cache
from typing import Final

import attrs

from bankd.core.raft.messages import Configuration, Entry, EntryType
from bankd.core.raft.ready import Persist
from bankd.types import LogIndex, NodeId, Term
from bankd.wire.entries import decode_configuration


@attrs.frozen
class LoggedConfiguration:
    index: LogIndex
    members: Configuration


NO_CONFIGURATION: Final = LoggedConfiguration(LogIndex(0), Configuration(frozenset()))


@lru_cache(maxsize=256)
def configuration_in(body: bytes) -> Configuration:
    return decode_configuration(body)[0]


def _configurations_in(entries: Iterable[Entry]) -> list[LoggedConfiguration]:
    changes = (entry for entry in entries if entry.type is EntryType.CONFIG)
    return [LoggedConfiguration(entry.index, configuration_in(entry.body)) for entry in changes]


def is_quorum(configuration: Configuration, nodes: Collection[NodeId]) -> bool:
    """Whether `nodes` are a majority of the voters and, during a change, also of the outgoing voters."""
    voters, outgoing = configuration.voters, configuration.voters_outgoing
    voter_sets = [voters, outgoing] if outgoing else [voters]
    return all(2 * len(voter_set.intersection(nodes)) > len(voter_set) for voter_set in voter_sets)


def name(entry: Entry) -> str:
    return f"{entry.index}@{entry.term}"


class CommittedLog(list[Entry]):
    """The committed entries of the cluster, never compacted. The entry with log index i is `committed_log[i - 1]`."""

    def __init__(self) -> None:
        super().__init__()
        self.committed_in: list[Term] = []  # the term of the leader that committed each entry; never decreases
        self._configurations: list[LoggedConfiguration] = []

    def append(self, entry: Entry) -> None:
        super().append(entry)
        self._configurations += _configurations_in([entry])

    @property
    def voters_min(self) -> int:
        """The fewest voters that the cluster ever had."""
        return min(len(logged.members.voters) for logged in self._configurations)

    @property
    def newest(self) -> LoggedConfiguration:
        return self._configurations[-1] if self._configurations else NO_CONFIGURATION

    def configuration_at(self, index: LogIndex) -> LoggedConfiguration:
        """The newest configuration up to `index`."""
        count = bisect_right(self._configurations, index, key=lambda logged: logged.index)
        return self._configurations[count - 1] if count else NO_CONFIGURATION

    def has(self, index: LogIndex, term: Term) -> bool:
        """Whether the entry with this index and term is committed. The slice is empty for an index out of range."""
        return [entry.term for entry in self[index - 1 : index]] == [term]


class Log:
    """The entries of one node after its base index. A snapshot has replaced the earlier ones.

    Up to the base, the log equals the committed log; the checkers in logs.py and disks.py verify that.
    """

    __slots__ = ("_committed_log", "_configurations", "_entries", "base_index")

    def __init__(
        self, committed_log: CommittedLog, base_index: LogIndex = LogIndex(0), entries: Iterable[Entry] = ()
    ) -> None:
        self._committed_log = committed_log
        self._entries = list(entries)
        self._configurations = _configurations_in(self._entries)
        self.base_index = base_index

    @property
    def last_index(self) -> LogIndex:
        return LogIndex(self.base_index + len(self._entries))

    @property
    def last_term(self) -> Term:
        return self._entries[-1].term if self._entries else self.term_at(self.base_index)

    def term_at(self, index: LogIndex) -> Term:
        """The term at `index`, which is not beyond the last entry."""
        if index > self.base_index:
            return self._entries[index - self.base_index - 1].term
        return self._committed_log[index - 1].term if index else Term(0)

    def has(self, index: LogIndex, term: Term) -> bool:
        """Whether the log has this entry.

        By Raft's Log Matching property, which logs.py checks, an index and a term identify an entry.
        """
        return index <= self.last_index and self.term_at(index) == term

    def between(self, after: LogIndex, to: LogIndex) -> list[Entry]:
        """The entries with after < index <= to."""
        base = self.base_index
        if after >= base:
            return self._entries[after - base : to - base]
        return [*self._committed_log[after : min(base, to)], *self._entries[: max(to - base, 0)]]

    @property
    def newest(self) -> LoggedConfiguration:
        """The newest configuration, which is the one that this node uses."""
        return (
            self._configurations[-1] if self._configurations else self._committed_log.configuration_at(self.base_index)
        )

    def configurations_since(self, index: LogIndex) -> list[LoggedConfiguration]:
        """The configurations that were logged at `index` or later. Of those up to the base, only the last counts."""
        configurations = (self._committed_log.configuration_at(self.base_index), *self._configurations)
        return [logged for logged in configurations if logged.index >= index]

    def version_at(self, index: LogIndex) -> int:
        """The cluster version of an entry at `index`, which is in this log."""
        before = (logged for logged in reversed(self._configurations) if logged.index <= index)
        from_committed_log = self._committed_log.configuration_at(min(index, self.base_index))
        return next(before, from_committed_log).members.version

    def write(self, persist: Persist) -> None:
        """Apply a write: its first entry replaces everything from there on, and a base replaces the whole log."""
        if persist.base is not None:
            self.begin_after(persist.base.index)
        if entries := persist.entries:
            first = entries[0].index
            del self._entries[first - self.base_index - 1 :]
            self._entries += entries
            while self._configurations and self._configurations[-1].index >= first:
                self._configurations.pop()
            self._configurations += _configurations_in(entries)

    def begin_after(self, index: LogIndex) -> None:
        self._entries.clear()
        self._configurations.clear()
        self.base_index = index

    def replaced(self, base_index: LogIndex, entries: Iterable[Entry]) -> "Log":
        """Return a new log with these entries, on the same committed log."""
        return Log(self._committed_log, base_index, entries)

    def copy(self) -> "Log":
        return self.replaced(self.base_index, self._entries)
