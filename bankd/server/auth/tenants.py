"""Tenant isolation: check a tenant's requests, and filter the responses that it gets (K49, K50).

A tenant's rights have read, id or target prefixes: a shop may see only the accounts that begin with "shop1:", for
example. The rules here come on top of those of its role.

If it has id prefixes, each id of its writes must begin with one of them. If it has target prefixes, the target of each
of its payments and holds must begin with one of those.

With read prefixes, it sees the accounts whose ids begin with one of them, and the holds and rows that name such an
account. The parameter `within` is always the tuple of these prefixes. It may write only rows that it sees. The call
table and the constants below are allowlists. A call, a kind of leg, a field of a read or a kind of answer that they do
not list is denied, and so is every monitoring page with data. So new features are denied by default.

A refusal by these rules depends only on the request and the rights, and never on the bank's data (K17). A read by id
cannot be judged without its row, so it is not refused. If the row is another tenant's, the answer is "not found",
exactly as for a row that does not exist.

Two features could leak data indirectly. A leg with `up_to` moves only what its source has, and one with `to_ceiling`
only what its target can take, so the amount reveals a balance. And an id conflict, where a write reuses an id with
other content, lists the fields that differ in `differs`. By trying values, a tenant could work out another tenant's
row.

See docs/reference/rules.md for codes such as K49.
"""

from collections.abc import Iterable, Iterator
from itertools import compress
from typing import Any, Final

import attrs

from bankd.core.ledger import queries
from bankd.core.ledger.commands import (
    WITH_TWO_ACCOUNTS,
    AccountCreated,
    Command,
    CreateAccount,
    Leg,
    Malformed,
    Outcome,
    RequestConflict,
    RowDetail,
    SubmitTransactions,
    SubmitTransfers,
    Transaction,
    TransactionDone,
    TransactionsDone,
    TransferRecord,
    TransfersDone,
)
from bankd.core.ledger.queries import Answer, Query, selected_prefixes
from bankd.core.ledger.reads.within import (
    SHOWN_COLUMNS,
    Within,
    row_as_seen,
    rows_as_seen,
    sees,
    sees_available,
    sees_limit,
    sees_row,
)
from bankd.errors import Code, Refusal
from bankd.status import NodeStatus
from bankd.types import RECORDED_REASONS, ROW_ID_CONFLICT, LegKind, LogIndex, Reason, TimeNs
from bankd.wire.call_table import RPCS

_TENANT_RPCS: Final = [rpc for rpc in RPCS.values() if rpc.tenant_fields is not None]  # allowed with read prefixes
TENANT_METHODS: Final = frozenset(rpc.method for rpc in _TENANT_RPCS)
# For each type of request, the fields that a tenant may set.
TENANT_FIELDS: Final = {rpc.request: frozenset((rpc.tenant_fields or "").split()) for rpc in _TENANT_RPCS}
TENANT_LEG_KINDS: Final = WITH_TWO_ACCOUNTS | {LegKind.OPEN, LegKind.UPDATE, LegKind.CHECK}
_UNFILTERED_ANSWERS: Final = {
    queries.NotFound,
    queries.OtherHistory,
    *[rpc.answer for rpc in _TENANT_RPCS if rpc.is_shown_whole],
}
_SHOWN_OF_STATUS: Final = (
    *("cluster", "cluster_id", "node_id", "incarnation", "role", "term", "leader_id", "members", "refilling"),
    *("last_index", "commit_index", "applied_index", "catches_up", "version", "cluster_version", "cluster_version_max"),
    "id_prefix",
)
_HIDDEN_OF_STATUS: Final = ("imbalance", "accounts", "transfers", "uptime_ms", "fsync_p99_us", "waiting_calls")
_ID_TAKEN: Final = ("client_tx_id",)  # the only field that an id conflict names if more would reveal too much

WHOLE_BANK_DENIED: Final = Refusal(
    Code.PERMISSION_DENIED,
    "PERMISSION_DENIED",
    "this caller sees only the accounts with its read prefixes, and this is about the whole bank",
)


# What a tenant may ask


