"""What the comparison needs of each system: servers of its own, and a function for each kind of work that it can do."""

import os
import pwd
import re
import resource
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final, Protocol

import attrs

ACCOUNTS: Final = 100_000
START_S_MAX: Final = 60.0
STOP_S_MAX: Final = 10.0
POLL_S: Final = 0.05


class SystemFailed(Exception):
    """A system is missing or broken. The others go on without it."""


@attrs.frozen
class Measured:
    """`value` is in the unit of its row: operations per second, or milliseconds.

    CPU time is that of one operation.
    """

    value: float
    client_us: float | None = None
    servers_us: float | None = None


class System(Protocol):
    """`works` has a function for each row of the table that the system takes part in,
    which gets the seconds that it may take.
    """

    @property
    def description(self) -> str:
        """Its version, and the clients that it was measured with."""

    @property
    def works(self) -> Mapping[str, Callable[[int], Measured]]: ...


class Meter:
    """CPU time from now on, of the servers and of a client, which is this process unless told otherwise."""

    def __init__(
        self, servers_cpu_s: Callable[[], float], client_cpu_s: Callable[[], float] = time.process_time
    ) -> None:
        self._servers_cpu_s, self._client_cpu_s = servers_cpu_s, client_cpu_s
        self._servers_before_s, self._client_before_s = servers_cpu_s(), client_cpu_s()

    def measured(self, operations: int, value: float, client_s: float | None = None) -> Measured:
        """`client_s` is for clients that have measured themselves."""
        if not operations:
            raise SystemFailed("not one operation succeeded")
        if client_s is None:
            client_s = self._client_cpu_s() - self._client_before_s
        servers_s = self._servers_cpu_s() - self._servers_before_s
        return Measured(value, client_s / operations * 1e6, servers_s / operations * 1e6)


def children_cpu_s() -> float:
    """What all programs have used that this one has started, and that have ended."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


@contextmanager
def servers_directory() -> Iterator[Path]:
    """Yield a temporary folder. From now on SIGTERM and SIGHUP act as Ctrl-C does, so that no server is left."""
    for number in signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda _number, _frame: signal.raise_signal(signal.SIGINT))
    with tempfile.TemporaryDirectory(prefix="bank-bench-", dir=os.environ.get("BENCH_DIR")) as name:
        Path(name).chmod(0o711)  # PostgreSQL has its folder inside, and another user
        yield Path(name)


@attrs.frozen
class Host:
    """Where a server runs. `prefix` is a command that runs another command there."""

    address: str
    prefix: tuple[str, ...] = ()


LOOPBACK: Final = Host("127.0.0.1")


@attrs.define
class Server:
    """One process of a peer. `user` is whose rights it has: None for our own."""

    name: str
    arguments: Sequence[str | Path]
    directory: Path
    user: str | None = None
    stop_signal: signal.Signals = signal.SIGTERM
    host: Host = LOOPBACK
    _popen: subprocess.Popen[bytes] | None = None

    @property
    def pid(self) -> int:
        assert self._popen is not None, f"{self.name} was never started"
        return self._popen.pid

    def start(self) -> None:
        with self._log_path.open("ab") as log:
            self._popen = subprocess.Popen(
                [*self.host.prefix, *as_user(self.user), *self.arguments],
                cwd=self.directory,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,  # Ctrl-C ends the benchmark, which then stops its servers
            )

    def wait_until(self, ready: Callable[[], bool]) -> None:
        """Raises SystemFailed: the server ended, or it is not ready in time."""
        assert self._popen is not None, f"{self.name} was never started"
        deadline = time.monotonic() + START_S_MAX
        while not ready():
            if self._popen.poll() is not None or time.monotonic() > deadline:
                raise SystemFailed(f"{self.name} does not start: {first_error(self._log_path.read_text())}")
            time.sleep(POLL_S)

    def kill(self) -> None:
        self._end(signal.SIGKILL)

    def stop(self) -> None:
        self._end(self.stop_signal)

    def _end(self, number: signal.Signals) -> None:
        if self._popen is None or self._popen.poll() is not None:
            return
        self._popen.send_signal(number)
        try:
            self._popen.wait(STOP_S_MAX)
        except subprocess.TimeoutExpired:
            self._popen.kill()
            self._popen.wait()

    @property
    def _log_path(self) -> Path:
        return self.directory / f"{self.name}.log"


def as_user(user: str | None) -> list[str]:
    """Return the prefix that runs a command as a user. It can follow the prefix of a host, which needs root."""
    if user is None:
        return []
    return ["setpriv", f"--reuid={user}", f"--regid={pwd.getpwnam(user).pw_gid}", "--clear-groups"]


def run(arguments: Sequence[str | Path], *, user: str | None = None, directory: Path, text: str = "") -> str:
    """Run a program to its end and return what it printed.

    Raises:
      SystemFailed: it failed, with the first error that it wrote to stderr.
    """
    done = subprocess.run(
        [*as_user(user), *arguments], input=text, capture_output=True, text=True, cwd=directory, check=False
    )
    if done.returncode:
        raise SystemFailed(f"{Path(arguments[0]).name} failed: {first_error(done.stderr)}")
    return done.stdout


def first_error(log: str) -> str:
    """The first line that speaks of an error, or else the last one."""
    lines = log.strip().splitlines() or ["it says nothing"]
    return next((line for line in lines if re.search("error|fatal", line, re.IGNORECASE)), lines[-1])
