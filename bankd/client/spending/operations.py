"""Define the client methods that pay from or to several accounts: `spend`, `waterfall`, `reserve` and `settle`.

`BankClient` uses these coroutines as its methods, and `SyncBankClient` wraps them in blocking methods. So `self` is
either client.

Each method sends one transaction, whose legs may depend on a read. For example, `spend(Prefix("gift:ann:"), ...)` first
lists Ann's gift cards, and `settle` first reads the holds. A retry can therefore compute other legs than the first try,
and get an id conflict. The method then sends the recorded legs again, to get the first outcome.
"""

from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from contextlib import suppress
from datetime import date, timedelta
from functools import partial
from typing import Protocol

import attrs

from bankd.client import legs
from bankd.client.core.arguments import EXPIRES_IN_DEFAULT, Never
from bankd.client.core.transactions import transaction_row
from bankd.client.hold_results import Hold
from bankd.client.legs import AtMost
from bankd.client.operations import Client, countdown, id_or_new
from bankd.client.rules.excess import Charge, has_transfer_as_link
from bankd.client.rules.repair_ids import lost_end_id
from bankd.client.rules.rows import has_expired
from bankd.client.rules.settlements import placed_holds, recorded_legs
from bankd.client.rules.sources import (
    check_id,
    check_prefix,
    choose,
    may_be_retry,
    note_closed,
    note_left_out,
    recorded_sources,
)
from bankd.client.sending.own_token import TOKEN_IN_WRITE
from bankd.client.sending.writes import send_row
from bankd.client.spending.settlements import settling_legs
from bankd.client.spending.sources import Prefix
from bankd.client.toolkit.argument_types import IntLike, TextLike
from bankd.client.toolkit.arguments import flag, money, require_id_beyond_hold, text
from bankd.client.toolkit.lookups import ClientLookups, Lookups, whole_transaction
from bankd.client.transaction_operations import TransactionOperations
from bankd.client.transaction_results import Transaction, TransactionRequest
from bankd.core.ledger.commands import AccountRecord, Leg
from bankd.core.ledger.validation import refuse
from bankd.errors import (
    BankError,
    Code,
    HoldNotFound,
    IdConflict,
    InvalidArgument,
    NotAllowed,
    Refusal,
    TransferNotFound,
)
from bankd.types import HoldState, TransferStatus


