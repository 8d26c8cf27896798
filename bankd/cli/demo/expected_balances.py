"""The balances that the demo expects, to compare with what the cluster says.

It is a second, simpler bank: a dict of balances and a list of acknowledged transfers. If the two differ after a
node was killed, the cluster is wrong.
"""

from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

import attrs

from bankd.base.text.units import format_money
from bankd.client import SyncBankClient, Transfer
from bankd.errors import AccountExists
from bankd.types import PAYMENT_KINDS, LegKind

# Opening balances in minor units. Fixed request ids make it harmless to open the accounts again.
SAMPLE_ACCOUNTS: Final = {"alice": 1_000_00, "bob": 500_00, "carol": 250_00, "dave": 0}


@attrs.define
class ExpectedBalances:
    """The balances that the cluster must have, and every acknowledged transfer and capture."""

    balances: dict[str, int]
    acknowledged: list[Transfer] = attrs.field(factory=list)

    @classmethod
    def opened(cls, client: SyncBankClient) -> "ExpectedBalances":
        """Open the sample accounts where they do not exist, and begin with the balances that all accounts have."""
        for account, balance in SAMPLE_ACCOUNTS.items():
            with suppress(AccountExists):  # The demo's marketplace data may already have an account of this name.
                client.create_account(account, initial_balance=balance, tx_id=f"demo-{account}")
        return cls({account.account: account.balance for account in client.iter_accounts(system=True)})

    def record(self, *rows: Transfer) -> None:
        """Add a transfer, or the legs of a transaction, to the expected balances."""
        for row in rows:
            if row.kind is LegKind.OPEN and row.ok:  # This leg opens the account in `source`.
                self.balances.setdefault(row.source, 0)
            elif row.kind in PAYMENT_KINDS:
                self.acknowledged.append(row)
                if row.ok:
                    self.balances[row.source] -= row.amount
                    self.balances[row.target] += row.amount

    def differences(self, client: SyncBankClient) -> Iterator[str]:
        """Yield one line for everything where the cluster differs from this record."""
        actual: dict[str, int] = {}
        sums = Counter[str]()
        for account in client.iter_accounts(system=True):
            actual[account.account] = account.balance
            sums[account.currency] += account.balance
        for name in sorted(self.balances.keys() | actual.keys()):
            if self.balances.get(name) != actual.get(name):
                yield f"{name} has {actual.get(name)} minor units, and {self.balances.get(name)} are expected"
        for code, total in sums.items():
            if total != 0:
                yield f"the sum of all accounts in {code or 'the default currency'} is {total} minor units"
        for transfer in self.acknowledged:
            recorded = client.get_transfer_status(transfer.tx_id)
            if recorded is None or (recorded.status, recorded.index) != (transfer.status, transfer.index):
                yield f"acknowledged: {transfer}; recorded: {recorded}"


def sample_balances(expected: ExpectedBalances) -> str:
    return ", ".join(f"{name} {format_money(expected.balances[name])}" for name in SAMPLE_ACCOUNTS)
