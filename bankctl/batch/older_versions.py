"""Recognise what older versions of bankctl have sent, so it is not paid again. The only I/O is to ask the ledger.

The ledger pays each id only once, so a file is safe to send again as long as its rows keep their ids. An upgrade can
change them: 0.1.0 sent the cell " a1" with its space, and today's bankctl would pay the row again as "a1".

A *position* is the index of a row in the list of payments. `tidy` normalizes the spaces and the Unicode of a cell, and
`Payment.typed` has the ids before that step.

Versions 0.1.0 and 0.2.0 had no transactions, so legs are never looked up under their ids.

Version 0.1.0 made ids from the bytes of the file, and took account names and ids with the spaces around them. What it
recorded still counts:
- To find out whether 0.1.0 sent this file, look up the id that it would give to the first row without a `tx_id`. That
  version sent rows in order, a thousand in one request, so that row was decided before any later one, even if it was
  refused. If that id is on record, the whole file goes out under the old ids, and the ledger prevents a second payment.
- An id that `tidy` changed is looked up as it was typed. If it is on record, the row is resent as it was recorded.
- The id "a1" may have been recorded as " a1", if the space was removed from the file since. The program that wrote the
  file put the space into every row or into none, so the first and the last id show whether to ask for the others.
- A row that was refused because there is no account " bob" is sent to "bob" under a new id: a refused id never pays.

Two cases are not recognised. One is a file without ids whose bytes have changed since 0.1.0 sent it. The other is an id
from which the user has removed any whitespace other than a single leading space.

The first builds of 0.2.0 read two things differently. They kept the apostrophe of `'@ann`, which only keeps a
spreadsheet from running the cell as a formula. And they tidied the accounts of every file, even of one that bankctl
wrote. Identifiers with `0_2_0` refer to that reading. What those builds recorded counts, too:
- Today's bankctl still computes ids from the reading of 0.2.0. So a file keeps its computed ids, and the ledger
  prevents a second payment without any lookup here.
- A row that is read differently now is looked up under its id of 0.2.0. If it is on record, it is resent as it was
  recorded.

Version 0.3.0 left the escapes in the texts of a workbook, so it read the id "a" with a line end as "a_x000D_".
Identifiers with `0_3_0` refer to that reading (`source.versions`). It is used only for rows that 0.3.0 has sent, so a
new workbook gets the same ids as the same rows in a CSV file:
- One escape changes the computed ids of all rows. So a file that was begun under those ids is read the old way to its
  end.
- In any other file, each row that is on record in the reading of 0.3.0 goes out as it was recorded.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from hashlib import sha256
from typing import Final, Protocol, TypeVar

import attrs

from bankctl.batch.cell_reading import Reading
from bankctl.batch.computed_ids import HASH_DIGITS, Ids, needs_ids
from bankctl.batch.layout import BatchInvalid, Cells, Fault
from bankctl.batch.ledger import EitherPrefix, Ledger, Records, request_of, written_values
from bankctl.batch.payment import FIRST_DETAIL, Payment
from bankctl.batch.sent_before import SENT_BEFORE, find_spelling
from bankctl.batch.source.table import Source
from bankctl.batch.source.versions import FileVersions
from bankctl.batch.transactions import groups_of
from bankctl.ledger.lookups import Lookups
from bankd.base.text.spreadsheet import has_at_sign
from bankd.base.text.tidy import tidy
from bankd.client import Transfer, TransferRequest
from bankd.core.labels import pack_labels
from bankd.core.ledger.validation import validate_account_id
from bankd.types import TransferStatus

T = TypeVar("T")
Warn = Callable[[str], None]

OPEN_FIRST: Final = "open the accounts first, with bankctl account import: a refusal would use up the id"


def reading_in_0_2_0(reading: Reading, text: str) -> Reading | None:
    """Return how early builds of 0.2.0 parsed this file, or None if the result cannot differ from today's."""
    # `is_exact` means that bankctl wrote the file. Its accounts are not tidied today, but those builds tidied them.
    may_differ = reading.is_exact or (reading.is_csv and "'" in text and has_at_sign(text))
    return attrs.evolve(reading, is_of_0_2_0=True) if may_differ else None


