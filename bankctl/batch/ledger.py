"""The ledger lookups that a batch needs before it sends anything, and the request that it builds for a payment.

The protocols let the modules that choose ids run without a client. `bankctl.ledger.lookups.Lookups` implements them.
"""

from collections.abc import Collection, Mapping
from typing import Protocol

import attrs

from bankctl.batch.payment import AS_WRITTEN, Payment
from bankd.client import Transfer, TransferRequest
from bankd.core.columns import Values


class Records(Protocol):
    def transfers(self, tx_ids: Collection[str]) -> Mapping[str, Transfer]:
        """Return the recorded transfers among these ids, by id. Raises BankError, and then nothing is sent."""


class Ledger(Records, Protocol):
    def accounts(self, names: Collection[str]) -> Collection[str]:
        """Return those of the accounts that exist. Raises BankError, and then nothing is sent."""


@attrs.frozen
class EitherPrefix:
    """Wraps `Records` so that an id is found whether it was recorded with the --id-prefix or without it.

    A file may have been sent before its sender had a prefix, and must still be recognized. Callers pass ids without the
    prefix, and the result uses those ids as its keys.
    """

    _ledger: Records
    _id_prefix: str

    def transfers(self, tx_ids: Collection[str]) -> Mapping[str, Transfer]:
        prefixed = [self._id_prefix + tx_id for tx_id in tx_ids]
        recorded = self._ledger.transfers({*tx_ids, *prefixed})
        found: dict[str, Transfer] = {}
        for tx_id in tx_ids:
            if transfer := recorded.get(self._id_prefix + tx_id) or recorded.get(tx_id):
                found[tx_id] = transfer
        return found


def request_of(payment: Payment, accounts: tuple[str, str], tx_id: str) -> TransferRequest:
    """Return the request for a payment. It does not name the default currency, which may have no code."""
    code = "" if payment.currency.is_default else payment.currency.code
    return TransferRequest(*accounts, payment.amount, tx_id, currency=code, **payment.optional)


def written_values(holder: Transfer | TransferRequest) -> Values:
    """Return the non-empty optional fields that are copied unchanged from a file, such as the memo, by column name."""
    return {column.name: value for column in AS_WRITTEN if (value := getattr(holder, column.name))}
