"""The parsers that are fuzzed. Each module is one target, and has these names:

    seeds()           returns valid inputs, which the product's writers make
    read(data)        gives one input to the parser, and returns whether it was accepted. It catches only the errors
                      that the callers of the parser handle
    COVERED           the packages and modules whose branches guide the fuzzer
    MEMORY_BYTES_MAX  what `read` may allocate for an input of up to INPUT_BYTES_MAX

An input may have several parts, such as the files of a log. So a part can grow or shrink without moving the others.
"""

import pkgutil
from importlib import import_module

TARGETS = [module.name for module in pkgutil.iter_modules(__path__)]
INPUT_BYTES_MAX = 16 * 1024
MIB = 2**20

_BETWEEN_PARTS = b"\n--part--\n"


def load(name):
    return import_module(f"{__name__}.{name}")


def join(*parts):
    return _BETWEEN_PARTS.join(parts)


def split(data, count=0):
    """Return the parts of an input. With a `count`, return exactly that many, and fill up with empty ones."""
    parts = data.split(_BETWEEN_PARTS)
    return [*parts, *[b""] * count][:count] if count else parts
