"""Record new rows, and compare a retry with the recorded row, both for batches of transfers and for transactions.

`Ledger.apply` makes one `Recorder` for each log entry. It then hashes the recorder's `trace` into the state digest,
which nodes compare to detect that their states differ.

See docs/reference/rules.md for codes such as K5.
"""

from collections.abc import Sequence
from itertools import chain
from struct import pack
from typing import Final

import attrs

from bankd.core.columns import REQUIRED, STORED, Values
from bankd.core.ledger.commands import TransferRecord
from bankd.core.ledger.state.accounts import Accounts
from bankd.core.ledger.state.blocks import TransferRows
from bankd.core.ledger.state.holds import Holds
from bankd.core.ledger.state.periods import Periods
from bankd.core.ledger.state.transfers import Transfers
from bankd.core.ledger.state.usages import describe
from bankd.types import AccountId, LegKind, LogIndex, TimeNs

# The digest has the columns in this order.
_COLUMN_ORDER: Final = {name: position for position, name in enumerate(STORED)}


@attrs.define(eq=False)  # not frozen, which would triple the cost: each log entry makes one
class Recorder:
    """Records the rows of one log entry. `trace` collects what the state digest must cover."""

    accounts: Accounts
    transfers: Transfers
    holds: Holds
    periods: Periods
    index: LogIndex
    time_ns: TimeNs
    trace: list[bytes]
    uses_fast_path: bool = True  # whether transactions may take the shortcut in transaction_fast_path.py
    leg_work: int = 0  # counts the entry's legs and their values, to estimate how long it took to apply

    def record(self, rows: TransferRows, sources: Sequence[int], targets: Sequence[int]) -> None:
        """Append rows to the history, and add them and the new state of their accounts to `trace`.

        The caller has already added their ids to the id index, and adds their outcomes to `trace` itself. `sources` and
        `targets` equal the arrays `rows.sources` and `rows.targets`. For a few rows they are lists, which are faster.

        NUL separates the ids and texts in `trace`, because none of them can contain it (K5). `rows.available` is left
        out, because it follows from the rest.
        """
        self.transfers.record(rows, self.index, self.time_ns)
        accounts = self.accounts
        column_format = f"{len(sources)}q"  # `pack` takes half the time of building an `array`
        if len(sources) >= accounts.large_batch_rows:
            source_balances, target_balances = map(accounts.arrays.packed_balances, (rows.sources, rows.targets))
        else:
            balances = accounts.balances
            source_balances = pack(column_format, *[balances[number] for number in sources])
            target_balances = pack(column_format, *[balances[number] for number in targets])
        self.trace += (
            "\0".join(rows.ids).encode(),
            rows.sources.tobytes(),
            rows.targets.tobytes(),
            rows.amounts.tobytes(),
            "\0".join(chain.from_iterable(rows.unknown_pairs)).encode(),
            source_balances,
            target_balances,
        )
        # A column without values adds nothing, so that the digest equals that of releases without the column.
        if rows.optional:
            for name in sorted(rows.optional, key=_COLUMN_ORDER.__getitem__):
                label = STORED[name].digest_label
                values = rows.optional[name]
                # "<row> <value>" pairs, separated by NUL. A single `%` takes two thirds of the time of one per pair.
                template = ("\0%d %s" * len(values))[1:]
                joined = (template % tuple(chain.from_iterable(values.items()))).encode()
                self.trace += (label, joined) if label else (joined,)
        if rows.optional and "held" in rows.optional:  # A row has placed or changed a hold.
            held, incoming = accounts.held, accounts.incoming
            self.trace += (
                pack(column_format, *[held[number] for number in sources]),
                pack(column_format, *[incoming[number] for number in targets]),
                pack("2q", self.holds.count, self.holds.placed),
            )
        if usages := accounts.usages:  # what the velocity limits have counted, by account number
            self.trace += [describe(usages[number]) for number in sorted(usages.keys() & chain(sources, targets))]


def differing_fields(
    first: TransferRecord, source: AccountId, target: AccountId, amount: int, values: Values, default_code: str
) -> tuple[str, ...]:
    """Return the names of the compared columns in which a retry differs from the recorded row, `first` (K3, K25).

    `default_code` is the code that the default currency has when the retry is applied.

    The retry's amount is compared with the amount that the first request named, which may differ from what moved. If
    a transfer of up to 100 moved 60, its row has 100 in `asked`. A leg that took all that a hold had left has the value
    `rest`, and named the amount 0.
    """
    named = 0 if "rest" in first.optional else first.optional.get("asked", first.amount)
    recorded = (first.tx_id, first.source, first.target, named)
    sent = (first.tx_id, source, target, amount)
    if recorded == sent and first.optional == values:
        return ()
    old, new = _comparable(first.optional, default_code), _comparable(values, default_code)
    differing = [column.name for column, was, now in zip(REQUIRED, recorded, sent, strict=True) if was != now]
    if old != new:
        differing += [name for name in STORED if old.get(name) != new.get(name)]
    return tuple(differing)


def _comparable(values: Values, default_code: str) -> Values:
    """Return the values of a row as they were sent. The currency is normalized, so equal currencies compare equal."""
    comparable = {name: value for name, value in values.items() if STORED[name].compared}
    if comparable.get("kind") == LegKind.EMPTY:  # sent as a transfer, but there was nothing to move
        del comparable["kind"]
    if "named_hold" in comparable:  # sent as `hold`, but the capture took nothing from that hold
        comparable["hold"] = comparable.pop("named_hold")
    if comparable.get("currency") == default_code:
        del comparable["currency"]
    return comparable
