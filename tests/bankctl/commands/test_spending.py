"""Payments from several accounts and credit that ends: the commands, and the files that carry them."""

import json
from pathlib import Path

import pytest

from bankctl.ledger import causes
from bankctl.payments import transactions
from bankd.errors import Exit, Refusal
from bankd.server.auth.tenants import narrow
from tests.bankctl.commands.asking import asker, legs_of, state
from tests.client.fake_server import WAITED_OUT_S, Answer, FakeServer, NeverAnswer

pytestmark = pytest.mark.slow

# The clock of the fake bank shows November 2023.
ENDED = "the credit of ann:old had ended on 2023-11-01T00:00:00.000Z"
BANK = (
    "account create grants --floor none",
    "account create shop",
    "account create ann:paid --initial 100",
    "account create ann:promo --spend-until 2127-02-01",
    "account create ann:old",
    "transfer grants ann:promo 10",
    "transfer grants ann:old 7",
    "transfer ann:old shop 2",
    "account update ann:old --spend-until 2023-11-01",
)


@pytest.fixture
def ask(server, monkeypatch, tmp_path):
    for module in (causes, transactions):
        monkeypatch.setattr(module, "LOOK_S", 30.0)  # on a busy machine, too
    monkeypatch.chdir(tmp_path)
    ask = asker(server)
    assert {ask(line).exit for line in BANK} == {Exit.OK}
    return ask


def test_sources_pay_in_order_and_a_retry_moves_nothing(ask):
    assert legs_of(ask("spend --from ann:old --from ann:promo --from ann:paid shop 4")) == [
        "1  ann:old -> shop  0.00 (up to 4.00)",
        "2  ann:promo -> shop  4.00 (up to the rest of 4.00)",
        "3  ann:paid -> shop  0.00 (the rest of 4.00)",
    ]
    line = "spend --prefix ann: shop 30 --tx-id job -o json"
    paid = [(leg["from"], leg["amount"], leg.get("continues")) for leg in ask(line).json["legs"]]
    assert paid == [("ann:promo", "600", None), ("ann:paid", "2400", True)]
    ask("account create ann:new --spend-until 2100-01-01")
    assert ask(line).json["repeated"]
    assert ask("balance shop").out.startswith("shop  36.00 ")


def test_a_reservation_is_charged_beyond_its_holds(ask):
    assert ask("hold reserve --prefix ann: shop 5 --tx-id job").exit is Exit.OK
    assert "add --beyond-hold" in ask("hold settle job 14").err
    for _ in range(2):
        assert ask("hold settle job 14 --beyond-hold --tx-id done").exit is Exit.OK
        assert ask("balance shop").out.startswith("shop  16.00 ")  # It had 2.00.


def test_a_reservation_is_settled_and_refunded_in_part(ask):
    assert ask("hold reserve --prefix ann: shop 50 --tx-id job").exit is Exit.OK
    assert "job reserved 50.00, which is less than 60.00" in ask("hold settle job 60").err
    assert legs_of(ask("hold settle job 14 --tx-id done")) == [
        "1  capture job#1  ann:promo -> shop  10.00",
        "2  capture job#2  ann:paid -> shop  4.00  released 36.00",
    ]
    assert "hold job#1 was captured" in ask("hold reserve --prefix ann: shop 50 --tx-id job").err
    assert "see: bankctl hold show" in ask("hold settle job 14").err
    for _ in range(2):
        assert legs_of(ask("reverse done --amount 5 --payer-prefix ann: --tx-id back")) == [
            "1  shop -> ann:paid  4.00   reverses done#2",
            "2  shop -> ann:promo  1.00   reverses done#1",
        ]
    assert "PAYER_NEEDED" in ask("reverse done --amount 1 --tx-id more").err
    too_much = ask("reverse done --amount 10 --payer-prefix ann: --tx-id more")
    assert "only 9.00 of transaction done is left to reverse" in too_much.err
    assert ask("audit --ended-holds").out.count("all add up") == 1


def test_refusals_say_what_was_missing_and_when_credit_ended(ask):
    for line, code, words in [
        ("spend --from ann:old --from ann:promo shop 25", 1, f"give 10.00 in all, so 15.00 was missing; {ENDED}"),
        ("hold reserve --prefix ann: shop 111", 1, "give 110.00 in all, so 1.00 was missing ("),
        ("transfer ann:old shop 1", 1, ENDED),
        ("transfer ann:old shop 1", 1, "bankctl account update ann:old --spend-until TIME"),
        ("spend --from ann:old shop 1", 1, "bankctl account update ann:old --spend-until TIME"),
        ("spend shop 1", 2, "needs the accounts that pay"),
        ("spend --from ann:paid --prefix ann: shop 1", 2, "not both"),
        ("spend --prefix ann shop 1", 2, "end it with a separator, as in ann:"),
        ("hold settle nothing 1 --beyond-hold", 2, "add --tx-id"),
        ("submit --leg 'capture nothing 1 --beyond-hold'", 2, "add --tx-id"),
        ("hold capture nothing 1 --beyond-hold", 2, "add --tx-id"),
        ("hold settle nothing 1", 3, "no reservation has the id nothing"),
        ("account update ann:old --spend-until 1970-01-01", 2, "before 1971"),
        ("account create eve --initial 1 --spend-until 2127-01-01", 2, "begins with the balance 0"),
    ]:
        ran = ask(line)
        assert (ran.exit, words in ran.err) == (code, True), ran.err


