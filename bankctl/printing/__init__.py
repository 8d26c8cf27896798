"""Show results as text, tables, JSON or CSV, and on a screen that is redrawn.

A command hands over `Row` mappings, from the keys of columns to plain values. Such a row is a line of output, whether
or not it shows a row of the history. A `Column` has a `Kind`, which says how each format shows its values. A *rare*
column belongs to a feature that many banks do not use, and is left out of results that have no value for it. The *head*
of a `Listing` is a record that describes the listing as a whole.
"""
