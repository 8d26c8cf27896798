"""Parse the filters of a list of payments from the query of its URL.

The console's lists and its search share these filters. The result is keyword arguments for the client's
`list_payments`.
"""

import re
from datetime import date, timedelta
from typing import Final

from bankd.client import Payment, Transaction, Transfer
from bankd.client.rules.lines import KINDS_BY_STATE, PaymentConditions
from bankd.web.console.amounts import PUNCTUATION, Amount
from bankd.web.console.days import check_order, read_day
from bankd.web.console.notation import start_of
from bankd.web.console.page import Visit

WORDS_BYTES_MAX: Final = 256  # No memo is longer.


def read_filter(visit: Visit) -> PaymentConditions:
    """Return the conditions that the query asks for.

    An invalid filter raises ValueError, because showing an empty list would suggest that no such payment exists.
    """
    first = read_day(visit, "from")
    last = read_day(visit, "to", is_end=True) or date.max
    check_order(first or date.min, last)
    outcome = visit.text("show")
    typed_amount = visit.text("amount").strip()
    words = visit.text("words")
    if outcome and outcome not in KINDS_BY_STATE:
        raise ValueError(f"the outcome must be one of: {', '.join(KINDS_BY_STATE)}")
    whole_words = visit.text("whole")
    id_part = visit.text("id_part").strip()
    party = visit.text("party").strip()
    if max(len(text.encode()) for text in (words, whole_words, id_part, party)) > WORDS_BYTES_MAX:
        raise ValueError(f"the words may have at most {WORDS_BYTES_MAX} bytes")
    amount = Amount.read(typed_amount, visit.currencies) if typed_amount else None

    def is_wanted(payment: Payment) -> bool:
        # Unlike the condition `amount`, `is_in` also compares the currency.
        has_amount = amount is None or amount.is_in(payment)
        has_id = not id_part or has_id_part(payment, id_part)
        has_party = not party or has_account_named(payment, party)
        return (
            has_amount and has_id and has_party and all(has_whole_word(payment, word) for word in whole_words.split())
        )

    return PaymentConditions(
        prefix=visit.text("prefix"),
        since=None if first is None else start_of(first),
        until=None if last == date.max else start_of(last + timedelta(days=1)),
        state=outcome,
        amount=amount.minor_units if amount else None,
        where=is_wanted if amount or whole_words or id_part or party else None,
        leg_amount=visit.whole("leg"),  # in minor units; a single leg must have moved exactly this much
        text=" ".join(map(without_punctuation, words.split())),
        reference=visit.text("reference"),
        labels=read_label(visit.text("label")),
    )


def without_punctuation(word: str) -> str:
    """Return "Ann" for "Ann," and for "(Ann's)". A word that has nothing but punctuation stays as it is."""
    return word.strip(PUNCTUATION).removesuffix("'s").removesuffix("’s") or word


def has_account_named(payment: Payment, name: str) -> bool:
    """Whether a colon-separated part of one of the payment's accounts is this name, in any letter case."""
    accounts = [account for leg in payment.legs for account in (leg.source, leg.target)]
    return any(f":{name.casefold()}:" in f":{account.casefold()}:" for account in accounts)


def has_id_part(payment: Payment, part: str) -> bool:
    """Whether the id of a payment, or of what it captured or refunded, has this part: `payout:p1` has "p1", not "p"."""
    named_ids = [leg.hold or leg.named_hold or leg.reverses for leg in payment.legs]
    ids = " ".join([payment.transaction.tx_id, *named_ids])
    # No letter or digit may touch the part. After a "#" comes the number of a leg.
    return re.search(rf"(?<![^\W_]|#){re.escape(part.casefold())}(?![^\W_])", ids.casefold()) is not None


def has_whole_word(payment: Payment, word: str) -> bool:
    """Whether a memo or a reference has this word, and not only inside a longer one, as "Annual" has "ann"."""
    rows: list[Payment | Transaction | Transfer] = [payment, payment.transaction, *payment.legs]
    texts = " ".join(f"{row.memo} {row.reference}" for row in rows)
    return re.search(rf"(?<!\w){re.escape(word.casefold())}(?!\w)", texts.casefold()) is not None


def read_label(text: str) -> dict[str, str] | None:
    """Parse "name=value" into a filter with one label. Return None for an empty text."""
    key, _, value = (part.strip() for part in text.partition("="))
    if text and not (key and value):
        raise ValueError("write a label as name=value")
    return {key: value} if text else None
