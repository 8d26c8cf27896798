"""A search by labels, amounts and a prefix finds what DuckDB finds in the export of random histories (K47)."""

import attrs
import pytest

from bankd.client import SyncBankClient
from bankd.core.labels import pack_labels
from bankd.core.ledger.commands import Transaction
from bankd.core.ledger.queries import ListTransfers
from bankd.core.ledger.reads import history
from bankd.errors import InvalidArgument
from bankd.server.auth.tenants import answer_as_seen, narrow
from bankd.storage.replica import history_reads
from bankd.types import BALANCE_MAX, LegKind, TransferStatus
from tests.books.export.banks import Books
from tests.books.export.random_books import RandomBooks, day, served
from tests.core.ledger.bank import create
from tests.storage.replica.shop import pay, submit

# Each of these is a part of another, as a search for bytes sees them.
LABELS = [{"job": "7"}, {"job": "70"}, {"subjob": "7"}, {"job": "7", "team": "zürich"}, {"team": "zürich"}]

# A row belongs to an account only if that existed then. A random history opens accounts before it names them.
FOUND = """
    WITH own AS (SELECT account FROM accounts WHERE starts_with(account, $prefix) AND account <> '@opening')
    SELECT tx_id FROM history
    WHERE kind <> 'opening' AND ($all_kinds OR kind IN ('transfer', 'capture'))
        AND ($prefix = '' OR source IN (FROM own) OR target IN (FROM own))
        AND ($account IS NULL OR $account IN (source, target))
        AND coalesce(amount, 0) BETWEEN coalesce($amount_min, 0) AND coalesce($amount_max, amount, 0)
        AND ($job IS NULL OR labels['job'] = $job) AND ($team IS NULL OR labels['team'] = $team)
        AND ($reference = '' OR reference = $reference) AND (ok OR NOT $only_ok)
        AND ($since IS NULL OR timezone('UTC', time) >= $since::DATE)
        AND ($value_date_min IS NULL OR value_date >= $value_date_min::DATE)
    ORDER BY seq"""


class LabelledBooks(RandomBooks):
    def transaction(self, is_dated):
        made = super().transaction(is_dated)
        values = {"labels": pack_labels(self.random.choice(LABELS))} if self.random.random() < 0.4 else {}
        values |= {"reference": "inv-1"} if self.random.random() < 0.3 else {}
        return Transaction(made.tx_id, made.legs, {**made.values, **values})


@pytest.fixture(params=[2, 500], ids=["all rows are read", "accounts are merged"])
def short_pages(request, monkeypatch):
    monkeypatch.setattr(history, "MERGED_ACCOUNTS_MAX", request.param)
    monkeypatch.setattr(history, "ROWS_READ_MAX", 400)
    monkeypatch.setattr(history, "PAYMENTS_READ_MAX", 90)
    monkeypatch.setattr(history, "VALUES_READ_MAX", 40)
    monkeypatch.setattr(history_reads, "BLOCKS_MAX", 10)


def searches(random, count):
    def sometimes(share, values, otherwise=None):
        return random.choice(values) if random.random() < share else otherwise

    for _ in range(count):
        least = sometimes(0.4, [0, 1, 150, 280, BALANCE_MAX - 200])
        yield {
            "account": sometimes(0.15, ["ext", "w:1"]),
            "prefix": sometimes(0.7, ["w:", "w:1", "w:1", "w:5", "yen:", "big:a", "e", "no", "@"], ""),
            "labels": sometimes(0.4, LABELS, {}),
            "amount_min": least,
            "amount_max": sometimes(0.3, [(least or 0) + more for more in (0, 20, 200)]),
            "reference": sometimes(0.15, ["inv-1"], ""),
            "statuses": sometimes(0.2, [[TransferStatus.COMMITTED_OK]], []),
            "kinds": sometimes(0.3, [list(LegKind)], []),
            "since": sometimes(0.2, [day(random.randint(0, 30))]),
            "value_date_min": sometimes(0.1, [day(15)]),
            "newest_first": random.random() < 0.5,
        }


def expected(sql, search):
    names = ("account", "prefix", "amount_min", "amount_max", "reference", "since", "value_date_min")
    values = {name: search[name] for name in names} | {name: search["labels"].get(name) for name in ("job", "team")}
    values |= {"all_kinds": bool(search["kinds"]), "only_ok": bool(search["statuses"])}
    text = FOUND.replace("ORDER", "AND labels['subjob'] = '7' ORDER") if "subjob" in search["labels"] else FOUND
    return [tx_id for [tx_id] in sql.execute(text, values).fetchall()][:: -1 if search["newest_first"] else 1]


