"""The flags that commands in several parts of the table use to say what they read."""

from typing import Final

from bankctl.parsing.command_types import Flag
from bankctl.periods import parse_month, parse_zone
from bankctl.values import parse_read_mode

READS: Final = ("linearizable", "stale", "bounded:", "at-least:")
ORDERS: Final = ("time", "value-date")

READ: Final = Flag(
    "--read", "linearizable, stale, bounded:TIME or at-least:INDEX", "MODE", parse_read_mode, "linearizable", READS,
    env="BANKCTL_READ",
)  # fmt: skip
MONTH: Final = Flag("--month", "a month, such as 2026-11", "MONTH", parse_month)
PREFIX: Final = Flag("--prefix", "only accounts whose id begins with this", "TEXT")
TIMEZONE: Final = Flag(
    "--timezone", "time zone of the times that you give, such as Europe/Zurich", "ZONE", parse_zone, "UTC"
)
