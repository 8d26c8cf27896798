"""`dry_run` of both clients, against the real ledger."""

import json

import pytest

from bankd import errors
from bankd.client import AccountRequest, SyncBankClient, TransactionRequest, TransferRequest, legs
from bankd.types import Reason
from bankd.wire.methods import Method
from tests.client.every_client import every_client
from tests.client.fake_server import Answer, DropAfter
from tests.client.helpers import server as server


@every_client
async def test_each_write_sees_those_before_it_and_nothing_is_recorded(client, server):
    digest = server.bank.ledger.digest
    dry = await client.dry_run(
        [
            AccountRequest("new", 50, "r1"),
            TransferRequest("new", "b", 30, "t1"),
            TransactionRequest([legs.transfer("b", "fees", 30), legs.transfer("new", "fees", 30)], "t2"),
            AccountRequest("new", 50, "r2"),
            AccountRequest("new", 60, "r1"),
            TransferRequest("new", "b", 30, "t1"),
        ]
    )
    opened, paid, refused, exists, conflict, again = dry.results
    assert (opened.balance, paid.ok, again.repeated) == (50, True, True)
    assert (refused.reason, refused.leg, refused.legs[1].available) == (Reason.INSUFFICIENT_FUNDS, 2, 20)
    assert (type(exists), conflict.differs) == (errors.AccountExists, ("initial_balance",))
    assert (dry.index, dry.last_index, dry.denied, server.bank.ledger.digest) == (3, 3, False, digest)
    assert json.loads(json.dumps(dry.to_dict()))["results"][3]["reason"] == "ACCOUNT_EXISTS"


def test_a_long_run_takes_several_requests_and_survives_a_lost_answer(server):
    requests = [TransferRequest("a", "b", 1, f"t{number}") for number in range(2001)]
    requests += [TransferRequest("b", "a", 1, f"back{number}", reverses="t0") for number in range(2)]
    server.script(Answer(), DropAfter())
    with SyncBankClient(server.address) as client:
        reasons = [result.reason for result in client.dry_run(requests).results]
    assert reasons == [Reason.OK] * 1000 + [Reason.INSUFFICIENT_FUNDS] * 1001 + [Reason.OK, Reason.INVALID_REVERSAL]
    assert [method for method, _ in server.requests] == [Method.DRY_RUN] * 4


@pytest.mark.parametrize(
    "invalid", [TransferRequest("a", "a", 1), TransactionRequest([legs.transfer("a", "a", 1)]), AccountRequest("@x")]
)
def test_an_invalid_write_is_named_by_its_place_among_all(server, invalid):
    valid = [AccountRequest("x"), TransactionRequest([legs.open("y")]), TransferRequest("a", "b", 1)]
    with SyncBankClient(server.address) as client, pytest.raises(errors.InvalidArgument) as caught:
        client.dry_run([*valid, invalid])
    assert (caught.value.metadata["row"], str(caught.value).count("row "), server.requests) == ("3", 1, [])


def test_a_generator_may_change_the_legs_that_it_has_yielded(server):
    def requests():
        parts = []
        for amount in 900, 900, 1:
            parts[:] = [legs.transfer("payer", "payee", amount)]
            yield TransactionRequest(parts)

    with SyncBankClient(server.address) as client:
        client.create_account("payer", initial_balance=1000)
        client.create_account("payee")
        assert [result.ok for result in client.dry_run(requests()).results] == [True, False, True]
