"""Suspicion timeouts: how long a suspect has to refute (Lifeguard, 3.2 and 3.3).

A timeout begins long, and becomes shorter with each other member that gets no ack from the suspect either:

    shortest    suspicion_mult periods, times log10 of the members: time for the suspicion to spread,
                and for the refutation
    longest     suspicion_max_mult times the shortest

A member that itself receives nothing finds no confirmation. It thus waits long, and may be reachable again before it
calls others dead.

**The final ping** is our addition. When the timeout ends, this node pings the suspect once more, directly, and calls it
dead one period later. Each member does this for itself, and does not adopt a death that it only hears about. Otherwise,
when the halves of a network partition meet again, each half would make the other call all its members dead.

Without the option `lifeguard`, the timeout is always the shortest, and there is no final ping.
"""

from math import log, log10

import attrs

from bankd.core.gossip.options import MeshOptions
from bankd.core.gossip.state import NEVER
from bankd.types import NodeId


@attrs.define(eq=False)
class _Suspicion:
    since_ns: int  # All times are by the awake clock, which leaves out this node's own pauses (awareness.py).
    shortest_ns: int
    confirmations_wanted: int  # for the shortest timeout
    due_ns: int
    suspected_by: set[NodeId]
    has_final_ping: bool = False  # The final ping was sent, and the suspect is dead at `due_ns`.


class Suspicions:
    """The suspects and their deadlines."""

    __slots__ = ("_by_suspect", "_options")

    def __init__(self, options: MeshOptions) -> None:
        self._options = options
        self._by_suspect: dict[NodeId, _Suspicion] = {}

    def begin(self, suspect: NodeId, suspected_by: NodeId, others: int, awake_ns: int) -> None:
        """Start a timeout.

        `suspected_by` is the member that got no ack. It is empty if other members already call the suspect dead, and
        then the shortest timeout applies. `others` counts the live members, with the suspect but without this node.
        """
        options = self._options
        shortest_ns = int(options.suspicion_mult * max(1.0, log10(others + 1)) * options.period_ns)
        wanted = min(options.confirmations, others - 1) if options.lifeguard and suspected_by else 0
        suspicion = _Suspicion(
            since_ns=awake_ns,
            shortest_ns=shortest_ns,
            confirmations_wanted=wanted,
            due_ns=0,
            suspected_by={suspected_by},
        )
        suspicion.due_ns = awake_ns + self._timeout_ns(suspicion)
        self._by_suspect[suspect] = suspicion

    def confirm(self, suspect: NodeId, suspected_by: NodeId) -> bool:
        """Count one more member that got no ack. Return whether it was new, and still needed."""
        suspicion = self._by_suspect[suspect]
        members = suspicion.suspected_by
        if not suspected_by or suspected_by in members or len(members) > suspicion.confirmations_wanted:
            return False
        members.add(suspected_by)
        self._shorten(suspicion)
        return True

    def confirm_fully(self, suspect: NodeId) -> None:
        """Use the shortest timeout: others call the suspect dead."""
        suspicion = self._by_suspect[suspect]
        suspicion.confirmations_wanted = 0
        self._shorten(suspicion)

    def end(self, suspect: NodeId) -> None:
        self._by_suspect.pop(suspect, None)

    def clear(self) -> None:
        self._by_suspect.clear()

    @property
    def due_ns(self) -> int:
        return min([suspicion.due_ns for suspicion in self._by_suspect.values()]) if self._by_suspect else NEVER

    def take_due(self, awake_ns: int) -> tuple[list[NodeId], list[NodeId]]:
        """Return the suspects that get their final ping now, and those that are dead."""
        to_ping, dead = [], []
        for suspect, suspicion in self._by_suspect.items():
            if suspicion.due_ns > awake_ns:
                continue
            if suspicion.has_final_ping or not self._options.lifeguard:
                dead.append(suspect)
            else:
                to_ping.append(suspect)
                suspicion.has_final_ping = True
                suspicion.due_ns = awake_ns + self._options.period_ns
        return to_ping, dead

    def _shorten(self, suspicion: _Suspicion) -> None:
        if not suspicion.has_final_ping:
            suspicion.due_ns = suspicion.since_ns + self._timeout_ns(suspicion)

    def _timeout_ns(self, suspicion: _Suspicion) -> int:
        confirmed = len(suspicion.suspected_by) - 1  # The first member raised the suspicion, and does not confirm it.
        if confirmed >= suspicion.confirmations_wanted:
            return suspicion.shortest_ns
        longest_ns = suspicion.shortest_ns * self._options.suspicion_max_mult
        share = log(confirmed + 1) / log(suspicion.confirmations_wanted + 1)
        return longest_ns - int(share * (longest_ns - suspicion.shortest_ns))
