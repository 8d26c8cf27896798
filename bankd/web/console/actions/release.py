"""Release all that is left of a hold, or of the reservation to which it belongs.

A reservation is a chain of holds on several accounts. If only one of them ended, it could no longer be settled.
"""

from collections.abc import Iterable, Sequence
from typing import Self

import attrs

from bankd.client import Hold, Leg, Payment, legs
from bankd.types import HoldState
from bankd.web.console.actions.flow import Draft, Unfit
from bankd.web.console.page import NotFound, Visit
from bankd.web.console.payment import chains_of


@attrs.frozen
class Release:
    holds: Sequence[Hold]  # They have one target and one currency.
    # A tenant is not told whether holds on the accounts of others form a chain. These may belong to the same one.
    possible_others: Sequence[Hold] = ()
    name: str = "release"
    subject_page: str = "transaction"

    @classmethod
    async def read(cls, visit: Visit) -> Self:
        payment = await visit.bank.get_payment(visit.id())
        if payment is None or visit.id() not in payment.holds:
            raise NotFound(f"no hold that you may see has the id {visit.id()}")
        return cls.of(visit, payment, visit.id())

    @classmethod
    def of(cls, visit: Visit, payment: Payment, hold_id: str) -> Self:
        """Return the release of one of the holds that a payment has placed."""
        chain = chains_of(payment.transaction.legs).get(hold_id)
        ids = [hold_id] if chain is None else [leg.tx_id for leg in chain.legs]
        own = payment.holds[hold_id]
        alike = [
            hold
            for hold in payment.holds.values()
            if hold.id not in ids and hold.held and (hold.target, hold.currency) == (own.target, own.currency)
        ]
        is_hidden = not all(visit.may_read(hold.source) for hold in (own, *alike))
        return cls([payment.holds[one] for one in ids if one in payment.holds], alike if is_hidden else ())

    @property
    def subject_id(self) -> str:
        return self.holds[0].id

    @property
    def version(self) -> object:
        return [(hold.state.value, hold.amount, hold.held) for hold in (*self.holds, *self.possible_others)]

    @property
    def samples(self) -> Iterable[Leg]:
        return _releases(self.holds)[:1]

    async def draft(self, visit: Visit) -> Draft:
        if self.possible_others and visit.text("extent") not in ("one", "all"):
            raise Unfit("Choose which holds to release.")
        return Draft(_releases([*self.holds, *self.possible_others] if visit.text("extent") == "all" else self.holds))


def _releases(holds: Sequence[Hold]) -> list[Leg]:
    # Each leg names its amount, so that it cannot release more than the preview has shown.
    return [legs.release(hold, hold.held) for hold in holds if hold.state is HoldState.OPEN]
