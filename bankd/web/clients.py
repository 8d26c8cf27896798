"""Lend each request a client that carries its caller's token, or else its role.

The nodes decide what a token may do, so callers with different tokens never share a client. Nothing is opened before
the first request, because a mounted application gets no lifespan.

Anyone can send invented tokens. So only TRIES_AT_ONCE new tokens are verified at a time, and a client enters the pool
only after a node has accepted its token.

A bank without tokens, such as an embedded one, would give everything to everyone who reaches this server, and it
accepts any invented token, too. So it is served only to a request with a `Person` (roles.py), whose role the node
enforces. A client with a token refuses nodes without tokens (client/core/token_check.py).

`bankd web` gives anonymous access only to its owner (base/system/port_owner.py). It marks the requests of all other
callers, which are then served only with a token that a node recognises.
"""

import os
import re
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import TYPE_CHECKING, Any, Final

import anyio
import anyio.to_thread
import attrs
from anyio.lowlevel import RunVar
from starlette.requests import Request

from bankd.client import BankClient
from bankd.client.toolkit.caller_clients import unbound, with_role, with_token
from bankd.client.toolkit.options import TIMEOUT_S, FilePath, parse_url
from bankd.client.toolkit.tokens import NO_TOKENS, Token, has_tokens
from bankd.embedded import MEMORY, WAIT_IF_ARCHIVED, is_url, make_node, make_shared_node, resolve_backup_wait
from bankd.errors import Code, NodeError, NotAllowed, Overloaded, Refusal, Unavailable
from bankd.web.roles import PERSON_KEY, Person

if TYPE_CHECKING:
    from bankd.embedded.node import ManagedNode

NOT_OWNER_KEY: Final = "bankd.not_owner"  # in the `state` of a request's scope: the refusal for a marked request

CLIENTS_MAX: Final = 128  # for each worker; a node accepts 1,024 connections of clients
TRIES_AT_ONCE: Final = 4  # each takes some milliseconds of the event loop for TLS
WAITING_MAX: Final = 256  # requests whose token has no client yet

# Printable ASCII without spaces. The limit is ten times the length of a token from `bankd token add`.
_TOKEN: Final = re.compile(r"[!-~]{1,512}")

TOKEN_NEEDED: Final = Refusal(
    Code.UNAUTHENTICATED, "UNAUTHENTICATED", "a valid token is needed (send the header Authorization: Bearer TOKEN)"
)
BANK_UNPROTECTED: Final = Refusal(
    Code.PERMISSION_DENIED,
    "BANK_UNPROTECTED",
    "this bank has no tokens, so it is not served here (give it TLS and tokens; or start "
    "`bankd web` with --allow-remote-anonymous, or pass roles to create_app)",
)
WRITES_NOT_ALLOWED: Final = Refusal(
    Code.PERMISSION_DENIED,
    "WRITES_NOT_ALLOWED",
    "you may only read this bank (start `bankd web` with --allow-writes; or in an application, ask for a role that "
    "writes, such as teller)",
)
_TOKENS_GONE: Final = Refusal(NO_TOKENS.code, NO_TOKENS.reason, "the bank no longer has tokens (try again)")
_NO_ROOM: Final = Refusal(
    Code.RESOURCE_EXHAUSTED,
    "OVERLOADED",
    f"the web server has no room for another caller for now (it serves {CLIENTS_MAX} at once); nothing was written",
    retryable=True,
    retry_after_ms=1000,
)


@attrs.frozen
class _Holder:
    """The callers that have this token. Tokens themselves compare by identity."""

    token: Token = attrs.field(eq=lambda token: token.text)


type _Key = _Holder | Person  # identifies the requests that may share a client


@attrs.frozen
class Lent:
    """A client, as one request has it. If `may_write` is true, the node may still deny a write."""

    bank: BankClient
    may_write: bool


@attrs.define(eq=False)
class _Caller:
    client: BankClient
    users: int = 0  # requests that have the client now


