"""The commands for currencies, the settings of accounts, and transactions, and what the reports show of them."""

import csv
import json
import shlex
from datetime import UTC, datetime

import attrs
import pytest

from bankctl.export import feed
from bankd.client import SyncBankClient, legs
from bankd.core.ledger.commands import SubmitTransactions, Transaction
from bankd.core.ledger.queries import SumBalances
from bankd.errors import Code, Exit, Refusal
from bankd.types import NO_FLOOR
from tests.bankctl.harness import bankctl
from tests.client.fake_server import Answer, DropAfter, NeverAnswer, Refuse

ORDER = "submit --tx-id order --leg 'transfer acct1 acct2 9.70' --leg 'transfer acct1 fees 0.30'"
DENIED = Refuse(Refusal(Code.PERMISSION_DENIED, "PERMISSION_DENIED", "not allowed"))


@pytest.fixture
def ask(server):
    server.bank.open_account("fees", 0)

    def ask(line, **process):
        return bankctl(*shlex.split(line), environ={"BANKCTL_ENDPOINTS": server.address}, **process)

    return ask


def add_currencies(server):
    """Yen and dinars, each with an external account and one of ann."""
    steps = []
    for code, exponent in (("JPY", 0), ("KWD", 3)):
        steps.append(legs.currency(code, exponent=exponent))
        steps.append(legs.open(f"ext:{code}", currency=code, floor=NO_FLOOR))
        steps.append(legs.open(f"ann:{code}", currency=code))
    server.bank.apply(SubmitTransactions([Transaction("setup", steps)]))


@pytest.fixture
def currencies(server, ask):
    add_currencies(server)


def records(text):
    return list(csv.DictReader(text.splitlines()))


# Amounts


@pytest.mark.slow
@pytest.mark.parametrize(("code", "typed", "minor_units"), [("JPY", "5000", "5000"), ("KWD", "1.250", "1250")])
def test_every_command_shows_an_amount_with_the_decimals_and_the_code_of_its_currency(
    ask, currencies, code, typed, minor_units
):
    assert f"  {typed} {code}   committed" in ask(f"transfer ext:{code} ann:{code} {typed} --tx-id t").out
    ann = f"ann:{code}"
    for line in (
        *(f"balance {ann}", f"balance {ann} --at-index 5", f"account show {ann}", "account list", "status t"),
        *(
            "history",
            f"statement {ann} --month 2023-11",
            "watch --after 4 --limit 1",
            "account list --prefix ann --sum",
        ),
    ):
        assert f"{typed} {code}" in ask(line).out, line
        assert f'"{minor_units}"' in ask(f"{line} -o json").out, line
        rows = [row for row in records(ask(f"{line} -o csv").out) if typed in row.values()]
        assert {row["currency"] for row in rows} == {code}, line
    assert f"{ann} has {typed} {code}, " in ask(f"transfer {ann} ext:{code} 9000").err
    assert f"ext:{code}  1{'.000' * (code == 'KWD')} {code}   committed" in ask("reverse t --amount 1 --tx-id r").out


