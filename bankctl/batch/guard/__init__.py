"""Catch payments that the sender of a file did not intend, before anything is sent.

`checks` has the refusals and warnings, and `summary` what a person confirms. `batch_id` ties a name to one list of
payments. None of them changes the id of a row.

A *twin* of a row is a recent payment with the same source, target and amount, which makes the row a look-alike.
"""
