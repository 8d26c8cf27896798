"""Parse and describe the kinds of fields that both bodies and queries have: ids, numbers and times.

The helpers return pydantic annotations. A tuple is unpacked, as in `Annotated[int, *number(parse_amount, "...")]`.
"""

import re
from datetime import date, datetime
from typing import Annotated, Any, Final

from pydantic import Field, PlainValidator, WithJsonSchema

from bankd.client.toolkit.arguments import moment
from bankd.types import TIME_NS_MAX

DIGITS: Final = "^-?[0-9]{1,20}$"
# A day, optionally with an RFC 3339 time of day (`clock`). `fraction` is the fraction of a second.
TIME: Final = re.compile(
    r"\d{4}-\d\d-\d\d(?P<clock>[Tt]\d\d:\d\d:\d\d(?:\.(?P<fraction>\d{1,9}))?(?:[Zz]|[+-]\d\d:\d\d))?"
)


def parse_whole(value: object, what: str = "a whole number") -> int:
    """Parse a JSON integer or a string of digits, but not a boolean. `what` describes the value in the error."""
    if type(value) is int or (isinstance(value, str) and re.fullmatch(DIGITS, value)):
        return int(value)
    raise ValueError(f"must be {what}")


def parse_amount(value: object) -> int:
    return parse_whole(value, 'a whole number of minor units, such as 1200 or "1200" for 12.00')


def parse_time(value: str) -> date | int:
    """Parse a day into a date, or a time into nanoseconds since the epoch. A datetime would lose the nanoseconds.

    A time in 1970 or earlier is returned as a datetime, and the client converts it.
    """
    if (match := TIME.fullmatch(value)) is None:
        raise ValueError("must be a day such as 2026-11-30, or a time such as 2026-11-30T09:00:00Z (write + as %2B)")
    if not match["clock"]:
        return date.fromisoformat(value)
    time = datetime.fromisoformat(value.upper())
    if time.year <= 1970:
        return time
    # The datetime has the first six decimals. Add the remaining three.
    nanoseconds = int((match["fraction"] or "")[6:].ljust(3, "0"))
    return min(moment("the time", time) + nanoseconds, TIME_NS_MAX)


def parsed_by(validator: Any, description: str, **schema: object) -> Any:
    """Return the annotations of a field that one of our own functions parses."""
    return PlainValidator(validator), WithJsonSchema({**schema, "description": description})


def number(validator: Any, description: str, pattern: str = DIGITS) -> Any:
    """Return the annotations of a 64-bit integer. Responses encode it as a string, so requests may do so, too."""
    forms = [{"type": "integer", "format": "int64"}, {"type": "string", "pattern": pattern}]
    return parsed_by(validator, description, anyOf=forms)


def about(description: str, **schema: Any) -> Any:
    """Return the annotation that gives a field its OpenAPI description, and further JSON Schema keywords."""
    return Field(description=description, json_schema_extra=schema or None)


Id = Annotated[str, about("1 to 128 bytes of UTF-8, without control characters.", minLength=1, maxLength=128)]
