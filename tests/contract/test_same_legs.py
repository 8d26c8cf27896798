"""Python and Node.js plan the same legs for the same random refunds and charges, and repeat each other's calls.

Each case is set up twice in one bank. Its ids begin with "py/" for the one client, and with "js/" for the other.
"""

import random
import re
from collections import Counter
from contextlib import ExitStack, suppress
from datetime import UTC, datetime, timedelta
from functools import partial

import pytest

from bankd import NO_FLOOR, AtMost, Limit, SyncBankClient, legs
from bankd.client.rules.refunds.refusals import LEGS_FORM
from bankd.client.rules.repair_ids import lost_end_id
from bankd.errors import BankError
from bankd.local import LocalCluster
from bankd.server.auth.callers import TOKEN_BYTES, hash_token, make_token
from tests.client.payments.random_payments import ACCOUNTS, code_of, random_payment
from tests.client.payments.refund_model import SHAPES, draw_call, place_order
from tests.contract.refund_clients import in_python, open_node_js

pytestmark = [pytest.mark.tools, pytest.mark.processes, pytest.mark.usefixtures("typescript")]

CASES = {"young": 36, "old": 2}  # An old bank writes a file for every other row, which is slow.
WITH_FEES = ["order", "split", "cart", "shared", "clearing", "lines"]
REFUND_METHODS = ("plan_refund", "reverse_transaction")


def refunds(dice, name, order_id, draws):
    """Return the preview and the refund of each of these arguments. A call is a method, an id, and arguments."""
    calls = []
    for number, arguments in enumerate(draws):
        tx_id = f"{name}refund-{dice.choice([number] * 7 + [0])}"  # A used id is a retry or a conflict.
        calls += [(method, order_id, {"tx_id": tx_id, **arguments}) for method in REFUND_METHODS]
    return calls


def refunds_of_every_shape(bank, dice, name, seed):
    order = place_order(bank, dice, name, SHAPES[seed % len(SHAPES)])
    return refunds(dice, name, order.id, [draw_call(dice, order) for _ in range(6)])


def refunds_of_random_legs(bank, dice, name, _seed):
    """Neither the legs of this payment nor the arguments of its refunds need to make sense."""
    moves = random_payment(dice)
    bank.submit([legs.open(name + account, currency=code_of(account), floor=NO_FLOOR) for account in ACCOUNTS])
    steps = [legs.transfer(name + source, name + target, n, currency=code_of(source)) for source, target, n in moves]
    bank.submit(steps, tx_id=f"{name}order")

    def draw():
        whose = dice.choice([{}, {}, {"account": name + dice.choice(ACCOUNTS[:5])}, {"prefix": f"{name}s:"}])
        amount = {"amount": dice.choice([1, 2, dice.randint(1, dice.choice(moves)[2])])}
        how_much = dice.choice([{}, amount, amount | {"pro_rata": True}, amount | {"pro_rata": True}])
        payers = [name + "ann", [name + "ann", name + dice.choice(ACCOUNTS)], {"prefix": f"{name}s:"}]
        payer = {"payer": dice.choice(payers)} if dice.random() < (0.7 if how_much else 0.1) else {}
        ids = [f"{name}order#{dice.randint(1, len(moves) + 1)}" for _ in range(dice.randint(1, 3))]
        if dice.random() < 0.15:
            return {"legs": {leg: dice.choice([0, 1, 2, 100]) for leg in ids}}
        return whose | how_much | payer | dice.choice([{}, {}, {"legs": ids}])

    return refunds(dice, name, f"{name}order", [draw() for _ in range(5)])


def refunds_of_two_buyers(bank, dice, name, _seed):
    """The prices and the payouts of a platform come in any order, and the last leg has nothing to move."""
    accounts = ["ann", "bob", "platform", "s1", "s2"]
    bank.submit([legs.open(f"{name}gift"), *[legs.open(name + account, floor=NO_FLOOR) for account in accounts]])
    moves = [("ann", "platform", 4000), ("platform", "s1", 3600), ("bob", "platform", 2500), ("platform", "s2", 2250)]
    steps = [legs.transfer(name + source, name + target, n) for source, target, n in dice.sample(moves, 4)]
    bank.submit([*steps, legs.transfer(f"{name}gift", f"{name}platform", 5, up_to=True)], tx_id=f"{name}order")
    ids, part = [f"{name}order#{number}" for number in range(1, 6)], {"amount": 100, "payer": f"{name}bob"}
    amounts = {"legs": {ids[0]: 1, ids[4]: dice.randint(0, 1)}}
    return refunds(dice, name, f"{name}order", [part, part | {"legs": ids}, amounts])


