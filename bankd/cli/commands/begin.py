"""`begin`: bootstrap a new cluster whose nodes wait for an operator."""

from collections.abc import Sequence
from pathlib import Path

from bankd.base.terminal.command_line import command
from bankd.cli.configuration import (
    CONFIG_OR_FOLDER,
    UNUSED_BY_NODES,
    load_node,
    warn_of_unused_overrides,
)


@command("begin", examples=("begin n1.toml", "begin bankd.toml --set node.id=n2"))
@CONFIG_OR_FOLDER
def begin(*, config_path: str, overrides: Sequence[str]) -> int:
    """Begin a new, empty bank on nodes that wait for it.

    A node with a configuration file begins a bank by itself only once, and only if all its addresses are on loopback.
    It notes that in the file CONFIG.ID.started. An empty node waits for this command if it has that note, cannot write
    it, has an address beyond loopback, has cluster.manual_begin, or is served from a folder.

    Start all initial members. Then run the command once, on the machine of one node, with that node's configuration and
    --set flags. The others follow. If one still waits after a restart, run the command there, too. It needs no token,
    only access to the data directory.

    It refuses if a node knows of a bank, if the archive in cluster.backed_up holds one, or if an address of
    cluster.bootstrap or cluster.join does not answer within 15 seconds. If the node has data, it only writes a missing
    note. Without a readable archive, it cannot tell a new bank from one that has lost all these nodes, so never put it
    into a script that runs at each start.
    """
    config = load_node(config_path, overrides)
    warn_of_unused_overrides(overrides, UNUSED_BY_NODES)
    from bankd.cli.provision.begin import run

    return run(config, Path(config_path))
