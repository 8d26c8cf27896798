"""Configure a node that has a data directory and no configuration file: `bankd serve FOLDER`, and an embedded bank.

The directory says which node of which cluster it is. An empty one becomes the only node of a new cluster, unless
`cluster.join` is given. Every other key has its default. Values from `--set`, the environment or the embedding program
(`GivenValue`) override all this, as they override a file.

Limits: the id of a cluster is derived from its first members, which only their configuration files name. So if a
cluster was bootstrapped with several nodes, those nodes cannot start without their files.
"""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from bankd.base.config import Config, Role
from bankd.base.config.load import Fault, GivenValue, ParsedFile, from_environ, from_overrides, merge
from bankd.base.config.settings import ListenSection
from bankd.errors import ConfigInvalid, DataDirForeign, DataDirUnusable, DiskFailed
from bankd.storage.fetched_data_dir import coming_identity
from bankd.storage.files.disk import Disk, OsDisk
from bankd.storage.files.file_names import (
    FORMER,
    HISTORY,
    LOCK,
    META,
    NEXT,
    NON_DATA_NAMES,
    PEERS,
    REFILL,
    SNAPSHOTS,
    WAL,
)
from bankd.storage.files.identity import Identity, restored_cluster_id
from bankd.storage.imported_data_dir import require_no_import
from bankd.storage.replica.start import cluster_id_of
from bankd.types import DEFAULT_CLUSTER

NODE_ID: Final = "n1"  # the name that `bankd init` gives
_OUR_NAMES: Final = (META, PEERS, REFILL, WAL, SNAPSHOTS, HISTORY, NEXT, FORMER)  # how names in a data directory begin


def load_folder(path: Path, *, overrides: Sequence[str], environ: Mapping[str, str]) -> Config:
    """Return the configuration of the node in a folder, with `--set` and the variables BANKD_*.

    Raises as `find_identity` and `folder_config` do.
    """
    faults: list[Fault] = []
    given = [*from_environ(environ), *from_overrides(overrides, faults)]
    if faults:
        raise ConfigInvalid([fault.text for fault in faults])
    identity = find_identity(OsDisk(), path) if os.path.lexists(path) else None
    return folder_config(path, identity, given)


def find_identity(disk: Disk, path: Path) -> Identity | None:
    """Return which node an existing folder belongs to, or None if a new one may begin there. Nothing is changed.

    Raises:
      DataDirUnusable: the folder cannot be read, or holds other files. Its name is then most likely mistyped.
      DataDirForeign: a newer program wrote it.
    """
    try:
        names = disk.listdir(path)
        if (identity := coming_identity(disk, path)) is not None:
            return identity
    except DiskFailed as error:
        raise DataDirUnusable(f"the data directory cannot be used: {error}") from error
    require_no_import(path, names)
    # An interrupted start leaves a LOCK and some of our files. LOCK alone proves nothing: LevelDB has one, too.
    harmless_prefixes = (".", *_OUR_NAMES) if LOCK in names else (".",)
    if others := [name for name in names if name not in NON_DATA_NAMES and not name.startswith(harmless_prefixes)]:
        raise DataDirUnusable(
            f"{path} holds no bank, but other files such as {others[0]!r} "
            "(correct the path; a new bank needs an empty folder)"
        )
    return None


def folder_config(path: Path, identity: Identity | None, given: Sequence[GivenValue]) -> Config:
    """Return the configuration for a folder with this identity. Of several given values for a key, the last counts.

    Raises:
      ConfigInvalid: a given value is wrong.
      DataDirForeign: the node needs its configuration file.
    """
    values = {item.key: item.value for item in given}
    node_id = values.get("node.id", NODE_ID if identity is None else identity.node_id)
    cluster: dict[str, object] = {"name": DEFAULT_CLUSTER if identity is None else identity.cluster}
    joins = identity is None and bool(values.get("cluster.join"))
    if not joins and "cluster.bootstrap" not in values:
        _require_derivable_cluster_id(path, identity)
        address = values.get("listen.advertise") or values.get("listen.address", ListenSection().address)
        cluster["bootstrap"] = [f"{node_id}={address}"]
    # Act as if a configuration file had these values.
    source = ParsedFile(str(path), {"node": {"id": node_id, "data_dir": str(path)}, "cluster": cluster}, lines={})
    try:
        return merge(source, given, [], Role.NODE).config
    except ConfigInvalid as invalid:
        # `cluster.bootstrap` was derived above from the id and the address, so its errors only repeat theirs.
        faults = [fault for fault in invalid.faults if not fault.startswith(f"{path} cluster.bootstrap:")]
        raise ConfigInvalid(faults or invalid.faults) from None


def _require_derivable_cluster_id(path: Path, identity: Identity | None) -> None:
    """Raise DataDirForeign if the cluster id depends on a `cluster.bootstrap` that lists other nodes, too.

    A node that joined later got the id from the cluster (`id_given`), and needs no such list.
    """
    if identity is None or identity.id_given:
        return
    id_if_founded_alone = cluster_id_of(identity.cluster, [identity.node_id])
    expected_id = restored_cluster_id(id_if_founded_alone, identity.origin)  # the same id, unless the bank was restored
    if identity.cluster_id != expected_id:
        raise DataDirForeign(
            f"the data directory {path} belongs to node {identity.node_id} of cluster {identity.cluster}, which began "
            "with several nodes (start it with its configuration file: bankd serve CONFIG)"
        )
