"""Every role on every call, and every row of a batch (tests/FAULTS.md, X02)."""

from itertools import product

import pytest

from bankd.core.ledger.commands import CreateAccount, Leg, SubmitTransactions, SubmitTransfers, Transaction
from bankd.server.auth.roles import (
    ALLOWED,
    PERMISSION_DENIED,
    UNAUTHENTICATED,
    Rights,
    Role,
    check_call,
    unforced_accounts,
)
from bankd.types import AccountId, LegKind
from bankd.wire.methods import WRITES, Method

BETWEEN_NODES = {Method.NONE, Method.RAFT, Method.MESH}
CALLS = sorted(set(Method) - BETWEEN_NODES)

# r: reader, t: teller, m: manager, o: operator, a: admin. A new call needs a line here and in the table.
MAY = {
    "CREATE_ACCOUNT": "tma", "GET_BALANCE": "rtmoa", "TRANSFER": "tma", "GET_TRANSFER_STATUS": "rtmoa",
    "SUBMIT_TRANSFERS": "tma", "GET_ACCOUNT": "rtmoa", "LIST_ACCOUNTS": "rtmoa", "LIST_TRANSFERS": "rtmoa",
    "LIST_CHANGES": "rtmoa", "GET_NODE_STATUS": "rtmoa", "SUBMIT_TRANSACTIONS": "tma", "GET_TRANSACTION": "rtmoa",
    "LIST_CURRENCIES": "rtmoa", "SUM_BALANCES": "rtmoa", "DRY_RUN": "rtmoa", "GET_HOLD": "rtmoa", "LIST_HOLDS": "rtmoa",
    "LIST_CLOSED_PERIODS": "rtmoa",
    "GET_TURNOVER": "rtmoa", "GET_ROWS": "rtmoa",
    "GET_DIGEST": "oa", "TRANSFER_LEADERSHIP": "oa", "TRIGGER_SNAPSHOT": "oa", "READ_SNAPSHOT": "oa",
    "GET_MEMBERS": "rtmoa", "CHANGE_MEMBERS": "oa", "UPGRADE_CLUSTER": "oa", "READ_BLOCKS": "rtmoa", "READ_LOG": "oa",
    "WAIT_FOR_BACKUP": "rtmoa", "CONFIRM_BACKUP": "oa", "FOLLOW_ARCHIVE": "oa",
}  # fmt: skip


def transfers(*sources: str) -> SubmitTransfers:
    rows = len(sources)
    return SubmitTransfers([f"t{row}" for row in range(rows)], sources, ["z"] * rows, [1] * rows)


def command_of(method: Method):
    if method not in WRITES:
        return None
    return CreateAccount(AccountId("new"), 0) if method is Method.CREATE_ACCOUNT else transfers("a")


def test_every_call_has_a_row():
    assert set(ALLOWED) == set(CALLS) == {Method[name] for name in MAY}


@pytest.mark.parametrize("method", CALLS, ids=lambda method: method.name)
@pytest.mark.parametrize("role", Role, ids=lambda role: role.value)
def test_role_may_make_the_calls_of_its_row(role, method):
    rights = Rights(role, frozenset({AccountId("a"), AccountId("@opening")}))
    expected = None if role.value[0] in MAY[method.name] else PERMISSION_DENIED
    assert check_call(rights, method, command_of(method)) == expected


@pytest.mark.parametrize("method", CALLS, ids=lambda method: method.name)
def test_unknown_caller_may_do_nothing(method):
    assert check_call(None, method, command_of(method)) == UNAUTHENTICATED


@pytest.mark.parametrize("method", BETWEEN_NODES)
def test_messages_between_nodes_are_no_calls(method):
    assert check_call(Rights(Role.ADMIN), method) == PERMISSION_DENIED


TELLER = Rights(Role.TELLER, frozenset({AccountId("fees")}), ("shop-", "@"))
COMMANDS = [
    (transfers("fees"), True),
    (transfers("shop-1", "fees", "shop-2"), True),
    (transfers("shop-1", "fees", "shop-2", "rich"), False),
    (transfers("shop"), False),
    (transfers("fees-2"), False),
    (transfers("@opening"), False),
    (CreateAccount(AccountId("shop-3"), 5), False),
    (CreateAccount(AccountId("shop-3"), 0), True),
    (CreateAccount(AccountId("rich"), 0), False),
]


@pytest.mark.parametrize(("command", "allowed"), COMMANDS, ids=str)
def test_teller_transfers_only_out_of_its_accounts(command, allowed):
    method = Method.CREATE_ACCOUNT if isinstance(command, CreateAccount) else Method.SUBMIT_TRANSFERS
    assert check_call(TELLER, method, command) == (None if allowed else PERMISSION_DENIED)


def leg(kind, source="", target="", **values):
    return Leg(LegKind(kind), source, target, int(bool(target)), values)


def transactions(*legs):
    """The legs come last in the last transaction."""
    allowed = leg("transfer", "shop-1", "rich")
    return SubmitTransactions([Transaction("t1", [allowed]), Transaction("t2", [allowed, *legs])])


