"""The bank, written to be checked by eye against docs/guarantees.md: dicts of accounts and rows, one command at a time.

It knows nothing of columns, numbers, batches or digests. A transaction keeps a copy of the bank, and goes back to it if
a leg is refused. It keeps no sums: what is held, and what a velocity limit has used, is added up whenever it is needed.
The real ledger must agree with it on every answer.

`naive_input` says what a leg is. An answer is a reason in small letters, such as "insufficient funds: 30".
"""

from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta, timezone

from tests.core.ledger.naive_input import (
    INT64_MAX,
    INT64_MIN,
    Limit,
    few_labels,
    good_customer,
    good_id,
    good_transaction,
)

SIDES = {"source": "out", "target": "in"}
Use = tuple[Limit, int, int, int]  # a limit, the amount and the count that are used of it, and the end of its period


def period_end(limit: Limit, time_ns: int) -> int:
    now = datetime.fromtimestamp(time_ns // 10**9, timezone(timedelta(minutes=limit.utc_offset_minutes)))
    end = now.replace(hour=0, minute=0, second=0) + timedelta(days=1)
    while (limit.period == "week" and end.isoweekday() != 1) or (limit.period == "month" and end.day != 1):
        end += timedelta(days=1)
    return int(end.timestamp()) * 10**9


def earliest_today(time_ns: int) -> str:
    """The date at UTC-12, where each day ends last."""
    return datetime.fromtimestamp(time_ns // 10**9, timezone(timedelta(hours=-12))).date().isoformat()


def expiry(leg: dict, time_ns: int) -> int | None:
    return None if "never_expires" in leg else time_ns + leg.get("expires_in_ms", 7 * 86_400_000) * 10**6


@dataclass(frozen=True)
class Account:
    created: int  # the log index
    initial: int = 0
    balance: int = 0
    currency: str = ""  # the default currency, with or without a code
    floor: int = 0
    ceiling: int = INT64_MAX
    state: str = "open"
    labels: dict[str, str] = field(default_factory=dict)
    updated: int = 0
    # In the order in which they are tested. Each has the ids that it has counted, with the ends of their periods.
    velocity: dict[Limit, dict[str, int]] = field(default_factory=dict)


@dataclass(frozen=True)
class Hold:
    source: str
    target: str
    caller: str
    amount: int
    expires: int | None
    captured: int = 0
    released: int = 0
    expired: int = 0
    changes: tuple[str, ...] = ()  # the rows after its own

    @property
    def held(self) -> int:
        return self.amount - self.captured - self.released - self.expired


@dataclass(frozen=True)
class Row:
    sent: dict  # the leg, with what it got from its transaction, and with its place in it
    index: int
    caller: str
    answer: str = "ok"
    moved: int = 0
    missing: tuple[str, ...] = ()
    accounts: tuple[str, ...] = ()  # whose history shows it: those that it names, and that existed right afterwards
    held: int = 0  # what its hold has after it
    released: int = 0
    exceeded: Use | None = None


@dataclass(frozen=True)
class Done:
    """The outcome of a transaction. `leg` has the cause of a refusal."""

    answer: str
    index: int = 0
    leg: int = 0
    missing: tuple[str, ...] = ()
    repeated: bool = False
    amounts: tuple[int, ...] = ()
    exceeded: Use | None = None


class Refused(Exception):
    def __init__(self, answer: str, missing: tuple[str, ...] = (), exceeded: Use | None = None) -> None:
        self.answer, self.missing, self.exceeded = answer, missing, exceeded


@dataclass
class NaiveBank:
    index: int = 0  # of the entry that is being applied; the test sets it
    time: int = 0  # likewise, in nanoseconds
    accounts: dict[str, Account] = field(default_factory=lambda: {"@opening": Account(0)})
    exponents: dict[str, int] = field(default_factory=lambda: {"": 2})
    default_code: str = ""
    rows: dict[str, Row] = field(default_factory=dict)  # an expiry has no id, so its key is a text that no id can be
    holds: dict[str, Hold] = field(default_factory=dict)  # also those that have ended
    requests: dict[str, tuple[tuple[str, int], str]] = field(default_factory=dict)
    closings: tuple[tuple[str, int], ...] = ()  # the last day and the log index of each leg that closed further days
    currencies_max: int = 1000
    reversals_max: int = 100
    holds_max: int = 1_000_000
    holds_shared: int = 900_000
    caller_holds_few: int = 1000
    parts_max: int = 100
    expiries_max: int = 1000

    @property
    def balances(self) -> dict[str, int]:
        return {name: account.balance for name, account in self.accounts.items()}

    @property
    def open_holds(self) -> dict[str, Hold]:
        return {id_: hold for id_, hold in self.holds.items() if hold.held}

    def is_due(self, hold: Hold) -> bool:
        return hold.expires is not None and hold.expires <= self.time

    def is_closed(self, day: str) -> bool:
        return any(day <= last_day for last_day, _ in self.closings)

    def held(self, name: str) -> int:
        return sum(hold.held for hold in self.holds.values() if hold.source == name)

    def incoming(self, name: str) -> int:
        return sum(hold.held for hold in self.holds.values() if hold.target == name)

    def available(self, name: str) -> int:
        return min(max(self.accounts[name].balance - self.held(name) - self.accounts[name].floor, 0), INT64_MAX)

    def uses(self, name: str, direction: str) -> list[Use]:
        """A hold counts with what it has not given back, and not at all once it has given back everything (K44)."""
        uses = []
        for limit, counted in self.accounts[name].velocity.items():
            end = period_end(limit, self.time)
            ids = [id_ for id_ in counted if counted[id_] == end]
            amounts = [hold.held + hold.captured if (hold := self.holds.get(i)) else self.rows[i].moved for i in ids]
            uses.append((limit, sum(amounts), sum(amount > 0 for amount in amounts), end))
        return [use for use in uses if use[0].direction == direction]

    def change(self, name: str, **changes: object) -> None:
        self.accounts[name] = replace(self.accounts[name], **changes)

    def meaning(self, code: str) -> str:
        return "" if code == self.default_code else code

    def existing(self, *names: str) -> list[Account]:
        if missing := tuple(name for name in names if name not in self.accounts):
            raise Refused("invalid account", missing)
        return [self.accounts[name] for name in names]

    # Commands

    def expire(self) -> None:
        """Call this at the beginning of each entry that has commands (K40)."""
        due = [id_ for id_, hold in self.open_holds.items() if self.is_due(hold)]
        for id_ in sorted(due, key=lambda id_: self.holds[id_].expires)[: self.expiries_max]:
            hold, key = self.holds[id_], f"\0{id_}"
            sent = {"kind": "expire", "source": hold.source, "target": hold.target, "hold": id_}
            sent["currency"] = self.accounts[hold.source].currency
            self.rows[key] = Row(sent, self.index, "", accounts=(hold.source, hold.target), released=hold.held)
            self.holds[id_] = replace(hold, expired=hold.held, changes=(*hold.changes, key))

    def create(self, account: str, initial: int, request_id: str | None) -> str:
        fields = (account, initial)
        if not good_customer(account) or not 0 <= initial <= INT64_MAX:
            return "malformed"
        if request_id is None:
            return self.pay_opening(*fields)
        if not good_id(request_id):
            return "malformed"
        if request_id not in self.requests:
            answer = self.pay_opening(*fields)
            self.requests[request_id] = (fields, answer)
            return answer
        first_fields, answer = self.requests[request_id]
        return f"{answer}, repeated" if first_fields == fields else "conflict"

    def pay_opening(self, account: str, initial: int) -> str:
        if account in self.accounts:
            return "exists"
        if (left := self.accounts["@opening"].balance - initial) < INT64_MIN:
            return "limit exceeded"
        self.change("@opening", balance=left)
        self.accounts[account] = Account(self.index, initial, initial)
        return "created"

    def transfer(self, tx_id: str, leg: dict, caller: str = "") -> Done:
        """A transfer is a transaction with one leg (K23)."""
        return self.transact(tx_id, [leg], {}, caller) if good_transaction(tx_id, [leg], {}) else Done("malformed")

    def transact(self, tx_id: str, legs: list[dict], shared: dict, caller: str = "", unforced=()) -> Done:
        """The transaction must be well formed."""
        if len(legs) == 1:
            sent = {tx_id: shared | legs[0]}
        else:
            sent = {tx_id: shared | {"kind": "transaction", "legs": len(legs)}}
            sent |= {f"{tx_id}#{n}": shared | leg | {"leg": n, "legs": len(legs)} for n, leg in enumerate(legs, 1)}
        repeated = any(id_ in self.rows for id_ in sent)
        if not repeated:
            self.record(sent, caller, unforced)
        for place, (id_, leg) in enumerate(sent.items()):
            if id_ in self.rows and not (tx_id in self.rows and self.same(self.rows[id_].sent, leg)):
                return Done("conflict", leg=place)
        rows = [self.rows[id_] for id_ in sent][-len(legs) :]
        for number, row in enumerate(rows, 1):
            if row.answer not in ("ok", "other leg refused"):
                return Done(row.answer, row.index, number, row.missing, repeated, exceeded=row.exceeded)
        amounts = [{"hold": row.held, "release": row.released}.get(row.sent["kind"], row.moved) for row in rows]
        is_unknown = any("up_to" in leg or "rest" in leg for leg in legs)
        return Done("ok", rows[0].index, repeated=repeated, amounts=tuple(amounts) if is_unknown else ())

    def same(self, one: dict, other: dict) -> bool:
        one, other = (leg | {"currency": self.meaning(leg.get("currency", ""))} for leg in (one, other))
        return one == other

    def record(self, sent: dict[str, dict], caller: str, unforced) -> None:
        before = dict(self.accounts), dict(self.holds), dict(self.exponents), self.default_code, self.closings
        for id_, leg in sent.items():
            try:
                is_late = leg["kind"] != "transaction" and "value_date" in leg and self.is_closed(leg["value_date"])
                self.rows[id_] = Row(leg, self.index, caller, **self.run(id_, leg, caller, unforced))
                if is_late:  # after all other rules (K46)
                    raise Refused("period closed")
            except Refused as refused:
                self.accounts, self.holds, self.exponents, self.default_code, self.closings = before
                self.rows |= {other: Row(sent[other], self.index, caller, "other leg refused") for other in sent}
                self.rows[id_] = replace(self.rows[id_], **vars(refused))
                break
        for id_, leg in sent.items():
            named = [leg[side] for side in ("source", "target") if leg.get(side) in self.accounts]
            self.rows[id_] = replace(self.rows[id_], accounts=tuple(named))

    # Legs

    def run(self, id_: str, leg: dict, caller: str, unforced) -> dict[str, int]:
        """Return the figures of the leg's row, or raise Refused. The rules are in the order of K26, K38 and K39."""
        forced = [side for side in SIDES if "force" in leg and leg[side] not in unforced]
        if "target" in leg:
            self.check_accounts(leg)
        match leg["kind"]:
            case "transfer":
                if "reverses" in leg and leg["amount"] > (left := self.left_to_reverse(leg)):
                    raise Refused(f"invalid reversal: {left}")
                return {"moved": self.move(leg, self.admit(id_, leg, forced))}
            case "hold":
                return {"held": self.reserve(id_, leg, caller, forced)}
            case "capture" | "release":
                return self.settle(id_, leg, forced)
            case "open":
                self.open(leg)
            case "update":
                self.existing(leg["source"])
                self.change(leg["source"], updated=self.index)
                self.configure(leg)
            case "check":
                self.check(leg)
            case "currency":
                self.add_currency(leg["currency"], leg["exponent"], "is_default" in leg)
            case "close_period":
                self.close_period(leg["last_day"])
        return {}

    def close_period(self, last_day: str) -> None:
        if last_day >= earliest_today(self.time):
            raise Refused("period not over")
        if not self.is_closed(last_day):
            self.closings += ((last_day, self.index),)

    def check_accounts(self, leg: dict) -> None:
        source, target = self.existing(leg["source"], leg["target"])
        if "closed" in (source.state, target.state):
            raise Refused("account closed")
        if not source.currency == target.currency == self.meaning(leg.get("currency", "")):
            raise Refused("currency mismatch")

    def check_freeze(self, leg: dict, forced: list[str]) -> None:
        for side, barring in ("source", "no-debits"), ("target", "no-credits"):
            if self.accounts[leg[side]].state in ("frozen", barring) and side not in forced:
                raise Refused("account frozen")

    def admit(self, id_: str, leg: dict, forced: list[str]) -> int:
        """Return the amount that a transfer or a hold may take, and let the velocity limits count it."""
        self.check_freeze(leg, forced)
        if not (amount := self.most(leg) if "up_to" in leg else leg["amount"]):
            return 0
        self.check_bounds(leg, amount, forced)
        for side, direction in SIDES.items():
            if side not in forced and "reverses" not in leg:
                self.count(id_, leg[side], direction, amount)
        return amount

    def most(self, leg: dict) -> int:
        name = leg["source"]
        rooms = [leg["amount"], self.available(name)]
        if "sweep" in leg:
            rooms.append(self.accounts[name].balance - self.held(name))
        for limit, amount, count, _ in self.uses(name, "out"):
            if limit.amount is not None:
                rooms.append(limit.amount - amount)
            if limit.count is not None and count >= limit.count:
                rooms.append(0)
        return max(min(rooms), 0)

    def check_bounds(self, leg: dict, amount: int, forced: list[str]) -> None:
        source, target = self.existing(leg["source"], leg["target"])
        held, incoming = self.held(leg["source"]) + amount, self.incoming(leg["target"]) + amount
        if source.floor != INT64_MIN and "source" not in forced and source.balance - held < source.floor:
            raise Refused(f"insufficient funds: {self.available(leg['source'])}")
        if source.balance - held < INT64_MIN:
            raise Refused("limit exceeded")
        if target.ceiling != INT64_MAX and "target" not in forced and target.balance + incoming > target.ceiling:
            raise Refused(f"ceiling exceeded: {max(target.ceiling - target.balance - incoming + amount, 0)}")
        if target.balance + incoming > INT64_MAX or (leg["kind"] == "hold" and max(held, incoming) > INT64_MAX):
            raise Refused("limit exceeded")

    def count(self, id_: str, name: str, direction: str, amount: int) -> None:
        for use in self.uses(name, direction):
            limit, used, count, end = use
            if limit.amount is not None and used + amount > limit.amount:
                raise Refused("velocity exceeded", exceeded=use)
            if limit.count is not None and count + 1 > limit.count:
                raise Refused("velocity exceeded", exceeded=use)
            if used + amount > INT64_MAX:
                raise Refused("limit exceeded")
            velocity = self.accounts[name].velocity
            self.change(name, velocity=velocity | {limit: velocity[limit] | {id_: end}})

    def move(self, leg: dict, amount: int) -> int:
        self.change(leg["source"], balance=self.accounts[leg["source"]].balance - amount)
        self.change(leg["target"], balance=self.accounts[leg["target"]].balance + amount)
        return amount

    def reserve(self, id_: str, leg: dict, caller: str, forced: list[str]) -> int:
        callers = [hold.caller for hold in self.open_holds.values()]
        has_many = caller and callers.count(caller) >= self.caller_holds_few
        if len(callers) >= (self.holds_shared if has_many else self.holds_max):
            raise Refused("too many holds")
        if amount := self.admit(id_, leg, forced):
            self.holds[id_] = Hold(leg["source"], leg["target"], caller, amount, expiry(leg, self.time))
        return amount

    def settle(self, id_: str, leg: dict, forced: list[str]) -> dict[str, int]:
        hold = self.open_holds.get(leg["hold"])
        if hold is None or self.is_due(hold) or (hold.source, hold.target) != (leg["source"], leg["target"]):
            raise Refused("hold not open")
        amount = leg.get("amount", hold.held)
        if amount > hold.held:
            raise Refused(f"hold exceeded: {hold.held}")
        if leg["kind"] == "release":
            moved, released = 0, amount
        else:
            moved, released = amount, 0 if "keep_open" in leg else hold.held - amount
        after = replace(hold, captured=hold.captured + moved, released=hold.released + released)
        if after.held and len(hold.changes) >= self.parts_max:
            raise Refused("too many hold parts")
        if leg["kind"] == "capture":
            self.check_freeze(leg, forced)
        self.holds[leg["hold"]] = replace(after, changes=(*hold.changes, id_))
        return {"moved": self.move(leg, moved), "held": after.held, "released": released}

    def reversals(self, tx_id: str) -> dict[str, int]:
        """The amounts that were returned of this transfer, by the ids of the transfers that did so."""
        return {id_: row.moved for id_, row in self.rows.items() if row.moved and row.sent.get("reverses") == tx_id}

    def left_to_reverse(self, leg: dict) -> int:
        original, returned = self.rows.get(leg["reverses"]), self.reversals(leg["reverses"])
        if original is None or not original.moved or "reverses" in original.sent or len(returned) >= self.reversals_max:
            return 0
        if (original.sent["source"], original.sent["target"]) != (leg["target"], leg["source"]):
            return 0
        return original.moved - sum(returned.values())

    def open(self, leg: dict) -> None:
        currency = self.meaning(leg.get("currency", ""))
        if leg["source"] in self.accounts:
            if "exist_ok" in leg and self.accounts[leg["source"]].currency == currency:
                return
            raise Refused("account exists")
        if currency not in self.exponents:
            raise Refused("unknown currency")
        self.accounts[leg["source"]] = Account(self.index, currency=currency)
        self.configure(leg)

    def configure(self, leg: dict) -> None:
        name = leg["source"]
        account = self.accounts[name]
        if leg.get("state") == "closed" and (account.balance or self.held(name) or self.incoming(name)):
            raise Refused("account not empty")
        labels = {key: value for key, value in (account.labels | leg.get("account_labels", {})).items() if value}
        if not few_labels(labels):
            raise Refused("too many labels")
        self.change(name, labels=labels, **{key: leg[key] for key in ("floor", "ceiling", "state") if key in leg})
        if "velocity" in leg:
            counted = {old._replace(amount=0, count=0): ids for old, ids in account.velocity.items()}
            limits = sorted(leg["velocity"], key=lambda limit: ["day", "month", "week"].index(limit.period))
            self.change(name, velocity={new: counted.get(new._replace(amount=0, count=0), {}) for new in limits})

    def check(self, leg: dict) -> None:
        [account] = self.existing(leg["source"])
        for name, found in (("balance", account.balance), ("available", self.available(leg["source"]))):
            if not leg.get(f"{name}_min", INT64_MIN) <= found <= leg.get(f"{name}_max", INT64_MAX):
                raise Refused(f"check failed: {found}")

    def add_currency(self, code: str, exponent: int, is_default: bool) -> None:
        if (code, is_default) == (self.default_code, True) or (self.exponents.get(code), is_default) == (
            exponent,
            False,
        ):
            return
        if code == self.default_code or code in self.exponents or (is_default and self.default_code):
            raise Refused("currency exists")
        if is_default:
            self.default_code = code
        elif len(self.exponents) < self.currencies_max:
            self.exponents[code] = exponent
        else:
            raise Refused("too many currencies")