def check_ids(id_prefixes: tuple[str, ...], command: Command | None) -> Refusal | None:
    """Return why a caller with these id prefixes may not make this write, or None.

    The ids of legs begin with that of their transaction, so they need no test.
    """
    ids: Iterable[str]
    match command:
        case SubmitTransfers():
            ids = command.tx_ids
        case SubmitTransactions():
            ids = [transaction.tx_id for transaction in command.transactions]
        case CreateAccount():
            ids = filter(None, [command.request_id])
        case _:
            raise AssertionError(f"{command!r} is no write that a client can ask for")
    other = next((id_ for id_ in ids if not id_.startswith(id_prefixes)), None)
    if other is None:
        return None
    message = f"the ids of this caller must begin with {_either(id_prefixes)}, and {other!r} does not"
    return _denied(message, id_prefix=id_prefixes[0])


def check_targets(target_prefixes: tuple[str, ...], payees: Iterable[str]) -> Refusal | None:
    """Return why a caller with these target prefixes may not pay or hold for these accounts, or None."""
    other = next((account for account in payees if not account.startswith(target_prefixes)), None)
    if other is None:
        return None
    allowed = f"this caller may pay and hold only for accounts that begin with {_either(target_prefixes)}"
    return _denied(f"{allowed}, and {other!r} does not", target_prefix=target_prefixes[0])


def check_write(within: Within, command: Command | None) -> Refusal | None:
    """Return why a caller with these read prefixes may not make this write, or None."""
    match command:
        case SubmitTransfers():
            pairs = zip(command.sources, command.targets, strict=True)
            why = next((_neither(*pair) for pair in pairs if not sees(within, *pair)), "")
        case SubmitTransactions():
            why = next(filter(None, (_leak_in_transaction(within, one) for one in command.transactions)), "")
        case CreateAccount():
            why = "" if command.account.startswith(within) else f"{command.account!r} is none of them"
        case _:
            raise AssertionError(f"{command!r} is no write that a client can ask for")
    return _not_within(within, why) if why else None


def narrow(within: Within, query: Query) -> Query | Refusal:
    """Restrict a query to the read prefixes `within`, or return why it is denied.

    The query may set only the fields that are allowed for its type. If it has a field `account`, it must name one of
    the tenant's accounts, or give a `prefix` instead. A `prefix` must be able to match one of the tenant's accounts.
    """
    allowed_fields = TENANT_FIELDS.get(type(query))
    if allowed_fields is None:
        return WHOLE_BANK_DENIED
    for field in attrs.fields(type(query)):
        if field.name not in allowed_fields and getattr(query, field.name) != field.default:
            return _not_within(within, f"cannot ask by {field.name}")
    if "account" in allowed_fields:
        account: str | None = getattr(query, "account")  # noqa: B009
        if account is None and not getattr(query, "prefix", ""):
            or_prefix = " or a prefix" if "prefix" in allowed_fields else ""
            return _not_within(within, f"must name one of them{or_prefix} for this list", needs="account")
        if account is not None and not account.startswith(within):
            return _not_within(within, f"{account!r} is none of them", account=account)
    if "prefix" in allowed_fields:
        prefix: str = getattr(query, "prefix")  # noqa: B009
        if not selected_prefixes(prefix, within):
            return _not_within(within, f"none of them begins with {prefix!r}")
    limited: dict[str, Any] = {"within": within} if "within" in allowed_fields else {}
    return attrs.evolve(query, **limited)


def _leak_in_transaction(within: Within, transaction: Transaction) -> str:
    """Say which leg of a transaction would reveal something about another account, or ""."""
    for number, leg in enumerate(transaction.legs, 1):
        if why := _leak_in_leg(within, leg):
            return f"in leg {number} of {transaction.tx_id!r}, {why}"
    return ""


