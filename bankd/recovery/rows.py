"""The content of a log's files as rows: one for each segment header, each record, and each damage.

`bankd inspect wal` prints these rows.

This module does no I/O. A row describes its content twice: as JSON fields (`holds`, which is unrelated to the ledger's
holds) and as a short summary (`text`). Rows show what the bytes say, whichever node wrote them. Bytes that cannot be
read have a row that says what was expected there.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import assert_never

import attrs

from bankd.base.text.times import rfc3339
from bankd.base.text.units import counted
from bankd.core.ledger.commands import Command, CreateAccount, SubmitTransactions, SubmitTransfers, Unreadable
from bankd.core.raft.messages import Entry, EntryType, HardState
from bankd.core.versions import CLUSTER_VERSION_FIRST, HOLDS_SINCE
from bankd.errors import ProtocolError, UnknownEntryVersion
from bankd.recovery.findings import Json
from bankd.storage.log.records import SECTOR_BYTES, Base, BatchPosition, Record, Seal
from bankd.storage.log.scan import (
    Corruption,
    Found,
    Sound,
    TornWrite,
    first_position,
    first_position_without_header,
    scan,
)
from bankd.storage.log.segment import HeaderDamaged, Owner, SegmentHeader, cut_short, parse_header
from bankd.wire.entries import decode_batch, decode_configuration

DAMAGE = "damage"


@attrs.frozen
class LogFileRow:
    """One line of `inspect wal`. `offset` is that of the header, or of the batch that holds the record."""

    sequence: int | None  # the number of the segment; None if neither its name nor its header has it
    offset: int
    kind: str
    text: str
    holds: Json
    batch: int | None = None  # This and the next fields are None where they do not apply.
    index: int | None = None
    term: int | None = None
    size: int | None = None  # of the body

    @property
    def is_damage(self) -> bool:
        return self.kind == DAMAGE


def segment_rows(data: bytes, path: Path, sequence: int | None) -> Iterator[LogFileRow]:
    """Yield a row for each part of a log segment. `sequence` is the number in the file's name, if it has one.

    Raises:
      DataDirForeign: a newer release wrote this segment.
    """
    try:
        header, owner = parse_header(data, path)
    except HeaderDamaged as damage:
        yield damage_row(sequence, 0, str(damage))
        position = first_position_without_header(data)
    else:
        sequence = header.sequence
        yield _header_row(header, owner)
        if (expected := cut_short(header, len(data))) is not None:
            yield damage_row(sequence, len(data), expected)
        position = first_position(data, header)
    if position is not None:
        for scanned in scan(data, position):
            yield from _batch_rows(sequence, scanned)


def _header_row(header: SegmentHeader, owner: Owner) -> LogFileRow:
    fields: Json = {
        "node_id": owner.node_id,
        "cluster_id": f"{owner.cluster_id:016x}",
        "incarnation": f"{owner.directory_id:016x}",
        "first_index": str(header.first_index),
        "first_batch": str(header.first_batch),
        "capacity": str(header.capacity),
    }
    text = f"of {owner.node_id}, from index {header.first_index}"
    return LogFileRow(header.sequence, 0, "header", text, fields, size=SECTOR_BYTES)


def _batch_rows(sequence: int | None, scanned: Found) -> Iterator[LogFileRow]:
    position = scanned.position
    match scanned:
        case Sound():
            yield from _record_rows(sequence, position, scanned.batch.records)
        case TornWrite():
            yield from _record_rows(sequence, position, scanned.records)
            yield LogFileRow(
                sequence, position.offset, "unfinished", scanned.reason, {"reason": scanned.reason}, position.number
            )
        case Corruption():
            yield from _record_rows(sequence, position, scanned.records)
            yield damage_row(sequence, position.offset, str(scanned), position.number)
        case _:
            assert_never(scanned)


def damage_row(sequence: int | None, offset: int, expected: str, batch: int | None = None) -> LogFileRow:
    message = f"expected {expected}"
    return LogFileRow(sequence, offset, DAMAGE, message, {"message": message}, batch)


def _record_rows(sequence: int | None, position: BatchPosition, records: tuple[Record, ...]) -> Iterator[LogFileRow]:
    for record in records:
        yield attrs.evolve(_record_row(record), sequence=sequence, offset=position.offset, batch=position.number)


def _record_row(record: Record) -> LogFileRow:
    """Describe a record. The row's sequence and offset are placeholders, which `_record_rows` fills in."""
    match record:
        case Entry():
            text, fields = _describe_entry(record)
            kind = record.type.name.lower()
            return LogFileRow(None, 0, kind, text, fields, index=record.index, term=record.term, size=len(record.body))
        case HardState():
            voted_for = record.voted_for
            size = len((voted_for or "").encode())
            text = f"vote for {voted_for}" if voted_for else "no vote"
            return LogFileRow(None, 0, "hard_state", text, {"voted_for": voted_for}, term=record.term, size=size)
        case Base():
            text = "the log continues after a snapshot"
            return LogFileRow(None, 0, "base", text, {}, index=record.index, term=record.term, size=0)
        case Seal():
            next_index = record.next_index
            return LogFileRow(None, 0, "seal", f"next is index {next_index}", {"next_index": str(next_index)}, size=0)
        case _:
            assert_never(record)


