"""A dry run that begins with an earlier state (K37)."""

from tests.core.ledger.bank import Bank, batch, create
from tests.core.ledger.test_partial_ledger import banks_after, dry_run, real_answers


def test_payments_reversals_and_openings_after_its_index_do_not_count():
    still, busy = banks_after(None, 0, Bank(), Bank())
    for bank in (still, busy):
        bank.transfer("rent", "a", "b", 50)
    later = [create("d", 2**62, "r"), batch(("back", "b", "a", 30, "", "", "rent"), ("t", "c", "a", 100))]
    busy.ledger.apply(3, busy.ledger.last_time_ns, later)  # answers have the time of the last entry
    payments = batch(("all", "b", "a", 50, "", "", "rent"), ("t", "c", "b", 100), ("more", "a", "b", 101))
    commands = [payments, create("d", 2**63 - 301, "r")]
    assert dry_run(busy.ledger, commands, at_index=2).results == real_answers(still, commands)
