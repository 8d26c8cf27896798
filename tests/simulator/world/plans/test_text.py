"""Plans as text: nothing is lost on the way there and back, and a wrong line is named."""

from typing import get_args

import attrs
import pytest
from hypothesis import given
from hypothesis import strategies as st

from bankd.core.labels import pack_labels
from bankd.core.ledger.commands import Leg, Transaction
from bankd.simulator.world.plans import plan as plans
from bankd.simulator.world.plans import words
from bankd.simulator.world.plans.plan import (
    READ_MODES,
    Ask,
    Balance,
    Crash,
    Fault,
    Link,
    Move,
    NodeTraits,
    Open,
    Operation,
    OutcomeOf,
    Partition,
    Plan,
    Submit,
)
from bankd.simulator.world.plans.text import PlanInvalid, dumps, loads
from bankd.types import AccountId, LegKind, NodeId, TxId
from tests.core.ledger.legs import check, currency, open_, pay, transaction, update
from tests.simulator.world.plans.samples import EVERY_LINE


def test_a_saved_plan_with_every_kind_of_line_comes_back_as_it_was() -> None:
    assert dumps(loads(EVERY_LINE)) == EVERY_LINE


def test_a_line_says_what_its_class_says() -> None:
    plan = loads(EVERY_LINE)
    assert plan.faults[0] == Partition(1_250_000_000, 3_000_000_000, ((n(1), n(2)), (n(2), n(1))))
    assert plan.faults[2:4] == (
        Crash(2_100_000_000, 1_500_000_000, n(3), power=True),
        Crash(2_200_000_000, 1_500_000_000, n(3), power=False, operations=7),
    )
    assert plan.operations[1] == Operation(100_000_000, 2, Open(AccountId("a2"), 0, None))
    assert plan.operations[3].request == Move(
        (TxId("tx-18"), TxId("tx-19")), (AccountId("a1"), AccountId("a2")), (AccountId("a2"), AccountId("a1")), (1, 2)
    )
    assert isinstance(last := plan.operations[-4].request, Move)
    assert (last.memos, last.references, last.reverses) == (("rent", ""), ("7", ""), ("", "tx-20"))
    assert plan.operations[-3].request == Submit(
        (
            transaction("t-22", currency("JPY", 0), open_("y1", currency="JPY", floor=-5), labels={"till": "7"}),
            transaction(
                "t-23", pay("a1", "a2", 9, up_to=True), check("a1", balance_max=0), update("a1", state="closed")
            ),
        ),
        "ann",
        frozenset({"a2"}),
    )
    assert plan.traits[0] == NodeTraits(drift_ppm=-20, wall_offset_ns=-3_000_000_000, turn_ns=1_000_000)
    assert plan.stays_down == {n(3)}


def test_comments_blank_lines_and_defaults_may_be_left_out() -> None:
    text = "# once showed a lost vote\n\n seed 7 # drawn\nnodes n1\nclients 1\nsafety 5s\ntraits n1 turn=3ns\n"
    assert loads(text) == Plan(7, (n(1),), 1, 5_000_000_000, traits=(NodeTraits(turn_ns=3),))


def n(number: int) -> NodeId:
    return NodeId(f"n{number}")


TIMES = [
    (0, "0s", "0s"),
    (1, "1ns", "0.000000001s"),
    (1_500, "1.5us", "0.0000015s"),
    (300_000_000, "300ms", "0.3s"),
    (-300_000_000, "-300ms", "-0.3s"),
    (1_250_000_000, "1.25s", "1.25s"),
    (60_000_000_001, "60.000000001s", "60.000000001s"),
]


@pytest.mark.parametrize(("ns", "short", "in_seconds"), TIMES)
def test_times_take_as_few_digits_as_they_need(ns: int, short: str, in_seconds: str) -> None:
    assert (words.time(ns), words.seconds(ns)) == (short, in_seconds)
    assert words.read_time(short) == words.read_time(in_seconds) == ns


# Every value of every class goes there and back.

NODES = (n(1), n(2), NodeId("n 3>#="), NodeId("power"))
NUMBERS = st.integers(-(2**70), 2**70)
TEXTS = st.text(max_size=8) | st.sampled_from(
    ["", "#", "\\", "\\{41}", "a b", "client", "for", "é", "=", "x=1ppm", "tx", "force"]
)
LINKS = st.lists(st.tuples(st.sampled_from(NODES), st.sampled_from(NODES)), max_size=4).map(tuple)
BY_TYPE: dict[object, st.SearchStrategy[object]] = {
    int: NUMBERS,
    bool: st.booleans(),
    str: TEXTS,
    NodeId: st.sampled_from(NODES),
    tuple[Link, ...]: LINKS,
}
ROWS = st.lists(st.tuples(TEXTS, TEXTS, TEXTS, NUMBERS, TEXTS), max_size=3)


