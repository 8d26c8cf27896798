"""Authorize a write, and build its origin: the caller's identity that goes into the log (wire/peers/origins.py).

A write from a teller, a manager or a tenant must be decoded to check its accounts. A write from an unrestricted admin
is not decoded, so a follower forwards it as it is. The calls in a dry run are checked by the same rules, but only to
report what would happen.
"""

import attrs

from bankd.core.ledger.commands import SubmitTransactions
from bankd.core.ledger.queries import DryRun
from bankd.core.versions import Versions
from bankd.errors import Refusal
from bankd.server.auth.roles import TELLERS, WITH_ACCOUNTS, Rights, check_call, unforced_accounts
from bankd.wire.dry_run import METHODS
from bankd.wire.frames import REQUEST_BYTES_MAX
from bankd.wire.peers.origins import encode_origin, origin_of
from bankd.wire.reads import Read
from bankd.wire.requests import Request, Write, decode_request, too_large


def authorize_write(
    rights: Rights, method: int, body: bytes, versions: Versions
) -> tuple[Request | Refusal | None, bytes]:
    """Return (result, origin). The result is a refusal, the decoded request, or None if allowed without decoding."""
    origin = origin_of(rights.caller)
    # A tenant is a caller that is confined to some prefixes. WITH_ACCOUNTS has the roles teller and manager, and
    # TELLERS also has admin.
    restricted_writers = TELLERS if rights.is_tenant else WITH_ACCOUNTS
    if rights.role not in restricted_writers:  # The caller is an unrestricted admin, or may not write at all.
        return check_call(rights, method) or _check_size(len(body)), origin
    request = decode_request(method, body, versions, origin)
    if not isinstance(request, Write):
        return request, origin
    if (refusal := check_call(rights, method, request.command)) is not None:
        return refusal, origin
    # A manager's `force` may skip the rules of its own accounts only. The origin lists the other accounts, so that
    # every replica still enforces their rules. The request is decoded again to include the new origin.
    if unforced := unforced_accounts(rights, request.command):
        origin = encode_origin(rights.caller, unforced)
        return _check_size(len(body) + len(origin)) or decode_request(method, body, versions, origin), origin
    return request, origin


def authorize_dry_run(request: Request, rights: Rights | None) -> Request:
    """Apply the caller's permissions to a dry run: deny it, or add its name and the accounts it cannot force."""
    assert isinstance(request, Read), f"{request} is no read"
    query = request.query
    assert isinstance(query, DryRun), f"{query} is no dry run"
    if rights is None or any(check_call(rights, METHODS[type(command)], command) for command in query.commands):
        return attrs.evolve(request, query=attrs.evolve(query, is_denied=True))
    commands = [
        attrs.evolve(command, caller=rights.caller, unforced=frozenset(unforced_accounts(rights, command)))
        if isinstance(command, SubmitTransactions)
        else command
        for command in query.commands
    ]
    return attrs.evolve(request, query=attrs.evolve(query, commands=commands))


def _check_size(size_bytes: int) -> Refusal | None:
    """Refuse a request that would not fit into one frame together with its origin.

    The limit leaves room for an origin with only the caller's name. If it lists accounts, add its size to `size_bytes`.
    """
    return too_large(size_bytes) if size_bytes > REQUEST_BYTES_MAX else None
