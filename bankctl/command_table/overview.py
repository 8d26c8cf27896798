"""How people find a command: the groups and tasks of --help, and the right command for a likely guess."""

from typing import Final

from bankctl.parsing.command_types import Group

GROUPS: Final = (
    Group((), "the command line of a bank-cluster", ("balance acct1", "cluster status --endpoints 127.0.0.1:7411")),
    Group(("account",), "accounts", ("account create acct1 --initial 12.50", "account list")),
    Group(
        ("hold",),
        "reserved money",
        ("hold create ann hotel 300.00 --tx-id stay-4", "hold capture stay-4 280.00"),
    ),
    Group(("currency",), "currencies", ("currency add JPY --exponent 0", "currency list")),
    Group(("period",), "closed periods", ("period close 2026-11", "period list")),
    Group(("cluster",), "the cluster and its nodes", ("cluster status", "cluster health")),
    Group(("context",), "saved clusters and credentials", ("context list", "context use bank")),
    Group(("backup",), "point-in-time backup", ("backup run s3://acme/bank", "backup list s3://acme/bank")),
    Group(("snapshot",), "snapshots and backups", ("snapshot save bank.snap", "snapshot show bank.snap")),
    Group(
        ("report",),
        "reports",
        ("report turnover --month 2026-11", "report income --month 2026-11 --chart chart.toml"),
    ),
    Group(("seal",), "proof that the history is unchanged", ("seal create november.seal", "seal check november.seal")),
    Group(("bench",), "benchmarks", ("bench run --duration 10s", "bench run --concurrency 8 --batch 1000 --verify")),
)

TASKS: Final = {
    "everyday": ("balance", "transfer", "history", "status", "reverse", "account"),
    "more ways to pay": ("submit", "hold", "spend", "waterfall", "batch", "currency"),
    "finance": ("statement", "report", "reconcile", "period", "seal", "export", "watch"),
    "operations": ("cluster", "backup", "snapshot", "audit", "bench"),
    "this program": ("context", "completion", "version"),
}

_TRIED_FOR: Final = {
    "transfer": ("pay", "send", "deposit", "withdraw"),
    "reverse": ("refund", "undo", "revert"),
    "history": ("payments", "transactions", "transfers", "log", "search"),
    "submit": ("transaction",),
    "account create": ("open", "account open", "account add", "account new"),
    "account close": ("account delete", "account remove"),
    "account update --state frozen": ("freeze", "account freeze"),
    "hold create": ("authorize",),
    "hold release": ("void", "hold void", "hold cancel"),
    "cluster members": ("member", "nodes", "cluster list", "cluster nodes"),
    "cluster add-node": ("join", "cluster join", "cluster add"),
    "cluster remove-node": ("cluster remove", "cluster leave"),
    "snapshot save": ("backup create", "snapshot create"),
    "backup check": ("backup status", "backup verify"),
    "context add": ("login", "config"),
    "help flags": ("flags", "options"),
    "bankd restore": ("restore", "backup restore", "snapshot restore"),
    "bankd serve": ("serve", "start"),
    **{f"bankd {name}": (name,) for name in ("token", "cert", "init", "demo", "web", "gateway", "verify", "recover")},
}
GUESSES: Final = {guess: command for command, guesses in _TRIED_FOR.items() for guess in guesses}
