"""The context of one command: its options, printer and client, and the time that is left.

`cli` creates one `CommandContext`, and passes it to the command's function. Its client connects to a cluster, or, with
--data, to an embedded bank in a local folder.
"""

import os
import re
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import cached_property
from pathlib import Path
from threading import Lock, Timer
from typing import TYPE_CHECKING, Final, Self

import attrs

from bankctl.errors import CommandFailed, Failure, OutOfTime, Reached, exit_code, failure_of, usage
from bankctl.parsing.global_flags import TOKEN_VARIABLE, Options
from bankctl.parsing.invocation import Invocation
from bankctl.printing.output import Host, Listing, Printer, Record
from bankctl.session import contexts
from bankctl.session.contexts import Target
from bankd.base.system.file_errors import open_secret
from bankd.core.ledger.queries import PAGE_RECORDS_MAX
from bankd.errors import WAITING_REASONS, BankError, Code, Exit, NotAllowed, OutcomeUnknown
from bankd.types import LINEARIZABLE, ReadMode

if TYPE_CHECKING:
    from bankd.client import SyncBankClient
    from bankd.embedded.shared import SharedNode


EXPLAIN_AFTER_S: Final = 1.0  # when to tell the user why a call is slow; a normal election can take this long
TOKEN_CHARS_MAX: Final = 1000
TOKEN_LINE_CHARS_MAX: Final = TOKEN_CHARS_MAX + len("\r\n")
TOKEN_START: Final = "bank_"  # how every token from `bankd token add` begins
# After these errors, a note names the saved context, because its addresses or token may be wrong.
EXITS_THAT_NAME_CONTEXT: Final = frozenset({Exit.UNAVAILABLE, Exit.NOT_ALLOWED})
ASK_S_MAX: Final = 1.0  # the timeout of the Explainer's status request to each node
LOOK_UP_S: Final = 30.0  # the default timeout of one query; long enough for several failovers
HISTORY_S: Final = 60.0  # the default timeout of a history page; the first takes some seconds per million transfers
PAGE_ROWS: Final = PAGE_RECORDS_MAX  # the most accounts, transfers or changes that a node lists in one answer
QUORUM_S: Final = 5.0  # for a quorum to answer: an election takes 1 to 2 s

# The writes with which a bank can begin. Only these turn an empty folder into a new bank.
FIRST_WRITES: Final = frozenset(
    {"account create", "account import", "bench run", "cluster upgrade", "currency add", "submit"}
)


def may_create_bank(invocation: Invocation) -> bool:
    """Return whether this command may make a new bank in the folder of --data.

    Most commands may not, because an empty folder can be a volume that is not mounted. A backup or an audit would then
    succeed on a new, empty bank. A payment would be refused, but would leave that bank for the next backup to copy.
    """
    return invocation.command.typed in FIRST_WRITES and not invocation.values.get("dry_run")


