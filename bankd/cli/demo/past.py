"""Give a new demo cluster three months of orders: import them into a temporary bank, and restore its snapshot.

`bankd demo --web` uses this so that the console has a history to show. A running cluster stamps each payment with the
current time. Only an import into a new embedded bank can set the clock to the past.
"""

import shutil
from contextlib import ExitStack
from pathlib import Path

from bankd.backup.new_cluster import restore_file
from bankd.base.config.load import load_config
from bankd.base.system.temporary import temporary_folder
from bankd.cli.demo.marketplace import Marketplace, order_times
from bankd.client.toolkit.options import DEFAULT_ENDPOINT
from bankd.embedded import import_history
from bankd.local import LocalCluster


def install_past(cluster: LocalCluster) -> None:
    """Restore the past orders into each node's data directory, before the cluster starts. Raises NodeError.

    This does nothing if an earlier demo has left a data directory.
    """
    configs = [load_config(str(node.config_path), environ={}).config for node in cluster.nodes.values()]
    if any(Path(config.node.data_dir).exists() for config in configs):
        return
    with temporary_folder("past") as folder, ExitStack() as undo:
        snapshot = _import_past(folder)
        for config in configs:
            # If a restore fails, remove all data directories. Otherwise the next start with --keep would mix restored
            # nodes and new nodes, which refuse each other.
            undo.callback(shutil.rmtree, config.node.data_dir, ignore_errors=True)
            restore_file(snapshot, config)
        undo.pop_all()


def _import_past(folder: Path) -> Path:
    """Make the bank in this folder, and return a backup of it."""
    path = folder / "past.snap"
    start = order_times()[0].date()
    with import_history(folder / "bank", start=start, settings={"storage.min_free": "64MiB"}) as bank:
        Marketplace(bank).record_past(bank.clock.set)
        with path.open("wb") as file:  # The endpoint is only the name of an embedded node, and is not dialled.
            bank.cluster.fetch_snapshot(bank.cluster.snapshot(), file.write, endpoint=DEFAULT_ENDPOINT)
    return path
