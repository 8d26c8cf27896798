"""A node adapts its snapshots to its memory, and says at its start what the largest rows need."""

import logging

import pytest

from bankd.base.config import load_config
from bankd.server.node.memory_needs import adapt_to_memory
from bankd.server.process.memory import Memory


def adapt(tmp_path, memory, storage="", warns=True):
    (tmp_path / "n1.toml").write_text(
        f'[node]\nid = "n1"\ndata_dir = "data"\n[cluster]\nname = "main"\nbootstrap = ["n1=127.0.0.1:7001"]\n'
        f'[listen]\naddress = "127.0.0.1:7001"\n[limits]\nmemory = "{memory}"\n[storage]\n{storage}'
    )
    config = load_config(tmp_path / "n1.toml", environ={}).config
    return adapt_to_memory(config, Memory(0, config.limits.memory_bytes), warns=warns)


@pytest.mark.parametrize(
    ("memory", "storage", "every_mib"),
    [
        ("160MiB", "", 8),
        ("500MiB", "", 32),
        ("530MiB", "", 32),
        ("1GiB", "", 64),
        ("64GiB", "", 64),
        ("512MiB", 'snapshot_every_size = "1MiB"', 1),
        ("512MiB", 'snapshot_every_size = "1GiB"', 32),
    ],
)
def test_a_node_with_little_memory_takes_snapshots_more_often(tmp_path, memory, storage, every_mib):
    assert adapt(tmp_path, memory, storage).storage.snapshot_every_size_bytes == every_mib << 20


@pytest.mark.parametrize(
    ("memory", "warns", "levels"), [("512MiB", True, ["WARNING"]), ("512MiB", False, ["INFO"]), ("1GiB", True, [])]
)
def test_a_small_node_says_what_the_largest_rows_need(tmp_path, caplog, memory, warns, levels):
    caplog.set_level(logging.INFO, "bankd")
    adapt(tmp_path, memory, warns=warns)
    assert [record.levelname for record in caplog.records] == levels
    assert ("need 1.0 GiB of memory, and this node can get 512.0 MiB" in caplog.text) is bool(levels)
