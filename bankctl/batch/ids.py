"""Choose the id of each payment of a file, so that no payment is made twice. The only I/O is to ask the ledger.

A row that names no id gets one from the payments of its file, as they were read: "batch-", 32 hex digits, and a number.
The same payments have the same ids in any encoding, with any separators, in any order of rows or columns, and in CSV as
in JSON lines. So a file that was cut short is sent again to continue, and a file that was sent before moves nothing.
Two equal rows of one file have two numbers and are two payments. The ids belong to the file as a whole: with one row
changed, all are new. Otherwise an ordinary payment of another day, in another file, would be taken for this one. `run`
names a run that pays on purpose what was paid before.

Version 0.1.0 made ids from the bytes of the file, and took account names and ids with the spaces around them. What it
recorded still counts:
- Its id of the first row without one shows whether it sent this very file. It sent rows in order, a thousand in one
  request, so that row was decided before any later one, if only by a refusal. If it is on record, the whole file goes
  out under the old ids, and the ledger prevents a second payment.
- An id that `tidy` changed is asked for as it was typed. If it is on record, the row goes out as it was recorded.
- An id without spaces may have been recorded with one in front, which was removed from the file since. The program that
  wrote the file put it into every row or into none, so the first and the last id show whether to ask for the others.
- A row that was refused because there is no account " bob" is sent to "bob" under a new id: a refused id never pays.

Two cases are not recognised: a file without ids that 0.1.0 sent and that was saved in another form since, and ids that
lost other spaces than one in front.

The first builds of 0.2.0 read some cells in another way (`reading`). What they recorded counts, too:
- Ids are computed from the former reading. So the same bytes have the same ids in both programs, and the ledger
  prevents a second payment without being asked.
- A row that is read differently now is asked for under its former id. If it is on record, it goes out as it was
  recorded.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from hashlib import sha256
from itertools import chain, combinations
from typing import Any, Final, Protocol

import attrs

from bankctl.batch.layout import tidy
from bankctl.batch.payment import Payment
from bankctl.batch.reader import BatchInvalid, Fault
from bankctl.printing.spreadsheet import for_spreadsheet, from_spreadsheet, has_at_sign
from bankd.client import Transfer, TransferRequest
from bankd.core.columns import BY_NAME, values_of
from bankd.types import TransferStatus

HASH_DIGITS: Final = 32  # 128 bits: no two files meet
OPEN_FIRST: Final = "open the accounts first, with bankctl account import: a refusal would use up the id"


class Ledger(Protocol):
    """What must be known before anything is sent. Each raises BankError: then nothing is sent."""

    def accounts(self, names: Collection[str]) -> Collection[str]:
        """Those that exist."""

    def transfers(self, tx_ids: Collection[str]) -> Mapping[str, Transfer]:
        """Those on record, by id."""


def requests_for(payments: Sequence[Payment], content: bytes, run: str | None, ledger: Ledger) -> list[TransferRequest]:
    """One request for each payment, in order.

    Raises:
      BatchInvalid: an account's name can mean two accounts, or an account of a recorded transfer is missing.
      BankError: the ledger could not be asked.
    """
    names, renamed = literal_names(payments, ledger), former_accounts(payments, ledger)
    former = former_payments(payments)
    own_ids = ids_in_any_spelling(payments, run, ledger)
    refuse_forgotten_texts(former, run, ledger)
    old_prefix = None if run else prefix_on_record(payments, content, ledger)
    originals = former_originals(payments, ledger)
    requests: list[TransferRequest] = []
    old_ids: dict[int, list[str]] = {}  # of the rows whose values an earlier program took otherwise, by place
    for place, payment in enumerate(payments):
        typed = payment.typed
        source, target = renamed.get(payment.source, payment.source), renamed.get(payment.target, payment.target)
        tx_id = payment.tx_id or (f"{old_prefix}-{payment.number}" if old_prefix else own_ids[place])
        if payment.former is not None:
            old_ids[place] = [payment.former.tx_id or tx_id]
        if typed is not None:
            source = typed.source if typed.source in names else source
            target = typed.target if typed.target in names else target
            if typed.tx_id or old_prefix:
                old_ids.setdefault(place, []).append(typed.tx_id or tx_id)
        optional = payment.optional
        if payment.reverses in originals:
            optional = {**optional, "reverses": originals[payment.reverses]}
        requests.append(TransferRequest(source, target, payment.amount, tx_id, **optional))
    firsts = recorded_under(old_ids, payments, requests, ledger) | recorded_with_space(former, ledger)
    for place, first in firsts.items():
        new_id = payments[place].tx_id or own_ids[place]
        requests[place] = again(payments[place], requests[place], first, new_id)
    return requests


def recorded_under(
    old_ids: Mapping[int, Sequence[str]],
    payments: Sequence[Payment],
    requests: Sequence[TransferRequest],
    ledger: Ledger,
) -> dict[int, Transfer]:
    """Return, by place, what is on record for the rows of which an old id is. The newest of them is listed first.

    Several ids of a row can be on record: each program may have sent it again after a refusal, or one is the id of
    another transfer. The newest that names this payment counts.
    """
    recorded = {**ledger.transfers({tx_id for ids in old_ids.values() for tx_id in ids})} if old_ids else {}
    found = {
        place: [payments[place].tx_id, *ids] for place, ids in old_ids.items() if not recorded.keys().isdisjoint(ids)
    }
    recorded |= ledger.transfers({ids[0] for ids in found.values()} - recorded.keys()) if found else {}
    return {
        place: max(
            (recorded[tx_id] for tx_id in ids if tx_id in recorded),
            key=lambda first: is_same_payment(payments[place], requests[place], first),
        )
        for place, ids in found.items()
    }


def recorded_with_space(payments: Sequence[Payment], ledger: Ledger) -> dict[int, Transfer]:
    """Return, by place, the transfers that are on record only under a payment's id with a space in front."""
    written = [
        place
        for place, row in enumerate(payments)
        if row.tx_id and (row.typed is None or row.typed.tx_id == row.tx_id)  # else it is asked for as it was typed
    ]
    if not written or not ledger.transfers({f" {payments[place].tx_id}" for place in (written[0], written[-1])}):
        return {}
    recorded = ledger.transfers([f" {payments[place].tx_id}" for place in written])
    spaced = {place: recorded[old_id] for place in written if (old_id := f" {payments[place].tx_id}") in recorded}
    unspaced = ledger.transfers([payments[place].tx_id for place in spaced])
    return {place: first for place, first in spaced.items() if payments[place].tx_id not in unspaced}


