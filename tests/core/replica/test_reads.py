"""When a read can be answered: reads share rounds, and a round only confirms reads that arrived before it."""

from bankd.core.ledger.queries import GetBalance
from bankd.core.replica.events import ReadCall
from bankd.core.replica.reads import Reads
from bankd.types import AGE_UNKNOWN_MS, LINEARIZABLE, AtLeast, Bounded, Stale

MS = 1_000_000
FAR = 10**18


def read(name, mode=LINEARIZABLE, deadline_ns=FAR):
    return ReadCall(name, GetBalance("a"), mode, deadline_ns)


def ripe(reads, applied):
    return [call.reply_to for call in reads.take_answerable(applied)]


def test_reads_gathered_before_a_round_share_it():
    reads = Reads(100)
    reads.add(read("a"), 0)
    reads.add(read("b"), 0)
    assert reads.start_round(0) == 1
    reads.confirmed(1, 7, 0)
    assert ripe(reads, 6) == []
    assert ripe(reads, 7) == ["a", "b"]
    assert reads.count == 0


def test_read_added_during_a_round_waits_for_the_next():  # thesis 6.4
    reads = Reads(100)
    reads.add(read("early"), 0)
    assert reads.start_round(0) == 1
    reads.add(read("late"), 1)
    assert reads.start_round(1) is None, "one round at a time"
    reads.confirmed(1, 3, 0)
    assert ripe(reads, 3) == ["early"]
    assert reads.start_round(2) == 2
    reads.confirmed(2, 3, 0)
    assert ripe(reads, 3) == ["late"]


def test_read_added_during_a_round_that_is_refused_gets_the_next():
    reads = Reads(100)
    reads.add(read("early"), 0)
    reads.start_round(0)
    reads.add(read("late"), 1)
    assert [call.reply_to for call in reads.refused(1)] == ["early"]
    assert reads.start_round(2) == 2


def test_no_round_starts_for_a_read_that_has_expired():
    reads = Reads(100)
    reads.add(read("a", deadline_ns=5), 0)
    assert len(reads.expire(5)) == 1
    assert reads.start_round(5) is None


def test_bounded_read_is_served_immediately_only_within_the_age_of_a_confirmed_round():
    reads = Reads(100)
    reads.add(read("first", Bounded(50)), 0)
    assert ripe(reads, 9) == [], "no leader was ever confirmed"
    assert reads.start_round(10 * MS) == 1
    reads.confirmed(1, 2, 0)
    assert ripe(reads, 2) == ["first"]
    reads.add(read("young", Bounded(50)), 60 * MS)
    assert ripe(reads, 2) == ["young"]
    reads.add(read("old", Bounded(50)), 61 * MS)
    assert ripe(reads, 2) == []
    assert reads.start_round(61 * MS) == 2


def test_remaining_calls_are_returned_next_time_in_order():
    reads = Reads(100)
    for number in range(4):
        reads.add(read(f"r{number}", AtLeast(4 - number)), 0)
    first = next(reads.take_answerable(2))
    assert (first.reply_to, reads.count, bool(reads.answerable)) == ("r3", 3, True)
    reads.add(read("late", Stale()), 0)
    assert ripe(reads, 4) == ["r2", "late", "r1", "r0"]
    assert (reads.count, bool(reads.answerable)) == (0, False)


def test_age_counts_from_the_beginning_of_the_round():
    reads = Reads(100)
    assert reads.age_ms(5) == AGE_UNKNOWN_MS
    reads.add(read("a"), 0)
    reads.start_round(100 * MS)
    reads.confirmed(1, 1, 0)
    assert reads.age_ms(150 * MS) == AGE_UNKNOWN_MS, "fresh only once the index is applied"
    ripe(reads, 1)
    assert reads.age_ms(150 * MS) == 50
    assert reads.age_ms(150 * MS + 1) == 51, "rounded up: an age is never understated"


def test_node_that_applies_nothing_keeps_only_one_round():
    """B1: stale reads go on asking, and rounds go on being confirmed at indexes that it does not reach."""
    reads = Reads(100)
    for second in range(20):
        now_ns = second * 1000 * MS
        reads.add(read(f"s{second}", Stale()), now_ns)
        assert ripe(reads, 0) == [f"s{second}"]
        read_id = reads.start_round(now_ns)
        assert (read_id is None) == (second > 0), "one round waits, and another would tell no more"
        if read_id is not None:
            reads.confirmed(read_id, 100 + second, 0)
    ripe(reads, 100)
    assert reads.age_ms(20_000 * MS) == 20_000, "the freshness of the round that waited"
    reads.add(read("t", Stale()), 20_000 * MS)
    assert reads.start_round(20_000 * MS) is not None


def test_later_rounds_do_not_delay_a_waiting_one():
    """Else a node that lags behind would never learn how old its state is."""
    reads = Reads(100)
    reads.add(read("s", Stale()), 0)
    reads.start_round(10 * MS)
    reads.confirmed(1, 100, 0)
    reads.add(read("r", deadline_ns=20 * MS), 15 * MS)
    reads.start_round(15 * MS)
    reads.expire(20 * MS)
    reads.confirmed(2, 200, 0)
    ripe(reads, 100)
    assert reads.age_ms(30 * MS) == 20


def test_rounds_whose_calls_have_all_expired_are_forgotten():  # B1
    reads = Reads(100)
    for number in range(1, 20):
        reads.add(read("r", deadline_ns=number), 0)
        reads.start_round(0)
        reads.confirmed(number, 100, 0)
        assert len(reads.expire(number)) == 1
    assert (reads.count, len(reads.waiting)) == (0, 0)
    assert ripe(reads, 100) == []


def test_expired_reads_leave_from_everywhere_they_wait():
    reads = Reads(100)
    reads.add(read("round", deadline_ns=10), 0)
    reads.start_round(0)
    reads.add(read("gathered", deadline_ns=10), 0)
    reads.add(read("index", AtLeast(99), deadline_ns=10), 0)
    reads.add(read("ripe", Stale(), deadline_ns=10), 0)
    reads.add(read("patient"), 0)
    assert reads.expire(9) == []
    assert sorted(str(call.reply_to) for call in reads.expire(10)) == ["gathered", "index", "ripe", "round"]
    assert reads.count == 1
    reads.confirmed(1, 0, 0)
    assert ripe(reads, 100) == []
    assert reads.start_round(11) == 2
    reads.confirmed(2, 0, 0)
    assert ripe(reads, 100) == ["patient"]


def test_rounds_overlap_if_the_quorum_is_far_and_each_read_waits_for_its_own():
    reads = Reads(100)
    for number in range(3):
        reads.add(read("alone"), 0)
        reads.confirmed(reads.start_round(number * 40 * MS), 1, (number + 1) * 40 * MS)
    ripe(reads, 1)
    rounds = []
    for number in range(33):
        reads.add(read(f"r{number}"), 200 * MS)
        rounds.append(reads.start_round(200 * MS))
    assert rounds == [*range(4, 36), None]
    reads.confirmed(rounds[0], 1, 240 * MS)
    assert ripe(reads, 9) == ["r0"]
    assert [call.reply_to for call in reads.refused(rounds[2])] == ["r2"]
    reads.confirmed(reads.start_round(240 * MS), 2, 280 * MS)
    assert (ripe(reads, 1), ripe(reads, 2)) == ([], ["r32"])
    assert (len(reads.take_all()), reads.count) == (30, 0)
