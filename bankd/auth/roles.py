"""Which call needs which role. The node that a caller is connected to checks every call with this table.

| role | may |
|---|---|
| reader | read accounts, transfers and the state of the nodes |
| teller | the same, and transfer money out of its accounts |
| operator | what a reader may, and manage members, leadership, snapshots and the cluster version |
| admin | everything |

A teller's accounts are named one by one, or by the beginning of their ids. To open an account is a transfer out of
`@opening` (K7), also without an opening balance, so a teller needs that account for it.

A refusal is the same for every cause (K17): it does not tell whether an account exists.
"""

from collections.abc import Mapping, Set
from enum import Enum, unique
from typing import Final

import attrs

from bankd.core.ledger.commands import Command, CreateAccount, SubmitTransfers
from bankd.errors import Code, Refusal
from bankd.types import OPENING_ACCOUNT, AccountId
from bankd.wire.methods import METHODS, WRITES, Method


@unique
class Role(Enum):
    """The values are in the file of callers."""

    READER = "reader"
    TELLER = "teller"
    OPERATOR = "operator"
    ADMIN = "admin"


ALL: Final = frozenset(Role)
TELLERS: Final = frozenset({Role.TELLER, Role.ADMIN})
OPERATORS: Final = frozenset({Role.OPERATOR, Role.ADMIN})

ALLOWED: Final[Mapping[int, Set[Role]]] = {  # by method
    Method.CREATE_ACCOUNT: TELLERS,
    Method.TRANSFER: TELLERS,
    Method.SUBMIT_TRANSFERS: TELLERS,
    Method.GET_BALANCE: ALL,
    Method.GET_ACCOUNT: ALL,
    Method.LIST_ACCOUNTS: ALL,
    Method.LIST_TRANSFERS: ALL,
    Method.LIST_CHANGES: ALL,
    Method.GET_TRANSFER_STATUS: ALL,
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


@attrs.frozen
class Rights:
    """What one caller may do.

    `accounts` and `prefixes` are a teller's; a prefix never means an account of the system.
    """

    role: Role
    accounts: frozenset[AccountId] = frozenset()
    prefixes: tuple[str, ...] = ()


def check_call(rights: Rights | None, method: int, command: Command | None = None) -> Refusal | None:
    """Return why a caller may not make this call, or None if it may. `rights` is None for an unknown caller.

    `command` is what a write asks for. One row that is not allowed refuses the whole batch.
    """
    if rights is None:
        return UNAUTHENTICATED
    if method not in METHODS:
        return None  # the node answers METHOD_UNKNOWN, which tells a newer client to do without it
    if rights.role not in ALLOWED.get(method, ()):
        return PERMISSION_DENIED
    if method not in WRITES or rights.role is Role.ADMIN:
        return None
    return None if all(_may_debit(rights, account) for account in _sources(command)) else PERMISSION_DENIED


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


def _sources(command: Command | None) -> Set[AccountId]:
    """The accounts that a write takes money from."""
    match command:
        case CreateAccount():
            return {OPENING_ACCOUNT}
        case SubmitTransfers():
            return set(command.sources)
        case _:
            raise AssertionError(f"{command!r} is no write that a client can ask for")


def _may_debit(rights: Rights, account: AccountId) -> bool:
    return account in rights.accounts or (account.startswith(rights.prefixes) and not account.startswith("@"))
