"""Every benchmark can be imported. mypy does not read bench/, and other tests run only some of it."""

import importlib
import pkgutil

import pytest

import bench


@pytest.mark.slow
def test_every_module_of_the_benchmarks_can_be_imported():
    names = [module.name for module in pkgutil.walk_packages(bench.__path__, "bench.")]
    assert len(names) > 25
    for name in names:
        importlib.import_module(name)