def values(cls: type[attrs.AttrsInstance]) -> st.SearchStrategy[object]:
    return st.builds(cls, **{field.name: BY_TYPE[field.type] for field in attrs.fields(cls)})


def moves() -> st.SearchStrategy[Move]:
    return ROWS.map(lambda rows: Move(*(tuple(row[column] for row in rows) for column in range(5))))  # type: ignore[arg-type]


def some_of(**values: st.SearchStrategy[object]) -> st.SearchStrategy[dict[str, object]]:
    return st.fixed_dictionaries({}, optional=values)


LABEL_TEXTS = TEXTS.filter(lambda text: min(text, default=" ") >= " ")  # Control characters separate packed labels.
LABELS = st.dictionaries(LABEL_TEXTS, LABEL_TEXTS, min_size=1, max_size=2).map(pack_labels)
LEGS = (
    st.builds(Leg, st.just(LegKind.TRANSFER), TEXTS, TEXTS, NUMBERS, some_of(force=st.just(True), reverses=TEXTS))
    | st.builds(Leg, st.just(LegKind.UPDATE), TEXTS, values=some_of(floor=NUMBERS, account_labels=LABELS))
    | st.builds(Leg, st.just(LegKind.CAPTURE), TEXTS, TEXTS, NUMBERS, some_of(hold=TEXTS, rest=st.just(True)))
    | st.builds(currency, TEXTS, NUMBERS)
)
TRANSACTIONS = st.builds(Transaction, TEXTS, st.lists(LEGS, max_size=2).map(tuple), some_of(memo=TEXTS))
REQUESTS = (
    st.builds(Open, TEXTS, NUMBERS, st.none() | TEXTS)
    | moves()
    | st.builds(Submit, st.tuples(TRANSACTIONS, TRANSACTIONS), TEXTS, st.frozensets(TEXTS, max_size=2))
    | st.builds(Ask, st.just("sums"), st.sampled_from([*READ_MODES.values()]), some_of(prefix=TEXTS, labels=LABELS))
    | st.builds(Balance, TEXTS, st.sampled_from([*READ_MODES.values()]))
    | st.builds(OutcomeOf, TEXTS, st.sampled_from([*READ_MODES.values()]))
)
PLANS = st.builds(
    Plan,
    seed=NUMBERS,
    nodes=st.just(NODES),
    clients=NUMBERS,
    safety_ns=NUMBERS,
    idle_ns=NUMBERS,
    product=values(plans.ProductOptions),
    limits=values(plans.Limits),
    network=values(plans.NetworkOdds),
    disk=values(plans.DiskOdds),
    traits=st.just(()) | st.tuples(*[values(NodeTraits)] * len(NODES)),
    faults=st.lists(st.one_of([values(fault) for fault in get_args(Fault)]), max_size=6).map(tuple),
    operations=st.lists(st.builds(Operation, NUMBERS, NUMBERS, REQUESTS), max_size=6).map(tuple),
    stays_down=st.frozensets(st.sampled_from(NODES)),
    joining=st.frozensets(st.sampled_from(NODES)),
    upgraded=st.frozensets(st.sampled_from(NODES)),
)


@pytest.mark.seeds
@given(PLANS)
def test_every_plan_comes_back_as_it_was(plan: Plan) -> None:
    text = dumps(plan)
    assert loads(text) == plan
    assert dumps(loads(text)) == text
    assert len(text.splitlines()) == len(text.split("\n")) - 1, "an id broke its line"


# What is wrong is named.

