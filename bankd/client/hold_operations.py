"""Define the client methods for holds, which reserve money as a card authorization does.

`BankClient` uses these coroutines as its methods, and `SyncBankClient` wraps them in blocking methods. So `self` is
either client.

Each write is a transaction of one leg. A leg that changes a hold must name the hold's accounts and currency, so a
method that gets only the id reads the hold first.
"""

from collections.abc import AsyncIterator, Mapping
from datetime import date, timedelta
from typing import Final, Protocol

from bankd.client import legs
from bankd.client.core import calls
from bankd.client.core.arguments import EXPIRES_IN_DEFAULT, Never, read_mode
from bankd.client.core.transactions import transaction_row
from bankd.client.hold_results import Hold, HoldsPage, new_hold
from bankd.client.operations import Client, countdown, id_of, id_or_new, mode_of, run
from bankd.client.results import Transfer
from bankd.client.sending.writes import send_row
from bankd.client.toolkit.argument_types import IntLike, TextLike
from bankd.client.toolkit.arguments import page_start, require_id_beyond_hold
from bankd.client.transaction_results import Transaction
from bankd.core.ledger.queries import PAGE_RECORDS_MAX
from bankd.errors import HoldNotFound
from bankd.types import LINEARIZABLE, HoldState, LegKind, ReadMode

_OPEN: Final = HoldState.OPEN  # a global is faster than a member of an enum


