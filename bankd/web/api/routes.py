"""Serve the API: route a request to its operation, get the caller's client, parse the request, and respond.

operations.py defines the operations, and this module makes plain ASGI endpoints of them. FastAPI's own request parsing
would accept unknown parameters and repeated fields, and would parse a body before the caller is known.
"""

from contextlib import suppress
from typing import Any, Final

import anyio.to_thread
import attrs
from pydantic import TypeAdapter
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route
from starlette.types import Receive, Scope, Send

from bankd.client import Account, AccountsPage, BalanceSum, BankClient, Sums
from bankd.client.toolkit.answers import is_repeated
from bankd.client.toolkit.http_json import add_row_fields, encode_json
from bankd.client.toolkit.tokens import Token
from bankd.errors import BankError, Code, Refusal, without_tokens
from bankd.values.json_result import Json, attributes_json
from bankd.web.api.openapi import DOCUMENT_ROUTES
from bankd.web.api.operations import OPERATIONS, Operation
from bankd.web.api.paging import Query, next_of, resumed
from bankd.web.api.reading import checked, only_value, read_body, read_key, read_query
from bankd.web.clients import client_for
from bankd.web.places import LONG_POLLS, while_connected
from bankd.web.problems import invalid, problem, status_of

_REPEATABLE: Final = frozenset({"labels", "statuses", "kinds", "state"})  # parameters of a query


def add_routes(app: Starlette) -> None:
    """Add an endpoint for each path, the API's documentation, and a catch-all that answers 404 below /v1."""
    for base in dict.fromkeys(operation.path.removesuffix("/{id}") for operation in OPERATIONS):
        endpoint = _Endpoint([one for one in OPERATIONS if one.path.removesuffix("/{id}") == base])
        app.router.routes.append(Route(base, endpoint))
        if any(one.takes_id for one in endpoint.operations):
            app.router.routes.append(Route(f"{base}/{{id:path}}", endpoint))
    app.router.routes += [*DOCUMENT_ROUTES, Route("/v1", _Endpoint([])), Route("/v1/{rest:path}", _Endpoint([]))]


@attrs.define
class _Endpoint:
    """The operations of one path, with and without an id. The id is in the path, or in the query."""

    operations: list[Operation]
    _adapters: dict[type, TypeAdapter[Any]] = attrs.field(factory=dict)  # pydantic's validators, built at first use

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        try:
            response = await self._answer(Request(scope, receive))
        except BankError as error:
            response = problem(error)
        await response(scope, receive, send)

    async def _answer(self, request: Request) -> Response:
        query = read_query(request.scope["query_string"]) if request.scope["query_string"] else {}
        method = "GET" if request.method == "HEAD" else request.method
        arguments = _id_of(request, query)
        has_id = "id" in arguments
        for operation in self.operations:
            if operation.method == method and operation.takes_id == has_id:
                break
        else:
            return self._no_operation(request, method, has_id=has_id)
        if arguments.get("id") == "":
            raise invalid("FIELD_INVALID", "id is empty")
        content_type = request.headers.get("content-type", "").partition(";")[0].strip().lower()
        if operation.has_body and content_type != "application/json":
            return problem(invalid("CONTENT_TYPE_INVALID", "the body needs Content-Type: application/json"), 415)
        async with client_for(request, _token_of(request), writes=operation.writes) as lent:
            bank = lent.bank
            if operation.writes:
                keys = [value for name, value in request.headers.raw if name == b"idempotency-key"]
                arguments["key"] = read_key(keys)
            if operation.takes_chart:
                arguments["chart"] = request.app.state.chart
            try:
                body = await self._call(operation, request, query, bank, arguments)
            except BankError as error:
                # A refusal by the ledger (402) or a conflict (409) gets extra fields, which may need the client.
                if status_of(error) not in (402, 409):
                    raise
                return problem(error, more=await _recorded_refusal(bank, error, arguments.get("key")))
        return Response(body, operation.status, media_type="application/json")

    async def _call(
        self, operation: Operation, request: Request, query: Query, bank: BankClient, arguments: dict[str, Any]
    ) -> bytes:
        """Run the operation, and return the body of its answer."""
        if operation.is_list:
            query = resumed(operation.path, query)  # This expands a `next` token into the next page's parameters.
        given = await self._parse_input(operation, request, query)
        limiter = operation.places
        if limiter is LONG_POLLS and "wait_s" in given:
            given["wait_s"] = min(given["wait_s"], request.app.state.poll_s_max)
        try:
            # Slow operations have a concurrency limit. A poll that does not wait is fast, and is exempt.
            if limiter is None or (limiter is LONG_POLLS and not given.get("wait_s")):
                return _to_json(operation, query, await operation.function(bank, given, **arguments))
            async with limiter.take(bank), while_connected(request.receive):
                result = await operation.function(bank, given, **arguments)
                # A page is quick to encode. A whole report would block the event loop, so a thread encodes it.
                if operation.is_list:
                    return _to_json(operation, query, result)
                return await anyio.to_thread.run_sync(_to_json, operation, query, result)
        except ValueError as error:  # The client has refused an argument, and has sent nothing.
            raise invalid("FIELD_INVALID", str(error)) from None

    async def _parse_input(self, operation: Operation, request: Request, query: Query) -> Any:
        """Return the validated body of the request, or for a GET its validated query."""
        input_type = operation.given
        if input_type not in self._adapters:
            self._adapters[input_type] = TypeAdapter(input_type)
        adapter = self._adapters[input_type]
        if not operation.has_body:
            values = {name: many if name in _REPEATABLE else only_value(name, many) for name, many in query.items()}
            return checked(adapter, values)
        if query:
            raise invalid("FIELD_INVALID", f"{min(query):.64} is not known in the query (this route takes a body)")
        return checked(adapter, read_body(await request.body()))

    def _no_operation(self, request: Request, method: str, *, has_id: bool) -> Response:
        """Return the error if no operation matches: a wrong path or method, or a missing or extra id."""
        if not self.operations:
            message = f"there is no route {request.scope['path']:.200} (/v1/docs lists all routes)"
            return problem(BankError(Refusal(Code.NOT_FOUND, "ROUTE_NOT_FOUND", message)))
        in_path = "id" in request.path_params
        methods = dict.fromkeys(one.method for one in self.operations if one.takes_id or not in_path)
        if method in methods:
            return problem(invalid("FIELD_INVALID", "id is not known here" if has_id else "id is missing"))
        response = problem(invalid("METHOD_NOT_ALLOWED", f"this route takes only {', '.join(methods)}"), 405)
        response.headers["allow"] = ", ".join(methods)
        return response


