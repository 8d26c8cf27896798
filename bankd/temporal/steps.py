"""Make a payment between two clusters in three steps, each of which can be repeated at any time.

clusters.py names the settlement accounts. The *coordinator* is a Temporal workflow (payments.py, group_worker.py),
which calls `settle` and `run_step`.

| step | cluster | id | what it does |
|---|---|---|---|
| hold | source | `ID` | reserves the money for the settlement account, without expiry |
| credit | target | `ID#credit-SOURCE` | pays the target from the settlement account there |
| capture | source | `ID#capture-1` | after the credit: moves the money to the settlement account |
| release | source | `ID#release-1` | after a refused credit: gives the money back |

Whether the payment succeeds depends on the outcome that the target's ledger records under the credit's id. The ledger
keeps that record forever, so every run of a payment has the same outcome, even two runs at the same time. The
coordinator only keeps the steps going.

A step returns an outcome that is final, or raises and must then be repeated. An id conflict at the target, a missing
permission and a lost response all leave open whether the credit took effect, so none of them leads to a release.

The capture is forced (`force=True`), because the source account may be frozen by then. A refused capture is tried again
as `ID#capture-2`, and so on.

Another caller may release the hold before the credit. The credit step then records a refusal under the credit's id, so
that no delayed credit can take effect, and the payment ends with HoldNotOpen. If an unrelated transfer has already used
that id, it blocks the credit just as well, and the payment ends in the same way.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, Final, Literal

from bankd.client import BankClient, Hold, Leg, Transaction, Transfer, legs
from bankd.errors import (
    BankError,
    Code,
    HoldNotFound,
    HoldNotOpen,
    IdConflict,
    InvalidArgument,
    Refusal,
    TransferRefused,
)
from bankd.temporal.clusters import Clusters, Payment, credit_id, settlement_account

# The reason of the error if another caller has changed the hold, so that the captured amount differs from the credit.
HOLD_CHANGED: Final = "HOLD_CHANGED"

Step = Literal["hold", "credit", "capture", "release"]
# The result of a step or of a payment, as JSON. A failure has the key "error". Otherwise the hold step gives "exponent"
# and "repeated", and the last step gives "index" and "time_ns".
Outcome = dict[str, Any]


async def settle(run: Callable[[Step], Awaitable[Outcome]]) -> Outcome:
    """Take a payment through its steps. `run` repeats a step until it has an outcome.

    This is the code of the workflow. Temporal replays it, so it must stay deterministic, and a change of the order of
    the steps needs a new name for the workflow.
    """
    held = await run("hold")
    if "error" in held:
        return held
    credited = await run("credit")
    if "error" in credited:  # The payment ends with the credit's error, unless the release has an error of its own.
        return credited | await run("release")
    return held | await run("capture")


async def run_step(clusters: Clusters, step: Step, payment: Payment) -> Outcome:
    """Try a step once. Raises BankError if it must be repeated."""
    _require_clients(clusters, payment.source_cluster, payment.target_cluster)
    match step:
        case "hold":
            return await _hold(clusters, payment)
        case "credit":
            return await _credit(clusters, payment)
        case _:
            return await _end_hold(clusters.banks[payment.source_cluster], step, payment)


async def is_set_up(clusters: Clusters, source_cluster: str, target_cluster: str, currency: str) -> bool:
    """Return whether two clusters have matching settlement accounts. Raises BankError if that cannot be read."""
    _require_clients(clusters, source_cluster, target_cluster)
    try:
        await clusters.shared_exponent(source_cluster, target_cluster, currency)
    except InvalidArgument:
        return False
    return True


def _require_clients(clusters: Clusters, *names: str) -> None:
    for name in names:
        if name not in clusters.banks:  # Another worker may have a newer map.
            message = f"this worker has no client of the cluster {name!r} (add it to the worker's Clusters)"
            raise BankError(Refusal(Code.FAILED_PRECONDITION, "NO_CLUSTER", message))


async def _hold(clusters: Clusters, payment: Payment) -> Outcome:
    """Reserve the money. The hold has the payment's own id, so it conflicts with a transfer that has used this id."""
    bank = clusters.banks[payment.source_cluster]
    currency = payment.currency
    settlement = settlement_account(payment.target_cluster, currency)
    try:
        payment.validate()
        exponent = await clusters.shared_exponent(payment.source_cluster, payment.target_cluster, currency)
        leg = legs.hold(payment.source, settlement, payment.amount, currency=currency, expires_in=legs.NEVER)
        done = await _submit(bank, leg, payment.tx_id, payment)
    except (TransferRefused, IdConflict) as error:
        return _failed(error)
    except InvalidArgument as error:
        # InvalidArgument tells the caller that nothing has happened. If an earlier run placed the hold, that run may
        # also have paid the target, so raise to have the step retried.
        if (hold := await bank.get_hold(payment.tx_id)) and Payment.of_hold(hold, payment.source_cluster) == payment:
            raise
        return _failed(error)
    # `done.repeated` only says that an earlier run placed the hold. The payment counts as repeated if that run has also
    # finished it, so that nothing is held any more.
    return {"exponent": exponent, "repeated": done.repeated and not (await _get_hold(bank, payment)).held}