def again(payment: Payment, request: TransferRequest, first: Transfer, new_id: str) -> TransferRequest:
    """Return the request for a payment whose old id is on record. `first` is what was recorded."""
    if not is_same_payment(payment, request, first):
        # The ledger says so, unless the id was nothing but spaces, and so is none.
        return attrs.evolve(request, tx_id=first.tx_id) if payment.tx_id else request
    misnamed = (first.source, first.target) != (request.source, request.target)
    if first.status is TransferStatus.COMMITTED_INVALID_ACCOUNT and misnamed and new_id != first.tx_id:
        return attrs.evolve(request, tx_id=new_id)
    is_former = payment.former is not None and values_of(first) == payment.former.optional
    optional = values_of(first if is_former else request)
    return TransferRequest(first.source, first.target, first.amount, first.tx_id, **optional)


def is_same_payment(payment: Payment, request: TransferRequest, first: Transfer) -> bool:
    """Return whether `first` has the amount of the payment, and its accounts in any reading."""
    readings = (payment, payment.typed or payment, payment.former or payment, request)
    accounts = {(tidy(row.source), tidy(row.target)) for row in readings}
    return first.amount == payment.amount and (tidy(first.source), tidy(first.target)) in accounts


def former_payments(payments: Sequence[Payment]) -> list[Payment]:
    return [row.former or row for row in payments]


def former_originals(payments: Sequence[Payment], ledger: Ledger) -> Mapping[str, str]:
    """Return the former ids of the transfers to reverse that are on record under these alone, by their present ids."""
    ids = {row.reverses: row.former.reverses for row in payments if row.former and row.former.reverses != row.reverses}
    recorded = ledger.transfers({*ids, *ids.values()}) if ids else {}
    return {now: former for now, former in ids.items() if former in recorded and now not in recorded}


def former_accounts(payments: Sequence[Payment], ledger: Ledger) -> Mapping[str, str]:
    """Check that the accounts of recorded transfers exist. Return the names that an earlier copy gave to missing ones.

    A transfer to a missing account would be recorded as refused, and its id could never be used for the copy.

    Raises:
      BatchInvalid: an account is missing.
      BankError: the ledger could not be asked.
    """
    if not payments or not payments[0].is_recorded:
        return {}
    first_rows: dict[str, tuple[Payment, str]] = {}  # the first row of each account, and its former name
    for row, former in zip(payments, former_payments(payments), strict=True):
        first_rows.setdefault(row.source, (row, former.source))
        first_rows.setdefault(row.target, (row, former.target))
    existing = ledger.accounts(first_rows)
    missing = {name: found for name, found in first_rows.items() if name not in existing}
    renamed = {name: former for name, (_, former) in missing.items() if former not in first_rows}
    is_begun = renamed and ledger.transfers([(payments[0].former or payments[0]).tx_id])
    existing = ledger.accounts(set(renamed.values())) if is_begun else ()
    faults = [
        Fault(row.line, f"{'from' if name == row.source else 'to'}: there is no account {name!r} ({OPEN_FIRST})")
        for name, (row, _) in missing.items()
        if renamed.get(name) not in existing
    ]
    if faults:
        raise BatchInvalid(faults)
    return renamed


