"""Number the calls of the framed protocol, and the features that a node announces. No number is ever reused."""

from collections.abc import Mapping
from enum import IntEnum, IntFlag, unique
from typing import Final

from bankd.core.versions import (
    CARDS_SINCE,
    CLUSTER_VERSION_FIRST,
    MEMOS_SINCE,
    PERIODS_SINCE,
    REVERSALS_SINCE,
    SPENDING_SINCE,
    TRANSACTIONS_SINCE,
    WATERFALLS_SINCE,
)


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
    GET_TURNOVER = 27

    # bankd.cluster.v1.ClusterService, continued
    READ_LOG = 28
    GET_ROWS = 29

    # between nodes
    RAFT = 32
    MESH = 33


METHODS: Final = frozenset(map(int, Method))  # a frame may have any other number, too
WRITES: Final = frozenset({Method.CREATE_ACCOUNT, Method.TRANSFER, Method.SUBMIT_TRANSFERS, Method.SUBMIT_TRANSACTIONS})

DRY_RUN: Final = Method.DRY_RUN  # every read is compared with it
RAFT: Final = Method.RAFT  # of every message between nodes: a global is faster than a member of an enum


@unique
class Feature(IntFlag):
    """What a node can do, and a node of version 0.1.0 cannot. Clients ask it only of nodes that announce it."""

    UPGRADE = 1  # the call UpgradeCluster
    MEMO = 2  # memos of transfers
    TRACE = 4  # TRACE frames; only while the node records traces
    REVERSAL = 8  # references of transfers, and reversals
    HISTORY = 16  # the calls ListTransfers and ListChanges
    CLOCK = 32  # the messages with which nodes compare their wall clocks
    # All that came with cluster versions 7 to 9: transactions, currencies, holds, reports and closed periods. Every
    # released program has all of it or none. It takes four bits because clients of 0.2.0 test them one by one.
    TRANSACTIONS = 64 | 128 | 256 | 512
    TURNOVER = 1024  # the call GetTurnover
    SEARCH = 2048  # ListTransfers by labels, amounts and a prefix
    SPENDING = 4096  # chains of legs, and `spend_until`
    WILDCARDS = 8192  # in the groups of GetTurnover
    WATERFALLS = 16384  # `to_ceiling` and `at_most`
    READ_LOG = 32768  # the call ReadLog
    CARDS = 65536  # `extend` and `beyond_hold`, and the call GetRows
    EXPIRES_BEFORE = 131072  # in ListAccounts and SumBalances


NO_FEATURES: Final = Feature(0)
# What a node announces if it knows the columns that came with a cluster version. An older one would ignore them.
COLUMN_FEATURES: Final[Mapping[int, Feature]] = {
    CLUSTER_VERSION_FIRST: NO_FEATURES,
    MEMOS_SINCE: Feature.MEMO,
    REVERSALS_SINCE: Feature.REVERSAL,
    TRANSACTIONS_SINCE: Feature.TRANSACTIONS,
    SPENDING_SINCE: Feature.SPENDING,
    WATERFALLS_SINCE: Feature.WATERFALLS,
    CARDS_SINCE: Feature.CARDS,
}


def transaction_features(since: int) -> Feature:
    """Return what a node announces if it knows transactions whose legs need this cluster version."""
    return COLUMN_FEATURES.get(since, Feature.TRANSACTIONS)


def features_of(version_max: int) -> int:
    """Return the features of a program that reads cluster versions up to this one."""
    if version_max < MEMOS_SINCE:
        return 0
    features = Feature.UPGRADE | Feature.CLOCK | (Feature.HISTORY if version_max >= REVERSALS_SINCE else 0)
    features |= Feature.TURNOVER | Feature.SEARCH if version_max >= PERIODS_SINCE else 0
    features |= Feature.WILDCARDS | Feature.READ_LOG if version_max >= SPENDING_SINCE else 0
    features |= Feature.EXPIRES_BEFORE if version_max >= CARDS_SINCE else 0
    return features | sum(feature for since, feature in COLUMN_FEATURES.items() if since <= version_max)
