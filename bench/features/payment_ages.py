"""What a question about today costs as a bank grows older: `python -m bench.features.payment_ages`.

Two banks in this process have the same 20 recent purchases and three open holds. One has ten times as many older
purchases, which all match the question apart from their time or their state. The CPU time includes that of the node.
"""

import argparse
import sys
from collections.abc import Callable, Sequence
from statistics import median
from typing import Final

from bankd import open_bank
from bankd.client import NO_FLOOR, SyncBankClient, TransactionRequest, legs
from bench.features.payments import processor_ms
from bench.harness import page
from bench.harness.table import markdown, number

OLDER_PURCHASES: Final = 1000  # in the younger bank
RECENT_PURCHASES: Final = 20
ROUNDS: Final = 11
LABELS: Final = {"job": "billing"}


def buy(bank: SyncBankClient, name: str, count: int) -> int:
    """Place holds and capture them, and place one that stays open. Return the time of the first."""
    ids = [f"{name}-{serial}" for serial in range(count)]
    hold = [legs.hold("ann", "shop", 4_00)]
    placed = bank.submit_many([TransactionRequest(hold, tx_id, memo="Coffee", labels=LABELS) for tx_id in ids])
    bank.submit_many([TransactionRequest([legs.capture(tx_id, source="ann", target="shop")]) for tx_id in ids])
    bank.submit(hold)
    return placed[0].time_ns


def questions(bank: SyncBankClient, older: int) -> dict[str, Callable[[], object]]:
    """Fill a bank, and return the questions to it by their names."""
    bank.submit([legs.open("ann", floor=NO_FLOOR), legs.open("shop")])
    buy(bank, "oldest", older // 2)
    buy(bank, "old", older // 2)
    today = buy(bank, "new", RECENT_PURCHASES)
    return {
        "today's payments with a word": lambda: bank.list_payments(text="coffee", since=today),
        "today's payments with a label": lambda: bank.list_payments(labels=LABELS, since=today),
        "a plan to undo today's job": lambda: bank.plan_undo(labels=LABELS, since=today, holds=True),
        "the held payments of an account": lambda: bank.list_payments("ann", state="held"),
    }


def main(argv: Sequence[str] | None = None) -> int:
    command = "python -m bench.features.payment_ages"
    parser = argparse.ArgumentParser(prog=command, description=(__doc__ or "").partition("\n")[0])
    page.add_option(parser)
    options = parser.parse_args(argv)
    lines = []
    with open_bank(":memory:", timeout_s=60) as young_bank, open_bank(":memory:", timeout_s=60) as old_bank:
        young, old = questions(young_bank, OLDER_PURCHASES), questions(old_bank, 10 * OLDER_PURCHASES)
        for name in young:
            times = [(processor_ms(young[name]), processor_ms(old[name])) for _ in range(ROUNDS)]
            ratio = median(old_ms / young_ms for young_ms, old_ms in times)
            lines.append([name, number(median(young_ms for young_ms, _ in times)), number(ratio)])
    head = ["question", f"after {OLDER_PURCHASES:,} purchases (ms)", "after ten times as many, as a ratio"]
    page.publish(options.page, command, markdown(head, lines))
    return 0


if __name__ == "__main__":
    sys.exit(main())
