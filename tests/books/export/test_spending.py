"""Chains and the ends of accounts come whole out of history files, for an export and for a tenant."""

import pytest

from bankd.core.ledger.queries import ListTransfers
from bankd.errors import Exit
from bankd.types import LegKind
from tests.books.export.logs import spending


@pytest.mark.slow
def test_export_has_chains_and_ends(tmp_path):
    from tests.books.export.tables import assert_exported  # It needs pyarrow.

    books = spending(spilled=True)
    assert books.export(tmp_path).exit is Exit.OK
    assert_exported(tmp_path, books.ledger)


@pytest.mark.parametrize("spilled", [False, True])
def test_no_page_of_a_tenant_counts_the_legs_that_gave_nothing(spilled):
    query = ListTransfers("shop", kinds=(LegKind.EMPTY, LegKind.HOLD), within=("shop",))
    assert [row.tx_id for row in spending(spilled=spilled).ledger.read(query).records] == ["held#2"]
