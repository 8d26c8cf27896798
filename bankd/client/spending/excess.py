"""Work out the legs that settle a reservation with `beyond_hold`. This module does no I/O.

The holds end with ordinary captures and releases, and transfers from the same sources pay the excess. The ledger's own
`beyond_hold` is not used, because it would pay again for a reservation that was settled a moment ago. An ordinary
capture is refused then, and the whole transaction with it.

A hold that has expired gets no leg. Nobody can capture or release it any more, so that read cannot become stale.
"""

from collections import Counter
from collections.abc import Mapping, Sequence

import attrs

from bankd.client import legs
from bankd.client.core.arguments import packed_labels
from bankd.client.hold_results import Hold
from bankd.client.results import Account, Transfer
from bankd.client.sending.explanations import allowance
from bankd.client.spending.settlements import ending_leg, placed_holds
from bankd.client.toolkit.argument_types import TextLike
from bankd.client.transaction_results import Transaction
from bankd.core.labels import OUTBOX_LABEL, labels_fit, pack_labels, unpack_labels
from bankd.core.ledger.commands import Leg
from bankd.types import BALANCE_MAX, AccountState, HoldState, LegKind

Caps = Sequence[int | None]  # what each source may still give; None: it has no cap


@attrs.frozen
class Charge:
    """A call of `settle` with `beyond_hold`. `has_reference` says whether the call names a reference of its own."""

    reservation: Transaction
    amount: int
    force: bool
    has_reference: bool

    @property
    def sources(self) -> list[Transfer]:
        """The reservation's row for each source, even if that source had nothing to reserve."""
        return [row for row in self.reservation.legs if row.kind is LegKind.HOLD]

    def from_holds(self, holds: Mapping[str, Hold]) -> tuple[list[Leg], int, Caps]:
        """Return the legs that end the holds, the excess that they leave, and the caps for that excess."""
        steps, excess, caps = [], self.amount, []
        for row in self.sources:
            hold, part = holds.get(row.tx_id), 0
            if hold is not None and hold.state is not HoldState.EXPIRED:
                # A hold that was captured or released gets a leg, too, so that the ledger refuses the charge.
                part = min(excess, hold.held or hold.amount)
                steps.append(ending_leg(row, part, self.force))
            excess -= part
            given = part + (hold.captured if hold else 0)
            caps.append(None if row.at_most is None else max(row.at_most - given, 0))
        return steps, excess, caps

    def chain(self, excess: int, caps: Caps) -> list[Leg]:
        """Return the legs with which the ledger takes the excess from the sources in their order."""
        rows = self.sources
        capped = [
            row.source if cap is None else legs.AtMost(row.source, cap) for row, cap in zip(rows, caps, strict=True)
        ]
        return legs.spend(capped, rows[0].target, excess, currency=rows[0].currency, reference=self._reference)

    def forced(self, excess: int, caps: Caps, accounts: Mapping[str, Account]) -> list[Leg]:
        """Return legs that take what the earlier sources have in `accounts`, and force the rest on the last source."""
        *earlier, last = self.sources
        steps, rest, taken = [], excess, Counter[str]()
        for row, cap in zip(earlier, caps, strict=False):
            share = min(rest, _can_give(accounts[row.source]) - taken[row.source], rest if cap is None else cap)
            if share > 0:
                steps += [_has_available(row.source, share), self._forced_transfer(row.source, share)]
                taken[row.source] += share
                rest -= share
        if caps[-1] is not None and rest > caps[-1]:
            return self.chain(excess, caps)  # `force` lifts no cap. The ledger records how much is missing.
        return [*steps, self._forced_transfer(last.source, rest)] if rest else steps

    def nothing(self) -> list[Leg]:
        """Return a leg that only records the id, for an expired reservation that is settled with the amount 0."""
        return [legs.check(self.sources[0].source, balance_max=BALANCE_MAX)]

    def memo_and_labels(
        self, steps: Sequence[Leg], memo: TextLike, labels: Mapping[str, TextLike] | None
    ) -> tuple[TextLike, Mapping[str, TextLike] | None]:
        """Return the texts of a settlement with these legs, given those of the call.

        A charge after the expiry has no capture that names a hold. So it takes the reservation's texts, or a search and
        an undo of the order would miss it. The call's own texts come first, also if there is no room for all labels.
        """
        kinds = {leg.kind for leg in steps}
        if LegKind.CAPTURE in kinds or LegKind.TRANSFER not in kinds:
            return memo, labels
        inherited = {key: value for key, value in self.reservation.labels.items() if key != OUTBOX_LABEL}
        merged = inherited | unpack_labels(packed_labels(labels))
        fits = bool(inherited) and labels_fit(pack_labels(merged))
        return self.reservation.memo if memo == "" else memo, merged if fits else labels

    def recorded_legs(self, sent: Transaction) -> list[Leg]:
        """Return the legs that repeat `sent`, or none unless it charges this reservation with this amount."""
        holds = {row.tx_id: row for row, _ in placed_holds(self.reservation)}
        ending = [row for row in sent.legs if row.hold]
        transfers = [row for row in sent.legs if row.kind in (LegKind.TRANSFER, LegKind.EMPTY)]
        excess = self.amount - sum([row.amount for row in ending])
        if any(row.hold not in holds for row in ending) or excess < 0 or bool(excess) != bool(transfers):
            return []
        steps = [ending_leg(holds[row.hold], row.amount, self.force) for row in ending]
        if not excess:
            return steps
        copies = self._copy_forced(sent, excess) if transfers[0].force else self._copy_chain(transfers, excess)
        return steps + copies if copies else []

    def _copy_chain(self, transfers: Sequence[Transfer], excess: int) -> list[Leg]:
        if len(transfers) != len(self.sources) or (self.force and self.sources[-1].at_most is None):
            return []
        return self.chain(excess, [row.at_most for row in transfers])

    def _copy_forced(self, sent: Transaction, excess: int) -> list[Leg]:
        sources = {row.source for row in self.sources}
        rows = [row for row in sent.legs if not row.hold]
        if not self.force or sum([row.amount for row in rows]) != excess:
            return []
        steps = []
        for row in rows:
            if row.source in sources and row.kind is LegKind.TRANSFER and row.amount:
                steps.append(self._forced_transfer(row.source, row.amount))
            elif row.source in sources and "available_min" in row.settings:
                steps.append(_has_available(row.source, row.settings["available_min"]))
            else:
                return []
        return steps

    def _forced_transfer(self, source: str, amount: int) -> Leg:
        hold = self.sources[0]
        return legs.transfer(source, hold.target, amount, currency=hold.currency, force=True, reference=self._reference)

    @property
    def _reference(self) -> str:
        """A capture belongs to the order of its hold. A transfer names no hold, so it needs the reference itself."""
        of_holds = {row.reference for row in self.sources}  # `legs.reserve` puts its reference on the legs.
        shared = of_holds.pop() if len(of_holds) == 1 else ""
        return "" if self.has_reference else self.reservation.reference or shared


def _has_available(source: str, share: int) -> Leg:
    """Without this check, a payment since the read would put another source than the last one into debt."""
    return legs.check(source, available_min=share)


def _can_give(account: Account) -> int:
    if account.expired or account.state is AccountState.CLOSED:
        return 0
    funds = BALANCE_MAX if account.available is None else account.available  # None: it has no floor
    return min([funds, *map(allowance, account.velocity or ())])
