"""Answer the reads whose state is fresh enough (reads.py), within a time budget, so that none delays heartbeats."""

import attrs

from bankd.core.ledger.queries import Query, ReadLog
from bankd.core.raft.core import Raft
from bankd.core.replica import costs
from bankd.core.replica.applying import Applier
from bankd.core.replica.effects import AnswerCall, ReadDone, Result
from bankd.core.replica.events import DigestCall, ReadCall
from bankd.core.replica.history_reads import HistoryReads
from bankd.core.replica.log_reads import require_balanced, with_entries
from bankd.core.replica.reads import Reads, RestOfPage, SpilledRead, Waiter, with_part
from bankd.types import LogIndex, TimeNs


@attrs.define(eq=False)
class Answerer:
    _raft: Raft
    _applier: Applier
    _reads: Reads
    _history: HistoryReads
    ns_left: int = 0  # the time budget, by estimate; the replica renews it in each turn

    def answer_due(self, now_ns: int, clock_ns: int, time_ns: TimeNs | None, answer: AnswerCall) -> None:
        """Answer reads until the time budget is used up.

        `now_ns` is the monotonic time, `clock_ns` the time by which holds are due, and `time_ns` that of a new entry.

        A query may need several steps of `Ledger.prepare` first, for example to build an index. Until then it is
        *unprepared*, and goes into `unfinished`. Those reads return to the queue at the end of this method.
        """
        unfinished: list[ReadCall] = []
        unprepared_types: set[type[Query]] = set()  # types of the unprepared queries; each type gets one step per turn
        ledger = self._applier.ledger
        for call in self._reads.take_answerable(ledger.applied_index):
            result: Result | SpilledRead
            if isinstance(call, DigestCall):
                result = self._applier.report_digest(call.index)
            elif isinstance(call, SpilledRead):  # The rows that it needed from history files have arrived.
                if (spilled := self._reads.answer_spilled(call, ledger, now_ns, clock_ns)) is None:
                    unfinished.append(call.call)
                    self.ns_left -= costs.PREPARE_NS
                    continue
                result = spilled
            elif type(call.query) in unprepared_types:
                unfinished.append(call)
                continue
            elif ledger.prepare(call.query, time_ns):
                result = self._reads.answer(call, ledger, now_ns, clock_ns)
                if isinstance(call.query, ReadLog) and isinstance(result, ReadDone):
                    require_balanced(ledger)
                    after = LogIndex(call.query.after)
                    result = with_entries(result, after, self._raft, self._applier.digests, clock_ns)
            else:
                unfinished.append(call)
                unprepared_types.add(type(call.query))
                self.ns_left -= costs.PREPARE_NS
                continue
            rest = self._finish(call, result, now_ns, answer)
            # A page is built in parts, usually two. The second part is queued at once, and may follow in this loop. If
            # `call` was itself a later part (`RestOfPage`), the next one waits for the next call of this method.
            if rest is not None and isinstance(call, RestOfPage):
                unfinished.append(rest)
            elif rest is not None:
                self._reads.put_back(rest)
            if self.ns_left <= 0:
                break
        # Rotate the queue, so that a read that needs only one step is not starved by a long one.
        for call in (*unfinished[1:], *unfinished[:1]):
            self._reads.put_back(call)

    def _finish(self, call: Waiter, result: Result | SpilledRead, now_ns: int, answer: AnswerCall) -> ReadCall | None:
        """Answer a read, or let it wait for history files. If its page is unfinished, return the call for the rest."""
        if isinstance(result, SpilledRead):
            self._reads.wait_for_files(result)
            self._history.want(result.wanted)
            self.ns_left -= costs.READ_NS
            return None
        self.ns_left -= costs.answering_ns(result, self._applier.ledger.account_count)
        if isinstance(result, ReadDone) and not isinstance(call, DigestCall):
            read_call = call.call if isinstance(call, SpilledRead) else call
            done_or_rest = with_part(read_call, result, now_ns)
            if isinstance(done_or_rest, ReadCall):
                return done_or_rest
            result = done_or_rest
        answer(call.reply_to, result)
        return None
