"""Python and Node.js plan the same legs for the same random refunds and charges, and repeat each other's calls.

Each case is set up twice in one bank. Its ids begin with "py/" for the one client, and with "js/" for the other.
"""

import json
import random
import re
from datetime import UTC, datetime, timedelta
from functools import partial

import pytest

from bankd import NO_FLOOR, AtMost, Limit, Prefix, legs
from bankd.client.rules.repair_ids import lost_end_id
from bankd.errors import BankError
from bankd.local import LocalCluster
from tests.client.payments.random_payments import ACCOUNTS, code_of, random_payment
from tests.contract.helpers import run

pytestmark = [pytest.mark.tools, pytest.mark.processes]

CASES = {"young": 120, "old": 4}  # An old bank writes a file for every other row, which is slow.

# Makes the calls of a file in their order, and prints the reason of each. Of a plan it prints the changes or the error.
MAKE_CALLS = """
const { BankClient } = require('bank-cluster');
(async () => {
  const bank = new BankClient(process.env.BANK_GATEWAY, { timeoutMs: 60000 });
  const calls = JSON.parse(require('fs').readFileSync(process.argv[1]),
    (key, value) => (key === 'amount' ? BigInt(value) : value));
  for (const [method, id, options] of calls) {
    const said = (result) => result.changes?.map((one) => `${one.account} ${one.amount}`).join() ?? 'OK';
    const why = (error) => (method === 'planRefund' ? `${error.reason ?? ''} ${error.message}` : error.reason ?? '');
    console.log(await bank[method](id, options).then(said, why));
  }
  await bank.close();
})();
"""


def refunds_of_a_payment(bank, dice, name):
    """Make a payment, and return the calls to try on it. Each is a method, an id, and further arguments."""
    moves = random_payment(dice)
    bank.submit([legs.open(name + account, currency=code_of(account), floor=NO_FLOOR) for account in ACCOUNTS])
    steps = [legs.transfer(name + source, name + target, n, currency=code_of(source)) for source, target, n in moves]
    bank.submit(steps, tx_id=f"{name}order")
    calls = []
    for number in range(5):
        whose = dice.choice([{}, {}, {"account": name + dice.choice(ACCOUNTS[:5])}, {"prefix": f"{name}s:"}])
        amount = {"amount": dice.choice([1, 2, dice.randint(1, dice.choice(moves)[2])])}
        pro_rata = amount | {"pro_rata": True}
        how_much = dice.choice([{}, amount, pro_rata, pro_rata, pro_rata, pro_rata | {"currency": ""}])
        payers = [name + "ann", [name + "ann", name + dice.choice(ACCOUNTS)], {"prefix": f"{name}s:"}]
        if dice.random() < (0.6 if how_much else 0.3):
            how_much = how_much | {"payer": dice.choice(payers)}
        tx_id = f"{name}refund-{dice.choice([number] * 5 + [0])}"  # A used id is a retry or a conflict.
        for method in "plan_refund", "reverse_transaction":
            calls.append((method, f"{name}order", {"tx_id": tx_id, **whose, **how_much}))
    return calls


def charges_of_a_reservation(bank, dice, name):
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
    return [
        ("settle", f"{name}job", {"tx_id": f"{name}cost", **charge}),
        ("settle", f"{name}job", {"tx_id": f"{name}again", **charge}),
        ("reverse_transaction", f"{name}cost", {"tx_id": f"{name}refund", "amount": dice.randint(1, 50)}),
    ]


def in_python(bank, calls):
    def reason_of(method, first_id, arguments):
        if isinstance(arguments.get("payer"), dict):
            arguments = arguments | {"payer": Prefix(**arguments["payer"])}
        try:
            result = getattr(bank, method)(first_id, **arguments)
        except (BankError, ValueError) as error:
            return getattr(error, "reason", "") + (f" {error}" if method == "plan_refund" else "")
        return ",".join(f"{one.account} {one.amount}" for one in result.changes) if method == "plan_refund" else "OK"

    return [facts_in(reason_of(*call)) for call in calls]


def facts_in(line):
    """Return a line without the name of the client. Of an error, keep the reason, and the facts of its advice."""
    line = re.sub("py/|js/", "", line)
    if not re.match("[A-Z_]* ", line):
        return line
    facts = r"^\w+|; then [^;)]+|no call is advised|only \d+ minor units|would also pay [^,]+|only you know \w+ \w+"
    return tuple(re.findall(facts, line))


def in_node_js(address, calls, file):
    file.write_text(re.sub(r"_([a-z])", lambda found: found[1].upper(), json.dumps(calls)))
    return [*map(facts_in, run("node", "-e", MAKE_CALLS, str(file), BANK_GATEWAY=address).splitlines())]


def recorded(bank, call):
    """Return what is recorded under the id of a call, without times and the name of the client."""
    if (found := bank.get_transaction(call[2]["tx_id"])) is None:
        return None
    fields = ("kind", "source", "target", "amount", "status", "reverses", "hold", "force", "at_most", "settings")
    fields += ("beyond_hold", "keep_open", "memo", "reference", "labels")
    return [re.sub("py/|js/", "", repr([getattr(leg, field) for field in fields])) for leg in found.legs]


@pytest.mark.usefixtures("typescript")
def test_both_clients_record_the_same_legs_and_repeat_the_calls_of_the_other(age, tmp_path):
    with LocalCluster(tmp_path, name="main", nodes=1, grpc=True) as cluster:
        cluster.start()
        [address], calls = cluster.grpc_addresses.values(), {"py": [], "js": []}
        with cluster.client(timeout_s=60) as bank:
            bank.submit([legs.currency("PTS", exponent=0), legs.open("outside", floor=NO_FLOOR)])
            for client, its_calls in calls.items():
                for seed in range(CASES[age]):
                    set_up = charges_of_a_reservation if seed % 2 else refunds_of_a_payment
                    its_calls += set_up(bank, random.Random(seed), f"{client}/{seed}/")

            reasons = in_python(bank, calls["py"])
            assert in_node_js(address, calls["js"], tmp_path / "calls.json") == reasons
            assert reasons.count("OK") > CASES[age]
            rows = {client: [recorded(bank, call) for call in its_calls] for client, its_calls in calls.items()}
            assert rows["js"] == rows["py"]

            paid = [number for number, reason in enumerate(reasons) if reason == "OK"]
            assert set(in_python(bank, [calls["js"][number] for number in paid])) == {"OK"}
            assert set(in_node_js(address, [calls["py"][number] for number in paid], tmp_path / "calls.json")) == {"OK"}
    assert any(tmp_path.rglob("*.rows")) == (age == "old")
