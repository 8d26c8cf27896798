"""Format and parse two kinds of calls in a plan's text: `submit` for transactions, and `ask` for queries.

    submit caller=ann tx t7 memo=rent transfer a1 a2 500 up_to update a2 floor=-5 account_labels.tier=gold tx t8 ...
    submit tx h1 hold a1 a2 5 expires_in_ms=20 tx c1 capture a1 a2 0 hold=h1 rest tx u1 update a1 velocity=out,day,0,9,
    submit tx s1 transfer a1 a3 5 up_to transfer a2 a3 5 continues update a1 spend_until=1700000009000000000
    ask sums stale prefix=a system

A `submit` consists of *clauses*: `tx` headers and legs. Each clause begins with its kind and the words that it always
has. Its other values follow under the names that they have in proto/ledger.proto: a switch by its name alone, each
label as `name.KEY=VALUE`, the rest as `name=VALUE`. Velocity limits are as rows store them: `none`, or each as
DIRECTION,PERIOD,OFFSET,AMOUNT,COUNT with `;` between.

A node adds `caller` and `unforced` after it has checked a caller's rights. `caller` is the caller's name. `unforced`
names an account that the caller does not manage, so `force` does not skip that account's rules. The history of calls
cannot express `unforced`, so a run records no history if its plan uses `unforced`.

A capture or a release with `rest` takes all that is still held, and is written with the amount 0.
"""

import re
from collections import deque
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, Final

from bankd.core.labels import pack_labels, unpack_labels
from bankd.core.ledger.commands import WITH_TWO_ACCOUNTS, Leg, Transaction
from bankd.simulator.world.plans import words
from bankd.simulator.world.plans.plan import Submit
from bankd.simulator.world.plans.words import WordInvalid, one_of
from bankd.types import AccountId, LegKind, TxId

SWITCHES: Final = (
    "up_to", "sweep", "force", "exist_ok", "is_default", "rest", "keep_open", "never_expires", "continues",
    "to_ceiling", "beyond_hold", "system", "newest_first",
)  # fmt: skip
NUMBERS: Final = (
    "floor", "ceiling", "balance_min", "balance_max", "available_min", "available_max", "exponent", "expires_in_ms",
    "spend_until", "at_most", "limit",
)  # fmt: skip
# One velocity limit: the direction, the period, an offset that may be negative, and an amount and a count, each of
# which may be empty.
LIMIT: Final = r"(out|in),(day|week|month),-?[0-9]{1,9}(,[0-9]{0,19}){2}"
LIMITS: Final = re.compile(rf"none|{LIMIT}(;{LIMIT})*")
LABELS: Final = ("labels", "account_labels")

TEXTS: Final = ("memo", "reference", "value_date")
SETTINGS: Final = ("floor", "ceiling", "state", "account_labels", "velocity", "spend_until")
OF_CHAINS: Final = ("continues", "at_most")
PAYMENT: Final = ("SOURCE", "TARGET", "AMOUNT")
# For each clause of a call: the words that it always has, and the values that it may have.
CLAUSES: Final[Mapping[str, tuple[Sequence[str], Sequence[str]]]] = {
    "tx": (("TX-ID",), (*TEXTS, "labels")),
    "transfer": (PAYMENT, ("currency", "reverses", "up_to", "sweep", "force", "to_ceiling", *OF_CHAINS, *TEXTS)),
    "hold": (PAYMENT, ("currency", "up_to", "force", "expires_in_ms", "never_expires", *OF_CHAINS, *TEXTS)),
    "capture": (PAYMENT, ("currency", "hold", "rest", "keep_open", "force", "beyond_hold", *TEXTS)),
    "extend": (PAYMENT, ("currency", "hold", "expires_in_ms", "never_expires", *TEXTS)),
    "release": (PAYMENT, ("currency", "hold", "rest", *TEXTS)),
    "open": (("ACCOUNT",), ("currency", *SETTINGS, "exist_ok", *TEXTS)),
    "update": (("ACCOUNT",), (*SETTINGS, *TEXTS)),
    "check": (("ACCOUNT",), ("balance_min", "balance_max", "available_min", "available_max", *TEXTS)),
    "currency": (("CODE",), ("exponent", "is_default", *TEXTS)),
    "close_period": (("LAST-DAY",), TEXTS),
}
# These legs have no account. Their first word is this value.
FIRST_VALUES: Final = {LegKind.CURRENCY: "currency", LegKind.CLOSE_PERIOD: "last_day"}
# The values that each query of `ask` may have.
QUESTIONS: Final[Mapping[str, Sequence[str]]] = {
    "transaction": ("tx_id",),
    "currencies": (),
    "periods": (),
    "account": ("account",),
    "accounts": ("prefix", "labels", "system"),
    "sums": ("prefix", "labels", "system"),
    "rows": ("kinds", "reference", "value_date_min", "value_date_max", "newest_first"),
    "hold": ("hold",),
    "holds": ("account", "after", "limit"),
}


