"""Add to the error of a refused write what the ledger does not record: which account or limit stood in the way.

The client reads the accounts with the caller's own rights, so a tenant learns nothing that it could not read itself.
An account counts only if it has not been updated since the refusal. If a read fails, the error stays as it is.
"""

from collections.abc import Callable, Container, Mapping, Sequence
from contextlib import suppress
from typing import Final

import attrs

from bankd.base.text.times import rfc3339
from bankd.client.core import calls
from bankd.client.core.records import mark_as_write
from bankd.client.core.refusals import (
    limit_cause,
    limit_metadata,
    may_be_in_chain,
    place_of,
    recorded_error,
    repeat_note,
)
from bankd.client.operations import Client, countdown, run
from bankd.client.results import Account, Transfer
from bankd.client.transaction_results import Transaction
from bankd.core.velocity import LimitUse, period_end_ns
from bankd.errors import BankError, NotAllowed
from bankd.types import BALANCE_MAX, AccountState, AtLeast, LogIndex, Reason
from bankd.wire.refusal_codec import to_error

LOOK_S_MAX: Final = 1.0  # for all reads together: the caller waits for a refusal that is certain already
SOURCES_READ_MAX: Final = 20  # each is a read of its own

_CLOSED: Final = frozenset({AccountState.CLOSED})
_NO_DEBITS: Final = frozenset({AccountState.FROZEN, AccountState.NO_DEBITS})
_NO_CREDITS: Final = frozenset({AccountState.FROZEN, AccountState.NO_CREDITS})


async def explain(client: Client, done: Transfer | Transaction, left_s: float, limited: Container[str] | None) -> None:
    """Improve the error of a result that no caller has seen yet. Its class and its reason stay."""
    if done.reason not in (Reason.ACCOUNT_CLOSED, Reason.ACCOUNT_FROZEN, Reason.INSUFFICIENT_FUNDS) or left_s <= 0:
        return
    *earlier, leg = done.legs[: done.leg] if isinstance(done, Transaction) else [done]
    if done.reason is Reason.INSUFFICIENT_FUNDS and not leg.continues:
        return
    if done.reason is Reason.INSUFFICIENT_FUNDS and earlier[-1].to_ceiling:
        # A waterfall has only one source, and the cap of a target is never why that source had too little.
        said = str(recorded_error(attrs.evolve(leg, at_most=None), done.reason)).removesuffix(_ending(done))
        _restate(done, said.replace("the sources had", f"{leg.source} had", 1), {})
        return
    if done.reason is Reason.INSUFFICIENT_FUNDS and any(one.at_most is not None for one in earlier):
        _restate(done, _said(done).replace("the sources had", "the sources could give", 1), {})
    # The refusal has undone what earlier legs did to these accounts, so a read would show other settings.
    updated = {one.source for one in earlier if one.settings and not one.target}
    reader = _Reader(client, leg, updated, countdown(client, min(left_s, LOOK_S_MAX)))
    with suppress(BankError):
        if done.reason is Reason.INSUFFICIENT_FUNDS:
            sources = [one for one in _sources_of_chain([*earlier, leg]) if limited is None or one in limited]
            await _name_limit(reader, done, sources[:SOURCES_READ_MAX])
        else:
            await _name_account(reader, done)


@attrs.frozen
class _Reader:
    """Reads the accounts of the refused `leg`."""

    _client: Client
    leg: Transfer
    _skipped: Container[str]
    _left_s: Callable[[], float]

    async def unchanged(self, name: str) -> Account | None:
        """Return the account if the caller may read it, and if its settings are still those of the refusal."""
        if name in self._skipped:
            return None
        try:
            found = await run(self._client, calls.get_account(name, AtLeast(LogIndex(self.leg.index))), self._left_s())
        except NotAllowed:
            return None
        return found if found.updated_index < self.leg.index else None


async def _name_account(reader: _Reader, done: Transfer | Transaction) -> None:
    """Say which of the two accounts was closed or frozen."""
    source, target = reader.leg.source, reader.leg.target
    if done.reason is Reason.ACCOUNT_CLOSED:
        names = (target,) if may_be_in_chain(reader.leg) else (target, source)
        suspects = [(name, _CLOSED, "was closed") for name in names]
    else:
        suspects = [(source, _NO_DEBITS, "allowed no debits"), (target, _NO_CREDITS, "allowed no credits")]
    for name, states, words in suspects:
        account = await reader.unchanged(name)
        if account is not None and account.state in states:
            _restate(done, f"{place_of(reader.leg)}{name} {words}", {"account": name})
            return


async def _name_limit(reader: _Reader, done: Transfer | Transaction, sources: Sequence[str]) -> None:
    """Name a velocity limit that keeps a source from giving all that it has. More money there would not help.

    The balance and the use of the limit may have changed since the refusal, so the note does not call it the cause.
    """
    leg = reader.leg
    for name in sources:
        account = await reader.unchanged(name)
        if account is None:
            continue
        of_that_period = [use for use in account.velocity if use.resets_ns == period_end_ns(use.limit, leg.time_ns)]
        use = min(of_that_period, key=allowance, default=None)
        funds = BALANCE_MAX if account.available is None else account.available
        if use is not None and allowance(use) < funds:
            limited = attrs.evolve(leg, source=name)
            note = f"when the client looked afterwards, a velocity limit held money back: {limit_cause(limited, use)}"
            # The message of a recorded row says "had", also in exports. These sources have more than they could give.
            said = _said(done).replace("the sources had", "the sources could give", 1)
            _restate(done, f"{said}; {note}", limit_metadata(limited, use))
            return


def _sources_of_chain(legs: Sequence[Transfer]) -> list[str]:
    """Return the sources of the chain that the last of these legs ends.

    That includes the last source: the ledger tests its funds before its limits, so a lack of money hides its limit.
    """
    first = max([place for place, leg in enumerate(legs) if not leg.continues], default=0)
    return list(dict.fromkeys([leg.source for leg in legs[first:]]))


def allowance(use: LimitUse) -> int:
    """Return the most that a limit lets one more payment take out of its account."""
    limit = use.limit
    if limit.direction != "out":
        return BALANCE_MAX
    if limit.count is not None and use.count >= limit.count:
        return 0
    return BALANCE_MAX if limit.amount is None else max(limit.amount - use.amount, 0)


def add_note(done: Transfer | Transaction, note: str, facts: Mapping[str, str]) -> None:
    """Add a sentence and metadata to the error of a refused write that no caller has seen yet."""
    _restate(done, f"{_said(done)}; {note}", facts)


def _said(done: Transfer | Transaction) -> str:
    return str(done.error).removesuffix(_ending(done))


def _restate(done: Transfer | Transaction, message: str, facts: Mapping[str, str]) -> None:
    assert done.error is not None, "only a refused write has an error to restate"
    metadata = {**done.error.metadata, **facts}
    error = to_error(attrs.evolve(done.error.refusal, message=message + _ending(done), metadata=metadata))
    mark_as_write(error)
    object.__setattr__(done, "error", error)
    if isinstance(done, Transaction):
        object.__setattr__(done.legs[done.leg - 1], "error", error)


def _ending(done: Transfer | Transaction) -> str:
    return repeat_note(rfc3339(done.time_ns)) if done.repeated else ""
