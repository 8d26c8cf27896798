"""Turn the change feed into events: one for each transaction, each expiry, and each account that was opened alone.

The feed has a change for each row, and lists the accounts of a log entry before its rows. So only a whole entry shows
which accounts were opened by a leg, and events are made entry by entry. An event has the position of its last change.
"""

from collections.abc import Collection, Iterator, Sequence
from hashlib import blake2b
from itertools import groupby
from operator import attrgetter
from typing import Final, NamedTuple

import attrs

from bankd.base.text.times import rfc3339
from bankd.client import Account, Change, ChangesPage, Hold, Transfer
from bankd.client.toolkit.http_json import add_row_fields, encode_json, transaction_of
from bankd.types import LegKind
from bankd.values.json_result import Json
from bankd.webhooks.positions import generation_of, place_of

# An event has the first of these types that one of its legs has. Refunds come first, so that a refund with a fee is not
# taken for a sale.
TYPES: Final[tuple[str, ...]] = (
    "refund.succeeded", "payment.succeeded", "hold.captured", "hold.placed", "hold.extended", "hold.released",
    "hold.expired", "account.opened", "account.updated", "currency.added", "period.closed", "payment.refused",
)  # fmt: skip
RESTORED: Final = "bank.restored"
RESTORED_ID_PREFIX: Final = "evt_restored_"

# The other kinds change nothing: a check, the header of a transaction, and a leg that had nothing to move.
_TYPE_OF_KIND: Final = {
    LegKind.TRANSFER: "payment.succeeded",
    LegKind.CAPTURE: "hold.captured",
    LegKind.HOLD: "hold.placed",
    LegKind.EXTEND: "hold.extended",
    LegKind.RELEASE: "hold.released",
    LegKind.EXPIRE: "hold.expired",
    LegKind.UPDATE: "account.updated",
    LegKind.CURRENCY: "currency.added",
    LegKind.CLOSE_PERIOD: "period.closed",
}


class Message(NamedTuple):
    """An event as it is posted."""

    id: str
    type: str
    position: str
    body: bytes


@attrs.frozen
class Event:
    types: Sequence[str]  # its own type, and then the others that `--type` matches
    position: str
    time_ns: int
    rows: Sequence[Transfer] = ()  # a transaction's header and legs, or an expiry
    account: Account | None = None  # the account, if the event only opens one
    next_position: str = ""  # in `bank.restored`, the bank's first change after `position`, if it has one
    skipped_ns: int = 0  # in a `bank.restored` that follows `skip`, the time of that call. One loss can happen twice.

    @property
    def id(self) -> str:
        """The `webhook-id`, which follows from the change alone. So a webhook that is added again has the same ids.

        The time, in nanoseconds, tells banks apart, and also a lost change from a later one at the same place. The
        letters of the position do not count, because they change when a new bank gets its first account.
        Only the `bank.restored` that follows `skip` has no change of its own, and so depends on that call.
        """
        subject = self.rows[0].tx_id if self.rows else self.account and self.account.account
        identity = f"{place_of(self.position)} {self.skipped_ns or self.time_ns} {subject}"
        prefix = RESTORED_ID_PREFIX if self.types[0] == RESTORED else "evt_"
        return prefix + blake2b(identity.encode(), digest_size=16).hexdigest()

    @property
    def expired_hold(self) -> str:
        """The id of the hold whose expiry this is, or ""."""
        return self.rows[0].hold if self.types[0] == "hold.expired" else ""

    def message(self, hold: Hold | None = None) -> Message:
        """Encode the event. An expiry needs its `hold`."""
        data: Json = {}
        if self.types[0] == RESTORED:
            data = {"last_position": self.position}
            if self.next_position:
                data["next_position"] = self.next_position
        elif hold is not None:  # With the index of the read, each retry would have another body.
            data = attrs.evolve(hold, index=self.rows[0].index).to_dict()
        elif self.rows:
            data = transaction_of(self.rows).to_dict()
        if self.account is not None:
            data |= self.account.to_dict()
        add_row_fields(data)
        head = {"type": self.types[0], "timestamp": rfc3339(self.time_ns), "position": self.position}
        body = encode_json({**head, "types": self.types, "data": data}).encode()
        return Message(self.id, self.types[0], self.position, body)


