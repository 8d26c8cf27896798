"""What a tenant sees of rows, holds and dry runs: its own figures, and none of another account (K49)."""

import attrs
import pytest

from bankd.core.ledger.commands import SubmitTransactions
from bankd.core.ledger.excerpt import Names
from bankd.core.ledger.queries import (
    DryRun,
    GetRows,
    GetTransaction,
    GetTransfer,
    ListAccounts,
    ListTransfers,
)
from bankd.core.ledger.reads import rows as row_reads
from bankd.core.ledger.reads.within import rows_as_seen
from bankd.core.velocity import pack_limits
from bankd.types import LegKind
from bankd.values.velocity_limits import Limit
from tests.core.ledger.bank import batch, create, said
from tests.core.ledger.legs import (
    capture,
    chain,
    check,
    extend,
    hold,
    open_,
    pay,
    release,
    submit,
    transaction,
    update,
)
from tests.core.ledger.timed_bank import TimedBank

MINE = ("my:",)
FIGURES = ("asked", "left_over", "exceeded", "available")


@pytest.fixture
def bank():
    """Each owner has an account with 10, an empty one, one with room for 3, a full one, and one with limits."""
    bank, limits = TimedBank(), pack_limits([Limit("in", "day", 1), Limit("out", "day", 1)])
    for owner in ("my", "their"):
        bank.apply(create(f"{owner}:ten", 10, f"{owner} request"), create(f"{owner}:empty"))
        capped = open_(f"{owner}:three", ceiling=3), open_(f"{owner}:full", ceiling=0)
        bank.run(*capped, open_(f"{owner}:limited", floor=-99, velocity=limits))
    return bank


def figures_of(row):
    values = {**row.optional, "available": row.available}
    return " ".join(name for name in FIGURES if values.get(name) is not None)


def waterfall(source, first, second, amount):
    return [pay(source, first, amount, to_ceiling=True), pay(source, second, amount, continues=True)]


def seen_rows(bank, *ids, listed=()):
    return bank.ledger.read(GetRows(ids, listed, within=MINE)).rows


def dry_run(bank, command, **keep):
    return bank.ledger.read(DryRun([command], keep=Names(**keep), within=MINE))


def dry_outcome(bank, *legs):
    return dry_run(bank, SubmitTransactions([transaction("t", *legs)])).outcomes[0].outcomes[0]


# The legs of a transaction, and the figures that the tenant sees of each. None: it does not see the leg.
SEEN = [
    ([pay("their:ten", "their:empty", 1)], [None]),
    ([pay("my:ten", "their:empty", 11)], ["available"]),
    ([pay("their:ten", "my:empty", 11)], [""]),
    ([pay("their:ten", "my:three", 4)], ["available"]),
    ([pay("my:ten", "their:three", 4)], [""]),
    ([pay("their:ten", "my:ten", 1, reverses="nothing")], ["available"]),
    ([pay("my:ten", "their:ten", 1, reverses="nothing")], ["available"]),
    ([check("my:ten", balance_max=0)], ["available"]),
    ([hold("their:ten", "my:ten", 5), extend("t#1", "their:ten", "my:ten", expires_in_ms=1)], ["asked", ""]),
    ([hold("their:ten", "my:ten", 5), release("t#1", "their:ten", "my:ten", 1)], ["asked", "asked"]),
    ([pay("my:limited", "their:ten", 2)], ["exceeded"]),
    ([pay("their:ten", "my:limited", 2)], ["exceeded"]),
    ([pay("their:limited", "my:ten", 2)], [""]),
    ([pay("my:ten", "their:limited", 2)], [""]),
    ([pay("my:empty", "their:ten", 5, up_to=True)], ["asked"]),
    ([pay("their:empty", "my:ten", 5, up_to=True)], [None]),
    ([pay("their:ten", "my:ten", 50, up_to=True)], [""]),
    ([pay("their:ten", "my:ten", 5, at_most=5)], [""]),
    ([hold("their:ten", "my:three", 5, up_to=True)], ["asked available"]),
    ([pay("my:ten", "my:full", 5, to_ceiling=True, up_to=True)], ["asked"]),
    ([pay("my:ten", "their:full", 5, to_ceiling=True)], [None]),
    ([pay("my:ten", "their:three", 5, to_ceiling=True)], [""]),
    ([pay("my:empty", "their:three", 5, to_ceiling=True)], [""]),
    ([pay("their:ten", "my:full", 5, to_ceiling=True)], [""]),
    (chain(["my:ten", "my:empty"], "their:ten", 15), ["asked", "asked available"]),
    (chain(["their:ten", "my:empty"], "their:empty", 15), [None, ""]),
    (chain(["their:ten", "my:limited"], "their:empty", 15), [None, ""]),
    (chain(["my:ten", "their:ten"], "my:empty", 15), ["asked", ""]),
    (chain(["my:ten", "their:ten"], "my:empty", 5), ["asked", None]),
    (waterfall("my:ten", "my:three", "my:full", 5), ["asked", "asked left_over available"]),
    (waterfall("my:ten", "their:three", "my:full", 5), ["", ""]),
    (waterfall("my:ten", "my:three", "their:full", 5), ["asked", ""]),
]


