"""The refunds of the client for Node.js against plain arithmetic, and its retries of those that 0.12.0 has recorded."""

import json
import random
from collections import Counter

import pytest

from bankd.local import LocalCluster
from tests.client.payments.refund_model import SHAPES, check_refund, draw_call, drift_of, place_order
from tests.contract.refund_clients import open_node_js
from tests.project.compatibility.archives import unpack_folder

pytestmark = [pytest.mark.tools, pytest.mark.processes, pytest.mark.usefixtures("typescript")]

SEEDS = range(3)
WITH_FEES = ["order", "split", "cart", "shared", "voucher", "clearing", "lines"]


@pytest.fixture(scope="module")
def clients(typescript, tmp_path_factory):
    """The Python client, which places the orders, and the client for Node.js."""
    with LocalCluster(tmp_path_factory.mktemp("refunds"), name="main", nodes=1, grpc=True) as cluster:
        cluster.start()
        with cluster.client(timeout_s=60) as bank, open_node_js(cluster) as node_js:
            bank.add_currency("CHF", exponent=2)
            yield bank, node_js


def orders(bank, test, shapes):
    for shape in shapes:
        for seed in SEEDS:
            name = f"{test}/{shape}/{seed}/"
            dice = random.Random(name)
            yield dice, place_order(bank, dice, name, shape)


def test_what_is_not_refused_pays_the_payer_and_equals_its_preview(clients):
    bank, node_js = clients
    for dice, order in orders(bank, "random", SHAPES):
        returned, paid = Counter(), []
        for number in range(6):
            call = draw_call(dice, order) | {"tx_id": f"{order.id}:refund-{number}"}
            planned = node_js.call("plan_refund", order.id, call)
            done = node_js.call("reverse_transaction", order.id, call)
            assert (done.reason, done.returned) == (planned.reason, planned.returned), call
            if done.ok:
                check_refund(order, call, returned, dict(done.returned))
                returned.update(dict(done.returned))
                paid.append((call, done.returned))
            else:
                assert bank.get_transaction(call["tx_id"]) is None
        for call, first in paid:
            again = node_js.call("reverse_transaction", order.id, call)
            assert (again.repeated, again.returned) == (True, first), call
        if rest := {move.id: left for move in order.moves if (left := move.amount - returned[move.id])}:
            whole = {"legs": [*rest]} if order.shape == "swap" else {}  # Its refund cannot be reversed.
            assert dict(node_js.call("reverse_transaction", order.id, whole).returned) == rest


def refund_parts(node_js, order, returned, amounts):
    """Refund these amounts of a plain order at the same time. Judge each refund, and add it to `returned`."""
    calls = [{"amount": amount, "payer": sorted(order.buyers), "pro_rata": True} for amount in amounts]
    outcomes = node_js.at_the_same_time([("reverse_transaction", order.id, call) for call in calls])
    for call, done in zip(calls, outcomes, strict=True):
        assert done.ok, done
        check_refund(order, call, returned, dict(done.returned))
        returned.update(dict(done.returned))


def price_of(order):
    return sum(move.amount for move in order.moves if move.source in order.buyers)


def test_fees_are_within_a_cent_after_each_refund_that_ran_alone(clients):
    bank, node_js = clients
    for dice, order in orders(bank, "alone", WITH_FEES):
        returned = Counter()
        for _ in range(10):
            refund_parts(node_js, order, returned, [dice.choice([1, dice.randint(1, price_of(order) // 10)])])
            assert drift_of(order, returned) < 1


def test_refunds_at_the_same_time_drift_a_cent_each_and_the_next_catches_up(clients):
    bank, node_js = clients
    drifts = []
    for dice, order in orders(bank, "together", WITH_FEES):
        returned, count = Counter(), dice.randint(2, 8)
        if min(move.amount for move in order.moves) < 20 * count:  # Too little would be left to catch up with.
            continue
        refund_parts(node_js, order, returned, [dice.randint(1, price_of(order) // 20)] * count)
        drifts.append(drift_of(order, returned))
        assert drifts[-1] < count
        refund_parts(node_js, order, returned, [price_of(order) // 2])
        assert drift_of(order, returned) < 1
    assert max(drifts) > 1, "the refunds did not overlap"


@pytest.mark.nightly
def test_each_refund_of_0_12_0_gets_its_recorded_outcome_and_the_next_one_catches_up(tmp_path):
    unpack_folder("refunds-0.12.0", tmp_path)
    (tmp_path / "bank").rename(tmp_path / "n1")
    with LocalCluster(tmp_path, name="main", nodes=1, grpc=True) as cluster:
        cluster.start()
        with cluster.client(timeout_s=60) as bank, open_node_js(cluster) as node_js:
            before = {account.account: account.balance for account in bank.iter_accounts()}
            for refund in json.loads((tmp_path / "refunds.json").read_text()):
                check_retry(bank, node_js, refund)
            assert {account.account: account.balance for account in bank.iter_accounts()} == before

            # 0.12.0 has refunded 20 of 40 tickets, and has rounded the tax of each alone.
            assert abs(before["tax"] - 191_53 * 20 / 40) > 3
            assert node_js.call("reverse_transaction", "tickets", {"amount": 29_99, "payer": "school"}).ok
            assert abs(bank.get_balance("tax").balance - 191_53 * 19 / 40) < 1


def check_retry(bank, node_js, refund):
    order, call = refund["order"], refund["call"] | {"tx_id": refund["tx_id"]}
    if "currency" in call:
        assert node_js.call("reverse_transaction", order, call).reason == "WRONG_ARGUMENTS"
        del call["currency"]
    for method in "plan_refund", "reverse_transaction":
        again = node_js.call(method, order, call)
        if refund["ok"]:
            assert (again.repeated, dict(again.returned)) == (True, refund["returned"]), refund
        else:
            assert again.reason == bank.get_transaction(refund["tx_id"]).reason, refund
            assert "client_tx_id" in again.metadata, "the refusal is the ledger's"
    if "amount" in call:
        assert node_js.call("reverse_transaction", order, call | {"amount": call["amount"] + 1}).reason == "ID_CONFLICT"
