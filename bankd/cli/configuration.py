"""Declare the argument CONFIG and the flag --set, and load the configuration that they name."""

import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import attrs

from bankd.base.config import Config, LoadedConfig, Role, load_config
from bankd.base.terminal.output import warn_ignored
from bankd.base.terminal.parameters import Together, argument, option

# Prefixes of the configuration keys that have no effect on each kind of command.
UNUSED_BY_NODES: Final = ("gateway.listen", "gateway.endpoints", "gateway.http", "gateway.allow_remote_plaintext")
UNUSED_BY_GATEWAYS: Final = (
    *("node.", "listen.", "auth.", "raft.", "storage.", "gossip."),
    *("cluster.bootstrap", "cluster.join", "limits.max_rate"),
)
USED_BY_GATEWAYS: Final = ("auth.required", "listen.http_hosts")  # the exceptions to those prefixes
# For commands that do not run a node, such as `restore`.
UNUSED_OFFLINE: Final = ("raft.", "gossip.", "limits.", "log.", "storage.snapshot_every", "storage.min_free")

OTHER_CONFIG_ENDINGS: Final = ("cfg", "conf", "config", "ini", "json", "yaml", "yml")

_FILE: Final = argument("config_path", metavar="CONFIG", help="a TOML file; `bankd init` writes one")
_FILE_OR_FOLDER: Final = _FILE.but(
    help="a TOML file; `bankd init` writes one. Or the folder of a bank, which needs no file"
)
_SET: Final = option(
    "--set", "overrides", metavar="KEY=VALUE", collect=tuple, help="override a key of the file; may be repeated"
)
CONFIG: Final = Together(_FILE, _SET)
CONFIG_OR_FOLDER: Final = Together(_FILE_OR_FOLDER, _SET)


def load(path: str, overrides: Sequence[str], role: Role | None) -> LoadedConfig:
    """Load the file CONFIG, with overrides from the environment and --set.

    `role` says whether it configures a node or a gateway. With None, that is inferred from the keys.
    """
    loaded = load_config(path, overrides=overrides, environ=os.environ, role=role)
    return attrs.evolve(loaded, config=with_full_data_dir(loaded.config))


def load_node(path: str, overrides: Sequence[str], *, or_new_folder: bool = False) -> Config:
    """Return the configuration of a node, for a command that takes a file or a folder.

    With `or_new_folder`, a name that does not exist is a folder, unless it ends like a configuration file.
    """
    is_new_folder = or_new_folder and not os.path.lexists(path) and not _looks_like_config_file(path)
    if not os.path.isdir(path) and not is_new_folder:
        return load(path, overrides, Role.NODE).config
    from bankd.server.node.folder import load_folder

    return load_folder(Path(path).absolute(), overrides=overrides, environ=os.environ)


def _looks_like_config_file(name: str) -> bool:
    """Whether a name ends in .toml, in a typo of .toml, or in another common extension of configuration files."""
    from difflib import get_close_matches

    ending = os.path.splitext(name)[1].lower().removeprefix(".")
    return ending in OTHER_CONFIG_ENDINGS or bool(get_close_matches(ending, ["toml"], cutoff=0.75))


def warn_of_unused_overrides(
    overrides: Sequence[str], unused: tuple[str, ...] = (), used: tuple[str, ...] = ()
) -> None:
    """Warn of each `--set` that a later one replaces, or whose key begins with one of `unused` and is not in `used`."""
    keys = [override.partition("=")[0].strip() for override in overrides]
    for position, (key, override) in enumerate(zip(keys, overrides, strict=True)):
        is_set_later = key in keys[position + 1 :]
        is_repeated_exactly = override in overrides[position + 1 :]
        if key.startswith(unused) and key not in used:
            warn_ignored(f"--set {override}", "this command does not use that key")
        elif is_set_later and not is_repeated_exactly:
            warn_ignored(f"--set {override}", f"a later --set gives {key} another value")


def with_full_data_dir(config: Config) -> Config:
    """Make the path of the data directory absolute, so that logs and messages name a folder that can be found."""
    if not config.node.data_dir:
        return config  # A gateway has no data directory.
    try:
        path = Path(config.node.data_dir).absolute()
    except FileNotFoundError:  # the working directory was deleted; the start fails later, with a better message
        return config
    return attrs.evolve(config, node=attrs.evolve(config.node, data_dir=str(path)))
