"""The product's async client, with a history of what it was asked and answered."""

from datetime import timedelta
from functools import partial

import attrs
import trio

from bankd.client import Limit, TransferRequest, legs
from bankd.errors import (
    AccountExists,
    AccountNotFound,
    BankError,
    IdConflict,
    LimitExceeded,
    OutcomeUnknown,
)
from bankd.simulator.history.records import (
    Balance,
    BalanceFound,
    Conflict,
    Leg,
    Move,
    Moved,
    NotFound,
    Open,
    Opened,
    OutcomeFound,
    OutcomeOf,
    Record,
    Refused,
    Transacted,
)
from bankd.types import LINEARIZABLE, ROW_ID_CONFLICT, AccountId, LogIndex, Reason, TransferStatus, TxId


@attrs.define
class History:
    """What all clients of a cluster were asked and answered."""

    records: list[Record] = attrs.field(factory=list)
    errors: list[BankError] = attrs.field(factory=list)  # of calls that had no effect
    # When each call began and ended, whatever came of it.
    spans_s: list[tuple[float, float]] = attrs.field(factory=list)

    @property
    def acknowledged(self):
        return sum(record.result is not None and not isinstance(record.result, Refused) for record in self.records)


class RecordedClient:
    """Calls of one `BankClient`, none of which raises for what happened to the cluster.

    Use it in an `async with` block.
    """

    def __init__(self, number, bank, history):
        self.number = number
        self.bank = bank
        self.seen_index = LogIndex(0)
        self._history = history
        self._times = {}  # of the log entries that its answers have named

    async def __aenter__(self):
        await self.bank.open()
        return self

    async def __aexit__(self, *exception):
        await self.bank.aclose()

    async def open(self, account, balance=0, *, timeout_s=None):
        request_id = TxId(self.bank.make_tx_id())
        operation = Open(AccountId(account), balance, request_id)
        call = partial(
            self.bank.create_account, account, initial_balance=balance, tx_id=request_id, timeout_s=timeout_s
        )

        async def ask():
            try:
                return Opened(True, LogIndex((await call()).index))
            except AccountExists:
                return Opened(False, None)
            except LimitExceeded:
                return Opened(False, None, limit_exceeded=True)
            except IdConflict as error:
                return Conflict(error.differs)

        return await self._record(operation, ask)

    async def move(self, source, target, amount, *, tx_id=None, timeout_s=None, **texts):
        tx_id = tx_id or self.bank.make_tx_id()

        async def ask():
            done = await self.bank.try_transfer(source, target, amount, tx_id=tx_id, timeout_s=timeout_s, **texts)
            return _moved(self._timed([done]))

        return await self._record(_move([tx_id], [(source, target, amount)]), ask)

    async def reverse(self, original, source, target, amount, *, tx_id, timeout_s=None):
        """Money of an earlier transfer comes back from `source`."""

        async def ask():
            return _moved(self._timed([await self.bank.reverse(original, amount, tx_id=tx_id, timeout_s=timeout_s)]))

        return await self._record(_move([tx_id], [(source, target, amount)]), ask)

    async def move_many(self, rows, *, tx_ids=None, timeout_s=None):
        """As one request."""
        tx_ids = tx_ids or [self.bank.make_tx_id() for _ in rows]
        requests = [TransferRequest(*row, tx_id=tx_id) for row, tx_id in zip(rows, tx_ids, strict=True)]

        async def ask():
            done = await self.bank.transfer_many(requests, batch_size=len(rows), timeout_s=timeout_s)
            return _moved(self._timed(done))

        return await self._record(_move(tx_ids, rows), ask)

    async def submit(self, transaction, *, timeout_s=None):
        """`transaction` is a `Transact`."""

        async def ask():
            done = await self.bank.try_submit(client_legs(transaction), tx_id=transaction.tx_id, timeout_s=timeout_s)
            return transacted(*self._timed([done]))

        return await self._record(transaction, ask)

    async def balance(self, account, mode=LINEARIZABLE, *, timeout_s=None):
        index = LogIndex(0)

        async def ask():
            nonlocal index
            try:
                found = await self.bank.get_balance(account, read=mode, timeout_s=timeout_s)
            except AccountNotFound:
                return NotFound()
            index = LogIndex(found.index)
            return BalanceFound(found.balance, found.held, found.incoming)

        return await self._record(Balance(AccountId(account), mode), ask, lambda: index or None)

    async def outcome(self, tx_id, mode=LINEARIZABLE, *, timeout_s=None):
        async def ask():
            done = await self.bank.get_transfer_status(tx_id, read=mode, timeout_s=timeout_s)
            return NotFound() if done is None else _outcome(done)

        return await self._record(OutcomeOf(TxId(tx_id), mode), ask)

    def _timed(self, answers):
        self._times |= {done.index: done.time_ns for done in answers if done.index}
        return answers

    async def _record(self, operation, ask, index=lambda: None):
        call_ns, began_s = _now_ns(), trio.current_time()
        result = None
        try:
            result = await ask()
        except OutcomeUnknown:
            pass
        except BankError as error:
            self._history.errors.append(error)
            result = Refused(error.reason)
        finally:
            return_ns = _now_ns() if result is not None else None
            self._history.spans_s.append((began_s, trio.current_time()))
            times = {one: self._times[one] for one in _decided(result) if one in self._times}
            self._history.records.append(Record(self.number, operation, call_ns, return_ns, result, index(), times))
            self.seen_index = max(self.seen_index, index() or LogIndex(0), *_decided(result))
        return result


