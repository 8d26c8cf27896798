"""The comparison with other databases reads and reports correctly, and their transfers keep our promises."""

from contextlib import contextmanager, nullcontext
from pathlib import Path
from tempfile import TemporaryDirectory
from uuid import UUID

import pytest

from bench.compare.grpc_load import client, services
from bench.compare.peers import etcd, postgres
from bench.compare.peers.__main__ import SYSTEMS, compare, main, parse
from bench.compare.peers.books import check_card_payments
from bench.compare.peers.comparison import OURS, ROWS, Comparison
from bench.compare.peers.system import Measured, SystemFailed
from tests.requirements import check_marks, lacks, needs_postgres

PROGRESS = """\
pgbench (15.18 (Debian 15.18-0+deb12u1))
progress: 1.0 s, 2560.5 tps, lat 24.1 ms stddev 3.2, 0 failed
progress: 2.0 s, 3012.0 tps, lat 21.0 ms stddev 2.9
"""
RATE, LATENCY = (next(row for row in ROWS if row.key == key) for key in ("connections", "one-caller"))


def test_progress_of_pgbench_is_read():
    assert [*postgres.progress_reports(PROGRESS.splitlines())] == [(1.0, 2560), (2.0, 5572)]


def reports_of(rates):
    return postgres.progress_reports(f"progress: {at_s:.1f} s, {rate:.1f} tps" for at_s, rate in rates.items())


@pytest.mark.parametrize(
    ("rates", "expected"),
    [
        pytest.param({1: 100, 2: 100, 3: 100}, (2, 200), id="steady"),
        pytest.param({1: 0, 2: 0, 3: 0, 4: 50, 5: 100}, (4, 50), id="slow to connect"),
        pytest.param({1.9: 10, 2: 300, 3: 100}, (2, 49), id="late report"),
    ],
)
def test_measurement_lasts_its_time_and_until_pgbench_has_done_something(rates, expected):
    assert postgres.next_with_work(reports_of(rates), postgres.Progress(0, 0), seconds=2) == expected


@pytest.mark.parametrize(("seconds", "words"), [(5, "ended early"), (100, "no transaction in 60 s")])
def test_pgbench_that_does_nothing_is_not_awaited_for_ever(seconds, words):
    with pytest.raises(SystemFailed, match=words):
        postgres.next_with_work(reports_of(dict.fromkeys(range(1, seconds), 0)), postgres.Progress(0, 0), seconds=2)


def test_error_of_pgbench_ends_the_measurement():
    error = "pgbench: error: client 3 script 0 aborted in command 4: ERROR:  deadlock detected"
    with pytest.raises(SystemFailed, match="deadlock"):
        [*postgres.progress_reports([*PROGRESS.splitlines(), error])]


def test_latencies_of_a_pgbench_log_are_milliseconds():
    assert postgres.latencies_of_log("0 1 950 0 1766257653 1\n0 2 1200 0 1766257653 2\n") == [0.95, 1.2]


def comparison_of(row, *rounds):
    """Each round has a figure of ours and one of a peer, or None."""
    comparison = Comparison([OURS, "other"])
    for figures in rounds:
        comparison.begin_round()
        for system, value in zip((OURS, "other"), figures, strict=True):
            if value is not None:
                comparison.add(row, system, Measured(value, client_us=10.0, servers_us=20.0))
    return comparison


@pytest.mark.parametrize(("row", "ours", "theirs"), [(RATE, 300.0, 100.0), (LATENCY, 1.0, 3.0)])
def test_speedup_of_three_means_a_third_of_the_time_or_three_times_the_rate(row, ours, theirs):
    assert comparison_of(row, (ours, theirs)).ratios(row, "other") == [3.0]


def test_ratio_compares_figures_of_the_same_round_only():
    assert comparison_of(RATE, (100.0, 50.0), (900.0, None), (30.0, 10.0)).ratios(RATE, "other") == [2.0, 3.0]


