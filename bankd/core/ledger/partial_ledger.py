"""Make a small ledger that decides certain transfers as the whole one would.

The outcome of a transfer depends on its two accounts, on what is recorded under its id, and on the transfer that it
reverses. So a ledger with only these applies the same rules to the same values, and no rule is written twice.
"""

from array import array
from collections.abc import Iterable, Mapping

from bankd.core.columns import by_row, to_columns
from bankd.core.ledger.commands import TransferRecord
from bankd.core.ledger.core import Ledger
from bankd.core.ledger.digest import EMPTY_DIGEST
from bankd.core.ledger.restore import LedgerBuilder
from bankd.core.ledger.state.accounts import OPENING_NUMBER
from bankd.core.ledger.state.blocks import AccountRows, EntryRows, StateHead, TransferRows
from bankd.core.ledger.state.transfers import WITH_AVAILABLE
from bankd.types import AccountId, LogIndex, TimeNs, TransferStatus


def make_partial_ledger(
    index: LogIndex, time_ns: TimeNs, balances: Mapping[AccountId, int], recorded: Iterable[TransferRecord]
) -> Ledger:
    """Return a ledger as of this log index and time.

    `balances` has the accounts that exist, as far as they matter. `recorded` has the transfers that matter, and for
    each reversal the transfer that it reversed.
    """
    records = sorted(recorded, key=lambda record: (record.index, bool(record.reverses)))
    parties = [id_ for record in records for id_ in (record.source, record.target) if id_ not in record.missing]
    held = {**dict.fromkeys(parties, 0), **balances}
    runs = [row for row, one in enumerate(records) if not row or records[row - 1].index != one.index]
    builder = LedgerBuilder()
    builder.add(StateHead(index, time_ns, EMPTY_DIGEST, -sum(held.values()), len(held), 0, len(runs), len(records)))
    if held:
        amounts = list(held.values())
        builder.add(
            AccountRows(
                list(held), amounts, array("q", amounts), array("Q", [1] * len(held)), array("Q", bytes(8 * len(held)))
            )
        )
    if records:
        firsts = [records[row] for row in runs]
        indexes, times = [one.index for one in firsts], [one.time_ns for one in firsts]
        builder.add(EntryRows(array("Q", runs), array("Q", indexes), array("Q", times)))
        builder.add(_transfer_rows(records, {id_: number for number, id_ in enumerate(held, OPENING_NUMBER + 1)}))
    return builder.finish()


def _transfer_rows(records: list[TransferRecord], numbers: Mapping[AccountId, int]) -> TransferRows:
    def number_of(record: TransferRecord, account: AccountId) -> int:
        return OPENING_NUMBER if account in record.missing else numbers[account]

    refused = TransferStatus.COMMITTED_INVALID_ACCOUNT
    return TransferRows(
        ids=[record.tx_id for record in records],
        sources=array("I", [number_of(record, record.source) for record in records]),
        targets=array("I", [number_of(record, record.target) for record in records]),
        amounts=array("q", [record.amount for record in records]),
        statuses=bytes([record.status for record in records]),
        available=array("q", [record.available or 0 for record in records if record.status in WITH_AVAILABLE]),
        unknown_pairs=[(record.source, record.target) for record in records if record.status is refused],
        optional=by_row(to_columns([record.optional for record in records])),
    )
