"""`bankd web` with callers that are not ours: a fuzzer, a generated client, and many that repeat after a failure."""

import importlib
import json
import re
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from pathlib import Path
from threading import Event

import pytest

from bankd.local import LocalCluster
from bankd.web.api.openapi import EXAMPLES, document
from tests.requirements import needs
from tests.waiting import wait_until
from tests.web.server import serving

pytestmark = [pytest.mark.tools, pytest.mark.processes]

CHECKS = "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance"
TYPESCRIPT = ("openapi-fetch@0.17.0", "openapi-typescript@7.13.0", "typescript@5.9.3")


@pytest.fixture
def server(tmp_path):
    (tmp_path / "bank").mkdir()
    with serving(tmp_path, tmp_path / "bank", "--allow-writes", "--create") as server:
        for name, path in (("create_account", "accounts"), ("create_transaction", "transactions")):
            assert server.call(f"/v1/{path}", EXAMPLES[name]["key"], EXAMPLES[name]["body"])[0] == 201
        yield server


def run(folder, *command):
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


@pytest.mark.nightly
def test_schemathesis_finds_no_server_error_and_no_answer_outside_the_document(server, tmp_path):
    (tmp_path / "schemathesis.toml").write_text('[parameters]\n"query.wait_s" = 0\n')
    flags = ("--checks", CHECKS, "--phases", "examples,fuzzing", "--max-examples", "20", "--seed", "1")
    printed = run(
        tmp_path, sys.executable, "-m", "schemathesis.cli", "run", f"{server.url}/v1/openapi.json", *flags, "--no-color"
    )
    assert f"Tested: {sum(map(len, document()['paths'].values()))}" in printed, printed


@pytest.mark.nightly
def test_a_generated_client_pays(server, tmp_path, monkeypatch):
    (tmp_path / "generator.yaml").write_text("post_hooks: []")
    flags = ("--meta", "none", "--output-path", "generated", "--config", "generator.yaml", "--fail-on-warning")
    run(
        tmp_path,
        sys.executable,
        "-m",
        "openapi_python_client",
        "generate",
        "--url",
        f"{server.url}/v1/openapi.json",
        *flags,
    )
    monkeypatch.syspath_prepend(tmp_path)
    models = importlib.import_module("generated.models")

    with importlib.import_module("generated").Client(server.url) as client:

        def call(name, *arguments, **named):
            return importlib.import_module(f"generated.api.bank.{name}").sync(*arguments, client=client, **named)

        payment = models.NewTransfer(source="ann", target="shop", amount=2900)
        first, again = [call("create_transfer", body=payment, idempotency_key="k") for _ in range(2)]
        assert (first.from_, first.amount, bool(first.repeated), again.repeated) == ("ann", "2900", False, True)
        body = models.NewTransaction(legs=[models.TransferLeg(source="shop", target="ann", amount="5000")])
        refused = call("create_transaction", body=body, idempotency_key="l")
        assert (refused.reason, refused.transaction.legs[0].available) == ("INSUFFICIENT_FUNDS", "4400")
        assert call("get_account", "shop").balance == call("list_accounts", id="shop").balance == "4400"


@pytest.mark.nightly
def test_a_generated_typescript_client_pays_refunds_and_pages_without_a_cast(server, tmp_path):
    program = Path(__file__).with_name("wallet.mts").read_text()
    assert not re.search(r"\b(as|any)\b|@ts-|!(?!=)", program)
    (tmp_path / "wallet.mts").write_text(program)
    (tmp_path / "bank.json").write_text(json.dumps(server.call("/v1/openapi.json")[1]))
    run(tmp_path, needs("npm"), "install", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix", ".", *TYPESCRIPT)
    run(tmp_path, "node_modules/.bin/openapi-typescript", "bank.json", "--output", "bank.ts")
    run(tmp_path, "node_modules/.bin/tsc", "--strict", "--skipLibCheck", "--module", "nodenext", "wallet.mts")
    printed = run(tmp_path, "node", "--eval", f"import('./wallet.mjs').then(wallet => wallet.main('{server.url}'))")
    assert printed.splitlines()[0] == "true true 1000 700 ts#2 ts-back#1"


def test_callers_that_repeat_pay_exactly_once_while_the_leader_is_killed(tmp_path):
    paid, failures, keys, enough = [], [], count(), Event()

    def pay(server):
        while not enough.is_set():
            key, payment = f"k{next(keys)}", {"source": "ann", "target": "shop", "amount": 1}
            while (status := server.call("/v1/transfers", key, payment)[0]) != 201:
                assert status in (429, 503, 504)
                failures.append(status)
                time.sleep(0.01)
            paid.append(key)

    with LocalCluster(tmp_path) as cluster:
        cluster.start()
        # The timeout is shorter than an election, so the web server cannot hide the failure from its callers.
        url = f"bank://{','.join(cluster.endpoints)}?timeout=300ms"
        with cluster.client(timeout_s=60) as bank, serving(tmp_path, url, "--allow-writes") as server:
            bank.create_account("ann", initial_balance=10**9)
            bank.create_account("shop")
            with ThreadPoolExecutor(16) as threads:
                callers = [threads.submit(pay, server) for _ in range(16)]
                try:
                    wait_until("200 are paid", lambda: len(paid) >= 200)
                    leader, seen = cluster.nodes[cluster.wait_leader()], len(failures)
                    leader.send(signal.SIGSTOP)  # If it only died, the next leader would answer in time.
                    wait_until("a call fails", lambda: len(failures) > seen)
                    leader.kill()
                    wanted = len(paid) + 200
                    wait_until("more are paid", lambda: len(paid) >= wanted)
                finally:
                    enough.set()
            for caller in callers:
                caller.result()
            assert sorted(row.tx_id for row in bank.iter_transfers("shop")) == sorted(paid)
            assert bank.get_balance("shop").balance == len(paid)
