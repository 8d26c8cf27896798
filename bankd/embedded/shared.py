"""Connect a client to the bank of a folder that several processes share, and host the bank if no process does.

The host listens on a socket in the folder (folder_socket.py). The folder's lock is the only election, and a takeover
happens only when a call needs it. A client that needs a connection and finds no host tries to become the host
(hosting.py). If it loses that race, its connection closes, and it tries again after its usual backoff. It retries its
calls with the same idempotency keys, as after a leader change.

A `Run` is one attempt of this process to host: a thread that competes for the lock, and then runs the node.

On Windows, Python has no Unix sockets. There only the clients in the host's own process reach it.

Invariant: from `open` to `close`, a client speaks only to the bank that it saw first. Another bank at the same path, or
an older copy, does not know the idempotency keys of earlier attempts, so a retry could pay twice. `KnownBank`
recognizes another bank or another folder, and acknowledged.py recognizes older files in the same folder.
"""

import time
from collections.abc import Callable, Mapping
from enum import Enum, auto
from functools import partial
from pathlib import Path
from socket import socket
from typing import Final

import attrs

from bankd.base.config import Config
from bankd.base.system.file_errors import explain
from bankd.base.system.os_process import user_id
from bankd.base.terminal.failures import SystemRefused
from bankd.client.drivers.clocks import real_monotonic, time_of_day_ns
from bankd.embedded import forks
from bankd.embedded.environment import lacks_bank
from bankd.embedded.hosting import (
    ROOT,
    HostDisk,
    KnownBank,
    NotOwner,
    bank_is_gone,
    bank_is_older,
    pid_in,
    require_owner,
    slow_start_advice,
)
from bankd.embedded.node import ManagedNode, configure, identity_if_any
from bankd.embedded.run import CLOSED, Run, dial_host
from bankd.errors import (
    CannotEmbed,
    Code,
    DataDirLocked,
    DataDirUnusable,
    HandshakeRefused,
    NoBackup,
    NodeError,
    Refusal,
    Unavailable,
)
from bankd.storage.files import awaited_archive
from bankd.storage.files.file_names import LOCK, SOCKET
from bankd.storage.files.identity import Identity
from bankd.storage.files.shipper_files import has_archive
from bankd.wire.client_codec import index_of_write
from bankd.wire.hello import PROGRAM_TOO_OLD, Hello
from bankd.wire.methods import WRITES, Feature, Method

OPEN_POLL_S: Final = 0.05  # the pause between two attempts of `open`
# For this long after a start has failed, calls get its error. A start that reads a large bank is too costly to repeat.
FAILURE_KEPT_S: Final = 1.0

NO_HOST: Final = "NO_HOST"  # the reason of a call that no host has answered

# A start fails with these errors if another process holds the lock, or if the folder belongs to another user.
_ANOTHER_MUST_HOST: Final = (DataDirLocked, NotOwner)


class _NotOpen(Enum):
    """The values of `SharedNode._bank` while no bank is open. Once a bank is open, that field has its `KnownBank`."""

    CLOSED = auto()
    OPENING = auto()  # from `start` until `wait_ready` has found a host


# The next three classes are the possible states of `SharedNode._host`. In each, `timeout_refusal` is the error to
# report if a call gets no response.


@attrs.frozen
class _NoHost:
    """This process has neither reached a host nor begun to host."""

    timeout_refusal: Refusal


@attrs.frozen
class _OtherHost:
    """Another process was listening when this process last dialled."""

    name: str
    timeout_refusal: Refusal


@attrs.frozen
class _OwnAttempt:
    """This process has tried to host. The run may be starting, serving or over.

    A forked child inherits this state, but the run belongs to its parent, and `run.is_ours` is false.

    `timeout_refusal` is carried over from the previous state. It applies until the run gets the lock or fails.
    """

    run: Run  # `run.refusal` is None until the run has ended
    disk: HostDisk
    timeout_refusal: Refusal


