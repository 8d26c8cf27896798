"""Which call needs which role. The node that a caller is connected to checks every call with this table.

| role | may |
|---|---|
| reader | read accounts, transfers and the state of the nodes |
| teller | the same, and transfer money out of its accounts, open them with the balance 0, check them and label them |
| manager | what a teller may, and set the floor, ceiling and state of its accounts, and force transfers out of them |
| operator | what a reader may, and manage members, leadership, snapshots and the cluster version |
| admin | everything; only an admin adds currencies |

The accounts of a teller or manager are named one by one, or by the beginning of their ids. An opening balance is a
transfer out of `@opening` (K7), so it needs that account. A caller that has it may open any account. A teller may not
lower a floor, because that creates money.

A refusal is the same for every cause (K17): it does not tell whether an account exists.
"""

from collections.abc import Mapping, Set
from enum import Enum, unique
from typing import Final

import attrs

from bankd.core.ledger.commands import Command, CreateAccount, Leg, SubmitTransactions, SubmitTransfers
from bankd.errors import Code, Refusal
from bankd.types import OPENING_ACCOUNT, AccountId, LegKind
from bankd.wire.methods import METHODS, WRITES, Method


@unique
class Role(Enum):
    """The values are in the file of callers."""

    READER = "reader"
    TELLER = "teller"
    MANAGER = "manager"
    OPERATOR = "operator"
    ADMIN = "admin"


ALL: Final = frozenset(Role)
WITH_ACCOUNTS: Final = (Role.TELLER, Role.MANAGER)  # their writes are limited to their accounts
TELLERS: Final = frozenset({*WITH_ACCOUNTS, Role.ADMIN})
OPERATORS: Final = frozenset({Role.OPERATOR, Role.ADMIN})

ALLOWED: Final[Mapping[int, Set[Role]]] = {  # by method
    Method.CREATE_ACCOUNT: TELLERS,
    Method.TRANSFER: TELLERS,
    Method.SUBMIT_TRANSFERS: TELLERS,
    Method.SUBMIT_TRANSACTIONS: TELLERS,
    Method.GET_BALANCE: ALL,
    Method.GET_ACCOUNT: ALL,
    Method.LIST_ACCOUNTS: ALL,
    Method.LIST_TRANSFERS: ALL,
    Method.LIST_CHANGES: ALL,
    Method.GET_TRANSFER_STATUS: ALL,
    Method.GET_TRANSACTION: ALL,
    Method.LIST_CURRENCIES: ALL,
    Method.SUM_BALANCES: ALL,
    Method.DRY_RUN: ALL,  # it shows nothing that reads do not show, and says whether the real calls would be denied
    Method.GET_NODE_STATUS: ALL,
    Method.GET_MEMBERS: ALL,
    Method.GET_DIGEST: OPERATORS,
    Method.TRANSFER_LEADERSHIP: OPERATORS,
    Method.TRIGGER_SNAPSHOT: OPERATORS,
    Method.READ_SNAPSHOT: OPERATORS,  # a snapshot holds all accounts
    Method.CHANGE_MEMBERS: OPERATORS,
    Method.UPGRADE_CLUSTER: OPERATORS,
}

PAGES: Final[Mapping[str, Set[Role] | None]] = {  # of the HTTP side, by path
    "/": None,  # the dashboard: its files hold no data, and need no role
    "/dashboard.css": None,
    "/dashboard.js": None,
    "/events": ALL,  # its data
    "/livez": None,  # tells nothing secret
    "/readyz": None,
    "/status": ALL,
    "/metrics": ALL,
}

ADMINISTRATIVE: Final = frozenset(method for method, roles in ALLOWED.items() if roles == OPERATORS)  # each is logged

UNAUTHENTICATED: Final = Refusal(
    Code.UNAUTHENTICATED, "UNAUTHENTICATED", "a valid token or client certificate is needed"
)
PERMISSION_DENIED: Final = Refusal(Code.PERMISSION_DENIED, "PERMISSION_DENIED", "this caller may not make this call")

_OF_MANAGERS: Final = frozenset({"floor", "ceiling", "state", "force"})  # values of a leg


@attrs.frozen
class Rights:
    """What one caller may do.

    `accounts` and `prefixes` are those of a teller or manager; a prefix never means an account of the system. `caller`
    is the name that its writes are recorded under (K34), or empty if it has proved none.
    """

    role: Role
    accounts: frozenset[AccountId] = frozenset()
    prefixes: tuple[str, ...] = ()
    caller: str = attrs.field(default="", eq=False)

    def has(self, account: AccountId) -> bool:
        """Whether this is one of the caller's accounts."""
        return account in self.accounts or (account.startswith(self.prefixes) and not account.startswith("@"))


def check_call(rights: Rights | None, method: int, command: Command | None = None) -> Refusal | None:
    """Return why a caller may not make this call, or None if it may. `rights` is None for an unknown caller.

    `command` is what a write asks for. One row or leg that is not allowed refuses the whole request.
    """
    if rights is None:
        return UNAUTHENTICATED
    if method not in METHODS:
        return None  # the node answers METHOD_UNKNOWN, which tells a newer client to do without it
    if rights.role not in ALLOWED.get(method, ()):
        return PERMISSION_DENIED
    if method not in WRITES or rights.role is Role.ADMIN:
        return None
    return None if _may_write(rights, command) else PERMISSION_DENIED


def unforced_accounts(rights: Rights, command: Command) -> Set[AccountId]:
    """Return the accounts of forced transfers whose rules this caller may not skip (K29). The write must be allowed."""
    if rights.role is not Role.MANAGER or not isinstance(command, SubmitTransactions):
        return frozenset()
    targets = {leg.target for one in command.transactions for leg in one.legs if "force" in leg.values}
    return {target for target in targets if not rights.has(target)}


def check_page(rights: Rights | None, path: str) -> Refusal | None:
    """Return why a caller may not read this page of the HTTP side, or None if it may.

    `rights` is None for an unknown caller.
    """
    roles = PAGES[path]
    if roles is None:
        return None
    if rights is None:
        return UNAUTHENTICATED
    return None if rights.role in roles else PERMISSION_DENIED


def _may_write(rights: Rights, command: Command | None) -> bool:
    match command:
        case SubmitTransfers():
            return all(map(rights.has, set(command.sources)))
        case SubmitTransactions():
            return all(_may_run(rights, leg) for one in command.transactions for leg in one.legs)
        case CreateAccount():
            return rights.has(OPENING_ACCOUNT) or (command.initial_balance == 0 and rights.has(command.account))
        case _:
            raise AssertionError(f"{command!r} is no write that a client can ask for")


def _may_run(rights: Rights, leg: Leg) -> bool:
    """Whether a teller or manager may send this leg. Its `source` is the account that pays, or its only one."""
    if leg.kind is LegKind.CURRENCY:
        return False
    is_for_managers = not _OF_MANAGERS.isdisjoint(leg.values)
    if rights.has(leg.source):
        return not is_for_managers or rights.role is Role.MANAGER
    has_settings = is_for_managers or "account_labels" in leg.values
    return leg.kind is LegKind.OPEN and not has_settings and rights.has(OPENING_ACCOUNT)
