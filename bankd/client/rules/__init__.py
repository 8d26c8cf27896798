"""The client's rules about money. They take recorded rows and return legs or figures, and read nothing themselves.

| module | its job |
|---|---|
| `rows`, `totals` | relate rows to their transactions, and add up legs |
| `party`, `lines` | select the legs that some accounts see, and build their `Payment` lines |
| `refunds/` | selects the legs of a refund, and works out what each pays back |
| `undo_callers` | notices an undo of the payments of several callers |
| `sources` | chooses the accounts that a `Prefix` pays from |
| `settlements`, `excess` | make the legs that settle a reservation, also beyond its holds |
| `repair_ids` | derives the ids of the extra writes of an outbox repair |

tests/project/test_layers.py keeps this folder pure. The client for Node.js repeats these rules. This package is not
public.
"""
