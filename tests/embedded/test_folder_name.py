"""Names that were meant as something else than a new folder."""

import os

import pytest

from bankd.embedded import open_bank, open_bank_async
from bankd.embedded.folder_name import folder_of

SLIPS = {
    '"bank://db:7401"': "quotes",
    "'bank://db:7401/main'": "quotes",
    "\u201cbank://db\u201d": "quotes",
    "<bank://db>": "brackets",
    '"/var/lib/bank"': "quotes",
    '":memory:"': "quotes",
    '""': "quotes",
    " ": "a space",
    "my-bank\r": "invisible",
    " my-bank": "a space",
    "\ufeffbank://db": "invisible",
    "bank ://db": "scheme",
    "BANK=bank://db": "scheme",
    "jdbc:bank://db": "scheme",
    "b://db": "scheme",
    "app/bank://db": "scheme",
    "bank//db": "is not the bank://",
    "Bank;//db": "is not the bank://",
    "bank:\\\\db": "is not the bank://",
    "bnak//db:7401": "an address",
    "//db:7401": "an address",
    "h1:7401,h2:7401/main?ca=ca.pem": "an address",
    "10.0.0.5": "a URL such as bank://10.0.0.5",
    ":memory:test": "only ':memory:' alone",
    "file::memory:?cache=shared": "only ':memory:' alone",
    "file:test?mode=memory": "only ':memory:' alone",
    "BANK=my-bank": "assignment",
    "$BANK": "not expanded",
    "data/${STAGE}/bank": "not expanded",
    "$(BANK)": "not expanded",
    "%BANK%": "not expanded",
    "%(here)s/bank": "not expanded",
    "{{ bank_url }}": "not expanded",
    "{data}/bank": "not expanded",
    "~no-such-user/bank": "not expanded",
    "None/bank": "missing value",
}


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def test_slip_is_named():
    for name, words in SLIPS.items():
        with pytest.raises(ValueError, match=words):
            folder_of(name)


@pytest.mark.parametrize("shared", [False, True])
@pytest.mark.parametrize("opening", [open_bank, open_bank_async])
def test_slip_makes_nothing(opening, shared):
    with pytest.raises(ValueError, match="no new bank was made"):
        opening("${BANK}", shared=shared)
    assert os.listdir() == []


def test_ordinary_names_are_taken(tmp_path):
    names = ["bank", "my bank", "james'", "bank:eu", "at/2026-11-01T10:30:00", "a/tenant:1234", "a//b", "5$", "100%"]
    for name in [*names, "year=2026/bank", "./:memory", "./:memory:", "caf\udce9"]:
        assert folder_of(name) == tmp_path / name


def test_folder_that_exists_may_have_any_name_and_so_may_its_parents(tmp_path):
    for name in ("$BANK", '"bank://db:7401"', "db:7401", " "):
        os.makedirs(name)
        assert folder_of(name) == tmp_path / name
    assert folder_of("$BANK/new") == tmp_path / "$BANK" / "new"


def test_bank_under_an_odd_name_opens(folder):
    folder.rename('"my-bank"')
    with open_bank('"my-bank"') as bank:
        assert bank.get_balance("ann").balance == 100


def test_message_leaves_out_the_rest_of_a_url():
    with pytest.raises(ValueError, match="quotes") as raised:
        folder_of('"bank://ann:s3cret@db:7401"')
    assert "s3cret" not in str(raised.value)
