"""The rules about requests that the table of test_contract.py cannot hold: K5, K12, K16."""

import grpc
import pytest

from bankd.pb import bank_pb2
from bankd.wire.frames import REQUEST_BYTES_MAX
from tests.server.gateway.harness.calls import DEADLINE_S, refused

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("body", [b"\x0a\x04\x0a\x02\xff\xfe", b"\xff", b"\x0a\x7f"], ids=["UTF-8", "tag", "length"])
def test_bytes_that_are_no_request_are_an_invalid_argument(bank, body):  # K5
    create = bank.channel.unary_unary("/bank.v1.BankService/CreateAccount")
    refusal = refused(lambda: create(body, timeout=DEADLINE_S))
    assert (refusal.code, refusal.reason) == (grpc.StatusCode.INVALID_ARGUMENT, "REQUEST_MALFORMED")


@pytest.mark.parametrize(
    "read",
    [
        bank_pb2.ReadOptions(mode=bank_pb2.LINEARIZABLE),
        bank_pb2.ReadOptions(mode=bank_pb2.BOUNDED, max_age_ms=60_000),
        bank_pb2.ReadOptions(mode=bank_pb2.AT_LEAST, index=1),
        bank_pb2.ReadOptions(mode=bank_pb2.STALE),
    ],
    ids=["linearizable", "bounded", "at_least", "stale"],
)
def test_a_read_takes_its_mode_and_names_the_index_that_it_reflects(bank, name, read):  # K12
    opened = bank.create(name, 1)
    if read.mode == bank_pb2.AT_LEAST:
        read = bank_pb2.ReadOptions(mode=read.mode, index=opened.index)
    answer = bank.balance(name, read)
    assert answer.index >= opened.index


@pytest.mark.parametrize("size_bytes", [REQUEST_BYTES_MAX + 1, 20 * 2**20])
def test_a_request_too_large_is_an_invalid_argument_with_the_limit_in_the_message(bank, size_bytes):  # K16
    create = bank.channel.unary_unary("/bank.v1.BankService/CreateAccount")
    refusal = refused(lambda: create(bytes(size_bytes), timeout=DEADLINE_S))
    assert (refusal.code, refusal.reason) == (grpc.StatusCode.INVALID_ARGUMENT, "REQUEST_TOO_LARGE")
    assert str(REQUEST_BYTES_MAX) in refusal.message


def test_the_history_of_an_account_comes_by_page_with_the_balance_after_each_transfer(bank, name):
    source, target = f"{name}-a", f"{name}-b"
    bank.create(source, 100)
    bank.create(target)
    for amount in (10, 20, 900, 30):
        bank.transfer(source, target, amount, f"{name}-{amount}")
    page = bank.transfers(source, limit=3)
    assert [(one.client_tx_id, one.balance) for one in page.transfers] == [
        (f"{name}-10", 90), (f"{name}-20", 70), (f"{name}-900", 70),
    ]  # fmt: skip
    last = bank.transfers(source, limit=3, page_token=page.next_page_token)
    assert ([one.balance for one in last.transfers], last.next_page_token) == ([40], "")
    newest = bank.transfers(source, newest_first=True, limit=1)
    assert (newest.balance, newest.transfers[0].amount) == (40, 30)
    refusal = refused(lambda: bank.transfers(target, page_token=page.next_page_token))
    assert (refusal.code, refusal.reason) == (grpc.StatusCode.INVALID_ARGUMENT, "PAGE_TOKEN_INVALID")
    assert refused(lambda: bank.transfers(f"{name}-unknown")).code is grpc.StatusCode.NOT_FOUND
