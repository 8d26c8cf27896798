"""The configurations of a cluster that is restored."""

from bankd.base.config import Role, load_config

MEMBERS = {"n1": "127.0.0.1:7401", "n2": "127.0.0.1:7411", "n3": "127.0.0.1:7421"}
BASE_INDEX = 10**12
FILE = """\
[node]
id = "{node}"
data_dir = "{directory}"
[cluster]
name = "{name}"
bootstrap = [{members}]
[listen]
address = "{address}"
[storage]
segment_size = "64KiB"
"""


def config_file(directory, node="n1", *, name="main", data="data"):
    members = ", ".join(f'"{one}={address}"' for one, address in MEMBERS.items())
    file = directory / f"{node}.toml"
    data_dir = directory / data / node
    file.write_text(FILE.format(node=node, directory=data_dir, name=name, members=members, address=MEMBERS[node]))
    return file


def config_of(directory, node="n1", **changes):
    return load_config(str(config_file(directory, node, **changes)), overrides=[], environ={}, role=Role.NODE).config
