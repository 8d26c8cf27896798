"""Turn the name of a bank's folder into a path, and refuse a name that was probably meant as something else.

Almost any text is a valid name for a folder. So a URL in quotes, or a variable that was not expanded, would become a
new bank, which takes payments that the real bank never sees.

Only folders that do not exist yet are checked. An existing bank with an odd name still opens, and a user who wants such
a name can create the folder first.
"""

import os
import re
from pathlib import Path
from typing import Final

from bankd.client.toolkit.options import SCHEME
from bankd.errors import without_tokens

MEMORY: Final = ":memory:"

_ADDRESS: Final = re.compile(r"[^/]+:[0-9]+|[0-9]+(\.[0-9]+){3}")  # HOST:PORT, or an IPv4 address
_BLANK: Final = r"[\s\u200b\ufeff]"  # with the zero-width space and the byte order mark

# Patterns that are searched for in the whole name, each with the text for its error message.
_MISTAKES_IN_NAME: Final = {
    # a mistyped scheme, such as bank//host, bank;//host or BANK:\\host
    rf"(?i)^{SCHEME}\W?(//|\\\\)": f"is not the {SCHEME}:// of a URL",
    # a host and a port of 4 or 5 digits, at the start or after //, and followed by a path, a query or nothing
    r"(^|//)[^/]+:[0-9]{4,5}(?=[/?]|$)": f"is an address without {SCHEME}:// before it",
    r"^[A-Z_]+=": "is the start of an assignment",  # BANK_URL=...
    # SQLite's spellings, such as file::memory:, :memory:name or file:name?mode=memory
    r"(?i)^\w*:?:memory:\w*|[?&]mode=memory\b": f"means memory to other databases, but here only {MEMORY!r} alone does",
}
# The same for each path component that would have to be created.
_MISTAKES_IN_COMPONENT: Final = {
    # a straight or curly quote, a backtick or a < at the start, or a double quote at the end
    r"""^["'`<\u2018\u201c]|"$""": "has quotes or brackets around it",
    rf"^{_BLANK}|{_BLANK}$": "has a space or an invisible character at one end",
    # $BANK, ${BANK}, $(cmd), %BANK%, %(bank)s, {{ bank }}, {bank}, or a leading ~
    r"\$[{(A-Za-z_]|%[A-Za-z_]\w+%|%\(\w+\)s|\{\{|^\{\w*\}$|^~": "was not expanded",
    r"^(None|null|undefined)$": "stands for a missing value",
    r"^[^:].*:$": "is the scheme of a URL",  # a colon at the end, as in the "https:" of https://host
}


def folder_of(name: str) -> Path:
    """Return the absolute path of a bank's folder. Raises ValueError for a new folder with a suspicious name."""
    folder = Path(os.path.expanduser(name)).absolute()
    if not name or not os.path.isdir(folder):
        _refuse_other_bank(name)
        _refuse_likely_mistake(name, folder)
    return folder


def _refuse_other_bank(name: str) -> None:
    """Raise ValueError if the name was meant as a server or as a bank in memory."""
    if not name or _ADDRESS.fullmatch(name):
        shown = without_tokens(name)
        url = f"{SCHEME}://{shown or 'HOST:PORT'}"
        raise ValueError(f"{shown!r} is not the name of a folder (give a folder, {MEMORY!r}, or a URL such as {url})")
    if ":" in name and name.lower().strip(": ") == "memory":
        raise ValueError(f"{name!r} looks like a slip (write {MEMORY!r}, or {'./' + name!r} for a folder of this name)")


def _refuse_likely_mistake(name: str, folder: Path) -> None:
    new_parts = [path.name for path in (*reversed(folder.parents), folder) if not os.path.exists(path)]
    for part in new_parts:
        for pattern, fault in _MISTAKES_IN_COMPONENT.items():
            if re.search(pattern, part):
                raise _mistake_error(part, fault)
    for pattern, fault in _MISTAKES_IN_NAME.items():
        if found := re.search(pattern, name):
            raise _mistake_error(found[0], fault)


def _mistake_error(text: str, fault: str) -> ValueError:
    """Build the error. It quotes only the offending part, because the rest of a URL may contain a secret."""
    return ValueError(
        f"the name of the bank looks like a slip, so no new bank was made: {without_tokens(text)!r} {fault} "
        "(correct the name; if you do want a folder of this name, make the folder first)"
    )
