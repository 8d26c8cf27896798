"""`history`, `watch` and `export`: the commands that read the rows of the history."""
