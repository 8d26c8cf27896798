"""Write each value of a plan as a word, and read it back exactly.

`text.py` builds the lines of a plan's file from these words. For example, the fields of a `Crash` become `n3 power
operations=3`.

The words for a class follow from the names and types of its fields, so a new field needs nothing here. Ids (`n3`) and
links (`n1>n2`) are written without a key, in the order of the fields. A bool is a *switch*: its name is written if it
is true. A number is written as `key=value`, and the unit moves from the field's name to the value: `delay_ns` becomes
`delay=5ms`.

A word contains no blank and no `#`. An id may contain any character: one that a word cannot contain is written as
`\\{hex}`, its code point, and an empty id as `\\{}`. A time is a decimal number with a unit, exact to the nanosecond.
"""

import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import Final

import attrs

from bankd.simulator.world.plans.plan import Link
from bankd.types import NodeId

Value = int | str | tuple[Link, ...] | tuple[NodeId, ...]
TIMING: Final = ("at_ns", "for_ns")  # `text.py` writes these fields in front of the fault.

TIME_UNITS: Final = (("s", 10**9), ("ms", 10**6), ("us", 10**3), ("ns", 1))
# A time such as -1.25s. The groups are the sign, the whole part, the optional decimals and the unit.
TIME: Final = re.compile(r"(-?)([0-9]{1,30})(?:\.([0-9]{1,30}))?(ns|us|ms|s)")
COUNT: Final = re.compile(r"-?[0-9]{1,60}")
UNSAFE: Final = re.compile(r"[^!-~]|[#\\>=]")  # all but visible ASCII, and the characters of a plan's syntax
ESCAPED: Final = re.compile(r"\\\{([0-9a-f]{0,6})\}")  # `\{hex}`, with the digits as its group; `\{}` has none
CODE_POINT_MAX: Final = 0x10FFFF


class WordInvalid(ValueError):
    """A word cannot be read; the message says why. `text.py` catches it, and adds the line."""


def one_of(known: Collection[str]) -> str:
    return f" (one of {', '.join(known)})" if known else ""


# Single values


def seconds(ns: int) -> str:
    """Write a time in seconds, so that lines are easy to compare."""
    return _in_unit(ns, *TIME_UNITS[0])


def time(ns: int) -> str:
    """Write a time in the largest unit that fits into it."""
    for unit, unit_ns in TIME_UNITS:
        if abs(ns) >= unit_ns:
            return _in_unit(ns, unit, unit_ns)
    return seconds(ns)


def _in_unit(ns: int, unit: str, unit_ns: int) -> str:
    sign = "-" if ns < 0 else ""
    whole, rest = divmod(abs(ns), unit_ns)
    decimals = str(unit_ns).count("0")
    fraction = "." + str(rest).zfill(decimals).rstrip("0") if rest else ""
    return f"{sign}{whole}{fraction}{unit}"


def read_time(word: str) -> int:
    parts = TIME.fullmatch(word)
    if parts is None:
        raise WordInvalid(f"{word!r} is not a time such as 1.25s, 300ms, 100us or 7ns")
    sign, whole, decimals, unit = parts[1], parts[2], parts[3] or "", parts[4]
    scale: int = 10 ** len(decimals)
    ns, remainder = divmod(int(whole + decimals) * dict(TIME_UNITS)[unit], scale)
    if remainder:
        raise WordInvalid(f"{word!r} is finer than a nanosecond")
    return -ns if sign else ns


def read_count(word: str) -> int:
    if COUNT.fullmatch(word) is None:
        raise WordInvalid(f"{word!r} is not a whole number")
    return int(word)


def number(field: str, value: int) -> str:
    """Write a number in the unit that the name of its field contains."""
    if "ns" in field.split("_"):
        return time(value)
    return f"{value}ppm" if "ppm" in field.split("_") else str(value)


def read_number(field: str, word: str) -> int:
    if "ns" in field.split("_"):
        return read_time(word)
    if "ppm" not in field.split("_"):
        return read_count(word)
    if not word.endswith("ppm"):
        raise WordInvalid(f"{word!r} is not parts per million such as 2500ppm")
    return read_count(word.removesuffix("ppm"))


