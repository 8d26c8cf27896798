"""`account import`: a file of accounts in the forms in which people save it, and what a second run says."""

from hashlib import sha256
from unittest.mock import Mock

import pytest

from bankctl.accounts import importing as account_import
from bankctl.batch.account_file import read_accounts
from bankctl.tables.layout import FileInvalid, Naming
from bankctl.tables.table import Source
from bankd.client import NO_CEILING, NO_FLOOR, DryRunResult, SyncBankClient, legs
from bankd.errors import Code, Exit, NotAllowed, Refusal
from bankd.server.auth.roles import PERMISSION_DENIED
from bankd.types import DEFAULT_CURRENCY, Currency
from tests.bankctl.harness import bankctl
from tests.client.fake_server import Answer, FakeServer, Refuse

pytestmark = pytest.mark.slow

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
    "scientific notation": CLEAN.replace("1250.00", "1.25000E+03").replace(",0.00", ",0E-02"),
    "no-break spaces": CLEAN.replace("alice", "alice\N{NO-BREAK SPACE}"),
}
JSON = (
    '{"account":"José","initial_balance":"125000"}\n{"account":"Müller GmbH","initial_balance":1250}\n'
    '{"account":"alice","initial_balance":0}\n'
)


def values(content, form="csv", ignored=(), encoding=None):
    return [
        (row.account, row.initial_balance) for row in read_accounts(Source(content, form, Naming(ignored), encoding))
    ]


@pytest.mark.parametrize("saved", CSV_FORMS.values(), ids=CSV_FORMS)
def test_a_file_means_the_same_however_it_was_saved(saved):
    assert values(saved.encode()) == values(saved.encode("utf-16")) == ACCOUNTS


def test_json_has_minor_units():
    assert values(JSON.encode(), "jsonl") == values(f"[{','.join(JSON.splitlines())}]".encode(), "jsonl") == ACCOUNTS
    assert values(CLEAN.encode("cp1252"), encoding="cp1252") == ACCOUNTS


def test_a_list_of_accounts_alone_opens_them_with_nothing():
    assert values(b"account\nbob\n=1+1\n'=1+2\n") == [("bob", 0), ("=1+1", 0), ("=1+2", 0)]


@pytest.mark.parametrize(
    ("cell", "name"), [('="00777"', "00777"), ('"=""00777"""', "00777"), ('\'="00777"', '="00777"')]
)
def test_formula_that_keeps_the_zeros_of_a_name_is_that_name_unless_it_is_marked_as_text(cell, name):
    assert values(f"account\n{cell}\n".encode()) == [(name, 0)]


def test_account_that_is_called_by_such_a_formula_is_not_opened_a_second_time(ask, server):
    server.bank.open_account('="00777"', 25_00)
    ran = ask("account import - --format csv", stdin=b'account\n="00777"\n')
    assert (ran.exit, "may have opened '00777' as '=\"00777\"'" in ran.err) == (Exit.USAGE, True)


def test_payment_to_such_a_formula_goes_to_the_name_under_the_id_that_the_formula_had(ask, server):
    def row_for(cell):
        file = f"from,to,amount\nacct1,{cell},1.00\n".encode()
        [row] = ask("batch - --format csv --dry-run --batch-id pay -o json", stdin=file).json["rows"]
        return row["to"], row["tx_id"]

    server.bank.open_account("00777", 0)
    assert row_for('="00777"') == ("00777", row_for('\'="00777"')[1])


@pytest.mark.parametrize(("content", "form"), [(CLEAN, "csv"), (JSON, "jsonl")])
def test_accounts_open_with_nothing_if_their_balances_are_ignored(content, form):
    assert values(content.encode(), form, ignored=["initial_balance"]) == [(name, 0) for name, _ in ACCOUNTS]


