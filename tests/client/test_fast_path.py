"""The short way of the blocking `transfer` and `submit` sends the bytes of the general way, and gives its results."""

import inspect
from contextlib import contextmanager
from enum import StrEnum
from random import Random
from unittest.mock import create_autospec
from uuid import UUID

import attrs
import pytest

from bankd.client import BankClient, SyncBankClient, fast_path, legs
from bankd.client.core import client as core_module
from bankd.client.core.transfers import TransferRow
from bankd.client.drivers.sync_driver import SyncDriver
from bankd.client.sending import explanations
from bankd.errors import BankError, InvalidArgument
from tests.client.fake_server import FakeServer
from tests.markers import marked

TOKEN = "a-token-that-is-long-enough"
PAY = legs.transfer("a", "b", 1)
SHORT = {"transfer": SyncBankClient.transfer, "submit": SyncBankClient.submit}
GENERAL = {"transfer": fast_path._general_transfer, "submit": fast_path._general_submit}


class Name(StrEnum):
    B = "b"


ODD_TEXTS = ["", "a", "@opening", "ü", "a\n", "\xa0", "\ud800", "x" * 124, "ü" * 70, TOKEN, Name.B, UUID(int=1), 7]
ODD_AMOUNTS = [0, -1, 300, 10**6, 2**63 - 1, 2**63, True, 1.0, "1"]
ODD_LEGS = [
    legs.hold("a", "b", 1),
    legs.transfer("a", "b", 5, up_to=True),
    legs.transfer("yen", "ü", 1, currency="JPY", memo="its own"),
    attrs.evolve(PAY, target=Name.B),
    attrs.evolve(PAY, amount=True),
    attrs.evolve(PAY, values={"currency": ""}),
    ("a", "b", 1),
]


def draw_writes(random, count):
    """Yield the method, the arguments and the keywords of writes. Most fit the fast path, or are odd in one place."""

    def seldom(usual, others):
        return random.choice(others) if random.random() < 0.05 else usual

    def payment():
        source, target, currency = random.choice([("a", "b", ""), ("yen", "ü", "JPY")])
        return seldom(source, ODD_TEXTS), seldom(target, ODD_TEXTS), seldom(1, ODD_AMOUNTS), currency

    def leg():
        *fields, currency = payment()
        usual = attrs.evolve(PAY, **dict(zip(("source", "target", "amount"), fields, strict=True)))
        return seldom(attrs.evolve(usual, values={"currency": currency} if currency else {}), ODD_LEGS)

    for number in range(count):
        named = {name: seldom(random.choice(["", name]), [*ODD_TEXTS, None]) for name in ("memo", "reference")}
        named["tx_id"] = seldom(f"t{number}", ODD_TEXTS)
        named |= seldom({}, [{"labels": {"k": "v"}}, {"timeout_s": 60}, {"timeout_s": -1}, {"no_such": 1}])
        if random.random() < 0.5:
            *arguments, currency = payment()
            write = "transfer", arguments, {**named, "currency": seldom(currency, ["EUR", "jpy", "JPY", None])}
        else:
            parts = [leg() for _ in range(seldom(random.randint(2, 3), [0, 1, 16, 17]))]
            write = "submit", [seldom(parts, [tuple(parts), None])], named
        yield from [write] * seldom(1, [2])


def outcome_of(method, client, arguments, named):
    """Return all that a caller can see, including the fields that comparisons ignore."""
    try:
        result = method(client, *arguments, **named)
    except BankError as error:
        return type(error), error.refusal, repr(error.__context__)
    except Exception as error:
        return repr(error)
    return [(type(one), repr(attrs.astuple(one))) for one in (result, *(result.legs or ()))]


@contextmanager
def bank_of_two_currencies():
    with FakeServer() as server, SyncBankClient(server.address, token=TOKEN, timeout_s=60) as client:
        client.add_currency("JPY", exponent=0, tx_id="currency")
        for account, currency in {"a": "", "b": "", "yen": "JPY", "ü": "JPY"}.items():
            client.submit([legs.open(account, currency=currency, floor=-10_000)], tx_id=account * 2)
        yield client


