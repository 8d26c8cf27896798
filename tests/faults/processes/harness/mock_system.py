"""Run a node on a system whose calls hang or fail on request. `on_mock_system` puts this in front of its command.

A test controls the node through files in one folder, and the node reports there:

    hang        names of calls, which wait while they are listed, if they concern the data directory
    hung        is created by a call that waits
    no-threads  makes the system refuse trio its threads
    observe     makes the node list in `in-loop` each file call of its event loop, except those in /proc and /sys
"""

import errno
import os
import runpy
import sys
import threading
import time
from pathlib import Path

import attrs
import trio

CALLS = ("open", "pread", "pwrite", "fsync", "fdatasync", "stat", "statvfs", "listdir", "replace", "unlink")
FILE_ROWS = 8


def on_mock_system(cluster, node_id):
    """Prepare a node that has not been started, and return its folder of controls."""
    controls = cluster.directory / f"{node_id}-controls"
    controls.mkdir()
    (controls / "hang").touch()
    cluster.nodes[node_id].prefix = (sys.executable, "-P", __file__, str(controls), str(cluster.directory / node_id))
    return controls


def calls_in_loop(controls):
    return {line for folder in controls for line in (folder / "in-loop").read_text().splitlines()}


class MockSystem:
    def __init__(self, controls, data_dir):
        self._controls, self._data_dir = controls, data_dir
        # These stay open, so that the mocks themselves open no file.
        self._hang = os.open(controls / "hang", os.O_RDONLY)
        self._in_loop = os.open(controls / "in-loop", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        self._pread = os.pread

    def install(self):
        for name in set(CALLS) - {"open"}:
            setattr(os, name, self._mocked(name, getattr(os, name)))
        sys.addaudithook(self._audit)  # It sees every way to open a file, imports included.
        preadv, run_sync = os.preadv, trio.to_thread.run_sync

        def read_cached(descriptor, *arguments):
            if self._hangs("pread"):
                raise OSError(errno.EAGAIN, "not in the page cache")
            return preadv(descriptor, *arguments)

        async def run_in_new_thread(*arguments, **options):
            if self._is_set("no-threads"):
                raise RuntimeError("can't start new thread")
            return await run_sync(*arguments, **options)

        os.RWF_NOWAIT = 0  # Some builds of Python lack it, and then never read in the event loop.
        os.preadv, trio.to_thread.run_sync = read_cached, run_in_new_thread

    def _is_set(self, name):
        return os.access(self._controls / name, os.F_OK)

    def _hangs(self, name):
        return name in self._pread(self._hang, 1000, 0).decode().split()

    def _audit(self, event, arguments):
        if event in ("open", "os.scandir"):
            self._before("open", arguments[0])

    def _mocked(self, name, real):
        def call(target, *arguments, **options):
            self._before(name, target)
            return real(target, *arguments, **options)

        return call

    def _before(self, name, target):
        path = os.readlink(f"/proc/self/fd/{target}") if isinstance(target, int) else os.fsdecode(target)
        is_loop = threading.current_thread() is threading.main_thread()
        if is_loop and path.startswith("/") and not path.startswith(("/proc/", "/sys/")) and self._is_set("observe"):
            os.write(self._in_loop, f"{name} {path}\n".encode())
        while Path(path).is_relative_to(self._data_dir) and self._hangs(name):
            (self._controls / "hung").touch()
            time.sleep(0.02)


def shorten_intervals():
    from bankd.server.node import serve
    from bankd.server.node.tasks import resource_watch, watched_files

    system_environment = serve.system_environment
    serve.system_environment = lambda: attrs.evolve(system_environment(), history_file_rows=FILE_ROWS)
    watched_files.CHECK_INTERVAL_S = 0.1
    resource_watch.TRANSFER_INTERVAL_S = 1.0


if __name__ == "__main__":
    _, controls, data_dir, _python, _flag, *sys.argv = sys.argv
    MockSystem(Path(controls), Path(data_dir)).install()
    shorten_intervals()
    runpy.run_path(sys.argv[0], run_name="__main__")
