"""Check that searches and turnovers equal the reference bank's, in memory and in history files (K47, K51).

A search lists the rows that match a filter, and a turnover reports the debits and credits of a period.

The checker queries after the run is over, so it cannot change the run. Each node gets different queries, and all pages
are compared. The queries are drawn from the rows of the run: a search takes its conditions from one row, and a period
begins and ends at the times of rows.

Limits: the state does not change between two pages. No query is made as a tenant. A search by reference scans the
checkers' copies of the history files, and does not use the node's index. A run has too few accounts to use the index by
`spend_until`.

Ids such as K47 refer to docs/reference/rules.md.
"""

from collections.abc import Sequence
from typing import Any, Final

import attrs

from bankd.core.labels import pack_labels, unpack_labels
from bankd.core.ledger.commands import TransferRecord
from bankd.core.ledger.core import Ledger
from bankd.core.ledger.queries import (
    AccountGroup,
    Boundary,
    GetTurnover,
    ListAccounts,
    ListTransfers,
    SumBalances,
    TurnoverLine,
    TurnoverPage,
)
from bankd.simulator.reference.reads import BankAt, first_difference
from bankd.simulator.reference.turnover import Turnover, turnover
from bankd.simulator.world.checkers.records import NodeRecord
from bankd.simulator.world.checkers.state.bank import Bank
from bankd.simulator.world.checkers.state.history_files import HistoryFiles
from bankd.simulator.world.random import PPM, Stream
from bankd.types import NO_END, OPENING_ACCOUNT, LegKind, LogIndex, Reason

TURNOVERS: Final = 4  # for each node
PAGES: Final = 3  # Most answers are cut into this many pages, or one more.
HALF_PPM: Final = PPM // 2  # a chance of one half, in parts per million
# Each node gets one search for each of these conditions that a row meets.
CONDITIONS: Final = ("reference", "caller", "labels", "memo", "value_date", "amount", "prefix", "account", "time")
# Boundaries have these dates. Clients use the first three as value dates.
DATES: Final = ("2026-11-29", "2026-11-30", "2026-12-01", "2026-12-02")


class Reports:
    def __init__(self, seed: int, bank: Bank, history: HistoryFiles) -> None:
        self._stream = Stream(seed, "searches and turnovers")
        self._bank = bank
        self._history = history

    def check(self, node: NodeRecord, ledger: Ledger) -> None:
        bank = self._bank.at(ledger.applied_index)
        rows = bank.rows()
        if not rows or not self._history.can_read(ledger):
            return
        for condition in CONDITIONS:
            examples = [row for row in rows if _has_value_for(row, condition)]
            if examples:
                self._check_search(node, ledger, bank, _draw_search(self._stream, condition, examples))
        for _ in range(TURNOVERS):
            self._check_turnover(node, ledger, bank, _draw_turnover(self._stream, rows))
        self._check_ending_accounts(node, ledger, bank)

    def _check_ending_accounts(self, node: NodeRecord, ledger: Ledger, bank: BankAt) -> None:
        """For each `spend_until` in the bank, check the list and the sum of the accounts that expire by then (K36)."""
        ends_ns = {account.spend_until for account in bank.accounts(ListAccounts())} - {NO_END}
        for end_ns in sorted(ends_ns):
            for query in ListAccounts(expires_before_ns=end_ns), SumBalances(expires_before_ns=end_ns):
                if mistake := bank.mistake(query, self._history.read(ledger, query)):
                    raise node.violation("K36", f"answers {mistake}, for {query}")

    def _check_search(self, node: NodeRecord, ledger: Ledger, bank: BankAt, query: ListTransfers) -> None:
        expected = bank.search(query)
        query = attrs.evolve(query, limit=_page_limit(expected))
        found = [bank.as_listed(row) for page in self._history.pages(ledger, query) for row in page.records]
        if mistake := first_difference(found, expected):
            raise node.violation("K47", f"finds {mistake}, for {query}")

    def _check_turnover(self, node: NodeRecord, ledger: Ledger, now: BankAt, query: GetTurnover) -> None:
        """Compare a turnover with the reference bank's.

        The ledger answers for a closed period as of its closing. The figures must still match the newest state (K46).
        """
        then = BankAt(self._bank, LogIndex(query.at_index)) if query.at_index else now
        names = {account.account for account in then.accounts(ListAccounts(system=True))}
        # Even a past turnover shows each currency as it is now.
        accounts = [account for account in now.accounts(ListAccounts(system=True)) if account.account in names]
        expected = turnover(query, accounts, then.rows())
        query = attrs.evolve(query, limit=_page_limit(expected.lines))
        found = self._read_turnover(ledger, query)
        for found_lines, expected_lines in (found.lines, expected.lines), (found.totals, expected.totals):
            if mistake := first_difference(_in_order(found_lines), _in_order(expected_lines)):
                raise node.violation("K51", f"has a turnover with {mistake}, for {query}")

    def _read_turnover(self, ledger: Ledger, query: GetTurnover) -> Turnover:
        lines: list[TurnoverLine] = []
        while True:
            page = self._history.read(ledger, query)
            assert isinstance(page, TurnoverPage), f"a turnover was asked for, not {page}"
            lines += page.lines
            if not page.next_after:
                return Turnover(lines, list(page.totals))
            query = attrs.evolve(query, after=page.next_after, at_index=page.index)


