"""Turn an OSError from a file operation into a message that gives the cause and a remedy."""

import errno
import os
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final, TextIO

from bankd.base.system.os_files import free_inodes
from bankd.base.text.shell import shell_command
from bankd.base.text.units import byte_size
from bankd.errors import FileUnusable

CHECK_PATH: Final = "check the path"
READ_ONLY_REMEDY: Final = "give it the mode 0400 or 0440; for a secret of Kubernetes, set defaultMode and fsGroup"

_REMEDIES: Final = {
    **dict.fromkeys((errno.EACCES, errno.EPERM), "check its owner and its mode"),
    **dict.fromkeys((errno.EISDIR, errno.ENOTDIR, errno.EEXIST, errno.ELOOP, errno.ENAMETOOLONG), CHECK_PATH),
    **dict.fromkeys((errno.ENOSPC, errno.EDQUOT), "make room on the disk"),
    **dict.fromkeys((errno.EMFILE, errno.ENFILE), "raise ulimit -n"),
    errno.EFBIG: "raise ulimit -f, or use a file system for larger files",
    errno.EROFS: "mount the file system for writing, or use another place",
}


def remedy(error: OSError, if_missing: str = CHECK_PATH) -> str:
    """Return what to do about this error. `if_missing` is the remedy for a file that does not exist."""
    if lacks_inodes(error):
        return "the volume has no free inodes: delete files of other programs on it"
    if error.errno != errno.ENOENT:
        return _REMEDIES.get(error.errno or 0, "check the disk")
    try:
        if not os.path.isabs(str(error.filename or "")):
            os.getcwd()  # called only to see whether it raises
    except FileNotFoundError:
        return "the working directory was deleted: change to another one"
    return if_missing


def lacks_inodes(error: OSError) -> bool:
    """Whether a file could not be created for lack of inodes. The kernel reports that like a lack of space."""
    if error.errno != errno.ENOSPC or not isinstance(error.filename, str | bytes | Path):
        return False
    with suppress(OSError):
        return free_inodes(Path(os.fsdecode(error.filename)).parent) == 0
    return False


def explain(error: OSError, if_missing: str = CHECK_PATH) -> str:
    """Return the cause and, in parentheses, the remedy."""
    return f"{error.strerror} ({remedy(error, if_missing)})"


def unreadable(path: Path | str, error: OSError, if_missing: str = CHECK_PATH) -> FileUnusable:
    return FileUnusable(f"{path} cannot be read: {explain(error, if_missing)}")


def unwritable(path: Path | str, error: OSError) -> FileUnusable:
    return FileUnusable(f"{path} cannot be written: {explain(error, 'its folder does not exist: make it first')}")


def read_small_file(path: Path, bytes_max: int, if_missing: str = CHECK_PATH) -> bytes:
    """Return the content of a file or a pipe that a user has named.

    Raises:
      FileUnusable: it cannot be read, or has more than `bytes_max`.
    """
    try:
        with open(path, "rb") as file:
            content = file.read(bytes_max + 1)
    except OSError as error:
        raise unreadable(path, error, if_missing) from error
    if len(content) > bytes_max:
        raise FileUnusable(
            f"{path} is larger than the limit of {byte_size(bytes_max)} (check that it is the right file)"
        )
    return content


def open_secret(path: str | Path) -> TextIO:
    """Open a file that holds a secret. Its group may read it: that is how a pod gets the secrets of Kubernetes.

    Raises OSError, or ValueError: users outside its group have access to it.
    """
    file = open(path, encoding="utf-8")  # noqa: SIM115  # for the caller
    # Windows has access lists instead of modes, and reports every file as readable by all.
    if sys.platform != "win32" and os.fstat(file.fileno()).st_mode & 0o007:
        file.close()
        remedy = shell_command("chmod 600", path) if os.access(path, os.W_OK) else READ_ONLY_REMEDY
        raise ValueError(f"{path} can be read by others ({remedy})")
    return file
