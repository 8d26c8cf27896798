"""Payments: the transactions of the history as people see them, each as one line (docs/guide/history.md).

| module | its job |
|---|---|
| `results` | a payment and a page; toolkit/payments.py decides its amount, state and texts |
| `reader` | reads the other legs, the refunds and the holds that belong to some rows |
| `selection` | decides whether a payment meets the conditions of a list |
| `search` | fills the pages of a list |
| `undo`, `undo_results` | pays a selection back |
| `operations` | the methods of both clients |
"""
