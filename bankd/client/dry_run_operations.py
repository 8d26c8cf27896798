"""Define the client method `dry_run`, which shows what writes would do without recording them, and its result.

The method builds the same calls as the real writes. core/dry_run.py wraps these calls in dry run requests, and collects
the results. Both the async and the blocking client use this coroutine (operations.py).
"""

from collections.abc import Callable, Iterable, Iterator
from itertools import groupby
from typing import Any, Protocol

import attrs

from bankd.client.account_results import Account
from bankd.client.core import calls, transactions
from bankd.client.core.call_errors import with_row_number
from bankd.client.core.openings import AccountRequest, openings
from bankd.client.core.pending import ClientCall
from bankd.client.operations import Client, countdown, mode_of, run
from bankd.client.results import Transfer, TransferRequest
from bankd.client.sending.explanations import explain
from bankd.client.sending.own_token import Writes, row_count
from bankd.client.toolkit.argument_types import IntLike
from bankd.client.toolkit.arguments import whole
from bankd.client.transaction_results import Transaction, TransactionRequest
from bankd.core.ledger.excerpt import Write
from bankd.errors import BankError, InvalidArgument
from bankd.types import LEGS_MAX, ReadMode
from bankd.values.json_result import json_result

Request = TransferRequest | TransactionRequest | AccountRequest


@json_result
@attrs.frozen
class DryRunResult:
    """The results that the writes of a dry run would have.

    `results` has a `Transfer` for each `TransferRequest` and a `Transaction` for each `TransactionRequest`. For an
    `AccountRequest` it has the `Account`, or the error that `create_account` would raise. The index and the time of a
    result mean something only if it is `repeated` from the real ledger.

    The run began with the state after the log index `index`. `last_index` is usually the same. It is greater if the
    bank changed so much during a long run that the node could not go back to `index`. Accounts that first appear late
    in the run were then read from a newer state, at most that of `last_index`.
    """

    results: tuple[Transfer | Transaction | Account | BankError, ...]
    index: int
    last_index: int
    denied: bool = False  # the caller lacks the permissions for some writes; the results ignore that

    def __bool__(self) -> bool:
        return self.ok

    @property
    def ok(self) -> bool:
        """Whether the caller may send all writes, and all would take effect. The result is true only if it is `ok`."""
        return not self.denied and not any(isinstance(one, BankError) or not one for one in self.results)


class DryRunOperations(Client, Protocol):
    """The method for dry runs."""

    async def dry_run(
        self: Client,
        requests: Iterable[Request],
        *,
        read: ReadMode | None = None,
        at_index: IntLike | None = None,
        timeout_s: float | None = None,
        on_progress: Callable[[int], object] | None = None,
    ) -> DryRunResult:
        """Return the results that these writes would have, in order. Nothing is recorded, and no id is used up.

        A node applies the ledger's own rules to a copy of the accounts and holds that the writes name. Each write sees
        the changes of all earlier writes. All writes are decided at the moment when the run begins, so no hold expires
        and no velocity limit resets between them.

        A tenant needs the permissions of the real calls. Any other caller needs only the permission to read.

        `read` says how fresh the state must be. With `at_index`, the run begins with the state right after that log
        index, if the node can still go back to it. `timeout_s` is for the whole run. Without it, each request of 1,000
        legs has the client's timeout. After each request, `on_progress` gets the number of writes decided so far.

        Raises:
          InvalidArgument: a write is invalid whatever the ledger holds. `metadata["row"]` is its number, from 0 on.
        """
        from bankd.client.core.dry_run import DryRunRequests, Step  # few programs need it, and it is slow to load

        left_s = countdown(self, timeout_s)
        steps = [Step(command, call) for command, call in _steps(self, requests)]
        dry = DryRunRequests(steps, mode_of(self, read, at_least=None), whole("at_index", at_index or 0))
        for call in dry.calls():
            await run(self, call, None if timeout_s is None else left_s())  # This adds to `dry.results`.
            if on_progress is not None:
                on_progress(len(dry.results))
        first_index, last_index = dry.indexes[0], dry.indexes[-1]
        match dry.results:
            case [Transfer() | Transaction() as single]:
                # If a single write is refused, add the same details to its error as the real call would.
                await explain(self, single, left_s(), limited=None, applied=first_index)
        return DryRunResult(tuple(dry.results), first_index, last_index, dry.is_denied)


def _steps(client: Client, requests: Iterable[Request]) -> Iterator[tuple[Write, ClientCall[Any]]]:
    """Yield the ledger command and the call of each batch that would really be sent for these writes.

    Only neighbouring requests of one type share a batch, so the order is kept. Raises TypeError and InvalidArgument.
    """
    first_row = 0
    for kind, group in groupby(requests, type):
        # The group stays lazy, because a generator may change the legs or labels that it has yielded.
        of_kind: Iterator[Any] = group
        rows = 0
        try:
            if kind is TransactionRequest:
                of_group: Iterable[Writes[Any]] = transactions.batches(
                    of_kind, LEGS_MAX, client._driver.make_ids, pays=False
                )
            elif kind is TransferRequest:
                of_group = calls.batches(of_kind, LEGS_MAX, client._driver.make_ids)
            elif kind is AccountRequest:
                of_group = openings(of_kind, client._driver.make_id)
            else:
                kinds = "a TransferRequest, a TransactionRequest or an AccountRequest"
                raise TypeError(f"row {first_row} must be {kinds}, not {kind.__name__}")
            for batch in of_group:
                rows += row_count(batch)
                yield batch.command, batch.call()
        except InvalidArgument as error:
            if "row" not in error.metadata:  # The caller's generator has raised it.
                raise
            raise with_row_number(error, first_row + int(error.metadata["row"])) from None
        first_row += rows
