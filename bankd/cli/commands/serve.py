"""`serve`: run a node. The gRPC server, `--shared` and `cluster.backed_up` each wrap the plain `serve_node`."""

import os
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from bankd.base.terminal.command_line import command
from bankd.base.terminal.parameters import option
from bankd.cli.configuration import (
    CONFIG_OR_FOLDER,
    UNUSED_BY_NODES,
    load_node,
    warn_of_unused_overrides,
)
from bankd.cli.flags import NO_BACKUP_WAIT
from bankd.errors import DataDirLocked, DataDirUnusable, UsageError


@command("serve", examples=("serve bankd.toml", "serve my-bank --set listen.address=127.0.0.1:7411"))
@CONFIG_OR_FOLDER
@option(
    "--shared",
    is_flag=True,
    help="also serve programs that open the folder with shared=True; if one runs the bank, take over from it",
)
@NO_BACKUP_WAIT
def serve(*, config_path: str, overrides: Sequence[str], shared: bool, no_backup_wait: bool) -> int:
    """Run one node until SIGTERM or Ctrl-C."""
    from bankd.server.process.heap import tune_heap

    if shared and not os.path.isdir(config_path):
        raise UsageError(f"--shared needs the folder of a bank, and {config_path} is no folder")
    tune_heap()
    config = load_node(config_path, overrides)
    warn_of_unused_overrides(overrides, UNUSED_BY_NODES)
    if not config.node.create:
        require_data(Path(config.node.data_dir))
    from bankd.server.node import serve as node_serve
    from bankd.server.process.logging_setup import keep_stderr_from_blocking, reload_logging

    keep_stderr_from_blocking()
    serve_node: node_serve.ServeNode = node_serve.serve
    if config.listen.grpc or config.listen.grpc_tls:
        from bankd.server.node.grpc.server import serve_with_grpc  # gRPC takes long to load

        serve_node = serve_with_grpc
    if shared:
        from bankd.embedded.server import require_shareable, serve_shared

        require_shareable(config)
        require_bank_to_share(Path(config.node.data_dir))
        serve_node = partial(serve_shared, serve_node)
    elif config.cluster.backed_up:
        from bankd.embedded.served_archive import serve_with_archive

        serve_node = partial(serve_with_archive, serve_node)
    reload_log = partial(reload_logging, lambda: load_node(config_path, overrides).log)
    try:
        return node_serve.run(
            config,
            serve_node,
            config_file=Path(config_path),
            backup_wait=not no_backup_wait,
            reload_log=reload_log,
        )
    except DataDirLocked as locked:
        from bankd.embedded.server import with_advice_to_share

        raise locked if shared else with_advice_to_share(locked, Path(config.node.data_dir)) from None


def require_bank_to_share(folder: Path) -> None:
    """Raise DataDirUnusable for an empty folder. A new bank would get past the other processes' `create=False`."""
    from bankd.embedded.environment import lacks_bank

    if lacks_bank(folder):
        advice = "correct the path, or mount its volume; otherwise start the program that opens the folder first"
        raise DataDirUnusable(f"there is no bank to share in {folder} ({advice})")


def require_data(folder: Path) -> None:
    """Raise DataDirUnusable if the node has no data, for `node.create = false`."""
    from bankd.embedded.environment import lacks_bank

    if lacks_bank(folder):
        advice = (
            "correct node.data_dir, or mount its volume; if the data is lost, use bankd recover while the other nodes "
            "run, or else bankd restore; only a new bank needs node.create=true"
        )
        raise DataDirUnusable(f"there is no data in {folder}, and node.create is false ({advice})")
