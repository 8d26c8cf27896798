"""`batch --label` makes a file easy to find and to undo, and no change of the label pays a row twice."""

import time
from itertools import permutations

import pytest

from tests.bankctl.commands.club import send as send
from tests.bankctl.commands.sent_files import bank as bank
from tests.bankctl.commands.sent_files import received
from tests.bankctl.commands.sent_files import unnamed_bank as unnamed_bank
from tests.bankctl.harness import bankctl

pytestmark = pytest.mark.slow

PLAIN = "from,to,amount\nclub,ann,15.00\nclub,ben,15.00\n"
WITH_IDS = "tx_id,from,to,amount\n1,club,ann,15.00\n2,club,ben,15.00\n"
WITH_LABELS = "from,to,amount,labels\nclub,ann,15.00,batch=nov\nclub,ben,15.00,batch=nov\n"
PAID = {"ann": 15_00, "ben": 15_00}


@pytest.fixture(autouse=True)
def _today(server):
    server.bank.clock_ns = time.time_ns()


@pytest.fixture
def run(server):
    return lambda words: bankctl(*words.split(), environ={"BANKCTL_ENDPOINTS": server.address})


def test_flag_is_the_column_and_its_label_finds_and_undoes_the_file(bank, send, run):
    send(PLAIN, "--batch-id nov --label batch=nov")
    assert (send(WITH_LABELS, "--batch-id nov").exit, received(bank)) == (0, PAID)
    assert run("history --label batch=nov").out.count("15.00") == 2
    for typed in "nov", "Nov_":
        assert run(f"status batch-id:{typed}").out.startswith("the record of the batch nov")
    assert (run("reverse --label batch=nov --yes").exit, received(bank)) == (0, {})


def test_csv_output_has_the_labels(unnamed_bank, run, tmp_path):
    (file := tmp_path / "pay.csv").write_text(PLAIN)
    assert run(f"batch {file} --batch-id nov --expect-total 30.00 --label batch=nov -o csv").out.count("batch=nov") == 2


def test_flag_joins_the_labels_of_a_row_and_refuses_another_value(bank, send):
    for flags, words in {"batch=dec": "--label says", "a=": "has no value", f"a={'x' * 510}": "labels"}.items():
        ran = send(WITH_LABELS, f"--batch-id nov --label {flags}")
        assert (ran.exit, words in ran.err, received(bank)) == (2, True, {}), ran.err
    send(WITH_LABELS, "--batch-id nov --label by=eve --label batch=nov")
    assert [row.labels for row in bank.iter_transfers("club")] == [{"batch": "nov", "by": "eve"}] * 2


@pytest.mark.parametrize(("first", "second"), [*permutations(["", "--label a=1"]), ("--label a=1", "--label a=2")])
@pytest.mark.parametrize("name", ["nov", "dec"])
@pytest.mark.parametrize("content", [PLAIN, WITH_IDS], ids=["plain", "ids"])
def test_file_with_another_label_pays_nothing_twice(bank, send, content, name, first, second):
    assert send(content, f"--batch-id nov {first}").exit == 0
    ran = send(content, f"--batch-id {name} {second}")
    said = "LOOKALIKES" if (content, name) == (PLAIN, "dec") else "--label"
    assert (ran.exit in (2, 7), said in ran.err, received(bank)) == (True, True, PAID), ran.err
    assert "with a new id" not in ran.err


def test_new_batch_skips_paid_ids_only_if_told_to_and_a_continued_one_needs_no_flag(bank, send):
    send(WITH_IDS, "--batch-id nov")
    longer = f"{WITH_IDS}3,club,cem,15.00\n"
    assert "--label" in send(longer, "--batch-id dec --label batch=dec").err
    for flags in "--dry-run", "":
        ran = send(longer, f"--batch-id dec {flags}")
        assert (ran.exit, ran.err.count("add --skip-paid-ids"), received(bank)) == (2, 2, PAID)
    assert "already paid: 30.00 EUR" in send(longer, "--batch-id dec --skip-paid-ids").err
    assert (send(longer, "--batch-id dec").exit, received(bank)) == (0, PAID | {"cem": 15_00})