class CommandContext:
    """The options, printer and client of one command. The client is created on first use, and closed on exit.

    A command that writes records its progress in `reached`, for example that a transfer was sent. If anything cuts the
    command short, the error reports that progress.

    `may_create` allows a new bank in an empty --data folder. `needs_leader` is false for a stale read, so that a slow
    call is not blamed on a missing leader. With `reads_stale`, no read waits for the archive of the --data folder.
    """

    def __init__(
        self,
        options: Options,
        printer: Printer,
        *,
        may_create: bool = False,
        needs_leader: bool = True,
        reads_stale: bool = False,
    ) -> None:
        self.options = options
        self.printer = printer
        self._may_create = may_create
        self._needs_leader = needs_leader
        self._reads_stale = reads_stale
        self.reached: Reached | None = None  # the progress of the writes so far; None if there is none to report
        self._bank: SyncBankClient | None = None
        self._node: SharedNode | None = None  # the embedded node, with --data
        self._explainer: Explainer | None = None
        self._context_in_use = ""  # the name of the saved context, once `target` has used one
        self._started_at = time.monotonic()

    def __enter__(self) -> Self:
        self._started_at = time.monotonic()
        return self

    def __exit__(self, kind: object, error: object, trace: object) -> None:
        if self._context_in_use and isinstance(error, BankError) and exit_code(error) in EXITS_THAT_NAME_CONTEXT:
            self.printer.note(f"context {self._context_in_use} was used (bankctl context list shows it)")
        self.stop_explaining()
        if self._bank is not None:
            self._bank.close()
        self.close_folder()

    def close_folder(self) -> None:
        """Stop using the folder of --data, whose clients must be closed. The next client opens it again."""
        if self._node is not None:
            self._node.close()
            self._node = None

    def stop_explaining(self) -> None:
        """Stop the Explainer, so that it prints no note about a slow call."""
        if self._explainer is not None:
            self._explainer.stop()

    @property
    def bank(self) -> "SyncBankClient":
        """The blocking client of this command."""
        if self._bank is None:
            from bankd.client import SyncBankClient  # This import is half of the startup time. `version` avoids it.

            self._bank = self.make_client(SyncBankClient)
            if self.printer.takes_notes and self._node is None:
                self._explainer = Explainer(
                    self._bank, self.target.endpoints, self.options.timeout, self.printer, self._needs_leader
                )
        return self._bank

    @property
    def environ(self) -> Mapping[str, str]:
        return self.printer.host.environ

    @cached_property
    def target(self) -> Target:
        """The cluster that this command connects to, and the user's credentials.

        Flags and variables come first, then the context in use.

        Raises CommandFailed (usage): there is no such context, a variable contradicts it, or a file of a token or of
        contexts cannot be used.
        """
        given = self.given_target()
        saved = contexts.load(self.environ)
        name = self.options.context or saved.in_use
        saved_target = saved.find(name)
        if saved_target is None:
            return given
        if self.options.context and self.options.has_exported_endpoints:
            _require_same_endpoints(name, saved_target, given)
        self._context_in_use = name
        self.printer.detail(f"context {name}")
        given_fields = self.options.given | ({"token"} if given.token else set())
        return given.completed(given_fields, saved_target)

    def given_target(self) -> Target:
        """Return the target that flags and environment variables name, without any context."""
        options = self.options
        try:
            token = options.token and parse_token(options.token, TOKEN_VARIABLE)
            if not token and options.token_file:
                token = read_token(options.token_file, self.printer.host)
        except ValueError as error:
            raise usage(str(error), "correct --token-file") from None
        tls_files = options.ca, options.certificate, options.key
        return Target(options.endpoints, options.cluster, *tls_files, token=token, id_prefix=options.id_prefix)

    @property
    def id_prefix(self) -> str:
        """What the ids that this command makes begin with. Raises as `target` does."""
        return self.target.id_prefix if self.options.data is None else self.options.id_prefix

    def make_client[T](self, client_class: Callable[..., T], **arguments: object) -> T:
        """Make a client for the cluster of this command. Raises CommandFailed (usage): a certificate cannot be used."""
        if self.options.data is None:
            return make_client(self.target, client_class, **arguments)  # the module's function, not this method
        with self.clock_stopped():
            node = self._node or self._open_folder(self.options.data)
        return client_class(node.address, local_node=node, id_prefix=self.id_prefix, **arguments)

    def _open_folder(self, folder: str) -> "SharedNode":
        """Open the embedded bank of --data in shared mode. Raises NodeError, or CommandFailed (usage)."""
        if not os.path.isdir(folder):  # A mistyped name must not become a new bank.
            raise usage(f"there is no folder {folder}", "correct --data; for a new bank, make an empty folder first")
        from bankd.client.toolkit.options import TIMEOUT_S
        from bankd.embedded import make_shared_node
        from bankd.embedded.environment import lacks_bank

        timeout_s = self.options.timeout or TIMEOUT_S
        try:
            self._node = node = make_shared_node(
                os.path.abspath(folder), cluster=self.options.cluster, timeout_s=timeout_s, create=self._may_create
            )
        except ValueError as error:
            raise usage(str(error), "correct --cluster") from None
        if not self._may_create and lacks_bank(Path(folder)):
            advice = "correct --data, or mount its volume; `account create` or `currency add` begins a new bank"
            raise usage(f"there is no bank in {folder}", advice)
        node.backup_wait = not self.options.no_backup_wait
        node.reads_stale = self._reads_stale
        node.open()
        return node

    def end_writes(self) -> bool:
        """End the writes of a bank of --data that stops with this command. Return whether there is one."""
        return self._node is not None and self._node.end_writes()

    def left_s(self) -> float | None:
        """Return the seconds left of --timeout. None means no overall limit, so each call uses the client's default.

        Raises OutOfTime if the timeout has expired.
        """
        if self.options.timeout is None:
            return None
        left_s = self.options.timeout - (time.monotonic() - self._started_at)
        if left_s <= 0.0:
            raise self.out_of_time()
        return left_s

    @contextmanager
    def clock_stopped(self) -> Iterator[None]:
        """Exclude the block from --timeout, such as a wait for the user or the opening of a folder."""
        stopped_at = time.monotonic()
        yield
        self._started_at += time.monotonic() - stopped_at

    def at_most_s(self, limit_s: float) -> float:
        """Return `limit_s`, or what is left of --timeout if that is less. Raises as `left_s` does."""
        return min(self.left_s() or limit_s, limit_s)

    def has_time(self, seconds: float) -> bool:
        """Return whether more than `seconds` are left of --timeout."""
        return self.options.timeout is None or time.monotonic() - self._started_at + seconds < self.options.timeout

    def last_index(self, limit_s: float = LOOK_UP_S, read: ReadMode = LINEARIZABLE) -> int:
        """Make a minimal read, and return the log index at which it was answered.

        The index of a linearizable read covers every write that was acknowledged before the call.

        Raises BankError: no quorum answers.
        """
        return self.bank.list_accounts(limit=1, read=read, timeout_s=self.at_most_s(limit_s)).index

    def out_of_time(self) -> OutOfTime:
        message = f"the command did not end within {self.options.timeout:g} s"
        hint = "give it more with --timeout"
        return OutOfTime(
            Failure(Exit.UNAVAILABLE, Code.DEADLINE_EXCEEDED, "DEADLINE_EXCEEDED", message, hint, retryable=True)
        )

    @contextmanager
    def writing(self, what: str, *, resume_hint: str, metadata: Mapping[str, str]) -> Iterator[None]:
        """Wrap a write whose response may be lost. `resume_hint` is the advice for that case.

        If the command is cut short from here on, the outcome is unknown. The failure then has `metadata`.
        """
        self.reached = sent = Reached(f"{what} was sent, and its outcome is unknown", resume_hint, metadata)
        try:
            yield
        except (BankError, OutOfTime) as error:
            if self.reached is not sent:  # The command has recorded newer progress, which the error must keep.
                raise
            self.reached = None  # the error says whether the write may have taken effect
            if isinstance(error, OutcomeUnknown):
                raise CommandFailed(attrs.evolve(failure_of(error), hint=sent.resume_hint)) from None
            raise

    def conclude(self, result: Record | Listing) -> None:
        """Print the result of a command whose writes are complete. If stdout fails, the error has the result."""
        summary = result if isinstance(result, Record) else result.head
        assert summary is not None, "the result of a write has a head"
        self.reached = Reached(f"the command is complete: {summary.text}", "do not run it again")
        if isinstance(result, Record):
            self.printer.record(result)
        else:
            self.printer.listing(result)


