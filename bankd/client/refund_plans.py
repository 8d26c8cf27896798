"""Define the result of `plan_refund`. It follows the conventions of results.py.

Pickles name this module, so the classes cannot move to the package `refunds`.
"""

import attrs

from bankd.client.results import Transfer
from bankd.values.json_result import Json, fields_json, json_result


@json_result
@attrs.frozen
class BalanceChange:
    """What an account would get, less what it would pay, in minor units."""

    account: str
    amount: int
    currency: str
    exponent: int

    def to_dict(self) -> Json:
        """Return the fields ready for JSON."""
        return {**fields_json(self), "exponent": self.exponent}  # `fields_json` would turn it into text.


@json_result
@attrs.frozen
class RefundPlan:
    """What a refund would do now.

    Attributes:
      changes: one for each account of the refund. Within a currency, the account that gets the most comes first.
      legs: the rows that the refund would have. Their index and time mean something only if it is `repeated`.
      repeated: the refund is recorded under this `tx_id` already. Nothing would move, so there are no `changes`.
      denied: the caller may not send this refund. The plan is that for a caller who may.
    """

    changes: tuple[BalanceChange, ...]
    legs: tuple[Transfer, ...] = attrs.field(repr=False)
    repeated: bool = False
    denied: bool = False
