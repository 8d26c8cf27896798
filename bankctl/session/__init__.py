"""What a command runs with: its options, its cluster, its time limit, and the user at the terminal.

The parameter `context` of a command is its `CommandContext`. A *saved context* is something else: a name for the
endpoints of a cluster and the credentials for it, as in kubectl. `contexts` stores those.
"""
