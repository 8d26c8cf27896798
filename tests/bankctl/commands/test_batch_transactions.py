"""`batch` with currencies, transactions, value dates and labels: the right amounts, and nothing twice."""

import csv
import json
import time
from datetime import date
from hashlib import sha256
from io import StringIO
from random import Random

import pytest

from bankctl.batch.computed_ids import Ids
from bankctl.batch.payment_file import PaymentSource, read_batch
from bankd.client import NO_FLOOR, SyncBankClient, legs
from bankd.errors import Code, Exit, Refusal
from bankd.types import LEGS_MAX
from bankd.wire.methods import Method
from tests.bankctl.commands.club import after_record, pay_row
from tests.bankctl.harness import ask as ask_at
from tests.client.fake_server import FakeServer, Refuse


def open_bank(server):
    """Euros can come from `eur`, yen from `yen`, and dinars from `kwd`."""
    client = SyncBankClient(server.address)
    made = [legs.currency("EUR", exponent=2, default=True)]
    made += [legs.currency("JPY", exponent=0), legs.currency("KWD", exponent=3)]
    for name, code in (("eur", "EUR"), ("yen", "JPY"), ("kwd", "KWD")):
        made += [legs.open(name, currency=code, floor=NO_FLOOR), legs.open(f"ann:{name}", currency=code)]
    client.submit([*made, legs.open("shop"), legs.open("fees")], tx_id="setup")
    return client


@pytest.fixture
def bank(server):
    server.bank.clock_ns = time.time_ns()
    with open_bank(server) as client:
        yield client


@pytest.fixture
def send(ask):
    def send(text, flags="", form="csv", name="nov"):
        return ask(f"batch - --format {form} --batch-id {name} --expect-total any {flags}", stdin=text.encode())

    return send


def received(bank):
    accounts = bank.list_accounts().accounts
    return {one.account: one.balance for one in accounts if one.balance > 0 and not one.account.startswith("acct")}


def released_id(rows, number):
    lines = sorted(f"{source}\0{target}\0{amount}\0\n" for source, target, amount in rows)
    return f"batch-{sha256(''.join(lines).encode()).hexdigest()[:32]}-{number}"


HEAD = "from,to,amount\n"
MIXED = f"{HEAD}eur,ann:eur,12.50\nyen,ann:yen,1630\n"
MIXED_JSON = '[{"from":"eur","to":"ann:eur","amount":1250},{"from":"yen","to":"ann:yen","amount":1630}]'
MIXED_PAID = {"ann:eur": 1250, "ann:yen": 1630}


def test_rows_that_are_listed_without_their_currency_come_with_a_warning(send, bank, server):
    server.script(Refuse(Refusal(Code.PERMISSION_DENIED, "PERMISSION_DENIED", "not allowed")))
    ran = send(f"{HEAD}yen,ann:yen,500\n")
    assert (ran.exit, "as if their currency had two decimals" in ran.err) == (Exit.NOT_ALLOWED, True)