def _leak_in_leg(within: Within, leg: Leg) -> str:
    """Say why a leg would reveal something outside the read prefixes, or return "".

    The tenant must see at least one account of the leg. With `to_ceiling` it must see the target, and with `up_to` the
    source.
    """
    if leg.kind not in TENANT_LEG_KINDS or not SHOWN_COLUMNS.issuperset(leg.values):
        return "the leg's kind or one of its fields concerns the whole bank"
    if "to_ceiling" in leg.values and not leg.target.startswith(within):
        return f"to_ceiling would show what {leg.target!r} can take"
    if leg.source.startswith(within):
        return ""
    if "up_to" in leg.values:
        return f"up_to would show what {leg.source!r} has"
    if leg.kind not in WITH_TWO_ACCOUNTS:
        return f"{leg.source!r} is none of them"
    return "" if leg.target.startswith(within) else _neither(leg.source, leg.target)


def _neither(source: str, target: str) -> str:
    return f"neither {source!r} nor {target!r} is one of them"


def _not_within(within: Within, why: str, **metadata: str) -> Refusal:
    """Return a denial. `why` ends its message, in which "them" means the accounts that the caller sees."""
    message = f"this caller sees only the accounts that begin with {_either(within)}, and {why}"
    return _denied(message, read_prefix=within[0], **metadata)


def _denied(message: str, **metadata: str) -> Refusal:
    return Refusal(Code.PERMISSION_DENIED, "PERMISSION_DENIED", message, metadata=metadata)


def _either(prefixes: tuple[str, ...]) -> str:
    return " or ".join(map(repr, prefixes))


# What a tenant sees


def answer_as_seen(within: Within, query: Query, answer: Answer) -> Answer | Refusal:
    """Filter the answer to a query from `narrow` down to what a caller with these read prefixes may see."""
    match answer:
        case queries.TransferFound(record=row) if sees_row(within, row):
            return queries.TransferFound(row_as_seen(within, row))
        case queries.HoldFound(record=hold) if sees_row(within, answer.rows[0]):
            return queries.HoldFound(hold, tuple([row_as_seen(within, row) for row in answer.rows]))
        case queries.TransferFound() | queries.HoldFound():
            return queries.NotFound()
        case queries.TransactionFound():
            assert isinstance(query, queries.GetTransaction | queries.GetTransfer), f"{query} asks for no transaction"
            rows = rows_as_seen(within, answer.rows)
            if not any(row.tx_id == query.tx_id for row in rows):
                return queries.NotFound()
            if isinstance(query, queries.GetTransfer):
                # It asks only for the transaction's header row. The legs were read to decide who may see that row.
                return queries.TransferFound(rows[0])
            return queries.TransactionFound(rows)
        case queries.TransfersPage():
            return _page_as_seen(within, answer)
        case queries.ChangesPage():
            return attrs.evolve(answer, changes=tuple(_changes_as_seen(within, answer.changes)))
        case queries.DryRunDone():
            assert isinstance(query, queries.DryRun), f"{query} asks for no dry run"
            pairs = zip(query.commands, answer.outcomes, strict=True)
            return attrs.evolve(answer, outcomes=[outcome_as_seen(within, *pair) for pair in pairs])
        case _:
            return answer if type(answer) in _UNFILTERED_ANSWERS else WHOLE_BANK_DENIED


def outcome_as_seen(within: Within, command: Command, outcome: Outcome) -> Outcome:
    """Filter the outcome of a write down to what a caller with these read prefixes may see."""
    match command, outcome:
        case SubmitTransfers(), TransfersDone():
            details = {row: _detail_as_seen(within, command, outcome, row) for row in outcome.details}
            return attrs.evolve(outcome, details=details)
        case SubmitTransactions(), TransactionsDone():
            pairs = zip(command.transactions, outcome.outcomes, strict=True)
            return attrs.evolve(outcome, outcomes=[_transaction_as_seen(within, *pair) for pair in pairs])
        case CreateAccount(), RequestConflict(differs=differs):
            # If the id has opened another account, perhaps another tenant's, do not reveal which other fields differ.
            return RequestConflict(("account",)) if "account" in differs else outcome
        case _:
            assert isinstance(outcome, AccountCreated | Malformed), f"{outcome} is no outcome of {command}"
            return outcome


def status_as_seen(status: NodeStatus) -> NodeStatus:
    """Return a node's status without bank-wide figures, such as the numbers of accounts and transfers."""
    fields: dict[str, Any] = dict.fromkeys(_HIDDEN_OF_STATUS, 0)
    fields.update({name: getattr(status, name) for name in _SHOWN_OF_STATUS})
    return NodeStatus(digest=b"", **fields)


