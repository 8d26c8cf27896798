"""Ledger lookups that several commands share, and the formatting of rows and refusals.

The client represents every row of the history as a `Transfer`, even a hold or a change of settings, and `kind` tells
them apart.
"""
