"""`value_class`, the decorator for values of which every call makes some.

Its objects are equal, and hash alike, if their fields are. mypy sees `attrs.frozen`, and refuses each assignment to a
field. At run time nothing checks that again, because the check makes the creation of an object four times as slow.
"""

from functools import partial
from typing import TYPE_CHECKING

import attrs

__all__ = ["value_class"]

if TYPE_CHECKING:
    from attrs import frozen as value_class
else:
    value_class = partial(attrs.define, unsafe_hash=True)
