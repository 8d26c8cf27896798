"""A new user installs the package outside the checkout, and pastes the tutorial into a shell."""

import re
import subprocess

import pytest

from bankd.local import free_ports
from tests import ROOT
from tests.project.manual.examples import TUTORIAL, save_files
from tests.project.packaging.installing import ENVIRONMENT, install

pytestmark = [pytest.mark.processes, pytest.mark.tools]


def test_all_commands_of_the_tutorial_work_in_one_go(tmp_path):
    installation, *blocks = re.findall(r"^```sh\n(.*?)^```", TUTORIAL, re.DOTALL | re.MULTILINE)
    assert "pip install ./bank-cluster pytest\n" in installation
    programs = install(tmp_path, ROOT, "pytest")  # This is the same with uv, which is much faster.
    folder = tmp_path / "tutorial"
    folder.mkdir()
    save_files(TUTORIAL, folder)

    addresses = {port: f"127.0.0.1:{free}" for port, free in zip((7401, 7411, 7421), free_ports(3), strict=True)}
    script = re.sub(r"127\.0\.0\.1:(\d+)", lambda found: addresses[int(found[1])], "".join(blocks))
    environ = {name: value for name, value in ENVIRONMENT.items() if not name.startswith(("BANK", "PYTEST"))}
    # Only the cluster gets this, so that the embedded bank runs as it does for a reader.
    script = script.replace("bankd init", f"export BANKCTL_ENDPOINTS={addresses[7401]}\nbankd init")
    beginning = f"trap 'kill $n1 $n2 $n3 2>/dev/null || true' EXIT\n. {programs}/activate\n"
    ran = subprocess.run(
        ["bash", "-e", "-c", beginning + script], cwd=folder, env=environ, capture_output=True, text=True, timeout=180
    )
    assert ran.returncode == 0, ran.stdout[-2000:] + ran.stderr[-2000:]
    assert ran.stdout.startswith("3000\n3000\n")
    of_cluster = "alice  100.00", "n3 votes   voters n1,n2,n3", "3 of 3 nodes add up to 0 and agree: PASS"
    for said in (" 3 passed ", "\n2975\n", "wallet:ben  50.00", *of_cluster):
        assert said in ran.stdout
