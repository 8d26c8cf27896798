"""`bankd token`: the file that it writes is the one that nodes read."""

import json
from pathlib import Path

import pytest

from bankd.auth.callers import hash_token, parse_callers
from bankd.auth.roles import Rights, Role
from bankd.cli import main
from bankd.types import AccountId

FILE = Path("tokens.toml")


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def test_new_token_is_printed_once_and_works(capsys):
    words = ["--role", "teller", "--account", 'a"b', "--account", "Zoë", "--prefix", "shop-"]
    assert main(["token", "add", "web", *words]) == 0
    token = capsys.readouterr().out.strip()
    text = FILE.read_text()
    caller = parse_callers(text, "").with_hash(hash_token(token))
    assert caller.rights == Rights(Role.TELLER, frozenset(map(AccountId, ['a"b', "Zoë"])), ("shop-",))
    assert token not in text


def test_new_manager_comes_with_its_two_dangers(capsys):
    assert main(["token", "add", "risk", "--role", "manager", "--prefix", "shop-"]) == 0
    notes = capsys.readouterr().err
    assert "can create money" in notes
    assert "bankctl cluster upgrade" in notes
    assert parse_callers(FILE.read_text(), "").by_name["risk"].rights == Rights(Role.MANAGER, prefixes=("shop-",))


def test_token_goes_to_a_new_file_that_only_its_owner_reads(capsys):
    words = ["--role", "reader", "--token-file", "web.token"]
    assert main(["token", "add", "web", *words]) == 0
    assert capsys.readouterr().out == ""
    token = Path("web.token").read_text()
    caller = parse_callers(FILE.read_text(), "").with_hash(hash_token(token.strip()))
    assert (caller is not None, Path("web.token").stat().st_mode & 0o777) == (True, 0o600)
    assert main(["token", "add", "other", *words]) == 2
    assert "[other]" not in FILE.read_text()
    assert Path("web.token").read_text() == token


def test_callers_are_listed_and_revoked_and_comments_stay(capsys):
    main(["token", "add", "web", "--role", "reader"])
    with FILE.open("a") as file:
        file.write("# by hand\n[ops]\nrole = 'operator'\n")
    main(["token", "add", "eu.shop", "--role", "teller", "--prefix", "eu-"])
    capsys.readouterr()
    assert main(["token", "list"]) == 0
    assert capsys.readouterr().out.splitlines() == [
        "web      reader    token",
        "ops      operator  certificate",
        "eu.shop  teller    token        eu-...",
    ]
    assert main(["token", "revoke", "eu.shop"]) == 0
    assert main(["token", "revoke", "ops"]) == 0
    capsys.readouterr()
    assert main(["token", "list", "-o", "json"]) == 0
    assert json.loads(capsys.readouterr().out) == [
        {"name": "web", "role": "reader", "accounts": [], "prefixes": [], "token": True}
    ]


def test_comment_above_the_next_caller_stays():
    main(["token", "add", "web", "--role", "reader"])
    ops = "# by hand\n[ops]\nrole = 'operator'\n"
    with FILE.open("a") as file:
        file.write(ops)
    assert main(["token", "revoke", "web"]) == 0
    assert FILE.read_text().endswith(ops)


REFUSED = [
    (["list"], "FILE_UNUSABLE: tokens.toml does not exist (bankd token add makes it; --file names another one)"),
    (["add", "web"], "USAGE: --role is missing: reader, teller, manager, operator or admin (see bankd token --help)"),
    (["add"], "USAGE: add needs the name of a caller (see bankd token --help)"),
    (["add", "a b", "--role", "admin"], 'USAGE: \'a b\' is not a name (1 to 64 letters, digits, ".", "_", "-")'),
    (
        ["add", "a", "--role", "admin", "--account", "x"],
        "USAGE: --account and --prefix are for tellers and managers (add --role teller)",
    ),
]


@pytest.mark.parametrize(("words", "sentence"), REFUSED)
def test_refusal_names_the_cause(capsys, words, sentence):
    assert main(["token", *words]) == 2
    assert capsys.readouterr() == ("", f"error: {sentence}\n")
    assert not FILE.exists()


def test_name_is_given_once(capsys):
    main(["token", "add", "web", "--role", "reader"])
    before = FILE.read_text()
    assert main(["token", "add", "web", "--role", "admin"]) == 2
    assert "tokens.toml has a caller web (choose another name, or revoke it first)" in capsys.readouterr().err
    assert FILE.read_text() == before
