"""Ask the host application who sends a request, and refuse a request to which it gives no role.

This server only passes the role and the name on. The node enforces the role with the code that it uses for tokens
(server/auth/roles.py), and records the name.
"""

import re
from collections.abc import Awaitable, Callable, Mapping
from inspect import isawaitable, iscoroutinefunction
from typing import Final

import anyio.to_thread
import attrs
from fastapi.exception_handlers import http_exception_handler
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import ASGIApp, Receive, Scope, Send

from bankd.client.toolkit.caller_clients import is_caller_name
from bankd.errors import BankError, Code, NotAllowed, Refusal
from bankd.types import ID_BYTES_MAX

type Asked[T] = Callable[[Request], T | Awaitable[T]]

WRITING_ROLES: Final = ("admin", "manager", "teller")
ROLES: Final = (*WRITING_ROLES, "operator", "reader")  # A person who has several gets the first.

PERSON_KEY: Final = "bankd.person"  # in a request's scope: its `Person`
HOST_APP_KEY: Final = "bankd.host_app"  # in a request's scope: the application in which this one is mounted
_PUBLIC_PATHS: Final = (
    "/livez",
    "/readyz",
    "/static/console.css",
    "/static/logo.svg",
)  # They show nothing of the bank.

_NO_ROLE: Final = Refusal(
    Code.PERMISSION_DENIED,
    "NO_ROLE",
    "you have no role in this bank (sign in to the application, or ask for access; "
    "a role needs True from its function in `roles`)",
)


@attrs.frozen
class Person:
    """Who sends a request to a bank without tokens."""

    may_write: bool
    role: str = ""  # Without one, as in `bankd web`, the node sets no limit.
    name: str = ""  # only for a role that writes
    user: str = attrs.field(default="", eq=False)  # what `caller` has said, if the request concerns a sign-in


@attrs.frozen
class Roles:
    """The arguments `roles` and `caller` of `create_app`. Raises ValueError if they are invalid."""

    checks: Mapping[str, Asked[bool]]
    caller: Asked[str] | None

    def __attrs_post_init__(self) -> None:
        if not (isinstance(self.checks, Mapping) and self.checks and all(map(callable, self.checks.values()))):
            raise ValueError('roles must map each role to a function of the request, as in {"reader": is_staff}')
        if unknown := [role for role in self.checks if role not in ROLES]:
            raise ValueError(f"{unknown[0]!r} is no role (choose from {', '.join(reversed(ROLES))})")
        if (self.may_write or self.caller is not None) and not callable(self.caller):
            raise ValueError("a role that writes needs caller, a function that returns the name of a request's user")

    @property
    def may_write(self) -> bool:
        return not self.checks.keys().isdisjoint(WRITING_ROLES)

    async def person_of(self, request: Request) -> Person:
        """Raises NotAllowed if the request has no role, or lacks the name that its role needs."""
        for role in ROLES:
            if role in self.checks and await _ask(self.checks[role], request) is True:
                if role in WRITING_ROLES:
                    name = await self._name_of(request)
                    return Person(may_write=True, role=role, name=name, user=name)
                return Person(may_write=False, role=role, user=await self._user_of_reader(request))
        raise NotAllowed(_NO_ROLE)

    async def _user_of_reader(self, request: Request) -> str:
        """A reader needs no name, but its sign-in with a token must not pass to the browser's next user."""
        has_sign_in = own_path(request.scope) == "/sign-in" or session_cookie_name(request) in request.cookies
        return str(await _ask(self.caller, request)) if has_sign_in and self.caller is not None else ""

    async def _name_of(self, request: Request) -> str:
        assert self.caller is not None
        name = await _ask(self.caller, request)
        if not (isinstance(name, str) and name.strip() and is_caller_name(name)):
            shape = f"1 to {ID_BYTES_MAX} bytes without control characters"
            message = f"for a role that writes, the function `caller` must return a name of {shape}, not {name!a:.64}"
            raise NotAllowed(Refusal(Code.PERMISSION_DENIED, "CALLER_INVALID", message))
        return name


async def _ask[T](function: Asked[T], request: Request) -> T:
    """Call a function of the host. A plain one may block, so it runs in a thread, as FastAPI's dependencies do."""
    answer = function(request) if iscoroutinefunction(function) else await anyio.to_thread.run_sync(function, request)
    return await answer if isawaitable(answer) else answer


@attrs.frozen
class Admission:
    """An ASGI middleware that puts the `Person` into the scope. `bankd web` has one person for all requests."""

    app: ASGIApp
    people: Roles | Person
    refuse: Callable[[Request, BankError], Response]

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if isinstance(self.people, Person):
            scope[PERSON_KEY] = self.people
        elif scope["type"] == "http" and own_path(scope) not in _PUBLIC_PATHS:
            # The host's functions get the request as its own routes would, but cannot consume the body.
            request = Request({**scope, "app": scope[HOST_APP_KEY]})
            try:
                scope[PERSON_KEY] = await self.people.person_of(request)
            except NotAllowed as error:
                return await self.refuse(Request(scope), error)(scope, receive, send)
            except HTTPException as error:  # The host refuses in its own way, perhaps with a redirect to its sign-in.
                return await (await http_exception_handler(request, error))(scope, receive, send)
        await self.app(scope, receive, send)


def session_cookie_name(request: Request) -> str:
    """Return the name of the console's session cookie.

    With the port in the name, two consoles on one host do not end each other's sessions.
    """
    port = re.search(r":([0-9]{1,5})\Z", request.headers.get("host", ""))
    return f"bankd_session_{port[1]}" if port else "bankd_session"


def own_path(scope: Scope) -> str:
    """Return the path of a request below that of the application."""
    return str(scope["path"]).removeprefix(scope.get("root_path", ""))
