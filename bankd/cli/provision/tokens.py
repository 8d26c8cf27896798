"""Add, list and revoke the callers of a cluster: `bankd token`.

The command edits the file that `auth.tokens` names (bankd/server/auth/callers.py). Every node needs a copy, and reloads
it when it changes. Comments and callers that were written by hand are preserved.
"""

import json
import os
import re
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from bankd.base.system.file_errors import read_small_file
from bankd.base.system.temporary import replace_files, replacing, write_new_files
from bankd.base.terminal.output import OutputUnusable, discard_output, fit, tell
from bankd.base.terminal.parser import UsageError
from bankd.core.versions import TRANSACTIONS_SINCE
from bankd.errors import Exit, FileUnusable
from bankd.server.auth.callers import (
    FILE_BYTES_MAX,
    NAME,
    TOKEN_BYTES,
    Callers,
    fault_of_prefixes,
    hash_token,
    make_token,
    parse_callers,
)
from bankd.server.auth.roles import WITH_ACCOUNTS, Rights, Role
from bankd.types import OPENING_ACCOUNT

HEAD: Final = "# The callers of this cluster, written by `bankd token`. Copy this file to every node.\n"
MANAGER_NOTE: Final = (
    "note: a manager can create money, by lowering a floor or forcing a transfer\n"
    f"note: a bankd from before cluster version {TRANSACTIONS_SINCE} refuses the whole file now "
    "(if the cluster is older, run bankctl cluster upgrade before you copy it)\n"
)
_FLAGS: Final = {"read_prefixes": "--read-prefix", "id_prefixes": "--id-prefix", "target_prefixes": "--target-prefix"}


def add(
    file: Path,
    name: str,
    role: str,
    *,
    accounts: Sequence[str],
    prefixes: Sequence[str],
    has_token: bool,
    token_file: Path | None = None,
    read_prefixes: Sequence[str] = (),
    id_prefixes: Sequence[str] = (),
    target_prefixes: Sequence[str] = (),
) -> int:
    """Add a caller, and write its token to `token_file` or stdout. The token is stored nowhere else.

    A caller without a token needs a client certificate with its name.

    Raises:
      UsageError: the name is invalid or taken, or the options contradict each other.
      ConfigInvalid, FileUnusable: the file is invalid, or cannot be written.
    """
    if not NAME.fullmatch(name):
        raise UsageError(f'{name!r} is not a name (1 to 64 letters, digits, ".", "_", "-")')
    if (accounts or prefixes) and Role(role) not in WITH_ACCOUNTS:
        raise UsageError("--account and --prefix are for tellers and managers (add --role teller)")
    if token_file is not None and not has_token:
        raise UsageError("--token-file is for a token (leave out --no-token)")
    limits = dict(zip(_FLAGS, map(list, (read_prefixes, id_prefixes, target_prefixes)), strict=True))
    for key, texts in limits.items():
        if texts and (fault := fault_of_prefixes(key, texts, role)):
            raise UsageError(f"{_FLAGS[key]} {fault}")
    text, callers = _read(file, missing_ok=True)
    if name in callers.by_name:
        raise UsageError(f"{file} has a caller {name} (choose another name, or revoke it first)")
    token = make_token(os.urandom(TOKEN_BYTES)) if has_token else ""
    values = {
        "role": role,
        "accounts": list(accounts),
        "prefixes": list(prefixes),
        **limits,
        "token": token and hash_token(token),
    }
    lines = [f"{key} = {json.dumps(value, ensure_ascii=False)}" for key, value in values.items() if value]
    entry = "\n".join([_header(name), *lines, ""])
    # The caller is added only if its token has reached the user, because it cannot be shown again.
    with replacing({file: (f"{text or HEAD}\n{entry}".encode(), None)}):
        if token_file is not None:
            write_new_files({str(token_file): f"{token}\n"}, mode=0o600)
        elif token:
            _print_token(token, name)
    tell(f"{file}: {name} added as {role} (copy the file to every node)\n")
    if Role(role) in WITH_ACCOUNTS and not (accounts or prefixes):
        tell(f"warning: {name} has no accounts, so it can pay from none (revoke it, and add it with --prefix)\n")
    if Role(role) is Role.MANAGER:
        tell(MANAGER_NOTE)
    if any(limits.values()):
        for note in _notes_on_tenant(parse_callers(entry, str(file)).by_name[name].rights, callers):
            tell(f"note: {note}\n")
    return Exit.OK


