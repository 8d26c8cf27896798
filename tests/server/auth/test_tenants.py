"""The rules for tenants that whole nodes are slow to show.

tests/server/node/admission/test_tenants.py tries every call.
"""

import attrs
import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st

from bankd.client.legs import AtMost, reserve, spend, waterfall
from bankd.core.ledger import queries
from bankd.core.ledger.commands import SubmitTransactions, SubmitTransfers
from bankd.core.ledger.queries import selected_prefixes
from bankd.core.ledger.reads import history
from bankd.core.velocity import pack_limits
from bankd.server.auth import tenants
from bankd.server.auth.tenants import WHOLE_BANK_DENIED, answer_as_seen, narrow, outcome_as_seen
from bankd.types import NO_END, SPEND_UNTIL_MIN, LegKind, Reason
from bankd.values.velocity_limits import Limit
from tests.core.ledger.bank import Bank
from tests.core.ledger.legs import chain, check, hold, open_, pay, release, submit, transaction, update

WITHIN = ("a:",)


@pytest.fixture
def bank():
    bank = Bank()
    submit(bank, "open", *[open_(account, floor=-1000) for account in ("a:1", "b:1", "b:2")])
    return bank


def read(bank, query):
    query = narrow(WITHIN, query)
    return answer_as_seen(WITHIN, query, bank.ledger.read(query))


@pytest.mark.parametrize(
    ("prefix", "within", "selected"),
    [
        ("", (), ("",)),
        ("", ("b", "a:1", "a:", "b"), ("a:", "b")),
        ("a", ("a:", "b"), ("a:",)),
        ("a:1", ("a:", "a:12"), ("a:1",)),
        ("c", ("a:", "b"), ()),
    ],
)
def test_a_list_has_each_account_once_and_in_order_whatever_the_prefixes(prefix, within, selected):
    assert selected_prefixes(prefix, within) == selected


def test_a_read_a_field_or_an_answer_that_is_not_listed_is_denied(monkeypatch):
    assert narrow(WITHIN, queries.ReadBlocks(True, 0)) == WHOLE_BANK_DENIED
    assert answer_as_seen(WITHIN, queries.ListCurrencies(), queries.BlocksFound(None, 0)) == WHOLE_BANK_DENIED
    listing = queries.ListTransfers("a:1")
    monkeypatch.setitem(tenants.TENANT_FIELDS, type(listing), tenants.TENANT_FIELDS[type(listing)] - {"text"})
    assert narrow(WITHIN, listing).account == "a:1"
    assert narrow(WITHIN, attrs.evolve(listing, text="x")).reason == "PERMISSION_DENIED"


def test_a_page_of_holds_never_ends_at_a_hold_of_others(bank):
    for id_ in "abcdefghijklmnop":
        submit(bank, id_, hold("a:1" if id_ in "efj" else "b:1", "b:2", 1))
    pages = [read(bank, queries.ListHolds("a:1", after, 2)) for after in ("", "f", "j")]
    found = [("".join(one.hold_id for one in page.records), page.next_after) for page in pages]
    assert found == [("ef", "f"), ("j", ""), ("", "")]


def test_the_pages_of_a_history_do_not_show_whether_others_have_used_a_reference(bank, monkeypatch):
    monkeypatch.setattr(history, "VALUES_READ_MAX", 2)
    for number in range(4):
        submit(bank, f"a{number}", pay("a:1", "b:1", 1))
        submit(bank, f"b{number}", pay("b:1", "b:2", 1), reference="used")
    used, unused = (read(bank, queries.ListTransfers("a:1", reference=text)) for text in ("used", "unused"))
    assert used == unused


def test_a_dry_run_does_not_show_when_another_account_was_updated(bank):
    before = bank.ledger.applied_index
    submit(bank, "label", update("b:1", account_labels={"k": "v"}))
    query = queries.DryRun([SubmitTransactions([transaction("t", pay("a:1", "b:1", 1))])], before)
    assert (read(bank, query).index, bank.ledger.read(query).index) == (before, before + 1)