HEAD = "seed 1\nnodes n1 n2\nclients 1\nsafety 1s\n"
WRONG = [
    ("at 1s for 1s crsh n1", "there is no fault 'crsh' (one of partition, clog,"),
    ("at 1s crash n1", "crash needs `for`, how long it lasts"),
    ("at 1s for 2s clock-jump n1 by=1s", "clock-jump has no `for`, how long it lasts"),
    ("at 1s for 1s crash", "crash needs node"),
    ("at 1s for 1s crash n3", "n3 is not one of the nodes (n1 n2)"),
    ("at 1s for 1s crash n1 n2", "crash takes no 'n2' (one of power)"),
    ("at 1s for 1s crash n1 power power", "crash takes no 'power' (one of power)"),
    ("at 1s for 1s crash n1 speed=3", "crash takes no 'speed' (one of operations)"),
    ("at 1s for 1s crash n1 operations=3 operations=4", "crash takes no second 'operations' (one of operations)"),
    ("at 1s for 1s crash n1 operations=many", "'many' is not a whole number"),
    ("at 1s for 1s slow-disk n1", "slow-disk needs added"),
    ("at 1s for 1s slow-disk n1 added=5", "'5' is not a time such as 1.25s, 300ms, 100us or 7ns"),
    ("at 1s for 1s partition n1-n2", "'n1-n2' is not a link such as n1>n2"),
    ("at 1s for 1s partition n1>n2>n1", "'n1>n2>n1' is not a link such as n1>n2"),
    ("at 1s for 1s replace-node n1 n9", "n9 is not one of the nodes (n1 n2)"),
    ("at 1s for 1s replace-node n1", "replace-node needs by"),
    ("at 1s for 1s partition n1>n9", "n9 is not one of the nodes (n1 n2)"),
    ("at 1s for 1s storm n1>n2 loss=5 duplicate=1ppm delay_max=1s", "'5' is not parts per million such as 2500ppm"),
    ("at soon client 1 balance a1 stale", "'soon' is not a time such as 1.25s, 300ms, 100us or 7ns"),
    ("at 0.0000000001s client 1 balance a1 stale", "'0.0000000001s' is finer than a nanosecond"),
    ("at 1s client one balance a1 stale", "'one' is not a whole number"),
    (
        "at 1s client 1 balance a1 fresh",
        "'fresh' is not a kind of read (one of linearizable, stale, bounded, at_least)",
    ),
    ("at 1s client 1 close a1", "a client makes no call 'close' (one of open, move, submit, balance, outcome, ask)"),
    ("at 1s client 1 submit transfer a b 5", "transfer is a leg, so `tx TX-ID` must come before it"),
    ("at 1s client 1 submit tx t transfer a b", "transfer needs SOURCE TARGET AMOUNT"),
    ("at 1s client 1 submit tx t check a floor=5", "check takes no 'floor' (one of balance_min,"),
    ("at 1s client 1 submit tx t open a floor=5 floor=6", "open takes no second 'floor'"),
    ("at 1s client 1 submit tx t labels=x", "'labels=x' does not have the form labels.KEY=VALUE"),
    ("at 1s client 1 submit tx t open a velocity=out,year,0,5,", "'out,year,0,5,' is neither none nor limits such as"),
    ("at 1s client 1 ask sums stale system=1", "'system=1' does not have the form system"),
    ("at 1s client 1 ask all stale", "the words of the call are: ask transaction|currencies|"),
    ("at 1s client 1 open a1", "the words of the call are: open ACCOUNT BALANCE [REQUEST-ID]"),
    (
        "at 1s client 1 move t a b",
        "the words of the call are: move [caller=NAME] TX-ID SOURCE TARGET AMOUNT [memo=TEXT] [reference=TEXT] "
        "[reverses=TX-ID] [currency=CODE], and so on for each row",
    ),
    (
        "at 1s client 1 move t a b 5 memo=x memo=y",
        "the words of the call are: move [caller=NAME] TX-ID SOURCE TARGET AMOUNT [memo=TEXT]",
    ),
    (r"at 1s client 1 balance a\b stale", r"'a\\b' contains a backslash that does not begin \{hex}"),
    (r"at 1s client 1 balance \{110000} stale", r"'\\{110000}' contains a backslash that does not begin \{hex}"),
    ("seed 2", "seed was given above"),
    ("traits n1\ntraits n1", "the traits of n1 were given above"),
    ("disk sync_max=1ms sync=2ms", "disk takes no 'sync' (one of write_max, sync_max, slow_sync)"),
    ("disk fast", "disk takes no 'fast'"),
    ("stays-down n7", "n7 is not one of the nodes (n1 n2)"),
    ("joining n7", "n7 is not one of the nodes (n1 n2)"),
    ("crash n1", "no line begins with 'crash'"),
    ("at", "no line begins with 'at'"),
]


@pytest.mark.parametrize(("lines", "sentence"), WRONG)
def test_a_wrong_line_is_named_with_what_is_wrong(lines: str, sentence: str) -> None:
    number = len((HEAD + lines).splitlines())
    with pytest.raises(PlanInvalid) as caught:
        loads(f"{HEAD}{lines}\n")
    assert str(caught.value).startswith(f"line {number}: {sentence}")


def test_what_every_plan_has_must_be_said() -> None:
    with pytest.raises(PlanInvalid, match=r"^the text ends without clients and safety$"):
        loads("seed 1\nnodes n1\n")
    with pytest.raises(PlanInvalid, match=r"^line 1: n1 is not one of the nodes \(which must come first\)$"):
        loads("traits n1\n")
    with pytest.raises(PlanInvalid, match=r"^line 1: seed takes one word, not 2$"):
        loads("seed 1 2\n")
