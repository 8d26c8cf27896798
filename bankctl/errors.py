"""The errors of bankctl: message, hint and exit code.

A command raises `CommandFailed` with a `Failure`, and `cli` prints it. `failure_of` makes a Failure from an error of
the client. The message says what happened, the hint what to do next.

A command that writes records its progress as a `Reached` in its context. If the command is interrupted, the error
message includes that progress.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from typing import Final

import attrs

from bankd import errors
from bankd.base.extras import install_command
from bankd.base.text.refusal_text import text_of
from bankd.base.text.shell import shell_command
from bankd.base.text.units import format_money
from bankd.errors import BankError, Code, Exit, FileUnusable, NodeError, Refusal
from bankd.types import DEFAULT_CURRENCY, REVERSALS_MAX

NOTHING_CHANGED: Final = "nothing was changed"
EXTRAS: Final = {  # the packages that each extra installs
    "parquet": ("pyarrow",),
    "webhooks": ("httpx2", "standardwebhooks"),
    "xlsx": ("openpyxl",),
}


@attrs.frozen
class Failure:
    """An error as bankctl reports it, in text or in JSON."""

    exit: Exit  # the exit code of the process
    code: Code  # the gRPC-style status code
    reason: str  # the stable name of the error, for scripts, such as NO_LEADER
    message: str  # what happened
    hint: str = ""  # what to do next
    retryable: bool = False
    metadata: Mapping[str, str] = attrs.field(factory=dict)

    @property
    def sentence(self) -> str:
        """The full text of the error: the message, and the hint in parentheses."""
        return f"{self.message} ({self.hint})" if self.hint else self.message

    def as_json(self) -> dict[str, object]:
        """The shape promised for `-o json`."""
        return BankError(Refusal(self.code, self.reason, self.sentence, self.retryable, self.metadata)).to_dict()


@attrs.frozen
class Hint:
    """The standard advice for a kind of error. `changed_nothing` says that the failed call has had no effect."""

    advice: str = ""
    changed_nothing: bool = False

    def text(self, *, has_written: bool = False) -> str:
        """Return the hint. If the command `has_written` before the failed call, it may have changed something."""
        reassurance = NOTHING_CHANGED if self.changed_nothing and not has_written else ""
        return "; ".join(filter(None, (reassurance, self.advice)))


@attrs.frozen
class Reached:
    """How far the writes of a command have come. The error of an interrupted command includes this."""

    done: str  # the progress so far, such as "transfer t-1 was sent, and its outcome is unknown"
    resume_hint: str  # how to continue safely, such as "run the same command again"
    # Identifies a write that has no response yet, as in {"client_tx_id": "t-1"}. Empty if no write is in flight.
    in_doubt: Mapping[str, str] = attrs.field(factory=dict)

    def added_to(self, failure: Failure) -> Failure:
        """Return the failure with this progress added."""
        hint = "; ".join(filter(None, (failure.hint, self.resume_hint)))
        metadata = {**self.in_doubt, **failure.metadata}
        return attrs.evolve(failure, message=f"{failure.message}; {self.done}", hint=hint, metadata=metadata)


class CommandFailed(Exception):
    """Ends the command. Raised by commands and the parser, caught in `cli.run` alone."""

    def __init__(self, failure: Failure) -> None:
        super().__init__(failure.message)
        self.failure = failure


class OutOfTime(CommandFailed):
    """--timeout has expired. `failure_of_exception` adds the command's progress to the message."""


# All exceptions that can end a command and are not bugs.
EXPECTED_ERRORS: Final = (KeyboardInterrupt, CommandFailed, BankError, NodeError, OSError, MemoryError)


def usage(message: str, hint: str = "see bankctl --help") -> CommandFailed:
    """Return the error for an invalid command line. Nothing was sent."""
    return CommandFailed(Failure(Exit.USAGE, Code.INVALID_ARGUMENT, "USAGE", message, hint))


@contextmanager
def needing_extra(extra: str, what: str) -> Iterator[None]:
    """Wrap the imports of an optional dependency. Raises CommandFailed (usage) if the extra is not installed."""
    try:
        yield
    except ModuleNotFoundError as error:
        if (package := (error.name or "").partition(".")[0]) not in EXTRAS[extra]:
            raise
        raise usage(f"{what} needs the package {package}", install_command(extra)) from None


