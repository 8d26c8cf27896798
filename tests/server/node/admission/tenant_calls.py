"""Two banks that differ only in what others have and did, and every call as the tenant makes it in both.

The tenant sees `a:` and `d:`, may pay from `a:` and `ext`, and has the ids `t-`. A new call, or a new field of a
request, needs a line in `calls_of`.
"""

from bankd.pb import dry_run_pb2
from bankd.types import BALANCE_MAX
from bankd.wire.methods import Method

RIGHTS = 'prefixes = ["a:"]\naccounts = ["ext"]\nread_prefixes = ["d:", "a:", "a:1"]\nid_prefixes = ["t-"]\n'
DENIED = "PERMISSION_DENIED"
KINDS = ["transfer", "capture", "hold", "extend", "release", "open", "update", "check", "transaction", "empty"]
STALE = {"read": {"mode": "STALE"}}


def leg(kind, source, target=None, amount=0, memo="", **fields):
    accounts = {"account": source} if target is None else {"source": source, "target": target, "amount": amount}
    return {kind: {**accounts, **fields}, "memo": memo}


def pay(source, target, amount, **fields):
    return leg("transfer", source, target, amount, **fields)


def submit(tx_id, *legs, **notes):
    return Method.SUBMIT_TRANSACTIONS, {"transactions": [{"tx_id": tx_id, "legs": legs, **notes}]}


def transfer(tx_id, source, target, amount, **fields):
    ids = {"client_tx_id": {"id": tx_id}, "from": {"id": source}, "to": {"id": target}}
    return Method.TRANSFER, {**ids, "amount": amount, **fields}


def batch(tx_id, source, target, amount, **columns):
    row = {"client_tx_ids": [tx_id], "sources": [source], "targets": [target], "amounts": [amount]}
    return Method.SUBMIT_TRANSFERS, {**row, **columns}


def create(account, balance=0, request_id=""):
    named = {"request_id": {"id": request_id}} if request_id else {}
    return Method.CREATE_ACCOUNT, {"account": {"id": account}, "initial_balance": balance, **named}


def dry(*writes, **fields):
    return Method.DRY_RUN, {"calls": [{method.name.lower(): request} for method, request in writes], **fields}


def of(account):
    return {"account": {"id": account}}


def limit(direction, amount):
    return {"limits": [{"direction": direction, "period": "month", "amount": amount}]}


def history_of(bank):
    """Return what an admin has written in bank 0 or 1. Only the second has rows whose ids begin with `b-`."""
    secret, own = f"secret {bank}", {"a:1": 10_000, "a:2": 0, "d:1": 7}
    others = {"b:1": 700, "b:2": 50, "b:capped": 900, "b:poor": 3, "b:swept": 5, "b:limited": 200, "ext": 20}
    writes = [
        *[create(account, balance) for account, balance in own.items()],
        *[create(account, balance + (account != "b:swept") * bank) for account, balance in others.items()],
        create(f"b:new{bank}", bank, "t-opened"),
        submit("label", leg("update", "b:1", account_labels={"k": secret})),
        submit("ends", leg("update", "d:1", spend_until=2**62), leg("update", f"b:new{bank}", spend_until=2**62)),
        submit("cap", leg("update", "b:capped", ceiling=1000)),
        submit("limit", leg("update", "b:limited", velocity=limit("in", 50 + bank))),
        submit("limit-out", leg("update", "b:2", velocity=limit("out", 9 + bank))),
        transfer("t-taken", f"b:{1 + bank}", "b:poor", 1 + bank, memo=secret),
        submit("t-whole", pay("b:1", "b:2", 1), pay("b:1", "b:2", 1), memo=secret),
        transfer("paid", "b:1", "a:1", 10),
        transfer("too-poor", "b:poor", "a:1", 100),
        transfer("too-fast", "b:2", "a:1", 30),
        submit("swept", pay("b:swept", "a:1", 50, up_to=True, sweep=True) if bank else pay("b:swept", "a:1", 5)),
        submit("mixed", pay("b:1", "a:2", 1, memo="for a"), pay("b:1", "b:2", 1 + bank), memo=secret),
        submit("failed", pay("b:1", "a:2", 1), leg("check", "b:1", balance_max=0)),
        submit("in", leg("hold", "b:1", "a:1", 100)),
        submit("out", leg("hold", "a:1", "b:1", 100)),
    ]
    only_here = [
        create("c", 1),
        transfer("b-paid", "b:1", "b:2", 3, memo=secret),
        transfer("b-ext", "b:1", "ext", 3),
        submit("b-hold", leg("hold", "b:1", "b:2", 9), memo=secret),
        submit("b-whole", pay("b:1", "b:2", 1), pay("b:1", "b:2", 1)),
    ]
    return [*writes, *only_here] if bank else writes


