"""Parse the idempotency key, the query and the body of a request. Ambiguous input is refused.

Each function raises BankError, with a message that names the field.
"""

import json
import re
from collections import Counter
from typing import Any, Final
from urllib.parse import parse_qsl, unquote

from pydantic import TypeAdapter, ValidationError
from pydantic_core import ErrorDetails

from bankd.types import LEGS_MAX
from bankd.web.problems import invalid

FAULTS_SHOWN_MAX: Final = 5
PARAMETERS_MAX: Final = 100
# Each wrong field of an object takes a kilobyte while it is validated. The largest valid object is a refund's `legs`.
FIELDS_MAX: Final = LEGS_MAX

# An idempotency key is printable ASCII, in which "%" may only start an escape such as %25. The ranges ` -$` and `&-~`
# are the printable characters before and after "%".
KEY_PATTERN: Final = "^(?:[ -$&-~]|%[0-9A-Fa-f]{2})+$"

_KEY: Final = re.compile(KEY_PATTERN.encode())
# Our wording for pydantic's error types.
_FAULTS: Final = {
    "missing": "is missing",
    "extra_forbidden": "is not known here",
    "dict_type": "must be an object",
    "string_too_short": "is empty",
    "union_tag_invalid": "has an unknown kind (/v1/docs lists the kinds of legs)",
}


def read_key(values: list[bytes]) -> str:
    """Return the id of a write, given the values of its header `Idempotency-Key`."""
    if not any(values):
        raise invalid("KEY_MISSING", "a write needs the header Idempotency-Key, with an id that you keep for retries")
    if len(values) == 1 and _KEY.fullmatch(values[0]):
        # Other APIs strip such quotes. Here they would be part of the id, so a retry without them would pay again.
        if len(values[0]) > 1 and values[0].startswith(b'"') and values[0].endswith(b'"'):
            message = "send Idempotency-Key without quotes around it (if they belong to the id, write each as %22)"
            raise invalid("KEY_INVALID", message)
        try:
            return unquote(values[0].decode(), errors="strict")
        except UnicodeDecodeError:
            pass
    raise invalid("KEY_INVALID", "Idempotency-Key must come once, as percent-encoded UTF-8 (é is %C3%A9, and % is %25)")


def read_query(text: bytes) -> dict[str, list[str]]:
    values: dict[str, list[str]] = {}
    try:
        pairs = parse_qsl(text.decode(), keep_blank_values=True, errors="strict", max_num_fields=PARAMETERS_MAX)
    except ValueError:
        message = f"the query must be percent-encoded UTF-8, with at most {PARAMETERS_MAX} parameters"
        raise invalid("QUERY_INVALID", message) from None
    for name, value in pairs:
        values.setdefault(name, []).append(value)
    return values


def only_value(name: str, values: list[str]) -> str:
    if len(values) > 1:
        raise invalid("FIELD_INVALID", f"{name:.64} is given {len(values)} times, and takes one value")
    return values[0]


def read_body(body: bytes) -> object:
    try:
        return _DECODER.decode(body.decode("utf-8-sig"))
    except (ValueError, RecursionError) as error:
        raise invalid("BODY_INVALID", f"the body is not valid JSON: {error}") from None


def _to_object(pairs: list[tuple[str, object]]) -> dict[str, object]:
    """Build a JSON object for the decoder. Refuse duplicate fields, of which `json` would silently keep the last."""
    if len(pairs) > FIELDS_MAX:
        raise invalid(
            "FIELD_INVALID", f"an object in the body has {len(pairs):,} fields, and the limit is {FIELDS_MAX:,}"
        )
    if len(fields := dict(pairs)) < len(pairs):
        [(name, _)] = Counter(name for name, _ in pairs).most_common(1)
        raise ValueError(f"it has the field {name[:64]!r} more than once")
    return fields


_DECODER: Final = json.JSONDecoder(object_pairs_hook=_to_object)


def checked(adapter: TypeAdapter[Any], given: object) -> Any:
    """Validate a query or a body, and return its parsed values."""
    try:
        return adapter.validate_python(given)
    except ValidationError as error:
        faults = error.errors(include_url=False, include_context=False, include_input=False)
        raise invalid("FIELD_INVALID", "; ".join(map(_explain, faults[:FAULTS_SHOWN_MAX]))) from None


def _in_words(location: tuple[int | str, ...]) -> list[str]:
    """Turn the location of a pydantic error into words such as `leg 2`. Items are counted from 1."""
    match location:
        case ("transactions", int(number), *rest):
            return [f"transaction {number + 1}", *_in_words(tuple(rest))]
        # These items are tagged unions, so pydantic puts the tag after the index. The message leaves the tag out.
        case ("legs" | "sources" | "targets" as items, int(number), _kind, *rest):
            return [f"{items[:-1]} {number + 1}", *_in_words(tuple(rest))]
        case ("legs", int(number)):  # Its kind is unknown.
            return [f"leg {number + 1}"]
        case ("legs", "list" | "amounts", *rest):  # the two forms of a refund's legs
            return _in_words(("legs", *rest))
    return [f"{part!s:.64}" for part in location]


def _explain(fault: ErrorDetails) -> str:
    location = _in_words(fault["loc"])
    complaint = _FAULTS.get(fault["type"]) or fault["msg"].removeprefix("Value error, ").replace("Input should", "must")
    return f"{': '.join(location) or 'the body'} {complaint:.300}"
