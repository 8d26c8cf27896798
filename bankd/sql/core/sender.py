"""Take a committed entry to its outcome.

No transaction covers both the database and the bank. So an entry goes through three steps, and any process may repeat
them after a crash, or run them at the same time as another one:

1. Read the entry in a new transaction. So an entry that is rolled back pays nothing.
2. Send its legs. The bank decides an id once, and gives every sender the same outcome.
3. Record the outcome and run the handler, in one transaction. A conditional UPDATE lets only one sender do that.

Step 2 relies on a bank that never forgets, but a restored bank has. New payments could then spend the money of the lost
ones. So a sender first asks the bank for the *last payment* that is recorded. A restore drops only the end of the log,
so a bank that has this payment has all earlier ones, too.
"""

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from typing import Final, Generic

import attrs

from bankd.client import Transaction, TransactionRequest, legs
from bankd.client.operations import Client
from bankd.errors import BankError, Code, IdConflict, InvalidArgument, NotAllowed, NotFound, Refusal, TransferRefused
from bankd.sql.core import requests
from bankd.sql.core.background import log
from bankd.sql.core.bank import Bank
from bankd.sql.core.database import Handler, S
from bankd.sql.core.entries import Entries, Entry, Situation, State
from bankd.sql.core.handlers import Handlers, Handling
from bankd.sql.core.results import pending
from bankd.types import BALANCE_MAX

Outcome = Transaction | BankError

TOMBSTONE_LABEL: Final = "bankd.cancelled"  # marks the refused transaction with which `cancel` uses an id up
DISMISSED_HANDLER: Final = "bankd.dismissed"  # replaces the handler of an entry that `dismiss` records as done


