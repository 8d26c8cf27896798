"""Check that the settlement accounts of each pair of clusters cancel out, except for payments under way.

A payment's credit (steps.py) pays the payee from the settlement account in the target cluster. Its capture then moves
the reserved money to the settlement account in the source cluster. So a finished payment changes the two settlement
balances by opposite amounts.

Two clusters cannot be read at one moment, so the two balances are read one after the other while payments continue.
Each balance has a log index, and includes the rows up to that index. So some payments are in only one balance:

- The credit is included, but the capture is not. The hold was placed before the credit. If the hold is still open, it
  is in the list of open holds, which is read after both balances. Otherwise its capture is among the rows after the
  source's balance, which are read last.
- The capture is included, but the credit is not. The credit came before the capture, so it is among the rows after
  the target's balance.

These payments are looked up in both ledgers. Any amount that they do not explain is a real difference.
"""

import asyncio
import logging
from datetime import datetime
from typing import Final

import attrs

from bankd.client import LINEARIZABLE, Account
from bankd.temporal.clusters import Clusters, Payment, credit_id, parse_settlement_account, settlement_account
from bankd.temporal.steps import Step
from bankd.types import LegKind
from bankd.values.json_result import Json, attributes_json, fields_json, json_result

LOOKUPS_MAX: Final = 200  # the limit of concurrent lookups

log = logging.getLogger(__name__)


@json_result
@attrs.frozen
class UnderWay:
    """A payment that has not finished.

    `since` is the time at which its hold was placed. `step` is its next step: "credit", "capture" or "release".
    """

    payment: Payment
    step: Step
    since: datetime

    def to_dict(self) -> Json:
        """Return the fields ready for JSON."""
        return fields_json(self)


@json_result
@attrs.frozen
class Settlement:
    """The two settlement accounts that a pair of `clusters` keep for each other. Amounts are in minor units.

    `balances` are the balances of these accounts. `in_transit` is the money that payments had booked to only one of the
    two accounts when the balances were read.
    """

    clusters: tuple[str, str]
    currency: str
    balances: tuple[int, int]
    in_transit: int

    @property
    def difference(self) -> int:
        """The amount that no payment explains, which should be 0.

        It is positive if more was taken from payers than was paid out, and negative if less was taken.
        """
        return sum(self.balances) + self.in_transit

    def to_dict(self) -> Json:
        """Return the fields ready for JSON, with `difference`."""
        return fields_json(self) | attributes_json(self, "difference")


@json_result
@attrs.frozen
class Reconciliation:
    """The result of `reconcile`.

    `settlements` has one item for each pair of clusters and each currency. `under_way` lists the unfinished payments,
    oldest first.
    """

    settlements: tuple[Settlement, ...]
    under_way: tuple[UnderWay, ...]

    def __bool__(self) -> bool:
        return self.ok

    @property
    def ok(self) -> bool:
        """Whether no settlement has a difference. The result is true only if it is `ok`."""
        return not any(settlement.difference for settlement in self.settlements)

    def to_dict(self) -> Json:
        """Return the fields ready for JSON, with `ok`."""
        return fields_json(self) | attributes_json(self, "ok")


async def reconcile(clusters: Clusters) -> Reconciliation:
    """Compare the settlement accounts of all clusters. It only reads the ledgers, and payments may flow meanwhile.

    If it finds no settlement account, the result is `ok` and has no `settlements`, and a warning is logged.

    Raises:
      BankError: a cluster did not answer.
    """
    pairs = set()
    for name in clusters.banks:
        async for account in clusters.iter_settlements(name):
            peer, currency = parse_settlement_account(account.account)
            pairs.add((min(name, peer), max(name, peer), currency))
    if not pairs:
        advice = "check the names in Clusters, and that the tokens may read settlement:"
        log.warning("nothing was reconciled, because no cluster has a settlement account for another (%s)", advice)
    results = [await _reconcile_pair(clusters, *pair) for pair in sorted(pairs)]
    under_way = sorted((payment for _, payments in results for payment in payments), key=lambda one: one.since)
    return Reconciliation(tuple(settlement for settlement, _ in results), tuple(under_way))