@pytest.mark.parametrize(
    ("content", "form", "line", "sentence"),
    [
        ("account,balance\nbob,5\n", "csv", 1, "unknown column 'balance' (call the column with the opening balances"),
        ("account,initial_balance,city\nbob,5,x\n", "csv", 1, "unknown column 'city' (delete, or add --ignore city)"),
        ("name\nbob\n", "csv", 1, "the column names must say account: account missing"),
        ("bob,5\naccount,initial_balance\n", "csv", 1, "a second row of headings or an account cannot stand above"),
        ("account\nbob\naccount\neve\n", "csv", 3, "this row repeats the column names (delete it)"),
        ("account,initial_balance\nbob,-5\n", "csv", 2, "initial_balance: -5 is negative"),
        ('account,initial_balance\nbob,"1,250"\n', "csv", 2, "initial_balance: 1,250 is ambiguous"),
        (
            "account,initial_balance\nbob,1,250.00\n",
            "csv",
            2,
            "the row has 3 fields, but the header has 2 columns (a value that holds a comma",
        ),
        ("account\n1.23457E+15\n", "csv", 2, "1.23457E+15 is a number that a spreadsheet has shortened"),
        ("account\n@opening\n", "csv", 2, "account: account '@opening' belongs to the system"),
        ("account,initial_balance\nbob,5\neve,\n", "csv", 3, "initial_balance: an amount is missing: write 0.00"),
        ("account,initial_balance\n,5\n", "csv", 2, "account: an account is missing (if this row is a total"),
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
    with pytest.raises(FileInvalid) as caught:
        read_accounts(Source(content.encode(), form))
    [fault] = caught.value.faults
    assert (fault.line, fault.sentence[: len(sentence)]) == (line, sentence)


def test_a_second_run_opens_nothing_and_says_so(ask, server):
    file = b"account,initial_balance\nnew,5.00\nacct1,12.50\nother,0\n"
    first, second = (ask("account import - --format csv --expect-total any", stdin=file) for _ in range(2))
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


@pytest.mark.parametrize("flag", ["", "--dry-run"])
@pytest.mark.parametrize(
    ("balance", "cause"),
    [("25.00", "may not give opening balances, which needs the account @opening"), ("0", "may not open these")],
)
def test_denied_import_names_the_cause_and_advises_no_repeat(ask, monkeypatch, balance, cause, flag):
    denied = NotAllowed(PERMISSION_DENIED)
    monkeypatch.setattr(SyncBankClient, "create_accounts", lambda *_, **__: [denied])
    monkeypatch.setattr(SyncBankClient, "dry_run", Mock(side_effect=denied))  # as for a tenant
    ran = ask(f"{IMPORT} {flag}", stdin=f"account,initial_balance\nann,{balance}\n".encode())
    assert (ran.exit, cause in ran.err, "again" in ran.err) == (Exit.NOT_ALLOWED, True, False), ran.err


def test_a_faulty_file_opens_nothing(ask, server):
    ran = ask("account import - --format csv", stdin=b"account\nnew\n@x\n")
    assert ran.exit is Exit.USAGE
    assert "-:3: account: account '@x' belongs to the system" in ran.err
    assert ask("account show new").exit is Exit.NOT_FOUND


def test_account_that_another_run_opens_meanwhile_is_already_opened(ask, monkeypatch):
    file = b"account,initial_balance\nann,1.00\n"
    [first] = ask("account import - --format csv --expect-total any -o json", stdin=file).json["rows"]
    monkeypatch.setattr(account_import.CommandContext, "last_index", lambda context: int(first["index"]) - 1)
    [second] = ask("account import - --format csv --expect-total any -o json", stdin=file).json["rows"]
    assert second == {**first, "status": "already opened", "repeated": True}


# Currencies and settings

IMPORT = "account import - --format csv --expect-total any"
SHOP = b"""account,initial_balance,currency,floor,ceiling,state,labels
ext:yen,,JPY,none,,,
ann:yen,,jpy,-500,10000,No Debits,"tier=gold,region=eu"
dinar,0,KWD,-1.2500,,,
ben,12.50,,-5.00,none,frozen,tier=gold
plain,1.00,,0,,open,
"""


@pytest.fixture
def bank(server):
    with SyncBankClient(server.address) as bank:
        bank.submit([legs.currency("JPY", exponent=0), legs.currency("KWD", exponent=3)])
        yield bank


def accounts_of(bank):
    return {
        one.account: (one.balance, one.currency, one.floor, one.ceiling, one.state, dict(one.labels))
        for one in bank.iter_accounts()
        if not one.account.startswith("acct")
    }


def statuses(ran):
    return [row["status"] for row in ran.json["rows"]]


def test_accounts_get_their_currencies_and_settings_and_a_second_run_changes_nothing(ask, server, bank):
    assert ask(IMPORT, stdin=SHOP).lines[:2] == [
        "1  ext:yen  0 JPY  opened  index 6",
        "2  ann:yen  0 JPY  opened  index 6",
    ]
    assert accounts_of(bank) == {
        "ext:yen": (0, "JPY", NO_FLOOR, NO_CEILING, "open", {}),
        "ann:yen": (0, "JPY", -500, 10000, "no-debits", {"tier": "gold", "region": "eu"}),
        "dinar": (0, "KWD", -1250, NO_CEILING, "open", {}),
        "ben": (1250, "", -500, NO_CEILING, "frozen", {"tier": "gold"}),
        "plain": (100, "", 0, NO_CEILING, "open", {}),
    }
    counts = server.bank.ledger.transfer_count, server.bank.ledger.request_count
    as_json = b"""{"account":"ext:yen","currency":"JPY","floor":"none","ceiling":null,"labels":{}}
    {"account":"ben","initial_balance":1250,"floor":"-500","state":"frozen","labels":{"tier":"gold"}}"""
    for form, file in (("csv", SHOP), ("jsonl", as_json), ("csv", b"account,initial_balance\nplain,1\n")):
        again = ask(f"account import - --format {form} --expect-total any -o json", stdin=file)
        assert (again.exit, set(statuses(again))) == (Exit.OK, {"already opened"})
    assert (server.bank.ledger.transfer_count, server.bank.ledger.request_count) == counts


def test_ids_never_change():
    files = (b"account,initial_balance\nann,1\n", b"account,floor,labels\nann,none,a=b\n")
    rows = (b"ann\x00100", b"ann\x000\x00\x00-9223372036854775808\x009223372036854775807\x00open\x00a\x1fb")
    ids = [read_accounts(Source(file, "csv"))[0].request_id for file in files]
    assert ids == [f"import-{sha256(row).hexdigest()[:32]}" for row in rows]


@pytest.mark.parametrize("flag", ["", "--dry-run"])
def test_an_account_with_other_settings_is_reported_and_not_changed(ask, bank, flag):
    ask(IMPORT, stdin=SHOP)
    bank.update_account("ben", state="open")
    before = accounts_of(bank)
    edited = SHOP.replace(b"-500,10000", b"-600,20000").replace(b"plain,1.00,,0", b"plain,1.00,,-1")
    ran = ask(f"{IMPORT} {flag}", stdin=edited)
    assert [line.split("  ")[3] for line in ran.lines[-5:]] == [
        "already opened",
        "exists already with other settings (floor, ceiling)",
        "already opened",
        "already opened but changed since (state)",
        "exists already with other settings (floor)",
    ]
    assert (ran.exit, accounts_of(bank)) == (Exit.REFUSED, before)


@pytest.mark.parametrize(
    ("by_hand", "status", "floor"),
    [(None, "given its settings", -500), (-7, "already opened but changed since", -7)],
)
def test_a_run_that_ends_between_balance_and_settings_is_completed_unless_the_account_was_updated(
    ask, server, bank, by_hand, status, floor
):
    file = b"account,initial_balance,floor\nben,12.50,-5.00\n"
    server.script(*[Answer()] * 5, Refuse(Refusal(Code.PERMISSION_DENIED, "PERMISSION_DENIED", "no")))
    cut = ask(f"{IMPORT} -o json", stdin=file)
    assert (cut.exit, statuses(cut)) == (Exit.NOT_ALLOWED, ["opened without its settings: permission denied"])
    if by_hand:
        bank.update_account("ben", floor=by_hand)
    assert statuses(ask(f"{IMPORT} -o json", stdin=file)) == [status]
    assert accounts_of(bank)["ben"][:3] == (1250, "", floor)


def test_nothing_is_opened_if_its_settings_could_not_follow(ask, server, bank, monkeypatch):
    file = b"account,initial_balance,floor\nann,1.00,\nben,12.50,-5.00\n"
    with monkeypatch.context() as patch:
        patch.setattr(SyncBankClient, "dry_run", lambda *_, **__: DryRunResult((), 1, 1, denied=True))
        assert ask(IMPORT, stdin=file).exit is Exit.NOT_ALLOWED
    assert server.bank.ledger.account_count == 2


def test_a_dry_run_says_what_the_import_then_says(ask, server, bank, monkeypatch):
    monkeypatch.setattr("bankctl.batch.tally.CHUNK_ROWS", 2)
    rich = "50000000000000000.00,,,,,\n"  # @opening can pay only one of them
    file = SHOP + f"rich,{rich}acct1,12.50,,,,,\nacct2,,JPY,,,,\nricher,{rich}".encode()
    digest = server.bank.ledger.digest
    dry = ask(f"{IMPORT} --dry-run -o json", stdin=file)
    assert (dry.json["dry_run"], server.bank.ledger.digest) == (True, digest)
    real = ask(f"{IMPORT} -o json", stdin=file)
    assert statuses(dry)[5:] == [
        "would be opened",
        "exists already, and was opened in another way",
        "exists already with other settings",
        "would be refused: limit exceeded",
    ]
    assert (dry.exit, [row.get("error") for row in dry.json["rows"]]) == (
        real.exit,
        [row.get("error") for row in real.json["rows"]],
    )


@pytest.mark.parametrize("form", ["csv", "jsonl"])
@pytest.mark.parametrize("writer", ["account list -o {form}", "export {folder}/all.{form}"])
def test_a_list_or_an_export_of_a_bank_opens_the_same_accounts_in_another(ask, bank, writer, form, tmp_path):
    ask(IMPORT, stdin=SHOP)
    bank.update_account("ann:yen", floor=0, labels={"tier": None, "note": ' =a,"b"'})
    bank.submit([legs.open("dinar", currency="KWD", ceiling=5, exist_ok=True)])
    assert not bank.try_submit([legs.update("plain", state="closed")]).ok
    listed = ask(writer.format(form=form, folder=tmp_path)).out.encode()
    file = (tmp_path / f"all.{form}").read_bytes() if "export" in writer else listed
    with FakeServer() as other, SyncBankClient(other.address) as copy:
        copy.submit([legs.currency("KWD", exponent=3), legs.currency("JPY", exponent=0)])
        ran = bankctl(
            "account",
            "import",
            "-",
            "--expect-total=any",
            "--format",
            form,
            environ={"BANKCTL_ENDPOINTS": other.address},
            stdin=file,
        )
        assert (ran.exit, accounts_of(copy)) == (Exit.OK, accounts_of(bank))


@pytest.mark.parametrize(
    ("default", "cells", "advice"),
    [
        ("", "JPY,0", "add it: bankctl currency add JPY --exponent 0"),
        ("CHF", "EUR,2", "add it: bankctl currency add EUR --exponent 2"),
        (
            "",
            "EUR,2",
            "if it is the default currency, name it: bankctl currency add EUR --default; "
            "otherwise add it: bankctl currency add EUR --exponent 2",
        ),
    ],
)
def test_the_advice_for_a_missing_currency_begins_with_the_default_one_if_it_can_be_that(default, cells, advice):
    content = f"account,created_index,currency,exponent\nann,1,{cells}\n".encode()
    with pytest.raises(FileInvalid) as caught:
        read_accounts(Source(content, "csv"), currencies=lambda: (Currency(default, 2, is_default=True),))
    assert caught.value.faults[0].sentence.endswith(f" ({advice})")


def test_a_list_with_other_balances_than_the_opening_ones_is_not_taken_for_a_copy(ask):
    ask("transfer acct1 acct2 1.00")
    ran = ask(IMPORT, stdin=ask("account list -o csv").out.encode())
    assert (ran.exit, ran.err.count("add --ignore balance")) == (Exit.USAGE, 1)


@pytest.mark.parametrize(
    ("cells", "sentence"),
    [
        ("currency\nann,XXX", "currency: the bank has no currency 'XXX' (if it is the default currency, name it"),
        ("currency,initial_balance\nann,JPY,5", "initial_balance: only the default currency has opening balances"),
        ("currency,floor\nann,JPY,-1.50", "floor: 1.50 has digits after the point"),
        ("currency,ceiling\nann,KWD,1.250", "ceiling: 1.250 is ambiguous"),
        ("currency,ceiling\nann,JPY,€5", "ceiling: €5 is not in the account's currency, JPY"),
        (
            "floor\nann,unlimited",
            "floor: 'unlimited' is not an amount: write it with digits, and a point before any decimals (for no",
        ),
        ("initial_balance\nann,about 80.00", "initial_balance: 'about 80.00' is not an amount"),
        ("initial_balance\nann,80.00 usd", "initial_balance: 80.00 usd is not in the account's currency"),
        ("floor,ceiling\nann,5.00,4.00", "floor: is above the ceiling"),
        ("ceiling\nann,-4.00", "floor: is above the ceiling"),
        ("state\nann,active", "state: 'active' is not one of open, no-debits"),
        ("initial_balance,state\nann,1.00,closed", "state: an account with an opening balance cannot be closed"),
        ("labels\nann,gold", "labels: 'gold' is not a list of labels"),
    ],
)
def test_a_setting_that_is_wrong_is_named_before_anything_is_sent(cells, sentence):
    currencies = (DEFAULT_CURRENCY, Currency("JPY", 0), Currency("KWD", 3))
    with pytest.raises(FileInvalid) as caught:
        read_accounts(Source(f"account,{cells}\n".encode(), "csv"), currencies=lambda: currencies)
    assert [(fault.line, fault.sentence[: len(sentence)]) for fault in caught.value.faults] == [(2, sentence)]


def test_second_run_finds_no_change_if_the_default_currency_has_a_code(ask, bank):
    bank.add_currency("EUR", exponent=2, default=True)
    content = b"account,initial_balance,floor\nplain,1.00,\nben,0.00,-100.00\n"
    assert [ask(IMPORT, stdin=content).exit for _ in range(2)] == [Exit.OK, Exit.OK]
