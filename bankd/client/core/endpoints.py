"""Choose the next node to connect to.

Rules
- A leader hint is followed immediately, but at most HOPS_MAX times in a row: nodes that disagree about the leader must not send a client
  around forever. Then hints are ignored for a while, and any node will do, since every node forwards calls.
- A node that failed is tried again only after every other known node was tried (a round). After a round without success the connector
  waits.
- A failure may be excused: an idle connection that ended says nothing about the node, nor does a host whose name is still being looked
  up, or which has further addresses. It is tried last, and again before the round counts as failed.
- Nodes name the members. The list of the newest configuration replaces all earlier ones, so removed members are dropped.
- The addresses given at the start are never dropped. The address of a former member is tried last.

Pure: the time is an argument.
"""

from collections.abc import Sequence
from typing import Final

from bankd.types import LogIndex

HOPS_MAX: Final = 3
HINT_REST_S: Final = 0.25  # after HOPS_MAX hops: about as long as nodes need to agree again once one has won


class Endpoints:
    """What is known of the cluster's nodes, by address."""

    def __init__(self, seeds: tuple[str, ...]) -> None:
        assert seeds, "a client needs an endpoint to begin with"
        self._known = list(seeds)
        self._seeds = seeds
        self._former: list[str] = []  # of the seeds, the addresses of former members
        self._members: tuple[str, ...] = ()
        self._members_index = LogIndex(0)
        self._failed: set[str] = set()  # in this round
        self._excused: set[str] = set()  # of those that failed
        self._hint = ""
        self._hops = 0
        self._hints_rest_until = 0.0
        self._cursor = 0  # after the node that failed last

    @property
    def known(self) -> tuple[str, ...]:
        return tuple(self._known)

    def learn(self, addresses: Sequence[str], index: LogIndex) -> None:
        """A node says where the members are, as of the configuration at that log index (0: it is not a member, and has it by gossip)."""
        if not addresses or index < self._members_index:
            return
        self._former = [
            seed for seed in self._seeds if seed not in addresses and (seed in self._former or seed in self._members)
        ]
        self._members, self._members_index = tuple(addresses), index
        present = [seed for seed in self._seeds if seed not in self._former]
        self._known = list(dict.fromkeys([*present, *addresses, *self._former]))

    def follow(self, address: str, now: float) -> bool:
        """Whether to turn to `address`, named as the leader's; if so, `choose` will name it."""
        if address in self._failed or now < self._hints_rest_until:
            return False
        if self._hops >= HOPS_MAX:
            self._hints_rest_until = now + HINT_REST_S
            self._hops = 0
            return False
        self._hops += 1
        self._hint = address
        return True

    def choose(self) -> str | None:
        """The next address to try; None when every known one has failed in this round."""
        hint, self._hint = self._hint, ""
        if hint and hint not in self._failed:
            return hint
        for step in range(len(self._known)):
            place = (self._cursor + step) % len(self._known)
            if self._known[place] not in self._failed:
                return self._known[place]
        return None

    def has_other(self, address: str) -> bool:
        """Whether another node has not failed in this round."""
        return any(other != address and other not in self._failed for other in self._known)

    def failed(self, address: str, *, excused: bool = False) -> None:
        """`address` could not be reached, or broke off, or could not serve."""
        self._failed.add(address)
        if excused:
            self._excused.add(address)
        if address in self._known:
            self._cursor = self._known.index(address) + 1

    def retry_excused(self) -> bool:
        """Allow the excused nodes to be tried again; False if there is none."""
        excused, self._excused = self._excused, set()
        self._failed -= excused
        return bool(excused)

    def begin_round(self) -> None:
        """Every node may be tried again."""
        self._failed.clear()
        self._excused.clear()

    def answered(self) -> None:
        """A node answered a call: earlier failures no longer count."""
        self._failed.clear()
        self._excused.clear()
        self._hops = 0
