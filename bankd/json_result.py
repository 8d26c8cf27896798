"""Let web frameworks turn the results of a client into JSON, without importing any of them.

FastAPI calls `dict()` on a value that it does not know. If a route has a return annotation, it asks pydantic for a
schema of that type instead. Both get what `to_dict` returns.
"""

from collections.abc import Iterable
from enum import Enum
from operator import methodcaller
from typing import Any

import attrs

Json = dict[str, object]


class JsonResult:
    """A result that a web handler can return as it is."""

    __slots__ = ()
    __iter__ = None  # otherwise Python would iterate with `__getitem__`, and `for x in page` would raise KeyError

    def to_dict(self) -> Json:
        """Return the fields, ready for JSON: numbers as text, bytes in hexadecimal, and none whose value is None."""
        values = attrs.asdict(self, recurse=False)  # type: ignore[arg-type]  # other classes override this method
        return {name: _to_json(value) for name, value in values.items() if value is not None}

    def keys(self) -> Iterable[str]:
        """Return the keys of `to_dict`. With `__getitem__` this makes `dict(result)` work."""
        return self.to_dict().keys()

    def __getitem__(self, key: str) -> object:
        return self.to_dict()[key]

    @classmethod
    def __get_pydantic_core_schema__(cls, _source: object, _handler: object) -> dict[str, Any]:
        as_json = {"type": "function-plain", "function": methodcaller("to_dict"), "when_used": "json"}
        return {"type": "is-instance", "cls": cls, "serialization": as_json}

    @classmethod
    def __get_pydantic_json_schema__(cls, _schema: object, _handler: object) -> dict[str, Any]:
        return {"type": "object", "title": cls.__name__}


def _to_json(value: object) -> object:
    match value:
        case JsonResult():
            return value.to_dict()
        case tuple() | list():
            return [_to_json(one) for one in value]
        case bytes():
            return value.hex()
        case Enum():
            return _to_json(value.value)
        case int() if not isinstance(value, bool):
            return str(value)
        case _:
            return value