def calls_of(door):
    """Return each call with the reason of its error, or else with a text that its answer has."""
    return [*_writes(f"t-{door}-"), *_reads(f"t-{door}-"), *_dry_runs(), *_of_nodes()]


def _writes(t):
    texts = {"memo": "m", "reference": "r", "currency": ""}
    columns = {"memos": ["m"], "references": ["r"], "reverses": [""], "currencies": [""]}
    return [
        (*create(f"a:{t}", 0, t), "success: true"),
        (*create(f"a:{t}unnamed"), "success: true"),
        (*create("a:1", 0, "b-1"), DENIED),
        (*create("a:1", 0, "t-opened"), "ID_CONFLICT"),
        (*create("b:new0", 0, t + "other"), DENIED),
        (*create("ext", 0, t + "other"), DENIED),
        (*transfer(t + "ok", "a:1", "b:1", 2, **texts), "COMMITTED_OK"),
        (*transfer(t + "ok", "a:1", "b:1", 3, **texts), "other fields (amount)"),
        (*transfer(t + "poor", "d:1", "b:1", 1), DENIED),
        (*transfer(t + "poor", "a:2", "b:1", 50), "available: 1"),
        (*transfer(t + "cap", "a:1", "b:capped", 500), "CEILING_EXCEEDED"),
        (*transfer(t + "cap", "a:1", "b:capped", 500), "repeated: true"),
        (*transfer(t + "fast", "a:1", "b:limited", 500), "VELOCITY_EXCEEDED"),
        (*transfer(t + "ext", "ext", "a:1", 500), "INSUFFICIENT_FUNDS"),
        (*transfer(t + "unseen", "ext", "b:1", 1), DENIED),
        (*transfer(t + "back", "a:1", "b:1", 1, reverses="paid"), "COMMITTED_OK"),
        (*transfer(t + "foreign", "a:1", "b:1", 1, reverses="b-paid"), "INVALID_REVERSAL"),
        (*transfer(t + "foreign2", "b:2", "b:1", 1, reverses="b-paid"), DENIED),
        (*transfer(t + "foreign2", "ext", "b:1", 1, reverses="b-ext"), DENIED),
        (*transfer("b-paid", "a:1", "b:1", 1), DENIED),
        (*transfer("t-taken", "a:1", "b:poor", 1), "other fields (client_tx_id)"),
        (*batch(t + "row", "a:1", "b:capped", 500, **columns), "CEILING_EXCEEDED"),
        (*batch(t + "row2", "a:1", "b:limited", 500), "VELOCITY_EXCEEDED"),
        (*batch("t-taken", "a:1", "b:poor", 1, memos=["secret 0"]), 'differs: "client_tx_id"'),
        (*batch("b-paid", "a:1", "b:1", 1), DENIED),
        (*batch(t + "unseen", "ext", "b:1", 1), DENIED),
        (*submit(t + "two", pay("a:1", "a:2", 1), pay("a:2", "b:1", 1), memo="m"), "COMMITTED_OK"),
        (*submit(t + "legs", pay("a:1", "a:2", 1), pay("a:1", "b:capped", 500)), "CEILING_EXCEEDED"),
        (*submit(t + "hold", leg("hold", "a:1", "b:limited", 500)), "VELOCITY_EXCEEDED"),
        (*submit(t + "check", leg("check", "a:2", balance_max=0)), "available: 1"),
        (*submit(t + "no", leg("check", "ext", balance_min=21)), DENIED),
        (*submit(t + "no", leg("update", "ext", account_labels={"k": "v"})), DENIED),
        (*submit(t + "no", leg("open", "ext", exist_ok=True)), DENIED),
        (*submit(t + "no", pay("ext", "a:1", 99, up_to=True)), DENIED),
        (*submit(t + "no", leg("hold", "ext", "a:1", 99, up_to=True)), DENIED),
        (*submit(t + "no", leg("capture", "b:1", "b:2", hold="b-hold", rest=True)), DENIED),
        (*submit(t + "no", leg("release", "b:1", "b:2", hold="b-hold", rest=True)), DENIED),
        (*submit(t + "no", leg("release", "a:1", "b:1", hold="out", rest=True)), DENIED),
        (*submit(t + "take", leg("capture", "b:1", "a:1", hold="b-hold", rest=True)), "HOLD_NOT_OPEN"),
        (*submit(t + "free", leg("release", "b:1", "a:1", hold="b-hold", rest=True)), "HOLD_NOT_OPEN"),
        (*submit(t + "no", leg("extend", "b:1", "a:1", 1, hold="in")), DENIED),
        (*submit(t + "no", leg("capture", "b:1", "a:1", 1, hold="in", beyond_hold=True)), DENIED),
        (*submit(t + "grow", leg("extend", "a:1", "b:1", 1, hold="b-hold")), "HOLD_NOT_OPEN"),
        (*submit(t + "longer", leg("extend", "a:1", "b:1", hold="out", never_expires=True)), "COMMITTED_OK"),
        (
            *submit(t + "late", leg("capture", "a:1", "b:1", 1, hold="b-hold", beyond_hold=True, keep_open=True)),
            "beyond: 1",
        ),
        (*submit(t + "part", leg("capture", "b:1", "a:1", 1, hold="in", keep_open=True)), "COMMITTED_OK"),
        (*submit("b-whole", pay("a:1", "a:2", 1)), DENIED),
        (*submit("t-whole", pay("a:1", "b:2", 1), pay("a:1", "b:2", 1), memo="secret 0"), "ID_CONFLICT"),
        (*submit("t-whole#2", pay("a:1", "b:2", 1), memo="secret 0"), 'differs: "client_tx_id"'),
    ]


