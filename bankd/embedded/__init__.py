"""A bank in the program's own process, kept in a folder or in memory.

    with open_bank("my-bank") as bank:
        bank.create_account("ann")

`open_bank` starts an ordinary node in a background thread (run.py), and returns an ordinary client of it. The two talk
over a socket pair, although most blocking calls use a faster in-process queue (inbox.py). The API, the errors, the
files and the durability are those of a single-node cluster. If several processes share the folder, one of them is the
*host*: it holds the folder's lock, and runs the node for all (shared.py).

backup.py and shipping.py use the terms of bankd/shipper.
"""

import os
import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, TypedDict, Unpack

from bankd.base.system.os_sockets import is_monkey_patched
from bankd.client.drivers.clocks import time_of_day_ns
from bankd.client.retry import RetryPolicy
from bankd.client.sync import SyncBankClient
from bankd.client.toolkit.options import TIMEOUT_S, FilePath
from bankd.client.toolkit.tokens import hide_token_in
from bankd.embedded.folder_name import MEMORY, folder_of
from bankd.embedded.sync import SyncEmbeddedBank
from bankd.errors import CannotEmbed
from bankd.types import ReadMode

if TYPE_CHECKING:
    from contextlib import AbstractContextManager
    from datetime import date

    from bankd.client.aio import BankClient
    from bankd.client.drivers.environment import Environment
    from bankd.embedded.backup import FolderBackup
    from bankd.embedded.importing import ImportingBank
    from bankd.embedded.node import EmbeddedNode, ManagedNode
    from bankd.embedded.shared import SharedNode

__all__ = ["MEMORY", "import_history", "open_bank", "open_bank_async"]

# Matches the start of a URL: optional white space, a scheme, and ":/". The scheme has at least two characters, so that
# "C:/bank" is a folder. One slash is enough, because a Path drops the second.
_URL: Final = re.compile(r"\s*[A-Za-z][A-Za-z0-9+.-]+:/")


class _WaitIfArchived:
    """The default of `backup_wait`. It differs from True only without an archive, because True is an error there."""

    def __repr__(self) -> str:
        return "WAIT_IF_ARCHIVED"


WAIT_IF_ARCHIVED: Final[Any] = _WaitIfArchived()


class Options(TypedDict, total=False):
    """The arguments of `SyncBankClient` that `open_bank` passes on."""

    cluster: str | None
    timeout_s: float
    retry: RetryPolicy
    read: ReadMode
    max_in_flight: int
    ca: FilePath | None
    certificate: FilePath | None
    key: FilePath | None
    token: str | Callable[[], str]
    id_prefix: str


class AsyncOptions(Options, total=False):
    """The arguments of `BankClient` that `open_bank_async` passes on."""

    environment: "Environment"


