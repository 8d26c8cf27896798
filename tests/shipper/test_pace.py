"""When each job of a shipper works, and which requests it sends. A store bills for each of them."""

import re
from collections import Counter

import attrs
import pytest

from bankd.errors import ArchiveDamaged
from bankd.shipper import buffer, core
from bankd.shipper.bases import BASE_AGE_NS, BASE_OBJECTS, BASE_ROWS
from bankd.shipper.buffer import ENTRY_BYTES, Buffer
from bankd.shipper.core import FRESH_S, RENEW_S, check_interval
from bankd.shipper.joining import PATIENCE_S
from bankd.shipper.shipment import Shipment
from bankd.storage.archive import objects
from bankd.storage.archive.objects import Point
from bankd.storage.replica.jobs import run_steps
from tests.shipper.harness import HOUR_S
from tests.shipper.world import PAGE_ENTRIES, S, World, new_notes


@pytest.fixture
def world():
    """A shipper has stored a base and a log object, and ships nothing more unless it has a reason."""
    world = World()
    world.notes = new_notes()
    world.shipper = world.start_shipper(interval_s=HOUR_S, notes=world.notes)
    world.run(1)
    world.bank.append()
    world.run(1)
    return world


def counting_requests(store):
    """Return a counter of the requests from now on, such as "get log". The names of objects lose their numbers."""
    requests = Counter()
    for method in "get", "listing", "create", "replace":

        def count(name, *arguments, method=method, call=getattr(store, method)):  # noqa: B008
            requests[f"{method} {re.sub(r'timelines/[0-9]+/|/[0-9].*', '', name)}"] += 1
            return call(name, *arguments)

        setattr(store, method, count)
    return requests


def pay(bank, count=1):
    for _ in range(count):
        bank.append()


FOR_LOSS = ["get log", "get base"]
BEFORE_PUT = [*FOR_LOSS, "get ORIGIN", "create log"]
FOR_OTHERS = ["listing timelines", "get FORKS", "get CHOICE", "get log"]


@pytest.mark.parametrize(
    ("payments", "call", "seconds", "requests"),
    [
        pytest.param(1, None, RENEW_S - 3, [], id="the interval holds a write back"),
        pytest.param(0, None, RENEW_S, [*FOR_LOSS, *FOR_OTHERS, "replace CURRENT"], id="a sign of life"),
        pytest.param(0, "request", 1, [*FOR_LOSS, *FOR_OTHERS], id="a wait without a write"),
        pytest.param(1, "request", 1, [*BEFORE_PUT, *FOR_OTHERS], id="a wait"),
        pytest.param(1, "finish", 1, [*BEFORE_PUT, *FOR_LOSS, *FOR_OTHERS, "replace CURRENT"], id="closing"),
        pytest.param(PAGE_ENTRIES, None, 1, BEFORE_PUT, id="a full object"),
    ],
)
def test_the_requests_of_a_shipper(world, monkeypatch, payments, call, seconds, requests):
    body = world.bank.log[world.bank.index].body
    monkeypatch.setattr(buffer, "OBJECT_BYTES", PAGE_ENTRIES * (len(body) + ENTRY_BYTES))
    counted = counting_requests(world.store)
    pay(world.bank, payments)
    if call is not None:
        getattr(world.shipper, call)()
        run_steps(world.shipper.read())
    world.run(seconds)
    assert counted == Counter(requests)
    assert world.shipper.covered.index == world.bank.index - (0 if requests else payments)


def test_an_idle_bank_is_covered_up_to_its_last_read_without_a_request(world):
    world.run(10)
    assert world.now_ns - world.shipper.covered.seen_ns < S < world.now_ns - world.shipper.restorable.seen_ns