def literal_names(payments: Sequence[Payment], ledger: Ledger) -> Collection[str]:
    """Return the account names that are meant exactly as typed, with their spaces, because such an account exists."""
    meant = {typed: name for payment in payments for _, typed, name in changed_names(payment)}
    literal = ledger.accounts(meant)
    twins = ledger.accounts({meant[typed] for typed in literal})
    faults = [
        Fault(payment.line, f"{column}: {typed!r} and {name!r} are two accounts (pay this row with bankctl transfer)")
        for payment in (payments if twins else ())
        for column, typed, name in changed_names(payment)
        if typed in literal and name in twins
    ]
    if faults:
        raise BatchInvalid(faults)
    return literal


def changed_names(payment: Payment) -> list[tuple[str, str, str]]:
    """Return the column, the typed name and the tidy name of each account that `tidy` changed."""
    if payment.typed is None:
        return []
    names = (("from", payment.typed.source, payment.source), ("to", payment.typed.target, payment.target))
    return [(column, typed, name) for column, typed, name in names if typed != name]


def ids_in_any_spelling(payments: Sequence[Payment], run: str | None, ledger: Ledger) -> list[str]:
    """Return an id for each payment. If the payments were sent before in another spelling, these are their ids.

    The memo @ann may have an apostrophe in CSV, and has none in JSON. The former reading, from which ids come,
    keeps it.
    """
    former = former_payments(payments)
    own_ids = ids_from_payments(former, run)
    first = next((place for place, row in enumerate(payments) if not row.tx_id), None)
    if first is None:
        return own_ids
    others = [ids_from_payments(rows, run) for rows in spellings(payments) if rows != former]
    recorded = ledger.transfers({ids[first] for ids in (own_ids, *others)}) if others else {}
    return next((ids for ids in (own_ids, *others) if ids[first] in recorded), own_ids)


def spellings(payments: Sequence[Payment]) -> Iterator[list[Payment]]:
    """Yield the payments in the former reading of a file without apostrophes, and of one with all of them."""

    def mark(value: Any) -> Any:
        return from_spreadsheet(for_spreadsheet(value), formerly=True) if isinstance(value, str) else value

    def marked(row: Payment) -> Payment:
        if not has_at_sign("".join([row.tx_id, *map(str, row.optional.values())])):
            return row
        optional = {name: mark(value) for name, value in row.optional.items()}
        return attrs.evolve(row, tx_id=mark(row.tx_id), optional=optional)

    yield list(payments)
    yield list(map(marked, payments))


def ids_from_payments(payments: Sequence[Payment], run: str | None) -> list[str]:
    """Return an id for each payment, whether it needs one or not. No value contains the NUL that separates them."""
    # Empty columns at the end are left out, so that a file keeps its ids when the table of columns grows.
    texts = [
        "".join([f"\0{row.optional.get(name, '')}" for name in BY_NAME]).rstrip("\0") if row.optional else ""
        for row in payments
    ]
    lines = [
        f"{row.source}\0{row.target}\0{row.amount}\0{row.tx_id}{text}\n"
        for row, text in zip(payments, texts, strict=True)
    ]
    order = sorted(range(len(lines)), key=lines.__getitem__)
    digest = sha256()
    for place in order:
        digest.update(lines[place].encode())
    prefix = "-".join(filter(None, ["batch", run, digest.hexdigest()[:HASH_DIGITS]]))
    for number, place in enumerate(order, 1):
        lines[place] = f"{prefix}-{number}"
    return lines


def refuse_forgotten_texts(payments: Sequence[Payment], run: str | None, ledger: Ledger) -> None:
    """Refuse a file that was sent before with `--ignore memo`, or before it had memos; the same for references.

    Its rows have other ids now, so all of them would be paid again.

    Raises:
      BatchInvalid: it is such a file.
      BankError: the ledger could not be asked.
    """
    first = next((place for place, row in enumerate(payments) if not row.tx_id), None)
    if first is None:
        return
    present = [name for name in BY_NAME if any(name in row.optional for row in payments)]
    for ignored in chain.from_iterable(combinations(present, count) for count in range(1, len(present) + 1)):
        kept = [{name: row.optional[name] for name in row.optional.keys() - ignored} for row in payments]
        former = [attrs.evolve(row, optional=optional) for row, optional in zip(payments, kept, strict=True)]
        former_ids = ids_from_payments(former, run)
        if ledger.transfers([former_ids[first]]):
            columns = ",".join(ignored)
            again = f"to go on with it, add --ignore {columns}; to pay it again, name a new run with --run NAME"
            texts = " and ".join(f"{name}s" for name in ignored)
            raise BatchInvalid(
                [Fault(payments[first].line, f"{ignored[0]}: this file was sent before without its {texts} ({again})")]
            )


def prefix_on_record(payments: Sequence[Payment], content: bytes, ledger: Ledger) -> str | None:
    """Return the prefix of the ids that 0.1.0 gave to the rows of this file, or None if it did not send the file."""
    first = next((row for row in payments if not (row.typed.tx_id if row.typed else row.tx_id)), None)
    if first is None:
        return None
    prefix = f"batch-{sha256(content).hexdigest()[:HASH_DIGITS]}"
    return prefix if ledger.transfers([f"{prefix}-{first.number}"]) else None
