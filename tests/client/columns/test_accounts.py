"""`create_accounts`: many accounts, each with the request and the outcome of `create_account`."""

import pytest

from bankd.client import AccountRequest
from bankd.client.core.openings import PACE
from bankd.errors import AccountExists, InvalidArgument
from tests.client.columns.helpers import DENIED
from tests.client.every_client import every_client
from tests.client.fake_server import DropAfter, Refuse


@every_client
async def test_each_row_gets_what_a_single_call_would(client, server):
    before = await client.create_account("old", initial_balance=3, tx_id="r-old")
    requests = [AccountRequest("new", 7), AccountRequest("a"), AccountRequest("old", 3, "r-old")]
    new, taken, old = await client.create_accounts(requests)
    assert (new.account, new.repeated, (await client.get_balance("new")).balance) == ("new", False, 7)
    assert (type(taken), old, old.repeated) == (AccountExists, before, True)


def test_account_whose_answer_was_lost_is_opened_by_this_call(client, server):
    server.script(DropAfter())
    [opened] = client.create_accounts([AccountRequest("new", 7)])
    assert (opened.initial_balance, opened.repeated, len(server.requests)) == (7, False, 2)


@pytest.mark.parametrize(
    ("wrong", "error"),
    [(AccountRequest("@x"), InvalidArgument), (AccountRequest("x", 1.0), TypeError), ("x", TypeError)],
)
def test_wrong_row_is_named_and_nothing_is_sent(client, server, wrong, error):
    with pytest.raises(error, match="row 1"):
        client.create_accounts(iter([AccountRequest("new"), wrong]))
    assert not server.requests


def test_failure_stops_further_requests_and_a_refusal_does_not(client, server):
    requests = [AccountRequest("a")] * (PACE.ahead_max + 1)
    assert client.create_accounts(requests)[-1].reason == "ACCOUNT_EXISTS"
    server.script(Refuse(DENIED))
    first, *_, answered, last = client.create_accounts(requests)
    assert (first.reason, answered.reason, last.reason) == ("PERMISSION_DENIED", "ACCOUNT_EXISTS", "NOT_SENT")
