"""A workbook that bankctl 0.3.0 has sent is not paid again, although its escapes are read in another way now.

That version took an escape as it stands. So it sent what is still sent for a CSV file with the same characters.
"""

import pytest

from bankd.client import SyncBankClient
from bankd.errors import Exit
from tests.bankctl.workbooks import workbook

pytestmark = pytest.mark.slow

HEADER = ["from", "to", "amount"]
ROW = ["acct1", "acct2", "1.00"]


@pytest.fixture
def bank(server):
    with SyncBankClient(server.address) as bank:
        yield bank


def csv_of(rows):
    return "".join(",".join(row) + "\n" for row in rows).encode()


def with_column(name, *cells):
    return [[*HEADER, *name.split(",")], *([*ROW, *cell.split(",")] for cell in cells)]


FILES = {
    "own ids": with_column("tx_id", "a_x000D_", "b_x000D_"),
    "own ids and a memo": with_column("tx_id,memo", "a,m_x000D_", "b,m_x000D_"),
    "computed ids": with_column("memo", "m", "m_x000D_"),
    "an own id before a computed one": with_column("tx_id", "a_x000D_", ""),
    "an own id after a computed one": with_column("tx_id", "", "a_x000D_"),
    "a label": with_column("labels", "k=1_x000D_", "k=2"),
    "an apostrophe": with_column("memo", "'@ann", "m_x000D_"),
    "other days": with_column("memo,value_date", "m_x000D_,2026-11-30", "m,2026-11-30"),
}
REFUSED_NOW = {"an id": with_column("tx_id", "a_x000D_b", "c"), "a memo": with_column("memo", "m", "a_x0008_")}
TRANSACTIONS = {
    "own": with_column("transaction,tx_id", "1,a_x000D_", "1,a_x000D_"),
    "computed": with_column("transaction,memo", "1_x000D_,m_x000D_", "1_x000D_,m"),
    "split": with_column("transaction", "1_x000D_", "1"),
}


@pytest.mark.parametrize("rows", [*FILES.values(), *REFUSED_NOW.values()], ids=[*FILES, *REFUSED_NOW])
def test_file_that_was_begun_is_finished(ask, bank, monkeypatch, rows):
    def only_first_chunk(plan):
        yield [next(plan.steps())]

    with monkeypatch.context() as patch:
        patch.setattr("bankctl.batch.plan.Plan.chunks", only_first_chunk)
        ask("batch - --format csv", stdin=csv_of(rows))
    assert bank.get_balance("acct2").balance == 100
    for _ in range(2):
        assert ask("batch -", stdin=workbook(rows)).exit is Exit.OK
        assert bank.get_balance("acct2").balance == 200


@pytest.mark.parametrize("rows", [*FILES.values(), *TRANSACTIONS.values()], ids=[*FILES, *TRANSACTIONS])
def test_new_file_is_read_without_its_escapes_each_time(ask, bank, rows):
    for _ in range(2):
        ran = ask("batch -", stdin=workbook(rows))
        assert (ran.exit, "_x000D_" in ran.out + ran.err) == (Exit.OK, False)
    assert ask("batch - --format csv", stdin=csv_of(rows).replace(b"_x000D_", b"")).exit is Exit.OK
    assert bank.get_balance("acct2").balance == 200


@pytest.mark.parametrize("rows", TRANSACTIONS.values(), ids=TRANSACTIONS)
def test_transaction_goes_out_as_it_was_recorded(ask, bank, rows):
    ask("batch - --format csv", stdin=csv_of(rows))
    ran = ask("batch -", stdin=workbook(rows))
    assert (ran.exit, bank.get_balance("acct2").balance) == (Exit.OK, 200)
    assert "an earlier bankctl has sent this file, so escapes such as _x000D_ stay in line 2" in ran.err


@pytest.mark.parametrize(("then", "now"), [("--run may", "--run may"), ("", "--id-prefix p/"), ("--id-prefix p/",) * 2])
def test_run_and_id_prefix_count_as_they_did(ask, bank, then, now):
    rows = FILES["computed ids"]
    ask(f"batch - --format csv {then}", stdin=csv_of(rows))
    assert ask(f"batch - {now}", stdin=workbook(rows)).exit is Exit.OK
    assert bank.get_balance("acct2").balance == 200


@pytest.mark.parametrize(("then", "now"), [("--ignore memo", ""), ("", "--ignore memo")])
def test_file_that_was_sent_with_other_columns_is_refused(ask, bank, then, now):
    rows = with_column("memo,reference", "m_x000D_,r_x000D_")
    ask(f"batch - --format csv {then}", stdin=csv_of(rows))
    assert "memo: this file was sent before" in ask(f"batch - {now}", stdin=workbook(rows)).err
    assert bank.get_balance("acct2").balance == 100


def test_edited_row_with_a_recorded_id_is_a_conflict_and_a_new_row_loses_its_escape(ask, bank):
    ask("batch - --format csv", stdin=csv_of(with_column("tx_id", "a_x000D_")))
    rows = [[*HEADER, "tx_id"], ["acct1", "acct2", "5.00", "a_x000D_"], ["acct1", "acct2", "2.00", "b_x000D_"]]
    assert ask("batch -", stdin=workbook(rows)).exit is Exit.ID_CONFLICT
    assert (bank.get_balance("acct2").balance, bank.get_transfer_status("b").amount) == (300, 200)


def test_shared_text_lost_every_escape_of_an_underscore(ask, bank):
    ask("batch - --format csv", stdin=csv_of(with_column("tx_id", "ab")))
    assert ask("batch -", stdin=workbook(with_column("tx_id", "ax005F_b"))).exit is Exit.OK
    assert bank.get_balance("acct2").balance == 100


@pytest.mark.parametrize("heading", ["Text_x000D_", "Text"])
def test_flag_may_name_a_heading_with_its_escape_or_without(ask, bank, heading):
    ask("batch - --format csv", stdin=csv_of(with_column("memo", "m_x000D_")))
    assert (
        ask(f"batch - --column {heading}=memo", stdin=workbook(with_column("Text_x000D_", "m_x000D_"))).exit is Exit.OK
    )
    assert bank.get_balance("acct2").balance == 100


def test_sender_of_a_paid_total_row_is_warned_of_deleting_it(ask):
    rows = [HEADER, ROW, ROW, ["acct1", "acct2", "2.00"]]
    book = workbook(rows, table='ref="A1:C4" totalsRowCount="1"')
    assert "an edited file pays all its rows again" not in ask("batch -", stdin=book).err
    ask("batch - --format csv", stdin=csv_of(rows))
    ran = ask("batch -", stdin=book)
    assert (ran.exit, "an edited file pays all its rows again" in ran.err) == (Exit.USAGE, True)


def test_no_opening_balance_is_paid_again(ask, bank):
    header = ["account", "initial_balance", "labels"]
    rows = [header, ["ann_x000D_", "5.00", ""], ["ben", "5.00", "k=v_x000D_"], ["eve_x000D_", "5.00", "k=v_x000D_"]]
    ask("account import - --format csv", stdin=csv_of(rows[:3]))
    assert ask("account import -", stdin=workbook(rows)).exit is Exit.OK
    assert ask("account import -", stdin=workbook(rows)).err.endswith("3 rows: 3 already opened\n")
    assert bank.get_account("eve").labels == {"k": "v"}
    assert {"ann_x000D_", "ann", "eve_x000D_"} & {one.account for one in bank.iter_accounts()} == {"ann_x000D_"}
