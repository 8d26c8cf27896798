"""A client of the JSON API that checks every answer against the OpenAPI document."""

import json
import re
from functools import cache

import jsonschema_rs
from fastapi.testclient import TestClient

from bankd.books import Chart
from bankd.web.api import operations
from bankd.web.api.openapi import document

OPERATIONS = {one.function.__name__: one for one in operations.OPERATIONS}
PAYMENT = {"source": "ann", "target": "shop", "amount": 100}
CHART = Chart({"Liabilities:Customers": ["ann", "gift:*"], "Income:Sales": ["shop"], "Assets:Cash": ["@opening"]})
JSON = {"content-type": "application/json"}


@cache
def validator(path, method, status):
    """It is stricter than the document: it knows no further fields."""
    schemas = {
        name: {**one, "additionalProperties": False} for name, one in document()["components"]["schemas"].items()
    }
    answer = document()["paths"][path][method]["responses"][str(status)]
    [content] = document()["components"]["responses"].get(str(status), answer)["content"].values()
    return jsonschema_rs.validator_for({**content["schema"], "components": {"schemas": schemas}}, validate_formats=True)


class Api:
    def __init__(self, http):
        self.http = http

    def call(self, method, path, key=None, *, token=None, headers=(), **arguments):
        given = {"idempotency-key": key, "authorization": token and f"Bearer {token}", **dict(headers)}
        headers = {name: value for name, value in given.items() if value is not None}
        answer = self.http.request(method, f"/v1/{path}", headers=headers, **arguments)
        route = re.sub("/.*", "/{id}", path.partition("?")[0])
        validator(f"/v1/{route}", method.lower(), answer.status_code).validate(answer.json())
        assert answer.headers["content-type"] == f"application/{'' if answer.is_success else 'problem+'}json"
        return answer.status_code, answer.json()

    def post(self, path, key, body, **arguments):
        return self.call("POST", path, key, json=body, **arguments)

    def get(self, path, token=None, **query):
        status, answer = self.call("GET", path, token=token, params=query or None)
        assert status == 200, answer
        return answer


def api_of(app):
    with TestClient(app, "http://localhost") as http:
        yield Api(http)


def without_moments(answer):
    return re.sub(r'"(\d{4}-\d\d-\d\d[^"]*|\d+_\d[^"]*)"|index": "\d+"|next": "[^"]+"', "", json.dumps(answer))
