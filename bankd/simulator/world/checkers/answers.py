"""Check that a node answers each call that it received (`waiting_calls`) once, and correctly (M3, R1, K11).

`Checkers` calls this module when a leader proposes entries and when a node replies. A node's *checked clock* is the
time that it has verified against its peers' clocks. The ids refer to docs/reference/guarantees.md and
docs/reference/rules.md.

The leader says which calls it has put into an entry, and the checker compares that with the entry's bytes: a header of
fixed size is followed by the requests of waiting calls, in the order of their arrival. It then checks these rules:
- A request may lack only payments whose ids are recorded (`repeats`), and a pipelined write overtakes no other (K68).
- The outcome of a write must be the one that the reference bank computed for this place in the log.
- A logged write may be answered with its outcome or as unknown, but not as failed.
- The answer to a read names a log index, and must equal the reference bank's answer at that index.
- That index must be as fresh as the caller asked. A linearizable read must reach the highest index that any client knew
  when the call arrived. Other reads must reach the requested index, and be no older than the age that they report.
- K41: holds and velocity limits are shown as of the node's checked clock, and one wrong clock must not change them.
- If an answer names the leader of a term, that node must have been elected in it (S2).

B1: an entry does not exceed the size limit, unless it holds a single call.

K1, K2, K23 to K33: a call with transactions is refused as invalid only if one of them is.

What the clients received is verified by the history checkers at the end of the run (`bankd/simulator/history`).
"""

from collections.abc import Mapping, Sequence
from typing import Final

import attrs

from bankd.core.ledger.commands import AccountCreated, TransactionsDone, TransfersDone
from bankd.core.ledger.queries import SumsFound, TransfersPage
from bankd.core.raft.messages import Entry
from bankd.core.replica.core import Replica
from bankd.core.replica.effects import ReadDone, Reply, Result
from bankd.core.replica.events import (
    ChangeCall,
    DigestCall,
    ReadCall,
    ReplyTo,
    TransferLeadershipCall,
    UpgradeCall,
    WriteCall,
)
from bankd.errors import Code, Refusal
from bankd.simulator.reference.bank import is_same_outcome
from bankd.simulator.reference.reads import BankAt
from bankd.simulator.reference.validity import broken_rule
from bankd.simulator.world.checkers import repeats
from bankd.simulator.world.checkers.consensus.commits import Commits
from bankd.simulator.world.checkers.consensus.elections import Elections
from bankd.simulator.world.checkers.records import ClusterRecord, NodeRecord, Violation
from bankd.simulator.world.checkers.state.bank import Bank
from bankd.simulator.world.checkers.state.states import States
from bankd.simulator.world.checkers.times import ReadTimes
from bankd.simulator.world.checkers.waiting_calls import WaitingCall, WaitingCalls
from bankd.simulator.world.clocks import MS
from bankd.simulator.world.plans.plan import NEW_VERSION, Plan, Request, Submit
from bankd.status import ClusterVersion, DigestReport, LeadershipMoved, MembershipReport
from bankd.types import AGE_UNKNOWN_MS, AtLeast, Bounded, Linearizable, LogIndex, NodeId, TimeNs
from bankd.wire.entries import decode_batch, encode_batch_head

HEAD_BYTES: Final = len(encode_batch_head(TimeNs(0)))

Wrong = tuple[str, str] | None  # the id of the broken invariant and a description, or None if all is correct


