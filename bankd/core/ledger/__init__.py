"""The bank as a deterministic state machine. Pure: no clock, no randomness, no I/O.

A committed log entry comes in with its index and its time. The ledger first ends the holds that are due, and then
decides each command. Ids are idempotency keys: a retry gets the first outcome again. A new command is checked against
the rules, and recorded as rows, even if it is refused. Reads get their answers from these rows and from the accounts.

Rows are numbered from 0 in the order of their creation, and accounts from 1. In the code, a `row` is mostly the number
of a row, a `number` identifies an account, and an `index` is a Raft log index. These terms recur:

- A *batch* is many transfers in columns, sent as one command.
- The *values* of a row or a leg are its optional fields, as a mapping by column name (core/columns.py).
- The *requests* in the ledger's state are the recorded requests to open an account, with their outcomes. They are
  numbered and stored like rows.
- The oldest rows and requests are *spilled*: the driver has written them to history files (spilled.py). The ledger then
  *forgets* them, which evicts them from memory.
- A hold is *open* from when it is placed until it reserves nothing any more.
- The *original* of a reversal is the transfer that it pays back.
- The *appliers* are apply_transfers.py and apply_transactions.py. Each has a *fast path*, which accepts the common
  cases without running the rules.
- A *frozen state* is a view of the ledger at one log index, which later entries do not change (frozen.py).
- An *excerpt* is a copy of the state that the commands of a dry run need (excerpt.py).

Start with `core.py`, which lists the modules. Then follow a transaction from `commands.py` through
`apply_transactions.py` to `rules.py`.
"""
