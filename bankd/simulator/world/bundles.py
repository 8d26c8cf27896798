"""Join client calls that reach a simulated node together into one bundle, as `server/node/tasks/bundles.py` does.

`process.py` passes in the waiting calls before each turn of the node's event loop. A call's `origin` identifies the
authenticated caller.

The product's own functions decide which calls can be joined, join them (`wire.bundles`), and split the result
(`core.ledger.bundles`). The checkers of a replica see the bundle as one call. The history has the calls of the clients,
so its checkers verify how the result was split.
"""

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterator, Sequence
from functools import partial

from bankd.core.ledger.bundles import split_refusal, split_transactions, split_transfers
from bankd.core.ledger.commands import SubmitTransactions, SubmitTransfers, TransactionsDone, TransfersDone
from bankd.core.replica.core import Replica
from bankd.core.replica.effects import ReadDone, Result
from bankd.errors import Refusal
from bankd.simulator.world.network import ClientCall
from bankd.wire.bundles import Item, join_items, read_item
from bankd.wire.methods import Method
from bankd.wire.requests import Write, decode_request

Results = Sequence[Result | None]  # This has the result of each call, or None if the call must be made alone.


def bundled(
    calls: Sequence[ClientCall], replica: Replica, send_alone: Callable[[ClientCall], None]
) -> Iterator[ClientCall]:
    """Yield one joined call for each group with the same method, shape and origin, and other calls unchanged."""
    bundles = defaultdict[Hashable, dict[ClientCall, Item]](dict)
    for call in calls:
        if (shape_and_item := read_item(call.method, call.body)) is None:
            yield call
        else:
            shape, item = shape_and_item
            bundles[call.method, shape, call.origin][call] = item
    for bundle in bundles.values():
        group = [*bundle]
        yield _join(group, [*bundle.values()], replica, send_alone) if len(group) > 1 else group[0]


def _join(
    calls: Sequence[ClientCall], items: Sequence[Item], replica: Replica, send_alone: Callable[[ClientCall], None]
) -> ClientCall:
    method, body = join_items(calls[0].method, items)
    split = partial(_balances, replica, items) if method == Method.GET_BALANCE else partial(_outcomes, method, body)

    def answer(result: Result) -> None:
        results = split_refusal(result, len(calls)) if isinstance(result, Refusal) else split(result)
        for call, call_result in zip(calls, results, strict=True):
            if call_result is None:
                send_alone(call)
            else:
                call.answer(call_result)

    timeout_ns = max(call.timeout_ns for call in calls)
    return ClientCall(Method(method), body, timeout_ns, answer, origin=calls[0].origin, is_bundle=True)


def _outcomes(method: int, body: bytes, done: Result) -> Results:
    match decode_request(method, body), done:
        case Write(command=SubmitTransfers() as batch), TransfersDone() as transfers:
            return split_transfers(batch, transfers)
        case Write(command=SubmitTransactions() as command), TransactionsDone() as transactions:
            return split_transactions(command, transactions)
    raise AssertionError(f"a bundle of writes was answered with {done}")


def _balances(replica: Replica, accounts: Sequence[Item], _joined_result: Result) -> Results:
    """Read the balance of each call. This runs in the turn that answers the joined read, so it sees the same state."""
    index = replica.ledger.applied_index
    balances = replica.ledger.balances(accounts)
    return [None if balance is None else ReadDone(balance, index) for balance in balances]
