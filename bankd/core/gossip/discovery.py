"""Find the first members of the gossip protocol, and find the other half again after a network partition.

`Mesh` (core.py) calls `begin_period` once per SWIM period. A `Claim` has a member's name, address and state.

A node that has not joined requests the member table from a seed (a configured address) in each period. After that,
every `seek_periods`, it pings

- one of the seeds at whose address it knows no live member. It never stops, because after a long partition both halves
  have forgotten each other;
- one of the dead members, while it remembers them.

If an ack comes from a dead or unknown member, this node sends that member the whole table, and the two halves merge.
"""

from collections.abc import Sequence
from itertools import count

from bankd.core.gossip.local_member import LocalMember
from bankd.core.gossip.messages import Claim, MemberState, Ping
from bankd.core.gossip.push_pull import TABLE_REQUEST, PushPulls
from bankd.core.gossip.state import State
from bankd.types import NodeId


class Discovery:
    __slots__ = (
        "_former_addresses",
        "_local",
        "_periods_left",
        "_pinged_seed",
        "_push_pulls",
        "_round_robin",
        "_seeds",
        "_state",
    )

    def __init__(self, state: State, local: LocalMember, push_pulls: PushPulls, seeds: Sequence[str]) -> None:
        self._state = state
        self._local = local
        self._push_pulls = push_pulls
        self._seeds: dict[str, NodeId | None] = dict.fromkeys(seeds)  # with the node that answered there
        self._former_addresses: list[str] = []  # of members that this node has forgotten
        self._pinged_seed = (-1, "")  # the sequence number and address of the last ping to a seed; -1: none yet
        self._periods_left = 0  # until the next attempt
        self._round_robin = count()

    def add_seed(self, address: str) -> None:
        self._seeds.setdefault(address)

    def begin_period(self) -> None:
        """Look for members every `seek_periods`, or in every period while this node is joining or knows no live one."""
        self._periods_left -= 1
        is_urgent = not self._state.live_count or self._local.is_joining
        if self._periods_left > 0 and not is_urgent:
            return
        self._periods_left = self._state.options.seek_periods
        if self._local.has_joined:
            self._ping_seed()
            self._ping_dead_member()
        else:
            self._request_table()

    def handle_ack(self, sender: Claim, sequence: int, was_unknown: bool) -> None:
        """Note which node has answered at a seed's address, and send our table to any sender that `was_unknown`.

        A sender was unknown if this node took it for dead, or if no member had mentioned it.
        """
        seed_sequence, seed_address = self._pinged_seed
        if sequence == seed_sequence:
            self._seeds[seed_address] = sender.node_id
        if was_unknown:
            self._push_pulls.send_table(sender)

    def restart(self, former_addresses: list[str]) -> None:
        """Note the addresses of the members that this node has just forgotten. To join again, it asks there, too."""
        self._former_addresses = former_addresses

    def _request_table(self) -> None:
        others = [record.claim.address for record in self._state.live_others()]
        if address := self._next([*self._seeds, *self._former_addresses, *others]):
            self._state.send_to_seed(address, TABLE_REQUEST)

    def _ping_seed(self) -> None:
        if address := self._next([seed for seed in self._seeds if not self._is_live(seed)]):
            sequence = self._state.next_sequence()
            self._pinged_seed = (sequence, address)
            # The empty target lets any node at that address answer.
            self._state.send_to_seed(address, Ping(sequence, NodeId("")))

    def _ping_dead_member(self) -> None:
        state = self._state
        if len(state.members) == state.live_count + 1:  # All are live: the others, and this node.
            return
        dead = [record for record in state.members.values() if record.claim.state is MemberState.DEAD]
        if dead:
            state.ping(state.take_random(dead).claim)

    def _is_live(self, seed: str) -> bool:
        """Whether a live member is known at that address. The seed may be another name for the member's own address."""
        members = self._state.members
        node_id = self._seeds[seed]
        if node_id is not None and node_id in members and members[node_id].is_live:
            return True
        for record in members.values():
            if record.is_live and record.claim.address == seed:
                self._seeds[seed] = record.claim.node_id
                return True
        return False

    def _next(self, addresses: list[str]) -> str | None:
        """Return the next address in round-robin order, skipping this node's own, or None if there is no other."""
        own = self._state.local.claim.address
        others = [address for address in addresses if address != own]
        return others[next(self._round_robin) % len(others)] if others else None
