"""The commands for holds and velocity limits, and what the reports show of them."""

import json

import attrs
import pytest

from bankctl.accounts import listing as account_list
from bankctl.export import lines as export
from bankctl.payments import holds
from bankd.client import SyncBankClient
from bankd.core.ledger.queries import AccountsPage
from bankd.errors import Exit
from tests.bankctl.commands.asking import ask as ask
from tests.bankctl.commands.asking import asker, records
from tests.bankctl.commands.club import after_record
from tests.client.fake_server import FIRST_TIME_NS, WAITED_OUT_S, Answer, DropAfter, FakeServer, NeverAnswer

DAY_NS = 86_400 * 10**9
STAY = "hold create ann hotel 300.00 --expires-in 72h --tx-id stay"
NIGHT = "hold capture stay 120.00 --keep-open --tx-id night"


@pytest.fixture
def past(ask, server):
    """A hold that was captured in part and then expired, one that was released, and one that stays open."""
    for line in (STAY, NIGHT, "hold create ann hotel 7 --tx-id short", "hold release short --tx-id short-end"):
        assert ask(line).exit is Exit.OK
    server.bank.clock_ns += 4 * DAY_NS
    ask("hold create ann hotel 9 --tx-id kept --expires-in never")


def words(ran):
    """Return the first line up to its index."""
    return ran.out.partition("   index")[0]


# Writes


def test_a_hold_is_placed_captured_in_part_and_released(ask):
    assert words(ask(STAY)) == "hold  ann -> hotel  300.00  expires 2023-11-17T22:13:25.000Z   committed"
    assert words(ask(NIGHT)) == "capture stay  ann -> hotel  120.00  still held 180.00   committed"
    assert words(ask("hold release stay 30")) == "release stay  ann -> hotel  30.00  still held 150.00   committed"
    assert words(ask("hold capture stay 100")) == "capture stay  ann -> hotel  100.00  released 50.00   committed"
    assert ask("balance hotel").out.startswith("hotel  220.00 ")


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("hold create ann hotel 1", {"kind": "hold", "held": "100", "expires_at": "2023-11-21T22:13:26.000000000Z"}),
        ("hold create ann hotel 1 --expires-in 1.5d", {"expires_at": "2023-11-16T10:13:26.000000000Z"}),
        ("hold create ann hotel 1 --expires-in never", {"expires_at": None, "amount": None}),
        ("hold create ann hotel 999 --up-to", {"asked": "99900", "held": "20000"}),
        ("hold capture stay", {"kind": "capture", "hold": "stay", "amount": "30000", "held": "0", "rest": True}),
        ("hold release stay", {"kind": "release", "released": "30000", "amount": None}),
    ],
)
def test_a_write_says_in_json_what_it_did_and_nothing_moves_when_it_is_repeated(ask, line, expected):
    ask(STAY)
    first, again = (ask(f"{line} --tx-id t -o json").json for _ in range(2))
    assert {key: first.get(key) for key in expected} == expected
    assert again == {**first, "repeated": True}
    assert ask(f"{line} --tx-id t").out.endswith(", nothing moved now\n")


def test_amounts_of_holds_and_limits_have_the_decimals_of_the_accounts(ask):
    ask("currency add JPY --exponent 0")
    ask("account create ext --currency JPY --floor none --velocity out/day=6000")
    ask("account create inn --currency JPY")
    assert "  5000 JPY  expires" in ask("hold create ext inn 5000 --tx-id yen").out
    assert "in JPY: 0.50 has digits after the point" in ask("hold capture yen 0.50").err
    assert "had used 5000 JPY of its limit out/day=6000," in ask("hold create ext inn 1001").err
    assert "  1200 JPY  still held 3800 JPY" in ask("hold capture yen 1200 --keep-open").out
    for line in ("hold list", "hold show yen", "balance ext", "account show inn", "account list --sum"):
        assert "3800 JPY" in ask(line).out, line
    assert "velocity in/week=7x out/day=6000 " in ask("account update ext --velocity in/week=7x").out


