"""A client stays with its bank, and so does every client that is made from it."""

import pytest

from bankd.client import BankClient, SyncBankClient
from bankd.client.core.connection import ConnectionState
from bankd.client.toolkit.caller_clients import with_token
from bankd.client.toolkit.options import ONE_TRY
from bankd.client.toolkit.reads import NodeReader
from bankd.errors import BankError, OutcomeUnknown, TransferRefused, Unavailable
from bankd.wire.hello import NO_BANK
from tests.client.forked import in_child
from tests.client.table import NO_LEADER, Table

OURS, OTHER = 5, 6


def lose(table, connection):
    """End the connection, and start a transfer, for which the client connects again."""
    table.break_off(connection)
    table.advance(0.1)
    return table.transfer()


def bound_table(*endpoints):
    table = Table.of(*endpoints)
    table.transfer()
    connection = table.greet(cluster_id=7, bank=OURS)
    table.answer(connection, table.sent(connection)[0])
    return table, lose(table, connection)


def test_bank_with_the_same_id_and_another_number_decides_no_payment():
    table, row = bound_table("n1:1")
    assert table.sent(table.greet(cluster_id=7, bank=OTHER)) == []
    assert row.error.reason == "WRONG_CLUSTER"
    assert not isinstance(row.error, TransferRefused)


@pytest.mark.parametrize("number", [OTHER, NO_BANK])
def test_write_that_was_sent_stays_unknown_when_the_bank_is_replaced(number):
    table = Table.of("n1:1")
    row = table.transfer(timeout_s=0.6)
    connection = table.greet(cluster_id=7, bank=OURS)
    assert len(table.sent(connection)) == 1
    table.break_off(connection)
    table.advance(0.5)
    assert table.sent(table.greet(cluster_id=7, bank=number)) == []
    table.advance(0.2)
    assert isinstance(row.error, OutcomeUnknown)


@pytest.mark.parametrize("number", [OURS, 0], ids=["the same number", "no number"])
def test_bound_client_passes_an_empty_node_over(number):
    table, row = bound_table("n1:1", "n2:1")
    assert table.sent(table.greet(cluster_id=8, bank=NO_BANK)) == []
    assert len(table.sent(table.greet(cluster_id=7, bank=number))) == 1
    assert not row.done


def test_bound_client_waits_for_a_node_that_has_not_applied_its_log_yet():
    table, row = bound_table("n1:1")
    table.greet(cluster_id=7, bank=NO_BANK)
    table.advance(0.5)
    assert not row.done
    assert len(table.sent(table.greet(cluster_id=7, bank=OURS))) == 1


def test_empty_node_binds_no_client():
    table = Table.of("n1:1", "n2:1")
    row = table.transfer()
    empty = table.greet(cluster_id=8, bank=NO_BANK)
    for _ in range(2):
        table.refuse(empty, table.sent(empty)[0], NO_LEADER)
        table.advance(0.2)
    real = table.greet(cluster_id=7, bank=OURS)
    table.answer(real, table.sent(real)[0])
    assert (row.done, row.error) == (True, None)


def test_later_hello_binds_a_client_that_connected_before_the_first_account():
    table = Table.of("n1:1")
    table.transfer()
    connection = table.greet(cluster_id=7, bank=NO_BANK)
    table.say_hello(connection, cluster_id=7, bank=OURS)
    table.answer(connection, table.sent(connection)[0])
    assert connection.state is ConnectionState.READY
    row = lose(table, connection)
    table.greet(cluster_id=7, bank=OTHER)
    assert row.error.reason == "WRONG_CLUSTER"


@pytest.fixture
def bound(server):
    """A client that has used the bank of `server`. Another bank then answers new connections there."""
    server.bank_number = OURS
    with SyncBankClient(server.address, timeout_s=60) as client:
        client.get_balance("a")
        server.bank_number = OTHER
        yield client
    assert not server.tx_id_counts


def reason_of(call, *arguments):
    try:
        call(*arguments)
    except BankError as error:
        return error.reason
    return None


def test_forked_child_stays_with_the_bank(bound):
    assert in_child(lambda: reason_of(bound.transfer, "a", "b", 1)) == "WRONG_CLUSTER"


def test_client_that_is_opened_again_stays_with_the_bank(bound):
    bound.close()
    with bound:
        assert reason_of(bound.transfer, "a", "b", 1) == "WRONG_CLUSTER"


@pytest.mark.parametrize(("number", "reason"), [(OTHER, "WRONG_CLUSTER"), (NO_BANK, "NO_ACCOUNTS")])
def test_shipper_reads_no_log_of_another_bank(server, bound, number, reason):
    server.bank_number = number
    reader = NodeReader(bound, server.address, ONE_TRY)
    assert reason_of(reader.read_log, 0, 60) == reason
    reader.close()


def test_operator_sees_the_status_of_an_empty_node(server, bound):
    server.bank_number = NO_BANK
    assert bound.cluster.node_status(server.address).node_id == "n1"


async def test_client_leaves_an_empty_node_once_a_client_that_was_made_from_it_has_found_the_bank(server):
    server.bank_number = NO_BANK
    async with BankClient(server.address, retry=ONE_TRY) as first, with_token(first, "other") as second:
        await first.get_balance("a")
        server.bank_number = OURS
        await second.get_balance("a")
        server.bank_number = NO_BANK
        with pytest.raises(Unavailable, match="has no accounts"):
            await first.transfer("a", "b", 1)
    assert not server.tx_id_counts
