"""No flag of any command is ignored without a word. A new command or flag fails here until it has its line."""

import re
import shlex
import time
from codecs import BOM_UTF8
from contextlib import chdir, nullcontext
from io import BytesIO
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace

import pytest

from bankctl.cli import parse, run
from bankctl.cluster import members, top
from bankctl.cluster import status as cluster
from bankctl.cluster.load_generator import Load
from bankctl.parsing.global_flags import GLOBAL_FLAGS, REMOTE
from bankctl.printing.output import Host
from bankd.client import legs
from bankd.core.ledger.commands import SubmitTransactions, SubmitTransfers, Transaction
from bankd.errors import Exit
from bankd.status import MembershipReport, MeshMember
from tests.bankctl.harness import COMMANDS, bankctl, read_modes
from tests.bankctl.helpers import with_and_without
from tests.base.terminal.terminals import Window
from tests.client.fake_server import FakeServer
from tests.webhooks.receivers import receiving

pytestmark = pytest.mark.slow

FILES = {
    "future.csv": b"from,to,amount,value_date\nann,bob,1.00,2923-11-30\n",
    "zero.csv": b"from,to,amount\nann,bob,0.00\n",
    "pay.csv": b"from,to,amount\nann,bob,1.00\n",
    "copy.csv": b"from,to,amount,tx_id,status,time\nann,bob,1.00,copied,COMMITTED_OK,2024-03-31T23:00:00Z\n",
    "paid.csv": b"from,to,amount,tx_id\nann,bob,1.00,paid-id\n",
    "pay.txt": b"from,to,amount\nann,bob,1.00\n",
    "memo.csv": b"from,to,amount,memo\nann,bob,1.00,rent\n",
    "old.csv": b"from,to,amount,memo\nann,bob,1.00,caf\xe9\n",
    "marked.csv": b"\xef\xbb\xbffrom,to,amount\nann,bob,1.00\n",
    "new.csv": b"account,initial_balance\neve,7.00\n",
    "empty.seal": b'{"bank_cluster_seal": 1, "index": "0", "time_ns": "0", "accounts": [], "rows": []}',
    "bank.csv": b"reference,amount,currency\nr1,1.00,\nr2,0.00,\n",
    "fees.csv": b"reference,amount,fee,tax,net\nr1,1.00,0.30,0.05,0.65\n",
    "bank.txt": b"reference,amount\nr1,1.00\n",
    "euro.csv": b"reference,amount,currency\ncaf\xe9,1.00,EUR\n",
    "chart.toml": b'[accounts]\n"Income:Sales" = ["bob"]\n"Liabilities:Customers" = ["*"]\n',
    "new.txt": b"account\neve\n",
    "names.csv": b"account\nZo\xeb\n",
}
ANN = "--account ann --month 2023-11"
BATCH = "batch --batch-id pay --expect-total any"
ADD = "webhook add new.webhook"
BENCH = "bench run --yes --accounts 2 --concurrency 1 --duration 10ms"
BEFORE, AFTER = "2023-11-14T22:13:22.5", "2023-11-14T22:13:23.5"  # the transfer `first`; Tokyo's clocks are ahead
TOKYO = "[--timezone Asia/Tokyo]"

