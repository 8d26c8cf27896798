"""Decide transfers locally, by the ledger's own rules, without sending them."""

from collections.abc import Mapping, Sequence

from bankd.client.core import calls
from bankd.client.results import Transfer, TransferRequest
from bankd.core.columns import values_of
from bankd.core.ledger.commands import TransferRecord, TransfersDone
from bankd.core.ledger.partial_ledger import make_partial_ledger
from bankd.types import BATCH_TRANSFERS_MAX, AccountId, LogIndex, TimeNs, TxId


class DryRun:
    """The part of the bank that some transfers need, as of a log index. They take effect in it, one after the other."""

    def __init__(self, index: int, balances: Mapping[str, int], recorded: Sequence[Transfer]) -> None:
        """Start from the bank as it was at `index`.

        `balances` has those accounts that the transfers name and that existed. `recorded` has the transfers that were
        recorded under their ids, and for each reversal among these the transfer that it reversed.
        """
        records = [_record(transfer) for transfer in recorded]
        time_ns = TimeNs(max([record.time_ns for record in records], default=0))
        accounts = {AccountId(account): balance for account, balance in balances.items()}
        self._ledger = make_partial_ledger(LogIndex(index), time_ns, accounts, records)

    def transfer_many(self, requests: Sequence[TransferRequest]) -> list[Transfer]:
        """Return what `transfer_many` would answer. Each request must have a `tx_id`. Raises InvalidArgument."""
        results: list[Transfer] = []
        for batch in calls.batches(requests, BATCH_TRANSFERS_MAX, lambda _count: []):
            ledger = self._ledger
            outcomes = ledger.apply(LogIndex(ledger.applied_index + 1), ledger.last_time_ns, [batch.command])
            assert isinstance(outcomes, list), "a partial ledger has no history files"
            [done] = outcomes
            assert isinstance(done, TransfersDone), f"a valid batch was answered with {done}"
            results += batch.read(done)
        return results


def _record(transfer: Transfer) -> TransferRecord:
    return TransferRecord(
        tx_id=TxId(transfer.tx_id),
        source=AccountId(transfer.source),
        target=AccountId(transfer.target),
        amount=transfer.amount,
        status=transfer.status,
        index=LogIndex(transfer.index),
        time_ns=TimeNs(transfer.time_ns),
        available=transfer.available,
        optional=values_of(transfer),
        missing=tuple(map(AccountId, transfer.missing)),
    )