def test_each_amount_has_the_decimals_of_its_accounts_and_each_currency_its_sum(send, bank, server):
    bank.submit([legs.open("bob", currency="JPY")])
    after_record(server, lambda: bank.update_account("bob", state="closed"))
    ran = send(f"{HEAD}eur,ann:eur,€12.50\nyen,ann:yen,¥1630\nkwd,ann:kwd,1.255\nyen,ann:yen,5.00\nyen,bob,7\n")
    assert received(bank) == {"ann:eur": 1250, "ann:yen": 1635, "ann:kwd": 1255}
    assert [line.split("  ")[2] for line in ran.lines] == ["12.50 EUR", "1630 JPY", "1.255 KWD", "5 JPY", "7 JPY"]
    assert ran.err.splitlines()[1:3] == ["committed: 12.50 EUR, 1635 JPY, 1.255 KWD", "refused: 7 JPY"]


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        (f"{HEAD}eur,ann:eur,1\neur,ann:eur,$1\n", "-:3: amount: $1 is not in the account's currency, EUR"),
        (f"{HEAD}yen,ann:yen,16.30\n", "-:2: amount: 16.30 has digits after the point"),
        (f"{HEAD}kwd,ann:kwd,1.250\n", "-:2: amount: 1.250 is ambiguous: write 1250 if"),
        (f"{HEAD}yen,ann:eur,5\n", "-:2: to: 'ann:eur' has another currency (EUR) than 'yen' (JPY)"),
        (f"{HEAD}new,newer,5\n", "-:2: from: the accounts 'new' and 'newer' do not exist"),
        ("from,to,amount,currency\nyen,ann:yen,5,EUR\n", "-:2: currency: EUR is not the account's currency, JPY"),
        ("from,to,amount,memo\nyen,ann:yen,1,630\n", "1,630 may be one amount"),
        ("from,to,amount,memo\neur,ann:eur,€12,50\n", "12,50 may be one amount"),
        ("from,to,amount,memo\neur,ann:eur,12,50 €\n", "12,50 may be one amount"),
        ("tx_id,from,to,amount,status\nt,yen,ann:yen,50.00,COMMITTED_OK\n", "-:2: currency: is missing"),
        (
            "tx_id,from,to,amount,status,currency,exponent\nt,yen,ann:yen,5.00,COMMITTED_OK,JPY,2\n",
            "-:2: exponent: is 2",
        ),
        ("from,to,amount,value_date\neur,shop,1,01/02/2026\n", "-:2: value_date: 01/02/2026 is ambiguous"),
        ("from,to,amount,labels\neur,shop,1,a=\n", "-:2: labels: "),
        ("from,to,amount,transaction,labels\neur,shop,1,x,a=1\neur,fees,1,x,a=2\n", "-:3: labels: transaction 'x'"),
        ("from,to,amount,transaction,tx_id\neur,shop,1,x,t1\neur,fees,1,x,t2\n", "-:3: tx_id: transaction 'x'"),
        ("from,to,amount,transaction,tx_id\neur,shop,1,x,t\neur,fees,1,x,t\neur,shop,1,y,t\n", "already the id"),
        ("from,to,amount,transaction,tx_id\n" + f"eur,shop,1,x,{'t' * 124}\n" * 2, "at most 123 bytes"),
        ("from,to,amount,transaction\n" + "eur,shop,1,x\n" * (LEGS_MAX + 1), "-:1002: transaction: 'x' has 1001 rows"),
    ],
    ids=lambda value: value[-30:],
)
def test_a_row_that_is_not_certain_keeps_the_whole_file_back(send, bank, text, sentence):
    ran = send(text)
    assert (ran.exit, received(bank)) == (Exit.USAGE, {})
    assert sentence in ran.err


def test_the_stated_mark_decides_an_amount_with_two_meanings(send, bank):
    send(f'{HEAD}kwd,ann:kwd,1.250\nyen,ann:yen,"1,250"\n', "--decimal-mark .")
    assert received(bank) == {"ann:kwd": 1250, "ann:yen": 1250}


def test_a_bank_with_one_currency_is_asked_nothing_about_accounts(send, server):
    assert send(f"{HEAD}acct1,acct2,1\n").exit is Exit.OK
    asked = [Method.LIST_CURRENCIES, Method.GET_ROWS, Method.GET_TRANSFER_STATUS, Method.LIST_ACCOUNTS]
    asked += [Method.GET_TRANSACTION, Method.DRY_RUN, Method.LIST_TRANSFERS, Method.SUBMIT_TRANSACTIONS]
    assert [method for method, *_ in server.requests] == [*asked, Method.SUBMIT_TRANSFERS]


@pytest.mark.parametrize("order", [1, -1])
def test_signs_and_a_currency_column_do_not_make_another_file_and_yen_in_another_format_are_refused(send, bank, order):
    with_column = "from,to,amount,currency\nyen,ann:yen,¥1630.00,jpy\neur,ann:eur,12.5 EUR,\n"
    files = [(MIXED, "csv"), (with_column, "csv"), (MIXED_JSON, "jsonl")][::order]
    for text, form in files:
        assert send(text, form=form).exit is (Exit.OK if form == files[0][1] else Exit.ID_CONFLICT)
        assert "LOOKALIKES" in send(text, form=form, name="new").err
    assert received(bank) == MIXED_PAID


def test_a_hundred_times_as_many_yen_are_another_file(send, bank):
    more = MIXED.replace("1630", "163000")
    assert [send(text).exit for text in (MIXED, more)] == [Exit.OK, Exit.ID_CONFLICT]
    assert send(more, "--allow-lookalikes", name="dec").exit is Exit.OK
    assert received(bank) == {"ann:eur": 2500, "ann:yen": 164630}


@pytest.mark.parametrize(("text", "form"), [(MIXED, "csv"), (MIXED_JSON, "jsonl")])
def test_euros_that_a_program_without_currencies_has_paid_are_not_paid_again(send, bank, text, form):
    rows = [("eur", "ann:eur", 1250), ("yen", "ann:yen", 163000)]
    for number, row in enumerate(rows, 1):
        bank.try_transfer(*row, tx_id=released_id(rows, number))
    assert (send(text, form=form).exit, received(bank)) == (Exit.USAGE, {"ann:eur": 1250})