def make_client[T](target: Target, client_class: Callable[..., T], **arguments: object) -> T:
    """Create a client for the target. Raises CommandFailed (usage): a certificate cannot be used."""
    files = {name: getattr(target, name) or None for name in ("ca", "certificate", "key")}
    try:
        return client_class(
            target.endpoints,
            cluster=target.cluster,
            token=target.token,
            id_prefix=target.id_prefix,
            **files,
            **arguments,
        )
    except ValueError as error:
        raise usage(str(error), "correct --ca, --certificate, --key and --token-file, or the context") from None


def read_token(path: str, host: Host) -> str:
    """Return the token in a file; "-" asks for it on a terminal, and otherwise reads a line of stdin.

    Raises ValueError: there is none, or all users can read the file.
    """
    if path == "-":
        return parse_token(ask_token(host), "stdin")
    if path.startswith(TOKEN_START):  # not shown: error messages end up in logs
        raise ValueError(f"--token-file takes the name of a file, and was given a token (put it into {TOKEN_VARIABLE})")
    try:
        with open_secret(path) as file:
            return parse_token(file.read(TOKEN_LINE_CHARS_MAX), path)
    except OSError as error:
        raise ValueError(f"{path} cannot be read: {error.strerror}") from None
    except UnicodeDecodeError:
        raise ValueError(f"{path} holds no token") from None


