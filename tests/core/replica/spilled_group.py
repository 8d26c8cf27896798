"""A group of replicas whose leader has history files, which the test reads for it."""

from bankd.core.raft.messages import SnapshotRef
from bankd.core.replica.events import (
    Calls,
    HistoryRead,
    SnapshotCall,
    SnapshotSealed,
)
from tests.core.ledger.history_files import Files
from tests.core.replica.group import N1, N2, N3, NEVER_NS, Group, create, transfer

SPILLED = 8


class SpilledGroup(Group):
    """A group whose members ask for history files. `files`: what n1 has written.

    Without `looks_up`, each lookup for held writes fails at once, so that their old ids reach the log.
    """

    def __init__(self, *names, looks_up=False, **settings):
        self.looks_up = looks_up
        self.wanted = []
        self.files = Files(SPILLED, extra_rows=())
        super().__init__(names or (N1, N2, N3), **settings)

    def carry_out(self, name):
        effects = super().carry_out(name)
        for wanted in effects.wanted:
            if wanted is self.replicas[name].awaited_lookup and not self.looks_up:
                self.step(name, HistoryRead(wanted, None))
            else:
                self.wanted.append((name, wanted))
        return effects

    def submit(self, tx_id, amount=1, **settings):
        self.write(N1, f"{tx_id} #{len(self.answers)}", transfer(tx_id, "a", "b", amount), **settings)
        self.settle()
        return self.answers.get(list(self.answers)[-1])

    def spill(self):
        """A snapshot of n1 is durable, with its history files."""
        self.step(N1, Calls((SnapshotCall(f"snapshot {len(self.answers)}", 0, NEVER_NS),)))
        due = self.snapshots_due[N1][-1]
        self.step(N1, SnapshotSealed(SnapshotRef(due.index, due.term, 100, b"c" * 16), 0, self.files.take(due.state)))
        while self.replicas[N1].ledger.can_forget:
            self.carry_out(N1)

    def bring(self):
        """The driver has read all that n1 wanted."""
        wanted, self.wanted = self.wanted, []
        for name, one in wanted:
            assert name == N1
            self.step(N1, HistoryRead(one, self.files.answer(one)))
        self.settle()

    def fail(self):
        """The driver cannot read what n1 wanted."""
        wanted, self.wanted = self.wanted, []
        for _, one in wanted:
            self.step(N1, HistoryRead(one, None))


def with_history(*names, **settings):
    group = SpilledGroup(*names, **settings)
    group.elect(N1)
    for account in ("a", "b"):
        group.write(N1, account, create(account, 100))
    for number in range(SPILLED + 1):
        group.submit(f"t{number}")
    group.spill()
    assert group.replicas[N1].ledger.freeze().first_row == SPILLED
    return group


def applied(group, name=N1):
    return group.replicas[name].ledger.applied_index
