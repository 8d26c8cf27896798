"""The released programs, from git, against a node whose bank has chains of legs and accounts whose money ends."""

import csv
import json

import pytest

from bankd.client import legs
from bankd.core.versions import SPENDING_SINCE
from bankd.embedded import open_bank
from bankd.errors import BankError, Exit
from bankd.local import LocalCluster
from bankd.types import NO_END, SPEND_UNTIL_MIN
from tests.core.ledger.legs import chain, hold, update
from tests.project.compatibility.old_clients import CLIENT, WATCH, balances, bankctl
from tests.project.compatibility.program import early as early
from tests.project.compatibility.program import release_0_1_0 as release_0_1_0
from tests.project.compatibility.program import release_0_2_0 as release_0_2_0

pytestmark = [pytest.mark.processes, pytest.mark.tools]

PAID = ["job#2", "job#3"]
NOT_PAID = ["ends", "job", "job#1", "job#4", "stay#1", "stay#3", "much#2"]

# With the messages of the program that runs it.
GRPC = """
import sys, grpc
from bankd.pb import bank_pb2, bank_pb2_grpc

with grpc.insecure_channel(sys.argv[1]) as channel:
    bank, ended = bank_pb2_grpc.BankServiceStub(channel), {"id": "ended"}
    request = bank_pb2.TransferRequest(**{"from": ended}, to={"id": "shop"}, amount=1, client_tx_id={"id": sys.argv[2]})
    print(*[bank_pb2.TransferStatus.Name(bank.Transfer(request).status) for _ in range(2)])
    print(bank.GetBalance(bank_pb2.GetBalanceRequest(account=ended)).balance)
    print(bank.GetTransferStatus(bank_pb2.GetTransferStatusRequest(client_tx_id={"id": "job#3"})).amount)
"""

TRANSACTIONS = """
import sys
from bankd.client import SyncBankClient, legs

with SyncBankClient(sys.argv[1], timeout_s=10.0) as bank:
    print([(leg.kind.value, leg.amount) for leg in bank.get_transaction("job").legs])
    print([bank.get_hold(f"stay#{leg}").held for leg in (1, 2, 3)])
    print(type(bank.get_transaction("much").error).__name__)
    print(*[type(bank.try_submit([legs.hold("ended", "shop", 1)], tx_id="late").error).__name__ for _ in range(2)])
    print([leg.amount for leg in bank.reverse_transaction("job").legs])
    print(bank.update_account("ended", ceiling=999_00).ok, bank.try_transfer("ended", "shop", 1).status.name)
"""

OPEN_FOLDER = """
import sys
from bankd.embedded import open_bank

with open_bank(sys.argv[1]) as bank:
    bank.create_account("ann", initial_balance=5)
"""


@pytest.fixture(params=["release_0_1_0", "early", "release_0_2_0"])
def old(request):
    return request.getfixturevalue(request.param)


@pytest.fixture
def cluster(tmp_path):
    with LocalCluster(tmp_path / "cluster", nodes=1) as cluster:
        cluster.start()
        with cluster.client() as bank:
            for account, balance in {"ended": 50_00, "promo": 10_00, "ann": 100_00, "shop": 0}.items():
                bank.create_account(account, initial_balance=balance)
            ends = [update("ended", spend_until=SPEND_UNTIL_MIN), update("promo", spend_until=NO_END - 1)]
            bank.submit(ends, tx_id="ends")
            bank.submit(chain(["ended", "promo", "ann", "ended"], "shop", 30_00), tx_id="job")
            bank.submit(chain(["promo", "ann", "ended"], "shop", 5_00, hold), tx_id="stay")
            assert not bank.try_submit(chain(["ann", "ended"], "shop", 999_00), tx_id="much").ok
        yield cluster


def test_old_client_takes_only_what_a_chain_moved_for_payments_and_spends_no_ended_money(cluster, old):
    ran = old.run("-c", CLIENT, cluster.endpoints[0], json.dumps([[*PAID, *NOT_PAID], [("ended", "shop")]]))
    assert ran.returncode == 0, ran.stderr
    seen = json.loads(ran.stdout)
    assert set(seen["again"].values()) == {"IdConflict"}
    assert [seen["status"][tx_id] for tx_id in PAID] == ["COMMITTED_OK"] * 2
    assert (seen["alone"], seen["batch"][0]) == (["LimitExceeded"], ["COMMITTED_LIMIT_EXCEEDED", False])
    assert seen["balances"] == balances(cluster) == {"ended": 50_00, "promo": 0, "ann": 79_00, "shop": 31_00}

    cluster.gateway.prefix = old.prefix
    cluster.start_gateway()
    ran = old.run("-c", GRPC, cluster.gateway_address, "through its own gateway")
    assert ran.stdout.split() == [*["COMMITTED_LIMIT_EXCEEDED"] * 2, "5000", "2000"], ran.stderr


@pytest.mark.parametrize("old", ["early", "release_0_2_0"], indirect=True)
def test_old_programs_watch_and_export_what_a_chain_moved(cluster, old):
    with cluster.client() as bank:
        assert not bank.try_transfer("ended", "shop", 1, tx_id="last").ok
    watched = old.run("-c", WATCH, cluster.endpoints[0])
    assert watched.stdout.split() == [*PAID, "much#1", "much#2", "last"], watched.stderr
    for command in ("export all.csv", "account list", "history ended", "statement promo --since 2020-01-01"):
        ran = bankctl(old, cluster, command)
        assert ran.returncode == Exit.OK, f"{command}: {ran.stdout}{ran.stderr}"
    rows = csv.DictReader((cluster.directory / "all.csv").read_text(encoding="utf-8-sig").splitlines())
    paid = [(row["tx_id"], row["amount"]) for row in rows if row["status"] == "COMMITTED_OK" and row["amount"]]
    assert [one for one in paid if one[0].startswith("job")] == [("job#2", "10.00"), ("job#3", "20.00")]


def test_client_of_0_2_0_reads_and_reverses_a_chain_and_its_update_keeps_an_end(cluster, release_0_2_0):
    ran = release_0_2_0.run("-c", TRANSACTIONS, cluster.endpoints[0])
    assert ran.stdout.splitlines() == [
        "[('empty', 0), ('transfer', 1000), ('transfer', 2000), ('empty', 0)]",
        "[0, 500, 0]",
        "InsufficientFunds",
        "LimitExceeded LimitExceeded",
        "[2000, 1000]",
        "True COMMITTED_LIMIT_EXCEEDED",
    ], ran.stderr


def test_folder_of_0_2_0_takes_the_new_fields_after_an_upgrade(tmp_path, release_0_2_0):
    ran = release_0_2_0.run("-c", OPEN_FOLDER, tmp_path / "bank")
    assert ran.returncode == 0, ran.stderr
    ending = [update("ann", spend_until=SPEND_UNTIL_MIN)]
    with open_bank(tmp_path / "bank") as bank:
        with pytest.raises(BankError, match="spend_until needs cluster version 10"):
            bank.submit(ending, tx_id="end")
        assert bank.cluster.upgrade().version >= SPENDING_SINCE
        bank.submit([*ending, legs.check("ann", available_max=0)], tx_id="end")
