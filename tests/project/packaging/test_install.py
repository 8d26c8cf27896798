"""The package as users install it: without development tools, and outside the checkout.

It is tested with the newest and the oldest versions that pyproject.toml allows.
"""

import re
import zipfile
from email import message_from_bytes
from pathlib import Path

import pytest

from bankd.server.node.monitor.dashboard import FILES
from tests import ROOT
from tests.project.packaging.installing import install, run
from tests.project.packaging.installing import wheel as wheel

ASK_GATEWAY = Path(__file__).with_name("ask_gateway.py")
APPLICATION = Path(__file__).with_name("application.py")


@pytest.mark.tools
@pytest.mark.processes
@pytest.mark.parametrize("versions", ["highest", "lowest-direct"])
def test_an_installed_wheel_runs_the_tour_and_a_gateway(tmp_path, wheel, versions):
    # The requirements are named as well: the "direct" ones are otherwise the wheel alone.
    requirements = ("--requirements", ROOT / "pyproject.toml", "--extra", "parquet")
    programs = install(tmp_path, "--resolution", versions, *requirements, wheel)
    export = (
        "export",
        "books",
        "--format",
        "parquet",
        "--backup",
        ROOT / "tests/project/compatibility/backups/version-8.snap",
    )
    assert "72 rows added" in run(tmp_path, programs / "bankctl", *export)
    answers = run(tmp_path, programs / "python", ASK_GATEWAY)
    assert "Check answered" in answers
    if versions == "highest":
        assert "List answered:  bank.v1.BankService bank.v1.LedgerService" in answers
    assert "every balance is right" in run(tmp_path, programs / "bankd", "demo", "--tour")


@pytest.mark.nightly
@pytest.mark.processes
@pytest.mark.tools
def test_the_package_installs_from_a_git_url_and_runs_the_tour(tmp_path):
    programs = install(tmp_path, f"git+{ROOT.as_uri()}")
    assert "every balance is right" in run(tmp_path, programs / "bankd", "demo", "--tour")


@pytest.mark.nightly
@pytest.mark.tools
@pytest.mark.processes
def test_an_installed_wheel_gives_its_fixtures_to_an_application_under_every_async_plugin(tmp_path, wheel):
    programs = install(tmp_path, wheel, "pytest", "pytest-asyncio", "pytest-trio", "fastapi", "httpx")
    (tmp_path / "test_application.py").write_text(APPLICATION.read_text())
    assert "7 passed" in run(tmp_path, programs / "pytest", "--strict-markers", "test_application.py")


@pytest.mark.tools
def test_the_wheel_has_the_files_of_the_dashboard(wheel):
    with zipfile.ZipFile(wheel) as archive:
        names = set(archive.namelist())
    assert {f"bankd/server/node/monitor/static/{name}" for name, _ in FILES.values()} <= names


@pytest.mark.tools
def test_the_readme_on_a_package_index_has_no_relative_links(wheel):
    with zipfile.ZipFile(wheel) as archive:
        (name,) = [name for name in archive.namelist() if name.endswith(".dist-info/METADATA")]
        metadata = message_from_bytes(archive.read(name))
    readme = metadata.get_payload()
    assert metadata["Description-Content-Type"] == "text/markdown"
    link_texts = re.findall(r"\[([^]]+)\]\(", (ROOT / "README.md").read_text())
    assert link_texts
    assert [text for text in link_texts if text not in readme] == []
    assert re.findall(r"\]\((?!https://)[^)]*\)", readme) == []
