"""The offline commands keep, check and show what cluster version 7 brought."""

import json
from array import array
from itertools import count

import attrs
import pytest

from bankd.core.labels import pack_labels
from bankd.core.ledger.commands import Transaction
from bankd.core.ledger.queries import ListAccounts, ListCurrencies
from bankd.core.ledger.state.blocks import ROWS_MAX
from bankd.core.raft.messages import Entry, EntryType
from bankd.core.versions import CLUSTER_VERSION_NEWEST as NEWEST
from bankd.core.versions import TRANSACTIONS_SINCE
from bankd.pb import entry_pb2
from bankd.recovery.force_new_cluster import check_survivor, create_cluster
from bankd.recovery.replay import Replay
from bankd.recovery.verify import examine
from bankd.storage.files.disk import OsDisk
from bankd.storage.replica import files
from bankd.storage.replica.history_reads import apply_entry
from bankd.types import Reason
from bankd.wire.entries import encode_batch_head, wrap_command
from bankd.wire.methods import Method
from bankd.wire.transactions import transactions_request
from tests.core.ledger.bank import Bank
from tests.core.ledger.legs import chain, hold
from tests.core.ledger.wallet import wallet
from tests.recovery.damage import said
from tests.recovery.directories import TIME_NS, configuration, make, opening, vote
from tests.storage.replica.nodes import Node, config_of
from tests.storage.replica.shop import SETUP, TRANSACTIONS, backup_of, checkout, leg, pay, shop, submit

LONG_ROW = 40  # the header of the transaction "long". Its legs lie in this file of 8 rows, the next, and the snapshot


@pytest.fixture
def logged(tmp_path):
    """A data directory whose log has transactions. One of them takes an account below 0."""
    yen = Transaction("yen", [pay("ext:yen", "ann:yen", 5000, currency="JPY")])
    request = transactions_request([SETUP, checkout(0), yen]).SerializeToString()
    wrapped = wrap_command(Method.SUBMIT_TRANSACTIONS, request, entry_pb2.Origin(caller="till").SerializeToString())
    openings = [opening(account, 10) for account in ("ann", "shop", "fees", "tax")]
    entry = Entry(2, 1, EntryType.COMMANDS, b"".join([encode_batch_head(TIME_NS, 7), *openings, wrapped]))
    return make(tmp_path / "n1", [[(vote(1, "n1"), [configuration(1, version=7), entry])]])


def test_verify_shows_each_currency_with_its_decimals_and_allows_balances_below_0(logged, capsys):
    assert (
        "ledger   7 accounts, 4 transfers, 8 other rows; balances add up to 0 in each currency, 2 below 0\n"
        "currency EUR (default): 4 accounts; the balances above 0 add up to 1.30 EUR\n"
        "currency JPY: 3 accounts; the balances above 0 add up to 5000 JPY\n"
    ) in said(capsys, "verify", logged)
    ledger = json.loads(said(capsys, "verify", logged, "-o", "json"))["ledger"]
    assert (ledger["transfers"], ledger["other_rows"], ledger["negative_accounts"]) == ("4", "8", "2")
    yen = {"code": "JPY", "exponent": 0, "is_default": False, "accounts": "3", "imbalance": "0", "positive": "5000"}
    assert ledger["currencies"][1] == yen


def test_inspect_shows_the_transactions_of_an_entry(logged, capsys):
    words = "4 accounts, 3 transactions (legs: 2 currency, 3 open, 4 transfer, 1 update)\n"
    assert said(capsys, "inspect", "wal", logged, "--from", 2).endswith(words)
    holds = json.loads(said(capsys, "inspect", "wal", logged, "--from", 2, "-o", "json"))["holds"]
    assert (holds["transactions"], holds["legs"]["open"], holds["callers"]) == (3, 3, ["till"])


@pytest.mark.slow
def test_inspect_shows_the_rows_and_currencies_of_a_backup(tmp_path, capsys):
    path = backup_of(shop().ledger, tmp_path)
    shown = said(capsys, "inspect", "snapshot", path)
    assert "other_rows      check=1 currency=2 empty=1 open=4 transaction=11 update=3\n" in shown
    assert "account_states  no-debits=1\nbelow_zero      2\n" in shown
    assert "currency        JPY: 3 accounts; the balances above 0 add up to 9223372036854775808 JPY\n" in shown
    found = json.loads(said(capsys, "inspect", "snapshot", path, "-o", "json"))
    assert (found["transfers"], [one["code"] for one in found["currencies"]]) == ("51", ["EUR", "JPY"])


def test_backup_with_a_chain_is_sound_and_counts_the_accounts_that_end(tmp_path, capsys):
    bank = wallet()
    assert bank.run(*chain(["ended", "promo", "paid", "gone"], "shop", 30, hold)) == "OK"
    shown = said(capsys, "verify", backup_of(bank.ledger, tmp_path))
    assert "with_end        3\nholds           open=2 due=0 placed=2 held=30\n" in shown


