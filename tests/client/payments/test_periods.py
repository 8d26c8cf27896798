"""`since` and `until` only cut a list of payments, whatever its other conditions are."""

from contextlib import ExitStack
from random import Random

import pytest

from bankd import open_bank
from bankd.client import NO_FLOOR, SyncBankClient, legs
from bankd.client.payments import late_captures, row_source
from bankd.client.payments.node_reads import NodeReads
from bankd.client.rules.lines import KINDS_BY_STATE
from bankd.server.auth.callers import TOKEN_BYTES, hash_token, make_token
from tests.web.conftest import secured_node

pytestmark = pytest.mark.slow

ACCOUNTS = ["a:1", "a:2", "b:1"]
RIGHTS = {"day": 'role = "admin"', "night": 'role = "admin"', "tenant": 'role = "reader"\nread_prefixes = ["a:"]'}
TOKENS = {name: make_token(bytes([100 + number]) * TOKEN_BYTES) for number, name in enumerate(RIGHTS)}
CONDITIONS = [
    {},
    {"reference": "R"},
    {"labels": {"job": "7"}},
    {"text": "tea"},
    {"caller": "night"},
    {"caller": "night", "text": "tea"},
    {"amount": 8},
    {"leg_amount": 2},
    {"where": lambda payment: payment.refunded > 0},
    {"reference": "R", "state": "refund"},
    {"labels": {"job": "7"}, "state": "held"},
    *({"state": state} for state in KINDS_BY_STATE),
]


@pytest.fixture
def clients(tmp_path):
    callers = [f'[{name}]\n{RIGHTS[name]}\ntoken = "{hash_token(TOKENS[name])}"\n' for name in RIGHTS]
    with secured_node(tmp_path, "".join(callers)) as url, ExitStack() as stack:
        day, night, tenant = [stack.enter_context(SyncBankClient.from_url(url, token=one)) for one in TOKENS.values()]
        day.submit([legs.open(name, floor=NO_FLOOR) for name in ACCOUNTS])
        yield day, night, tenant


def write_purchases(banks, random):
    """Write purchases whose steps are far apart. Only the first step of each has texts. Return the times of all."""

    def purchase(steps):
        source, target = random.sample(ACCOUNTS, 2)
        pair = {"source": source, "target": target}
        texts = {"memo": "tea", "reference": "R", "labels": {"job": "7"}} if random.random() < 0.8 else {}
        first = (legs.transfer if steps[0] == "pay" else legs.hold)(source, target, 8)
        fee = [legs.transfer(source, target, 1)] * random.randrange(2)
        charge = hold = (yield [first, *fee], texts).legs[0]
        for step in steps[1:]:
            if step == "release":
                yield [legs.release(hold.tx_id, **pair)], {}
            elif step == "refund":
                yield [legs.transfer(target, source, 2, reverses=charge.tx_id)], {}
            else:
                capture = legs.capture(hold.tx_id, 2, final=step != "part", beyond_hold=step == "late", **pair)
                charge = (yield [capture, *fee], {}).legs[0]

    stories = ["pay refund", "hold part refund", "hold capture refund refund", "hold release", "hold"]
    stories += ["hold release late refund", "hold capture late refund"] * 2
    purchases = [purchase(story.split()) for story in stories]
    next_steps, times_ns = {one: next(one) for one in purchases}, []
    while next_steps:
        one = random.choice([*next_steps])
        steps, texts = next_steps.pop(one)
        done = random.choice(banks).try_submit(steps, **texts)
        times_ns.append(done.time_ns)
        try:
            next_steps[one] = one.send(done)
        except StopIteration:
            continue
    return times_ns


@pytest.mark.nightly
@pytest.mark.parametrize("seed", [0, 2, *(pytest.param(seed, marks=pytest.mark.seeds) for seed in (1, 3))])
def test_a_period_has_the_payments_of_the_whole_list_that_were_recorded_in_it(clients, seed, monkeypatch):
    if seed % 2:  # The period is then the shorter list for a text, and not the matches before it.
        monkeypatch.setattr(row_source, "STEP_EARLIER_ROWS", 1)
        monkeypatch.setattr(row_source, "FIRST_STEP_EARLIER_ROWS", 1)
    if seed >= 2:  # The period is then the shortest list of late captures. It is the second of four.
        race = late_captures._race

        def with_the_period_first(node, all_, cost_max=None):
            return race(node, [] if cost_max else all_[1:2] if all_[3:] else all_)

        monkeypatch.setattr(late_captures, "_race", with_the_period_first)
    day, night, tenant = clients
    random = Random(seed)
    times_ns = write_purchases([day, night], random)
    views = [(day, {}), (day, {"account": "a:1"}), (day, {"prefix": "a:"}), (tenant, {"prefix": "a:"})]
    for bank, scope in views:
        for conditions in CONDITIONS:
            whole = sorted((line.time_ns, line.tx_id) for line in bank.iter_payments(**scope, **conditions))
            for since in times_ns[random.randrange(6) :: 6]:
                until = random.choice([None, None, random.choice([at for at in times_ns if at >= since]) + 1])
                found = bank.iter_payments(**scope, **conditions, since=since, until=until)
                expected = [line for line in whole if since <= line[0] < (until or times_ns[-1] + 1)]
                assert sorted((line.time_ns, line.tx_id) for line in found) == expected, (scope, conditions)


def test_an_undo_by_caller_leaves_the_capture_of_a_hold_that_the_caller_placed_before_the_period(clients):
    day, night, _ = clients
    hold = night.hold("a:1", "b:1", 8)
    since = night.transfer("a:1", "b:1", 1, tx_id="mistake").time_ns
    day.capture(hold, tx_id="bill")
    assert {line.tx_id for line in day.iter_payments(caller="night", since=since)} == {"bill", "mistake"}
    plan = day.plan_undo(caller="night", since=since, holds=True)
    assert ([line.tx_id for line in plan.payments], plan.left_out) == (["mistake"], ())


@pytest.fixture
def bank():
    with open_bank(":memory:") as bank:
        bank.submit([legs.open(name, floor=NO_FLOOR) for name in ("ann", "bob", "shop", "cafe")])
        for source, target in (("ann", "shop"), ("bob", "cafe")):
            bank.submit([legs.hold(source, target, 500)], tx_id=source, reference="x")
            bank.release(source)
        yield bank


def test_small_pages_of_a_period_have_each_late_capture_once(bank):
    times = [bank.capture("ann", 100, beyond_hold=True, tx_id=tx_id).time_ns for tx_id in ("c1", "c2", "after")]
    found, token = [], ""
    while token or not found:
        page = bank.list_payments(reference="x", since=times[0], until=times[2], limit=1, page_token=token)
        found, token = [*found, *(payment.tx_id for payment in page.payments)], page.next_page_token
    assert found == ["c2", "c1"]


def test_search_does_not_read_the_large_batches_that_others_have_refunded_in_its_period(bank, monkeypatch):
    for number in range(20):
        bank.submit([legs.transfer("shop", "cafe", 1)] * 1000, tx_id=f"batch{number}")
    since = min(bank.reverse(f"batch{number}#1").time_ns for number in range(20))
    calls, run = [], NodeReads.run
    monkeypatch.setattr(NodeReads, "run", lambda node, call: calls.append(call) or run(node, call))
    assert bank.list_payments(reference="x", since=since).payments == ()
    assert len(calls) < 15
