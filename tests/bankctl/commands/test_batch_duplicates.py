"""A row that may be paid already refuses its file, unless the sender says that it is another debt."""

import pytest

from bankctl.batch.guard import recent
from bankctl.batch.tally import NOT_SENT
from bankd.client import SyncBankClient, legs
from bankd.errors import Exit, Unavailable
from bankd.wire.methods import Method
from tests.bankctl.commands.firm import DEC, NAMES, NOV, PLAIN, paid
from tests.bankctl.commands.firm import bank as bank
from tests.bankctl.commands.firm import send as send
from tests.bankctl.commands.firm import wait_until as wait_until
from tests.bankctl.harness import Keyboard

BEN_ALONE = "from,to,amount\nfirm,ben,19.00\n"
WITH_IDS = "tx_id,from,to,amount\n{},firm,ann,20.00\n{},firm,ben,19.00\n"


def refused(ran):
    """Return the reason of a run with `-o json` that has sent nothing, and the lines that it lists."""
    assert ran.out == ""
    return ran.error["reason"], [int(key.split()[1]) for key in ran.error["metadata"]]


def interrupt(send, monkeypatch, content, flags):
    """Send only the first row."""
    with monkeypatch.context() as patch:
        patch.setattr("bankctl.batch.plan.Plan.chunks", lambda plan: iter([[*plan.steps()][:1]]))
        send(content, flags)


def test_refusal_lists_the_rows_and_the_ways_through(send, bank, wait_until):
    bank.transfer("firm", "ann", 20_00, tx_id="early")
    bank.transfer("firm", "ben", 19_01)
    bank.transfer("ben", "firm", 19_00)
    assert "--owed-since" not in send(PLAIN, NOV).err  # No day is later than today.
    wait_until("2026-11-04T09:00")
    for flags in (NOV, f"{NOV} --yes -q", "--dry-run -q"):
        ran = send(PLAIN, flags)
        row, error = ran.err.splitlines()
        assert (ran.exit, row) == (Exit.USAGE, "pay.csv:2: ann got 20.00 on 2026-11-02, as early")
        assert error.startswith("error: LOOKALIKES: 1 of 2 rows may be paid already")
        assert all(flag in error for flag in ("--owed-since", "--allow-lookalikes"))
    assert (send(PLAIN, f"{NOV} --allow-lookalikes -q").err, paid(bank)) == ("", 20_01 + 39_00)


@pytest.mark.parametrize(
    ("first", "second", "flags"),
    [
        (PLAIN, f"{PLAIN}firm,cem,1.00\n", DEC),
        (PLAIN, PLAIN, f"{NOV} --id-prefix p/"),
        (PLAIN, WITH_IDS.format("a", "b"), DEC),
        (WITH_IDS.format("0099", "0100"), WITH_IDS.format("99", "100"), DEC),
        (PLAIN, "transaction,from,to,amount\n1,firm,ann,20.00\n1,firm,ben,19.00\n", DEC),
        ("transaction,from,to,amount\n1,firm,ann,20.00\n1,firm,ben,19.00\n", PLAIN, DEC),
    ],
)
def test_file_in_another_form_is_refused(send, bank, first, second, flags):
    send(first, f"{NOV} --id-prefix o/")
    assert (refused(send(second, f"{flags} -o json")), paid(bank)) == (("LOOKALIKES", [2, 3]), 39_00)


def test_one_payment_counts_for_one_row(send, bank):
    bank.transfer("firm", "ben", 19_00)
    assert refused(send(f"{PLAIN}firm,ben,19.00\n", f"{NOV} -o json")) == ("LOOKALIKES", [3])


@pytest.mark.parametrize(
    ("column", "new", "old"), [("reference", "INV-8", "INV-7"), ("value_date", "2026-11-02", "2026-10-02")]
)
def test_listed_row_is_the_one_that_was_paid(send, bank, column, new, old):
    bank.transfer("firm", "ben", 19_00, **{column: old})
    file = f"from,to,amount,{column}\nfirm,ben,19.00,{new}\nfirm,ben,19.00,{old}\n"
    assert refused(send(file, f"{NOV} -o json")) == ("LOOKALIKES", [3])


