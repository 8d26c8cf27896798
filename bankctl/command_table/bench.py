"""Declare `bench run`."""

from typing import Final

from bankctl.parsing.command_types import Command, Flag
from bankctl.parsing.values import parse_count, parse_duration

RUN_BENCH: Final = Command(
    ("bench", "run"),
    "measure transfers against a running cluster",
    "bankctl.commands.bench.command:run",
    ("bench run --duration 10s --verify", "bench run --concurrency 8 --batch 1000"),
    (),
    (
        Flag("--concurrency", "number of concurrent callers", "COUNT", parse_count, "64"),
        Flag("--batch", "transfers in each call", "COUNT", parse_count, "1"),
        Flag("--duration", "how long to send transfers", "TIME", parse_duration, "30s"),
        Flag("--accounts", "accounts to open and use", "COUNT", parse_count, "1000"),
        Flag("--verify", "check balances and outcomes afterwards"),
    ),
    about=(
        "Opens new accounts, which stay in the ledger. The exit code is 8 if every transfer fails, or if "
        "--verify finds a fault."
    ),
    timeout_s=None,
)
