"""The commands, in a folder for each subject. The module of the same name in `command_table` declares them.

Each command is a function that takes a `CommandContext`, and its arguments and flags as keyword arguments.
"""