@pytest.mark.parametrize("first", [PLAIN, "transaction,from,to,amount\n1,firm,ann,20.00\n1,firm,ben,19.00\n"])
def test_corrected_amount_is_listed_while_its_first_payment_stands(send, bank, first):
    ann, ben = (row["tx_id"] for row in send(first, f"{NOV} -o json").json["rows"])
    bank.transfer("firm", "cem", 5_00)
    corrected = PLAIN.replace("19.00", "10.90") + "firm,cem,1.00\n"
    assert refused(send(corrected, f"{DEC} -o json")) == ("LOOKALIKES", [2, 3])
    bank.reverse(ann)
    assert send(corrected, DEC).err.startswith(f"pay.csv:3: ben got 19.00 on 2026-11-02, as {ben}\nerror: LOOKALIKES")
    bank.reverse(ben)
    assert (send(corrected, DEC).exit, paid(bank)) == (Exit.OK, 36_90)


@pytest.mark.parametrize(
    ("first", "refunded", "second", "listed"),
    [
        ("ann,20,A ben,19,INV-7", 0, "ann,20,A ben,5,INV-8 ben,10.90,INV-7", [2, 4]),
        ("ann,20,A ben,19,INV-7", 0, "ann,20,A ben,19,INV-8 ben,10.90,INV-7", [2, 4]),
        ("ann,20, ann,20,", 0, "ann,20, ann,7,", [2, 3]),
        ("ann,20,A ben,5,INV-6 ben,19,", 2, "ann,20,A ben,10.90,", [3]),
        ("ben,5,INV-6 ann,20,A ben,19,", 1, "ann,20,A ben,6,INV-6b ben,10.90,", [2, 4]),
        ("ben,5,INV-6 ann,20,A ben,19,INV-7", 1, "ann,20,A ben,6,INV-6b ben,10.90,INV-7b", [2, 3, 4]),
        ("ben,19,", 0, "ben,19,INV-8 ben,19,", [3]),
        ("ann,20, ben,19, ben,5,", 2, "ann,20, ben,10.90,", []),
        ("ann,20, ben,5, ben,19,", 2, "ann,20, ben,5, ben,10.90,", [4]),
    ],
)
def test_each_payment_of_the_earlier_file_explains_the_row_that_corrects_it(
    send, bank, first, refunded, second, listed
):
    def run(rows, flags):
        return send("\n".join(["to,amount,reference", *rows.split()]), f"{flags} --from firm -o json")

    for row in run(first, NOV).json["rows"][:refunded]:
        bank.reverse(row["tx_id"])
    ran = run(second, DEC)
    assert (refused(ran)[1] if ran.exit else []) == listed


def test_equal_payment_of_another_file_explains_no_further_row(send):
    for name in (NOV, f"{DEC} --allow-lookalikes"):
        send(BEN_ALONE, name)
    assert refused(send(f"{BEN_ALONE}firm,ben,7.00\n", "--batch-id c --expect-total 26 -o json")) == ("LOOKALIKES", [2])


def test_file_that_was_undone_hides_no_payment_of_its_correction(send, bank):
    for row in send(PLAIN.replace("19.00", "9.00"), f"{NOV} -o json").json["rows"]:
        bank.reverse(row["tx_id"])
    bank.reverse(send(PLAIN, f"{DEC} -o json").json["rows"][0]["tx_id"])
    ran = send(PLAIN.replace("19.00", "10.90"), "--batch-id c --expect-total 30.90 -o json")
    assert refused(ran) == ("LOOKALIKES", [3])


def test_refunded_row_can_be_sent_again_beside_another_row_of_its_payee(send, bank):
    rows = send(f"{PLAIN}firm,ben,5.00\n", f"{NOV} -o json").json["rows"]
    bank.reverse(rows[1]["tx_id"])
    assert (send(f"{BEN_ALONE}firm,cem,1.00\n", DEC).exit, paid(bank)) == (Exit.OK, 45_00)


def test_only_a_payment_that_was_wholly_refunded_is_no_duplicate(send, bank):
    bank.reverse(bank.transfer("firm", "ann", 20_00))
    late = bank.transfer("firm", "ben", 19_00, tx_id="late")
    bank.reverse(late, 1)
    assert send(PLAIN, NOV).err.startswith(
        "pay.csv:3: ben got 19.00 on 2026-11-02, as late (partly refunded since: 0.01 of 19.00)\nerror:"
    )
    bank.reverse(late)
    assert (send(PLAIN, NOV).exit, paid(bank)) == (Exit.OK, 39_00)