def test_tables_have_medians_spreads_and_ratios():
    comparison = comparison_of(RATE, (2000.0, 1000.0), (4000.0, 1000.0), (3000.0, 1000.0))
    assert "| speedup over other " in comparison.speed_table().splitlines()[0]
    assert [cell.strip() for cell in comparison.speed_table().splitlines()[2].split("|")[2:-1]] == [
        "3,000 (2,000 .. 4,000)", "1,000 (1,000 .. 1,000)", "3.00 (2.00 .. 4.00)",
    ]  # fmt: skip
    assert comparison.cpu_table().splitlines()[2].count("10.0 + 20.0") == 2


class Broken:
    """Works once."""

    def __init__(self):
        self.works = {RATE.key: self._work}
        self._left = 1

    def _work(self, _seconds):
        if not self._left:
            raise SystemFailed("its disk is full")
        self._left -= 1
        return Measured(1.0)


class Sound:
    works = {RATE.key: lambda seconds: Measured(float(seconds))}  # noqa: RUF012


def test_system_that_fails_is_left_out_and_the_others_go_on(capsys):
    comparison = Comparison([OURS, "other"])
    compare(comparison, {OURS: Sound(), "other": Broken()}, [RATE], rounds=3, seconds=2)
    assert [len(comparison.of(RATE, name)) for name in (OURS, "other")] == [3, 1]
    assert capsys.readouterr().err.count("other is left out: its disk is full") == 1


def test_no_page_is_written_if_a_system_has_failed(tmp_path, monkeypatch, capsys):
    for name, system in {OURS: Broken(), "PostgreSQL": Sound(), "etcd": Sound()}.items():
        system.description = name
        monkeypatch.setitem(SYSTEMS, name, lambda _directory, _accounts, system=system: nullcontext(system))
    monkeypatch.setattr("signal.signal", lambda _number, _handler: None)
    assert main(["--page", str(tmp_path / "page")]) == 1
    assert "no page was written: a system has failed" in capsys.readouterr().err


@pytest.mark.parametrize("flag", ["--rows=reads", "--systems=etcd"])
def test_a_part_of_the_comparison_cannot_replace_the_table_of_the_manual(flag, capsys):
    with pytest.raises(SystemExit):
        parse([flag, "--page", "page"])
    assert "neither --rows nor --systems" in capsys.readouterr().err


def test_worker_processes_run_for_ten_seconds_and_a_tenant_is_compared_with_the_same_run_of_the_peer():
    ours, other = Sound(), Sound()
    other.works = {"real-transfers": lambda seconds: Measured(float(seconds))}
    ours.works = Sound.works | other.works | {"tenant-transfers": lambda seconds: Measured(seconds / 2)}
    rows = [row for row in ROWS if row.key in ours.works]
    comparison = Comparison([OURS, "other"])
    compare(comparison, {OURS: ours, "other": other}, rows, rounds=1, seconds=2)
    assert [comparison.of(row, OURS)[0].value for row in rows] == [2, 10, 5]
    assert [comparison.ratios(row, "other") for row in rows] == [[], [1], [0.5]]


@pytest.mark.parametrize("wrong", [{0: (0, 0)}, {1: (100, 0)}, {2: (0, 0)}])
def test_books_after_card_payments_are_checked_account_by_account(wrong):
    before, after = {0: (100, 0), 1: (0, 0), 2: (0, 0)}, {0: (0, 100), 1: (97, 0), 2: (3, 0)}
    check_card_payments(before, after, paid=[(0, 1)], still_held=[(0, 1)])
    with pytest.raises(SystemFailed, match=f"account {min(wrong)} "):
        check_card_payments(before, after | wrong, paid=[(0, 1)], still_held=[(0, 1)])


# Real servers


@contextmanager
def running_postgres(accounts):
    needs_postgres()
    with TemporaryDirectory() as name:
        Path(name).chmod(0o711)  # PostgreSQL runs as another user
        with postgres.running(Path(name, "postgres"), accounts) as running:
            yield running


