"""Parse the callers file (`auth.tokens`), which lists each client's name, permissions and token hash.

    [web]                                  # the name of the caller
    role = "teller"                        # reader, teller, manager, operator or admin (roles.py)
    accounts = ["fees"]                    # of a teller or manager: it may transfer out of these
    prefixes = ["shop-"]                   # and out of those whose ids begin so
    read_prefixes = ["shop-"]              # it sees only such accounts (tenants.py); absent: all
    id_prefixes = ["shop-"]                # it may use only such ids; absent: any
    target_prefixes = ["shop-", "bank-"]   # it may pay and hold only for such accounts; absent: for all
    token = "sha256:9f86d08..."            # the hash of its token
    old_token = "sha256:60303ae..."        # during a rotation: the hash of its former token, which still works

A caller proves its name by its token, or by a client certificate for bankd://CLUSTER/client/NAME. Without a `token`
only the certificate counts. The file holds no secret: a token is 32 random bytes, and cannot be computed from its hash.
"""

import re
import tomllib
from base64 import urlsafe_b64encode
from collections.abc import Callable, Iterator, Mapping
from hashlib import sha256
from typing import Final

import attrs

from bankd.core.ledger.validation import SYSTEM_PREFIX, ids_well_formed
from bankd.errors import ConfigInvalid
from bankd.server.auth.roles import OPERATORS, WITH_ACCOUNTS, Rights, Role
from bankd.types import ID_BYTES_MAX, ID_PREFIX_BYTES_MAX, AccountId

FILE_BYTES_MAX: Final = 4 * 1024 * 1024  # some ten thousand callers
FINGERPRINT_CHARS: Final = 12  # Short is enough: operators compare it by eye, and attackers do not choose the files.
TOKEN_BYTES: Final = 32
TOKEN_START: Final = "bank_"  # a fixed prefix that secret scanners can search for
NAME: Final = re.compile(r"[\w.-]{1,64}", re.ASCII)
_HASH: Final = re.compile(r"sha256:[0-9a-f]{64}")
_PREFIX_BYTES_MAX: Final = {
    "read_prefixes": ID_BYTES_MAX,
    "id_prefixes": ID_PREFIX_BYTES_MAX,
    "target_prefixes": ID_BYTES_MAX,
}
# The keys whose values are lists. Each is also a field of `Rights`.
_LISTS: Final = ("accounts", "prefixes", *_PREFIX_BYTES_MAX)
_TOKENS: Final = ("token", "old_token")
_KEYS: Final = ("role", *_LISTS, *_TOKENS)

# Logs a denied call. The arguments are the caller's name, its host, the method, the error message and the reason code.
LogDenial = Callable[[str, str, str, str, str], None]


def make_token(random: bytes) -> str:
    """Return a new token, made of TOKEN_BYTES unpredictable bytes."""
    assert len(random) == TOKEN_BYTES, "a token that can be guessed"
    return TOKEN_START + urlsafe_b64encode(random).decode().rstrip("=")


def hash_token(token: str) -> str:
    """Return the hash that the file stores for a token. Tokens are random, so they need no salt or slow hash."""
    return f"sha256:{sha256(token.encode(errors='surrogateescape')).hexdigest()}"


def name_for_log(name: str, *, has_token: bool) -> str:
    """Return how the log names a caller. `name` is empty if this process knows none for its token or certificate."""
    return name or ("?" if has_token else "anonymous")


@attrs.frozen
class Caller:
    """A person or program that may call the bank. Its tokens are hashes, or empty if it has only a certificate."""

    name: str
    rights: Rights
    token: str = ""
    old_token: str = ""

    @property
    def tokens(self) -> list[str]:
        return [token for token in (self.token, self.old_token) if token]


class Callers:
    """The content of a callers file, indexed by name and by token hash."""

    def __init__(self, callers: Mapping[str, Caller]) -> None:
        self.by_name = callers
        self._by_token = {token: caller for caller in callers.values() for token in caller.tokens}

    def with_hash(self, token_hash: str) -> Caller | None:
        """Return the caller whose token has this hash.

        Only hashes are compared, so the time this takes reveals nothing about tokens.
        """
        return self._by_token.get(token_hash)

    def fingerprint(self) -> str:
        """Return a short hash of all names, rights and hashes of tokens. Comments and order do not change it."""
        rows = []
        for name, caller in sorted(self.by_name.items()):
            lists = [sorted(set(getattr(caller.rights, key))) for key in _LISTS]
            rows.append([name, caller.rights.role.value, sorted(caller.tokens), *lists])
        return sha256(ascii(rows).encode()).hexdigest()[:FINGERPRINT_CHARS]


