"""A new user pastes the README's commands for a cluster into a shell."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from bankd.local import free_ports
from tests import ROOT
from tests.project.pages import blocks

pytestmark = [pytest.mark.processes, pytest.mark.tools]


def test_one_node_serves_a_balance_and_grows_to_three_which_are_stopped(tmp_path):
    script = "".join(block for block in blocks(ROOT / "README.md", "sh") if "$n" in block or "$!" in block)
    first, second, third = (f"127.0.0.1:{port}" for port in free_ports(3))
    script = script.replace("127.0.0.1:7401", first).replace("127.0.0.1:7411", second).replace("127.0.0.1:7421", third)
    environ = {name: value for name, value in os.environ.items() if not name.startswith("BANK")}
    environ |= {"BANKCTL_ENDPOINTS": first, "BANKCTL_TIMEOUT": "60s", "XDG_CONFIG_HOME": str(tmp_path)}
    environ["PATH"] = f"{Path(sys.executable).parent}:{environ['PATH']}"
    command = ["bash", "-e", "-c", f"trap 'kill $(jobs -p) || true; wait' EXIT\n{script}echo running: $(jobs -pr)"]
    ran = subprocess.run(command, cwd=tmp_path, env=environ, capture_output=True, text=True, timeout=300)
    assert ran.returncode == 0, (ran.stderr, [log.read_text() for log in tmp_path.glob("*.log")])
    assert "acct1  12.50   index" in ran.stdout
    assert "n2 votes   voters n1,n2" in ran.stdout
    assert "n3 votes   voters n1,n2,n3" in ran.stdout
    assert ran.stdout.endswith("running:\n")
