"""Draw calls that spend from several accounts in chains, and from credit that expires (K52 to K54).

Clients keep opening grants that end soon. They spend from the latest grants in chains, in single legs and in batches,
before and after the end. The calls of `HoldTeller` go on meanwhile. These calls retry, refund, capture and release the
legs of chains, and they freeze, limit and close the grants.

Seeds below `FIRST_SEED` draw none of this, because tests and reports refer to their runs.

See docs/reference/rules.md for codes such as K52.
"""

from collections.abc import Iterator, Sequence
from typing import Any, Final

import attrs

from bankd.core.ledger.commands import Leg, Transaction
from bankd.simulator.world.clocks import DAY_NS, EPOCH_NS, MS, S
from bankd.simulator.world.draw.holds import HoldTeller, has_holds, with_hasty_leader
from bankd.simulator.world.draw.transactions import CLIENTS, draw_moments, given, make_leg
from bankd.simulator.world.plans.plan import Fault, Move, Plan, Request, Submit
from bankd.simulator.world.random import Stream
from bankd.types import NO_END, NO_FLOOR, AccountId, LegKind

FIRST_SEED: Final = 50_000
SPENDING_PPM: Final = 500_000  # From FIRST_SEED on, this share of the runs with holds draws these calls, too.
FUNDER, PAID, REVENUE = "gx", "gp", "gr"  # FUNDER pays for grants. PAID has credit that never ends.
GRANTS_RECENT_MAX: Final = 4
TRANSFERS_RECENT_MAX: Final = 40  # A refund looks for chains among this many of the latest transfers.
CHAIN_FLAGS: Final = frozenset({"up_to", "continues"})
SOURCES: Final = (2, 2, 3, 3, 5)  # how many sources a chain has
ENDS_IN_NS: Final = (-S, 5 * MS, 100 * MS, 300 * MS, 300 * MS, S, S, 3 * S, DAY_NS)  # from now to a grant's end


def has_spending(seed: int) -> bool:
    return seed >= FIRST_SEED and has_holds(seed) and Stream(seed, "swarm spending").chance(SPENDING_PPM)


def with_spending(plan: Plan, count_max: int | None, kind: "type[SpendTeller]") -> Plan:
    """Return the plan with the calls of this kind of teller, and perhaps with a leader whose clock jumps ahead."""
    stream = Stream(plan.seed, "spending")
    safety_ns = plan.safety_ns  # the end of the phase with faults
    # The log gets the time of the clocks that agree, or else that of the earliest one (K15).
    offsets_ns = sorted(traits.wall_offset_ns for traits in plan.traits)

    def agreeing_clocks(offset_ns: int) -> int:
        return sum(abs(offset_ns - other_ns) < S for other_ns in offsets_ns)

    start_ns = EPOCH_NS + max(offsets_ns, key=agreeing_clocks)
    clients = stream.pick(CLIENTS)
    teller = kind(Stream(plan.seed, "calls that spend"), plan.faults, start_ns)
    # Follow-ups, such as retries and captures, about double the number of calls, and `count_max` includes them.
    moments_max = None if count_max is None else count_max // 2
    moments = draw_moments(stream, clients, safety_ns, plan.faults, moments_max)
    first_calls_ns = safety_ns // 12
    drawn = teller.operations(first_calls_ns, moments, clients)
    operations = [operation for operation in drawn if operation.at_ns < safety_ns]
    operations.sort(key=lambda operation: operation.at_ns)
    plan = attrs.evolve(plan, clients=clients, operations=tuple(operations))
    return with_hasty_leader(plan)


