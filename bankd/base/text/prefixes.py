"""Tell whether a prefix of ids ends with a separator. Without one, "user:1" also selects "user:12:paid"."""

import unicodedata


def lacks_separator(prefix: str) -> bool:
    """Whether the prefix ends in a letter, in the accent of a letter, or in a digit."""
    return bool(prefix) and unicodedata.category(prefix[-1])[0] in "LMN"
