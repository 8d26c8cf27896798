"""`account import`: a file of accounts in the forms in which people save it, and what a second run says."""

import pytest

from bankctl.batch.account_file import read_accounts
from bankctl.batch.reader import BatchInvalid
from bankctl.commands import account_import
from bankd.errors import Code, Exit, Refusal
from tests.client.fake_server import Answer, Refuse

CLEAN = "account,initial_balance\nJosé,1250.00\nMüller GmbH,12.50\nalice,0.00\n"
ACCOUNTS = [("José", 125000), ("Müller GmbH", 1250), ("alice", 0)]
CSV_FORMS = {
    "byte order mark": f"\ufeff{CLEAN}",
    "CRLF": CLEAN.replace("\n", "\r\n"),
    "semicolons and decimal commas": CLEAN.replace(",", ";").replace(".", ","),
    "sep line": f"sep=,\n{CLEAN}",
    "title and empty rows": f"Accounts of December,\n,\n{CLEAN},\n\n",
    "a title that is a column's name": f"Account,\n{CLEAN}",
    "column names in capitals": CLEAN.replace("account,initial_balance", "Account, Initial Balance "),
    "another order of columns": "".join(",".join(line.split(",")[::-1]) + "\n" for line in CLEAN.splitlines()),
    "no-break spaces": CLEAN.replace("alice", "alice\N{NO-BREAK SPACE}"),
}
JSON = (
    '{"account":"José","initial_balance":"125000"}\n{"account":"Müller GmbH","initial_balance":1250}\n'
    '{"account":"alice","initial_balance":0}\n'
)


def values(content, form="csv", **options):
    return [(row.account, row.initial_balance) for row in read_accounts(content, form, **options)]


@pytest.mark.parametrize("saved", CSV_FORMS.values(), ids=CSV_FORMS)
def test_a_file_means_the_same_however_it_was_saved(saved):
    assert values(saved.encode()) == values(saved.encode("utf-16")) == ACCOUNTS


def test_json_has_minor_units():
    assert values(JSON.encode(), "jsonl") == values(f"[{','.join(JSON.splitlines())}]".encode(), "jsonl") == ACCOUNTS
    assert values(CLEAN.encode("cp1252"), code_page="cp1252") == ACCOUNTS


def test_a_list_of_accounts_alone_opens_them_with_nothing():
    assert values(b"account\nbob\n=1+1\n'=1+2\n") == [("bob", 0), ("=1+1", 0), ("=1+2", 0)]


@pytest.mark.parametrize(("content", "form"), [(CLEAN, "csv"), (JSON, "jsonl")])
def test_accounts_open_with_nothing_if_their_balances_are_ignored(content, form):
    assert values(content.encode(), form, ignored=["initial_balance"]) == [(name, 0) for name, _ in ACCOUNTS]


@pytest.mark.parametrize(
    ("content", "form", "line", "sentence"),
    [
        ("account,balance\nbob,5\n", "csv", 1, "unknown column 'balance' (call the column with the opening balances"),
        ("account,initial_balance,city\nbob,5,x\n", "csv", 1, "unknown column 'city' (delete, or add --ignore city)"),
        ("name\nbob\n", "csv", 1, "the column names must say account: account missing"),
        ("bob,5\naccount,initial_balance\n", "csv", 1, "an account cannot stand above the column names"),
        ("account,initial_balance\nbob,-5\n", "csv", 2, "initial_balance: -5 is negative"),
        ('account,initial_balance\nbob,"1,250"\n', "csv", 2, "initial_balance: 1,250 is ambiguous"),
        ("account,initial_balance\nbob,1,250.00\n", "csv", 2, "3 fields, and 2 columns (a value that holds a comma"),
        ("account\n1.23457E+15\n", "csv", 2, "1.23457E+15 is a number that a spreadsheet has shortened"),
        ("account\n@opening\n", "csv", 2, "account: account '@opening' belongs to the system"),
        ("account,initial_balance\nbob,5\neve,\n", "csv", 3, "initial_balance: an amount is missing: write 0.00"),
        (
            "account,initial_balance\nbob,5\neve,6\nTotal,11\n",
            "csv",
            4,
            "account: 'Total' is the total of the other rows",
        ),
        ("account,initial_balance\n,5\n", "csv", 2, "account: an account is missing"),
        ("account\nbob\neve\nbob\n", "csv", 4, "account: 'bob' is already in line 2"),
        (
            '{"account":"bob","initial_balance":1.5}',
            "jsonl",
            1,
            "initial_balance: must be a whole number of minor units",
        ),
        ('{"name":"bob"}', "jsonl", 1, "unknown column 'name'"),
        ("[1]", "jsonl", 1, "this is not a JSON object with account"),
    ],
)
def test_a_row_that_is_wrong_is_named_before_anything_is_sent(content, form, line, sentence):
    with pytest.raises(BatchInvalid) as caught:
        read_accounts(content.encode(), form)
    [fault] = caught.value.faults
    assert (fault.line, fault.sentence[: len(sentence)]) == (line, sentence)


def test_a_second_run_opens_nothing_and_says_so(ask, server):
    file = b"account,initial_balance\nnew,5.00\nacct1,12.50\nother,0\n"
    first, second = (ask("account import - --format csv", stdin=file) for _ in range(2))
    assert first.lines == [
        "1  new  5.00  opened  index 3",
        "2  acct1  12.50  exists already, and was opened in another way",
        "3  other  0.00  opened  index 5",
    ]
    assert first.exit is second.exit is Exit.REFUSED
    assert second.lines[0] == "1  new  5.00  already opened  index 3"
    assert "3 rows: 2 already opened, 1 exists already" in second.err
    assert ask("balance new -o json").json["balance"] == "500"


def test_it_continues_after_a_failure(ask, server, monkeypatch):
    monkeypatch.setattr("bankctl.batch.tally.CHUNK_ROWS", 2)
    file = b"account\na\nb\nc\nd\n"
    server.script(
        Answer(), Answer(), Answer(), *[Refuse(Refusal(Code.PERMISSION_DENIED, "PERMISSION_DENIED", "no"))] * 2
    )
    ran = ask("account import - --format csv -o json", stdin=file)
    assert ran.exit is Exit.NOT_ALLOWED
    assert [row["status"] for row in ran.json["rows"]] == ["opened", "opened", "permission denied", "permission denied"]
    again = ask("account import - --format csv -o json", stdin=file)
    assert again.exit is Exit.OK
    assert [row["status"] for row in again.json["rows"]] == ["already opened", "already opened", "opened", "opened"]


def test_a_faulty_file_opens_nothing(ask, server):
    ran = ask("account import - --format csv", stdin=b"account\nnew\n@x\n")
    assert ran.exit is Exit.USAGE
    assert "-:3: account: account '@x' belongs to the system" in ran.err
    assert ask("account show new").exit is Exit.NOT_FOUND


def test_account_that_another_run_opens_meanwhile_is_already_opened(ask, monkeypatch):
    file = b"account,initial_balance\nann,1.00\n"
    [first] = ask("account import - --format csv -o json", stdin=file).json["rows"]
    monkeypatch.setattr(account_import.CommandContext, "last_index", lambda context: int(first["index"]) - 1)
    [second] = ask("account import - --format csv -o json", stdin=file).json["rows"]
    assert second == {**first, "status": "already opened", "repeated": True}
