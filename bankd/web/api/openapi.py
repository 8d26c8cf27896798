"""Build the OpenAPI document from the routes in operations.py, and serve it as JSON and as an HTML page.

An operation's `given` is the type of its query or body, and its `answer` the type of its response.

The page is rendered on the server, and has no script. So it needs no other host, and no exception from the content
security policy.
"""

import json
from contextlib import suppress
from functools import cache, partial
from importlib.resources import files
from inspect import getdoc
from typing import Any, Final
from urllib.parse import quote, urlencode

import anyio
import anyio.to_thread
import jinja2
from pydantic import TypeAdapter
from pydantic.json_schema import GenerateJsonSchema
from starlette.requests import Request
from starlette.responses import HTMLResponse, JSONResponse, Response
from starlette.routing import Route

from bankd import __version__
from bankd.errors import BankError
from bankd.web.api.answers import Problem, RefundPlan
from bankd.web.api.operations import OPERATIONS, Operation, get_transfer
from bankd.web.api.reading import KEY_PATTERN
from bankd.web.clients import clients_of
from bankd.web.problems import PROBLEM_JSON

Schema = dict[str, Any]

_FILES: Final = files(__package__)
# The examples work in this order on a new bank, so the page shows the routes in this order, too.
EXAMPLES: Final[dict[str, Any]] = json.loads((_FILES / "examples.json").read_bytes())

_ASK_BANK_S_MAX: Final = 5.0  # The page is served even while the bank is down.

_DESCRIPTION: Final = """\
Amounts are whole numbers of minor units: 2900 is 29.00. Answers have them as texts, so that no language rounds them.

Every write needs an `Idempotency-Key`, which becomes its id in the ledger. A key covers the whole bank, with all \
routes and all callers, and takes effect at most once, forever. There is one exception: the keys that open an account \
without a currency or settings are kept apart from all others. So give each write a key of its own. Quotes are part of \
a key: `"order-7"` and `order-7` are two keys, and would pay twice.

If you get 429, any 5xx (also a proxy's 502) or no answer, the write may have taken effect: send it again with the \
same key.

Every list has a `next`. Pass it back as `?next=`, until it is null.

If the bank has tokens, send yours as `Authorization: Bearer TOKEN`.

HTTP clients rewrite paths, and `..` is a valid id. So each route with `{id}` also takes it as `?id=`."""

_PROBLEMS: Final = {
    401: "The token is missing or invalid.",
    402: "The ledger refused the write. If it recorded that, a new try needs a new key.",
    403: "The caller may not do this, or the server does not allow it.",
    404: "There is no such account, transaction, hold or chart.",
    409: "The key is recorded with other fields, the account exists, or the bank cannot do this in its present state.",
    413: "The body has more than 1 MiB.",
    415: "The content type is not application/json.",
    422: "The request is invalid. Its key stays unused.",
    429: "Too many requests. Send it again with the same key.",
    503: "No node could serve it. Send it again with the same key.",
    504: "No answer came in time. Send it again with the same key.",
}
_NEXT: Final = {
    "anyOf": [{"type": "string"}, {"type": "null"}],
    "description": "The `next` of the page before. You may repeat the other parameters, or leave them out.",
}


class _Schemas(GenerateJsonSchema):
    def field_title_should_be_set(self, schema: object) -> bool:
        return False  # Generators would name a class after each field.


def _json(schema: Schema, example: object, media_type: str = "application/json") -> Schema:
    return {media_type: {"schema": schema, "example": example}}


def _reference(kind: type) -> Schema:
    return {"$ref": f"#/components/schemas/{kind.__name__}"}


def _parameter(name: str, location: str, schema: Schema, *, required: bool, example: object = None) -> Schema:
    schema = dict(schema)
    # Responses declare a status or a kind as a plain string, because a later version may add values. So these filters
    # also take any string, and a generated client can pass back a value that it has received.
    if name in ("statuses", "kinds"):
        schema["items"] = {"anyOf": [schema["items"], {"type": "string"}]}
    optional_fields = {"description": schema.pop("description", None), "example": example}
    optional_fields = {key: value for key, value in optional_fields.items() if value is not None}
    return {"name": name, "in": location, "required": required, "schema": schema, **optional_fields}