class SpendingOperations(Client, Protocol):
    """The methods that pay from or to several accounts."""

    async def spend(
        self: Client,
        sources: Iterable[TextLike | AtMost] | Prefix,
        target: TextLike,
        amount: IntLike,
        *,
        tx_id: TextLike | None = None,
        currency: str = "",
        memo: TextLike = "",
        reference: TextLike = "",
        value_date: date | str | None = None,
        labels: Mapping[str, TextLike] | None = None,
        timeout_s: float | None = None,
    ) -> Transaction:
        """Pay `amount` minor units to `target` from several accounts, and return the transaction.

        `sources` is a list of accounts, or a `Prefix`. A `Prefix` costs an extra read. Each source gives what it has
        available, until the amount is reached. The transaction has a leg for each source, whose `amount` says what it
        gave. `currency` works as in `legs.transfer`, and the other arguments as in `submit`. `timeout_s` is for all
        steps. In the list, `AtMost` caps what one source gives. A dict raises `TypeError`.

        A repeated call with the same `tx_id` gets the first response, and moves nothing. That also holds if a `Prefix`
        selects other accounts by then.

        Raises:
          InsufficientFunds: the sources could give too little in all, and nothing moved. The error's `shortfall` says
            how much was missing, and its `exceeded` has a velocity limit that held money back. This error and the next
            three use up the id, unless the call only lacks its `currency`.
          AccountExpired: the only source, or every account with the prefix, is past its `spend_until`. This is a
            subclass of `InsufficientFunds`.
          SourcesClosed: every account with the prefix is closed. This is a subclass of `InsufficientFunds`, too.
          TransferRefused: another rule of `transfer` refused a leg, such as the freeze of a source that was needed.
          NoSources: no account other than the target has the prefix. This is a subclass of `InsufficientFunds` and of
            `InvalidArgument`. The id stays unused.
          InvalidArgument: the list is empty. The id stays unused.
          IdConflict: the id is recorded with other fields. That first outcome stands.
          OutcomeUnknown: no response came, and the money may have moved. Call again with the same id, which is in the
            error's `tx_id`.
        """
        notes = memo, reference, value_date, labels
        return _ok_or_raise(await _pay(self, legs.spend, sources, target, amount, currency, tx_id, notes, timeout_s))

    async def try_spend(
        self: Client,
        sources: Iterable[TextLike | AtMost] | Prefix,
        target: TextLike,
        amount: IntLike,
        *,
        tx_id: TextLike | None = None,
        currency: str = "",
        memo: TextLike = "",
        reference: TextLike = "",
        value_date: date | str | None = None,
        labels: Mapping[str, TextLike] | None = None,
        timeout_s: float | None = None,
    ) -> Transaction:
        """Pay as `spend` does, but return a failure in `Transaction.error` instead of raising it.

        Test the result's `ok`. If a read for a `Prefix` has failed, the result has no legs.

        Raises:
          NoSources: no account other than the target has the prefix, so nothing was sent. See `spend`.
          InvalidArgument: the call is invalid, and its id stays unused.
        """
        notes = memo, reference, value_date, labels
        return await _pay(self, legs.spend, sources, target, amount, currency, tx_id, notes, timeout_s)

    async def waterfall(
        self: Client,
        source: TextLike,
        targets: Iterable[TextLike | AtMost],
        amount: IntLike,
        *,
        tx_id: TextLike | None = None,
        currency: str = "",
        up_to: bool = False,
        memo: TextLike = "",
        reference: TextLike = "",
        value_date: date | str | None = None,
        labels: Mapping[str, TextLike] | None = None,
        timeout_s: float | None = None,
    ) -> Transaction:
        """Pay `amount` minor units from `source` to several accounts in order, and return the transaction.

        Each target takes what fits below its ceiling, and the rest goes on to the next. So an account with the ceiling
        0 and a balance below 0 is a debt that is never overpaid. A closed target takes nothing, and `AtMost` caps a
        target. The transaction has a leg for each target, whose `amount` says what it took.

        With `up_to`, it moves as much of `amount` as the source has and the targets take, which may be nothing.
        `currency` works as in `legs.transfer`, and the other arguments as in `submit`.

        Raises:
          CeilingExceeded: the targets could take too little in all, and nothing moved. The error's `left_over` says how
            much was too much. This error and the next two use up the id, unless the call only lacks its `currency`.
          InsufficientFunds: the source had too little. The error's `shortfall` says how much was missing.
          TransferRefused: another rule of `transfer` refused a leg, such as the freeze of a target that was to be paid.
          InvalidArgument: the list is empty, or has the source in it. The id stays unused.
          IdConflict: the id is recorded with other fields. That first outcome stands.
          OutcomeUnknown: no response came, and the money may have moved. Call again with the same id, which is in the
            error's `tx_id`.
        """
        steps = legs.waterfall(source, targets, amount, currency=currency, up_to=up_to)
        row = transaction_row(steps, id_or_new(self, tx_id), memo, reference, value_date, labels)
        return _ok_or_raise(await send_row(self, row, timeout_s))

    async def try_waterfall(
        self: Client,
        source: TextLike,
        targets: Iterable[TextLike | AtMost],
        amount: IntLike,
        *,
        tx_id: TextLike | None = None,
        currency: str = "",
        up_to: bool = False,
        memo: TextLike = "",
        reference: TextLike = "",
        value_date: date | str | None = None,
        labels: Mapping[str, TextLike] | None = None,
        timeout_s: float | None = None,
    ) -> Transaction:
        """Pay as `waterfall` does, but return a failure in `Transaction.error` instead of raising it.

        Raises:
          InvalidArgument: the call is invalid, and its id stays unused.
        """
        steps = legs.waterfall(source, targets, amount, currency=currency, up_to=up_to)
        row = transaction_row(steps, id_or_new(self, tx_id), memo, reference, value_date, labels)
        return await send_row(self, row, timeout_s)

    async def reserve(
        self: Client,
        sources: Iterable[TextLike | AtMost] | Prefix,
        target: TextLike,
        amount: IntLike,
        *,
        tx_id: TextLike | None = None,
        currency: str = "",
        expires_in: timedelta | Never = EXPIRES_IN_DEFAULT,
        memo: TextLike = "",
        reference: TextLike = "",
        value_date: date | str | None = None,
        labels: Mapping[str, TextLike] | None = None,
        timeout_s: float | None = None,
    ) -> Transaction:
        """Reserve `amount` minor units of several accounts for `target`, and return the reservation.

        The reservation is a transaction with a hold for each source, whose `held` says what it reserved. `settle` ends
        it. `expires_in` works as in `legs.hold`. The other arguments, retries and errors are those of `spend`.

        Raises:
          TooManyHolds: the bank, or this caller, has too many open holds. The id is used up.
        """
        make_legs = partial(legs.reserve, expires_in=expires_in)
        notes = (memo, reference, value_date, labels)
        return _ok_or_raise(await _pay(self, make_legs, sources, target, amount, currency, tx_id, notes, timeout_s))

    async def settle(
        self: Client,
        reservation: Transaction | TextLike,
        amount: IntLike,
        *,
        tx_id: TextLike | None = None,
        force: bool = False,
        beyond_hold: bool = False,
        memo: TextLike = "",
        reference: TextLike = "",
        value_date: date | str | None = None,
        labels: Mapping[str, TextLike] | None = None,
        timeout_s: float | None = None,
    ) -> Transaction:
        """Charge `amount` minor units of a reservation, and release the rest. The amount 0 releases all.

        `reservation` is the result of `reserve`, or its id. An id costs an extra read. The holds are captured in their
        order, even if the `spend_until` of a source has passed since. `force` skips a freeze. The other arguments work
        as in `submit`. A caller with limited permissions needs the permissions for the target.

        Each hold gives what it still has, after any extensions and captures. So each hold that is charged costs a read.
        The last hold of the reservation costs none if it was placed with enough.

        If you extend one hold of a reservation, extend all. If you release one hold, or capture all of it, this call
        raises `HoldNotOpen`, so also end the others yourself.

        With `beyond_hold`, `amount` may be more than is held, and the reservation may have expired. The reservation's
        sources pay the excess in their order. A source's `AtMost` caps its hold and its part of the excess together.
        With `force`, the last source goes into debt for what the others lack. With `force` or with one source, velocity
        limits count the excess as they count a tip on a capture. Otherwise they count it as a separate payment.

        `beyond_hold` costs a read for each hold, and with `force` also for each source. The caller needs the
        permissions for the sources. After an expiry, only `tx_id` prevents a second charge, so it is required.

        A charge after an expiry takes the reservation's memo, reference and labels where you give none. It also names
        the expired hold, if need be in a last leg that moves nothing. So an undo of the order finds or names the
        charge, whatever its texts are.

        The settlement, which is returned, is one transaction with the id `tx_id`. A repeated call gets the first
        response. To refund it, pass this id to `reverse_transaction`.

        Raises:
          HoldNotOpen: the reservation has expired, was settled under another id, or was refused. Nothing was charged.
            With `beyond_hold`, an expiry raises this only if it comes during the call. Then call again with a new id.
          InvalidArgument: `amount` is more than was reserved, or the transaction has no holds for a single target.
          HoldExceeded: `amount` was reserved, but earlier captures or releases have left less. The id is used up.
          InsufficientFunds: with `beyond_hold`, the sources lack the excess. The money stays reserved.
          CheckFailed: with `beyond_hold` and `force`, a source has spent its share during the call. Use a new id.
          HoldNotFound: no transaction has this id. Nothing was sent.
          TransferRefused: another rule of `capture` refused a leg. Nothing moved, and the id is used up.
          IdConflict: `tx_id` is recorded with other fields. That first outcome stands.
          OutcomeUnknown: no response came, and the money may have moved. Call again with the same `tx_id`.
        """
        left_s = countdown(self, timeout_s)
        amount, force = money("amount", amount), flag("force", force)
        beyond_hold = flag("beyond_hold", beyond_hold)
        require_id_beyond_hold(beyond_hold, tx_id)
        if amount < 0:
            raise InvalidArgument(refuse("AMOUNT_OUT_OF_RANGE", "amount must be 0 or more minor units"))
        lookups = ClientLookups(self, left_s)
        placed = await recorded_reservation(lookups, reservation)
        tx_id = id_or_new(self, tx_id)
        charge = Charge(placed, amount, force, has_reference=reference != "")

        async def send(steps: list[Leg]) -> Transaction:
            sent_memo, sent_labels = charge.memo_and_labels(steps, memo, labels)
            row = transaction_row(steps, tx_id, sent_memo, reference, value_date, sent_labels)
            return await send_row(self, row, left_s())

        if beyond_hold:
            steps = await charging_legs(lookups, charge)
            done = await send(steps)
            if isinstance(done.error, NotAllowed) and has_transfer_as_link(steps):
                done = await send(await charging_legs(lookups, attrs.evolve(charge, links_by_check=True)))
        else:
            done = await send(await settling_legs(lookups, placed, amount, force))
        if isinstance(done.error, IdConflict):
            # This may be a retry that computed other legs, because the holds have changed since the first attempt. Send
            # the recorded legs instead. The id is taken, so no money can move: the ledger either repeats the first
            # outcome, or names the field that really differs.
            sent = await TransactionOperations.get_transaction(self, tx_id, timeout_s=left_s())
            if sent is not None:
                steps = charge.recorded_legs(sent) if beyond_hold else recorded_legs(placed, amount, force, sent)
                if steps:
                    done = await send(steps)
        return _ok_or_raise(done)


