"""Turn errors into HTTP statuses, and into the problem documents of RFC 9457."""

import json
from collections.abc import Mapping
from http import HTTPStatus
from math import ceil
from typing import Final

from starlette.responses import Response

from bankd.errors import (
    AccountExists,
    BankError,
    Code,
    IdConflict,
    NoSources,
    OutcomeUnknown,
    Refusal,
    TransferRefused,
)

PROBLEM_JSON: Final = "application/problem+json"

_BY_CLASS: Final = (
    (OutcomeUnknown, 504),
    (IdConflict, 409),
    (AccountExists, 409),
    (NoSources, 422),
    (TransferRefused, 402),
)
_BY_CODE: Final = {
    Code.INVALID_ARGUMENT: 422,
    Code.OUT_OF_RANGE: 422,
    Code.UNAUTHENTICATED: 401,
    Code.PERMISSION_DENIED: 403,
    Code.NOT_FOUND: 404,
    Code.ALREADY_EXISTS: 409,
    Code.FAILED_PRECONDITION: 409,
    Code.RESOURCE_EXHAUSTED: 429,
    Code.UNIMPLEMENTED: 409,  # The nodes are too old for the call.
    Code.ABORTED: 503,
    Code.CANCELLED: 503,
    Code.UNAVAILABLE: 503,
    Code.DEADLINE_EXCEEDED: 504,
}
RETRYABLE_STATUSES: Final = frozenset({429, 503, 504})


def status_of(error: BankError) -> int:
    for kind, status in _BY_CLASS:
        if isinstance(error, kind):
            return status
    # The nodes belong to another cluster than the one this server is pinned to, as after a restore. The request itself
    # is valid, and works once this server has been restarted.
    if error.reason == "WRONG_CLUSTER":
        return 503
    return _BY_CODE.get(error.code, 500)


def invalid(reason: str, message: str) -> BankError:
    """Return the error for a request that the web server itself finds wrong."""
    return BankError(Refusal(Code.INVALID_ARGUMENT, reason, message))


def problem(error: BankError, status: int | None = None, more: Mapping[str, object] | None = None) -> Response:
    """Return the answer for an error. It has no `type`, so its `title` names the status (RFC 9457, 4.2.1).

    `status` overrides the error's usual status, and `more` adds fields to the document.
    """
    status = status or status_of(error)
    fields = {"title": HTTPStatus(status).phrase, "status": status, "detail": str(error), "reason": error.reason}
    fields |= {"retryable": status in RETRYABLE_STATUSES, "metadata": dict(error.metadata), **(more or {})}
    headers = {"www-authenticate": "Bearer"} if status == 401 else {}
    if status in RETRYABLE_STATUSES:
        headers["retry-after"] = str(max(ceil(error.refusal.retry_after_ms / 1000), 1))
    # In ASCII, because a message may repeat what the caller sent, even half of a surrogate pair.
    return Response(f"{json.dumps(fields, separators=(',', ':'))}\n", status, headers, PROBLEM_JSON)
