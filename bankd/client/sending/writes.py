"""Hand writes to the driver. Every write to the ledger passes through here, except those of client/fast_path.py.

The driver does the I/O and the retries. This module adds two steps around it:

- Before sending, it refuses a new write that contains the client's own access token, because the history would keep
  that secret forever (own_token.py). The retry of a write that is already recorded may pass.
- After the refusal of a single transfer or transaction, it adds details to the error (explanations.py). It skips this
  step for a write that contains the token.
"""

from collections.abc import Container, Iterable, Iterator, Sequence
from contextvars import ContextVar
from itertools import chain
from typing import Any, Final, cast

import attrs

from bankd.base.system.signal_errors import raise_if_from_signal_handler
from bankd.client.account_results import Account
from bankd.client.core import calls
from bankd.client.core.batches import USUAL_PACE, BatchRow, Pace
from bankd.client.core.openings import AccountRequest, openings
from bankd.client.core.pending import ClientCall
from bankd.client.drivers.clocks import real_monotonic
from bankd.client.operations import Client, countdown, run
from bankd.client.results import Transfer
from bankd.client.sending.explanations import explain
from bankd.client.sending.own_token import Command, Writes, has_token, refuse_new_writes, row_count
from bankd.client.transaction_results import Transaction
from bankd.errors import BankError, InvalidArgument
from bankd.wire.frames import FLAG_BACKGROUND

# The outbox's worker sets this around its writes. A standby refuses those that are new, and leaves them to the owner.
IN_BACKGROUND: Final = ContextVar("bankd background", default=False)


async def send_row[Done: (Transfer, Transaction)](
    client: Client, row: BatchRow[Done], timeout_s: float | None, limited: Container[str] | None = None
) -> Done:
    """Make one transfer or transaction. A failure is in the result, except for InvalidArgument, which is raised.

    `limited` has the accounts with velocity limits, if the caller knows them. That saves reads after a refusal.
    """
    options = client._options
    limit_s = options.limit_s(timeout_s)
    began_s = real_monotonic()
    if options.token.is_secret() and row.contains(options.token):
        return await _send_if_recorded(client, row, limit_s)
    if IN_BACKGROUND.get() and options.local_node is not None:
        done = await _send_in_background(client, row, limit_s)
    else:
        done = await client._driver.run_row(row, limit_s)
    if done.error is not None:
        await explain(client, done, limit_s - (real_monotonic() - began_s), limited)
    return done


async def _send_in_background[T](client: Client, row: BatchRow[T], limit_s: float) -> T:
    """Do as the driver's `run_row` does, in a request that no other caller shares."""
    batch = row.batch([row])
    if (refusal := batch.validate()) is not None:
        raise InvalidArgument(refusal)
    try:
        return (await run(client, _InBackground(cast("Writes[T]", batch)).call(), limit_s))[0]
    except InvalidArgument:
        raise
    except BankError as error:
        raise_if_from_signal_handler(error)
        return batch.failed(error)[0]


async def _send_if_recorded[T](client: Client, row: BatchRow[T], limit_s: float) -> T:
    """Send a write that contains the client's token, but only if it repeats a recorded write (own_token.py)."""
    left_s = countdown(client, limit_s)
    batch = row.batch([row])
    if (refusal := batch.validate()) is not None:
        raise InvalidArgument(refusal)
    if (failure := await _check_token(client, cast("Writes[T]", batch), limit_s)) is not None:
        return batch.failed(failure)[0]
    return await client._driver.run_row(row, left_s())


async def send_opening(client: Client, request: AccountRequest, timeout_s: float | None) -> Account:
    """Open an account without settings. `request.tx_id` must be set."""
    assert request.tx_id is not None, "an opening without an id cannot be sent again"
    call = calls.create_account(request.account, request.initial_balance, request.tx_id)
    if (token := client._options.token).is_secret() and token.text.encode() in call.body:
        left_s = countdown(client, timeout_s)
        [opening] = openings([request], client._driver.make_id)
        await refuse_new_writes(client, opening, left_s)
        timeout_s = left_s()
    return await run(client, call, timeout_s)


@attrs.frozen
class _InBackground[T]:
    """A batch whose request has FLAG_BACKGROUND."""

    _batch: Writes[T]

    @property
    def command(self) -> Command:
        return self._batch.command

    def call(self) -> ClientCall[list[T]]:
        return self._batch.call()._replace(flags=FLAG_BACKGROUND)

    def failed(self, error: BankError) -> list[T]:
        return self._batch.failed(error)


async def send_many[T](
    client: Client, batches: Iterable[Writes[T]], timeout_s: float | None, pace: Pace = USUAL_PACE
) -> list[T]:
    """Send batches, and return their results in order. Each batch has `timeout_s` seconds.

    Raises:
      InvalidArgument: a new write contains the client's token. If `batches` is a sequence, nothing was sent.
    """
    limit_s = client._options.limit_s(timeout_s)
    token = client._options.token
    if IN_BACKGROUND.get() and client._options.local_node is not None:
        batches = list(map(_InBackground, batches))
    if not token.is_secret():
        return await client._driver.run_batches(batches, limit_s, pace)
    if not isinstance(batches, Sequence):
        return await _send_stream(client, iter(batches), limit_s, pace)
    first_row = 0
    for batch in batches:
        if has_token(batch, token) and (failure := await _check_token(client, batch, limit_s, first_row)) is not None:
            return [result for unsent in batches for result in unsent.failed(failure)]
        first_row += row_count(batch)
    return await client._driver.run_batches(batches, limit_s, pace)


async def _send_stream[T](client: Client, batches: Iterator[Writes[T]], limit_s: float, pace: Pace) -> list[T]:
    """Send batches from an iterator, and check each one that contains the client's token (a *suspect*) first.

    That check needs a request, which cannot be awaited while the driver pulls from the iterator. So the driver gets the
    batches up to the next suspect, and is started again after the check.
    """
    suspects: list[Writes[T]] = []
    rows_seen = 0

    def until_suspect() -> Iterator[Writes[T]]:
        nonlocal rows_seen
        for batch in batches:
            if has_token(batch, client._options.token):
                suspects.append(batch)
                return
            rows_seen += row_count(batch)
            yield batch

    results = await client._driver.run_batches(until_suspect(), limit_s, pace)
    while suspects:
        suspect = suspects.pop()
        following = until_suspect()
        failure = await _check_token(client, suspect, limit_s, rows_seen)
        rows_seen += row_count(suspect)
        if failure is None:
            following = chain([suspect], following)
        else:
            results += suspect.failed(failure)
        results += await client._driver.run_batches(following, limit_s, pace)
    return results


async def _check_token(
    client: Client, batch: Writes[Any], limit_s: float, first_row: int | None = None
) -> BankError | None:
    """Raise InvalidArgument if a write contains the token and is not recorded yet. Return None if the batch may go.

    This looks such writes up in the bank. If a lookup fails, return its error. `first_row` is the batch's offset in the
    caller's input. With None, the InvalidArgument names no row.
    """
    try:
        await refuse_new_writes(client, batch, countdown(client, limit_s), first_row)
    except InvalidArgument:
        raise
    except BankError as error:
        return error
    return None
