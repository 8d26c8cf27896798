"""A hold that has grown stays the same through restarts, when its rows are in history files (K61 to K63)."""

from datetime import timedelta

import pytest

from bankd import errors, open_bank
from bankd.client import legs
from bankd.types import HOLD_EXTENSIONS_MAX
from tests.ages import aged

H = {"source": "ann", "target": "card"}
EVENTS = {
    "stay": [legs.hold("ann", "card", 450)],
    "longer": [legs.extend("stay", expires_in=timedelta(days=30), **H)],
    "more": [legs.extend("stay", 1, **H)] * (HOLD_EXTENSIONS_MAX - 1),
    "too-much": [legs.capture("stay", 1001, beyond_hold=True, **H)],
    "lunch": [legs.hold("ann", "card", 20)],
    "tip": [legs.capture("lunch", 23, beyond_hold=True, **H)],
    "late": [legs.capture("lunch", 7, beyond_hold=True, **H)],
}


def send_events(bank):
    return [bank.try_submit(steps, tx_id=tx_id) for tx_id, steps in EVENTS.items()]


@pytest.mark.slow
def test_retries_reads_refunds_and_the_count_of_extensions_survive_a_snapshot(tmp_path):
    with aged(file_rows=16):
        with open_bank(tmp_path) as bank:
            bank.submit([legs.open("ann", floor=-1000), legs.open("card")])
            first = send_events(bank)
            bank.submit([legs.check("ann", balance_max=0)] * 50)  # These rows push the events into files.
            bank.cluster.snapshot()
        assert list(tmp_path.glob("hist/*.rows"))
        with open_bank(tmp_path) as bank:
            assert send_events(bank) == first
            stay, lunch = bank.get_hold("stay"), bank.get_hold("lunch")
            assert (stay.amount, stay.expires_ns) == (549, first[1].legs[0].expires_ns)
            assert bank.list_holds().holds == (stay,)
            assert (lunch.captured, [row.tx_id for row in lunch.rows]) == (20, ["lunch", "tip"])
            with pytest.raises(errors.TooManyHoldExtensions):
                bank.extend_hold(stay, 1)
            assert [bank.reverse(tx_id).amount for tx_id in ("tip", "late")] == [23, 7]
            assert bank.get_balance("ann").available == 451
