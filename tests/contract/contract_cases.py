"""docs/reference/rules.md as a table: calls, and what each must answer, whatever client makes them.

A call is the name of its method and its request, as protobuf's JSON: 64-bit numbers are text. Ids begin with "~", which
stands for a prefix that no other test uses.
"""

import base64

import attrs

from bankd.errors import Code, Refusal
from bankd.types import BALANCE_MAX, BATCH_TRANSFERS_MAX, NO_END, SPEND_UNTIL_MIN
from bankd.wire.frames import REQUEST_BYTES_MAX
from bankd.wire.schemas import CLUSTER_VERSION_TOO_LOW
from tests.client.fake_server import DropAfter, NeverAnswer, Refuse
from tests.server.gateway.helpers import NO_LEADER, OVERLOADED


@attrs.frozen
class Call:
    method: str
    request: dict[str, object]
    caller: str = "admin"  # a role; "" has no token


@attrs.frozen
class Refused:
    """An error. `names` are parts of its message, for people to find the fault."""

    code: str
    reason: str
    names: tuple[str, ...] = ()
    metadata: dict[str, str] = attrs.field(factory=dict)
    retryable: bool = False


def create(account, initial_balance=0, **fields):
    return Call("CreateAccount", {"account": {"id": account}, "initial_balance": str(initial_balance), **fields})


def balance(account, **read):
    return Call("GetBalance", {"account": {"id": account}, **({"read": read} if read else {})})


def account(name):
    return Call("GetAccount", {"account": {"id": name}})


def transfer(source, target, amount, tx_id, **fields):
    ids = {"from": {"id": source}, "to": {"id": target}, "client_tx_id": {"id": tx_id}}
    return Call("Transfer", {**ids, "amount": str(amount), **fields})


def status(tx_id):
    return Call("GetTransferStatus", {"client_tx_id": {"id": tx_id}})


def history(name, **conditions):
    return Call("ListTransfers", {"account": {"id": name}, **conditions})


def submit(*rows):
    """Rows are (client_tx_id, source, target, amount)."""
    names = ("client_tx_ids", "sources", "targets", "amounts")
    columns = zip(*rows, strict=True) if rows else ((),) * 4
    return Call("SubmitTransfers", dict(zip(names, map(list, columns), strict=True)))


def transaction(tx_id, *legs, **fields):
    return Call("SubmitTransactions", {"transactions": [{"tx_id": tx_id, "legs": list(legs), **fields}]})


def leg(kind, **fields):
    return {kind: fields}


def move(source, target, amount):
    return leg("transfer", source=source, target=target, amount=str(amount))


def step(kind, source="~a", target="~b", **fields):
    """A hold, a capture or a release."""
    return leg(kind, source=source, target=target, **fields)


def get_hold(hold):
    return Call("GetHold", {"hold": hold})


def list_holds(name, **conditions):
    return Call("ListHolds", {"account": {"id": name}, **conditions})


def denied(number, needed, tx_id="~t"):
    return Refused("PERMISSION_DENIED", "PERMISSION_DENIED", (needed,), {"transaction": tx_id, "leg": str(number)})


def by(role, call):
    return attrs.evolve(call, caller=role)


def invalid(reason, *names):
    return Refused("INVALID_ARGUMENT", reason, names)


def not_found(reason, name):
    return Refused("NOT_FOUND", reason, (name,))


def conflict(differs, tx_id="~t"):
    return Refused("ALREADY_EXISTS", "ID_CONFLICT", (differs,), {"client_tx_id": tx_id, "differs": differs})


