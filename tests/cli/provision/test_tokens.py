"""`bankd token`: the file that it writes is the one that nodes read."""

import json
from pathlib import Path

import pytest

from bankd.cli.main import main
from bankd.server.auth.callers import hash_token, parse_callers
from bankd.server.auth.roles import Rights, Role
from bankd.types import AccountId

FILE = Path("tokens.toml")


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def test_new_token_is_printed_once_and_works(capsys):
    words = ["--role", "teller", "--account", 'a"b', "--account", "Zoë", "--prefix", "shop-", "--read-all"]
    assert main(["token", "add", "web", *words]) == 0
    token = capsys.readouterr().out.strip()
    text = FILE.read_text()
    caller = parse_callers(text, "").with_hash(hash_token(token))
    assert caller.rights == Rights(Role.TELLER, frozenset(map(AccountId, ['a"b', "Zoë"])), ("shop-",))
    assert token not in text


def test_teller_without_accounts_has_a_warning(capsys):
    assert main(["token", "add", "web", "--role", "teller"]) == 0
    assert "warning: web has no accounts" in capsys.readouterr().err


def test_new_manager_comes_with_a_warning(capsys):
    assert main(["token", "add", "risk", "--role", "manager", "--prefix", "shop-", "--read-all"]) == 0
    notes = capsys.readouterr().err
    assert "can create money" in notes
    assert parse_callers(FILE.read_text(), "").by_name["risk"].rights == Rights(Role.MANAGER, prefixes=("shop-",))


def test_tenant_is_added_and_listed_with_its_prefixes(capsys):
    assert (
        main(
            [
                "token",
                "add",
                "a",
                "--role",
                "teller",
                "--prefix",
                "a:",
                "--read-prefix",
                "a:",
                "--read-prefix",
                "b:",
                "--id-prefix",
                "a-",
            ]
        )
        == 0
    )
    rights = parse_callers(FILE.read_text(), "").by_name["a"].rights
    assert rights == Rights(Role.TELLER, prefixes=("a:",), read_prefixes=("a:", "b:"), id_prefixes=("a-",))
    assert capsys.readouterr().err.count("note:") == 1  # on --target-prefix
    assert main(["token", "list"]) == 0
    assert capsys.readouterr().out == "a  teller    token        a:...; sees only a:..., b:...; ids a-...\n"
    assert main(["token", "list", "-o", "json"]) == 0
    [listed] = json.loads(capsys.readouterr().out)
    assert (listed["read_prefixes"], listed["id_prefixes"]) == (["a:", "b:"], ["a-"])


@pytest.mark.parametrize(
    ("words", "note"),
    [
        ("teller --prefix b- --read-prefix b: --id-prefix b-", "it may pay from b- outside its read prefixes"),
        ("teller --account @opening --read-prefix b: --id-prefix b-", "infer any balance"),
        ("manager --prefix b: --read-prefix b: --id-prefix b-", "infer any balance"),
        ("teller --prefix b: --read-prefix b:", "without --id-prefix"),
        ("teller --prefix b: --read-prefix b:", "without --target-prefix"),
        ("reader --read-prefix shop:eu:", "--read-prefix 'shop:eu:' overlaps 'shop:' of first"),
        ("teller --id-prefix s-", "--id-prefix 's-' overlaps 's-1-' of first"),
    ],
)
def test_limits_of_a_tenant_that_leave_a_gap_come_with_a_note(capsys, words, note):
    main(["token", "add", "first", "--role", "reader", "--read-prefix", "shop:", "--id-prefix", "s-1-"])
    assert note not in capsys.readouterr().err
    assert main(["token", "add", "second", "--role", *words.split()]) == 0
    assert note in capsys.readouterr().err


@pytest.mark.parametrize(
    "words",
    [
        "admin --read-prefix=a:",
        "reader --read-prefix=",
        "reader --read-prefix=@o:",
        "teller --id-prefix=\udcff",
        "admin --target-prefix=a:",
        "reader --target-prefix=a:",
        "teller --target-prefix=",
        "teller --target-prefix=@",
    ],
)
def test_prefix_that_cannot_work_is_refused(capsys, words):
    assert main(["token", "add", "a", "--role", *words.split()]) == 2
    assert words.split()[1].partition("=")[0] in capsys.readouterr().err
    assert not FILE.exists()


def rights_of(name):
    return parse_callers(FILE.read_text(), "").by_name[name].rights


@pytest.mark.parametrize(("way", "readable"), [("--read-prefix a: --read-prefix b:", ("a:", "b:")), ("--read-all", ())])
def test_caller_with_a_prefix_must_say_what_it_reads(capsys, way, readable):
    words = ["token", "add", "a", "--role", "teller", "--prefix", "a:", "--prefix", "b:"]
    assert (main(words), FILE.exists()) == (2, False)
    assert way in " ".join(capsys.readouterr().err.split())
    assert main([*words, *way.split()]) == 0
    assert rights_of("a") == Rights(Role.TELLER, prefixes=("a:", "b:"), read_prefixes=readable)


def test_read_prefix_and_read_all_contradict_each_other():
    words = "token add a --role reader --read-prefix a: --read-all"
    assert (main(words.split()), FILE.exists()) == (2, False)


