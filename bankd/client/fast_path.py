"""The fast path for `transfer` and `submit` of a blocking client, which runs as little code as possible.

A worker process makes one call at a time, and finds the processor's caches cold after each wait. So its CPU time
depends on how much different code it runs. The general methods convert their arguments, prepare the write for batching
with those of other callers, and pass it through several coroutines. The methods here skip all of that.

The methods here handle only a write that is certainly valid and has only the common arguments. They pass any other
write to the general method, and any response other than the success of a new write to the general decoder. So the error
handling is not duplicated.
"""

from collections.abc import Callable
from functools import wraps
from typing import Any, Final, Protocol, cast

from bankd.base.system.signal_errors import raise_if_from_signal_handler
from bankd.client.bank_operations import BankOperations
from bankd.client.core.arguments import packed_labels
from bankd.client.core.batches import Batch
from bankd.client.core.pending import ClientCall
from bankd.client.core.transactions import FastTransaction, goes_beyond_hold
from bankd.client.core.transfers import FastTransfer
from bankd.client.drivers.clocks import real_monotonic
from bankd.client.drivers.sync_driver import SyncDriver
from bankd.client.operations import Client
from bankd.client.results import Transfer
from bankd.client.sending.explanations import explain
from bankd.client.toolkit.arguments import day
from bankd.client.toolkit.blocking import blocking, run_blocking
from bankd.client.transaction_operations import TransactionOperations
from bankd.client.transaction_results import Transaction
from bankd.core.columns import NO_VALUES
from bankd.core.ledger.commands import Leg
from bankd.errors import BankError
from bankd.types import LegKind

_TRANSFER: Final = LegKind.TRANSFER
_general_transfer: Final = blocking(BankOperations.transfer)
_general_submit: Final = blocking(TransactionOperations.submit)


class _FastWrite[Done: (Transfer, Transaction)](Protocol):
    """A `FastTransfer` or a `FastTransaction`, whose result type is `Done`.

    `call` returns None unless the write is certainly valid. `batch` returns the same write in its general form.
    """

    def call(self) -> ClientCall[list[Done]] | None: ...

    def batch(self) -> Batch[Done]: ...


def _in_place_of[F: Callable[..., object]](general: F) -> Callable[[Callable[..., object]], F]:
    """Give a method the name, the docstring and the signature of the general one, also for type checkers."""
    return cast("Callable[[Callable[..., object]], F]", wraps(general))


@_in_place_of(_general_transfer)
def transfer(
    client: Client,
    /,
    source: Any,
    target: Any,
    amount: Any,
    *,
    tx_id: Any = None,
    timeout_s: float | None = None,
    memo: Any = "",
    reference: Any = "",
    currency: Any = "",
    value_date: Any = None,
    labels: Any = None,
    **rare: Any,
) -> Transfer:
    if tx_id is None:
        tx_id = client._driver.make_id()
    are_texts = type(tx_id) is type(source) is type(target) is type(memo) is type(reference) is type(currency) is str
    if are_texts and type(amount) is int and not rare and _has_fast_path(client):
        if value_date is None and not labels:
            write = FastTransfer(tx_id, source, target, amount, memo, reference, "", currency)  # "" is `reverses`
            if (done := _try_fast_path(client, write, timeout_s)) is not None:
                return done
        else:  # Only a transaction can carry these.
            leg = Leg(_TRANSFER, source, target, amount, {"currency": currency} if currency else NO_VALUES)
            noted = FastTransaction(
                tx_id, (leg,), memo, reference, day("value_date", value_date), packed_labels(labels)
            )
            if (transaction := _try_fast_path(client, noted, timeout_s)) is not None:
                return transaction.legs[0]
    return _general_transfer(
        client, source, target, amount, tx_id=tx_id, timeout_s=timeout_s, memo=memo, reference=reference,
        currency=currency, value_date=value_date, labels=labels, **rare,
    )  # fmt: skip


@_in_place_of(_general_submit)
def submit(
    client: Client,
    /,
    legs: Any,
    *,
    tx_id: Any = None,
    memo: Any = "",
    reference: Any = "",
    value_date: Any = None,
    labels: Any = None,
    timeout_s: float | None = None,
    **unknown: Any,
) -> Transaction:
    is_sequence = type(legs) in (list, tuple)
    if tx_id is None and is_sequence and not goes_beyond_hold(legs):  # The general code refuses that without an id.
        tx_id = client._driver.make_id()
    if is_sequence and type(tx_id) is type(memo) is type(reference) is str and not unknown and _has_fast_path(client):
        write = FastTransaction(
            tx_id, tuple(legs), memo, reference, day("value_date", value_date), packed_labels(labels)
        )
        if (done := _try_fast_path(client, write, timeout_s)) is not None:
            return done
    return _general_submit(
        client, legs, tx_id=tx_id, memo=memo, reference=reference, value_date=value_date, labels=labels,
        timeout_s=timeout_s, **unknown,
    )  # fmt: skip


def _has_fast_path(client: Client) -> bool:
    """The fast path encodes the write to bytes at once. That suits only a `SyncDriver` with a remote node.

    Other drivers need the write's fields, and a node in this process takes the write as an object.
    """
    return type(client._driver) is SyncDriver and client._options.local_node is None


def _try_fast_path[Done: (Transfer, Transaction)](
    client: Client, write: _FastWrite[Done], timeout_s: float | None
) -> Done | None:
    """Send the write, and return its result or raise its error. None means that nothing was sent."""
    driver, options = cast("SyncDriver", client._driver), client._options
    call = write.call()
    if call is None:
        return None
    limit_s = options.limit_s(timeout_s)
    # The caller may have put its access token into a field by mistake. Leave such a write to the general method, which
    # checks for that (sending/own_token.py).
    if options.token.is_secret() and options.token.text.encode() in call.body:
        return None
    give_up_at = real_monotonic() + limit_s
    try:
        [done] = driver.run_until(call, give_up_at)
    except BankError as error:
        raise_if_from_signal_handler(error)
        [done] = write.batch().failed(error)
    if done.error is not None:
        # This may replace `done.error` with a more detailed error.
        run_blocking(explain(client, done, give_up_at - real_monotonic(), None))
        raise done.error
    return done
