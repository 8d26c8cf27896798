"""The released programs, from git, against a node whose bank has holds and velocity limits.

They see a capture as a transfer, and never take a hold for a payment.
"""

import csv
import json
import re
from datetime import timedelta

import pytest

from bankd.client import Limit, legs
from bankd.errors import Exit
from bankd.local import LocalCluster
from tests.project.compatibility.old_clients import CLIENT, WATCH, balances, bankctl
from tests.project.compatibility.old_clients import old as old
from tests.project.compatibility.program import early as early
from tests.project.compatibility.program import release_0_1_0 as release_0_1_0
from tests.project.compatibility.write_data import DATA
from tests.waiting import wait_until

pytestmark = [pytest.mark.processes, pytest.mark.tools]

PAID = ["night", "checkout#1", "checkout#2"]
NOT_PAID = ["stay", "card", "brief", "less", "all of eve", "checkout"]


@pytest.fixture
def cluster(tmp_path):
    with LocalCluster(tmp_path / "cluster", nodes=1) as cluster:
        cluster.start()
        with cluster.client() as bank:
            use_holds(bank)
        yield cluster


def use_holds(bank):
    for account in ("ann", "eve", "capped", "shop"):
        bank.create_account(account, initial_balance=100_00)
    bank.update_account("capped", velocity=[Limit("out", "day", amount=50)])
    bank.hold("eve", "shop", 100_00, tx_id="all of eve")
    bank.hold("ann", "shop", 5_00, tx_id="brief", expires_in=timedelta(milliseconds=1))
    wait_until("the hold has expired", lambda: bank.get_hold("brief").state == "expired")
    stay, card = bank.hold("ann", "shop", 30_00, tx_id="stay"), bank.hold("ann", "shop", 10_00, tx_id="card")
    bank.capture(stay, 12_00, final=False, tx_id="night")
    bank.release(stay, 1_00, tx_id="less")
    bank.submit([legs.capture(card), legs.transfer("shop", "capped", 30)], tx_id="checkout")


def test_old_client_takes_only_captures_for_payments_and_cannot_spend_what_is_held(cluster, old):
    refused = [("eve", "shop"), ("capped", "shop")]
    ran = old.run("-c", CLIENT, cluster.endpoints[0], json.dumps([[*PAID, *NOT_PAID], refused]))
    assert ran.returncode == 0, ran.stderr
    seen = json.loads(ran.stdout)
    assert [tx_id for tx_id, status in seen["status"].items() if status == "COMMITTED_OK"] == PAID
    assert None not in seen["status"].values(), "that would mean that the id is free"
    assert set(seen["again"].values()) == {"IdConflict"}
    assert seen["alone"] == ["InsufficientFunds", "LimitExceeded"]
    assert [is_paid for _, is_paid in seen["batch"]] == [False, False, True]
    assert seen["balances"] == balances(cluster) == {"ann": 77_00, "capped": 100_30, "eve": 100_00, "shop": 122_70}
    for command in ("status night", "account list", "balance eve", "cluster health", "audit"):
        ran = bankctl(old, cluster, command)
        assert ran.returncode == Exit.OK, f"{command}: {ran.stdout}{ran.stderr}"


def test_lists_exports_and_watches_of_the_early_programs_have_captures_and_no_holds(cluster, early):
    history = bankctl(early, cluster, "history -o csv")
    assert bankctl(early, cluster, "export all.csv").returncode == history.returncode == Exit.OK
    for text in (history.stdout, (cluster.directory / "all.csv").read_text(encoding="utf-8-sig")):
        rows = [row for row in csv.DictReader(text.splitlines()) if row["amount"] and row["tx_id"]]
        assert {row["tx_id"] for row in rows} == set(PAID)
    for command in ("statement ann --since 2020-01-01", "reverse night --tx-id last"):
        ran = bankctl(early, cluster, command)
        assert ran.returncode == Exit.OK, f"{command}: {ran.stdout}{ran.stderr}"
    ran = early.run("-c", WATCH, cluster.endpoints[0])
    assert ran.stdout.splitlines() == [*PAID, "last"], ran.stderr


def test_old_program_refuses_a_backup_with_holds_as_newer(old):
    ran = old.run("-m", "bankd", "verify", DATA.with_name("backups") / "version-8.snap")
    assert re.fullmatch(r"error: DATA_DIR_FOREIGN: .* has format 9, .* a (matching|newer) bankd\n", ran.stderr)