def _token_of(request: Request) -> Token:
    scheme, _, token = request.headers.get("authorization", "").partition(" ")
    return Token(token.strip() if scheme.lower() == "bearer" else "")


def _id_of(request: Request, query: dict[str, list[str]]) -> dict[str, Any]:
    """Return {"id": ...} if the request has an id, which is then removed from the query."""
    if "id" not in request.path_params:
        return {"id": only_value("id", query.pop("id"))} if "id" in query else {}
    if "\ufffd" in request.path_params["id"]:  # The server has replaced bytes that are not UTF-8.
        raise invalid("FIELD_INVALID", "the id in the path is not percent-encoded UTF-8")
    return {"id": request.path_params["id"]}


async def _recorded_refusal(bank: BankClient, error: BankError, key: str | None) -> Json:
    """Return extra fields for the problem document of a refusal: `repeated`, and the recorded `transaction`."""
    extra_fields: Json = {"repeated": True} if is_repeated(error) else {}
    # The idempotency key is the transaction's id. An error masks whatever looks like a token, also in that id.
    if key is not None and status_of(error) == 402 and error.metadata.get("client_tx_id") == without_tokens(key):
        with suppress(BankError):  # The refusal is reported even if this read fails.
            if (recorded := await bank.get_transaction(key)) is not None:
                extra_fields["transaction"] = recorded.to_dict()
                add_row_fields(extra_fields["transaction"])
    return extra_fields


def _to_json(operation: Operation, query: Query, result: Any) -> bytes:
    answer = result if isinstance(result, dict) else result.to_dict()
    add_row_fields(answer)
    _complete_balances(answer, result)
    if operation.is_list:
        answer["next"] = next_of(operation.path, query, result)
    return f"{encode_json(answer)}\n".encode()


def _complete_balances(answer: Any, result: object) -> None:
    """Add the figures that `to_dict` leaves out at their defaults. Those that are unknown or unlimited stay absent."""
    match result:
        case Account():
            answer.update(attributes_json(result, "available", "held", "state"))
        case BalanceSum():
            answer.update(attributes_json(result, "available", "held"))
        case AccountsPage():
            for fields, account in zip(answer["accounts"], result, strict=True):
                _complete_balances(fields, account)
        case Sums():
            for fields, total in zip(answer["sums"], result.sums, strict=True):
                _complete_balances(fields, total)
