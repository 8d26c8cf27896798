"""examples/marketplace in a copy outside the repository: its own tests, and the commands of its README."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from contextlib import contextmanager
from pathlib import Path

import pytest

from bankd.demo.local_cluster import answers, free_ports
from tests.requirements import needs

pytestmark = pytest.mark.long

EXAMPLE = Path(__file__).resolve().parent.parent / "examples" / "marketplace"
INSTALL, FIRST, SECOND, CLUSTER = re.findall(r"^```sh\n(.*?)^```", (EXAMPLE / "README.md").read_text(), re.S | re.M)
FUNCTIONS = FIRST.partition("\n\n")[0]
ENVIRON = {**os.environ, "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}", "no_proxy": "*"}


@pytest.fixture(autouse=True)
def copy(tmp_path, monkeypatch):
    shutil.copytree(EXAMPLE, tmp_path / "marketplace", ignore=shutil.ignore_patterns("__pycache__"))
    monkeypatch.chdir(tmp_path)


def shell(script):
    ran = subprocess.run(["bash", "-ec", script], env=ENVIRON, capture_output=True, text=True, timeout=300)
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return ran.stdout


@contextmanager
def running(command, port, stop=signal.SIGINT):
    with subprocess.Popen(["bash", "-c", f"exec env {command}"], env=ENVIRON, start_new_session=True) as server:
        try:
            while not answers(f"127.0.0.1:{port}"):
                assert server.poll() is None
                time.sleep(0.05)
            yield
        finally:
            if server.poll() is None:
                os.killpg(server.pid, stop)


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
