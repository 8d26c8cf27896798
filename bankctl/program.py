"""The first words of bankctl's commands. `hold` is in commands/hold.py, and so on."""

from typing import Final

from bankctl.parsing.command import Program

# The sections of `bankctl --help`, each with the commands and groups that it lists.
_SECTIONS: Final = {
    "everyday": ("balance", "transfer", "history", "status", "reverse", "account"),
    "more ways to pay": ("submit", "hold", "spend", "waterfall", "batch", "currency"),
    "finance": ("statement", "report", "reconcile", "period", "seal", "export", "watch"),
    "operations": ("cluster", "backup", "snapshot", "webhook", "audit", "bench"),
    "this program": ("context", "completion", "version"),
}

# For each real command, the wrong names that people try. `bankctl pay` then answers "did you mean transfer?".
_GUESSES_BY_COMMAND: Final = {
    "transfer": ("pay", "send", "deposit", "withdraw"),
    "reverse": ("refund", "undo", "revert"),
    "history": ("payments", "transactions", "transfers", "log", "search"),
    "submit": ("transaction",),
    "account create": ("open", "account open", "account add", "account new"),
    "account close": ("account delete", "account remove"),
    "account update --state frozen": ("freeze", "account freeze"),
    "hold create": ("authorize",),
    "hold release": ("void", "hold void", "hold cancel"),
    "cluster status": ("status",),  # without the id of a transfer
    "cluster members": ("member", "nodes", "cluster list", "cluster nodes"),
    "cluster add-node": ("join", "cluster join", "cluster add"),
    "cluster remove-node": ("cluster remove", "cluster leave"),
    "snapshot save": ("backup create", "snapshot create"),
    "backup check": ("backup status", "backup verify"),
    "webhook add": ("webhook create",),
    "webhook run": ("webhook start",),
    "context add": ("login", "config"),
    "batch --batch-id with the same name": ("batch --run",),  # Without the name, a paid file would be paid again.
    "batch --keep-dates": ("batch --keep-days",),
    "help flags": ("flags", "options"),
    "bankd restore": ("restore", "backup restore", "snapshot restore"),
    "bankd serve": ("serve", "start"),
    **{f"bankd {name}": (name,) for name in ("token", "cert", "init", "demo", "web", "gateway", "verify", "recover")},
}

PROGRAM: Final = Program(
    "bankctl",
    help="The command line of a bank-cluster.",
    examples=("balance acct1", "cluster status --endpoints 127.0.0.1:7411"),
    epilog="`bankctl help flags` lists the global flags, such as --endpoints and -o json.",
    package="bankctl.commands",
    sections=_SECTIONS,
    guesses={guess: command for command, guesses in _GUESSES_BY_COMMAND.items() for guess in guesses},
    topics=("flags",),
)