@pytest.mark.parametrize(
    ("line", "code", "sentence"),
    [
        ("transfer ext:JPY ann:JPY 50.00", Exit.USAGE, "AMOUNT in JPY: 50.00 has digits after the point"),
        ("transfer acct1 acct2 1.250", Exit.USAGE, "AMOUNT: 1.250 is ambiguous"),
        ("transfer ext:JPY ann:JPY 5,000", Exit.USAGE, "AMOUNT in JPY: 5,000 is ambiguous: write 5000 if"),
        ("transfer ext:KWD ann:KWD 1,250", Exit.USAGE, "write 1250.000 if ',' sets thousands apart, else 1.250"),
        ("transfer acct1 acct2 12,345", Exit.USAGE, "AMOUNT: 12,345 is ambiguous: write 12345.00 if"),
        ("transfer nobody none 1.250", Exit.REFUSED, "no such account: nobody, none (nothing was sent"),
        ("account update nobody --floor 1", Exit.REFUSED, "no such account: nobody (nothing was sent"),
        ("account create eve --currency XYZ --floor -1", Exit.REFUSED, "the bank has no currency XYZ"),
        ("account create eve --currency JPY --initial 1", Exit.USAGE, "begins with the balance 0"),
        ("account update acct1", Exit.USAGE, "nothing is named"),
        ("reverse nothing --amount 1 --tx-id r", Exit.NOT_FOUND, "transfer nothing is not recorded"),
        ("reverse setup --amount 1 --tx-id r", Exit.USAGE, "setup moved no money"),
        ("reverse setup#2 --amount 1 --tx-id r", Exit.USAGE, "setup#2 moved no money"),
        ("reverse setup#2", Exit.USAGE, "setup#2 is one leg of the transaction setup (this call is for the whole"),
        ("account list --label a=", Exit.USAGE, "--label needs a value"),
        ("currency add USD", Exit.USAGE, "needs --exponent"),
        ("currency add USD --default --exponent 0", Exit.USAGE, "has 2 decimals"),
        ("submit", Exit.USAGE, "submit needs a leg"),
        ("submit --leg 'open a' --leg 'trasfer a b 1'", Exit.USAGE, "leg 2: 'trasfer' is not one of"),
        ("submit --leg 'open \"a'", Exit.USAGE, "leg 1: a quote is not closed"),
        ("submit --leg 'open a --up-to'", Exit.USAGE, "leg 1: unknown flag --up-to"),
        ("submit --leg 'open a --floor 1 --floor 2'", Exit.USAGE, "--floor is given 2 times with different values"),
        ("submit --leg 'check acct1'", Exit.USAGE, "leg 1: nothing is named"),
        ("submit --leg 'check ann:JPY --balance-min 0.5'", Exit.USAGE, "leg 1: --balance-min in JPY: 0.5 has digits"),
        ("submit" + " --leg x" * 1001, Exit.USAGE, "at most 1,000 legs"),
    ],
    ids=lambda value: str(value)[:40],
)
def test_what_has_no_certain_meaning_is_not_sent(ask, server, currencies, line, code, sentence):
    ran = ask(line)
    assert (ran.exit, sum(server.tx_id_counts.values())) == (code, 0)
    assert sentence in ran.err


def test_nothing_is_sent_if_the_currency_cannot_be_looked_up(ask, server, currencies):
    server.script(DENIED, DENIED, DENIED)
    assert ask("transfer ext:JPY ann:JPY 5").exit is Exit.NOT_ALLOWED
    assert ask("transfer ext:KWD ann:KWD 1.234").exit is Exit.NOT_ALLOWED
    assert "transaction order was not sent: " in ask(ORDER).err
    assert not server.tx_id_counts


def test_a_bank_with_one_currency_records_a_transfer_between_unknown_accounts(ask):
    ask("currency add EUR --default")
    assert "recorded as refused" in ask("transfer nobody none 1 --tx-id t").err
    assert "1.00 EUR" in ask("status t").out
    assert ask("account create eve --initial 5").out.startswith("eve  5.00 EUR   opened")
    assert "1.00 EUR" in ask("submit --leg 'open new --floor none' --leg 'transfer new eve 1'").out


# Accounts


def test_the_settings_of_an_account_are_set_shown_changed_and_removed(ask, currencies):
    ask("account create eve --currency KWD --floor -1.5 --ceiling 20 --label a=1 --label 'b==x,y'")
    assert ask("account update eve --ceiling none --state no-debits --label a= --label c=3").exit is Exit.OK
    shown = ask("account show eve").lines[1]
    assert shown == '  floor -1.500 KWD   available 1.500 KWD   state no-debits   labels "b==x,y",c=3'
    assert ask("account list --label c=3 -o json").json["accounts"][0]["labels"] == {"b": "=x,y", "c": "3"}
    assert ask("account show ext:JPY -o json").json["floor"] == "none"
    assert ask("currency list -o csv").lines == ["code,exponent,is_default", ",2,true", "JPY,0,false", "KWD,3,false"]


def test_a_label_is_no_formula_in_csv_and_no_control_sequence_on_a_terminal(ask):
    ask("account update acct1 --label '+1=2' --label 'z=\u202ex'")
    assert records(ask("account show acct1 -o csv").out)[0]["labels"].startswith("'+1=2")
    assert "\u202e" not in ask("account show acct1").out + ask("history --kind all", terminal=True).out


def test_an_account_is_closed_only_when_it_is_empty(ask):
    refused = ask("account close acct1")
    assert (refused.exit, refused.err.split(" (")[0]) == (1, "error: ACCOUNT_NOT_EMPTY: the balance of acct1 was not 0")
    assert ask("account close acct1 --sweep-to acct2").lines[1:] == [
        "  1  acct1 -> acct2  12.50 (all above 0)",
        "  2  update acct1  state closed",
    ]


