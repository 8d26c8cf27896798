"""Decide what a refund pays back. `bankd.client.refunds` reads the rows that these rules need, and sends the legs.

| module | its job |
|---|---|
| `selection` | checks the arguments of a refund, and selects the legs that they name |
| `price` | finds the price that a payer paid |
| `reversals` | works out what each leg pays back |
| `shares` | rounds the legs of a pro rata refund to minor units |
| `advice` | advises a safe call when a refund is refused, and shows its effect |
| `label` | labels a refund that could otherwise be mistaken for a waived fee |
"""