def test_currencies_that_add_up_to_0_only_together_are_damage():  # M1
    replay = Replay(shop(4).ledger, version=TRANSACTIONS_SINCE)
    accounts = replay.ledger._accounts
    accounts.balances[accounts.numbers["shop"]] -= 150
    accounts.balances[accounts.numbers["ann:yen"]] += 150
    assert replay.summary().totals.imbalance == -150
    assert [one.message for one in replay.damages] == [
        "expected balances that add up to 0, but they add up to -1.50 EUR and 150 JPY"
    ]


def refuse(ledger, row):
    """Make a leg of "long" look refused, with balances that fit."""
    ledger._transfers._statuses[row] = Reason.OTHER_LEG_REFUSED.number
    for account, change in (("ann", 1), ("shop", -1)):
        ledger._accounts.balances[ledger._accounts.numbers[account]] += change


def renumber(ledger, row):
    legs = ledger._transfers._optional["leg"]
    legs.values[legs.rows.index(row)] = 1


def postpone(ledger, row):
    """Give the rows from this one on to the next entry."""
    ledger._transfers.runs.append(row, ledger.applied_index + 1, ledger.last_time_ns)
    ledger.skip(ledger.applied_index + 1)


@pytest.mark.parametrize("leg_number", [8, 19], ids=["in the next file", "in the snapshot"])
@pytest.mark.parametrize(
    ("spoil", "words"), [(refuse, "was refused"), (renumber, "is missing"), (postpone, "has another log index")]
)
def test_a_backup_with_half_a_transaction_is_damaged(tmp_path, leg_number, spoil, words):  # M5
    ledger = shop(7).ledger
    assert (ledger._transfers.index.ids[LONG_ROW], LONG_ROW + 19) == ("long", ledger.transfer_count - 1)
    spoil(ledger, LONG_ROW + leg_number)
    damage = files.verify(backup_of(ledger, tmp_path)).damage
    assert damage.expected == f"transaction 'long' as a whole, but its leg {leg_number} of 19 {words}"


def test_a_backup_that_ends_within_a_transaction_is_damaged(tmp_path):  # M5
    ledger = shop(7).ledger
    legs = ledger._transfers._optional["legs"]
    legs.values[-20:] = array("q", [20] * 20)
    assert files.verify(backup_of(ledger, tmp_path)).damage.expected.endswith("its leg 20 of 20 is missing")


def test_a_backup_in_which_money_changed_its_currency_is_damaged(tmp_path):  # M6
    ledger = shop(4).ledger
    ledger._transfers._targets[0] = ledger._accounts.numbers["ann:yen"]
    assert (
        files.verify(backup_of(ledger, tmp_path)).damage.expected == "transfers only between accounts of one currency"
    )


@pytest.mark.slow
def test_a_restored_cluster_and_its_survivor_have_everything_and_answer_retries(tmp_path, capsys):
    config, bank = config_of(tmp_path), shop()
    assert "7 accounts, 51 transfers" in said(
        capsys, "restore", backup_of(shop().ledger, tmp_path), tmp_path / "n1.toml"
    )
    create_cluster(check_survivor(config), config, OsDisk(), count(100).__next__)
    report, replay = examine(tmp_path / "new")
    assert (report.damages, report.ledger.digest, replay.version) == ([], bank.ledger.digest, NEWEST)
    assert (report.ledger.transfers, report.ledger.other_rows) == (51, 22)
    for query in (ListAccounts(system=True), ListCurrencies()):
        assert replay.ledger.read(query) == bank.ledger.read(query)
    again = apply_entry(replay.ledger, replay.history, replay.ledger.applied_index + 1, 0, [submit(*TRANSACTIONS)])
    assert again == bank.apply(submit(*TRANSACTIONS))


@pytest.mark.seeds
@pytest.mark.parametrize("file_rows", [ROWS_MAX, 2 * ROWS_MAX], ids=["in a history file", "in the snapshot"])
def test_the_largest_rows_that_a_ledger_records_are_written_sent_and_verified(tmp_path, file_rows):
    def text(row, size):
        return str(row).ljust(size, "x")

    def longest(row):
        labels = pack_labels({text(key, 4): text(row, 28) for key in "abcdefghijklmnop"})
        bounds = {"floor": -(2**63), "ceiling": 2**63 - 1, "state": "no-credits", "exist_ok": True}
        opened = leg("open", text(row, 128), currency="ABCDEFGHIJKL", account_labels=labels, **bounds)
        values = {"memo": text(row, 256), "reference": text(row, 128), "labels": labels, "value_date": "2026-11-30"}
        return attrs.evolve(submit(Transaction(text(row, 128), [opened], values)), caller=text(row, 128))

    bank, leader, follower = Bank(), Node(tmp_path / "n1"), Node(tmp_path / "n2")
    bank.apply(*map(longest, range(ROWS_MAX)))
    leader.manager._file_rows = follower.manager._file_rows = file_rows
    leader.take(bank.ledger)
    assert leader.deliver(follower)
    found = files.verify(next((tmp_path / "n2" / "snap").iterdir()))
    assert found.content.other_rows == {"open": ROWS_MAX}
    assert found.content.content_bytes + found.header.history_bytes > 950_000
