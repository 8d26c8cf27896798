"""Choose the id of each payment of a file, so that no payment is made twice. The only I/O is to ask the ledger.

A row has the id that its file names, or else one from `computed_ids`. This module looks for the ids that earlier
programs gave it. These programs knew no transactions, so legs are not looked for.

Version 0.1.0 made ids from the bytes of the file, and took account names and ids with the spaces around them. What it
recorded still counts:
- Its id of the first row without one shows whether it sent this same file. It sent rows in order, a thousand in one
  request, so that row was decided before any later one, even if it was refused. If it is on record, the whole file goes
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

from collections.abc import Collection, Mapping, Sequence
from hashlib import sha256
from typing import Final, Protocol

import attrs

from bankctl.batch.computed_ids import HASH_DIGITS, Records, choose_ids, former_payments
from bankctl.batch.currencies import Accounts
from bankctl.batch.layout import BatchInvalid, Fault, tidy
from bankctl.batch.payment import AS_WRITTEN, Payment
from bankd.client import Transfer, TransferRequest
from bankd.core.columns import Values
from bankd.types import TransferStatus

OPEN_FIRST: Final = "open the accounts first, with bankctl account import: a refusal would use up the id"


class Ledger(Records, Protocol):
    def accounts(self, names: Collection[str]) -> Collection[str]:
        """Return those of the accounts that exist. Raises BankError, and then nothing is sent."""


def find_accounts(payments: Sequence[Payment], ledger: Ledger) -> Accounts:
    """Return a function that gives the source and the target of a payment, as the ledger calls them.

    Raises:
      BatchInvalid: an account's name can mean two accounts, or an account of a recorded transfer is missing.
      BankError: the ledger could not be asked.
    """
    names, renamed = literal_names(payments, ledger), former_accounts(payments, ledger)

    def accounts(payment: Payment) -> tuple[str, str]:
        source, target = renamed.get(payment.source, payment.source), renamed.get(payment.target, payment.target)
        if (typed := payment.typed) is None:
            return source, target
        return typed.source if typed.source in names else source, typed.target if typed.target in names else target

    return accounts


def requests_for(
    payments: Sequence[Payment],
    accounts: Accounts,
    content: bytes,
    run: str | None,
    ledger: Ledger,
    id_prefix: str = "",
) -> list[TransferRequest]:
    """One request for each payment, in order. A leg has the id of its transaction.

    Raises:
      BatchInvalid: the file was sent before in another form.
      BankError: the ledger could not be asked.
    """
    own_ids = choose_ids(payments, run, ledger, id_prefix)
    old_prefix = None if run else prefix_on_record(payments, content, ledger)
    originals = former_originals(payments, ledger)
    requests: list[TransferRequest] = []
    old_ids: dict[int, list[str]] = {}  # the old ids of the rows that an earlier version read differently, by position
    for place, payment in enumerate(payments):
        typed = payment.typed
        tx_id = payment.tx_id or (f"{old_prefix}-{payment.number}" if old_prefix else own_ids[place])
        if payment.former is not None and not payment.legs:
            old_ids[place] = [payment.former.tx_id or tx_id]
        if typed is not None and (typed.tx_id or old_prefix) and not payment.legs:
            old_ids.setdefault(place, []).append(typed.tx_id or tx_id)
        optional = payment.optional
        if payment.reverses in originals:
            optional = {**optional, "reverses": originals[payment.reverses]}
        requests.append(request_of(payment, accounts(payment), tx_id, optional))
    firsts = recorded_under(old_ids, payments, requests, ledger) | recorded_with_space(
        former_payments(payments), ledger
    )
    for place, first in firsts.items():
        new_id = payments[place].tx_id or own_ids[place]
        requests[place] = again(payments[place], requests[place], first, new_id)
    return requests


def request_of(payment: Payment, accounts: tuple[str, str], tx_id: str, optional: Values) -> TransferRequest:
    """Return the request for a payment. It does not name the default currency, so older clusters accept it."""
    code = "" if payment.currency.is_default else payment.currency.code
    return TransferRequest(*accounts, payment.amount, tx_id, currency=code, **optional)


def recorded_under(
    old_ids: Mapping[int, Sequence[str]],
    payments: Sequence[Payment],
    requests: Sequence[TransferRequest],
    ledger: Ledger,
) -> dict[int, Transfer]:
    """Return the recorded transfer of each row that has a recorded old id, by position. `old_ids` are newest first.

    Several ids of a row can be on record: each version may have sent the row again after a refusal, or an id may belong
    to another transfer. The newest id whose transfer matches the payment wins.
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
        # An id that `tidy` changed is asked for as it was typed.
        if row.tx_id and not row.legs and (row.typed is None or row.typed.tx_id == row.tx_id)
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
        # The id belongs to another payment, so let the ledger report the conflict. An id of only spaces counts as no
        # id.
        return attrs.evolve(request, tx_id=first.tx_id) if payment.tx_id else request
    misnamed = (first.source, first.target) != (request.source, request.target)
    if first.status is TransferStatus.COMMITTED_INVALID_ACCOUNT and misnamed and new_id != first.tx_id:
        return attrs.evolve(request, tx_id=new_id)
    is_former = payment.former is not None and written_values(first) == payment.former.optional
    optional = written_values(first if is_former else request)
    return request_of(payment, (first.source, first.target), first.tx_id, optional)


def written_values(holder: Transfer | TransferRequest) -> Values:
    return {column.name: value for column in AS_WRITTEN if (value := getattr(holder, column.name))}


def is_same_payment(payment: Payment, request: TransferRequest, first: Transfer) -> bool:
    """Return whether `first` has the amount of the payment, and its accounts in any reading."""
    readings = (payment, payment.typed or payment, payment.former or payment, request)
    accounts = {(tidy(row.source), tidy(row.target)) for row in readings}
    return first.amount == payment.amount and (tidy(first.source), tidy(first.target)) in accounts


def former_originals(payments: Sequence[Payment], ledger: Ledger) -> Mapping[str, str]:
    """Map the id of each transfer to reverse to its former spelling, if only that spelling is recorded."""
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
    is_begun = renamed and ledger.transfers([(payments[0].former or payments[0]).row_id])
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


def prefix_on_record(payments: Sequence[Payment], content: bytes, ledger: Ledger) -> str | None:
    """Return the prefix of the ids that 0.1.0 gave to the rows of this file, or None if it did not send the file."""
    first = next((row for row in payments if not (row.typed.tx_id if row.typed else row.tx_id)), None)
    if first is None:
        return None
    prefix = f"batch-{sha256(content).hexdigest()[:HASH_DIGITS]}"
    return prefix if ledger.transfers([f"{prefix}-{first.number}"]) else None
