"""What docs/guide/http.md shows is what happens."""

import json
import re
import subprocess
import sys

import pytest
from fastapi.testclient import TestClient

from bankd.web import create_app
from docs.generators.routes_table import PAGE, with_routes
from tests.project.manual.examples import commands_of
from tests.project.pages import blocks
from tests.requirements import needs
from tests.web.checked_api import without_moments
from tests.web.everyone import WRITERS
from tests.web.server import serving


def python_with(word):
    [code] = [code for code in blocks(PAGE, "python") if word in code]
    return code


@pytest.mark.tools
@pytest.mark.processes
def test_the_commands_answer_as_shown(tmp_path):
    needs("curl")
    (tmp_path / "my-bank").mkdir()
    with serving(tmp_path, tmp_path / "my-bank", "--allow-writes", "--create") as server:
        calls = [call for call in commands_of(PAGE.read_text()) if call[0].startswith("curl ")]
        assert len(calls) == 5
        for line, shown in calls:
            command = line.replace("localhost:7480", server.process.address)
            printed = subprocess.run(command, shell=True, capture_output=True, text=True, check=True).stdout
            assert without_moments(json.loads(printed) | {"title": ""}) == without_moments(
                json.loads(shown) | {"title": ""}
            )

        server.call("/v1/reversals", "refund-7", {"original": "order-7"})
        loop = python_with("urlopen").replace("localhost:7480", server.process.address).replace("1000", "1")
        printed = subprocess.run([sys.executable, "-c", loop], capture_output=True, text=True, check=True).stdout
        assert printed == "order-7 True 2900\nrefund-7 True 2900\n"


def test_the_table_has_every_route():
    assert PAGE.read_text() == with_routes(PAGE.read_text()), "run `make docs`"


def test_the_table_and_the_schema_advise_the_same_key_after_any_5xx(tmp_path):
    [row] = [line for line in PAGE.read_text().splitlines() if "**may have paid**" in line]
    with TestClient(create_app(tmp_path, **WRITERS, create=True), "http://localhost") as http:
        description = http.get("/v1/openapi.json").json()["info"]["description"]
    [paragraph] = [line for line in description.splitlines() if "may have taken effect" in line]
    for advice in row, paragraph:
        assert [words for words in ("429", "any 5xx", "502", "again with the same key") if words not in advice] == []


def test_the_encoded_key_names_the_id_that_the_page_shows(tmp_path):
    tx_id, key = re.search(r"send the id `(\S+)` as `(\S+)`", " ".join(PAGE.read_text().split())).groups()
    with TestClient(create_app(tmp_path, **WRITERS, create=True), "http://localhost") as http:
        body = {"legs": [{"kind": "open", "account": "ann"}]}
        assert http.post("/v1/transactions", json=body, headers={"Idempotency-Key": key}).json()["tx_id"] == tx_id


def test_key_in_quotes_is_refused_unless_they_are_encoded(tmp_path):
    with TestClient(create_app(tmp_path, **WRITERS, create=True), "http://localhost") as http:
        body = {"legs": [{"kind": "open", "account": "ann"}]}
        quoted, encoded = (
            http.post("/v1/transactions", json=body, headers={"Idempotency-Key": key}) for key in ('"a"', "%22a%22")
        )
    assert (quoted.status_code, "without quotes" in quoted.text, encoded.json()["tx_id"]) == (422, True, '"a"')


def test_the_transaction_adds_a_currency_and_pays(tmp_path):
    [body] = [json.loads(block) for block in blocks(PAGE, "json") if '"legs"' in block]
    with TestClient(create_app(tmp_path, **WRITERS, create=True), "http://localhost") as http:
        assert http.post("/v1/transactions", json=body, headers={"Idempotency-Key": "a"}).json()["ok"]
        assert http.get("/v1/accounts/usd:ann").json()["balance"] == "1500000"
