"""The examples print what their comments say, and move money once wherever their program crashes."""

import tempfile
from contextlib import ExitStack, suppress

import pytest

from tests.project.manual.examples import python_of, run_checked
from tests.project.recipes.page import BEGINNING, SECTIONS, money_in

RECIPES = {title: python_of(text) for title, text in SECTIONS.items()}


class Crash(BaseException):
    """No recipe can catch it."""


class CrashingBank:
    """Ends the program after each write that the bank has not seen before, so that its first answer is never read."""

    def __init__(self, bank):
        self._bank = bank
        self.ids = set()

    def __getattr__(self, name):
        def call(*arguments, **options):
            write_id = options.get("tx_id") or options.get("request_id")
            assert write_id or name.startswith(("get_", "iter_", "statement")), f"{name} has no id"
            try:
                return getattr(self._bank, name)(*arguments, **options)
            finally:
                if write_id and write_id not in self.ids:
                    self.ids.add(write_id)
                    raise Crash

        return call


@pytest.fixture
def begin(tmp_path, monkeypatch):
    """Return a function that runs the beginning of the page in a new folder, and returns its names."""

    def begin():
        monkeypatch.chdir(tempfile.mkdtemp(dir=tmp_path))
        exec(BEGINNING, names := {})
        stack.callback(names["bank"].close)
        return names

    with ExitStack() as stack:
        yield begin


@pytest.mark.slow
@pytest.mark.parametrize("title", RECIPES)
@pytest.mark.usefixtures("age")
def test_recipe_ends_with_the_same_money_if_it_crashes_after_every_write(title, begin, capsys):
    calm = begin()
    run_checked(RECIPES[title], calm, capsys)

    crashing = begin()
    bank = crashing["bank"]
    crashing["bank"] = CrashingBank(bank)
    for _ in range(20):
        with suppress(Crash):
            exec(RECIPES[title], crashing)
            break
    assert 2 < len(crashing["bank"].ids) < 20
    assert money_in(bank) == money_in(calm["bank"])
