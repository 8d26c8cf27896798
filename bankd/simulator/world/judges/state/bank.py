"""The judges' own bank: the outcome of each committed command, and every account at each index.

It is written to be checked by eye: it handles one command at a time, and has no columns, account numbers or digests. It
shares types with the ledger, and the encoding of commands with the wire format, but no rules. It applies the chain of
committed entries (`commits`). It keeps old states, because nodes that lag answer from them (`reads`).

A transfer is a transaction with one leg. The legs of a transaction run on a copy of the books (`books`), and the bank
keeps the copy only if none of them is refused. Before its commands, an entry ends the holds that are due (K40).

K15: the timestamps of entries strictly increase. K19, K20: a transfer in an entry of an older cluster version has none
of the later fields, whatever its client sent.
"""

from bisect import bisect_right
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, Generic, NamedTuple, TypeVar

import attrs

from bankd.core.ledger.commands import (
    AccountCreated,
    Closing,
    Command,
    CreateAccount,
    Leg,
    Malformed,
    Outcome,
    RequestConflict,
    RowDetail,
    SubmitTransactions,
    SubmitTransfers,
    Transaction,
    TransactionDone,
    TransactionsDone,
    TransferRecord,
    TransfersDone,
)
from bankd.core.raft.messages import Entry, EntryType
from bankd.core.velocity import pack_use
from bankd.core.versions import CLUSTER_VERSION_FIRST
from bankd.simulator.world.judges.records import Violation
from bankd.simulator.world.judges.state.books import Account, Books, Currencies, Decision, Hold, Place
from bankd.simulator.world.judges.state.validity import broken_rule, is_customer, is_id
from bankd.types import (
    BALANCE_MAX,
    BALANCE_MIN,
    OPENING_ACCOUNT,
    ROW_ID_CONFLICT,
    ROW_MALFORMED,
    AccountId,
    Currency,
    LegKind,
    LogIndex,
    Reason,
    TimeNs,
    TransferStatus,
    TxId,
)
from bankd.wire.entries import decode_batch, decode_configuration, encode_configuration

# The cluster version that brought each column of a batch of transfers.
COLUMNS_SINCE: Final = {"memo": 2, "reference": 4, "reverses": 4, "currency": 7, "caller": 7}
OTHER_LEG_REFUSED: Final = Decision(Reason.OTHER_LEG_REFUSED)

T = TypeVar("T")


@attrs.frozen
class Timeline(Generic[T]):
    """One value over time: the indexes at which it changed, and what it was after each."""

    indexes: list[LogIndex] = attrs.field(factory=list)
    values: list[T] = attrs.field(factory=list)

    def set(self, index: LogIndex, value: T) -> None:
        self.indexes.append(index)
        self.values.append(value)

    def at(self, index: LogIndex) -> T | None:
        place = bisect_right(self.indexes, index)
        return self.values[place - 1] if place else None


@attrs.frozen
class Row:
    """A row of the history. Its record lacks what depends on the time of a read: the currency, and later reversals."""

    record: TransferRecord
    currency: str  # of its amounts


@attrs.frozen
class SentRow(Row):
    """A row that a client asked for. Only expiries are not."""

    sent: Leg
    done: TransactionDone  # the outcome of its transaction
    ids: Sequence[TxId]  # of all rows of its transaction


class Counts(NamedTuple):
    rows: int = 0
    requests: int = 0
    accounts: int = 0
    holds_open: int = 0
    holds_placed: int = 0
    holds_due: int = 0


