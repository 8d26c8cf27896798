"""Find out how much memory this process uses, and how much more it can get.

Several limits may apply, and the tightest one counts: the machine's available memory, the limits of the process's
cgroup and of all cgroups above it (a container, a systemd unit), and ulimit. The page cache counts as free,
because the kernel reclaims it.

The buffers of connections are limited in shares. One share is 1/32 of this memory, but from 8 to 256 MiB
(`share_bytes`). Other modules enforce the limits, and the lists below are an overview. The limits of gRPC are fixed
when the process starts.

At listen.address, the port for bankd's own protocol, where a Hello is the handshake message:
- Handshakes get 1 share, and so do untrusted connections. Each handshake or connection counts as 256 KiB, and there are
  at most 256 handshakes. Beyond that, the remote host that has the most loses its oldest one. An untrusted caller has 5
  seconds for TLS and a Hello of 4 KiB, and is closed 12 seconds later. It may send frames of 16 KiB, and leave 16 KiB
  of answers unread.
- Arriving frames and unread answers of all others get 2 shares, except for Raft between members. Beyond that, a large
  request gets OVERLOADED, and a connection with unread answers is closed.

At a gRPC port (server/http2/rights.py has the sizes and times for untrusted callers):
- Untrusted connections get 2 shares, and each counts as 64 to 256 KiB. Beyond that, new connections wait for up to 10
  seconds, or the remote host that has the most loses its oldest one.
- Untrusted calls get half a share. Arriving requests, waiting writes and waiting reads get 1 share each. Beyond that, a
  call gets OVERLOADED. On a node, these limits and the next one use a share of at most 64 MiB.
- Unread answers get 1 share on a node, and 2 on a gateway. Beyond that, the host that holds the most loses its fullest
  connection.
- Connections with TLS get 8 shares, and each counts as 64 KiB.

Not counted are the kernel's socket buffers, the connections for monitoring pages (server/monitoring/server.py), and the
TLS state and small frames of trusted clients at listen.address.

Sources: the kernel's admin-guide/cgroup-v2 and admin-guide/cgroup-v1/memory, proc_meminfo(5), proc_pid_statm(5),
getrlimit(2).
"""

import mmap
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

import attrs

from bankd.base.system.os_process import soft_limit

PAGE_BYTES: Final = mmap.PAGESIZE
NO_LIMIT: Final = 2**60  # cgroups v1 reports "no limit" as a number near 2**63

# The memory is divided into shares, and each kind of buffer at each port has shares of its own. So a flood at one
# port takes nothing from the others, and untrusted callers take nothing from trusted ones.
SHARES: Final = 32
SHARE_BYTES_MIN: Final = 8 * 2**20  # half a share holds the largest request
SHARE_BYTES_MAX: Final = 256 * 2**20
SHARE_BYTES_DEFAULT: Final = 64 * 2**20  # while the memory is not known


@attrs.frozen
class Memory:
    used_bytes: int  # resident
    left_bytes: int  # how much more the process can get

    @property
    def total_bytes(self) -> int:
        return self.used_bytes + self.left_bytes


@attrs.frozen
class _CgroupFiles:
    """The files in which one version of cgroups reports its limits and usage."""

    mount: str
    limits: tuple[str, ...]
    used: str
    cache: tuple[str, ...]  # in memory.stat


_V1: Final = _CgroupFiles(
    "sys/fs/cgroup/memory",
    ("memory.limit_in_bytes",),
    "memory.usage_in_bytes",
    ("total_active_file", "total_inactive_file"),
)
# Above memory.high the kernel throttles a process so much that it could not lead a cluster.
_V2: Final = _CgroupFiles(
    "sys/fs/cgroup", ("memory.max", "memory.high"), "memory.current", ("active_file", "inactive_file")
)


def read_memory(limit_bytes: int | None = None, root: Path = Path("/")) -> Memory | None:
    """Return the current memory figures, or None if this system does not report them.

    This reads only /proc and /sys, so it never waits for a disk. `limit_bytes` is the operator's limit; if it is given,
    all other limits are ignored.
    """
    try:
        size, resident, _, _, _, data, _ = map(int, (root / "proc/self/statm").read_text().split())
    except OSError:
        return None
    used_bytes = resident * PAGE_BYTES
    if limit_bytes is not None:
        return Memory(used_bytes, max(0, limit_bytes - used_bytes))
    left = [*_left_on_machine(root), *_left_in_cgroups(root)]
    for limit, pages in (("RLIMIT_AS", size), ("RLIMIT_DATA", data)):
        if (soft := soft_limit(limit)) is not None:
            left.append(soft - pages * PAGE_BYTES)
    return Memory(used_bytes, max(0, min(left))) if left else None


def _left_on_machine(root: Path) -> Iterator[int]:
    with suppress(OSError, KeyError):
        yield 1024 * _fields(root / "proc/meminfo")["MemAvailable:"]


def _left_in_cgroups(root: Path) -> Iterator[int]:
    """Yield the free bytes under each cgroup limit, from the root down to the process's own cgroup.

    A container sees its own cgroup as the root, and the folders of the reported path may not exist in it.
    """
    with suppress(OSError):
        for line in (root / "proc/self/cgroup").read_text().splitlines():
            _, controllers, path = line.split(":", 2)
            if not controllers or "memory" in controllers.split(","):
                files = _V1 if controllers else _V2  # The line for cgroups v2 lists no controllers.
                folder = root / files.mount
                yield from _left_in(folder, files)
                for name in filter(None, path.split("/")):
                    folder /= name
                    yield from _left_in(folder, files)


def _left_in(folder: Path, files: _CgroupFiles) -> Iterator[int]:
    for name in files.limits:
        with suppress(OSError, ValueError):  # no such cgroup, or its limit is "max"
            if (limit := int((folder / name).read_text())) < NO_LIMIT:
                stat = _fields(folder / "memory.stat")
                used = int((folder / files.used).read_text())
                yield limit - used + sum(stat.get(kind, 0) for kind in files.cache)


def _fields(file: Path) -> dict[str, int]:
    """Map the first word of each line to the number that follows it."""
    return {words[0]: int(words[1]) for line in file.read_text().splitlines() if len(words := line.split()) > 1}


def share_bytes(memory_bytes: int) -> int:
    """Return one share of the memory that a process can get. `memory_bytes` is 0 if that is not known."""
    return min(max(memory_bytes // SHARES, SHARE_BYTES_MIN), SHARE_BYTES_MAX) if memory_bytes else SHARE_BYTES_DEFAULT


def read_share_bytes(limit_bytes: int | None = None) -> int:
    """Return one share of the memory that this process can get now. `limit_bytes` is `limits.memory`, if it is set."""
    memory = read_memory(limit_bytes)
    return share_bytes(0 if memory is None else memory.total_bytes)
