"""The logic of the outbox and the mirror, written once for all adapters.

This is a transactional outbox: a *sender* submits an entry to the bank after the application has committed it. An
*adapter* is a subclass of `Database` that connects the outbox and the mirror to SQLAlchemy or Django.

Start at `entries`, which has the states of an entry, and then read `sender` and `locking`. As in the client, all logic
is in coroutines, and the blocking classes run them without an event loop (client/operations.py).

sql/__init__.py defines entries, handlers, keys and blocks. Several modules here also use these terms:

- An entry has either fixed legs or a *call*, such as a refund, whose legs depend on the bank's state (requests.py).
- The bank has *decided* an id once it has paid or refused it.
- An entry is *pending* until its outcome is recorded. To *finish* it is to send it, record its outcome, and run its
  handler.
- A *follow-up* is an entry that a handler adds. An *order* is a payment with a handler.
- An entry is *lost* if it was paid, and the bank lacks it after a restore from a backup.
- To *adopt* a payment that a restored database lacks is to rebuild its entry from the bank's record (adopting.py).
- A *repair* reconciles the database with the bank after a restore of either (repair/).

groups.py explains groups, tombstones.py tombstones, marks.py the marks of a repair, and reviews.py its reviews.
"""