def with_reading_of_0_2_0(
    payment: Payment, cells: Cells, read_as_0_2_0: Callable[[int, int, Cells], Payment]
) -> Payment:
    """Return the payment, with `in_0_2_0` set if early builds of 0.2.0 read its cells differently."""
    has_tidy_accounts = tidy(payment.source) == payment.source and tidy(payment.target) == payment.target
    has_apostrophe = "'" in "".join(map(str, cells[:FIRST_DETAIL]))
    if has_tidy_accounts and not has_apostrophe:  # Most rows need not be read twice.
        return payment
    try:
        in_0_2_0 = read_as_0_2_0(payment.number, payment.line, cells)
    except ValueError:  # Early builds refused the file, so nothing of it is recorded.
        return payment
    return payment if in_0_2_0 == payment else attrs.evolve(payment, in_0_2_0=in_0_2_0)


def payments_in_0_2_0(payments: Sequence[Payment]) -> list[Payment]:
    """Return the payments as early builds of 0.2.0 read them. Ids are computed from these values."""

    def in_0_2_0(row: Payment, old: Payment) -> Payment:
        return attrs.evolve(
            row, source=old.source, target=old.target, tx_id=old.tx_id, typed=old.typed, optional=old.optional
        )

    return [in_0_2_0(row, row.in_0_2_0) if row.in_0_2_0 else row for row in payments]


def prefix_on_record(payments: Sequence[Payment], content: bytes, ledger: Ledger) -> str | None:
    """Return the prefix of the ids that 0.1.0 gave to the rows of this file, or None if it did not send the file."""
    first_without_id = next((row for row in payments if not typed_id(row)), None)
    if first_without_id is None:
        return None
    prefix = f"batch-{sha256(content).hexdigest()[:HASH_DIGITS]}"
    was_started = ledger.transfers([f"{prefix}-{first_without_id.number}"])
    return prefix if was_started else None


def typed_id(payment: Payment) -> str:
    """Return the id as 0.1.0 read it, with its spaces."""
    return payment.typed.tx_id if payment.typed else payment.tx_id


def old_ids_of(payment: Payment, request: TransferRequest, *, has_old_prefix: bool) -> list[str]:
    """Return the ids under which older versions sent a row that they read differently, the newest first.

    `has_old_prefix` says that `prefix_on_record` has found the file, so its computed ids are those of 0.1.0.
    """
    if payment.legs:
        return []
    old_ids: list[str] = []
    if payment.in_0_2_0 is not None:  # early builds of 0.2.0
        old_ids.append(payment.in_0_2_0.tx_id or str(request.tx_id))
    if payment.typed is not None and (payment.typed.tx_id or has_old_prefix):  # 0.1.0
        old_ids.append(payment.typed.tx_id or str(request.tx_id))
    return old_ids


def recorded_under_old_ids(
    payments: Sequence[Payment], requests: Sequence[TransferRequest], ledger: Ledger, *, has_old_prefix: bool
) -> dict[int, Transfer]:
    """Return, by position, the recorded transfer of each row that has an old id on record."""
    old_ids: dict[int, list[str]] = {}
    for position, payment in enumerate(payments):
        if payment.in_0_2_0 is not None or payment.typed is not None:
            old_ids[position] = old_ids_of(payment, requests[position], has_old_prefix=has_old_prefix)
    recorded = dict(ledger.transfers({tx_id for ids in old_ids.values() for tx_id in ids}))
    sent = [position for position, ids in old_ids.items() if any(tx_id in recorded for tx_id in ids)]

    # A row can have several ids on record, including its present one. Each version may have sent the row again after a
    # refusal, or one of the ids may belong to another transfer. Choose the newest id whose transfer matches the
    # payment. If none matches, choose the newest id.
    present_ids = {payments[position].tx_id for position in sent}
    recorded |= ledger.transfers(present_ids - recorded.keys())
    found: dict[int, Transfer] = {}
    for position in sent:
        payment, request = payments[position], requests[position]
        newest_first = [recorded[tx_id] for tx_id in (payment.tx_id, *old_ids[position]) if tx_id in recorded]
        matching = [transfer for transfer in newest_first if is_same_payment(payment, request, transfer)]
        found[position] = matching[0] if matching else newest_first[0]
    return found


def recorded_with_space(payments: Sequence[Payment], ledger: Ledger) -> dict[int, Transfer]:
    """Return, by position, the transfers that are on record only under a payment's id with a space in front.

    0.1.0 sent the id " a1" as it was. Without this step, the row would be paid again once the file has lost the space.
    """
    # Skip the ids that `tidy` changed, because `recorded_under_old_ids` looks them up as they were typed.
    positions = [
        position for position, row in enumerate(payments) if row.tx_id and not row.legs and typed_id(row) == row.tx_id
    ]
    if not positions:
        return {}

    def spaced_id(position: int) -> str:
        return f" {payments[position].tx_id}"

    if not ledger.transfers({spaced_id(positions[0]), spaced_id(positions[-1])}):  # This saves a lookup for each row.
        return {}
    recorded = ledger.transfers([spaced_id(position) for position in positions])
    with_space = [position for position in positions if spaced_id(position) in recorded]
    without_space = ledger.transfers([payments[position].tx_id for position in with_space])
    return {
        position: recorded[spaced_id(position)]
        for position in with_space
        if payments[position].tx_id not in without_space
    }