@pytest.fixture(scope="module")
def server():
    with running_postgres(accounts=10) as running:
        yield running


def balances(connection):
    return dict(
        connection.execute(
            "SELECT id, balance - %s FROM accounts WHERE balance <> %s", [postgres.OPENING] * 2
        ).fetchall()
    )


ID, OTHER_ID, TOO_MUCH = UUID(int=1), UUID(int=2), postgres.OPENING + 1


@pytest.mark.nightly
@pytest.mark.tools
@pytest.mark.parametrize(("source", "target"), [(1, 2), (2, 1)])
@pytest.mark.parametrize("function", ["transfer", "transfer_each", "transfer_set"])
def test_transfer_in_postgres_takes_effect_once_and_never_without_funds(server, function, source, target):
    def transfer(tx_id, amount):
        if function == "transfer":
            return one(f"SELECT transfer('{tx_id}', {source}, {target}, {amount})")
        return one(
            f"SELECT {function}(ARRAY['{tx_id}']::uuid[], ARRAY[{source}], ARRAY[{target}], ARRAY[{amount}::bigint])"
        )[0]

    with server.connect() as connection:
        one = lambda text: connection.execute(text).fetchone()[0]  # noqa: E731
        connection.execute("BEGIN")
        assert [transfer(ID, 5), transfer(ID, 5)] == [True, True]
        assert [transfer(OTHER_ID, TOO_MUCH), transfer(OTHER_ID, TOO_MUCH)] == [False, False]
        assert balances(connection) == {source: -5, target: 5}
        connection.execute("ROLLBACK")


@pytest.mark.nightly
@pytest.mark.tools
@pytest.mark.parametrize(("buyer", "seller"), [(1, 2), (2, 1)])
def test_checkout_in_postgres_pays_all_legs_once_or_none(server, buyer, seller):
    with server.connect() as connection:
        connection.execute("BEGIN")
        for tx_id, amounts, succeeds in [(ID, [78, 3, 19], True), (OTHER_ID, [1, 1, TOO_MUCH], False)] * 2:
            statement = "SELECT checkout(%s, %s, %s::integer[], %s::bigint[])"
            assert connection.execute(statement, (tx_id, buyer, [seller, 8, 9], amounts)).fetchone() == (succeeds,)
        assert balances(connection) == {buyer: -100, seller: 78, 8: 3, 9: 19}
        connection.execute("ROLLBACK")


@pytest.mark.nightly
@pytest.mark.tools
@pytest.mark.parametrize(("function", "payees"), [("real_transfer", "2, 5"), ("real_checkout", "ARRAY[2], ARRAY[5]")])
def test_real_payment_in_postgres_checks_its_currency_and_records_its_texts(server, function, payees):
    with server.connect() as connection, connection.transaction(force_rollback=True):
        for tx_id, currency in [(ID, "EUR"), (OTHER_ID, "USD")] * 2:
            statement = f"SELECT {function}(%s, 1, {payees}, %s, 'order', 'thanks', %s)"
            paid = connection.execute(statement, (tx_id, currency, '{"cart": "7"}'))
            assert paid.fetchone() == (currency == "EUR",)
        columns = "currency, reference, memo, labels, caller"
        recorded = connection.execute(f"SELECT {columns} FROM {function}s WHERE succeeded")
        assert recorded.fetchall() == [("EUR", "order", "thanks", {"cart": "7"}, "bench")]
        assert connection.execute("SELECT balance FROM wallets WHERE id = 2").fetchone() == (postgres.OPENING + 5,)