@pytest.mark.parametrize(("legs", "expected"), SEEN)
def test_a_leg_shows_only_figures_that_follow_from_the_tenants_own_accounts(bank, legs, expected):
    bank.wait(1)
    submit(bank, "t", *legs)
    ids = transaction("t", *legs).row_ids
    seen = rows_as_seen(MINE, bank.ledger.read(GetTransaction("t")).rows)
    figures = {row.tx_id: figures_of(row) for row in seen}
    assert [figures.get(tx_id) for tx_id in ids[-len(legs) :]] == expected
    assert seen_rows(bank, *ids) == seen
    for account in ("my:ten", "my:empty", "my:full"):
        page = bank.ledger.read(ListTransfers(account, bank.time_ns, kinds=tuple(LegKind), within=MINE))
        assert [row.tx_id for row in page.records] == [row.tx_id for row in seen if account in (row.source, row.target)]


def test_a_lowered_hold_of_another_account_looks_like_a_plain_one(bank):
    submit(bank, "t", hold("their:ten", "my:ten", 50, up_to=True))
    [found] = bank.ledger.read(GetRows(hold_ids=("t",), within=MINE)).holds
    assert [row.optional for row in found.rows] == [{"kind": "hold", "asked": 10, "held": 10}]


def test_a_leg_of_a_waterfall_shows_its_figures_only_with_the_whole_transaction(bank):
    submit(bank, "t", *waterfall("my:ten", "my:three", "my:empty", 5))
    assert [*map(figures_of, seen_rows(bank, "t#1", "t#2"))] == ["", ""]
    assert [row.tx_id for row in seen_rows(bank, "t", "t#1")] == ["t#1"]
    ids = ("t", "t#1", "t#2")
    assert [*map(figures_of, seen_rows(bank, *ids, listed=ids))] == ["asked", "asked"]


@pytest.mark.parametrize(("owner", "memo"), [("my", {"memo": "for all"}), ("their", {})])
def test_a_header_hides_a_text_that_only_hidden_legs_may_have(bank, owner, memo):
    legs = pay("their:ten", "my:ten", 1, memo="own"), pay("their:ten", f"{owner}:empty", 1, memo="other")
    submit(bank, "t", *legs, memo="for all", reference="r")
    header, *_ = rows_as_seen(MINE, bank.ledger.read(GetTransfer("t", MINE)).rows)
    assert header.optional == {"kind": "transaction", "legs": 2, "reference": "r", **memo}


def test_a_transaction_of_others_has_no_header(bank):
    submit(bank, "t", *[pay("their:ten", "their:empty", 1)] * 2)
    assert seen_rows(bank, "t", "t#1", "t#2") == ()


@pytest.mark.parametrize(
    ("ids", "within", "count"),
    [("h#1 h#2", MINE, 1), ("h#1 none h#1", MINE, 1), ("h#1 h#2", (), 2), ("h#1 h#1 h#1", (), 2)],
)
def test_holds_end_at_a_hidden_one_as_at_a_missing_one_or_a_full_response(bank, monkeypatch, ids, within, count):
    monkeypatch.setattr(row_reads, "HOLD_ROWS_MAX", 2)
    submit(bank, "h", hold("their:ten", "my:ten", 1), hold("their:ten", "their:empty", 1))
    assert len(bank.ledger.read(GetRows(hold_ids=tuple(ids.split()), within=within)).holds) == count


