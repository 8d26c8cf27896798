"""Tell whether a prefix of ids ends with a separator. Without one, "user:1" also selects "user:12:paid"."""

import unicodedata
from collections.abc import Iterable


def lacks_separator(prefix: str) -> bool:
    """Whether the prefix ends in a letter, in the accent of a letter, or in a digit."""
    return bool(prefix) and unicodedata.category(prefix[-1])[0] in "LMN"


def longer_name(prefix: str, accounts: Iterable[str]) -> str | None:
    """Return an account in which the prefix ends inside a name, as "user:1" does in "user:12:paid", or else None."""
    if not lacks_separator(prefix):
        return None
    selected = (account for account in accounts if account.startswith(prefix))
    return next((account for account in selected if lacks_separator(account[len(prefix) :][:1])), None)
