"""The judges' own bank: the outcome of each committed command, and every balance at each index.

It is written to be checked by eye: it handles one command at a time, and has no columns, account numbers or digests. It
shares types with the ledger, and the encoding of commands with the wire format, but no rules. It applies the chain of
committed entries (`commits`). It keeps old balances, because nodes that lag answer from them.

K15: the timestamps of entries strictly increase. K19, K20: a transfer in an entry of an older cluster version has no
memo, reference or reversal, whatever its client sent.

Limits: `answer` knows balances and transfers. Other queries are not judged.
"""

import unicodedata
from bisect import bisect_right
from typing import Final

import attrs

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
from bankd.core.ledger.queries import Answer, BalanceFound, GetBalance, GetTransfer, NotFound, Query, TransferFound
from bankd.core.raft.messages import Entry, EntryType
from bankd.core.versions import CLUSTER_VERSION_FIRST
from bankd.simulator.world.judges.records import Violation
from bankd.types import (
    BALANCE_MAX,
    BALANCE_MIN,
    OPENING_ACCOUNT,
    ROW_ID_CONFLICT,
    ROW_MALFORMED,
    AccountId,
    LogIndex,
    TimeNs,
    TransferStatus,
    TxId,
)
from bankd.wire.entries import decode_batch, decode_configuration, encode_configuration

ID_BYTES: Final = range(1, 129)
MEMO_BYTES_MAX: Final = 256
REFERENCE_BYTES_MAX: Final = 128
REVERSALS_MAX: Final = 100
TEXTS_SINCE: Final = {"memo": 2, "reference": 4, "reverses": 4}  # the cluster version that brought each column

Row = tuple[TxId, AccountId, AccountId, int, str, str, str]


@attrs.frozen
class Balances:
    """The balance of one account over time: the indexes at which it changed, and the new balances."""

    indexes: list[LogIndex]
    amounts: list[int]


def _has_controls(text: str) -> bool:
    return any(unicodedata.category(character) == "Cc" for character in text)


def _is_good_text(text: str, bytes_max: int) -> bool:
    return not text or (len(text.encode()) <= bytes_max and not _has_controls(text))


