"""After a write without an answer there is one safe step: send it again with the same id.

A program that reads instead finds nothing while the write is on its way, pays under a new id, and has paid twice. So no
docstring, comment, message or page may offer a read as the way to learn such an outcome.
"""

import inspect
import os
import re
from pathlib import Path

import pytest

from bankd.client import BankClient
from tests import ROOT

PLACES = ("bankd", "bankctl", "clients", "docs", "examples", "proto")
SUFFIXES = (".py", ".md", ".proto", ".ts", ".go", ".java", ".rs", ".html")
# The simulator's checkers do read outcomes, and their page says how. The reference of bankctl is made from its help.
SKIPPED = {"node_modules", "dist", "build", "target", "pb", "simulator", "testing.md", "bankctl.md"}

NO_ANSWER = (r"outcome[\s_]*(?:is\s+|of each [\w\s]{,40})?unknown", "perhaps paid", "cancelled write")
OFFERS_A_READ = re.compile(
    r"\b(?:ask|asks|check|look up)\b:? (?:with |for )?`?"
    r"(?:get_?trans|bankctl status|(?:its|the|their) (?:status|outcome)|it\b|or retries|the id|a newer program)"
)
NEARBY_CHARS = 240


def offers_of_a_read(text):
    text = text.lower()
    starts = [found.start() for pattern in NO_ANSWER for found in re.finditer(pattern, text)]
    nearby = [" ".join(text[start : start + NEARBY_CHARS].split()) for start in starts]
    return [passage for passage in nearby if OFFERS_A_READ.search(passage)]


def texts():
    for place in PLACES:
        for folder, subfolders, files in os.walk(ROOT / place):
            subfolders[:] = set(subfolders) - SKIPPED
            yield from [Path(folder, name) for name in set(files) - SKIPPED if name.endswith(SUFFIXES)]
    yield ROOT / "README.md"


def test_no_text_offers_a_read_after_an_unknown_outcome():
    found = {str(path): offers for path in texts() if (offers := offers_of_a_read(path.read_text(encoding="utf-8")))}
    assert found == {}


@pytest.mark.parametrize(
    "advice",
    [
        "class OutcomeUnknown: A write was sent. Ask `get_transfer_status(tx_id)`, or send it again.",
        "outcome unknown, ask GetTransaction with the same id",
        "outcome unknown: call again with the same id, or ask for it",
        "its outcome is unknown (ask: bankctl status t1)",
        "A cancelled write may still take effect. You can\n  ask for its status later.",
    ],
)
def test_such_advice_is_found(advice):
    assert offers_of_a_read(advice)


@pytest.mark.parametrize("read", [BankClient.get_transfer_status, BankClient.get_transaction, BankClient.get_hold])
def test_each_read_by_id_says_that_none_proves_nothing(read):
    assert "None proves nothing" in inspect.getdoc(read)