@pytest.mark.tools
@pytest.mark.parametrize(
    ("seed", "file_rows", "rows_of_entry", "count"),
    [(1, 0, 2, 30), (2, 64, 2, 30), pytest.param(3, 1024, 20, 25, marks=pytest.mark.tools)],
    ids=["in memory", "small files", "files of several blocks"],
)
@pytest.mark.usefixtures("short_pages")
def test_a_search_has_the_rows_that_duckdb_finds(tmp_path, seed, file_rows, rows_of_entry, count):
    books, with_rows = LabelledBooks(seed, file_rows=file_rows, rows_of_entry=rows_of_entry), 0
    assert bool(books.ledger.spilled) == bool(file_rows)
    with served(books, tmp_path) as (bank, sql):
        for search in searches(books.random, count):
            wanted, found, token = expected(sql, search), [], None
            while token != "":
                page = bank.list_transfers(limit=max(len(wanted) // 4, 1), page_token=token or "", **search)
                found, token = [*found, *[row.tx_id for row in page.transfers]], page.next_page_token
            assert found == wanted, search
            with_rows += bool(wanted)
    assert with_rows >= count // 3


def pages_of_tenant(books, **conditions):
    """Return the ids on each page, and where it ends, for a caller that sees `a:`."""
    query, pages = narrow(("a:",), ListTransfers(kinds=tuple(LegKind), limit=2, **conditions)), []
    while True:
        page = answer_as_seen(("a:",), query, books.ledger.read(query))
        pages.append(([row.tx_id for row in page.records], page.next and page.next.row))
        if page.next is None:
            return pages
        query = attrs.evolve(query, position=page.next)


@pytest.mark.parametrize("spilled", [False, True], ids=["in memory", "in files"])
@pytest.mark.usefixtures("short_pages")
def test_the_pages_of_a_tenant_do_not_depend_on_rows_that_it_does_not_see(spilled):
    def bank(label, amount):
        own, others = {"labels": pack_labels({"job": "7"})}, {"labels": pack_labels({"job": label})}
        opened = [create(name, 10**6) for name in ("a:1", "a:2", "a:3", "ab", "b")] + [create("empty", 0)]
        entries = [
            submit(
                Transaction(f"own{number}", [pay("a:1", ("a:2", "b")[number % 2], 5)], own),
                Transaction(f"other{number}", [pay("ab", "b", amount)], others),
                Transaction(f"hidden{number}", [pay("empty", "a:3", amount, up_to=True)], others),
            )
            for number in range(12)
        ]
        return Books([opened, *[[entry] for entry in entries]], spilled=spilled)

    one, other = bank("7", 5), bank("8", 900)
    for conditions in ({}, {"labels": pack_labels({"job": "7"})}, {"amount_max": 5}):
        pages = pages_of_tenant(one, prefix="a", **conditions)
        assert pages == pages_of_tenant(other, prefix="a", **conditions)
        assert [tx_id for ids, _ in pages for tx_id in ids] == [f"own{number}" for number in range(12)]


@pytest.mark.parametrize(
    ("conditions", "error", "message"),
    [
        ({"amount_min": -5}, InvalidArgument, "an amount has no sign"),
        ({"amount_max": 2**63}, InvalidArgument, "amount_max must be 0 to"),
        ({"amount_min": 5, "amount_max": 4}, InvalidArgument, "must not be above amount_max"),
        ({"amount_min": 12.5}, TypeError, "amount_min must be an int of minor units"),
        ({"prefix": "a\n"}, InvalidArgument, "prefix must be at most"),
        ({"labels": "job=7"}, TypeError, "labels must be a mapping"),
        ({"labels": {"": "7"}}, InvalidArgument, "label"),
    ],
)
def test_a_wrong_condition_is_named(conditions, error, message):
    with Books().nodes() as [server], SyncBankClient(server.address) as bank, pytest.raises(error, match=message):
        bank.list_transfers(**conditions)


@pytest.mark.parametrize("changed", [{"prefix": "b"}, {"amount_min": 0}, {"amount_max": 9}, {"labels": {"a": "b"}}])
def test_a_page_token_belongs_to_its_search(changed):
    paid = submit(*[Transaction(f"t{number}", [pay("a", "b", 1)]) for number in range(3)])
    with Books([[create("a", 5), create("b"), paid]]).nodes() as [server], SyncBankClient(server.address) as bank:
        token = bank.list_transfers(prefix="a", limit=1).next_page_token
        with pytest.raises(InvalidArgument, match="belongs to another request"):
            bank.list_transfers(page_token=token, **{"prefix": "a", **changed})


@pytest.mark.parametrize(("merged_max", "is_one_page"), [(2, True), (1, False)], ids=["few accounts", "many accounts"])
def test_a_prefix_reads_only_the_blocks_of_few_accounts_and_a_bounded_part_for_many(
    monkeypatch, merged_max, is_one_page
):
    monkeypatch.setattr(history, "MERGED_ACCOUNTS_MAX", merged_max)
    monkeypatch.setattr(history_reads, "BLOCKS_MAX", 3)
    books = Books(spilled=True)
    books.ledger.files.file_rows = 2048
    others = [Transaction(f"t{number}", [pay("b", "c", 1)]) for number in range(2047)]
    opened = [create(name, 10**6) for name in ("a:1", "a:2", "b", "c")]
    books.add(opened, [submit(*others[:1000])], [submit(*others[1000:], Transaction("own", [pay("a:1", "a:2", 1)]))])
    page = books.ledger.read(ListTransfers(prefix="a:"))
    assert [row.tx_id for row in page.records] == ["own"] * is_one_page
    assert (page.next is None) == is_one_page
