"""A client refuses a write with its own token in an id or a text, unless that write is already recorded."""

import pytest
from starlette.testclient import TestClient

from bankd import errors
from bankd.client import AccountRequest, BankClient, Prefix, SyncBankClient, TransactionRequest, TransferRequest, legs
from bankd.server.auth.callers import make_token
from bankd.web import create_app
from tests.bankctl.harness import bankctl
from tests.client.drivers.interrupts import variables_with
from tests.client.every_client import every_client
from tests.client.fake_server import Refuse
from tests.web.everyone import WRITERS

TOKEN, OTHER_TOKEN = make_token(bytes(range(32))), make_token(bytes(range(1, 33)))
PAY = legs.transfer("a", "b", 1)


def rows(text):
    return [TransferRequest("a", "b", 1, f"t{row}", memo=text if row == 3 else "") for row in range(5)]


# Each makes a write with this text, and returns whether it was repeated.
WRITES = {
    "id": lambda bank, text: bank.transfer("a", "b", 1, tx_id=text).repeated,
    "part of a memo": lambda bank, text: bank.transfer("a", "b", 1, tx_id="t", memo=f"by {text}!").repeated,
    "refused source": lambda bank, text: bank.try_transfer(text, "b", 1, tx_id="t").repeated,
    "refused target": lambda bank, text: bank.try_transfer("a", text, 1, tx_id="t").repeated,
    "label": lambda bank, text: bank.submit([PAY, PAY], tx_id="t", labels={"key": text}).repeated,
    "hold": lambda bank, text: bank.try_submit([legs.hold("a", "b", 1)], tx_id="t", reference=text).repeated,
    "account": lambda bank, text: bank.create_account(text, tx_id="r").repeated,
    "request id": lambda bank, text: bank.create_account("c", tx_id=text).repeated,
    "accounts": lambda bank, text: bank.create_accounts([AccountRequest("c", 0, text)])[0].repeated,
    "list": lambda bank, text: bank.transfer_many(rows(text), batch_size=2)[3].repeated,
    "transactions": lambda bank, text: bank.submit_many([TransactionRequest([PAY], "t", text)])[0].repeated,
    "columns": lambda bank, text: bank.transfer_columns("a", "b", [1, 2], tx_ids=["t", text]).repeated[1],
}


@pytest.fixture
def owner(server):
    with SyncBankClient(server.address, token=TOKEN) as owner:
        yield owner


@pytest.mark.parametrize("write", WRITES.values(), ids=WRITES)
def test_new_write_is_refused_and_a_recorded_one_gets_its_answer(write, owner, client):
    index = client.get_balance("a").index
    with pytest.raises(errors.InvalidArgument) as caught:
        write(owner, TOKEN)
    assert caught.value.reason == "TOKEN_IN_WRITE"
    assert TOKEN not in repr([caught.value.args, caught.value.__context__])
    assert client.get_balance("a").index == index

    assert write(client, TOKEN) is False  # For this client, the text only looks like a token.
    assert write(owner, TOKEN) is True


@every_client
async def test_id_that_is_recorded_without_the_token_does_not_let_it_into_the_log(connect, server):
    async with connect(server.address, token=TOKEN) as owner:
        await owner.transfer("a", "b", 1, tx_id="t", memo=OTHER_TOKEN)
        with pytest.raises(errors.InvalidArgument, match="contains the caller's token"):
            await owner.transfer("a", "b", 1, tx_id="t", memo=TOKEN)


def test_recorded_payment_from_a_prefix_gets_its_answer_after_a_new_grant(owner, client):
    def spend(bank):
        return bank.spend(Prefix("ann:"), "b", 1, tx_id="t", memo=TOKEN)

    client.create_account("ann:1", initial_balance=5)
    with pytest.raises(errors.InvalidArgument, match="contains the caller's token"):
        spend(owner)
    spend(client)
    client.create_account("ann:2", initial_balance=5)
    assert spend(owner).repeated