def test_refund_is_a_duplicate_of_a_row_that_pays_it_back_again(send, bank):
    bank.create_account("guest", initial_balance=20_00)
    bank.reverse(bank.transfer("guest", "firm", 20_00, tx_id="order"))
    assert "(a refund of order)" in send("from,to,amount\nfirm,guest,20.00\n", NOV).err


def test_old_and_refused_payments_do_not_count(send, bank, wait_until):
    bank.transfer("firm", "ann", 20_00)
    wait_until("2026-12-12T08:59")
    assert refused(send(PLAIN, f"{DEC} -o json")) == ("LOOKALIKES", [2])
    wait_until("2026-12-12T09:01")
    bank.submit([legs.update("ben", ceiling=0)])
    assert not bank.try_transfer("firm", "ben", 19_00).ok
    bank.submit([legs.update("ben", ceiling=99_00)])
    assert refused(send(PLAIN, f"{DEC} -o json --owed-since 2026-11-01")) == ("LOOKALIKES", [2])
    assert send(PLAIN, DEC).exit is Exit.OK


@pytest.mark.parametrize("zone", ["UTC", "Australia/Sydney", "America/Los_Angeles"])
def test_owed_since_pays_next_month_once(send, bank, wait_until, zone):
    wait_until("2026-11-30T23:59", zone)
    send(PLAIN, NOV)
    wait_until("2026-12-01T00:01", zone)
    assert "is not a day from 1971 to today" in send(PLAIN, f"{DEC} --owed-since 2026-12-02").err
    assert send(PLAIN, f"{DEC} --owed-since 2026-11-30").exit is Exit.USAGE
    for _again in range(2):
        assert (send(PLAIN, f"{DEC} --owed-since 2026-12-01").exit, paid(bank)) == (Exit.OK, 78_00)
    ran = send(f"{PLAIN}firm,cem,1.00\n", "--batch-id dec-b --expect-total 40 --owed-since 2026-12-01")
    assert (ran.exit, "on 2026-12-01, as" in ran.err, paid(bank)) == (Exit.USAGE, True, 78_00)


def test_script_that_keeps_its_batch_id_does_not_succeed_without_paying(send, bank, wait_until, monkeypatch):
    interrupt(send, monkeypatch, PLAIN, NOV)
    wait_until("2026-12-01T09:00")
    for paid_so_far in (20_00, 39_00):
        ran = send(PLAIN, f"{NOV} --owed-since 2026-12-01")
        assert (ran.exit, "give a new --batch-id" in ran.err, paid(bank)) == (Exit.ID_CONFLICT, True, paid_so_far)
        assert send(PLAIN, NOV).exit is Exit.OK


def test_row_numbers_as_ids_leave_no_row_unpaid(send, bank, wait_until):
    file = WITH_IDS.format(1, 2)
    send(file, NOV)
    wait_until("2027-02-01T09:00")
    for flags in ("", "--owed-since 2027-02-01", "--owed-since 2026-11-01", "--allow-lookalikes"):
        assert refused(send(f"{file}3,firm,cem,1.00\n", f"{DEC} -o json {flags}")) == ("BATCH_INVALID", [2, 3])
    assert (send(f"{file}3,firm,cem,1.00\n", f"{DEC} --skip-paid-ids").exit, paid(bank)) == (Exit.OK, 40_00)


def test_refunded_id_is_not_skipped(send, bank):
    bank.reverse(bank.transfer("firm", "ann", 20_00, tx_id="1"))
    assert refused(send(WITH_IDS.format(1, 2), f"{NOV} -o json --owed-since 2026-11-01")) == ("BATCH_INVALID", [2])


# A file that was begun


def test_file_that_was_allowed_continues_without_the_flag(send, bank, monkeypatch):
    send(PLAIN, NOV)
    interrupt(send, monkeypatch, PLAIN, f"{DEC} --allow-lookalikes")
    assert (send(PLAIN, DEC).err, paid(bank)) == ("2 rows: 1 already paid, 1 committed\n", 78_00)


