"""`python -m bench.scale.by_reference` searches a long history by reference and by caller, with and without the index.

One node has a generated history in which each transfer has a reference of its own, and nearly a file's worth of such
transfers in memory. A time is that of a whole search, with all its pages: the median of some repeats.

Then the index is deleted. One caller makes transfers while the node rebuilds it, and for as long again afterwards.

At last two new nodes get the same transfers, with and without references, to show the memory that these take.
"""

import argparse
import sys
import time
from collections.abc import Callable, Sequence
from functools import partial
from statistics import median
from typing import Final

import attrs
import grpc

from bankd.client import SyncBankClient
from bankd.core.ledger.filed import FILE_ROWS
from bankd.embedded import open_bank
from bankd.local import LocalCluster
from bankd.pb import ledger_pb2, ledger_pb2_grpc
from bankd.storage.files.file_names import HISTORY, REFERENCES_SUFFIX
from bankd.types import NodeId
from bench.harness import page, workloads
from bench.harness.cpu import anonymous_bytes
from bench.harness.generated import History, reference, running_bank
from bench.harness.table import markdown, number

NODE: Final = NodeId("n1")
ACCOUNTS: Final = 1000
IN_MEMORY: Final = FILE_ROWS - 20_000  # transfers; the rest of the file is room for those during the rebuild
MEMORY_FILES: Final = 3  # the history files that each of the two new nodes is filled with
REPEATS: Final = 9
SENT_AT_ONCE: Final = 8 * workloads.BATCH
PAUSE_S: Final = 0.01  # the pause between two transfers of the one caller
REBUILT: Final = "references_indexed"  # in the node's log

Rows = list[list[str]]
Search = Callable[..., int]  # takes conditions, and returns how many rows have them


def measure(history: History) -> str:
    with running_bank(history, grpc=True) as cluster:
        with cluster.client(timeout_s=workloads.RESTART_S_MAX) as client:
            _send(client, range(history.transfers, history.transfers + IN_MEMORY), references=True)
            columns = [_searches(partial(_with_client, client), history)]
            with grpc.insecure_channel(cluster.grpc_addresses[NODE]) as channel:
                columns.append(_searches(partial(_with_grpc, ledger_pb2_grpc.LedgerServiceStub(channel)), history))
            rows = _scans(client) + _rebuild(cluster, client, history)
        cluster.stop()
        with open_bank(cluster.directory / NODE, timeout_s=workloads.RESTART_S_MAX) as embedded:
            columns.append(_searches(partial(_with_client, embedded), history))
    searches = [[name, *[number(column[name] * 1e3) for column in columns]] for name in columns[0]]
    for references in (False, True):
        name = f"peak anonymous memory of a new node, transfers {'with' if references else 'without'} references (MB)"
        rows.append([name, number(_memory_max(references=references) / 1e6)])
    head = f"a search in {history.transfers + IN_MEMORY:,} transfers (ms)"
    return f"{markdown([head, 'Python', 'gRPC', 'embedded'], searches)}\n\n{markdown(['', 'one node'], rows)}"


def _send(client: SyncBankClient, rows: range, *, references: bool) -> None:
    for first in range(0, len(rows), SENT_AT_ONCE):
        client.transfer_many([
            attrs.evolve(workloads.request(row, ACCOUNTS), reference=reference(row) if references else "")
            for row in rows[first : first + SENT_AT_ONCE]
        ])  # fmt: skip


def _with_client(client: SyncBankClient, **conditions: object) -> int:
    return len(list(client.iter_transfers(**conditions)))


def _with_grpc(stub: ledger_pb2_grpc.LedgerServiceStub, account: str | None = None, **conditions: object) -> int:
    request = ledger_pb2.ListTransfersRequest(account={"id": account} if account else None, **conditions)
    found = 0
    while True:
        response = stub.ListTransfers(request)
        found, request.page_token = found + len(response.transfers), response.next_page_token
        if not request.page_token:
            return found


