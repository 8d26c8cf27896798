"""`python -m bench.scale.long_history` sends ten million transfers to a cluster; with `--generated` it restores a
hundred million that a script has made.

Then this cluster and a new one get the same work in turn, about a second at a time, so that a machine that changes its
speed does so for both. Meanwhile the other one is suspended: otherwise the files that it still writes would slow down
the one that is measured. Each kind of work adds whole history files, with their snapshots and the merges of the id
index that are due.
"""

import argparse
import signal
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from typing import Final

import trio

from bankd.client import BankClient
from bankd.core.ledger.spilled import FILE_ROWS
from bankd.local import LocalCluster
from bankd.storage.files.file_names import HISTORY, IDS_SUFFIX, SNAPSHOTS
from bench.harness import page, workloads
from bench.harness.generated import History, restore
from bench.harness.table import markdown, number
from bench.scale.long_history.load import ACCOUNTS, Bank

MILLION: Final = 1_000_000
BATCH_ROUNDS: Final = [FILE_ROWS // 8] * 64  # the transfers of each, for each kind of ids
SINGLE_ROUNDS: Final = [FILE_ROWS // 32] * 192
WAKE_S: Final = 0.02  # for nodes that were suspended

Rows = list[list[str]]
Prepare = Callable[[LocalCluster], None]


async def measure(millions: int, *, generated: bool) -> str:
    history = History(millions * MILLION, ACCOUNTS)
    async with AsyncExitStack() as stack:
        long = await stack.enter_async_context(_bank(partial(restore, history) if generated else None))
        if not generated:
            await workloads.open_accounts(long.client, ACCOUNTS)
            for done in range(1, millions + 1):
                print(f"{done} million, at {(await long.batches(MILLION)).per_second:,.0f}/s", file=sys.stderr)
        new = await stack.enter_async_context(_bank())
        await workloads.open_accounts(new.client, ACCOUNTS)
        rows = await _compare(new, long)
        if not generated:
            rows.append(["a new node has everything after (s)", "", number(await long.join_s()), ""])
        rows += _sizes(long, (await long.status()).transfers)
        rows.append(
            ["peak anonymous memory of a node (MB)", *[number(one.memory_max / 1e6) for one in (new, long)], ""]
        )
    return markdown(["", "a new cluster", f"after {millions} million transfers", "ratio"], rows)


@asynccontextmanager
async def _bank(prepare: Prepare | None = None) -> AsyncIterator[Bank]:
    with workloads.started_cluster(prepare) as cluster:
        async with (
            BankClient(cluster.endpoints, timeout_s=workloads.CALL_S_MAX) as client,
            trio.open_nursery() as tasks,
        ):
            bank = Bank(cluster, client)
            tasks.start_soon(bank.watch_memory)
            yield bank
            tasks.cancel_scope.cancel()


async def _compare(*banks: Bank) -> Rows:
    rows = Rows()

    async def add_restart(after: str) -> None:
        seconds = [number(await bank.restart_s()) for bank in banks]
        rows.append([f"restart of a killed node, after a load of {after} (s)", *seconds, ""])

    for bank in banks:
        await bank.go_to_end_of_file()
    rates = await _in_turn(banks, Bank.batches, BATCH_ROUNDS)
    rows.append(_row("batches of 1,000 (/s)", [rate.per_second for rate in rates]))
    rates = await _in_turn(banks, partial(Bank.batches, random_ids=True), BATCH_ROUNDS)
    rows.append(_row("the same with random ids (/s)", [rate.per_second for rate in rates]))
    await add_restart("batches")
    rates = await _in_turn(banks, Bank.singles, SINGLE_ROUNDS)
    rows.append(_row("single transfers, 64 callers (/s)", [rate.per_second for rate in rates]))
    rows.append(_row("latency of these transfers, p99 (ms)", [rate.quantile_s(0.99) * 1e3 for rate in rates]))
    await add_restart("64 callers")
    await banks[-1].single_transfers()
    rows.append(
        ["restart of a killed node, after a load of one caller (s)", "", number(await banks[-1].restart_s()), ""]
    )
    return rows


async def _in_turn(
    banks: Sequence[Bank], load: Callable[[Bank, int], Awaitable[workloads.Rate]], rows_of_rounds: Sequence[int]
) -> list[workloads.Rate]:
    """Return for each bank what all its rounds did together. Each goes first equally often."""
    rounds: dict[Bank, list[workloads.Rate]] = {bank: [] for bank in banks}
    try:
        for round_, rows in enumerate(rows_of_rounds):
            for bank in banks[:: -1 if round_ % 2 else 1]:
                for other in banks:
                    other.send(signal.SIGCONT if other is bank else signal.SIGSTOP)
                await trio.sleep(WAKE_S)
                rounds[bank].append(await load(bank, rows))
    finally:
        for bank in banks:
            bank.send(signal.SIGCONT)
    print(*[[round(rate.per_second) for rate in rates] for rates in rounds.values()], file=sys.stderr)
    return [
        workloads.Rate(
            sum(rate.done for rate in rates),
            sum(rate.seconds for rate in rates),
            sorted(latency for rate in rates for latency in rate.latencies_s),
        )
        for rates in rounds.values()
    ]


def _row(name: str, values: Sequence[float]) -> list[str]:
    return [name, *map(number, values), number(values[1] / values[0])]


def _sizes(bank: Bank, transfers: int) -> Rows:
    directory = bank.cluster.directory / next(iter(bank.cluster.nodes))
    files = {path: path.stat().st_size for path in (directory / HISTORY).iterdir()}
    index = sum(size for path, size in files.items() if path.suffix == IDS_SUFFIX)
    spilled = transfers // FILE_ROWS * FILE_ROWS
    each = f"{number((sum(files.values()) - index) / spilled)} + {number(index / spilled)}"
    snapshot = max(path.stat().st_size for path in (directory / SNAPSHOTS).iterdir())
    return [
        ["disk for a transfer, in files + in the index (bytes)", "", each, ""],
        ["a snapshot without its history files (MB)", "", number(snapshot / 1e6), ""],
    ]


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m bench.scale.long_history")
    parser.add_argument("--generated", action="store_true", help="restore the history; 100 million take 25 GB of disk")
    parser.add_argument("--millions", type=int, help="how many million transfers it has (10; generated: 100)")
    page.add_page_option(parser)
    options = parser.parse_args(argv)
    millions = options.millions or (100 if options.generated else 10)
    text = trio.run(partial(measure, millions, generated=options.generated))
    command = "python -m bench.scale.long_history" + " --generated" * options.generated
    return page.publish(options.page, command, text, rounds=len(BATCH_ROUNDS))


if __name__ == "__main__":
    sys.exit(main())
