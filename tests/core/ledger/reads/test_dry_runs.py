"""A dry run that begins with an earlier state, and one that meets holds and velocity limits (K37)."""

from random import Random

import attrs
import pytest

from bankd.client.core.dry_run import DryRunRequests
from bankd.core.ledger import apply_expiries, rules
from bankd.core.ledger.commands import SubmitTransactions
from bankd.core.ledger.core import Ledger
from bankd.core.ledger.excerpt import Names
from bankd.core.ledger.queries import (
    DryRun,
)
from bankd.core.ledger.reads import dry_runs
from bankd.core.ledger.state import holds
from bankd.core.velocity import DIRECTIONS, pack_limits
from bankd.errors import Refusal
from bankd.pb import dry_run_pb2, ledger_pb2
from bankd.types import BALANCE_MAX, LINEARIZABLE
from bankd.values.velocity_limits import Limit
from bankd.wire.methods import Method
from bankd.wire.requests import decode_request
from tests.core.ledger.bank import Bank, batch, create, said
from tests.core.ledger.dry_runs import answer, banks_after, dry_run, real_answers, request_of, step_of
from tests.core.ledger.dry_runs import small as small
from tests.core.ledger.history_files import Files, SpilledLedger
from tests.core.ledger.legs import (
    capture,
    check,
    close_period,
    hold,
    pay,
    release,
    submit,
    transaction,
    update,
)
from tests.core.ledger.timed_bank import town

ACCOUNTS = ("a", "b", "c", "d")
HOUR_MS = 3_600_000
HOUR_NS = HOUR_MS * 10**6
ONE_A_DAY = pack_limits([Limit("out", "day", count=1)])


@pytest.fixture(autouse=True)
def few_holds(monkeypatch):
    for name, value in {"HOLDS_MAX": 12, "HOLDS_RESERVED": 5, "CALLER_HOLDS_FEW": 5}.items():
        monkeypatch.setattr(holds, name, value)
    monkeypatch.setattr(rules, "HOLD_PARTS_MAX", 1)
    monkeypatch.setattr(apply_expiries, "EXPIRIES_MAX", 2)
    monkeypatch.setattr(dry_runs, "EXPIRIES_MAX", 2)


def test_payments_reversals_and_openings_after_its_index_do_not_count():
    still, busy = banks_after(None, 0, Bank(), Bank())
    for bank in (still, busy):
        bank.transfer("rent", "a", "b", 50)
    later = [create("d", 2**62, "r"), batch(("back", "b", "a", 30, "", "", "rent"), ("t", "c", "a", 100))]
    busy.ledger.apply(3, busy.ledger.last_time_ns, later)  # answers have the time of the last entry
    payments = batch(("all", "b", "a", 50, "", "", "rent"), ("t", "c", "b", 100), ("more", "a", "b", 101))
    commands = [payments, create("d", 2**63 - 301, "r")]
    assert dry_run(busy.ledger, commands, at_index=2).results == real_answers(still, commands)


