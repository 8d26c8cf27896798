"""`batch --batch-id` for tenants and other callers, at a real node that checks their permissions."""

import pytest

from bankd.client import NO_FLOOR, SyncBankClient, legs
from bankd.errors import Exit
from bankd.server.auth.callers import TOKEN_BYTES, hash_token, make_token
from tests.bankctl.commands.club import LIST, NOTHING, ONCE, PAYEES, got
from tests.bankctl.harness import bankctl
from tests.web.conftest import TOKENS, secured_node

pytestmark = [pytest.mark.processes, pytest.mark.tools]

LIMITS = {  # Each teller has accounts that begin with its name and a colon.
    **{
        name: f'prefixes = ["{name}:"]\nread_prefixes = ["{name}:"]\ntarget_prefixes = ["{name}:"]\n'
        f'id_prefixes = ["{name}-"]'
        for name in ("ada", "bob", "cy")
    },
    "pooled": 'accounts = ["pool"]\nprefixes = ["pooled:"]\nread_prefixes = ["pooled:"]',
    "granter": 'accounts = ["pool"]\nread_prefixes = ["granter:"]',
    "begun": 'accounts = ["pool"]\nread_prefixes = ["begun:"]',
    "advised": 'accounts = ["pool"]\nread_prefixes = ["advised:", "pool"]',
    "second": 'prefixes = ["second:"]\nread_prefixes = ["second:"]',
    "job": 'prefixes = ["job:"]',
    "clerk": 'accounts = ["clerk:club"]',
}
ALL_TOKENS = TOKENS | {name: make_token(bytes([100 + number]) * TOKEN_BYTES) for number, name in enumerate(LIMITS)}


@pytest.fixture(scope="module")
def url(tmp_path_factory):
    callers = [
        f'[{name}]\nrole = "teller"\n{LIMITS[name]}\ntoken = "{hash_token(ALL_TOKENS[name])}"\n' for name in LIMITS
    ]
    with secured_node(tmp_path_factory.mktemp("callers"), "".join(callers)) as url:
        yield url


@pytest.fixture(scope="module")
def bank(url):
    with SyncBankClient.from_url(url, token=TOKENS["admin"]) as bank:
        bank.submit([legs.open(name, floor=NO_FLOOR) for name in ("pool", *(f"{name}:club" for name in LIMITS))])
        bank.submit([legs.open(f"{name}:{payee}") for name in LIMITS for payee in PAYEES])
        yield bank


@pytest.fixture
def send(url, bank):
    def send(caller, file, flags):
        environ = {"BANKCTL_ENDPOINTS": url, "BANKCTL_TOKEN": ALL_TOKENS[caller]}
        return bankctl(
            *f"batch - --format csv --expect-total any {flags}".split(), stdin=file.encode(), environ=environ
        )

    return send


def list_of(name, payer=""):
    return LIST.replace("club,", f"{payer or f'{name}:club'},{name}:")


def test_each_tenant_has_its_own_batch_ids(send, bank):
    for name in ("ada", "bob"):
        file, flags = list_of(name), f"--batch-id nov --id-prefix {name}-"
        assert "give --id-prefix" in send(name, file, "--batch-id nov").err
        assert send(name, file.replace("hall", "hal"), flags).exit is Exit.USAGE
        assert send(name, f"{file}{name}:club,pool,1.00\n", flags).exit is Exit.NOT_ALLOWED
        assert got(bank, f"{name}:") == NOTHING
        assert [send(name, file, flags).exit for _ in range(2)] == [Exit.OK, Exit.OK]
        assert "with another list of payments" in send(name, file.replace("35.00", "53.00"), flags).err
        assert got(bank, f"{name}:") == ONCE