def test_a_refused_sweep_shows_no_invented_amount(ask):
    ask("account close acct1 --sweep-to nobody --tx-id t")
    for line in ("history", "status t -o table", "watch --after 3 --limit 1 -o table"):
        shown = ask(line).out
        assert ("all" in shown.split(), "92233720368547758" in shown) == (True, False), line


def test_an_account_in_an_unknown_currency_gets_one_piece_of_advice(ask):
    assert ask("account create eve --currency USD --tx-id eve").err == (
        "error: UNKNOWN_CURRENCY: the bank had no currency USD (see bankctl currency list, and bankctl currency add; "
        "the id eve is recorded as refused, so use a new id to try again)\n"
    )


@pytest.mark.parametrize(
    ("setting", "transfer", "error"),
    [
        ("acct2 --state closed", "acct1 acct2 1", "ACCOUNT_CLOSED: acct2 was closed"),
        ("acct2 --state frozen", "acct1 acct2 1", "ACCOUNT_FROZEN: acct2 allowed no credits"),
        ("acct1 --state no-debits", "acct1 acct2 1", "ACCOUNT_FROZEN: acct1 allowed no debits"),
        ("acct2 --ceiling 0.50", "acct1 acct2 1", "CEILING_EXCEEDED: acct2 had room for 0.50 below its ceiling"),
        ("acct1 --floor -1", "acct1 acct2 99", "INSUFFICIENT_FUNDS: acct1 has 13.50 above its floor, 99.00 needed"),
        ("acct1 --floor 0", "ext:JPY acct1 1", "CURRENCY_MISMATCH: ext:JPY has JPY and acct1 has the default currency"),
    ],
)
def test_a_refused_transfer_names_the_account_and_its_setting(ask, currencies, setting, transfer, error):
    ask(f"account update {setting}")
    ran = ask(f"transfer {transfer} --tx-id t")
    assert (ran.exit, ran.err[: len(error) + 7]) == (Exit.REFUSED, f"error: {error}")
    reason = error.partition(":")[0].lower().replace("_", " ")
    assert f"refused: {reason} (" in ask("status t").out
    assert f"refused: {reason}\t" in ask("history").out


def test_an_old_refusal_is_not_explained_by_later_settings(ask):
    ask("account update acct1 --state frozen")
    ask("transfer acct1 acct2 1 --tx-id t")
    ask("submit --leg 'update acct1 --state open' --leg 'update acct2 --state frozen'")
    assert "(acct1 allowed no debits)" in ask("status t").out


# Transactions


def test_legs_of_all_kinds_use_what_earlier_legs_add(ask):
    ran = ask(
        "submit --tx-id all --memo 'two words' --label k=v --value-date 2026-11-30 --leg 'currency KWD --exponent 3' "
        """--leg 'open ext --currency KWD --floor none' --leg 'open "eve k" --currency KWD' """
        """--leg 'transfer ext "eve k" 1.250 --memo "its own"' --leg 'update "eve k" --ceiling 2' """
        """--leg 'check "eve k" --balance-min 1.25'"""
    )
    head = "transaction of 6 legs   committed   index 4   id all   memo two words   value date 2026-11-30   labels k=v "
    assert ran.lines[0].startswith(head)
    assert ran.lines[1:] == ask("status all").lines[1:]
    assert ran.lines[1:] == [
        "  1  currency KWD  exponent 3",
        "  2  open ext  currency KWD  floor none",
        "  3  open eve k  currency KWD",
        "  4  ext -> eve k  1.250 KWD   memo its own",
        "  5  update eve k  ceiling 2.000 KWD",
        "  6  check eve k  balance min 1.250 KWD",
    ]


def test_many_legs_get_the_currencies_of_their_accounts(ask, server, currencies):
    opens = [legs.open(f"y{number}", currency="JPY", floor=-9) for number in range(20)]
    server.bank.apply(SubmitTransactions([Transaction("opens", opens)]))
    ask("submit " + " ".join(f"--leg 'transfer y{number} ann:JPY 5'" for number in range(20)))
    assert ask("balance ann:JPY -o json").json["balance"] == "100"