def test_a_dry_run_knows_the_retry_of_an_own_transaction_and_carries_a_shared_hold(bank):
    own = transaction("t", pay("a:1", "b:1", 1), pay("a:1", "b:2", 1), memo="m")
    bank.apply(SubmitTransactions([own]))
    placed = transaction("h", hold("b:1", "a:1", 5))
    keep = queries.Names({"a:1", "b:1"}, holds={"h"})
    first = read(bank, queries.DryRun([SubmitTransactions([own, placed])], keep=keep))
    assert first.outcomes[0].outcomes[0].repeated
    ending = SubmitTransactions([transaction("r", release("h", "b:1", "a:1"))])
    assert read(bank, queries.DryRun([ending], carried=first.kept)).outcomes[0].outcomes[0].amounts == (5,)


@pytest.mark.parametrize(
    ("state", "shown"),
    [("no-debits", "open"), ("frozen", "no-credits"), ("no-credits", "no-credits"), ("closed", "closed")],
)
def test_a_dry_run_shows_of_another_state_only_what_a_payment_would(bank, state, shown):
    submit(bank, "block", update("b:1", state=state))
    paying = SubmitTransactions([transaction("t", pay("a:1", "b:1", 1))])
    kept = read(bank, queries.DryRun([paying], keep=queries.Names({"b:1"}))).kept
    assert kept.accounts["b:1"][2].state == shown


@pytest.mark.parametrize("make_leg", [pay, hold])
def test_up_to_that_found_nothing_shows_only_to_its_payer(bank, make_leg):
    submit(bank, "more", open_("a:empty"), open_("b:empty"))
    submit(bank, "theirs", make_leg("b:empty", "a:1", 5, up_to=True))
    submit(bank, "both", make_leg("b:empty", "a:1", 5, up_to=True), pay("b:1", "a:1", 7))
    submit(bank, "own", make_leg("a:empty", "a:1", 5, up_to=True))
    for query in (queries.GetTransfer("theirs"), queries.GetTransaction("theirs"), queries.GetHold("theirs")):
        assert read(bank, query) == queries.NotFound()
    assert [row.tx_id for row in read(bank, queries.GetTransaction("both")).rows] == ["both", "both#2"]
    kinds = (LegKind.TRANSFER, LegKind.EMPTY, LegKind.HOLD)
    page = read(bank, queries.ListTransfers("a:1", kinds=kinds))
    assert ([row.tx_id for row in page.records], page.balances) == (["both#2", "own"], (7, 7))
    changes = read(bank, queries.ListChanges(queries.ChangePosition(0, 0), "a:1", kinds=kinds)).changes
    assert [change.record.tx_id for change in changes[1:]] == ["both#2", "own"]
    back = SubmitTransactions([transaction("back", pay("a:1", "b:empty", 1, reverses="theirs"))])
    assert not read(bank, queries.DryRun([back], keep=queries.Names(rows={"theirs"}))).kept.rows


def test_an_id_conflict_does_not_show_that_another_payment_had_up_to(bank):
    submit(bank, "swept", pay("b:1", "a:1", 5, up_to=True))
    submit(bank, "h", hold("b:1", "a:1", 5))
    submit(bank, "end", release("h", "b:1", "a:1", 1))

    def differs(tx_id, leg):
        command = SubmitTransactions([transaction(tx_id, leg)])
        return outcome_as_seen(WITHIN, command, *bank.apply(command)).outcomes[0].differs

    assert (
        differs("swept", release("h", "b:1", "a:1", 5)) == differs("swept", pay("b:1", "a:1", 5)) == ("client_tx_id",)
    )
    assert differs("end", release("h", "b:1", "a:1", 2)) == ("amount",)


