"""Declare `batch`."""

from typing import Final

import attrs

from bankctl.command_table.read_flags import BATCH_DRY_RUN, FILE, FILE_FLAGS, READ, TIMEZONE
from bankctl.command_table.write_flags import CONFIRMING, LABEL
from bankctl.parsing.command_types import Command, Flag
from bankctl.parsing.values import one_of, parse_batch_id, parse_count

KEEP_DATES: Final = Flag("--keep-dates", "for an export: if a payment has no value date, use the day it was recorded")
DATE_ORDERS: Final = ("day-first", "month-first")
BATCH_ABOUT: Final = """\
The header of a file names its columns: from, to, amount, and optionally tx_id, memo, reference, reverses, currency,
value_date, labels and transaction. Files saved by spreadsheets or Windows programs are accepted. All rows are
checked before the first is sent, and a value with two possible meanings is refused. Rows with the same value in the
column transaction take effect together, or not at all. Workbooks need the extra `xlsx`, and Parquet files the extra
`parquet`.

Amounts have the decimals of their accounts' currency, and may have its symbol or code. JSON has minor units:
{"from":"a","to":"b","amount":1250}. In Parquet, whole numbers and floats need --units, and accounts and ids must be
text. No amount is rounded, so a float with more than 15 digits is refused.

Name each file with --batch-id. If a dry run refuses any row, nothing is sent, and you can correct the file.
Otherwise the bank records the list under that id. From then on the same list continues where it stopped, and any
other list is refused. Under a new id, rows without a tx_id are new payments, even if they are identical to earlier
rows. So to correct a file that was sent, send only its unpaid rows under a new id.

A row without an id gets one that is computed from all payments of the file, from --batch-id, and from
--id-prefix. The batch id and the prefix may have 75 bytes together. **Without --batch-id, a file without ids pays all
its rows again if you edit it. It also does if you change one of these flags.** Only a file that was begun without a
prefix keeps its ids when you add one.

A row gets a warning if a payment in the last 40 days has the same accounts and amount. A file that was clearly paid
before is refused. This check reads about 3,000 payments, or three for every ten rows of a larger file. With
--confirm, or with fewer than 5,000 rows, it may keep reading for a second.

A dry run needs only permission to read, and warns if your token may not send the file. A tenant needs permission to
send it. The dry run checks 1,000 rows at a time, and says if the bank changed in between. With --read stale, a row
that was just paid may show as `would be committed`.

In JSON and CSV results, `group` is the row's value in the column transaction, and `cause_row` is the row that got
the transaction refused. In JSON, `exceeded` names the velocity limit that refused a row, and `repeated` marks a row
that was decided before. A dry run adds `refunded`, the amount of the row that was paid back."""

BATCH: Final = Command(
    ("batch",),
    "send the transfers of a file",
    "bankctl.commands.batch.command:batch",
    ("batch pay.csv --batch-id pay-2026-11 --confirm", "batch pay.txt --batch-id rent-12 --format jsonl -o csv"),
    (FILE,),
    (
        *FILE_FLAGS,
        Flag("--from", "the account that pays, if the file has no `from` column", "ACCOUNT"),
        Flag(
            "--batch-id", "idempotency key of the whole file: it pays one list of payments, once", "ID", parse_batch_id
        ),
        *CONFIRMING,
        Flag(
            "--expect-total",
            'refuse a file with another total, such as 3900.00; for several currencies repeat it, as in "1630 JPY"',
            "AMOUNT",
            collect=tuple,
        ),
        Flag("--expect-rows", "refuse a file with another number of payments", "COUNT", parse_count),
        Flag(
            "--date-order",
            "day-first or month-first: how to read value dates such as 03/11/2026 and 30.11.26",
            "ORDER",
            one_of(DATE_ORDERS),
            offers=DATE_ORDERS,
        ),
        attrs.evolve(LABEL, summary="give each row this label, as the column labels does; may be repeated"),
        Flag("--skip-zero-rows", "leave out the rows with the amount 0, as if the file did not have them"),
        Flag(
            "--refuse-lookalikes",
            "refuse a file if a row is a possible duplicate of a payment of the last 40 days, or if that cannot be "
            "ruled out in 10 s",
        ),
        Flag("--allow-lookalikes", "pay a file although it is a possible duplicate of one that was paid"),
        Flag(
            "--force-expired",
            "for an export: force the payments from accounts with a spend_until, which may have passed since; needs "
            "a manager's permissions",
        ),
        Flag(
            "--keep-forced",
            "for an export: force the payments that were forced, and all captures; needs a manager's permissions",
        ),
        KEEP_DATES,
        attrs.evolve(
            TIMEZONE, summary="with --keep-dates: the time zone of your books, such as Europe/Zurich", needs=KEEP_DATES
        ),
        BATCH_DRY_RUN,
        attrs.evolve(READ, summary=f"with --dry-run: {READ.summary}", needs=BATCH_DRY_RUN),
    ),
    about=BATCH_ABOUT,
    timeout_s=None,
)
