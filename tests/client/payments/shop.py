"""A job whose reference and label are in every place in which a text can be."""

from bankd.client import NO_FLOOR, legs

JOB = {"reference": "run-7", "labels": {"job": "7"}, "memo": "Spring sale"}
# The payments of the job, the newest first, with their totals.
TOTALS = {"room": 40_00, "bill": 53_00, "open": 26_00, "order": 100_00, "split": 20_00, "lone": 5_00}
THROUGH_HOLDS = ["room", "bill", "open"]


def run_job(bank, prefix=""):
    """`prefix` goes in front of each account. The ids stay as they are."""
    ann, shop, card, fees = (prefix + name for name in ("ann", "shop", "card", "fees"))
    bank.submit([legs.open(ann, floor=NO_FLOOR), legs.open(shop), legs.open(card), legs.open(fees)])
    bank.transfer(ann, shop, 5_00, tx_id="lone", **JOB)
    parts = [legs.transfer(ann, payee, 10_00, memo="part", reference=f"INV-{payee}") for payee in (shop, fees)]
    bank.submit(parts, tx_id="split", **JOB)
    bank.submit([legs.transfer(ann, shop, 100_00), legs.transfer(shop, fees, 3_00)], tx_id="order", **JOB)
    stay = bank.hold(ann, card, 45_00, tx_id="stay", **JOB)
    bank.hold(ann, shop, 20_00, tx_id="open", **JOB)
    bank.extend_hold("open", 6_00, tx_id="more")
    bank.submit([legs.capture(stay, 53_00, beyond_hold=True), legs.transfer(card, shop, 53_00)], tx_id="bill")
    nights = [legs.hold(ann, shop, 20_00, memo="night", reference=f"N-{number}") for number in (1, 2)]
    bank.submit(nights, tx_id="nights", **JOB)
    bank.submit([legs.capture(f"nights#{number}", source=ann, target=shop) for number in (1, 2)], tx_id="room")
    bank.transfer(ann, shop, 7, tx_id="other", reference="run-8")