def ask_token(host: Host) -> str:
    if not host.stdin.isatty():
        return host.stdin.readline(TOKEN_LINE_CHARS_MAX).decode("ascii", errors="replace")
    from getpass import getpass

    try:
        return getpass("Token: ", host.stderr)
    except EOFError:
        return ""


def parse_token(text: str, origin: str) -> str:
    """Return a token without surrounding whitespace. Raises ValueError, which names `origin` but never the text."""
    token = text.strip()
    # `[!-~]` is any printable ASCII character except the space.
    if not token or len(token) > TOKEN_CHARS_MAX or not re.fullmatch(r"[!-~]+", token):
        raise ValueError(f"{origin} holds no token")
    return token


class Explainer:
    """Tells the user why a command is still waiting after EXPLAIN_AFTER_S, for example that there is no leader.

    It queries the status of the nodes in a background thread, over separate connections.
    """

    def __init__(
        self,
        bank: "SyncBankClient",
        endpoints: Sequence[str],
        limit_s: float | None,
        printer: Printer,
        needs_leader: bool,
    ) -> None:
        self._bank = bank
        self._endpoints = endpoints
        self._limit_s = limit_s
        self._printer = printer
        self._needs_leader = needs_leader
        self._lock = Lock()  # a thread that prints while the interpreter ends would abort it
        self._is_over = False
        self._timer = Timer(EXPLAIN_AFTER_S, self._explain_wait)
        self._timer.daemon = True
        self._timer.start()

    def stop(self) -> None:
        """The command ends: print nothing from here on."""
        self._timer.cancel()
        with self._lock:
            self._is_over = True

    def _explain_wait(self) -> None:
        trouble = self._find_trouble()
        limit = "" if self._limit_s is None else f", for {self._limit_s:g} s at most"
        with self._lock:
            if trouble and not self._is_over:
                self._printer.note(f"{trouble}: waiting{limit}")

    def _find_trouble(self) -> str:
        """Return why the cluster cannot serve the command, or "" if a node can and the call is merely slow."""
        trouble = ""
        for endpoint in self._endpoints:
            try:
                status = self._bank.cluster.node_status(endpoint, timeout_s=ASK_S_MAX)
                if status.leader_id or not self._needs_leader:
                    return ""
                trouble = "the nodes have no leader yet"
            except NotAllowed as error:
                trouble = f"this caller is refused ({error})"
            except BankError as error:
                # The message of a node without data is long, and the command's error will show it.
                why = f"{endpoint} has no data" if error.reason in WAITING_REASONS else error
                trouble = trouble or f"no node answers yet ({why})"
        return trouble


class Stopwatch:
    """Measures the time since its creation. Create it after the client, whose import takes longer than most calls."""

    def __init__(self) -> None:
        self._started_ns = time.perf_counter_ns()

    def __str__(self) -> str:
        return f"{(time.perf_counter_ns() - self._started_ns) / 1_000_000:.1f} ms"


def _require_same_endpoints(name: str, saved: Target, given: Target) -> None:
    """Refuse `--context staging` in a shell that has exported the addresses of production."""
    if not {*given.endpoints} <= {*saved.endpoints}:
        raise usage(
            f"the context {name} is at {','.join(saved.endpoints)}, "
            f"but BANKCTL_ENDPOINTS has {','.join(given.endpoints)}",
            "nothing was sent; unset that variable, or choose the addresses with --endpoints",
        )