@pytest.mark.parametrize(("refund", "code", "total"), [(20_00, Exit.ID_CONFLICT, 0), (1_00, Exit.OK, 38_00)])
def test_batch_that_was_stopped_and_undone_does_not_go_on(send, bank, monkeypatch, refund, code, total):
    interrupt(send, monkeypatch, PLAIN, NOV)
    bank.reverse(next(bank.iter_transfers("ann")), refund)
    assert (send(PLAIN, NOV).exit, paid(bank)) == (code, total)


def test_stopped_batch_does_not_go_on_while_its_refunds_cannot_be_read(send, bank, monkeypatch):
    def fail_for_any_id(_, row_ids):
        if row_ids:
            raise Unavailable(NOT_SENT)
        return {}

    interrupt(send, monkeypatch, PLAIN, NOV)
    bank.reverse(next(bank.iter_transfers("ann")))
    monkeypatch.setattr("bankctl.ledger.lookups.Lookups.refunded", fail_for_any_id)
    assert (send(PLAIN, NOV).exit, paid(bank)) == (Exit.UNAVAILABLE, 0)


def test_old_file_is_refused_at_any_age_once_its_unpaid_rows_were_sent_alone(send, bank, monkeypatch, wait_until):
    interrupt(send, monkeypatch, PLAIN, NOV)
    assert send(BEN_ALONE, DEC).exit is Exit.OK
    wait_until("2028-01-01T09:00")
    assert (refused(send(PLAIN, f"{NOV} -o json")), paid(bank)) == (("LOOKALIKES", [3]), 39_00)


@pytest.mark.parametrize(("colleague", "code"), [(DEC, Exit.USAGE), (NOV, Exit.OK)])
def test_payments_that_are_made_while_the_prompt_waits_count(send, bank, colleague, code):
    class Slow(Keyboard):
        def readline(self):
            assert send(PLAIN, colleague).exit is Exit.OK
            return b"yes\n"

    assert (send(PLAIN, f"{NOV} --confirm", Slow()).exit, paid(bank)) == (code, 39_00)


# A file that was sent without a batch id

DATED = "from,to,amount,value_date\nfirm,ann,20.00,2026-11-02\nfirm,ben,19.00,2026-11-02\n"
# These ids are stored data: 0.12.0 computed them. It hashed the dates only if an equal file had the plain ids.
UNNAMED = {
    "plain": (PLAIN, "batch-e178fb437db765b4f676024d8832fe3b"),
    "dated": (DATED, "batch-e178fb437db765b4f676024d8832fe3b"),
    "second month": (DATED, "batch-684c42eb81ca8c92f6879a6c84e275a9"),
}


@pytest.mark.parametrize(("then", "now"), [("", ""), ("", "--id-prefix p/"), ("p/", "--id-prefix p/")])
@pytest.mark.parametrize(("file", "stem"), UNNAMED.values(), ids=UNNAMED)
def test_unnamed_file_is_refused_with_its_unpaid_rows_at_any_age(send, bank, wait_until, file, stem, then, now):
    bank.transfer("firm", "ann", 20_00, tx_id=f"{then}{stem}-1")
    wait_until("2028-01-01T09:00")
    for flags in ("", "--allow-lookalikes", "--owed-since 2026-11-02 --allow-lookalikes"):
        assert refused(send(file, f"{NOV} {now} {flags} -o json")) == ("PAID_BEFORE", [3])
    assert (send(BEN_ALONE, f"{NOV} {now}").exit, paid(bank)) == (Exit.OK, 39_00)
    wait_until("2028-02-01T09:00")
    assert (send(file, f"{DEC} {now} --owed-since 2028-02-01").exit, paid(bank)) == (Exit.OK, 78_00)


def test_unnamed_file_is_known_after_it_was_sorted(send, bank, wait_until):
    bank.transfer("firm", "ann", 20_00, tx_id=f"{UNNAMED['plain'][1]}-1")
    wait_until("2028-01-01T09:00")
    assert refused(send(f"{BEN_ALONE}firm,ann,20.00\n", f"{NOV} -o json")) == ("PAID_BEFORE", [2])


def test_row_whose_id_names_another_write_is_listed_as_unpaid(send, bank):
    file = "tx_id,from,to,amount\n,firm,ann,20.00\nh1,firm,ben,19.00\n"
    first_id = send(file, "--dry-run -o json").json["rows"][0]["tx_id"]
    bank.transfer("firm", "ann", 20_00, tx_id=first_id.replace("-ID-", "-"))
    bank.hold("firm", "ben", 19_00, tx_id="h1")
    assert refused(send(file, f"{NOV} -o json")) == ("PAID_BEFORE", [3])