def _searches(search: Search, history: History) -> dict[str, float]:
    middle = history.transfers // 2
    account = workloads.request(middle, ACCOUNTS).source
    return {
        "a reference in the oldest file": _median_s(search, 1, reference=reference(0)),
        "the same, newest first": _median_s(search, 1, reference=reference(0), newest_first=True),
        "a reference and an account": _median_s(search, 1, reference=reference(middle), account=account),
        "a reference in memory": _median_s(search, 1, reference=reference(history.transfers + IN_MEMORY - 1)),
        "a reference that no row has": _median_s(search, 0, reference="inv-unknown"),
    }


def _median_s(search: Search, expected: int, repeats: int = REPEATS, **conditions: object) -> float:
    seconds = []
    for _ in range(repeats):
        began = time.perf_counter()
        found = search(**conditions)
        seconds.append(time.perf_counter() - began)
        assert found == expected, f"{found} rows have {conditions}"
    return median(seconds)


def _scans(client: SyncBankClient) -> Rows:
    """Time searches without an index. The pages by text cover 800,000 rows."""
    search, began = partial(_with_client, client), time.perf_counter()
    token = ""
    for _ in range(8):
        token = client.list_transfers(text="unknown", page_token=token).next_page_token
    by_text = int(token.split(".")[2]) / (time.perf_counter() - began)
    return [
        ["rows that a search by text reads (/s)", number(by_text)],
        ["a search for a caller that no row has (ms)", number(_median_s(search, 0, 3, caller="unknown") * 1e3)],
    ]


def _rebuild(cluster: LocalCluster, client: SyncBankClient, history: History) -> Rows:
    segments, log = [*(cluster.directory / NODE / HISTORY).glob(f"*{REFERENCES_SUFFIX}")], cluster.nodes[NODE].log_path
    size_bytes = sum(path.stat().st_size for path in segments)
    for path in segments:
        path.unlink()
    began = time.perf_counter()
    without_s = _median_s(partial(_with_client, client), 1, 1, reference=reference(0))  # The node notices the loss.
    during = _p99_s(client, lambda: REBUILT in log.read_text())
    ended = time.perf_counter()
    after = _p99_s(client, lambda: time.perf_counter() > ended + min(ended - began, 10))
    return [
        ["disk of the index for a reference (bytes)", number(size_bytes / history.transfers)],
        ["a search by reference right after the index was deleted (ms)", number(without_s * 1e3)],
        ["the index is rebuilt after (s)", number(ended - began)],
        ["p99 of one caller's transfers meanwhile (ms)", number(during * 1e3)],
        ["the same afterwards (ms)", number(after * 1e3)],
    ]


def _p99_s(client: SyncBankClient, has_ended: Callable[[], bool]) -> float:
    seconds = list[float]()
    while not seconds or not has_ended():
        began = time.perf_counter()
        client.transfer(workloads.account(0), workloads.account(1), 1)
        seconds.append(time.perf_counter() - began)
        time.sleep(PAUSE_S)
    return sorted(seconds)[int(len(seconds) * 0.99)]


def _memory_max(*, references: bool) -> int:
    most = 0
    with workloads.started_cluster(nodes=1) as cluster, cluster.client(timeout_s=workloads.CALL_S_MAX) as client:
        for account in range(ACCOUNTS):
            client.create_account(workloads.account(account), initial_balance=workloads.OPENING)
        for first in range(0, MEMORY_FILES * FILE_ROWS, SENT_AT_ONCE):
            _send(client, range(first, first + SENT_AT_ONCE), references=references)
            most = max(most, anonymous_bytes(cluster.nodes[NODE].pid))
    return most


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m bench.scale.by_reference")
    parser.add_argument("--millions", type=int, default=10, help="how many million transfers the history has (10)")
    page.add_option(parser)
    options = parser.parse_args(argv)
    history = History(options.millions * 1_000_000, ACCOUNTS, references=True, callers=8)
    page.publish(options.page, "python -m bench.scale.by_reference", measure(history))
    return 0


if __name__ == "__main__":
    sys.exit(main())