def with_funds(**funds):
    """Return a bank whose accounts a:1, a:2, b:1 and b:2 can pay so much."""
    bank = Bank()
    floors = {account: -funds.get(account.replace(":", ""), 0) for account in ("a:1", "a:2", "b:1", "b:2")}
    submit(bank, "open", open_("a:shop"), open_("b:shop"), *[open_(one, floor=floor) for one, floor in floors.items()])
    return bank


def all_that_is_seen(bank):
    """Return the answers to every read that has rows of the transaction t."""
    kinds, ids = tuple(LegKind), ["t", "t#1", "t#2", "t#3"]
    asked = [make(id_) for make in (queries.GetTransaction, queries.GetTransfer, queries.GetHold) for id_ in ids]
    asked += [
        queries.ListTransfers(prefix="a:", kinds=kinds),
        queries.ListChanges(queries.ChangePosition(2, 0), "a:shop", kinds=kinds),
        queries.ListHolds("a:shop"),
    ]
    dry_run = queries.DryRun([SubmitTransactions([transaction("t", pay("a:1", "a:shop", 1))])])
    rows = {id_: read(bank, attrs.evolve(dry_run, keep=queries.Names(rows={id_}))).kept.rows for id_ in ids}
    return [read(bank, query) for query in asked], rows


@pytest.mark.parametrize("make", [pay, hold])
@pytest.mark.parametrize(
    ("sources", "target", "funds", "parts"),
    [
        ("b:1 b:2", "a:shop", {"b1": 20, "b2": 99}, (20, 10)),
        ("b:1 a:1", "a:shop", {"b1": 20, "a1": 99}, (20, 10)),
        ("b:1 a:1 a:2", "b:shop", {"b1": 20, "a1": 4, "a2": 99}, (20, 4, 6)),
        ("b:1 b:2", "a:shop", {"b2": 99}, (0, 30)),
        ("b:1 b:2", "a:shop", {"b1": 99}, (30, 0)),
    ],
)
def test_a_chain_that_begins_with_another_source_looks_like_plain_legs(make, sources, target, funds, parts):
    chained, plain = with_funds(**funds), with_funds(**funds)
    assert submit(chained, "t", *chain(sources.split(), target, 30, make)).amounts == parts
    unseen = check("b:1", balance_max=0)  # in the place of a leg that gave nothing
    legs = [make(source, target, part) if part else unseen for source, part in zip(sources.split(), parts, strict=True)]
    assert submit(plain, "t", *legs).reason is Reason.OK
    assert all_that_is_seen(chained) == all_that_is_seen(plain)


@pytest.mark.parametrize("make", [pay, hold])
@pytest.mark.parametrize("sources", ["b:1 b:2", "b:1 a:1", "a:1 b:1", "a:1 b:1 a:2"])
def test_a_refused_chain_does_not_show_what_other_sources_had(make, sources):
    banks = [with_funds(a1=3, b1=funds) for funds in (0, 20)]
    for bank in banks:
        assert submit(bank, "t", *chain(sources.split(), "a:shop", 30, make)).reason is Reason.INSUFFICIENT_FUNDS
    assert all_that_is_seen(banks[0]) == all_that_is_seen(banks[1])


@pytest.mark.parametrize("make", [pay, hold])
@pytest.mark.parametrize(
    ("bound", "reason"),
    [
        ({"ceiling": 25}, Reason.CEILING_EXCEEDED),
        ({"velocity": pack_limits([Limit("in", "day", 25, None, 0)])}, Reason.VELOCITY_EXCEEDED),
    ],
)
def test_a_bound_of_the_own_target_does_not_show_what_the_earlier_sources_had(make, bound, reason):
    banks = [with_funds(b1=funds, b2=99) for funds in (0, 20)]
    for bank in banks:
        submit(bank, "bound", update("a:shop", **bound))
        assert submit(bank, "t", *chain(["b:1", "b:2"], "a:shop", 30, make)).reason is reason
    assert all_that_is_seen(banks[0]) == all_that_is_seen(banks[1])


