"""Give the results of a client their JSON and their repr.

Web frameworks can turn them into JSON, although none of them is imported here. FastAPI calls `dict()` on a value that
it does not know. If a route has a return annotation, it asks pydantic for a schema of that type instead. Both get what
`to_dict` returns.
"""

from enum import Enum
from operator import methodcaller
from typing import Any, TypeVar

import attrs

Json = dict[str, object]
_Class = TypeVar("_Class", bound=type)


def json_result(cls: _Class) -> _Class:
    """Add the methods that let a web handler return an instance as it is. A class keeps its own `to_dict`.

    A value class also loads the pickles of older versions, whose missing fields get their defaults. Its repr has
    only the fields that say something.

    This is a decorator because the base classes of a public class are part of the released interface.
    """
    methods: dict[str, object] = {
        "to_dict": getattr(cls, "to_dict", _to_dict),
        "keys": lambda self: self.to_dict().keys(),  # with `__getitem__`, this makes `dict(result)` work
        "__getitem__": lambda self, key: self.to_dict()[key],
        "__iter__": getattr(cls, "__iter__", None),  # Without None, Python would iterate with `__getitem__`.
        "__get_pydantic_core_schema__": classmethod(_core_schema),
        "__get_pydantic_json_schema__": classmethod(_json_schema),
    }
    if attrs.has(cls):
        methods["__setstate__"] = _set_state
        methods["__repr__"] = short_repr
    for name, method in methods.items():
        setattr(cls, name, method)
    return cls


def short_repr(self: Any) -> str:
    """Return a repr with the first field, and with every other field that is not None, "" or its default."""
    first, *others = [(field, getattr(self, field.name)) for field in attrs.fields(type(self)) if field.repr]
    shown = [(field, value) for field, value in others if not _says_nothing(value, field.default)]
    return f"{type(self).__name__}({', '.join(f'{field.name}={_repr(value)}' for field, value in [first, *shown])})"


def _says_nothing(value: object, default: object) -> bool:
    return any(type(value) is type(nothing) and value == nothing for nothing in (None, "", default))


def _repr(value: object) -> str:
    return f"{type(value).__name__}.{value.name}" if isinstance(value, Enum) else repr(value)


def _set_state(self: Any, state: dict[str, Any]) -> None:
    for field in attrs.fields(type(self)):
        object.__setattr__(self, field.name, state.get(field.name, field.default))


def _core_schema(cls: type, _source: object, _handler: object) -> dict[str, Any]:
    as_json = {"type": "function-plain", "function": methodcaller("to_dict"), "when_used": "json"}
    return {"type": "is-instance", "cls": cls, "serialization": as_json}


def _json_schema(cls: type, _schema: object, _handler: object) -> dict[str, Any]:
    return {"type": "object", "title": cls.__name__}


def _to_dict(self: Any) -> Json:
    """Return the fields, ready for JSON: numbers as text, bytes in hexadecimal, and none whose value is None."""
    return fields_json(self)


def fields_json(result: Any, *unless_empty: str) -> Json:
    """Return what `_to_dict` does, but without the named fields if they are 0, False or empty."""
    fields = attrs.asdict(result, recurse=False)
    shown = [name for name, value in fields.items() if value is not None and (value or name not in unless_empty)]
    return {name: _to_json(fields[name]) for name in shown}


def _to_json(value: object) -> object:
    if hasattr(value, "to_dict"):
        return value.to_dict()
    match value:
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