def _describe(operation: Operation, schemas: Schema, id_location: str = "path") -> Schema:
    """Return the OpenAPI description of one operation. `id_location` says where its id goes: "path" or "query"."""
    name = operation.function.__name__
    example = EXAMPLES[name]
    given = schemas[operation.given.__name__]
    summary, _, description = (getdoc(operation.function) or "").partition("\n\n")
    answer = {"description": "It took effect, now or before." if operation.writes else "The answer."}
    # The error statuses that only some operations can return. All others are listed for every operation.
    is_possible = {
        402: operation.writes or operation.answer is RefundPlan,
        413: operation.has_body,
        415: operation.has_body,
    }
    statuses = [status for status in _PROBLEMS if is_possible.get(status, True)]
    described: Schema = {
        "operationId": name if id_location == "path" else f"{name}_by_query",
        "tags": ["bank"],
        "summary": summary.removesuffix("."),
        "description": description,
        "parameters": [],
        "responses": {
            str(operation.status): {**answer, "content": _json(_reference(operation.answer), example["answer"])},
            **{str(status): {"$ref": f"#/components/responses/{status}"} for status in statuses},
        },
    }
    text = {"type": "string", "minLength": 1}
    if operation.takes_id:
        described["parameters"].append(_parameter("id", id_location, text, required=True, example=example["id"]))
    if operation.writes:
        key = {
            **text,
            "pattern": KEY_PATTERN,
            "description": "The id of this write: 1 to 128 bytes of UTF-8, percent-encoded. Quotes are part of it.",
        }
        described["parameters"].append(
            _parameter("Idempotency-Key", "header", key, required=True, example=example["key"])
        )
    if operation.has_body:
        described["requestBody"] = {"required": True, "content": _json(_reference(operation.given), example["body"])}
    else:
        required_fields = given.get("required", ())
        example_query = example.get("query", {})
        described["parameters"] += [
            _parameter(field, "query", schema, required=field in required_fields, example=example_query.get(field))
            for field, schema in given["properties"].items()
        ]
    if operation.is_list:
        described["parameters"].append(_parameter("next", "query", _NEXT, required=False))
    return described


def _add_query_form(paths: Schema, operation: Operation, schemas: Schema) -> None:
    """Describe the form with `?id=`. If a list has the same path, one operation must describe both."""
    form = _describe(operation, schemas, "query")
    method = operation.method.lower()
    by_method = paths[operation.path.removesuffix("/{id}")]
    if method not in by_method:
        by_method[method] = form
    else:
        shared = by_method[method]
        description = f"Return this one {operation.answer.__name__} in place of a page. Give no other parameter."
        id_schema = {"type": "string", "description": description}
        shared["parameters"].append(_parameter("id", "query", id_schema, required=False))
        content = shared["responses"]["200"]["content"]["application/json"]
        content["schema"] = {"anyOf": [content["schema"], _reference(operation.answer)]}


@cache
def document() -> Schema:
    kinds = dict.fromkeys([Problem, *(kind for one in OPERATIONS for kind in (one.given, one.answer))])
    _, definitions = TypeAdapter.json_schemas(
        [(kind, "validation", TypeAdapter(kind)) for kind in kinds],
        ref_template="#/components/schemas/{model}",
        schema_generator=_Schemas,
    )
    schemas = definitions["$defs"]
    paths: Schema = {}
    for operation in OPERATIONS:
        paths.setdefault(operation.path, {})[operation.method.lower()] = _describe(operation, schemas)
        # `get_transfer` shares its path with the list of transfers. Describing its `?id=` form would turn the list's
        # response type into a union, and code that uses a generated client would no longer compile.
        if operation.takes_id and operation.function is not get_transfer:
            _add_query_form(paths, operation, schemas)
    # The fields of a query are listed as parameters, so its type is left out of the components.
    queries = {one.given.__name__ for one in OPERATIONS if not one.has_body}
    problem = {PROBLEM_JSON: {"schema": _reference(Problem)}}
    responses = {str(status): {"description": text, "content": problem} for status, text in _PROBLEMS.items()}
    responses["402"]["content"] = _json(_reference(Problem), EXAMPLES["refusal"]["answer"], PROBLEM_JSON)
    return {
        "openapi": "3.1.0",
        "info": {"title": "bank-cluster", "version": __version__, "description": _DESCRIPTION},
        "security": [{"token": []}, {}],
        "paths": paths,
        "components": {
            "schemas": {name: schema for name, schema in schemas.items() if name not in queries},
            "responses": responses,
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
        },
    }


def _root(request: Request) -> str:
    """Return the path below which the application is mounted."""
    return quote(request.scope.get("root_path", ""))


def _show_document(request: Request) -> Response:
    return JSONResponse({**document(), "servers": [{"url": _root(request) or "/"}]})


@cache
def _template() -> jinja2.Template:
    environment = jinja2.Environment(autoescape=True, trim_blocks=True, lstrip_blocks=True)
    environment.filters |= {"json": json.dumps, "query": partial(urlencode, doseq=True)}
    return environment.from_string((_FILES / "docs.html").read_text("utf-8"))


async def _may_need_token(request: Request) -> bool:
    with anyio.move_on_after(_ASK_BANK_S_MAX), suppress(BankError):
        return await clients_of(request).has_tokens()
    return True


def _page(url: str, with_token: bool) -> str:
    routes = {
        described["operationId"]: (method, path, described)
        for path, methods in document()["paths"].items()
        for method, described in methods.items()
    }
    routes["refusal"] = routes["create_transfer"]
    return _template().render(api=document(), routes=routes, examples=EXAMPLES, url=url, with_token=with_token)


async def _show_page(request: Request) -> Response:
    url = f"{request.url.scheme}://{request.url.netloc}{_root(request)}"
    # Building the document takes long enough to hold up other requests.
    return HTMLResponse(await anyio.to_thread.run_sync(_page, url, await _may_need_token(request)))


def _show_styles(request: Request) -> Response:
    return Response((_FILES / "docs.css").read_bytes(), media_type="text/css")


DOCUMENT_ROUTES: Final = [
    Route("/v1/openapi.json", _show_document),
    Route("/v1/docs", _show_page),
    Route("/v1/docs.css", _show_styles),
]