@pytest.mark.parametrize(
    ("line", "code", "sentence"),
    [
        ("hold capture nothing", Exit.NOT_FOUND, "no hold has the id nothing (nothing was sent; "),
        ("hold release night", Exit.NOT_FOUND, "did you mean stay?"),
        ("hold show nothing", Exit.NOT_FOUND, "no hold has the id nothing"),
        ("hold list nobody", Exit.NOT_FOUND, "nobody"),
        ("submit --leg 'open a' --leg 'release x'", Exit.NOT_FOUND, "leg 2: no hold has the id x"),
        ("hold capture stay --keep-open", Exit.USAGE, "--keep-open needs an AMOUNT"),
        ("hold capture stay ''", Exit.USAGE, "AMOUNT is empty"),
        ("hold capture stay 0", Exit.USAGE, "0 moves nothing"),
        ("hold create ann hotel 1 --expires-in 7", Exit.USAGE, "write it as 15m, 72h, 7d or never"),
        ("hold create ann hotel 1 --expires-in 1h30m", Exit.USAGE, "is not a number with one unit (ms, s, m, h, d)"),
        ("hold create ann hotel 1 --expires-in 0.1ms", Exit.USAGE, "1 ms or more"),
        ("hold create ann hotel 1 --expires-in 3661d", Exit.USAGE, "within 3,660 days"),
        ("hold create ann hotel 1 --up-to --force", Exit.USAGE, "up_to cannot be combined with force"),
        ("reverse stay", Exit.USAGE, "stay is a hold, which moves no money"),
        ("balance ann --available --at-index 3", Exit.USAGE, "only for the present balance"),
        ("account update ann --velocity out/year=1", Exit.USAGE, "is not a limit: write it as out/day=1000.00"),
        ("account update ann --velocity out/day=1,500x", Exit.USAGE, "is not a limit"),
        ("account update ann --velocity out/day=-1", Exit.USAGE, "is not a limit"),
        ("account update ann --velocity out/day=1.234", Exit.USAGE, "--velocity: 1.234 is ambiguous"),
        ("account update ann --velocity out/day@+15:00=1", Exit.USAGE, "-12:00 to +14:00"),
        ("account update ann --velocity out/day=1 --velocity out/day=2x", Exit.USAGE, "out/day is given twice"),
        ("account create eve --velocity out/day=1 --initial 1", Exit.USAGE, "begins with the balance 0"),
        (
            "account create eve"
            + "".join(f" --velocity {one}=1" for one in ("out/day", "out/week", "out/month", "in/day", "in/week")),
            Exit.USAGE,
            "at most 4 velocity limits",
        ),
    ],
    ids=lambda value: str(value)[:50],
)
def test_what_cannot_work_is_not_sent(ask, server, line, code, sentence):
    ask(STAY)
    ask(NIGHT)
    ran = ask(line)
    assert (ran.exit, sum(server.tx_id_counts.values())) == (code, 2)
    assert sentence in ran.err


@pytest.mark.parametrize(
    ("line", "sentence"),
    [
        ("hold capture stay", "hold stay expired on 2023-11-17T22:13:25.000Z"),
        ("hold release short", "hold short was released by short-end on 2023-11-14T22:13:28.000Z"),
        ("hold capture too-much", "hold too-much was refused, and reserved nothing"),
        ("hold capture kept 9.01", "hold kept held only 9.00"),
        ("submit --leg 'capture kept' --leg 'release kept'", "hold kept was not open after the legs before this one"),
        ("account close hotel --sweep-to ann", "hotel had open holds: 0.00 held, 9.00 incoming"),
        ("transfer ann hotel 380", "371.00 available"),
    ],
)
def test_a_refusal_says_why_now_and_later(ask, past, line, sentence):
    assert "ann has 371.00 available, 999.00 needed; 9.00 is held (hold too-much is recorded as refused" in (
        ask("hold create ann hotel 999 --tx-id too-much").err
    )
    for ran in (ask(f"{line} --tx-id t"), ask(f"{line} --tx-id t"), ask("status t")):
        assert ran.exit is Exit.REFUSED
        assert sentence in ran.err + ran.out


