"""Name the types that the calls accept, for type checkers. arguments.py converts the values."""

from datetime import date
from typing import TYPE_CHECKING, SupportsIndex, TypeAlias

IntLike: TypeAlias = int | SupportsIndex  # such as an integer of numpy
TimeLike: TypeAlias = date | IntLike  # a datetime with a time zone, a date, or nanoseconds since 1970 UTC

if TYPE_CHECKING:
    from uuid import UUID

    TextLike: TypeAlias = str | UUID

    # These functions are the converters of a request's fields, so a type checker lets its constructor take more types.
    # The fields keep their plain types, so code that adds up the amounts of requests still passes a type check.
    def takes_text(value: TextLike) -> str: ...
    def takes_id(value: TextLike | None) -> str | None: ...
    def takes_int(value: IntLike) -> int: ...

else:
    TextLike = str  # importing uuid would slow down the start of every program
    takes_text = takes_id = takes_int = None  # a request keeps its values, and the call that sends it checks them