def repeat(payment: Payment, request: TransferRequest, recorded: Transfer, new_id: str) -> TransferRequest:
    """Return the request to send for a payment whose old id is on record.

    `request` is what would be sent otherwise, `recorded` is the transfer under the old id, and `new_id` is the
    payment's id in this version. Usually the recorded transfer is sent again, and nothing is paid. There are two
    exceptions: the recorded transfer is another payment, or it was refused because an account name was misread.
    """
    if not is_same_payment(payment, request, recorded):
        if not payment.tx_id:  # The old id has only spaces, which count as no id.
            return request
        # The id belongs to another payment. Let the ledger report the conflict, which moves nothing.
        return attrs.evolve(request, tx_id=recorded.tx_id)

    # The row was refused because " bob" does not exist. A refused id never pays, so "bob" is paid under the new one.
    recorded_accounts = (recorded.source, recorded.target)
    lacked_account = recorded.status is TransferStatus.COMMITTED_INVALID_ACCOUNT
    was_misnamed = recorded_accounts != (request.source, request.target)
    if lacked_account and was_misnamed and new_id != recorded.tx_id:
        return attrs.evolve(request, tx_id=new_id)

    # Send the recorded id and accounts, so that the ledger answers with its first outcome. Use the recorded texts, such
    # as the memo, only if they are what 0.2.0 reads from this row. Otherwise send today's texts, so that a user who has
    # edited a memo since gets an id conflict.
    has_texts_of_0_2_0 = payment.in_0_2_0 is not None and written_values(recorded) == payment.in_0_2_0.optional
    optional = written_values(recorded if has_texts_of_0_2_0 else request)
    return request_of(payment, recorded_accounts, recorded.tx_id, optional)


def is_same_payment(payment: Payment, request: TransferRequest, recorded: Transfer) -> bool:
    """Return whether the recorded transfer has the amount of the payment, and its accounts in any reading."""
    readings = (payment, payment.typed or payment, payment.in_0_2_0 or payment, request)
    accounts = {(tidy(row.source), tidy(row.target)) for row in readings}
    return recorded.amount == payment.amount and (tidy(recorded.source), tidy(recorded.target)) in accounts


def originals_in_0_2_0(payments: Sequence[Payment], ledger: Ledger) -> Mapping[str, str]:
    """Return the ids in `reverses` cells that are on record only as 0.2.0 read them, each mapped to that old id.

    A refund must name its payment by the recorded id, or the ledger does not find the payment and refuses the refund.
    """
    ids_in_0_2_0: dict[str, str] = {}
    for row in payments:
        if row.in_0_2_0 is not None and row.in_0_2_0.reverses != row.reverses:
            ids_in_0_2_0[row.reverses] = row.in_0_2_0.reverses
    recorded = ledger.transfers({*ids_in_0_2_0, *ids_in_0_2_0.values()})
    return {now: in_0_2_0 for now, in_0_2_0 in ids_in_0_2_0.items() if in_0_2_0 in recorded and now not in recorded}


def accounts_in_0_2_0(payments: Sequence[Payment], ledger: Ledger) -> Mapping[str, str]:
    """Check that the accounts of an export exist. Map each missing name to its spelling of 0.2.0.

    Sending the output of `bankctl export` to another bank makes a *copy* of the history. A transfer to a missing
    account would be recorded there as refused, and its id could never be used for the copy.

    Raises:
      BatchInvalid: an account is missing.
      BankError: the ledger could not be asked.
    """
    if not payments or not payments[0].is_recorded:  # The file is not an export.
        return {}
    first_rows: dict[str, Payment] = {}
    names_in_0_2_0: dict[str, str] = {}
    for row in payments:
        in_0_2_0 = row.in_0_2_0 or row
        for name, formerly in ((row.source, in_0_2_0.source), (row.target, in_0_2_0.target)):
            first_rows.setdefault(name, row)
            names_in_0_2_0.setdefault(name, formerly)
    existing = ledger.accounts(first_rows)
    missing = [name for name in first_rows if name not in existing]

    # Suppose that the export has the account " bob", which this bank lacks, and that 0.2.0 read the name as "bob". Then
    # "bob" stands in for " bob" only if the export has no "bob" of its own, and if an early build has begun this copy.
    # Otherwise the money of " bob" could reach a stranger called "bob".
    renamed = {name: names_in_0_2_0[name] for name in missing if names_in_0_2_0[name] not in first_rows}
    first_id = (payments[0].in_0_2_0 or payments[0]).row_id
    was_started = bool(renamed and ledger.transfers([first_id]))
    stand_ins = ledger.accounts(set(renamed.values())) if was_started else ()

    faults: list[Fault] = []
    for name in missing:
        if renamed.get(name) not in stand_ins:
            row = first_rows[name]
            column = "from" if name == row.source else "to"
            faults.append(Fault(row.line, f"{column}: there is no account {name!r} ({OPEN_FIRST})"))
    if faults:
        raise BatchInvalid(faults)
    return renamed


