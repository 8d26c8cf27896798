"""The scan of the bank starts again after a restore, and does not move a checkpoint that another process has reset."""

from datetime import UTC, datetime

import attrs

from bankd.sql.core.bank import Bank
from tests.sql.apps import once
from tests.sql.repair.support import DAY, lines
from tests.sql.steps import overtaken

pytestmark = once
LABELS = {"bankd.outbox": "shop"}


def test_checkpoint_of_a_lost_bank_hides_no_payment_of_any_prefix(app, ledger, restored):
    restored.transfer("ann", "bob", 1, tx_id="to bob", labels=LABELS)
    restored.transfer("ann", "cy", 1, tx_id="to cy", labels=LABELS)
    ledger.clock.advance(datetime.now(UTC) - ledger.clock.now + DAY)
    ledger.transfer("ann", "cy", 1, tx_id="lost", labels=LABELS)
    app.outbox.check(prefix="cy")
    app.client = restored
    for is_dry in True, False:
        assert lines(app.new_outbox().repair(prefixes=["bob", "cy"], dry_run=is_dry)) == ["adopt to bob", "adopt to cy"]


def test_check_reads_everything_again_if_its_checkpoint_is_reset_meanwhile(app, ledger):
    for tx_id in "ab":
        ledger.transfer("ann", "bob", 1, tx_id=tx_id, labels=LABELS)
    app.outbox.check()
    with overtaken(app, Bank, "list_transfers", lambda: app.outbox.check(prefix="cy", from_start=True)):
        assert app.outbox.check().only_in_bank == ("a", "b")


def test_first_check_reads_on_after_a_page_without_payments(app, ledger, monkeypatch):
    async def list_after_an_empty_page(bank, *, page_token, **options):
        page = await list_transfers(bank, page_token="", **options)
        return page if page_token else attrs.evolve(page, transfers=(), next_page_token="more")

    ledger.transfer("ann", "bob", 1, tx_id="a", labels=LABELS)
    list_transfers = Bank.list_transfers
    monkeypatch.setattr(Bank, "list_transfers", list_after_an_empty_page)
    assert app.outbox.check().only_in_bank == ("a",)
