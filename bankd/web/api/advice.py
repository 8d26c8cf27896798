"""Rewrite the advice in error messages for HTTP callers.

Errors of the Python client suggest Python calls and arguments. An HTTP caller needs routes and JSON fields instead.

`in_http_terms` replaces fixed phrases. An ambiguous refund needs more: the client's `Adviser` composes a corrected call
for the error message. `refund_advice` repeats that with `BodyAdviser`, which writes JSON bodies.
"""

import json
import re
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
# The fixed phrases of the client and the node that name an argument which HTTP spells differently. Each key is a
# pattern for `re.sub`, and its value is the replacement. A group captures text that stays, such as a quoted currency.
_PHRASES: Final = {
    r'pass currency=("\w+")': r'send "currency": \1',
    r"(accounts as|leave out) currency=": r'\1 "currency"',
    r"with floor=NO_FLOOR": 'with "floor": "none"',
    r"None leaves a setting as it is; (to remove a bound), pass NO_FLOOR or NO_CEILING": r'\1, send "none"',
    r"pass velocity=\[\]": 'send "velocity": []',
    r"and None is now": "and without it the page begins now",
    r"final=False needs": '"final": false needs',
    r"an amount with keep_open": 'an amount with "final": false',
    r"use reverse for (a leg that moved money), and release for": r'send only "original" and "amount" for \1, and use '
    "/v1/releases for",
}


def in_http_terms(error: BankError) -> BankError:
    """Return the error with JSON fields in place of Python's arguments."""
    message = error.refusal.message
    for phrase, replacement in _PHRASES.items():
        message = re.sub(phrase, replacement, message)
    return error if message == error.refusal.message else type(error)(attrs.evolve(error.refusal, message=message))


class BodyAdviser(Adviser):
    """Suggests a request body that is valid for both /v1/reversals and /v1/refund-plans.

    The advice never names the route that pays. A caller that only asked for a plan must not move money by following it.
    """

    def call(self, refund: Refund) -> str:
        fields = {"original": self.original.tx_id, **refund.given()}
        if refund.amount is not None:
            fields["amount"] = str(refund.amount)  # JavaScript would round a large number.
        if isinstance(refund.payer, Prefix):
            fields["payer"] = {"prefix": refund.payer.prefix}
        needs_payer = refund.amount is not None and refund.payer is None
        return _suggest_body(fields) + (', and as "payer" the account that gets the amount' if needs_payer else "")

    def call_for_leg(self, leg: Transfer, amount: int, labels: Mapping[str, str]) -> str:
        fields = {"original": leg.tx_id, "amount": str(amount)}
        if labels:
            return _suggest_body({**fields, "labels": labels}) + ", and merge your own labels into these"
        return _suggest_body(fields)

    def reminder(self) -> str:
        return '; keep your route, Idempotency-Key, "force", "value_date", "memo", "reference" and "labels"'

    def preview(self) -> str:
        return "/v1/refund-plans"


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
            raise refund.missing_amount(advice=adviser.on_missing_amount(refund)) from None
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
