"""examples/trades, behind a PgBouncer that has 3 connections for 30 requests."""

import re
from concurrent.futures import ThreadPoolExecutor

import httpx2
import pytest

from bankd import errors, open_bank
from bankd.local import free_ports
from tests.project.examples.terminal import EXAMPLES, commands_of, copy_to, running, shell
from tests.requirements import needs
from tests.sql.apps import balances_of, on

pytestmark = [pytest.mark.processes, on("blocking-psycopg")]

INSTALL, BUY = commands_of("trades")
*_, SET_UP, UVICORN = INSTALL.splitlines()
FLASK = re.search(r"`(flask .* run) --port", (EXAMPLES / "trades/README.md").read_text())[1]
BUYERS = [f"buyer{number}" for number in range(30)]


@pytest.mark.nightly
@pytest.mark.parametrize("start", [UVICORN, FLASK], ids=["fastapi", "flask"])
def test_each_buyer_of_a_burst_pays_the_previous_one(app, pgbouncer_url, tmp_path, monkeypatch, start):
    def put(token, item="sword", key="k"):
        url = f"http://127.0.0.1:{port}/items/{item}/trades/{key}"
        return client.put(url, headers={"Token": token})

    needs("curl")
    copy_to(tmp_path, "trades")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("BANK", "bank")
    monkeypatch.setenv("DATABASE_URL", pgbouncer_url.render_as_string(hide_password=False))
    app.callback(app.query, "DROP TABLE IF EXISTS players, items")
    shell(SET_UP)
    [port] = free_ports(1)
    with open_bank("bank", shared=True) as bank:
        for name in [*BUYERS, "poor"]:
            bank.create_account(name, initial_balance=0 if name == "poor" else 50)
            app.query(f"INSERT INTO players VALUES ('{name}', '{name}', 0)")
        with running(f"{start} --port {port}", port), httpx2.Client(timeout=120, trust_env=False) as client:
            assert shell(BUY.replace("8000", str(port))).split() == re.findall(r"^# (.*)", BUY, re.M)
            with ThreadPoolExecutor(len(BUYERS)) as threads:
                responses = list(threads.map(put, BUYERS))
            assert [response.status_code for response in responses] == [200] * len(BUYERS)
            assert put(BUYERS[0]).json() == responses[0].json()
            refused = [put("poor"), put("stranger"), put("ann", item="axe"), put("ann", key="k" * 200)]
            assert [response.status_code for response in refused] == [402, 401, 404, 400]
            # The bank knows a refusal that the database lacks, as after a restore.
            with pytest.raises(errors.TransferRefused):
                bank.transfer("poor", "ann", 1, tx_id="trade:poor:lost").raise_for_error()
            assert put("poor", key="lost").status_code == 409
        [(owner,)] = app.query("SELECT owner FROM items")
        assert sorted([owner, *(response.json()["seller"] for response in responses)]) == sorted(["bob", *BUYERS])
        assert balances_of(bank) == {"ann": 150, "bob": 100, "poor": 0, **dict.fromkeys(BUYERS, 50), owner: 0}
    assert app.query("SELECT sum(visits) FROM players WHERE token LIKE 'buyer%'") == [(len(BUYERS) + 1,)]
