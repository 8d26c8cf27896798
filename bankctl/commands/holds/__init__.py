"""`hold create`, `hold extend`, `hold capture`, `hold release`, `hold release-all`, `hold list` and `hold show`.

Each of the first four is a transaction of one leg, and is printed as a transfer is. reservations.py has `hold reserve`
and `hold settle`.
"""

from collections.abc import Iterable, Iterator, Mapping
from itertools import chain, islice
from typing import Final

import attrs

from bankctl.commands.payments import transactions
from bankctl.commands.payments.legs import TypedLeg, hold_not_found, make_legs
from bankctl.commands.payments.sending import before_sending
from bankctl.commands.payments.transfers import send_once
from bankctl.errors import Reached
from bankctl.ledger.causes import hold_fate
from bankctl.ledger.outcomes import effect_on_hold, named_values, outcome, row_of
from bankctl.ledger.rows import CARD_COLUMNS, CONTINUES, WATERFALL_COLUMNS
from bankctl.parsing.values import NO_EXPIRY
from bankctl.printing.columns import (
    CURRENCY,
    EXACT_TEXT,
    INT,
    MONEY,
    TIME,
    WORD,
    Column,
    Row,
    currency_values,
    money_in,
    to_the_millisecond,
)
from bankctl.printing.output import Format, Listing, Record
from bankctl.session.command_context import LOOK_UP_S, PAGE_ROWS, CommandContext
from bankctl.session.confirmation import ask_user
from bankd.client import Hold, HoldsPage, TransactionRequest, Transfer, legs
from bankd.errors import Exit
from bankd.types import HoldState, LegKind, ReadMode, Reason

EXPIRY: Final = attrs.evolve(TIME, cell=lambda time_ns: to_the_millisecond(time_ns) if time_ns else NO_EXPIRY)
HOLDS: Final = (
    Column("id", EXACT_TEXT, "HOLD"),
    Column("from", EXACT_TEXT),
    Column("to", EXACT_TEXT),
    Column("state", WORD),
    Column("held", MONEY),
    Column("expires_at", EXPIRY, "EXPIRES"),  # absent in JSON: never
    # The sum of what is held, captured, released and expired.
    Column("amount", MONEY, "RESERVED", below_if_narrow=True),
    Column("captured", MONEY, below_if_narrow=True),
    Column("released", MONEY, below_if_narrow=True),
    Column("expired", MONEY, in_table=False),
    Column("created_at", TIME, in_table=False),
    Column("caller", EXACT_TEXT, below_if_narrow=True, rare=True),
    *CURRENCY,
)
SHOWN: Final = (*HOLDS, Column("index", INT))
# The rows of one hold. CSV and JSON lines have no place for the hold itself, so there each row has its state.
ROWS: Final = (
    *transactions.LEG_COLUMNS,
    Column("hold_state", WORD, in_table=False),
    CONTINUES,
    *WATERFALL_COLUMNS,
    *CARD_COLUMNS,
)
RELEASED: Final = (Column("caller", EXACT_TEXT), Column("released_holds", INT))
FIGURES: Final = ("captured", "released", "expired", "held")
MIXED_MOMENTS: Final = (
    "the list is not of one moment, because the bank changed meanwhile: "
    "it has every hold that stayed open, and may lack those that were placed or ended"
)


def create(context: CommandContext, *, tx_id: str | None, label: Mapping[str, str], **values: object) -> Exit:
    return send_leg(context, "hold create", TypedLeg(LegKind.HOLD, values), tx_id, label)


def extend(context: CommandContext, *, tx_id: str | None, label: Mapping[str, str], **values: object) -> Exit:
    return send_leg(context, "hold extend", TypedLeg(LegKind.EXTEND, values), tx_id, label)


def capture(context: CommandContext, *, tx_id: str | None, label: Mapping[str, str], **values: object) -> Exit:
    return send_leg(context, "hold capture", TypedLeg(LegKind.CAPTURE, values), tx_id, label)


def release(context: CommandContext, *, tx_id: str | None, label: Mapping[str, str], **values: object) -> Exit:
    return send_leg(context, "hold release", TypedLeg(LegKind.RELEASE, values), tx_id, label)


