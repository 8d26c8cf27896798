"""Draw calls that use holds and velocity limits (K38 to K44), timed to race with expiries, faults and midnight.

A *follow-up* is a later call that captures or releases a hold that an earlier call has placed. Codes such as K38 name
rules in docs/reference/rules.md.

Most holds live for a part of the run. Some become due during a fault, and some at the moment when a client captures
them. In some runs all clients pause for a while, and some runs end with a long idle time. Without client writes, the
leader must append entries of its own to expire holds. A few runs have a backlog: more holds become due together than
one entry may expire (EXPIRIES_MAX), while clients capture and read those that must wait for the next entry.

The clocks are set so that each run crosses a midnight, at the UTC offset that most of its limits use. That midnight may
also begin a week, a month or a year.

Seeds below `FIRST_SEED` draw no holds, because tests and reports refer to their runs.
"""

from collections.abc import Iterator, Sequence
from datetime import date
from typing import Any, Final

import attrs

from bankd.core.ledger.commands import Leg, Transaction
from bankd.core.velocity import DIRECTIONS, PERIODS, pack_limits
from bankd.simulator.world.clocks import DAY_NS, EPOCH_NS, MS, S
from bankd.simulator.world.draw.transactions import AMOUNTS, CLIENTS, Teller, draw_moments, given, make_leg
from bankd.simulator.world.plans.plan import (
    READ_MODES,
    Ask,
    ClockJump,
    Fault,
    LastingFault,
    LeadershipTransfer,
    Operation,
    Plan,
    Request,
    Submit,
)
from bankd.simulator.world.random import Stream
from bankd.types import BALANCE_MAX, BATCH_LEGS_MAX, EXPIRIES_MAX, NO_CEILING, NO_FLOOR, LegKind, TxId
from bankd.values.velocity_limits import Limit

FIRST_SEED: Final = 30_000
HOLDS_PPM: Final = 400_000  # This share of the runs from FIRST_SEED on draws holds.
BACKLOG_PPM: Final = 100_000  # This share of the runs with holds has a backlog.
HASTY_PPM: Final = 250_000  # In this share of the runs without a backlog, the clock of a leader jumps ahead.
BACKLOG_FILE_ROWS: Final = 300  # With smaller history files, a backlog would fill hundreds of them.
IDLE_PPM: Final = 250_000  # This share of the runs ends with an idle time.
# The idle time is ten election timeouts plus this margin: for the last hold's lifetime, for the clock error that K15
# allows, and for slow clocks.
IDLE_NS: Final = 12 * S
IDLE_ELECTION_TIMEOUTS: Final = 10

# The days that may begin at a run's midnight: a Wednesday, a Monday, the day after a leap day, a Monday that begins a
# month, and a Monday that begins a year.
FIRST_DAYS: Final = (date(2024, 3, 13), date(2024, 3, 18), date(2024, 3, 1), date(2024, 4, 1), date(2024, 1, 1))
OFFSETS_MINUTES: Final = (0, 0, 60, -300, 345, 840, -720)
LIFETIMES_MS: Final = (1, 5, 30, 100, 300, 1_000, 1_000, 3_000, 3_000)
# Most holds are between these accounts. Few other legs change their settings, so holds on them are seldom refused.
CARD_ACCOUNTS: Final = ("c0", "c1", "cx")  # In this module, an account whose name ends in "x" has no floor.
HOLDS_RECENT_MAX: Final = 5
RACES_NS: Final = (MS, 5 * MS, 30 * MS)  # A capture that races with an expiry is at most one of these away from it.
LIMITED_PPM: Final = (0, 300_000, 700_000)  # Each run picks one as the share of its settings with velocity limits.
LIMIT_AMOUNTS: Final = (None, 2, 3, 5, 7, 12, 20)
LIMIT_COUNTS: Final = (None, None, None, 0, 1, 2, 4, 8)
KINDS_ASKED: Final = ("expire", "hold,capture,release,expire", "transfer,hold", "capture")


def has_holds(seed: int) -> bool:
    return seed >= FIRST_SEED and Stream(seed, "swarm holds").chance(HOLDS_PPM)