def test_dry_run_shows_the_paid_rows_of_an_unnamed_file(send, bank):
    bank.transfer("firm", "ann", 20_00, tx_id=f"{UNNAMED['plain'][1]}-1")
    ran = send(PLAIN, "--dry-run")
    assert [line.partition("  id ")[0] for line in ran.lines[1:]] == [
        "1  firm -> ann  20.00  already paid on 2026-11-02, nothing would move"
    ]
    assert ran.err.startswith("pay.csv:3: not paid: it was never sent\nerror: PAID_BEFORE: this file was sent on 2026")


def test_unnamed_file_of_which_nothing_is_paid_can_be_sent(send, bank):
    bank.reverse(bank.transfer("firm", "ann", 20_00, tx_id=f"{UNNAMED['plain'][1]}-1"))
    assert (send(PLAIN, NOV).exit, paid(bank)) == (Exit.OK, 39_00)


def test_batch_continues_although_an_equal_file_was_once_sent_unnamed(send, bank, wait_until, monkeypatch):
    bank.transfer("firm", "ann", 20_00, tx_id=f"{UNNAMED['plain'][1]}-1")
    wait_until("2026-12-01T09:00")
    interrupt(send, monkeypatch, PLAIN, f"{DEC} --owed-since 2026-12-01")
    assert (send(PLAIN, DEC).exit, paid(bank)) == (Exit.OK, 59_00)


# A busy bank


def test_search_reads_all_pages(send, bank, monkeypatch):
    monkeypatch.setattr(recent, "PAGE_ROWS", 2)
    bank.transfer("firm", "ben", 19_00)
    bank.transfer_columns("firm", ["ann", "ben"] * 10, 19_50)
    assert refused(send(PLAIN, f"{NOV} -o json")) == ("LOOKALIKES", [3])


def test_search_that_runs_out_of_time_refuses_the_file(send, bank, monkeypatch):
    monkeypatch.setattr(recent, "LIMIT_S", -1.0)
    ran = send(PLAIN, NOV)
    assert (ran.exit, "2 rows could not be compared" in ran.err, paid(bank)) == (Exit.USAGE, True, 0)
    assert send(PLAIN, f"{NOV} --allow-lookalikes").exit is Exit.OK
    assert send(PLAIN, NOV).exit is Exit.OK, "no row is left to compare"


def test_search_that_fails_sends_nothing(send, bank, monkeypatch):
    def fail(*_, **__):
        raise Unavailable(NOT_SENT)

    monkeypatch.setattr(SyncBankClient, "list_transfers", fail)
    assert (send(PLAIN, NOV).exit, paid(bank)) == (Exit.UNAVAILABLE, 0)


def test_sum_is_not_shown_if_the_ledger_cannot_be_asked(send, monkeypatch):
    def fail(*_, **__):
        raise Unavailable(NOT_SENT)

    monkeypatch.setattr(SyncBankClient, "list_currencies", fail)
    ran = send(PLAIN, "--batch-id nov --expect-total 38 --label a=b")
    assert (ran.exit, "39.00" in ran.out + ran.err) == (Exit.UNAVAILABLE, False)


def test_many_accounts_take_one_question_for_each_search_in_a_small_bank(send, bank, server):
    pairs = list(zip(NAMES, reversed(NAMES), strict=True))
    bank.transfer("firm", "ann", 1_00)
    bank.transfer("ann", "fay", 1_00, tx_id="early")
    del server.requests[:]
    assert "as early" in send("from,to,amount\n" + "".join(f"{one},{other},1\n" for one, other in pairs), NOV).err
    assert [method for method, _ in server.requests].count(Method.LIST_TRANSFERS) == 2  # twins, then corrections


@pytest.mark.parametrize("refunded", [[], ["a"]])
def test_corrected_row_is_listed_although_the_files_have_their_own_ids(send, bank, refunded):
    send(WITH_IDS.format("a", "b"), NOV)
    for tx_id in refunded:
        bank.reverse(tx_id)
    ran = send(WITH_IDS.format("c", "d").replace("19.00", "1.90"), f"{DEC} -o json")
    assert refused(ran) == ("LOOKALIKES", [3] if refunded else [2, 3])


