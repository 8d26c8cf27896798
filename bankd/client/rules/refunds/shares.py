"""Compute a pro rata refund: scale the legs of a payment by one fraction, and round them to minor units.

Suppose that a buyer paid 2 cents to a clearing account, which paid 1 cent to each of two sellers. In a refund of half,
each seller owes half a cent. If each leg were rounded alone, the sellers would return 0 or 2 cents while the buyer gets
1, and the clearing account would not return to 0. So the legs are rounded together, as a flow in a graph:

- Each leg is an edge from its source to its target, and carries its exact share.
- One more edge leads from each account to a sink, and carries the account's balance of these shares. The sink is PAYERS
  for the accounts that get the refund, and OTHERS for the rest.
- An account that alternates between paying and getting has a node for each such *phase*. An edge carries the account's
  balance from each phase to the next. Otherwise rounding could take a cent from a clearing account before a later leg
  brings it.

The edges of each node add up to a whole number. So a node that has one edge with a fraction has a second one, and these
edges form cycles. Moving money around a cycle changes no node's sum, and makes one more edge whole. No edge passes a
whole number, so each ends within one minor unit of its exact share.

All flows are multiplied by the denominator of the fraction, which keeps them integers.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Sequence
from typing import Final, NamedTuple

from bankd.client.results import Transfer

Node = tuple[str, int]  # an account and the number of its phase
Step = tuple[int, int]  # the number of an edge, and 1 to go along it or -1 to go against it

# The two sink nodes. No account has an empty id, so they collide with no other node.
PAYERS: Final = ("", 0)
OTHERS: Final = ("", 1)


class Edge(NamedTuple):
    tail: Node
    head: Node
    flow: int


def pro_rata(legs: Sequence[Transfer], payers: Collection[str], amount: int, refundable: int) -> list[int]:
    """Return the fraction `amount / refundable` of what is left of each leg, in minor units.

    `refundable` is the most that the `payers` can still get back. Together they get exactly `amount`.

    The legs come in the order in which they are paid back, and something is left of each.
    """
    # The ledger limits the reversals of each leg, but not the payers' net refund. If the payers also received money,
    # such as a cashback, concurrent refunds could together give them a cent too much. So one leg is always rounded up.
    # That leg is exhausted first, and the ledger then refuses the refund that would overpay.
    rounded_up = len(legs) - 1 if any(leg.target in payers for leg in legs) else None
    flows = _round(_edges(legs, payers, amount), refundable, rounded_up)
    return [flow // refundable for flow in flows[: len(legs)]]


def _edges(legs: Sequence[Transfer], payers: Collection[str], amount: int) -> list[Edge]:
    """Return the edges of the legs, and then those of the balances."""
    leg_edges, balance_edges = [], []
    balances = Counter[str]()
    phases = Counter[str]()
    last_signs = dict[str, int]()  # -1 if the account paid in its last leg, and 1 if it received
    for leg in legs:
        flow = (leg.amount - leg.reversed) * amount
        for account, sign in (leg.source, -1), (leg.target, 1):
            last_sign = last_signs.setdefault(account, sign)
            if sign != last_sign:  # A new phase begins, and takes over the balance.
                phase = phases[account]
                balance_edges.append(Edge((account, phase), (account, phase + 1), balances[account]))
                phases[account] += 1
                last_signs[account] = sign
            balances[account] += sign * flow
        leg_edges.append(Edge((leg.source, phases[leg.source]), (leg.target, phases[leg.target]), flow))
    for account, balance in balances.items():
        balance_edges.append(Edge((account, phases[account]), PAYERS if account in payers else OTHERS, balance))
    return leg_edges + balance_edges


def _round(edges: Sequence[Edge], unit: int, rounded_up: int | None) -> list[int]:
    """Return the flow of each edge as a multiple of `unit`. The edge with the number `rounded_up` does not shrink."""
    flows = [edge.flow for edge in edges]
    # For each node, its edges that are not whole yet. Each edge's number maps to the sign of a `Step` from that node.
    fractional = defaultdict[Node, dict[int, int]](dict)
    for number, edge in enumerate(edges):
        if edge.flow % unit:
            fractional[edge.tail][number] = 1
            fractional[edge.head][number] = -1
    for start, steps in fractional.items():
        while steps:
            cycle = _find_cycle(start, edges, fractional)
            # How much can be pushed along the cycle, or against it, until the first edge reaches a multiple of `unit`.
            # With a unit of 10, an edge along the cycle with the flow 23 allows 7 forward, and 3 backward.
            forward = min([-sign * flows[number] % unit for number, sign in cycle])
            backward = min([sign * flows[number] % unit for number, sign in cycle])
            shorter = 1 if forward <= backward else -1
            # Make the smaller change, unless the cycle has the edge `rounded_up`, which must grow.
            direction = next((sign for number, sign in cycle if number == rounded_up), shorter)
            pushed = forward if direction > 0 else -backward
            for number, sign in cycle:
                flows[number] += sign * pushed
                if flows[number] % unit == 0:
                    del fractional[edges[number].tail][number], fractional[edges[number].head][number]
    return flows


def _find_cycle(node: Node, edges: Sequence[Edge], fractional: dict[Node, dict[int, int]]) -> list[Step]:
    """Follow edges with a fraction until a node comes again, and return the steps since its first visit."""
    path: list[Step] = []
    visited: dict[Node, int] = {}
    while node not in visited:
        visited[node] = len(path)
        came_by = path[-1][0] if path else None
        number, sign = next(step for step in fractional[node].items() if step[0] != came_by)
        path.append((number, sign))
        node = edges[number].head if sign > 0 else edges[number].tail
    return path[visited[node] :]
