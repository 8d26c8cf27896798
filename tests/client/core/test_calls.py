"""What a caller gets from a bank behind a real socket, whichever client asks."""

from datetime import UTC, datetime

import pytest

from bankd.client import AtLeast, BankClient, RetryPolicy, Stale, SyncBankClient, TransferRequest
from bankd.core.ledger.queries import ListTransfers
from bankd.errors import (
    AccountExists,
    AccountNotFound,
    BankError,
    Code,
    DeadlineExceeded,
    IdConflict,
    InsufficientFunds,
    InvalidAccount,
    InvalidArgument,
    InvalidReversal,
    LimitExceeded,
    OutcomeUnknown,
    Refusal,
    TransferNotFound,
    Unavailable,
)
from bankd.types import BALANCE_MAX, LINEARIZABLE, REVERSALS_MAX, LogIndex, TransferStatus
from bankd.wire.reads import Read
from bankd.wire.requests import decode_request
from tests.client.every_client import every_client
from tests.client.fake_server import (
    WAITED_OUT_S,
    DropAfter,
    DropBefore,
    FakeBank,
    FakeServer,
    Garbage,
    NeverAnswer,
    Refuse,
)


@every_client
async def test_account_is_opened_once(client, server):
    account = await client.create_account("c", initial_balance=7, tx_id="r1")
    assert (account.balance, account.index) == (7, 3)
    assert await client.create_account("c", initial_balance=7, tx_id="r1") == account
    with pytest.raises(AccountExists, match="'c' was opened before"):
        await client.create_account("c", initial_balance=7)
    with pytest.raises(IdConflict) as conflict:
        await client.create_account("c", initial_balance=8, tx_id="r1")
    assert conflict.value.differs == ("initial_balance",)


@every_client
async def test_opening_that_was_sent_before_says_so(client, server):  # K8
    first, again = [await client.create_account("c", tx_id="r1") for _ in range(2)]
    assert (first.repeated, again.repeated) == (False, True)
    assert (again, hash(again), again.to_dict()) == (first, hash(first), {**first.to_dict(), "repeated": True})
    for ending in ("by another request$", r"\(recorded at index 5, nothing moved now\)$"):
        with pytest.raises(AccountExists, match=ending):
            await client.create_account("c", tx_id="r2")
    server.script(DropAfter())
    assert not (await client.create_account("d", tx_id="r3")).repeated


@every_client
async def test_opening_that_the_bank_cannot_fund_opens_nothing(client, server):  # K9
    with pytest.raises(LimitExceeded, match="'c' was not opened"):
        await client.create_account("c", initial_balance=BALANCE_MAX)
    with pytest.raises(AccountNotFound):
        await client.get_account("c")


@every_client
async def test_reads_return_what_the_ledger_holds(client, server):
    found = await client.get_balance("a", at_least=2)
    assert (found.balance, found.index, found.read) == (1000, 2, AtLeast(LogIndex(2)))
    account = await client.get_account("a")
    assert (account.initial_balance, account.created_index) == (1000, 1)
    page = await client.list_accounts(limit=1)
    assert ([account.account for account in page.accounts], page.more) == (["a"], True)
    page = await client.list_accounts(page_token="a", system=True)
    assert [account.account for account in page.accounts] == ["b"]
    with pytest.raises(AccountNotFound, match="'z'"):
        await client.get_balance("z")


@every_client
async def test_status_of_a_transfer_is_linearizable_unless_the_call_says_otherwise(connect, server):
    async with connect(server.address, read=Stale()) as client:
        moved = await client.transfer("a", "b", 5)
        assert await client.get_transfer_status(moved.tx_id) == moved
        assert await client.get_transfer_status("unknown", read=Stale()) is None
    reads = [decode_request(method, body) for method, body in server.requests]
    assert [read.mode for read in reads if isinstance(read, Read)] == [LINEARIZABLE, Stale()]


@every_client
async def test_history_is_linearizable_unless_the_call_says_otherwise(connect, server):
    """A follower applies small entries late, so a history from its state could miss the last transfers, or all."""
    async with connect(server.address, read=Stale()) as client:
        await client.list_transfers()
        await client.get_balance_at("a", at_index=1)
        await client.list_transfers(read=Stale())
        await client.get_balance_at("a", at_index=1, read=Stale())
    reads = [decode_request(method, body) for method, body in server.requests]
    modes = [read.mode for read in reads if isinstance(read, Read) and isinstance(read.query, ListTransfers)]
    assert modes == [LINEARIZABLE, LINEARIZABLE, Stale(), Stale()]


