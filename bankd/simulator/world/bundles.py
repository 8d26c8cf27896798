"""Join the calls that reach a simulated node together into bundles, as the node's gRPC server does.

The product's own functions join the calls and split the result (`core.ledger.bundles`). The judges of a replica see the
bundle as one call. The history has the calls of the clients, so its checkers judge how the result was split.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial

from bankd.core.columns import BY_NAME
from bankd.core.ledger.bundles import SHARED_READ, join_transfers, split_outcome, split_refusal
from bankd.core.ledger.commands import TransfersDone
from bankd.core.replica.core import Replica
from bankd.core.replica.effects import ReadDone, Result
from bankd.errors import Refusal
from bankd.simulator.history.records import Balance
from bankd.simulator.world.network import ClientCall
from bankd.simulator.world.plans.plan import Move
from bankd.simulator.world.requests import batch_of
from bankd.types import LINEARIZABLE, AccountId
from bankd.wire.client_codec import encode_get_balance, encode_submit_transfers

Parts = Sequence[Result | None]  # This has the result of each call, or None if the call must be made alone.


def bundled(
    calls: Sequence[ClientCall], replica: Replica, send_alone: Callable[[ClientCall], None]
) -> Iterator[ClientCall]:
    """Yield one call for all the transfers among these calls, and one for all the balances."""
    moves = {call: call.joinable for call in calls if isinstance(call.joinable, Move)}
    if moves:
        body = encode_submit_transfers(*join_transfers(map(_row_of, moves.values())).columns)
        yield _bundle([*moves], body, partial(_outcomes, len(moves)), send_alone)
    accounts = {call: call.joinable.account for call in calls if isinstance(call.joinable, Balance)}
    if accounts:
        body = encode_get_balance(SHARED_READ.account, LINEARIZABLE)
        yield _bundle([*accounts], body, partial(_balances, replica, [*accounts.values()]), send_alone)


def _bundle(
    calls: Sequence[ClientCall], body: bytes, split: Callable[[Result], Parts], send_alone: Callable[[ClientCall], None]
) -> ClientCall:
    def answer(result: Result) -> None:
        parts = split_refusal(result, len(calls)) if isinstance(result, Refusal) else split(result)
        for call, part in zip(calls, parts, strict=True):
            if part is None:
                send_alone(call)
            else:
                call.answer(part)

    if len(calls) == 1:
        return calls[0]
    return ClientCall(calls[0].method, body, max(call.timeout_ns for call in calls), answer)


def _row_of(move: Move) -> tuple[object, ...]:
    """Return the only row of a transfer, with a value for every column."""
    *required, optional = batch_of(move).row(0)
    return *required, *(optional.get(name, column.empty) for name, column in BY_NAME.items())


def _outcomes(calls: int, done: Result) -> Parts:
    assert isinstance(done, TransfersDone), f"transfers were answered with {done}"
    return split_outcome(done, [1] * calls)


def _balances(replica: Replica, accounts: Sequence[AccountId], _shared: Result) -> Parts:
    """This runs in the turn that answers the shared read, so it reads the same state."""
    index, balances = replica.ledger.applied_index, replica.ledger.balances(accounts)
    return [None if balance is None else ReadDone(balance, index) for balance in balances]