CREATED = {"success": True, "message": "Account created"}
EXISTS = {"success": False, "message": "Account already exists", "limit_exceeded": False}
OK = {"status": "COMMITTED_OK", "message": "Transfer committed"}
POOR = {"status": "COMMITTED_INSUFFICIENT_FUNDS", "message": "Insufficient funds"}
NO_ACCOUNT = {"status": "COMMITTED_INVALID_ACCOUNT", "message": "Invalid account"}
NO_TRANSFER = not_found("TRANSFER_NOT_FOUND", "~t")
DENIED = Refused("PERMISSION_DENIED", "PERMISSION_DENIED")
NO_REVERSAL = {"status": "COMMITTED_INVALID_REVERSAL", "message": "Invalid reversal"}
TOO_LONG = "x" * 129


def holds(name, amount):
    return balance(name), {"balance": str(amount)}


TWO_ACCOUNTS = [(create("~a", 100), CREATED), (create("~b"), CREATED)]
PAID = [*TWO_ACCOUNTS, (transfer("~a", "~b", 60, "~t"), OK)]

CASES = {
    # Fixed behaviour
    "an account is created once, and its first balance stays": [
        (create("~a", 100), CREATED),
        (create("~a", 100), EXISTS),
        (create("~a", 7), EXISTS),
        holds("~a", 100),
        (account("~a"), {"account": {"balance": "100", "initial_balance": "100"}}),
    ],
    "a balance of 0 is present": [(create("~a"), CREATED), holds("~a", 0)],
    "an unknown account is not found": [(balance("~a"), not_found("ACCOUNT_NOT_FOUND", "~a"))],
    "a funded transfer moves both balances, and its status is known": [
        *PAID,
        holds("~a", 40),
        holds("~b", 60),
        (status("~t"), {"status": "COMMITTED_OK", "from": {"id": "~a"}, "to": {"id": "~b"}, "amount": "60"}),
    ],
    "a transfer of an unknown account is recorded": [
        (create("~a", 100), CREATED),
        (transfer("~a", "~x", 1, "~t"), {**NO_ACCOUNT, "missing": ["~x"]}),
        (transfer("~x", "~a", 1, "~u"), NO_ACCOUNT),
        (status("~t"), {"status": "COMMITTED_INVALID_ACCOUNT", "missing": ["~x"]}),
        holds("~a", 100),
    ],
    "a transfer of more than the source has is recorded, and stays refused": [
        *TWO_ACCOUNTS,
        (transfer("~b", "~a", 50, "~t"), {**POOR, "available": "0"}),
        (transfer("~a", "~b", 100, "~funds"), OK),
        (transfer("~b", "~a", 50, "~t"), {**POOR, "available": "0"}),
        (status("~t"), {"status": "COMMITTED_INSUFFICIENT_FUNDS"}),
        holds("~b", 100),
    ],
    "an id again moves money once, and the answer says so": [
        *PAID,
        (transfer("~a", "~b", 60, "~t"), {**OK, "repeated": True}),
        holds("~a", 40),
        holds("~b", 60),
    ],
    "a history has what an account paid and was paid": [
        *PAID,
        (transfer("~b", "~a", 10, "~back"), OK),
        (history("~b", newest_first=True, limit=1), {"ids": ["~back"], "balance": "50"}),
        (history("~b", statuses=["COMMITTED_OK"]), {"ids": ["~t", "~back"]}),
        (history("~x"), not_found("ACCOUNT_NOT_FOUND", "~x")),
    ],
    "an unknown transfer is not found": [(status("~t"), NO_TRANSFER)],
    # Decisions
    "K1 amount 0, whose id stays free": [
        *TWO_ACCOUNTS,
        (transfer("~a", "~b", 0, "~t"), invalid("AMOUNT_NOT_POSITIVE", "amount")),
        (transfer("~a", "~b", -5, "~t"), invalid("AMOUNT_NOT_POSITIVE", "amount")),
        (submit(("~t", "~a", "~b", 0)), invalid("AMOUNT_NOT_POSITIVE")),
        (status("~t"), NO_TRANSFER),
        (transfer("~a", "~b", 1, "~t"), OK),
    ],
    "K2 to itself": [(transfer("~a", "~a", 1, "~t"), invalid("SAME_ACCOUNT"))],
    "K3 an id again with another field": [
        *PAID,
        (create("~c"), CREATED),
        (transfer("~c", "~b", 60, "~t"), conflict("from")),
        (transfer("~a", "~c", 60, "~t"), conflict("to")),
        (transfer("~a", "~b", 61, "~t"), conflict("amount")),
        (transfer("~a", "~b", 60, "~t", memo="rent"), conflict("memo")),
        (transfer("~a", "~b", 60, "~t", reference="inv-7"), conflict("reference")),
        (status("~t"), {"status": "COMMITTED_OK"}),
        holds("~a", 40),
    ],
    "K4 no id": [
        (transfer("~a", "~b", 1, ""), invalid("CLIENT_TX_ID_MISSING", "client_tx_id")),
        (status(""), invalid("CLIENT_TX_ID_MISSING")),
    ],
    "K5 shape of ids": [
        (transfer("~a", "~b", 1, TOO_LONG), invalid("CLIENT_TX_ID_INVALID")),
        (transfer("~a", "~b", 1, "two\nlines"), invalid("CLIENT_TX_ID_INVALID")),
        (balance(""), invalid("ACCOUNT_ID_INVALID")),
        (create("@mine"), invalid("SYSTEM_ACCOUNT")),
        (create("~a", request_id={"id": TOO_LONG}), invalid("REQUEST_ID_INVALID")),
        (create("~" + "é" * 50, 1), CREATED),
        holds("~" + "é" * 50, 1),
    ],
    "K6 negative opening balance": [(create("~a", -1), invalid("NEGATIVE_INITIAL_BALANCE"))],
    "K7 all balances add up to 0": [
        (create("~a", 100), CREATED),
        (Call("ListAccounts", {"system": True, "limit": 1000}), {"sum of the balances": 0, "more": False}),
    ],
    "K8 an account again with the same request_id": [
        (create("~a", 100, request_id={"id": "~r"}), {**CREATED, "repeated": False}),
        (create("~a", 100, request_id={"id": "~r"}), {**CREATED, "repeated": True}),
        (create("~a", 100, request_id={"id": "~s"}), {**EXISTS, "repeated": False}),
        (create("~a", 100, request_id={"id": "~s"}), {**EXISTS, "repeated": True}),
        (create("~a", 7, request_id={"id": "~r"}), Refused("ALREADY_EXISTS", "ID_CONFLICT")),
        holds("~a", 100),
    ],
    "K9 an opening balance that would leave 64 bits": [
        (create("~a", 2), CREATED),
        (create("~b", BALANCE_MAX), {"success": False, "limit_exceeded": True}),
        (balance("~b"), not_found("ACCOUNT_NOT_FOUND", "~b")),
    ],
    "K9 amounts beyond 53 bits arrive exactly": [(create("~a", 2**53 + 1), CREATED), holds("~a", 2**53 + 1)],
    "K12 reads": [
        (create("~a", 1), CREATED),
        (balance("~a", mode="LINEARIZABLE"), {"balance": "1"}),
        (balance("~a", mode="BOUNDED", max_age_ms="60000"), {"balance": "1"}),
        (balance("~a", mode="AT_LEAST", index="1"), {"balance": "1"}),
        (balance("~a", mode="STALE"), {"balance": "1"}),
    ],
    "K16 batches": [
        *TWO_ACCOUNTS,
        (
            submit(("~t", "~a", "~b", 60), ("~u", "~a", "~b", 60), ("~t", "~a", "~b", 1), ("~v", "~a", "~x", 1)),
            {"outcomes": base64.b64encode(bytes([1, 2, 255, 3])).decode()},
        ),
        holds("~a", 40),
    ],
    "K16 a request of more than 3.5 MiB": [
        (transfer("~a", "~b", 1, "~t", memo="x" * 4 * 2**20), invalid("REQUEST_TOO_LARGE", str(REQUEST_BYTES_MAX))),
    ],
    "K17 rights": [
        (by("", balance("~a")), Refused("UNAUTHENTICATED", "UNAUTHENTICATED")),
        (by("reader", create("~a")), DENIED),
        (by("reader", transfer("~a", "~b", 1, "~t")), DENIED),
        (by("reader", balance("~a")), not_found("ACCOUNT_NOT_FOUND", "~a")),
        (by("teller", transfer("~a", "~b", 1, "~t")), DENIED),
    ],
    "K19 a memo and a reference": [
        *TWO_ACCOUNTS,
        (transfer("~a", "~b", 60, "~t", memo="rent March"), OK),
        (transfer("~a", "~b", 60, "~t", memo="rent March"), OK),
        (status("~t"), {"memo": "rent March"}),
        (transfer("~a", "~b", 60, "~t"), conflict("memo")),
        (transfer("~a", "~b", 1, "~u", memo="two\nlines"), invalid("MEMO_INVALID")),
        (transfer("~a", "~b", 1, "~u", memo="x" * 257), invalid("MEMO_INVALID")),
        (transfer("~a", "~b", 1, "~u", reference=TOO_LONG), invalid("REFERENCE_INVALID")),
    ],
    "K20 a reversal": [
        *TWO_ACCOUNTS,
        (transfer("~a", "~b", 60, "~t", reference="inv-7"), OK),
        (transfer("~b", "~a", 50, "~back", reverses="~t"), OK),
        (transfer("~b", "~a", 11, "~more", reverses="~t"), {**NO_REVERSAL, "available": "10"}),
        (transfer("~a", "~b", 1, "~again", reverses="~back"), {**NO_REVERSAL, "available": "0"}),
        (transfer("~b", "~a", 50, "~back"), conflict("reverses", "~back")),
        (status("~t"), {"status": "COMMITTED_OK", "reference": "inv-7", "reversed": "50", "reversals": ["~back"]}),
        holds("~a", 90),
    ],
    "K21 changes": [
        *PAID,
        (transfer("~b", "~a", 61, "~more"), POOR),
        (
            Call("ListChanges", {"account": {"id": "~b"}, "after": "0"}),
            {"changed": ["~b", "~t", "~more"], "more": False},
        ),
    ],
    "K22 a time in seconds": [
        (create("~a", 1), CREATED),
        (history("~a", since_ns="1790000000"), invalid("TIME_NOT_NANOSECONDS")),
    ],
    "K12 a lease read": [
        (create("~a", 1), CREATED),
        (balance("~a", mode="LEASE"), {"balance": "1"}),
    ],
    "K16 batches without a row, and with too many": [
        (submit(), invalid("BATCH_EMPTY")),
        (
            submit(*[("~t", "~a", "~b", 1)] * (BATCH_TRANSFERS_MAX + 1)),
            invalid("BATCH_TOO_LARGE", str(BATCH_TRANSFERS_MAX)),
        ),
    ],
}