def test_a_capture_whose_answer_is_lost_moves_the_money_once(ask, server):
    ask(STAY)
    server.script(Answer(), DropAfter())
    assert "120.00  still held 180.00" in ask("hold capture stay 120 --keep-open").out


@pytest.mark.faults
def test_a_hold_without_an_answer_names_its_id(ask, server):
    server.script(Answer(), Answer(), *[NeverAnswer(apply=True)] * 9)
    ran = ask(f"{STAY} --timeout {WAITED_OUT_S}s")
    assert (ran.exit, "with --tx-id stay" in ran.err) == (Exit.OUTCOME_UNKNOWN, True)


def test_a_transaction_splits_a_capture_and_is_reversed_as_a_whole(ask):
    ran = ask(
        "submit --tx-id order --leg 'hold ann hotel 100' --leg 'capture order#1 97' --leg 'transfer hotel acct2 3'"
    )
    assert ran.lines[2] == "  2  capture order#1  ann -> hotel  97.00  released 3.00"
    assert ask("status order").lines[1:] == ran.lines[1:]
    assert "did you mean order#1?" in ask("hold show order").err
    assert "hotel -> ann  1.00" in ask("reverse order#2 --amount 1 --tx-id r").out
    assert "reversed 1.00 by " in ask("status order#2").out
    assert ask("reverse order").exit is Exit.OK
    assert ask("balance ann").out.startswith("ann  500.00 ")


def test_the_id_of_a_transaction_suggests_the_holds_that_it_placed_and_not_one_that_it_ended(ask):
    ask(STAY)
    ask("submit --tx-id larger --leg 'release stay' --leg 'hold ann hotel 400'")
    assert "did you mean larger#2?" in ask("hold capture larger").err
    ask("submit --tx-id rooms" + " --leg 'hold ann hotel 1'" * 4)
    assert "did you mean rooms#1 or rooms#2 or rooms#3 or a later leg?" in ask("hold capture rooms").err


def test_the_id_of_a_reservation_suggests_the_command_that_ends_all_its_holds(ask):
    ask("transfer ann acct2 1")
    assert ask("submit --tx-id job --leg 'hold acct2 hotel 1' --leg 'hold ann hotel 1'").exit is Exit.OK
    assert "bankctl hold settle job AMOUNT" in " ".join(ask("hold release job").err.split())
    assert (ask("hold settle job 0").exit, ask("hold list").out.count("job#")) == (Exit.OK, 0)


def test_a_hold_that_finds_nothing_says_that_none_opened(ask):
    ran = ask("hold create hotel ann 5 --up-to")
    assert words(ran) == "hold  hotel -> ann  0.00 (up to 5.00)  no hold opened   committed"


@pytest.mark.parametrize(
    ("line", "fields", "noun"),
    [
        ("hold create ann hotel 300 --expires-in never --tx-id stay", "--expires-in", "hold"),
        ("hold capture stay --tx-id night", "amount, --keep-open", "capture"),
        ("submit --leg 'capture stay 120' --tx-id night", "--keep-open", "transaction"),
    ],
)
def test_an_id_conflict_names_what_was_typed(ask, line, fields, noun):
    ask(STAY)
    ask(NIGHT)
    ran = ask(line)
    assert ran.exit is Exit.ID_CONFLICT
    assert f"other fields: {fields} (" in ran.err
    assert ran.err.endswith(f"use a new id for another {noun})\n")


# Reading holds


def test_a_hold_shows_its_state_in_every_format(ask, past):
    assert ask("hold show stay -o table").lines[1].split()[:4] == ["stay", "ann", "hotel", "expired"]
    assert [row["hold_state"] for row in records(ask("hold show stay -o csv").out)] == ["expired"] * 3
    assert [json.loads(line)["hold_state"] for line in ask("hold show kept -o jsonl").lines] == ["open"]


