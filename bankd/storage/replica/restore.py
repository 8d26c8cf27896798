"""Restore the ledger from a snapshot's chunks, in steps.

    builder = StateBuilder(name)
    for chunk in chunks:
        for _ in builder.take(chunk): ...
    state = builder.finish(header)

A snapshot is sound if its bytes are those that were written, its rows form a valid ledger, and its header matches that
ledger. The reader of the chunks checks the bytes (storage/). This module checks the rest, for every caller that starts
from a snapshot, receives, verifies, shows, saves or restores one. Index, time and digest of the header are compared
with the rows, so a file whose parts belong to different states is refused.

Limits: what is not in history files is held in memory, about 250 MB for a million transfers. A snapshot alone cannot
prove that its digest is the right one; the digests of the other nodes at its index can.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Final, Protocol

import attrs

from bankd.core.ledger.core import Ledger
from bankd.core.ledger.restore import LedgerBuilder
from bankd.core.ledger.spilled import Spilled
from bankd.core.ledger.state.blocks import Block, StateInvalid, StateNewer
from bankd.core.raft.messages import Configuration, SnapshotRef
from bankd.errors import DataDirForeign, ProtocolError
from bankd.storage.files.damage import SnapshotDamaged
from bankd.storage.replica.jobs import Work, io_step
from bankd.storage.snapshots.format import SnapshotHeader
from bankd.types import NodeId, Report, no_report
from bankd.wire.entries import decode_configuration
from bankd.wire.snapshots.rows import decode_blocks

_ROWS: Final = "the rows of a ledger"  # what an error message says was expected


@attrs.frozen(eq=False)
class State:
    """The state in a sound snapshot."""

    header: SnapshotHeader
    ledger: Ledger
    configuration: Configuration
    addresses: Mapping[NodeId, str]


class StateBuilder:
    """Builds a state from chunks. Do not use it after an error. `name` identifies the snapshot in messages.

    All methods raise:
      SnapshotDamaged: the chunks are not a valid ledger, or do not match the header.
      DataDirForeign: a newer program wrote it.
    """

    def __init__(self, name: str, spilled: Spilled | None = None) -> None:
        """Start with an empty ledger. `spilled` has the history files that the snapshot's header lists."""
        self._name = name
        self._ledger = LedgerBuilder(spilled)

    def take(self, chunk: bytes) -> Iterator[None]:
        """Add the next chunk. Yield after each block of rows, which takes a few milliseconds."""
        for block in blocks_of(chunk, self._name):
            with _as_damage(self._name, _ROWS):
                self._ledger.add(block)
            yield

    @property
    def rows(self) -> tuple[int, int]:
        """The number of rows added so far, and the total number."""
        return self._ledger.rows

    def finish(self, header: SnapshotHeader) -> State:
        """Check the ledger against the header, and return the state. Every `take` must have run to its end."""
        with _as_damage(self._name, _ROWS):
            ledger = self._ledger.finish()
        in_header = (header.index, header.time_ns, header.digest)
        actual = (ledger.applied_index, ledger.last_time_ns, ledger.digest)
        if in_header != actual:
            raise _damaged(self._name, f"rows of index, time and digest {_shown(*in_header)}, not {_shown(*actual)}")
        with _as_damage(self._name, "a configuration"):
            configuration, addresses = decode_configuration(header.configuration)
        return State(header, ledger, configuration, addresses)


def blocks_of(chunk: bytes, name: str) -> Iterator[Block]:
    """Decode the blocks of a chunk lazily. Raises the same errors as `StateBuilder`."""
    with _as_damage(name, _ROWS):
        yield from decode_blocks(chunk)


@contextmanager
def _as_damage(name: str, expected: str) -> Iterator[None]:
    """Turn decoding errors into SnapshotDamaged, or into DataDirForeign if a newer release wrote the data."""
    try:
        yield
    except StateNewer as error:
        raise DataDirForeign(f"{name} holds {error}: start a matching bankd") from error
    except (StateInvalid, ProtocolError) as error:
        raise _damaged(name, f"{expected}, not {error}") from error


def _damaged(name: str, expected: str) -> SnapshotDamaged:
    return SnapshotDamaged(f"{name}: expected {expected}", expected)


def _shown(index: int, time_ns: int, digest: bytes) -> str:
    return f"{index}, {time_ns}, {digest.hex()}"


@attrs.frozen(eq=False)
class Restored:
    """A restored state, and the snapshot that it came from."""

    snapshot: SnapshotRef
    state: State


class SnapshotSource(Protocol):
    """A readable snapshot. It is fully verified only once `chunks` is exhausted."""

    @property
    def header(self) -> SnapshotHeader: ...
    def chunks(self) -> Iterator[bytes]: ...


def restore(
    snapshot: SnapshotRef, source: SnapshotSource, report: Report = no_report, spilled: Spilled | None = None
) -> Work[State]:
    """Restore the state as a background job (jobs.py) that yields after each block.

    Reading a chunk is a blocking step, and so are the final checks, which visit all accounts. `spilled` describes the
    snapshot's history files.

    Raises:
      SnapshotDamaged: the file is damaged, holds no valid ledger, or its header does not match it.
      DataDirForeign: a newer program wrote it.
    """
    builder = StateBuilder(f"snapshot {snapshot.index}", spilled)
    chunks = source.chunks()
    while True:
        chunk = yield from io_step(lambda: next(chunks, None))
        if chunk is None:
            break
        yield from builder.take(chunk)
        report(f"rows of snapshot {snapshot.index} read", *builder.rows)
    return (yield from io_step(lambda: builder.finish(source.header)))
