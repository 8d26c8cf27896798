"""View a transaction from the side of a party, such as one account.

This module decides which legs belong to the line that `list_payments` shows the party, and whether the line represents
the whole transaction. It does no I/O.
"""

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from bankd.client.results import Transfer
from bankd.client.rules.totals import add_up, has_moved
from bankd.types import LegKind


class Party(NamedTuple):
    """One `account`, or else all accounts with `prefix`. If both are empty, the party is the whole bank."""

    account: str = ""
    prefix: str = ""

    @property
    def name(self) -> str:
        return self.account or self.prefix

    def owns(self, account: str) -> bool:
        """Whether an account is one of the party's."""
        return account == self.account if self.account else account.startswith(self.prefix)

    def legs_of(self, legs: Iterable[Transfer]) -> list[Transfer]:
        """Return the legs from or to the party."""
        return [leg for leg in legs if self.owns(leg.source) or self.owns(leg.target)]

    def counted_legs(self, legs: Iterable[Transfer]) -> list[Transfer]:
        """Return the legs of the party's lines.

        Legs without a target, such as checks and account updates, never count. Releases and extensions of holds count
        only if the party has no other legs.
        """
        own = [leg for leg in self.legs_of(legs) if leg.target]
        return [leg for leg in own if leg.kind not in (LegKind.RELEASE, LegKind.EXTEND)] or own

    def stands_for(self, legs: Sequence[Transfer]) -> bool:
        """Whether the party's line represents the whole payment, so that refunding the line may reverse all legs.

        | the party | example | its line |
        |---|---|---|
        | every leg that moved money touches it | a shop that passes a fee on; a card | is the whole |
        | it owns all net payers | the buyer of a cart | is the whole |
        | any other | one seller of two; the fee account; one source of several | is a part |
        """
        moved = [*filter(has_moved, legs)]
        if len(self.legs_of(moved)) == len(moved):
            return True
        payers = payers_of(moved)
        return bool(payers) and all(map(self.owns, payers))


WHOLE_BANK: Final = Party()


def payers_of(moved: Sequence[Transfer]) -> set[str]:
    """Return the accounts that paid more than they got in these legs, which all moved money."""
    return {account for sums in add_up(moved) for account in sums.paid if sums.change(account) < 0}