def test_the_json_of_a_transaction_is_that_of_the_client(ask, server, currencies):
    ask(f"{ORDER} --leg 'update ext:JPY --floor none --label a=b' --label k=v")
    with SyncBankClient(server.address) as client:
        expected = client.get_transaction("order").to_dict()
    shown = ask("status order -o json").json
    assert {leg.pop("transaction") for leg in shown["legs"]} == {"order"}
    assert shown == expected


def test_a_refusal_names_the_leg_and_the_cause_now_and_later(ask):
    line = f"{ORDER} --leg 'check acct1 --available-min 5'"
    ran = ask(line)
    cause = "leg 3 of 3 (check acct1 available min 5.00): after the earlier legs, the check found 2.50 ("
    assert (ran.exit, ran.out, ran.err.startswith(f"error: CHECK_FAILED: {cause}")) == (Exit.REFUSED, "", True)
    again = ask(f"{line} -o json").error
    assert (again["metadata"]["leg"], again["metadata"]["repeated"], cause in again["message"]) == ("3", "true", True)
    shown = ask("status order")
    assert shown.exit is Exit.REFUSED
    assert shown.lines[3] == (
        "  3  check acct1  available min 5.00   refused: check failed (after the earlier legs, the check found 2.50)"
    )


def test_a_repeated_id_changes_nothing_and_says_so_in_every_format(ask):
    assert "repeated" not in ask(f"{ORDER} -o json").out
    assert "nothing changed now" in ask(ORDER).out
    assert ask(f"{ORDER} -o json").json["repeated"] is True
    assert [json.loads(line)["repeated"] for line in ask(f"{ORDER} -o jsonl").lines] == [True, True]
    assert [row["repeated"] for row in records(ask(f"{ORDER} -o csv").out)] == ["true", "true"]
    assert ask(f"{ORDER} --memo other").exit is Exit.ID_CONFLICT
    assert ask("balance fees -o json").json["balance"] == "30"


def test_a_transaction_whose_answer_is_lost_is_no_repeat(ask, server):
    server.script(Answer(), Answer(), DropAfter())  # first the currency and the last index of the log
    ran = ask(ORDER)
    assert (ran.exit, server.tx_id_counts["order"], "nothing changed" in ran.out) == (Exit.OK, 2, False)


@pytest.mark.faults
def test_an_unknown_outcome_of_a_transaction_names_the_command_to_ask(ask, server):
    server.script(Answer(), Answer(), NeverAnswer(apply=True))
    ran = ask(f"{ORDER} --timeout 2s")
    assert (ran.exit, ran.err.endswith("with --tx-id order)\n")) == (Exit.OUTCOME_UNKNOWN, True)


def test_ctrl_c_reports_a_transaction_in_progress_with_its_id(ask, monkeypatch):
    def interrupt(*arguments, **named):
        raise KeyboardInterrupt

    monkeypatch.setattr(SyncBankClient, "try_submit", interrupt)
    error = ask(f"{ORDER} -o json").error
    assert (error["reason"], error["metadata"]) == ("OUTCOME_UNKNOWN", {"client_tx_id": "order"})


@pytest.mark.parametrize("words", ["paid", "paid#1", "paid#1 --amount 0.50"])
def test_a_reversal_may_be_forced_and_have_a_value_date(ask, words):
    for account in ("payer --initial 2.00", "gone"):
        ask(f"account create {account}")
    ask("submit --tx-id paid --leg 'transfer payer gone 1.00' --leg 'transfer payer gone 1.00'")
    ask("account update gone --state frozen")
    assert ask(f"reverse {words} --tx-id r1").exit is Exit.REFUSED
    assert ask(f"reverse {words} --tx-id r2 --force --value-date 2023-11-30").exit is Exit.OK
    [back] = ask("history gone --newest-first --limit 1 -o json").json["transfers"]
    assert (back["from"], back["value_date"]) == ("gone", "2023-11-30")


@pytest.mark.parametrize(("original", "rows"), [("order", 2), ("order#1", 1)])
def test_a_reversal_has_only_the_labels_that_it_is_given(ask, original, rows):
    ask(f"{ORDER} --label loan=7 --label run=3")
    for _ in range(2):
        assert ask(f"reverse {original} --label loan=7 --tx-id back").exit is Exit.OK
    assert len(ask("history --label loan=7 -o jsonl").lines) == 2 + rows
    assert len(ask("history --label run=3 -o jsonl").lines) == 2
    assert ask(f"reverse {original} --label loan=8 --tx-id back").exit is Exit.ID_CONFLICT


