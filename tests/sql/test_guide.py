"""The program of docs/guide/database.md runs as it stands."""

import pytest

from tests import ROOT
from tests.project.manual.examples import python_of, run_checked

GUIDE = (ROOT / "docs/guide/database.md").read_text()


@pytest.mark.slow
def test_repeated_sale_neither_pays_nor_takes_the_item_from_its_next_owner(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    for code in (python_of(GUIDE), python_of(GUIDE).replace("# 70", "# 115")):
        names = {"__name__": __name__}
        try:
            run_checked(code, names, capsys)
        finally:
            names["bank"].close()
            names["engine"].dispose()
