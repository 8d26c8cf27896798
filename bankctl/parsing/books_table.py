"""The part of the table of commands that is for accountants and auditors."""

from typing import Final

from bankctl.parsing.command_types import Argument, Command, Flag

BACKUP: Final = Flag("--backup", "read this backup, and no cluster", "FILE")

SEAL_CREATE_ABOUT: Final = """\
Reads every account and every row that is recorded so far, and writes SHA-256 hashes of them. The seal has no names or amounts."""
SEAL_CHECK_ABOUT: Final = """\
Computes the hashes again, and says which rows differ from the seal. The exit code is 8 if any differ, and otherwise 5 if a node could not be read."""

BOOKS_COMMANDS: Final = (
    Command(
        ("seal", "create"), "write a file that proves later that the history is unchanged", "bankctl.commands.books.seal:create",
        ("seal create november.seal", "seal create november.seal --backup bank.snap"),
        (Argument("file", "FILE", "the seal to write; it must not exist", takes_file=True),),
        (BACKUP, Flag("--node", "node to read from (default: a follower, if there is one)", "NODE")),
        about=SEAL_CREATE_ABOUT, timeout_s=None,
    ),
    Command(
        ("seal", "check"), "check that nothing was changed that a seal covers", "bankctl.commands.books.seal:check",
        ("seal check november.seal", "seal check november.seal --backup bank.snap"),
        (Argument("file", "FILE", "a seal", takes_file=True),),
        (BACKUP, Flag("--node", "check only this node (default: every node)", "NODE")),
        about=SEAL_CHECK_ABOUT, timeout_s=None,
    ),
)  # fmt: skip