@pytest.mark.parametrize(
    ("payments", "waits", "busy_bytes", "goes_on"),
    [
        pytest.param(1, False, 1000, False, id="it has caught up"),
        pytest.param(PAGE_ENTRIES + 1, False, 1000, True, id="the bank has more"),
        pytest.param(1, False, 1, True, id="the bank is busy"),
        pytest.param(0, True, 1000, True, id="a caller waits"),
    ],
)
def test_when_the_next_read_follows_at_once(world, monkeypatch, payments, waits, busy_bytes, goes_on):
    monkeypatch.setattr(core, "BUSY_PAGE_BYTES", busy_bytes)
    pay(world.bank, payments)
    if waits:
        world.shipper.request()
    assert [run_steps(world.shipper.read()) for _ in range(2)] == [goes_on, False]


@pytest.mark.parametrize("has_read", [False, True])
def test_a_process_goes_on_where_another_of_its_folder_has_left_the_log(world, has_read):
    other, shipper = world.start_shipper(interval_s=HOUR_S, notes=world.notes), world.shipper
    world.jobs = [job for job in world.jobs if job.owner is other]
    for _ in range(2):
        world.bank.append()
        other.request()
        world.run(1)
    if has_read:
        run_steps(shipper.read())
    counted = counting_requests(world.store)
    run_steps(shipper.ship())
    assert (shipper.shipment.position.serial, counted) == (other.shipment.serial, {})
    assert (shipper.restorable.index, shipper.shipment.objects_since_base) == (world.bank.index, 3)


def test_of_two_shippers_the_slower_one_goes_on_after_the_object_of_the_faster(world):
    other, shipper = world.start_shipper(interval_s=HOUR_S), world.shipper
    world.run(1)
    world.bank.append()
    world.run(1)
    shipment, ticket = shipper.shipment, shipper.request()
    world.run(1)
    assert (other.counters.log_objects, shipper.answer.ticket, shipper.shipment) == (1, ticket, shipment)


@pytest.mark.parametrize(("after_s", "reads_again"), [(FRESH_S / 2, False), (2 * FRESH_S, True)])
def test_a_shipper_that_gets_the_lock_late_reads_the_archive_again(world, after_s, reads_again):
    shipper = world.start_shipper()
    run_steps(shipper.prepare())
    world.now_ns += int(after_s * S)
    counted = counting_requests(world.store)
    run_steps(shipper.ship())
    assert (shipper.shipment.timeline, "get BANK" in counted) == (1, reads_again)


def test_a_dormant_bank_asks_the_store_only_for_a_caller_or_from_time_to_time(world):
    other = world.start_shipper(world.bank.restored(world.bank.index, 1))
    world.run(2)
    world.kill(other)
    world.shipper.request()
    world.run(1)
    counted = counting_requests(world.store)
    for seconds, comparisons in [(RENEW_S - 5, 0), (10, 1)]:
        world.run(seconds, poll_s=1)
        assert counted["get BANK"] == comparisons
    ticket = world.shipper.request()
    world.run(2)
    assert (world.shipper.answer.ticket, counted["get BANK"]) == (ticket, 2)


def test_another_shipper_gets_some_time_to_store_what_the_nodes_have_dropped(world):
    world.kill(world.shipper)
    for _ in range(2):
        world.bank.append()
        world.bank.take_snapshot()
    world.start_shipper()
    for seconds, timelines in [(PATIENCE_S - 1, 1), (3, 2)]:
        world.run(seconds)
        assert len(world.timelines()) == timelines


@pytest.mark.parametrize(("mishap", "is_covered"), [("gap", True), ("older archive", False), ("no archive", False)])
def test_while_a_new_base_is_on_its_way_only_a_gap_leaves_the_old_state_restorable(world, mishap, is_covered):
    before, older = world.shipper.restorable.index, dict(world.store.objects)
    world.jobs = [job for job in world.jobs if job.begin != world.shipper.save_base]
    if mishap == "older archive":
        del older[objects.log_name(1, before)]
    world.store.objects = {} if mishap == "no archive" else older
    for _ in range(2):
        world.bank.append()
        world.bank.take_snapshot()
    world.shipper.request()
    world.run(PATIENCE_S + 2)
    covered = world.shipper.covered
    assert (world.shipper.answer.ticket, covered and covered.index) == (0, before if is_covered else None)