@every_client
async def test_transfer_is_reversed_once_also_if_the_call_is_repeated(client, server):  # K20
    await client.transfer("a", "b", 30, tx_id="t", reference="inv-7")
    part = await client.reverse("t", 10)
    assert (part.source, part.target, part.amount, part.reverses) == ("b", "a", 10, "t")
    for _ in range(2):
        rest = await client.reverse("t", tx_id="rest")
        assert (rest.amount, rest.error) == (20, None)
    original = await client.get_transfer_status("t")
    assert (original.reference, original.reversed, original.reversals) == ("inv-7", 30, (part.tx_id, "rest"))
    with pytest.raises(InvalidReversal, match="was reversed already"):
        await client.reverse("t")
    with pytest.raises(InvalidReversal) as refused:
        await client.reverse("t", 1, tx_id="too much")
    assert refused.value.left == 0
    with pytest.raises(TransferNotFound, match="'unknown' is not committed"):
        await client.reverse("unknown")


@every_client
async def test_repeat_says_that_nothing_moved_now_unless_the_client_sent_it_again_by_itself(client, server):
    first = await client.transfer("a", "b", 1, tx_id="t")
    again = await client.transfer("a", "b", 1, tx_id="t")
    assert (first.repeated, again.repeated, again.time_ns) == (False, True, first.time_ns)
    assert again == first
    server.script(DropAfter())  # the money moves, and the answer is lost
    assert not (await client.transfer("a", "b", 1, tx_id="u")).repeated


@every_client
async def test_recorded_refusal_names_the_cause_as_of_then(client, server):
    with pytest.raises(InvalidAccount, match=r"^carol did not exist$"):
        await client.transfer("a", "carol", 1, tx_id="t")
    await client.create_account("carol")
    with pytest.raises(InvalidAccount, match=r"^carol did not exist \(recorded at 2023-.*Z, nothing moved now\)$"):
        await client.transfer("a", "carol", 1, tx_id="t")
    assert (await client.get_transfer_status("t")).missing == ("carol",)