def name(text: str) -> str:
    """Write an id as one word."""
    return UNSAFE.sub(lambda character: f"\\{{{ord(character[0]):x}}}", text) or "\\{}"


def read_name(word: str) -> str:
    has_stray_backslash = "\\" in ESCAPED.sub("", word)
    code_points = (int(digits, 16) for digits in ESCAPED.findall(word) if digits)
    if has_stray_backslash or any(code_point > CODE_POINT_MAX for code_point in code_points):
        raise WordInvalid(f"{word!r} contains a backslash that does not begin \\{{hex}}")
    return ESCAPED.sub(lambda code: chr(int(code[1], 16)) if code[1] else "", word)


def read_link(word: str) -> Link:
    sender, arrow, receiver = word.partition(">")
    if not (sender and arrow and receiver) or ">" in receiver:
        raise WordInvalid(f"{word!r} is not a link such as n1>n2")
    return NodeId(read_name(sender)), NodeId(read_name(receiver))


# The fields of a class


def fields_of(value: attrs.AttrsInstance, *, defaults: bool = True) -> Iterator[str]:
    """Yield the words of all fields. If `defaults` is false, leave out the fields that have their default."""
    for field in attrs.fields(type(value)):
        given = getattr(value, field.name)
        if field.name not in TIMING and (defaults or given != field.default):
            yield from _field_words(field.name, given)


def _field_words(field: str, value: Value) -> Iterator[str]:
    match value:
        case bool():
            yield from [field] if value else []
        case int():
            yield f"{key_of(field)}={number(field, value)}"
        case str():
            yield name(value)
        case tuple():
            yield from (name(item) if isinstance(item, str) else ">".join(map(name, item)) for item in value)


def key_of(field: str) -> str:
    """Return the name of a field without its unit, which is written after the value instead."""
    return "_".join(part for part in field.split("_") if part not in ("ns", "ppm"))


def read_fields(cls: type[attrs.AttrsInstance], kind: str, words: Sequence[str]) -> dict[str, Value]:
    """Read the fields of a class, and return them by name. `kind` is the word for the class, for error messages."""
    types = {field: given.type for field, given in attrs.fields_dict(cls).items() if field not in TIMING}
    numbers = [word for word in words if "=" in word]
    bare_words = [word for word in words if "=" not in word]
    return _read_bare_words(types, kind, bare_words) | _read_numbers(types, kind, numbers)


def _read_bare_words(types: Mapping[str, type | None], kind: str, words: Sequence[str]) -> dict[str, Value]:
    """Read the words without "=". A tuple field takes them all. Otherwise ids come first, and then boolean switches."""
    readers: dict[object, Callable[[str], object]] = {tuple[Link, ...]: read_link, tuple[NodeId, ...]: read_name}
    for field, type_ in types.items():
        if type_ in readers:
            return {field: tuple(map(readers[type_], words))}  # type: ignore[dict-item]
    ids = [field for field, type_ in types.items() if type_ not in (int, bool)]
    given: dict[str, Value] = dict(zip(ids, map(read_name, words), strict=False))
    switches = dict.fromkeys((field for field, type_ in types.items() if type_ is bool), False)
    for word in words[len(ids) :]:
        if word not in switches or switches[word]:  # The switch is unknown, or given twice.
            raise WordInvalid(f"{kind} takes no {word!r}{one_of(switches)}")
        switches[word] = True
    return given | switches


def _read_numbers(types: Mapping[str, type | None], kind: str, words: Sequence[str]) -> dict[str, Value]:
    fields = {key_of(field): field for field, type_ in types.items() if type_ is int}
    given: dict[str, Value] = {}
    for word in words:
        key, _, value = word.partition("=")
        if key not in fields or fields[key] in given:
            raise WordInvalid(f"{kind} takes no {'second ' if key in fields else ''}{key!r}{one_of(fields)}")
        given[fields[key]] = read_number(fields[key], value)
    return given
