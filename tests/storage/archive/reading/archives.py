"""Run the commands on an archive in this process, and change its objects."""

import json
import shlex
from contextlib import redirect_stderr, redirect_stdout
from io import StringIO
from pathlib import Path

import attrs
import pytest

from bankd.cli.main import main
from bankd.errors import Exit
from bankd.storage.archive.store import Store
from tests.bankctl.harness import Ran, bankctl

ON_S3 = pytest.param("s3", marks=pytest.mark.tools)
in_both_stores = pytest.mark.parametrize("archive", ["folder", ON_S3], indirect=True)


def bankd(line):
    with redirect_stdout(StringIO()) as out, redirect_stderr(StringIO()) as err:
        code = main(shlex.split(line))
    return Ran(Exit(code), out.getvalue(), err.getvalue())


def objects_in(folder):
    return {str(path.relative_to(folder)): path.read_bytes() for path in sorted(folder.rglob("*")) if path.is_file()}


def flipped(data, at):
    changed = bytearray(data)
    changed[at] ^= 1
    return bytes(changed)


def index_in(name):
    return int(Path(name).stem)


@attrs.frozen
class Archive:
    store: Store

    def __str__(self):
        return self.store.location

    def run(self, line, **process):
        """Run a command of `bankctl backup`. The line leaves the archive out."""
        command, *rest = shlex.split(line)
        return bankctl("backup", command, str(self), *rest, **process)

    def restore(self, line):
        return bankd(f"restore {self} {line} --set storage.segment_size=1MiB")

    def digest(self, flags=""):
        """Extract a moment, and return the digest in the file."""
        ran = self.run(f"extract moment.snap -o json {flags}")
        assert ran.exit is Exit.OK, ran.err
        Path("moment.snap").unlink()
        return ran.json["digest"]

    def timelines(self):
        return [json.loads(line) for line in self.run("list -o jsonl").lines]

    def states(self):
        return {int(one["timeline"]): one["state"] for one in self.timelines()}

    def names(self, folder):
        return [f"{folder}/{name}" for name in sorted(self.store.listing(folder))]

    def bases(self, timeline=1):
        return self.names(f"timelines/{timeline:06}/base")

    def log(self, timeline=1):
        return self.names(f"timelines/{timeline:06}/log")

    def rows(self):
        return [name for name in self.names("files") if name.endswith(".rows")]

    def spoil(self, name, how):
        data = self.store.get(name)
        if how == "missing":
            self.store.delete(name)
        else:
            spoiled = {"cut": data[:-1], "empty": b"", "changed": flipped(data, len(data) * 9 // 10)}
            self.store.replace(name, spoiled[how])