DONE = {"outcome": {"status": "COMMITTED_OK"}}
HELD = [*TWO_ACCOUNTS, (transaction("~h", step("hold", amount="60")), DONE)]
EXCEEDED = {"status": "COMMITTED_LIMIT_EXCEEDED", "reason": "HOLD_EXCEEDED", "available": "60"}
NOTHING_OUT = {"direction": "out", "period": "month", "count": "0", "utc_offset_minutes": -300}
TOO_FAST = {"reason": "VELOCITY_EXCEEDED", "exceeded": {"limit": NOTHING_OUT, "count": "0"}}
PAST, NEVER = str(SPEND_UNTIL_MIN), str(NO_END)
ENDED = {"available": "0", "spend_until": PAST, "expired": True}


def c_then_a(amount, kind="transfer"):
    """A chain that takes from ~c, and then from ~a."""
    return step(kind, "~c", amount=str(amount), up_to=True), step(kind, "~a", amount=str(amount), continues=True)


TRANSACTION_CASES = {
    "K24 a refused transaction names its leg, and moves nothing": [
        *TWO_ACCOUNTS,
        (
            transaction("~t", move("~a", "~b", 60), move("~a", "~b", 60)),
            {"outcome": {"reason": "INSUFFICIENT_FUNDS", "leg": 2, "available": "40"}},
        ),
        holds("~a", 100),
        (transaction("~u", move("~a", "~b", 60), move("~a", "~b", 40)), {"outcome": {"status": "COMMITTED_OK"}}),
        (Call("SumBalances", {"prefix": "~b"}), {"sum": {"balance": "100", "accounts": "1"}}),
        (status("~u"), Refused("FAILED_PRECONDITION", "NOT_A_TRANSFER")),
        (transaction("~u", move("~a", "~b", 60)), {"outcome": {"status": "UNKNOWN", "reason": "ID_CONFLICT"}}),
    ],
    "K34 a row has its caller, whose role limits its legs": [
        (by("manager", transaction("~t", leg("open", account="mine~", floor="-5"))), DENIED),
        (by("teller", transaction("~t", leg("currency", currency="JPY", exponent=0))), DENIED),
        (by("teller", transaction("~t", leg("open", account="~a"))), {"outcome": {"status": "COMMITTED_OK"}}),
        (Call("GetTransaction", {"tx_id": "~t"}), {"row": {"kind": "open", "caller": "teller"}}),
        (transfer("~a", "~x", 1, "~u"), NO_ACCOUNT),
        (status("~u"), {"caller": "admin"}),
    ],
    "K38 a hold reserves money, which no other leg can spend": [
        *HELD,
        (balance("~a"), {"balance": "100", "held": "60", "incoming": "0", "available": "40"}),
        (account("~b"), {"account": {"balance": "0", "held": "0", "incoming": "60", "available": "0"}}),
        (transfer("~a", "~b", 41, "~t"), {**POOR, "available": "40"}),
        (transaction("~u", step("hold", amount="99", up_to=True)), {"outcome": {"amounts": ["40"]}}),
        (Call("SumBalances", {"prefix": "~"}), {"sum": {"balance": "100", "held": "100", "incoming": "100"}}),
        (status("~h"), Refused("FAILED_PRECONDITION", "NOT_A_TRANSFER")),
        (history("~b"), {"ids": ["~t"]}),
        (history("~b", kinds=["hold"]), {"ids": ["~h", "~u"]}),
        (transaction("~v", step("hold", amount="1", expires_in_ms="0")), invalid("LEG_INVALID", "never_expires")),
    ],
    "K39 a hold is captured and released in parts, and ends once": [
        *HELD,
        (transaction("~c", step("capture", hold="~h", amount="61")), {"outcome": EXCEEDED}),
        (transaction("~d", step("capture", hold="~h", amount="10", keep_open=True)), DONE),
        (transaction("~r", step("release", hold="~h", amount="5")), DONE),
        (transaction("~e", step("capture", hold="~h", amount="40")), DONE),
        (transaction("~f", step("capture", hold="~h", rest=True)), {"outcome": {"reason": "HOLD_NOT_OPEN"}}),
        (status("~e"), {"status": "COMMITTED_OK", "amount": "40", "hold": "~h", "held": "0", "released": "5"}),
        (history("~b", statuses=["COMMITTED_OK"]), {"ids": ["~d", "~e"]}),
        (balance("~a"), {"balance": "50", "held": "0", "available": "50"}),
        (transaction("~g", step("release", rest=True)), invalid("LEG_INVALID", "hold")),
    ],
    "K39 only its target may end a hold without paying it": [
        (create("mine", 100), {}),  # the account of the teller and the manager, which other tests open, too
        (create("~a", 100), CREATED),
        (transaction("~h", step("hold", "~a", "mine", amount="60")), DONE),
        (by("teller", transaction("~t", step("hold", "~a", "mine", amount="1"))), denied(1, "the account '~a'")),
        (by("teller", transaction("~t", step("release", "~a", "mine", hold="~h", rest=True))), DONE),
        (
            by("teller", transaction("~u", move("mine", "~a", 1), step("release", "mine", "~a", hold="~h", rest=True))),
            denied(2, "only the target", "~u"),
        ),
        (
            by("manager", transaction("~u", step("capture", "mine", "~a", hold="~h", amount="1"))),
            denied(1, "keep_open", "~u"),
        ),
        (by("teller", transaction("~u", leg("update", account="mine", velocity={}))), denied(1, "manager", "~u")),
    ],
    "K41 holds are read one by one, and listed by page": [
        *HELD,
        (transaction("~i", step("hold", amount="1", never_expires=True), step("hold", amount="2")), DONE),
        (by("reader", get_hold("~i#1")), {"hold": {"state": "open", "expires_ns": "0", "caller": "admin"}}),
        (by("reader", list_holds("~b", limit=2)), {"hold ids": ["~h", "~i#1"], "next_after": "~i#1"}),
        (transaction("~c", step("capture", hold="~h", amount="45")), DONE),
        (get_hold("~h"), {"hold": {"state": "captured", "captured": "45", "released": "15"}, "row": {"asked": "60"}}),
        (list_holds("~a"), {"hold ids": ["~i#1", "~i#2"], "next_after": ""}),
        (get_hold("~i"), not_found("HOLD_NOT_FOUND", "~i")),
        (get_hold(""), invalid("HOLD_INVALID")),
        (list_holds("~x"), not_found("ACCOUNT_NOT_FOUND", "~x")),
        (list_holds("~a", limit=1001), invalid("LIMIT_OUT_OF_RANGE", "1000")),
    ],
    "K43 a refusal names the velocity limit, and what is used": [
        *TWO_ACCOUNTS,
        (transaction("~l", leg("update", account="~a", velocity={"limits": [NOTHING_OUT]})), DONE),
        (transfer("~a", "~b", 1, "~t"), {"status": "COMMITTED_LIMIT_EXCEEDED", **TOO_FAST}),
        (status("~t"), TOO_FAST),
        (submit(("~u", "~a", "~b", 1)), {"detail": TOO_FAST}),
        (transaction("~v", step("hold", amount="1")), {"outcome": TOO_FAST}),
        (transaction("~m", leg("update", account="~a", velocity={"limits": [{}]})), invalid("VELOCITY_INVALID")),
        (transaction("~m", leg("update", account="~a", velocity={})), DONE),
        (transfer("~a", "~b", 1, "~w"), OK),
    ],
    "K52 a leg continues only one with up_to and the same amount": [
        (transaction("~t", c_then_a(30)[1]), invalid("LEG_INVALID", "up_to")),
        (transaction("~t", c_then_a(30)[0], c_then_a(29)[1]), invalid("LEG_INVALID", "leg 2", "amount")),
    ],
    "K53 a chain takes from one source after the other": [
        *TWO_ACCOUNTS,
        (create("~c", 10), CREATED),
        (
            transaction("~t", *c_then_a(111)),
            {"outcome": {"reason": "INSUFFICIENT_FUNDS", "leg": 2, "available": "110"}},
        ),
        (transaction("~u", *c_then_a(30)), {"outcome": {"amounts": ["10", "20"]}}),
        (transaction("~u", *c_then_a(30)), {"outcome": {"amounts": ["10", "20"], "repeated": True}}),
        (status("~u#2"), {"amount": "20", "asked": "30", "continues": True}),
        (transaction("~h", *c_then_a(30, "hold")), {"outcome": {"amounts": ["0", "30"]}}),
        (get_hold("~h#2"), {"hold": {"held": "30"}, "row": {"continues": True}}),
    ],
    "K54 only a manager sets an end, in nanoseconds": [
        (by("teller", transaction("~t", leg("open", account="mine", spend_until=PAST))), denied(1, "manager")),
        (by("teller", transaction("~t", leg("update", account="mine", spend_until=NEVER))), denied(1, "manager")),
        (
            transaction("~t", leg("open", account="~a", spend_until="1800000000")),
            invalid("SPEND_UNTIL_INVALID", "nano"),
        ),
        (transaction("~t", leg("open", account="~a", spend_until="0")), invalid("SPEND_UNTIL_INVALID", NEVER)),
    ],
    "K55 money that has ended is not available": [
        *HELD,
        (transaction("~e", leg("update", account="~a", spend_until=PAST)), DONE),
        (Call("GetTransaction", {"tx_id": "~e"}), {"row": {"spend_until": PAST}}),
        (balance("~a"), {"balance": "100", **ENDED}),
        (account("~a"), {"account": ENDED}),
        (transfer("~a", "~b", 1, "~t"), {"status": "COMMITTED_LIMIT_EXCEEDED", "reason": "ACCOUNT_EXPIRED"}),
        (submit(("~u", "~a", "~b", 1)), {"detail": {"reason": "ACCOUNT_EXPIRED"}}),
        (transaction("~c", step("capture", hold="~h", rest=True)), DONE),
        (transaction("~f", leg("update", account="~a", spend_until=NEVER)), DONE),
        (balance("~a"), {"available": "40", "expired": False}),
    ],
}
CASES |= TRANSACTION_CASES