def submit_words(submit: Submit) -> Iterator[str]:
    yield from value_words({"caller": submit.caller} if submit.caller else {})
    yield from (f"unforced={words.name(account)}" for account in sorted(submit.unforced))
    for transaction in submit.transactions:
        yield from ("tx", words.name(transaction.tx_id), *value_words(transaction.values))
        for leg in transaction.legs:
            values = dict(leg.values)
            yield leg.kind.value
            yield words.name(values.pop(FIRST_VALUES[leg.kind]) if leg.kind in FIRST_VALUES else leg.source)
            if leg.kind in WITH_TWO_ACCOUNTS:
                yield from (words.name(leg.target), str(leg.amount))
            yield from value_words(values)


def value_words(values: Mapping[str, Any]) -> Iterator[str]:
    for name, value in values.items():
        if name in LABELS:
            yield from (f"{name}.{words.name(key)}={words.name(text)}" for key, text in unpack_labels(value).items())
        elif name in SWITCHES:
            yield name
        else:
            yield f"{name}={value if name in NUMBERS else words.name(value)}"


def read_submit(given: Sequence[str]) -> Submit:
    """Parse the words after `submit`. Raises WordInvalid."""
    rest = deque(given)
    origin = _until_next_clause(rest)
    unforced = [word for word in origin if word.startswith("unforced=")]
    origin_values = read_values("submit", [word for word in origin if word not in unforced], ("caller", "unforced"))
    drafts: list[tuple[TxId, list[Leg], dict[str, Any]]] = []  # the id, legs and values of each transaction
    while rest:
        kind = rest.popleft()
        required, names = CLAUSES[kind]
        if len(rest) < len(required):
            raise WordInvalid(f"{kind} needs {' '.join(required)}")
        fixed = [words.read_name(rest.popleft()) for _ in required]
        values = read_values(kind, _until_next_clause(rest), names)
        if kind == "tx":
            drafts.append((TxId(fixed[0]), [], values))
        elif drafts:
            _, current_legs, _ = drafts[-1]
            current_legs.append(_leg(LegKind(kind), fixed, values))
        else:
            raise WordInvalid(f"{kind} is a leg, so `tx TX-ID` must come before it")
    transactions = tuple(Transaction(tx_id, tuple(legs), values) for tx_id, legs, values in drafts)
    accounts = frozenset(AccountId(words.read_name(word.partition("=")[2])) for word in unforced)
    return Submit(transactions, origin_values.get("caller", ""), accounts)


def _until_next_clause(rest: deque[str]) -> list[str]:
    taken = []
    while rest and rest[0] not in CLAUSES:
        taken.append(rest.popleft())
    return taken


def _leg(kind: LegKind, fixed: Sequence[str], values: dict[str, Any]) -> Leg:
    if kind in WITH_TWO_ACCOUNTS:
        return Leg(kind, AccountId(fixed[0]), AccountId(fixed[1]), words.read_count(fixed[2]), values)
    if kind in FIRST_VALUES:
        return Leg(kind, values={FIRST_VALUES[kind]: fixed[0], **values})
    return Leg(kind, AccountId(fixed[0]), values=values)


def read_values(kind: str, given: Sequence[str], names: Collection[str]) -> dict[str, Any]:
    """Read the values of one clause of a call, which may have those with these `names`."""
    values: dict[str, Any] = {}
    for word in given:
        left, equals, text = word.partition("=")
        name, dot, key = left.partition(".")
        if name not in names or (name in values and name not in LABELS):
            raise WordInvalid(f"{kind} takes no {'second ' if name in names else ''}{name!r}{one_of(names)}")
        needs_key = name in LABELS
        needs_value = name not in SWITCHES
        if bool(dot) != needs_key or bool(equals) != needs_value or (equals and not text):
            form = name if name in SWITCHES else f"{name}.KEY=VALUE" if name in LABELS else f"{name}=VALUE"
            raise WordInvalid(f"{word!r} does not have the form {form}")
        if name == "velocity" and LIMITS.fullmatch(text) is None:
            raise WordInvalid(f"{text!r} is neither none nor limits such as out,day,0,500,;in,week,-60,,3")
        if name in LABELS:
            values.setdefault(name, {})[words.read_name(key)] = words.read_name(text)
        elif name in SWITCHES:
            values[name] = True
        else:
            values[name] = words.read_count(text) if name in NUMBERS else words.read_name(text)
    return {name: pack_labels(value) if name in LABELS else value for name, value in values.items()}