def test_an_id_conflict_with_an_own_leg_confirms_no_guess_of_the_amount_of_its_chain():
    chained, plain = with_funds(b1=20, a1=99), with_funds(b1=20, a1=99)
    submit(chained, "t", *chain(["b:1", "a:1"], "b:shop", 30))
    submit(plain, "t", pay("b:1", "b:shop", 20), pay("a:1", "b:shop", 10))
    for amount in (10, 30):
        as_batch = SubmitTransfers(["t#2"], ["a:1"], ["b:shop"], [amount])
        for guess in (as_batch, SubmitTransactions([transaction("t#2", pay("a:1", "b:shop", amount))])):
            of_chained, of_plain = [outcome_as_seen(WITHIN, guess, *bank.apply(guess)) for bank in (chained, plain)]
            assert of_chained == of_plain


def test_a_chain_of_own_sources_is_seen_whole_in_its_transaction_and_known_to_a_dry_run():
    bank, command = with_funds(a1=3, a2=4), SubmitTransactions([transaction("t", *chain(["a:1", "a:2"], "b:shop", 30))])
    [done] = bank.apply(command)
    assert outcome_as_seen(WITHIN, command, done).outcomes[0].available == 7
    assert read(bank, queries.GetTransaction("t")) == bank.ledger.read(queries.GetTransaction("t"))
    [again] = read(bank, queries.DryRun([command])).outcomes[0].outcomes
    assert (again.repeated, again.available) == (True, 7)


def test_a_tenant_may_end_a_chain_with_another_source_and_learns_nothing_of_it():
    bank = with_funds(a1=3, b1=4)
    submit(bank, "end", update("b:2", spend_until=SPEND_UNTIL_MIN))
    first, last = [
        SubmitTransactions([transaction("t", *chain(sources, "a:shop", 30))])
        for sources in (["b:1", "a:1"], ["a:1", "b:1"])
    ]
    assert (tenants.check_write(WITHIN, first).reason, tenants.check_write(WITHIN, last)) == ("PERMISSION_DENIED", None)
    assert read(bank, queries.DryRun([last])).outcomes[0].outcomes[0].amounts == (3, 27)
    [refused] = outcome_as_seen(WITHIN, last, *bank.apply(last)).outcomes
    assert (refused.reason, refused.available) == (Reason.INSUFFICIENT_FUNDS, None)
    paying = SubmitTransactions([transaction("u", pay("a:1", "b:2", 1))])
    assert (
        read(bank, queries.DryRun([paying], keep=queries.Names({"b:2"}))).kept.accounts["b:2"][2].spend_until == NO_END
    )


OF_WATERFALLS = {"continues", "to_ceiling", "up_to", "at_most", "asked", "left_over"}


@pytest.mark.parametrize(
    ("source", "targets", "whole"),
    [
        ("a:1", ["a:2", "a:3"], ["w#1", "w#2"]),
        ("a:1", ["a:2", "b:1"], ["w#1"]),
        ("a:1", ["b:1", "a:2"], []),
        ("b:1", ["a:2", "a:3"], []),
    ],
)
@pytest.mark.parametrize("amount", [4, 9], ids=["paid", "too much"])
def test_a_leg_of_a_waterfall_looks_plain_unless_all_accounts_so_far_are_own(bank, source, targets, whole, amount):
    def telling(rows):
        return [row.tx_id for row in rows if row.available is not None or OF_WATERFALLS & row.optional.keys()]

    submit(bank, "more", open_("a:2"), open_("a:3"))
    submit(bank, "w", *waterfall(source, [AtMost(target, 2) for target in targets], amount))
    assert telling(read(bank, queries.GetTransaction("w")).rows) == whole
    assert telling([read(bank, queries.GetTransfer(id_)).record for id_ in ("w#1", "w#2")]) == []


