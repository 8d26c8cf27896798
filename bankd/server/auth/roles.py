"""Role-based access control. The node that a caller is connected to checks every call against the caller's role.

| role | may |
|---|---|
| reader | read accounts, transfers and the state of the nodes |
| teller | the same, and transfer or hold money of its accounts, open them with the balance 0, check and label them |
| manager | what a teller may, and set the floor, ceiling, state, limits and expiry of its accounts, and force legs |
| operator | what a reader may, and manage members, leadership, snapshots and the cluster version |
| admin | everything; only an admin adds currencies and closes periods |

The accounts of a teller or manager are named one by one, or by id prefix. An opening balance is a transfer out of
`@opening` (K7), so it needs that account. A caller that has it may open any account. A teller may not lower a floor,
because that creates money.

A hold reserves money of its source (the payer) for its target (the payee). Below, an action "needs" an account if that
must be one of the caller's accounts. A hold that its payer could end would guarantee nothing. So only its target may
release it, or capture it in a way that releases the rest. Its source may make every other capture, which only pays. An
extension needs the source, as a hold does. A capture that may exceed the held amount (`beyond_hold`) needs the source,
too, so that a payee cannot take more than was reserved.

A teller or manager with *target prefixes* may pay, or hold money for, only the accounts whose ids begin with one of
them. Its own accounts are no exception. The limit also covers reversals, opening balances, extensions, captures with
`beyond_hold`, and captures into an account that is not its own. A release moves no money, so it is exempt.

A tenant has further limits, which are in `tenants.py`.

A refusal follows from the request and the caller's rights alone (K17): it does not tell whether an account exists.

See docs/reference/rules.md for codes such as K7.
"""

from collections.abc import Iterable, Mapping, Set
from enum import Enum, unique
from typing import Final

import attrs

from bankd.core.ledger.commands import Command, CreateAccount, Leg, SubmitTransactions, SubmitTransfers
from bankd.errors import Code, Refusal
from bankd.server.auth import tenants
from bankd.types import OPENING_ACCOUNT, AccountId, LegKind
from bankd.wire.call_table import RPCS, Access
from bankd.wire.methods import METHODS, WRITES


@unique
class Role(Enum):
    """A caller's role. The values are the names used in the callers file."""

    READER = "reader"
    TELLER = "teller"
    MANAGER = "manager"
    OPERATOR = "operator"
    ADMIN = "admin"


ALL: Final = frozenset(Role)
WITH_ACCOUNTS: Final = (Role.TELLER, Role.MANAGER)  # their writes are limited to their accounts
TELLERS: Final = frozenset({*WITH_ACCOUNTS, Role.ADMIN})
OPERATORS: Final = frozenset({Role.OPERATOR, Role.ADMIN})

_ROLES_BY_ACCESS: Final = {Access.READ: ALL, Access.WRITE: TELLERS, Access.OPERATE: OPERATORS}
# The roles that may call each method.
ALLOWED: Final[Mapping[int, Set[Role]]] = {method: _ROLES_BY_ACCESS[rpc.access] for method, rpc in RPCS.items()}

