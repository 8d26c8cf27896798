"""Word the advice of a refused refund for HTTP callers, who need JSON bodies instead of Python calls.

The client's `Adviser` composes a corrected call for the error message. `refund_advice` repeats that with `BodyAdviser`.
"""

import json
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from typing import Any, Final

import attrs

from bankd.client import BankClient, Prefix, Transfer
from bankd.client.rules.refunds.advice import Adviser, select_or_advise, several_targets
from bankd.client.rules.refunds.selection import Refund
from bankd.errors import BankError

# The reasons of the errors whose message may suggest another refund.
_REFUND_REASONS: Final = frozenset({"SEVERAL_TARGETS", "PRICE_UNCLEAR", "PART_NOT_SEPARABLE", "PERMISSION_DENIED"})


class BodyAdviser(Adviser):
    """Suggests a request body that is valid for both /v1/reversals and /v1/refund-plans.

    The advice never names the route that pays. A caller that only asked for a plan must not move money by following it.
    """

    preview = "/v1/refund-plans"
    reminder = '; keep your route, Idempotency-Key, "force", "value_date", "memo", "reference" and "labels"'

    def call(self, refund: Refund) -> str:
        fields = {"original": self.original.tx_id, **refund.given()}
        if refund.amount is not None:
            fields["amount"] = str(refund.amount)  # JavaScript would round a large number.
        if isinstance(refund.payer, Prefix):
            fields["payer"] = {"prefix": refund.payer.prefix}
        return _suggest_body(fields)

    def call_for_leg(self, leg: Transfer, amount: int, labels: Mapping[str, str]) -> str:
        fields = {"original": leg.tx_id, "amount": str(amount)}
        if labels:
            return _suggest_body({**fields, "labels": labels}) + ", and merge your own labels into these"
        return _suggest_body(fields)

    def name_payer(self, refund: Refund) -> str:
        return 'send it as "payer"'


@asynccontextmanager
async def refund_advice(bank: BankClient, arguments: Mapping[str, Any]) -> AsyncIterator[None]:
    """Wrap a refund or a refund plan, so that its errors suggest a request body instead of a Python call."""
    try:
        yield
    except BankError as error:
        if error.reason in _REFUND_REASONS and (adviser := await _adviser(bank, arguments)):
            # Repeat the client's selection of the legs to refund. If that step raised the error, it now raises the same
            # error with HTTP advice. SEVERAL_TARGETS arises after a successful selection, so it is rebuilt separately.
            part = select_or_advise(adviser)
            if error.reason == "SEVERAL_TARGETS":
                raise several_targets(part, adviser) from None
        raise
    except ValueError:
        # The client raises ValueError if the options need an amount and none is given. Reword only that case.
        if (adviser := await _adviser(bank, arguments)) and adviser.given.lacks_amount:
            refund = adviser.given
            raise refund.missing_amount(adviser.advice(refund)) from None
        raise


async def _adviser(bank: BankClient, arguments: Mapping[str, Any]) -> BodyAdviser | None:
    """Return an adviser for this refund, or None if `original` is not the id of a whole, readable transaction."""
    with suppress(BankError):
        options = {field.name: arguments.get(field.name, field.default) for field in attrs.fields(Refund)}
        refund = Refund.of(**options)
        # "" means the default currency. If the bank has given it a code, the legs to be selected carry that code.
        if refund.currency == "":
            default_currency = (await bank.list_currencies())[0]
            refund = attrs.evolve(refund, currency=default_currency.code)
        original = await bank.get_transaction(arguments["original"])
        if original is not None and original.tx_id == arguments["original"]:
            return BodyAdviser(original, refund)
    return None


def _suggest_body(fields: Mapping[str, object]) -> str:
    return f"send {json.dumps(fields, ensure_ascii=False)}"
