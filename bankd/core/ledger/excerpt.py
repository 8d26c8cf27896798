"""The part of a ledger that certain commands need, as plain values.

The outcome of a command depends on only three parts of the ledger:

- the bank-wide values: the currencies, the time, the closed period and the number of open holds;
- the accounts and holds that the command names;
- what is recorded under the command's own ids, and under the ids of the transfers that it reverses.

So a dry run can decide the command on a copy of just these parts, an excerpt (K37).

reads/dry_runs.py makes the copy, and partial_ledger.py runs the commands on it. A long dry run takes several requests.
The node keeps no state between them, so the client *carries* the changed parts from one request to the next. A request
id is the idempotency key of an account opening.

See docs/reference/rules.md for codes such as K37.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Final

import attrs

from bankd.core.ledger.commands import CreateAccount, SubmitTransactions, SubmitTransfers, TransferRecord
from bankd.types import BATCH_LEGS_MAX, BATCH_TRANSFERS_MAX, OPENING_ACCOUNT, AccountId, Currency, LegKind, TxId
from bankd.values.classes import value_class

if TYPE_CHECKING:  # every client imports this module, and must not load the state of the ledger with it
    from bankd.core.ledger.state.blocks import OpenHold, Usage
    from bankd.core.ledger.state.settings import Bounds

Write = CreateAccount | SubmitTransfers | SubmitTransactions
# An account's balance, the code of its currency ("" for the default one), its bounds, its packed labels, what is held
# and incoming, and its velocity limits. Thousands are copied in one step, and a tuple is the fastest to make.
AccountCopy = tuple[int, str, "Bounds", str, int, int, tuple["Usage", ...]]
HoldCopy = tuple[AccountId, AccountId, "OpenHold"]  # source, target, hold; the hold's account numbers are ignored
Opening = tuple[str, int, int, int]  # a recorded account opening: account, initial balance, answer, log index

LEG_WEIGHT: Final = BATCH_TRANSFERS_MAX // BATCH_LEGS_MAX  # a leg counts as this many transfers (K16)

# A dry run numbers its holds from here on. So they follow all real holds, even those placed during the run.
FIRST_DRY_HOLD: Final = 2**62

# Clients name the parts of an excerpt by keys. A key is a prefix and an id, such as "account alice". The exception is
# CURRENCIES_KEY, which has no id. Its value also includes the `Totals`, because every client carries it.
CURRENCIES_KEY: Final = "currencies"
ACCOUNT_KEY: Final = "account "
ROW_KEY: Final = "row "
REQUEST_KEY: Final = "request "
HOLD_KEY: Final = "hold "


@attrs.define
class Names:
    """The accounts, the ids of rows, the request ids and the holds that some commands name."""

    accounts: set[AccountId] = attrs.field(factory=set)
    rows: set[TxId] = attrs.field(factory=set)
    requests: set[TxId] = attrs.field(factory=set)
    holds: set[TxId] = attrs.field(factory=set)

    @classmethod
    def of_keys(cls, keys: Iterable[str]) -> "Names":
        """Return the names in these keys. Keys with an unknown prefix are ignored."""
        keys = list(keys)
        accounts, rows, requests, holds = [
            [key.removeprefix(prefix) for key in keys if key.startswith(prefix)]
            for prefix in (ACCOUNT_KEY, ROW_KEY, REQUEST_KEY, HOLD_KEY)
        ]
        return cls(set(map(AccountId, accounts)), set(map(TxId, rows)), set(map(TxId, requests)), set(map(TxId, holds)))

    def __len__(self) -> int:
        return len(self.accounts) + len(self.rows) + len(self.requests) + len(self.holds)

    def as_keys(self) -> list[str]:
        kinds = (
            (ACCOUNT_KEY, self.accounts),
            (ROW_KEY, self.rows),
            (REQUEST_KEY, self.requests),
            (HOLD_KEY, self.holds),
        )
        return [CURRENCIES_KEY, *[prefix + id_ for prefix, ids in kinds for id_ in ids]]

    def add(self, command: Write) -> None:
        if isinstance(command, CreateAccount):
            self.accounts.update((command.account, OPENING_ACCOUNT))
            self.requests.update(filter(None, [command.request_id]))
        elif isinstance(command, SubmitTransfers):
            self.accounts.update(command.sources, command.targets)
            self.rows.update(command.tx_ids, filter(None, command.optional.get("reverses", ())))
        else:
            sent = command.transactions
            self.accounts.update(filter(None, sent.sources), filter(None, sent.targets))
            self.rows.update(sent.row_ids, [values["reverses"] for values in sent.values if "reverses" in values])
            self.holds.update([values["hold"] for values in sent.values if "hold" in values])
            for transaction in sent if LegKind.HOLD in sent.kinds else ():
                # A new hold gets the id of its leg's row. The slice skips the transaction's header row, if any.
                of_legs = zip(transaction.row_ids[-len(transaction.legs) :], transaction.legs, strict=True)
                self.holds.update([id_ for id_, leg in of_legs if leg.kind is LegKind.HOLD])


@value_class
class RecordedRow:
    """A row of the history, with the sum and the number of the transfers that reversed it (K20)."""

    record: TransferRecord
    returned: int = 0
    reversals: int = 0


@attrs.frozen
class Totals:
    """The time at which commands are decided, and the bank's hold counts (K42) and closed period (K45) then."""

    time_ns: int = 0
    next_hold: int = FIRST_DRY_HOLD  # the number that the next hold gets
    open_holds: int = 0
    of_callers: Mapping[str, int] = attrs.field(factory=dict)  # the number of open holds of each caller
    last_closed_day: str = ""  # such as 2026-11-30; empty: no period is closed