def open_bank(
    where: FilePath,
    *,
    listen: str | None = None,
    settings: Mapping[str, object] | None = None,
    shared: bool = False,
    create: bool = True,
    backup: FilePath | None = None,
    backup_interval_s: float | None = None,
    backup_wait: bool = WAIT_IF_ARCHIVED,
    **options: Unpack[Options],
) -> SyncBankClient:
    """Open a bank, and return a blocking client of it. Use it in a `with` block, or call `close`.

    Threads may share the client. Without `shared`, a folder can be open only once at a time, and a forked child cannot
    use the bank.

    If the bank fails, for example because its disk does, it closes. Its calls then raise `Unavailable` with the reason
    and the message of the cause. A write that was in progress raises `OutcomeUnknown`.

    Args:
      where: a folder; or ":memory:" for a bank that keeps nothing; or the URL of a server or a cluster, such as
        "bank://h1:7401,h2:7401/main". A folder with other files is refused. So is a missing folder whose name looks
        like a slip, such as a URL in quotes or "$BANK".
      listen: an address such as "127.0.0.1:7401", at which other processes can use the bank while it is open. The
        port has neither TLS nor tokens. On Linux it admits only this Unix user and root, unless `settings` has
        `{"auth.required": False}`. An address beyond loopback needs that, and `listen.allow_remote_plaintext`; 0.0.0.0
        also needs `listen.advertise`. Without `listen` no port is open, although the bank's status shows an address.
      settings: values for the keys `storage.*` and `limits.*` of a node's configuration, and for the three keys that
        `listen` may need. An example is `{"storage.min_free": "100MiB"}`.
      shared: whether other processes may have the folder open, too. One of them runs the bank, with its own `listen`
        and `settings`, and another takes over when it exits. A URL is always shared. If the folder is deleted or
        replaced, calls raise `Unavailable` until you open it again. On Windows only the clients of one process can
        share a folder.
      create: whether a missing or empty folder becomes a new bank, if the archive has none either. Pass False in
        production, so that a wrong path or a volume that is not mounted is an error. A URL never makes a bank.
      backup: the bank's archive: a folder on another disk, or a URL such as "s3://acme/bank". A write is acknowledged
        once it is there, so it waits for three round trips to the store, and fails while the store is down.
        So do fresh reads. A missing or outdated folder is fetched from the archive. If another instance runs, this one
        takes over at its first write with a new id. `bankd restore` brings the bank back as of any moment. Opening
        waits up to 60 seconds for the archive's first snapshot. While the backup has a problem, the logger
        "bankd.backup" warns.
      backup_interval_s: the seconds between two uploads, from 0.1 to 3,600. It needs `backup_wait=False`. The default
        is 1.
      backup_wait: pass False to get answers before the archive has the writes. A lost disk then loses the last
        acknowledged ones. Otherwise a folder that has an archive waits for it even without `backup`, and refuses
        writes and fresh reads unless another of its processes ships. A folder that was just restored answers reads.
        The argument applies only to this opening. True is like the default, WAIT_IF_ARCHIVED, but raises `ValueError`
        for a URL, and for a bank that has neither `backup` nor an archive.
      options: the arguments of `SyncBankClient`, such as `timeout_s`. `cluster` also gives a new bank its name.

    Raises:
      ValueError: an argument is invalid, or does not fit `where`.
      DataDirLocked: the folder is open already, in this process or in another one. With `shared`, this
        means that it was not shared with this process within `timeout_s`.
      DataDirUnusable: the folder cannot be used, or it holds no bank and `create` is False.
      ArchiveUnusable: `backup` names a wrong place, or the key is wrong. Its subclass `ArchiveForeign` means that the
        archive holds another bank, or one that cannot be fetched because it may still be paying. A bank that has
        shipped there before opens, and warns.
      BankReplaced: the folder is out of date, and cannot be fetched again without a risk of losing writes. From then on
        it takes no writes. It still opens without `backup` and with `backup_wait=False`, for reads.
      BankError: a process of an older release runs the shared folder, and does not wait for its archive
        (`PROGRAM_TOO_OLD`).
      ArchiveDamaged, ArchiveForked, MomentNotFound: the bank must be fetched, and a restore would fail, too.
      ArchiveUnreachable: the folder is missing or empty, and the store does not answer.
      NodeError: the bank cannot start for another reason, which the message explains.
    """
    hide_token_in(options)
    backup_wait = resolve_backup_wait(where, backup, backup_wait)
    _check_backup(where, backup, backup_interval_s, backup_wait)
    if is_url(where, listen, settings):
        return SyncBankClient.from_url(os.fspath(where), **options)
    node = _node_for(where, listen, settings, shared, create, options)
    node.backup_wait = backup_wait
    return SyncEmbeddedBank(node, _backup_for(node, where, backup, backup_interval_s), **options).__enter__()


