"""M2, M5, M6, M7: the history of a ledger keeps the invariants, whatever the judges' bank would have decided.

This judge decides nothing. It believes the outcome of each row, follows the balances and settings that result, and
checks that no transfer broke a promise. So it also notices a mistake that the ledger and the judges' bank share.

Limits: a row does not say which accounts its caller manages, so a forced transfer may pass the rules of both.
"""

from collections.abc import Collection, Iterator, Sequence
from typing import Any

from bankd.core.ledger.commands import AccountRecord, TransferRecord
from bankd.simulator.world.judges.records import NodeRecord
from bankd.types import NO_CEILING, LegKind, Reason


def check_invariants(
    node: NodeRecord, opened: Sequence[AccountRecord], rows: Sequence[TransferRecord], created: Collection[str]
) -> None:
    """Check all rows of a ledger, in their order.

    `opened` are all its customers' accounts. `created` names those that `CreateAccount` opened, and no leg.
    """
    for invariant, text in (*_broken_transactions(rows), *_broken_transfers(opened, rows, set(created))):
        raise node.violation(invariant, text)


def _broken_transactions(rows: Sequence[TransferRecord]) -> Iterator[tuple[str, str]]:
    for place, header in enumerate(rows):
        if header.kind is LegKind.TRANSACTION:
            count, took_effect = header.optional["legs"], header.reason is Reason.OK
            legs = [(leg.tx_id, leg.index, leg.reason is Reason.OK) for leg in rows[place + 1 : place + 1 + count]]
            if legs != [(f"{header.tx_id}#{number}", header.index, took_effect) for number in range(1, count + 1)]:
                yield "M5", f"{header.tx_id} has {count} legs and is {header.reason.name}, and is followed by {legs}"


def _broken_transfers(
    opened: Sequence[AccountRecord], rows: Sequence[TransferRecord], existing: set[str]
) -> Iterator[tuple[str, str]]:
    accounts: dict[str, dict[str, Any]] = {
        one.account: {"balance": one.initial_balance, "floor": 0, "ceiling": NO_CEILING, "state": "open"}
        for one in opened
    }
    currencies = {one.account: one.currency for one in opened}
    for row in rows:
        if row.reason is not Reason.OK or not row.source:
            continue
        if not accounts.keys() >= {row.source, row.target or row.source}:
            yield "M6", f"{row.tx_id} took effect with an account that was never opened: {row}"
        elif row.kind is LegKind.TRANSFER:
            if not currencies[row.source] == currencies[row.target] == row.currency:
                yield "M6", f"{row.tx_id} moved {row.currency} between accounts of another currency"
            yield from _broken_by(row, accounts[row.source], accounts[row.target])
        elif row.kind is LegKind.UPDATE or (row.kind is LegKind.OPEN and row.source not in existing):
            existing.add(row.source)
            account = accounts[row.source]
            account |= {name: row.optional[name] for name in ("floor", "ceiling", "state") if name in row.optional}
            if account["state"] == "closed" and account["balance"]:
                yield "M7", f"{row.tx_id} closed {row.source}, which held {account['balance']}"


def _broken_by(row: TransferRecord, source: dict[str, Any], target: dict[str, Any]) -> Iterator[tuple[str, str]]:
    """Move the money of a transfer, and yield the invariants that this breaks."""
    source["balance"] -= row.amount
    target["balance"] += row.amount
    is_forced, states = row.optional.get("force"), (source["state"], target["state"])
    is_frozen = source["state"] in ("no-debits", "frozen") or target["state"] in ("no-credits", "frozen")
    if "closed" in states or (is_frozen and not is_forced):
        yield "M7", f"{row.tx_id} moved money from an account that is {states[0]} to one that is {states[1]}"
    if not is_forced and (source["balance"] < source["floor"] or target["balance"] > target["ceiling"]):
        yield "M2", f"{row.tx_id} left {row.source} with {source}, and {row.target} with {target}"
