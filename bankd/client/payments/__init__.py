"""List and undo payments: the transactions of the history as a statement shows them (docs/guide/history.md).

A node lists rows, and the client assembles them into lines, each of which is a `Payment`. In a search by text, a
*match* is a row that has the text. A *hint* is a condition that the node gets only so that it can leave out rows.

| module | its job |
|---|---|
| `results` | defines a payment and a page; rules/party.py decides its legs, and rules/lines.py its figures |
| `links` | relates a transaction to the holds that it captured and the payments that it refunded, for their texts |
| `node_reads` | makes the calls of one list |
| `row_cache` | reads rows and holds by id, and keeps them |
| `reader` | decides which other legs, holds and refunded payments some rows need, and makes their lines |
| `late_captures` | finds the captures that came after the end of their hold |
| `selection` | decides whether a payment meets the conditions of a list |
| `cursor` | says where a list continues, and makes the page token |
| `row_source`, `open_holds` | list the rows that may lead to payments, by the cheapest method |
| `search` | fills the pages of a list |
| `undo`, `undo_leftovers`, `undo_results` | pay a selection back, and name what stays |
| `undo_references` | finds the payments that an undo leaves out, because only some legs match |
| `operations` | defines the methods of both clients |
"""