def _describe_entry(entry: Entry) -> tuple[str, Json]:
    """Return a summary and JSON fields for the body of an entry."""
    match entry.type:
        case EntryType.COMMANDS:
            return _describe_commands(entry.body)
        case EntryType.CONFIG:
            return describe_configuration(entry.body)
        case EntryType.NOOP:
            return "", {}
        case _:
            assert_never(entry.type)


def _describe_commands(body: bytes) -> tuple[str, Json]:
    try:
        batch = decode_batch(body)
    except UnknownEntryVersion as unknown:
        return str(unknown), {"message": str(unknown)}
    counts = {
        "accounts": sum(isinstance(command, CreateAccount) for command in batch.commands),
        "transfers": sum(len(command.tx_ids) for command in batch.commands if isinstance(command, SubmitTransfers)),
        "unreadable": sum(isinstance(command, Unreadable) for command in batch.commands),
    }
    words = (("accounts", "account"), ("transfers", "transfer"))
    parts = [counted(counts[name], word) for name, word in words if counts[name]]
    transaction_parts, transaction_fields = _describe_transactions(batch.commands)
    parts += transaction_parts
    if counts["unreadable"]:
        parts.append(f"{counts['unreadable']} unreadable")
    fields: Json = {"time": rfc3339(batch.time_ns), "cluster_version": batch.version, "commands": len(batch.commands)}
    fields = fields | counts | transaction_fields
    callers = sorted({name for command in batch.commands for name in _callers(command)})
    if callers:
        fields["callers"] = callers
    idle = "no commands (an idle leader lets holds expire)" if batch.version >= HOLDS_SINCE else "no commands"
    return ", ".join(parts) or ("only repeats of old ids" if batch.commands else idle), fields


def _callers(command: Command) -> Sequence[str]:
    if isinstance(command, SubmitTransfers):
        return command.optional.get("caller", ())
    return [command.caller] if isinstance(command, SubmitTransactions) and command.caller else ()


def _describe_transactions(commands: Sequence[Command]) -> tuple[list[str], Json]:
    """Return summaries and JSON fields for the transactions among the commands. Both may be empty."""
    transactions = [
        transaction
        for command in commands
        if isinstance(command, SubmitTransactions)
        for transaction in command.transactions
    ]
    if not transactions:
        return [], {}
    leg_counts = Counter(leg.kind.value for transaction in transactions for leg in transaction.legs)
    legs = dict(sorted(leg_counts.items()))
    of_kinds = ", ".join([f"{count:,} {kind}" for kind, count in legs.items()])
    words = f"{counted(len(transactions), 'transaction')} (legs: {of_kinds or 'none'})"
    return [words], {"transactions": len(transactions), "legs": legs}


def describe_configuration(body: bytes) -> tuple[str, Json]:
    """Return a summary and JSON fields for an encoded configuration, from a CONFIG entry or a snapshot."""
    try:
        configuration, addresses = decode_configuration(body)
    except ProtocolError as error:
        return str(error), {"message": str(error)}
    voters, outgoing, learners = (
        sorted(members) for members in (configuration.voters, configuration.voters_outgoing, configuration.learners)
    )
    text = f"voters {' '.join(voters)}"
    text += f", leaving {' '.join(outgoing)}" if outgoing else ""
    text += f", learners {' '.join(learners)}" if learners else ""
    text += f", cluster version {configuration.version}" if configuration.version > CLUSTER_VERSION_FIRST else ""
    fields: Json = {"voters": voters, "voters_outgoing": outgoing, "learners": learners}
    fields |= {"addresses": dict(sorted(addresses.items())), "cluster_version": configuration.version}
    return text, fields
