"""A large export reads stored blocks, and writes the same bytes as one that lists every change."""

import re
from contextlib import contextmanager
from datetime import UTC, datetime
from random import Random
from zoneinfo import ZoneInfo

import attrs
import pytest

from bankctl.export import block_pages, export_file, feed
from bankctl.export import lines as export
from bankctl.session.command_context import CommandContext
from bankd.base.text.spreadsheet import column_for_spreadsheet, exactly_for_spreadsheet
from bankd.books.export import changes
from bankd.core.ledger.commands import Leg, Transaction
from bankd.core.ledger.queries import ReadBlocks
from bankd.core.ledger.reads import blocks
from bankd.embedded import open_bank
from bankd.errors import Code, Exit, Refusal
from bankd.server.auth.tenants import status_as_seen
from bankd.types import AtLeast, LegKind, Stale
from bankd.wire.methods import Method
from tests.bankctl.harness import bankctl, read_modes
from tests.bankctl.random_history import RandomHistory
from tests.base.terminal.terminals import bars, left_on_screen
from tests.books.export.banks import Books
from tests.client.fake_server import Refuse
from tests.core.ledger.bank import batch, create
from tests.core.ledger.legs import currency, hold, pay
from tests.markers import marked
from tests.storage.replica.shop import submit

DAMAGED = Refusal(Code.DATA_LOSS, "HISTORY_DAMAGED", "a file is damaged")


@attrs.define
class Exporter:
    """Exports in both ways. `pages` are those that the last export has made from blocks."""

    monkeypatch: pytest.MonkeyPatch
    file: object
    pages: list = attrs.field(factory=list)

    def run(self, node, *flags, **process):
        """Export to the file, from blocks after the first page."""
        self.pages.clear()
        return bankctl("export", str(self.file), "--endpoints", node.address, *flags, **process)

    def listed(self, node, *flags):
        """Return the result and the content of an export that lists every change. The file stays as it was."""
        before = self.file.read_bytes() if self.file.exists() else b""
        with self.monkeypatch.context() as patch:
            patch.setattr(feed, "LISTED_CHANGES_MIN", 10**9)
            ran = self.run(node, *flags)
        assert (ran.exit, self.pages) == (Exit.OK, []), ran.err
        content = self.file.read_bytes()
        self.file.write_bytes(before)
        return ran, content

    def assert_same(self, node, *flags):
        """Both ways give the same output and the same file. Return its content."""
        expected_ran, expected = self.listed(node, *flags)
        ran = self.run(node, *flags)
        assert self.file.read_bytes().splitlines(keepends=True) == expected.splitlines(keepends=True)
        assert ran == expected_ran
        return expected

    @property
    def from_blocks(self):
        return sum(map(len, self.pages))

    @property
    def by_column(self):
        return sum(sum(page.is_by_column) for page in self.pages)


@pytest.fixture
def exporter(monkeypatch, tmp_path):
    exporter, real = Exporter(monkeypatch, tmp_path / "all.csv"), block_pages.block_pages

    def watched(*arguments):
        for page in real(*arguments):
            exporter.pages.append(page)
            yield page

    monkeypatch.setattr(block_pages, "block_pages", watched)
    monkeypatch.setattr(feed, "PAGE_ROWS", 4)
    monkeypatch.setattr(feed, "LISTED_CHANGES_MIN", 1)
    return exporter


def paid(number):
    return batch(*[(f"t{number}-{row}", "ann", "bob", 1) for row in range(5)])


def plain_books(*later_entries):
    """62 changes, of which 56 rows are in files."""
    entries = [[create("ann", 1000), create("bob")], *[[paid(number)] for number in range(12)], *later_entries]
    return Books(entries, spilled=True)


@contextmanager
def one_node(books):
    with books.nodes() as [node]:
        yield node


def count_calls(node, method):
    return sum(called == method for called, _ in node.requests)


def before_blocks(books, row, action):
    """Call `action` once, when the export asks for the blocks from this row on after it has read the accounts."""
    asked = []

    def before_read(query):
        asked.append(query)
        if query == ReadBlocks(False, row) and ReadBlocks(True, 0) in asked:
            books.ledger.before_read = lambda query: None
            action()

    books.ledger.before_read = before_read


# The same bytes


