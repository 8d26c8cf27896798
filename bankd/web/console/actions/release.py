"""Release all that is left of a hold."""

from collections.abc import Iterable
from typing import Self

import attrs

from bankd.client import Hold, Leg, legs
from bankd.types import HoldState
from bankd.web.console.actions.flow import Draft
from bankd.web.console.page import NotFound, Visit


@attrs.frozen
class Release:
    hold: Hold
    name: str = "release"
    subject_page: str = "transaction"

    @classmethod
    async def read(cls, visit: Visit) -> Self:
        if (hold := await visit.bank.get_hold(visit.id())) is None:
            raise NotFound(f"no hold that you may see has the id {visit.id()}")
        return cls(hold)

    @property
    def subject_id(self) -> str:
        return self.hold.id

    @property
    def version(self) -> object:
        return self.hold.state.value, self.hold.amount, self.hold.held

    @property
    def samples(self) -> Iterable[Leg]:
        # The leg names the amount, so that it cannot release more than the preview has shown.
        return [legs.release(self.hold, self.hold.held)] if self.hold.state is HoldState.OPEN else []

    async def draft(self, visit: Visit) -> Draft:
        return Draft([*self.samples])