async def _credit(clusters: Clusters, payment: Payment) -> Outcome:
    """Pay the target account. The transfer is not forced, so the account's own rules may refuse it.

    If the hold was released, block the credit instead, and fail with HoldNotOpen. But an earlier run may have sent the
    credit before that release. It then cannot be blocked, and is submitted again to get its recorded outcome.
    """
    bank = clusters.banks[payment.target_cluster]
    tx_id = credit_id(payment.tx_id, payment.source_cluster)
    settlement = settlement_account(payment.source_cluster, payment.currency)
    # A repeated hold returns its recorded outcome even after a release. Only a read shows that the money is still held.
    hold = await _get_hold(clusters.banks[payment.source_cluster], payment)
    if hold.released and await _block_credit(bank, settlement, tx_id):
        message = f"the hold of payment {payment.tx_id} was released before the credit, so nothing was paid"
        return _failed(HoldNotOpen(_refusal("HOLD_NOT_OPEN", message, payment)))
    leg = legs.transfer(settlement, payment.target, payment.amount, currency=payment.currency)
    try:
        await _submit(bank, leg, tx_id, payment)
    except TransferRefused as error:
        return _failed(error)
    return {}


async def _block_credit(bank: BankClient, settlement: str, tx_id: str) -> bool:
    """Record a refusal under the credit's id, so that a delayed credit cannot take effect.

    Return True if the id now has that refusal, or if an unrelated transaction has used it. Return False if the id has
    a leg from the settlement account, because that leg may be the credit itself.
    """
    try:
        # This check always fails, because the available amount is never negative.
        await bank.submit([legs.check(settlement, available_max=-1)], tx_id=tx_id, memo="the hold was released")
    except IdConflict:
        recorded = await bank.get_transaction(tx_id)
        return recorded is not None and all(leg.source != settlement for leg in recorded.legs)
    except TransferRefused:
        return True
    raise AssertionError("what is available is never negative (K31)")


async def _end_hold(bank: BankClient, step: Step, payment: Payment) -> Outcome:
    """Capture or release the hold, and make sure that the captured amount matches the credit.

    Usually the first attempt, for the payment's amount, ends the hold. If money is still held after it, another attempt
    takes all that is left. If another caller has changed the hold, the captured amount may then differ from what the
    target was paid. In that case the payment fails with HOLD_CHANGED, and the message says how to repair the books.
    """
    with suppress(TransferRefused, IdConflict):
        # The first attempt names the amount, so it is refused if the hold has less.
        first = await _attempt(bank, step, payment, 1, payment.amount)
        # A capture that succeeds ends the hold, and has taken the right amount. A release needs the checks below:
        # if another caller has extended the hold, the added money is still held.
        if step == "capture":
            return _ended(first)
    hold = await _get_hold(bank, payment)
    if hold.held:
        # A hold ends once, so attempts under different ids cannot both take effect.
        await _attempt(bank, step, payment, await _next_attempt_number(bank, step, payment), None)
        hold = await _get_hold(bank, payment)
    if step == "capture" and hold.captured < payment.amount:
        what = f"its target was paid, but {payment.amount - hold.captured} of its hold was released"
        repair = f"from {hold.source} to {hold.target}"
    elif step == "capture" and hold.captured > payment.amount:
        what = f"its hold was extended, and {hold.captured - payment.amount} more was captured"
        repair = f"from {hold.target} to {hold.source}"
    elif step == "release" and hold.captured:
        what = f"its target was not paid, but {hold.captured} of its hold was captured"
        repair = f"from {hold.target} to {hold.source}"
    else:
        return _ended(hold.rows[-1])
    advice = f"minor units; transfer that much {repair} in cluster {payment.source_cluster}, unless that was done"
    message = f"another caller has changed payment {payment.tx_id}: {what} ({advice})"
    return _failed(BankError(_refusal(HOLD_CHANGED, message, payment)))


async def _attempt(bank: BankClient, step: Step, payment: Payment, number: int, amount: int | None) -> Transfer:
    """Submit attempt `number` of the capture or the release. The amount None means all that is still held."""
    source, currency = payment.source, payment.currency
    target = settlement_account(payment.target_cluster, currency)
    if step == "capture":  # The source may be frozen by now, and the target has the money already.
        leg = legs.capture(payment.tx_id, amount, source=source, target=target, currency=currency, force=True)
    else:
        leg = legs.release(payment.tx_id, amount, source=source, target=target, currency=currency)
    return (await _submit(bank, leg, _attempt_id(step, payment, number), payment)).legs[0]


async def _next_attempt_number(bank: BankClient, step: Step, payment: Payment) -> int:
    """Find the next attempt's number by bisection. Only the ledger knows it after a workflow was started again."""
    # Attempts are numbered without gaps. Double the number until an id is unused, and then bisect.
    used, unused = 1, None
    while unused != used + 1:
        number = 2 * used if unused is None else (used + unused) // 2
        if await bank.get_transaction(_attempt_id(step, payment, number)) is None:
            unused = number
        else:
            used = number
    return used + 1


def _attempt_id(step: Step, payment: Payment, number: int) -> str:
    return f"{payment.tx_id}#{step}-{number}"


async def _submit(bank: BankClient, leg: Leg, tx_id: str, payment: Payment) -> Transaction:
    return await bank.submit([leg], tx_id=tx_id, memo=payment.memo, reference=payment.reference, labels=payment.labels)


async def _get_hold(bank: BankClient, payment: Payment) -> Hold:
    if (hold := await bank.get_hold(payment.tx_id)) is None:
        advice = "if it was restored from a backup, terminate the workflow, and send the payment again"
        message = f"cluster {payment.source_cluster} has no hold {payment.tx_id} ({advice})"
        raise HoldNotFound(Refusal(Code.NOT_FOUND, "HOLD_NOT_FOUND", message))
    return hold


def _refusal(reason: str, message: str, payment: Payment) -> Refusal:
    ids = {"client_tx_id": payment.tx_id, "hold": payment.tx_id}
    return Refusal(Code.FAILED_PRECONDITION, reason, message, metadata=ids)


def _failed(error: BankError) -> Outcome:
    return {"error": error.to_dict()}


def _ended(row: Transfer) -> Outcome:
    return {"index": str(row.index), "time_ns": str(row.time_ns)}
