"""Define `Prefix`, which stands for the sources of a payment. rules/sources.py chooses among them."""

import attrs

from bankd.client.toolkit.arguments import text


def _prefix(given: str) -> str:
    if not (prefix := text("prefix", given)):
        raise ValueError("the prefix is empty, which would spend from every account of the bank")
    return prefix


@attrs.frozen
class Prefix:
    """All accounts whose ids begin with `prefix`, as the sources of `spend` or `reserve`.

    The prefix ends with a separator, as in "credit:ann:". These calls raise ValueError if it ends in a letter or a
    digit, because "credit:ann" would also select "credit:anna:paid".

    The account whose `spend_until` comes first is spent first, and accounts without a `spend_until` come last. Ties are
    broken by the byte order of the ids. These accounts are left out: the target, accounts in another currency, closed
    accounts, and accounts whose `spend_until` has passed by the bank's clock.

    If more than 100 accounts remain, the last empty ones are dropped until 100 are left. If more than 100 have money,
    the payment names enough of them to cover 1,000 times its amount. This margin allows for concurrent payments, which
    empty the same accounts. A payment never names more than 1,000 accounts. If it is refused while other accounts have
    money, the error says so, and `metadata["sources_left_out"]` has their number.

    A forced `settle` with `beyond_hold` may take more than the accounts have. The last account then carries the debt.
    To choose that account, pass a list of accounts instead of a `Prefix`.

    Raises:
      ValueError: the prefix is empty.
    """

    prefix: str = attrs.field(converter=_prefix)