def name_in_0_2_0(cell: str, account: str, in_0_2_0: Reading | None) -> str:
    """Return the name that early builds of 0.2.0 gave to the account of an import, or "" if they gave it no other."""
    if in_0_2_0 is None:
        return ""
    try:
        name = in_0_2_0.account(cell)
    except ValueError:  # They refused the file, and opened nothing.
        return ""
    is_valid = validate_account_id(name, system_allowed=False) is None
    return name if is_valid and name != account else ""


def maybe_opened_by_0_2_0(initial_balances: Mapping[str, int], ledger: Lookups) -> list[str]:
    """Return the names, as 0.2.0 read them, under which an account exists with the row's opening balance.

    That version may have imported the row. Importing it again under its current name would pay the balance twice.
    """
    existing = ledger.settings(initial_balances)
    return [one.account for one in existing if one.initial_balance == initial_balances[one.account]]


def readable_rows(read: Callable[[Source], Sequence[T]], source: Source) -> Sequence[T]:
    """Parse a file, and return its valid rows even if others are invalid.

    The valid rows matter, because they may have been sent before an invalid row was added to the file.
    """
    try:
        return read(source)
    except BatchInvalid as error:
        return error.readable


def choose_payments_reading(
    readings: FileVersions,
    read: Callable[[Source], Sequence[Payment]],
    run: str | None,
    ledger: Records,
    id_prefix: str,
    warn: Warn,
) -> Source:
    """Return the workbook to send. Rows that 0.3.0 has sent keep its reading, so the ledger sees them as retries.

    The workbook is parsed both ways with `read`. If 0.3.0 has begun it under computed ids that differ from today's, all
    of it is read the old way. Otherwise only the rows that differ between the two readings are looked up, and those
    that are on record in the old one keep it.

    Raises:
      BatchInvalid: it has a total row or another fault, or 0.3.0 sent it without some of its columns.
      BankError: the ledger could not be asked.
    """
    old = readable_rows(read, readings.in_0_3_0())
    present = readable_rows(read, readings.present)
    records = EitherPrefix(ledger, id_prefix)  # finds an id with or without the --id-prefix
    # These are the ids that 0.3.0 computed for the rows without a `tx_id`. Like today's bankctl, it computed them from
    # `payments_in_0_2_0`.
    computed = find_spelling(old, payments_in_0_2_0(old), run, records).ids if needs_ids(old) else None

    # If 0.3.0 has begun the file under those ids, read all of it the old way. This test needs the two readings to have
    # different ids. An escape in a label changes no id, and a recorded id then does not show which reading was sent.
    if computed is not None and computed.was_started(records) and have_other_ids(old, present):
        try:
            return with_lines_of_0_3_0(readings, readings.rows_in_0_3_0, warn)
        except BatchInvalid as error:
            # The error advises deleting the total row. That would give all rows new ids, and pay them again.
            error.warning = SENT_BEFORE
            raise

    # Otherwise each transfer and each transaction is looked up on its own.
    steps = changed_steps(old, {row.line: row for row in present})
    positions = [position for step in steps for position in step.positions]
    own_ids = {position: old[position].row_id for position in positions if old[position].tx_id}
    recorded = recorded_by_position(own_ids, ledger)
    if computed is not None:
        computed_ids = {position: computed.of_row(position) for position in positions if position not in own_ids}
        recorded |= recorded_by_position(computed_ids, records)
    sent = [step for step in steps if was_sent_by_0_3_0(step, old, recorded)]
    lines = [old[position].line for step in sent for position in step.positions]
    return with_lines_of_0_3_0(readings, lines, warn)


def have_other_ids(old: Sequence[Payment], present: Sequence[Payment]) -> bool:
    return Ids(payments_in_0_2_0(old), None).digest != Ids(payments_in_0_2_0(present), None).digest


