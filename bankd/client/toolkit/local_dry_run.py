"""Make a dry run of transfers in this process, for nodes that are too old to make one.

The banks of such nodes have neither currencies nor settings, so balances and recorded transfers are all that matters.
The caller reads these, and this module puts them into an `Excerpt`, a copy of a small part of the ledger's state. The
real ledger code then runs on the excerpt, as it does for a dry run on a newer node.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence

from bankd.client.core import calls
from bankd.client.core.transfers import TransferBatch
from bankd.client.results import Transfer, TransferRequest
from bankd.core.columns import values_of
from bankd.core.ledger.commands import TransferRecord, TransfersDone
from bankd.core.ledger.core import Ledger
from bankd.core.ledger.excerpt import Excerpt, Names, RecordedRow
from bankd.core.ledger.partial_ledger import decide, finish
from bankd.core.ledger.state.settings import DEFAULT_BOUNDS
from bankd.types import BATCH_TRANSFERS_MAX, DEFAULT_CURRENCY, AccountId, LogIndex, TimeNs, TxId


def decide_locally(
    requests: Sequence[TransferRequest], index: int, balances: Mapping[str, int], recorded: Sequence[Transfer]
) -> list[Transfer]:
    """Return what `transfer_many` would answer after this log index. Each request must have a `tx_id`.

    `balances` has those accounts that the requests name and that existed then. `recorded` has the transfers that
    already have the id of a request, the originals that the requests reverse, and all earlier reversals of those
    originals.

    Raises:
      InvalidArgument: a request is invalid.
    """
    refunds = defaultdict[str, list[int]](list)  # the amounts of the reversals, by the id of their original
    for transfer in recorded:
        if transfer.ok:
            refunds[transfer.reverses].append(transfer.amount)
    excerpt = Excerpt(
        (DEFAULT_CURRENCY,),
        # The fields are the balance, currency, bounds, labels, held and incoming amounts, and velocity limits.
        {AccountId(account): (balance, "", DEFAULT_BOUNDS, "", 0, 0, ()) for account, balance in balances.items()},
        {TxId(transfer.tx_id): _row(transfer, refunds.get(transfer.tx_id, ())) for transfer in recorded},
    )
    # Every request has its id, so no ids need to be generated.
    batches = list(calls.batches(requests, BATCH_TRANSFERS_MAX, lambda _count: []))
    commands = [batch.command for batch in batches]
    steps = decide(Ledger, excerpt, LogIndex(index), commands, keep=Names())  # Keep none of the resulting state.
    outcomes, _ = finish(steps)
    results: list[Transfer] = []
    for batch, done in zip(batches, outcomes, strict=True):
        assert isinstance(batch, TransferBatch), "such a bank has neither value dates nor labels"
        assert isinstance(done, TransfersDone), f"a valid batch was answered with {done}"
        results += batch.read(done)
    return results


def _row(transfer: Transfer, refunds: Sequence[int]) -> RecordedRow:
    record = TransferRecord(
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
    return RecordedRow(record, sum(refunds), len(refunds))
