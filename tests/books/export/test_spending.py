"""Chains and the ends of accounts come whole out of history files, for an export and for a tenant."""

import pytest

from bankd.client.legs import AtMost, waterfall
from bankd.core.ledger.commands import SubmitTransactions
from bankd.core.ledger.queries import ListTransfers
from bankd.errors import Exit
from bankd.types import NO_END, SPEND_UNTIL_MIN, LegKind
from tests.books.export.banks import Books, assert_exported
from tests.core.ledger.bank import batch, create
from tests.core.ledger.legs import chain, hold, open_, transaction, update

TRANSACTIONS = [
    transaction("open", open_("ended", floor=-9, spend_until=SPEND_UNTIL_MIN), open_("later", spend_until=NO_END - 1)),
    transaction("paid", *chain(["ended", "ann", "later"], "shop", 30)),
    transaction("held", *chain(["ended", "ann", "later"], "shop", 30, hold)),
    transaction("much", *chain(["ann", "ended"], "shop", 99)),
    transaction("spread", *waterfall("ann", [AtMost("ended", 0), "later"], 3)),
    transaction("left over", *waterfall("ann", [AtMost("later", 1)], 3)),
    transaction("clear", update("later", spend_until=NO_END)),
]


def spending(*, filed):
    late = batch(*[(f"late{number}", "ended", "shop", 1) for number in range(8)])
    return Books([[create("ann", 100), create("shop")], [SubmitTransactions(TRANSACTIONS)], [late]], filed=filed)


def test_export_has_chains_and_ends(tmp_path):
    books = spending(filed=True)
    assert books.export(tmp_path).exit is Exit.OK
    assert_exported(tmp_path, books.ledger)


@pytest.mark.parametrize("filed", [False, True])
def test_no_page_of_a_tenant_counts_the_legs_that_gave_nothing(filed):
    query = ListTransfers("shop", kinds=(LegKind.EMPTY, LegKind.HOLD), within=("shop",))
    assert [row.tx_id for row in spending(filed=filed).ledger.read(query).records] == ["held#2"]
