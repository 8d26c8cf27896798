"""Freeze an account, or end its freeze."""

from collections.abc import Iterable
from typing import Self

import attrs

from bankd.client import Account, BankClient, Leg, legs
from bankd.types import ID_BYTES_MAX, OPENING_ACCOUNT, AccountState, LegKind
from bankd.web.console.actions.flow import Draft
from bankd.web.console.page import HISTORY_S, Visit


def name_for(state: AccountState) -> str:
    return "unfreeze" if state is AccountState.FROZEN else "freeze"


@attrs.frozen
class Freeze:
    account: Account
    name: str  # "freeze" or "unfreeze"
    subject_page: str = "account"

    @classmethod
    async def read(cls, name: str, visit: Visit) -> Self:
        return cls(await visit.bank.get_account(visit.id()), name)

    @property
    def subject_id(self) -> str:
        return self.account.account

    @property
    def version(self) -> object:
        return self.account.updated_index

    @property
    def samples(self) -> Iterable[Leg]:
        state = self.account.state
        can_change = (
            state is not AccountState.CLOSED and self.name == name_for(state) and self.subject_id != OPENING_ACCOUNT
        )
        return [legs.update(self.subject_id, state=AccountState.FROZEN)] if can_change else []

    async def draft(self, visit: Visit) -> Draft:
        if self.name == "freeze":
            below = f"{self.subject_id}:"
            is_listable = visit.may_read(below) and len(below.encode()) <= ID_BYTES_MAX
            others = await visit.bank.list_accounts(prefix=below, limit=1) if is_listable else ()
            return Draft(
                [*self.samples], cautions=[f"The accounts that begin with {below} stay as they are."] if others else ()
            )
        return Draft([legs.update(self.subject_id, state=await self._state_before(visit.bank))])

    async def _state_before(self, bank: BankClient) -> AccountState:
        """Return the state to go back to. Ending a freeze must not also end an earlier block of debits or credits."""
        account = self.account
        changes = bank.iter_transfers(
            account.account,
            kinds=(LegKind.OPEN, LegKind.UPDATE),
            until_index=account.updated_index or account.created_index,
            newest_first=True,
            timeout_s=HISTORY_S,
        )
        async for row in changes:
            # A later OPEN row with `exist_ok` has changed nothing.
            has_effect = row.ok and (row.kind is LegKind.UPDATE or row.index == account.created_index)
            if has_effect and (state := row.settings.get("state", AccountState.FROZEN)) != AccountState.FROZEN:
                return AccountState.OPEN if state == AccountState.CLOSED else AccountState(state)
        return AccountState.OPEN