def test_a_refused_hold_and_a_refused_capture_of_the_rest_show_what_they_asked_for(ask):
    ask("hold create ann hotel 999 --tx-id much")
    assert words(ask("hold show much")) == "hold much  ann -> hotel  999.00   refused"
    ask("hold capture much")
    assert "\tthe rest\t" in ask("history").out


def test_a_hold_shows_how_it_ended_with_its_rows(ask, server, past):
    assert ask("hold show stay").lines == [
        "hold stay  ann -> hotel  300.00   expired   index 9",
        "it expired on 2023-11-17T22:13:25.000Z   captured 120.00   expired 180.00",
        "  2023-11-14T22:13:25.000Z  hold     300.00  expires 2023-11-17T22:13:25.000Z   index 5   id stay",
        "  2023-11-14T22:13:26.000Z  capture  120.00  still held 180.00   index 6   id night",
        "  2023-11-18T22:13:29.000Z  expire   180.00   index 9",
    ]
    with SyncBankClient(server.address) as bank:
        assert ask("hold show stay -o json").json | {"rows": 3} == bank.get_hold("stay").to_dict() | {"rows": 3}
    assert [row["kind"] for row in records(ask("hold show short -o csv").out)] == ["hold", "release"]


def test_a_hold_is_due_on_an_idle_bank_and_the_audit_finds_no_fault_in_that(ask, server):
    ask(STAY)
    server.bank.clock_ns += 4 * DAY_NS
    assert ask("hold show stay -o json").json["state"] == records(ask("hold list -o csv").out)[0]["state"] == "due"
    assert ask("audit --ended-holds").exit is Exit.OK


def test_the_list_of_holds_has_those_that_have_not_ended(ask, past):
    ask("hold create acct1 acct2 1 --tx-id other")
    assert [row["id"] for row in records(ask("hold list -o csv").out)] == ["kept", "other"]
    assert ask("hold list hotel", terminal=True).lines[1].split()[:6] == [
        "kept",
        "ann",
        "hotel",
        "open",
        "9.00",
        "never",
    ]


def test_a_list_of_holds_says_if_it_is_not_of_one_moment(ask, server, monkeypatch):
    monkeypatch.setattr(holds, "PAGE_ROWS", 1)
    for number in range(3):
        ask(f"hold create ann hotel 1 --tx-id h{number}")
    quiet = ask("hold list")
    assert (len(quiet.lines), quiet.err) == (3, "")
    row_of_hold = holds.row_of_hold
    monkeypatch.setattr(holds, "row_of_hold", lambda hold: server.bank.open_account(hold.id, 0) or row_of_hold(hold))
    assert ask("hold list").err.count("not of one moment") == 1


# Balances and limits


def test_a_script_finds_the_balance_at_its_place_when_the_account_has_holds(ask):
    before = [ask(f"balance ann -o {form}") for form in ("text", "json", "csv")]
    assert not any("held" in ran.out for ran in before)
    ask(STAY)
    [line] = ask("balance ann").lines
    assert line.startswith("ann  500.00   index 5  linearizable  ")
    assert line.endswith(" ms   held 300.00   incoming 0.00   available 200.00")
    holds = {"index": "5", "held": "30000", "incoming": "0", "available": "20000"}
    assert ask("balance ann -o json").json == before[1].json | holds
    assert ask("balance ann -o csv").lines[0].startswith(before[2].lines[0])
    assert "held" not in ask("balance ann --at-index 5").out
    assert ask("balance acct1 --available -o json").json["available"] == "1250"


def test_accounts_and_their_sums_show_what_is_held(ask):
    ask(STAY)
    assert ask("account show hotel").lines[1] == "  held 0.00   incoming 300.00   available 0.00"
    assert ask("account list --sum").out.endswith("   held 300.00   incoming 300.00   available 212.50\n")
    assert records(ask("account list --prefix ann --sum -o csv").out)[0]["held"] == "300.00"
    assert [row["available"] for row in records(ask("account list -o csv").out)] == ["", "", "200.00", "0.00"]