def refunds_after_drift(bank, dice, name, seed):
    """Earlier refunds have overlapped, or have returned one leg alone: by a few cents, or by a large part."""
    order = place_order(bank, dice, name, WITH_FEES[seed % len(WITH_FEES)])
    smallest = min(move.amount for move in order.moves if move.source in order.buyers)

    def draw():
        amount = dice.choice([1, 2, dice.randint(1, smallest // 20 + 1), dice.randint(1, smallest // 20 + 1)])
        return {"amount": amount, "payer": sorted(order.buyers), "pro_rata": True}

    with suppress(BankError):  # Too little may be left, or the order is uneven by now.
        for _ in range(dice.randint(1, 3)):
            planned = {leg.reverses: leg.amount for leg in bank.plan_refund(order.id, **draw()).legs}
            for _ in range(dice.randint(1, 4)):
                bank.reverse_transaction(order.id, legs=planned)
        if dice.random() < 0.6:
            move = dice.choice(order.moves)
            bank.reverse(move.id, dice.choice([dice.randint(1, 12), move.amount // 3 + 1]))
    return refunds(dice, name, order.id, [draw(), draw(), draw(), draw_call(dice, order)])


def charges_of_a_reservation(bank, dice, name, _seed):
    """Make a reservation, and return the calls that charge it twice, and refund a part of the first charge."""
    sources = [f"{name}{number}" for number in range(dice.randint(1, 3))]
    daily = partial(Limit, "out", "day", utc_offset_minutes=(12 - datetime.now(UTC).hour) * 60)  # far from midnight
    limits = dice.choice([[], [], [daily(amount=100)], [daily(count=2)]])
    steps = [legs.open(f"{name}shop"), *[legs.open(source, velocity=limits) for source in sources]]
    steps += [legs.transfer("outside", source, dice.randint(30, 100)) for source in sources]
    # While the job reserves, most of the first source is busy. So it may pay again after the later sources.
    steps.append(legs.hold(sources[0], f"{name}shop", 25, force=True))
    busy = bank.submit(steps).legs[-1].tx_id
    capped = [dice.choice([source, source, AtMost(source, 60)]) for source in sources]
    lifetime = dice.choice([timedelta(days=1), timedelta(days=1), timedelta(milliseconds=1)])
    reserved = dice.randint(1, 5 + 30 * (len(sources) - 1))
    bank.reserve(capped, f"{name}shop", reserved, tx_id=f"{name}job", expires_in=lifetime, memo="job", reference="7")
    bank.release(busy)
    if not lifetime.days and reserved % 3 == 0:  # as an outbox's repair does
        first_hold = bank.get_transaction(f"{name}job").legs[0].tx_id
        bank.submit([legs.check(sources[0], balance_min=0)], tx_id=lost_end_id(first_hold))
    charge = {"amount": dice.randint(0, 70 * len(sources)), "beyond_hold": True, "force": dice.random() < 0.5}
    if lifetime.days and dice.random() < 0.5:
        bank.capture(bank.get_transaction(f"{name}job").legs[0].tx_id, 1, final=False)
        charge |= {"amount": dice.choice([reserved, reserved - 1, reserved // 2]), "beyond_hold": False}
    part = {"amount": dice.randint(1, 50)} | dice.choice([{}, {"payer": sources}, {"payer": sources}])
    return [
        ("settle", f"{name}job", {"tx_id": f"{name}cost", **charge}),
        ("settle", f"{name}job", {"tx_id": f"{name}again", **charge}),
        ("reverse_transaction", f"{name}cost", {"tx_id": f"{name}refund", **part}),
    ]


def recorded(bank, call):
    """Return what is recorded under the id of a call, without times and the name of the client."""
    if (found := bank.get_transaction(call[2]["tx_id"])) is None:
        return None
    fields = ("kind", "source", "target", "amount", "status", "reverses", "hold", "force", "at_most", "settings")
    fields += ("beyond_hold", "keep_open", "memo", "reference", "labels")
    return [re.sub("py/|js/", "", repr([getattr(leg, field) for field in fields])) for leg in found.legs]


def facts_of(outcome):
    """Return what both clients must agree on. They word the ledger's refusals, and the form of a call, differently."""
    words = ""
    if outcome.reason != "WRONG_ARGUMENTS" and "client_tx_id" not in outcome.metadata:
        words = outcome.message.replace("pro_rata", "proRata").replace("proRata: true", "proRata")
        words = re.sub(r"give only legs: .* the whole payment", LEGS_FORM, words)
    figures = [outcome.metadata.get(name) for name in ("reverses", "available", "needed", "cause") if words]
    facts = outcome.reason, words, figures, outcome.returned, outcome.changes, outcome.repeated
    return re.sub("py/|js/", "", repr(facts))


def compare(bank, python, node_js, calls):
    """Make the twin calls of one case. Then each client repeats what the other has paid. Return the reasons."""
    reasons, paid = Counter(), []
    for py_call, js_call in zip(calls["py"], calls["js"], strict=True):
        outcome = python(*py_call)
        assert facts_of(node_js(*js_call)) == facts_of(outcome), js_call
        reasons[outcome.reason] += 1
        if py_call[0] != "plan_refund":
            assert recorded(bank, js_call) == recorded(bank, py_call), js_call
            paid += [(python, js_call), (node_js, py_call)] * outcome.ok
    for client, call in paid:
        assert client(*call).repeated, call
    return reasons


def set_up_twice(bank, set_up, seed):
    return {client: set_up(bank, random.Random(seed), f"{client}/{seed}/", seed) for client in ("py", "js")}


def prepare(bank):
    currencies = [legs.currency("PTS", exponent=0), legs.currency("CHF", exponent=2)]
    bank.submit([*currencies, legs.open("outside", floor=NO_FLOOR)])


@pytest.mark.parametrize(
    ("set_up", "refusals"),
    [
        (refunds_of_every_shape, {"LEGS_NEEDED", "PAYER_NEEDED", "SEVERAL_TARGETS", "OTHER_PAYERS", "ID_CONFLICT"}),
        (refunds_of_two_buyers, {"LEGS_NEEDED", "NOT_A_LEG"}),
        (refunds_of_random_legs, {"NOT_A_LEG", "NOT_A_PAYER", "INVALID_REVERSAL", "WRONG_ARGUMENTS"}),
        (refunds_after_drift, {"LEGS_NEEDED"}),
        (charges_of_a_reservation, {"PAYER_NEEDED"}),
    ],
    ids=["shapes", "buyers", "random", "drift", "charges"],
)
def test_both_clients_record_the_same_legs_and_repeat_the_calls_of_the_other(age, tmp_path, set_up, refusals):
    reasons = Counter()
    with LocalCluster(tmp_path, name="main", nodes=1, grpc=True) as cluster:
        cluster.start()
        with cluster.client(timeout_s=60) as bank, open_node_js(cluster) as node_js:
            prepare(bank)
            for seed in range(CASES[age]):
                reasons += compare(bank, partial(in_python, bank), node_js.call, set_up_twice(bank, set_up, seed))
    assert reasons["OK"] >= CASES[age]
    assert age == "old" or refusals <= {*reasons}
    assert any(tmp_path.rglob("*.rows")) == (age == "old")


@pytest.mark.nightly
def test_both_clients_do_the_same_for_a_seller_who_sees_only_its_own_legs(tmp_path):
    tokens = [make_token(bytes([seed]) * TOKEN_BYTES) for seed in range(len(SHAPES))]
    callers = tmp_path / "tokens.toml"
    callers.touch(mode=0o600)
    callers.write_text("".join(seller_of_case(seed, token) for seed, token in enumerate(tokens)))
    settings, reasons = {"auth": f'tokens = "{callers}"\nrequired = false'}, Counter()
    with LocalCluster(tmp_path, name="main", nodes=1, grpc=True, settings=settings) as cluster, ExitStack() as stack:
        cluster.start()
        bank, node_js = stack.enter_context(cluster.client(timeout_s=60)), stack.enter_context(open_node_js(cluster))
        prepare(bank)
        for seed, token in enumerate(tokens):
            calls = set_up_twice(bank, refunds_of_every_shape, seed)
            with SyncBankClient(cluster.endpoints, token=token, timeout_s=60) as seller:
                reasons += compare(bank, partial(in_python, seller), partial(node_js.call, token=token), calls)
    assert {"OK", "PERMISSION_DENIED", "PAYER_NEEDED"} <= {*reasons}


def seller_of_case(seed, token):
    """Return the section of the file of tokens for a tenant that owns the account "s1" of both twins."""
    accounts, ids = f'["py/{seed}/s1", "js/{seed}/s1"]', f'["py/{seed}/", "js/{seed}/"]'
    rights = f'role = "teller"\nprefixes = {accounts}\nread_prefixes = {accounts}\nid_prefixes = {ids}'
    return f'[seller-{seed}]\n{rights}\ntoken = "{hash_token(token)}"\n'
