"""Take an action from its form, through its preview, to its one transaction.

The server keeps no state. The address of each step has all that the step needs:

1. `GET refund?id=order-7` works out the id of the write, and redirects to the same address with `tx_id`. So Back and a
   reload return to the same id.
2. With `tx_id`, the page shows the form. With `preview`, it also shows a dry run of what the form asks for.
3. `POST` to the preview's address, with the preview's fingerprint in `shown`, sends the transaction.

The id follows from the state of the action's subject, such as the refunds of a payment. So two people who open the form
in the same state get the same id, and the ledger takes only one of their writes. Once that state has changed, the form
sends nothing. A tenant may see other legs or need another id prefix. Its form is then a different one, which only that
second rule holds back.
"""

import re
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from hashlib import sha256
from itertools import count
from typing import Final, Protocol, cast

import attrs
from starlette.responses import RedirectResponse, Response

from bankd.client import Leg, Transaction, TransactionRequest, Transfer
from bankd.client.toolkit.argument_types import TextLike
from bankd.client.toolkit.causes import NOTHING_KNOWN
from bankd.client.toolkit.past import read_background
from bankd.client.toolkit.reads import changes_of
from bankd.errors import IdConflict, NotAllowed
from bankd.types import ID_BYTES_MAX, LEGS_MAX, LINEARIZABLE, MEMO_BYTES_MAX, ReadMode, Reason
from bankd.web.clients import WRITES_NOT_ALLOWED
from bankd.web.console import notation
from bankd.web.console.page import LOOK_S, Values, Visit
from bankd.web.console.rendering import link

_HASH_CHARS: Final = 12  # Ids are compared only among the forms of one subject.
_ID_END: Final = re.compile(rf":[a-z]+-[0-9a-f]{{{_HASH_CHARS}}}\Z")


class Unfit(Exception):
    """The form asks for something that cannot be sent. The text says why, and is shown in the form."""

    def __init__(self, why: str, missing_field: str = "") -> None:
        super().__init__(why)
        self.missing_field = missing_field  # one that the form shows only if it is needed


@attrs.frozen
class Draft:
    """What an action would send, without its id and its reason."""

    legs: Sequence[Leg]
    labels: Mapping[str, TextLike] | None = None
    cautions: Sequence[str] = ()  # consequences that the amounts of the preview do not show


class Action(Protocol):
    """One action on one subject, in the state in which the subject was just read."""

    @property
    def name(self) -> str:
        """The name of its page."""

    @property
    def subject_id(self) -> str: ...

    @property
    def subject_page(self) -> str:
        """The name of the subject's page."""

    @property
    def version(self) -> object:
        """A value whose `repr` changes whenever the subject changes in a way that matters to this action."""

    @property
    def samples(self) -> Iterable[Leg]:
        """Legs that the action could send. A person who may send one of them may use it."""

    async def draft(self, visit: Visit) -> Draft:
        """Return what the form's fields ask for. Raises Unfit."""


type ReadAction = Callable[[Visit], Awaitable[Action]]


async def is_offered(visit: Visit, action: Action) -> bool:
    """Return whether there is something to do, and the node would let this person do it."""
    if not visit.may_write:
        return False
    tx_id = None
    for leg in action.samples:
        tx_id = tx_id or _id_of(action, await _id_prefix(visit), attempt=0)
        if await _outcome_if_allowed(visit, TransactionRequest([leg], tx_id), visit.without_quorum) is not None:
            return True
    return False


async def show(read: ReadAction, visit: Visit) -> Values | Response:
    """Answer a GET: with the form, its preview, or why the form can no longer be used."""
    action = await read(visit)
    tx_id = visit.text("tx_id")
    if not tx_id:
        if not await is_offered(visit, action):
            return _values(action, "unavailable", problem="" if visit.may_write else WRITES_NOT_ALLOWED.message)
        return _redirect(action.name, id=action.subject_id, tx_id=await _next_id(visit, action))
    if (ended := await _why_ended(visit, action, tx_id)) is not None:
        return ended
    return await _preview(visit, action, tx_id) if visit.text("preview") else _values(action, "form")


