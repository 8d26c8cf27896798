"""Draw calls that pay several debts in waterfalls, and that cap the legs of chains.

The rules are K56 to K58 in docs/reference/rules.md.

A *debt* is an account with no floor and a ceiling of 0.

Clients keep borrowing on a few debts, and repay them from grants or from outside. The calls of `SpendTeller` go on
meanwhile. They retry and refund the waterfalls. They also freeze, limit and close the debts, and place holds for them.
FUNDER is the account for money from outside, and PAID and REVENUE are plain accounts that receive payments.

Seeds below `FIRST_SEED` draw none of this, because tests and reports refer to their runs.
"""

from collections.abc import Sequence
from typing import Final

import attrs

from bankd.core.ledger.commands import Leg
from bankd.simulator.world.draw.spending import FUNDER, PAID, REVENUE, SpendTeller, has_spending
from bankd.simulator.world.draw.transactions import make_leg
from bankd.simulator.world.plans.plan import Fault
from bankd.simulator.world.random import Stream
from bankd.types import NO_FLOOR, LegKind

FIRST_SEED: Final = 60_000
WATERFALLS_PPM: Final = 600_000  # From FIRST_SEED on, this share of the runs with spending draws these calls, too.
DEBTS: Final = ("d0", "d1", "d2", "d3")
TARGETS: Final = (1, 2, 3, 3, 4)  # how many targets a waterfall has; a repeated value is more likely
STATES: Final = ("open", "open", "open", "no-credits", "closed")


def has_waterfalls(seed: int) -> bool:
    return seed >= FIRST_SEED and has_spending(seed) and Stream(seed, "swarm waterfalls").chance(WATERFALLS_PPM)


class LoanTeller(SpendTeller):
    """Draws the calls of `SpendTeller`, with debts, waterfalls and caps among them."""

    def __init__(self, stream: Stream, faults: Sequence[Fault], start_ns: int = 0) -> None:
        super().__init__(stream, faults, start_ns)
        self._currency_of |= dict.fromkeys(DEBTS, "")  # the default currency

    def _hold_legs(self) -> list[Leg]:
        """Replace two in three of the base class's transactions about holds with transactions about debts."""
        if self._one_in(3):
            return super()._hold_legs()
        return self._one_of(  # It calls one of these functions. A repeated one is more likely.
            *[self._lending] * 3,
            *[self._waterfall] * 4,
            lambda: [*self._lending(), *self._waterfall(), *self._one_of(self._waterfall, self._chain)],
            lambda: [make_leg(LegKind.HOLD, FUNDER, self._debt(), 1, **self._lifetime()), *self._waterfall()],
            lambda: [make_leg(LegKind.UPDATE, self._debt(), state=self._stream.pick(STATES)), *self._waterfall()],
        )

    def _lending(self) -> list[Leg]:
        """Draw legs that add to a debt. They also open the accounts that all waterfalls need."""
        legs = [make_leg(LegKind.OPEN, FUNDER, floor=NO_FLOOR, exist_ok=True)]
        legs += [make_leg(LegKind.OPEN, name, exist_ok=True) for name in (PAID, REVENUE)]
        legs += [make_leg(LegKind.OPEN, name, floor=NO_FLOOR, ceiling=0, exist_ok=True) for name in DEBTS]
        return [*legs, make_leg(LegKind.TRANSFER, self._debt(), PAID, self._amount())]

    def _waterfall(self) -> list[Leg]:
        """Draw a waterfall, mostly to debts. Its targets may repeat, or be any other account."""
        source = self._stream.pick((FUNDER, PAID, self._grant()))
        amount = self._amount()
        up_to = self._one_in(3)
        targets = [self._account() if self._one_in(12) else self._debt() for _ in range(self._stream.pick(TARGETS))]
        targets = [REVENUE if target == source else target for target in targets]
        if self._one_in(3):
            targets.append(REVENUE)
        currency = self._named("")  # the default currency, as "" or sometimes by its code
        common = {"currency": currency, "up_to": up_to, "sweep": up_to and self._one_in(10)}
        legs = []
        for position, target in enumerate(targets):
            is_last = position == len(targets) - 1
            flags = {"to_ceiling": up_to or not is_last or self._one_in(5), "continues": position > 0}
            legs.append(self._capped(make_leg(LegKind.TRANSFER, source, target, amount, **common, **flags)))
        return legs

    def _chain(self) -> list[Leg]:
        return [self._capped(leg) for leg in super()._chain()]

    def _capped(self, leg: Leg) -> Leg:
        if not self._one_in(4):
            return leg
        cap = self._stream.pick((0, 1, leg.amount // 2, leg.amount))
        return attrs.evolve(leg, values={**leg.values, "at_most": cap})

    def _changed(self, leg: Leg) -> Leg:
        """Vary one field of a leg, for a call that reuses the id of its transaction."""
        if "at_most" in leg.values:
            return attrs.evolve(leg, values={name: value for name, value in leg.values.items() if name != "at_most"})
        return super()._changed(leg)

    def _account(self) -> str:
        return self._debt() if self._one_in(6) else super()._account()

    def _debt(self) -> str:
        return self._stream.pick(DEBTS)
