"""The bank, written to be checked by eye against docs/guarantees.md: dicts of accounts and rows, one command at a time.

It knows nothing of columns, numbers, batches or digests, and checks its input by rules of its own. A transaction keeps
a copy of the bank, and goes back to it if a leg is refused. The real ledger must agree with it on every answer.

A leg is a dict with its `kind` and the fields of proto/ledger.proto that are set. A leg with one account has it in
`source`. Labels are dicts. An answer is a reason in small letters, such as "insufficient funds: 30".
"""

import re
import unicodedata
from dataclasses import dataclass, field, replace
from datetime import date

INT64_MIN, INT64_MAX = -(2**63), 2**63 - 1

TEXTS = {"memo", "reference", "value_date"}
SETTINGS = {"floor", "ceiling", "state", "account_labels"}
TESTS = {"balance_min", "balance_max", "available_min", "available_max"}
FIELDS = {
    "transfer": {"source", "target", "amount", "currency", "reverses", "up_to", "sweep", "force"},
    "open": {"source", "currency", "exist_ok", *SETTINGS},
    "update": {"source", *SETTINGS},
    "check": {"source", *TESTS},
    "currency": {"currency", "exponent", "is_default"},
}


# What is well formed


def good_text(text: str, bytes_max: int) -> bool:
    try:
        size = len(text.encode("utf-8"))
    except UnicodeEncodeError:
        return False
    return size <= bytes_max and not any(unicodedata.category(letter) == "Cc" for letter in text)


def good_id(text: str) -> bool:
    return text != "" and good_text(text, 128)


def good_customer(text: str) -> bool:
    return good_id(text) and text[0] != "@"


def good_date(text: str) -> bool:
    try:
        return date.fromisoformat(text).isoformat() == text
    except ValueError:
        return False


def few_labels(labels: dict[str, str]) -> bool:
    return len(labels) <= 16 and good_text("".join([*labels, *labels.values()]), 512)


def good_labels(labels: dict[str, str]) -> bool:
    return few_labels(labels) and all(key != "" and "=" not in key for key in labels)


def good_number(number: int) -> bool:
    return INT64_MIN <= number <= INT64_MAX


GOOD = {
    "source": good_customer,
    "target": good_customer,
    "amount": lambda amount: 1 <= amount <= INT64_MAX,
    "memo": lambda memo: good_text(memo, 256),
    "reference": lambda reference: good_text(reference, 128),
    "reverses": good_id,
    "value_date": good_date,
    "currency": lambda code: re.fullmatch("[A-Z][A-Z0-9]{1,11}", code),
    "exponent": lambda exponent: 0 <= exponent <= 9,
    "state": lambda state: state in ("open", "no-debits", "no-credits", "frozen", "closed"),
    "labels": lambda labels: good_labels(labels) and all(labels.values()),
    "account_labels": good_labels,
    **dict.fromkeys(("floor", "ceiling", *TESTS), good_number),
    **dict.fromkeys(("up_to", "sweep", "force", "exist_ok", "is_default"), bool),
}


def good_fields(fields: dict, allowed: set[str]) -> bool:
    return all(name in allowed and GOOD[name](value) for name, value in fields.items())


def good_leg(leg: dict) -> bool:
    fields = dict(leg)
    kind = fields.pop("kind")
    if kind not in FIELDS or not good_fields(fields, FIELDS[kind] | TEXTS):
        return False
    if kind == "transfer":
        if not {"source", "target", "amount"} <= leg.keys() or leg["source"] == leg["target"]:
            return False
        return not ("force" in leg or "reverses" in leg) if "up_to" in leg else "sweep" not in leg
    if kind == "currency":
        return "currency" in leg and "exponent" in leg and ("is_default" not in leg or leg["exponent"] == 2)
    if kind == "open" and not all(leg.get("account_labels", {}).values()):
        return False
    if (kind == "update" and SETTINGS.isdisjoint(leg)) or (kind == "check" and TESTS.isdisjoint(leg)):
        return False
    return "source" in leg and leg.get("floor", INT64_MIN) <= leg.get("ceiling", INT64_MAX)


def good_transaction(tx_id: str, legs: list[dict], shared: dict) -> bool:
    if not good_id(tx_id) or not 1 <= len(legs) <= 1000 or (len(legs) > 1 and not good_text(tx_id, 123)):
        return False
    return good_fields(shared, {*TEXTS, "labels"}) and all(map(good_leg, legs))


# The bank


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

    @property
    def available(self) -> int:
        return min(max(self.balance - self.floor, 0), INT64_MAX)


@dataclass(frozen=True)
class Row:
    sent: dict  # the leg, with what it got from its transaction, and with its place in it
    index: int
    caller: str
    answer: str = "ok"
    moved: int = 0
    missing: tuple[str, ...] = ()
    accounts: tuple[str, ...] = ()  # whose history shows it: those that it names, and that existed right afterwards


