"""`hold`: reserve money, pay or release it, and show holds.

`create`, `extend`, `capture` and `release` send a transaction of one leg, and print it as a transfer. `reserve` and
`settle` send one whose legs the client computes, and print it as `submit` does.
"""

from collections.abc import Mapping
from datetime import timedelta
from itertools import chain, islice
from typing import Any

from bankctl.errors import CommandFailed, Failure
from bankctl.ledger.causes import hold_fate
from bankctl.ledger.currencies import read_amount
from bankctl.ledger.outcomes import effect_on_hold, row_of
from bankctl.ledger.rows import money_of
from bankctl.parsing import leg_flags, read_flags, write_flags
from bankctl.parsing.command import Group
from bankctl.parsing.slips import refuse_future_dates
from bankctl.parsing.values import check_balance, parse_count
from bankctl.payments.holds import (
    FIGURES,
    RELEASED,
    ROWS,
    SHOWN,
    holds_text,
    line_of,
    name_other_callers,
    pages,
    placed_by,
    print_holds,
    released_so_far,
    row_of_hold,
    send_leg,
)
from bankctl.payments.legs import hold_not_found
from bankctl.payments.sending import before_sending, require_id_beyond_hold
from bankctl.payments.spending import read_payment
from bankctl.payments.transactions import as_recorded, send_transaction
from bankctl.payments.transfers import warn_if_ended
from bankctl.printing.columns import (
    money_in,
)
from bankctl.printing.output import Format, Listing, Record
from bankctl.session.command_context import LOOK_UP_S, PAGE_ROWS, CommandContext
from bankctl.session.confirmation import ask_user
from bankd.base.terminal.parameters import argument, option
from bankd.base.text.money_text import parse_money
from bankd.client import NEVER, Transaction, TransactionRequest, legs
from bankd.errors import Code, Exit, InvalidArgument
from bankd.types import Currency, HoldState, LegKind, ReadMode, Reason

hold = Group(
    "hold",
    help="Reserved money.",
    examples=("hold create ann hotel 300.00 --tx-id stay-4", "hold capture stay-4 280.00"),
)


@hold.command(
    "create",
    examples=(
        "hold create ann hotel 300.00 --expires-in 72h --tx-id stay-4",
        "hold create ann fuel 150.00 --up-to --expires-in 15m",
    ),
)
@write_flags.PAYMENT
@write_flags.TX_ID.but(help="id of this hold (default: a new one)")
@leg_flags.HOW_TO_HOLD
@write_flags.HOLD_METADATA_FLAGS
def create_hold(context: CommandContext, **values: Any) -> Exit:
    """Reserve money of one account for another.

    No balance changes, but FROM cannot spend the money, and a capture cannot fail for lack of funds. The hold lasts
    until it is captured or released, or until it expires. It has the id of this command, and with --tx-id it is safe to
    run the same command again.
    """
    return send_leg(context, "hold create", LegKind.HOLD, **values)


@hold.command(
    "extend", examples=("hold extend stay-4 60.00 --tx-id stay-4-more", "hold extend stay-4 --expires-in 30d")
)
@leg_flags.ADDED_TO_HOLD
@write_flags.TX_ID.but(help="id of this extension (default: a new one)")
@leg_flags.LATER_EXPIRY
@write_flags.METADATA_FLAGS
def extend_hold(context: CommandContext, **values: Any) -> Exit:
    """Add an amount to a hold, or let it last longer.

    The hold keeps its id. Only AMOUNT is tested against funds and velocity limits, and a refusal leaves the hold as it
    was. An extension never shortens the hold. **AMOUNT is added again each time**, unless you give the extension an id
    with --tx-id.
    """
    return send_leg(context, "hold extend", LegKind.EXTEND, **values)


@hold.command("capture", examples=("hold capture stay-4", "hold capture stay-4 120.00 --keep-open --tx-id night-1"))
@leg_flags.PART_OF_HOLD
@write_flags.TX_ID.but(help="id of this capture (default: a new one)")
@leg_flags.HOW_TO_CAPTURE
@write_flags.METADATA_FLAGS
def capture_hold(context: CommandContext, **values: Any) -> Exit:
    """Pay the money of a hold, or a part of it.

    Moves the money to the account for which it is held, and releases what is left. With --keep-open **a part is
    captured again each time**, unless you give the capture an id with --tx-id. A capture is a payment: statements list
    it, and `bankctl reverse` returns it.

    --beyond-hold is for a tip or a late settlement. It also pays after the hold has ended, so it needs --tx-id.
    """
    require_id_beyond_hold(values["beyond_hold"], values["tx_id"])
    return send_leg(context, "hold capture", LegKind.CAPTURE, **values)