def test_a_whole_transaction_is_reversed_in_one_or_not_at_all(ask):
    ask(ORDER)
    ask("reverse order#1 --amount 0.70 --tx-id part")
    ask("account update acct2 --state frozen")
    assert "ACCOUNT_FROZEN: leg 2 of 2 (acct2 -> acct1 9.00): acct2 allowed no debits" in ask("reverse order").err
    ask("account update acct2 --state open")
    assert ask("reverse order --tx-id back").lines[1:] == [
        "  1  fees -> acct1  0.30   reverses order#2",
        "  2  acct2 -> acct1  9.00   reverses order#1",
    ]
    assert "nothing changed now" in ask("reverse order --tx-id back").out
    assert "was reversed already" in ask("reverse order").err


@pytest.mark.parametrize(
    ("original", "used_id", "code", "words"),
    [
        ("order", "other", Exit.ID_CONFLICT, "id other is"),
        ("refused", "back", Exit.ID_CONFLICT, "id back is"),
        ("order#1", "back", Exit.REFUSED, "nothing was sent"),
    ],
)
def test_a_reversal_that_is_not_sent_does_not_report_what_else_has_its_id(ask, original, used_id, code, words):
    ask(ORDER)
    ask("transfer acct1 acct2 1 --tx-id other")
    ask("reverse order --tx-id back")
    ask("submit --tx-id refused --leg 'transfer acct1 acct2 99' --leg 'transfer acct1 fees 1'")
    ran = ask(f"reverse {original} --tx-id {used_id}")
    assert (ran.exit, ran.out, words in ran.err) == (code, "", True), ran.err


def test_the_amount_of_a_refund_has_the_decimals_of_the_named_legs(ask, server):
    add_currencies(server)
    ask("submit --tx-id fx --leg 'transfer acct1 acct2 2' --leg 'transfer ext:JPY ann:JPY 300'")
    for number, flags in enumerate(["--payer ext:JPY", "--payer-prefix ext:", "--payer nobody --payer ext:JPY", ""]):
        command = f"reverse fx --amount 30 {flags} --tx-id r{number}"
        assert "because it has several currencies" in ask(command).err
        assert [leg["amount"] for leg in ask(f"{command} --leg fx#2 -o json").json["legs"]] == ["30"]
    ran = ask("reverse fx --amount 181 --payer ext:JPY --leg fx#2 --tx-id r")
    assert "only 180 JPY of transaction fx is left to reverse for these legs and this payer" in ran.err
    ran = ask("reverse fx --amount 1 --payer nobody --leg fx#1 --tx-id r")
    assert (ran.exit, "nobody paid nothing in the named part of fx" in ran.err) == (Exit.USAGE, True)


def test_a_refund_says_that_a_hold_stays_open_and_its_advice_releases_the_hold(ask):
    ask("submit --tx-id stay --leg 'transfer acct1 acct2 1' --leg 'hold acct1 acct2 2'")
    assert "the hold stay#2 stays open" in ask("reverse 'stay#1' --amount 0.10 --tx-id r1").err
    ran = ask("reverse stay --amount 0.50 --payer acct1 --tx-id r2")
    assert (ran.exit, "the hold stay#2 stays open, and reserves 2.00 of acct1 for acct2" in ran.err) == (Exit.OK, True)
    assert ask(ran.err.partition("to release it: bankctl ")[2].removesuffix(")\n")).exit is Exit.OK
    assert ask("reverse stay").err == ""


@pytest.mark.parametrize(
    "flags",
    [
        *["--account ''", "--prefix ''", "--account fees --prefix f", "--pro-rata", "--payer acct1"],
        *[
            f"--amount 0.10 --tx-id r --pro-rata {payer}"
            for payer in ("--payer ''", "--payer-prefix ''", "--payer a --payer-prefix a")
        ],
    ],
)
def test_a_refund_whose_part_is_unclear_sends_nothing(ask, flags):
    ask(ORDER)
    assert ask(f"reverse order {flags}").exit is Exit.USAGE
    assert "fees -> acct1  0.30" in (out := ask("reverse order --prefix fees").out)
    assert "acct2" not in out