@attrs.define
class Excerpt:
    """A copy of the accounts, rows, requests and holds for some `Names`. What the bank lacks is left out.

    In `holds`, None marks a hold that the dry run has ended. That hold is still open in the real ledger, so leaving it
    out would bring it back in the next request.
    """

    currencies: tuple[Currency, ...] = ()  # the default one first
    accounts: dict[AccountId, AccountCopy] = attrs.field(factory=dict)
    rows: dict[TxId, RecordedRow] = attrs.field(factory=dict)
    requests: dict[TxId, Opening] = attrs.field(factory=dict)
    holds: dict[TxId, HoldCopy | None] = attrs.field(factory=dict)
    totals: Totals = Totals()

    def overwrite(self, newer: "Excerpt", names: Names) -> None:
        """Copy what a newer excerpt has under these names, and merge in its currencies and totals.

        The merged currencies are those of `newer`, followed by those that only this excerpt has. The first currency of
        this excerpt is always dropped: it is the default currency, which `newer` has too, perhaps under a new code.
        """
        if newer.currencies:
            codes = {currency.code for currency in newer.currencies}
            self.currencies = (
                *newer.currencies,
                *[currency for currency in self.currencies[1:] if currency.code not in codes],
            )
        self.accounts |= {id_: account for id_, account in newer.accounts.items() if id_ in names.accounts}
        self.rows |= {id_: row for id_, row in newer.rows.items() if id_ in names.rows}
        self.requests |= {id_: request for id_, request in newer.requests.items() if id_ in names.requests}
        self.holds |= {id_: hold for id_, hold in newer.holds.items() if id_ in names.holds}
        if newer.totals.time_ns:  # An empty excerpt has no totals.
            of_callers = {**self.totals.of_callers, **newer.totals.of_callers}
            time_ns = max(self.totals.time_ns, newer.totals.time_ns)
            day = max(self.totals.last_closed_day, newer.totals.last_closed_day)
            self.totals = attrs.evolve(newer.totals, time_ns=time_ns, of_callers=of_callers, last_closed_day=day)


def weight(command: Write) -> int:
    """Return the size of a command, counted in transfers."""
    if isinstance(command, SubmitTransactions):
        return LEG_WEIGHT * command.leg_count
    return len(command) if isinstance(command, SubmitTransfers) else 1


def slices(command: Write, legs_max: int) -> Iterator[Write]:
    """Cut a command into commands of at most `legs_max` legs or transfers. A larger transaction stays whole."""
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