class HoldOperations(Client, Protocol):
    """The methods for holds."""

    async def hold(
        self: Client,
        source: TextLike,
        target: TextLike,
        amount: IntLike,
        *,
        tx_id: TextLike | None = None,
        currency: str = "",
        expires_in: timedelta | Never = EXPIRES_IN_DEFAULT,
        up_to: bool = False,
        force: bool = False,
        memo: TextLike = "",
        reference: TextLike = "",
        value_date: date | str | None = None,
        labels: Mapping[str, TextLike] | None = None,
        timeout_s: float | None = None,
    ) -> Hold:
        """Reserve `amount` minor units of the account `source` for `target`, and return the hold. Its id is `tx_id`.

        No balance changes, but the source cannot spend this money until the hold is captured, released or has expired.
        `currency`, `expires_in`, `up_to` and `force` work as in `legs.hold`, and the other arguments as in `submit`.
        With `up_to`, the hold's `amount` says how much was reserved. If that is 0, its state is "empty".

        A repeated call returns the hold as it was placed, with `repeated` set, even if it has ended since. `get_hold`
        returns it as it is now.

        Raises:
          InsufficientFunds: the source has too little available. This error and the next three use up the id, unless
            the call only lacks its `currency`.
          VelocityExceeded: a velocity limit of one of the accounts does not allow it.
          TooManyHolds: the bank, or this caller, has too many open holds.
          TransferRefused: another rule of `transfer` refused it.
          IdConflict: the id is recorded with other fields. That first outcome stands.
          OutcomeUnknown: no response came, and the money may be reserved. Call again with the same id, which is in the
            error's `tx_id`.
        """
        leg = legs.hold(source, target, amount, currency=currency, expires_in=expires_in, up_to=up_to, force=force)
        row = transaction_row([leg], id_or_new(self, tx_id), memo, reference, value_date, labels)
        [done] = (await send_row(self, row, timeout_s)).legs
        if done.error is not None:
            raise done.error
        state = _OPEN if done.held else HoldState.EMPTY
        reserved = done.held
        captured = released = expired = 0
        return new_hold(
            done.tx_id, done.source, done.target, state, reserved, done.held, captured, released, expired, done.time_ns,
            done.expires_ns, done.currency, done.exponent, caller="", repeated=done.repeated, index=done.index,
        )  # fmt: skip

    async def extend_hold(
        self: Client,
        hold: Hold | TextLike,
        amount: IntLike = 0,
        *,
        expires_in: timedelta | Never | None = None,
        tx_id: TextLike | None = None,
        memo: TextLike = "",
        reference: TextLike = "",
        value_date: date | str | None = None,
        labels: Mapping[str, TextLike] | None = None,
        timeout_s: float | None = None,
    ) -> Transfer:
        """Add `amount` minor units to an open hold, give it a later expiry, or both.

        `hold` is a `Hold` or its id. An id costs an extra read. `expires_in` works as in `legs.extend`, and the other
        arguments as in `submit`. The hold keeps its id, and stays as it was if the extension is refused.

        The result is a row of the kind "extend" with an id of its own, `tx_id`. `get_hold` returns the grown hold.

        Raises:
          HoldNotOpen: the hold has ended or is past its expiry, or it never opened. This error and the next two use up
            the id.
          TooManyHoldExtensions: the hold has had 100 extensions already.
          TransferRefused: a rule of `hold` refused the added amount, as with `InsufficientFunds`.
          HoldNotFound: no hold has this id. Nothing was sent.
          InvalidArgument: there is neither an amount nor an expiry.
          IdConflict: `tx_id` is recorded with other fields. That first outcome stands.
          OutcomeUnknown: no response came, and the hold may have grown. Call again with the same `tx_id`.
        """
        if not isinstance(hold, Hold):
            hold, timeout_s = await _look_up(self, hold, timeout_s)
        leg = legs.extend(hold, amount, expires_in=expires_in)
        row = transaction_row([leg], id_or_new(self, tx_id), memo, reference, value_date, labels)
        [done] = (await send_row(self, row, timeout_s)).legs
        if done.error is not None:
            raise done.error
        return done

    async def capture(
        self: Client,
        hold: Hold | TextLike,
        amount: IntLike | None = None,
        *,
        final: bool = True,
        force: bool = False,
        tx_id: TextLike | None = None,
        memo: TextLike = "",
        reference: TextLike = "",
        value_date: date | str | None = None,
        labels: Mapping[str, TextLike] | None = None,
        timeout_s: float | None = None,
        beyond_hold: bool = False,
    ) -> Transfer:
        """Move `amount` minor units of a hold to its target, by default all that is held, and return the capture.

        `hold` is a `Hold` or its id. An id costs an extra read. The rest of the hold is released, unless `final` is
        false. `force` skips a freeze. The other arguments work as in `submit`.

        With `beyond_hold`, the amount may be more than is held, and the hold may have ended. The result's `beyond` says
        how much no hold covered. That part passes the rules of `transfer`, whose errors then replace the first three
        below. Only the id then prevents a second payment, so `tx_id` is required. `legs.capture` has the details.

        The capture has an id of its own, `tx_id`. A repeated call gets the first response, even after the hold has
        ended. `reverse` pays a capture back. The capture's row does not inherit the hold's memo, so pass the memo again
        if statements should show it.

        Raises:
          HoldNotOpen: the hold has ended or is past its expiry, or it never opened. This error and the next three use
            up the id.
          HoldExceeded: the hold has less than `amount` left.
          TooManyHoldParts: the hold would stay open, but has had 100 captures and releases already.
          AccountFrozen: the source allows no debits, or the target no credits.
          HoldNotFound: no hold has this id. Nothing was sent.
          IdConflict: `tx_id` is recorded with other fields. That first outcome stands.
          OutcomeUnknown: no response came, and the money may have moved. Call again with the same `tx_id`.
        """
        require_id_beyond_hold(beyond_hold, tx_id)
        if not isinstance(hold, Hold):
            hold, timeout_s = await _look_up(self, hold, timeout_s)
        leg = legs.capture(hold, amount, final=final, force=force, beyond_hold=beyond_hold)
        row = transaction_row([leg], id_or_new(self, tx_id), memo, reference, value_date, labels)
        [done] = (await send_row(self, row, timeout_s)).legs
        if done.error is not None:
            raise done.error
        return done

    async def release(
        self: Client,
        hold: Hold | TextLike,
        amount: IntLike | None = None,
        *,
        tx_id: TextLike | None = None,
        memo: TextLike = "",
        reference: TextLike = "",
        value_date: date | str | None = None,
        labels: Mapping[str, TextLike] | None = None,
        timeout_s: float | None = None,
    ) -> Transfer:
        """Give `amount` minor units of a hold back to its source, by default all that is held.

        The hold ends if nothing is left. The result is a row of the kind "release", whose `released` says how much it
        was. The arguments and errors are those of `capture`, but a freeze does not stop a release.
        """
        if not isinstance(hold, Hold):
            hold, timeout_s = await _look_up(self, hold, timeout_s)
        row = transaction_row([legs.release(hold, amount)], id_or_new(self, tx_id), memo, reference, value_date, labels)
        [done] = (await send_row(self, row, timeout_s)).legs
        if done.error is not None:
            raise done.error
        return done

    async def get_hold(
        self: Client,
        hold_id: Hold | Transfer | Transaction | TextLike,
        *,
        read: ReadMode | None = None,
        at_least: IntLike | None = None,
        timeout_s: float | None = None,
    ) -> Hold | None:
        """Return a hold with its `rows`, whether it is open, has ended or was refused, or None if no hold has this id.

        In place of the id, you can pass the result that placed the hold, or one of its rows, such as a capture.

        As in `get_transfer_status`, the read is linearizable unless `read` or `at_least` is given.

        None proves nothing about a hold that got no response. Send that hold again with the same id.

        Raises:
          ValueError: a transaction concerns several holds. Pass one of its `legs`.
        """
        hold_id = _id_of_hold(hold_id)
        try:
            return await run(self, calls.get_hold(hold_id, read_mode(read, at_least, LINEARIZABLE)), timeout_s)
        except HoldNotFound:
            return None

    async def list_holds(
        self,
        account: TextLike | None = None,
        *,
        page_token: TextLike | None = "",
        limit: IntLike = 100,
        read: ReadMode | None = None,
        at_least: IntLike | None = None,
        timeout_s: float | None = None,
    ) -> HoldsPage:
        """Return a page of at most `limit` holds (1 to 1,000) that have not ended.

        With `account`, the page has only holds from or to that account. They are in byte order of their ids. For the
        next page, pass this page's `next_page_token` as `page_token`, as `iter_holds` does for you. To begin after a
        certain hold, pass its id as `page_token`. `read` and `at_least` work as in `get_balance`.

        Raises:
          AccountNotFound: the account does not exist.
        """
        after = page_start(page_token)
        return await run(self, calls.list_holds(account, after, limit, mode_of(self, read, at_least)), timeout_s)

    async def iter_holds(
        self, account: TextLike | None = None, *, read: ReadMode | None = None, timeout_s: float | None = None
    ) -> AsyncIterator[Hold]:
        """Yield all holds that have not ended, in byte order of their ids.

        With `account`, it yields only holds from or to that account. Each page is read at its own moment, and has
        `timeout_s` seconds. A hold that stays open the whole time is yielded exactly once. The errors are those of
        `list_holds`.
        """
        page_token = ""
        while True:
            page = await HoldOperations.list_holds(
                self, account, page_token=page_token, limit=PAGE_RECORDS_MAX, read=read, timeout_s=timeout_s
            )
            for hold in page.holds:
                yield hold
            page_token = page.next_page_token
            if not page_token:
                return


def _id_of_hold(given: Hold | Transfer | Transaction | TextLike) -> str:
    """Return the id of the hold that a result places or changes. In a longer transaction, a hold has its leg's id."""
    # A capture with `beyond_hold` that took nothing from its hold has the hold's id in `named_hold`.
    if isinstance(given, Transfer) and (named := given.hold or given.named_hold):
        return named
    own_id = id_of("hold_id", given)
    if not isinstance(given, Transaction):
        return own_id
    hold_ids = {_id_of_hold(leg) for leg in given.legs if leg.kind is LegKind.HOLD or leg.hold or leg.named_hold}
    if len(hold_ids) > 1:
        raise ValueError(f"transaction {own_id} concerns {len(hold_ids)} holds (pass one of its legs)")
    return hold_ids.pop() if hold_ids else own_id


async def _look_up(client: Client, hold_id: TextLike, timeout_s: float | None) -> tuple[Hold, float]:
    """Return a hold, and the seconds that are left. The hold may have ended, since this call may be a retry."""
    left_s = countdown(client, timeout_s)
    return await run(client, calls.get_hold(hold_id, LINEARIZABLE), left_s()), left_s()
