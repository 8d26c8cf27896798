"""Take the recipes from their pages, and deliver events to them as the outside world does."""

import re
from contextlib import ExitStack, contextmanager
from datetime import date
from types import SimpleNamespace
from typing import Any, NamedTuple
from unittest.mock import patch

from hypothesis import strategies as st

from bankd.errors import Code, OutcomeUnknown, Refusal, TransferRefused
from bankd.testing import open_memory_bank
from tests import ROOT
from tests.project.manual.examples import python_of

START = date(2027, 1, 1)
LOST = "lost"
REFUSED = "refused"

_TOP, *_PARTS = re.split(r"^## (.*)\n", (ROOT / "docs/recipes/payments.md").read_text(), flags=re.MULTILINE)
BEGINNING = python_of(_TOP)
SECTIONS = dict(zip(_PARTS[::2], _PARTS[1::2], strict=True))
SECTIONS["Card"] = (ROOT / "docs/recipes/cards.md").read_text()
SECTIONS["Meter an API"] = (ROOT / "docs/recipes/metering.md").read_text()
SECTIONS["Loan"] = (ROOT / "docs/recipes/loan.md").read_text()


def code_to_copy(title):
    """Return the first block of a recipe. The others are its examples."""
    return re.search(r"```python\n(.*?)```", SECTIONS[title], re.DOTALL)[1]


class LossyBank:
    """A client that loses one message, after `messages_left` others. Each write has a request and an answer."""

    def __init__(self, bank):
        self._bank = bank
        self.messages_left = None

    def __getattr__(self, name):
        found = getattr(self._bank, name)

        def write(*arguments, **options):
            assert options.get("tx_id") or options.get("request_id"), f"{name} has no id"
            self._pass_message()
            try:
                return found(*arguments, **options)
            finally:
                self._pass_message()

        return found if name.startswith(("get_", "iter_", "statement")) else write

    def _pass_message(self):
        if self.messages_left is not None:
            self.messages_left -= 1
            if self.messages_left == -1:
                raise OutcomeUnknown(Refusal(Code.UNKNOWN, "OUTCOME_UNKNOWN", "the test has lost a message"))


class Recipe(SimpleNamespace):
    """The names of a recipe. Its functions use `lossy`, and a test uses `bank`."""

    def attempt(self, lost_message, function, *arguments, **options):
        """Call a function while one of its messages is lost. Return its result, LOST or REFUSED."""
        self.lossy.messages_left = lost_message
        try:
            return function(*arguments, **options)
        except OutcomeUnknown:
            return LOST
        except TransferRefused:
            return REFUSED
        finally:
            self.lossy.messages_left = None

    def retried(self, lost_message, function, *arguments, **options):
        """Make an attempt, and repeat it at once if its outcome is unknown."""
        result = self.attempt(lost_message, function, *arguments, **options)
        return self.attempt(None, function, *arguments, **options) if result == LOST else result


@contextmanager
def copied(title, bank=None):
    """Run the beginning of the page and a recipe without its examples, by default in a new bank with a still clock."""
    with ExitStack() as stack:
        bank = bank or stack.enter_context(open_memory_bank(start=START, seed=1))
        with patch("bankd.open_bank", lambda _: bank):
            exec(BEGINNING + code_to_copy(title), names := {})
        recipe = Recipe(**names, lossy=LossyBank(bank))
        names["bank"] = recipe.lossy
        yield recipe


class Delivery(NamedTuple):
    event_id: int
    event: Any
    lost_message: int | None  # 0 is the request of the first write, 1 is its answer, and so on


@st.composite
def deliveries(draw, events, writes_max=1):
    """Deliver each of a list of events up to three times, in any order. An event's last delivery loses nothing."""
    events = draw(events)
    order = draw(st.permutations([id_ for id_ in range(len(events)) for _ in range(draw(st.integers(1, 3)))]))
    losses = st.none() | st.integers(0, 2 * writes_max - 1)
    return [
        Delivery(id_, events[id_], draw(losses) if id_ in order[at + 1 :] else None) for at, id_ in enumerate(order)
    ]


def several(*events):
    return st.lists(st.one_of(*events), min_size=4, max_size=12)


def event(kind, *fields):
    return st.tuples(st.just(kind), *fields)


def money_in(bank):
    return {account.account: (account.balance, account.held) for account in bank.iter_accounts()}