class EventReader:
    """Makes the events after a position out of pages of changes. `types` selects events, and empty means all.

    Where the history continues after a restore, it adds `bank.restored`. The receiver may have lost events that the
    webhook does not know of, because its file was lost or restored, too. A restore mostly shows in the positions, but
    an old copy of a folder does not. So `restored_to` is where the webhook last went back to. If the receiver has been
    told of that already, `reported_in` is the bank's generation at that time.
    """

    def __init__(
        self, after: str, types: Collection[str], restored_to: str = "", reported_in: int | None = None
    ) -> None:
        self.position = after  # All events up to here have been returned.
        self.restores: list[list[str]] = []  # the changes right before and after each restore up to there
        self._after = place_of(after)
        self._types = frozenset(types or TYPES)
        self._restored_to, self._reported_in = restored_to, reported_in
        self._unfinished: list[Change] = []  # the changes of an entry that may go on in the next page

    @property
    def first_after(self) -> int:
        """The log index after which the first page must begin, so that it has the whole entry of the position."""
        return max(self._after[0] - 1, 0)

    def read(self, page: ChangesPage) -> list[Event]:
        changes = [*self._unfinished, *page.changes]
        entries = [list(entry) for _, entry in groupby(changes, attrgetter("index"))]
        self._unfinished = entries.pop() if page.more and entries else []
        events = []
        for entry in entries:
            first = entry[0]
            generation = generation_of(first.position)
            went_back = self.position == self._restored_to and place_of(first.position) > place_of(self.position)
            if went_back or generation > generation_of(self.position):
                self.restores.append([self.position, first.position])
                if not (went_back and generation == self._reported_in):
                    events.append(Event([RESTORED], self.position, first.time_ns, next_position=first.position))
            events += filter(self._is_wanted, _events_of(entry))
            self.position = entry[-1].position
        return events

    def _is_wanted(self, event: Event) -> bool:
        return not self._types.isdisjoint(event.types) and place_of(event.position) > self._after


def _events_of(entry: Sequence[Change]) -> list[Event]:
    """Return the events of one whole log entry, in order."""
    openings = {change.account.account: change for change in entry if change.account is not None}
    events = []
    for position, rows in _transactions(entry):
        opened = _take_openings(rows, openings)
        if types := _types_of(rows, has_opened=bool(opened)):
            account = opened[0].account if opened and len(rows) == 1 else None
            events.append(Event(types, position, rows[0].time_ns, rows, account))
    lone_openings = [
        Event(["account.opened"], change.position, change.time_ns, account=change.account)
        for change in openings.values()
    ]
    return lone_openings + events


def _transactions(entry: Sequence[Change]) -> Iterator[tuple[str, list[Transfer]]]:
    """Yield the last position and the rows of each transaction or expiry."""
    rows: list[Transfer] = []
    for change in entry:
        if (row := change.transfer) is not None:
            rows.append(row)
            if row.leg == row.legs:  # Both are 0 in a row that stands alone.
                yield change.position, rows
                rows = []


def _take_openings(rows: Sequence[Transfer], openings: dict[str, Change]) -> list[Change]:
    """Remove and return the openings that these rows have made. A leg with `exist_ok` may have made none."""
    taken = []
    for row in rows:
        opening = openings.get(row.source) if row.kind is LegKind.OPEN and row.ok else None
        if opening is not None and opening.account is not None and not opening.account.initial_balance:
            taken.append(openings.pop(row.source))
    return taken


def _types_of(rows: Sequence[Transfer], *, has_opened: bool) -> list[str]:
    if not rows[0].ok:  # All rows of a refused transaction are refused. Only legs about money have a target.
        return ["payment.refused"] if any(row.target for row in rows) else []
    found = {_type_of_leg(row) for row in rows} | {"account.opened" if has_opened else None}
    types = [name for name in TYPES if name in found]
    if "hold.captured" in found and "payment.succeeded" not in found:
        types.append("payment.succeeded")
    return types


def _type_of_leg(row: Transfer) -> str | None:
    if row.kind is LegKind.HOLD and not row.held:  # With `up_to` it found no money, so no hold has opened.
        return None
    return "refund.succeeded" if row.reverses else _TYPE_OF_KIND.get(row.kind)