class Bank:
    def __init__(self) -> None:
        self.applied_index = LogIndex(0)
        self.time_ns = TimeNs(0)  # of the last entry with commands
        self._version = CLUSTER_VERSION_FIRST  # of that entry
        self.outcomes: dict[LogIndex, list[Outcome]] = {}  # of entries with commands
        self.touched: dict[LogIndex, set[AccountId]] = {}  # the accounts that the commands of each entry name
        opening = Account(0, 0, LogIndex(0), TimeNs(0))
        self._books = Books({OPENING_ACCOUNT: opening})
        self.accounts = {OPENING_ACCOUNT: Timeline([LogIndex(0)], [opening])}
        self.currencies = Timeline([LogIndex(0)], [Currencies()])
        self.created: set[AccountId] = set()  # the accounts that `CreateAccount` opened
        self.times = Timeline([LogIndex(0)], [self.time_ns])
        self.history: list[Row] = []
        self.rows: dict[TxId, SentRow] = {}
        self.hold_rows: dict[TxId, list[Row]] = {}  # by the id of a hold: its own row, and those that changed it
        self._holds_placed = 0
        self.reversals: dict[str, list[TransferRecord]] = {}  # by the id of the transfer that they reversed
        self.commands_bytes = [0]  # by index: in all entries up to there
        self.counts = [Counts()]  # by index
        # Each configuration: its index, its body as it was written, and its body with the cluster version added.
        self._configurations: list[tuple[LogIndex, bytes, bytes]] = []
        self._requests: dict[TxId, tuple[AccountId, int, AccountCreated]] = {}

    @property
    def open_holds(self) -> Mapping[TxId, Hold]:
        return self._books.holds

    @property
    def closings(self) -> Sequence[Closing]:
        return self._books.closings

    def apply(self, entry: Entry) -> None:
        """Apply the next committed entry. Raises UnknownEntryVersion, as every node would (K14)."""
        self.applied_index = entry.index
        size = len(entry.body) if entry.type is EntryType.COMMANDS else 0
        self.commands_bytes.append(self.commands_bytes[-1] + size)
        if entry.type is EntryType.CONFIG:
            self._configurations.append((entry.index, entry.body, self._with_version(entry.body)))
        if entry.type is EntryType.COMMANDS:
            self._apply_commands(entry)
        numbers = (len(self.history), len(self._requests), len(self.accounts) - 1)
        holds_due = sum(hold.is_due(self.time_ns) for hold in self.open_holds.values())
        self.counts.append(Counts(*numbers, len(self.open_holds), self._holds_placed, holds_due))

    def _apply_commands(self, entry: Entry) -> None:
        batch = decode_batch(entry.body)
        if batch.time_ns <= self.time_ns:
            raise Violation("K15", f"entry {entry.index} is stamped {batch.time_ns}, not after {self.time_ns}")
        self.time_ns, self._version = batch.time_ns, batch.version
        touched = self.touched[entry.index] = set()
        self.times.set(entry.index, self.time_ns)
        self._expire()
        self.outcomes[entry.index] = [self._decide(command) for command in batch.commands]
        touched.discard(AccountId(""))
        for name in sorted(touched & self._books.accounts.keys()):
            self.accounts.setdefault(name, Timeline()).set(entry.index, self._books.accounts[name])
        self.currencies.set(entry.index, self._books.currencies)

    def _expire(self) -> None:
        for hold_id, hold in self._books.expire(self.time_ns).items():
            values = {"kind": "expire", "hold": hold_id, "held": 0, "released": hold.held}
            fields = (TxId(""), hold.source, hold.target, 0, TransferStatus.COMMITTED_OK)
            record = TransferRecord(*fields, self.applied_index, self.time_ns, optional=values)
            self._append(Row(record, self._books.accounts[hold.source].currency))
            self.touched[self.applied_index] |= {hold.source, hold.target}

    def _append(self, row: Row) -> None:
        record = row.record
        self.history.append(row)
        if record.kind is LegKind.HOLD:
            self.hold_rows[record.tx_id] = [row]
            self._holds_placed += bool(record.optional.get("held"))
        elif record.reason is Reason.OK and "hold" in record.optional:
            self.hold_rows[record.optional["hold"]].append(row)
        elif record.reason is Reason.OK and record.reverses:
            self.reversals.setdefault(record.reverses, []).append(record)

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

    # Commands

    def _decide(self, command: Command) -> Outcome:
        match command:
            case CreateAccount():
                return self._create(command)
            case SubmitTransfers():
                return self._submit_transfers(command)
            case SubmitTransactions():
                return self._submit_transactions(command)
            case _:
                return Malformed()

    def _submit_transfers(self, command: SubmitTransfers) -> TransfersDone | Malformed:
        later = {name: column for name, column in command.optional.items() if self._version >= COLUMNS_SINCE[name]}
        columns = (command.tx_ids, command.sources, command.targets, command.amounts, *later.values())
        if len({len(column) for column in columns}) > 1:
            return Malformed()
        outcomes = bytearray()
        details: dict[int, RowDetail] = {}
        for place, (tx_id, source, target, amount, *texts) in enumerate(zip(*columns, strict=True)):
            values = {name: text for name, text in zip(later, texts, strict=True) if text}
            caller = values.pop("caller", "")
            transaction = Transaction(tx_id, [Leg(LegKind.TRANSFER, source, target, amount, values)])
            if broken_rule(transaction):
                outcomes.append(ROW_MALFORMED)
                continue
            done = self._transact(transaction, caller, ())
            outcomes.append(ROW_ID_CONFLICT if done.reason is None else done.reason.status)
            if done.repeated or done.reason not in (Reason.OK, Reason.LIMIT_EXCEEDED):
                details[place] = _detail(done)
        named = self._known(later.get("currency", ()))
        return TransfersDone(self.applied_index, self.time_ns, bytes(outcomes), details, named)

    def _submit_transactions(self, command: SubmitTransactions) -> TransactionsDone:
        for transaction in command.transactions:
            if rule := broken_rule(transaction):
                raise Violation(rule, f"entry {self.applied_index} has a transaction that is invalid: {transaction}")
        outcomes = [self._transact(one, command.caller, command.unforced) for one in command.transactions]
        codes = [leg.values.get("currency", "") for transaction in command.transactions for leg in transaction.legs]
        return TransactionsDone(outcomes, self._known(codes))

    def _known(self, codes: Iterable[str]) -> tuple[Currency, ...]:
        currencies = self._books.currencies
        return tuple(currencies.shown(code) for code in sorted(set(codes)) if code and currencies.has(code))

    # Transactions (K23 to K25)

    def _transact(self, transaction: Transaction, caller: str, unforced: Iterable[AccountId]) -> TransactionDone:
        sent = rows_sent(transaction)
        if not self.rows.keys().isdisjoint(sent):
            return self._repeat(sent)
        leg_ids = list(sent)[-len(transaction.legs) :]
        place = Place(self.applied_index, self.time_ns, frozenset(unforced))
        self.touched[place.log_index].update(name for leg in transaction.legs for name in (leg.source, leg.target))
        books = self._books.copy() if len(leg_ids) > 1 else self._books  # a single leg has nothing to undo
        decisions: dict[TxId, Decision] = {}
        for number, leg_id in enumerate(leg_ids, 1):
            decision = decisions[leg_id] = books.run(leg_id, sent[leg_id], place)
            if decision.reason is not Reason.OK:
                done = TransactionDone(decision.reason, *place[:2], number, decision.available, decision.missing)
                done = attrs.evolve(done, exceeded=decision.exceeded)
                self._record(sent, dict.fromkeys(sent, OTHER_LEG_REFUSED) | {leg_id: decision}, done, caller)
                return done
        self._books = books
        has_open_amount = any(leg.values.get("up_to") or leg.values.get("rest") for leg in transaction.legs)
        amounts = tuple(decision.amount for decision in decisions.values()) if has_open_amount else ()
        done = TransactionDone(Reason.OK, *place[:2], amounts=amounts)
        self._record(sent, {transaction.tx_id: Decision(Reason.OK)} | decisions, done, caller)
        return done

    def _record(
        self, sent: dict[TxId, Leg], decisions: dict[TxId, Decision], done: TransactionDone, caller: str
    ) -> None:
        ids = list(sent)
        for row_id, leg in sent.items():
            record = _record_of(row_id, leg, decisions[row_id], done, caller)
            currency = leg.values.get("currency", "")
            if leg.kind in (LegKind.UPDATE, LegKind.CHECK) and leg.source in self._books.accounts:
                currency = self._books.accounts[leg.source].currency
            self.rows[row_id] = SentRow(record, currency, leg, done, ids)
            self._append(self.rows[row_id])

    def _repeat(self, sent: dict[TxId, Leg]) -> TransactionDone:
        """Return the outcome of a transaction one of whose ids is taken. A conflict names the first row with one."""
        own_id = next(iter(sent))
        for leg, row_id in enumerate(sent):
            if (row := self.rows.get(row_id)) is None:
                continue
            before, now = self._fields(row.sent), self._fields(sent[row_id])
            differs = [name for name in before | now if before.get(name) != now.get(name)]
            if own_id not in self.rows:
                differs = ["client_tx_id"]
            if differs:
                return TransactionDone(None, row.done.index, row.done.time_ns, leg, differs=tuple(differs))
        return attrs.evolve(self.rows[own_id].done, repeated=True)

    def _fields(self, leg: Leg) -> dict[str, Any]:
        """Return what a retry must repeat."""
        currency = self._books.currencies.meant_by(leg.values.get("currency", ""))
        fields = {"from": leg.source, "to": leg.target, "amount": leg.amount, "kind": leg.kind}
        return {**fields, **leg.values, "currency": currency}

    # Openings (K6 to K9)

    def _create(self, command: CreateAccount) -> AccountCreated | RequestConflict | Malformed:
        account, initial, request_id = command.account, command.initial_balance, command.request_id
        if not is_customer(account) or not 0 <= initial <= BALANCE_MAX:
            return Malformed()
        if request_id is None:
            return self._open(account, initial)
        if not is_id(request_id):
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
        accounts, index = self._books.accounts, self.applied_index
        self.touched[index] |= {account, OPENING_ACCOUNT}
        if account in accounts:
            return AccountCreated(False, index)
        if accounts[OPENING_ACCOUNT].balance - initial < BALANCE_MIN:
            return AccountCreated(False, index, limit_exceeded=True)
        self._books.add(OPENING_ACCOUNT, -initial)
        accounts[account] = Account(initial, initial, index, self.time_ns)
        self.created.add(account)
        return AccountCreated(True, index)