@every_client
async def test_history_of_an_account_goes_on_where_a_page_ended(client, server):
    for number in range(5):
        await client.transfer("a", "b", 10 + number, tx_id=f"t{number}", memo="rent" if number % 2 else "")
    page = await client.list_transfers("a", limit=3)
    assert [(one.tx_id, one.balance) for one in page.transfers] == [("t0", 990), ("t1", 979), ("t2", 967)]
    await client.transfer("a", "b", 1)
    rest = await client.list_transfers("a", limit=3, page_token=page.next_page_token)
    assert ([one.tx_id for one in rest.transfers], rest.next_page_token) == (["t3", "t4"], "")
    assert rest.index == page.index
    newest = await client.list_transfers("b", text="RENT", newest_first=True, statuses=[TransferStatus.COMMITTED_OK])
    assert [one.tx_id for one in newest.transfers] == ["t3", "t1"]
    since = datetime.fromtimestamp(page.transfers[1].time_ns // 10**9, UTC)
    assert (await client.list_transfers(since=since, limit=1)).transfers[0].tx_id == "t1"
    with pytest.raises(AccountNotFound):
        await client.list_transfers("unknown")


@every_client
async def test_balance_is_known_at_every_time_and_log_index(client, server):
    first, second = [await client.transfer("a", "b", amount) for amount in (10, 20)]
    assert (await client.get_balance_at("a", at=second.time_ns)).balance == 990
    assert (await client.get_balance_at("a", at_index=second.index)).balance == 970
    assert (await client.get_balance_at("a", at_index=first.index - 1)).balance == 1000
    with pytest.raises(AccountNotFound, match="'b' did not exist then"):
        await client.get_balance_at("b", at_index=1)
    with pytest.raises(BankError, match="the log has reached index 4, and the balance after index 9 was asked for"):
        await client.get_balance_at("a", at_index=9)


@every_client
async def test_balance_in_the_future_is_provisional(client, server):
    paid = await client.transfer("a", "b", 10)
    past, future = [await client.get_balance_at("a", at=time_ns) for time_ns in (paid.time_ns + 1, 2**63)]
    assert (past.balance, past.provisional, "provisional" in past.to_dict()) == (990, False, False)
    assert (future.balance, future.provisional, future.to_dict()["provisional"]) == (990, True, True)


async def test_every_transfer_is_found_whatever_a_page_holds(server):
    with SyncBankClient(server.address) as blocking:
        blocking.transfer_many([TransferRequest("a", "b", 1, f"t{number}") for number in range(1001)])
        expected = [*blocking.iter_transfers("b")]
    async with BankClient(server.address) as client:
        found = [transfer async for transfer in client.iter_transfers("b", newest_first=True)]
    assert found == expected[::-1]
    assert (len(found), found[0].balance) == (1001, 1000)


@every_client
async def test_refused_transfer_is_raised_with_its_fields(client, server):
    with pytest.raises(InsufficientFunds) as refused:
        await client.transfer("a", "b", 1001)
    assert (refused.value.available, refused.value.needed) == (1000, 1001)
    with pytest.raises(InvalidAccount):
        await client.transfer("a", "z", 1)
    await client.transfer("a", "b", 1, tx_id="t1")
    with pytest.raises(IdConflict) as conflict:
        await client.transfer("a", "b", 2, tx_id="t1")
    assert conflict.value.differs == ("amount",)


@every_client
async def test_try_transfer_returns_the_refusal(client, server):
    refused = await client.try_transfer("a", "b", 1001, tx_id="t1")
    assert (refused.status, refused.available) == (TransferStatus.COMMITTED_INSUFFICIENT_FUNDS, 1000)
    assert isinstance(refused.error, InsufficientFunds)
    with pytest.raises(InvalidArgument):
        await client.try_transfer("a", "b", 0)


@every_client
async def test_empty_id_is_refused_and_none_is_made_in_its_place(client, server):  # K4
    with pytest.raises(InvalidArgument) as refused:
        await client.transfer("a", "b", 1, tx_id="")
    assert refused.value.reason == "CLIENT_TX_ID_MISSING"
    assert server.requests == []


@every_client
@pytest.mark.parametrize("step", [DropBefore(), DropAfter(), Garbage(), Refuse()])
async def test_transfer_is_sent_again_after_a_fault_and_takes_effect_once(client, server, step):  # C01
    server.script(step)
    moved = await client.transfer("a", "b", 5)
    assert server.tx_id_counts[moved.tx_id] == 2
    assert [(await client.get_balance(account)).balance for account in "ab"] == [995, 5]


@pytest.mark.faults
@every_client
async def test_call_without_an_answer_ends_in_time(client, server):
    server.script(NeverAnswer(), NeverAnswer(apply=True))
    with pytest.raises(DeadlineExceeded):
        await client.get_balance("a", timeout_s=WAITED_OUT_S)
    with pytest.raises(OutcomeUnknown) as unknown:
        await client.transfer("a", "b", 5, tx_id="t1", timeout_s=WAITED_OUT_S)
    assert unknown.value.tx_id == "t1"
    assert (await client.get_transfer_status("t1")).status is TransferStatus.COMMITTED_OK


@pytest.mark.faults
@every_client
async def test_no_reachable_node_is_unavailable_naming_it(connect):
    server = FakeServer()
    server.stop()
    async with connect(server.address, timeout_s=WAITED_OUT_S) as client:
        with pytest.raises(Unavailable, match=f"{server.address}.*refused"):
            await client.transfer("a", "b", 1)


@every_client
async def test_idle_connection_that_the_node_ended_costs_no_try(connect, server):
    async with connect(server.address, retry=RetryPolicy(tries_max=1)) as client:
        for _ in range(3):
            await client.transfer("a", "b", 1)
            server.drop_connections()  # the async client's tasks have no time to see it
    assert server.connections == 3


@every_client
async def test_client_follows_the_leader_and_survives_its_death(connect):
    bank = FakeBank(leader_id="n2")
    with FakeServer(bank, node_id="n1") as follower, FakeServer(bank, node_id="n2") as leader:
        bank.open_account("a", 1000)
        bank.open_account("b", 0)
        async with connect(follower.address) as client:
            await client.transfer("a", "b", 1)
            assert (len(follower.requests), len(leader.requests)) == (0, 1)
            leader.script(DropAfter())
            bank.leader_id = "n1"
            leader.hello_refusal = Refusal(Code.UNAVAILABLE, "STOPPING", "going down", retryable=True)
            await client.transfer("a", "b", 1)
            assert len(follower.requests) == 1
            assert (await client.get_balance("b")).balance == 2


# Many transfers


@every_client
async def test_transfer_many_returns_the_results_in_order(client, server):
    rows = [TransferRequest("a", "b", 1 if number % 10 else 10**6, f"t{number}") for number in range(95)]
    results = await client.transfer_many(rows, batch_size=10)
    assert [result.tx_id for result in results] == [row.tx_id for row in rows]
    assert [bool(result.error) for result in results] == [row.amount > 1 for row in rows]
    assert server.batch_rows == [10] * 9 + [5]


@every_client
async def test_transfer_many_of_a_sequence_sends_nothing_when_any_row_is_faulty(client, server):
    rows = [TransferRequest("a", "b", 1) for _ in range(4)] + [TransferRequest("a", "b", 0)]
    with pytest.raises(InvalidArgument, match=r"^row 4: ") as caught:
        await client.transfer_many(tuple(rows), batch_size=1)
    assert caught.value.metadata["row"] == "4"
    assert server.requests == []


@every_client
async def test_transfer_many_of_an_iterator_checks_one_request_after_the_other(client, server):
    rows = [TransferRequest("a", "b", amount) for amount in (1, 1, 1, 0)]
    with pytest.raises(InvalidArgument, match=r"^row 3: "):
        await client.transfer_many(iter(rows), batch_size=2)
    assert (await client.get_balance("b")).balance in (0, 2)
    results = await client.transfer_many(iter(rows[:3]), batch_size=2)
    assert [result.error for result in results] == [None] * 3


@pytest.mark.seeds
@every_client
async def test_request_larger_than_the_sockets_buffers_is_sent(client, server):
    rows = [TransferRequest("a", "b", 1, f"{number:0128}") for number in range(12_000)]
    results = await client.transfer_many(rows, batch_size=4000)
    assert sum(result.error is None for result in results) == 1000
    assert server.connections == 1


@pytest.mark.parametrize(
    ("request_", "kind"),
    [
        (TransferRequest("a", "b", 1, "t"), type(None)),
        (TransferRequest("b", "a", 10**6, "t"), InsufficientFunds),
        (TransferRequest("a", "unknown", 1, "t"), InvalidAccount),
        (TransferRequest("a", "b", 1, "t", reverses="unknown"), InvalidReversal),
    ],
)
def test_transfer_has_the_same_error_wherever_it_comes_from(server, request_, kind):
    with SyncBankClient(server.address) as bank:
        [sent] = bank.transfer_many([request_])
        [listed] = bank.iter_transfers()
        watched = bank.list_changes(after=0).changes[-1].transfer
        for found in (sent, bank.get_transfer_status("t"), listed, watched):
            assert (type(found.error), found.ok) == (kind, kind is type(None))
            assert found.to_dict() == sent.to_dict()
            assert (found, hash(found)) == (sent, hash(sent))
        assert not bank.try_transfer("a", "b", 77, tx_id="t").ok, "an id conflict"


@pytest.mark.parametrize(("amount", "names_limit"), [(REVERSALS_MAX + 1, True), (REVERSALS_MAX, False)])
def test_reversal_beyond_the_limit_names_it_unless_all_was_returned(server, amount, names_limit):  # K20
    with SyncBankClient(server.address) as bank:
        bank.create_account("rich", initial_balance=amount)
        bank.transfer("rich", "b", amount, tx_id="t")
        bank.transfer_many([TransferRequest("b", "rich", 1, f"r{n}", reverses="t") for n in range(REVERSALS_MAX)])
        with pytest.raises(InvalidReversal) as refused:
            bank.reverse("t", 1)
        assert ("has 100 reversals already" in str(refused.value)) is names_limit
        assert refused.value.metadata.get("limit") == ("100" if names_limit else None)
        assert bank.reverse("t", 1, tx_id="r99").repeated, "the last one that was made may be sent again"


@every_client
async def test_accounts_as_of_an_index_are_not_changed_by_what_follows(client, server):
    first = await client.list_accounts(limit=1)
    await client.transfer("a", "b", 7)
    await client.create_account("c")
    for read in (LINEARIZABLE, Stale()):
        rest = await client.list_accounts(page_token=first.next_after, at_index=first.index, read=read)
        assert [(one.account, one.balance, one.index) for one in rest.accounts] == [("b", 0, first.index)]
        assert (rest.more, rest.next_after) == (False, "")
    with pytest.raises(BankError, match="the log has reached index 4"):
        await client.list_accounts(at_index=5)


def test_accounts_that_are_iterated_add_up_to_zero_while_money_moves(client, monkeypatch):
    monkeypatch.setattr("bankd.client.account_operations.PAGE_RECORDS_MAX", 1)
    listed = [(one.balance, client.transfer("a", "b", 7))[0] for one in client.iter_accounts(system=True)]
    assert listed == [-1000, 1000, 0]


async def test_accounts_that_a_task_iterates_add_up_to_zero_while_money_moves(server, monkeypatch):
    monkeypatch.setattr("bankd.client.account_operations.PAGE_RECORDS_MAX", 1)
    async with BankClient(server.address) as bank:
        listed = [(one.balance, await bank.transfer("a", "b", 7))[0] async for one in bank.iter_accounts(system=True)]
    assert listed == [-1000, 1000, 0]
