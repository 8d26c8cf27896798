"""The rehearsal of docs/operate/restore.md works as written."""

import subprocess

import pytest

from bankd import open_bank
from tests import ROOT
from tests.faults.processes.installing import install
from tests.project.compatibility.program import TODAY
from tests.project.pages import blocks
from tests.waiting import GIVE_UP_S

pytestmark = pytest.mark.tools


def test_rehearsal_makes_a_sound_copy_with_another_name_while_the_bank_runs(tmp_path):
    [commands] = [block for block in blocks(ROOT / "docs/operate/restore.md", "sh") if "drill" in block]
    environ = {"PATH": f"{install(TODAY, tmp_path / 'bin')}:/usr/bin:/bin", "HOME": str(tmp_path)}

    def run(command):
        words = ["sh", "-c", command.replace("s3://acme/bank", "archive")]
        done = subprocess.run(words, cwd=tmp_path, env=environ, capture_output=True, text=True, timeout=GIVE_UP_S)
        assert done.returncode == 0, done.stderr
        return done.stdout

    with open_bank(tmp_path / "bank", backup=tmp_path / "archive") as bank:
        bank.create_account("ann", initial_balance=12_34)
        bank.backup.wait()
        _, verified, listed = map(run, commands.splitlines())
    assert verified.startswith("drill: node n1 of cluster drill ")
    assert verified.endswith("verdict  sound\n")
    assert listed.split()[:2] == ["ann", "12.34"]