async def confirm(read: ReadAction, visit: Visit) -> Values | Response:
    """Answer a POST: send exactly what the preview has shown, or nothing."""
    action = await read(visit)
    tx_id, shown = visit.text("tx_id"), visit.text("shown")
    try:
        request, _ = await _request_of(visit, action, tx_id)
        is_as_shown = _fingerprint(await _dry_run(visit, request)) == shown
        problem = "" if is_as_shown else "The preview no longer fits."
    except Unfit as error:
        problem = str(error)
    # Read the subject again, as late as possible. The ledger stops only a write with the same id, and not one that
    # another program makes between this check and ours.
    if (ended := await _why_ended(visit, await read(visit), tx_id)) is not None:
        return _done_or(ended, action, shown)
    if not problem:
        sent = await visit.bank.try_submit(request.legs, tx_id=tx_id, memo=request.memo, labels=request.labels)
        if sent.ok and not sent.repeated:
            return _done(action, tx_id)
        if sent.error is not None and not sent.index and not isinstance(sent.error, IdConflict):
            raise sent.error  # The ledger has recorded nothing that we know of.
        # The ledger has refused the write, or another request for this form has come first, as after a double click.
        if (ended := await _why_ended(visit, action, tx_id)) is not None:
            return _done_or(ended, action, shown)
        problem = f"{sent.error}."
    return _values(action, "form", problem=problem, is_unsent=True)


async def _why_ended(visit: Visit, action: Action, tx_id: str) -> Values | None:
    """Return the page for a form that is used up or outdated, or None if it can still be sent."""
    # The subject was read first. So if this form's own write has changed it, the lookup finds that write.
    if tx_id and (recorded := await visit.bank.get_transaction(tx_id)) is not None:
        cause = "" if recorded.ok else await _cause(visit, recorded, is_recorded=True)
        return _values(action, "used", recorded=recorded, changes=changes_of(recorded), problem=cause)
    return None if tx_id == await _next_id(visit, action) else _values(action, "outdated")


def _done_or(ended: Values, action: Action, shown: str) -> Values | Response:
    """Treat the form as successful if its id is recorded for the very write that its preview has shown."""
    recorded = cast("Transaction | None", ended.get("recorded"))
    is_own = recorded is not None and recorded.ok and _fingerprint(recorded) == shown
    return _done(action, recorded.tx_id) if recorded is not None and is_own else ended


def _done(action: Action, tx_id: str) -> Response:
    return _redirect(action.subject_page, id=action.subject_id, done=tx_id)


async def done_values(visit: Visit, concerns: Callable[[Transfer], bool]) -> Values:
    """Return the values for the notice on a subject's page after an action. `concerns` knows the subject's legs."""
    tx_id = visit.text("done")
    recorded = await visit.bank.get_transaction(tx_id) if _ID_END.search(tx_id) else None
    if recorded is None or not recorded.ok or not any(map(concerns, recorded.legs)):
        return {"done": None, "done_changes": ()}
    return {"done": recorded, "done_changes": changes_of(recorded)}


async def _preview(visit: Visit, action: Action, tx_id: str) -> Values:
    try:
        request, cautions = await _request_of(visit, action, tx_id)
        outcome = await _dry_run(visit, request)
    except Unfit as error:
        return _values(action, "form", problem=str(error), missing_field=error.missing_field)
    return _values(
        action, "preview", outcome=outcome, changes=changes_of(outcome), cautions=cautions, shown=_fingerprint(outcome)
    )