# Clients that never send such requests: they cut batches and check times themselves, and the one for Node.js knows
# no leases.
NEVER_SENT_BY = {
    **dict.fromkeys(TRANSACTION_CASES, ("TypeScript", "BankClient")),  # their own tests have transactions
    "K22 a time in seconds": ("TypeScript", "BankClient"),
    "K12 a lease read": ("TypeScript",),
    "K16 batches without a row, and with too many": ("TypeScript", "BankClient"),
    "K16 a request of more than 3.5 MiB": ("BankClient",),
}

# What the node does with the first requests, and what the caller sees. There is 100 on the account "a" and nothing
# on "b".
PAY = transfer("a", "b", 60, "t")
FAULT_CASES = {
    "K11 no leader until the time is over": (
        [Refuse(NO_LEADER)],
        [
            (PAY, Refused("UNAVAILABLE", "NO_LEADER", retryable=True)),
            (status("t"), Refused("NOT_FOUND", "TRANSFER_NOT_FOUND")),
        ],
    ),
    "K11 no answer until the time is over": (
        [NeverAnswer(apply=True)],
        [
            (PAY, Refused("UNKNOWN", "OUTCOME_UNKNOWN", metadata={"client_tx_id": "t"}, retryable=True)),
            (status("t"), {"status": "COMMITTED_OK"}),
            (PAY, OK),
            holds("a", 40),
        ],
    ),
    "K11 a lost answer": ([DropAfter()], [(PAY, OK), holds("a", 40)]),
    "K19 a cluster version that is too low": (
        [Refuse(Refusal(Code.FAILED_PRECONDITION, CLUSTER_VERSION_TOO_LOW, "upgrade the cluster"))],
        [(PAY, Refused("FAILED_PRECONDITION", "CLUSTER_VERSION_TOO_LOW")), (PAY, OK), holds("a", 40)],
    ),
    "K13 no room until the time is over": (
        [Refuse(OVERLOADED)],
        [(PAY, Refused("RESOURCE_EXHAUSTED", "OVERLOADED", retryable=True)), holds("a", 100)],
    ),
}