# All of these callers have the prefix "shop-". t: a teller, o: one that has `@opening`, too, m: a manager.
LEGS = [
    (leg("transfer", "shop-1", "rich", up_to=True, sweep=True), "tom"),
    (leg("transfer", "rich", "shop-1"), ""),
    (leg("transfer", "shop-1", "rich", force=True), "m"),
    (leg("transfer", "rich", "shop-1", force=True), ""),
    (leg("open", "shop-2", currency="JPY", exist_ok=True, account_labels="a\x1fb"), "tom"),
    (leg("open", "new", currency="JPY"), "o"),
    (leg("open", "new", account_labels="a\x1fb"), ""),
    (leg("update", "shop-1", account_labels="a\x1fb"), "tom"),
    (leg("update", "rich", account_labels="a\x1fb"), ""),
    (leg("check", "shop-1", balance_min=0), "tom"),
    (leg("check", "rich", balance_min=0), ""),
    (leg("currency", currency="JPY", exponent=0), ""),
    (leg("close_period", last_day="2026-11-30"), ""),
    (leg("hold", "shop-1", "rich", up_to=True, never_expires=True), "tom"),
    (leg("hold", "rich", "shop-1"), ""),
    (leg("hold", "shop-1", "rich", force=True), "m"),
    (leg("hold", "rich", "shop-1", force=True), ""),
    (leg("capture", "rich", "shop-1", hold="h"), "tom"),
    (leg("capture", "rich", "shop-1", hold="h", force=True), "m"),
    (leg("capture", "shop-1", "rich", hold="h"), ""),  # it would release the rest
    (leg("capture", "shop-1", "rich", hold="h", force=True), ""),
    (leg("capture", "shop-1", "rich", hold="h", keep_open=True), "tom"),
    (leg("capture", "shop-1", "rich", hold="h", rest=True), "tom"),
    (leg("capture", "shop-1", "rich", hold="h", rest=True, force=True), "m"),
    (leg("capture", "rich", "poor", hold="h", rest=True), ""),
    (leg("extend", "shop-1", "rich", hold="h"), "tom"),
    (leg("extend", "rich", "shop-1", hold="h"), ""),
    (leg("capture", "shop-1", "shop-2", hold="h", beyond_hold=True), "tom"),
    (leg("capture", "shop-1", "rich", hold="h", beyond_hold=True, keep_open=True), "tom"),
    (leg("capture", "shop-1", "rich", hold="h", beyond_hold=True), ""),  # the payer could cancel the hold
    (leg("capture", "rich", "shop-1", hold="h", beyond_hold=True), ""),  # the payee could take any amount
    (leg("release", "rich", "shop-1", hold="h"), "tom"),
    (leg("release", "shop-1", "rich", hold="h", rest=True), ""),
    *[
        (leg(kind, account, **setting), may)
        for kind in ("open", "update")
        for setting in ({"floor": 0}, {"ceiling": 0}, {"state": "open"}, {"velocity": "none"})
        for account, may in (("shop-2", "m"), ("rich", ""))
    ],
]


@pytest.mark.parametrize(("asked", "may"), LEGS, ids=str)
def test_each_leg_needs_its_account_and_its_role(asked, may):
    callers = {
        "t": Rights(Role.TELLER, prefixes=("shop-",)),
        "o": Rights(Role.TELLER, frozenset({"@opening"}), ("shop-",)),
        "m": Rights(Role.MANAGER, prefixes=("shop-",)),
        "a": Rights(Role.ADMIN),
    }
    found = {name: check_call(one, Method.SUBMIT_TRANSACTIONS, transactions(asked)) for name, one in callers.items()}
    assert {name for name, refusal in found.items() if refusal is None} == {*may, "a"}
    for refusal in filter(None, found.values()):
        assert (refusal.code, refusal.reason) == (PERMISSION_DENIED.code, PERMISSION_DENIED.reason)
        assert refusal.metadata == {"transaction": "t2", "leg": "2"}


NEEDS = [
    (
        leg("transfer", "rich", "shop-1", reverses="t#2"),
        "the account 'rich' (ask its owner for this refund, "
        'and see "Refund a payment" in docs/guide/transactions.md)',
    ),
    (leg("hold", "rich", "shop-1"), "the account 'rich'"),
    (leg("capture", "rich", "poor"), "the account 'rich' or 'poor'"),
    (leg("capture", "shop-1", "rich"), "the account 'rich', because a final capture of an amount releases the rest"),
    (leg("release", "shop-1", "rich"), "the account 'rich', because only the target of a hold may release it"),
    (leg("open", "shop-1", velocity="none", floor=0), "the role manager, because it has floor and velocity"),
    (leg("currency", currency="JPY"), "the role admin"),
    (leg("close_period", last_day="2026-11-30"), "the role admin"),
]


