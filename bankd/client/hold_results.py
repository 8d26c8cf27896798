"""Define the results of the calls for holds, which reserve money as a card authorization does.

Amounts are ints of minor units, and fields that end in `_ns` are nanoseconds since 1970 UTC. `index` is the index in
the Raft log that a result reflects. A capture *beyond the hold* takes more than was reserved, as for a tip. results.py
has the other conventions.
"""

from datetime import datetime

import attrs

from bankd.base.text.times import rfc3339
from bankd.client.pages import Page
from bankd.client.result_parts import EXPONENT, currency_json, fast_constructor, without_none
from bankd.client.results import Transfer
from bankd.types import HoldState
from bankd.values.json_result import Json, fields_json, json_result
from bankd.values.times import to_datetime


@json_result
@attrs.frozen
class Hold:
    """Money of the account `source` that is or was reserved for `target`, as of the log index `index`.

    `amount` is what the hold and its extensions reserved. It equals the sum of `held`, `captured`, `released` and
    `expired`. So `captured` lacks what a capture took beyond the hold. `state` is one of these:

    - "open": the hold can be extended, captured or released.
    - "due": the hold is past its expiry, but its money still counts as held.
    - "captured", "released" or "expired": the hold has ended, and this is what ended it.
    - "refused" or "empty": the hold never opened.

    Only `get_hold` fills `rows`. The hold's own row comes first, followed by the extensions, captures, releases and the
    expiry that took effect.
    """

    id: str
    source: str
    target: str
    state: HoldState
    amount: int
    held: int
    captured: int
    released: int
    expired: int
    created_ns: int
    expires_ns: int | None  # None: never
    # Comparisons ignore the fields from here on. The next four are as in Transfer.
    currency: str = attrs.field(default="", eq=False)
    exponent: int = attrs.field(default=EXPONENT, eq=False)
    caller: str = attrs.field(default="", eq=False)
    repeated: bool = attrs.field(default=False, eq=False)
    index: int = attrs.field(default=0, eq=False)
    rows: tuple[Transfer, ...] = attrs.field(default=(), eq=False)

    @property
    def tx_id(self) -> str:
        """The id of the hold, which is the idempotency key of the write that placed it."""
        return self.id

    @property
    def created_at(self) -> datetime:
        """When it was placed, in UTC."""
        return to_datetime(self.created_ns)

    @property
    def expires_at(self) -> datetime | None:
        """When the hold expires, in UTC, or None if it never does."""
        return None if self.expires_ns is None else to_datetime(self.expires_ns)

    def to_dict(self) -> Json:
        """Return the fields ready for JSON. A hold that never expires has no `expires_at`."""
        figures = ("amount", "held", "captured", "released", "expired")
        return without_none(
            {
                "id": self.id,
                "from": self.source,
                "to": self.target,
                "state": self.state.value,
                **{name: str(getattr(self, name)) for name in figures},
                "created_at": rfc3339(self.created_ns),
                "expires_at": None if self.expires_ns is None else rfc3339(self.expires_ns),
                **currency_json(self.currency, self.exponent),
                "caller": self.caller or None,
                "repeated": self.repeated or None,
                "index": str(self.index),
                "rows": [row.to_dict() for row in self.rows] or None,
            }
        )


new_hold = fast_constructor(Hold)


@json_result
@attrs.frozen
class HoldsPage(Page[Hold]):
    """A page of the holds that have not ended, in byte order of their ids, as of the log index `index`.

    Only the last page can be short.
    """

    _ITEMS = "holds"

    holds: tuple[Hold, ...]
    next_after: str
    index: int
    age_ms: int

    @property
    def more(self) -> bool:
        """Whether another page follows."""
        return bool(self.next_after)

    @property
    def next_page_token(self) -> str:
        """The `page_token` of the next page, or "" if this page is the last."""
        return self.next_after

    def to_dict(self) -> Json:
        """Return the fields ready for JSON."""
        return fields_json(self)
