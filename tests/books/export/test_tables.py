"""An export has what the ledger has: from memory, from history files, from backups, and while the bank goes on."""

import re
import tarfile
from contextlib import closing
from pathlib import Path

import duckdb
import pyarrow.parquet as pq
import pytest

from bankd.books.export import history
from bankd.books.export.accounts import ACCOUNTS
from bankd.core.labels import pack_labels
from bankd.core.ledger.commands import Transaction
from bankd.core.ledger.queries import ListAccounts, ReadBlocks
from bankd.core.ledger.reads import blocks
from bankd.embedded import open_bank
from bankd.errors import Exit
from bankd.storage.replica.files import open_snapshot, read_state
from bankd.types import NO_FLOOR
from tests import ROOT
from tests.books.export.banks import Books, export, files_in
from tests.books.export.logs import LOGS
from tests.books.export.tables import accounts_in, assert_exported, history_in
from tests.core.ledger.bank import batch, create
from tests.markers import marked
from tests.storage.replica import shop
from tests.storage.replica.shop import leg, pay, submit

pytestmark = pytest.mark.slow

PAGE = (ROOT / "docs/finance/audit.md").read_text()
COLUMNS = (ROOT / "docs/reference/formats.md").read_text().partition("## The Parquet export")[2].partition("\n## ")[0]
STORED = ROOT / "tests/project/compatibility"


BALANCES = """
    WITH paid AS (FROM '{0}/history/*/*.parquet' WHERE ok AND amount > 0)
    SELECT account, sum(amount) FROM (SELECT target AS account, amount FROM paid UNION ALL SELECT source, -amount FROM paid)
    GROUP BY account HAVING sum(amount) <> 0"""  # noqa: E501


@pytest.fixture(scope="module")
def sql():
    with duckdb.connect(config={"threads": 1}) as connection:
        yield lambda query: connection.execute(query).fetchall()


def assert_balances(sql, folder, ledger):
    expected = {one.account: one.balance for one in ledger.read(ListAccounts(limit=1000, system=True)).records}
    assert dict(sql(f"SELECT account, balance FROM '{folder}/accounts.parquet'")) == expected
    assert dict(sql(BALANCES.format(folder))) == {account: one for account, one in expected.items() if one}


@pytest.mark.parametrize("source", ["files", *marked(pytest.mark.tools, ["memory", "backup"])])
@pytest.mark.parametrize("log", LOGS)
def test_export_has_every_value_of_every_row_and_duckdb_finds_every_balance(log, source, tmp_path, sql):
    books, folder = Books(LOGS[log], spilled=source == "files"), tmp_path / "books"
    if source == "backup":
        ran = export(folder, "--backup", shop.backup_of(Books(LOGS[log]).ledger.ledger, tmp_path))
    else:
        ran = books.export(folder)
    assert (ran.exit, ran.err) == (Exit.OK, "")
    assert_exported(folder, books.ledger)
    assert_balances(sql, folder, books.ledger)


@pytest.mark.seeds
@pytest.mark.parametrize("log", LOGS)
def test_small_batches_and_a_second_run_give_the_same_rows(log, tmp_path, monkeypatch):
    monkeypatch.setattr(history, "BATCH_ROWS", 5)
    monkeypatch.setattr("bankd.books.export.folder.BATCH_ROWS", 5)
    books = Books(spilled=True)
    for entries in (LOGS[log][:-1], LOGS[log][-1:]):
        books.add(*entries)
        assert books.export(tmp_path).exit is Exit.OK
    assert pq.read_metadata(files_in(tmp_path)[0]).num_row_groups > 2
    assert_exported(tmp_path, books.ledger)


def test_accounts_are_of_the_moment_of_the_last_row_although_the_bank_goes_on(tmp_path, monkeypatch, sql):
    monkeypatch.setattr(blocks, "ROWS_MAX", 2)
    monkeypatch.setattr(blocks, "BLOCKS_MAX", 1)
    entries = [[create(f"a{number}", 100) for number in range(7)]]
    books = Books(entries)

    def go_on(query):
        if isinstance(query, ReadBlocks):
            step = len(entries)
            labels = pack_labels({f"k{step % 3}": str(step), f"k{(step + 1) % 3}": ""})
            updates = [leg("update", f"a{one}", floor=-step, account_labels=labels) for one in (0, 6)]
            frozen = leg("update", "a1", ceiling=1000 + step, state="no-debits")
            legs = [*updates, frozen, pay("a0", "a6", step), pay("a6", "a2", 2 * step)]
            refused = Transaction(f"r{step}", [leg("update", "a0", ceiling=5), pay("a3", "a0", 500)])
            new = [] if query.of_accounts else [create(f"n{step}", 3), batch((f"n{step}", f"n{step}", "a0", 1))]
            entries.append([submit(Transaction(f"t{step}", legs), refused), *new])
            books.add(entries[-1])

    books.ledger.before_read = go_on
    index = int(books.export(tmp_path, "-o", "json").json["index"])
    assert 4 < index < len(entries)
    assert_exported(tmp_path, Books(entries[:index]).ledger)
    assert_balances(sql, tmp_path, Books(entries[:index]).ledger)


