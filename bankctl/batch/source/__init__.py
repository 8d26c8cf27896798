"""Turn a file of any format into rows of named cells. Other modules decide what the cells mean.

`loading` reads a file as a `Source`, whose `read` hands a `Table` to a function that makes values of its rows.

The `Layout` of a command lists the columns that it expects, and a `Naming` has the user's --column and --ignore.
"""