@hold.command("release", examples=("hold release stay-4", "hold release stay-4 60.00 --tx-id stay-4-shorter"))
@leg_flags.PART_OF_HOLD
@write_flags.TX_ID.but(help="id of this release (default: a new one)")
@write_flags.METADATA_FLAGS
def release_hold(context: CommandContext, **values: Any) -> Exit:
    """Give the money of a hold back, or a part of it.

    The account that was to pay can spend the money again. With AMOUNT, the rest stays held, and **that part is released
    again each time**, unless you give the release an id with --tx-id.
    """
    return send_leg(context, "hold release", LegKind.RELEASE, **values)


@hold.command(
    "reserve",
    examples=(
        "hold reserve --prefix ann: revenue 50.00 --tx-id job-9",
        "hold reserve --from gift --from ann shop 97.00 --expires-in 1h",
    ),
)
@write_flags.TO
@write_flags.AMOUNT
@write_flags.MULTI_SOURCE_FLAGS
@write_flags.HOLD_METADATA_FLAGS
@leg_flags.EXPIRES_IN
def reserve(context: CommandContext, *, tx_id: str | None, expires_in: timedelta | str, **values: Any) -> Exit:
    """Reserve money of several accounts, one after the other.

    Chooses the money as `bankctl spend` does, and places a hold on each account that gives some. End the reservation
    with `bankctl hold settle`, which needs the id of this command. With --tx-id it is safe to run the same command
    again.
    """
    arguments = read_payment(context, "hold reserve", tx_id, **values)
    lifetime = expires_in if isinstance(expires_in, timedelta) else NEVER

    def send(sent_id: str) -> Transaction:
        transaction = context.bank.reserve(**arguments, expires_in=lifetime, tx_id=sent_id, timeout_s=context.left_s())
        if transaction.repeated:  # The id was recorded before, so its holds may have ended since.
            warn_if_ended(context, next(leg for leg in transaction.legs if leg.held))
        return transaction

    return send_transaction(context, tx_id, send)


@hold.command("settle", examples=("hold settle job-9 12.00 --tx-id job-9-done", "hold settle job-9 0"))
@argument("reservation", help="the id of a `hold reserve`")
@argument("amount", type=check_balance, help="such as 12.50, or 0 to release all")
@write_flags.TX_ID
@option("--beyond-hold", is_flag=True, help="take what the holds lack from the same accounts, even after an expiry")
@leg_flags.SKIP_FREEZE
@write_flags.METADATA_FLAGS
def settle(
    context: CommandContext,
    *,
    reservation: str,
    amount: str,
    tx_id: str | None,
    label: Mapping[str, str],
    allow_future_dates: bool,
    **options: Any,
) -> Exit:
    """Pay a part of a reservation, and release the rest.

    Captures the holds of a reservation in their order until AMOUNT is reached, and releases the rest. That works even
    if an account has expired since, but not after the holds have expired. With --tx-id it is safe to run the same
    command again. To refund the payment, give that id to `bankctl reverse`.

    With --beyond-hold, AMOUNT may be more than is held, and the holds may have expired. The same accounts pay the
    excess in their order. With --force, the last one goes into debt if they have too little. With --force or with one
    account, velocity limits count the excess as they do for `hold capture --beyond-hold`. After an expiry, only
    --tx-id prevents a second charge, so --beyond-hold needs it.
    """
    require_id_beyond_hold(options["beyond_hold"], tx_id)
    refuse_future_dates([options["value_date"]], allow_future_dates=allow_future_dates)
    with before_sending("transaction", tx_id):
        found = context.bank.get_transaction(reservation, timeout_s=context.left_s())
    if found is None:
        message, hint = f"no reservation has the id {reservation}", "nothing was sent; see bankctl hold list"
        raise CommandFailed(
            Failure(Exit.NOT_FOUND, Code.NOT_FOUND, "HOLD_NOT_FOUND", message, hint, metadata={"hold": reservation})
        )
    first_hold = next((leg for leg in found.legs if leg.held), found.legs[0])
    currency = Currency(first_hold.currency, first_hold.exponent)
    minor_units = read_amount("AMOUNT", amount, parse_money, currency, command="hold settle")

    def send(sent_id: str) -> Transaction:
        try:
            transaction = context.bank.settle(
                reservation, minor_units, tx_id=sent_id, labels=label, timeout_s=context.left_s(), **options
            )
        except InvalidArgument as error:
            if error.reason != "MORE_THAN_RESERVED":
                raise
            reserved = money_of(first_hold, int(error.metadata["reserved"]))
            message = f"{reservation} reserved {reserved}, which is less than {money_of(first_hold, minor_units)}"
            hint = "nothing was sent; to take the rest from the same accounts, add --beyond-hold and --tx-id"
            raise CommandFailed(
                Failure(Exit.USAGE, error.code, error.reason, message, hint, metadata=error.metadata)
            ) from None
        # Try to read the transaction back, because only its record says what was released.
        return as_recorded(context, transaction) or transaction

    return send_transaction(context, tx_id, send)