def test_bank_without_rows_has_its_accounts_and_no_history(tmp_path):
    books = Books([[]])
    for entry in ([], [create("ann")]):
        books.add(entry)
        assert books.export(tmp_path).exit is Exit.OK
        assert_exported(tmp_path, books.ledger)
    assert files_in(tmp_path) == []


def test_embedded_bank_is_exported(tmp_path):
    with open_bank(tmp_path / "bank") as bank:
        bank.create_account("ann", initial_balance=100)
        bank.create_account("bob")
        tx_id = bank.transfer("ann", "bob", 30).tx_id
    assert export(tmp_path / "books", "--data", tmp_path / "bank").exit is Exit.OK
    assert [(row["tx_id"], row["amount"]) for row in history_in(tmp_path / "books")] == [(None, 100), (tx_id, 30)]


@pytest.mark.gate(cases=None)
@pytest.mark.tools
@pytest.mark.parametrize("stored", sorted([*STORED.glob("backups/*"), *STORED.glob("data/*.xz")]), ids=lambda p: p.name)
def test_backups_and_snapshots_of_every_release_are_exported(stored, tmp_path, sql):
    if stored.suffix == ".xz":
        with tarfile.open(stored) as archive:
            for file in filter(tarfile.TarInfo.isfile, archive):
                (tmp_path / file.name).parent.mkdir(parents=True, exist_ok=True)
                (tmp_path / file.name).write_bytes(archive.extractfile(file).read())
        stored = max(tmp_path.glob("n2/snap/*"))
    assert export(tmp_path / "books", "--backup", stored).exit is Exit.OK
    with closing(open_snapshot(stored)) as reader:
        ledger = read_state(reader).ledger
    assert_balances(sql, tmp_path / "books", ledger)
    assert sum(row["kind"] != "opening" for row in history_in(tmp_path / "books")) == ledger.transfer_count > 0


# The page


def test_queries_of_the_page_run_as_they_stand(tmp_path, monkeypatch, sql):
    def card(tx_id, source, target, amount, reference):
        return Transaction(tx_id, [pay(source, target, amount, reference=reference)])

    setup = [leg("currency", currency="EUR", exponent=2, is_default=True), leg("open", "ext:cards", floor=NO_FLOOR)]
    charges = {"ch_001": 80_00, "ch_002": 19_99, "ch_003": 45_01, "ch_004": 12_00}
    entries = [
        [create("shop"), create("ann", 500_00), submit(Transaction("setup", setup))],
        [submit(*[card(name, "ext:cards", "shop", amount, name) for name, amount in charges.items()])],
        [submit(card("refund", "shop", "ext:cards", 5_00, "ch_002"), card("no", "shop", "ext:cards", 10**6, "ch_001"))],
        [submit(card("december", "ext:cards", "shop", 900_00, "ch_005"))],
    ]
    monkeypatch.chdir(tmp_path)
    assert Books(entries, days=12).export("books").exit is Exit.OK
    shown = re.findall(r"```sql\n(.*?)```\n\n```text\n(.*?)```", PAGE, re.DOTALL)
    assert len(shown) == PAGE.count("```sql") == 1
    for query, output in shown:
        assert [list(map(str, row)) for row in sql(query)] == [line.split() for line in output.splitlines()]
    assert {path.relative_to("books").as_posix() for path in Path("books").rglob("*.parquet")} == set(
        re.findall(r"^  (\S+\.parquet)$", PAGE, re.MULTILINE)
    )
    assert [row["balance"] for row in accounts_in(Path("books")) if row["account"] == "shop"] == [1052_00]


def test_page_names_every_column():
    cells = "".join(re.findall(r"^\| (`.*?) \|", COLUMNS, re.MULTILINE))
    assert set(re.findall(r"`(\w+)`", cells)) == {*history.HISTORY.names, *ACCOUNTS.names}


def test_page_has_the_type_of_every_column():
    rows = re.findall(r"^\| (\w+).*? \| (.*) \|$", COLUMNS.partition("### Types")[2], re.MULTILINE)
    shown = {(name, type_name) for type_name, names in rows for name in re.findall(r"`(\w+)`", names)}
    real = {(field.name, re.match(r"\w+", str(field.type))[0]) for field in [*history.HISTORY, *ACCOUNTS]}
    assert shown == {(name, type_name) for name, type_name in real if type_name != "int64"}