@pytest.mark.parametrize(("asked", "needed"), NEEDS, ids=str)
def test_refusal_says_what_the_leg_needs(asked, needed):
    message = check_call(TELLER, Method.SUBMIT_TRANSACTIONS, transactions(asked)).message
    assert message.startswith(f"this caller may not make this call: leg 2 of 't2' needs {needed}")


def test_force_skips_only_the_rules_of_the_accounts_of_a_manager():  # K29
    forced = transactions(*[leg("transfer", "shop-1", target, force=True) for target in ("shop-2", "fees", "tax")])
    assert unforced_accounts(Rights(Role.MANAGER, frozenset({"fees"}), ("shop-",)), forced) == {"tax"}
    assert not unforced_accounts(Rights(Role.ADMIN), forced)


def test_forced_holds_and_captures_skip_no_rule_of_the_other_account():  # K29
    legs = [leg("hold", "shop-1", "hotel", force=True), leg("capture", "ann", "shop-1", force=True)]
    forced = transactions(*legs, leg("capture", "bob", "shop-1"))
    assert unforced_accounts(Rights(Role.MANAGER, prefixes=("shop-",)), forced) == {"hotel", "ann"}


def test_teller_without_accounts_transfers_nothing():
    assert check_call(Rights(Role.TELLER), Method.TRANSFER, transfers("a")) == PERMISSION_DENIED


def test_call_of_a_newer_client_is_left_to_the_node():
    assert check_call(Rights(Role.READER), 999) is None
    assert check_call(None, 999) == UNAUTHENTICATED


PAYER = Rights(Role.MANAGER, frozenset({"@opening"}), ("shop-",), target_prefixes=("shop-1", "rich", "bank-"))
TARGETS = [
    (SubmitTransfers(["a", "b"], ["shop-1"] * 2, ["bank-1", "rich"], [1, 1]), ""),
    (SubmitTransfers(["a", "b"], ["shop-1"] * 2, ["bank-1", "poor"], [1, 1]), "poor"),
    (SubmitTransfers(["a"], ["shop-1"], ["poor"], [1], {"reverses": ["t"]}), "poor"),
    (transactions(leg("transfer", "shop-1", "poor", up_to=True)), "poor"),
    (transactions(leg("transfer", "shop-1", "poor", reverses="t")), "poor"),
    (transactions(leg("transfer", "shop-1", "shop-2")), "shop-2"),
    (transactions(leg("hold", "shop-1", "bank-1")), ""),
    (transactions(leg("hold", "shop-1", "poor", force=True)), "poor"),
    (transactions(leg("capture", "shop-1", "poor", hold="h", rest=True)), "poor"),
    (transactions(leg("capture", "shop-1", "bank-1", hold="h", rest=True)), ""),
    (transactions(leg("capture", "poor", "shop-2", hold="h")), ""),
    (transactions(leg("capture", "shop-1", "shop-2", hold="h", beyond_hold=True)), "shop-2"),
    (transactions(leg("extend", "shop-1", "poor", hold="h")), "poor"),
    (transactions(leg("release", "poor", "shop-2", hold="h")), ""),
    (transactions(leg("open", "shop-2"), leg("update", "shop-2", floor=0), leg("check", "shop-2", balance_min=0)), ""),
    (CreateAccount(AccountId("poor"), 0), ""),
    (CreateAccount(AccountId("poor"), 5), "poor"),
    (CreateAccount(AccountId("bank-2"), 5), ""),
]


@pytest.mark.parametrize(("command", "denied"), TARGETS)
def test_target_prefixes_limit_whom_a_caller_pays_or_holds_for(command, denied):
    method = {CreateAccount: Method.CREATE_ACCOUNT, SubmitTransfers: Method.SUBMIT_TRANSFERS}.get(type(command))
    refusal = check_call(PAYER, method or Method.SUBMIT_TRANSACTIONS, command)
    if denied:
        assert (refusal.reason, refusal.metadata) == ("PERMISSION_DENIED", {"target_prefix": "shop-1"})
        assert refusal.message.endswith(f"begin with 'shop-1' or 'rich' or 'bank-', and {denied!r} does not")
    else:
        assert refusal is None


@pytest.mark.parametrize("role", [Role.TELLER, Role.MANAGER])
def test_the_shortcut_for_payments_allows_what_the_loop_over_legs_allows(role):
    """A check of one's own account is always allowed, and is no payment. So it sends the request through the loop."""
    accounts, flags = ["own:a", "other"], [{}, *({name: True} for name in ("force", "up_to", "floor", "rest"))]
    for fields in product(LegKind, accounts, accounts, [1], flags):
        legs = [Leg(LegKind.TRANSFER, "own:b", "other", 1), Leg(*fields)]
        alone, with_check = (
            check_call(
                Rights(role, prefixes=("own:",)),
                Method.SUBMIT_TRANSACTIONS,
                SubmitTransactions([Transaction("t", sent)]),
            )
            for sent in (legs, [*legs, Leg(LegKind.CHECK, "own:a")])
        )
        assert alone == with_check, fields