def test_tenant_learns_nothing_of_a_batch_that_it_may_not_see(send, bank):
    send("admin", "from,to,amount\npool,clerk:club,1.00\n", "--batch-id nov --id-prefix cy-")
    ran = send("cy", list_of("cy"), "--batch-id nov --id-prefix cy-")
    assert (ran.exit, got(bank, "cy:")) == (Exit.ID_CONFLICT, NOTHING)
    assert ran.err == (
        "error: BATCH_ID_USED: the id cy-batch-id:nov belongs to another write, or to a batch that this caller may not "
        "see (nothing was sent; find out whether rows were paid, and send the unpaid rows alone under a new "
        "--batch-id)\n"
    )


def test_tenant_that_may_not_read_its_payer_records_the_list_with_a_payee(send, bank):
    file = list_of("pooled", "pool")
    assert [send(caller, file, "--batch-id pooled").exit for caller in ("pooled", "pooled", "admin")] == [Exit.OK] * 3
    assert send("pooled", file.replace("35.00", "53.00"), "--batch-id pooled").exit is Exit.ID_CONFLICT
    assert got(bank, "pooled:") == ONCE


def test_tenant_without_an_account_that_it_may_both_read_and_pay_from_is_told_so(send, bank):
    ran = send("granter", list_of("granter", "pool"), "--batch-id grants")
    assert (ran.exit, got(bank, "granter:")) == (Exit.NOT_ALLOWED, NOTHING)
    assert "--batch-id needs an account of the file that this caller may both read and pay from" in ran.err
    assert "ask an operator to add 'pool' to the caller's read_prefixes" in ran.err


def test_tenant_that_may_read_its_payer_as_advised_records_the_list(send, bank):
    assert (send("advised", list_of("advised", "pool"), "--batch-id advised").exit, got(bank, "advised:")) == (0, ONCE)


def pay_first_row(send, bank, name, payer, batch_id):
    """Pay the first row of a tenant's list under its computed id, and write no marker."""
    tx_id = send(name, list_of(name, payer), f"--batch-id {batch_id} --dry-run").lines[1].rpartition(" id ")[2]
    bank.transfer(payer, f"{name}:coach", 180_00, tx_id=tx_id)


def test_tenant_that_cannot_record_a_list_goes_on_with_a_begun_file_and_with_no_other(send, bank):
    pay_first_row(send, bank, "begun", "pool", "begun")
    file = list_of("begun", "pool")
    for _half_paid_and_paid in range(2):
        for other, name in (file.replace("35.00", "53.00"), "begun"), (file, "begun-b"):
            assert "LOOKALIKES" in send("begun", other, f"--batch-id {name}").err
            assert send("begun", other, f"--batch-id {name} --allow-lookalikes").exit is Exit.NOT_ALLOWED
        assert (send("begun", file, "--batch-id begun").exit, got(bank, "begun:")) == (Exit.OK, ONCE)


def test_tenant_goes_on_with_a_begun_file_beside_a_marker_that_it_may_not_see(send, bank):
    send("admin", "from,to,amount\npool,clerk:club,2.00\n", "--batch-id second")
    assert send("second", list_of("second"), "--batch-id second").exit is Exit.ID_CONFLICT
    pay_first_row(send, bank, "second", "second:club", "second")
    assert (send("second", list_of("second"), "--batch-id second").exit, got(bank, "second:")) == (Exit.OK, ONCE)


def test_caller_that_may_not_pay_every_row_leaves_the_id_free(send, bank):
    file = list_of("clerk")
    assert send("reader", file, "--batch-id clerk --dry-run").exit is Exit.OK
    assert send("reader", file, "--batch-id clerk").exit is Exit.NOT_ALLOWED
    assert send("clerk", f"{file}pool,clerk:hall,1.00\n", "--batch-id clerk").exit is Exit.NOT_ALLOWED
    assert (send("clerk", file, "--batch-id clerk").exit, got(bank, "clerk:")) == (Exit.OK, ONCE)


