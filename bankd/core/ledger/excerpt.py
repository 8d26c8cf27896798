"""The part of a ledger that certain commands need, as plain values.

The outcome of a command depends only on the currencies, on the accounts that it names, and on what is recorded under
its ids and under those of the transfers that it reverses. So an excerpt with these is enough to decide it (K37).
"""

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Final

import attrs

from bankd.core.ledger.commands import CreateAccount, SubmitTransactions, SubmitTransfers, TransferRecord
from bankd.types import BATCH_LEGS_MAX, BATCH_TRANSFERS_MAX, OPENING_ACCOUNT, AccountId, Currency, TxId, frozen

if TYPE_CHECKING:  # every client imports this module, and must not load the state of the ledger with it
    from bankd.core.ledger.state.settings import Bounds

Write = CreateAccount | SubmitTransfers | SubmitTransactions
# An account's balance, the code of its currency ("" for the default one), its bounds and its packed labels. Thousands
# are copied in one step, and a tuple is the fastest to make.
AccountCopy = tuple[int, str, "Bounds", str]
Opening = tuple[str, int, int, int]  # the fields of a `filed.RecordedRequest`

LEG_WEIGHT: Final = BATCH_TRANSFERS_MAX // BATCH_LEGS_MAX  # a leg takes the place of so many transfers (K16)

# Clients name the parts of an excerpt by keys. All but the first are followed by an id.
CURRENCIES_KEY: Final = "currencies"
ACCOUNT_KEY: Final = "account "
ROW_KEY: Final = "row "
REQUEST_KEY: Final = "request "


@attrs.define
class Names:
    """The accounts, the ids of rows, and the request ids that some commands name."""

    accounts: set[AccountId] = attrs.field(factory=set)
    rows: set[TxId] = attrs.field(factory=set)
    requests: set[TxId] = attrs.field(factory=set)

    @classmethod
    def of_keys(cls, keys: Iterable[str]) -> "Names":
        """Return the names in these keys. Other texts are passed over."""
        keys = list(keys)
        accounts, rows, requests = [
            [key.removeprefix(prefix) for key in keys if key.startswith(prefix)]
            for prefix in (ACCOUNT_KEY, ROW_KEY, REQUEST_KEY)
        ]
        return cls(set(map(AccountId, accounts)), set(map(TxId, rows)), set(map(TxId, requests)))

    def __len__(self) -> int:
        return len(self.accounts) + len(self.rows) + len(self.requests)

    def as_keys(self) -> list[str]:
        kinds = ((ACCOUNT_KEY, self.accounts), (ROW_KEY, self.rows), (REQUEST_KEY, self.requests))
        return [CURRENCIES_KEY, *[prefix + id_ for prefix, ids in kinds for id_ in ids]]

    def add(self, command: Write) -> None:
        if isinstance(command, CreateAccount):
            self.accounts.update((command.account, OPENING_ACCOUNT))
            self.requests.update(filter(None, [command.request_id]))
        elif isinstance(command, SubmitTransfers):
            self.accounts.update(command.sources, command.targets)
            self.rows.update(command.tx_ids, filter(None, command.optional.get("reverses", ())))
        else:
            legs = [leg for transaction in command.transactions for leg in transaction.legs]
            self.accounts.update(filter(None, [account for leg in legs for account in (leg.source, leg.target)]))
            self.rows.update(*[transaction.row_ids for transaction in command.transactions])
            self.rows.update([leg.values["reverses"] for leg in legs if "reverses" in leg.values])


@frozen
class RecordedRow:
    """A row of the history, with the sum and the number of the transfers that returned money of it (K20)."""

    record: TransferRecord
    returned: int = 0
    reversals: int = 0


@attrs.define
class Excerpt:
    """What a ledger has under some names. A name that is missing here does not exist."""

    currencies: tuple[Currency, ...] = ()  # the default one first
    accounts: dict[AccountId, AccountCopy] = attrs.field(factory=dict)
    rows: dict[TxId, RecordedRow] = attrs.field(factory=dict)
    requests: dict[TxId, Opening] = attrs.field(factory=dict)

    def overwrite(self, newer: "Excerpt", names: Names) -> None:
        """Take over what a newer excerpt has under these names. Currencies that only this one has stay."""
        if newer.currencies:
            codes = {currency.code for currency in newer.currencies}
            self.currencies = (*newer.currencies, *[one for one in self.currencies[1:] if one.code not in codes])
        self.accounts |= {id_: one for id_, one in newer.accounts.items() if id_ in names.accounts}
        self.rows |= {id_: one for id_, one in newer.rows.items() if id_ in names.rows}
        self.requests |= {id_: one for id_, one in newer.requests.items() if id_ in names.requests}


def weight(command: Write) -> int:
    """Return the size of a command, counted in transfers."""
    if isinstance(command, SubmitTransactions):
        return LEG_WEIGHT * command.leg_count
    return len(command) if isinstance(command, SubmitTransfers) else 1


def slices(command: Write, legs_max: int) -> Iterator[Write]:
    """Cut a command into one or more with at most so many legs or transfers each, or with a single transaction."""
    if isinstance(command, CreateAccount):
        yield command
    elif isinstance(command, SubmitTransfers):
        for begin in range(0, len(command) or 1, legs_max):
            yield command.slice(begin, begin + legs_max)
    else:
        begin = legs = 0
        for end, transaction in enumerate(command.transactions):
            if legs and legs + len(transaction.legs) > legs_max:
                yield attrs.evolve(command, transactions=command.transactions[begin:end])
                begin, legs = end, 0
            legs += len(transaction.legs)
        yield attrs.evolve(command, transactions=command.transactions[begin:])