# The flag stands in brackets; after a bar stands what takes its place in the run without it. The text after the line is
# seen in exactly one of the two runs.
EFFECTS = {
    "account create eve [--initial 7.00]": "eve  7.00",
    "account create eve [--currency JPY]": "eve  0 JPY",
    "account create eve [--floor none]": "floor none",
    "account create eve [--ceiling 7]": "ceiling 7.00",
    "account create eve [--state frozen]": "state frozen",
    "account create eve [--velocity out/day=7]": "velocity out/day=7.00",
    "account update ann --floor 0 [--velocity in/week=7x]": "velocity in/week=7x",
    f"account create eve [--tx-id {'x' * 129}]": "REQUEST_ID_INVALID",
    "account create eve [--label a=b]": "labels a=b",
    "account update ann --state open [--floor -7]": "floor -7.00",
    "account update ann --state open [--ceiling 7]": "ceiling 7.00",
    "account update ann --floor 0 [--state frozen]": "state frozen",
    "account update ann --floor 0 [--label a=b]": "labels a=b",
    "account update ann --floor 0 [--tx-id mine]": "id mine",
    "account close ann [--sweep-to bob]": "ann -> bob  7.00",
    "account close ann [--sweep-expired]": "--sweep-expired needs --sweep-to",
    "account close ann [--tx-id mine]": "transaction mine",
    "account list [--prefix b]": "ann\t",
    "account list [--label a=b]": "ann\t",
    "account list [--expires-before 2100-01-01]": "ann\t",
    "account list [--sum]": "9.00   2 accounts",
    "currency add KWD [--exponent 3]": "exponent 3",
    "currency add EUR --exponent 2 [--default]": "2  default",
    "period close 2023-10 [--tx-id mine]": "id mine",
    "account update ann --floor 0 [--memo why]": "memo why",
    **{
        f"{line} {flags}": seen
        for line in ("period close 2023-10", "currency add KWD --exponent 3", "cluster upgrade")
        for flags, seen in (("[--dry-run]", "dry run"), ("[--confirm]", "asks for"), ("--confirm [--yes]", "asks for"))
    },
    "history [--reference inv-1]": "first",
    "history [--caller shop]": "first",
    "history [--kind open]": "first",
    "history [--prefix eve]": "first",
    "history [--label a=b]": "first",
    "history [--amount-min 1.01]": "first",
    "history [--amount-max 0.99]": "first",
    "history [--currency JPY]": "first",
    "statement ann --month 2023-11 [--by value-date]": "by value date",
    "statement ann --month 2023-11 --by value-date [--at-index 3]": "second",
    f"{ADD} --from now [--url http://localhost/a|--url http://localhost/b]": "localhost/a",
    f"{ADD} --url http://localhost/ [--from start|--from now]": '"position": "0',
    f"{ADD} --url http://localhost/ --from now [--type hold.expired]": "hold.expired",
    f"{ADD} --url http://shop.example/ --from now [--allow-remote-plaintext]": "unencrypted",
    "webhook run gone.webhook [--concurrency 101]": "from 1 to 100",
    "watch --after 2 --limit 1 [--kind currency]": "currency JPY",
    "transfer ann bob 1 [--value-date 2026-11-30]": "value date 2026-11-30",
    "transfer ann bob 1 [--label a=b]": "labels a=b",
    "transfer ann bob 1 [--currency JPY]": "CURRENCY_MISMATCH",
    "transfer ann bob 99 [--up-to]": "7.00 (up to 99.00)",
    "transfer ann bob 99 [--force]": "99.00  forced",
    "submit --leg 'close_period 2023-10' [--confirm]": "asks for",
    "submit --leg 'close_period 2023-10' --confirm [--yes]": "asks for",
    "submit [--leg 'open eve']": "open eve",
    "submit --leg 'open eve' [--tx-id mine]": "id mine",
    "submit --leg 'open eve' [--memo hello]": "memo hello",
    "submit --leg 'open eve' [--reference hello]": "reference hello",
    "submit --leg 'open eve' [--value-date 2026-11-30]": "value date 2026-11-30",
    **{
        f"{write} --value-date 2923-11-30 [--allow-future-dates]": "is in the future"
        for write in (
            *("transfer ann bob 1", "submit --leg 'open eve'", "reverse first", "waterfall ann 1 --to bob"),
            *("hold create ann bob 1", "hold extend h1 1", "hold capture h1", "hold release h1"),
            *("spend --from ann bob 1", "hold reserve --from ann bob 1", "hold settle h1 1"),
        )
    },
    f"{BATCH} future.csv [--allow-future-dates]": "is in the future",
    "submit --leg 'open eve' [--label a=b]": "labels a=b",
    "hold create ann bob 1 [--expires-in never]": "never expires",
    "hold create ann bob 1 [--currency JPY]": "CURRENCY_MISMATCH",
    "hold create ann bob 99 [--up-to]": "5.00 (up to 99.00)",
    "hold create ann bob 99 [--force]": "99.00  forced",
    "hold capture h1 0.25 [--keep-open]": "still held 0.75",
    "hold capture h1 [--force]": "1.00  forced",
    "hold capture h1 1.25 [--beyond-hold] --tx-id tip": "0.25 beyond the hold",
    "hold capture h9 1 --beyond-hold --to bob [--from ann] --tx-id tip": "1.00 beyond the hold",
    "hold capture h9 1 --beyond-hold --from ann [--to bob] --tx-id tip": "1.00 beyond the hold",
    "hold extend h1 1 [--expires-in never]": "never expires",
    **{
        f"{write} [{flag} {value}]": seen
        for write in (
            *("hold create ann bob 1", "hold extend h1 1", "hold capture h1", "hold release h1"),
            *("spend --from ann bob 1", "hold reserve --from ann bob 1", "hold settle h1 1"),
            "waterfall ann 1 --to bob",
        )
        for flag, value, seen in (
            *(("--tx-id", "mine", "id mine"), ("--memo", "hi", "memo hi"), ("--reference", "hi", "reference hi")),
            *(("--value-date", "2026-11-30", "value date 2026-11-30"), ("--label", "a=b", "labels a=b")),
        )
    },
    **{
        f"{command} bob 1 {flags}": seen
        for command in ("spend", "hold reserve")
        for flags, seen in (
            *(("[--from ann]", "ann -> bob"), ("[--prefix eve:]", "eve:paid -> bob")),
            ("--from ann [--at-most ann=2]", "at most 2.00"),
            ("--from ann [--currency JPY]", "CURRENCY_MISMATCH"),
        )
    },
    "waterfall ann 1 [--to bob]": "ann -> bob",
    "waterfall ann 1 --to bob [--at-most bob=2]": "at most 2.00",
    "waterfall ann 1 --to bob [--up-to]": "up to 1.00",
    "waterfall ann 1 --to bob [--currency JPY]": "CURRENCY_MISMATCH",
    "transfer ann bob 1 [--to-ceiling]": "to the ceiling",
    "hold reserve --from ann bob 1 [--expires-in never]": "never expires",
    "hold settle h1 1 [--force]": "1.00  forced",
    "hold settle h1 3 [--beyond-hold] --tx-id tip": "2.00 beyond the hold",
    **{
        f"account {command} {flags}": seen
        for command in ("create eve", "update ann")
        for flags, seen in (
            ("[--spend-until 2127-02-01]", "spend until 2127-02-01T00:00"),
            (f"--spend-until 2127-02-01 {TOKYO}", "spend until 2127-01-31T15:00"),
        )
    },
    f"{BATCH} pay.csv [--force-expired]": "for copying an export",
    f"{BATCH} pay.csv [--keep-forced]": "for copying an export",
    f"{BATCH} pay.csv [--drop-forced]": "for copying an export",
    f"{BATCH} pay.csv [--keep-dates]": "for copying an export",
    f"{BATCH} copy.csv [--drop-dates]": "1 committed",
    f"{BATCH} copy.csv --keep-dates -o json {TOKYO}": "2024-04-01",
    "hold release-all shop [--yes]": "released 2 holds",
    "hold release-all shop --yes [--dry-run]": "h1\t",
    f"hold release-all shop --yes [--memo {'m' * 2000}]": "MEMO_INVALID",
    "hold list [--after h1]": "h1\t",
    "hold list [--limit 1]": "h2\t",
    "balance ann [--available]": "available 7.00",
    "audit [--ended-holds]": "0 ended",
    **{
        f"{line} -o csv [--wide]": ",currency,"
        for line in (
            *("account list", "history", "statement ann --month 2023-11", "watch --after 0 --limit 1"),
            "export all.csv",
        )
    },
    "account import new.txt [--format csv]": "1 opened",
    "account import names.csv [--encoding cp1252]": "Zoë  0.00",
    "account import new.csv [--decimal-mark ,]": "as --decimal-mark says",
    "account import new.csv [--units minor]": "whole number of minor units",
    "account import new.csv [--sheet May]": "not a workbook",
    "account import new.csv [--column initial_balance=ceiling]": "eve  0.00",
    "account import new.csv [--expect-total 7.00]": "1 opened",
    "account import new.csv [--dry-run]": "would be opened",
    "account import new.csv [--ignore initial_balance]": "eve  0.00",
    "account list [--after ann]": "ann\t",
    "account list [--limit 1]": "bob\t",
    "account list [--system]": "@opening",
    f"account list [--at {BEFORE}]": "ann\t9.00\t",
    "account list [--at-index 2]": "ann\t9.00\t",
    f"account list --at {AFTER} {TOKYO}": "had no account",
    f"balance ann [--at {BEFORE}]": "ann  9.00",
    "balance ann --at 2023-12-01 [--by value-date]": "by value date",
    "balance ann [--at-index 2]": "ann  9.00",
    f"balance ann --at {AFTER} {TOKYO}": "did not exist",
    f"history [--since {AFTER}]": "first",
    f"history [--until {BEFORE}]": "first",
    f"history --until {AFTER} {TOKYO}": "first",
    "history [--status invalid-account]": "first",
    "history [--text rent]": "first",
    "history --limit 1 [--newest-first]": "first",
    "history [--limit 1]": "second",
    "statement ann [--month 2023-11]": "first",
    f"statement ann [--since {BEFORE}]": "first",
    f"statement ann --since 2023-01-01 [--until {BEFORE}]": "first",
    f"statement ann --since {AFTER} {TOKYO}": "first",
    "watch --limit 1 [--after 0|--after 1]": "ann opened",
    "watch --after 0 [--limit 1|--limit 2]": "bob opened",
    "export all.csv [--account bob]": "@opening,ann",
    f"export all.csv [--since {AFTER}]": "first",
    f"export all.csv [--until {BEFORE}]": "first",
    f"export all.csv --until {AFTER} {TOKYO}": "first",
    "export all.csv [--format jsonl]": '"tx_id":"first"',
    "export pay.csv [--force]": "first",
    "export books --format parquet [--backup pay.csv]": "SNAPSHOT_DAMAGED",
    "export books --format parquet [--node n9]": "no node n9",
    "account list --at 2023-12-01 [--by value-date]": "by value date",
    "report turnover [--month 2023-11]": "ann\t",
    "report turnover [--since 2023-11-01]": "ann\t",
    "report turnover --since 2023-10-01 [--until 2023-11-01]": "ann\t",
    f"report turnover --since 2023-10-01 --until 2023-11-15 {TOKYO}": "ann\t",
    "report turnover --month 2023-11 [--by time]": "by record time",
    "report turnover --month 2023-11 [--at-index 1]": "bob\t",
    "report turnover --month 2023-11 [--prefix a]": "bob\t",
    "report turnover --month 2023-11 [--sum]": "ann\t",
    "reconcile bank.csv --signs same --month 2023-11 [--account ann]": "first",
    "reconcile bank.csv --signs same --account ann [--month 2023-11]": "first",
    "reconcile bank.csv --signs same --account ann [--since 2023-11-01]": "first",
    "reconcile bank.csv --signs same --account ann --since 2023-10-01 [--until 2023-11-01]": "first",
    f"reconcile bank.csv --signs same {ANN} {TOKYO}": "Asia/Tokyo",
    f"reconcile bank.csv --signs same {ANN} [--by time]": "by record time",
    f"reconcile bank.csv --signs same {ANN} [--at-index 1]": "first",
    f"reconcile bank.csv {ANN} [--signs opposite]": "opposite signs",
    f"reconcile bank.csv --signs same {ANN} [--expect-total 2]": "do not add up",
    f"reconcile bank.csv --signs same {ANN} [--rows reference:r1=skip]": "--rows skips",
    f"reconcile bank.csv --signs same {ANN} [--only-open]": "offset\t",
    f"reconcile fees.csv --signs same {ANN} --fee-column fee [--fee-column tax] --fee-reference f": "-0.35",
    f"reconcile fees.csv --signs same {ANN} --fee-column fee --expect-total 0.70 [--fee-reference cost]": "cost",
    f"reconcile bank.txt --signs same {ANN} [--format csv]": "only-in-file",
    f"reconcile bank.csv --signs same {ANN} [--sheet May]": "not a workbook",
    f"reconcile euro.csv --signs same {ANN} --ignore currency [--encoding cp1252]": "only-in-file",
    f"reconcile euro.csv --signs same {ANN} --encoding cp1252 [--ignore currency]": "café",
    f"reconcile pay.csv --signs same {ANN} [--column to=reference]": "only-in-file",
    f"reconcile bank.csv --signs same {ANN} [--decimal-mark ,]": "as --decimal-mark says",
    f"reconcile bank.csv --signs same {ANN} [--minus debit=ordinary]": "has no effect",
    f"reconcile bank.csv --signs same {ANN} [--units minor]": "not in minor units",
    f"reconcile euro.csv --signs same {ANN} --encoding cp1252 [--skip-other-currencies]": "needs a code",
    **{
        f"report {report} {line}": seen
        for report in ("balance-sheet", "income", "journal")
        for line, seen in {
            "--month 2023-11 [--chart chart.toml]": "log index",
            "--chart chart.toml [--month 2023-11]": "log index",
            "--chart chart.toml --until 2023-12-01 [--since 2023-12-02]": "is before",
            "--chart chart.toml --since 2023-10-01 [--until 2023-11-02|--until 2023-12-01]": "2023-11-01",
            f"--chart chart.toml --month 2023-11 {TOKYO}": "Asia/Tokyo",
            "--chart chart.toml --month 2023-11 [--by time]": "value date",
            "--chart chart.toml --month 2023-11 [--at-index 1]": "index 1",
        }.items()
    },
    "report balance-sheet --chart chart.toml --month 2023-11 [--currency JPY]": "in JPY",
    "report income --chart chart.toml --month 2023-11 [--currency JPY]": "in JPY",
    "report balance-sheet --chart chart.toml --month 2023-11 [--compare]": "2023-10-31",
    "report income --chart chart.toml --month 2023-11 [--compare]": "2023-10",
    "seal create new.seal [--backup pay.csv]": "SNAPSHOT_DAMAGED",
    "seal create new.seal [--node n9]": "no node n9",
    "seal check empty.seal [--backup pay.csv]": "SNAPSHOT_DAMAGED",
    "seal check empty.seal [--node n9]": "no node n9",
    "transfer ann bob 1 [--tx-id mine]": "id mine",
    "transfer ann bob 1 [--memo hello]": "memo hello",
    "transfer ann bob 1 [--reference hello]": "reference hello",
    "reverse first --tx-id r [--amount 0.25]": "ann  0.25",
    "reverse first --tx-id r --amount 1 [--payer eve]": "eve paid nothing",
    "reverse first --tx-id r --amount 1 [--payer-prefix eve]": "begin with 'eve' paid nothing",
    "reverse first --tx-id r --amount 9 [--pro-rata]": "of transaction first",
    "reverse first --tx-id r [--leg first=0.25]": "ann  0.25",
    "reverse first [--account eve]": "the part of eve",
    "reverse first [--prefix eve]": "the part of eve",
    "reverse first [--tx-id mine]": "id mine",
    "reverse first [--value-date 2026-11-30]": "value date 2026-11-30",
    "reverse first [--dry-run]": "would get",
    "reverse first [--force]": "forced",
    "reverse first [--memo hello]": "memo hello",
    "reverse first [--reference hello]": "reference hello",
    "reverse first [--label a=b]": "labels a=b",
    "reverse --label job=7 --yes [--dry-run]": "dry run",
    "reverse --label job=7 --yes [--holds]": "only held",
    "reverse --label job=7 --yes [--keep-dates]": "another month",
    "reverse --reference shared --yes [--allow-several]": "2 callers",
    "reverse --label job=7 [--yes]": "reversed: 1",
    "reverse --label job=7 [--caller eve]": "no payment",
    "reverse --label job=7 [--prefix eve]": "no payment",
    "reverse --label job=7 [--since 2023-12-01]": "no payment",
    "reverse --label job=7 [--until 2023-11-01]": "no payment",
    f"reverse --label job=7 --until 2023-11-15 {TOKYO}": "no payment",
    f"{BATCH} pay.txt [--format csv]": "1 committed",
    "batch pay.csv --expect-total 1.00 [--batch-id may]": "id batch-may-",
    f"{BATCH} old.csv [--encoding cp1252]": "memo café",
    f"{BATCH} memo.csv [--ignore memo]": "memo rent",
    f"{BATCH} pay.csv [--decimal-mark ,]": "as --decimal-mark says",
    f"{BATCH} pay.csv [--units minor]": "whole number of minor units",
    f"{BATCH} pay.csv [--sheet May]": "not a workbook",
    f"{BATCH} memo.csv [--column memo=reference]": "reference rent",
    f"{BATCH} pay.csv [--confirm]": "asks for",
    f"{BATCH} pay.csv --confirm [--yes]": "asks for",
    "batch pay.csv --batch-id may [--expect-total 2.00|--expect-total 1.00]": "NOT_AS_EXPECTED",
    f"{BATCH} pay.csv [--date-order day-first]": "no row has a value_date",
    f"{BATCH} pay.csv [--label a=b]": "labels a=b",
    f"{BATCH} zero.csv [--skip-zero-rows]": "are left out",
    f"{BATCH} paid.csv [--skip-paid-ids]": "1 already paid",
    f"{BATCH} pay.csv [--expect-rows 2]": "NOT_AS_EXPECTED",
    f"{BATCH} pay.csv [--owed-since 2023-11-01]": "LOOKALIKES",
    f"{BATCH} pay.csv --owed-since 2023-11-01 [--allow-lookalikes]": "LOOKALIKES",
    f"{BATCH} pay.csv [--from bob]": "--from says",
    f"{BATCH} pay.csv [--dry-run]": "sent [1]",
    "cluster health --timeout 9s [--wait]": "waiting for",
    "cluster top --count 2 [--interval 7s]": "slept [7.0]",
    "cluster top --timeout 9s [--count 1]": "slept []",
    "cluster add-node n4 [--address h9:1]": "address='h9:1'",
    "cluster add-node n4 [--learner]": "is_learner=True",
    "cluster add-node n4 [--dry-run]": "is_dry=True",
    "cluster replace-node n1 n4 --yes [--address h9:1]": "address='h9:1'",
    "cluster replace-node n1 n4 --yes [--dry-run]": "is_dry=True",
    "cluster replace-node n1 n4 [--yes]": "ChangeMembers",
    "cluster remove-node n1 --yes [--dry-run]": "is_dry=True",
    "cluster remove-node n1 [--yes]": "ChangeMembers",
    "snapshot trigger [--stale]": "Linearizable",
    "snapshot save [--to-dir backups]": "verified",
    "snapshot save bank.snap [--node n9]": "no node n9",
    "snapshot save pay.csv [--force]": "verified",
    "snapshot save bank.snap [--stale]": "Linearizable",
    "bench run --accounts 2 --duration 10ms [--yes]": "has other accounts",
    "bench run --yes --accounts 2 --duration 10ms [--concurrency 1|--concurrency 2]": "concurrency=1,",
    f"{BENCH} [--batch 7]": "sent [7",
    "bench run --yes --accounts 2 --concurrency 1 [--duration 1ms|--duration 2ms]": "duration_s=0.001",
    "bench run --yes --duration 1ms [--accounts 1|--accounts 2]": "a transfer needs two",
    f"{BENCH} -o csv [--verify]": "0 lost, 0 doubled: PASS",
    "context add saved [--replace]": "is saved",
    "context add new -o json [--confirm]": '"confirm":true',
    **{
        f"{line} [--read stale]": "Stale"
        for line in (
            *("account show ann", "account list", "balance ann", "history", "statement ann --month 2023-11"),
            *(
                "watch --after 0 --limit 1",
                "export all.csv",
                "status first",
                f"{BATCH} pay.csv --dry-run",
                "currency list",
                "period list",
                "report turnover --month 2023-11",
                *(f"report {one} --month 2023-11 --chart chart.toml" for one in ("balance-sheet", "income", "journal")),
                "hold list",
                "hold show h1",
            ),
        )
    },
}
WARNINGS = {
    "history [--timezone Asia/Tokyo]": "--timezone",
    "balance ann --at 2024-01-01T00:00Z [--timezone Asia/Tokyo]": "--timezone",
    "balance ann -q -o json [--color always]": "--color",
    "history -o json [--wide]": "--wide",
    "watch --after 0 --limit 1 [-o table]": "--output table",
    "cluster top --count 1 [--interval 7s]": "--interval",
    "cluster add-node n1 [--address h9:1]": "--address",
    f"{BATCH} marked.csv [--encoding cp1252]": "--encoding",
    f"{BATCH} pay.csv [--column note=memo]": "--column note=memo",
    f"{BATCH} memo.csv [--ignore memos]": "--ignore memos",
    "account import new.csv --expect-total 7.00 [--ignore account]": "--ignore account",
}
# One line for each command that works without further flags.
PLAIN = [
    *("account create eve", "account update ann --floor 0", "account close ann --sweep-to bob"),
    "account import new.csv --expect-total 7.00",
    *("account show ann", "account list", "currency add KWD --exponent 3", "currency list"),
    *("period close 2023-10", "period list", "balance ann", "history"),
    *("statement ann --month 2023-11", "watch --after 0 --limit 1", "export all.csv", "transfer ann bob 1"),
    *("spend --from ann bob 1", "waterfall ann 1 --to bob", "submit --leg 'open eve'"),
    *(
        "hold create ann bob 1",
        "hold extend h1 1",
        "hold capture h1",
        "hold release h1",
        "hold reserve --from ann bob 1",
    ),
    *("hold settle h1 1", "hold release-all shop --yes", "hold list", "hold show h1"),
    *("reverse first", "status first", f"{BATCH} pay.csv"),
    *(f"report {report} --month 2023-11 --chart chart.toml" for report in ("balance-sheet", "income", "journal")),
    *(
        "report turnover --month 2023-11",
        f"reconcile bank.csv --signs same {ANN}",
        "seal create new.seal",
        "seal check empty.seal",
    ),
    *("cluster status", "cluster members", "cluster health"),
    *("cluster top --count 1", "cluster transfer-leader", "cluster upgrade", "cluster add-node n4"),
    *("cluster promote n1", "cluster replace-node n1 n4 --yes", "cluster remove-node n1 --yes", "snapshot trigger"),
    *("snapshot save bank.snap", "snapshot show pay.csv", "audit", BENCH, "context add new", "context use saved"),
    f"{ADD} --url http://localhost/ --from now",
    *(f"webhook {command} gone.webhook" for command in ("run", "status", "rotate", "skip")),
    *("context list", "context remove saved", "completion bash", "version"),
]