# Subclasses come first, because the first matching class gives the exit code.
EXITS: Final[tuple[tuple[type[BankError], Exit], ...]] = (
    (errors.InvalidArgument, Exit.USAGE),
    (errors.TransferRefused, Exit.REFUSED),
    (errors.AccountExists, Exit.REFUSED),
    (errors.NotATransfer, Exit.USAGE),
    (errors.NotFound, Exit.NOT_FOUND),
    (errors.NotAllowed, Exit.NOT_ALLOWED),
    (errors.IdConflict, Exit.ID_CONFLICT),
    (errors.OutcomeUnknown, Exit.OUTCOME_UNKNOWN),
    (errors.Unavailable, Exit.UNAVAILABLE),
    (errors.Overloaded, Exit.UNAVAILABLE),
    (errors.DeadlineExceeded, Exit.UNAVAILABLE),
)
# The exit codes of errors that match no class in EXITS, such as a node of the wrong cluster or of an old release.
EXITS_BY_CODE: Final[Mapping[Code, Exit]] = {
    Code.FAILED_PRECONDITION: Exit.UNAVAILABLE,
    Code.OUT_OF_RANGE: Exit.UNAVAILABLE,
    Code.UNIMPLEMENTED: Exit.UNAVAILABLE,
    Code.DATA_LOSS: Exit.UNHEALTHY,
}


def exit_code(error: BankError) -> Exit:
    fallback = EXITS_BY_CODE.get(error.code, Exit.INTERNAL)
    return next((exit_ for error_class, exit_ in EXITS if isinstance(error, error_class)), fallback)


# The reasons with which a bank that has `backup_wait` refuses a call.
BACKUP_REASONS: Final = ("NO_BACKUP", "BACKUP_BEHIND", "BANK_REPLACED", "ARCHIVE_FORKED")
# What to do next, by reason.
HINTS_BY_REASON: Final[Mapping[str, Hint]] = {
    "CHANGE_IN_PROGRESS": Hint("wait for it; if it does not end, bankctl cluster status shows which node is missing"),
    "CLUSTER_VERSION_TOO_LOW": Hint("leave it out, or have an operator upgrade the cluster"),
    "DISK_FULL": Hint(
        "free disk space on that node, or make another node the leader: bankctl cluster transfer-leader",
        changed_nothing=True,
    ),
    "FOLDER_IS_SHARED": Hint(changed_nothing=True),
    "FOLDER_WAITS_FOR_BACKUP": Hint(changed_nothing=True),
    "FORMER_MEMBER": Hint("stop the node, empty its data directory, and start it again"),
    "HISTORY_DAMAGED": Hint(
        "try again, or see bankctl cluster health: it names the file, to copy from a backup if no node has it",
        changed_nothing=True,
    ),
    # A target that was too slow may still campaign, so this hint does not say that nothing was changed.
    "LEADERSHIP_NOT_MOVED": Hint("bankctl cluster status shows which nodes can lead"),
    "MEMBER_NOT_CONNECTED": Hint("start it, or remove it: bankctl cluster remove-node", changed_nothing=True),
    "NODE_NOT_SEEN": Hint(
        "start it with cluster.join = any node of the cluster; bankctl cluster members lists the known nodes"
    ),
    "NOT_OWNER": Hint(changed_nothing=True),  # The node's message names the ways through.
    "NO_ENDPOINT": Hint(
        "check --endpoints, start a node with bankd serve, or name an embedded bank with --data FOLDER",
        changed_nothing=True,
    ),
    "NO_HOST": Hint(changed_nothing=True),
    "NO_LEADER": Hint("bankctl cluster status shows which nodes are missing", changed_nothing=True),
    "NO_VOTER_LEFT": Hint("add another node first"),
    "ONLY_LEARNS": Hint('set node.role = "voter" there, and start it again'),
    "OPPOSITE_WANTED": Hint(
        "another operator requested the opposite: agree on one change; bankctl cluster status shows the members"
    ),
    "OUT_OF_MEMORY": Hint("bankctl cluster health shows what each node has left", changed_nothing=True),
    "PERMISSION_DENIED": Hint("bankd token list shows what each caller may do", changed_nothing=True),
    "POSITION_UNKNOWN": Hint("check --endpoints, and start after a position that belongs to this bank"),
    "PROGRAM_TOO_OLD": Hint("start it with a newer bankd", changed_nothing=True),
    "QUORUM_WOULD_BE_LOST": Hint("start the missing nodes, or remove them first"),
    "TLS_FAILED": Hint("check --endpoints, --ca and --cluster", changed_nothing=True),
    "TLS_REQUIRED": Hint("give the cluster's CA certificate with --ca, or use a context", changed_nothing=True),
    "TOKENS_UNREADABLE": Hint("bankctl cluster health names the nodes whose read hangs", changed_nothing=True),
    "UNAUTHENTICATED": Hint("give --token-file, BANKCTL_TOKEN, or --certificate and --key", changed_nothing=True),
    "VOTES_ALREADY": Hint("remove it first"),
    "WAITS_TO_BEGIN": Hint(changed_nothing=True),  # The node's message says what it waits for.
    "WAITS_TO_JOIN": Hint(changed_nothing=True),
}
# The fallback hints by exit code, for reasons that HINTS_BY_REASON lacks.
HINTS: Final[Mapping[Exit, Hint]] = {
    Exit.UNAVAILABLE: Hint("check --endpoints and --cluster, then try again", changed_nothing=True),
    Exit.NOT_ALLOWED: Hint("check your credentials"),
    Exit.ID_CONFLICT: Hint("the first outcome stands; use a new id"),
    Exit.INTERNAL: Hint("this is a bug in the server; please report it"),
}


