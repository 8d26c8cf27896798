"""A dry run answers as the real calls do, however it is cut into requests and steps, and changes nothing (K37)."""

import gc
import weakref
from random import Random

import attrs
import pytest

from bankd.core.labels import pack_labels
from bankd.core.ledger.commands import (
    Leg,
    SubmitTransactions,
    Transaction,
)
from bankd.core.ledger.excerpt import Names
from bankd.core.ledger.queries import DryRun
from bankd.core.ledger.reads import dry_runs
from bankd.errors import Refusal
from bankd.pb import dry_run_pb2
from bankd.types import NO_FLOOR, LegKind
from bankd.wire.methods import Method
from bankd.wire.requests import decode_request
from tests.core.ledger.bank import Bank, batch, create
from tests.core.ledger.dry_runs import answer, banks_after, dry_run, real_answers, request_of
from tests.core.ledger.dry_runs import small as small
from tests.core.ledger.history_files import SpilledLedger

ACCOUNTS = ("a", "b", "c", "d", "e")


@attrs.define
class Traffic:
    """Commands of every kind, with repeats, conflicts, refusals and reversals."""

    random: Random
    updates: bool = True
    commands: list = attrs.field(factory=list)
    paid: list = attrs.field(factory=list)  # the id, the source and the target of transfers

    def command(self):
        random = self.random
        if self.commands and random.random() < 0.15:
            return random.choice(self.commands)
        kind = random.choice([self._opening, self._batch, self._batch, self._transactions, self._transactions])
        self.commands.append(kind())
        return self.commands[-1]

    def _id(self):
        return f"t{self.random.randrange(150)}" + self.random.choice(["", "", "", "", "", "", "", "#1"])

    def _opening(self):
        balance = self.random.choice([0, 50, 2**62])
        return create(self.random.choice(ACCOUNTS), balance, f"r{self.random.randrange(20)}")

    def _transfer(self, tx_id):
        (source, target), reverses = self.random.sample(ACCOUNTS, 2), ""
        if self.paid and self.random.random() < 0.4:
            reverses, target, source = self.random.choice(self.paid[-8:])
        else:
            self.paid.append((tx_id, source, target))
        return tx_id, source, target, self.random.randint(1, 12 if reverses else 40), "", "", reverses

    def _batch(self):
        return batch(*[self._transfer(self._id()) for _ in range(self.random.randint(1, 5))])

    def _transactions(self):
        sizes = [(self._id(), self.random.randint(1, 3)) for _ in range(2)]
        ids = [(tx_id, [f"{tx_id}#{leg + 1}" for leg in range(size)] if size > 1 else [tx_id]) for tx_id, size in sizes]
        return SubmitTransactions([Transaction(tx_id, list(map(self._leg, own))) for tx_id, own in ids])

    def _leg(self, tx_id):
        random = self.random
        account, currency = random.choice(ACCOUNTS), random.choice([{}, {}, {}, {"currency": "EUR"}])
        if random.random() < 0.6:
            _, source, target, amount, _, _, reverses = self._transfer(tx_id)
            flags = {"reverses": reverses} if reverses else random.choice([{}, {}, {"up_to": True}, {"force": True}])
            return Leg(LegKind.TRANSFER, source, target, amount, flags | currency)
        labels = pack_labels({f"key{random.randrange(3)}": "x" * 200})
        settings = random.choice(
            [{"floor": NO_FLOOR}, {"floor": -20}, {"ceiling": 60}, {"account_labels": labels}]
            + [{"state": state} for state in ("open", "open", "no-debits", "closed")]
        )
        return random.choice(
            [
                Leg(LegKind.OPEN, account, values=currency | settings),
                Leg(LegKind.CHECK, account, values={"available_min": 10}),
                *[Leg(LegKind.UPDATE, account, values=settings)] * 3 * self.updates,
                Leg(LegKind.CURRENCY, values={"currency": "EUR", "exponent": 2, **random.choice(DEFAULT_OR_NOT)}),
            ]
        )


DEFAULT_OR_NOT = ({}, {"is_default": True})


@pytest.mark.parametrize("seed", range(25))
def test_the_answers_are_those_of_the_real_calls(seed):
    traffic = Traffic(Random(seed))
    [bank] = banks_after(traffic, seed, Bank())
    commands, digest = [traffic.command() for _ in range(25)], bank.ledger.digest
    run = dry_run(bank.ledger, commands)
    assert len(run.indexes) > 5
    assert (bank.ledger.digest, set(run.indexes)) == (digest, {bank.ledger.applied_index})
    assert run.results == real_answers(bank, commands)


@pytest.mark.parametrize("seed", range(12))
def test_rows_in_history_files_count_also_while_more_of_them_leave_the_memory(seed):
    random = Random(seed)
    traffic = Traffic(random)
    plain, spilled = banks_after(traffic, 20, Bank(), Bank(SpilledLedger()))
    spilled.ledger.spill()
    for _ in range(15):
        commands = [traffic.command()]
        assert spilled.apply(*commands) == plain.apply(*commands)

    def meanwhile():
        spilled.ledger.forget(random.randrange(2))
        if not spilled.ledger.can_forget and random.random() < 0.1:
            spilled.ledger.spill()

    commands, asked = [traffic.command() for _ in range(15)], spilled.ledger.files.read
    spilled.ledger.meanwhile = meanwhile
    assert dry_run(spilled.ledger, commands, meanwhile=meanwhile).results == real_answers(plain, commands)
    assert spilled.ledger.files.read > asked