@pytest.mark.nightly
@pytest.mark.tools
@pytest.mark.parametrize(("buyer", "merchant"), [(1, 2), (2, 1)])
def test_hold_in_postgres_reserves_funds_until_it_is_captured_once_or_expires(server, buyer, merchant):
    accounts, ids = f"{buyer}, {merchant}", [f"'{UUID(int=number)}'" for number in range(8)]
    calls = [
        *[(f"hold({ids[0]}, {accounts}, {postgres.OPENING - 10})", True)] * 2,
        *[(f"hold({ids[1]}, {accounts}, 11)", False)] * 2,
        (f"transfer({ids[2]}, {accounts}, 11)", False),
        (f"hold({ids[3]}, {accounts}, 10, '0 s')", True),
        (f"capture({ids[4]}, {ids[1]}, 5, 9, 3)", False),
        (f"capture({ids[5]}, {ids[3]}, 5, 9, 3)", False),
        *[(f"capture({ids[6]}, {ids[0]}, 100, 9, 3)", True)] * 2,
        (f"capture({ids[7]}, {ids[0]}, 100, 9, 3)", False),
        ("sum(held) FROM accounts", 10),
        ("expire_holds()", 1),
        ("expire_holds()", 0),
        ("sum(held) FROM accounts", 0),
    ]
    with server.connect() as connection:
        connection.execute("BEGIN")
        assert [(call, connection.execute(f"SELECT {call}").fetchone()[0]) for call, _ in calls] == calls
        assert balances(connection) == {buyer: -100, merchant: 97, 9: 3}
        connection.execute("ROLLBACK")


@pytest.mark.nightly
@pytest.mark.tools
def test_batch_in_postgres_gives_the_same_as_a_set_and_one_by_one(server):
    """The second transfer can be paid only with the money of the first, and the last has the id of the first."""
    rows = [
        (UUID(int=1), 1, 2, 7),
        (UUID(int=2), 2, 3, postgres.OPENING + 7),
        (UUID(int=3), 4, 5, TOO_MUCH),
        (UUID(int=1), 1, 2, 7),
    ]
    ids, sources, targets, amounts = (list(column) for column in zip(*rows, strict=True))
    with server.connect() as connection:
        found = []
        for function in ("transfer_each", "transfer_set"):
            connection.execute("BEGIN")
            statement = f"SELECT {function}(%s::uuid[], %s::integer[], %s::integer[], %s::bigint[])"
            [(outcomes,)] = connection.execute(statement, (ids, sources, targets, amounts)).fetchall()
            found.append((outcomes, balances(connection)))
            connection.execute("ROLLBACK")
    expected = [True, True, False, True], {1: -7, 2: -postgres.OPENING, 3: postgres.OPENING + 7}
    assert found == [expected, expected]


@pytest.mark.nightly
@pytest.mark.tools
def test_card_payments_in_postgres_pay_their_fees_to_one_row_or_to_many():
    with running_postgres(accounts=1000) as server, server.connect() as connection:
        fee_rows = []
        for work in ("card-payments-one-row", "card-payments"):
            server.works[work](1)  # checks the books
            fee_rows.append({row for (row,) in connection.execute("SELECT DISTINCT fees FROM captures")})
    assert fee_rows[0] == {999}
    assert {999} < fee_rows[1] <= set(range(1000 - postgres.BUSY_ROWS, 1000))


@pytest.fixture(scope="module")
def members(tmp_path_factory):
    check_marks("go")
    try:
        with etcd.running(tmp_path_factory.mktemp("peers") / "etcd") as running:
            yield running
    except SystemFailed as error:
        lacks(f"etcd: {error}")


@pytest.mark.nightly
@pytest.mark.tools
def test_transaction_in_etcd_takes_effect_once_and_only_on_the_balances_that_it_names(members):
    service = services.Etcd()
    first, second, third = service.transfers(0, 3)

    def send(*requests):
        answers = client.run(
            members.callers.program, [members.leader()], service.transfer_method, [requests], connections=1
        ).answers
        return [service.is_transfer_done(answer) for answer in answers]

    assert send(first, first, third, second, third) == [True, False, False, True, True]
