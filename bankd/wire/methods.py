"""Number the calls of the framed protocol, and the features that a node announces. No number is ever reused.

A frame's header has the `Method`, and a node's Hello has its `Feature` bits. Each `*_SINCE` constant is the cluster
version that introduced a capability (core/versions.py).
"""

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
    WAIT_FOR_BACKUP = 30
    CONFIRM_BACKUP = 31

    # between nodes
    RAFT = 32
    MESH = 33


METHODS: Final = frozenset(map(int, Method))  # a frame may have any other number, too
WRITES: Final = frozenset({Method.CREATE_ACCOUNT, Method.TRANSFER, Method.SUBMIT_TRANSFERS, Method.SUBMIT_TRANSACTIONS})

# Aliases for the hot path: looking up a global is faster than looking up an enum member.
DRY_RUN: Final = Method.DRY_RUN
RAFT: Final = Method.RAFT


@unique
class Feature(IntFlag):
    """Capabilities added after release 0.1.0. A client uses a feature only with nodes that announce it."""

    UPGRADE = 1  # the call UpgradeCluster
    MEMO = 2  # memos of transfers
    TRACE = 4  # TRACE frames; only while the node records traces
    REVERSAL = 8  # references of transfers, and reversals
    HISTORY = 16  # the calls ListTransfers and ListChanges
    CLOCK = 32  # the messages with which nodes compare their wall clocks
    # Everything that cluster versions 7 to 9 added: transactions, currencies, holds, reports and closed periods. Every
    # release has all of it or none. It takes four bits because clients of 0.2.0 test them one by one.
    TRANSACTIONS = 64 | 128 | 256 | 512
    TURNOVER = 1024  # the call GetTurnover
    SEARCH = 2048  # ListTransfers by labels, amounts and a prefix
    SPENDING = 4096  # chains of legs, and `spend_until`
    WILDCARDS = 8192  # in the groups of GetTurnover
    WATERFALLS = 16384  # `to_ceiling` and `at_most`
    READ_LOG = 32768  # the call ReadLog
    CARDS = 65536  # `extend` and `beyond_hold`, and the call GetRows
    EXPIRES_BEFORE = 131072  # in ListAccounts and SumBalances
    BACKED_UP = 262144  # the call WaitForBackup; only with the setting `cluster.backed_up`
    # The node answers only with what its backup has. A client of an embedded bank sends this bit to ask for that.
    BACKUP_WAIT = 524288


NO_FEATURES: Final = Feature(0)
# For each cluster version, the feature that covers the columns it added. A node without the feature would ignore them.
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
    """Return the feature that a node needs for transactions whose legs require cluster version `since`."""
    return COLUMN_FEATURES.get(since, Feature.TRANSACTIONS)


def features_of(version_max: int) -> int:
    """Return the features of a release that reads cluster versions up to this one."""
    if version_max < MEMOS_SINCE:
        return 0
    features = Feature.UPGRADE | Feature.CLOCK
    if version_max >= REVERSALS_SINCE:
        features |= Feature.HISTORY
    if version_max >= PERIODS_SINCE:
        features |= Feature.TURNOVER | Feature.SEARCH
    if version_max >= SPENDING_SINCE:
        features |= Feature.WILDCARDS | Feature.READ_LOG
    if version_max >= CARDS_SINCE:
        features |= Feature.EXPIRES_BEFORE
    return features | sum(feature for since, feature in COLUMN_FEATURES.items() if since <= version_max)
