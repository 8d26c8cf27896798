"""One payment to several debts, and caps: the commands, and the files that carry them."""

import json
from pathlib import Path

import pytest

from bankd.client.sending import explanations
from bankd.errors import Exit
from tests.bankctl.commands.asking import asker, legs_of, records, state
from tests.client.fake_server import FakeServer

BANK = (
    *("open cards --floor none", "open ann", "open fees --floor none --ceiling 0"),
    *("open loan --floor none --ceiling 0", "transfer fees cards 5", "transfer loan ann 100"),
)


def submit(*texts):
    return "submit" + "".join(f" --leg '{text}'" for text in texts)


@pytest.fixture
def ask(server, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    ask = asker(server)
    assert ask(submit(*BANK)).exit is Exit.OK
    return ask


def test_debts_are_paid_in_order_and_refunded_from_the_last(ask):
    refused = ask("waterfall cards 110 --to fees --to loan")
    assert refused.exit is Exit.REFUSED
    assert "the targets could take 105.00 in all, so 5.00 was left over" in refused.err
    assert legs_of(ask("waterfall cards 30 --to fees --to loan --at-most fees=4 --tx-id pay")) == [
        "1  cards -> fees  4.00 (up to 30.00, to the ceiling, at most 4.00)",
        "2  cards -> loan  26.00 (the rest of 30.00)",
    ]
    same = submit("transfer cards fees 30 --to-ceiling --at-most 4", "transfer cards loan 30 --continues")
    assert ask(f"{same} --tx-id pay -o json").json["repeated"]
    assert "--at-most" in ask("waterfall cards 30 --to fees --to loan --tx-id pay").err
    assert [leg["amount"] for leg in ask("reverse pay --amount 27 --tx-id r -o json").json["legs"]] == ["2600", "100"]


def test_refusals_say_what_was_owed_and_how_far_a_source_was_overdrawn(ask, monkeypatch):
    monkeypatch.setattr(explanations, "LOOK_S_MAX", 30.0)  # on a busy machine, too
    ask(submit("transfer ann cards 10", "open bob", "transfer bob cards 30 --force"))
    overdrawn = "; bob was 30.00 below its floor, so it needed 40.00 more"
    for line, said in {
        "transfer ann loan 5000 --to-ceiling": "ann has 90.00, 100.00 needed",
        "transfer bob loan 10": overdrawn,
        "waterfall bob 10 --to fees --to loan": overdrawn,
        "spend --from ann --from bob cards 100": overdrawn,
    }.items():
        assert said in ask(line).err
    monkeypatch.setattr(explanations, "ACCOUNTS_READ_MAX", 0)
    assert "ann has 90.00, up to 5000.00 needed" in ask("transfer ann loan 5000 --to-ceiling").err


def test_wrong_caps_and_missing_targets_are_errors_of_usage(ask):
    for line, said in {
        "waterfall cards 1": "give --to",
        "waterfall cards 1 --to fees --at-most 4": "needs ACCOUNT=AMOUNT",
        "waterfall cards 1 --to fees --at-most loan=4": "exactly once with --to",
        "waterfall cards 1 --to fees --at-most fees=4 --at-most fees=5": "twice",
        "waterfall cards 1 --to fees --at-most fees=0.001": "--at-most",
        "spend --prefix an: cards 1 --at-most ann=4": "exactly once with --from",
    }.items():
        ran = ask(line)
        assert (ran.exit, said in ran.err) == (Exit.USAGE, True), ran.err


@pytest.mark.slow
@pytest.mark.parametrize("form", ["csv", "jsonl"])
def test_an_export_has_the_new_fields_and_its_copy_the_same_balances(ask, form):
    ask("waterfall cards 110 --to fees --to loan")
    ask("waterfall ann 30 --to fees --to loan --at-most fees=0 --tx-id pay")
    ask("reverse pay --amount 4 --tx-id r")
    ask("transfer cards loan 500 --to-ceiling")
    ask(f"export all.{form}")
    with Path(f"all.{form}").open() as file:
        rows = records(file.read()) if form == "csv" else list(map(json.loads, file))
    found = [[row[name] for row in rows if row.get(name)] for name in ("at_most", "left_over")]
    assert found == ([["0.00"], ["5.00"]] if form == "csv" else [["0"], ["500"]])
    before = state(ask)
    copy = f"batch all.{form} --batch-id copy --expect-total any --drop-dates"
    ask(copy)  # This bank has all the ids.
    with FakeServer() as other:
        new = asker(other)
        assert new(f"account import all.{form} --expect-total any").exit is Exit.OK
        for _ in range(2):
            assert new(copy).exit is Exit.OK
        assert state(new) == state(ask) == before
