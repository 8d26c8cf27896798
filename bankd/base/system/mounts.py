"""Find the mount point of a path. The backup uses it to notice that the disk of its archive is no longer mounted."""

import os
import re
from contextlib import suppress
from pathlib import Path


def mount_above(path: Path) -> Path:
    """Return the innermost mount point that is `path` or contains it. The path need not exist."""
    real = Path(os.path.realpath(path))
    listed = _listed_mounts()
    return next((one for one in (real, *real.parents) if one in listed or os.path.ismount(one)), Path(real.anchor))


def _listed_mounts() -> set[Path]:
    """Return the mount points that Linux lists. `ismount` misses a bind mount within one file system."""
    with suppress(OSError):
        # The fifth field is the mount point. Special characters in it are octal escapes, such as \040 for a space.
        fields = [line.split(b" ")[4] for line in Path("/proc/self/mountinfo").read_bytes().split(b"\n") if line]
        return {Path(os.fsdecode(re.sub(rb"\\([0-7]{3})", _unescape, field))) for field in fields}
    return set()


def _unescape(octal: re.Match[bytes]) -> bytes:
    return bytes([int(octal[1], 8)])
