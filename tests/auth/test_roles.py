"""Every role on every call, and every row of a batch (tests/FAULTS.md, X02)."""

import pytest

from bankd.auth.roles import ALLOWED, PERMISSION_DENIED, UNAUTHENTICATED, Rights, Role, check_call
from bankd.core.ledger.commands import CreateAccount, SubmitTransfers
from bankd.types import AccountId
from bankd.wire.methods import WRITES, Method

BETWEEN_NODES = {Method.NONE, Method.RAFT, Method.MESH}
CALLS = sorted(set(Method) - BETWEEN_NODES)

# r: reader, t: teller, o: operator, a: admin. A new call needs a line here and in the table.
MAY = {
    "CREATE_ACCOUNT": "ta", "GET_BALANCE": "rtoa", "TRANSFER": "ta", "GET_TRANSFER_STATUS": "rtoa",
    "SUBMIT_TRANSFERS": "ta", "GET_ACCOUNT": "rtoa", "LIST_ACCOUNTS": "rtoa", "LIST_TRANSFERS": "rtoa",
    "LIST_CHANGES": "rtoa", "GET_NODE_STATUS": "rtoa",
    "GET_DIGEST": "oa", "TRANSFER_LEADERSHIP": "oa", "TRIGGER_SNAPSHOT": "oa", "READ_SNAPSHOT": "oa",
    "GET_MEMBERS": "rtoa", "CHANGE_MEMBERS": "oa", "UPGRADE_CLUSTER": "oa",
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
    (CreateAccount(AccountId("shop-3"), 0), False),
]


@pytest.mark.parametrize(("command", "allowed"), COMMANDS, ids=str)
def test_teller_transfers_only_out_of_its_accounts(command, allowed):
    method = Method.CREATE_ACCOUNT if isinstance(command, CreateAccount) else Method.SUBMIT_TRANSFERS
    assert check_call(TELLER, method, command) == (None if allowed else PERMISSION_DENIED)


def test_teller_without_accounts_transfers_nothing():
    assert check_call(Rights(Role.TELLER), Method.TRANSFER, transfers("a")) == PERMISSION_DENIED


def test_call_of_a_newer_client_is_left_to_the_node():
    assert check_call(Rights(Role.READER), 999) is None
    assert check_call(None, 999) == UNAUTHENTICATED
