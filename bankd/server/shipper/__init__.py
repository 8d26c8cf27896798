"""The shipper, which copies a bank's log into an archive (storage/archive) as it grows. It is an ordinary client.

| module | its job |
|---|---|
| `core` | decides what to read and to store, and when |
| `joining` | decides which timeline the bank continues, or begins a new one |
| `buffer` | holds the entries between reading and storing them |
| `source`, `nodes` | what a shipper needs from the bank, and how it gets that from the nodes |
| `threads` | runs the core |
| `metrics` | serves its figures to Prometheus |

The first four are pure: each request and each look at a clock goes through an object that they are given.
"""