@pytest.mark.parametrize(("interval_s", "is_valid"), [(0.1, True), (3600, True), (0.09, False), ("1", False)])
def test_which_intervals_are_possible(interval_s, is_valid):
    if is_valid:
        assert check_interval("interval", interval_s) is None
    else:
        with pytest.raises(ValueError, match=r"interval must be 0\.1 to 3600 seconds"):
            check_interval("interval", interval_s)


# Bases

AT_BASE = Point(10, b"then", time_ns=5, rows=5)
LATER = Point(11, b"now", time_ns=5, rows=5)
DAY_LATER = attrs.evolve(LATER, time_ns=5 + BASE_AGE_NS)


@pytest.mark.parametrize(
    ("stored", "changes", "is_due"),
    [
        (
            attrs.evolve(LATER, time_ns=4 + BASE_AGE_NS, rows=4 + BASE_ROWS),
            {"objects_since_base": BASE_OBJECTS - 1},
            False,
        ),
        (DAY_LATER, {}, True),
        (attrs.evolve(DAY_LATER, digest=AT_BASE.digest), {}, False),
        (attrs.evolve(LATER, rows=5 + BASE_ROWS), {}, True),
        (LATER, {"objects_since_base": BASE_OBJECTS}, True),
        (AT_BASE, {"objects_since_base": BASE_OBJECTS}, False),
        (LATER, {"is_audited": False}, True),
        (LATER, {"at_base": None}, True),
        (DAY_LATER, {"has_ended": True}, False),
        (DAY_LATER, {"damage": ArchiveDamaged("a hole")}, False),
    ],
)
def test_when_a_base_is_due(stored, changes, is_due):
    shipper = World().start_shipper()
    assert not shipper.owes_base
    shipper.shipment = attrs.evolve(Shipment(1, Buffer(stored), 0, 0, 10, is_audited=True, at_base=AT_BASE), **changes)
    assert shipper.owes_base is is_due


def test_no_wait_returns_before_the_audit_has_found_a_hole(world):
    lost = objects.log_name(1, world.bank.index)
    world.bank.append()
    world.shipper.request()
    world.run(1)
    world.kill(world.shipper)
    world.store.delete(lost)
    shipper = world.start_shipper()
    world.jobs.pop()  # the job `save_base`
    shipper.request()
    world.run(2)
    assert (shipper.answer.ticket, shipper.covered) == (0, None)


def test_a_base_that_another_shipper_has_stored_is_not_fetched(world):
    shipper = world.start_shipper()
    world.jobs.pop()  # the job `save_base`
    world.run(1)
    world.shipper.shipment.objects_since_base = BASE_OBJECTS
    world.run(1)
    run_steps(shipper.save_base())
    assert (shipper.shipment.base, shipper.counters.bases) == (world.bank.index, 0)


def test_a_snapshot_of_a_bank_that_has_replaced_the_first_is_not_stored(world):
    shipper, other = world.shipper, world.bank.copy()
    other.append()
    world.bank.append()
    shipper.request()
    world.run(1)
    world.bank.log = other.log
    shipper.shipment.objects_since_base = BASE_OBJECTS
    world.bank.take_snapshot()
    for _ in range(2):
        run_steps(shipper.save_base())
    assert shipper.counters.bases == 1


def test_a_repair_replaces_a_rotten_history_file(world):
    name = next(name for name in world.store.objects if name.startswith(objects.FILES))
    sound, world.store.objects[name] = world.store.objects[name], b"rotten"
    world.start_shipper(repair=True)
    world.run(2)
    assert world.store.objects[name] == sound


@pytest.mark.parametrize("is_new_timeline", [False, True])
def test_a_cold_history_file_is_left_to_a_person(world, is_new_timeline):
    world.kill(world.shipper)
    world.store.cold = {name for name in world.store.objects if name.startswith(objects.FILES)}
    for _ in range(2 if is_new_timeline else 0):
        world.bank.append()
        world.bank.take_snapshot()
    world.start_shipper()
    with pytest.raises(ArchiveDamaged, match=r"cold storage.*--new-base"):
        world.run(PATIENCE_S + 2)