def open_bank_async(
    where: FilePath,
    *,
    listen: str | None = None,
    settings: Mapping[str, object] | None = None,
    shared: bool = False,
    create: bool = True,
    backup: FilePath | None = None,
    backup_interval_s: float | None = None,
    backup_wait: bool = WAIT_IF_ARCHIVED,
    **options: Unpack[AsyncOptions],
) -> "BankClient":
    """Return an async client of a bank, for trio and asyncio.

    Open the client with `async with`, or call its `open` method. The arguments and errors are those of `open_bank`.
    After this function returns, disk I/O never blocks the event loop.
    """
    hide_token_in(options)
    from bankd.client.aio import BankClient  # Imported here, so a blocking program loads no anyio or asyncio.
    from bankd.embedded.aio import EmbeddedBank

    backup_wait = resolve_backup_wait(where, backup, backup_wait)
    _check_backup(where, backup, backup_interval_s, backup_wait)
    if is_url(where, listen, settings):
        return BankClient.from_url(os.fspath(where), **options)
    node = _node_for(where, listen, settings, shared, create, options)
    node.backup_wait = backup_wait
    return EmbeddedBank(node, _backup_for(node, where, backup, backup_interval_s), **options)


def import_history(
    where: FilePath,
    *,
    start: "date | str",
    settings: Mapping[str, object] | None = None,
    cluster: str | None = None,
    timeout_s: float = TIMEOUT_S,
) -> "AbstractContextManager[ImportingBank]":
    """Create a bank from another ledger's history. The `with` block gets a blocking client with a `clock`.

    Call `bank.clock.set(time)` before each entry, in the order of their times. All rules apply as usual, and a hold
    must name `expires_in`. At the end, the bank records a check with the label `import=end` at the real time.

    The folder is synced, and becomes a bank, only when the block ends without an error. After a failure or a kill,
    `open_bank` refuses the folder, and the next import starts from the beginning.

    Args:
      where: a folder that is missing or empty.
      start: what the clock shows at first: a datetime with a time zone, or a date for its start in UTC.
      settings: as for `open_bank`.
      cluster: the name of the new bank.
      timeout_s: the time limit of each call.

    Raises:
      ValueError: an argument is invalid.
      DataDirUnusable: the folder holds a bank or other files, or cannot be used.
      DataDirLocked: another import is running there.
      NodeError: the bank cannot be written for another reason, which the message explains.
    """
    if is_url(where) or (folder := _folder_of(where)) is None:
        raise ValueError("a history can be imported only into a new folder (which can grow into a cluster afterwards)")
    from bankd.embedded.importing import importing

    return importing(folder, start, settings or {}, cluster, timeout_s)


def make_node(
    where: FilePath,
    *,
    listen: str | None = None,
    settings: Mapping[str, object] | None = None,
    cluster: str | None = None,
    clock_ns: Callable[[], int] = time_of_day_ns,
    create: bool = True,
) -> "EmbeddedNode":
    """Return the node of a folder or of ":memory:", not opened yet. This is for tools that make their own clients.

    `clock_ns` is the bank's clock, in nanoseconds since 1970 UTC. The other arguments are those of `open_bank`.
    """
    folder = _folder_of(where)
    if folder is None and not create:
        raise ValueError(f"{MEMORY!r} is always a new bank (leave out create=False)")
    from bankd.embedded.node import EmbeddedNode  # A URL needs no node, whose import takes ten times as long.

    return EmbeddedNode(
        folder, listen=listen, settings=settings or {}, cluster=cluster, clock_ns=clock_ns, create=create
    )


def make_shared_node(
    where: FilePath,
    *,
    listen: str | None = None,
    settings: Mapping[str, object] | None = None,
    cluster: str | None = None,
    timeout_s: float = TIMEOUT_S,
    create: bool = True,
) -> "SharedNode":
    """Return the node of a shared folder, not opened yet. This is `make_node` for `shared=True`."""
    folder = _folder_of(where)
    if folder is None:
        raise ValueError(
            f"processes cannot share {MEMORY!r} (leave out shared=True, and each process gets its own bank)"
        )
    from bankd.embedded.shared import SharedNode

    return SharedNode(
        folder, listen=listen, settings=settings or {}, cluster=cluster, timeout_s=timeout_s, create=create
    )


