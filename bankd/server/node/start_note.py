"""Decide whether a node that has a configuration file may begin a bank without `bankd begin`.

An empty data directory looks the same on the first day and after a lost or unmounted volume. So a node keeps a note
outside that directory, beside its configuration file: `bank.toml.n1.started` says that node n1 of `bank.toml` has had
data. The name has the node's id, because several nodes may share one file. It has nothing of the data directory, whose
path changes when the node is started in the wrong folder.

A node begins a bank by itself only if it has just created its note, so it does that at most once. The note is durable
before the bank exists. After a crash between the two, the node waits for `bankd begin`, which is safe.

A note is lost with its machine, and a new machine often gets a fresh copy of the configuration. So a node with an
address beyond loopback, as in production, never begins a bank by itself.
"""

import os
from pathlib import Path
from typing import Final

from bankd.base.config import Config
from bankd.base.system.os_files import sync_directory
from bankd.base.system.temporary import write_new
from bankd.base.text.address import is_loopback

SUFFIX: Final = ".started"
MODE: Final = 0o644
TEXT: Final = b"""\
The node in this file's name has had data. If it starts with an empty data directory, it therefore waits for
`bankd begin`, and does not begin a second bank by itself. Keep this file with the configuration.
"""


def why_begin_is_needed(config: Config, config_file: Path | None) -> str:
    """Return why this node may not begin a bank by itself, in words that follow "because", or "". Nothing is written.

    `config_file` is None for an embedded bank, which has no other members.
    """
    if config.cluster.manual_begin:
        return "cluster.manual_begin is set"
    if config_file is None:
        return ""
    if not os.path.isfile(config_file):  # a served folder, a pipe, or /dev/null with settings from elsewhere
        return "it has no configuration file, beside which it could note that it has begun one"
    for note in _notes(config_file, config.node.id):
        if os.path.lexists(note):
            return f"it has had data before, as the file {note.name} beside its configuration says"
    if remote := [address for address in _addresses(config) if not is_loopback(address)]:
        return f"the address {remote[0]} is not on loopback"
    return ""


def claim_first_start(config: Config, config_file: Path | None) -> str:
    """Use up the node's one chance to begin a bank by itself. Return "" if it may begin now, or else why it may not."""
    if (why := why_begin_is_needed(config, config_file)) or config_file is None:
        return why
    for note in _notes(config_file, config.node.id):
        try:
            _create(note)  # Of two processes that start at once, only one succeeds.
        except OSError as error:
            return f"it cannot write the file {note.name} beside its configuration: {error.strerror}"
    return ""


def note_data(config: Config, config_file: Path | None) -> OSError | None:
    """Note that the node has data, unless that is noted already. Return the error if a note cannot be written."""
    if config_file is None or not os.path.isfile(config_file):
        return None
    failure = None
    for note in _notes(config_file, config.node.id):
        try:
            if not os.path.lexists(note):
                _create(note)
        except OSError as error:
            failure = error
    return failure


def _notes(config_file: Path, node_id: str) -> list[Path]:
    """Return the paths of a node's note: one, or two if the configuration file is a symbolic link.

    A link may later point to another file, and the file may be reached without the link, so both get a note.
    """
    target = config_file.resolve()
    link = config_file.parent.resolve() / config_file.name
    files = [target] if link in (target, Path("/dev/stdin")) else [target, link]
    return [file.with_name(f"{file.name}.{node_id}{SUFFIX}") for file in files]


def _create(note: Path) -> None:
    write_new(note, TEXT, MODE)
    sync_directory(note.parent)


def _addresses(config: Config) -> list[str]:
    """Return the addresses at which the node listens, and those of the other nodes that it knows."""
    listen, cluster = config.listen, config.cluster
    own = (listen.address, listen.advertise, listen.http, listen.grpc, listen.grpc_tls)
    return [address for address in (*own, *cluster.bootstrap.values(), *cluster.join) if address]
