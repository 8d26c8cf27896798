"""Make a seal of a bank, and compare a bank with a seal, for `bankctl seal create` and `bankctl seal check`.

Both operations hash the accounts and the rows themselves, and use no digest that a node has computed: a person who can
change the files of a node can recompute its checksums and digests, too. Memory use grows with the accounts, but not
with the rows.
"""

from collections.abc import Callable, Iterator
from itertools import islice

import attrs

from bankd.books.export.sources import BankSource
from bankd.books.seal.chains import Chain, Stretch, differing_stretches, end_of, make_chain
from bankd.books.seal.records import Accounts, Record, row_records
from bankd.core.ledger.state.blocks import StateHead

ReportProgress = Callable[[int, int], None]  # gets how many rows were read, and how many are to be read


@attrs.frozen
class Seal:
    """All accounts and rows that a bank had after the log entry `index`, whose time is `time_ns`."""

    index: int
    time_ns: int
    accounts: Chain
    rows: Chain


@attrs.frozen
class Comparison:
    """How the accounts or the rows of a bank compare with those of a seal."""

    sealed: int  # how many the seal has
    present: int  # how many the bank has now
    differing: list[Stretch]  # the ranges of sealed records that have changed or are missing
    is_added_to: bool  # the record after the sealed ones is dated before the seal was made

    @property
    def matches(self) -> bool:
        return not self.differing and not self.is_added_to


@attrs.frozen
class Verdict:
    accounts: Comparison
    rows: Comparison

    @property
    def matches(self) -> bool:
        return self.accounts.matches and self.rows.matches


def make_seal(source: BankSource, report_progress: ReportProgress) -> Seal:
    """Seal the current accounts and rows of the source. Errors of the source propagate."""
    accounts, head = _read_accounts(source)
    account_chain = make_chain(accounts.records(head.currencies), head.accounts)
    row_chain = make_chain(_rows(source, accounts, head.transfers, report_progress), head.transfers)
    return Seal(head.applied_index, head.last_time_ns, account_chain, row_chain)


def check_seal(seal: Seal, source: BankSource, report_progress: ReportProgress) -> Verdict:
    """Compare the source with a seal. What was recorded after the seal is ignored. Errors of the source propagate."""
    accounts, head = _read_accounts(source)
    # Read one row more than the seal covers, so that `_compare` can detect a backdated insertion.
    rows = _rows(source, accounts, min(end_of(seal.rows).count + 1, head.transfers), report_progress)
    return Verdict(
        _compare(seal.accounts, seal.time_ns, accounts.records(head.currencies), head.accounts),
        _compare(seal.rows, seal.time_ns, rows, head.transfers),
    )


def _compare(chain: Chain, sealed_ns: int, records: Iterator[Record], present: int) -> Comparison:
    differing = differing_stretches(chain, records)  # This consumes only as many records as the seal covers.
    # A record that was inserted right after the sealed ones changes none of their hashes. Only its time reveals it.
    following = next(records, None)
    is_added_to = following is not None and following.time_ns <= sealed_ns
    return Comparison(end_of(chain).count, present, differing, is_added_to)


def _read_accounts(source: BankSource) -> tuple[Accounts, StateHead]:
    """Return all accounts, and the summary of the state that was read. Its `transfers` is the number of rows."""
    accounts = Accounts()
    return accounts, source.read_accounts(lambda rows, _known_rows: accounts.add(rows))


def _rows(source: BankSource, accounts: Accounts, count: int, report_progress: ReportProgress) -> Iterator[Record]:
    """Yield the records of the first `count` rows."""
    for block in source.blocks(0, count):
        if block.first_row >= count:
            return
        report_progress(block.first_row, count)
        yield from islice(row_records(block, accounts.ids), count - block.first_row)
