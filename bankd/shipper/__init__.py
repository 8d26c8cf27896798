"""The shipper, which copies a bank's log into an archive (storage/archive) as it grows. It is an ordinary client.

| module | its job |
|---|---|
| `core`, `bases` | decide what to read and to store, and when |
| `verdict` | the rule: whether a bank is current, outdated, diverged or replaced |
| `evidence`, `comparison`, `refusal` | read and derive the facts for that rule, and word its errors |
| `joining` | continues the bank's timeline, or begins a new one |
| `shipment`, `buffer` | hold the state of a timeline, and the entries between reading and storing them |
| `notes`, `folder_notes` | what a shipper remembers, and the files in which a bank's folder keeps that |
| `waiters` | serves the calls that wait for the backup in a node |
| `source`, `nodes` | what a shipper needs from the bank, and how it gets that from the nodes |
| `threads`, `health` | run the core, and say what is wrong |
| `metrics` | serves its figures to Prometheus |

Only `folder_notes`, `nodes`, `threads` and `metrics` do I/O of their own. The other modules are given the bank, the
store and the clocks.

storage/archive/objects.py defines timelines, bases, digests and stamps. docs/internals/backup.md explains the design.
"""