@attrs.define(eq=False)
class Answers:
    _plan: Plan
    _cluster: ClusterRecord
    _calls: WaitingCalls
    _elections: Elections
    _bank: Bank
    _commits: Commits
    _states: States
    _read_times: ReadTimes
    known_index: LogIndex = LogIndex(0)  # the highest index that any client knows

    def client_answered(self, request: Request, result: Result | None) -> None:
        is_invalid = isinstance(result, Refusal) and result.code is Code.INVALID_ARGUMENT
        if is_invalid and isinstance(request, Submit) and not any(map(broken_rule, request.transactions)):
            raise Violation("K23", f"valid transactions are refused with {result}: {request}")
        if isinstance(result, TransfersDone | AccountCreated | ReadDone):
            self.known_index = max(self.known_index, result.index)
        elif isinstance(result, TransactionsDone):
            self.known_index = max(self.known_index, *(outcome.index for outcome in result.outcomes))

    def proposed(self, node: NodeRecord, entries: Sequence[Entry], replica: Replica) -> None:
        """A leader proposed these entries. Find the calls in them."""
        for entry in entries:
            self._find_calls(node, entry, {call.reply_to: call.raw for call in replica.proposed_calls(entry.index)})

    def _find_calls(self, node: NodeRecord, entry: Entry, claimed: Mapping[ReplyTo, bytes]) -> None:
        """Match an entry's bytes with the node's waiting writes, and record where each write is in the log.

        `claimed` has the bytes that the leader says it has logged for each call. The entry alone cannot tell, because
        all writes that have only repeats are logged as the same empty batch.
        """
        unlogged = self._calls.of[node.name].unlogged
        body = entry.body
        offset = HEAD_BYTES
        calls_found = 0
        has_skipped = False
        for reply_to, waiting in list(unlogged.items()):
            if offset == len(body):
                break
            call, raw = waiting.call, claimed.get(reply_to)
            assert isinstance(call, WriteCall), f"{call} waits for the log"
            if raw is None or not body.startswith(raw, offset):
                has_skipped = True
                continue
            if call.is_pipelined and has_skipped:
                raise node.violation("K68", f"puts a pipelined write into entry {entry.index} before an earlier write")
            if raw != call.raw:
                [waiting.logged] = decode_batch(body[:HEAD_BYTES] + raw, NEW_VERSION).commands
                if not repeats.lacks_only_repeats(self._bank, call.command, waiting.logged):
                    raise node.violation("M3", f"logs {call.command} as {waiting.logged} in entry {entry.index}")
            del unlogged[reply_to]
            waiting.index, waiting.term, waiting.place = entry.index, entry.term, calls_found
            offset += len(raw)
            calls_found += 1
        if offset != len(body):
            text = f"proposes entry {entry.index} with {len(body) - offset} bytes that no waiting call brought"
            raise node.violation("M3", text)
        bytes_max = self._plan.limits.entry_bytes_max
        if calls_found > 1 and offset - HEAD_BYTES > bytes_max:
            text = f"puts {calls_found} calls of {offset - HEAD_BYTES} bytes into one entry, at most {bytes_max}"
            raise node.violation("B1", text)

    def replied(self, node: NodeRecord, replies: Sequence[Reply], clock_ns: int) -> None:
        """A node gave these answers in a turn in which its checked clock showed `clock_ns`."""
        calls = self._calls.of[node.name]
        for reply_to, result in replies:
            waiting = calls.answer(reply_to)
            if waiting is None:
                raise node.violation("M3", f"answers {reply_to!r}, which was answered or never asked: {result}")
            wrong = self._check(node, waiting, result, clock_ns)
            if wrong is not None:
                raise node.violation(*wrong)

    def _check(self, node: NodeRecord, waiting: WaitingCall, result: Result, clock_ns: int) -> Wrong:
        match waiting.call, result:
            case WriteCall(), Refusal(code=code, reason=reason):
                if waiting.index and code is not Code.UNKNOWN:
                    return "K11", f"refuses with {reason} a write that it put into entry {waiting.index}"
                return None
            case _, Refusal():
                return None
            case WriteCall() as write, _:
                return self._check_outcome(node, waiting, write, result)
            case ReadCall() as call, ReadDone():
                return self._check_read(node, waiting, call, result, clock_ns)
            case DigestCall(), DigestReport():
                return self._check_digest(node, result)
            case TransferLeadershipCall(), LeadershipMoved(leader_id=leader_id, term=term):
                leader = self._elections.leaders.get(term)
                if leader != leader_id:
                    return "S2", f"says that {leader_id} leads term {term}, which {leader or 'no node'} leads"
                return None
            case ChangeCall(), MembershipReport():
                return self._check_change(node, result)
            case UpgradeCall(), ClusterVersion(version=version, index=index):
                if (
                    index > node.commit_index
                    or self._cluster.committed_log.configuration_at(index).members.version != version
                ):
                    return "S1", f"says that the cluster has version {version}, by entry {index}"
                return None
            case call, _:
                return "M3", f"answers {type(call).__name__} with {result}"

    def _check_outcome(self, node: NodeRecord, waiting: WaitingCall, call: WriteCall, result: Result) -> Wrong:
        index = waiting.index
        if not index:
            return "S1", f"answers a write that it put into no entry: {result}"
        if index > node.applied_index or not self._cluster.committed_log.has(index, waiting.term):
            return "S1", f"answers a write whose entry {index}@{waiting.term} is not applied: {result}"
        expected = self._bank.outcomes[index][waiting.place]
        if waiting.logged is not None:
            expected = repeats.whole_outcome(self._bank, call.command, waiting.logged, expected)
        if not is_same_outcome(result, expected):
            return "M3", f"answers command {waiting.place} of entry {index} with {result}, and it is {expected}"
        return None

    def _check_read(
        self, node: NodeRecord, waiting: WaitingCall, call: ReadCall, result: ReadDone, clock_ns: int
    ) -> Wrong:
        # A sum may take several turns, so it has its own index, which may be older than that of the reply.
        index = result.answer.index if isinstance(result.answer, SumsFound) else result.index
        if index > node.applied_index:
            return "R1", f"answers as of {index}, having applied {node.applied_index}"
        if mistake := BankAt(self._bank, index, clock_ns).mistake(call.query, result.answer):
            return "R1", f"answers {call.query} as of {index} with {mistake}"
        # If at most one clock has reached `clock_ns`, that time must not affect the answer, for example by expiring a
        # hold. So the answer must also be right at the time of the last entry, which `BankAt` uses by default.
        is_ahead = self._read_times.is_ahead(node, clock_ns)
        if is_ahead and (mistake := BankAt(self._bank, index).mistake(call.query, result.answer)):
            return "K41", f"answers {call.query} by a time that only one clock has reached, with {mistake}"
        match call.mode:
            case Linearizable() if index < waiting.known_index:
                return "R1", f"answers as of {index}, and {waiting.known_index} was known to a client when it was asked"
            case Linearizable():
                return None  # its age is 0 by definition
            case AtLeast(index=at_least) if index < at_least:
                return "R1", f"answers as of {index}, and {at_least} was asked for"
            case Bounded(max_age_ms=max_age_ms) if result.age_ms > max_age_ms:
                return "R1", f"answers with an age of {result.age_ms} ms, and {max_age_ms} were asked for"
            case _:
                # Reading history files takes time, and a page reports its age as of the start of that read. So check a
                # page's age as of the arrival of the call.
                is_page = isinstance(result.answer, TransfersPage)
                return self._check_age(node.name, result, waiting.arrived_ns if is_page else self._cluster.now_ns)

    def _check_age(self, node: NodeId, result: ReadDone, at_ns: int) -> Wrong:
        """Check that the state includes all entries that were committed longer ago than the age that the answer claims.

        It is enough to look at the first entry that the state lacks.
        """
        seen_ns = self._commits.seen_ns
        if result.age_ms == AGE_UNKNOWN_MS or result.index >= len(seen_ns):
            return None
        age_ns = result.age_ms * MS
        drift_ppm = abs(self._plan.traits_of(node).drift_ppm)
        # The node measures the age with its own clock, so allow for twice that clock's drift.
        age_ns += age_ns * 2 * drift_ppm // 1_000_000
        # `seen_ns` has the commit times from entry 1 on, so this item belongs to entry `result.index + 1`.
        missed_ns = at_ns - seen_ns[result.index]
        if missed_ns <= age_ns:
            return None
        age = f"an age of {result.age_ms} ms as of {result.index}"
        return "R1", f"claims {age}, committed over {missed_ns / MS:.3f} ms ago"

    def _check_change(self, node: NodeRecord, report: MembershipReport) -> Wrong:
        """Check that a change that is reported as done is committed, and has left the joint configuration."""
        members = self._cluster.committed_log.configuration_at(report.index).members
        reported = frozenset(report.voters), frozenset(report.learners)
        matches_log = reported == (members.voters, members.learners) and not members.voters_outgoing
        if report.is_done and (report.index > node.commit_index or not matches_log):
            return "S1", f"says that a change of the members is done, by entry {report.index}: {report}"
        return None

    def _check_digest(self, node: NodeRecord, report: DigestReport) -> Wrong:
        if report.imbalance:
            return "M1", f"reports an imbalance of {report.imbalance} at {report.index}"
        if report.index > node.applied_index or report.digest != self._states.digests[report.index]:
            return "S3", f"reports a digest for {report.index} that the state never had"
        return None
