"""The calls of the framed protocol, by number. The numbers are on the wire: never reused."""

from enum import IntEnum, unique
from typing import Final


@unique
class Method(IntEnum):
    NONE = 0  # hello, ping, pong, cancel, goaway

    # bank.v1.BankService
    CREATE_ACCOUNT = 1
    GET_BALANCE = 2
    TRANSFER = 3
    GET_TRANSFER_STATUS = 4

    # bank.v1.LedgerService
    SUBMIT_TRANSFERS = 5
    GET_ACCOUNT = 6
    LIST_ACCOUNTS = 7
    LIST_TRANSFERS = 8
    LIST_CHANGES = 9
    SUBMIT_TRANSACTIONS = 10
    GET_TRANSACTION = 11
    LIST_CURRENCIES = 12
    SUM_BALANCES = 13
    DRY_RUN = 14

    # bankd.cluster.v1.ClusterService
    READ_BLOCKS = 15
    GET_NODE_STATUS = 16
    GET_DIGEST = 17
    TRANSFER_LEADERSHIP = 18
    TRIGGER_SNAPSHOT = 19
    READ_SNAPSHOT = 20
    GET_MEMBERS = 21
    CHANGE_MEMBERS = 22
    UPGRADE_CLUSTER = 23

    # bank.v1.LedgerService, continued
    GET_HOLD = 24
    LIST_HOLDS = 25
    LIST_CLOSED_PERIODS = 26

    # between nodes
    RAFT = 32
    MESH = 33


METHODS: Final = frozenset(map(int, Method))  # a frame may have any other number, too
WRITES: Final = frozenset({Method.CREATE_ACCOUNT, Method.TRANSFER, Method.SUBMIT_TRANSFERS, Method.SUBMIT_TRANSACTIONS})

DRY_RUN: Final = Method.DRY_RUN  # every read is compared with it
RAFT: Final = Method.RAFT  # of every message between nodes: a global is faster than a member of an enum
