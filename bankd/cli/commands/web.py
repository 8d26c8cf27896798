"""`web`: serve the JSON API and the browser console of `bankd.web` with uvicorn.

BANK is either the URL of a cluster or the folder of an embedded bank. The workers reach an embedded bank through a
local socket.
"""

import os
from collections.abc import Sequence
from contextlib import ExitStack
from typing import Final

import attrs

from bankd.base.terminal.command_line import command
from bankd.base.terminal.output import warn_ignored
from bankd.base.terminal.parameters import argument, option
from bankd.base.text.address import host_name, split_address
from bankd.cli.flags import NO_BACKUP_WAIT, whole
from bankd.errors import Exit, UsageError

WORKERS_MAX: Final = 64


@command("web", examples=("web my-bank --allow-writes", 'web "bank://h1:7401,h2:7401/main?ca=ca.pem" --workers 4'))
@argument("bank", help="the folder of a bank, or a URL such as bank://h1:7401,h2:7401/main?ca=ca.pem")
@option("--listen", metavar="HOST:PORT", default="127.0.0.1:7480", help="the address to serve")
@option("--root-path", metavar="PATH", help="the path below which a proxy serves it, such as /bank")
@option("--chart", metavar="FILE", help="a chart of accounts, for a balance sheet and an income statement")
@option("--workers", metavar="N", type=whole(1, WORKERS_MAX), default="1", help="the number of processes")
@option("--tls-certificate", metavar="FILE", help="serve HTTPS with this certificate, followed by its chain")
@option("--tls-key", metavar="FILE", help="the key of that certificate")
@option(
    "--allow-host",
    metavar="NAME",
    collect=tuple,
    help="a host name to accept, besides IP addresses and localhost; * accepts any; may be repeated",
)
@option("--allow-writes", is_flag=True, help="take writes for a bank without tokens, such as an embedded one")
@option("--create", is_flag=True, help="make a new bank if the folder is empty; needs --allow-writes")
@option("--allow-remote-anonymous", is_flag=True, help="let other users and machines use a bank without tokens")
@option("--allow-remote-plaintext", is_flag=True, help="accept remote tokens without TLS, behind a proxy")
@NO_BACKUP_WAIT
@option("--access-log", is_flag=True, help="print a line for each request")
def web(
    *,
    bank: str,
    listen: str,
    root_path: str | None,
    chart: str | None,
    workers: int,
    tls_certificate: str | None,
    tls_key: str | None,
    allow_host: Sequence[str],
    allow_writes: bool,
    create: bool,
    allow_remote_anonymous: bool,
    allow_remote_plaintext: bool,
    no_backup_wait: bool,
    access_log: bool,
) -> int:
    """Serve a JSON API and a console until SIGTERM or Ctrl-C.

    It passes each caller's token on to the nodes. It refuses a client certificate for the bank, because every caller
    would get that certificate's permissions.

    A bank without tokens is served only to root and to the Unix user who runs this command. For other users, such as a
    proxy's, pass --allow-remote-anonymous.

    Behind a proxy that does TLS, pass --allow-remote-plaintext, and --allow-host with the public name. The proxy must
    pass Host on and send X-Forwarded-Proto. Put its address into the variable FORWARDED_ALLOW_IPS. If the proxy serves
    the bank below a path, it must remove that path from each request. Name the path with --root-path. Let the proxy
    redirect /bank to /bank/, because the links of the console are relative.

    A sign-in to the console is valid only at the server that made it, until that server exits. To share sign-ins, give
    all servers the same secret of 32 or more random characters in the variable BANKD_WEB_SESSION_KEY. Only
    the server that saw a sign-out then refuses a copy of its cookie, and only until that server exits.

    SIGHUP stops a server that has one worker. With several workers, SIGHUP restarts them.

    A request may have 64 KiB of headers and a body of 1 MiB. Each worker serves 128 tokens, 256 long polls, 8
    statements and 8 reports at once, and answers 429 beyond that. One caller gets at most half of the polls, statements
    or reports.
    """
    from bankd.cli import web_start

    web_start.require_packages()
    from bankd.base.system.os_process import raise_open_files_max
    from bankd.embedded import is_url
    from bankd.status import AuthMode
    from bankd.web.serve import WebOptions, serve

    root_path = web_start.valid_root_path(root_path or "")
    is_folder = not is_url(bank)
    if is_folder and not os.path.isdir(bank):  # A mistyped name must not become a new bank.
        raise UsageError(
            f"there is no folder {bank} (for a new bank, make an empty folder and pass --allow-writes --create; "
            "for a cluster, write bank://HOST:PORT)"
        )
    if create and not (is_folder and allow_writes):
        raise UsageError("--create is for a folder, and needs --allow-writes")
    try:
        host, port = split_address(listen)
        options = WebOptions(bank, [host_name(listen), *allow_host], chart, web_start.session_key(), no_backup_wait)
        options.build()  # This only validates the options. Each worker builds its own application.
    except ValueError as error:
        raise UsageError(str(error)) from None
    if no_backup_wait and not is_folder:
        warn_ignored("--no-backup-wait", "it is for a folder, and a URL names a server")
    web_start.check_certificate(tls_certificate, tls_key)
    auth = AuthMode.OFF if is_folder else web_start.auth_mode(bank)
    has_tls = tls_certificate is not None
    anonymous = web_start.anonymous_access(
        auth,
        listen,
        has_tls=has_tls,
        allow_writes=allow_writes,
        allow_remote_anonymous=allow_remote_anonymous,
        allow_remote_plaintext=allow_remote_plaintext,
    )
    web_start.check_port(host, port)
    raise_open_files_max()
    with ExitStack() as opened:
        if is_folder:
            opened.enter_context(web_start.open_folder(bank, create=create, no_backup_wait=no_backup_wait))
        serve(
            attrs.evolve(options, anonymous=anonymous),
            host,
            port,
            workers=workers,
            certificate=tls_certificate,
            key=tls_key,
            access_log=access_log,
            root_path=root_path,
            is_for_owner=anonymous is not None and not allow_remote_anonymous,
            on_listening=lambda: web_start.announce(bank, listen, port, anonymous, has_tls=has_tls),
        )
    return Exit.OK