@pytest.mark.parametrize("seed", [*range(3), *marked(pytest.mark.seeds, range(3, 24))])
def test_blocks_give_the_same_bytes_for_a_random_history(exporter, monkeypatch, seed):
    random = Random(seed)
    monkeypatch.setattr(blocks, "ROWS_MAX", random.choice([3, 16, 512]))  # of the blocks that are still in memory
    monkeypatch.setattr(changes, "ROWS_MAX", random.choice([2, 512]))
    monkeypatch.setattr(feed, "PAGE_ROWS", random.choice([7, 20]))
    books = RandomHistory(seed, entries=30 if seed < 3 else 150)
    form = ["--format", "jsonl"] if seed % 3 == 2 else random.choice([[], ["--wide"], ["--excel"]])
    with one_node(books) as node:
        whole = exporter.assert_same(node, *form)
        assert exporter.from_blocks > 0.7 * whole.count(b"\n")
        assert 10 < exporter.by_column < exporter.from_blocks

        exporter.file.write_bytes(whole[: random.randrange(len(whole) // 2)])
        assert exporter.run(node, *form).exit is Exit.OK
        assert (exporter.file.read_bytes(), exporter.by_column > 0) == (whole, True)

        zone, third = random.choice([UTC, ZoneInfo("Asia/Kathmandu")]), len(books.times_ns) // 3
        since, until = [
            datetime.fromtimestamp(random.choice(times_ns) // 10**9, zone).strftime("%Y-%m-%dT%H:%M:%S")
            for times_ns in (books.times_ns[:third], books.times_ns[-third:])
        ]
        exporter.assert_same(node, *form, "--force", "--since", since, "--until", until, "--timezone", str(zone))
        assert exporter.by_column


@pytest.mark.parametrize("name", ["all.csv", "all.jsonl"])
@pytest.mark.parametrize(
    "late",
    [
        batch(("late", "ann", "bob", 1, "a memo")),
        submit(Transaction("late", [pay("ann", "bob", 1, value_date="2026-11-30")])),
        submit(Transaction("late", [hold("ann", "bob", 1, never_expires=True)])),
    ],
    ids=["stays narrow", "wide by a column", "wide by a row"],
)
def test_a_new_file_becomes_wide_only_if_a_block_needs_it(exporter, name, late):
    exporter.file = exporter.file.with_name(name)
    with one_node(plain_books([late])) as node:
        exporter.assert_same(node)
    assert exporter.by_column >= 58


def test_equal_amounts_in_two_currencies_have_their_own_decimals(exporter):
    yen = [Leg(LegKind.OPEN, name, values={"currency": "JPY", "floor": -9}) for name in ("y1", "y2")]
    paid_yen = Transaction("yen", [pay("y1", "y2", 1, currency="JPY")])
    with one_node(plain_books([submit(Transaction("new", [currency("JPY", 0), *yen]), paid_yen)], [paid(99)])) as node:
        assert b",yen,y1,y2,1,COMMITTED_OK," in exporter.assert_same(node, "--wide")


def test_a_file_of_an_earlier_release_keeps_its_columns_and_gets_the_same_warning(exporter, monkeypatch):
    dated = submit(Transaction("late", [pay("ann", "bob", 1, value_date="2026-11-30")]))
    with one_node(plain_books([dated])) as node:
        with monkeypatch.context() as earlier:
            earlier.setattr(export, "CHANGES", export.CHANGES[: [one.key for one in export.CHANGES].index("legs")])
            exporter.run(node, "--wide", "--until", "2026-11-01T00:00:03")
        assert "has no column for the value_date" in exporter.listed(node)[0].err
        exporter.assert_same(node)
    assert exporter.by_column > 40


def test_a_file_is_continued_with_the_code_that_its_currency_got_later(exporter):
    books = plain_books()
    with one_node(books) as node:
        exporter.run(node, "--wide", "--until", "2026-11-01T00:00:03")
        books.add([submit(Transaction("named", [currency("EUR", 2, is_default=True)]))])
        assert exporter.assert_same(node).count(b",EUR,2,") == 56
    assert exporter.by_column > 40


@pytest.mark.slow
def test_an_embedded_bank_gives_the_same_bytes(exporter, monkeypatch, tmp_path):
    with open_bank(tmp_path / "bank") as bank:
        bank.create_account("ann", initial_balance=100)
        bank.create_account("bob")
        for _ in range(20):
            bank.transfer("ann", "bob", 1)
    assert bankctl("export", str(exporter.file), "--data", str(tmp_path / "bank")).err == ""
    assert exporter.by_column == 18
    monkeypatch.setattr(feed, "LISTED_CHANGES_MIN", 10**9)
    bankctl("export", str(tmp_path / "listed.csv"), "--data", str(tmp_path / "bank"))
    assert exporter.file.read_bytes() == (tmp_path / "listed.csv").read_bytes()


# Pages


def test_no_page_ends_within_a_transaction(exporter):
    orders = [submit(Transaction(f"o{legs}", [pay("ann", "bob", 1)] * legs)) for legs in (2, 20, 5, 3, 7)]
    with one_node(plain_books(*[[order] for order in orders])) as node:
        exporter.assert_same(node, "--wide")
    last_rows = [[*page][-1] for page in exporter.pages]
    assert [row.get("leg") for row in last_rows] == [row.get("legs") for row in last_rows]
    assert any(row.get("legs") for row in last_rows)


def test_many_openings_between_two_rows_come_in_several_pages(exporter, monkeypatch):
    monkeypatch.setattr(changes, "ROWS_MAX", 10)
    opened = [create(f"new{number}") for number in range(50)]
    with one_node(plain_books(opened, [paid(99)], [create("last")])) as node:
        exporter.assert_same(node)
    assert max(map(len, exporter.pages)) < 20
    assert exporter.from_blocks == 62 + 50 + 5 - 4  # The first page and the last opening were listed.


def test_an_export_ends_where_the_log_ended_when_it_began(exporter):
    books = plain_books()
    with one_node(books) as node:
        _, expected = exporter.listed(node)
        later = [create("late", 5), batch(("late", "late", "ann", 1))]
        books.ledger.before_read = lambda query: query == ReadBlocks(True, 2**63) and books.add(later)
        assert exporter.run(node).exit is Exit.OK
    assert (exporter.file.read_bytes(), exporter.by_column, books.ledger.account_count > 2) == (expected, 58, True)


def test_no_row_is_repeated_if_the_node_moves_the_rows_to_files_meanwhile(exporter, monkeypatch):
    """A block from memory begins at the row that was asked for, but one from a file may begin earlier."""
    monkeypatch.setattr(blocks, "ROWS_MAX", 3)
    books = Books([[create("ann", 99), create("bob")], *[[paid(number)] for number in range(12)]])
    with one_node(books) as node:
        _, expected = exporter.listed(node)
        before_blocks(books, 14, lambda: (books.ledger.spill(), books.ledger.forget()))
        assert exporter.run(node).exit is Exit.OK
    assert (exporter.file.read_bytes(), exporter.by_column, books.ledger.files.read > 0) == (expected, 58, True)


def test_the_progress_bar_advances_with_each_block(exporter):
    with one_node(plain_books()) as node:
        shown = re.findall(r"log entries \[.+\] (\d+)/13", "\n".join(bars(exporter.run(node, terminal=True).err)))
    assert shown == ["3", "5", "6", "8", "9", "11", "13", "13"]


# When the changes are listed instead


@pytest.mark.parametrize(
    ("changes_min", "flags"),
    [(63, []), (40, []), (12, ["--until", "2026-11-01T00:00:06"]), (1, ["--account", "ann"])],
    ids=["few changes", "few more", "few more in the period", "one account"],
)
def test_a_small_export_does_not_ask_for_blocks(exporter, monkeypatch, changes_min, flags):
    monkeypatch.setattr(feed, "LISTED_CHANGES_MIN", changes_min)
    with one_node(plain_books()) as node:
        exporter.assert_same(node, *flags)
    assert count_calls(node, Method.READ_BLOCKS) == 0


def test_a_small_export_that_begins_with_a_batch_does_not_ask_for_blocks(exporter, monkeypatch):
    monkeypatch.setattr(feed, "LISTED_CHANGES_MIN", 20)
    single = [[batch((f"s{number}", "ann", "bob", 1))] for number in range(10)]
    with one_node(Books([[create("ann", 99), create("bob"), paid(0)], *single])) as node:
        exporter.assert_same(node)
    assert count_calls(node, Method.GET_NODE_STATUS) == 0


@pytest.mark.parametrize(("later_entries", "looks_at_blocks"), [(2, False), (9, True)], ids=["guessed", "counted"])
def test_few_rows_are_not_worth_reading_many_accounts(exporter, monkeypatch, later_entries, looks_at_blocks):
    """A batch begins the export, so many later entries suggest many rows."""
    monkeypatch.setattr(feed, "LISTED_CHANGES_MIN", 4)
    opened = [create("ann", 99), create("bob"), *[create(f"a{number}") for number in range(158)]]
    single = [[batch((f"s{number}", "ann", "bob", 1))] for number in range(later_entries)]
    books, asked = Books([opened, [paid(0)], *single]), []
    books.ledger.before_read = asked.append
    with one_node(books) as node:
        exporter.assert_same(node, "--since", "2026-11-01T00:00:02")
    assert (count_calls(node, Method.READ_BLOCKS) > 0, ReadBlocks(True, 0) in asked) == (looks_at_blocks, False)


def as_tenant(node):
    status = node._status
    node._status = lambda: status_as_seen(status())


def as_newer(node):
    node.bank.version = 99


@pytest.mark.parametrize("change", [as_tenant, as_newer])
def test_a_node_that_hands_out_no_blocks_lists_the_changes_and_nothing_is_said(exporter, change):
    with one_node(plain_books()) as node:
        change(node)
        assert exporter.assert_same(node).count(b"\n") == 63
    assert count_calls(node, Method.GET_NODE_STATUS) > count_calls(node, Method.READ_BLOCKS) == 0


def test_a_stale_export_needs_no_leader(exporter):
    with one_node(plain_books()) as node:
        node.bank.leader_id = ""
        exporter.assert_same(node, "--read", "stale")
    assert (set(read_modes(node)), exporter.by_column) == ({Stale(), AtLeast(13)}, 58)


def test_an_export_asks_no_other_node_than_the_one_that_lists_its_changes(exporter):
    with plain_books().nodes(3) as (listing, *others):
        exporter.assert_same(listing, "--read", "stale")
    calls = [count_calls(node, method) for node in others for method in (Method.READ_BLOCKS, Method.GET_NODE_STATUS)]
    assert (calls, exporter.by_column) == ([0] * 4, 58)


# Failures


def test_the_export_lists_the_rest_if_a_read_fails_between_two_blocks(exporter):
    books = plain_books()
    with one_node(books) as node:
        expected_ran, expected = exporter.listed(node)
        before_blocks(books, 24, lambda: node.script(Refuse(DAMAGED)))
        assert exporter.run(node) == expected_ran
    assert (exporter.file.read_bytes(), exporter.from_blocks) == (expected, 30)
    assert count_calls(node, Method.READ_BLOCKS) > 4


def press_ctrl_c(monkeypatch):
    def interrupted(*arguments):
        raise KeyboardInterrupt

    monkeypatch.setattr(export_file.ExportFile, "write", interrupted)


def use_up_the_time(monkeypatch):
    def expired(context):
        raise context.out_of_time()

    monkeypatch.setattr(CommandContext, "left_s", expired)


@pytest.mark.parametrize(("cut", "code"), [(press_ctrl_c, Exit.INTERRUPTED), (use_up_the_time, Exit.UNAVAILABLE)])
def test_an_export_that_is_cut_short_says_how_far_it_got_and_is_continued(exporter, monkeypatch, cut, code):
    books = plain_books()
    with one_node(books) as node:
        _, expected = exporter.listed(node, "--wide")
        with monkeypatch.context() as patch:
            before_blocks(books, 24, lambda: cut(patch))
            ran = exporter.run(node, "--wide", "--timeout", "1h", terminal=True)
        assert (ran.exit, exporter.file.read_bytes().count(b"\n")) == (code, 1 + 26)
        assert "cut short after 26 changes" in left_on_screen(ran.err)
        assert exporter.run(node).exit is Exit.OK
    assert (exporter.file.read_bytes(), exporter.by_column) == (expected, 32)


@pytest.mark.nightly
@pytest.mark.seeds
def test_a_file_that_was_cut_after_any_line_is_continued(exporter):
    with one_node(RandomHistory(1, entries=5)) as node:
        lines = exporter.assert_same(node, "--wide").splitlines(keepends=True)
        continued_from_blocks = 0
        for count in range(len(lines)):
            exporter.file.write_bytes(b"".join(lines[:count]) + lines[count][:9])
            assert exporter.run(node, "--wide").exit is Exit.OK
            assert exporter.file.read_bytes() == b"".join(lines), f"cut after {count} lines"
            continued_from_blocks += bool(exporter.pages)
    assert continued_from_blocks > len(lines) // 2


# The guard against formulas

PIECES = [
    *"=+-@'\";,.:/ 017eEaZ＝＠ü\N{KELVIN SIGN}",
    "E+",
    "Mar",
    "dec",
    "TRUE",
    "false",
    "pm",
    "@opening",
    "1234567-1234-",
]


def test_a_column_is_protected_like_each_of_its_texts():
    random = Random(1)
    for _ in range(20_000):
        text = "".join(random.choices(PIECES, k=random.randint(0, 4))) + random.choice(["", "", "0" * 22])
        for column in ([text, "rent"], ["", text]):
            assert column_for_spreadsheet(column) == [*map(exactly_for_spreadsheet, column)]
