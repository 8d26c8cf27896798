"""Run a script against a few Raft nodes in memory, and write down what happens, one line for each fact.

Notation: node@term, index@term. Commands:

    cluster 3 [option=value ...]    nodes n1 to n3; append_bytes_max, inflight_messages_max; joining=2:
                                    n4 and n5 are up, too
    log n1 TERM t1 t2 ...           restart n1 in TERM with entries of these terms on its disk
    tick n1 [count]                 let time pass at one node
    campaign n1                     let time pass at n1 until it asks for votes
    deliver|drop|repeat [FILTER]    the undelivered messages: n1->n2, n1->*, *->n2, a kind, a count
    persist n1 [count]              the oldest writes of n1 become durable
    members n1                      which configuration n1 uses
    members n1 n1 n2 [+ n3]         n1 starts to make these the voters and, after +, the learners
    raise n1 2                      n1 raises the cluster version to 2
    revert-change n1                n1 returns to the members before an uncommitted change
    propose n1 x [y ...]            read n1 7         transfer n1 n3|-      unreachable n1 n2
    ended n2 n1                     n2 learns that the process of n1 has ended
    snapshot n1 5                   n1 has a durable snapshot of the state at this index
    compact n1 [5]                  n1 drops its log up to this index, or as far as it can
    chunks n1                       n1 has read the requested chunks of its snapshots
    install n1                      n1 installs the snapshot that it has received
    lose n1 5 [unnoticed]           the disk of n1, which is down, keeps 5 entries; n1 will notice the loss
    copy n1       put-back n1       save n1's disk; restore it later while n1 is down; n1 will notice
    trust n1                        n1's refill is complete, and its disk no longer records the loss
    crash n1      restart n1        cut n1 n2         isolate n1            heal
    settle [n1 n2 ...]              deliver and persist everything, at all nodes or these; shows role changes only
    time 5                          let all nodes tick, settling after each
    say n1->n3 TERM PREV COMMIT [ENTRY ...]   deliver a hand-made append; entries as index@term
    offer n1->n3 TERM PLACE         deliver a hand-made snapshot question; its last entry as index@term
    show          waiting           all nodes; the undelivered messages
"""

from copy import deepcopy

from bankd.core.raft.core import ChangeRefused, InvalidTransferTarget, NotLeader, ProposalRefused, RaftOptions
from bankd.core.raft.messages import (
    AppendRequest,
    Configuration,
    Entry,
    EntryType,
    HardState,
    SnapshotRef,
    SnapshotRequest,
)
from bankd.core.raft.ready import Role
from bankd.simulator.world.raft_text import (
    kind,
    show_configuration,
    show_entries,
    show_event,
    show_message,
    show_persist,
    show_ref,
)
from tests.core.nodes import node_ids
from tests.core.raft.cluster import Cluster, Disk, entries_of_terms
from tests.core.transcripts import Transcript