def client_legs(transaction):
    """The legs of a history, as a client sends them."""
    made, default = [], attrs.asdict(Leg(None))
    for leg in transaction.legs:
        given = {name: value for name, value in attrs.asdict(leg).items() if value != default[name]}
        positional = ("hold", "amount") if leg.hold else ("source", "target", "amount")
        required = [given.pop(name) for name in positional if name in given]
        given.pop("rest", None)
        if given.pop("keep_open", False):
            given["final"] = False
        if "expires_in_ms" in given:
            given["expires_in"] = timedelta(milliseconds=given.pop("expires_in_ms"))
        if "velocity" in given:
            given["velocity"] = [Limit(**limit) for limit in given["velocity"]]
        made.append(getattr(legs, given.pop("kind"))(*required, **given))
    return made


def transacted(done):
    """The answer to a transaction. Raises what kept the answer away."""
    if isinstance(done.error, IdConflict):
        return Conflict(done.error.differs)
    if done.reason is None:
        raise done.error
    if done.ok:
        amounts = tuple(leg.amount or leg.released or leg.held or 0 for leg in done.legs)
        return Transacted(Reason.OK, LogIndex(done.index), amounts=amounts)
    return Transacted(done.reason, LogIndex(done.index), done.leg, done.legs[done.leg - 1].available)


def _move(tx_ids, rows):
    return Move(
        tuple(TxId(tx_id) for tx_id in tx_ids),
        tuple(AccountId(source) for source, _, _ in rows),
        tuple(AccountId(target) for _, target, _ in rows),
        tuple(amount for _, _, amount in rows),
    )


def _moved(rows):
    """The answer to a request of all these rows. Raises what kept the answer away: it is the same for each."""
    statuses = []
    decided = {}
    available = {}
    differs = {}
    reasons = {}
    for number, row in enumerate(rows):
        if isinstance(row.error, IdConflict):
            statuses.append(ROW_ID_CONFLICT)
            differs[number] = row.error.differs
        elif row.status is TransferStatus.UNKNOWN:
            assert row.error is not None, "neither outcome nor error"
            raise row.error
        else:
            statuses.append(row.status)
            decided[number] = LogIndex(row.index)
            if row.available is not None:
                available[number] = row.available
            if row.reason.number != row.status:
                reasons[number] = row.reason
    return Moved(bytes(statuses), decided, available, differs, reasons)


def _decided(result):
    match result:
        case Moved(decided=decided):
            return decided.values()
        case Opened(decided=index) | Transacted(decided=index) | OutcomeFound(decided=index) if index is not None:
            return (index,)
        case _:
            return (LogIndex(0),)


def _outcome(done):
    return OutcomeFound(
        AccountId(done.source), AccountId(done.target), done.amount, done.status, LogIndex(done.index), done.available
    )


def _now_ns():
    return int(trio.current_time() * 1e9)