@pytest.mark.parametrize("flag", ["--read-all --prefix", "--read-prefix", "--id-prefix", "--target-prefix"])
@pytest.mark.parametrize("prefix", ["shop", "shop1", "café", "cafe\u0301", "店"])
def test_prefix_must_end_in_a_separator(capsys, flag, prefix):
    words = ["token", "add", "a", "--role", "teller", *flag.split()]
    assert (main([*words, prefix]), FILE.exists()) == (2, False)
    assert "ends in a letter or a digit" in " ".join(capsys.readouterr().err.split())
    assert main([*words, f"{prefix}:"]) == 0


def test_existing_caller_keeps_its_rights_whatever_its_prefixes():
    prefixes = "prefixes = ['shop1']\nid_prefixes = ['s1']\ntarget_prefixes = ['fees']"
    FILE.write_text(f"[old]\nrole = 'teller'\n{prefixes}\ntoken = '{hash_token('old')}'\n")
    for words in ("add new --role reader", "rotate old", "rotate old --finish", "revoke new"):
        assert main(["token", *words.split()]) == 0
        assert rights_of("old") == Rights(
            Role.TELLER, prefixes=("shop1",), id_prefixes=("s1",), target_prefixes=("fees",)
        )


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
    main(["token", "add", "eu.shop", "--role", "teller", "--prefix", "eu-", "--read-all"])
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
    (["add", "web"], "USAGE: --role ROLE is required (see bankd token add --help)"),
    (["add"], "USAGE: token add needs NAME (see bankd token add --help)"),
    (["add", "a b", "--role", "admin"], 'USAGE: \'a b\' is not a name (1 to 64 letters, digits, ".", "_", "-")'),
    (
        ["add", "a", "--role", "admin", "--account", "x"],
        "USAGE: --account and --prefix are for tellers and managers (change --role to teller)",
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
    assert "tokens.toml has a caller web (choose another name, or edit its entry)" in capsys.readouterr().err
    assert FILE.read_text() == before


def test_target_prefixes_are_written_and_listed(capsys):
    words = "token add a --role teller --prefix a: --read-all --target-prefix bank: --target-prefix fees:"
    assert main(words.split()) == 0
    assert parse_callers(FILE.read_text(), "").by_name["a"].rights.target_prefixes == ("bank:", "fees:")
    notes = capsys.readouterr().err
    assert "its own accounts a: are outside its target prefixes" in notes
    assert main(["token", "list"]) == 0
    assert capsys.readouterr().out == "a  teller    token        a:...; pays only bank:..., fees:...\n"


def names_of(*tokens):
    callers = parse_callers(FILE.read_text(), "")
    return [getattr(callers.with_hash(hash_token(token)), "name", None) for token in tokens]


@pytest.mark.parametrize("end", ["", "  # by hand\r\n\r\n[other]\r\nrole = 'admin'\r\n"])
def test_old_token_works_until_the_rotation_is_finished(capsys, end):
    FILE.write_text(f"[web]\nrole = 'reader'\n  token='{hash_token('old')}'{end}")
    assert main(["token", "rotate", "web"]) == 0
    new = capsys.readouterr().out.strip()
    assert main(["token", "rotate", "web"]) == main(["token", "revoke", "web", "--finish"]) == 2
    assert names_of("old", new) == ["web", "web"]
    assert main(["token", "list"]) == 0
    assert "two tokens" in capsys.readouterr().out
    for _ in range(2):
        assert main(["token", "rotate", "web", "--finish"]) == 0
        assert names_of("old", new) == [None, "web"]
    assert FILE.read_text().rstrip().endswith(end.replace("\r", "").rstrip())
    assert "old_token" not in FILE.read_text(), "older nodes read the file again"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "has no caller web"),
        ("[web]\nrole = 'reader'", "has a certificate"),
        ("web = {role = 'reader', token = HASH}", "written by hand"),
        ("[web]\nrole = 'reader'\nold_token = HASH", "is set, but token is not"),
        ("[web]\nrole = 'reader'\ntoken = HASH\nold_token = 'plain'", "is not a token hash"),
        (f"[web]\nrole='reader'\ntoken=HASH\n[b]\nrole='admin'\ntoken='{hash_token('b')}'\nold_token=HASH", "its own"),
        ("[web]\nrole = 'reader'\ntoken = HASH", "in-use.token"),
    ],
)
def test_rotation_that_fails_changes_nothing(capsys, text, message):
    FILE.write_text(text := text.replace("HASH", repr(hash_token("old"))))
    Path("in-use.token").write_text("old")
    assert main(["token", "rotate", "web", "--token-file", "in-use.token"]) != 0
    assert message in capsys.readouterr().err
    assert (FILE.read_text(), Path("in-use.token").read_text()) == (text, "old")


def test_name_of_a_revoked_certificate_gets_no_rights_again(capsys):
    for words in "add shop --no-token", "add web", "add last":
        assert main(["token", *words.split(), "--role", "reader"]) == 0
    for name in "shop", "web", "last":
        assert main(["token", "revoke", name]) == 0
    assert [main(["token", "add", name, "--role", "reader"]) for name in ("web", "sho", "shop")] == [0, 0, 2]
    assert "delete the line '# revoked certificate: shop'" in capsys.readouterr().err
    FILE.write_text(FILE.read_text().replace("# revoked certificate: shop", ""))
    assert main(["token", "add", "shop", "--role", "reader"]) == 0
