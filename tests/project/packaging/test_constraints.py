"""constraints.txt pins what `make setup` and the image install."""

import tomllib
from itertools import chain

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests import ROOT

TEXT = (ROOT / "constraints.txt").read_text()


def test_every_requirement_is_pinned_within_its_bounds():
    pins = [Requirement(line) for line in TEXT.splitlines() if not line.startswith("#")]
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text())
    lines = chain(
        settings["build-system"]["requires"],
        settings["project"]["dependencies"],
        *settings["project"]["optional-dependencies"].values(),
        *settings["dependency-groups"].values(),
    )
    for wanted in (Requirement(line) for line in lines if isinstance(line, str)):
        versions = [str(pin.specifier).removeprefix("==") for pin in pins if pin.name == canonicalize_name(wanted.name)]
        assert versions, f"{wanted} is not pinned: run `make constraints`"
        assert all(version in wanted.specifier for version in versions), f"{wanted}: run `make constraints`"


def test_constraints_name_no_host_and_no_path():
    assert "/" not in TEXT
