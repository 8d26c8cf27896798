"""The steps of `bankd web` before its workers start, so that each error is one line."""

import os
import re
import secrets
import socket
from contextlib import AbstractContextManager
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from bankd.base.extras import install_command
from bankd.base.terminal.output import tell, warn_ignored
from bankd.base.text.address import is_loopback, is_unspecified, join_address
from bankd.base.text.shell import shell_word
from bankd.errors import AddressUnusable, BankError, CertificateUnusable, Code, DataDirUnusable, UsageError
from bankd.status import AuthMode
from bankd.types import Reason

ROOT_PATH_CHARACTERS_MAX: Final = 256
SESSION_KEY_VARIABLE: Final = "BANKD_WEB_SESSION_KEY"
PACKAGES: Final = ("cryptography", "fastapi", "jinja2", "uvicorn")


def require_packages() -> None:
    if missing := [name for name in PACKAGES if find_spec(name) is None]:
        raise UsageError(f"bankd web needs the package {missing[0]} ({install_command('web')})")


def session_key() -> str:
    """Return the secret that protects the console's session cookies: from the environment, or else a random one."""
    from bankd.web.console.session import KEY_CHARS_MIN

    key = os.environ.get(SESSION_KEY_VARIABLE, secrets.token_hex()).strip()
    if len(key) < KEY_CHARS_MIN:
        raise UsageError(
            f"{SESSION_KEY_VARIABLE} needs {KEY_CHARS_MIN} or more random characters (use `openssl rand -hex 32`)"
        )
    return key


def valid_root_path(given: str) -> str:
    """Validate --root-path. It appears in cookies and URLs, so it may have only characters that need no escaping."""
    path = given.removesuffix("/")
    # The pattern takes any number of segments. Each is a slash and then letters, digits or `_ . ~ -`. No segment may
    # begin with a dot, which rules out "." and "..".
    if len(path) > ROOT_PATH_CHARACTERS_MAX or not re.fullmatch(r"(/[\w~-][\w.~-]*)*", path, re.ASCII):
        raise UsageError(
            f"--root-path must look like /bank, with at most {ROOT_PATH_CHARACTERS_MAX} letters, digits and / . _ ~ -"
        )
    return path


def open_folder(bank: str, *, create: bool, no_backup_wait: bool) -> AbstractContextManager[object]:
    """Run the folder's bank in this process unless another runs it, so that it stays open when workers restart."""
    from bankd.embedded import WAIT_IF_ARCHIVED, open_bank
    from bankd.embedded.environment import lacks_bank
    from bankd.embedded.folder_socket import why_no_socket
    from bankd.storage.files import awaited_archive
    from bankd.storage.files.shipper_files import has_archive

    folder = Path(bank)
    if lacks_bank(folder) and not create:
        advice = "correct the path, or mount its volume; for a new bank, pass --allow-writes --create"
        raise UsageError(f"there is no bank in {folder} ({advice})")
    if (why := why_no_socket(folder)) is not None:
        raise DataDirUnusable(f"the workers of the web server need a socket to reach the bank, but {why}")
    if not no_backup_wait and has_archive(folder) and not awaited_archive.is_shipped(folder):
        archive = shell_word(awaited_archive.location_of(folder) or "ARCHIVE")
        tell(
            f"warning: {folder} answers nothing until a process ships it to its archive (start its application, or run "
            f"`bankctl --data {shell_word(bank)} backup run {archive}`; for a copy, pass --no-backup-wait)\n"
        )
    backup_wait = False if no_backup_wait else WAIT_IF_ARCHIVED
    return open_bank(bank, shared=True, create=create, backup_wait=backup_wait)


def auth_mode(url: str) -> AuthMode | None:
    """Return whether the bank's tokens are required or optional, OFF if it has none, or None if no node answers."""
    from bankd.client import SyncBankClient
    from bankd.client.toolkit.tokens import has_tokens

    try:
        with SyncBankClient.from_url(url) as bank:
            return AuthMode.OPTIONAL if has_tokens(bank.cluster.node_status()) else AuthMode.OFF
    except BankError as error:
        if error.code is Code.UNAUTHENTICATED:
            return AuthMode.REQUIRED
        if error.reason == Reason.NOT_OWNER:
            raise UsageError(f"the bank refuses this web server: {error}") from None
        if not error.retryable:
            raise UsageError(f"the bank cannot be used: {error} (correct its URL)") from None
        tell(f"warning: the bank does not answer yet: {error}\n")
        return None


def anonymous_access(
    auth: AuthMode | None,
    listen: str,
    *,
    has_tls: bool,
    allow_writes: bool,
    allow_remote_anonymous: bool,
    allow_remote_plaintext: bool,
) -> str | None:
    """Return what callers may do if the bank needs no token: "read", "write", or None for nothing.

    `auth` is None if the bank did not respond. Raises UsageError if the listen address would expose an
    unprotected bank, or tokens in plain text, to other machines without the flag that allows it.
    """
    is_local = is_loopback(listen)
    allows_anonymous = is_local or allow_remote_anonymous
    needs_token = auth is AuthMode.REQUIRED
    if auth is AuthMode.OFF and not allows_anonymous:
        raise UsageError(
            f"this bank answers without a token, so everyone who reaches {listen} could read it (listen on "
            "127.0.0.1, or give the bank TLS and tokens, or pass --allow-remote-anonymous)"
        )
    # If anonymous access is ruled out, callers will send tokens, and those must not cross the network unencrypted.
    expects_tokens = needs_token or not allows_anonymous
    may_take_tokens = is_local or has_tls or allow_remote_plaintext
    if expects_tokens and not may_take_tokens:
        raise UsageError(
            f"tokens would reach {listen} in plain text (pass --tls-certificate and --tls-key, or "
            "--allow-remote-plaintext if a proxy does TLS)"
        )
    if needs_token:
        for flag, is_given in (("--allow-writes", allow_writes), ("--allow-remote-anonymous", allow_remote_anonymous)):
            if is_given:
                warn_ignored(flag, "the bank has tokens, and their rights decide")
    if expects_tokens:
        return None
    return "write" if allow_writes else "read"


def check_certificate(certificate: str | None, key: str | None) -> None:
    import ssl

    if certificate is None and key is None:
        return
    if certificate is None or key is None:
        raise UsageError("--tls-certificate and --tls-key belong together (give both)")
    for path in (certificate, key):
        open(path, "rb").close()  # The error of OpenSSL would not name the file.
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(certificate, key, password="")
    except ssl.SSLError as error:
        why = "do not belong together" if error.reason == "KEY_VALUES_MISMATCH" else "cannot be read"
        raise CertificateUnusable(
            f"{certificate} and {key} {why} (give a certificate and its key in PEM, without a password)"
        ) from None


def check_port(host: str, port: int) -> None:
    """Bind the port and release it again, to raise AddressUnusable before any worker starts."""
    try:
        socket.create_server((host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET).close()
    except OSError as error:
        why = str(error.strerror).partition(" (")[0]  # Python appends the address.
        raise AddressUnusable(f"cannot listen on {join_address(host, port)}: {why} (change --listen)") from None


def announce(bank: str, listen: str, port: int, anonymous: str | None, *, has_tls: bool) -> None:
    address = f"localhost:{port}" if is_unspecified(listen) else listen
    url = f"{'https' if has_tls else 'http'}://{address}"
    note = " (only for reading; --allow-writes takes writes)" if anonymous == "read" else ""
    tell(f"serving {bank} at {url}{note}\nthe API is explained at {url}/v1/docs\n")
