"""A faster `attrs.evolve` for instances of a `value_class` (classes.py).

It passes the fields to the constructor by position, and then overwrites the changed ones. With only one field,
`attrgetter` would return no tuple, which is why a class needs several.
"""

from collections.abc import Callable
from functools import cache
from operator import attrgetter
from typing import TYPE_CHECKING, Any

import attrs


@cache
def _fields_getter(cls: type) -> Callable[[object], tuple[Any, ...]]:
    return attrgetter(*attrs.fields_dict(cls))


if TYPE_CHECKING:
    from attrs import evolve as evolve
else:

    def evolve(value: Any, **changes: Any) -> Any:
        """Do what `attrs.evolve` does, but faster. The class must come from `value_class`, and have several fields."""
        cls = type(value)
        copy = cls(*_fields_getter(cls)(value))
        for name, changed in changes.items():
            # A `value_class` is frozen only for mypy, so this assignment works.
            setattr(copy, name, changed)
        return copy
