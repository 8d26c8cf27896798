"""The buffer against the bank's own log, while the bank writes faster or slower than the buffer reads."""

import pytest

from bankd.core.raft.messages import EntryType
from bankd.shipper import buffer
from bankd.shipper.buffer import ENTRY_BYTES, Buffer
from bankd.storage.archive.objects import Point
from tests.shipper.world import PAGE_ENTRIES, World


def write_some(bank, last_writes):
    """Append payments, expiries and starts. `last_writes` gets the digest after the last payment, for each index."""
    for kind in bank.world.random.choices(["payment", "expiry", "start"], k=bank.world.random.choice([0, 0, 1, 9])):
        bank.append(EntryType.NOOP if kind == "start" else EntryType.COMMANDS, () if kind == "expiry" else (b"",))
        last_writes[bank.index] = bank.log[bank.index].digest if kind == "payment" else last_writes[bank.index - 1]


@pytest.mark.parametrize("seed", range(5))
def test_the_buffer_holds_the_log_and_claims_only_what_the_bank_had(seed, monkeypatch):
    world = World(seed)
    bank, random = world.bank, world.random
    start = Point(bank.index, bank.log[bank.index].digest, bank.log[bank.index].time_ns)
    waiting, last_writes, newest_at = Buffer(start), {bank.index: start.digest}, {0: 0}
    monkeypatch.setattr(buffer, "OBJECT_BYTES", 1000)
    for _ in range(60):
        write_some(bank, last_writes)
        world.now_ns += 1000
        newest_at[world.now_ns] = bank.index
        waiting.add(bank.read_log(waiting.end.index), world.now_ns)
        end, entries = waiting.end, [bank.log[n + 1] for n in range(waiting.stored.index, waiting.end.index)]
        assert (end.digest, end.last_write) == (bank.log[end.index].digest, last_writes[end.index])
        assert end.time_ns >= bank.log[end.index].time_ns
        assert newest_at[end.seen_ns] <= end.index, "it lacks a write that was acknowledged before `seen_ns`"
        assert end.index < bank.index or end.seen_ns == world.now_ns
        assert waiting.size_bytes == sum(len(entry.body) + ENTRY_BYTES for entry in entries)
        assert waiting.digest_at(end.index + 1) is None
        if entries and random.random() < 0.4:
            part = waiting.next_object()
            assert part.bodies == [entry.body for entry in entries[: part.end.index - waiting.stored.index]]
            assert part.size_bytes < buffer.OBJECT_BYTES + PAGE_ENTRIES * 2 * ENTRY_BYTES
            index = random.choice([part.end.index, random.randint(waiting.stored.index + 1, end.index)])
            waiting.drop_through(
                Point(index, bank.log[index].digest, bank.log[index].time_ns, 0, 0, last_writes[index])
            )
            assert waiting.stored.index == index


def test_reads_that_never_catch_up_still_pass_the_moments_of_earlier_pages():
    bank = World().bank
    waiting, seen = Buffer(Point(bank.index, bank.log[bank.index].digest)), []
    for asked_ns, writes in enumerate([2 * PAGE_ENTRIES] + [PAGE_ENTRIES] * 4, 1):
        for _ in range(writes):
            bank.append()
        waiting.add(bank.read_log(waiting.end.index), asked_ns)
        seen.append(waiting.end.seen_ns)
    assert seen == [0, 1, 2, 3, 4]
