"""End the holds that are due, at the beginning of a log entry (K40).

`Ledger.apply` calls this module before it runs the entry's commands. Each expiry releases the reserved money, and adds
a row without an id to the history.

No command triggers an expiry, and no node looks at a clock: which holds expire follows from the state and the time of
the entry. So each hold expires once, in the same row on every node, also after a change of the leader or a restore.

An entry ends at most EXPIRIES_MAX holds, which takes about 10 ms. The others wait for the next entries, and `rules`
lets nothing else change them meanwhile.

See docs/reference/rules.md for K40.
"""

from array import array

from bankd.core.ledger.recording import Recorder
from bankd.core.ledger.rules import Rules
from bankd.core.ledger.state.blocks import TransferRows
from bankd.core.ledger.state.currencies import DEFAULT_NUMBER
from bankd.types import EXPIRIES_MAX, LegKind, Reason


def apply_expiries(recorder: Recorder) -> None:
    """End the earliest due holds, and record a row for each. At least one hold must be due."""
    accounts = recorder.accounts
    due = recorder.holds.due(recorder.time_ns, EXPIRIES_MAX)
    rules = Rules(recorder)
    for hold in due:
        rules.expire(hold)
    rows = range(len(due))
    sources, targets = [hold.source for hold in due], [hold.target for hold in due]
    currency_of = accounts.settings.currencies
    # A row stores a currency code only if the currency is not the default one.
    codes = {
        row: accounts.currency(source).code
        for row, source in enumerate(sources)
        if currency_of[source] != DEFAULT_NUMBER
    }
    recorded = TransferRows(
        ids=recorder.transfers.index.add_without_ids(len(due)),
        sources=array("I", sources),
        targets=array("I", targets),
        amounts=array("q", [0]) * len(due),
        statuses=bytes([Reason.OK.number]) * len(due),
        available=array("q"),
        unknown_pairs=[],
        optional={
            "kind": dict.fromkeys(rows, LegKind.EXPIRE),
            "hold": dict(enumerate([hold.hold_id for hold in due])),
            "held": dict.fromkeys(rows, 0),
            "released": dict(enumerate([hold.held for hold in due])),
            **({"currency": codes} if codes else {}),
        },
    )
    recorder.record(recorded, sources, targets)
    recorder.leg_work += len(due)  # for the estimate of how long this entry took