def test_iterator_is_sent_up_to_the_request_with_the_token_and_goes_on_after_a_recorded_one(owner, client):
    with pytest.raises(errors.InvalidArgument) as caught:
        owner.transfer_many(iter(rows(TOKEN)), batch_size=2)
    assert (caught.value.metadata["row"], client.get_balance("b").balance) == ("3", 2)

    client.transfer_many(rows(TOKEN)[3:4])
    done = owner.transfer_many(iter(rows(TOKEN)), batch_size=2)
    assert [(one.ok, one.repeated) for one in done] == [(True, row in (0, 1, 3)) for row in range(5)]


def test_write_is_not_sent_if_no_node_says_whether_it_is_recorded(owner, server):
    server.script(*[Refuse(errors.Refusal(errors.Code.UNAVAILABLE, "BROKEN", "as the test says"))] * 2)
    assert owner.try_transfer("a", "b", 1, memo=TOKEN).error.reason == "BROKEN"
    assert {one.error.reason for one in owner.transfer_many(rows(TOKEN), batch_size=2)} == {"BROKEN"}
    assert owner.get_balance("b").balance == 0


def test_placeholder_for_a_token_refuses_nothing(server):
    with SyncBankClient(server.address, token="test") as bank:
        assert bank.transfer("a", "b", 1, tx_id="test-1").ok


def test_refusal_hides_an_id_that_looks_like_a_token(client):
    error = client.try_transfer("b", "a", 1, tx_id=OTHER_TOKEN).error
    assert (error.reason, error.metadata["client_tx_id"]) == ("INSUFFICIENT_FUNDS", "bank_[hidden]")


def test_bankctl_refuses_its_token_without_printing_it(server):
    environ = {"BANKCTL_ENDPOINTS": server.address, "BANKCTL_TOKEN": TOKEN}
    ran = bankctl("transfer", "a", "b", "1", "--tx-id", TOKEN, environ=environ)
    assert (ran.exit, "TOKEN_IN_WRITE" in ran.err, TOKEN in ran.err + ran.out) == (errors.Exit.USAGE, True, False)


def test_web_server_refuses_the_token_of_its_caller(server):
    headers = {"authorization": f"Bearer {TOKEN}", "idempotency-key": TOKEN}
    with TestClient(create_app(f"bank://{server.address}", **WRITERS, allowed_hosts=["testserver"])) as http:
        answer = http.post("/v1/transfers", json={"source": "a", "target": "b", "amount": 1}, headers=headers)
    assert (answer.status_code, answer.json()["reason"], TOKEN in answer.text) == (422, "TOKEN_IN_WRITE", False)


def test_web_server_shows_the_rows_of_a_refusal_whose_key_only_looks_like_a_token(server):
    payment, headers = {"source": "b", "target": "a", "amount": 1}, {"idempotency-key": OTHER_TOKEN}
    with TestClient(create_app(f"bank://{server.address}", **WRITERS, allowed_hosts=["testserver"])) as http:
        answer = http.post("/v1/transfers", json=payment, headers=headers)
    assert (answer.status_code, answer.json()["transaction"]["reason"]) == (402, "INSUFFICIENT_FUNDS")


@pytest.mark.slow
@pytest.mark.parametrize("path", ["/v1/currencies", "/", "/sign-in"])
@pytest.mark.parametrize("failing", ["open", "list_currencies"])
def test_no_frame_of_the_web_server_shows_a_token_or_a_session(server, monkeypatch, path, failing):
    async def fail(*arguments, **options):
        raise ZeroDivisionError

    app = create_app(f"bank://{server.address}", **WRITERS, allowed_hosts=["testserver"])
    with TestClient(app, headers={"origin": "http://testserver"}, follow_redirects=False) as http:
        session = http.post("/sign-in", data={"token": TOKEN}).cookies["bankd_session"].strip('"')
        http.portal.call(app.state.clients.aclose)
        assert http.get("/v1/currencies", headers={"authorization": f"Bearer {OTHER_TOKEN}"}).is_success
        monkeypatch.setattr(BankClient, failing, fail)
        method, form = ("POST", {"token": TOKEN}) if path == "/sign-in" else ("GET", None)
        with pytest.RaisesGroup(ZeroDivisionError, allow_unwrapped=True) as raised:
            http.request(method, path, data=form, headers={"authorization": f"Bearer {TOKEN}"})
        assert [variables_with(secret, raised.value) for secret in (TOKEN, OTHER_TOKEN, session)] == [[], [], []]
