"""A replica as a pure state machine: Raft orders the entries, the ledger applies them, and callers get answers.

On the leader, all waiting writes become one log entry. Once Raft has committed it, every replica applies it to its
ledger, and the leader answers the callers. A linearizable read writes no entry: it waits until a quorum has confirmed
the leader, and the ledger has caught up.

The *backlog* is the committed entries that are not applied yet. *Log time* is the timestamp that the leader gives each
entry. It never goes back (`clocks.py`).

Start with `events.py` and `effects.py`, which are the input and the output, and then `core.py`. A write goes through
`writes.py`, `proposing.py` and `applying.py`, and a read through `reads.py`.
"""
