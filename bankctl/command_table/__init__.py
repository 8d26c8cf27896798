"""The table of all commands of bankctl, with their arguments, flags and help texts.

To add a command, define it in the module for its subject, give it its place in `COMMANDS`, and write its function. The
parser, --help, completion and docs/reference/bankctl.md are made from the table.
"""

from typing import Final

from bankctl.command_table import accounts, common, history, payments, transactions
from bankctl.command_table.backup import BACKUP_COMMANDS
from bankctl.command_table.books import BOOKS_COMMANDS
from bankctl.command_table.operations import OPERATOR_COMMANDS
from bankctl.command_table.overview import GROUPS, GUESSES, TASKS
from bankctl.command_table.reverse import REVERSE
from bankctl.parsing.command_types import Grammar

COMPLETE: Final = "__complete"  # called by the completion scripts

# The help and the reference list the commands in this order.
COMMANDS: Final = (
    accounts.CREATE_ACCOUNT,
    transactions.UPDATE_ACCOUNT,
    transactions.CLOSE_ACCOUNT,
    accounts.IMPORT_ACCOUNTS,
    accounts.SHOW_ACCOUNT,
    accounts.LIST_ACCOUNTS,
    transactions.ADD_CURRENCY,
    accounts.LIST_CURRENCIES,
    transactions.CLOSE_PERIOD,
    history.LIST_PERIODS,
    accounts.BALANCE,
    history.HISTORY,
    history.STATEMENT,
    history.WATCH,
    history.EXPORT,
    payments.TRANSFER,
    transactions.SPEND,
    transactions.WATERFALL,
    transactions.SUBMIT,
    *transactions.HOLD_WRITES,
    payments.LIST_HOLDS,
    payments.SHOW_HOLD,
    REVERSE,
    payments.STATUS,
    payments.BATCH,
    *BOOKS_COMMANDS,
    *OPERATOR_COMMANDS,
    *BACKUP_COMMANDS,
    common.COMPLETION,
    common.VERSION,
)

GRAMMAR: Final = Grammar(COMMANDS, GROUPS, common.GLOBAL_FLAGS, TASKS, GUESSES)
