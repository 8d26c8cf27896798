"""Choose the id of each payment of a file, so that no payment is made twice. The only I/O is to ask the ledger.

The ledger pays an id only once, so a row that was sent before must get the same id again. A row has the id that its
file names, or else a computed one (`computed_ids`, `sent_before`). If an older version of bankctl has sent the row, it
keeps the id that it had then (`older_versions`).
"""

from collections.abc import Collection, Sequence
from typing import NamedTuple

from bankctl.batch import older_versions
from bankctl.batch.currencies import Accounts
from bankctl.batch.layout import BatchInvalid, Fault
from bankctl.batch.ledger import Ledger, request_of
from bankctl.batch.payment import Payment
from bankctl.batch.sent_before import choose_ids
from bankd.client import TransferRequest


def find_accounts(payments: Sequence[Payment], ledger: Ledger) -> Accounts:
    """Return a function that gives the source and the target of a payment, as the ledger calls them.

    Raises:
      BatchInvalid: an account's name can mean two accounts, or an account of a recorded transfer is missing.
      BankError: the ledger could not be asked.
    """
    literal = literal_names(payments, ledger)
    renamed = older_versions.accounts_in_0_2_0(payments, ledger)

    def accounts(payment: Payment) -> tuple[str, str]:
        source = renamed.get(payment.source, payment.source)
        target = renamed.get(payment.target, payment.target)
        typed = payment.typed
        if typed is not None and typed.source in literal:
            source = typed.source
        if typed is not None and typed.target in literal:
            target = typed.target
        return source, target

    return accounts


def requests_for(
    payments: Sequence[Payment],
    accounts: Accounts,
    content: bytes,
    run: str | None,
    ledger: Ledger,
    id_prefix: str = "",
) -> list[TransferRequest]:
    """Return one request for each payment, in order. A leg has the id of its transaction.

    Each payment first gets the id that the file names. Without one, it gets the id that release 0.1.0 gave it if that
    release has sent the file and `run` is not given. Otherwise it gets a computed id. In a second pass, each row that
    an older version has recorded differently is adapted to that record, so that it is not paid again.

    `accounts` is the result of `find_accounts`. `content` has the bytes of the file, from which release 0.1.0 computed
    its ids. `run` is the name given with --run or --batch-id.

    Raises:
      BatchInvalid: the file was sent before in another form.
      BankError: the ledger could not be asked.
    """
    # Computed ids are always hashed from the values as the first builds of 0.2.0 parsed them.
    in_0_2_0 = older_versions.payments_in_0_2_0(payments)
    computed = choose_ids(payments, in_0_2_0, run, ledger, id_prefix)
    # A named run is meant to pay the file again, so the ids of 0.1.0 do not count then.
    old_prefix = None if run else older_versions.prefix_on_record(payments, content, ledger)
    # This maps an id in the column `reverses` to the spelling under which those builds have recorded that payment.
    originals = older_versions.originals_in_0_2_0(payments, ledger)

    requests: list[TransferRequest] = []
    for position, payment in enumerate(payments):
        if payment.tx_id:
            tx_id = payment.tx_id
        elif old_prefix:
            tx_id = f"{old_prefix}-{payment.number}"
        else:
            tx_id = computed[position]
        optional = payment.optional
        if payment.reverses in originals:
            optional = {**optional, "reverses": originals[payment.reverses]}
        requests.append(request_of(payment, accounts(payment), tx_id, optional))

    # An older version may have sent a row under another id, or with other values. Sent as it is read now, the row
    # would be paid again, or get an id conflict.
    recorded = older_versions.recorded_under_old_ids(payments, requests, ledger, has_old_prefix=bool(old_prefix))
    recorded |= older_versions.recorded_with_space(in_0_2_0, ledger)
    for position, transfer in recorded.items():
        new_id = payments[position].tx_id or computed[position]
        requests[position] = older_versions.repeat(payments[position], requests[position], transfer, new_id)
    return requests


def literal_names(payments: Sequence[Payment], ledger: Ledger) -> Collection[str]:
    """Return the account names that are meant exactly as typed, with their spaces, because such an account exists.

    Raises:
      BatchInvalid: both " bob" and "bob" exist, so the money could reach the wrong one.
    """
    tidied = {name.typed: name.tidied for payment in payments for name in changed_names(payment)}
    literal = ledger.accounts(tidied)
    existing_tidied = ledger.accounts({tidied[typed] for typed in literal})
    if not existing_tidied:
        return literal
    faults: list[Fault] = []
    for payment in payments:
        for name in changed_names(payment):
            if name.typed in literal and name.tidied in existing_tidied:
                message = f"{name.typed!r} and {name.tidied!r} are two accounts (pay this row with bankctl transfer)"
                faults.append(Fault(payment.line, f"{name.column}: {message}"))
    if faults:
        raise BatchInvalid(faults)
    return literal


class Name(NamedTuple):
    """An account name in a column of the file: exactly as typed, and with its spaces and Unicode normalized."""

    column: str
    typed: str
    tidied: str


def changed_names(payment: Payment) -> list[Name]:
    """Return the account names of a payment that normalization changed, as from " bob" to "bob"."""
    if payment.typed is None:
        return []
    source = Name("from", payment.typed.source, payment.source)
    target = Name("to", payment.typed.target, payment.target)
    return [name for name in (source, target) if name.typed != name.tidied]