@dataclass(frozen=True)
class Done:
    """The outcome of a transaction. `leg` has the cause of a refusal."""

    answer: str
    index: int = 0
    leg: int = 0
    missing: tuple[str, ...] = ()
    repeated: bool = False
    amounts: tuple[int, ...] = ()


class Refused(Exception):
    def __init__(self, answer: str, missing: tuple[str, ...] = ()) -> None:
        self.answer, self.missing = answer, missing


@dataclass
class NaiveBank:
    index: int = 0  # of the entry that is being applied; the test sets it
    accounts: dict[str, Account] = field(default_factory=lambda: {"@opening": Account(0)})
    exponents: dict[str, int] = field(default_factory=lambda: {"": 2})
    default_code: str = ""
    rows: dict[str, Row] = field(default_factory=dict)
    requests: dict[str, tuple[tuple[str, int], str]] = field(default_factory=dict)
    currencies_max: int = 1000
    reversals_max: int = 100

    @property
    def balances(self) -> dict[str, int]:
        return {name: account.balance for name, account in self.accounts.items()}

    def change(self, name: str, **changes: object) -> None:
        self.accounts[name] = replace(self.accounts[name], **changes)

    def meaning(self, code: str) -> str:
        return "" if code == self.default_code else code

    def existing(self, *names: str) -> list[Account]:
        if missing := tuple(name for name in names if name not in self.accounts):
            raise Refused("invalid account", missing)
        return [self.accounts[name] for name in names]

    # Commands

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
                return Done(row.answer, row.index, number, row.missing, repeated)
        amounts = tuple(row.moved for row in rows) if any("up_to" in leg for leg in legs) else ()
        return Done("ok", rows[0].index, repeated=repeated, amounts=amounts)

    def same(self, one: dict, other: dict) -> bool:
        one, other = (leg | {"currency": self.meaning(leg.get("currency", ""))} for leg in (one, other))
        return one == other

    def record(self, sent: dict[str, dict], caller: str, unforced) -> None:
        before = dict(self.accounts), dict(self.exponents), self.default_code
        for id_, leg in sent.items():
            try:
                self.rows[id_] = Row(leg, self.index, caller, moved=self.run(leg, unforced))
            except Refused as refused:
                self.accounts, self.exponents, self.default_code = before
                self.rows |= {other: Row(sent[other], self.index, caller, "other leg refused") for other in sent}
                self.rows[id_] = Row(leg, self.index, caller, refused.answer, missing=refused.missing)
                break
        for id_, leg in sent.items():
            named = [leg[side] for side in ("source", "target") if leg.get(side) in self.accounts]
            self.rows[id_] = replace(self.rows[id_], accounts=tuple(named))

    # Legs

    def run(self, leg: dict, unforced) -> int:
        """Return the money that the leg moved, or raise Refused."""
        match leg["kind"]:
            case "transfer":
                return self.move(leg, unforced)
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
        return 0

    def move(self, leg: dict, unforced) -> int:
        """The rules are in the order of K26."""
        source, target = self.existing(leg["source"], leg["target"])
        source_forced, target_forced = ("force" in leg and leg[side] not in unforced for side in ("source", "target"))
        amount = leg["amount"]
        if "closed" in (source.state, target.state):
            raise Refused("account closed")
        if not source.currency == target.currency == self.meaning(leg.get("currency", "")):
            raise Refused("currency mismatch")
        if "reverses" in leg and amount > (left := self.left_to_reverse(leg)):
            raise Refused(f"invalid reversal: {left}")
        if source.state in ("frozen", "no-debits") and not source_forced:
            raise Refused("account frozen")
        if target.state in ("frozen", "no-credits") and not target_forced:
            raise Refused("account frozen")
        if "up_to" in leg:
            amount = min(amount, source.available, source.balance if "sweep" in leg else amount)
            if amount <= 0:
                return 0
        if source.floor != INT64_MIN and not source_forced and source.balance - amount < source.floor:
            raise Refused(f"insufficient funds: {source.available}")
        if source.balance - amount < INT64_MIN:
            raise Refused("limit exceeded")
        if target.ceiling != INT64_MAX and not target_forced and target.balance + amount > target.ceiling:
            raise Refused(f"ceiling exceeded: {max(target.ceiling - target.balance, 0)}")
        if target.balance + amount > INT64_MAX:
            raise Refused("limit exceeded")
        self.change(leg["source"], balance=source.balance - amount)
        self.change(leg["target"], balance=target.balance + amount)
        return amount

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
        account = self.accounts[leg["source"]]
        if leg.get("state") == "closed" and account.balance != 0:
            raise Refused("account not empty")
        labels = {key: value for key, value in (account.labels | leg.get("account_labels", {})).items() if value}
        if not few_labels(labels):
            raise Refused("too many labels")
        named = {name: leg[name] for name in ("floor", "ceiling", "state") if name in leg}
        self.change(leg["source"], labels=labels, **named)

    def check(self, leg: dict) -> None:
        [account] = self.existing(leg["source"])
        for name, found in (("balance", account.balance), ("available", account.available)):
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
