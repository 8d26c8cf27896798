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
from bankd.client.payments.late_captures import find_late_captures
from bankd.client.payments.links import LinkedTransaction, named_hold_ids, refunded_ids
from bankd.client.payments.node_reads import NodeReads
from bankd.client.payments.results import Payment
from bankd.client.results import Transfer
from bankd.client.toolkit.party import WHOLE_BANK, Party
from bankd.client.toolkit.payments import ShownTexts, captures_of, is_plain_charge, make_lines, plain_line
from bankd.client.toolkit.rows import transaction_id
from bankd.client.toolkit.totals import has_moved
from bankd.core.ledger.commands import row_ids
from bankd.core.ledger.queries import GET_HOLDS_MAX, GET_ROWS_MAX, GetRows
from bankd.errors import HoldNotFound, TransferNotFound
from bankd.types import HOLD_PARTS_MAX, HoldState, LegKind, TxId

T = TypeVar("T")
Ids = tuple[str, ...]  # of rows that go into one call. A tenant gets a header only if it asks for all legs, too.


class PaymentReader:
    """Reads rows and holds by id, and keeps them.

    Args:
      listed: rows that the caller has already.
      with_originals: also read the payments that were refunded, whose texts their refunds inherit.
      with_hold_headers: also read the headers of captured holds. Only a search needs them.
    """

    def __init__(
        self,
        node: NodeReads,
        listed: Iterable[Transfer] = (),
        *,
        with_originals: bool = True,
        with_hold_headers: bool = False,
    ) -> None:
        self.rows: dict[str, Transfer] = {}
        self._node = node
        self._with_originals = with_originals
        self._with_hold_headers = with_hold_headers
        self._holds: dict[str, Hold] = {}
        self._refunds: dict[str, dict[str, Transfer]] = {}  # by the id of the original, and then by their own
        self._late_captures: dict[str, list[Transfer]] = {}  # by the id of each hold for which they were searched
        self._asked: set[Ids] = set()
        self._ids_by_transaction: dict[str, Ids] = {}
        self._linked: dict[tuple[str, bool], LinkedTransaction] = {}
        self._keep(listed)

    # Reading

    async def read(self, rows: Sequence[Transfer]) -> None:
        """Read all that `lines` and `linked` need for these rows."""
        transactions = [*dict.fromkeys(map(self._ids_of_transaction, rows))]
        # The given rows usually name all holds and originals. The later steps then have nothing left to ask for.
        await self._fetch([*transactions, *self._unread_links(rows)], _placed_ids(rows))
        legs = self._known(chain.from_iterable(transactions))
        await self._fetch(self._unread_links(legs), _placed_ids(legs))
        # The rows of a hold do not say how much of each capture was refunded.
        await self._fetch([(capture.tx_id,) for capture in captures_of(self._holds)])
        if self._with_originals and (originals := self._known(refunded_ids(legs))):
            legs += await self._read_other_legs(originals)
            await self.read_rows(named_hold_ids(legs))
        if self._with_hold_headers:
            await self._read_other_legs(self._known(named_hold_ids(legs)))

    async def read_with_followers(self, rows: Sequence[Transfer], since_ns: int = 0) -> None:
        """Read these rows as `read` does, and also their `followers`. Those before `since_ns` may be left out."""
        await self.read(rows)
        await self._read_late_captures(self._rows_of_all(rows), since_ns)
        captures = [capture for row in _one_per_transaction(rows) for capture in self._later_captures(row)]
        await self.read(captures)
        if self._with_originals:
            refunded = [leg for leg in self._rows_of_all([*rows, *captures]) if leg.reversed]
            await self.read_refunds(refunded)
            await self.read([refund for leg in refunded for refund in self.refunds_of(leg)])

    async def _read_late_captures(self, legs: Sequence[Transfer], since_ns: int) -> None:
        holds = [leg for leg in legs if self._may_have_late_captures(leg) and leg.tx_id not in self._late_captures]
        self._late_captures.update({hold.tx_id: [] for hold in holds})
        for capture in await find_late_captures(self._node, holds, since_ns):
            self._late_captures[capture.named_hold].append(capture)

    def _may_have_late_captures(self, leg: Transfer) -> bool:
        """Whether a leg placed a hold that takes no more captures, which includes one that reserved nothing."""
        if leg.kind is not LegKind.HOLD or not leg.ok:
            return False
        hold = self._holds.get(leg.tx_id)
        return hold is None or hold.state is not HoldState.OPEN or len(hold.rows) > HOLD_PARTS_MAX

    async def read_refunds(self, legs: Sequence[Transfer]) -> None:
        """Read all that `refunds_of` needs for these legs, whose `reversed` is set.

        A node names the refunds of only one leg in a call. But one refund often pays back all legs of a transaction.
        So each round asks for one leg of each transaction, and reads its refunds whole.
        """
        while legs := [leg for leg in legs if sum(row.amount for row in self.refunds_of(leg)) < leg.reversed]:
            asked = {leg.tx_id for leg in _one_per_transaction(legs)}
            refund_ids: list[str] = []
            for leg_id in sorted(asked):
                refund_ids += (await self._node.run(calls.get_transfer_status(leg_id, self._node.mode))).reversals
            await self.read_rows(refund_ids)
            await self._read_other_legs(self._known(refund_ids))
            legs = [leg for leg in legs if leg.tx_id not in asked]

    async def read_rows(self, ids: Iterable[str]) -> None:
        """Read those of these rows that are not known yet."""
        await self._fetch([(row_id,) for row_id in ids if row_id not in self.rows])

    def add_transaction(self, rows: Sequence[Transfer]) -> None:
        """Keep all rows of a transaction, which were read with their refunds."""
        self._keep(rows)
        self._asked.add(self._ids_of_transaction(rows[-1]))

    # What has been read

    def lines(self, row: Transfer, party: Party = WHOLE_BANK, balance: int | None = None) -> list[Payment]:
        """Return the one or two lines of a row's transaction. `balance` is that of the account after this row."""
        inherits_texts = row.legs or row.hold or row.named_hold
        if not inherits_texts and is_plain_charge(charge := self.rows[row.tx_id]):
            texts = ShownTexts(charge.memo, charge.reference, charge.labels)
            return [plain_line(transaction_of([charge]), charge, party, balance, texts)]
        linked = self.linked(row)
        legs = party.counted_legs(linked.transaction.legs)
        if balance is not None:
            later = [leg for leg in legs if leg.leg > row.leg and has_moved(leg)]
            balance += sum([leg.amount if leg.target == party.account else -leg.amount for leg in later])
        # The line of a prefix has the total of the other legs, too.
        if len(legs) == 1 and is_plain_charge(legs[0]) and (party.account or len(linked.transaction.legs) == 1):
            return [plain_line(linked.transaction, legs[0], party, balance, linked.shown_texts(legs, party))]
        holds = self.holds_placed_by(legs if party.account else linked.transaction.legs)
        return make_lines(linked.transaction, holds, party, balance, linked.shown_texts)

    def linked(self, row: Transfer, *, is_original: bool = False) -> LinkedTransaction:
        """Return the transaction of a row. An original has no originals, because texts pass through only one refund."""
        key = transaction_id(row), is_original
        if key not in self._linked:
            rows = self._known(self._ids_of_transaction(row))
            refunded = self._known(refunded_ids(rows)) if self._with_originals and not is_original else []
            originals = {leg.tx_id: self.linked(leg, is_original=True) for leg in refunded}
            self._linked[key] = LinkedTransaction(transaction_of(rows), rows, self.rows, originals)
        return self._linked[key]

    def followers(self, row: Transfer) -> list[Transfer]:
        """Return one row of each later transaction that may inherit the texts of this row's, the oldest first.

        These are the captures of its holds, and the refunds of itself and of these captures.
        """
        later = self._later_captures(row)
        if self._with_originals:
            later += [
                refund for leg in self._rows_of_all([row, *later]) if leg.reversed for refund in self.refunds_of(leg)
            ]
        others = [other for other in _one_per_transaction(later) if transaction_id(other) != transaction_id(row)]
        return sorted(others, key=lambda other: (other.index, transaction_id(other)))

    def refunds_of(self, leg: Transfer) -> Iterable[Transfer]:
        """Return the known rows that paid a leg back."""
        return self._refunds.get(leg.tx_id, {}).values()

    def reference_of(self, leg: Transfer) -> str:
        """Return the reference of a leg, or else that of the hold which it settles."""
        return leg.reference or self.linked(leg).reference_of(leg)

    def _later_captures(self, row: Transfer) -> list[Transfer]:
        legs = self._rows_of_all([row])
        late = [capture for leg in legs for capture in self._late_captures.get(leg.tx_id, ())]
        return [*captures_of(self.holds_placed_by(legs)), *late]

    def holds_placed_by(self, legs: Iterable[Transfer]) -> dict[str, Hold]:
        """Return the holds that these legs opened, by id."""
        return {
            hold_id: self._with_refunds(self._holds[hold_id]) for hold_id in _placed_ids(legs) if hold_id in self._holds
        }

    def _with_refunds(self, hold: Hold) -> Hold:
        if not any(map(has_moved, hold.rows)):
            return hold
        return attrs.evolve(hold, rows=tuple([self.rows[row.tx_id] if has_moved(row) else row for row in hold.rows]))

    def _known(self, ids: Iterable[str]) -> list[Transfer]:
        return [self.rows[row_id] for row_id in ids if row_id in self.rows]

    def _rows_of_all(self, rows: Iterable[Transfer]) -> list[Transfer]:
        """Return the headers and the legs of the transactions of these rows."""
        return self._known(chain.from_iterable(map(self._ids_of_transaction, _one_per_transaction(rows))))

    def _ids_of_transaction(self, row: Transfer) -> Ids:
        if row.legs <= 1:
            return (row.tx_id,)
        if (tx_id := transaction_id(row)) not in self._ids_by_transaction:
            self._ids_by_transaction[tx_id] = tuple(row_ids(TxId(tx_id), row.legs))
        return self._ids_by_transaction[tx_id]

    def _unread_links(self, legs: Sequence[Transfer]) -> list[Ids]:
        ids = named_hold_ids(legs) + (refunded_ids(legs) if self._with_originals else [])
        return [(row_id,) for row_id in ids if row_id not in self.rows]

    # The calls

    async def _read_other_legs(self, rows: Sequence[Transfer]) -> list[Transfer]:
        """Read the rest of the transactions of these rows, and return all their rows."""
        await self._fetch([self._ids_of_transaction(row) for row in _one_per_transaction(rows) if row.leg])
        return self._rows_of_all(rows)

    async def _fetch(self, groups: Iterable[Ids], hold_ids: Iterable[str] = ()) -> None:
        """Ask for the groups of rows and the holds that were not asked for yet, in as few calls as possible."""
        new_groups = [ids for ids in dict.fromkeys(groups) if ids not in self._asked]
        self._asked.update(new_groups)
        batches = [*in_batches(new_groups, len, GET_ROWS_MAX)]
        holds = [hold_id for hold_id in hold_ids if hold_id not in self._holds]
        while batches or holds:
            answered = await self._ask(batches.pop() if batches else (), holds[:GET_HOLDS_MAX])
            del holds[: max(answered, 1)]

    async def _ask(self, groups: Sequence[Ids], hold_ids: Sequence[str]) -> int:
        """Make one call. Return how many of the holds the node has answered for."""
        ids = tuple(map(TxId, chain.from_iterable(groups)))
        query = GetRows(ids, tuple([row_id for row_id in ids if row_id in self.rows]), tuple(map(TxId, hold_ids)))
        response, index = await self._node.run(calls.get_rows(query, self._node.mode))
        if response is None:
            await self._ask_one_by_one(groups, hold_ids)
            return len(hold_ids)
        self._keep(map(transfer_of, response.rows))
        for hold in response.holds:
            self._holds[hold.record.hold_id] = hold_of(hold.record, index, hold.rows)
        return len(response.holds)

    async def _ask_one_by_one(self, groups: Sequence[Ids], hold_ids: Sequence[str]) -> None:
        for ids in groups:
            with suppress(TransferNotFound):
                rows, _ = await self._node.run(calls.get_transaction_rows(ids[0], self._node.mode))
                self.add_transaction(rows)
        for hold_id in hold_ids:
            with suppress(HoldNotFound):
                self._holds[hold_id] = await self._node.run(calls.get_hold(hold_id, self._node.mode))

    def _keep(self, rows: Iterable[Transfer]) -> None:
        for row in rows:
            self.rows[row.tx_id] = row
            if row.reverses and has_moved(row):
                self._refunds.setdefault(row.reverses, {})[row.tx_id] = row


def in_batches(items: Sequence[T], size_of: Callable[[T], int], size_max: int) -> Iterator[Sequence[T]]:
    """Cut items into batches whose sizes add up to at most `size_max`, which no single item exceeds."""
    first = size = 0
    for offset, item in enumerate(items):
        if size + size_of(item) > size_max:
            yield items[first:offset]
            first, size = offset, 0
        size += size_of(item)
    if items:
        yield items[first:]


def _one_per_transaction(rows: Iterable[Transfer]) -> list[Transfer]:
    return [*{transaction_id(row): row for row in rows}.values()]


def _placed_ids(legs: Iterable[Transfer]) -> list[str]:
    """Return the ids of the holds that these legs opened."""
    return [leg.tx_id for leg in legs if leg.held and leg.kind is LegKind.HOLD]
