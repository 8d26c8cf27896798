"""The client's rules about money. They take recorded rows and return legs or figures, and read nothing themselves.

| module | its job |
|---|---|
| `rows`, `totals` | relate rows to their transactions, and add up legs |
| `party`, `lines` | decide what a transaction is to some accounts, and make its line for them |
| `refunds`, `price` | check the arguments of a refund, select its legs, and find the price that a payer paid |
| `reversals`, `shares` | work out what each leg pays back, and round it to minor units |
| `refund_advice` | advises a call in place of a refund that is refused |
| `refund_label` | marks a refund to a payer that would look like a waived fee |
| `sources` | chooses the accounts that a `Prefix` pays from |
| `settlements`, `excess` | make the legs that settle a reservation, also beyond its holds |

tests/project/test_layers.py keeps this folder pure. The client for Node.js repeats these rules. This package is not
public.
"""
