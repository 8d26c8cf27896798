"""Make gRPC calls that reach a node together, and read their outcomes."""

from bankd.errors import Refusal
from bankd.pb import bank_pb2, ledger_pb2
from bankd.types import NO_FLOOR
from bankd.wire.entries import decode_batch
from bankd.wire.methods import Method
from tests.server.gateway.harness.calls import transfer_request

UNKNOWN_FIELD = b"\xf8\x01\x07"


def pay(tx_id, amount=1, source="a", target="b", **texts):
    request = transfer_request(source, target, amount, tx_id)
    request.MergeFrom(bank_pb2.TransferRequest(**texts))
    return request.SerializeToString()


def begin_together(callers, method, bodies, timeout_s=60.0, **caller):
    """Return where the answer of each will be."""
    all_answers = [[] for _ in bodies]
    for body, answers in zip(bodies, all_answers, strict=True):
        callers.calls.begin(method, body, timeout_s, answers.append, **caller)
    callers.calls.flush()
    return all_answers


async def answers_to(world, all_answers):
    await world.wait_until(lambda: all(all_answers))
    return [answer for [answer] in all_answers]


def last_commands(node):
    """Return the commands in the last entry of a node's log. A bundle is one of them."""
    raft = node.replica.raft
    [entry] = raft.entries_after(raft.last_index - 1, 1 << 20)
    return decode_batch(entry.body).commands


def outcome(answer):
    """Without its place in the log."""
    if isinstance(answer, Refusal):
        return answer.reason, answer.message, dict(answer.metadata)
    response = bank_pb2.TransferResponse.FromString(answer)
    assert response.index
    assert response.time_ns
    response.index = response.time_ns = 0
    return response


SUBMIT = Method.SUBMIT_TRANSACTIONS


def submit(tx_id, *legs):
    return ledger_pb2.SubmitTransactionsRequest(transactions=[{"tx_id": tx_id, "legs": legs}]).SerializeToString()


def move(source="a", target="b", amount=1, **fields):
    return {"transfer": {"source": source, "target": target, "amount": amount, **fields}}


YEN = submit(
    "yen",
    {"currency": {"currency": "JPY", "exponent": 0}},
    {"open": {"account": "ext", "currency": "JPY", "floor": NO_FLOOR}},
    {"open": {"account": "yen", "currency": "JPY"}},
    {"open": {"account": "ice", "state": "frozen"}},
)


def outcomes(answer):
    """Without their places in the log."""
    if isinstance(answer, Refusal):
        return answer.reason, answer.message
    response = ledger_pb2.SubmitTransactionsResponse.FromString(answer)
    for one in response.outcomes:
        one.index = one.time_ns = 0
    return response


def recorded(name):
    """Calls of which none makes its bundle fail."""
    return [
        submit(f"{name} plain", move(), move("b", "a")),
        submit(f"{name} yen", move("ext", "yen", currency="JPY"), move("ext", "yen", currency="JPY")),
        submit(f"{name} unknown currency", move(currency="XXX")),
        submit(f"{name} frozen", move(), move(target="ice")),
        submit(f"{name} up to", move("b", "a", 5, up_to=True)),
        submit("yen", move()),
        YEN,
        submit(f"{name} first", move(), move("b", "a")) + submit(f"{name} second", move(target="nobody")),
    ]


OUT_A_DAY = {"direction": "out", "period": "day", "amount": 5}
LIMITED = submit(
    "limited",
    {"open": {"account": "out", "floor": NO_FLOOR, "velocity": {"limits": [OUT_A_DAY]}}},
    {"open": {"account": "in", "velocity": {"limits": [{"direction": "in", "period": "week", "count": 0}]}}},
)


def step(kind, source="a", target="b", **fields):
    return {kind: {"source": source, "target": target, **fields}}
