"""Rows in the JSON array of a page mean the same as their messages."""

import attrs
import pytest

from bankd import open_bank
from bankd.client import NO_FLOOR, legs
from bankd.core.ledger.commands import TransferRecord
from bankd.errors import ProtocolError
from bankd.types import LegKind, TransferStatus
from bankd.wire import packed_rows
from bankd.wire.packed_rows import pack_rows, unpack_rows

PAID = TransferRecord("t", "ann", "bob", 5, TransferStatus.COMMITTED_OK, 3, 9, optional={"memo": 'é"'})
REFUSED = TransferRecord("u", "ann", "bob", 5, TransferStatus.COMMITTED_INSUFFICIENT_FUNDS, 4, 10)
ROW = '["t","ann","bob",5,3,9,-5,"",2,{"memo":"é\\""}]'


def test_array_keeps_its_released_format_and_leaves_a_refusal_to_a_message():
    rows = [(REFUSED, 0), (PAID, -5)]
    assert pack_rows(rows) == (f"[null,{ROW}]".encode(), rows[:1])
    assert unpack_rows(*pack_rows(rows)) == rows


@pytest.mark.parametrize(
    "array",
    [
        *["[", "{}", "[null]", "[7]", "[[]]", pytest.param("[" * 100_000, id="deep")],
        *[f"[{ROW.replace(*change)}]" for change in [(",5,", ",5.0,"), ("memo", "status"), ("memo", "leg")]],
    ],
)
def test_malformed_array_is_a_protocol_error(array):
    with pytest.raises(ProtocolError):
        unpack_rows(array.encode(), [])


@pytest.mark.slow
@pytest.mark.parametrize("account", [None, "bob", "sen"])
def test_rows_of_every_kind_give_the_same_results_if_the_array_is_too_large(monkeypatch, account):
    with open_bank(":memory:", timeout_s=60) as bank:
        bank.add_currency("JPY", exponent=0)
        for source, target, currency in ("ann", "bob", ""), ("yen", "sen", "JPY"):
            bank.submit([legs.open(source, floor=NO_FLOOR, currency=currency), legs.open(target, currency=currency)])
            paid = bank.transfer(source, target, 2**62, currency=currency, memo='"😀\\', reference="r")
            bank.reverse(paid.tx_id, 1)
            bank.try_transfer(target, source, 2**62, currency=currency)
            parts = [legs.transfer(source, target, 1, currency=currency, up_to=up_to) for up_to in (False, True)]
            bank.submit(parts, labels={"b": "1", "a": "2"}, value_date="2026-01-02")
            for end in bank.capture, bank.release:
                for amount in None, 2:
                    end(bank.hold(source, target, 9, currency=currency), amount)

        def results():
            return [repr(attrs.astuple(row)) for row in bank.iter_transfers(account, kinds=list(LegKind))]

        packed = results()
        monkeypatch.setattr(packed_rows, "PACKED_BYTES_MAX", 0)
        monkeypatch.delattr(packed_rows, "_unpack_row")
        assert results() == packed != []