class SpendTeller(HoldTeller):
    """Draws the calls of `HoldTeller`, with grants and chains among them. The log's time begins at `start_ns`."""

    def __init__(self, stream: Stream, faults: Sequence[Fault], start_ns: int = 0) -> None:
        super().__init__(stream, faults)
        self._start_ns = start_ns
        self._grants = [PAID]
        self._grant_openings: list[Transaction] = []
        self._ends_ns: dict[str, int] = {}  # the `spend_until` that each grant was opened with
        self._new_chains: list[Transaction] = []  # These were drawn since the last follow-ups.
        self._currency_of |= dict.fromkeys((FUNDER, PAID, REVENUE), "")

    def request(self) -> Request:
        # The first calls are left to the base class, which uses them to create currencies and accounts.
        return self._batch_of_debits() if self._calls > 4 and self._one_in(5) else super().request()

    def follow_ups(self) -> Iterator[tuple[int, Submit]]:
        """Also yield retries of half of the chains. By then, their sources may have ended or have other balances."""
        yield from super().follow_ups()
        chains, self._new_chains = self._new_chains, []
        yield from ((self._now_ns + self._stream.below(S), Submit((chain,))) for chain in chains if self._one_in(2))

    def _delay_ns(self, hold: Leg) -> int:
        """Draw the time until a hold is used. If its grant ends soon, that is often right after the end."""
        left_ns = self._ends_ns.get(hold.source, 0) - self._time_ns()
        if 0 < left_ns <= S and self._one_in(2):
            return left_ns + self._stream.below(50 * MS)
        return super()._delay_ns(hold)

    def _batch_of_debits(self) -> Move:
        """Draw a batch that is small enough to pass as a whole, unless one of its grants has ended."""
        legs = [make_leg(LegKind.TRANSFER, self._grant(), REVENUE, 1) for _ in range(self._stream.between(1, 3))]
        rows = []
        for leg in legs:
            transaction = self._remember(Transaction(self._new_id(), (leg,)))
            rows.append((transaction.tx_id, leg))
        return self._batch(rows)

    def _with_origin(self, transactions: tuple[Transaction, ...]) -> Submit:
        """Wrap transactions in a call.

        Most calls first retry the openings of the latest grants, which may not have reached the log.
        """
        retries = [] if self._one_in(3) else self._grant_openings[-GRANTS_RECENT_MAX:]
        return super()._with_origin((*retries, *transactions))

    def _remember(self, transaction: Transaction) -> Transaction:
        if any(leg.kind is LegKind.OPEN and "spend_until" in leg.values for leg in transaction.legs):
            self._grant_openings.append(transaction)
        if any("continues" in leg.values for leg in transaction.legs):
            self._new_chains.append(transaction)
        return super()._remember(transaction)

    # Legs

    def _hold_legs(self) -> list[Leg]:
        if not self._holds or self._one_in(4):
            return super()._hold_legs()
        return self._one_of(
            *[self._granting] * 4,
            *[self._chain] * 6,
            *[lambda: [self._debit()]] * 2,
            lambda: [*self._chain(), *self._one_of(self._chain, self._refund, lambda: [self._transfer()])],
            lambda: [self._taking(*hold) for hold in self._holds[-2:]],  # captures or releases the latest holds
            lambda: [make_leg(LegKind.UPDATE, self._grant(), spend_until=self._spend_until())],
            self._taking_back,
            *[self._refund] * 2,
        )

    def _granting(self) -> list[Leg]:
        """Draw legs that pay into a new grant, or into an old one. They also open the accounts that all grants need."""
        legs = [make_leg(LegKind.OPEN, FUNDER, floor=NO_FLOOR, exist_ok=True)]
        legs += [make_leg(LegKind.OPEN, name, exist_ok=True) for name in (PAID, REVENUE)]
        if self._one_in(3):
            name = self._stream.pick((PAID, self._grant()))
        else:
            name = self._new_name("g")
            self._grants.append(name)
            self._currency_of[name] = ""
            self._ends_ns[name] = self._spend_until()
            legs.append(make_leg(LegKind.OPEN, name, spend_until=self._ends_ns[name]))
        return [*legs, make_leg(LegKind.TRANSFER, FUNDER, name, max(self._amount(), self._amount()))]

    def _chain(self) -> list[Leg]:
        """Draw a chain, mostly from grants to the revenue. Its sources may repeat, or be any other account."""
        target = self._account() if self._one_in(8) else REVENUE
        sources = [
            self._account() if self._one_in(10) else self._grant() for _ in range(self._stream.pick(SOURCES) - 1)
        ]
        sources.append(self._stream.pick((PAID, self._grant())))
        kind = self._stream.pick((LegKind.TRANSFER, LegKind.TRANSFER, LegKind.HOLD))
        amount = self._amount()
        code = self._named(self._currency_of[target])
        legs = []
        for position, source in enumerate(sources):
            up_to = position < len(sources) - 1 or self._one_in(5)
            values: dict[str, Any] = {"currency": code, "up_to": up_to, "continues": position > 0}
            values |= self._lifetime() if kind is LegKind.HOLD else {"sweep": up_to and self._one_in(10)}
            legs.append(make_leg(kind, FUNDER if source == target else source, target, amount, **values))
        if self._one_in(100):  # A reversed chain begins with `continues`, so nodes must refuse the whole call.
            return legs[::-1]
        return legs

    def _debit(self) -> Leg:
        """Draw a leg outside a chain that pays, reserves or checks the money of a grant."""
        flag = self._stream.pick(({}, {}, {}, {"up_to": True}, {"force": True}))
        return self._one_of(
            *[lambda: make_leg(LegKind.TRANSFER, self._grant(), REVENUE, 1, **flag)] * 2,
            lambda: make_leg(LegKind.HOLD, self._grant(), REVENUE, self._unit, **flag, **self._lifetime()),
            lambda: make_leg(LegKind.CHECK, self._grant(), available_min=1),
        )

    def _taking_back(self) -> list[Leg]:
        """Draw legs that take a grant's money back, as a cleanup job does once the grant has ended."""
        name = self._grant()
        forced = make_leg(LegKind.TRANSFER, name, FUNDER, self._amount(), force=True)
        return [forced, make_leg(LegKind.CHECK, name, balance_min=0)]

    def _reversal(self) -> Leg:
        """Half of the reversals refund a recent leg of a chain, which may have given less than it asked for."""
        recent = self._transfers[-TRANSFERS_RECENT_MAX:]
        chain_legs = [(tx_id, leg) for tx_id, leg in recent if not CHAIN_FLAGS.isdisjoint(leg.values)]
        if chain_legs and self._one_in(2):
            return self._reversal_of(*self._stream.pick(chain_legs))
        return super()._reversal()

    def _changed(self, leg: Leg) -> Leg:
        """Vary one field of a leg, for a call that reuses the id of its transaction."""
        if "spend_until" in leg.values:
            return attrs.evolve(leg, values={**leg.values, "spend_until": self._spend_until()})
        if "continues" in leg.values and self._one_in(2):
            return attrs.evolve(leg, values=given(**{**leg.values, "continues": False}))  # `given` drops the flag.
        return attrs.evolve(leg, source=AccountId(self._grant())) if leg.target == REVENUE else super()._changed(leg)

    # Values

    def _account(self) -> str:
        return self._grant() if self._one_in(4) else super()._account()

    def _lifetime(self) -> dict[str, Any]:
        return {} if self._one_in(2) else super()._lifetime()  # Many holds must outlive their grants.

    def _grant(self) -> str:
        """Pick an existing grant, mostly a recent one."""
        return self._stream.pick(self._grants if self._one_in(8) else self._grants[-GRANTS_RECENT_MAX:])

    def _spend_until(self) -> int:
        if self._one_in(300):  # Nodes must refuse the whole call, which has seconds in place of nanoseconds.
            return self._time_ns() // S
        return NO_END if self._one_in(8) else self._time_ns() + self._stream.pick(ENDS_IN_NS)

    def _time_ns(self) -> int:
        """Return the time that the log will probably have when the present call arrives."""
        return self._start_ns + self._now_ns
