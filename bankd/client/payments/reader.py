"""Read what makes rows into payments: the other legs of their transactions, their refunds, and their holds.

A call for each payment would take many times as long as the list of the rows. So one call, `GetRows`, asks for all of
them, and the node does not send the listed rows again. A node of version 0.4.0 or older gets the single calls.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import chain
from typing import TypeVar

import attrs

from bankd.client.core import calls
from bankd.client.core.records import hold_of, transaction_of, transfer_of
from bankd.client.hold_results import Hold
from bankd.client.operations import Client, run
from bankd.client.payments.results import Payment
from bankd.client.results import Transfer
from bankd.client.toolkit.payments import captures_of, counted_legs, make_payment, rows_with_merchant
from bankd.client.toolkit.rows import transaction_id
from bankd.client.toolkit.totals import has_moved
from bankd.core.ledger.commands import row_ids
from bankd.core.ledger.queries import GET_HOLDS_MAX, GET_ROWS_MAX, GetRows
from bankd.errors import HoldNotFound, TransferNotFound
from bankd.types import LegKind, ReadMode, TxId

T = TypeVar("T")
Ids = tuple[str, ...]  # of rows that go into one call. A tenant gets a header only if it asks for all legs, too.


@attrs.define
class PaymentReader:
    """Reads rows and holds by id, and keeps them. `mode` must be at least as fresh as the rows that it is given."""

    client: Client
    mode: ReadMode
    left_s: Callable[[], float | None]  # returns the timeout of the next call
    rows: dict[str, Transfer] = attrs.Factory(dict)
    _holds: dict[str, Hold] = attrs.field(init=False, factory=dict)
    _asked: set[Ids] = attrs.field(init=False, factory=set)

    async def read(self, rows: Sequence[Transfer], *, with_headers_of_holds: bool = False) -> None:
        """Read all that `payment` needs for these rows. Only a search needs the headers of captured holds."""
        wholes = [*map(_ids_of_transaction, rows)]
        # The given rows usually name all holds. The later steps then have nothing left to ask for.
        await self._fetch([*wholes, *self._unread_captured(rows)], _placed(rows))
        legs = self._at_hand(chain.from_iterable(wholes))
        await self._fetch(self._unread_captured(legs), _placed(legs))
        later: list[Ids] = [(row.tx_id,) for row in self.captures()]  # A hold's rows lack their refunds.
        if with_headers_of_holds:
            later += [_ids_of_transaction(row) for row in self.captured_by(legs) if row.leg]
        await self._fetch(later)

    async def read_rows(self, ids: Iterable[str]) -> None:
        await self._fetch([(id_,) for id_ in ids if id_ not in self.rows])

    def add_transaction(self, rows: Sequence[Transfer]) -> None:
        """Keep all rows of a transaction, which were read with their refunds."""
        self.rows.update({row.tx_id: row for row in rows})
        self._asked.add(_ids_of_transaction(rows[-1]))

    def payment(self, row: Transfer, account: str = "", balance: int | None = None) -> Payment:
        """Return the payment of a row that `read` was given. `balance` is that of the account after this row."""
        transaction = transaction_of(self.rows_of(row))
        legs = counted_legs(transaction, account)
        if balance is not None:
            later = [leg for leg in legs if leg.leg > row.leg and has_moved(leg)]
            balance += sum([leg.amount if leg.target == account else -leg.amount for leg in later])
        holds = {id_: self._with_refunds(self._holds[id_]) for id_ in _placed(legs) if id_ in self._holds}
        return make_payment(transaction, legs, holds, self.captured_by(transaction.legs), account, balance)

    def rows_of(self, row: Transfer) -> list[Transfer]:
        """Return the header and the legs of a row's transaction."""
        return self._at_hand(_ids_of_transaction(row))

    def captures(self) -> list[Transfer]:
        """Return the captures of all holds that were read."""
        return captures_of(self._holds)

    def captured_by(self, legs: Iterable[Transfer]) -> list[Transfer]:
        """Return the rows that placed the holds which these legs captured."""
        return self._at_hand(_captured(legs))

    def searched_rows(self, payment: Payment) -> list[Transfer]:
        """Return the rows whose texts find a payment: its own, the holds that it captured, and their headers."""
        own = self.rows_of(payment.transaction.legs[0])
        holds = self.captured_by(own)
        return own + holds + self._at_hand([transaction_id(row) for row in holds if row.leg])

    def reference_of(self, leg: Transfer) -> str:
        """Return the reference of a leg, or else that of the hold whose texts its payment shows."""
        if leg.reference:
            return leg.reference
        legs = [leg] if leg.hold else self.rows_of(leg)
        inherited = rows_with_merchant([leg], legs, self.captured_by(legs))
        return next((row.reference for row in inherited if row.kind is LegKind.HOLD), "")

    def _at_hand(self, ids: Iterable[str]) -> list[Transfer]:
        return [self.rows[id_] for id_ in ids if id_ in self.rows]

    def _unread_captured(self, legs: Iterable[Transfer]) -> list[Ids]:
        return [(id_,) for id_ in _captured(legs) if id_ not in self.rows]

    def _with_refunds(self, hold: Hold) -> Hold:
        return attrs.evolve(hold, rows=tuple([self.rows[row.tx_id] if has_moved(row) else row for row in hold.rows]))

    async def _fetch(self, groups: Iterable[Ids], hold_ids: Iterable[str] = ()) -> None:
        new = [ids for ids in dict.fromkeys(groups) if ids not in self._asked]
        self._asked.update(new)
        batches = [*in_batches(new, len, GET_ROWS_MAX)]
        holds = [id_ for id_ in hold_ids if id_ not in self._holds]
        while batches or holds:
            answered = await self._ask(batches.pop() if batches else (), holds[:GET_HOLDS_MAX])
            del holds[: max(answered, 1)]

    async def _ask(self, groups: Sequence[Ids], hold_ids: Sequence[str]) -> int:
        """Make one call. Return how many of the holds the node has answered for."""
        ids = [*map(TxId, chain.from_iterable(groups))]
        query = GetRows(tuple(ids), tuple([id_ for id_ in ids if id_ in self.rows]), tuple(map(TxId, hold_ids)))
        found, index = await run(self.client, calls.get_rows(query, self.mode), self.left_s())
        if found is None:
            await self._ask_one_by_one(groups, hold_ids)
            return len(hold_ids)
        self.rows.update({row.tx_id: transfer_of(row) for row in found.rows})
        for one in found.holds:
            self._holds[one.record.hold_id] = hold_of(one.record, index, one.rows)
        return len(found.holds)

    async def _ask_one_by_one(self, groups: Sequence[Ids], hold_ids: Sequence[str]) -> None:
        for ids in groups:
            with suppress(TransferNotFound):
                rows, _ = await run(self.client, calls.get_transaction_rows(ids[0], self.mode), self.left_s())
                self.add_transaction(rows)
        for hold_id in hold_ids:
            with suppress(HoldNotFound):
                self._holds[hold_id] = await run(self.client, calls.get_hold(hold_id, self.mode), self.left_s())


def in_batches(items: Sequence[T], size_of: Callable[[T], int], size_max: int) -> Iterator[Sequence[T]]:
    """Cut items into runs whose sizes add up to at most `size_max`, which no single item exceeds."""
    first = size = 0
    for place, item in enumerate(items):
        if size + size_of(item) > size_max:
            yield items[first:place]
            first, size = place, 0
        size += size_of(item)
    if items:
        yield items[first:]


def _ids_of_transaction(row: Transfer) -> Ids:
    return tuple(row_ids(TxId(transaction_id(row)), row.legs)) if row.legs > 1 else (row.tx_id,)


def _placed(legs: Iterable[Transfer]) -> list[str]:
    return [leg.tx_id for leg in legs if leg.held and leg.kind is LegKind.HOLD]


def _captured(legs: Iterable[Transfer]) -> list[str]:
    """A refused capture may name any hold, so it has none."""
    return [leg.hold for leg in legs if leg.hold and has_moved(leg)]
