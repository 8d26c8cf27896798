"""The file of callers: tokens, names, and every fault that it can have."""

import pytest

from bankd.errors import ConfigInvalid
from bankd.server.auth.callers import TOKEN_BYTES, hash_token, make_token, parse_callers
from bankd.server.auth.roles import Rights, Role

TOKEN = make_token(bytes(range(TOKEN_BYTES)))
GOOD = f"""
[web]
role = "teller"
accounts = ["fees"]
prefixes = ["shop-"]
token = "{hash_token(TOKEN)}"
[ops]  # has a certificate
role = "operator"
"""


def test_token_names_its_caller_and_what_it_may_do():
    callers = parse_callers(GOOD, "tokens.toml")
    web = callers.with_hash(hash_token(TOKEN))
    assert web is callers.by_name["web"]
    assert web.rights == Rights(Role.TELLER, frozenset({"fees"}), ("shop-",))
    assert callers.by_name["ops"].rights == Rights(Role.OPERATOR)


@pytest.mark.parametrize("token", ["", TOKEN[:-1], TOKEN + "A", TOKEN.lower(), hash_token(TOKEN), "\udcff", "é"])
def test_any_other_token_names_nobody(token):
    assert parse_callers(GOOD, "tokens.toml").with_hash(hash_token(token)) is None


def test_file_holds_no_token():
    assert TOKEN == "bank_AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8"
    assert TOKEN not in GOOD
    assert hash_token(TOKEN).startswith("sha256:")


FAULTS = [
    ("role = 'reader'", "f role: is not in the section of any caller (write [NAME] above it)"),
    ("[a]", "f [a] role: is missing or unknown (one of reader, teller, manager, operator, admin)"),
    ("[a]\nrole = ['admin']", "f [a] role: is missing or unknown (one of reader, teller, manager, operator, admin)"),
    ("['a b']\nrole = 'admin'", 'f [\'a b\']: is not a name (1 to 64 letters, digits, ".", "_", "-")'),
    ("[a]\nrole = 'teller'\naccounts = 'x'", 'f [a] accounts: is not a list of texts (as in ["shop"])'),
    ("[a]\nrole = 'teller'\nprefixes = ['']", 'f [a] prefixes: is not a list of texts (as in ["shop"])'),
    ("[a]\nrole = 'reader'\naccounts = ['x']", "f [a] accounts: is for tellers and managers only (remove it)"),
    ("[a]\nrole = 'admin'\ntoken = 'secret'", "f [a] token: is not a token hash (create one with bankd token add)"),
    (
        "[a]\nrole = 'admin'\ntokn = 'x'",
        "f [a] tokn: is not a known key "
        "(one of role, accounts, prefixes, read_prefixes, id_prefixes, target_prefixes, token, old_token)",
    ),
    *[
        (
            f"[a]\nrole = 'reader'\n{key} = {value}",
            f'f [a] {key}: is not a list of one or more texts (as in ["shop-"]; for no limit, leave it out)',
        )
        for key, value in (("read_prefixes", "[]"), ("read_prefixes", "'a:'"), ("id_prefixes", "[1]"))
    ],
    (
        "[a]\nrole = 'reader'\nread_prefixes = ['a:', '']",
        "f [a] read_prefixes: '' is not a prefix (1 to 128 bytes of UTF-8 without control characters)",
    ),
    (
        f"[a]\nrole = 'admin'\nid_prefixes = ['{'é' * 33}']",
        f"f [a] id_prefixes: '{'é' * 33}' is not a prefix (1 to 64 bytes of UTF-8 without control characters)",
    ),
    (
        "[a]\nrole = 'reader'\nread_prefixes = ['@']",
        "f [a] read_prefixes: '@' names accounts of the system, which belong to no tenant (leave it out)",
    ),
    (
        "[a]\nrole = 'operator'\nread_prefixes = ['a:']",
        "f [a] read_prefixes: cannot limit an operator, who may copy the whole bank (choose reader, teller or manager)",
    ),
]


@pytest.mark.parametrize(("text", "fault"), FAULTS)
def test_fault_is_named(text, fault):
    with pytest.raises(ConfigInvalid) as caught:
        parse_callers(text, "f")
    assert caught.value.faults == [fault]


def test_two_callers_cannot_share_a_token():
    with pytest.raises(ConfigInvalid, match=r"\[shop\]: has the token of web \(each caller needs its own\)"):
        parse_callers(f"{GOOD}[shop]\nrole = 'admin'\ntoken = '{hash_token(TOKEN)}'", "f")


def test_broken_file_is_one_fault():
    with pytest.raises(ConfigInvalid, match="the file cannot be read as TOML"):
        parse_callers("[a", "f")