@attrs.define(eq=False)
class Sender(Generic[S]):
    """Sends entries during one call of the outbox."""

    name: str
    entries: Entries[S]
    _handlers: Handlers[S]
    _get_client: Callable[[], Client]
    _bank: Bank | None = None

    @property
    def bank(self) -> Bank:
        """The client. It stays the same, so a payment goes to the very bank that had the last payment."""
        if self._bank is None:
            self._bank = Bank(self._get_client())
        return self._bank

    async def finish(self, tx_id: str, *, is_for_caller: bool = False) -> Outcome:
        """Finish an entry and all that are ahead of it, and return its recorded outcome. Raises Pending."""
        with self.as_pending(tx_id):
            while True:
                situation = await self._read(tx_id)
                if situation.entry.state != State.PENDING:
                    return await self._recorded_outcome(situation.entry)
                while situation.ahead is not None:
                    situation = await self._read(situation.ahead)
                outcome = await self._advance(situation, None)
                if not (is_for_caller and situation.entry.tx_id == tx_id):
                    self._log_refusal(situation.entry, outcome)
                if outcome is not None and situation.entry.tx_id == tx_id:
                    return outcome

    async def finish_within(self, session: S, tx_id: str) -> None:
        """Finish a committed entry in the caller's transaction, unless that needs a commit first. Raises Pending."""
        with self.as_pending(tx_id):
            situation = await self.entries.situation(session, tx_id)
            entry = situation.entry
            if entry.state == State.PENDING and situation.ahead is None and requests.has_legs(entry):
                self._log_refusal(entry, await self._advance(situation, session))

    async def cancel(self, tx_id: str) -> bool:
        """Refuse a pending entry unless the bank has decided it. Return whether it is cancelled. Raises Pending."""
        with self.as_pending(tx_id):
            while (situation := await self._read(tx_id)).entry.state == State.PENDING:
                await self._check_may_send(situation)
                await self._send_tombstone(situation)
                recorded = await self.bank.get_transaction(tx_id)
                if recorded is not None and not _is_tombstone(recorded):
                    return False
                await self.record(situation.entry, _cancelled(tx_id), None)
            entry = situation.entry
            return entry.state == State.REFUSED and requests.decode_error(entry).reason == "CANCELLED"

    async def skip_handler(self, tx_id: str) -> bool:
        """Record a pending entry that the bank has paid, and run no handler. Return whether it was recorded as done."""
        with self.as_pending(tx_id):
            entry = await self.entries.find(tx_id)
            if entry is None or entry.state != State.PENDING:
                return False
            if (payment := await self.bank.get_transaction(tx_id)) is None or not payment.ok:
                return False
            self.require_own(entry)
            await self.require_last_payment(await self.entries.last_payment())
            # The id is paid, so sending moves no money. It shows whether the payment is that of this entry.
            planned = entry.request if requests.has_legs(entry) else await self._plan(entry)
            skipped = attrs.evolve(entry, handler=DISMISSED_HANDLER)
            if isinstance(planned, BankError):
                outcome: Outcome = planned
            else:
                skipped = attrs.evolve(skipped, request=planned)
                outcome = await self._submit(skipped)
            return isinstance(await self.record(skipped, outcome, None, replaces=entry), Transaction)

    def require_own(self, entry: Entry) -> None:
        """Refuse an entry of another outbox, whose handlers may work on other tables."""
        if (owner := requests.outbox_of(entry)) != self.name:
            message = f"{entry.tx_id} belongs to the outbox {owner!r}, and this is {self.name!r}"
            raise failure("OTHER_OUTBOX", f"{message} (each outbox needs its own tables, and must keep its name)")

    async def require_last_payment(self, last_payment: Entry | None) -> None:
        if last_payment is not None:
            await self._require_payment(last_payment)

    async def surviving_payment(self, entry: Entry) -> Transaction | None:
        """Return the payment of an entry, or None unless the bank has it in the log entry that was recorded."""
        if entry.state == State.LOST or (payment := await self.bank.get_transaction(entry.tx_id)) is None:
            return None
        return payment if payment.ok and (payment.index, payment.time_ns) == (entry.bank_index, entry.bank_ns) else None

    @contextmanager
    def as_pending(self, tx_id: str) -> Iterator[None]:
        """Turn a failure into Pending. An error such as Unavailable would wrongly say that no money will move."""
        try:
            yield
        except BankError as error:
            raise pending(tx_id, error.reason, error) from error
        except self.entries.database.errors as error:
            raise pending(tx_id, "DATABASE_FAILED", f"the database failed with {type(error).__name__}") from error

    async def _read(self, tx_id: str) -> Situation:
        async with self.entries.transaction() as session:
            return await self.entries.situation(session, tx_id)

    async def _recorded_outcome(self, entry: Entry) -> Outcome:
        if entry.state in (State.DONE, State.LOST):
            return attrs.evolve(await self._require_payment(entry), repeated=True)
        return requests.decode_error(entry)

    async def _require_payment(self, entry: Entry) -> Transaction:
        if (payment := await self.surviving_payment(entry)) is None:
            message = f"the bank lacks the payment {entry.tx_id}: it was restored (call resend), or it is another bank"
            raise failure("BANK_BEHIND", message)
        return payment

    async def _check_may_send(self, situation: Situation) -> None:
        entry = situation.entry
        self.require_own(entry)
        if lacking := self._handlers.lacking(entry):
            message = f"this process lacks the handler {' and '.join(lacking)} of {entry.tx_id}"
            advice = "import its module; if it was retired, register a function that does nothing in its place"
            raise failure("HANDLER_UNKNOWN", f"{message} ({advice})")
        await self.require_last_payment(situation.last_payment)

    def _log_refusal(self, entry: Entry, outcome: Outcome | None) -> None:
        """Log a refusal that no caller gets. It is an error unless a handler has got it."""
        if isinstance(outcome, BankError):
            handlers = self._handlers.by_name.get(entry.handler, {})
            if State.REFUSED in handlers and not isinstance(outcome, IdConflict):
                log.warning("%s has ended with %s: %s", entry.tx_id, outcome.reason, outcome)
            else:
                log.error("%s has ended with %s, and no handler was told: %s", entry.tx_id, outcome.reason, outcome)

    async def _advance(self, situation: Situation, session: S | None) -> Outcome | None:
        """Send an entry that has none ahead, and record its outcome. Return None if another sender was faster."""
        entry = situation.entry
        if entry.state != State.PENDING:
            return None
        await self._check_may_send(situation)
        if not requests.has_legs(entry):
            planned = await self._plan(entry)
            if isinstance(planned, BankError):
                return await self.record(entry, planned, session)
            # Two senders may work out different legs. Only the legs that are committed here are ever sent.
            try:
                if not await self.entries.set_request(entry, planned):
                    return None
            except self.entries.database.errors as error:  # Its row may be locked, which stops no other entry.
                message = f"the legs of {entry.tx_id} could not be stored: {type(error).__name__}"
                raise failure("DATABASE_FAILED", message) from error
            entry = attrs.evolve(entry, request=planned)
        return await self.record(entry, await self._submit(entry), session)

    async def _plan(self, entry: Entry) -> str | BankError:
        """Return the request with the legs of its call, or the error that ends the entry."""
        recorded = await self.bank.get_transaction(entry.tx_id)
        if _is_tombstone(recorded):
            return _cancelled(entry.tx_id)
        try:
            return await requests.plan(self.bank, entry, recorded)
        except (TransferRefused, IdConflict, NotFound, InvalidArgument) as error:
            if recorded is None:
                return error
            return id_conflict(f"the bank has another transaction with the id {entry.tx_id}", entry.tx_id)

    async def _submit(self, entry: Entry) -> Outcome:
        transaction = await requests.submit(self.bank, requests.decode(entry))
        if isinstance(transaction.error, IdConflict) and _is_tombstone(await self.bank.get_transaction(entry.tx_id)):
            return _cancelled(entry.tx_id)  # `cancel` has reached the bank, but not yet the database.
        return transaction if transaction.error is None else transaction.error

    async def _send_tombstone(self, situation: Situation) -> None:
        """Use the id up with a check that fails. A payment that is still on its way can then no longer succeed."""
        entry, accounts = situation.entry, await self._accounts_near(situation)
        for account in accounts:
            check = legs.check(account, balance_min=BALANCE_MAX)
            tombstone = TransactionRequest([check], entry.tx_id, "cancelled", labels={TOMBSTONE_LABEL: "true"})
            try:
                await requests.submit(self.bank, tombstone)
                return
            except NotAllowed:  # A tenant may check only its own accounts.
                if account == accounts[-1]:
                    raise

    async def _accounts_near(self, situation: Situation) -> list[str]:
        """Return accounts of which a tenant probably may check one. They need not exist."""
        named: list[str]
        if requests.has_legs(situation.entry):
            named = [name for leg in requests.decode(situation.entry).legs for name in (leg.source, leg.target)]
        else:
            call, last = requests.call_of(situation.entry), situation.last_payment
            named = [call.get("prefix", ""), call.get("target", "")]
            for tx_id in (call.get("original"), call.get("reservation"), last and last.tx_id):
                if tx_id and (related := await self.bank.get_transaction(tx_id)) is not None:
                    named += [name for leg in related.legs for name in (leg.source, leg.target)]
        return [name for name in dict.fromkeys(named) if name] or ["none"]

    async def record(
        self, entry: Entry, outcome: Outcome, outer: S | None, *, replaces: Entry | None = None
    ) -> Outcome | None:
        """Store an outcome, and run its handler. Return None if another sender was faster.

        `replaces` is the entry as it is stored, if `entry` has another content.
        """
        if isinstance(outcome, Transaction):
            state, stored, paid_at = State.DONE, requests.encode_amounts(outcome), (outcome.index, outcome.time_ns)
        else:
            # After a conflict the id may be paid. So it has a state of its own, for which there is no handler.
            state = State.CONFLICT if isinstance(outcome, IdConflict) else State.REFUSED
            stored, paid_at = requests.encode_error(outcome), (0, 0)
        try:
            async with self.entries.transaction() if outer is None else nullcontext(outer) as session:
                if replaces is not None and not await self.entries.set_content(session, replaces, entry):
                    return None
                if not await self.entries.set_outcome(session, entry, state, stored, *paid_at):
                    return None
                if handler := self._handlers.by_name.get(entry.handler, {}).get(state):
                    await self._call_handler(session, handler, Handling(entry, state), outcome)
                # This comes last, and also for an entry without keys. If the handler has swallowed an error of
                # PostgreSQL, this statement fails, whereas COMMIT would roll back without an error.
                await self.entries.dequeue(session, entry)
        except Exception as error:
            # The text of the error may quote rows, and applications show this message to their users.
            message = f"the handler of {entry.tx_id} or its transaction failed with {type(error).__name__}"
            raise failure("NOT_RECORDED", message) from error
        return outcome

    async def _call_handler(self, session: S, handler: Handler, handling: Handling, outcome: Outcome) -> None:
        self._handlers.running[session] = handling
        try:
            await self.entries.database.call_handler(session, handler, outcome, json.loads(handling.entry.data))
        finally:
            del self._handlers.running[session]


def failure(reason: str, message: str, **metadata: str) -> BankError:
    return BankError(Refusal(Code.FAILED_PRECONDITION, reason, message, metadata=metadata))


def id_conflict(message: str, tx_id: str = "") -> IdConflict:
    metadata = {"client_tx_id": tx_id} if tx_id else {}
    return IdConflict(Refusal(Code.ALREADY_EXISTS, "ID_CONFLICT", message, metadata=metadata))


PAID_AFTER_ALL: Final = requests.encode_error(id_conflict("the entry was refused, but the bank has paid its id"))


def _cancelled(tx_id: str) -> TransferRefused:
    return TransferRefused(failure("CANCELLED", f"{tx_id} was cancelled", client_tx_id=tx_id).refusal)


def _is_tombstone(transaction: Transaction | None) -> bool:
    return transaction is not None and TOMBSTONE_LABEL in transaction.labels
