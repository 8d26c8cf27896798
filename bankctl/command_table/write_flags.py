"""Declare the arguments and flags that several subjects share for writes: payments, metadata and confirmation.

A read that filters by such a value uses the same flag, with another help text.
"""

from typing import Final

import attrs

from bankctl.parsing.command_types import Argument, Flag
from bankctl.parsing.values import check_amount, parse_code, parse_day, parse_label, parse_switch, to_labels

FROM: Final = Argument("source", "FROM", "the account that pays")
TO: Final = Argument("target", "TO", "the account that is paid")
AMOUNT: Final = Argument(
    "amount", "AMOUNT", "such as 12.50, with at most the decimals of the accounts' currency", check_amount
)
PAYMENT: Final = (FROM, TO, AMOUNT)

MEMO: Final = Flag("--memo", 'text that is kept with the transfer, such as "rent March"', "TEXT", default="")
REFERENCE: Final = Flag("--reference", "like --memo, for a reference such as an invoice number", "TEXT", default="")
VALUE_DATE: Final = Flag("--value-date", "the day on which it counts in reports, such as 2026-11-30", "DAY", parse_day)
LABEL: Final = Flag(
    "--label", "a label that is kept with it; may be repeated", "KEY=VALUE", parse_label, collect=to_labels
)
TX_ID: Final = Flag("--tx-id", "idempotency key: the id of this transaction (default: a new one)", "ID")
METADATA_FLAGS: Final = (
    attrs.evolve(MEMO, summary='text that is kept with it, such as "room 12"'),
    REFERENCE,
    VALUE_DATE,
    LABEL,
)

CURRENCY: Final = Flag(
    "--currency", "its currency, which never changes (default: the bank's default currency)", "CODE", parse_code
)
HOW_TO_PAY: Final = (
    attrs.evolve(CURRENCY, summary="the currency that both accounts must have (default: that of FROM)"),
    Flag("--up-to", "take as much as FROM has available and its velocity limits allow, at most AMOUNT"),
    Flag("--force", "skip floor, ceiling, freeze and velocity limits; needs a manager's permissions"),
)
CAPS: Final = Flag(
    "--at-most",
    "a cap for one of these accounts, such as ann:promo=6.00; may be repeated",
    "ACCOUNT=AMOUNT",
    collect=tuple,
)
MULTI_SOURCE_FLAGS: Final = (
    Flag("--from", "an account that pays; repeat it for each, in the order of spending", "ACCOUNT", collect=tuple),
    CAPS,
    Flag("--prefix", "pay from all accounts whose id begins with this, such as ann:", "TEXT"),
    TX_ID,
    attrs.evolve(
        CURRENCY,
        summary=(
            "the currency of the payment (default: that of TO); with --prefix, a caller that cannot read TO may have "
            "to give it"
        ),
    ),
    *METADATA_FLAGS,
)

YES: Final = Flag("--yes", "do not ask for confirmation")
CONFIRM: Final = Flag(
    "--confirm",
    "say what will happen, and ask first; a context can make this the default",
    parse=parse_switch,
    env="BANKCTL_CONFIRM",
)
CONFIRMING: Final = (CONFIRM, YES)  # see bankctl/session/confirmation.py
# The flags of a command that cannot be undone.
IRREVERSIBLE: Final = (
    Flag("--dry-run", "say what would happen, or why it would be refused, and change nothing"),
    *CONFIRMING,
)
