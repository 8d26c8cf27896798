"""History files, which hold old transfers and never change, and the index that finds an id in them.

A history file holds consecutive rows, or consecutive requests to open an account (format.py).

- The rows are stored in blocks of up to ROWS_MAX (512), column by column. A *place* is a position in a block or in one
  of its columns, counted from 0.
- The *account table* lists the rows of each account. It is stored in *pages*.
- The *directory* is a file's table of contents.

The *id index* finds a row by its id, and a second index finds rows by their reference or label. As in an LSM tree, each
consists of immutable files, called *segments*, and a segment covers some consecutive history files (id_segment.py). In
the id index, a *link* is a record for a row that refers to an earlier id, such as a reversal (id_table.py).
"""
