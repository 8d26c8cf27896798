"""Compute the SHA-256 hash chain of a seal, and find the ranges of records that no longer match it.

The hash chain begins with 32 zero bytes. For each record, the next value is sha256(value + record). So the last value
stands for all records and for their order.

A seal also keeps values along the way, the checkpoints. A check computes each stretch between two checkpoints from the
seal's own value before it. So it finds every stretch with a changed record, not only the first one. A record that was
added or removed moves all later ones, and then all later stretches differ.
"""

from collections.abc import Iterable, Iterator, Sequence
from hashlib import sha256
from itertools import islice
from typing import Final

import attrs

from bankd.books.seal.records import Record

CHECKPOINTS_MAX: Final = 1000  # keeps a seal small enough for an email


@attrs.frozen
class Checkpoint:
    """The value of a chain after its first `count` records. `time_ns` is the time of the last of these."""

    count: int
    time_ns: int
    value: bytes


START: Final = Checkpoint(0, 0, bytes(32))
Chain = Sequence[Checkpoint]  # the counts ascend, and the last checkpoint covers all records


@attrs.frozen
class Stretch:
    """The records that follow one checkpoint, up to a later one."""

    after: Checkpoint
    last: Checkpoint


def end_of(chain: Chain) -> Checkpoint:
    return chain[-1] if chain else START


def make_chain(records: Iterator[Record], count: int) -> Chain:
    """Return the chain over the next `count` records, or over all if there are fewer."""
    step = -(-count // CHECKPOINTS_MAX)  # records per checkpoint, rounded up
    chain: list[Checkpoint] = []
    while True:
        last = end_of(chain)
        reached = _extend(last, islice(records, min(step, count - last.count)))
        if reached == last:  # No record was left.
            return tuple(chain)
        chain.append(reached)


def differing_stretches(chain: Chain, records: Iterator[Record]) -> list[Stretch]:
    """Return where these records differ from the chain or are missing. Neighbouring stretches are joined.

    This takes only as many records from the iterator as the chain has.
    """
    stretches: list[Stretch] = []
    for before, checkpoint in zip((START, *chain), chain, strict=False):
        if _extend(before, islice(records, checkpoint.count - before.count)) != checkpoint:
            if stretches and stretches[-1].last == before:
                stretches[-1] = Stretch(stretches[-1].after, checkpoint)
            else:
                stretches.append(Stretch(before, checkpoint))
    return stretches


def _extend(start: Checkpoint, records: Iterable[Record]) -> Checkpoint:
    """Hash `records` onto the chain at `start`, and return the checkpoint after the last record."""
    count, time_ns, value = attrs.astuple(start)
    for record in records:
        count = count + 1
        time_ns = record.time_ns
        value = sha256(value + record.data).digest()
    return Checkpoint(count, time_ns, value)