def _folder_of(where: FilePath) -> Path | None:
    """Return the folder that `where` names, or None for ":memory:".

    Raises CannotEmbed if this process cannot run a node, and ValueError for an invalid name.
    """
    if is_monkey_patched():
        raise CannotEmbed(
            "an embedded bank cannot run under gevent or eventlet (run `bankd serve FOLDER`, for a new bank also "
            "`bankd begin FOLDER`, and open its URL)"
        )
    if not __debug__:
        raise CannotEmbed("a bank guards its state with assertions (run Python without -O and PYTHONOPTIMIZE)")
    name = os.fspath(where)
    return None if name == MEMORY else folder_of(name)


def is_url(where: FilePath, listen: str | None = None, settings: Mapping[str, object] | None = None) -> bool:
    """Return whether `where` names a server. Raises ValueError if it does, and `listen` or `settings` is given."""
    if not _URL.match(os.fspath(where)):
        return False
    if listen or settings:
        raise ValueError(
            "listen and settings are for a bank in this process, and a URL names a server (leave them out)"
        )
    return True


def _node_for(
    where: FilePath,
    listen: str | None,
    settings: Mapping[str, object] | None,
    shared: bool,
    create: bool,
    options: Mapping[str, Any],
) -> "ManagedNode":
    """Return the node of a folder or of ":memory:", not opened yet. Raises ValueError for a TLS or token option."""
    if given := [name for name in ("ca", "certificate", "key", "token") if options.get(name)]:
        raise ValueError(
            f"{given[0]} is for a server, and this bank runs in this process (leave it out, or give a URL)"
        )
    cluster = options.get("cluster")
    timeout_s = options.get("timeout_s", TIMEOUT_S)
    if shared:
        return make_shared_node(
            where, listen=listen, settings=settings, cluster=cluster, timeout_s=timeout_s, create=create
        )
    return make_node(where, listen=listen, settings=settings, cluster=cluster, create=create)


def resolve_backup_wait(where: FilePath, backup: FilePath | None, wait: bool) -> bool:
    """Return whether an opening waits for the folder's archive. Raises ValueError if `wait` cannot be honoured."""
    if wait is WAIT_IF_ARCHIVED:
        return True
    if not isinstance(wait, bool):  # A text from the environment, such as "false", would count as true.
        raise ValueError(f"backup_wait must be True or False, not {wait!r} (leave it out to wait for the backup)")
    if wait and is_url(where):
        raise ValueError(
            "backup_wait is for a folder, and a URL names a server (set cluster.backed_up there, and call "
            "bank.backup.wait)"
        )
    if wait and backup is None:  # The caller may have read `backup` from a variable that is not set.
        from bankd.storage.files.shipper_files import has_archive

        if (folder := _folder_of(where)) is None or not has_archive(folder):
            raise ValueError(
                f"backup_wait is True, but {os.fspath(where)} has no archive (open it with backup=, or leave "
                "backup_wait out)"
            )
    return wait


def _check_backup(where: FilePath, backup: FilePath | None, interval_s: float | None, wait: bool) -> None:
    if backup is None:
        if interval_s is not None:
            raise ValueError("backup_interval_s is given without backup (add backup=, or leave both out)")
    elif is_url(where):
        raise ValueError("backup is for a folder, and a URL names a server (run `bankctl backup run` beside that)")
    elif os.fspath(where) == MEMORY:
        raise ValueError(f"{MEMORY!r} is a new bank each time, so it has no backup (give a folder)")
    elif interval_s is not None and wait:
        raise ValueError(
            "backup_interval_s needs backup_wait=False, because a bank that waits uploads each write at once (leave "
            "the interval out; with backup_wait=False, a lost disk loses the acknowledged writes of the last interval)"
        )


def _backup_for(
    node: "ManagedNode", where: FilePath, backup: FilePath | None, interval_s: float | None
) -> "FolderBackup | None":
    """Return the folder's continuous backup, or None if the caller has asked for none."""
    if backup is None:
        return None
    from bankd.embedded.backup import FolderBackup

    return FolderBackup(node, folder_of(os.fspath(where)), os.fspath(backup), interval_s)