def rows_sent(transaction: Transaction) -> dict[TxId, Leg]:
    """Return the rows that a transaction asks for, by their ids. Each leg has what it gets from the transaction."""
    tx_id, shared, legs = transaction.tx_id, transaction.values, len(transaction.legs)
    if legs == 1:
        [leg] = transaction.legs
        return {tx_id: attrs.evolve(leg, values={**shared, **leg.values}) if shared else leg}
    rows = {tx_id: Leg(LegKind.TRANSACTION, values={**shared, "legs": legs})}
    for number, leg in enumerate(transaction.legs, 1):
        rows[TxId(f"{tx_id}#{number}")] = attrs.evolve(
            leg, values={**shared, **leg.values, "leg": number, "legs": legs}
        )
    return rows


def _record_of(row_id: TxId, leg: Leg, decision: Decision, done: TransactionDone, caller: str) -> TransferRecord:
    reason, values, kind, amount = decision.reason, dict(leg.values), leg.kind, leg.amount
    values.pop("currency", None)
    moves_money = kind in (LegKind.TRANSFER, LegKind.CAPTURE)
    if values.get("up_to") or (leg.amount and not moves_money):
        values["asked"] = leg.amount
    if not moves_money:
        amount = 0
    elif reason is Reason.OK:
        kind, amount = kind if decision.amount else LegKind.EMPTY, decision.amount
    if reason is Reason.OK and kind in (LegKind.HOLD, LegKind.CAPTURE, LegKind.RELEASE):
        values["held"] = decision.held
    if decision.released:
        values["released"] = decision.released
    if decision.exceeded is not None:
        values["exceeded"] = pack_use(decision.exceeded)
    if kind is not LegKind.TRANSFER:
        values["kind"] = kind.value
    if caller:
        values["caller"] = caller
    fields = (row_id, leg.source, leg.target, amount, reason.status, done.index, done.time_ns, decision.available)
    return TransferRecord(*fields, values, missing=decision.missing, reason=reason)


def _detail(done: TransactionDone) -> RowDetail:
    """Return the outcome of a single leg as the answer to a batch of transfers has it."""
    reason = done.reason if done.reason is not None and done.reason != done.reason.status.value else None
    fields = (done.index, done.time_ns, done.available, done.differs, done.missing, done.repeated)
    return RowDetail(*fields, reason, done.exceeded)