def _page_limit(answer: Sequence[object]) -> int:
    return max(len(answer) // PAGES, 1)


def _in_order(lines: Sequence[TurnoverLine]) -> list[TurnoverLine]:
    return sorted(lines, key=lambda line: (line.name, line.currency.code))


# Searches


def _has_value_for(row: TransferRecord, condition: str) -> bool:
    """Whether a search can take this condition from the row."""
    match condition:
        case "amount" | "time":
            return True
        case "prefix":
            return bool(row.source)
        case "account":  # The source of a refused row may not exist, and the bank's own account has no history.
            return row.reason is Reason.OK and row.source not in ("", OPENING_ACCOUNT)
        case _:
            return bool(row.optional.get(condition))


def _draw_search(stream: Stream, condition: str, examples: Sequence[TransferRecord]) -> ListTransfers:
    """Draw a search with this condition, and often with a second one from the same row."""
    row = stream.pick(examples)
    second = stream.pick([other for other in CONDITIONS if _has_value_for(row, other)])
    fields = _draw_condition(stream, condition, row)
    if stream.chance(HALF_PPM):
        fields = _draw_condition(stream, second, row) | fields
    kinds = stream.pick(((), (row.kind,), tuple(LegKind)))
    statuses = stream.pick(((), (), (row.status,)))
    return ListTransfers(kinds=kinds, statuses=statuses, newest_first=stream.chance(HALF_PPM), **fields)


def _draw_condition(stream: Stream, condition: str, row: TransferRecord) -> dict[str, Any]:
    """Return fields of a search. Their bounds are at the row's own value or right beside it, where mistakes show."""
    match condition:
        case "labels":
            pairs = stream.shuffled(sorted(unpack_labels(row.optional["labels"]).items()))
            return {"labels": pack_labels(dict(pairs[: stream.between(1, 2)]))}
        case "memo":
            # A search by text must find a part of a memo or of a reference, in any letter case.
            reference = row.optional.get("reference") if stream.chance(HALF_PPM) else None
            text = reference or row.optional["memo"]
            return {"text": text[stream.below(2) :].upper()}
        case "value_date":
            return {stream.pick(("value_date_min", "value_date_max")): row.optional["value_date"]}
        case "amount":
            amount_max = max(row.amount, 0)
            amount_min = amount_max // stream.between(1, 2)
            return {"amount_min": stream.pick((amount_min, amount_min + 1, None)), "amount_max": amount_max}
        case "prefix":
            return {"prefix": row.source[: stream.between(1, len(row.source))]}
        case "account":
            return {"account": row.source}
        case "time":
            time_ns = row.time_ns + stream.below(2)
            return stream.pick(({"since_ns": time_ns}, {"until_ns": time_ns}, {"until_index": row.index}))
        case _:
            return {condition: row.optional[condition]}


# Turnovers


def _draw_turnover(stream: Stream, rows: Sequence[TransferRecord]) -> GetTurnover:
    since, split, until = _draw_boundaries(stream, rows)
    query = GetTurnover(
        since=stream.pick((since, since, None)),
        until=stream.pick((until, until, None)),
        by_value_date=stream.chance(HALF_PPM),
        prefix=stream.pick(("", "", stream.pick(rows).source[:1])),
        at_index=stream.pick((0, 0, stream.pick(rows).index)),
    )
    if stream.chance(HALF_PPM):
        return query
    groups = _draw_groups(stream, rows)
    if stream.chance(HALF_PPM):
        return attrs.evolve(query, groups=groups, splits=(split,))
    return attrs.evolve(query, groups=groups, group=stream.pick((None, "", stream.pick(groups).name)))


def _draw_boundaries(stream: Stream, rows: Sequence[TransferRecord]) -> list[Boundary]:
    """Draw a beginning, a split and an end. A run lasts seconds, so their dates are independent of their times."""
    since_ns, until_ns = sorted(stream.pick(rows).time_ns + stream.below(2) for _ in range(2))
    first, last = sorted(stream.below(len(DATES)) for _ in range(2))
    split = Boundary(stream.between(since_ns, until_ns), DATES[stream.between(first, last)])
    return [Boundary(since_ns, DATES[first]), split, Boundary(until_ns, DATES[last])]


def _draw_groups(stream: Stream, rows: Sequence[TransferRecord]) -> tuple[AccountGroup, ...]:
    """Draw groups whose patterns overlap: a short prefix, a longer one, and an id."""
    account = stream.pick(rows).source or "a1"
    patterns = dict.fromkeys((f"{account[:1]}*", f"{account[:2]}*", account))
    return tuple(AccountGroup(f"group of {pattern}", (pattern,)) for pattern in stream.shuffled(list(patterns)))
