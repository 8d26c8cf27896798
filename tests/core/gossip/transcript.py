"""Run a script against a mesh of pure members, and write down the events, one in each line.

`n3@4` is member n3 with incarnation 4. Commands:

    mesh 3 [option=value ...]    start n1 to n3 and let them find each other; any integer of MeshOptions, lifeguard=0
    start n4 [directory_id=9] [address=host:1]     start a process with the seed n1; it replaces a process at the
                                                   same address
    crash n2     leave n2        pause n2      resume n2
    move n2 host:2               change the address of n2
    cut n1->n2   split n1,n2 n3  heal
    time 4                       let 4 periods pass, and show events
    skip 40                      let 40 periods pass, and show nothing
    messages 1 [n1]              let 1 period pass, and show events and messages (only those that n1 sends)
    forge n1->n2 n3@4 dead [directory_id 9] [cluster 8]      give n2 a false message from n1 with this claim
    show [n1 ...]                show the member tables
"""

import attrs

from bankd.core.gossip.core import MeshOptions
from bankd.core.gossip.messages import Ack, GossipMessage, MemberState, Nack, Ping, PingRequest, PushPull
from bankd.core.gossip.ready import (
    AddressChanged,
    GossipMessageIgnored,
    MemberForgotten,
    MemberJoined,
    NameTaken,
    Refuted,
    StateChanged,
)
from tests.core.gossip.cluster import CLUSTER_ID, Cluster, address_of, claim_of
from tests.core.nodes import node_ids
from tests.core.transcripts import Transcript


class GossipTranscript(Transcript):
    def __init__(self):
        super().__init__(Cluster())

    def do_mesh(self, count, *settings):
        chosen = {name: int(value) for name, value in (setting.split("=") for setting in settings)}
        options = attrs.evolve(MeshOptions(), **chosen)
        self.cluster = Cluster(options=options)
        self.cluster.grow(node_ids(int(count)))
        self.cluster.on_event = self._see_event

    def do_start(self, name, *settings):
        chosen = dict(setting.split("=") for setting in settings)
        self.cluster.start(name, directory_id=int(chosen.get("directory_id", 0)), address=chosen.get("address", ""))

    def do_cut(self, way):
        self.cluster.cut(*way.split("->"))

    def do_split(self, *groups):
        self.cluster.split(*(group.split(",") for group in groups))

    def do_time(self, periods):
        self.cluster.pass_time(float(periods))

    def do_skip(self, periods):
        self.cluster.pass_time(float(periods))
        self.output.clear()

    def do_messages(self, periods, name=""):
        def show_message(address, envelope):
            if not name or address == address_of(name):
                self.output.append(
                    f"{show_address(address)}->{envelope.to or envelope.address} "
                    f"{show_gossip_message(envelope.message)}"
                )

        self.cluster.on_send = show_message
        self.cluster.pass_time(float(periods))
        self.cluster.on_send = lambda address, envelope: None

    def do_forge(self, way, place, state, *words):
        sender, to = way.split("->")
        chosen = dict(zip(words[::2], words[1::2], strict=True))
        name, incarnation = place.split("@")
        claim = attrs.evolve(
            claim_of(name, directory_id=int(chosen.get("directory_id", 0))),
            incarnation=int(incarnation),
            state=MemberState[state.upper()],
        )
        known = self.cluster.mesh(to).members.get(sender)
        own = claim_of(sender) if known is None else known.claim
        claims = (claim,) if name == sender else (own, claim)
        message = GossipMessage(int(chosen.get("cluster", CLUSTER_ID)), sender, claims, Ack(0))
        self.cluster.step(address_of(to), message)

    def do_show(self, *names):
        for address, process in self.cluster.processes.items():
            if names and address not in map(address_of, names):
                continue
            known = [show_claim(member.claim) for _, member in sorted(process.mesh.members.items())]
            self.output.append(f"{show_address(address)} knows {', '.join(known)}")

    def _see_event(self, address, event):
        self.output.append(f"{show_address(address)} {show_event(event)}")


def show_address(address):
    """The short form of an address that is made of a name."""
    return address.removesuffix(":7401")


def show_claim(claim):
    suspected_by = f" (by {claim.suspected_by})" if claim.suspected_by else ""
    return f"{claim.node_id}@{claim.incarnation} {claim.state.name.lower()}{suspected_by}"


def show_gossip_message(message):
    own, *others = message.claims
    broadcasts = f"; {', '.join(map(show_claim, others))}" if others else ""
    return f"{show_body(message.body)} [{show_claim(own)}{broadcasts}]"


def show_body(body):
    match body:
        case Ping(target=target):
            return f"ping for {target or 'any node'}"
        case PingRequest(target=target):
            return f"ping-request for {target}"
        case Ack():
            return "ack"
        case Nack():
            return "nack"
        case PushPull(members=(), reply_wanted=True):
            return "table request"
        case PushPull(members=members, reply_wanted=reply_wanted):
            listed = ", ".join(map(show_claim, members)) or "nothing"
            return f"{'table' if reply_wanted else 'missing'}: {listed}"


def show_event(event):
    match event:
        case MemberJoined(claim=claim):
            return f"adds {show_claim(claim)}"
        case StateChanged():
            suspected_by = f" (by {event.suspected_by})" if event.suspected_by else ""
            return f"marks {event.node_id}@{event.incarnation} {event.state.name.lower()}{suspected_by}"
        case AddressChanged():
            return f"sees {event.node_id} move from {event.before} to {event.address}"
        case Refuted():
            return f"raises its incarnation to {event.incarnation}, known as {event.state.name.lower()}"
        case NameTaken():
            where = show_address(event.address)
            return f"reports two nodes {event.node_id}: {event.directory_id}, and {event.other_directory_id} at {where}"
        case MemberForgotten():
            return f"forgets {event.node_id}"
        case GossipMessageIgnored():
            return f"ignores {event.sender}: {event.reason}"