@pytest.fixture
def slept(monkeypatch):
    """The pauses of commands, which take no time. The second one is Ctrl-C."""
    slept = []

    def sleep(seconds):
        slept.append(seconds)
        if len(slept) > 1:
            raise KeyboardInterrupt

    monkeypatch.setattr(top, "time", SimpleNamespace(**{**vars(time), "sleep": sleep}))
    monkeypatch.setattr(cluster, "sleep", sleep)
    monkeypatch.setattr(members, "sleep", sleep)
    return slept


def fail_webhook(receiver, environ):
    """Make the file gone.webhook, each run of which ends at its first event."""
    added = bankctl("webhook", "add", "gone.webhook", "--url", receiver.url, "--from", "start", environ=environ)
    receiver.secret, receiver.answer = added.out.strip(), lambda event: 410
    assert bankctl("webhook", "run", "gone.webhook", environ=environ).exit is Exit.UNHEALTHY


@pytest.fixture
def observe(slept, monkeypatch):
    """Run a line in a new folder against a new bank, and return its result and all that could be seen of it.

    With a `window`, the command prints there instead.
    """
    plans = []
    begin = Load.__init__
    monkeypatch.setattr(Load, "__init__", lambda load, client, plan: plans.append(plan) or begin(load, client, plan))

    def observe(line, window=None):
        needs_receiver = receiving() if "gone.webhook" in line else nullcontext()
        with FakeServer() as server, TemporaryDirectory() as folder, chdir(folder), needs_receiver as receiver:
            server.bank.version -= line.startswith("cluster upgrade")
            server.refilling = "a lost disk" if line.startswith("cluster health") else ""
            server.observers = (MeshMember("n4", "h4:1", "alive", "observer", 9, 1, 5000, 400),)
            server.bank.changes.append(MembershipReport(7, ("n1",), (), is_done=True))
            server.bank.open_account("ann", 900)
            server.bank.open_account("bob", 0)
            for tx_id in ("first", "second"):
                server.bank.apply(SubmitTransfers([tx_id], ["ann"], ["bob"], [100]))
            if "eve:" in line:
                server.bank.open_account("eve:paid", 900)
            if "paid.csv" in line:
                server.bank.apply(SubmitTransfers(["paid-id"], ["ann"], ["bob"], [100]))
            if "job=7" in line:
                bankctl("transfer", "ann", "bob", "1", "--label", "job=7", "--endpoints", server.address)
                bankctl("hold", "create", "ann", "bob", "1", "--label", "job=7", "--endpoints", server.address)
            if "shared" in line:
                for caller in ("shop", "till"):
                    payment = Transaction(caller, [legs.transfer("ann", "bob", 1, reference="shared")])
                    server.bank.apply(SubmitTransactions([payment], caller=caller))
            if line.startswith("hold"):
                holds = [Transaction(tx_id, [legs.hold("ann", "bob", 100)]) for tx_id in ("h1", "h2")]
                server.bank.apply(SubmitTransactions(holds, caller="shop"))
            if "JPY" in line or line.startswith("watch --after 2"):
                yen = Transaction("yen", [legs.currency("JPY", exponent=0)])
                server.bank.apply(SubmitTransactions([yen]))
            for name, content in FILES.items():
                Path(name).write_bytes(content)
            environ = {"BANKCTL_ENDPOINTS": server.address, "XDG_CONFIG_HOME": folder}
            if line.startswith("context"):
                bankctl("context", "add", "saved", environ=environ)
            if "gone.webhook" in line:
                fail_webhook(receiver, environ)
            del slept[:], plans[:]
            if window is not None:
                return run(shlex.split(line), Host(BytesIO(), window.stream, window.stream, environ))
            ran = bankctl(*shlex.split(line), environ=environ)
            files = [file.read_text(errors="replace") for end in ("csv", "webhook") for file in Path().glob(f"*.{end}")]
            sent = f"{read_modes(server)} {server.bank.asked} sent {server.batch_rows} slept {slept} {plans}"
            return ran, "\n".join([ran.out, ran.err, *files, sent])

    return observe