def test_a_file_that_was_sent_before_is_not_paid_again_once_its_fault_is_corrected(send, bank):
    rows = [("eur", "ann:eur", 1250), ("yen", "ann:yen", 1630)]
    bank.transfer(*rows[0], tx_id=released_id(rows, 1))
    assert "16.30 has digits after the point" in send(MIXED.replace("1630", "16.30")).err
    assert ("LOOKALIKES" in send(MIXED).err, received(bank)) == (True, {"ann:eur": 1250})


def test_accounts_that_are_opened_in_another_currency_later_do_not_change_the_ids(send, server):
    text = f"{HEAD}acct1,acct2,1.00\nyen,ann:yen,1630\n"
    pay_row(server, send(text, "--dry-run -o json"))
    assert send(text).exit is Exit.REFUSED
    with open_bank(server) as bank:
        assert send(text).exit is Exit.ID_CONFLICT
        assert (received(bank), bank.get_balance("acct2").balance) == ({}, 100)


ORDERS = """\
transaction,from,to,amount,value_date,labels
1,eur,ann:eur,100.00,2026-11-30,channel=web
,ann:eur,fees,1.00,30.11.2026,
2,ann:eur,shop,90.00,2026-11-30,
1,yen,ann:yen,1630,,region=eu
2,ann:eur,fees,10.00,2026-11-30,
"""
ORDERS_PAID = {"ann:eur": 9900, "ann:yen": 1630, "fees": 100}


def test_rows_with_one_value_take_effect_together_at_the_place_of_the_first(send, bank, server):
    bank.transfer("eur", "ann:eur", 1_00, tx_id="extra")
    after_record(server, lambda: bank.reverse("extra"))
    ran = send(ORDERS)
    assert (ran.exit, received(bank)) == (Exit.REFUSED, ORDERS_PAID)
    assert [(line[0], line.split("  ")[3]) for line in ran.lines] == [
        ("1", "committed"),
        ("4", "committed"),
        ("2", "committed"),
        ("3", "refused with its transaction (row 5: insufficient funds)"),
        ("5", "refused: insufficient funds (after the earlier legs, ann:eur had 9.00 EUR available)"),
    ]
    assert ran.err.splitlines()[:3] == [
        "5 rows in 3 transactions: 2 committed, 1 refused: insufficient funds",
        "committed: 101.00 EUR, 1630 JPY",
        "refused: 100.00 EUR",
    ]
    first, *_, last = send(ORDERS, "-o json").json["rows"]
    assert (first["repeated"], last["group"], last["leg"], last["cause_row"]) == (True, "2", 2, "5")
    assert [(leg.value_date, leg.labels) for leg in bank.get_transaction(first["tx_id"]).legs] == [
        (date(2026, 11, 30), {"channel": "web", "region": "eu"}),
        (None, {"channel": "web", "region": "eu"}),
    ]


def test_the_value_only_groups_and_a_written_id_is_that_of_the_transaction(send, bank):
    rows = [
        {"transaction": 1, "from": "eur", "to": name, "amount": 5, "labels": {"a": "b"}} for name in ("shop", "fees")
    ]
    for name, more in ("a", {}), ("a", {"transaction": "one"}), ("b", {"amount": 7}), ("c", {"tx_id": "order-7"}):
        assert send(json.dumps([row | more for row in rows]), "--allow-lookalikes", "jsonl", name).exit is Exit.OK
    assert received(bank) == {"shop": 17, "fees": 17}
    assert bank.get_transfer_status("order-7#2").target == "fees"


@pytest.mark.slow
def test_no_transaction_is_cut_between_two_requests(send, bank):
    rows = ["eur,shop,0.01,\n", *["eur,fees,0.01,big\n"] * LEGS_MAX, "fees,shop,10.00,\n"]
    assert send(f"from,to,amount,transaction\n{''.join(rows)}").exit is Exit.OK
    assert received(bank) == {"shop": 1001}


DETAILED = """\
transaction,from,to,amount,value_date,labels,memo
a,eur,shop,9.00,2026-11-30,k=v,rent
a,eur,fees,1.00,2026-11-30,,
,eur,ann:eur,2.00,2026-11-30,k=v,
"""
DETAILED_PAID = {"shop": 900, "fees": 100, "ann:eur": 200}


@pytest.mark.parametrize(
    "ignored", ["value_date", "labels", "transaction", "memo,labels", "memo,transaction,value_date,labels"]
)
def test_a_file_that_was_sent_without_some_columns_is_refused_with_them(send, bank, ignored):
    assert send(DETAILED, f"--ignore {ignored}").exit is Exit.OK
    assert "BATCH_ID_USED" in send(DETAILED).err
    assert "LOOKALIKES" in send(DETAILED, name="new").err
    assert (send(DETAILED, f"--ignore {ignored}").exit, received(bank)) == (Exit.OK, DETAILED_PAID)