def refusal(reason: str, message: str, hint: str = "") -> CommandFailed:
    """Return the error for a command that the cluster's state forbids. `hint` defaults to HINTS_BY_REASON."""
    hint = hint or HINTS_BY_REASON[reason].text()
    return CommandFailed(Failure(Exit.UNAVAILABLE, Code.FAILED_PRECONDITION, reason, message, hint))


def failure_of(
    error: BankError, exponent: int | None = None, noun: str = "transfer", *, has_written: bool = False
) -> Failure:
    """Convert a client error to a Failure.

    `exponent` gives the decimals of its amounts, and `noun` names what was sent. `has_written` says that earlier calls
    of the command may have changed something.
    """
    exit_ = exit_code(error)
    return Failure(
        exit=exit_,
        code=error.code,
        reason=error.reason,
        message=message_of(error, exponent),
        hint=hint_of(error, exit_, noun, has_written=has_written),
        retryable=error.retryable,
        metadata=error.metadata,
    )


def failure_of_file(error: NodeError) -> Failure:
    """Convert a local error, such as an unusable file, to a Failure. Its message already includes the advice."""
    code = Code.INVALID_ARGUMENT if error.exit_code is Exit.USAGE else Code.FAILED_PRECONDITION
    return Failure(error.exit_code, code, error.reason, str(error))


def message_of(error: BankError, exponent: int | None = None, funds_are: str = "") -> str:
    """Return the message of a client error, with its amounts as decimals.

    `exponent` is None if it is not known. `funds_are` follows the funds of a source, as in "ann has 5.00 available".
    """
    moment = text_of(error).moment
    metadata = error.metadata
    if isinstance(error, errors.UnknownCurrency) and "currency" in metadata:
        return f"the bank had no currency {metadata['currency']}"
    if exponent is None and "currency" in metadata:
        return str(error)  # The decimals are not known, and the client's own message says that it has minor units.
    money = partial(
        format_money,
        exponent=DEFAULT_CURRENCY.exponent if exponent is None else exponent,
        code=metadata.get("currency", ""),
    )
    # A tenant (a caller that may read only its own accounts) is not told the funds of other accounts.
    available = money(int(metadata["available"])) if "available" in metadata else "too little"
    if isinstance(error, errors.InsufficientFunds) and {"from", "needed"} <= metadata.keys():
        return f"{moment}{metadata['from']} has {available}{funds_are}, {money(error.needed)} needed"
    if isinstance(error, errors.CeilingExceeded) and {"to", "needed", "reverses"} <= metadata.keys():
        needed = money(int(metadata["needed"]))
        return f"{moment}{metadata['to']} has room for {available} below its ceiling, {needed} needed"
    # Only the ledger's refusals have "client_tx_id". "limit" means that the transfer has REVERSALS_MAX reversals.
    if isinstance(error, errors.InvalidReversal) and "client_tx_id" in metadata and "limit" not in metadata:
        if not error.left:
            return f"{moment}nothing of transfer {metadata['reverses']} could be reversed"
        left, needed = money(error.left), money(int(metadata["needed"]))
        return f"{moment}{left} of transfer {metadata['reverses']} is left to reverse, {needed} needed"
    return str(error)


