"""The files of a stopped node, ways to damage them, and what the commands say."""

import os

from bankd.cli.main import main
from bankd.errors import Exit

OLDER = "00000000000000000004-00000000000000000001.snap"
NEWER = "00000000000000000006-00000000000000000003.snap"
LOG = (
    "0000000002-00000000000000000004.wal",
    "0000000003-00000000000000000007.wal",
    "0000000004-00000000000000000007.wal",
)
REFILLING = "as a refilling node: it does not vote until a leader has sent it all data again"


def said(capsys, *words):
    assert main([*map(str, words)]) == Exit.OK
    return capsys.readouterr().out


NAMES = (
    "0000000001-00000000000000000001.wal",
    "0000000002-00000000000000000004.wal",
    "0000000003-00000000000000000007.wal",
)


def flip(path, bit):
    """A second call restores the file."""
    with open(path, "r+b", buffering=0) as file:
        (byte,) = os.pread(file.fileno(), 1, bit // 8)
        os.pwrite(file.fileno(), bytes([byte ^ 1 << bit % 8]), bit // 8)


def content(root):
    """Every file with its bytes, the time of its last change and its mode; directories too."""
    return {
        path: (path.read_bytes() if path.is_file() else b"", path.stat().st_mtime_ns, path.stat().st_mode)
        for path in [root, *sorted(root.rglob("*"))]
    }


def zeroed(path, start, end):
    data = path.read_bytes()
    path.write_bytes(data[:start] + bytes(end - start) + data[end:])