@attrs.define
class CardTraffic:
    """Holds, what ends them, velocity limits, and payments and checks that meet all of these."""

    random: Random
    commands: list = attrs.field(factory=list)
    placed: list = attrs.field(factory=list)  # the id, the source and the target of holds

    def command(self, caller):
        random, tx_id = self.random, f"t{len(self.commands)}"
        if self.commands and random.random() < 0.1:
            command = random.choice(self.commands)
        elif random.random() < 0.15:
            command = batch((tx_id, *random.sample(ACCOUNTS, 2), random.randint(1, 60)))
        else:
            ids = random.choice([[tx_id], [tx_id], [f"{tx_id}#1", f"{tx_id}#2"]])
            command = SubmitTransactions([transaction(tx_id, *map(self._leg, ids))])
        self.commands.append(command)
        return attrs.evolve(command, caller=caller) if isinstance(command, SubmitTransactions) else command

    def _leg(self, tx_id):
        random, kind = self.random, self.random.random()
        (source, target), amount = random.sample(ACCOUNTS, 2), random.randint(1, 30)
        if kind < 0.35 or not self.placed:
            self.placed.append((tx_id, source, target))
            lifetime = random.choice([{"never_expires": True}, {"expires_in_ms": random.randint(1, 50) * HOUR_MS}])
            return hold(source, target, amount, **lifetime, **random.choice([{}, {}, {"up_to": True}, {"force": True}]))
        if kind < 0.65:
            hold_id, *own = random.choice(self.placed[-10:])
            named = hold_id, *(own if random.random() < 0.9 else (source, target))
            part = amount // 3 + 1
            ends = [capture(*named), capture(*named, part), release(*named), release(*named)]
            return random.choice([*ends, capture(*named, part, keep_open=True), release(*named, part)])
        limits = [
            Limit(direction, random.choice(["day", "day", "week"]), random.randint(20, 70), random.choice([None, 2]))
            for direction in random.sample(DIRECTIONS, random.randint(0, 2))
        ]
        settings = [update(source, velocity=pack_limits(limits))] * 2 + [update(source, ceiling=140)]
        probes = [check(source, available_min=1000), pay(source, target, 65), pay(source, target, 40, up_to=True)]
        probes.append(pay(source, target, 60, to_ceiling=True, at_most=amount // 10 * 20))
        return random.choice(settings + probes)

    def bank(self, entries):
        """Return a bank after so many entries, an hour apart."""
        bank = Bank()
        bank.apply(*[create(account, 100) for account in ACCOUNTS])
        for hour in range(1, entries + 1):
            bank.ledger.apply(hour + 1, hour * HOUR_NS, [self.command(self.random.choice(["shop", "shop", "other"]))])
        return bank


@pytest.mark.parametrize("seed", [*range(8), *[pytest.param(seed, marks=pytest.mark.seeds) for seed in range(8, 80)]])
def test_the_answers_with_holds_and_velocity_limits_are_those_of_the_real_calls_at_the_time_of_the_clock(seed):
    traffic = CardTraffic(Random(seed))
    bank = traffic.bank(30)
    clock_ns = bank.ledger.last_time_ns + traffic.random.choice([0, 5, 20]) * HOUR_NS
    commands, digest = [traffic.command("shop") for _ in range(50)], bank.ledger.digest
    run = dry_run(bank.ledger, commands, clock_ns=clock_ns, caller="shop")
    assert len(run.indexes) > 5
    assert bank.ledger.digest == digest
    assert run.results == real_answers(bank, commands, clock_ns)


def one_by_one(ledger, *legs, between=lambda: None, clocks_ns=()):
    """Return the reasons of a dry run that has a request for each leg, and the log index of each request."""
    padding = [check("c", balance_min=0)] * 5
    commands = [SubmitTransactions([transaction(f"t{at}", leg, *padding)]) for at, leg in enumerate(legs)]
    run, clocks_ns = DryRunRequests(list(map(step_of, commands)), LINEARIZABLE), iter(clocks_ns)
    for call in run.calls():
        call.decode(answer(ledger, call.body, clock_ns=next(clocks_ns, None)))
        between()
    return [
        ledger_pb2.SubmitTransactionsResponse.FromString(one).outcomes[0].reason for one in run.results
    ], run.indexes


def test_a_run_keeps_the_time_of_its_first_request():
    [bank] = banks_after(None, 0, Bank())
    submit(bank, "limit", update("a", velocity=ONE_A_DAY), pay("a", "b", 1))
    reasons, _ = one_by_one(bank.ledger, *[pay("a", "b", 1)] * 2, clocks_ns=[47 * HOUR_NS, 48 * HOUR_NS])
    assert reasons == ["", "VELOCITY_EXCEEDED"]


@pytest.mark.parametrize(
    ("before", "since", "index"),
    [
        (hold("a", "b", 50), hold("b", "c", 1), 2),
        (update("a", velocity=ONE_A_DAY), pay("b", "c", 1), 2),
        (hold("a", "b", 50), hold("a", "c", 50), 3),
        (hold("a", "b", 50), hold("c", "a", 50), 3),
        (hold("a", "b", 50), release("before", "a", "b"), 3),
        (update("a", velocity=ONE_A_DAY), pay("a", "b", 1), 3),
    ],
)
def test_it_begins_with_the_present_state_if_holds_or_limits_of_a_named_account_have_counted_since(
    before, since, index
):
    then, now = banks_after(None, 0, Bank(), Bank())
    for bank in (then, now):
        bank.apply(create("d"), SubmitTransactions([transaction("before", before)]))
    now.ledger.apply(3, 0, [SubmitTransactions([transaction("since", since)])])
    commands = [batch(("t", "a", "d", 60))]
    run = dry_run(now.ledger, commands, at_index=2)
    assert (run.indexes, run.results) == ([index], real_answers(then if index == 2 else now, commands))


def test_a_hold_that_an_earlier_request_has_ended_stays_ended():
    [bank] = banks_after(None, 0, Bank())
    submit(bank, "h", hold("a", "b", 20), hold("a", "b", 20))
    reasons, _ = one_by_one(bank.ledger, release("h#1", "a", "b"), *[capture("h#1", "a", "b")] * 2)
    assert reasons == ["", "HOLD_NOT_OPEN", "HOLD_NOT_OPEN"]


@pytest.mark.parametrize(
    "earlier",
    [[], [hold("a", "b", 50), update("a", velocity=pack_limits([Limit("out", "day", 100)]))]],
    ids=["not held then", "not counted then"],
)
def test_a_hold_that_others_place_meanwhile_is_not_open_for_an_account_that_is_carried(earlier):
    [bank] = banks_after(None, 0, Bank())
    submit(bank, "earlier", pay("a", "b", 1), *earlier)
    legs = pay("a", "b", 1), release("late", "a", "b")
    found = one_by_one(bank.ledger, *legs, between=lambda: submit(bank, "late", hold("a", "b", 20)))
    assert found == (["", "HOLD_NOT_OPEN"], [2, 3])


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("account a", dry_run_pb2.Account(held=-1)),
        ("account a", dry_run_pb2.Account(balance=-2, held=BALANCE_MAX)),
        ("account a", dry_run_pb2.Account(balance=1, incoming=BALANCE_MAX)),
        ("account a", dry_run_pb2.Account(limits="out", used=[0] * 4)),
        ("account a", dry_run_pb2.Account(limits=ONE_A_DAY, used=[0] * 3)),
        ("account a", dry_run_pb2.Account(limits=ONE_A_DAY, used=[2**63, 0, 0, 0])),
        ("account a", dry_run_pb2.Account(limits=ONE_A_DAY, used=[0, BALANCE_MAX, 0, 0])),
        ("hold h", dry_run_pb2.Hold(source="a", target="b", amount=5, held=-1)),
        ("hold h", dry_run_pb2.Hold(source="a", target="b", amount=5, held=5, captured=BALANCE_MAX)),
        ("hold h", dry_run_pb2.Hold(source="a", target="b", amount=5, held=5, parts=255)),
        ("hold h", dry_run_pb2.Hold(source="a", target="b", amount=5, held=5, caller="\0")),
        ("hold h", dry_run_pb2.Hold(source="a", target="a", amount=5, held=5)),
        ("row t", dry_run_pb2.Row(reason=22, texts={"exceeded": "out"})),
        ("currencies", dry_run_pb2.Currencies(currencies=[{"is_default": True}], holds_placed=2**62)),
        ("currencies", dry_run_pb2.Currencies(currencies=[{"is_default": True}], callers_holds={"x": 2**32 - 1})),
    ],
)
def test_a_carried_value_that_no_ledger_can_have_is_refused(key, value):
    assert decode_request(Method.DRY_RUN, request_of(carried={key: value.SerializeToString()})).reason == (
        "REQUEST_MALFORMED"
    )