def hint_of(error: BankError, code: Exit, noun: str, *, has_written: bool) -> str:
    """Return what the user should do next, or "". `noun` names what was sent, such as "transfer"."""
    tx_id = error.metadata.get("client_tx_id", "")
    if isinstance(error, errors.NotAllowed) and "advice" in error.metadata:  # from `cluster health` or `webhook`
        return error.metadata["advice"]
    if "id_prefix" in error.metadata:  # The caller may use only ids with this prefix.
        return "begin your own ids with that prefix, and give --id-prefix for the ids that bankctl generates"
    if error.metadata.get("needs") == "account":  # A tenant has asked for a list without naming one of its accounts.
        return "add an account, or a prefix if --help shows one; bankctl account list shows yours"
    if tx_id and isinstance(error, errors.InvalidReversal) and not error.left:
        causes = f"it was refused, is returned already, has {REVERSALS_MAX} reversals, or is a reversal itself"
        advice = "pay the rest back with bankctl transfer, and a new id" if "limit" in error.metadata else causes
        return f"{advice}; see: {shell_command('bankctl status', error.metadata['reverses'])}"
    if isinstance(error, errors.UnknownCurrency):
        see = "see bankctl currency list, and bankctl currency add"
        return f"{see}; the id {tx_id} is recorded as refused, so use a new id to try again" if tx_id else see
    if tx_id and isinstance(error, errors.HoldNotOpen):  # a new id would not help
        show = shell_command("bankctl hold show", error.metadata["hold"])
        return f"{noun} {tx_id} is recorded as refused; see: {show}"
    if tx_id and isinstance(error, errors.PeriodClosed):
        return f"{noun} {tx_id} is recorded as refused; use a new id, with a value date in an open period"
    if tx_id and isinstance(error, errors.AccountExpired):
        extend = how_to_extend(error.metadata["from"])
        return f"{noun} {tx_id} is recorded as refused, so use a new id to try again; {extend}"
    if tx_id and isinstance(error, errors.TransferRefused):
        return f"{noun} {tx_id} is recorded as refused; use a new id to try again"
    if isinstance(error, errors.IdConflict) and {"account", "initial_balance"} & set(error.differs):
        # The id was used to open an account. `bankctl status` does not find such an id, so do not suggest it.
        return "use a new id for another account"
    if tx_id and isinstance(error, errors.IdConflict):
        return (
            f"the first outcome stands, see: {shell_command('bankctl status', tx_id)}; use a new id for another {noun}"
        )
    if isinstance(error, errors.AccountExists) and "account" in error.metadata:
        return f"see: {shell_command('bankctl account show', error.metadata['account'])}"
    if error.reason in ("CLUSTER_VERSION_TOO_LOW", *BACKUP_REASONS):  # the node's message says what to do
        return ""
    return (HINTS_BY_REASON.get(error.reason) or HINTS.get(code, Hint())).text(has_written=has_written)


def how_to_extend(account: str) -> str:
    """Return the advice for a payment from an account that has expired."""
    update = shell_command("bankctl account update", account)
    return f"pay from another account, or ask a manager to extend this account's expiry: {update} --spend-until TIME"


def failure_of_exception(error: BaseException, reached: Reached | None) -> Failure:
    """Convert one of EXPECTED_ERRORS to a Failure. `reached` is None if the command has written nothing."""
    match error:
        case KeyboardInterrupt():
            reached = reached or Reached(NOTHING_CHANGED, "")
            reason = "OUTCOME_UNKNOWN" if reached.in_doubt else "INTERRUPTED"
            return Failure(
                Exit.INTERRUPTED, Code.CANCELLED, reason, reached.done, reached.resume_hint, metadata=reached.in_doubt
            )
        case OutOfTime():
            failure = error.failure
        case CommandFailed():  # Its message is complete, so no progress is added.
            return error.failure
        case BankError():
            failure = failure_of(error, has_written=reached is not None)
        case NodeError():  # its message is complete, too
            return failure_of_file(error)
        case MemoryError():
            error.__traceback__ = None  # Its frames hold the data that has filled the memory.
            advice = "raise the limit of its container or of ulimit, or use a machine with more"
            hint = Hint(advice, changed_nothing=True).text(has_written=reached is not None)
            message = "bankctl has run out of memory"
            failure = Failure(Exit.UNAVAILABLE, Code.RESOURCE_EXHAUSTED, "OUT_OF_MEMORY", message, hint)
        case OSError(filename=None):  # An error without a file name comes from writing to stdout.
            message = f"the result could not be written: {error.strerror}"
            hint = "" if reached else f"{NOTHING_CHANGED}; check where stdout goes, then try again"
            failure = Failure(Exit.USAGE, Code.INTERNAL, "OUTPUT_FAILED", message, hint)
        case _:
            assert isinstance(error, OSError)
            failure = failure_of_file(FileUnusable(f"{error.filename} cannot be used: {error.strerror}"))
    return reached.added_to(failure) if reached else failure


def opened_later(error: errors.AccountNotFound) -> CommandFailed:
    """Return the failure for an account that exists, but did not at the time in question."""
    return CommandFailed(attrs.evolve(failure_of(error), hint="for payments that were dated back, add --by value-date"))