def test_a_share_of_one_leg_is_refused_with_the_id_of_its_transaction(ask):
    ask(ORDER)
    ran = ask("reverse 'order#1' --amount 0.10 --pro-rata --tx-id r")
    assert (ran.exit, "is one leg" in ran.err, "(name order," in ran.err) == (Exit.USAGE, True, True)


# Reports


def test_other_kinds_of_rows_are_listed_only_on_request_and_have_no_amount(ask, server):
    steps = [legs.transfer("acct1", "acct2", 1), legs.check("acct1", balance_min=0)]
    server.bank.apply(SubmitTransactions([Transaction("t", steps, {"reference": "inv"})], caller="shop"))
    assert [row["tx_id"] for row in records(ask("history --reference inv -o csv").out)] == ["t#1"]
    for line in ("history --kind all", "watch --after 3 --limit 3 --kind transaction,check --kind transfer"):
        rows = records(ask(f"{line} -o csv").out)
        assert [(row["kind"], row["amount"], row["leg"], row["transaction"], row["caller"]) for row in rows] == [
            ("transaction", "", "", "t", "shop"),
            ("", "0.01", "1", "t", "shop"),
            ("check", "", "2", "t", "shop"),
        ]
    assert "caller shop" in ask("status t").lines[0]
    assert "  leg 1 of 2  caller shop  " in ask("watch --after 3 --limit 1").out


def test_the_history_of_a_caller_has_its_rows_of_all_kinds_and_says_what_it_lacks(ask, server):  # K47
    sent = [
        ("shop", "paid", legs.transfer("acct1", "acct2", 1)),
        ("shop2", "of another", legs.transfer("acct1", "acct2", 1)),
        ("shop", "lowered", legs.update("acct1", floor=-5)),
        ("shop", "refused", legs.transfer("acct1", "acct2", 10**15)),
    ]
    for caller, tx_id, leg in sent:
        server.bank.apply(SubmitTransactions([Transaction(tx_id, [leg])], caller=caller))

    def ids(flags):
        return [row["tx_id"] for row in records(ask(f"history {flags} -o csv").out)]

    assert ids("--caller shop") == ["paid", "lowered", "refused"]
    assert ids("acct2 --caller shop --newest-first") == ["refused", "paid"]
    assert ids("--caller shop --kind update") == ["lowered"]
    assert ids("--caller sho") == []
    assert "record no caller, so they are not listed" in ask("history --caller sho").err
    assert "--caller is empty" in ask("history --caller=").err


def test_a_value_that_comes_after_the_columns_were_chosen_has_a_warning(ask, monkeypatch):
    monkeypatch.setattr("bankctl.commands.history.PAGE_ROWS", 1)
    ask("transfer acct1 acct2 1")
    ask("transfer acct1 acct2 1 --label a=b")
    assert ask("history -o csv").err.startswith("warning: there is no column for the labels of some rows: add --wide")
    assert "a=b" in ask("history -o csv --wide").out


@pytest.mark.slow
def test_a_statement_by_value_date_moves_rows_between_periods_and_can_be_repeated(ask, server):
    def pay(recorded, amount, value_date=""):
        server.bank.clock_ns = int(datetime.fromisoformat(recorded).replace(tzinfo=UTC).timestamp()) * 10**9
        ask(f"transfer acct1 acct2 0.{amount:02} {value_date and f'--value-date {value_date}'}")

    def statement(flags=""):
        lines = ask(f"statement acct2 --month 2026-11 --by value-date -o json {flags}").json["lines"]
        return [(line["day"][5:], int(line.get("amount", 0)), int(line["balance"])) for line in lines]

    pay("2026-10-10", 1)
    pay("2026-10-11", 2, "2026-11-20")
    pay("2026-10-12", 3, "2026-12-01")
    pay("2026-10-31T23:30", 4)  # in Zurich it is November
    pay("2026-11-05", 5, "2026-10-31")
    pay("2026-11-06", 6)
    pay("2026-11-07", 7, "2026-12-01")
    pay("2026-12-02", 8, "2026-11-01")
    pay("2026-12-03", 9, "2026-09-01")
    pay("2026-12-04", 10)
    first = statement()
    assert first == [("11-01", 0, 19), ("11-01", 8, 27), ("11-06", 6, 33), ("11-20", 2, 35), ("11-30", 0, 35)]
    assert statement("--timezone Europe/Zurich")[:2] == [("11-01", 0, 15), ("11-01", 4, 19)]
    assert "as of index 13" in ask("statement acct2 --month 2026-11 --by value-date").lines[0]
    pay("2026-12-05", 11, "2026-11-30")
    assert (statement()[-1], statement("--at-index 13")) == (("11-30", 0, 46), first)
    assert statement("--at-index 4") == [("11-01", 0, 1), ("11-30", 0, 1)]
    assert "whole days" in ask("statement acct2 --since 2026-11-01T12:00 --by value-date").err
    assert "has not reached" in ask("statement acct2 --month 2026-11 --by value-date --at-index 99").err


