"""A bank is restored from an older backup: what its watches and its clients are told, at each door."""

import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from bankd.client import Rollback
from bankd.embedded import open_bank
from bankd.errors import Exit
from bankd.web import create_app
from tests import ROOT
from tests.bankctl.harness import bankctl
from tests.client.fake_server import FakeServer
from tests.project.pages import blocks
from tests.web.checked_api import PAYMENT, api_of
from tests.web.everyone import READERS, WRITERS


@pytest.fixture(scope="module")
def restored(tmp_path_factory):
    old, new, backup = map(str, map(tmp_path_factory.mktemp("restore").joinpath, ("old", "new", "bank.snap")))
    with open_bank(old, shared=True) as bank:
        for name in "ann", "shop", "quiet":
            bank.create_account(name, initial_balance=100)
        bank.transfer("ann", "shop", 1, tx_id="kept")
        assert bankctl("--data", old, "snapshot", "save", backup).exit is Exit.OK
        bank.transfer("ann", "shop", 1, tx_id="lost")
        *_, kept, lost = [change.position for change in bank.list_changes(after=0).changes]
    Path(new).mkdir()
    subprocess.run([sys.executable, "-m", "bankd", "restore", backup, new], check=True, capture_output=True)
    with open_bank(new, shared=True) as bank:
        bank.transfer("ann", "shop", 1, tx_id="new")
        yield SimpleNamespace(bank=bank, folder=new, old_folder=old, kept=kept, lost=lost)


@pytest.mark.tools
def test_a_watch_in_python_logs_a_warning_and_continues(restored, caplog):
    for after in restored.kept, restored.lost:
        assert next(restored.bank.watch(after=after)).transfer.tx_id == "new"
    [warning] = [record.getMessage() for record in caplog.records if record.name == "bankd.client"]
    assert f"after {restored.kept} are lost" in warning


@pytest.mark.tools
def test_the_sum_in_the_guide_stops_before_it_counts_a_change_of_the_restored_bank(restored):
    [loop] = [code for code in blocks(ROOT / "docs/guide/history.md", "python") if "watch_pages" in code]
    loop = loop.replace("hotel", "shop").replace("= 0, 0", f"= {restored.lost!r}, 2")
    names = {"bank": restored.bank}
    with pytest.raises(SystemExit, match=f"after {restored.kept} are lost"):
        exec(loop, names)
    assert (names["position"], names["received"]) == (restored.lost, 2)


@pytest.mark.tools
def test_a_call_that_would_wait_for_a_change_is_told_once(restored):
    page = restored.bank.list_changes("quiet", after=restored.lost, wait_s=5)
    assert (page.changes, page.rollback) == ((), Rollback(restored.kept, may_have_missed=False))
    assert restored.bank.list_changes("quiet", after=page.position).rollback is None


@pytest.mark.tools
def test_bankctl_warns_and_http_has_a_field(restored):
    told = {"last_position": restored.kept, "may_have_missed": False}
    watch = ("--data", restored.folder, "watch", "--after", restored.lost, "--limit", "1")
    assert bankctl(*watch, "-q").err.startswith("warning: the bank was restored")
    ran = bankctl(*watch, "-o", "json")
    assert (ran.exit, ran.json["tx_id"], ran.error["rollback"]) == (Exit.OK, "new", told)
    for api in api_of(create_app(restored.folder, **READERS)):
        assert api.get("changes", after=restored.lost)["rollback"] == told
        assert "rollback" not in api.get("changes", after=restored.kept)


def test_a_web_server_answers_503_and_asks_for_its_restart():
    with FakeServer() as old, FakeServer(old.bank, node_id="n2") as second, FakeServer(cluster_id=8) as new:
        for api in api_of(create_app(f"bank://{old.address},{second.address},{new.address}", **WRITERS)):
            api.get("accounts")
            old.stop()
            second.stop()
            assert api.call("GET", "accounts")[0] == 503
            status, answer = api.post("transfers", "k", PAYMENT)
            assert (status, answer["reason"], answer["retryable"]) == (503, "WRONG_CLUSTER", True)
            assert "if the bank was restored, restart" in answer["detail"]


def test_a_new_caller_stays_with_the_bank_until_the_web_server_is_restarted():
    with FakeServer() as node:
        app, node.bank_number = create_app(f"bank://{node.address}", **WRITERS), 5
        for api in api_of(app):
            api.get("accounts", token="alice")
            node.bank_number = 6
            status, answer = api.post("transfers", "k", PAYMENT, token="bob")
            assert (status, answer["reason"], node.tx_id_counts) == (503, "WRONG_CLUSTER", {})
        for api in api_of(app):
            api.get("accounts", token="bob")