@attrs.frozen
class Then:
    """Something happens to a real node: the method of that name in `test_contract.RealCluster`."""

    event: str
    arguments: dict[str, int] = attrs.field(factory=dict)


def then(event, **arguments):
    return Then(event, arguments)


PAY_60 = transfer("~a", "~b", 60, "~t")
FUNDED = [(create("~a", 100, request_id={"id": "~r"}), CREATED), (create("~b"), CREATED)]
NOT_PAID = (status("~t"), NO_TRANSFER)
CENTURY_S = 100 * 365 * 86_400

# The same faults for a node's own gRPC port, where no fake node can stand behind the door.
# tests/server/node/grpc/test_calls.py has the lost answer.
NODE_FAULT_CASES = {
    "K11 no leader until the time is over": [
        then("start_one_of_two"),
        (PAY_60, Refused("UNAVAILABLE", "NO_LEADER", retryable=True)),
        then("start_the_other"),
        NOT_PAID,
    ],
    "K11 no answer until the time is over": [
        then("start"),
        *FUNDED,
        [  # for one client after the other: the leader steps down while its disk hangs
            then("hang_disk"),
            (PAY_60, Refused("UNKNOWN", "OUTCOME_UNKNOWN", metadata={"client_tx_id": "~t"}, retryable=True)),
            then("release_disk"),
            (PAY_60, OK),
        ],
        (status("~t"), {"status": "COMMITTED_OK"}),
        holds("~a", 40),
    ],
    "K13 no room until the time is over": [
        then("start"),
        *FUNDED,
        then("restart_with_full_disk"),
        (PAY_60, Refused("RESOURCE_EXHAUSTED", "DISK_FULL", retryable=True)),
        NOT_PAID,
        holds("~a", 100),
    ],
}

