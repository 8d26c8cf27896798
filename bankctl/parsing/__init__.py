"""Parse a command line according to the table of commands, and generate the help from the same table.

The attribute `typed` of a command, an argument or a flag is its form on the command line, such as "backup prune".
"""