def test_undo_of_a_caller_passes_over_the_record_and_leaves_the_id_used(send, bank):
    send("job", list_of("job"), "--batch-id job")
    assert len([*bank.iter_payments(caller="job")]) == 3
    plan = bank.plan_undo(caller="job", since=bank.get_transaction("batch-id:job").time_ns)
    bank.undo(plan)
    assert ([*plan.left_out], got(bank, "job:")) == ([], NOTHING)
    assert (send("job", list_of("job"), "--batch-id job").exit, got(bank, "job:")) == (Exit.OK, NOTHING)


def test_tenant_learns_of_refunds_also_from_an_account_that_it_cannot_read(send, bank):
    bank.submit([legs.open("pooled:x"), legs.open("pooled:y")])
    file = "tx_id,from,to,amount\nundone,pool,pooled:x,1.00\nkept,pool,pooled:y,2.00\n"
    send("pooled", file, "--batch-id refunds")
    bank.reverse("undone")
    for flags in "", "--dry-run":
        ran = send("pooled", file, f"--batch-id refunds {flags}")
        assert (ran.exit, ["refunded since" in line for line in ran.lines[-2:]]) == (Exit.OK, [True, False]), ran
    assert send("pooled", file.replace("undone", "again"), "--batch-id refunds-b --skip-paid-ids").exit is Exit.OK
    assert [bank.get_balance(f"pooled:{name}").balance for name in "xy"] == [1_00, 2_00]


def test_tenant_is_advised_to_leave_a_paid_transaction_out_and_learns_no_field(send, bank):
    bank.submit([legs.open("pooled:v"), legs.open("pooled:w")])
    file = "transaction,tx_id,from,to,amount\n1,both,pool,pooled:v,1.00\n1,both,pool,pooled:w,2.00\n"
    send("pooled", file, "--batch-id t1 --label batch=1")
    said = send("pooled", file, "--batch-id t2 --label batch=2").err
    assert "same payment, leave the row out with the rest of its transaction" in said
    assert "--label" not in said  # With the first label, an undo of this file would refund that one, too.
    assert "client_tx_id" not in said
    assert send("pooled", file.replace("2.00", "3.00"), "--batch-id t2 --label batch=1").err == said
    assert send("pooled", file, "--batch-id t2 --label batch=1 --skip-paid-ids").exit is Exit.OK
    assert [bank.get_balance(f"pooled:{name}").balance for name in "vw"] == [1_00, 2_00]


@pytest.mark.parametrize("way", ["admin", "owner", "ids"])
def test_tenant_can_follow_the_advice_for_an_undo_with_an_outside_payee(url, send, bank, way):
    def run(caller, line):
        return bankctl(*line.split(), environ={"BANKCTL_ENDPOINTS": url, "BANKCTL_TOKEN": ALL_TOKENS[caller]})

    own, outside, selection = f"pooled:{way}", f"job:{way}", f"--label undo={way} --prefix pooled:"
    bank.submit([legs.open(own), legs.open(outside)])
    file = f"tx_id,from,to,amount\n{way}-out,pooled:club,{outside},2.00\n{way}-in,pooled:club,{own},1.00\n"
    send("pooled", file, f"--batch-id {way} --label undo={way}")
    undo = f"reverse {selection} --yes"
    ran = run("pooled", undo)
    assert (ran.exit, "undo-" in ran.err, bank.get_balance(own).balance) == (Exit.NOT_ALLOWED, False, 1_00)
    assert f"to undo the payment {way}-out, this caller needs the account '{outside}'; ask a caller" in ran.err
    assert "needs the role manager, because it has force" in run("pooled", f"{undo} --force").err
    steps = {
        "admin": [("admin", undo)],
        "owner": [("job", "reverse owner-out"), ("pooled", undo)],
        "ids": [("pooled", f"history {selection}"), ("pooled", "reverse ids-in")],
    }
    assert {run(*step).exit for step in steps[way]} == {Exit.OK}
    assert [bank.get_balance(name).balance for name in (own, outside)] == [0, 2_00 if way == "ids" else 0]