def path_of(line):
    return parse(shlex.split(line), {}).command.path


def test_every_command_and_every_flag_has_its_line():
    tried = {(path_of(with_and_without(line)[0]), re.search(r"\[(--[\w-]+)", line)[1]) for line in EFFECTS}
    # The group `backup` needs a real bank. Its table is in tests/storage/archive/reading/test_commands.py.
    commands = [one for one in COMMANDS if one.path[0] != "backup"]
    assert tried == {(command.path, flag.word) for command in commands for flag in command.flags}
    assert sorted(map(path_of, PLAIN)) == sorted(command.path for command in commands)
    # The printer and the parser take care of the others, in the same way for all commands.
    common = {"--color", "--quiet", "--verbose", "--help", "--version"}
    assert {flag.word for flag in GLOBAL_FLAGS} == {*REMOTE, "--output", "--excel", *common}


@pytest.mark.seeds
@pytest.mark.parametrize("line", EFFECTS)
def test_a_flag_of_a_command_has_its_effect(observe, line):
    (ran, seen), (_, seen_without) = map(observe, with_and_without(line))
    assert (EFFECTS[line] in seen) is not (EFFECTS[line] in seen_without), seen
    assert "ignored" not in ran.err


@pytest.mark.seeds
@pytest.mark.parametrize("columns", [80, 120])
@pytest.mark.parametrize("line", [line for line in PLAIN if not line.startswith(("completion", "report journal"))])
def test_no_line_breaks_inside_a_word_or_an_amount(observe, line, columns):
    """A completion script and a journal are files, which must stay as they are."""
    with Window(columns) as window:
        for flags in ("-v", "--cluster another-name-than-the-cluster-has", "--help"):
            observe(f"{line} {flags}", window)
    assert window.broken_lines() == []


