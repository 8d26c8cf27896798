"""The tour notices every kind of difference between the cluster and the expected balances."""

import attrs
import pytest

from bankd.cli.demo.expected_balances import SAMPLE_ACCOUNTS, ExpectedBalances, sample_balances
from bankd.client import SyncBankClient
from bankd.types import TransferStatus
from tests.client.fake_server import FakeServer


@pytest.fixture
def client():
    with FakeServer() as server, SyncBankClient(server.address) as client:
        yield client


def balances_after_three_transfers(client):
    expected = ExpectedBalances.opened(client)
    for source, target, amount in [("alice", "bob", 25_00), ("dave", "alice", 1), ("bob", "dave", 1_00)]:
        expected.record(client.try_transfer(source, target, amount))
    return expected


def test_cluster_has_the_expected_balances_after_transfers_and_refusals(client):
    expected = balances_after_three_transfers(client)
    assert [transfer.status for transfer in expected.acknowledged] == [
        TransferStatus.COMMITTED_OK,
        TransferStatus.COMMITTED_INSUFFICIENT_FUNDS,
        TransferStatus.COMMITTED_OK,
    ]
    assert sample_balances(expected) == "alice 975.00, bob 524.00, carol 250.00, dave 1.00"
    assert list(expected.differences(client)) == []


def test_a_capture_counts_and_its_hold_does_not(client):
    expected = ExpectedBalances.opened(client)
    hold = client.hold("alice", "dave", 50_00)
    expected.record(*client.get_transaction(hold.id).legs, client.capture(hold, 42_00))
    assert (expected.balances["dave"], len(expected.acknowledged), list(expected.differences(client))) == (42_00, 1, [])


def test_accounts_that_exist_are_taken_as_they_are(client):
    balances_after_three_transfers(client)
    assert ExpectedBalances.opened(client).balances["alice"] == SAMPLE_ACCOUNTS["alice"] - 25_00


def lose_a_cent(expected):
    expected.balances["alice"] -= 1


def invent_an_account(expected):
    expected.balances["erin"] = 0


def forget_an_account(expected):
    del expected.balances["carol"]


def acknowledge_what_never_was(expected):
    expected.acknowledged.append(attrs.evolve(expected.acknowledged[0], tx_id="lost"))


def remember_another_index(expected):
    expected.acknowledged[0] = attrs.evolve(expected.acknowledged[0], index=999)


def remember_another_status(expected):
    expected.acknowledged[1] = attrs.evolve(expected.acknowledged[1], status=TransferStatus.COMMITTED_OK)


WRONGS = [
    (lose_a_cent, "alice has 97500 minor units, and 97499 are expected"),
    (invent_an_account, "erin has None minor units, and 0 are expected"),
    (forget_an_account, "carol has 25000 minor units, and None are expected"),
    (acknowledge_what_never_was, "; recorded: None"),
    (remember_another_index, "index=999"),
    (remember_another_status, "COMMITTED_OK"),
]


@pytest.mark.parametrize(("wrong", "named"), WRONGS)
def test_every_disagreement_is_named(client, wrong, named):
    expected = balances_after_three_transfers(client)
    wrong(expected)
    (difference,) = expected.differences(client)
    assert named in difference
