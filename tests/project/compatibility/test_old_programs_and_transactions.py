"""The released programs, from git, against a node whose bank uses everything of cluster version 7.

They keep working, and never take a refusal or another kind of row for a payment.
"""

import csv
import json
from datetime import date

import grpc
import pytest

from bankd.client import NO_FLOOR, legs
from bankd.errors import Exit
from bankd.local import LocalCluster
from bankd.types import TransferStatus
from tests.project.compatibility.old_clients import CLIENT, balances, bankctl
from tests.project.compatibility.old_clients import old as old
from tests.project.compatibility.program import early as early
from tests.project.compatibility.program import release_0_1_0 as release_0_1_0
from tests.server.gateway.harness.calls import Bank, transfer_request

pytestmark = [pytest.mark.processes, pytest.mark.tools]

PAID = {"fund": 100_00, "yen": 5000, "order#1": 9_70, "order#2": 30, "overdraft": 20_00}
NOT_PAID = ["setup", "setup#1", "setup#3", "order", "order#3", "failed", "failed#1", "failed#2", "nothing", "freeze"]
REFUSED = [
    ("eve", "ann"),
    ("ann", "eve"),
    ("ann", "gone"),
    ("ann", "capped"),
    ("ann:yen", "ext:yen"),
    ("ann:yen", "ann"),
]


@pytest.fixture
def cluster(tmp_path):
    with LocalCluster(tmp_path / "cluster", nodes=1) as cluster:
        cluster.start()
        with cluster.client() as bank:
            use_everything(bank)
        yield cluster


def use_everything(bank):
    accounts = [
        legs.open("ext", floor=NO_FLOOR),
        legs.open("ext:yen", currency="JPY", floor=NO_FLOOR),
        legs.open("ann:yen", currency="JPY"),
        legs.open("eve", floor=-50_00),
        legs.open("capped", ceiling=0),
        legs.open("gone", state="closed"),
        *[legs.open(name, labels={"tier": "gold"}) for name in ("ann", "shop", "fees")],
    ]
    currencies = [legs.currency("EUR", exponent=2, default=True), legs.currency("JPY", exponent=0)]
    bank.submit([*currencies, *accounts], tx_id="setup")
    bank.transfer("ext", "ann", 100_00, tx_id="fund", value_date=date(2026, 11, 30), labels={"via": "wire"})
    bank.transfer("ext:yen", "ann:yen", 5000, currency="JPY", tx_id="yen")
    split = [legs.transfer("ann", "shop", 9_70), legs.transfer("ann", "fees", 30)]
    bank.submit([*split, legs.check("ann", balance_min=0)], tx_id="order")
    assert not bank.try_submit([split[0], legs.transfer("ann", "capped", 1)], tx_id="failed").ok
    bank.submit([legs.transfer("capped", "ann", 5, up_to=True)], tx_id="nothing")
    bank.transfer("eve", "shop", 20_00, tx_id="overdraft")
    bank.update_account("eve", state="frozen", tx_id="freeze")


def test_old_client_takes_only_payments_for_payments(cluster, old):
    expected = balances(cluster)
    expected["ann"] -= 100
    expected["shop"] += 100
    ran = old.run("-c", CLIENT, cluster.endpoints[0], json.dumps([[*PAID, *NOT_PAID], REFUSED]))
    assert ran.returncode == 0, ran.stderr
    seen = json.loads(ran.stdout)
    assert [tx_id for tx_id, status in seen["status"].items() if status == "COMMITTED_OK"] == list(PAID)
    assert None not in seen["status"].values(), "that would mean that the id is free"
    assert set(seen["again"].values()) == {"IdConflict"}
    assert seen["alone"] == ["LimitExceeded"] * 2 + ["InvalidAccount", "LimitExceeded"] + ["InvalidAccount"] * 2
    assert [is_paid for _, is_paid in seen["batch"]] == [False] * len(REFUSED) + [True]
    assert seen["balances"] == balances(cluster) == expected


def test_old_bankctl_pays_what_it_may_and_reports_the_rest_as_not_paid(cluster, old):
    (cluster.directory / "pay.csv").write_text("from,to,amount\nann,shop,1.00\nann,eve,1.00\next:yen,ann:yen,100\n")
    before = balances(cluster)
    for command, code in [
        ("transfer ann shop 1.00", Exit.OK),
        ("transfer ext:yen ann:yen 100", Exit.REFUSED),  # it would have sent 10,000 yen
        ("transfer eve ann 1.00", Exit.REFUSED),
        ("batch pay.csv", Exit.REFUSED),
        ("status order#1", Exit.OK),
        ("account list", Exit.OK),
        ("balance eve", Exit.OK),
        ("cluster health", Exit.OK),
    ]:
        ran = bankctl(old, cluster, command)
        assert ran.returncode == code, f"{command}: {ran.stdout}{ran.stderr}"
    for tx_id in ("order", "failed#1", "nothing"):
        ran = bankctl(old, cluster, f"status {tx_id} -o json")
        assert "COMMITTED_OK" not in ran.stdout
        assert ran.returncode != Exit.NOT_FOUND
    assert balances(cluster) == before | {"ann": before["ann"] - 2_00, "shop": before["shop"] + 2_00}


def test_history_and_export_of_the_early_bankctl_have_only_transfers(cluster, early):
    history = bankctl(early, cluster, "history -o csv")
    assert bankctl(early, cluster, "export all.csv").returncode == history.returncode == Exit.OK
    for text in (history.stdout, (cluster.directory / "all.csv").read_text(encoding="utf-8-sig")):
        rows = [row for row in csv.DictReader(text.splitlines()) if row["tx_id"]]
        assert {row["tx_id"] for row in rows if row["status"] == "COMMITTED_OK"} == set(PAID)
        assert {row["tx_id"] for row in rows if row["status"] != "COMMITTED_OK"} == {"failed#1", "failed#2"}
    for command in ("statement eve --since 2020-01-01", "reverse order#2"):
        ran = bankctl(early, cluster, command)
        assert ran.returncode == Exit.OK, f"{command}: {ran.stdout}{ran.stderr}"


def test_old_gateway_that_drops_the_currency_moves_no_money(cluster, old):
    cluster.gateway.prefix = old.prefix
    cluster.start_gateway()
    before, request = balances(cluster), transfer_request("ext:yen", "ann:yen", 100, "through the gateway")
    request.currency = "JPY"
    with grpc.insecure_channel(cluster.gateway_address) as channel:
        assert Bank(channel).bank.Transfer(request).status == TransferStatus.COMMITTED_INVALID_ACCOUNT
    assert balances(cluster) == before
