"""Run the released clients against a node of today."""

import os
import shlex

import pytest

WATCH = """
import sys
from bankd.client import SyncBankClient

with SyncBankClient(sys.argv[1], timeout_s=10.0) as bank:
    for change in bank.watch(after="0"):
        if change.transfer is not None:
            print(change.transfer.tx_id)
            if change.transfer.tx_id == "last":
                break
"""
CLIENT = """
import json, sys
from bankd.client import SyncBankClient, TransferRequest
from bankd.errors import BankError

def said(call, *arguments, **named):
    try:
        found = call(*arguments, **named)
    except BankError as error:
        return type(error).__name__
    return found and found.status.name

ids, pairs = json.loads(sys.argv[2])
with SyncBankClient(sys.argv[1], timeout_s=10.0) as bank:
    rows = [TransferRequest(*pair, 100) for pair in [*pairs, ("ann", "shop")]]
    print(json.dumps({
        "status": {tx_id: said(bank.get_transfer_status, tx_id) for tx_id in ids},
        "again": {tx_id: said(bank.transfer, "ann", "shop", 970, tx_id=tx_id) for tx_id in ids},
        "alone": [said(bank.transfer, *pair, 100) for pair in pairs],
        "batch": [(one.status.name, one.error is None) for one in bank.transfer_many(rows)],
        "balances": {one.account: one.balance for one in bank.list_accounts().accounts},
    }))
"""


def balances(cluster):
    with cluster.client() as bank:
        return {account.account: account.balance for account in bank.iter_accounts()}


@pytest.fixture(params=["release_0_1_0", "early"])
def old(request):
    return request.getfixturevalue(request.param)


def bankctl(program, cluster, command):
    environ = {**os.environ, "BANKCTL_ENDPOINTS": cluster.endpoints[0], "HOME": str(cluster.directory)}
    return program.run("-m", "bankctl", "--timeout", "60s", *shlex.split(command), env=environ, cwd=cluster.directory)