async def charging_legs(lookups: Lookups, charge: Charge) -> list[Leg]:
    """Read the holds of a reservation, and return the legs that settle it with `beyond_hold`."""
    holds = {row.tx_id: await _wait_hold_not_due(lookups, row.tx_id) for row, _ in placed_holds(charge.reservation)}
    expired_ids = {hold_id for hold_id, hold in holds.items() if await _expired_unused(lookups, hold_id, hold)}
    sources = charge.sources(holds, expired_ids)
    # With `force`, the client itself divides what the holds do not cover. That needs the funds of all sources but the
    # last, which pays the rest.
    sources_to_read = sources[:-1] if charge.force and charge.excess(sources) else []
    accounts = {source.row.source: await lookups.account(source.row.source) for source in sources_to_read}
    return charge.plan(sources, accounts)


async def _expired_unused(lookups: Lookups, hold_id: str, hold: Hold) -> bool:
    """Whether a hold has expired without being settled.

    If a restore loses a settlement, its hold expires in the restored bank, too. The repair of the transactional outbox
    (`bankd.sql`) marks such a hold with a transaction under `lost_end_id`, so that it is not charged a second time.
    """
    if not has_expired(hold):
        return False
    try:
        await lookups.transaction(lost_end_id(hold_id))
    except TransferNotFound:
        return True
    return False