def parse_callers(text: str, path: str) -> Callers:
    """Read a file of callers.

    Raises:
      ConfigInvalid: lists every problem found. `path` is used only in these messages.
    """
    try:
        table = tomllib.loads(text)
    except (ValueError, RecursionError) as error:
        raise ConfigInvalid([f"{path}: {error} (the file cannot be read as TOML)"]) from None
    faults = [f"{path} {fault}" for name, body in table.items() for fault in _faults(name, body)]
    callers = {} if faults else {name: _caller(name, body) for name, body in table.items()}
    owners: dict[str, str] = {}
    for caller in callers.values():
        for token in caller.tokens:
            if owners.setdefault(token, caller.name) != caller.name:
                faults.append(f"{path} [{caller.name}]: has the token of {owners[token]} (each caller needs its own)")
    if faults:
        raise ConfigInvalid(faults)
    return Callers(callers)


def _faults(name: str, body: object) -> Iterator[str]:
    """Yield an error message for each problem in the TOML table of one caller."""
    if not isinstance(body, dict):
        yield f"{name}: is not in the section of any caller (write [NAME] above it)"
        return
    if not NAME.fullmatch(name):
        yield f'[{name!r}]: is not a name (1 to 64 letters, digits, ".", "_", "-")'
    roles = [role.value for role in Role]
    if body.get("role") not in roles:
        yield f"[{name}] role: is missing or unknown (one of {', '.join(roles)})"
    for key in ("accounts", "prefixes"):
        texts = body.get(key, [])
        if not isinstance(texts, list) or not all(isinstance(text, str) and text for text in texts):
            yield f'[{name}] {key}: is not a list of texts (as in ["shop"])'
        elif texts and body.get("role") not in [role.value for role in WITH_ACCOUNTS]:
            yield f"[{name}] {key}: is for tellers and managers only (remove it)"
    for key in _PREFIX_BYTES_MAX:
        if key in body and (fault := fault_of_prefixes(key, body[key], body.get("role"))):
            yield f"[{name}] {key}: {fault}"
    for key in _TOKENS:
        token = body.get(key, "")
        if not isinstance(token, str) or (token and not _HASH.fullmatch(token)):
            yield f"[{name}] {key}: is not a token hash (create one with bankd token add)"
    if body.get("old_token") and not body.get("token"):
        yield f"[{name}] old_token: is set, but token is not (remove old_token, or rename it to token)"
    for key in body.keys() - set(_KEYS):
        yield f"[{name}] {key}: is not a known key (one of {', '.join(_KEYS)})"


def fault_of_prefixes(key: str, prefixes: object, role: object) -> str:
    """Say what is wrong with the read, id or target prefixes of a caller with this role, or return "".

    An empty list is a fault, because it looks like a limit and would set none.
    """
    if not isinstance(prefixes, list) or not prefixes or not all(isinstance(text, str) for text in prefixes):
        return 'is not a list of one or more texts (as in ["shop-"]; for no limit, leave it out)'
    if key == "read_prefixes" and role in [one.value for one in OPERATORS]:
        return f"cannot limit an {role}, who may copy the whole bank (choose reader, teller or manager)"
    if key == "target_prefixes" and role not in [one.value for one in WITH_ACCOUNTS]:
        return "is for tellers and managers only (leave it out, or choose one of these roles)"
    for text in prefixes:
        if not ids_well_formed((text,)) or len(text.encode()) > _PREFIX_BYTES_MAX[key]:
            shape = f"1 to {_PREFIX_BYTES_MAX[key]} bytes of UTF-8 without control characters"
            return f"{text[: 2 * ID_BYTES_MAX]!r} is not a prefix ({shape})"
        if key != "id_prefixes" and text.startswith(SYSTEM_PREFIX):
            return f"{text!r} names accounts of the system, which belong to no tenant (leave it out)"
    return ""


def _caller(name: str, body: Mapping[str, object]) -> Caller:
    """Build a caller from its TOML table, which must already be validated."""
    lists = {key: tuple(map(str, _list(body.get(key)))) for key in _LISTS}
    rights = Rights(
        role=Role(body["role"]),
        accounts=frozenset(map(AccountId, lists["accounts"])),
        prefixes=lists["prefixes"],
        caller=name,
        read_prefixes=lists["read_prefixes"],
        id_prefixes=lists["id_prefixes"],
        target_prefixes=lists["target_prefixes"],
    )
    return Caller(name, rights, str(body.get("token", "")), str(body.get("old_token", "")))


def _list(value: object) -> list[object]:
    return value if isinstance(value, list) else []