@pytest.mark.slow
@pytest.mark.parametrize("name", ["all.csv", "all.jsonl"])
def test_a_new_export_has_everything_and_is_continued_wherever_it_was_cut(ask, server, tmp_path, monkeypatch, name):
    monkeypatch.setattr(feed, "PAGE_ROWS", 2)
    add_currencies(server)
    ask("transfer ext:KWD ann:KWD 1.250 --value-date 2026-11-30")
    file = tmp_path / name
    assert "15 changes added" in ask(f"export {file}").out
    whole = file.read_bytes()
    rows = records(whole.decode()) if name == "all.csv" else [*map(json.loads, whole.splitlines())]
    assert [row["floor"] for row in rows if row["change"] == "open" and "ext" in row["account"]] == ["none", "none"]
    assert (rows[-1]["amount"], rows[-1]["value_date"]) == ("1.250" if name == "all.csv" else "1250", "2026-11-30")
    for size in range(0, len(whole), len(whole) // 5):
        file.write_bytes(whole[:size])
        assert (ask(f"export {file}").exit, file.read_bytes()) == (Exit.OK, whole)
    ask("currency add EUR --default")
    assert "1 changes added" in ask(f"export {file}").out


@pytest.mark.parametrize("name", ["old.csv", "old.jsonl"])
def test_an_old_export_keeps_its_columns_and_stops_before_another_currency(ask, server, tmp_path, monkeypatch, name):
    monkeypatch.setattr(feed, "PAGE_ROWS", 2)
    file = tmp_path / name
    ask(f"export {file}")
    ask("currency add EUR --default")
    ask(ORDER)
    ran = ask(f"export {file}")
    assert ("2 changes added" in ran.out, "keeps its columns, so it lacks" in ran.err) == (True, True)
    add_currencies(server)
    before = file.read_bytes()
    ran = ask(f"export {file}")
    assert (ran.exit, "is in JPY; 0 changes were added" in ran.err, file.read_bytes()) == (Exit.USAGE, True, before)
    assert (b"EUR" in before, b"exponent" in before) == (False, False)


def test_an_old_export_gets_no_part_of_a_transaction_with_another_currency(ask, currencies, tmp_path, monkeypatch):
    monkeypatch.setattr(feed, "PAGE_ROWS", 2)
    ask("transfer acct1 acct2 1")
    ask(f"export {tmp_path}/old.csv --since 2023-11-14T22:13:25")
    ask("transfer acct1 acct2 1 --tx-id last")
    ask(f"{ORDER} --leg 'transfer ext:JPY ann:JPY 1'")
    assert ask(f"export {tmp_path}/old.csv").exit is Exit.USAGE
    assert records((tmp_path / "old.csv").read_text())[-1]["tx_id"] == "last"


def test_an_audit_allows_negative_balances_and_finds_errors_that_cancel(ask, server, currencies, monkeypatch):
    ask("transfer ext:JPY ann:JPY 5")
    ask("transfer acct2 acct1 5 --force")
    ran = ask("audit -o json")
    assert (ran.exit, ran.json["sums"]) == (Exit.OK, {"default": "0", "JPY": "0", "KWD": "0"})
    read = type(server.bank.ledger).read

    def read_wrong_sums(ledger, query, clock_ns):
        found = read(ledger, query, clock_ns)
        if not isinstance(query, SumBalances):
            return found
        sums = [attrs.evolve(one, balance=error) for one, error in zip(found.sums, (0, 7, -7), strict=True)]
        return attrs.evolve(found, sums=tuple(sums))

    monkeypatch.setattr(type(server.bank.ledger), "read", read_wrong_sums)
    ran = ask("audit")
    assert (ran.exit, "the 2 accounts in KWD add up to -0.007" in ran.out) == (Exit.UNHEALTHY, True)
