"""No message and no page tells anybody to install the project by its bare name."""

import re
import shlex
import subprocess
import sys
import tomllib
from importlib import metadata

import pytest

from bankd.base import extras
from bankd.base.extras import install_command
from tests import ROOT

EXTRAS = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]
BARE_NAME = re.compile(
    r"""(?:pipx? install|uv add|tool install|uvx|[Ii]nstall `)[^`\n|]*?(?<![\w/.-])bank-cluster(?:\[[\w,{}]+\])?"""
    r"(?![\w\[/.-]| ?@)"
)


def names(requirements):
    return sorted(re.match(r"[\w-]+", one)[0] for one in requirements)


@pytest.mark.parametrize("extra", EXTRAS)
def test_the_command_names_the_packages_of_the_extra(extra, monkeypatch):
    monkeypatch.setattr(metadata, "distributions", lambda name: [])
    assert names(re.findall(r"[\w-]+[<>]", install_command(extra))) == names(EXTRAS[extra])


@pytest.mark.skipif(sys.platform == "win32", reason="splits the command as a POSIX shell does")
@pytest.mark.parametrize(
    ("pip", "start"),
    [(True, [sys.executable, "-m", "pip", "install"]), (None, ["uv", "pip", "install", "--python", sys.executable])],
)
def test_only_missing_packages_are_installed_and_into_this_environment(pip, start, monkeypatch):
    monkeypatch.setattr(extras, "find_spec", lambda name: pip)
    monkeypatch.setattr(metadata, "distributions", lambda name: [name != "uvicorn"])
    assert shlex.split(install_command("web")) == [*start, EXTRAS["web"][-1]]


def test_a_checkout_that_is_not_installed_names_its_folder(monkeypatch):
    monkeypatch.setattr(metadata, "requires", lambda name: metadata.distribution("not-installed"))
    assert re.fullmatch(r"in the checkout, run .* .\.\[s3\].", install_command("s3"))


def test_importing_the_web_server_says_what_to_install():
    program = "import sys; sys.modules['fastapi'] = None; import bankd.web"
    said = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False).stderr
    assert f"bankd.web needs the package fastapi ({install_command('web')})" in said


@pytest.mark.slow
def test_no_file_installs_the_bare_name():
    assert BARE_NAME.search("pip install --upgrade 'bank-cluster[tls]'")
    files = [*ROOT.glob("*.md"), ROOT / "Dockerfile"]
    for folder in ("docs", "examples", "deploy", "bankd", "bankctl"):
        files += [*(ROOT / folder).rglob("*.md"), *(ROOT / folder).rglob("*.py")]
    assert [(file, found) for file in files for found in BARE_NAME.findall(file.read_text(encoding="utf-8"))] == []
