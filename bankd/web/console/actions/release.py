"""Release all that is left of a hold, or of the reservation to which it belongs.

A reservation is a chain of holds on several accounts. If only one of them ended, it could no longer be settled.
"""

from collections.abc import Iterable, Sequence
from typing import Self

import attrs

from bankd.client import Hold, Leg, Payment, legs
from bankd.types import HoldState
from bankd.web.console.actions.flow import Draft
from bankd.web.console.page import NotFound, Visit
from bankd.web.console.payment import chains_of


@attrs.frozen
class Release:
    holds: Sequence[Hold]  # They have one target and one currency.
    name: str = "release"
    subject_page: str = "transaction"

    @classmethod
    async def read(cls, visit: Visit) -> Self:
        payment = await visit.bank.get_payment(visit.id())
        if payment is None or visit.id() not in payment.holds:
            raise NotFound(f"no hold that you may see has the id {visit.id()}")
        return cls.of(payment, visit.id())

    @classmethod
    def of(cls, payment: Payment, hold_id: str) -> Self:
        """Return the release of one of the holds that a payment has placed."""
        chain = chains_of(payment.transaction.legs).get(hold_id)
        ids = [hold_id] if chain is None else [leg.tx_id for leg in chain.legs]
        return cls([payment.holds[one] for one in ids if one in payment.holds])

    @property
    def subject_id(self) -> str:
        return self.holds[0].id

    @property
    def version(self) -> object:
        return [(hold.state.value, hold.amount, hold.held) for hold in self.holds]

    @property
    def samples(self) -> Iterable[Leg]:
        return self._legs[:1]

    @property
    def _legs(self) -> list[Leg]:
        # Each leg names its amount, so that it cannot release more than the preview has shown.
        return [legs.release(hold, hold.held) for hold in self.holds if hold.state is HoldState.OPEN]

    async def draft(self, visit: Visit) -> Draft:
        return Draft(self._legs)
