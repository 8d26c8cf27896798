"""Notice that an undo selects the payments of several callers. `undo` and `bankctl reverse` refuse such a selection.

Labels and references cover the whole bank, so two tenants may have used the same one. Payments that are already
reversed count, too: after one tenant's undo, a second run would take back only the other tenant's payments.
"""

from collections import Counter
from collections.abc import Iterable
from typing import Final

from bankd.client.transaction_results import Transaction

NAMED_MAX: Final = 10  # ids, callers or batches in a message


def describe_several_callers(selected: Iterable[Transaction]) -> str:
    """Return a sentence that names the callers if several made these payments, or else ""."""
    counts = Counter(transaction.caller for transaction in selected)
    if len(counts) < 2:
        return ""
    largest_first = sorted(counts, key=lambda name: (-counts[name], name))
    shares = [f"{counts[name]:,} by {name or 'a caller without a name'}" for name in largest_first[:NAMED_MAX]]
    listed = ", ".join(shares) + (", ..." if len(counts) > NAMED_MAX else "")
    return f"{len(counts):,} callers made the selected payments: {listed}"
