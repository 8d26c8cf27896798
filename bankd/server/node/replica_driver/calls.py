"""Reply handles for the calls that are waiting in the replica.

The replica returns the handle with each result. `PendingCall` routes it to a client, and `InternalCall` to a task of
the node itself.
"""

import logging

import trio

from bankd.core.ledger.missing_currency import MissingCurrencies
from bankd.core.ledger.reads.within import Within
from bankd.core.replica.effects import Result
from bankd.errors import Refusal
from bankd.server.auth.roles import check_call
from bankd.server.node.admission.access import RightsLookup
from bankd.server.node.admission.audit import Note
from bankd.server.node.admission.tenants import RIGHTS_CHANGED
from bankd.server.node.io.replies import Replies
from bankd.values.classes import value_class
from bankd.wire.frames import FLAG_BACKGROUND
from bankd.wire.requests import Request

log = logging.getLogger("bankd.node.calls")


@value_class
class PendingCall:
    """One call that waits: where its answer goes, what was asked, and the estimated size of the answer."""

    replies: Replies
    call_id: int
    method: int
    request: Request
    answer_bytes: int
    deadline_ns: int  # when its caller stops waiting
    note: Note | None = None  # a callback that records the answer in the audit log or a trace
    rights: RightsLookup | None = None  # returns the caller's rights, if they must be checked again for the answer
    within: Within = ()  # the account prefixes that the caller could read when the call was admitted; () means all
    flags: int = 0  # of its frame
    missing: MissingCurrencies | None = None  # the payments of a write that were kept out of the log

    @property
    def is_background(self) -> bool:
        return bool(self.flags & FLAG_BACKGROUND)

    def check_rights(self) -> Refusal | None:
        """Return why the caller may not have the answer, or None. Its rights may have been revoked meanwhile."""
        if self.rights is None:
            return None
        rights = self.rights()
        refusal = check_call(rights, self.method)
        # The query was restricted to the old prefixes, so its result may show accounts that are now hidden.
        if refusal is None and rights is not None and rights.read_prefixes and rights.read_prefixes != self.within:
            return RIGHTS_CHANGED
        return refusal


@value_class
class ResumedCall:
    """A call that was parked in a standby, and runs now that the archive has been read (standby.py)."""

    call: PendingCall
    is_checked: bool  # The archive was read to its end after the call had arrived.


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