@pytest.mark.parametrize("line", ["balance ann", "transfer ann bob 1", "submit --leg 'open eve'", f"{BATCH} pay.csv"])
def test_a_terminal_shows_index_read_mode_and_latency_only_with_verbose(observe, line):
    with Window(80) as plain, Window(80) as verbose:
        observe(line, plain)
        observe(f"{line} -v", verbose)
    assert not re.search(r"index|linearizable|\d ms", plain.text)
    assert " index " in verbose.text
    assert " index " in observe(line)[0].out


@pytest.mark.parametrize(("flags", "caveat"), [("--read stale", "stale ("), ("--at-index 3", "after index 3")])
def test_a_terminal_always_says_that_a_balance_may_not_be_the_present_one(observe, flags, caveat):
    with Window(80) as window:
        observe(f"balance ann {flags}", window)
    assert caveat in window.text


@pytest.mark.parametrize(("columns", "time"), [(60, ":13:23Z"), (56, ":13Z")])
def test_a_narrow_history_shortens_its_times_before_a_column_leaves(observe, columns, time):
    with Window(columns) as window:
        observe("history ann", window)
    assert window.text.split()[:6] == ["TIME", "FROM", "TO", "AMOUNT", "STATUS", "BALANCE"]
    assert f"2023-11-14T22{time}" in window.text