def with_holds(plan: Plan, count_max: int | None, kind: "type[HoldTeller]") -> Plan:
    """Return the plan with calls that use holds, with a midnight, and perhaps with a backlog or an idle time.

    `kind` is the class of the teller that draws the calls. `count_max` roughly limits their number, unless it is None.
    """
    stream = Stream(plan.seed, "holds")
    calls_stream = Stream(plan.seed, "calls with holds")
    safety_ns = plan.safety_ns
    clients = stream.pick(CLIENTS)
    teller = kind(calls_stream, plan.faults)

    # Follow-ups add about half as many calls again, and `count_max` is for all of them.
    moments_max = None if count_max is None else count_max * 2 // 3
    moments = draw_moments(stream, clients, safety_ns, plan.faults, moments_max)
    # In half of the runs, drop all calls for a fifth of the time. The other half gets a pause of length 0.
    pause_start_ns = stream.between(safety_ns // 4, safety_ns)
    pause_end_ns = pause_start_ns + stream.pick((0, safety_ns // 5))
    operations = list(teller.operations(safety_ns // 12, moments, clients))
    operations = [operation for operation in operations if not pause_start_ns <= operation.at_ns < pause_end_ns]

    backlog_stream = Stream(plan.seed, "swarm backlog")
    if backlog_stream.chance(BACKLOG_PPM):
        operations += _backlog(backlog_stream, backlog_stream.between(safety_ns // 4, safety_ns), clients)
        plan = attrs.evolve(plan, limits=attrs.evolve(plan.limits, history_file_rows=BACKLOG_FILE_ROWS))
    else:
        plan = with_hasty_leader(plan)

    midnight_wall_ns = (stream.pick(FIRST_DAYS) - date(1970, 1, 1)).days * DAY_NS - teller.offset_minutes * 60 * S
    midnight_at_ns = stream.between(safety_ns // 4, safety_ns)
    # Shift all wall clocks, so that they show the chosen midnight at the simulated time `midnight_at_ns`.
    shift_ns = midnight_wall_ns - EPOCH_NS - midnight_at_ns
    operations += _overnight(Stream(plan.seed, "overnight"), midnight_at_ns, teller.offset_minutes, clients)

    idle_ns = IDLE_NS + IDLE_ELECTION_TIMEOUTS * plan.product.election_timeout_ns if stream.chance(IDLE_PPM) else 0
    if idle_ns:
        # A new client places the last hold, because the other clients may still be busy.
        operations.append(_last_hold(safety_ns * 9 // 10, client=clients))
        clients += 1

    operations = [operation for operation in operations if operation.at_ns < safety_ns]
    return attrs.evolve(
        plan,
        clients=clients,
        operations=tuple(sorted(operations, key=lambda operation: operation.at_ns)),
        traits=tuple(attrs.evolve(traits, wall_offset_ns=traits.wall_offset_ns + shift_ns) for traits in plan.traits),
        idle_ns=idle_ns,
    )


def with_hasty_leader(plan: Plan) -> Plan:
    """In some runs, make a node the leader, and then set its clock so far ahead that it considers most holds due."""
    stream = Stream(plan.seed, "hasty leader")
    timeout_ns = plan.product.election_timeout_ns
    node = stream.pick(plan.founders)
    at_ns = stream.between(plan.safety_ns // 3, plan.safety_ns // 2)
    faults = list(plan.faults)
    if stream.chance(HASTY_PPM) and at_ns + timeout_ns < plan.safety_ns:
        faults += [LeadershipTransfer(at_ns, timeout_ns, node), ClockJump(at_ns + timeout_ns, node, 30 * DAY_NS)]
    return attrs.evolve(plan, faults=tuple(sorted(faults, key=lambda fault: fault.at_ns)))


def _last_hold(at_ns: int, client: int) -> Operation:
    """Return a call with a hold that becomes due in the idle time."""
    opening = (make_leg(LegKind.OPEN, "lx", floor=NO_FLOOR), make_leg(LegKind.OPEN, "l0"))
    hold = make_leg(LegKind.HOLD, "lx", "l0", 1, expires_in_ms=max(LIFETIMES_MS))
    return Operation(at_ns, client, Submit((Transaction(TxId("last"), (*opening, hold)),)))


def _overnight(stream: Stream, midnight_at_ns: int, offset_minutes: int, clients: int) -> Iterator[Operation]:
    """Yield calls that reserve money under velocity limits before midnight, and use the holds until after it.

    Random calls seldom do these steps in this order. The calls use two accounts of their own, and also try to close the
    payee while the holds are open.
    """
    client = stream.below(clients)
    step_ns = min(midnight_at_ns // 5, 200 * MS)
    payer_limits, payee_limits = [
        pack_limits(
            Limit(direction, period, amount=9, count=4, utc_offset_minutes=offset_minutes) for period in PERIODS
        )
        for direction in DIRECTIONS
    ]
    payer = make_leg(LegKind.OPEN, "ox", floor=NO_FLOOR, velocity=payer_limits)
    payee = make_leg(LegKind.OPEN, "o0", velocity=payee_limits)
    hold = make_leg(LegKind.HOLD, "ox", "o0", 3, expires_in_ms=stream.pick(LIFETIMES_MS[-4:]))
    # Each key is the number of steps from midnight, and gives the transaction its id. So the two holds, which are legs
    # 3 and 4 of step -4, have the ids "o-4#3" and "o-4#4".
    steps = {
        -4: [payer, payee, hold, hold],
        -3: [make_leg(LegKind.UPDATE, "o0", state="closed")],
        -2: [make_leg(LegKind.CAPTURE, "ox", "o0", 1, hold="o-4#3", keep_open=True)],
        -1: [make_leg(LegKind.RELEASE, "ox", "o0", hold="o-4#3", rest=True)],
        1: [make_leg(LegKind.TRANSFER, "ox", "o0", 7, up_to=True)],
        2: [make_leg(LegKind.RELEASE, "ox", "o0", 1, hold="o-4#4")],
    }
    for step, legs in steps.items():
        yield Operation(midnight_at_ns + step * step_ns, client, Submit((Transaction(TxId(f"o{step}"), tuple(legs)),)))


def _backlog(stream: Stream, at_ns: int, clients: int) -> Iterator[Operation]:
    """Yield a call that places as many holds as fit into it, all with the same expiry, and calls that race with it.

    One entry expires only the first EXPIRIES_MAX holds. Each further hold gets a call at about its expiry time: every
    third a read, and the others a capture or a release.
    """
    lifetime_ms = stream.pick((1, 1, 30, 300))
    opening = (make_leg(LegKind.OPEN, "bx", floor=NO_FLOOR), make_leg(LegKind.OPEN, "b0"))
    hold = make_leg(LegKind.HOLD, "bx", "b0", 1, expires_in_ms=lifetime_ms)
    ids = [TxId(f"b{number}") for number in range(BATCH_LEGS_MAX - len(opening))]
    transactions = (Transaction(TxId("b"), opening), *(Transaction(hold_id, (hold,)) for hold_id in ids))
    yield Operation(at_ns, 0, Submit(transactions))
    for number, hold_id in enumerate(ids[EXPIRIES_MAX:]):
        leg = make_leg(stream.pick((LegKind.CAPTURE, LegKind.RELEASE)), "bx", "b0", hold=hold_id, rest=True)
        read = Ask("hold", READ_MODES["stale"], {"hold": hold_id})
        request = Submit((Transaction(TxId(f"{hold_id}-end"), (leg,)),)) if number % 3 else read
        later_ns = lifetime_ms * MS + stream.below(stream.pick(RACES_NS))
        yield Operation(at_ns + later_ns, stream.below(clients), request)


class HoldTeller(Teller):
    """Draws the calls of `Teller`, with holds and velocity limits among them."""

    def __init__(self, stream: Stream, faults: Sequence[Fault]) -> None:
        super().__init__(stream)
        self.offset_minutes = stream.pick(OFFSETS_MINUTES)
        self._limited_ppm = stream.pick(LIMITED_PPM)
        self._currency_of |= dict.fromkeys(CARD_ACCOUNTS, "")
        self._faults = sorted(faults, key=lambda fault: fault.at_ns)
        self._now_ns = 0
        self._holds: list[tuple[TxId, Leg]] = []  # These hold legs were sent, each with its id.
        self._placed_by: dict[TxId, Transaction] = {}  # This maps the id of a hold to its transaction.
        self._holds_before = 0  # The last request has placed the holds from this position in `_holds` on.

    def operations(self, first_ns: int, moments: Sequence[tuple[int, int]], clients: int) -> Iterator[Operation]:
        """Yield the first calls, and then a call with its follow-ups for each time and client in `moments`."""
        yield from (Operation(first_ns, 0, call) for call in self.first_calls())
        for at_ns, client in moments:
            yield Operation(at_ns, client, self.request_at(at_ns))
            for later_ns, call in self.follow_ups():
                yield Operation(later_ns, self._stream.pick((client, self._stream.below(clients))), call)

    def first_calls(self) -> list[Request]:
        """Return calls that open all accounts. Later calls do so again, because these may be lost."""
        first_request = self.request()
        card_setup = self._remember(Transaction(self._new_id(), tuple(self._card_setup())))
        return [first_request, Submit((card_setup,))]

    def request_at(self, at_ns: int) -> Request:
        self._now_ns = at_ns
        self._holds_before = len(self._holds)
        return self.request() if self._one_in(2) else self._payments()

    def follow_ups(self) -> Iterator[tuple[int, Submit]]:
        """Yield later calls that use the holds of the last request, each with its time. Some are sent twice.

        Many begin with a retry of the hold, because the first attempt may not have reached the log.
        """
        for hold_id, hold in self._holds[self._holds_before :]:
            for _ in range(self._stream.pick((0, 1, 1, 2))):
                at_ns = self._now_ns + self._delay_ns(hold)
                taking = self._remember(Transaction(self._new_id(), (self._taking(hold_id, hold),)))
                call = Submit((taking,) if self._one_in(3) else (self._placed_by[hold_id], taking))
                yield at_ns, call
                if self._one_in(6):
                    yield at_ns + self._stream.below(S), call

    def _delay_ns(self, hold: Leg) -> int:
        """Draw how long after a hold it is used: mostly early in its life, and otherwise at its very end."""
        lifetime_ns: int = hold.values.get("expires_in_ms", max(LIFETIMES_MS)) * MS
        if self._one_in(4):
            apart_ns = self._stream.pick(RACES_NS)
            return max(lifetime_ns + self._stream.between(-apart_ns, apart_ns), 0)
        return self._stream.below(min(lifetime_ns, S) + 1)

    def _remember(self, transaction: Transaction) -> Transaction:
        """Note the holds and transfers of a transaction, so that later calls can refer to them, and return it."""
        # A transaction with several legs has a header row first, which the slice leaves out.
        legs = list(zip(transaction.row_ids[-len(transaction.legs) :], transaction.legs, strict=True))
        self._holds += [(leg_id, leg) for leg_id, leg in legs if leg.kind is LegKind.HOLD]
        self._placed_by |= {leg_id: transaction for leg_id, leg in legs if leg.kind is LegKind.HOLD}
        # Reversals are drawn from `_transfers`. Some should try to reverse a hold or a release, which moved no money.
        for leg_id, leg in legs:
            if leg.kind is LegKind.CAPTURE or (leg.kind in (LegKind.HOLD, LegKind.RELEASE) and self._one_in(4)):
                self._transfers.append((leg_id, attrs.evolve(leg, amount=leg.amount or self._unit)))
        return super()._remember(transaction)

    def _payments(self) -> Submit:
        """Draw transactions that mostly use holds. Some are retries."""
        return self._with_origin(tuple(self._payment() for _ in range(self._stream.between(1, 3))))

    def _payment(self) -> Transaction:
        if self._one_in(5):
            return self._again(self._recent(self._sent))
        return self._remember(Transaction(self._new_id(), tuple(self._hold_legs())))

    # Legs

    def _any_legs(self) -> list[Leg]:
        return self._hold_legs() if self._one_in(5) else super()._any_legs()

    def _hold_legs(self) -> list[Leg]:
        if not self._holds:
            return [self._hold()]
        return self._one_of(
            *[lambda: [self._hold()]] * 6,
            *[lambda: [self._take()]] * 2,
            lambda: [self._take(), self._transfer()],  # a capture with a fee, or with a tip
            lambda: [self._one_of(self._hold, self._take, self._transfer, self._update) for _ in range(3)],
            self._in_one_transaction,
            self._limiting,
            self._touching_a_hold,
            self._card_setup,
        )

    def _hold(self) -> Leg:
        leg = self._plain_transfer() if self._one_in(3) else self._card_transfer()
        flags = self._stream.pick(((), (), (), ("up_to",), ("up_to",), ("force",)))
        values = {**leg.values, **dict.fromkeys(flags, True), **self._lifetime()}
        return attrs.evolve(leg, kind=LegKind.HOLD, values=values)

    def _card_transfer(self) -> Leg:
        source, target = self._stream.shuffled(CARD_ACCOUNTS)[:2]
        return make_leg(LegKind.TRANSFER, source, target, self._amount())

    def _card_setup(self) -> list[Leg]:
        """Return legs that open the card accounts, or remove their ceilings and states. All have an overdraft."""
        legs = [make_leg(LegKind.OPEN, name, exist_ok=True) for name in CARD_ACCOUNTS]
        for name in CARD_ACCOUNTS:
            floor = NO_FLOOR if name.endswith("x") else -max(AMOUNTS) * self._unit
            legs.append(make_leg(LegKind.UPDATE, name, floor=floor, ceiling=NO_CEILING, state="open"))
        return legs

    def _lifetime(self) -> dict[str, Any]:
        """Draw the expiry fields of a hold, often so that it becomes due during a fault. {} is the default lifetime."""
        if self._one_in(300):  # Nodes must refuse the whole call.
            return self._stream.pick(({"expires_in_ms": 0}, {"expires_in_ms": 1, "never_expires": True}))
        if self._one_in(8):
            return {"never_expires": True} if self._one_in(2) else {}
        coming = [fault for fault in self._faults if fault.at_ns > self._now_ns][:3]
        if coming and self._one_in(3):
            fault = self._stream.pick(coming)
            into_ns = self._stream.below(min(fault.for_ns, S) + 1) if isinstance(fault, LastingFault) else 0
            # Adding 1 rounds up, and avoids the invalid lifetime 0.
            return {"expires_in_ms": 1 + (fault.at_ns + into_ns - self._now_ns) // MS}
        return {"expires_in_ms": self._stream.pick(LIFETIMES_MS)}

    def _take(self) -> Leg:
        """Draw a capture or a release of a recent hold."""
        return self._taking(*self._recent_hold())

    def _recent_hold(self) -> tuple[TxId, Leg]:
        """Draw one of the last few holds, which may still be open, or sometimes any."""
        return self._stream.pick(self._holds if self._one_in(6) else self._holds[-HOLDS_RECENT_MAX:])

    def _taking(self, hold_id: TxId, hold: Leg) -> Leg:
        """Draw a capture or a release of a hold. Rarely, the leg names the wrong accounts or another row's id."""
        if self._one_in(15):
            hold = self._plain_transfer(source=hold.source if self._one_in(2) else "")
        amount = self._stream.pick((0, 0, self._unit, self._unit, hold.amount, self._amount()))
        # A leg with `rest` has no amount, and takes all that the hold has left.
        values: dict[str, Any] = {"currency": hold.values.get("currency"), "rest": not amount}
        values["hold"] = self._row_id() if self._one_in(30) else hold_id
        if self._one_in(3):
            return make_leg(LegKind.RELEASE, hold.source, hold.target, amount, **values)
        values |= {"keep_open": amount > 0 and self._one_in(2), "force": self._one_in(6)}
        return make_leg(LegKind.CAPTURE, hold.source, hold.target, amount, **values)

    def _in_one_transaction(self) -> list[Leg]:
        """Draw a hold, and legs that capture or release it in the same transaction.

        The transaction has no id yet. So the hold's id is predicted: leg 1 of the id that `_new_id` returns next.
        """
        hold_id, hold = TxId(f"t{self._count + 1}#1"), self._hold()
        return [hold, *(self._taking(hold_id, hold) for _ in range(self._stream.between(1, 2)))]

    def _touching_a_hold(self) -> list[Leg]:
        """Draw legs that close or update an account that may have an open hold."""
        _, hold = self._recent_hold()
        name = self._stream.pick((hold.source, hold.target))
        if self._one_in(2):
            return self._closing(name)
        return [make_leg(LegKind.UPDATE, name, **(given(**self._settings()) or {"state": "frozen"}))]

    def _limiting(self) -> list[Leg]:
        """Draw a leg that sets an account's velocity limits, or any update in a run without limits."""
        if not self._limited_ppm:
            return [self._update()]
        name = self._account() if self._one_in(3) else self._stream.pick(CARD_ACCOUNTS)
        return [make_leg(LegKind.UPDATE, name, velocity=self._limits())]

    def _row(self) -> tuple[TxId, Leg]:
        if self._one_in(3):
            tx_id = self._new_id()
            leg = self._card_transfer()
            return self._remember(Transaction(tx_id, (leg,))).tx_id, leg
        return super()._row()

    def _changed(self, leg: Leg) -> Leg:
        """Vary a leg, for a call that reuses the id of its transaction."""
        if leg.kind is LegKind.HOLD:
            if self._one_in(2):
                with_other_expiry = {**leg.values, "expires_in_ms": 7, "never_expires": False}
                return attrs.evolve(leg, values=given(**with_other_expiry))
            return attrs.evolve(leg, amount=self._amount())
        if leg.kind in (LegKind.CAPTURE, LegKind.RELEASE):
            return self._taking(leg.values["hold"], attrs.evolve(leg, amount=leg.amount or self._unit))
        if "velocity" in leg.values:
            return attrs.evolve(leg, values={**leg.values, "velocity": self._limits()})
        return super()._changed(leg)

    # Velocity limits

    def _settings(self) -> dict[str, Any]:
        return super()._settings() | {"velocity": self._limits() if self._stream.chance(self._limited_ppm) else None}

    def _limits(self) -> str:
        kinds = self._stream.shuffled([(direction, period) for direction in DIRECTIONS for period in PERIODS])
        # An account may have at most four limits, so nodes must refuse a call with five.
        count = 5 if self._one_in(300) else self._stream.pick((0, 1, 1, 2, 2, 4))
        return pack_limits([self._limit(*kind) for kind in kinds[:count]])

    def _limit(self, direction: str, period: str) -> Limit:
        units, count = self._stream.pick(LIMIT_AMOUNTS), self._stream.pick(LIMIT_COUNTS)
        offset_minutes = self._stream.pick(OFFSETS_MINUTES) if self._one_in(6) else self.offset_minutes
        if units is None:
            return Limit(direction, period, None, count or 12, offset_minutes)  # Without an amount, it needs a count.
        return Limit(direction, period, min(units * self._unit, BALANCE_MAX), count, offset_minutes)

    # Reads

    def _ask(self) -> Ask:
        if not self._holds or self._one_in(2):
            return super()._ask()
        pick = self._stream.pick
        hold_id = self._recent_hold()[0]
        page = {"account": pick(("", self._account())), "after": pick(("", "", hold_id)), "limit": pick((None, 2))}
        queries: dict[str, dict[str, Any]] = {
            "hold": {"hold": self._row_id() if self._one_in(6) else hold_id},
            "holds": page,
            "rows": {"kinds": pick(KINDS_ASKED), "newest_first": self._one_in(2)},
        }
        query_name = pick((*queries, "hold"))
        return Ask(query_name, pick(tuple(READ_MODES.values())), given(**queries[query_name]))
