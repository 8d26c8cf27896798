"""`reverse`: pay back one payment (refunds.py), or all payments that match a selection (undo.py)."""