@attrs.define
class _Pool:
    """The clients of one event loop."""

    callers: dict[_Key, _Caller] = attrs.field(factory=dict, repr=False)  # the least recently used first
    without_token: _Caller | None = None
    opening: anyio.Lock = attrs.field(factory=anyio.Lock)
    tries: anyio.Semaphore = attrs.field(factory=lambda: anyio.Semaphore(TRIES_AT_ONCE))
    waiting: int = 0  # requests that wait for their token to be verified

    def pop_unused(self) -> _Caller | None:
        """Remove and return the least recently used caller that has no request now."""
        unused = next((key for key, caller in self.callers.items() if not caller.users), None)
        return None if unused is None else self.callers.pop(unused)


class Clients:
    """The clients of one bank. The arguments and the errors are those of `create_app`."""

    def __init__(
        self,
        where: FilePath,
        options: dict[str, Any],
        *,
        serves_without_token: bool,
        create: bool = True,
        backup_wait: bool = WAIT_IF_ARCHIVED,
    ) -> None:
        backup_wait = resolve_backup_wait(where, None, backup_wait)
        self._had_tokens = False  # whether the bank had tokens when a node last told
        self._node = None  # the embedded node, or None if the bank is given by a URL
        if is_url(where):
            options = parse_url(os.fspath(where), **options)
        if given := [name for name in ("certificate", "key", "token") if options.get(name)]:
            raise ValueError(f"the web server takes no {given[0]}: it would lend its rights to everyone (leave it out)")
        if not is_url(where):
            if not serves_without_token:
                raise ValueError('a bank in a folder or in memory has no tokens (pass roles={"reader": is_staff})')
            if options.get("ca"):
                raise ValueError("ca is for a server, and this bank is a folder (leave it out, or give a URL)")
            self._node = _node_of(where, options, create)
            self._node.backup_wait = backup_wait
            options = {**options, "endpoints": self._node.address, "local_node": self._node}
        self._template = BankClient(**options)  # All clients that are made from it are pinned to the same bank.
        # A client belongs to one event loop, and the test client of Starlette may run each request in a new one.
        self._pools = RunVar[_Pool]("pool")

    @asynccontextmanager
    async def use(self, token: Token, person: Person | Refusal, *, writes: bool = False) -> AsyncIterator[Lent]:
        """Lend the client of a token, or that of the person if the request or the bank has no token.

        If the request has no person, `person` is the refusal that it gets from a bank without tokens.

        Raises:
          NotAllowed: the token is missing or invalid, or the bank has none and the person may not do this.
          Overloaded: there is no room for another caller.
          BankError: no node answers.
        """
        pool = self._pool()
        key = await self._key_of(token, person, writes=writes)
        try:
            caller = await self._caller_of(pool, key)
            caller.users += 1
            try:
                yield Lent(caller.client, may_write=isinstance(key, _Holder) or key.may_write)
            finally:
                caller.users -= 1
        except NotAllowed as error:
            if error.reason == NO_TOKENS.reason:
                self._had_tokens = False
                raise NotAllowed(person if isinstance(person, Refusal) else _TOKENS_GONE) from error
            if isinstance(key, Person) and error.code is Code.UNAUTHENTICATED:
                raise NotAllowed(TOKEN_NEEDED) from error
            raise

    async def _key_of(self, token: Token, person: Person | Refusal, *, writes: bool) -> _Key:
        # If the bank has no tokens, a person's bearer token is that of the host application, and must not be sent.
        if (
            token
            and self._node is None
            and (isinstance(person, Refusal) or self._had_tokens or await self.has_tokens())
        ):
            return _Holder(token)
        if isinstance(person, Person) and (person.may_write or not writes):
            return person
        unprotected = person if isinstance(person, Refusal) else WRITES_NOT_ALLOWED
        raise NotAllowed(TOKEN_NEEDED if await self.has_tokens() else unprotected)

    async def _caller_of(self, pool: _Pool, key: _Key) -> _Caller:
        without_token = pool.without_token or await self._open_without_token(pool)  # This also opens a folder.
        if isinstance(key, Person) and not key.role:
            return without_token
        caller = pool.callers.get(key) or await self._connect(pool, key)
        pool.callers[key] = pool.callers.pop(key)  # Move the caller to the end, as the most recently used.
        return caller

    async def has_tokens(self) -> bool:
        """Ask a node whether it has tokens. Raises BankError if no node answers."""
        pool = self._pool()
        try:
            caller = pool.without_token or await self._open_without_token(pool)
            self._had_tokens = has_tokens(await caller.client.cluster.node_status())
        except NotAllowed as error:
            if error.code is not Code.UNAUTHENTICATED:
                raise
            self._had_tokens = True
        return self._had_tokens

    async def aclose(self) -> None:
        """Close the clients, and release the folder. The next request opens them again, as after a restart."""
        pool = self._pool()
        self._pools.set(_Pool())
        self._template = unbound(self._template)  # Forget the cluster id, so that a restored bank is accepted.
        for caller in [*pool.callers.values(), *filter(None, [pool.without_token])]:
            await caller.client.aclose()
        if self._node is not None:
            with anyio.CancelScope(shield=True):
                await anyio.to_thread.run_sync(self._node.close)

    def _pool(self) -> _Pool:
        if (pool := self._pools.get(None)) is None:
            pool = _Pool()
            self._pools.set(pool)
        return pool

    async def _open_without_token(self, pool: _Pool) -> _Caller:
        """Open the folder if there is one, and the client without a token."""
        async with pool.opening:
            if pool.without_token is None:
                if self._node is not None:
                    try:
                        await anyio.to_thread.run_sync(self._node.open)
                    except NodeError as error:
                        refusal = Refusal(Code.UNAVAILABLE, error.reason, str(error), retryable=True)
                        raise Unavailable(refusal) from error
                client = with_token(self._template)  # a copy of the template, with no token
                await client.open()
                pool.without_token = _Caller(client)
            return pool.without_token

    async def _connect(self, pool: _Pool, key: _Key) -> _Caller:
        """Return a caller for a new token or person, and make room for it."""
        if isinstance(key, _Holder) and not _TOKEN.fullmatch(key.token.text):
            raise NotAllowed(TOKEN_NEEDED)
        if pool.waiting >= WAITING_MAX:
            raise Overloaded(_NO_ROOM)
        pool.waiting += 1
        try:
            async with pool.tries:
                return pool.callers.get(key) or await self._verify_and_add(pool, key)
        finally:
            pool.waiting -= 1

    async def _verify_and_add(self, pool: _Pool, key: _Key) -> _Caller:
        """Verify a caller with a node, and add its client to the pool. If the pool is full, evict an idle client."""
        client = self._new_client(key)
        await client.open()
        try:
            await client.cluster.node_status()  # Every role may make this call.
            while key not in pool.callers and len(pool.callers) >= CLIENTS_MAX:
                if (unused := pool.pop_unused()) is None:
                    raise Overloaded(_NO_ROOM)
                await unused.client.aclose()
            if key not in pool.callers:
                return pool.callers.setdefault(key, _Caller(client))
        except BaseException:
            await client.aclose()
            raise
        # Another request has added a client for this token meanwhile, so close ours, and use that one. If the pool has
        # evicted it by the time that ours is closed, start over.
        await client.aclose()
        return pool.callers.get(key) or await self._verify_and_add(pool, key)

    def _new_client(self, key: _Key) -> BankClient:
        if isinstance(key, Person):
            return with_role(self._template, key.role, key.name)
        try:
            return with_token(self._template, key.token, needs_tokens=True)
        except ValueError as error:  # The token would travel to another machine in plain text.
            raise NotAllowed(Refusal(Code.UNAUTHENTICATED, "TOKEN_NEEDS_TLS", str(error))) from None


def _node_of(where: FilePath, options: dict[str, Any], create: bool) -> "ManagedNode":
    if where == MEMORY:
        return make_node(where, create=create)
    timeout_s = options.get("timeout_s", TIMEOUT_S)
    return make_shared_node(where, cluster=options.get("cluster"), timeout_s=timeout_s, create=create)


def clients_of(request: Request) -> Clients:
    clients: Clients = request.app.state.clients
    return clients


def client_for(request: Request, token: Token, *, writes: bool = False) -> AbstractAsyncContextManager[Lent]:
    """Lend a request the client of its token or its role, as `Clients.use` does."""
    person = request.scope.get("state", {}).get(NOT_OWNER_KEY) or request.scope.get(PERSON_KEY, BANK_UNPROTECTED)
    return clients_of(request).use(token, person, writes=writes)
