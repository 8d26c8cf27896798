"""Make the banks of a test old, so that nearly all of their rows are in history files.

A real bank writes its first file after 262,144 rows, which no ordinary test reaches. A test that uses the fixture `age`
runs twice, with young banks and with old ones. A fixture of a wider scope starts its nodes within `aged()`.
"""

import os
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.ages.site.small_files import FILE_ROWS_VARIABLE, use_small_files

AGES = ["young", pytest.param("old", marks=pytest.mark.seeds)]


@contextmanager
def aged(age="old", file_rows=2):
    """Let all nodes that start within the block have this age, in this process and in its children."""
    with pytest.MonkeyPatch.context() as patch:
        if age == "old":
            use_small_files(file_rows, patch.setattr)
            patch.setenv(FILE_ROWS_VARIABLE, str(file_rows))
            patch.setenv("PYTHONPATH", str(Path(__file__).with_name("site")), prepend=os.pathsep)
        yield
