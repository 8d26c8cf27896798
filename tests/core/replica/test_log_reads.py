"""ReadLog gives exactly the applied entries with their digests, or says that it cannot."""

from bankd.core.ledger.queries import ReadLog
from bankd.core.replica import comparison, log_reads
from bankd.core.replica.events import ReadCall
from bankd.types import LINEARIZABLE, Stale
from bankd.wire.client_codec import encode_request
from bankd.wire.methods import Method
from bankd.wire.requests import decode_request
from tests.core.replica.group import N1, N2, N3, NEVER_NS, calls, create, led


def with_accounts(*accounts):
    group = led(N1, N2, N3)
    for account in accounts:
        group.write(N1, account, create(account))
        group.settle()
    return group


def page_after(group, after):
    mark = "log"
    group.step(N1, calls(ReadCall(mark, ReadLog(after), Stale(), NEVER_NS)))
    return group.answers[mark].answer


def test_a_page_has_the_applied_entries_and_none_that_is_only_proposed():
    group = with_accounts("b", "a")
    group.write(N1, "c", create("c"))
    page, leader = page_after(group, 1), group.replicas[N1]
    assert leader.raft.last_index == page.applied_index + 1
    assert page.bodies == tuple(entry.body for entry in leader.raft.entries_after(1, 10**6)[:-1])
    assert (page.digest_before, *page.digests) == tuple(map(leader.digest_at, range(1, page.applied_index + 1)))
    assert (page.first_account.account, page.time_ns) == ("b", leader.ledger.last_time_ns)


def test_an_entry_that_is_larger_than_a_page_comes_alone(monkeypatch):
    monkeypatch.setattr(log_reads, "PAGE_BYTES_MAX", 1)
    assert len(page_after(with_accounts("a", "b"), 1).bodies) == 1


def test_a_forgotten_digest_counts_as_compacted(monkeypatch):
    monkeypatch.setattr(comparison, "DIGESTS_KEPT", 2)
    page = page_after(with_accounts("a", "b", "c"), 1)
    assert (page.is_compacted, page.digest_before, page.bodies) == (True, b"", ())


def test_an_index_that_the_log_has_not_reached_is_not_compacted():
    page = page_after(with_accounts(), 2**64 - 1)
    assert (page.is_compacted, page.digest_before, page.bodies, page.first_account) == (False, b"", (), None)


def test_a_client_always_gets_a_linearizable_read():
    assert decode_request(Method.READ_LOG, encode_request(ReadLog(7))).mode == LINEARIZABLE
