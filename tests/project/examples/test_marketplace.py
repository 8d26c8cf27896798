"""examples/marketplace in a copy outside the repository: its own tests, and the commands of its README."""

import json
import re
import signal
import time

import pytest

from bankd.local import free_ports
from tests.project.examples.terminal import commands_of, copy_to, running, shell
from tests.requirements import needs

pytestmark = pytest.mark.tools

INSTALL, FIRST, SECOND, CLUSTER = commands_of("marketplace")
FUNCTIONS = FIRST.partition("\n\n")[0]


@pytest.fixture(autouse=True)
def copy(tmp_path, monkeypatch):
    copy_to(tmp_path, "marketplace")
    monkeypatch.chdir(tmp_path)


@pytest.mark.nightly
@pytest.mark.usefixtures("age")
def test_its_own_tests_pass():
    assert " passed" in shell(f"{INSTALL.splitlines()[-2]} -p bankd.testing.plugin -W error -rs").splitlines()[-1]


@pytest.mark.processes
def test_commands_of_its_readme_work_and_it_goes_on_by_a_url_after_kill_9():
    def type_in(*blocks):
        script = "\n".join([FUNCTIONS, *blocks]).replace(":8000", f":{web}")
        return shell(script).splitlines()

    needs("curl")
    web, node = free_ports(2)
    with running(f"{INSTALL.splitlines()[-1]} --port {web}", web, stop=signal.SIGKILL):
        printed = type_in(FIRST, SECOND)
    assert [line for line in printed if line.startswith('{"balance"')] == re.findall(r"^# (.*)", FIRST + SECOND, re.M)
    assert [line for line in printed if '"detail"' in line] == []

    serve, start = CLUSTER.replace(":7401", f":{node}").replace(" &", "").splitlines()
    with running(f"{serve} --set listen.address=127.0.0.1:{node}", node), running(f"{start} --port {web}", web):
        assert type_in(FIRST)[:-1] == printed[:5]  # These are the first answers, and no money moves.
        type_in("""post /top-ups t2 '{"user": "shop", "currency": "EUR", "amount": "1.00"}'""")
        deadline, totals = time.monotonic() + 30, {}
        while totals.get("top-ups") != "201.00" and time.monotonic() < deadline:
            report = json.loads(type_in(SECOND.splitlines()[-1])[0])
            totals = {row["kind"]: row["amount"] for row in report if row["currency"] == "EUR"}
    assert totals == {"top-ups": "201.00", "sales": "180.00", "fees": "7.50", "tax": "30.00", "withdrawals": "100.00"}
