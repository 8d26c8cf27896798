"""Tell whether a prefix of ids ends with a separator. Without one, "user:1" also selects "user:12:paid"."""

import unicodedata
from collections.abc import Iterable
from itertools import takewhile


def lacks_separator(prefix: str) -> bool:
    """Whether the prefix ends in a letter, in the accent of a letter, or in a digit."""
    return bool(prefix) and unicodedata.category(prefix[-1])[0] in "LMN"


def names_selected_by(prefix: str, accounts: Iterable[str]) -> list[str]:
    """Return the names that a prefix ends in, such as "user:1" and "user:12" for "user:1". A separator ends a name."""
    if not lacks_separator(prefix):
        return []
    rests = [account.removeprefix(prefix) for account in accounts if account.startswith(prefix)]
    return sorted({prefix + "".join(takewhile(lacks_separator, rest)) for rest in rests})
