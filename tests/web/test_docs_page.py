"""The examples of /v1/docs give the answers that it shows, if they are run as rendered on a new bank."""

import html
import json
import os
import re
import subprocess
from urllib.request import urlopen

import pytest
from fastapi.testclient import TestClient

from bankd import open_bank
from bankd.local import free_ports
from bankd.web import create_app
from tests.requirements import needs
from tests.web.checked_api import OPERATIONS, without_moments
from tests.web.conftest import TOKENS, secured_node
from tests.web.server import serving

pytestmark = [pytest.mark.slow, pytest.mark.tools, pytest.mark.processes]


def page_of(server):
    with urlopen(f"{server.url}/v1/docs", timeout=60) as answer:
        return answer.read().decode()


def run_examples(folder, bank):
    """Serve the bank with the page's flags and chart, and run each command. Return the page."""
    needs("curl")
    with serving(folder, bank) as server:
        page = page_of(server)
    [chart] = re.findall(r'<pre id="chart">(.*?)</pre>', page, re.DOTALL)
    [flags] = re.findall(r'<code id="flags">bankd web [A-Z]+ (.*?)</code>', page)
    (folder / "chart.toml").write_text(html.unescape(chart))
    with serving(folder, bank, *flags.replace("chart.toml", str(folder / "chart.toml")).split()) as server:
        page = page_of(server)
        blocks = [html.unescape(block) for block in re.findall(r"<pre>(.*?)</pre>", page, re.DOTALL)]
        assert len(blocks) == 2 * (len(OPERATIONS) + 1)  # with the refusal
        for command, shown in zip(blocks[::2], blocks[1::2], strict=True):
            environ = {**os.environ, "TOKEN": TOKENS["admin"]}
            printed = subprocess.run(command, shell=True, capture_output=True, check=True, env=environ).stdout
            answers = [json.loads(text, object_hook=without_caller) for text in (printed, shown)]
            assert without_moments(answers[0]) == without_moments(answers[1]), command
    return page


def without_caller(fields):
    return {name: value for name, value in fields.items() if name != "caller"}


def test_the_examples_work_in_a_new_folder_without_a_token(tmp_path):
    open_bank(tmp_path / "bank").close()
    assert "$TOKEN" not in run_examples(tmp_path, tmp_path / "bank")


@pytest.mark.nightly
def test_the_examples_work_in_a_new_cluster_with_a_token_of_the_role_that_the_page_names(tmp_path):
    with secured_node(tmp_path) as url:
        assert "the role <code>admin</code>" in run_examples(tmp_path, url)


def test_the_page_is_served_while_the_bank_is_down():
    with TestClient(create_app(f"bank://127.0.0.1:{free_ports(1)[0]}", timeout_s=0.1), "http://localhost") as http:
        assert "Authorization: Bearer $TOKEN" in http.get("/v1/docs").text