def _notes_on_tenant(rights: Rights, others: Callers) -> Iterator[str]:
    """Say where the limits of a new tenant do less than its operator may expect."""
    within, targets = rights.read_prefixes, rights.target_prefixes
    own = [*sorted(rights.accounts - {OPENING_ACCOUNT}), *rights.prefixes]
    if targets and (unpaid := [one for one in own if not one.startswith(targets)]):
        yield f"its own accounts {', '.join(unpaid)} are outside its target prefixes, so it may not pay into them"
    if within and rights.role in WITH_ACCOUNTS:
        if unseen := [one for one in own if not one.startswith(within)]:
            yield f"it may pay from {', '.join(unseen)} outside its read prefixes, and refusals show what is too much"
        if rights.role is Role.MANAGER or OPENING_ACCOUNT in rights.accounts:
            yield "it can create money, and so find any balance by testing which payments pass the limit of 64 bits"
        if not rights.id_prefixes:
            yield "without --id-prefix it can use up the ids of others, and learn which ones are taken"
    for key in ("read_prefixes", "id_prefixes"):
        pairs = (
            f"{_FLAGS[key]} {own!r} overlaps {theirs!r} of {other.name}"
            for other in others.by_name.values()
            for theirs in getattr(other.rights, key)
            for own in getattr(rights, key)
            if own != theirs and (own.startswith(theirs) or theirs.startswith(own))
        )
        if overlap := next(pairs, ""):
            yield f'{overlap} (to keep tenants apart, end each prefix with a separator such as ":")'
    yield "an older bankd refuses the whole file now (upgrade every node before you copy it)"


def _print_token(token: str, name: str) -> None:
    try:
        if sys.__stdout__ is None:
            raise OutputUnusable("stdout is closed")
        print(token, flush=True)
    except (OutputUnusable, BrokenPipeError) as error:
        discard_output(sys.stdout)
        why = "the reader of stdout has left" if isinstance(error, BrokenPipeError) else error
        raise OutputUnusable(f"{name} was not added, because its token cannot be shown: {why}") from None


def revoke(file: Path, name: str) -> int:
    """Remove a caller. Raises UsageError, ConfigInvalid, FileUnusable."""
    text, callers = _read(file)
    if name not in callers.by_name:
        raise UsageError(f"{file} has no caller {name} (bankd token list shows them)")
    until_next = r"(?=^\s*(?:#[^\n]*\n\s*)*\[|\Z)"  # comments above the next caller belong to that caller
    rest = re.sub(rf"^{re.escape(_header(name))}[^\n]*\n.*?{until_next}", "", text, flags=re.DOTALL | re.MULTILINE)
    if parse_callers(rest, str(file)).by_name.keys() != callers.by_name.keys() - {name}:
        raise FileUnusable(
            f"{file} was written by hand in a way that this command cannot change (remove {name} with an editor)"
        )
    replace_files({file: (rest.encode(), None)})  # A node may read the file at any moment.
    tell(f"{file}: {name} revoked (copy the file to every node)\n")
    return Exit.OK


def show(file: Path, *, as_table: bool) -> int:
    """Print all callers, without anything secret. Raises ConfigInvalid, FileUnusable."""
    _, callers = _read(file)
    rows = [
        {
            "name": caller.name,
            "role": caller.rights.role.value,
            "accounts": sorted(caller.rights.accounts),
            "prefixes": list(caller.rights.prefixes),
            **{key: list(getattr(caller.rights, key)) for key in _FLAGS if getattr(caller.rights, key)},
            "token": bool(caller.token),
        }
        for caller in callers.by_name.values()
    ]
    if not as_table:
        print(json.dumps(rows, ensure_ascii=False))
        return Exit.OK
    width = max((len(caller) for caller in callers.by_name), default=0)
    for caller in callers.by_name.values():
        rights = caller.rights
        parts = [
            ", ".join([*sorted(rights.accounts), *_with_dots(rights.prefixes)]),
            f"sees only {', '.join(_with_dots(rights.read_prefixes))}" if rights.read_prefixes else "",
            f"ids {', '.join(_with_dots(rights.id_prefixes))}" if rights.id_prefixes else "",
            f"pays only {', '.join(_with_dots(rights.target_prefixes))}" if rights.target_prefixes else "",
        ]
        proof = "token" if caller.token else "certificate"
        line = f"{caller.name:<{width}}  {rights.role.value:<8}  {proof:<11}  {'; '.join(filter(None, parts))}"
        print(fit(line.rstrip()))
    return Exit.OK


def _with_dots(prefixes: Sequence[str]) -> list[str]:
    return [f"{prefix}..." for prefix in prefixes]


def _header(name: str) -> str:
    return f"[{name}]" if "." not in name else f'["{name}"]'


def _read(file: Path, *, missing_ok: bool = False) -> tuple[str, Callers]:
    try:
        text = read_small_file(file, FILE_BYTES_MAX).decode().replace("\r\n", "\n")
    except FileUnusable as error:
        if not isinstance(error.__cause__, FileNotFoundError):
            raise
        if not missing_ok:
            raise FileUnusable(f"{file} does not exist (bankd token add makes it; --file names another one)") from None
        text = ""
    except UnicodeDecodeError:
        raise FileUnusable(f"{file} cannot be read: it is not UTF-8") from None
    return text, parse_callers(text, str(file))
