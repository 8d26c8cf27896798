"""A folder that was copied over an earlier copy names the file that is left over."""

import shutil
from contextlib import closing
from itertools import count

import attrs
import pytest

from bankd.base.config import Config
from bankd.core.raft.messages import Entry, EntryType
from bankd.errors import LogDamaged
from bankd.storage.files.disk import OsDisk
from bankd.storage.replica.start import open_disk


def opened(folder):
    config = Config()
    node = attrs.evolve(config.node, id="n1", data_dir=str(folder))
    cluster = attrs.evolve(config.cluster, name="main", bootstrap={"n1": "127.0.0.1:1"})
    storage = attrs.evolve(config.storage, segment_size_bytes=4096)
    return closing(
        open_disk(attrs.evolve(config, node=node, cluster=cluster, storage=storage), OsDisk(), count(1).__next__)
    )


def write(folder, entries):
    with opened(folder) as node:
        for index in range(node.recovered.last_index + 1, node.recovered.last_index + 1 + entries):
            node.wal.write([(None, (Entry(index, 1, EntryType.COMMANDS, b"x" * 1500),))])
            node.wal.sync()


def segments(folder):
    return sorted(folder.glob("wal/*.wal"))


@pytest.mark.parametrize("pruned", [1, 2])
def test_the_error_names_the_segment_of_the_earlier_copy_and_advises_a_new_copy(tmp_path, pruned):
    write(blue := tmp_path / "blue", 0)
    [leftover] = segments(blue)
    write(green := shutil.copytree(blue, tmp_path / "green"), 8)
    for segment in segments(green)[:pruned]:
        segment.unlink()
    shutil.copytree(green, blue, dirs_exist_ok=True)
    with pytest.raises(LogDamaged, match=f"do not continue wal/{leftover.name}. If .* into an empty folder"):
        opened(blue)


def test_a_flipped_bit_is_not_called_a_leftover(tmp_path):
    write(folder := tmp_path / "bank", 8)
    damaged = bytearray((first := segments(folder)[0]).read_bytes())
    damaged[600] ^= 1
    first.write_bytes(damaged)
    with pytest.raises(LogDamaged) as refused:
        opened(folder)
    assert "left over" not in str(refused.value)
