"""Fetch the related rows and holds that are needed to turn listed rows into `Payment` lines.

For example, a listing returns one leg of a refund. To show it, we also need the other legs of the refund, and the
refunded payment, whose reference it inherits.

A listed row has only part of what its line shows. `read` fetches the rest in seven steps. Each step needs ids from the
results of earlier steps, so their order is fixed:

    step  reads                                       named by         needed for
    1     the other legs of each transaction          the given rows   the amount, and whose line it is
    2     the holds that these legs placed or         step 1           the state of a hold, and the texts that a
          captured, and the legs that they refunded                    capture or a refund inherits
    3     the captures of the placed holds            step 2           how much of a hold was refunded
    4     the other rows of the refunded payments     step 2           the texts that a refund inherits from them
    5     the holds that those payments captured      step 4           the texts of the refund of a capture
    6     the headers of all captured holds           steps 2 and 5    a search for a text on such a header
    7     the refunds to an account that kept money   step 1           to tell a buyer's refund from a waived fee

A step makes no call if it has nothing new to ask for. The given rows may already name holds and refunded legs, and
step 1 fetches those right away instead of leaving them to step 2. So a page of plain payments takes one call.

Steps 1 to 6 lead to earlier rows, or to the rows of a hold. A search by text must also go forward, from a match to the
captures and refunds that inherit its text. `read_with_follow_ups` reads these *follow-ups* in the same steps. They
include late captures, which are not among the rows of their hold (late_captures.py).

The methods that make lines read nothing. Call `read` first, or a line silently lacks legs and texts.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from itertools import chain
from typing import Final

import attrs

from bankd.client.core.records import transaction_of
from bankd.client.hold_results import Hold
from bankd.client.payments.late_captures import find_late_captures, find_late_captures_for_period
from bankd.client.payments.links import LinkedTransaction, named_hold_ids, refunded_ids
from bankd.client.payments.node_reads import NodeReads
from bankd.client.payments.results import Payment
from bankd.client.payments.row_cache import Ids, RowCache, one_per_transaction, placed_ids
from bankd.client.results import Transfer
from bankd.client.rules.lines import ShownTexts, captures_of, fast_line, is_unrefunded_charge, make_lines
from bankd.client.rules.party import WHOLE_BANK, Party
from bankd.client.rules.refunds.label import LABEL, TO_PAYER, legs_in_doubt, paid_to_payers
from bankd.client.rules.rows import transaction_id
from bankd.client.rules.totals import has_moved
from bankd.client.toolkit.argument_types import Conditions
from bankd.types import HOLD_PARTS_MAX, HoldState, LegKind

SEARCHED_LEGS_MIN: Final = 20  # For fewer legs, one call per leg is cheaper than a search by label.


class PaymentReader(RowCache):
    """Reads the payments of some rows.

    Args:
      listed: rows that the caller has already.
      with_originals: whether a refund inherits the texts of its original payment. If so, `read` fetches originals
        (steps 4 and 5), and refunds are among the follow-ups.
      with_hold_headers: also read the headers of captured holds (step 6). Only a search needs them.
    """

    def __init__(
        self,
        node: NodeReads,
        listed: Iterable[Transfer] = (),
        *,
        with_originals: bool = True,
        with_hold_headers: bool = False,
    ) -> None:
        super().__init__(node, listed)
        self._with_originals = with_originals
        self._with_hold_headers = with_hold_headers
        # By the id of each hold for which they were searched, and then by their own id.
        self._late_captures: dict[str, dict[str, Transfer]] = {}
        self._attached: set[str] = set()  # the ids of the holds whose lines include their late captures
        self._linked: dict[tuple[str, bool], LinkedTransaction] = {}  # by transaction id and `is_original`

    # Reading

    async def read(self, rows: Sequence[Transfer]) -> None:
        """Read all that `lines` and `linked` need for these rows. The numbers are those of the steps above."""
        transactions = [*dict.fromkeys(map(self._ids_of_transaction, rows))]
        await self._fetch([*transactions, *self._unread_links(rows)], placed_ids(rows))  # 1
        legs = self._known(chain.from_iterable(transactions))
        await self._fetch(self._unread_links(legs), placed_ids(legs))  # 2
        await self._fetch([(capture.tx_id,) for capture in captures_of(self._holds)])  # 3
        # Note the refunded transactions with several legs for step 7, before step 4 adds to `legs`.
        refunded = one_per_transaction([leg for leg in legs if leg.reversed and leg.legs])
        if self._with_originals and (originals := self._known(refunded_ids(legs))):
            legs += await self._read_other_legs(originals)  # 4
            await self.read_rows(named_hold_ids(legs))  # 5
        if self._with_hold_headers:
            await self._read_other_legs(self._known(named_hold_ids(legs)))  # 6
        in_doubt = [leg for row in refunded for leg in legs_in_doubt(self._rows_of_all([row]))]
        if in_doubt:  # 7; `_refunds_to_payers` explains the doubt
            uncovered = await self._search_labelled(in_doubt)
            await self.read_refunds(uncovered)
            await self._read_other_legs([refund for leg in in_doubt for refund in self.refunds_of(leg)])

    async def read_with_follow_ups(
        self, rows: Sequence[Transfer], since_ns: int = 0, until_ns: int | None = None
    ) -> None:
        """Read these rows as `read` does, and also their `follow_ups`. Those outside the period may be left out."""
        await self.read(rows)
        legs = self._rows_of_all(rows)
        holds = [leg for leg in legs if self._may_have_late_captures(leg) and leg.tx_id not in self._late_captures]
        if self._with_originals:
            self._keep_late(holds, await find_late_captures_for_period(self._node, holds, since_ns, until_ns))
        else:
            self._keep_late(holds, await find_late_captures(self._node, holds, since_ns))
        captures = await self.read_captures(rows)
        if self._with_originals:
            refunded = [leg for leg in self._rows_of_all([*rows, *captures]) if leg.reversed]
            await self.read_refunds(refunded)
            await self.read([refund for leg in refunded for refund in self.refunds_of(leg)])

    async def read_captures(self, rows: Sequence[Transfer]) -> list[Transfer]:
        """Read and return the captures of the holds that the transactions of these rows placed. Call `read` first."""
        captures = [capture for row in one_per_transaction(rows) for capture in self._all_captures(row)]
        await self.read(captures)
        return captures

    async def attach_late_captures(self, rows: Sequence[Transfer]) -> None:
        """Make the lines of these rows show a hold as captured if it ended without a capture, but got a late one.

        Call `read` first, and `read_captures` afterwards.
        """
        holds = [
            self.rows[hold.id]
            for hold in self.holds_placed_by(self._rows_of_all(rows)).values()
            if hold.state is not HoldState.OPEN and not any(map(has_moved, hold.rows))
        ]
        self._keep_late(holds, await find_late_captures(self._node, holds, first_pages_only=True))
        self._attached.update(hold.tx_id for hold in holds)

    async def _search_labelled(self, legs: Sequence[Transfer]) -> Sequence[Transfer]:
        """Fetch the refunds of these legs that have the label `bankd.refund`, by a search instead of a call per leg.

        Return the legs that no complete search has covered, whose refunds must still be read one by one.
        """
        if len(legs) < SEARCHED_LEGS_MIN:
            return legs
        tenant_prefixes = await self._node.read_prefixes()
        # Group the legs by the history in which to search. A tenant must search the history of an account that it may
        # read. For other callers `tenant_prefixes` is empty and matches no account. Their legs all go under the key
        # None, which stands for the whole bank.
        by_account = defaultdict[str | None, list[Transfer]](list)
        for leg in legs:
            if leg.source.startswith(tenant_prefixes):
                by_account[leg.source].append(leg)
            elif leg.target.startswith(tenant_prefixes):
                by_account[leg.target].append(leg)
            else:
                by_account[None].append(leg)
        uncovered = []
        for account, account_legs in by_account.items():
            if len(account_legs) < SEARCHED_LEGS_MIN:
                uncovered += account_legs
                continue
            labelled = Conditions(labels={LABEL: TO_PAYER}, since=min(leg.time_ns for leg in account_legs))
            page = await self._node.list_rows(account, labelled)
            ids = {leg.tx_id for leg in account_legs}
            await self.read_rows([row.tx_id for row in page.transfers if row.reverses in ids])
            if page.next_page_token:
                uncovered += account_legs
        return uncovered

    def _keep_late(self, holds: Sequence[Transfer], captures: Sequence[Transfer]) -> None:
        for hold in holds:
            self._late_captures.setdefault(hold.tx_id, {})
        for capture in captures:
            self._late_captures[capture.named_hold][capture.tx_id] = capture

    def _may_have_late_captures(self, leg: Transfer) -> bool:
        """Whether a leg placed a hold that may accept no more captures.

        Such a hold is no longer open, never opened because it reserved nothing, or may have reached the limit of
        HOLD_PARTS_MAX captures and releases. `hold.rows` has these parts, the hold's own row, and its extensions.
        """
        if leg.kind is not LegKind.HOLD or not leg.ok:
            return False
        hold = self._holds.get(leg.tx_id)
        return hold is None or hold.state is not HoldState.OPEN or len(hold.rows) > HOLD_PARTS_MAX

    # What has been read

    def lines(self, row: Transfer, party: Party = WHOLE_BANK, balance: int | None = None) -> list[Payment]:
        """Return the lines of a row's transaction: one line, or two if it both pays and places holds.

        `party` is the account or the prefix whose view the lines show. `balance` is that of the party's account after
        this row. `make_lines` handles every case, and `fast_line` is a shortcut for a single unrefunded payment.
        """
        inherits_texts = row.legs or row.hold or row.named_hold  # from its transaction's header, or from a hold
        if not inherits_texts and is_unrefunded_charge(charge := self.rows[row.tx_id]):
            texts = ShownTexts(charge.memo, charge.reference, charge.labels)
            return [fast_line(transaction_of([charge]), charge, party, balance, texts)]
        linked = self.linked(row)
        legs = party.counted_legs(linked.transaction.legs)
        if balance is not None:
            # The line shows the balance after the whole transaction, so add the legs that follow this row.
            later = [leg for leg in legs if leg.leg > row.leg and has_moved(leg)]
            balance += sum([leg.amount if leg.target == party.account else -leg.amount for leg in later])
        # Without an account, a line shows the total of all legs. So the fast path then needs a transaction of one leg.
        if len(legs) == 1 and is_unrefunded_charge(legs[0]) and (party.account or len(linked.transaction.legs) == 1):
            return [fast_line(linked.transaction, legs[0], party, balance, linked.shown_texts(legs, party))]
        holds = self.holds_placed_by(legs if party.account else linked.transaction.legs)
        holds |= {hold_id: self._with_late_captures(holds[hold_id]) for hold_id in holds if hold_id in self._attached}
        return make_lines(linked.transaction, holds, party, balance, linked.shown_texts, self._refunds_to_payers(row))

    def linked(self, row: Transfer, *, is_original: bool = False) -> LinkedTransaction:
        """Return a row's transaction with its related rows.

        A refund is linked with the payments that it refunded, its *originals*, by a recursive call with `is_original`.
        That call leaves out the originals of an original, because texts are inherited only one level deep.
        """
        key = transaction_id(row), is_original
        if key not in self._linked:
            rows = self._known(self._ids_of_transaction(row))
            refunded = self._known(refunded_ids(rows)) if self._with_originals and not is_original else []
            originals = {leg.tx_id: self.linked(leg, is_original=True) for leg in refunded}
            self._linked[key] = LinkedTransaction(transaction_of(rows), rows, self.rows, originals)
        return self._linked[key]

    def follow_ups(self, row: Transfer) -> list[Transfer]:
        """Return one row of each later transaction that may inherit texts from a row's transaction, the oldest first.

        These are the captures of the holds that the transaction placed, and the refunds of the transaction and of those
        captures.
        """
        later = self._all_captures(row)
        if self._with_originals:
            later += [
                refund for leg in self._rows_of_all([row, *later]) if leg.reversed for refund in self.refunds_of(leg)
            ]
        others = [other for other in one_per_transaction(later) if transaction_id(other) != transaction_id(row)]
        return sorted(others, key=lambda other: (other.index, transaction_id(other)))

    def reference_of(self, leg: Transfer) -> str:
        """Return the reference of a leg, or else that of the hold which it settles."""
        return leg.reference or self.linked(leg).reference_of(leg)

    def _refunds_to_payers(self, row: Transfer) -> dict[str, int]:
        """Return how much was refunded to each account that both paid and gained money in a row's transaction.

        The rows alone do not show whether such an account is a buyer whose price was refunded, or a shop whose fee was
        waived. So only refunds with the label `bankd.refund` count (rules/refunds/label.py).
        """
        legs = self.linked(row).transaction.legs
        in_doubt = legs_in_doubt(legs) if any(leg.reversed for leg in legs) else []
        refunds = one_per_transaction(refund for leg in in_doubt for refund in self.refunds_of(leg))
        amounts = Counter[str]()
        for refund in refunds:
            amounts.update(paid_to_payers(self._rows_of_all([refund])))
        return {leg.source: amounts[leg.source] for leg in in_doubt}

    def _with_late_captures(self, hold: Hold) -> Hold:
        return attrs.evolve(hold, rows=(*hold.rows, *self._known(self._late_captures[hold.id])))

    def _all_captures(self, row: Transfer) -> list[Transfer]:
        """Return the captures of the holds that a row's transaction placed, including the late ones."""
        legs = self._rows_of_all([row])
        late = [capture for leg in legs for capture in self._late_captures.get(leg.tx_id, {}).values()]
        return [*captures_of(self.holds_placed_by(legs)), *late]

    def _unread_links(self, legs: Sequence[Transfer]) -> list[Ids]:
        """Return the ids of the captured holds and refunded legs that these legs name, unless they are cached."""
        ids = named_hold_ids(legs) + (refunded_ids(legs) if self._with_originals else [])
        return [(row_id,) for row_id in ids if row_id not in self.rows]
