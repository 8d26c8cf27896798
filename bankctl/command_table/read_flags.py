"""Declare what several subjects share for reads: the account, the consistency, times, and how to parse a file."""

from typing import Final

from bankctl.parsing.command_types import Argument, Flag
from bankctl.parsing.periods import parse_month, parse_zone
from bankctl.parsing.values import one_of, parse_columns, parse_encoding, parse_heading, parse_read_mode, to_headings
from bankd.base.text.moments import parse_moment

READS: Final = ("linearizable", "stale", "bounded:", "at-least:")  # what shell completion offers for --read
# The values of --by: a transfer counts when it was recorded, or on its value date.
ORDERS: Final = ("time", "value-date")

ACCOUNT: Final = Argument("account", "ACCOUNT", "the account's id")
READ: Final = Flag(
    "--read",
    "linearizable, stale, bounded:TIME or at-least:INDEX, which sees the write at INDEX unless a restore has lost it",
    "MODE",
    parse_read_mode,
    "linearizable",
    READS,
    env="BANKCTL_READ",
)
SINCE: Final = Flag("--since", "only what was recorded from this time on, such as 2026-11-01", "TIME", parse_moment)
UNTIL: Final = Flag("--until", "only what was recorded before this time", "TIME", parse_moment)
MONTH: Final = Flag("--month", "a month, such as 2026-11", "MONTH", parse_month)
PREFIX: Final = Flag("--prefix", "only accounts whose id begins with this", "TEXT")
TIMEZONE: Final = Flag(
    "--timezone", "time zone of the times that you give, such as Europe/Zurich", "ZONE", parse_zone, "UTC"
)

FILE_FORMATS: Final = ("csv", "jsonl", "parquet")  # the formats that `export` writes
FILE: Final = Argument(
    "file", "FILE", "a .csv, .tsv, .xlsx, .json, .jsonl or .parquet file, or - for stdin", takes_file=True
)
READ_FORMATS: Final = (*FILE_FORMATS, "xlsx")  # the formats of input files
FILE_FLAGS: Final = (  # see bankctl/batch/source/loading.py
    Flag(
        "--format",
        "csv, jsonl, parquet or xlsx (default: by the name of the file)",
        "FORMAT",
        one_of(READ_FORMATS),
        offers=READ_FORMATS,
    ),
    Flag("--sheet", "the sheet of a workbook that has several", "NAME"),
    Flag("--encoding", "encoding of a file that is not Unicode, such as cp1252", "NAME", parse_encoding),
    Flag(
        "--column",
        "read the column with this heading as another one, such as Employee=to; may be repeated",
        "HEADING=COLUMN",
        parse_heading,
        collect=to_headings,
    ),
    Flag("--ignore", "columns to ignore; may be repeated", "COLUMN,...", parse_columns, default="", collect=tuple),
    Flag(
        "--decimal-mark",
        "the decimal separator of amounts, . or , (decides how 1.250 is read)",
        "MARK",
        one_of((".", ",")),
    ),
    Flag(
        "--units",
        "the unit of the amounts: major (1250 is 1250.00) or minor (1250 is 12.50)",
        "UNITS",
        one_of(("major", "minor")),
        offers=("major", "minor"),
    ),
)
WIDE: Final = Flag(
    "--wide",
    "always give CSV the columns for currencies, labels, transactions and holds (default: if the first page needs "
    "them; a later value causes a warning)",
)
BATCH_DRY_RUN: Final = Flag("--dry-run", "say what would be refused, and why, and send nothing")
