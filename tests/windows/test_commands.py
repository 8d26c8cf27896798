"""What a user types into cmd.exe: the first pages of the manual, and the commands that we print."""

import json
import re
import subprocess
from pathlib import Path

from bankd import open_bank
from bankd.base.text.shell import shell_command
from tests import ROOT
from tests.project.manual.examples import TUTORIAL, python_of, save_files

ECHO = "import json, sys; print(json.dumps(sys.argv[1:]))"


def cmd(line, *, ok=True):
    ran = subprocess.run(line, shell=True, input="", capture_output=True, encoding="utf-8", errors="replace")
    assert (ran.returncode == 0) is ok, ran.stdout + ran.stderr
    return ran.stdout + ran.stderr


def test_program_of_the_readme_pays_once():
    Path("readme.py").write_text(python_of((ROOT / "README.md").read_text(encoding="utf-8")))
    assert [cmd("python -X dev -W error readme.py") for _ in range(2)] == ["7000\n", "7000\n"]


def test_tutorial_runs_up_to_its_three_nodes():
    text = TUTORIAL[TUTORIAL.index("## A first transfer") : TUTORIAL.index("## Three nodes")]
    save_files(text, Path())
    lines = "".join(re.findall(r"^```sh\n(.*?)^```", text, re.DOTALL | re.MULTILINE)).splitlines()
    first, again, history, tests = map(cmd, lines)
    assert first == again == "3000\n"
    assert "rent-january" in history
    assert " 3 passed " in tests
    assert "run it in WSL" in cmd("bankd serve my-bank", ok=False)


def test_second_process_is_told_why_it_cannot_share():
    with open_bank("bank", shared=True):
        said = cmd("bankctl --data bank account list --timeout 1s", ok=False)
    assert re.search(r"with pid \d+.*on Windows only one process at a time", said)


def test_cmd_reads_every_quoted_name_as_it_is():
    Path("words.py").write_text(ECHO)
    names = [
        "invoice#17",
        "a b",
        "it's",
        "@opening",
        "a,b;c",
        "a&b|c",
        "<a>",
        "(a)^b",
        "é李",
        "C:\\a b\\c",
        "a\\",
        "x!",
    ]
    assert json.loads(cmd(shell_command("python words.py", *names))) == names


def test_cmd_runs_no_command_with_a_name_that_cannot_be_quoted():
    Path("words.py").write_text("open('ran', 'x').close()")
    for name in ("%OS%", '" & python words.py & "', "$a"):
        subprocess.run(shell_command("python words.py", name) + " --yes", shell=True, input=b"", capture_output=True)
    assert not Path("ran").exists()


def test_printed_advice_can_be_pasted():
    with open_bank("bank") as bank:
        bank.create_account("ann", initial_balance=100_00)
        bank.create_account("bob")
        bank.transfer("ann", "bob", 30_00, tx_id="invoice #17")
    said = cmd('bankctl --data bank transfer ann bob 1.00 --tx-id "invoice #17"', ok=False)
    assert "ID_CONFLICT" in said
    assert "30.00" in cmd(re.search(r"see: (bankctl [^;)]*)", said)[1] + " --data bank")
