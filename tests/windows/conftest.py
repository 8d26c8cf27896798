"""These tests need a Python for Windows. `make test-windows` runs them under wine."""

import sys

import pytest

collect_ignore_glob = [] if sys.platform == "win32" else ["test_*.py"]


@pytest.fixture(autouse=True)
def in_a_users_folder(tmp_path, monkeypatch):
    """Its name has a space, and characters that no single code page has."""
    (folder := tmp_path / "Zoë 李").mkdir()
    monkeypatch.chdir(folder)
    monkeypatch.setenv("PYTHONIOENCODING", "utf-8")
    monkeypatch.setenv("BANKCTL_TIMEOUT", "120s")  # Under wine, its imports alone can take the usual 5 s.