def _reads(t):
    conditions = {"since_ns": 1, "until_ns": 2**62, "until_index": 10**6, "statuses": [1], "newest_first": True}
    conditions |= {"text": "m", "reference": "r", "limit": 1, "with_suffix": True, "caller": "tenant"}
    unused = {"page_token": "", "page_token_suffix": "", "value_date_min": "", "value_date_max": "", **STALE}
    changes = {"after": "0", "kinds": KINDS, "limit": 1000, "wait_ms": 1, "with_suffix": True, "after_suffix": ""}
    by_account = (Method.GET_BALANCE, Method.GET_ACCOUNT, Method.LIST_TRANSFERS, Method.LIST_CHANGES, Method.LIST_HOLDS)
    foreign = ("b-paid", "b-whole", "b-whole#1", "b-hold", "t-taken", "t-whole", "mixed#2")
    groups = [{"name": "own", "patterns": ["a:*"]}, {"name": "others", "patterns": ["b:*", "@opening"]}]

    def day(number):
        return {"time_ns": number * 86_400 * 10**9, "date": f"1970-01-0{number + 1}"}

    period = {"since": day(0), "until": {"time_ns": 7_258_118_400 * 10**9, "date": "2200-01-01"}, "by_value_date": True}
    return [
        *[(method, of(account), DENIED) for method in by_account for account in ("b:1", "c", "ext")],
        *[(method, {}, DENIED) for method in by_account[2:]],
        *[(method, {**of("d:1"), **STALE}, "index") for method in by_account],
        (Method.GET_BALANCE, of("@opening"), DENIED),
        (Method.GET_BALANCE, of("d:1"), "balance: 7"),
        (Method.GET_ACCOUNT, of("a:none"), "ACCOUNT_NOT_FOUND"),
        (Method.LIST_ACCOUNTS, {"system": True}, 'id: "d:1"'),
        (Method.LIST_ACCOUNTS, {"after": "a:z", "limit": 1, "at_index": 10, **STALE}, 'id: "d:1"'),
        (Method.LIST_ACCOUNTS, {"prefix": "a", "limit": 1}, "more: true"),
        (Method.LIST_ACCOUNTS, {"labels": {"k": "secret 0"}}, "index"),
        (Method.LIST_ACCOUNTS, {"system": True, "at_ns": 2**62}, 'id: "d:1"'),
        (Method.LIST_ACCOUNTS, {"expires_before_ns": 2**62 + 1}, 'id: "d:1"'),
        (Method.SUM_BALANCES, {"expires_before_ns": 2**62 + 1}, 'balance: "7"'),
        (Method.LIST_ACCOUNTS, {"prefix": "b:"}, DENIED),
        (Method.SUM_BALANCES, {"system": True, "at_index": 10, "at_ns": 2**62}, 'positive: "10007"'),
        (Method.SUM_BALANCES, {"system": True, **STALE}, "accounts"),
        (Method.SUM_BALANCES, {"prefix": "d"}, 'balance: "7"'),
        (Method.SUM_BALANCES, {"labels": {"k": "secret 0"}}, "index"),
        (Method.SUM_BALANCES, {"prefix": "@"}, DENIED),
        (Method.GET_TURNOVER, {"after": "a:z", "limit": 1, "at_index": 10, **STALE}, 'name: "d:1"'),
        (Method.GET_TURNOVER, {**period, "groups": groups, "splits": [day(1)]}, 'unmatched_accounts: "d:1"'),
        (Method.GET_TURNOVER, {"groups": groups, "group": "", "prefix": "d"}, 'credits: "7"'),
        (Method.GET_TURNOVER, {"prefix": "b:"}, DENIED),
        (Method.LIST_TRANSFERS, {**of("a:1"), "kinds": KINDS, "limit": 1000}, "too-poor"),
        (Method.LIST_TRANSFERS, {**of("a:1"), **conditions}, t + "ok"),
        (Method.LIST_TRANSFERS, {**of("a:2"), **unused}, "mixed#1"),
        (Method.LIST_TRANSFERS, {**of("a:2"), "with_packed_rows": True}, "mixed#1"),
        (Method.LIST_TRANSFERS, {**of("a:2"), "totals": [7], "only_refunded": True}, "index"),
        (Method.LIST_TRANSFERS, {**of("a:2"), "only_day": "2026-11-30"}, "mixed#1"),
        (Method.LIST_CHANGES, {**of("a:2"), "after": "0", "limit": 2, "with_packed_rows": True}, "mixed#1"),
        (Method.LIST_TRANSFERS, {"reference": "r"}, DENIED),
        (Method.LIST_TRANSFERS, {"prefix": "a", "amount_min": 1, "amount_max": 10**6, "labels": {}}, "mixed#1"),
        (Method.LIST_TRANSFERS, {"prefix": "b:"}, DENIED),
        (Method.LIST_TRANSFERS, {**of("a:1"), "prefix": "b:"}, DENIED),
        (Method.LIST_TRANSFERS, {"labels": {"job": "7"}, "amount_min": 1}, DENIED),
        (Method.LIST_CHANGES, {**of("a:1"), **changes}, "too-fast"),
        (Method.LIST_HOLDS, {**of("a:1"), "after": "a", "limit": 1}, 'next_after: "in"'),
        *[(Method.GET_TRANSFER_STATUS, {"client_tx_id": {"id": id_}}, "TRANSFER_NOT_FOUND") for id_ in foreign],
        *[(Method.GET_TRANSACTION, {"tx_id": id_}, "TRANSFER_NOT_FOUND") for id_ in foreign],
        *[(Method.GET_HOLD, {"hold": id_}, "HOLD_NOT_FOUND") for id_ in foreign],
        (Method.GET_TRANSFER_STATUS, {"client_tx_id": {"id": "too-poor"}, **STALE}, "INSUFFICIENT_FUNDS"),
        (Method.GET_TRANSFER_STATUS, {"client_tx_id": {"id": "paid"}}, t + "back"),
        (Method.GET_TRANSFER_STATUS, {"client_tx_id": {"id": "mixed"}}, "NOT_A_TRANSFER"),
        (Method.GET_TRANSACTION, {"tx_id": "mixed", **STALE}, "for a"),
        (Method.GET_TRANSACTION, {"tx_id": "failed#1"}, "OTHER_LEG_REFUSED"),
        (Method.GET_TRANSACTION, {"tx_id": t + "legs"}, "CEILING_EXCEEDED"),
        (Method.GET_TRANSACTION, {"tx_id": t + "late"}, "named_hold"),
        (Method.GET_TRANSACTION, {"tx_id": t + "longer"}, "never_expires"),
        (Method.GET_TRANSACTION, {"tx_id": t + "longer", "with_extensions": True}, "never_expires"),
        (Method.GET_HOLD, {"hold": "out", "with_extensions": True}, t + "longer"),
        (Method.GET_HOLD, {"hold": "in", **STALE}, t + "part"),
        (Method.GET_HOLD, {"hold": t + "hold"}, "refused"),
        (Method.GET_ROWS, {"ids": [*foreign, "b-whole#2", "too-poor"], "hold_ids": ["in", "b-hold"]}, t + "part"),
        (Method.GET_ROWS, {"ids": ["mixed#2", "mixed", "mixed#1"], "listed": ["mixed#2"], **STALE}, "for a"),
        (Method.GET_ROWS, {"ids": ["mixed", "mixed#1", "mixed#1"]}, "for a"),
        (Method.GET_ROWS, {"hold_ids": ["in"] * 65}, "LIMIT_OUT_OF_RANGE"),
        (Method.LIST_CURRENCIES, STALE, "is_default"),
        (Method.LIST_CLOSED_PERIODS, STALE, "index"),
    ]


