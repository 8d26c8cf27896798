"""Adapt a starting node to its memory, and say if that is too little for the largest rows.

Two things grow with the size of the writes. The log stays in memory from the second newest snapshot on, so a node with
little memory takes snapshots more often. Rows stay in memory until they fill a history file, whose length is part of
its format. Their long texts are compressed (core/ledger/state/text_list.py), but random texts do not shrink.
"""

import logging
from math import log2
from typing import Final

import attrs

from bankd.base.config import Config
from bankd.base.text.units import byte_size
from bankd.server.process.memory import Memory

log = logging.getLogger("bankd.node.serve")

# A node with this much memory goes on with rows of the largest size (tests/faults/processes/test_memory.py).
LARGEST_ROWS_MEMORY_BYTES: Final = 1 << 30
SNAPSHOT_EVERY_SHARE: Final = 16  # A snapshot is due at the latest after writes of the memory divided by this.


def adapt_to_memory(config: Config, memory: Memory | None, *, warns: bool) -> Config:
    """Return the configuration with which the log fits into the memory, and log what the largest rows would need.

    An embedded node passes `warns=False`, because most applications in a small container have small rows.
    """
    if memory is None:
        return config
    if memory.total_bytes < LARGEST_ROWS_MEMORY_BYTES:
        why = (
            f"transfers with the longest ids, memos, references and labels need {byte_size(LARGEST_ROWS_MEMORY_BYTES)} "
            f"of memory, and this node can get {byte_size(memory.total_bytes)}: with such rows it may refuse writes"
        )
        log.log(
            logging.WARNING if warns else logging.INFO,
            "memory_small memory_bytes=%d needed_bytes=%d why=%r",
            memory.total_bytes, LARGEST_ROWS_MEMORY_BYTES, why,
        )  # fmt: skip
    # A power of two lets nodes of about the same size take their snapshots after the same entries.
    every_bytes_max = 1 << round(log2(memory.total_bytes / SNAPSHOT_EVERY_SHARE))
    every_bytes = min(config.storage.snapshot_every_size_bytes, every_bytes_max)
    return attrs.evolve(config, storage=attrs.evolve(config.storage, snapshot_every_size_bytes=every_bytes))