def test_a_tenant_cannot_learn_what_another_account_can_take(bank):
    def send(tx_id, *legs):
        command = SubmitTransactions([transaction(tx_id, *legs)])
        return (
            tenants.check_write(WITHIN, command) or outcome_as_seen(WITHIN, command, *bank.apply(command)).outcomes[0]
        )

    submit(bank, "debts", open_("a:2", ceiling=2), update("b:1", ceiling=3))
    assert "to_ceiling would show what 'b:1' can take" in send("w", *waterfall("a:1", ["b:1", "a:2"], 9)).message
    refused = send("w", *waterfall("a:1", ["a:2", "b:1"], 9))
    assert (refused.reason, refused.available) == (Reason.CEILING_EXCEEDED, None)
    for tx_id in ("fills", "empty"):
        submit(bank, tx_id, pay("a:1", "b:1", 9, to_ceiling=True))
    assert read(bank, queries.GetTransfer("fills")).record.optional == {}
    assert read(bank, queries.GetTransfer("empty")) == queries.NotFound()
    for guess in pay("a:1", "b:1", 9), pay("a:1", "a:2", 9, to_ceiling=True):
        assert send("fills", guess).differs == ("client_tx_id",)


@st.composite
def chains(draw):
    """Draw a payment that the tenant may send. Its last leg, and the account that all legs share, may be another's."""
    shared = draw(st.sampled_from(["a:shop", "b:shop"]))
    last = draw(st.sampled_from(["a:2", "b:1"] if shared == "a:shop" else ["a:2"]))
    names = [*draw(st.lists(st.just("a:1"), max_size=2)), last]
    accounts = [draw(st.just(name) | st.builds(AtMost, st.just(name), st.integers(0, 4))) for name in names]
    amount = draw(st.integers(1, 9))
    made = [waterfall(shared, accounts, amount), spend(accounts, shared, amount), reserve(accounts, shared, amount)]
    return SubmitTransactions([transaction("t", *draw(st.sampled_from(made)))])


@pytest.mark.slow
@settings(max_examples=200)
@given(chains(), chains(), st.lists(st.integers(0, 6), min_size=5, max_size=5), st.integers(0, 9))
def test_a_dry_run_of_a_recorded_call_says_what_the_call_says(recorded, other, bounds, limit):
    assume(tenants.check_write(WITHIN, recorded) is None)
    bank, names = Bank(), ("a:1", "a:2", "b:1", "a:shop", "b:shop")
    submit(bank, "open", *[open_(name, floor=-bound, ceiling=bound) for name, bound in zip(names, bounds, strict=True)])
    submit(bank, "limit", update("b:shop", velocity=pack_limits([Limit("out", "day", limit)])))
    bank.apply(recorded)
    keep = queries.Names(rows=set(recorded.transactions[0].row_ids))
    real = outcome_as_seen(WITHIN, recorded, *bank.apply(recorded))
    after_other = read(bank, queries.DryRun([other], keep=keep)).kept
    assert read(bank, queries.DryRun([recorded], carried=after_other)).outcomes == [real]
    dry = read(bank, queries.DryRun([recorded], keep=keep))
    assert dry.outcomes == [real]
    for row in dry.kept.rows.values():  # The client gets these, too.
        assert row.record.available in (None, real.outcomes[0].available)
        assert "exceeded" not in row.record.optional
        assert "left_over" not in row.record.optional or row.record.available is not None


def test_a_dry_run_that_guesses_wrong_gets_no_more_of_a_waterfall_than_a_read(bank):
    submit(bank, "debt", open_("a:2", ceiling=2))
    submit(bank, "w", *waterfall("b:1", ["a:2", "a:1"], 9))
    guess = SubmitTransactions([transaction("w", *waterfall("b:1", ["a:2", "a:1"], 8))])
    dry = read(bank, queries.DryRun([guess], keep=queries.Names(rows={"w#1", "w#2"})))
    assert dry.outcomes[0].outcomes[0].differs == ("client_tx_id",)
    assert [OF_WATERFALLS & row.record.optional.keys() for row in dry.kept.rows.values()] == [set(), set()]
