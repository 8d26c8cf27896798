"""`period close`, `currency add` and `cluster upgrade`: the commands that cannot be undone.

Each can say first what it would do. --dry-run then ends, and --confirm asks. If the command would be refused, both fail
as the command would, but nothing is sent, so no refusal is recorded and no id is used up.
"""