def test_a_list_of_accounts_says_if_its_holds_are_of_a_later_moment(ask, server, monkeypatch):
    monkeypatch.setattr(account_list, "PAGE_ROWS", 1)
    assert ask("account list").err == ""
    read = type(server.bank.ledger).read

    def read_later_holds(ledger, query, clock_ns):
        found = read(ledger, query, clock_ns)
        return attrs.evolve(found, holds_index=9) if isinstance(found, AccountsPage) and query.at_index else found

    monkeypatch.setattr(type(server.bank.ledger), "read", read_later_holds)
    assert ask("account list").err.count("not of one moment: from acct2 on, held, incoming and available") == 1


@pytest.mark.parametrize(
    ("given", "limits"),
    [
        ("in/month@-03:30=0", "in/month@-03:30=0.00 in/week=20x out/day=10.00"),
        ("out/day=12,50+0x", "in/week=20x out/day=12.50+0x"),
        ("out/day=none", "in/week=20x"),
        ("none", "none"),
        ("out/week=1 --velocity none", "out/week=1.00"),
    ],
)
def test_an_update_keeps_the_limits_that_it_does_not_name_and_prints_all(ask, given, limits):
    ask("account update ann --velocity out/day=10 --velocity in/week=20x")
    assert words(ask(f"account update ann --velocity {given}")) == f"update ann  velocity {limits}   committed"
    assert (records(ask("account show ann -o csv").out)[0].get("velocity") or "none") == limits


def test_an_update_of_a_limit_is_safe_to_repeat_after_another_limit_has_changed(ask):
    ask("account update ann --velocity out/day=10 --tx-id first")
    ask("account update ann --velocity in/day=5")
    assert "nothing changed now" in ask("account update ann --velocity out/day=10 --tx-id first").out
    assert ask("account update ann --velocity out/day=11 --tx-id first").exit is Exit.ID_CONFLICT


@pytest.mark.parametrize(
    ("first", "limits"),
    [
        ("open eve --velocity in/day=1x", "in/day=1x out/day=2x"),
        ("open ann --velocity in/day=1x --exist-ok", "in/week=3x out/day=2x"),
        ("update ann --velocity in/day=1x", "in/day=1x in/week=3x out/day=2x"),
    ],
)
def test_a_leg_keeps_the_limits_that_the_legs_before_it_leave(ask, first, limits):
    ask("account update ann --velocity in/week=3x")
    ran = ask(f"submit --leg '{first}' --leg 'update {first.split()[1]} --velocity out/day=2x'")
    assert ran.lines[2].endswith(f"  velocity {limits}")


def test_an_account_shows_what_is_used_of_its_limits_also_on_an_idle_bank(ask, server):
    ask("account update ann --velocity out/day=400+5x")
    ask(STAY)
    limit = "  velocity out/day=400.00+5x (used {} and {}; starts again 2023-11-{}T00:00:00.000Z)"
    assert ask("account show ann").lines[2] == limit.format("300.00", "1 payment", 15)
    with SyncBankClient(server.address) as bank:
        assert ask("account show ann -o json").json == bank.get_account("ann").to_dict()
    server.bank.clock_ns = FIRST_TIME_NS + 2 * DAY_NS
    assert ask("account show ann").lines[2] == limit.format("0.00", "0 payments", 17)


@pytest.mark.parametrize(
    "line",
    [
        *("transfer ann hotel 2", "hold create ann hotel 2", "submit --leg 'open a' --leg 'transfer ann hotel 2'"),
        "batch - --format csv --dry-run",
    ],
)
def test_a_refusal_names_the_limit_what_is_used_and_when_it_starts_again(ask, line):
    ask("account update hotel --velocity in/week@+01:00=10")
    ask("transfer acct1 hotel 9")
    ran, as_json = (ask(f"{line} -o {form}", stdin=b"from,to,amount\nann,hotel,2\n") for form in ("text", "json"))
    assert ran.exit is as_json.exit is Exit.REFUSED
    sentence = "hotel had used 9.00 of its limit in/week@+01:00=10.00, 2.00 needed; it starts again on 2023-11-19T23:00"
    assert sentence in ran.out + ran.err
    assert '"900"' in as_json.out + as_json.err