@hold.command(
    "release-all",
    examples=("hold release-all shop --dry-run", 'hold release-all shop --memo "token leaked" --yes'),
    timeout_s=None,
)
@argument("caller", help="its name, as in bankd token list")
@write_flags.MEMO.but(help="text that is kept with each release")
@option("--dry-run", is_flag=True, help="list these holds, and release nothing")
@write_flags.YES
def release_all(context: CommandContext, *, caller: str, memo: str, dry_run: bool, yes: bool) -> Exit:
    """Release all open holds that one caller has placed.

    Usually run by an admin. Revoke the caller first, or it can place new holds meanwhile. The command asks before it
    releases anything. If it is interrupted, run it again: it releases the holds that are still open.
    """
    if dry_run:
        print_holds(context, placed_by(context, caller))
        return Exit.OK
    if not yes and (count := sum(1 for _ in placed_by(context, caller))):
        ask_user(context, f"This releases {holds_text(count)} of {caller}. A released hold cannot be captured.")
    released = 0
    open_holds = placed_by(context, caller)
    while chunk := list(islice(open_holds, PAGE_ROWS)):
        context.reached = released_so_far(caller, released)
        # Each hold gets a transaction of its own, so that one that has just ended does not stop the others.
        requests = [TransactionRequest([legs.release(hold)], memo=memo) for hold in chunk]
        results = context.bank.submit_many(requests, timeout_s=context.at_most_s(LOOK_UP_S))
        released += sum(result.ok for result in results)
        context.reached = released_so_far(caller, released)
        for result in results:
            if result.error is not None and result.reason is not Reason.HOLD_NOT_OPEN:
                raise result.error
    if not released:
        name_other_callers(context, caller)
    text = f"released {holds_text(released)} of {caller}" if released else f"{caller} has no open holds"
    context.conclude(Record(RELEASED, {"caller": caller, "released_holds": released}, text))
    return Exit.OK


@hold.command("list", examples=("hold list", "hold list ann -o csv"), timeout_s=None)
@argument("account", required=False, help="only holds from or to this account")
@option("--after", metavar="HOLD", default="", help="list only holds after this one")
@option("--limit", metavar="COUNT", type=parse_count, help="list at most this many (default: all)")
@read_flags.READ
def list_holds(context: CommandContext, *, account: str | None, after: str, limit: int | None, read: ReadMode) -> Exit:
    """List the holds that are open or due, sorted by id.

    A hold is due from its expiry time until the ledger has ended it, which usually takes less than a second. It still
    counts as held, and cannot be captured. Ended holds are in `bankctl history --kind hold`, and `bankctl hold show`
    says how one ended.
    """
    all_pages = pages(context, account, after, limit, read)
    first = next(all_pages)  # Fetch a page now, so that an error comes before any output.
    print_holds(context, chain.from_iterable(page.holds for page in chain([first], all_pages)))
    return Exit.OK


@hold.command("show", examples=("hold show stay-4", "hold show order-7#1 -o json"))
@leg_flags.HOLD
@read_flags.READ
def show_hold(context: CommandContext, *, hold: str, read: ReadMode) -> Exit:
    """Show what a hold still holds, or how it ended.

    Lists the hold with its captures, releases and expiry. In CSV and JSON lines, each of these rows has the state of
    the hold as hold_state. The exit code is 1 if the hold was refused, and 3 if it is not recorded.
    """
    found = context.bank.get_hold(hold, read=read, timeout_s=context.left_s())
    if found is None:
        raise hold_not_found(context, hold, read)
    row = {**row_of_hold(found), "index": found.index}
    figures = [f"{name} {money_in(getattr(found, name), row)}" for name in FIGURES if getattr(found, name)]
    amount = money_in(found.amount, row) if found.amount else effect_on_hold(found.rows[0])
    what = f"hold {found.id}  {found.source} -> {found.target}  {amount}"
    title = "   ".join([what, str(found.state), *context.printer.details(f"index {found.index}")])
    text = "\n".join([title, "   ".join([f"it {hold_fate(found)}", *figures])])
    printer = context.printer
    head = Record(SHOWN, row, text)
    state = None if printer.format is Format.JSON else found.state.value
    rows = [{**row_of(one), "line": line_of(context, one), "hold_state": state} for one in found.rows]
    if printer.format is Format.TABLE:
        printer.record(head)
        printer.raw("\n")
    printer.listing(Listing("rows", ROWS, rows, lambda one: str(one["line"]), head, is_wide=True))
    return Exit.REFUSED if found.state is HoldState.REFUSED else Exit.OK