@pytest.mark.parametrize("seed", range(12))
def test_all_requests_begin_with_one_state_while_others_write(seed):
    traffic = Traffic(Random(seed))
    still, busy = banks_after(traffic, 10, Bank(), Bank())
    commands, index = [traffic.command() for _ in range(15)], still.ledger.applied_index
    others = Traffic(Random(-seed), updates=False, paid=traffic.paid)

    def meanwhile():
        command = others.command()
        if "CURRENCY" not in repr(command):  # currencies are always the present ones
            busy.ledger.apply(busy.ledger.applied_index + 1, busy.ledger.last_time_ns, [command])

    run = dry_run(busy.ledger, commands, index, meanwhile)
    assert busy.ledger.applied_index > index + 10
    assert (set(run.indexes), run.results) == ({index}, real_answers(still, commands))


def freeze_a(bank):
    bank.apply(SubmitTransactions([Transaction("x", [Leg(LegKind.UPDATE, "a", values={"state": "frozen"})])]))


def pay_often(bank):
    bank.submit(*[(f"x{number}", "b", "a", 1) for number in range(9)])


def write_file(bank):
    bank.submit(*[(f"x{number}", "b", "a", 1) for number in range(8)])
    bank.ledger.spill()
    bank.ledger.forget()


@pytest.mark.parametrize("change", [freeze_a, pay_often, write_file])
def test_a_state_that_cannot_be_had_any_more_gives_way_to_the_present_one_and_the_index_says_so(change, monkeypatch):
    monkeypatch.setattr(dry_runs, "UNDONE_ROWS_MAX", 8)
    [bank] = banks_after(None, 0, Bank(SpilledLedger()))
    change(bank)
    commands = [batch(("t", "a", "b", 105))]
    run = dry_run(bank.ledger, commands, at_index=1)
    assert (run.indexes, run.results) == ([2], real_answers(bank, commands))


def test_the_work_of_an_abandoned_call_is_freed_with_its_query():
    [bank] = banks_after(None, 0, Bank())
    command = batch(*[(f"t{number}", "a", "b", 1) for number in range(20)])
    query, watched = DryRun([command]), weakref.ref(command)
    assert not any(bank.ledger.prepare(query) for _ in range(4))
    gc.disable()
    try:
        del query, command
        assert watched() is None
    finally:
        gc.enable()


def carried_row(**fields):
    return dry_run_pb2.Row(reason=1, **fields).SerializeToString()


def labelled(labels):
    return dry_run_pb2.Account(labels=labels).SerializeToString()


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        (lambda: request_of(*[create("a", 0, "r")] * 501), "BATCH_TOO_LARGE"),
        (lambda: request_of(batch(*[("t", "a", "b", 1)] * 8192), create("a", 0, "r")), "BATCH_TOO_LARGE"),
        (lambda: request_of(keep=["row t"] * 5001), "BATCH_TOO_LARGE"),
        (lambda: request_of(batch(("t", "a", "a", 1))), "SAME_ACCOUNT"),
        (lambda: dry_run_pb2.Request(calls=[{}]).SerializeToString(), "REQUEST_MALFORMED"),
        (lambda: request_of(carried={"account a": b"\x12\x03JPY"}), "REQUEST_MALFORMED"),
        (
            lambda: request_of(carried={"account a": labelled(pack_labels(dict.fromkeys("ABCDEFGHIJKLMNOPQ", "v")))}),
            "REQUEST_MALFORMED",
        ),
        (lambda: request_of(carried={"account a": labelled("\x1e" * 4000)}), "REQUEST_MALFORMED"),
        (lambda: request_of(carried={"row t": carried_row(numbers={"memo": 1})}), "REQUEST_MALFORMED"),
        (lambda: request_of(carried={"row t": carried_row(texts={"legs": "2"})}), "REQUEST_MALFORMED"),
    ],
)
def test_a_request_that_is_too_large_or_invalid_is_refused(body, reason):
    assert decode_request(Method.DRY_RUN, body()).reason == reason


@pytest.mark.seeds
def test_carried_values_that_a_client_has_mixed_up_or_damaged_get_an_answer_or_a_refusal():
    random, refused = Random(1), 0
    traffic = Traffic(random)
    [bank] = banks_after(traffic, 0, Bank())
    commands, names = [traffic.command() for _ in range(10)], Names()
    for command in commands:
        names.add(command)
    kept = dry_run_pb2.Response.FromString(answer(bank.ledger, request_of(*commands, keep=names.as_keys()))).carried
    keys = sorted(kept)
    for _ in range(60):
        carried = {key: kept[key] for key in keys if key == "currencies" or random.random() < 0.8}
        key = random.choice(keys)
        value = bytearray(kept[random.choice([other for other in keys if other[:3] == key[:3]])] or b"\0")
        value[random.randrange(len(value))] ^= random.choice([0, 1, 2])
        carried[key] = bytes(value)
        refused += isinstance(answer(bank.ledger, request_of(*commands, carried=carried, keep=keys)), Refusal)
    assert 0 < refused < 60