def test_a_batch_names_the_limit_before_it_is_sent_and_if_it_is_reached_meanwhile(ask, server):
    def send(flags=""):
        line = f"batch - --format csv --batch-id rooms --expect-total 2.00 {flags}"
        return ask(line, stdin=b"from,to,amount\nann,hotel,2\n")

    ask("account update hotel --velocity in/week@+01:00=10")
    ask("transfer acct1 hotel 9")
    sentence = "hotel had used 9.00 of its limit in/week@+01:00=10.00, 2.00 needed; it starts again on 2023-11-19T23:00"
    ran = send()
    assert (ran.exit, sentence in ran.err) == (Exit.USAGE, True)
    ask("account update hotel --velocity in/week@+01:00=11")
    after_record(server, lambda: ask("account update hotel --velocity in/week@+01:00=10"))
    ran, as_json = send(), send("-o json")
    assert ran.exit is as_json.exit is Exit.REFUSED
    assert (sentence in ran.out, '"900"' in as_json.out) == (True, True)


# Reports


def test_reports_list_a_capture_once_and_no_hold(ask, past):
    assert [row["tx_id"] for row in records(ask("history ann -o csv").out)] == ["night"]
    for order in ("time", "value-date"):
        lines = records(ask(f"statement ann --month 2023-11 --by {order} -o csv").out)
        assert [(line["entry"], line["amount"], line["balance"], line["hold"]) for line in lines[1:]] == [
            ("account opened", "500.00", "500.00", ""),
            ("capture", "-120.00", "380.00", "stay"),
            ("closing balance", "", "380.00", ""),
        ]


def test_an_expiry_is_shown_without_an_id(ask, past):
    line = "2023-11-18T22:13:29.000Z  expire stay  ann -> hotel  180.00  committed  position 9_1"
    assert ask("watch --kind expire --after 4 --limit 1").out.startswith(line)
    [row] = ask("history --kind expire -o json").json["transfers"]
    assert (row.get("tx_id"), row.get("amount"), row["hold"], row["released"]) == (None, None, "stay", "18000")


@pytest.mark.slow
@pytest.mark.parametrize("name", ["all.csv", "all.jsonl"])
def test_an_export_with_holds_continues_after_any_line(ask, past, tmp_path, name):
    file = tmp_path / name
    ask(f"export {file}")
    whole = file.read_bytes()
    lines = whole.splitlines(keepends=True)
    assert b"expire" in lines[-2]
    for count in range(len(lines) - 6, len(lines)):
        file.write_bytes(b"".join(lines[:count]))
        assert (ask(f"export {file}").exit, file.read_bytes()) == (Exit.OK, whole)


@pytest.mark.slow
def test_an_old_export_keeps_its_columns_and_has_a_capture_as_a_transfer(ask, tmp_path):
    file = tmp_path / "old.csv"
    ask(f"export {file}")
    ask(STAY)
    ask(NIGHT)
    assert "keeps its columns, so it lacks transactions, holds" in ask(f"export {file}").err
    assert "0 changes added" in ask(f"export {file}").out
    *_, opened, paid = records(file.read_text())
    assert (opened["change"], paid["change"], paid["amount"], len(paid)) == ("account opened", "transfer", "120.00", 15)
    ask("hold release stay")
    ask("hold capture stay")
    ask(f"export {file}")
    assert records(file.read_text())[-1]["amount"] == "0.00"


def test_an_export_without_the_columns_for_holds_says_so(ask, tmp_path, monkeypatch):
    file = tmp_path / "wide.csv"
    with monkeypatch.context() as earlier:
        earlier.setattr(export, "CHANGES", export.CHANGES[: [one.key for one in export.CHANGES].index("velocity")])
        ask(f"export {file} --wide")
    ask(STAY)
    assert "has no column for the held, expires_at of some rows" in ask(f"export {file}").err
    assert records(file.read_text())[-1]["asked"] == "300.00"