async def _reconcile_pair(clusters: Clusters, one: str, other: str, currency: str) -> tuple[Settlement, list[UnderWay]]:
    """Compare the settlement accounts of two clusters in one currency, and list their unfinished payments."""
    sides = ((one, other), (other, one))
    accounts = {name: await clusters.settlement(name, peer, currency) for name, peer in sides}
    indexes = {name: account.index if account else 0 for name, account in accounts.items()}
    candidates: set[tuple[str, str, str]] = set()
    for name, peer in sides:
        if account := accounts[name]:
            candidates |= await _candidates(clusters, name, peer, account)
    lookups = []
    ordered = sorted(candidates)
    for first in range(0, len(ordered), LOOKUPS_MAX):
        batch = ordered[first : first + LOOKUPS_MAX]
        lookups += await asyncio.gather(*(_look_up(clusters, *ids, currency, indexes) for ids in batch))
    ours, theirs = (account.balance if account else 0 for account in accounts.values())
    settlement = Settlement((one, other), currency, (ours, theirs), sum(amount for amount, _ in lookups))
    return settlement, [under_way for _, under_way in lookups if under_way]


async def _candidates(clusters: Clusters, name: str, peer: str, account: Account) -> set[tuple[str, str, str]]:
    """Return (source cluster, target cluster, id) for each payment that may be in only one of the two balances.

    `account` is the settlement account that the cluster `name` keeps for `peer`. The candidates are its open holds, and
    the payments of its rows after the log index at which its balance was read.
    """
    bank = clusters.banks[name]
    credit_suffix = credit_id("", peer)  # The id of a credit is that of its payment, plus this suffix.
    candidates = {(name, peer, hold.id) async for hold in bank.iter_holds(account.account, read=LINEARIZABLE)}
    after: str | int = account.index  # first the log index of the balance, then the cursor of each page
    while True:
        page = await bank.list_changes(account.account, after=after, limit=1000, read=LINEARIZABLE)
        for row in (change.transfer for change in page.changes if change.transfer):
            if row.hold:  # The row refers to the hold of an outgoing payment.
                candidates.add((name, peer, row.hold))
            elif row.tx_id.endswith(credit_suffix) and row.tx_id != credit_suffix:  # the credit of an incoming payment
                candidates.add((peer, name, row.tx_id.removesuffix(credit_suffix)))
        if not page.more:
            return candidates
        after = page.position


async def _look_up(
    clusters: Clusters, source: str, target: str, tx_id: str, currency: str, indexes: dict[str, int]
) -> tuple[int, UnderWay | None]:
    """Return the amount that a payment had in transit, and its next step if it is unfinished.

    `indexes` has the log index at which each cluster's balance was read. Money is in transit if only one of the two
    balances includes it. Holds that do not belong to a payment between these clusters are ignored.
    """
    hold = await clusters.banks[source].get_hold(tx_id)
    if hold is None or hold.target != settlement_account(target, currency):
        return 0, None
    if (payment := Payment.of_hold(hold, source)) is None:
        return 0, None
    recorded = await clusters.banks[target].get_transaction(credit_id(tx_id, source))
    credit = recorded.legs[0] if recorded else None
    expected = (settlement_account(source, currency), payment.target, payment.amount)
    step: Step = "credit"
    in_transit = 0
    # An unrelated transfer may have used the credit's id, so compare the accounts and the amount.
    if credit and (credit.source, credit.target, credit.amount) == expected:
        step = "capture" if credit.ok else "release"
        if credit.ok:
            captures = [row for row in hold.rows if row.kind is LegKind.CAPTURE and row.index <= indexes[source]]
            credited = payment.amount if credit.index <= indexes[target] else 0
            # Another caller may have released a part of the hold. The payee has got that money, but it will never be
            # captured from the payer. So it is not in transit, and shows up as a difference.
            lost = max(payment.amount - hold.held - hold.captured, 0)
            # The credit lowers the sum of the two balances, and a capture raises it. This amount cancels out both.
            in_transit = credited - sum(row.amount for row in captures) - lost
    under_way = UnderWay(payment, step, hold.created_at) if hold.held else None
    return in_transit, under_way
