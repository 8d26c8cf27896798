"""Open and lock files on Windows. Only os_files.py imports this module, and documents its functions."""

import ctypes
import errno
import msvcrt
import os
import sys
from ctypes.wintypes import DWORD, HANDLE, LPCWSTR, LPVOID
from pathlib import Path
from typing import Final

assert sys.platform == "win32"  # On other systems, type checkers skip the rest.

GENERIC_READ: Final = 0x8000_0000
GENERIC_WRITE: Final = 0x4000_0000
FILE_SHARE_READ_WRITE_DELETE: Final = 0x7
OPEN_EXISTING: Final = 3
OPEN_ALWAYS: Final = 4
INVALID_HANDLE_VALUE: Final = HANDLE(-1).value

# Windows lets no other process read a byte that is locked. So the lock is on a byte that no file reaches.
LOCKED_BYTE: Final = 2**40

# `_winapi.CreateFile` is private, and in Python 3.11 it garbles a path beyond ASCII.
_create_file = ctypes.WinDLL("kernel32", use_last_error=True).CreateFileW
_create_file.argtypes = (LPCWSTR, DWORD, DWORD, LPVOID, DWORD, DWORD, HANDLE)
_create_file.restype = HANDLE


def open_file(path: Path, flags: int) -> int:
    access = GENERIC_READ | (GENERIC_WRITE if flags & os.O_RDWR else 0)
    creation = OPEN_ALWAYS if flags & os.O_CREAT else OPEN_EXISTING
    handle = _create_file(str(path), access, FILE_SHARE_READ_WRITE_DELETE, None, creation, 0, None)
    if handle == INVALID_HANDLE_VALUE:
        error = ctypes.WinError(ctypes.get_last_error())
        error.filename = str(path)
        raise error
    return msvcrt.open_osfhandle(handle, os.O_NOINHERIT)


def lock_file(descriptor: int) -> None:
    try:
        _change_lock(descriptor, msvcrt.LK_NBLCK)
    except PermissionError:
        raise BlockingIOError(errno.EAGAIN, os.strerror(errno.EAGAIN)) from None


def unlock_file(descriptor: int) -> None:
    _change_lock(descriptor, msvcrt.LK_UNLCK)


def _change_lock(descriptor: int, mode: int) -> None:
    position = os.lseek(descriptor, 0, os.SEEK_CUR)
    os.lseek(descriptor, LOCKED_BYTE, os.SEEK_SET)
    try:
        msvcrt.locking(descriptor, mode, 1)
    finally:
        os.lseek(descriptor, position, os.SEEK_SET)
