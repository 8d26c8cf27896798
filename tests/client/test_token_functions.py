"""A function may supply the token, and no error report shows a token."""

import pytest

from bankd import open_bank, open_bank_async
from bankd.client import BankClient, RetryPolicy, SyncBankClient, TransferRequest
from bankd.errors import AccountExists, InvalidArgument, NotAllowed, OutcomeUnknown
from bankd.server.auth.roles import UNAUTHENTICATED
from tests.client.drivers.interrupts import variables_with
from tests.client.every_client import every_client
from tests.client.fake_server import DropAfter, Refuse

TOKEN = "a-token-that-no-report-may-show"
ONCE = RetryPolicy(tries_max=1)


def in_turn(*tokens):
    return iter(tokens).__next__


@every_client
async def test_function_is_called_once_for_each_connection(connect, server):
    async with connect(server.address, token=in_turn("first\n", "second")) as client:
        await client.transfer("a", "b", 1)
        server.script(DropAfter())
        await client.transfer("a", "b", 1)
    assert server.tokens == [b"first", b"second"]


@every_client
async def test_refused_token_is_replaced_without_costing_a_try(connect, server):
    server.valid_tokens = {b"second", b"third"}
    server.script(Refuse(UNAUTHENTICATED))
    async with connect(server.address, token=in_turn("first", "second", "third"), retry=ONCE) as client:
        await client.transfer("a", "b", 1)
        assert (await client.get_balance("b")).balance == 1
    assert server.tokens == [b"first", b"second", b"third"]


@pytest.mark.parametrize("valid_tokens", [set(), None], ids=["of the Hello", "of the call"])
def test_second_refusal_ends_the_call(server, valid_tokens):
    server.valid_tokens = valid_tokens
    server.script(*[Refuse(UNAUTHENTICATED)] * 3)
    with SyncBankClient(server.address, token=lambda: "revoked") as client, pytest.raises(NotAllowed):
        client.get_balance("a")
    assert len(server.tokens) == 2


@pytest.mark.parametrize("unusable", [None, " ", TOKEN.encode(), TOKEN * 1000, TOKEN + "\ud800"], ids=range(5))
@every_client
async def test_unusable_token_fails_only_that_call(connect, server, unusable):
    async with connect(server.address, token=in_turn(unusable, "good")) as client:
        with pytest.raises(NotAllowed, match="the token function") as raised:
            await client.get_balance("a")
        assert (raised.value.reason, variables_with(TOKEN, raised.value)) == ("TOKEN_UNUSABLE", [])
        assert (await client.get_balance("a")).balance == 1000


def test_write_stays_in_doubt_if_the_function_fails_before_its_retry(server):
    server.script(DropAfter())
    with SyncBankClient(server.address, token=in_turn("only")) as client, pytest.raises(OutcomeUnknown):
        client.transfer("a", "b", 1)


def test_first_write_is_searched_for_the_token_of_a_function(server):
    with SyncBankClient(server.address, token=in_turn(TOKEN)) as client, pytest.raises(InvalidArgument, match="token"):
        client.transfer("a", "b", 1, tx_id=TOKEN)


def test_function_must_not_be_async_and_needs_tls_beyond_this_machine():
    async def fetch():
        return TOKEN

    with pytest.raises(TypeError, match="async"):
        BankClient(token=fetch)
    with pytest.raises(ValueError, match="TLS"):
        BankClient("bank.example", token=lambda: TOKEN)


@pytest.mark.parametrize("where", ["bank://127.0.0.1", "bank://127.0.0.1?colour=red", ":memory:"])
@pytest.mark.parametrize(
    "make", [open_bank, open_bank_async, SyncBankClient, BankClient, SyncBankClient.from_url, BankClient.from_url]
)
def test_no_frame_shows_the_token_when_an_argument_is_wrong(make, where):
    with pytest.raises(ValueError, match=r".") as raised:
        make(where, token=TOKEN, max_in_flight=0)
    assert variables_with(TOKEN, raised.value) == []


@every_client
async def test_no_frame_shows_the_token_when_a_call_fails(connect, server):
    async with connect(server.address, token=TOKEN) as client:
        with pytest.raises(AccountExists) as refused:
            await client.create_account("a")
        with pytest.raises(InvalidArgument) as invalid:
            await client.transfer_many(iter([TransferRequest("a", "b", -1)]))
    assert variables_with(TOKEN, refused.value) + variables_with(TOKEN, invalid.value) == []
