"""Draw calls that extend holds, or capture more than a hold has reserved, as card payments do (K61 to K63).

`draw/plan.py` uses `CardTeller` for the seeds that `has_cards` selects.

These calls replace many of the captures and releases that `HoldTeller` generates. So they too race with expiries, cross
a midnight, are sent twice, and name holds that have ended or belong to other accounts.

Seeds below `FIRST_SEED` draw none of this, because tests and reports refer to their runs.
"""

from typing import Final

import attrs

from bankd.core.ledger.commands import Leg
from bankd.simulator.world.draw.holds import HoldTeller, has_holds
from bankd.simulator.world.draw.spending import has_spending
from bankd.simulator.world.draw.transactions import make_leg
from bankd.simulator.world.random import Stream
from bankd.types import BALANCE_MAX, LegKind, TxId

FIRST_SEED: Final = 70_000
# This share of the eligible runs draws these calls. A run is eligible if it has holds, but no calls of spending.py.
CARDS_PPM: Final = 600_000


def has_cards(seed: int) -> bool:
    is_possible = seed >= FIRST_SEED and has_holds(seed) and not has_spending(seed)
    return is_possible and Stream(seed, "swarm cards").chance(CARDS_PPM)


class CardTeller(HoldTeller):
    """Draws the calls of `HoldTeller`, with extensions and captures beyond a hold among them."""

    def _taking(self, hold_id: TxId, hold: Leg) -> Leg:
        """Draw a leg that uses this hold: an ordinary capture or release, an extension, or a `beyond_hold` capture."""
        usual = super()._taking(hold_id, hold)
        if self._one_in(3):
            return usual
        values = {"currency": usual.values.get("currency"), "hold": usual.values["hold"]}
        if self._one_in(2):
            # An extension sets a new expiry, adds to the amount, or does both.
            lifetime = self._lifetime() if self._one_in(2) else {}
            amount = 0 if lifetime and self._one_in(2) else self._added(hold)
            return make_leg(LegKind.EXTEND, usual.source, usual.target, amount, **values, **lifetime)
        amount = self._unit if self._one_in(4) else min(hold.amount + self._added(hold), BALANCE_MAX)
        values |= {"beyond_hold": True, "keep_open": self._one_in(3), "force": self._one_in(3)}
        return make_leg(LegKind.CAPTURE, usual.source, usual.target, amount, **values)

    def _added(self, hold: Leg) -> int:
        """Draw how much an extension adds to this hold, or a capture takes beyond it."""
        return self._stream.pick((self._unit, hold.amount, self._amount()))

    def _changed(self, leg: Leg) -> Leg:
        """Vary one field of a leg, for a call that reuses the id of its transaction."""
        if leg.kind is LegKind.EXTEND or "beyond_hold" in leg.values:
            other_hold = attrs.evolve(leg, values={**leg.values, "hold": self._row_id()})
            return other_hold if self._one_in(2) else attrs.evolve(leg, amount=self._amount())
        return super()._changed(leg)
