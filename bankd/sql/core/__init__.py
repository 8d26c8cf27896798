"""The logic of the outbox and the mirror, written once for all adapters.

Start at `entries`, which has the states of an entry, and then read `sender` and `locking`. As in the client, all logic
is in coroutines, and the blocking classes run them without an event loop (client/operations.py).
"""
