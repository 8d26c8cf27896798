"""Parse a command line according to the table of commands, and generate the help from the same table."""