class Bank:
    def __init__(self) -> None:
        self.applied_index = LogIndex(0)
        self.time_ns = TimeNs(0)  # of the last entry with commands
        self._version = CLUSTER_VERSION_FIRST  # of that entry
        self.outcomes: dict[LogIndex, list[Outcome]] = {}  # of entries with commands
        self.touched: dict[LogIndex, list[AccountId]] = {}
        self.accounts: dict[AccountId, Balances] = {}
        self.transfers: dict[TxId, TransferRecord] = {}
        self._reversals: dict[TxId, list[TxId]] = {}  # by the transfer that they reversed
        self.commands_bytes = [0]  # by index: in all entries up to there
        self.counts = [(0, 0, 0)]  # by index: the numbers of transfers, requests and accounts
        # Each configuration: its index, its body as it was written, and its body with the cluster version added.
        self._configurations: list[tuple[LogIndex, bytes, bytes]] = []
        self._requests: dict[TxId, tuple[AccountId, int, AccountCreated]] = {}
        self._good_ids: set[str] = set()
        self._touched_now: list[AccountId] = []
        self._set(OPENING_ACCOUNT, 0)

    def apply(self, entry: Entry) -> None:
        """Apply the next committed entry. Raises UnknownEntryVersion, as every node would (K14)."""
        self.applied_index = entry.index
        size = len(entry.body) if entry.type is EntryType.COMMANDS else 0
        self.commands_bytes.append(self.commands_bytes[-1] + size)
        if entry.type is EntryType.CONFIG:
            self._configurations.append((entry.index, entry.body, self._with_version(entry.body)))
        if entry.type is EntryType.COMMANDS:
            self._apply_commands(entry)
        self.counts.append((len(self.transfers), len(self._requests), len(self.accounts) - 1))

    def _apply_commands(self, entry: Entry) -> None:
        batch = decode_batch(entry.body)
        if batch.time_ns <= self.time_ns:
            raise Violation("K15", f"entry {entry.index} is stamped {batch.time_ns}, not after {self.time_ns}")
        self.time_ns, self._version = batch.time_ns, batch.version
        self._touched_now = self.touched[entry.index] = []
        self.outcomes[entry.index] = [self._decide(command) for command in batch.commands]

    # Reads

    def balance(self, account: AccountId, index: LogIndex) -> int | None:
        """Return the balance after `index`, or None if the account did not exist then."""
        balances = self.accounts.get(account)
        place = bisect_right(balances.indexes, index) if balances else 0
        return balances.amounts[place - 1] if balances and place else None

    def configurations(self, index: LogIndex) -> tuple[bytes, bytes]:
        """Return the newest configuration up to `index` in two forms: as it was written, and with the cluster version.

        They differ if a leader with the old program wrote the entry after the version was raised.
        New programs add the version.
        """
        place = bisect_right(self._configurations, index, key=lambda known: known[0])
        return self._configurations[place - 1][1:] if place else (b"", b"")

    def _with_version(self, body: bytes) -> bytes:
        configuration, addresses = decode_configuration(body)
        before = decode_configuration(self._configurations[-1][2])[0].version if self._configurations else 0
        if configuration.version >= before:
            return body
        return encode_configuration(attrs.evolve(configuration, version=before), addresses)

    def answer(self, query: Query, index: LogIndex) -> Answer | None:
        """Return the answer to a query after `index`, or None if queries of this kind are not judged."""
        match query:
            case GetBalance(account):
                balance = self.balance(account, index)
                return NotFound() if balance is None else BalanceFound(balance)
            case GetTransfer(tx_id):
                record = self.recorded(tx_id, index)
                return NotFound() if record is None else TransferFound(record)
            case _:
                return None

    # Rules

    def _repeated(self, row: Row) -> tuple[int, RowDetail | None]:
        """Return the outcome of a transfer that is malformed, or whose id was used before."""
        if not self._is_good_row(row):
            return ROW_MALFORMED, None
        tx_id, source, target, amount, memo, reference, reverses = row
        first = self.transfers[tx_id]
        fields = {
            "from": first.source == source,
            "to": first.target == target,
            "amount": first.amount == amount,
            "memo": first.optional.get("memo", "") == memo,
            "reference": first.optional.get("reference", "") == reference,
            "reverses": first.reverses == reverses,
        }
        differs = tuple(field for field, same in fields.items() if not same)
        if differs:
            return ROW_ID_CONFLICT, RowDetail(first.index, first.time_ns, differs=differs)
        return first.status, RowDetail(
            first.index, first.time_ns, first.available, missing=first.missing, repeated=True
        )

    def _decide(self, command: Command) -> Outcome:
        match command:
            case CreateAccount():
                return self._create(command)
            case SubmitTransfers():
                return self._submit(command)
            case _:
                return Malformed()

    def _submit(self, command: SubmitTransfers) -> TransfersDone | Malformed:
        texts = [
            (self._version >= since and command.optional.get(name)) or [""] * len(command.tx_ids)
            for name, since in TEXTS_SINCE.items()
        ]
        columns = (command.tx_ids, command.sources, command.targets, command.amounts, *texts)
        if len({len(column) for column in columns}) > 1:
            return Malformed()
        outcomes = bytearray()
        details: dict[int, RowDetail] = {}
        for place, fields in enumerate(zip(*columns, strict=True)):
            outcome, detail = self._transfer(fields)
            outcomes.append(outcome)
            if detail is not None:
                details[place] = detail
        return TransfersDone(self.applied_index, self.time_ns, bytes(outcomes), details)

    def _transfer(self, row: Row) -> tuple[int, RowDetail | None]:
        tx_id, source, target, amount, memo, reference, reverses = row
        if tx_id in self.transfers or not self._is_good_row(row):
            return self._repeated(row)
        index, time_ns, original = self.applied_index, self.time_ns, TxId(reverses)
        left = self._left_to_reverse(original, source, target) if reverses else None
        status = self._move(source, target, amount, left)
        short = {
            TransferStatus.COMMITTED_INSUFFICIENT_FUNDS: self._now(source) if source in self.accounts else None,
            TransferStatus.COMMITTED_INVALID_REVERSAL: left,
        }
        available = short.get(status)
        missing = tuple(account for account in (source, target) if account not in self.accounts)
        texts = {name: text for name, text in zip(TEXTS_SINCE, (memo, reference, reverses), strict=True) if text}
        self.transfers[tx_id] = TransferRecord(
            tx_id, source, target, amount, status, index, time_ns, available, texts, missing=missing
        )
        if reverses and status is TransferStatus.COMMITTED_OK:
            self._reversals.setdefault(original, []).append(tx_id)
        is_explained = missing or status in short
        return status, RowDetail(index, time_ns, available, missing=missing) if is_explained else None

    def _left_to_reverse(self, tx_id: TxId, source: AccountId, target: AccountId) -> int:
        first = self.transfers.get(tx_id)
        moved = first is not None and first.status is TransferStatus.COMMITTED_OK and not first.reverses
        if first is None or not moved or (first.source, first.target) != (target, source):
            return 0
        reversals = self._reversals.get(tx_id, [])
        returned = sum(self.transfers[reversal].amount for reversal in reversals)
        return first.amount - returned if len(reversals) < REVERSALS_MAX else 0

    def recorded(self, tx_id: TxId, index: LogIndex) -> TransferRecord | None:
        """Return a transfer as a node that has applied `index` must show it."""
        first = self.transfers.get(tx_id)
        if first is None or first.index > index:
            return None
        returned = [self.transfers[reversal] for reversal in self._reversals.get(tx_id, ())]
        returned = [reversal for reversal in returned if reversal.index <= index]
        ids = tuple(reversal.tx_id for reversal in returned)
        return attrs.evolve(first, reversed=sum(reversal.amount for reversal in returned), reversals=ids)

    def _move(self, source: AccountId, target: AccountId, amount: int, left: int | None) -> TransferStatus:
        if source not in self.accounts or target not in self.accounts:
            return TransferStatus.COMMITTED_INVALID_ACCOUNT
        self._touched_now += (source, target)
        if left is not None and amount > left:
            return TransferStatus.COMMITTED_INVALID_REVERSAL
        if amount > self._now(source):
            return TransferStatus.COMMITTED_INSUFFICIENT_FUNDS
        if self._now(target) + amount > BALANCE_MAX:
            return TransferStatus.COMMITTED_LIMIT_EXCEEDED
        self._set(source, self._now(source) - amount)
        self._set(target, self._now(target) + amount)
        return TransferStatus.COMMITTED_OK

    def _create(self, command: CreateAccount) -> AccountCreated | RequestConflict | Malformed:
        account, initial, request_id = command.account, command.initial_balance, command.request_id
        if not self._is_customer(account) or not 0 <= initial <= BALANCE_MAX:
            return Malformed()
        if request_id is None:
            return self._open(account, initial)
        if not self._is_id(request_id):
            return Malformed()
        first = self._requests.get(request_id)
        if first is None:
            answer = self._open(account, initial)
            self._requests[request_id] = (account, initial, answer)
            return answer
        fields = {"account": first[0] == account, "initial_balance": first[1] == initial}
        differs = tuple(field for field, same in fields.items() if not same)
        return RequestConflict(differs) if differs else attrs.evolve(first[2], repeated=True)

    def _open(self, account: AccountId, initial: int) -> AccountCreated:
        self._touched_now += (account, OPENING_ACCOUNT)
        if account in self.accounts:
            return AccountCreated(False, self.applied_index)
        if self._now(OPENING_ACCOUNT) - initial < BALANCE_MIN:
            return AccountCreated(False, self.applied_index, limit_exceeded=True)
        self._set(OPENING_ACCOUNT, self._now(OPENING_ACCOUNT) - initial)
        self._set(account, initial)
        return AccountCreated(True, self.applied_index)

    def _is_good_row(self, row: Row) -> bool:
        tx_id, source, target, amount, memo, reference, reverses = row
        good_ids = self._is_id(tx_id) and self._is_customer(source) and self._is_customer(target)
        good_texts = (
            _is_good_text(memo, MEMO_BYTES_MAX)
            and _is_good_text(reference, REFERENCE_BYTES_MAX)
            and (not reverses or self._is_id(reverses))
        )
        return good_ids and source != target and 1 <= amount <= BALANCE_MAX and good_texts

    def _is_customer(self, account: str) -> bool:
        return self._is_id(account) and not account.startswith("@")

    def _is_id(self, text: str) -> bool:
        if text in self._good_ids:
            return True
        good = len(text.encode()) in ID_BYTES and not _has_controls(text)
        if good:
            self._good_ids.add(text)
        return good

    def _now(self, account: AccountId) -> int:
        return self.accounts[account].amounts[-1]

    def _set(self, account: AccountId, amount: int) -> None:
        balances = self.accounts.setdefault(account, Balances([], []))
        balances.indexes.append(self.applied_index)
        balances.amounts.append(amount)