def send_leg(
    context: CommandContext, command: str, typed: TypedLeg, tx_id: str | None, labels: Mapping[str, str]
) -> Exit:
    """Build one leg from the command line, send it as a transaction, and print the outcome."""
    with before_sending(typed.kind, tx_id):
        built_legs = make_legs(context, command, [typed], tx_id)

    def send(sent_id: str) -> Transfer:
        transaction = transactions.try_legs(context, built_legs, sent_id, labels=labels)
        return attrs.evolve(transaction.legs[0], error=transaction.error)

    return send_once(context, tx_id, send, typed.kind)


def release_all(context: CommandContext, *, caller: str, memo: str, dry_run: bool, yes: bool) -> Exit:
    """Release all open holds that `caller` has placed, for example after its token has leaked."""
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


def placed_by(context: CommandContext, caller: str) -> Iterator[Hold]:
    """Yield the open holds of a caller. A hold that is due cannot be released, and ends by itself."""
    for hold in context.bank.iter_holds(timeout_s=context.at_most_s(LOOK_UP_S)):
        context.left_s()  # This raises when --timeout is over.
        if hold.caller == caller and hold.state is HoldState.OPEN:
            yield hold


def name_other_callers(context: CommandContext, caller: str) -> None:
    """Warn with the names of callers that do have holds. The ledger has no list of callers to reveal a typo."""
    some = islice(context.bank.iter_holds(timeout_s=context.at_most_s(LOOK_UP_S)), PAGE_ROWS)
    if others := sorted({hold.caller for hold in some} - {"", caller}):
        context.printer.warn(f"nothing was released; check the name (others have holds: {', '.join(others[:10])})")


def released_so_far(caller: str, count: int) -> Reached:
    return Reached(f"{count:,} or more of the holds of {caller} are released", "run the command again for the rest")


def holds_text(count: int) -> str:
    return "1 hold" if count == 1 else f"{count:,} holds"


def list_open(context: CommandContext, *, account: str | None, after: str, limit: int | None, read: ReadMode) -> Exit:
    all_pages = pages(context, account, after, limit, read)
    first = next(all_pages)  # Fetch a page now, so that an error comes before any output.
    print_holds(context, chain.from_iterable(page.holds for page in chain([first], all_pages)))
    return Exit.OK


def print_holds(context: CommandContext, holds: Iterable[Hold]) -> None:
    # EXPIRY shows the time 0 as "never". JSON and CSV leave the value out instead.
    never: Row = {"expires_at": 0} if context.printer.format in (Format.TEXT, Format.TABLE) else {}
    rows = ({**row_of_hold(hold), **({} if hold.expires_ns else never)} for hold in holds)
    context.printer.listing(Listing("holds", HOLDS, rows, is_wide=True))


def pages(
    context: CommandContext, account: str | None, after: str, limit: int | None, read: ReadMode
) -> Iterator[HoldsPage]:
    """Yield the pages of open holds. Warn once if they were read at different log indexes."""
    remaining = limit
    indexes = set[int]()
    while remaining is None or remaining > 0:
        rows = min(remaining or PAGE_ROWS, PAGE_ROWS)
        timeout_s = context.at_most_s(LOOK_UP_S)
        page = context.bank.list_holds(account, page_token=after, limit=rows, read=read, timeout_s=timeout_s)
        if len(indexes) == 1 and page.index not in indexes:
            context.printer.warn(MIXED_MOMENTS)
        indexes.add(page.index)
        yield page
        if not page.next_after:
            return
        after = page.next_after
        remaining = None if remaining is None else remaining - len(page.holds)


def show(context: CommandContext, *, hold: str, read: ReadMode) -> Exit:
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


def line_of(context: CommandContext, row: Transfer) -> str:
    """Return the line of one row of a hold."""
    parts = [f"{row.kind:7}  {effect_on_hold(row)}", *([] if row.ok else [outcome(row)])]
    parts += context.printer.details(f"index {row.index}")
    parts += [f"id {row.tx_id}"] if row.tx_id else []
    parts += named_values(transactions.SHARED, row_of(row))
    return f"  {to_the_millisecond(row.time_ns)}  {'   '.join(parts)}"


def row_of_hold(hold: Hold) -> Row:
    return {
        "id": hold.id,
        "from": hold.source,
        "to": hold.target,
        "state": hold.state.value,
        "amount": hold.amount,
        **{name: getattr(hold, name) for name in FIGURES},
        "created_at": hold.created_ns,
        "expires_at": hold.expires_ns,
        "caller": hold.caller or None,
        **currency_values(hold.currency, hold.exponent),
    }
