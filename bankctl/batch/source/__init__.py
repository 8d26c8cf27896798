"""Turn a file of any format into rows of named cells. Other modules decide what the cells mean.

`loading.read_source` returns a `Source`, whose `read` hands a `Table` to a function that makes values of its rows.
"""