@pytest.mark.slow
@pytest.mark.parametrize("form", ["csv", "jsonl"])
def test_an_export_pays_only_its_captures_and_never_in_its_own_bank(ask, past, tmp_path, form):
    ask("submit --leg 'hold ann hotel 5' --leg 'capture kept 4' --leg 'transfer hotel acct2 1'")
    file = tmp_path / f"all.{form}"
    ask(f"export {file}")

    def balances(ask):
        return [row["balance"] for row in ask("account list -o json").json["accounts"]]

    before = balances(ask)
    copy = f"batch {file} --batch-id copy --expect-total any --drop-dates"
    ran = ask(copy)
    assert (ran.exit, balances(ask)) == (Exit.USAGE, before)
    assert "id conflict" in ran.err
    with FakeServer() as other:
        ask_copy = asker(other)
        assert ask_copy(f"account import {file} --expect-total any").exit is ask_copy(copy).exit is Exit.OK
        assert (balances(ask_copy), ask_copy("hold list").out) == (before, "")


@pytest.mark.parametrize("line", ["hold list", "hold show short", "history --kind hold,release,expire"])
@pytest.mark.parametrize("form", ["csv", "jsonl"])
def test_no_list_of_holds_is_paid(ask, server, past, line, form):
    sent = server.tx_id_counts.copy()
    ran = ask(
        f"batch - --format {form} --batch-id copy --expect-total any --drop-dates",
        stdin=ask(f"{line} -o {form}").out.encode(),
    )
    assert "USAGE" not in ran.err  # The flags are complete, so the rows decide.
    assert server.tx_id_counts == sent


@pytest.mark.parametrize("line", ["account list", "watch --after 0 --kind all --limit 6"])
@pytest.mark.parametrize("form", ["csv", "jsonl"])
def test_an_import_drops_no_limit_silently(ask, line, form):
    ask("account update ann --velocity out/day=400")
    ask(STAY)
    listed = ask(f"{line} -o {form}").out.encode()
    with FakeServer() as other:
        ran = asker(other)(f"account import - --format {form}", stdin=listed)
        assert (ran.exit, ran.err.count("an import sets no velocity limits")) == (Exit.USAGE, 1)
        ran = asker(other)(
            f"account import - --format {form} --ignore velocity --expect-total any -o json", stdin=listed
        )
        assert (ran.exit, len(json.loads(ran.out)["rows"])) == (Exit.OK, 4)


@pytest.mark.parametrize(
    ("limit", "is_named"),
    [("out/day=10.00", True), ("out/week=0x", True), ("out/day=9999.00+1x", False), ("in/day=10.00", False)],
)
def test_a_refused_closing_names_the_limit_that_stops_a_sweep(ask, limit, is_named):
    ask(f"account update ann --velocity {limit}")
    ran = ask("account close ann" + " --sweep-to hotel" * is_named)
    assert "the balance of ann was not 0" in ran.err
    assert (f"a sweep cannot pass its limit {limit} (used 0" in ran.err) == is_named


def test_an_old_refusal_is_explained_by_the_holds_of_then(ask):
    ask("hold create ann hotel 495 --tx-id h")
    ask("transfer ann hotel 20 --tx-id pay")
    ask("account close hotel --tx-id close")
    ask("hold release h")
    assert "(ann had 5.00 available: its balance was 500.00 and 495.00 was held)" in ask("status pay").out
    assert "hotel had open holds: 0.00 held, 495.00 incoming" in ask("status close").out


@pytest.mark.parametrize(
    ("flags", "exit"),
    [
        ("in/week=8", Exit.REFUSED),
        ("none --velocity in/week=8", Exit.REFUSED),
        ("in/week@+00:00=8", Exit.OK),
    ],
)
def test_a_changed_limit_keeps_its_offset_and_so_its_count(ask, flags, exit):
    ask("account update hotel --velocity in/week@+01:00=10")
    ask("transfer acct1 hotel 9")
    assert ask(f"account update hotel --velocity {flags}").exit is Exit.OK
    assert ask("transfer acct1 hotel 2").exit is exit
