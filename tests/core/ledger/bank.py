"""Drive a real ledger in tests, in few words: entries get the next index and a stamp by themselves."""

from collections.abc import Iterable, Sequence

import attrs

from bankd.core.columns import to_columns
from bankd.core.ledger.commands import (
    AccountCreated,
    Command,
    CreateAccount,
    Malformed,
    Outcome,
    RequestConflict,
    RowDetail,
    SubmitTransfers,
    TransferRecord,
    TransfersDone,
)
from bankd.core.ledger.core import Ledger
from bankd.core.ledger.queries import BalanceFound, GetBalance, GetTransfer, NotFound, TransferFound
from bankd.core.ledger.restore import LedgerBuilder
from bankd.core.ledger.state.blocks import Block
from bankd.types import ROW_ID_CONFLICT, ROW_MALFORMED, AccountId, LogIndex, TimeNs, TransferStatus, TxId

# Transfer id, source, target, amount; and perhaps a memo, a reference, and the id of the transfer that it reverses.
Row = (
    tuple[str, str, str, int]
    | tuple[str, str, str, int, str]
    | tuple[str, str, str, int, str, str]
    | tuple[str, str, str, int, str, str, str]
)

TEXTS = ("memo", "reference", "reverses")
WORDS = {
    TransferStatus.COMMITTED_OK: "ok",
    TransferStatus.COMMITTED_INSUFFICIENT_FUNDS: "insufficient funds",
    TransferStatus.COMMITTED_INVALID_ACCOUNT: "invalid account",
    TransferStatus.COMMITTED_LIMIT_EXCEEDED: "limit exceeded",
    TransferStatus.COMMITTED_INVALID_REVERSAL: "invalid reversal",
    ROW_ID_CONFLICT: "conflict",
    ROW_MALFORMED: "malformed",
}


def batch(*rows: Row) -> SubmitTransfers:
    texts = [{name: text for name, text in zip(TEXTS, row[4:], strict=False) if text} for row in rows]
    return SubmitTransfers(
        [TxId(row[0]) for row in rows],
        [AccountId(row[1]) for row in rows],
        [AccountId(row[2]) for row in rows],
        [row[3] for row in rows],
        to_columns(texts),
    )


def create(account: str, initial: int = 0, request_id: str | None = None) -> CreateAccount:
    return CreateAccount(AccountId(account), initial, None if request_id is None else TxId(request_id))


def stamp(index: int) -> TimeNs:
    return TimeNs(1_000 * index)


def said(outcome: Outcome) -> list[str]:
    """What an outcome says, in words: one for each row, or one for the command."""
    match outcome:
        case AccountCreated(repeated=True):
            return [f"{word}, repeated" for word in said(attrs.evolve(outcome, repeated=False))]
        case AccountCreated(success=True):
            return ["created"]
        case AccountCreated(limit_exceeded=True):
            return ["limit exceeded"]
        case AccountCreated():
            return ["exists"]
        case RequestConflict():
            return ["conflict"]
        case Malformed():
            return ["malformed"]
        case TransfersDone(outcomes=outcomes, details=details):
            return [_row_said(byte, details.get(row)) for row, byte in enumerate(outcomes)]


def _row_said(outcome: int, detail: RowDetail | None) -> str:
    found = "" if detail is None or detail.available is None else f": {detail.available}"
    return WORDS[outcome] + found


@attrs.define
class Bank:
    """A ledger with a log of its own."""

    ledger: Ledger = attrs.field(factory=Ledger)

    def apply(self, *commands: Command) -> list[Outcome]:
        index = LogIndex(self.ledger.applied_index + 1)
        return self.ledger.apply(index, stamp(index), commands)

    def create(self, account: str, initial: int = 0, request_id: str | None = None) -> Outcome:
        [outcome] = self.apply(create(account, initial, request_id))
        return outcome

    def transfer(
        self, tx_id: str, source: str, target: str, amount: int, memo: str = "", reference: str = "", reverses: str = ""
    ) -> TransfersDone:
        return self.submit((tx_id, source, target, amount, memo, reference, reverses))

    def submit(self, *rows: Row) -> TransfersDone:
        [outcome] = self.apply(batch(*rows))
        assert isinstance(outcome, TransfersDone)
        return outcome

    def balance(self, account: str) -> int | None:
        answer = self.ledger.read(GetBalance(AccountId(account)))
        if isinstance(answer, NotFound):
            return None
        assert isinstance(answer, BalanceFound)
        return answer.balance

    def balances(self, accounts: Sequence[str]) -> dict[str, int]:
        found = {account: self.balance(account) for account in accounts}
        return {account: balance for account, balance in found.items() if balance is not None}

    def status(self, tx_id: str) -> TransferRecord | None:
        answer = self.ledger.read(GetTransfer(TxId(tx_id)))
        if isinstance(answer, NotFound):
            return None
        assert isinstance(answer, TransferFound)
        return answer.record


INT64_MAX = 2**63 - 1

# Every outcome that is recorded. In entry 2 an account is opened between transfers, entries 4 and 6 have no commands.
HISTORY: list[list[Command]] = [
    [create("a", 100, "r1"), create("b", 50), create("a", 7, "r2")],
    [
        batch(("t1", "a", "b", 10), ("t2", "a", "b", 1000), ("t3", "a", "nobody", 1)),
        create("c"),
        batch(("t4", "x", "y", 1)),
    ],
    [create("rich", INT64_MAX - 149), batch(("t5", "b", "rich", 60), ("t6", "a", "rich", 90))],
    [],
    [create("late", 1, "r3")],
    [],
]


def eventful_bank() -> Bank:
    """Accounts a, b, c, rich; requests r1 opened, r2 existed, r3 limit exceeded; transfers t1 to t6 in three runs:
    ok, short of funds, unknown target · both unknown · ok, limit exceeded."""
    bank = Bank()
    for entry in HISTORY:
        bank.apply(*entry)
    return bank


def restored(blocks: Iterable[Block]) -> Ledger:
    builder = LedgerBuilder()
    for block in blocks:
        builder.add(block)
    return builder.finish()