def _page_as_seen(within: Within, page: queries.TransfersPage) -> queries.TransfersPage:
    is_seen = [sees_row(within, row) for row in page.records]
    records = tuple([row_as_seen(within, row) for row in compress(page.records, is_seen)])
    balances, rows = tuple(compress(page.balances, is_seen)), tuple(compress(page.rows, is_seen))
    starts = tuple(compress(page.starts, is_seen))
    return attrs.evolve(page, records=records, balances=balances, rows=rows, starts=starts)


def _changes_as_seen(within: Within, changes: Iterable[queries.ChangeRecord]) -> Iterator[queries.ChangeRecord]:
    for change in changes:
        if not isinstance(change.record, TransferRecord):
            yield change
        elif sees_row(within, change.record):
            yield attrs.evolve(change, record=row_as_seen(within, change.record))


def _detail_as_seen(within: Within, batch: SubmitTransfers, done: TransfersDone, row: int) -> RowDetail:
    """Redact the details in the outcome of one transfer of a batch."""
    detail, source, target = done.details[row], batch.sources[row], batch.targets[row]
    if done.outcomes[row] != ROW_ID_CONFLICT:
        return _without_figures(within, detail, detail.reason or RECORDED_REASONS[done.outcomes[row]], source, target)
    is_own = _is_own_conflict(within, detail.differs, source, LegKind.TRANSFER)
    return detail if is_own else RowDetail(LogIndex(0), TimeNs(0), differs=_ID_TAKEN)


def _transaction_as_seen(within: Within, sent: Transaction, done: TransactionDone) -> TransactionDone:
    """Redact the outcome of one transaction. A `reason` of None means an id conflict."""
    leg = sent.legs[max(done.leg, 1) - 1]  # the refused leg, counted from 1; 0 (no single leg) selects the first
    if done.reason is not None:
        return _without_figures(within, done, done.reason, leg.source, leg.target)
    # A conflict with several legs is always redacted. If it named a field of a leg, the caller would learn that it has
    # correctly guessed the transaction's own fields, such as the memo.
    is_own = len(sent.legs) == 1 and _is_own_conflict(within, done.differs, leg.source, leg.kind)
    if "to_ceiling" in leg.values and "to" in done.differs:  # The recorded row may have filled another's account.
        is_own = False
    return done if is_own else TransactionDone(None, LogIndex(0), TimeNs(0), differs=_ID_TAKEN)


def _is_own_conflict(within: Within, differs: tuple[str, ...], source: str, kind: LegKind) -> bool:
    """Whether an id conflict may list its `differs`, because the caller certainly sees all fields of the recorded row.

    Otherwise the list would confirm guesses about hidden fields. The recorded row is not at hand here. But it has the
    `source` and `kind` of the new write, unless `differs` names them. The three tests follow from that:

    1. The row may have hidden fields if it is one of several legs, or has `to_ceiling`. Such a leg may pay what a leg
       from another tenant's account left unpaid, and `to_ceiling` may have filled another tenant's account.
    2. Any other row from the caller's own account is fully visible.
    3. A row from another tenant's account is fully visible only if it is a capture or a release, and has the accounts
       of the new write. A transfer or a hold from that account may have `up_to`.
    """
    if "legs" in differs or "to_ceiling" in differs:
        return False
    if source.startswith(within):
        return "from" not in differs
    return kind in (LegKind.CAPTURE, LegKind.RELEASE) and {"from", "to", "kind"}.isdisjoint(differs)


def _without_figures[Refused: (RowDetail, TransactionDone)](
    within: Within, done: Refused, reason: Reason, source: str, target: str
) -> Refused:
    """Remove the available balance and the exceeded limit from a refusal, unless the tenant may see them."""
    if done.available is not None and not sees_available(within, reason, source, target):
        done = attrs.evolve(done, available=None)
    if done.exceeded is not None and not sees_limit(within, done.exceeded, source, target):
        done = attrs.evolve(done, exceeded=None)
    return done
