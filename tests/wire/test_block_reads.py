"""ReadBlocks hands out each account and each row once, from memory and from history files."""

import pytest

from bankd.core.ledger.queries import BlocksFound, ReadBlocks
from bankd.core.ledger.spilled import BlocksWanted
from bankd.errors import ProtocolError
from bankd.server.auth.roles import PERMISSION_DENIED, Rights, Role, check_call
from bankd.storage.history.format import decode_block
from bankd.storage.replica import history_reads
from bankd.wire.methods import Method
from bankd.wire.snapshots import block_reads
from bankd.wire.snapshots.block_reads import decode_blocks_found, encode_blocks_found
from tests.core.ledger.bank import Bank, batch, create
from tests.core.ledger.history_files import SpilledLedger
from tests.storage.replica.stored_files import StoredFiles

IDS = [f"t{number}" for number in range(4200)]


def ask(ledger, of_accounts, first):
    found = ledger.read(ReadBlocks(of_accounts, first))
    if isinstance(found, BlocksWanted):
        found = ledger.spilled_page(found, ledger.files.answer(found))
    return decode_blocks_found(encode_blocks_found(found), of_accounts, first)


def ids_from(ledger, row):
    """Yield the ids of each answer."""
    while (found := ask(ledger, False, row)).head.transfers > row:
        ids = [id_ for _, rows in found.parts for id_ in rows.ids]
        for block in found.spilled:
            ids += decode_block(block, found.first + len(ids)).ids.values()
        yield ids[row - found.first :]
        row = found.first + len(ids)


@pytest.fixture(scope="module")
def ledger():
    bank = Bank(SpilledLedger(files=StoredFiles(file_rows=1536)))
    bank.apply(create("ann", 5000), create("bob"))
    bank.apply(batch(*[(id_, "ann", "bob", 1) for id_ in IDS[:2000]]))
    bank.ledger.spill()
    bank.ledger.forget()
    bank.apply(batch(*[(id_, "ann", "bob", 1) for id_ in IDS[2000:]]))
    return bank.ledger


@pytest.mark.parametrize(
    ("row", "bytes_max", "counts"),
    [(0, 10**6, [1536, 2048, 616]), (700, 10**6, [836, 2048, 616]), (1000, 1, [24, *[512] * 6, 104]), (4200, 1, [])],
)
def test_answers_have_every_row_once_and_keep_to_their_size(ledger, row, bytes_max, counts, monkeypatch):
    monkeypatch.setattr(block_reads, "ANSWER_BYTES_MAX", bytes_max)
    monkeypatch.setattr(history_reads, "STORED_BYTES_MAX", bytes_max)
    answers = list(ids_from(ledger, row))
    assert [id_ for ids in answers for id_ in ids] == IDS[row:]
    assert list(map(len, answers)) == counts


@pytest.mark.parametrize(("first", "expected"), [(0, [800, 4200]), (1, [4200]), (2, []), (2**64 - 1, [])])
def test_accounts_come_in_the_order_of_their_numbers(ledger, first, expected):
    assert [balance for (rows,) in ask(ledger, True, first).parts for balance in rows.balances] == expected


def test_answer_that_would_leave_a_gap_or_lead_nowhere_is_refused(ledger):
    found = ask(ledger, False, 2000)
    for wrong, of_accounts, first in [
        (found, False, 1999),
        (found, True, 2000),
        (BlocksFound(found.head, 7), False, 7),
    ]:
        with pytest.raises(ProtocolError):
            decode_blocks_found(encode_blocks_found(wrong), of_accounts, first)


@pytest.mark.parametrize("role", Role)
def test_caller_with_read_prefixes_gets_no_blocks(role):
    assert check_call(Rights(role, read_prefixes=("shop:",)), Method.READ_BLOCKS).code is PERMISSION_DENIED.code