async def _wait_hold_not_due(lookups: Lookups, hold_id: str) -> Hold:
    """Read a hold. If it is due to expire, first wait until the ledger has recorded how it ended.

    "Due" only reflects the clock of one node. Until the expiry is in the log, another settlement may still capture the
    hold, so treating it as expired could charge twice.
    """
    while (hold := await lookups.hold(hold_id)).state is HoldState.DUE:
        await lookups.wait_expiry(hold)
    return hold


def _ok_or_raise(done: Transaction) -> Transaction:
    if done.error is not None:
        raise done.error
    return done


async def _pay(
    client: Client,
    make_legs: Callable[..., list[Leg]],
    sources: Iterable[TextLike | AtMost] | Prefix,
    target: TextLike,
    amount: IntLike,
    currency: str,
    tx_id: TextLike | None,
    notes: tuple[TextLike, TextLike, object, object],
    timeout_s: float | None,
) -> Transaction:
    """Send the legs that `make_legs` returns. A failure is in the result, unless the call is invalid.

    A list of sources is sent as it is. For a `Prefix`, first read the accounts with that prefix, and choose the sources
    among them. A retry may choose other sources than the first try did. So if the payment fails in a way that suggests
    this, and its id is already recorded, send it again with the recorded sources.

    `notes` has the memo, the reference, the value date and the labels of the transaction.
    """
    left_s = countdown(client, timeout_s)
    tx_id = text("tx_id", id_or_new(client, tx_id))
    target, amount, currency = text("target", target), money("amount", amount), text("currency", currency)

    async def send(accounts: Iterable[TextLike | AtMost], limited: Container[str] | None = None) -> Transaction:
        row = transaction_row(make_legs(accounts, target, amount, currency=currency), tx_id, *notes)
        return await send_row(client, row, left_s(), limited)

    async def earlier_sources(prefix: str) -> list[str] | None:
        """Return the sources of an earlier try, if one is recorded under this id."""
        recorded = await TransactionOperations.get_transaction(client, tx_id, timeout_s=left_s())
        return None if recorded is None else recorded_sources(prefix, target, recorded)

    if not isinstance(sources, Prefix):
        return await send(sources)
    check_prefix(sources.prefix)
    check_id(tx_id)
    try:
        lookups = ClientLookups(client, left_s)
        accounts = await lookups.sources(sources.prefix)
        code = currency or await unnamed_code(lookups, accounts, target, tx_id)
        # Knowing which accounts have velocity limits saves `send_row` some reads when it explains a refusal.
        limited = {one.account for one in accounts if one.velocity}
        try:
            done = await send(choose(sources.prefix, accounts, target, amount, code), limited)
        except InvalidArgument as error:
            if error.reason != TOKEN_IN_WRITE.reason:
                raise
            # The client refuses to store its own access token, as in a memo, unless the write repeats a recorded one
            # (own_token.py). If the prefix now selects other accounts, a retry looks like a new write. So try the
            # recorded sources.
            earlier = await earlier_sources(sources.prefix)
            if not earlier:
                raise
            done = await send(earlier, limited)
        if may_be_retry(done) and (earlier := await earlier_sources(sources.prefix)):
            # An earlier try may have found other accounts, so the payment is sent again with the recorded sources. The
            # ledger then answers with the recorded outcome, or names the field that really differs. The id is taken, so
            # nothing can move.
            done = await send(earlier, limited)
        # If the payment was refused, its error also says whether accounts with money were left out, or were closed.
        note_left_out(done, accounts, code)
        note_closed(done, accounts, amount)
    except InvalidArgument:
        raise
    except BankError as error:
        return Transaction(tx_id, TransferStatus.UNKNOWN, index=0, time_ns=0, legs=(), error=error)
    return done