class RaftTranscript(Transcript):
    def __init__(self):
        super().__init__(Cluster(node_ids(1)))
        self._copies = {}
        self._brief = False

    def do_cluster(self, count, *settings):
        chosen = {name: int(value) for name, value in (setting.split("=") for setting in settings)}
        voters = int(count)
        names = node_ids(voters + chosen.pop("joining", 0))
        self.cluster = Cluster(names[:voters], options=RaftOptions(**chosen), joining=names[voters:])
        self.cluster.seen = self._see

    def do_log(self, name, term, *terms):
        self.cluster.disks[name] = Disk(HardState(int(term)), list(entries_of_terms(map(int, terms))))
        self.cluster.start(name)

    def do_tick(self, name, count="1"):
        self.cluster.tick(name, int(count))

    def do_campaign(self, name):
        raft = self.cluster.raft(name)
        for _ in range(2 * self.cluster.options.election_ticks):
            if raft.role in (Role.PRE_CANDIDATE, Role.CANDIDATE):
                return
            self.cluster.tick(name)
        raise AssertionError(f"{name} does not campaign")

    def do_deliver(self, *words):
        for message in self._take(*words):
            self.output.append(show_message(message))
            self.cluster.deliver(message)

    def do_drop(self, *words):
        self.output += [f"dropped: {show_message(message)}" for message in self._take(*words)]

    def do_repeat(self, *words):
        self.cluster.network += 2 * list(self._take(*words))

    def do_persist(self, name, count=""):
        self.cluster.persist(name, int(count) if count else None)

    def do_propose(self, name, *bodies):
        self._try(name, lambda raft: self.cluster.propose(name, *(body.encode() for body in bodies)))

    def do_members(self, name, *words):
        if not words:
            raft = self.cluster.raft(name)
            self.output.append(
                f"{name} uses configuration {show_configuration(raft.configuration)} of {raft.configuration_index}"
                + ("" if raft.committed_version == raft.configuration.version else ", whose version is not committed")
            )
            return
        end = words.index("+") if "+" in words else len(words)
        wanted = Configuration(frozenset(words[:end]), learners=frozenset(words[end + 1 :]))
        self._try(name, lambda raft: raft.change_members(wanted, {}))

    def do_raise(self, name, version):
        self._try(name, lambda raft: raft.raise_version(int(version)))

    def do_revert_change(self, name):
        self._try(name, lambda raft: raft.revert_change())

    def do_read(self, name, read_id):
        self.cluster.read(name, int(read_id))

    def do_transfer(self, name, target):
        self._try(name, lambda raft: raft.transfer_leadership(None if target == "-" else target))

    def do_unreachable(self, name, peer):
        self._try(name, lambda raft: raft.report_unreachable(peer))

    def do_ended(self, name, peer):
        self._try(name, lambda raft: raft.report_ended(peer))

    def do_snapshot(self, name, index):
        self.cluster.take_snapshot(name, int(index))

    def do_compact(self, name, index=""):
        self.cluster.compact(name, int(index) if index else None)
        self.do_show(name)

    def do_chunks(self, name):
        self.cluster.read_chunks(name)

    def do_install(self, name):
        if not self.cluster.install(name):
            self.output.append(f"{name} does not need the snapshot")

    def do_restart(self, name):
        self.cluster.start(name)
        self.do_show(name)

    def do_copy(self, name):
        self._copies[name] = deepcopy(self.cluster.disks[name])

    def do_put_back(self, name):
        assert name not in self.cluster.nodes, f"{name} is up"
        self.cluster.disks[name].put_back(self._copies[name])

    def do_lose(self, name, count, unnoticed=""):
        assert name not in self.cluster.nodes, f"{name} is up"
        if unnoticed:
            self.cluster.disks[name].forget(int(count))
            self.cluster.lossy.add(name)
        else:
            self.cluster.disks[name].lose(int(count))

    def do_say(self, way, term, prev, commit, *places):
        sender, to = way.split("->")
        entries = tuple(Entry(*place(word), EntryType.COMMANDS, word.encode()) for word in places)
        self.cluster.deliver(AppendRequest(to, sender, int(term), *place(prev), int(commit), entries))

    def do_offer(self, way, term, at):
        sender, to = way.split("->")
        index, last_term = place(at)
        self.cluster.deliver(SnapshotRequest(to, sender, int(term), SnapshotRef(index, last_term, index, at.encode())))

    def do_settle(self, *names):
        self._brief = True
        self.cluster.settle(names or None)
        self._brief = False

    def do_time(self, ticks):
        self._brief = True
        self.cluster.pass_time(int(ticks))
        self._brief = False

    def do_show(self, *names):
        for name in names or sorted(self.cluster.nodes):
            node = self.cluster.nodes[name]
            raft = node.raft
            self.output.append(
                f"{name}@{raft.term} {raft.role.name.lower()}: {show_log(node)}, "
                f"commit {raft.commit_index}, stable {raft.stable_index}" + (", refilling" if raft.is_refilling else "")
            )

    def do_waiting(self):
        self.output += map(show_message, self.cluster.network)

    # Parts

    def _try(self, name, call):
        try:
            call(self.cluster.raft(name))
        except (ChangeRefused, NotLeader, ProposalRefused, InvalidTransferTarget) as refusal:
            self.output.append(f"{type(refusal).__name__}: {refusal}")
        self.cluster.drain(name)

    def _take(self, *words):
        """Take the messages that match out of the network, one by one, in order."""
        filters = [word for word in words if not word.isdigit()]
        taken = [message for message in self.cluster.network if matches(message, filters)]
        count = next((int(word) for word in words if word.isdigit()), len(taken))
        for message in taken[:count]:
            self.cluster.network.remove(message)
            yield message

    def _see(self, name, ready):
        self.output += [show_event(name, event) for event in ready.events]
        if not self._brief:
            self.output += [f"{name} sends {show_message(message)}" for message in ready.send_now]
            if ready.persist is not None:
                self.output += show_persist(name, ready.persist)
            self.output += [
                f"{name} reads snapshot {show_ref(wanted.snapshot)} for {wanted.to} from {wanted.offset} on"
                for wanted in ready.chunks_wanted
            ]
            if ready.committed:
                self.output.append(f"{name} applies {show_entries(ready.committed)}")
        self.output += [f"{name} can serve read {state.read_id} at {state.index}" for state in ready.read_states]
        self.output += [f"{name} refuses read {refused.read_id}" for refused in ready.reads_refused]


def place(word):
    index, term = map(int, word.split("@"))
    return index, term


def matches(message, words):
    ways = [word.split("->") for word in words if "->" in word]
    return all(sender in ("*", message.sender) and to in ("*", message.to) for sender, to in ways) and all(
        "->" in word or word == kind(message) for word in words
    )


def show_log(node):
    """What the node holds in memory; the judge's copy is whole."""
    base = node.raft.base_index
    after = f"[..{base}@{node.log[base - 1].term}] " if base else ""
    return after + show_entries(node.log[base:])