def test_refusal_names_the_limit_that_held_money_back(ask):
    ask("account update ann:promo --velocity out/day=4")
    for command in ("spend", "hold reserve"):
        assert "ann:promo had used 0.00 of its limit" in ask(f"{command} --prefix ann: shop 105").err


def test_closed_source_that_a_payment_skips_is_not_named_as_the_cause(ask):
    ask("account create gone --state closed")
    ask("account create cafe")
    for new_state in ("closed", "open"):
        ask(f"account update cafe --state {new_state}")
        assert "): cafe was closed" in ask("spend --from gone --from ann:paid cafe 1 --tx-id t").err


def test_ended_credit_is_not_available_in_a_sum_and_its_account_can_be_closed(ask):
    assert "available 110.00" in ask("account list --prefix ann: --sum").out
    assert "with --sweep-expired" in ask("account close ann:old --sweep-to grants").err
    assert "ann:old -> grants  5.00" in ask("account close ann:old --sweep-to grants --sweep-expired").out


def test_a_tenant_that_cannot_read_the_target_pays_in_the_currency_of_its_prefix(ask, server, monkeypatch):
    def respond_to_tenant(method, request):
        narrowed = narrow(("ann:", "yen:"), request.query) if hasattr(request, "query") else None
        return narrowed if isinstance(narrowed, Refusal) else respond(method, request)

    ask("currency add JPY --exponent 0")
    ask("account create yen:gift --currency JPY --floor none")
    ask("account create tokyo --currency JPY")
    ask("account create yen:other")
    respond = server._respond
    monkeypatch.setattr(server, "_respond", respond_to_tenant)
    assert legs_of(ask("spend --prefix ann: shop 4"))[0] == "1  ann:promo -> shop  4.00 (up to 4.00)"
    assert "add --currency" in ask("spend --prefix yen: tokyo 4").err
    assert ask("spend --prefix yen: tokyo 4 --currency JPY").exit is Exit.OK
    assert "no account begins with 'ann:x:'" in ask("spend --prefix ann:x: shop 4").err


def test_a_prefix_without_an_open_account_keeps_its_exit_code_and_names_the_shortfall(ask):
    assert {ask(line).exit for line in ("account create gone:1", "account close gone:1")} == {Exit.OK}
    for prefix, code, reason in ("new:", Exit.USAGE, "NO_SOURCES"), ("gone:", Exit.REFUSED, "ACCOUNT_CLOSED"):
        for command in "spend", "hold reserve":
            answer = ask(f"{command} --prefix {prefix} shop 4 -o json")
            error = json.loads(answer.err)
            assert (answer.exit, error["reason"], error["metadata"]["shortfall"]) == (code, reason, "400")


def test_an_expired_account_says_so_until_its_end_is_removed(ask):
    assert ask("balance ann:old").out.endswith("   available 0.00   expired yes\n")
    assert (
        ask("account show ann:old").lines[1] == "  available 0.00   spend until 2023-11-01T00:00:00.000Z   expired yes"
    )
    listed = {one["account"]: one for one in ask("account list -o json").json["accounts"]}
    assert (listed["ann:old"]["expired"], "expired" in listed["ann:promo"]) == (True, False)
    assert listed["ann:promo"]["spend_until"] == "2127-02-01T00:00:00.000000000Z"
    assert "has passed, so ann:old cannot pay" in ask("account update ann:old --spend-until 2023-11-02").err
    assert ask("account update ann:old --spend-until none").out.startswith("update ann:old  spend until none ")
    assert "expired" not in ask("balance ann:old -o json").json


def test_legs_of_submit_continue_and_set_an_end(ask):
    texts = (
        "transfer ann:promo shop 12 --up-to",
        "transfer ann:paid shop 12 --continues",
        "open eve --spend-until 2127-01-01T09:00+01:00",
    )
    assert legs_of(ask("submit" + "".join(f" --leg '{text}'" for text in texts))) == [
        "1  ann:promo -> shop  10.00 (up to 12.00)",
        "2  ann:paid -> shop  2.00 (the rest of 12.00)",
        "3  open eve  spend until 2127-01-01T08:00:00.000Z",
    ]