@attrs.frozen
class ChangedStep:
    """A transfer or a transaction as 0.3.0 read it, which the present reading sends differently or not at all."""

    positions: Sequence[int]
    keeps_its_id: bool  # both readings give its rows the same ids


def changed_steps(old: Sequence[Payment], present: Mapping[int, Payment]) -> list[ChangedStep]:
    """Return the payments and transactions that an older release read differently.

    `present` has today's rows by line. A transaction is compared as a whole, so that all its legs are sent in the same
    reading.
    """
    single = [[position] for position, row in enumerate(old) if not row.transaction]
    steps: list[ChangedStep] = []
    for positions in (*single, *groups_of(old).values()):
        pairs = [(old[position], present.get(old[position].line)) for position in positions]
        if any(now is None or sent_values(now) != sent_values(then) for then, now in pairs):
            keeps_its_id = all(now is not None and now.row_id == then.row_id for then, now in pairs)
            steps.append(ChangedStep(positions, keeps_its_id))
    return steps


def sent_values(row: Payment) -> tuple[object, ...]:
    return row.row_id, row.source, row.target, row.optional, row.labels, row.legs


def recorded_by_position(tx_ids: Mapping[int, str], ledger: Records) -> dict[int, Transfer]:
    """Look up ids that are keyed by row position, and return the recorded transfers under the same keys."""
    recorded = ledger.transfers(set(tx_ids.values()))
    return {position: recorded[tx_id] for position, tx_id in tx_ids.items() if tx_id in recorded}


def was_sent_by_0_3_0(step: ChangedStep, old: Sequence[Payment], recorded: Mapping[int, Transfer]) -> bool:
    """Return whether a step is on record as 0.3.0 read it. `recorded` has the transfers under its old ids."""
    if not step.keeps_its_id:
        # One old id on record is enough, because under its present id the step would be paid again. If the step was
        # edited since, it still goes out under the old id, and the ledger reports the conflict.
        return any(position in recorded for position in step.positions)
    # Both readings have the same ids, so only the recorded texts show which reading was sent. Sending the other reading
    # would cause an id conflict.
    return all(position in recorded and has_texts_of(recorded[position], old[position]) for position in step.positions)


def has_texts_of(recorded: Transfer, row: Payment) -> bool:
    """Return whether a recorded transfer has the row's accounts, optional fields and labels."""
    has_accounts = (tidy(recorded.source), tidy(recorded.target)) == (tidy(row.source), tidy(row.target))
    return has_accounts and written_values(recorded) == row.optional and pack_labels(recorded.labels) == row.labels


class AccountRow(Protocol):
    """A row of an import, as `account_file` reads it."""

    @property
    def line(self) -> int: ...

    @property
    def account(self) -> str: ...

    @property
    def labels(self) -> str: ...


def choose_accounts_reading(
    readings: FileVersions, read: Callable[[Source], Sequence[AccountRow]], ledger: Lookups, warn: Warn
) -> Source:
    """Return the workbook to import. A row keeps the reading of 0.3.0 if its account exists in that form.

    Otherwise "ann" would get the opening balance that "ann_x000D_" has got already.

    Raises:
      BatchInvalid: it has a total row or another fault.
      BankError: the ledger could not be asked.
    """
    old = [row for row in readable_rows(read, readings.in_0_3_0()) if row.line in readings.rows_in_0_3_0]
    present = {row.line: row for row in readable_rows(read, readings.present)}
    existing = {one.account: one for one in ledger.settings([row.account for row in old])}
    lines: list[int] = []
    for row in old:
        account, now = existing.get(row.account), present.get(row.line)
        if account is None:
            continue
        if now is None or now.account != row.account:
            lines.append(row.line)
        elif now.labels != row.labels and pack_labels(account.labels) == row.labels:
            lines.append(row.line)  # With its present labels, the row would be told that the account exists already.
    return with_lines_of_0_3_0(readings, lines, warn)


def with_lines_of_0_3_0(readings: FileVersions, lines: Iterable[int], warn: Warn) -> Source:
    """Read the file with these lines as 0.3.0 read them, and warn of that. Raises BatchInvalid."""
    old_lines = readings.rows_in_0_3_0.keys() & lines
    source = readings.choose(old_lines)
    if old_lines:
        others = f" and {len(old_lines) - 1} more" if len(old_lines) > 1 else ""
        warn(f"an earlier bankctl has sent this file, so escapes such as _x000D_ stay in line {min(old_lines)}{others}")
    return source
