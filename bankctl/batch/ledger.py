"""The ledger lookups that a batch needs before it sends anything, and the request that it builds for a payment.

The protocols let the modules that choose ids run without a client. `bankctl.ledger.lookups.Lookups` implements them.
"""

from collections.abc import Collection, Mapping
from functools import lru_cache
from typing import Protocol

from bankctl.batch.payment import AS_WRITTEN, Payment
from bankd.client import Transfer, TransferRequest
from bankd.core.columns import Values
from bankd.core.labels import unpack_labels


class Records(Protocol):
    def transfers(self, tx_ids: Collection[str]) -> Mapping[str, Transfer]:
        """Return the recorded transfers among these ids, by id. Raises BankError, and then nothing is sent."""


class Ledger(Records, Protocol):
    def accounts(self, names: Collection[str]) -> Collection[str]:
        """Return those of the accounts that exist. Raises BankError, and then nothing is sent."""


def request_of(payment: Payment, accounts: tuple[str, str], tx_id: str) -> TransferRequest:
    """Return the request for a payment. It does not name the default currency, which may have no code."""
    code = "" if payment.currency.is_default else payment.currency.code
    day, labels = payment.value_date or None, _labels_of(payment.labels)
    return TransferRequest(
        *accounts, payment.amount, tx_id, currency=code, value_date=day, labels=labels, **payment.optional
    )


@lru_cache(maxsize=256)
def _labels_of(packed: str) -> Mapping[str, str] | None:
    """Rows with equal labels share one mapping."""
    return unpack_labels(packed) or None


def written_values(holder: Transfer | TransferRequest) -> Values:
    """Return the non-empty optional fields that are copied unchanged from a file, such as the memo, by column name."""
    return {column.name: value for column in AS_WRITTEN if (value := getattr(holder, column.name))}