@pytest.mark.parametrize("line", WARNINGS)
def test_a_flag_that_has_no_effect_here_has_a_warning_and_the_command_still_works(observe, line):
    (ran, _), (without, _) = map(observe, with_and_without(line))
    assert re.search(f'warning(: |":"){WARNINGS[line]} ', ran.err)
    assert (ran.exit, "warning" in without.err) == (Exit.OK, False)


@pytest.mark.seeds
@pytest.mark.parametrize("line", PLAIN)
def test_a_global_flag_has_its_effect_or_a_warning(observe, server, line):
    """Each value is wrong, so a command that takes notice of it fails. `context add` saves two of them."""
    server.valid_tokens = set()
    wrong = {"--endpoints": server.address, "--cluster": "other", "--timeout": "0.000001ms", "--id-prefix": "p" * 65}
    ignored = parse(shlex.split(line), {}).command.ignores
    plain, _ = observe(line)
    for flag in REMOTE:
        value = "missing" if flag == "--id-prefix" and flag in ignored else wrong.get(flag, "missing")
        is_switch = flag == "--no-backup-wait"  # It has an effect only with --data.
        ran, _ = observe(f"{line} {flag} {'' if is_switch else value} -o csv")
        if flag in ignored or is_switch:
            assert (ran.exit, f"warning: {flag} is ignored" in ran.err) == (plain.exit, True), flag
        else:
            assert ran.exit is not plain.exit or f",{value}," in ran.out or "the lag is unknown" in ran.err, flag
    ran, _ = observe(f"{line} -o json")
    printed = ran.err if line.startswith("webhook run") else ran.out  # It has no result, and ends with an error.
    assert printed.startswith("{") or "--output is ignored" in ran.err
    ran, seen = observe(f"{line} --excel")
    assert seen.count("\N{BYTE ORDER MARK}") == 1 + FILES["marked.csv"].count(BOM_UTF8) or "ignored" in ran.err


def test_a_period_has_a_warning_where_an_export_is_continued(ask, server, tmp_path):
    first, second = (ask(f"export {tmp_path}/all.csv --since 2020-01-01") for _ in range(2))
    assert (first.err, second.err.startswith("warning: --since is ignored")) == ("", True)
    assert ask(f"export {tmp_path}/all.csv --until 2021-01-01").err.startswith("warning: --until is ignored")
    assert ask(f"export {tmp_path}/all.csv --until 2024-01-01").err == ""


def test_a_program_finds_the_warning_within_the_one_error_object(ask):
    assert ask("balance nobody -o json --timezone UTC").error["metadata"]["warning"].startswith("--timezone is ignored")
