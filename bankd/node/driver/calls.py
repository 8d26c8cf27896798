"""Calls that wait for an answer: where the answer goes, and about how long it will be."""

import logging
from collections.abc import Mapping
from typing import Final

import trio

from bankd.auth.roles import check_call
from bankd.core.ledger.commands import SubmitTransactions
from bankd.core.ledger.excerpt import weight
from bankd.core.ledger.queries import (
    DryRun,
    GetHold,
    GetTransaction,
    ListAccounts,
    ListChanges,
    ListClosedPeriods,
    ListCurrencies,
    ListHolds,
    ListTransfers,
    ReadBlocks,
    SumBalances,
)
from bankd.core.ledger.reads.within import Within
from bankd.core.replica.effects import Result
from bankd.errors import Refusal
from bankd.node.admission.access import PresentRights
from bankd.node.admission.audit import Note
from bankd.node.admission.tenants import RIGHTS_CHANGED
from bankd.node.io.replies import Replies
from bankd.types import frozen
from bankd.wire.reads import Read
from bankd.wire.requests import ReadSnapshot, Request, Write
from bankd.wire.snapshots.calls import PART_BYTES_MAX

log = logging.getLogger("bankd.node.calls")

ANSWER_BYTES: Final = 128  # the size of most answers, with their frame
ACCOUNT_BYTES: Final = 192  # the size of most accounts on a page; labels may make them five times as long
TRANSFER_BYTES: Final = 256  # the size of most transfers or holds on a page; texts may make them nine times as long
# A batch is so many times larger than its answer, which takes a byte a row, and more for refused rows.
WRITE_SHRINKS: Final = 16
OUTCOME_BYTES: Final = 32  # the size of most outcomes of a transaction
# Most answers to these are short, but one may have a thousand legs or currencies, or a hundred captures.
_UNPAGED_BYTES: Final[Mapping[type, int]] = {
    GetTransaction: 16 * 1024,
    GetHold: 4096,
    ListCurrencies: 4096,
    ListClosedPeriods: 4096,
    SumBalances: 8192,
    ReadBlocks: 256 * 1024,
}


@frozen
class PendingCall:
    """One call that waits: where its answer goes, what was asked, and the estimated size of the answer."""

    replies: Replies
    call_id: int
    method: int
    request: Request
    answer_bytes: int
    note: Note | None = None  # gets the answer, for the log
    rights: PresentRights | None = None  # the caller's rights, if they must be checked again for the answer
    within: Within = ()  # its read prefixes when the call was admitted

    def check_rights(self) -> Refusal | None:
        """Return why the caller may not have the answer, or None. Its rights may have been revoked meanwhile."""
        if self.rights is None:
            return None
        refusal = check_call(rights := self.rights(), self.method)
        if refusal is None and rights is not None and rights.read_prefixes and rights.read_prefixes != self.within:
            return RIGHTS_CHANGED
        return refusal


class InternalCall:
    """A call that the node itself makes. Its answer is logged, unless it is `quiet`."""

    def __init__(self, *, quiet: bool = False) -> None:
        self.result: Result | None = None
        self._quiet = quiet
        self._answered = trio.Event()

    def answer(self, result: Result) -> None:
        if not self._quiet:
            log.info("own_call_answered result=%s", result)
        self.result = result
        self._answered.set()

    async def wait_answered(self) -> None:
        await self._answered.wait()


def answer_bytes(request: Request) -> int:
    """Estimate the length of an answer. The sum limits how much one connection may ask for at a time."""
    if isinstance(request, Write):
        if isinstance(request.command, SubmitTransactions):
            return ANSWER_BYTES + OUTCOME_BYTES * len(request.command.transactions)
        return ANSWER_BYTES + len(request.raw) // WRITE_SHRINKS
    if not isinstance(request, Read):
        return ANSWER_BYTES + PART_BYTES_MAX if isinstance(request, ReadSnapshot) else ANSWER_BYTES
    query = request.query
    if isinstance(query, DryRun):
        return ANSWER_BYTES + OUTCOME_BYTES * sum(map(weight, query.commands)) + ACCOUNT_BYTES * len(query.keep)
    if not isinstance(query, (ListAccounts, ListTransfers, ListChanges, ListHolds)):
        return _UNPAGED_BYTES.get(type(query), ANSWER_BYTES)
    # A watch mostly gets a single change, much later. It must not keep the connection from taking other calls.
    if request.wait_ms:
        return 1
    return ANSWER_BYTES + query.limit * (ACCOUNT_BYTES if isinstance(query, ListAccounts) else TRANSFER_BYTES)
