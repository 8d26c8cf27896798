"""`submit`: send one transaction of several legs. payments/leg_syntax.py declares what a --leg may say."""

from collections.abc import Mapping, Sequence
from datetime import date

from bankctl.parsing import write_flags
from bankctl.parsing.command import command
from bankctl.parsing.slips import refuse_future_dates
from bankctl.payments.legs import make_legs, parse_legs
from bankctl.payments.sending import before_sending, require_id_beyond_hold
from bankctl.payments.transactions import send_transaction, try_legs
from bankctl.session.command_context import CommandContext
from bankctl.session.confirmation import ask_user, is_attended, wants_confirmation
from bankd.base.terminal.parameters import option
from bankd.errors import Exit
from bankd.types import LegKind


@command(
    "submit",
    examples=(
        'submit --leg "transfer ann shop 97" --leg "transfer ann fees 3"',
        'submit --tx-id new-7 --leg "open eve" --leg "transfer ext eve 5.00"',
    ),
)
@option("--leg", metavar="LEG", collect=tuple, help="one leg; repeat it for each, up to 1,000")
@write_flags.TX_ID
@write_flags.MEMO.but(help="text that is kept with each leg that has none of its own")
@write_flags.REFERENCE
@write_flags.VALUE_DATE
@write_flags.ALLOW_FUTURE_DATES
@write_flags.LABEL
@write_flags.CONFIRM.but(
    help="ask first if a leg adds a currency or closes a period; a context can make this the default"
)
@write_flags.YES
def submit(
    context: CommandContext,
    *,
    leg: Sequence[str],
    tx_id: str | None,
    memo: str,
    reference: str,
    value_date: date | None,
    allow_future_dates: bool,
    label: Mapping[str, str],
    confirm: bool | None,
    yes: bool,
) -> Exit:
    """Make an atomic transaction of several legs.

    The legs run in order, and all take effect or none. A refusal names the leg and the cause, and the exit code is 1.
    With --tx-id it is safe to run the same command again. Words within a leg are quoted as in a shell. These are the
    kinds of legs:

    `transfer FROM TO AMOUNT` takes --currency, --up-to, --to-ceiling and --force like the command, and --reverses
    TX_ID. With --up-to and --sweep it moves only what FROM has above 0.

    `hold FROM TO AMOUNT`, `extend HOLD [AMOUNT]`, `capture HOLD [AMOUNT]` and `release HOLD [AMOUNT]` work like the
    commands of `bankctl hold`, and take --expires-in, --keep-open, --beyond-hold, --from, --to, --currency, --up-to and
    --force as those do. Among several legs, a hold has the id of its leg: the first leg of --tx-id order-7 places
    order-7#1, which a later leg may name.

    With --continues, a transfer or a hold asks only for what the legs before it have left open, as in `bankctl spend`.
    The leg before it needs --up-to, and the same TO and AMOUNT: --leg "transfer gift shop 97 --up-to" --leg "transfer
    ann shop 97 --continues". In a waterfall, the leg before it has --to-ceiling and the same FROM instead. --at-most
    AMOUNT caps one leg of either chain.

    `open ACCOUNT` takes --currency, --floor, --ceiling, --state, --velocity, --spend-until and --label. With
    --exist-ok, an account that exists in this currency stays as it is.

    `update ACCOUNT` takes --floor, --ceiling, --state, --velocity, --spend-until and --label.

    `check ACCOUNT` refuses the transaction unless --balance-min, --balance-max, --available-min and --available-max are
    met after the legs before it. What is available is the balance above the floor, less what is held, and at least 0.
    So --available-min 0 can never fail: to refuse an overdrawn account, use --balance-min 0.

    `currency CODE` takes --exponent or --default. `close_period PERIOD` works like `bankctl period close`. At a
    terminal, the command asks before it sends one of these two.

    Each leg may have its own --memo, --reference and --value-date.
    """
    leg_texts = leg  # The parameter is named after the option --leg, which is given once for each leg.
    typed = parse_legs(leg_texts)
    require_id_beyond_hold(any(one.values.get("beyond_hold") for one in typed), tx_id)
    refuse_future_dates(
        [value_date, *(one.values["value_date"] for one in typed)], allow_future_dates=allow_future_dates
    )
    with before_sending("transaction", tx_id):
        built_legs = make_legs(context, "submit", typed, tx_id)
    irreversible = [
        f"Leg {number} cannot be undone: {text}"
        for number, (text, one) in enumerate(zip(leg_texts, typed, strict=True), 1)
        if one.kind in (LegKind.CURRENCY, LegKind.CLOSE_PERIOD)
    ]
    if irreversible and wants_confirmation(context, confirm=is_attended(context) or confirm, yes=yes):
        ask_user(context, *irreversible)
    shared = {"memo": memo, "reference": reference, "value_date": value_date, "labels": label}
    return send_transaction(context, tx_id, lambda sent_id: try_legs(context, built_legs, sent_id, **shared))
