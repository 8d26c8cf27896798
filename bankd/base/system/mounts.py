"""Find out whether a folder is on a disk of its own, and whether that disk is still mounted."""

import os
import re
from contextlib import suppress
from pathlib import Path


def mount_above(path: Path) -> Path:
    """Return the innermost mount point that is `path` or contains it. The path need not exist."""
    real, listed = Path(os.path.realpath(path)), _listed_mounts()
    return next((one for one in (real, *real.parents) if one in listed or os.path.ismount(one)), Path(real.anchor))


def _listed_mounts() -> set[Path]:
    """Return the mount points that Linux lists. `ismount` misses a bind mount within one file system."""
    with suppress(OSError):
        fields = [line.split(b" ")[4] for line in Path("/proc/self/mountinfo").read_bytes().split(b"\n") if line]
        return {Path(os.fsdecode(re.sub(rb"\\([0-7]{3})", _unescape, field))) for field in fields}
    return set()


def _unescape(octal: re.Match[bytes]) -> bytes:
    return bytes([int(octal[1], 8)])
