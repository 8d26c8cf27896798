"""Preserve a file's links, owner and permissions when it is replaced by an atomic rename.

The caller, such as temporary.py, writes the new content to a temporary file, the *draft*, and renames it over the old
file. On its own, that rename would replace a symbolic link instead of its target, and reset the owner and mode.
"""

import os
import stat
from contextlib import suppress
from pathlib import Path
from typing import Final

from bankd.errors import FileUnusable

_ACL: Final = "system.posix_acl_access"  # the extended attribute in which Linux keeps an access control list


def file_behind(path: Path) -> Path:
    """Resolve `path` to the file that must be replaced, following a symbolic link even if it is dangling.

    Raises:
      FileUnusable: it is a folder, a device or a pipe.
      OSError: the links form a loop, or the kernel forbids following one (fs.protected_symlinks).
    """
    with suppress(FileNotFoundError):
        mode = path.stat().st_mode
        if stat.S_ISDIR(mode):
            raise FileUnusable(f"{path} cannot be written: it is a folder (move it away)")
        if not stat.S_ISREG(mode):
            raise FileUnusable(f"{path} cannot be written: it is not a regular file (choose another name)")
    return Path(os.path.realpath(path)) if path.is_symlink() else path


def inherit_access(draft: Path, replaced: Path, *, is_secret: bool) -> None:
    """Copy the owner, group and mode of `replaced`, if it exists, to `draft`, as far as this user may.

    Otherwise a command under sudo would leave a file that the node cannot read, and the node would go on using the
    content that it loaded before. With `is_secret`, the draft keeps its own mode. It only becomes group-readable if the
    old file was group-readable and closed to others.
    """
    try:
        old = replaced.stat()
    except FileNotFoundError:
        return
    if is_secret and replaced.parent.stat().st_mode & stat.S_IWOTH:
        return  # In a folder such as /tmp, any user may have made the old file in order to get the secret.
    if hasattr(os, "chown"):  # Windows lacks it.
        with suppress(OSError):  # Any user may give a file to one of their groups. Only root may change the owner.
            os.chown(draft, -1, old.st_gid)
            os.chown(draft, old.st_uid, -1)
    new = draft.stat()
    was_shared_with_group_only = old.st_mode & (stat.S_IRGRP | stat.S_IRWXO) == stat.S_IRGRP
    if not is_secret:
        draft.chmod(stat.S_IMODE(old.st_mode))
    elif was_shared_with_group_only and new.st_gid == old.st_gid:
        draft.chmod(stat.S_IMODE(new.st_mode) | stat.S_IRGRP)


def has_other_names(path: Path) -> bool:
    """Whether this is a file with further hard links. After a rename over it, they still have the old content."""
    return path.exists() and path.stat().st_nlink > 1


def must_edit_in_place(path: Path, draft: Path) -> bool:
    """Whether some reader of the file would not get the new content if `draft` replaced it.

    That happens if the file has other hard links, or if the draft lacks its owner, group or access control list.
    """
    if has_other_names(path):
        return True
    if not os.access(path, os.W_OK):  # This user cannot edit the file, so a rename is the only way.
        return False
    old, new = path.stat(), draft.stat()
    return (old.st_uid, old.st_gid) != (new.st_uid, new.st_gid) or _has_acl(path)


def _has_acl(path: Path) -> bool:
    with suppress(OSError):
        return hasattr(os, "listxattr") and _ACL in os.listxattr(path)
    return False