async def _request_of(visit: Visit, action: Action, tx_id: str) -> tuple[TransactionRequest, Sequence[str]]:
    """Return the write that the form asks for, and its cautions. Raises Unfit."""
    reason = " ".join(visit.text("reason").split())
    if not reason:
        raise Unfit("Give a reason.")
    if len(reason.encode()) > MEMO_BYTES_MAX or any(char < " " or "\x7f" <= char <= "\x9f" for char in reason):
        raise Unfit(f"The reason may have at most {MEMO_BYTES_MAX} bytes, and no control characters.")
    draft = await action.draft(visit)
    if not draft.legs:
        raise Unfit(f"There is nothing to {action.name}.")
    return TransactionRequest(draft.legs, tx_id, reason, labels=draft.labels), draft.cautions


async def _dry_run(visit: Visit, request: TransactionRequest) -> Transaction:
    """Return the outcome that the request would have. Raises Unfit unless it would succeed."""
    if (outcome := await _outcome_if_allowed(visit, request, LINEARIZABLE)) is None:
        advice = "Leave out the legs that accounts of others would pay back, or ask" if request.legs[1:] else "Ask"
        raise Unfit(f"You may not send this. {advice} someone who has the permission.")
    if not outcome.ok:
        raise Unfit(await _cause(visit, outcome, is_recorded=False))
    return outcome


async def _outcome_if_allowed(visit: Visit, request: TransactionRequest, read: ReadMode) -> Transaction | None:
    try:
        run = await visit.bank.dry_run([request], read=read)
    except NotAllowed:  # A tenant gets this in place of `denied`.
        return None
    return None if run.denied or not visit.may_write else cast("Transaction", run.results[0])


async def _cause(visit: Visit, refused: Transaction, *, is_recorded: bool) -> str:
    leg = next((leg for leg in refused.legs if leg.reason not in (Reason.OK, Reason.OTHER_LEG_REFUSED)), None)
    if leg is None or leg.reason is None:
        return f"The bank refuses this: {refused.error}."
    known = await read_background(visit.bank, leg, lambda: LOOK_S) if is_recorded else NOTHING_KNOWN
    cause = notation.cause(leg, known)
    return f"{notation.rule(leg.reason).capitalize()}{': ' if cause else ''}{cause}."


def _fingerprint(outcome: Transaction) -> str:
    """Return a hash of what a transaction does. Its dry run has the same one."""
    legs = [(leg.source, leg.target, leg.amount, leg.released, leg.reverses, leg.settings) for leg in outcome.legs]
    return _hash(outcome.memo, legs)


async def _next_id(visit: Visit, action: Action) -> str:
    """Return the id for a form that opens now. A refusal uses its id up but changes no version, so it is skipped."""
    prefix = await _id_prefix(visit)
    for attempt in count():
        tx_id = _id_of(action, prefix, attempt)
        recorded = await visit.bank.get_transaction(tx_id)
        # If it has taken effect, the subject has changed since it was read. A later id would pay a second time.
        if recorded is None or recorded.ok:
            return tx_id
    raise AssertionError("count() has no end")


def _id_of(action: Action, prefix: str, attempt: int) -> str:
    """Return an id such as `order-7:refund-3fa9c2d1e07b`, which begins with `prefix`."""
    end = f":{action.name}-{_hash(action.subject_id, action.version, attempt)}"
    start = (prefix + action.subject_id.removeprefix(prefix)).replace("#", "-")  # A # would name a leg.
    room = ID_BYTES_MAX - len(f"{end}#{LEGS_MAX}")  # The ids of its legs are longer.
    return start.encode()[:room].decode(errors="ignore") + end


async def _id_prefix(visit: Visit) -> str:
    return (await visit.bank.cluster.node_status()).id_prefix


def _hash(*values: object) -> str:
    return sha256(ascii(values).encode()).hexdigest()[:_HASH_CHARS]


def _values(action: Action, step: str, **values: object) -> Values:
    return {"action": action, "step": step, "problem": "", "missing_field": "", "is_unsent": False, **values}


def _redirect(page: str, **query: object) -> Response:
    return RedirectResponse(link(page, **query), 303)