@pytest.mark.parametrize(
    ("is_later", "reference", "lines"),
    [(True, "i7", [2, 3, 4]), (True, "i6", [2, 3]), (False, "", [2, 3]), (False, "i7", [2, 3, 4])],
)
def test_corrected_row_is_listed_if_a_later_file_has_added_it(send, is_later, reference, lines):
    head = "from,to,amount,reference\n"
    first, added = f"{head}firm,ann,20.00,\nfirm,ben,19.00,\n", f"{head}firm,cem,50.00,{reference}\n"
    for number, content in enumerate([first, added] if is_later else [added, first]):
        assert send(content, f"--batch-id b{number} --expect-total any").exit is Exit.OK
    assert refused(send(f"{first}firm,cem,55.00,i7\n", f"{DEC} -o json")) == ("LOOKALIKES", lines)


def test_signal_while_rows_are_printed_says_that_the_output_is_incomplete(send, bank, monkeypatch):
    def interrupted(*_):
        raise KeyboardInterrupt

    monkeypatch.setattr("bankctl.commands.batch.line_of", interrupted)
    ran = send(PLAIN, NOV)
    assert ("the output lacks some rows" in ran.err, ran.out, paid(bank)) == (True, "", 39_00)


@pytest.mark.parametrize(("reference", "code"), [("i2", Exit.USAGE), ("i3", Exit.OK)])
def test_reference_shows_a_corrected_row_beside_rows_that_kept_their_ids(send, reference, code):
    unchanged = "tx_id,from,to,amount,reference\na,firm,ann,20.00,i1\n"
    send(f"{unchanged}b,firm,ben,19.00,i2\n", NOV)
    ran = send(f"{unchanged}b2,firm,ben,1.90,{reference}\n", f"{DEC} --skip-paid-ids")
    assert (ran.exit, "ben got 19.00" in ran.err) == (code, code is Exit.USAGE)


@pytest.mark.parametrize(("kept", "code"), [("", Exit.USAGE), ("b,firm,ben,19.00\n", Exit.OK)])
def test_row_that_replaces_one_of_the_file_of_a_skipped_row_is_a_correction(send, kept, code):
    send(WITH_IDS.format("a", "b"), NOV)
    assert (
        send(f"tx_id,from,to,amount\na,firm,ann,20.00\n{kept}c,firm,ben,1.90\n", f"{DEC} --skip-paid-ids").exit is code
    )


def test_file_with_ids_is_known_by_its_label_across_requests(send, bank):
    for tx_id, payee, amount in ("a", "ann", 20_00), ("b", "ben", 19_00):
        bank.transfer("firm", payee, amount, tx_id=tx_id, labels={"batch": "nov"})
    ran = send(WITH_IDS.format("c", "d").replace("19.00", "1.90"), f"{DEC} -o json")
    assert refused(ran) == ("LOOKALIKES", [2, 3])


def test_both_parts_of_a_split_row_are_listed(send):
    send(PLAIN, NOV)
    split = PLAIN.replace("19.00", "10.00") + "firm,ben,9.00\n"
    assert refused(send(split, f"{DEC} -o json")) == ("LOOKALIKES", [2, 3, 4])


def test_return_to_a_refunded_amount_is_a_correction_of_the_payment_that_stands(send, bank):
    for row in send(PLAIN, f"{NOV} -o json").json["rows"]:
        bank.reverse(row["tx_id"])
    ann, _ = send(PLAIN.replace("19.00", "10.90"), f"{DEC} -o json").json["rows"]
    bank.reverse(ann["tx_id"])
    assert refused(send(PLAIN, "--batch-id third --expect-total any -o json")) == ("LOOKALIKES", [3])


def test_refunded_payment_explains_only_one_row(send, bank):
    ten, _ = send("from,to,amount\nfirm,ben,10.00\nfirm,ben,50.00\n", f"{NOV} -o json").json["rows"]
    bank.reverse(ten["tx_id"])
    assert refused(send("from,to,amount\nfirm,ben,10.00\nfirm,ben,10.00\n", f"{DEC} -o json")) == ("LOOKALIKES", [3])