@pytest.fixture
def calls(monkeypatch):
    """The calls that reach the driver, without the fields that are functions or objects."""

    def noting(driver, call, give_up_at):
        calls.append(call._replace(decode=None, direct_write=None))
        return run_until(driver, call, give_up_at)

    calls, run_until = [], SyncDriver.run_until
    monkeypatch.setattr(SyncDriver, "run_until", noting)
    return calls


@pytest.mark.parametrize("seed", [1, *marked(pytest.mark.seeds, range(2, 5))])
def test_both_ways_send_the_same_and_give_the_same(seed, calls, monkeypatch):
    monkeypatch.setattr(TransferRow, "single_call", lambda _row: None)  # So the general way shares no encoder.
    monkeypatch.setattr(explanations, "LOOK_S_MAX", 60)
    successes = 0
    with bank_of_two_currencies() as short, bank_of_two_currencies() as general:
        for name, arguments, named in draw_writes(Random(seed), 300):
            seen = []
            for methods, client in ((SHORT, short), (GENERAL, general)):
                calls.clear()
                seen.append((outcome_of(methods[name], client, arguments, named), [*calls]))
            assert seen[0] == seen[1], (name, arguments, named)
            successes += isinstance(seen[0][0], list)
    assert 150 < successes < 280


def test_fast_path_needs_no_general_method(monkeypatch):
    with bank_of_two_currencies() as client:
        monkeypatch.delattr(fast_path, "_general_transfer")
        monkeypatch.delattr(fast_path, "_general_submit")
        texts = {"memo": "Thank you, Zoë", "reference": "order-1"}
        assert client.transfer("yen", "ü", 5, currency="JPY", **texts).exponent == 0
        assert client.submit([PAY, legs.transfer("yen", "ü", 5, currency="JPY")], **texts).legs[1].exponent == 0


def test_token_of_a_function_stays_out_of_the_first_write(server):
    with SyncBankClient(server.address, token=lambda: TOKEN) as client, pytest.raises(InvalidArgument, match="token"):
        client.submit([PAY, PAY], memo=TOKEN)
    assert not server.tx_id_counts


def test_each_fast_write_of_a_program_that_traces_has_a_span(server, monkeypatch):
    class Spans:
        def begin(self, method):
            begun.append(method.name)

    begun = []
    monkeypatch.setattr(core_module, "_make_spans", Spans)
    with SyncBankClient(server.address) as client:
        for _ in range(3):
            client.transfer("a", "b", 1)
            client.submit([PAY, PAY])
    assert begun == ["SUBMIT_TRANSFERS", "SUBMIT_TRANSACTIONS"] * 3


@pytest.mark.parametrize("name", SHORT)
def test_method_looks_like_that_of_the_async_client(name):
    short, general = SHORT[name], getattr(BankClient, name)
    assert (short.__name__, short.__doc__) == (general.__name__, general.__doc__)
    assert inspect.signature(short) == inspect.signature(general)
    with pytest.raises(TypeError, match="no_such"):
        create_autospec(short)(None, *(["a", "b", 1] if name == "transfer" else [[PAY]]), no_such=1)


def test_subclass_sees_only_the_calls_of_its_program(server):
    class Counting(SyncBankClient):
        def transfer(self, *arguments, **named):
            seen.append("transfer")
            return super().transfer(*arguments, **named)

        def submit(self, *arguments, **named):
            seen.append("submit")
            return super().submit(*arguments, **named)

    seen = []
    with Counting(server.address) as client:
        assert client.transfer(source="a", target="b", amount=1).ok
        assert client.transfer("a", "b", 1, up_to=True).ok
        assert client.submit(legs=[PAY, PAY]).ok
    assert seen == ["transfer", "transfer", "submit"]
