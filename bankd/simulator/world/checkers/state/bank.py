"""The reference bank of a run, which applies the committed log (`commits`).

The other checkers compare the states and answers of nodes with this bank. While it applies entries, it also covers
these rules of docs/reference/rules.md:

- K15: the timestamps of entries must strictly increase.
- No entry may have an invalid transaction.
"""

from bisect import bisect_right
from typing import NamedTuple

from bankd.core.ledger.commands import Command, Malformed, Outcome, SubmitTransactions
from bankd.core.raft.messages import Entry, EntryType
from bankd.simulator.reference.bank import ReferenceBank
from bankd.simulator.reference.reads import BankAt
from bankd.simulator.reference.validity import broken_rule
from bankd.simulator.world.checkers.records import Violation
from bankd.simulator.world.plans.plan import NEW_VERSION
from bankd.types import LogIndex
from bankd.wire.entries import decode_batch


class Counts(NamedTuple):
    """The size of the bank after one log entry."""

    rows: int = 0  # records in the history
    requests: int = 0  # recorded requests to open an account
    accounts: int = 0
    holds_open: int = 0
    holds_placed: int = 0
    holds_due: int = 0  # open holds whose expiry time has come


class Bank(ReferenceBank):
    def __init__(self) -> None:
        super().__init__()
        self.outcomes: dict[LogIndex, list[Outcome]] = {}  # of entries with commands
        self.commands_bytes = [0]  # by index: the total size of the commands in all entries up to that one
        self.counts = [Counts()]  # by index
        self._configurations: list[Entry] = []
        self._last_read: tuple[LogIndex, BankAt] | None = None

    def at(self, index: LogIndex) -> BankAt:
        """Return the bank as of `index`. The last result is cached, as most nodes are checked at the same index."""
        if self._last_read is None or self._last_read[0] != index:
            self._last_read = index, BankAt(self, index)
        return self._last_read[1]

    def apply(self, entry: Entry) -> None:
        """Apply the next committed entry. Raises UnknownEntryVersion, as every node would (K14)."""
        size = len(entry.body) if entry.type is EntryType.COMMANDS else 0
        self.commands_bytes.append(self.commands_bytes[-1] + size)
        if entry.type is EntryType.CONFIG:
            self._configurations.append(entry)
        if entry.type is EntryType.COMMANDS:
            self._apply_commands(entry)
        holds = self.books.holds.values()
        due = sum(hold.is_due(self.time_ns) for hold in holds)
        accounts = len(self.accounts) - 1  # without the system account `@opening`
        self.counts.append(Counts(len(self.history), len(self.requests), accounts, len(holds), self.holds_placed, due))

    def _apply_commands(self, entry: Entry) -> None:
        batch = decode_batch(entry.body, NEW_VERSION)
        if batch.time_ns <= self.time_ns:
            raise Violation("K15", f"entry {entry.index} is stamped {batch.time_ns}, not after {self.time_ns}")
        self.begin_entry(entry.index, batch.time_ns)
        self.outcomes[entry.index] = [self._decide_logged(command) for command in batch.commands]

    def _decide_logged(self, command: Command) -> Outcome:
        outcome = self.decide(command)
        if isinstance(command, SubmitTransactions) and isinstance(outcome, Malformed):
            invalid = next(filter(broken_rule, command.transactions))
            text = f"entry {self.index} has a transaction that is invalid: {invalid}"
            raise Violation(broken_rule(invalid) or "", text)
        return outcome

    def configuration(self, index: LogIndex) -> bytes:
        """Return the newest configuration up to `index`, as it was written."""
        count = bisect_right(self._configurations, index, key=lambda entry: entry.index)
        return self._configurations[count - 1].body if count else b""