async def unnamed_code(lookups: Lookups, accounts: Sequence[AccountRecord], target: str, tx_id: str) -> str:
    """Return the currency code by which to choose sources when the caller names none.

    That is the currency of the target. The legs still name none, so unless it is the default currency, the bank refuses
    them, names the currency, and leaves the id free (K67). If all accounts share one code, no read is needed.

    A tenant may pay an account that it cannot read. So a dry run asks for that refusal, with a leg for each currency.
    """
    # If the target has the prefix, too, it alone decides.
    telling = [one for one in accounts if one.account == target] or accounts
    by_code = {one.currency.code: one.account for one in telling}
    if len(by_code) <= 1:
        return min(by_code, default="")
    with suppress(InvalidArgument, NotAllowed):
        trial_legs = [legs.transfer(source, target, 1) for source in by_code.values()]
        # Sent twice, because a dry run explains the refusal of a single write by reading its accounts.
        trial, _ = await lookups.dry_run([TransactionRequest(trial_legs, tx_id)] * 2)
        if trial.error and (code := trial.error.metadata.get("needed_currency")):
            return code
    return (await lookups.currencies())[0].code


async def recorded_reservation(lookups: Lookups, given: Transaction | TextLike) -> Transaction:
    """Return the recorded reservation. A result that is not `ok` is read again, in case its response was lost."""
    if isinstance(given, Transaction):
        if given.ok:
            return given
        given = given.tx_id
    try:
        return await whole_transaction(lookups, text("reservation", given), "settle {} as a whole")
    except TransferNotFound:
        message = f"no reservation has the id {given}"
        raise HoldNotFound(Refusal(Code.NOT_FOUND, "HOLD_NOT_FOUND", message, metadata={"hold": str(given)})) from None
