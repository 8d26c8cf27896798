"""Read a command line by the table of commands, and describe it in the help."""
