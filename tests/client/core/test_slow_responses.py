"""A large response may arrive slowly. Nothing else keeps a connection open, or moves a deadline."""

import pytest

from bankd.client.core.connection import SILENCE_S_MAX, ConnectionState
from bankd.client.core.pending import ClientCall, Extension
from bankd.wire.frames import PROGRESS_BYTES, FrameKind, encode_frame
from bankd.wire.methods import Method
from tests.client.table import Table, outcome

STEP_S = 0.25
BODY_BYTES = 40 * PROGRESS_BYTES
PAGE = Extension(step_s=1.0, total_s_max=60.0)


def download(timeout_s, extension=None, *, step_bytes=PROGRESS_BYTES, stops_after_s=60, is_other_call=False):
    """Return how a call has ended, and after how many seconds it did, or its connection was closed."""
    table = Table.of()
    began_s = table.now
    pending = table.core.submit(ClientCall(Method.NONE, b"", len, extension=extension), began_s + timeout_s, began_s)
    connection = table.greet()
    call_id = table.sent(connection)[0].call_id + is_other_call
    response = encode_frame(FrameKind.RESPONSE, Method.NONE, call_id, bytes(BODY_BYTES))
    while not pending.done and connection.state is ConnectionState.READY:
        if table.now - began_s < stops_after_s:
            table.core.received(connection, response[:step_bytes], table.now)
            response = response[step_bytes:]
        table.advance(0 if pending.done else STEP_S)
    return outcome(pending), table.now - began_s


@pytest.mark.parametrize(
    ("timeout_s", "extension", "arrival", "expected"),
    [
        pytest.param(30, None, {}, (BODY_BYTES, 10), id="within its timeout"),
        pytest.param(5, None, {}, ("DeadlineExceeded", 5), id="a program's timeout is fixed"),
        pytest.param(30, None, {"step_bytes": 100}, (None, SILENCE_S_MAX), id="dripping is silence"),
        pytest.param(30, None, {"is_other_call": True}, (None, SILENCE_S_MAX), id="so is an unwanted response"),
        pytest.param(30, None, {"stops_after_s": 3.1}, (None, 3 + SILENCE_S_MAX), id="the node freezes"),
        pytest.param(1, PAGE, {}, (BODY_BYTES, 10), id="a page extends its deadline"),
        pytest.param(1, PAGE, {"stops_after_s": 0}, ("DeadlineExceeded", 1), id="no page begins"),
        pytest.param(1, PAGE, {"stops_after_s": 3.1}, ("DeadlineExceeded", 4), id="the page stops"),
        pytest.param(1, PAGE, {"step_bytes": 100}, ("DeadlineExceeded", 1), id="the page drips"),
        pytest.param(1, PAGE, {"is_other_call": True}, ("DeadlineExceeded", 1), id="another page arrives"),
        pytest.param(1, Extension(1, 2), {}, ("DeadlineExceeded", 3), id="the extension has an end"),
    ],
)
def test_call_waits_only_while_its_own_response_arrives(timeout_s, extension, arrival, expected):
    assert download(timeout_s, extension, **arrival) == expected


@pytest.mark.parametrize("endpoints", [["n1:1"], ["n1:1", "n2:1"]], ids=["one node", "two nodes"])
@pytest.mark.parametrize(
    ("cut_after_steps", "expected"),
    [
        pytest.param([30], BODY_BYTES, id="one reconnect"),
        pytest.param([30, 20], BODY_BYTES, id="two reconnects"),
        pytest.param([0, 0, 0, 30], BODY_BYTES, id="tries without a response do not count"),
        pytest.param([2, 2, 2, 2], BODY_BYTES, id="getting further always counts"),
        pytest.param([8] * 6, "DeadlineExceeded", id="the same bytes again and again"),
    ],
)
def test_repeated_bytes_extend_the_deadline_only_in_a_few_tries(endpoints, cut_after_steps, expected):
    table = Table.of(*endpoints, draw=0)
    call = ClientCall(Method.NONE, b"", len, extension=Extension(step_s=3, total_s_max=300))
    pending = table.core.submit(call, table.now + 3, table.now)
    for steps in [*cut_after_steps, BODY_BYTES // PROGRESS_BYTES + 1]:
        connection = table.greet()
        response = encode_frame(FrameKind.RESPONSE, Method.NONE, table.sent(connection)[0].call_id, bytes(BODY_BYTES))
        for begin in range(0, steps * PROGRESS_BYTES, PROGRESS_BYTES):
            table.core.received(connection, response[begin : begin + PROGRESS_BYTES], table.now)
            table.advance(STEP_S)
        if pending.done:
            break
        table.break_off(connection)
        table.advance(STEP_S)
    assert outcome(pending) == expected