PAGES: Final[Mapping[str, Set[Role] | None]] = {  # the roles that may read each HTTP monitoring page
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

# The optional fields of a leg (the keys of `Leg.values`) that a teller may not set.
_MANAGER_FIELDS: Final = frozenset({"floor", "ceiling", "state", "velocity", "spend_until", "force"})
_ADMIN_KINDS: Final = frozenset({LegKind.CURRENCY, LegKind.CLOSE_PERIOD})
_PAYEE_KINDS: Final = frozenset({LegKind.CAPTURE, LegKind.RELEASE})
_PAYING_KINDS: Final = frozenset({LegKind.TRANSFER, LegKind.HOLD, LegKind.EXTEND})


@attrs.frozen
class Rights:
    """What one caller may do.

    `accounts` and `prefixes` name the accounts of a teller or manager. A prefix never matches a system account.
    `caller` is the name that its writes are recorded under (K34), or empty if it has not authenticated.

    A caller with `read_prefixes` sees only the accounts whose ids begin with one of them. A caller with `id_prefixes`
    may use only such ids for its writes. A caller with `target_prefixes` may pay and hold only for such accounts. An
    empty tuple sets no limit.
    """

    role: Role
    accounts: frozenset[AccountId] = frozenset()
    prefixes: tuple[str, ...] = ()
    caller: str = attrs.field(default="", eq=False)
    read_prefixes: tuple[str, ...] = ()
    id_prefixes: tuple[str, ...] = ()
    target_prefixes: tuple[str, ...] = ()

    @property
    def is_tenant(self) -> bool:
        return bool(self.read_prefixes or self.id_prefixes or self.target_prefixes)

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
    if rights.read_prefixes and method not in tenants.TENANT_METHODS:
        return tenants.WHOLE_BANK_DENIED
    if method not in WRITES:
        return None
    refusal = None if rights.role is Role.ADMIN else _check_accounts(rights, command)
    if refusal is None and rights.read_prefixes:
        refusal = tenants.check_write(rights.read_prefixes, command)
    if refusal is None and rights.id_prefixes:
        refusal = tenants.check_ids(rights.id_prefixes, command)
    if refusal is None and rights.target_prefixes:
        refusal = tenants.check_targets(rights.target_prefixes, _payees(rights, command))
    return refusal


def unforced_accounts(rights: Rights, command: Command) -> Set[AccountId]:
    """Return the accounts on which `force` must have no effect, for a write that `check_call` has allowed.

    A leg with `force` skips rules of its accounts, such as the floor (K29). A manager may skip only the rules of its
    own accounts, so this returns the other accounts of its forced legs.
    """
    if rights.role is not Role.MANAGER or not isinstance(command, SubmitTransactions):
        return frozenset()
    if not any("force" in values for values in command.transactions.values):
        return frozenset()
    forced = [leg for one in command.transactions for leg in one.legs if "force" in leg.values]
    return {account for leg in forced for account in (leg.source, leg.target) if not rights.has(account)}


def check_page(rights: Rights | None, path: str) -> Refusal | None:
    """Return why a caller may not read this page of the HTTP side, or None if it may.

    `rights` is None for an unknown caller.
    """
    roles = PAGES[path]
    if roles is None:
        return None
    if rights is None:
        return UNAUTHENTICATED
    if rights.read_prefixes:
        return tenants.WHOLE_BANK_DENIED
    return None if rights.role in roles else PERMISSION_DENIED


def _check_accounts(rights: Rights, command: Command | None) -> Refusal | None:
    if isinstance(command, SubmitTransactions):
        return _check_legs(rights, command)
    return None if _may_write(rights, command) else PERMISSION_DENIED


def _may_write(rights: Rights, command: Command | None) -> bool:
    match command:
        case SubmitTransfers():
            return all(map(rights.has, set(command.sources)))
        case CreateAccount():
            return rights.has(OPENING_ACCOUNT) or (command.initial_balance == 0 and rights.has(command.account))
        case _:
            raise AssertionError(f"{command!r} is no write that a client can ask for")


def _payees(rights: Rights, command: Command | None) -> Iterable[AccountId]:
    """Return the accounts that a write pays or holds for."""
    match command:
        case SubmitTransfers():
            return command.targets
        case SubmitTransactions():
            return [
                leg.target for transaction in command.transactions for leg in transaction.legs if _pays(rights, leg)
            ]
        case CreateAccount():
            return [command.account] if command.initial_balance else []
        case _:
            raise AssertionError(f"{command!r} is no write that a client can ask for")


def _pays(rights: Rights, leg: Leg) -> bool:
    """Whether a leg pays or holds for its target. A capture for the caller's own account only collects what is held."""
    if leg.kind is LegKind.CAPTURE:
        return "beyond_hold" in leg.values or not rights.has(leg.target)
    return leg.kind in _PAYING_KINDS


def _check_legs(rights: Rights, command: SubmitTransactions) -> Refusal | None:
    """Return the refusal for the first leg that a teller or manager may not send, or None."""
    sent = command.transactions
    are_payments = _PAYING_KINDS.issuperset(sent.kinds) and all(map(_MANAGER_FIELDS.isdisjoint, sent.values))
    if are_payments and all(map(rights.has, set(sent.sources))):
        return None  # The fast path checks whole columns, without creating a `Leg` for each leg.
    for transaction in command.transactions:
        for number, leg in enumerate(transaction.legs, 1):
            if missing := _missing_account(rights, leg) or _missing_role(rights, leg):
                message = f"{PERMISSION_DENIED.message}: leg {number} of {transaction.tx_id!r} needs {missing}"
                metadata = {"transaction": transaction.tx_id, "leg": str(number)}
                return attrs.evolve(PERMISSION_DENIED, message=message, metadata=metadata)
    return None


def _missing_account(rights: Rights, leg: Leg) -> str:
    """Say which account the caller lacks for this leg, or "". A leg with only one account has it in `source`."""
    if "beyond_hold" in leg.values and not rights.has(leg.source):
        return f"the account {leg.source!r}, because beyond_hold may take more than was reserved"
    if leg.kind in _PAYEE_KINDS:
        return "" if rights.has(leg.target) else _missing_target(rights, leg)
    if leg.kind in _ADMIN_KINDS or rights.has(leg.source):
        return ""
    if "reverses" in leg.values:
        return (
            f"the account {leg.source!r} (ask its owner for this refund, "
            'and see "Refund a payment" in docs/guide/transactions.md)'
        )
    has_settings = "account_labels" in leg.values or not _MANAGER_FIELDS.isdisjoint(leg.values)
    # A caller that has `@opening` may open any account, but may not configure an account that is not its own.
    may_open = leg.kind is LegKind.OPEN and not has_settings and rights.has(OPENING_ACCOUNT)
    return "" if may_open else f"the account {leg.source!r}"


def _missing_target(rights: Rights, leg: Leg) -> str:
    """Like `_missing_account`, for a capture or a release whose target is not one of the caller's accounts."""
    if leg.kind is LegKind.RELEASE:
        return f"the account {leg.target!r}, because only the target of a hold may release it"
    if not rights.has(leg.source):
        return f"the account {leg.source!r} or {leg.target!r}"
    # The payer may capture all that is left, or a part while the hold stays open. Neither releases any money.
    if "rest" in leg.values or "keep_open" in leg.values:
        return ""
    return (
        f"the account {leg.target!r}, because a final capture of an amount releases the rest of the hold "
        "(its source may capture the rest, or an amount that is not final, which gRPC calls keep_open)"
    )


def _missing_role(rights: Rights, leg: Leg) -> str:
    """Say which role the caller lacks for this leg, or ""."""
    if leg.kind in _ADMIN_KINDS:
        return "the role admin"
    if rights.role is Role.MANAGER or _MANAGER_FIELDS.isdisjoint(leg.values):
        return ""
    return f"the role manager, because it has {' and '.join(sorted(_MANAGER_FIELDS.intersection(leg.values)))}"
