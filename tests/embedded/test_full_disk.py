"""A bank on a disk without a free byte, or without a free inode."""

import os
import re
from contextlib import suppress
from itertools import count

import pytest

from bankd.embedded import open_bank
from bankd.errors import NodeError
from tests.faults.processes.harness.disks import FILLER, small_disk
from tests.waiting import wait_until

MIB = 2**20


@pytest.mark.tools
@pytest.mark.gate(cases=None)
@pytest.mark.parametrize("is_new", [True, False], ids=["new", "used before"])
def test_error_says_how_much_room_is_needed_and_that_is_enough(tmp_path, is_new):
    def leave(room_mib):
        disk.fill()
        os.truncate(disk.path / FILLER, (disk.path / FILLER).stat().st_size - int(float(room_mib) * MIB))

    with small_disk(tmp_path / "disk", "16m") as disk:
        folder = disk.path / "bank"
        if not is_new:
            open_bank(folder).close()
        leave(0)
        with pytest.raises(NodeError, match="No space left") as raised:
            open_bank(folder)
        to_open, to_write = re.search(r"needs (\S+) MiB free to open, and (\S+) MiB to", str(raised.value)).groups()
        leave(to_open)
        with open_bank(folder) as bank:
            assert not bank.list_accounts().accounts
        leave(to_write)
        with open_bank(folder) as bank:
            bank.create_account("ann")


@pytest.mark.tools
def test_a_volume_without_inodes_is_not_told_to_free_space(tmp_path, caplog):
    with small_disk(tmp_path / "disk", "64m,nr_inodes=400") as disk:
        with open_bank(disk.path / "bank") as bank:
            assert "inodes" not in caplog.text
            with suppress(OSError):
                for number in count():
                    (disk.path / f"other-{number}").touch()
            wait_until("the warning", lambda: "inodes_few" in caplog.text)
            assert "inodes" in [shortage.resource for shortage in bank.cluster.node_status().shortages]
        for deleted in ([], ["other-0", "other-1", "other-2"]):  # The second start gets further than its lock.
            for name in deleted:
                (disk.path / name).unlink()
            with pytest.raises(NodeError, match="no free inodes") as raised:
                open_bank(disk.path / "new")
            assert "MiB" not in str(raised.value)
