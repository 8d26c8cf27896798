"""The Python of the README, the tutorial and the guides runs as it stands, and so do their commands."""

import inspect
import re
import runpy
import shlex
import sys
from pathlib import Path

import pytest
from fastapi.testclient import TestClient

import bankd.client
import bankd.errors
from tests import ROOT
from tests.bankctl.harness import bankctl
from tests.client.fake_server import FakeServer
from tests.project.manual.examples import TUTORIAL, commands_of, is_shown, python_of, run_checked, save_files

GUIDE = (ROOT / "docs/guide/python.md").read_text()


@pytest.fixture(autouse=True)
def _empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("BANK", raising=False)


@pytest.mark.usefixtures("age")
def test_ten_lines_of_the_readme_pay_once_if_they_run_twice(capsys):
    code = python_of((ROOT / "README.md").read_text())
    assert len(code.splitlines()) == 10
    for _ in range(2):
        run_checked(code, {}, capsys)


@pytest.mark.parametrize("client", [bankd.client.SyncBankClient, bankd.client.BankClient])
def test_each_call_and_argument_in_the_table_of_the_guide_exists(client):
    section = GUIDE.partition("## Find the call")[2].partition("\n## ")[0]
    cells = [line.split("|")[2] for line in section.splitlines() if line.startswith("|")][2:]
    assert cells
    for cell in cells:
        calls = re.findall("`(.*?)`", cell)
        assert calls, cell
        for call in calls:
            name, arguments = re.fullmatch(r"(\w+)\((.*)\)", call).groups()
            parameters = inspect.signature(getattr(client, name)).parameters
            assert {argument.partition("=")[0] for argument in arguments.split(", ") if argument} <= {*parameters}, call


@pytest.fixture
def tutorial_files(monkeypatch):
    monkeypatch.syspath_prepend(Path.cwd())
    yield save_files(TUTORIAL, Path.cwd())
    sys.modules.pop("wallet", None)


@pytest.mark.parametrize("program", ["first.py", "main.py"])
@pytest.mark.usefixtures("age")
def test_program_of_the_tutorial_pays_once_if_it_runs_twice(program, tutorial_files, capsys):
    for _ in range(2):
        run_checked(tutorial_files[program], {}, capsys)


@pytest.mark.slow
@pytest.mark.parametrize(("name", "fixture"), re.findall(r"^def (test_\w+)\((\w+)\)", TUTORIAL, re.MULTILINE))
@pytest.mark.usefixtures("tutorial_files")
@pytest.mark.usefixtures("age")
def test_test_of_the_tutorial_passes(name, fixture, request):
    runpy.run_path("test_wallet.py")[name](request.getfixturevalue(fixture))


@pytest.mark.slow
def test_last_test_of_the_tutorial_fails_for_a_payment_without_an_id(tutorial_files, faulty_bank):
    Path("wallet.py").write_text(tutorial_files["wallet.py"].replace(', tx_id=f"pay:{payment_id}"', ""))
    with pytest.raises(AssertionError):
        runpy.run_path("test_wallet.py")["test_retry_after_a_lost_answer_pays_once"](faulty_bank)
    assert faulty_bank.get_balance("wallet:ben").balance == 40_00


@pytest.mark.slow
@pytest.mark.usefixtures("age")
def test_guide_prints_what_its_comments_say_and_its_application_answers(capsys):
    names = {}
    run_checked(python_of(GUIDE), names, capsys)
    with TestClient(names["app"]) as browser:
        assert browser.get("/accounts").json()["accounts"] == []


@pytest.mark.slow
def test_lifespan_for_django_passes_requests_on_and_closes_the_bank_at_the_shutdown():
    names = {}
    exec(python_of(GUIDE.partition("## Web frameworks")[2]), names)
    with bankd.open_bank("bank", shared=True) as bank:
        with TestClient(names["closing_bank"](names["app"], bank)) as browser:
            assert browser.get("/openapi.json").is_success
            bank.create_account("ann")
        with pytest.raises(bankd.errors.BankError, match="closed"):
            bank.get_balance("ann")


@pytest.mark.slow
@pytest.mark.parametrize("page", ["guide/transactions.md", "guide/holds.md", "guide/spending.md", "guide/expiry.md"])
@pytest.mark.usefixtures("age")
def test_python_of_a_page_prints_what_its_comments_say(page, capsys):
    run_checked(python_of((ROOT / "docs" / page).read_text()), {}, capsys)


@pytest.mark.parametrize("page", ["guide/transactions.md", "guide/holds.md", "guide/spending.md"])
def test_commands_of_a_page_print_what_it_shows(page):
    commands = commands_of((ROOT / "docs" / page).read_text())
    assert commands
    with FakeServer() as server:
        for command, shown in commands:
            environ = {"BANKCTL_ENDPOINTS": server.address, "NO_COLOR": "1"}
            ran = bankctl(*shlex.split(command)[1:], environ=environ, terminal=True)
            assert ran.err == ""
            assert is_shown(ran.out, shown), ran.out


def test_guide_says_what_to_do_after_each_family_of_errors():
    families = {
        error.__name__ for error in bankd.errors.BankError.__subclasses__() if error.__module__ == "bankd.errors"
    }
    table = "".join(re.findall(r"^\| `.*?\|", GUIDE, re.MULTILINE))
    assert {name for name in families if f"`{name}`" not in table} == set()