def _dry_runs():
    keys = ["currencies", "account a:1", "account b:1", "account b:capped", "account b:limited", "account @opening"]
    keys += ["row b-paid", "row t-taken", "row t-whole", "row t-whole#1", "row too-poor", "row b-hold", "row swept"]
    keys += ["hold b-hold", "hold in", "request t-opened"]
    named = [batch(f"t-{id_}", "a:1", "b:1", 1, reverses=[id_]) for id_ in ("b-paid", "too-poor", "b-hold", "swept")]
    taken = [batch("t-taken", "a:1", "b:poor", 1), create("a:1", 0, "t-opened")]
    taken.append(submit("t-whole", pay("a:1", "b:2", 1), pay("a:1", "b:2", 1), memo="secret 0"))
    holds = [submit(f"t-{id_}", leg("capture", "b:1", "a:1", hold=id_, rest=True)) for id_ in ("b-hold", "in")]
    # With so much, a payment to b:limited would pass 64 bits in only one of the banks.
    rich = {"account a:1": dry_run_pb2.Account(balance=BALANCE_MAX).SerializeToString()}
    return [
        (*dry(*named, keep=keys), "row too-poor"),
        (*dry(*taken, keep=keys), "ID_CONFLICT"),
        (*dry(*holds, keep=keys, **STALE), "COMMITTED_OK"),
        (*dry(batch("t-1", "a:1", "b:capped", 100), batch("t-2", "a:1", "b:limited", 51), keep=keys), r"\001"),
        (*dry(batch("t-1", "a:1", "b:limited", BALANCE_MAX - 200), carried=rich), r"\001"),
        (*dry(batch("t-1", "ext", "a:2", 21), at_index=20), r"\001"),
        (*dry(batch("t-1", "b:1", "a:1", 10**6)), DENIED),
        (*dry(submit("t-1", leg("check", "b:1", balance_max=0))), DENIED),
        (*dry(batch("b-paid", "a:1", "b:1", 1)), DENIED),
    ]


def _of_nodes():
    """Their requests may be empty, because a denial does not read them."""
    denied = "GET_MEMBERS GET_DIGEST TRANSFER_LEADERSHIP TRIGGER_SNAPSHOT READ_SNAPSHOT CHANGE_MEMBERS UPGRADE_CLUSTER"
    denied += " READ_BLOCKS READ_LOG CONFIRM_BACKUP FOLLOW_ARCHIVE NONE RAFT MESH"
    allowed = [(Method.GET_NODE_STATUS, {}, "cluster_version"), (Method.WAIT_FOR_BACKUP, {}, "NO_BACKUP")]
    return [*allowed, *[(Method[name], {}, DENIED) for name in denied.split()]]