class SharedNode(ManagedNode):
    """The node of a shared folder, in whichever process it runs. It implements the client's `SharedFolder` protocol.

    A forked child may use it, too. `timeout_s` is how long `open` waits for another process. With `create`, a
    missing or empty folder becomes a new bank, unless this node has seen a bank there before.

    Raises:
      ValueError: `listen`, `cluster` or a setting is invalid.
      NodeError: the folder belongs to another user, or holds something else than a bank of one node.
    """

    def __init__(
        self,
        folder: Path,
        *,
        listen: str | None,
        settings: Mapping[str, object],
        cluster: str | None,
        timeout_s: float,
        create: bool,
    ) -> None:
        # Do not check the folder's owner if there is no bank and none may be created. The folder may be an empty mount
        # point, and the error must then say that the bank is missing, and not that root owns the folder.
        if user_id() != ROOT and (create or not lacks_bank(folder)):
            require_owner(folder)
        identity = identity_if_any(folder)
        self._configure = partial(configure, folder, listen, settings, cluster)
        self.address = self._configure(identity).listen.advertise  # only a name: clients use `connect`
        self.clock_ns = time_of_day_ns
        self.on_connect: Callable[[], None] = lambda: None  # It is called under `forks.guard`.
        self.awaited_archive = ""  # the `lock_name` of the archive that this opening waits for, if it has named one
        # Whether this process sends no payments, and its fresh reads skip the wait for the archive. Set it before the
        # first client is made.
        self.reads_stale = False
        self._host_start = 0
        self._folder = folder
        self._listens = bool(listen)
        self._timeout_s = timeout_s
        # These three change only under `forks.guard`, a process-wide lock that also holds off `fork`.
        self._may_create = create and identity is None
        self._bank: KnownBank | _NotOpen = _NotOpen.CLOSED
        self._host: _NoHost | _OtherHost | _OwnAttempt = _no_host_yet(folder)

    # Opening and closing

    def start(self) -> None:
        with forks.guard:
            if self._bank is _NotOpen.CLOSED:
                self._host = _no_host_yet(self._folder)
                self._bank = _NotOpen.OPENING
                self.awaited_archive = ""

    def stop(self) -> Run | None:
        with forks.guard:
            run = self._stop_hosting()
            bank = self._bank  # Read it only once, because a signal handler may close the node meanwhile.
            if isinstance(bank, KnownBank):
                bank.close()
            self._bank = _NotOpen.CLOSED  # This comes last, so that a `stop` after Ctrl-C still finds the bank.
            return run

    def end_writes(self) -> bool:
        with forks.guard:
            run = self._live_run()
        return run is not None and run.end_writes()

    def _stop_hosting(self) -> Run | None:
        host = self._host
        if not isinstance(host, _OwnAttempt):
            return None
        host.run.stop()
        return host.run

    def wait_ready(self) -> None:
        """Find the host or become it, and note which bank this is.

        Raises:
          DataDirLocked: a process holds the lock, and has offered no socket within the timeout.
          NodeError: the bank cannot start.
          Unavailable: another thread has closed the bank.
        """
        give_up_at = real_monotonic() + self._timeout_s
        while not isinstance(self._bank, KnownBank):
            try:
                if not self._has_host():
                    self._become_first_host()
                self._remember_bank()
            except _ANOTHER_MUST_HOST:
                if real_monotonic() >= give_up_at:
                    raise
                time.sleep(OPEN_POLL_S)

    def _has_host(self) -> bool:
        """Return whether a process listens in the folder. Raises NodeError if its socket takes no connection."""
        try:
            connection = dial_host(self._folder)
        except BlockingIOError:  # The host is alive, but accepts no connections.
            raise DataDirLocked(_other_host(self._folder).timeout_refusal.message) from None
        except OSError as error:
            raise _cannot_connect(self._folder, error) from error
        if connection is None:
            return False
        connection.close()
        return True

    def _become_first_host(self) -> None:
        identity = identity_if_any(self._folder)
        with forks.guard:
            self.check()  # A node that is started after `stop` would keep the folder locked forever.
            run = self._live_run() or self._start_hosting(identity, known=None)
        run.wait_ready()

    def _remember_bank(self) -> None:
        with forks.guard:
            self.check()
            if self._bank is _NotOpen.OPENING:
                self._bank = KnownBank(self._folder)
                self._may_create = False

    # Methods that the client calls

    @property
    def host(self) -> str:
        """The host that this process last connected to, described for an error message."""
        host = self._host
        return host.name if isinstance(host, _OtherHost) else f"the host of {self._folder}"

    @property
    def client_features(self) -> int:
        if not self.backup_wait:
            return Feature.NO_BACKUP_WAIT
        takes_turns = Feature.TAKES_TURNS if self.archive else 0
        return Feature.CHOOSES_BACKUP_WAIT | takes_turns | (Feature.READS_STALE if self.reads_stale else 0)

    @property
    def config(self) -> Config:
        return self._configure(identity_if_any(self._folder))

    @property
    def host_start(self) -> int:
        return self._host_start

    def check(self) -> None:
        """Raise Unavailable if the node is closed."""
        if self._bank is _NotOpen.CLOSED:
            raise Unavailable(CLOSED)

    def connect(self) -> socket:
        """Connect to the node of this process, or else to that of another process, or else take the folder over."""
        return forks.run_uninterrupted(self._connect)

    def _connect(self) -> socket:
        with forks.guard:
            bank = self._known_bank()
            self.on_connect()
            if (run := self._live_run()) is not None:
                return run.listener.connect()
            # The folder may have been replaced. A retry must not reach the new bank, which lacks the first try's id.
            _require_in_place(bank)
            if (connection := self._switch_to_other_host()) is not None:
                return connection
            self._raise_recent_failure()
            return self._take_over(bank).listener.connect()

    def check_host(self, hello: Hello) -> None:
        """Raise HandshakeRefused unless the host runs the bank that was opened, with all acknowledged writes.

        If this process waits for the folder's archive, the host must hold its answers back, too.
        """
        bank = self._bank
        if not isinstance(bank, KnownBank):
            raise HandshakeRefused(CLOSED)
        # The folder may have been replaced between the check in `connect` and the connection.
        if hello.directory_id != bank.identity.directory_id:
            raise HandshakeRefused(_not_retryable(bank_is_gone(self._folder)))
        bank.acknowledged.note_host(hello)
        if bank.acknowledged.is_lost:
            self._stop_hosting()  # Otherwise this process would keep the older bank running, and the folder locked.
            raise HandshakeRefused(_not_retryable(bank_is_older(self._folder)))
        self._host_start = hello.boots
        can_wait = hello.features & (Feature.CHOOSES_BACKUP_WAIT | Feature.BACKUP_WAIT)
        if self.backup_wait and not self.reads_stale and not can_wait and has_archive(self._folder):
            message = (
                f"it runs {hello.software}, and would answer before the backup has a write; nothing was sent (stop "
                "that process; to accept such answers, pass backup_wait=False or --no-backup-wait)"
            )
            raise HandshakeRefused(Refusal(Code.FAILED_PRECONDITION, PROGRAM_TOO_OLD, message))
        # A forked child holds no lock until its first call, so another process may have changed the archive.
        if self.awaited_archive and awaited_archive.name_of(self._folder) not in (None, self.awaited_archive):
            message = "the folder now waits for another archive; nothing was sent (pass the same backup= everywhere)"
            raise HandshakeRefused(Refusal(Code.FAILED_PRECONDITION, NoBackup.reason, message))

    def note_answer(self, method: Method, body: bytes) -> None:
        bank = self._bank
        if method in WRITES and isinstance(bank, KnownBank):
            bank.acknowledged.note_write(index_of_write(method, body))
        super().note_answer(method, body)

    def explain_silence(self) -> Refusal:
        """Return the retryable error that tells a caller why its call has had no response so far.

        If this process holds the lock, its node is busy or still starting. If its attempt to host has failed, that
        failure is the reason. In all other cases, `_host` has the error.
        """
        host = self._host
        if not isinstance(host, _OwnAttempt) or not host.run.is_ours:
            return host.timeout_refusal
        run = host.run
        is_running = run.refusal is None
        if is_running and host.disk.has_locked:
            state = "is busy" if run.is_ready else f"is still starting ({slow_start_advice(self._folder)})"
            return _retryable(NO_HOST, f"this process hosts the bank in {self._folder}, which {state}")
        if isinstance(run.failure, NodeError):
            return _retryable(run.failure.reason, str(run.failure))
        return host.timeout_refusal

    # Callers of the following methods hold `forks.guard`.

    def _known_bank(self) -> KnownBank:
        """Return the bank that this node has opened. Raises Unavailable if there is none."""
        self.check()
        if not isinstance(self._bank, KnownBank):
            raise Unavailable(_retryable(NO_HOST, f"the bank in {self._folder} is still being opened"))
        return self._bank

    def _live_run(self) -> Run | None:
        """Return the run of this process that is starting or serving, if any. A forked child has none."""
        if isinstance(self._host, _OwnAttempt) and self._host.run.refusal is None:
            return self._host.run
        return None

    def _switch_to_other_host(self) -> socket | None:
        """Connect to the process that listens, and note it as the host. Return None if no process listens.

        Raises:
          Unavailable: the socket takes no connection.
        """
        try:
            connection = dial_host(self._folder)
        except BlockingIOError:  # The host is alive and holds the lock, so a takeover would fail.
            self._host = _other_host(self._folder)
            raise Unavailable(self._host.timeout_refusal) from None
        except OSError as error:
            raise Unavailable(_not_retryable(_cannot_connect(self._folder, error))) from error
        if connection is not None:
            self._host = _other_host(self._folder)
        return connection

    def _raise_recent_failure(self) -> None:
        """Raise Unavailable if this process failed to start the node less than FAILURE_KEPT_S ago.

        Without this pause, each call would read a damaged bank again and again, until its time runs out. An attempt
        that has only lost the race for the lock does not count.
        """
        if not isinstance(self._host, _OwnAttempt) or not self._host.run.is_ours:
            return
        run = self._host.run
        has_failed_to_start = run.failure is not None and not run.is_ready
        has_lost_the_race = isinstance(run.failure, _ANOTHER_MUST_HOST)
        is_recent = real_monotonic() < run.ended_at + FAILURE_KEPT_S
        if has_failed_to_start and not has_lost_the_race and is_recent:
            assert run.refusal is not None, "a run that has ended says why"
            raise Unavailable(run.refusal)

    def _take_over(self, bank: KnownBank) -> Run:
        """Begin to host the known bank. Raises Unavailable if this process cannot, so the call waits for another."""
        try:
            return self._start_hosting(bank.identity, known=bank)
        except (RuntimeError, SystemRefused, CannotEmbed) as error:  # No thread can be started, or uWSGI would hang.
            self._host = _NoHost(_retryable(NO_HOST, f"this process cannot take over {self._folder}: {error}"))
            raise Unavailable(self._host.timeout_refusal) from error

    def _start_hosting(self, identity: Identity | None, known: KnownBank | None) -> Run:
        """Start a node, which competes for the lock. If `known` is given, the node opens only that bank."""
        disk = HostDisk(known, may_create=self._may_create)
        run = Run(
            self._configure(identity),
            self._folder,
            listens=self._listens,
            clock_ns=self.clock_ns,
            disk=disk,
            backup_wait=self.backup_wait,
            archive=self.archive,
        )
        # The run is stored before it starts. Otherwise Ctrl-C could leave a node that `stop` does not find.
        self._host = _OwnAttempt(run, disk, self.explain_silence())
        try:
            run.start()
        except BaseException:  # Without its thread, the attempt would never end, and no other one would begin.
            run.stop()
            raise
        return run


def _require_in_place(bank: KnownBank) -> None:
    """Raise Unavailable if the folder was deleted, moved or replaced since the bank was opened."""
    try:
        bank.require_in_place()
    except NodeError as error:
        raise Unavailable(_not_retryable(error)) from error


def _no_host_yet(folder: Path) -> _NoHost:
    return _NoHost(_retryable(NO_HOST, f"no process has answered for the bank in {folder}"))


def _other_host(folder: Path) -> _OtherHost:
    name = f"the process with pid {pid_in(folder / LOCK)}, which hosts {folder}"
    advice = f"if that process is stopped, continue it or end it; {slow_start_advice(folder)}"
    return _OtherHost(name, _retryable(NO_HOST, f"{name}, does not answer ({advice})"))


def _cannot_connect(folder: Path, error: OSError) -> DataDirUnusable:
    return DataDirUnusable(f"cannot connect to {folder / SOCKET}: {explain(error)}")


def _retryable(reason: str, message: str) -> Refusal:
    return Refusal(Code.UNAVAILABLE, reason, message, retryable=True)


def _not_retryable(error: NodeError) -> Refusal:
    return Refusal(Code.UNAVAILABLE, error.reason, str(error))
