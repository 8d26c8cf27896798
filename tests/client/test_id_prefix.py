"""Every id that a client makes begins with its `id_prefix`."""

from uuid import UUID

import pytest

from bankd.client import NO_FLOOR, BankClient, SyncBankClient, TransactionRequest, TransferRequest, legs
from bankd.embedded import open_bank

PREFIX = "zürich:" + "p" * 56  # The longest one has 64 bytes.


def test_writes_without_an_id_get_the_prefix_and_others_keep_theirs():
    with open_bank(":memory:", id_prefix=PREFIX) as bank:
        made = [bank.submit([legs.open("ext", floor=NO_FLOOR), legs.open("ann")])]
        made += [paid := bank.transfer("ext", "ann", 5), bank.reverse(paid.tx_id)]
        hold = bank.hold("ext", "ann", 5)
        made += [bank.capture(hold, 1, final=False), bank.release(hold)]
        made += bank.transfer_many([TransferRequest("ext", "ann", 1)] * 2)
        made += bank.submit_many([TransactionRequest([legs.check("ann", balance_min=0)] * 1000)])
        assert bank.transfer("ext", "ann", 1, tx_id="mine").tx_id == "mine"
    ids = [hold.id, *(one.tx_id for one in made)]
    assert {(one[:-36], UUID(one[-36:]).version) for one in ids} == {(PREFIX, 7)}
    assert len(set(ids)) == len(ids)


@pytest.mark.parametrize("kind", [SyncBankClient, BankClient])
def test_prefix_comes_from_an_argument_or_a_url(kind):
    assert kind(id_prefix="a:").make_tx_id()[:-36] == "a:"
    assert kind.from_url("bank://127.0.0.1?id_prefix=b%2F").make_tx_id()[:-36] == "b/"
    assert kind().make_tx_id()[:-36] == ""


@pytest.mark.parametrize(
    ("prefix", "error"), [(f"{PREFIX}p", ValueError), ("a\n", ValueError), ("\ud800", ValueError), (None, TypeError)]
)
def test_prefix_that_makes_no_valid_id_is_refused_at_once(prefix, error):
    with pytest.raises(error, match=r"at most 64 bytes|id_prefix must be str"):
        SyncBankClient(id_prefix=prefix)