# For both doors. The test also checks that an id keeps its outcome, and that the time of transfers increases with
# their index.
RESTART_CASES = {
    "K10 ids are remembered in history files, after a restart, a century later": [
        then("start"),
        *FUNDED,
        (PAY_60, OK),
        (transfer("~a", "~b", 41, "~poor"), POOR),
        then("move_transfers_to_files"),
        then("restart", clock_ahead_s=CENTURY_S),
        (transfer("~b", "~a", 60, "~back"), OK),
        (PAY_60, {**OK, "repeated": True}),
        (transfer("~a", "~b", 41, "~poor"), {**POOR, "repeated": True}),
        (transfer("~a", "~b", 61, "~t"), conflict("amount")),
        (create("~a", 100, request_id={"id": "~r"}), {**CREATED, "repeated": True}),
        holds("~a", 100),
    ],
    "K15 time increases along the log, also if the clock goes back": [
        then("start", clock_ahead_s=3600),
        *FUNDED,
        (transfer("~a", "~b", 1, "~t"), OK),
        then("restart"),
        (transfer("~a", "~b", 1, "~u"), OK),
        (transfer("~a", "~b", 1, "~v"), OK),
        (status("~t"), {"status": "COMMITTED_OK"}),
    ],
}

# Promises that no single answer shows, with the tests that show them.
ELSEWHERE = {
    "K14": "tests/core/ledger and tests/storage",
    "K18": "the messages in this table may change",
    **{f"K{number}": "tests/core/ledger" for number in (23, *range(25, 34), 35, 36, 37, 42, 44, 45, 46)},
    "K47": "tests/storage/replica/test_references.py",
    "K48": "tests/core/ledger/reads/test_past_balances.py",
    **dict.fromkeys(("K49", "K50"), "tests/server/node/admission/test_tenants.py"),
    "K51": "tests/books/export/test_turnover.py",
    **dict.fromkeys(("K56", "K57", "K58"), "tests/core/ledger"),
    **dict.fromkeys(("K59", "K60"), "tests/shipper and tests/storage/archive"),
    **dict.fromkeys(("K61", "K62", "K63"), "tests/client/test_cards.py"),
    "K64": "tests/server/gateway/test_holds.py",
    "K65": "tests/client/spending/test_figures.py",
    "K66": "tests/embedded/test_backup_wait.py",
    "K67": "tests/client/test_missing_currency.py",
    "K68": "tests/server/node/test_old_ids.py",
    "K40": "tests/server/gateway/test_holds.py, and tests/core",
}