@pytest.mark.parametrize("ignored", ["value_date", "labels", "transaction", "memo", "transaction,value_date,labels"])
def test_a_file_that_was_sent_with_all_columns_is_not_paid_again_without_some(send, bank, ignored):
    send(DETAILED)
    assert send(DETAILED, f"--ignore {ignored}").exit is Exit.ID_CONFLICT
    assert "LOOKALIKES" in send(DETAILED, f"--ignore {ignored}", name="new").err
    assert received(bank) == DETAILED_PAID


def test_other_value_dates_or_labels_are_paid_only_if_the_sender_says_that_they_are_owed(send, bank):
    december = DETAILED.replace("11-30", "12-31")
    assert send(DETAILED).exit is Exit.OK
    for edited in (december, DETAILED.replace("11-30", "11-29", 1), DETAILED.replace("k=v", "k=w")):
        assert "BATCH_ID_USED" in send(edited).err
        assert "LOOKALIKES" in send(edited, name="dec").err
    assert send(december, "--allow-lookalikes", name="dec").exit is Exit.OK
    assert [send(DETAILED).exit, send(december, name="dec").exit] == [Exit.OK] * 2
    assert received(bank) == {name: 2 * amount for name, amount in DETAILED_PAID.items()}


def test_equal_rows_and_transactions_keep_their_ids_in_any_order():
    def sent(rows):
        payments = read_batch(
            PaymentSource("\n".join(["from,to,amount,transaction,value_date", *rows]).encode(), "csv")
        )
        ids = Ids(payments, None)
        return sorted((ids[place], row.value_date) for place, row in enumerate(payments))

    rows = [
        f"a,b,1,{group},2026-01-0{day}"
        for group, day in zip(["x", "x", "y", "y", "z", "z", "", ""], "11111234", strict=True)
    ]
    assert len({tx_id for tx_id, _ in sent(rows)}) == 5
    assert all(sent(Random(seed).sample(rows, len(rows))) == sent(rows) for seed in range(20))


# Exports


@pytest.fixture
def history(bank):
    """Transactions with legs that move no money, a refused one, and the reversal of a leg."""
    check, yen = legs.check("eur", balance_max=0), legs.transfer("yen", "ann:yen", 1630, currency="JPY")
    bank.submit([check, yen, legs.transfer("eur", "shop", 900)], tx_id="=o", labels={"k": "1,2", "x": " y;z=1"})
    bank.submit([legs.transfer("fees", "shop", 5, up_to=True), legs.update("shop", labels={"a": "b"})])
    bank.try_submit([legs.transfer("eur", "shop", 5), legs.transfer("fees", "shop", 5)])
    bank.transfer("kwd", "ann:kwd", 1250, currency="KWD", value_date="2026-02-01")
    bank.reverse("=o#3", amount=100)


@pytest.mark.slow
@pytest.mark.parametrize("form", ["csv", "jsonl"])
def test_a_copy_has_the_transactions_of_an_export_and_no_row_of_another_kind(ask, bank, history, tmp_path, form):
    def paid(client):
        rows = [one for one in client.iter_transfers() if one.ok]
        return [(one.tx_id, one.amount, one.currency, one.legs, one.value_date, one.labels) for one in rows]

    file = tmp_path / f"history.{form}"
    ask(f"export {file}")
    with FakeServer() as other, open_bank(other) as copy:
        assert [
            ask_at([other], f"batch {file} --batch-id copy --expect-total any --drop-dates").exit for _ in range(2)
        ] == [Exit.OK] * 2
        assert (paid(copy), received(copy)) == (paid(bank), received(bank))


def test_an_export_that_lacks_a_leg_or_does_not_mark_legs_is_refused(ask, send, history, tmp_path):
    file = tmp_path / "history.csv"
    ask(f"export {file}")
    ran = send("".join(line for line in file.read_text().splitlines(keepends=True) if "=o#2" not in line))
    assert (ran.exit, "the file lacks leg 2 of the 3 legs of '=o'" in ran.err) == (Exit.USAGE, True)
    older = StringIO()
    rows = csv.reader(StringIO(file.read_text()))
    csv.writer(older).writerows(row[:15] for row in rows if row[2] == "change" or row[3] == "'=o#3")
    ran = send(older.getvalue())
    assert (ran.exit, "-:2: tx_id: =o#3 looks like a leg" in ran.err) == (Exit.USAGE, True)