@pytest.mark.parametrize(
    ("before", "leg", "reason"),
    [
        (update("my:ten", state="open"), pay("my:ten", "their:full", 11), "INSUFFICIENT_FUNDS"),
        (update("their:full", state="no-debits"), pay("my:ten", "their:full", 5), "OK"),
        (update("their:full", state="frozen"), pay("my:ten", "their:full", 5), "ACCOUNT_FROZEN"),
        (update("their:full", state="closed"), pay("my:ten", "their:full", 5), "ACCOUNT_CLOSED"),
        (pay("my:ten", "their:limited", 1), pay("my:ten", "their:limited", 5), "OK"),
        (hold("their:ten", "my:ten", 5), capture("before", "their:ten", "my:ten"), "OK"),
        (hold("their:ten", "their:empty", 5), release("before", "their:ten", "their:empty"), "HOLD_NOT_OPEN"),
        (pay("their:ten", "my:ten", 5), pay("my:ten", "their:ten", 5, reverses="before"), "OK"),
    ],
)
def test_a_dry_run_shows_only_whether_another_account_can_be_paid(bank, before, leg, reason):
    submit(bank, "before", before)
    assert dry_outcome(bank, leg).reason.name == reason


@pytest.mark.parametrize(
    ("legs", "hidden"),
    [
        ([pay("my:ten", "their:ten", 11)], ()),
        ([pay("my:limited", "their:ten", 2)], ()),
        ([pay("my:ten", "their:three", 4)], ("available",)),
        ([pay("my:ten", "their:limited", 2)], ("exceeded",)),
        (waterfall("my:ten", "their:full", "their:ten", 5), ()),
        (waterfall("my:ten", "my:three", "their:full", 5), ("available",)),
    ],
)
def test_a_dry_run_of_a_retry_gets_the_first_outcome_without_the_figures_of_others(bank, legs, hidden):
    first = submit(bank, "t", *legs)
    sent = transaction("t", *legs)
    done = dry_run(bank, SubmitTransactions([sent]), rows=set(sent.row_ids))
    assert done.outcomes[0].outcomes[0] == attrs.evolve(first, repeated=True, **dict.fromkeys(hidden))
    assert not any("left_over" in row.record.optional for row in done.kept.rows.values())


@pytest.mark.parametrize(("owner", "legs", "is_seen"), [("my", 2, True), ("my", 1, False), ("their", 2, False)])
def test_a_conflict_in_a_dry_run_has_the_index_of_a_transaction_only_if_all_its_legs_are_seen(
    bank, owner, legs, is_seen
):
    first = submit(bank, "t", pay("my:ten", "their:ten", 1), pay("their:ten", f"{owner}:empty", 1))
    outcome = dry_outcome(bank, *[pay("my:ten", "my:empty", 2)] * legs)
    assert (outcome.reason, outcome.index) == (None, first.index if is_seen else 0)


def test_a_dry_run_tells_only_that_an_id_of_others_is_taken_and_only_to_a_call_that_uses_it(bank):
    bank.transfer("t", "their:ten", "their:empty", 1)
    assert said(dry_run(bank, batch(("t", "their:ten", "their:empty", 1))).outcomes[0]) == ["conflict"]
    assert dry_run(bank, batch(("u", "my:ten", "their:ten", 1, "", "", "t")), rows={"t"}).kept.rows == {}
    assert dry_run(bank, create("my:ten", 10, "their request")).outcomes[0].differs == ("account", "initial_balance")
    assert said(dry_run(bank, create("my:ten", 10, "my request")).outcomes[0]) == ["created, repeated"]


@pytest.mark.parametrize(("owner", "index"), [("my", 5), ("their", 4)])
def test_the_index_of_a_dry_run_does_not_show_that_another_account_has_changed(bank, owner, index):
    bank.run(update(f"{owner}:ten", floor=1))
    assert bank.ledger.read(DryRun([batch(("t", "my:ten", "their:ten", 1))], 4, within=MINE)).index == index


def test_a_leg_that_depends_on_no_other_shows_its_figures_alone(bank):
    submit(bank, "t", *chain(["my:ten", "their:ten"], "their:empty", 5))
    assert [*map(figures_of, seen_rows(bank, "t#1"))] == ["asked"]


def test_a_prefix_narrows_the_accounts_of_a_tenant(bank):
    page = bank.ledger.read(ListAccounts(prefix="my:t", within=MINE))
    assert [record.account for record in page.records] == ["my:ten", "my:three"]
