"""`reverse --label` when two tenants have given their files the same label, at a real node that records the callers."""

import re
import shlex

import pytest

from bankd.client import NO_FLOOR, SyncBankClient, legs
from bankd.errors import Exit, InvalidArgument
from bankd.server.auth.callers import TOKEN_BYTES, hash_token, make_token
from tests.bankctl.harness import Keyboard, bankctl
from tests.project.manual.examples import ROOT
from tests.web.conftest import TOKENS, secured_node

pytestmark = [pytest.mark.processes, pytest.mark.tools]

TENANTS = ("ada", "bob")
ALL_TOKENS = TOKENS | {name: make_token(bytes([100 + number]) * TOKEN_BYTES) for number, name in enumerate(TENANTS)}
ACCOUNTS = ("ada:ben", "bob:zoe", "supplier")


@pytest.fixture(scope="module")
def url(tmp_path_factory):
    callers = [
        f'[{name}]\nrole = "teller"\nprefixes = ["{name}:"]\nread_prefixes = ["{name}:"]\n'
        f'token = "{hash_token(ALL_TOKENS[name])}"\n'
        for name in TENANTS
    ]
    with secured_node(tmp_path_factory.mktemp("callers"), "".join(callers)) as url:
        with SyncBankClient.from_url(url, token=TOKENS["admin"]) as bank:
            firms = [legs.open(f"{name}:firm", floor=NO_FLOOR) for name in TENANTS]
            bank.submit([*firms, *map(legs.open, ACCOUNTS)])
        yield url


@pytest.fixture
def run(url):
    def run(caller, line, **process):
        environ = {"BANKCTL_ENDPOINTS": url, "BANKCTL_TOKEN": ALL_TOKENS[caller]}
        return bankctl(*line.split(), environ=environ, **process)

    return run


@pytest.fixture
def pay(run):
    def pay(caller, label, *payees):
        file = "from,to,amount\n" + "".join(f"{caller}:firm,{payee},1.00\n" for payee in payees)
        line = f"batch - --format csv --batch-id {label} --id-prefix {caller}- --label batch={label}"
        line += f" --expect-total {len(payees)}.00 --allow-lookalikes"  # The tests share a bank, and pay equal amounts.
        assert run(caller, line, stdin=file.encode()).exit is Exit.OK

    return pay


@pytest.fixture
def gains(url):
    """Return a function that lists the accounts which have gained since the test began, with their gains."""
    with SyncBankClient.from_url(url, token=TOKENS["admin"]) as bank:
        before = {name: bank.get_balance(name).balance for name in ACCOUNTS}
        yield lambda: {name: gain for name in ACCOUNTS if (gain := bank.get_balance(name).balance - before[name])}


def test_it_refuses_several_callers_until_one_is_selected_or_all_are_allowed(run, pay, gains):
    pay("ada", "warn", "ada:ben", "supplier")
    pay("bob", "warn", "bob:zoe")
    undo, warning = "reverse --label batch=warn", "2 callers made the selected payments: 2 by ada, 1 by bob"
    dry = run("admin", f"{undo} --dry-run")
    assert (dry.exit, warning in dry.err, "--caller NAME" in dry.err) == (Exit.OK, True, True)
    for refused in run("admin", f"{undo} --yes"), run("admin", undo, stdin=Keyboard(b"yes\n"), terminal=True):
        assert (refused.exit, "--caller" in refused.err, "--allow-several" in refused.err) == (Exit.USAGE, True, True)
    assert gains() == {"ada:ben": 1_00, "supplier": 1_00, "bob:zoe": 1_00}
    own = run("admin", f"{undo} --caller ada --yes")
    assert (own.exit, own.err, gains()) == (Exit.OK, "", {"bob:zoe": 1_00})
    # Only bob's payment is left now, which is when a second run without --caller does the most harm.
    rest = run("admin", f"{undo} --yes")
    assert (rest.exit, warning in rest.err, gains()) == (Exit.USAGE, True, {"bob:zoe": 1_00})
    allowed = run("admin", f"{undo} --allow-several --yes")
    assert (allowed.exit, allowed.err, gains()) == (Exit.OK, "", {})


def test_payments_of_several_callers_outside_any_batch_are_refused_by_reference_too(run, gains):
    for name in TENANTS:
        run(name, f"transfer {name}:firm supplier 1.00 --reference inv-1")
    assert (run("admin", "reverse --reference inv-1 --yes").exit, gains()) == (Exit.USAGE, {"supplier": 2_00})
    assert (run("admin", "reverse --reference inv-1 --caller bob --yes").exit, gains()) == (Exit.OK, {"supplier": 1_00})


def test_a_file_of_one_caller_gets_no_warning_even_if_another_has_refunded_it(run, pay, gains):
    pay("ada", "alone", "ada:ben", "supplier")
    for _ in range(2):
        ran = run("admin", "reverse --label batch=alone --yes")
        assert (ran.exit, ran.err, gains()) == (Exit.OK, "", {})


