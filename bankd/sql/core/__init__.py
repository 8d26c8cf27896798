"""The logic of the outbox and the mirror, written once for all adapters.

The *outbox* is a transactional outbox: the application stores a payment as an *entry* in its own database transaction,
and a *sender* later submits it to the bank. The *mirror* copies the bank's balances into SQL tables. An *adapter*
connects both to SQLAlchemy or Django.

Start at `entries`, which has the states of an entry, and then read `sender` and `locking`. As in the client, all logic
is in coroutines, and the blocking classes run them without an event loop (client/operations.py).
"""
