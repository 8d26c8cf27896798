"""The pages of extensions, and of captures beyond a hold."""

import pytest

from bankd import open_bank
from bankd.client import NEVER, legs
from tests.web.console.browsing import console, lines, read
from tests.web.everyone import READERS

pytestmark = pytest.mark.processes


@pytest.mark.slow
def test_extension_only_reserves_and_a_capture_without_an_open_hold_keeps_its_texts(tmp_path):
    with open_bank(tmp_path / "bank", shared=True) as bank, console(tmp_path / "bank", **READERS) as web:
        bank.submit([legs.open("ann", floor=-900_00), legs.open("card")])
        stay = bank.hold("ann", "card", 450_00, memo="Hotel Alpina")
        bank.extend_hold(stay, 60_00, tx_id="more")
        bank.extend_hold(stay, expires_in=NEVER, tx_id="longer")
        bank.capture(stay, 530_00, beyond_hold=True, tx_id="tip")
        bank.capture(stay, 7_00, beyond_hold=True, tx_id="late")
        more, longer, tip, late = [read(web, "/transaction", id=id_) for id_ in ("more", "longer", "tip", "late")]
    assert "What was reserved" in more
    assert "Extension of the expiry" in longer
    assert ("20.00 beyond the hold" in tip, "Hotel Alpina" in tip) == (True, True)
    assert ("without an open hold" in late, "Hotel Alpina" in late) == (True, True)


@pytest.mark.slow
def test_price_and_deposit_have_two_lines_and_one_page(tmp_path):
    with open_bank(tmp_path / "bank", shared=True) as bank, console(tmp_path / "bank", **READERS) as web:
        bank.submit([legs.open("ann", floor=-900_00), legs.open("cars")])
        bank.submit([legs.transfer("ann", "cars", 100_00), legs.hold("ann", "cars", 300_00)], tx_id="rental")
        assert lines(web.get("/payments")) == [("rental", "Held 300.00 hold"), ("rental", "Paid 100.00")]
        for tx_id in "rental", "rental#2":
            assert "100.00, 300.00 on hold" in read(web, "/transaction", id=tx_id)