def test_a_tenant_is_told_if_only_another_tenants_payment_matches(run, pay):
    pay("bob", "foreign", "ada:ben")
    pay("ada", "own", "ada:ben")
    undo = "reverse --prefix ada: --dry-run --label batch="
    assert "bob made the selected payments, from accounts outside ada:" in run("ada", f"{undo}foreign").err
    assert "--caller" not in run("ada", f"{undo}own").err


def test_a_tenant_refunds_the_listed_legs_of_a_cart_with_a_hidden_leg(url, run, gains):
    tickets = [("ada:ben", 90, "rock"), ("ada:ben", 40, "jazz"), ("supplier", 5, "rock")]
    with SyncBankClient.from_url(url, token=TOKENS["admin"]) as bank:
        cart = [legs.transfer("bob:firm", payee, price, reference=event) for payee, price, event in tickets]
        bank.submit(cart, tx_id="cart")
    undo = "reverse --reference rock --prefix ada: --yes"
    first = run("ada", undo)
    assert (first.exit, "cart#3" in first.out + first.err) == (Exit.REFUSED, False)
    command = " ".join(shlex.split(first.lines[-1])[1:])
    assert run("ada", command.replace("NEW_ID", "ada-cart")).exit is Exit.OK
    assert (run("ada", undo).exit, gains()) == (Exit.OK, {"ada:ben": 40, "supplier": 5})
    assert run("admin", "reverse --reference rock --yes").lines[-2] == "  cart#3  0.05 from supplier back to bob:firm"


def test_a_repeated_transfer_says_that_it_was_refunded(run):
    transfer = "transfer ada:firm supplier 5.00 --tx-id fee"
    assert [run("admin", transfer).err for _ in range(2)] == ["", ""]
    run("admin", "reverse fee --amount 1.00 --tx-id part-of-fee")
    assert "fee was refunded in part since" in run("admin", transfer).err
    run("admin", "reverse fee")
    repeated = run("admin", transfer)
    assert (repeated.exit, "fee was refunded since; to pay again, use a new id" in repeated.err) == (Exit.OK, True)


def test_an_administrator_who_follows_the_denial_undoes_only_that_file(run, pay, gains):
    pay("ada", "denied", "ada:ben", "supplier")
    pay("bob", "denied", "bob:zoe")
    denied = run("ada", "reverse --label batch=denied --prefix ada: --yes")
    assert (denied.exit, re.findall(r"--caller \w+", denied.err)) == (Exit.NOT_ALLOWED, ["--caller ada"])
    assert run("admin", "reverse --label batch=denied --caller ada --yes").exit is Exit.OK
    assert gains() == {"bob:zoe": 1_00}


def test_a_denial_does_not_advise_undoing_the_payment_of_another_caller(run, pay, gains):
    pay("ada", "other", "ada:ben")
    run("admin", "transfer ada:firm supplier 1.00 --label batch=other")
    undo = "reverse --label batch=other --prefix ada: --yes"
    denied = run("ada", undo)
    assert (denied.exit, re.findall(r"--caller \w+", denied.err)) == (Exit.NOT_ALLOWED, ["--caller NAME"])
    assert "several callers (ada, admin)" in denied.err
    assert (run("ada", f"{undo} --caller ada").exit, gains()) == (Exit.OK, {"supplier": 1_00})


@pytest.mark.parametrize("page", ["batch", "undo"])
def test_a_tenant_that_adds_the_flags_of_the_manual_undoes_only_its_own_file(run, pay, gains, page):
    pay("ada", page, "ada:ben")
    pay("bob", page, "ada:ben")
    undo = f"reverse --label batch={page} --yes"
    assert "1 by ada, 1 by bob" in run("ada", f"{undo} --prefix ada: --dry-run").err
    [flags] = re.findall(r"`(--caller acme .*?)`", (ROOT / f"docs/finance/{page}.md").read_text())
    ran = run("ada", f"{undo} {flags.replace('acme', 'ada')}")
    assert (ran.exit, ran.err, gains()) == (Exit.OK, "", {"ada:ben": 1_00})


def test_program_gets_the_same_refusal_of_several_callers(url, pay, gains):
    pay("ada", "program", "ada:ben")
    pay("bob", "program", "bob:zoe")
    with SyncBankClient.from_url(url, token=TOKENS["admin"]) as bank:
        plan = bank.plan_undo(labels={"batch": "program"})
        with pytest.raises(InvalidArgument, match="1 by ada, 1 by bob: nothing was sent"):
            bank.undo(plan)
        assert gains() == {"ada:ben": 1_00, "bob:zoe": 1_00}
        assert (bank.undo(plan, allow_several=True).ok, gains()) == (True, {})


def test_named_caller_is_not_asked_for_again_if_another_has_captured_its_hold(run, url, gains):
    for tx_id in "deposit-1", "deposit-2":
        assert run("ada", f"hold create ada:firm supplier 1.00 --tx-id {tx_id} --label job=stay").exit is Exit.OK
    run("admin", "hold capture deposit-1")
    assert (run("admin", "reverse --label job=stay --caller ada --holds --yes").exit, gains()) == (Exit.OK, {})