@pytest.mark.parametrize("form", ["csv", "jsonl"])
def test_a_copy_has_the_same_balances_and_its_ended_credit_stays_ended(ask, form):
    ask("spend --from ann:old --from ann:promo --from ann:paid shop 13 --tx-id job")
    assert ask("reverse job --amount 4 --payer-prefix ann: --tx-id r").exit is Exit.OK
    ask("submit --leg 'open eve --spend-until 2127-01-01' --leg 'update eve --spend-until none'")
    ask(f"export all.{form}")
    copy = f"batch all.{form} --batch-id copy --expect-total any --drop-dates"
    assert "has expired" not in ask(copy).err  # This bank has all the ids.
    with FakeServer() as other:
        new = asker(other)
        assert new(f"account import all.{form} --expect-total any").exit is Exit.OK
        assert "'ann:old' has expired (to copy its earlier payments, add --force-expired" in new(copy).err
        assert new("history").out == ""
        for _ in range(2):
            assert new(f"{copy} --force-expired").exit is Exit.OK
        assert state(new) == state(ask)
        assert state(new)["ann:old"] == ("5.00", "2023-11-01T00:00:00.000000000Z", "true")


def test_an_import_reads_and_compares_the_ends_of_accounts(ask):
    Path("list.csv").write_text(ask("account list -o csv").out)
    with FakeServer() as other:
        new = asker(other)
        assert new("account import list.csv --expect-total any --ignore balance").exit is Exit.OK
        assert [ends for _, *ends in state(new).values()] == [ends for _, *ends in state(ask).values()]
    Path("new.csv").write_text("account,initial_balance,spend_until\neve,5.00,2127-02-01\nann:promo,0.00,None\n")
    assert (
        "exists already with other settings (spend_until)" in ask("account import new.csv --expect-total any").lines[1]
    )
    assert state(ask)["eve"] == ("5.00", "2127-02-01T00:00:00.000000000Z", "")
    Path("bad.csv").write_text("account,spend_until\nbob,1/2/2127\n")
    assert "bad.csv:2: spend_until: '1/2/2127' is not a time" in ask("account import bad.csv").err


def test_an_import_warns_that_an_opening_balance_comes_before_its_end(ask):
    rows = "account,initial_balance,spend_until\nbob,0.00,2020-01-01\ndan,5.00,2127-01-01\n"
    Path("new.csv").write_text(rows)
    assert "warning" not in ask("account import new.csv --dry-run").err
    Path("new.csv").write_text(f"{rows}eve,5.00,2020-01-01\n")
    assert "the ended credit of 'eve' can be spent" in ask("account import new.csv --dry-run").err


def test_export_keeps_the_columns_that_it_began_with(ask):
    ask("export old.csv --until 2020-01-01 --wide")
    Path("old.csv").write_text(
        head := Path("old.csv")
        .read_text()
        .replace(",continues,spend_until,to_ceiling,at_most,left_over,beyond_hold,beyond,named_hold,never_expires", "")
    )
    assert head.endswith(",exceeded\n")
    ask("spend --prefix ann: shop 30")
    assert "has no column for the continues, spend_until of some rows" in ask("export old.csv").err
    assert Path("old.csv").read_text().startswith(head)


@pytest.mark.faults
@pytest.mark.parametrize("command", ["spend", "hold reserve"])
def test_a_payment_without_an_answer_names_its_id(ask, server, command):
    server.script(*[Answer()] * 3, *[NeverAnswer(apply=True)] * 9)  # the currency, the last index, and the sources
    ran = ask(f"{command} --prefix ann: shop 30 --tx-id job --timeout {WAITED_OUT_S}s")
    assert (ran.exit, "with --tx-id job" in ran.err) == (Exit.OUTCOME_UNKNOWN, True)


@pytest.mark.parametrize(
    ("flags", "names"),
    [
        ("2127-02-01", ["ann:old", "ann:promo"]),
        ("2127-02-01 --timezone Europe/Zurich", ["ann:old"]),
        ("2127-02-01 --after ann:old", ["ann:promo"]),
        ("2127-02-01 --at 2024-01-01", ["ann:old", "ann:promo"]),
    ],
)
def test_list_has_the_accounts_that_expire_before_a_time(ask, flags, names):
    ran = ask(f"account list -o json --expires-before {flags}")
    assert (ran.exit, [one["account"] for one in json.loads(ran.out)["accounts"]]) == (Exit.OK, names)
    assert ("selects by the present settings" in ran.err) == ("--at" in flags)


@pytest.mark.parametrize("flags", ["", "--at 2024-01-01"])
def test_sum_has_the_accounts_that_expire_before_a_time(ask, flags):
    ran = ask(f"account list --sum --expires-before 2127-02-01 {flags}")
    assert (ran.exit, "15.00   2 accounts" in ran.out) == (Exit.OK, True)


@pytest.mark.parametrize("flags", ["1970-01-01", "none", "''", "2127-02-01 --at 2024-01-01 --by value-date"])
def test_expires_before_is_refused_where_it_would_not_select(ask, flags):
    ran = ask(f"account list --expires-before {flags}")
    assert (ran.exit, ran.out, "--expires-before" in ran.err) == (Exit.USAGE, "", True)