MESSAGES = {"account": dry_run_pb2.Account, "hold": dry_run_pb2.Hold, "currencies": dry_run_pb2.Currencies}


@pytest.mark.seeds
@pytest.mark.parametrize("seed", [0, *[pytest.param(seed, marks=pytest.mark.seeds) for seed in range(1, 6)]])
def test_carried_holds_and_limits_that_do_not_fit_together_get_an_answer_or_a_refusal(seed):
    random, refused, names = Random(seed), 0, Names()
    traffic = CardTraffic(random)
    bank = traffic.bank(20)
    first, second = [[traffic.command("") for _ in range(15)] for _ in range(2)]
    for command in (*first, *second):
        names.add(command)
    keys = sorted(names.as_keys())
    kept = dry_run_pb2.Response.FromString(answer(bank.ledger, request_of(*first, keep=keys))).carried
    for _ in range(40):
        carried = {key: kept[key] for key in sorted(kept) if key == "currencies" or random.random() < 0.8}
        for key in random.sample([key for key in carried if carried[key] and key.split()[0] in MESSAGES], 2):
            message = MESSAGES[key.split()[0]].FromString(carried[key])
            field = random.choice([one for one in message.DESCRIPTOR.fields if type(getattr(message, one.name)) is int])
            is_short = field.type == field.TYPE_UINT32
            setattr(message, field.name, random.choice([0, 1, 2**32 - 1 if is_short else BALANCE_MAX]))
            carried[key] = message.SerializeToString()
        refused += isinstance(answer(bank.ledger, request_of(*second, carried=carried, keep=keys)), Refusal)
    assert 0 < refused < 40


@pytest.mark.parametrize(("undone_max", "index"), [(2, 3), (1, 4)])
def test_it_rewinds_a_limited_number_of_rows_and_openings_after_the_files(monkeypatch, undone_max, index):
    monkeypatch.setattr(dry_runs, "UNDONE_ROWS_MAX", undone_max)
    [bank] = banks_after(None, 0, Bank(SpilledLedger(files=Files(file_rows=1))))
    bank.transfer("in a file", "a", "b", 1)
    bank.ledger.spill()
    bank.transfer("in memory", "a", "b", 1)
    bank.apply(create("d"), SubmitTransactions([transaction("later", update("d", floor=1))]))
    assert bank.ledger.read(DryRun([batch(("t", "a", "d", 1))], at_index=3)).index == index


def test_it_begins_again_if_a_snapshot_replaces_the_ledger():
    query = DryRun([batch(("t", "ann", "shop", 1))])
    assert not Ledger().prepare(query)
    assert said(*town().ledger.read(query).outcomes) == ["ok"]


def test_a_period_that_an_earlier_request_has_closed_stays_closed():
    bank = town()
    bank.create("c")
    reasons, _ = one_by_one(bank.ledger, close_period("2026-10-31"), pay("ann", "shop", 1, value_date="2026-10-31"))
    assert reasons == ["", "PERIOD_CLOSED"]


def test_a_forced_hold_is_open_although_no_limit_has_counted_it():
    [bank] = banks_after(None, 0, Bank())
    submit(bank, "h", update("a", velocity=ONE_A_DAY), hold("a", "b", 5, force=True))
    assert one_by_one(bank.ledger, capture("h#2", "a", "b"))[0] == [""]
