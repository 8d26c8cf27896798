"""The disk of a bank in memory answers as a real disk does."""

from contextlib import closing
from random import Random

import pytest

from bankd.embedded.memory_disk import MemoryDisk
from bankd.errors import DiskFailed
from bankd.storage.files.disk import OsDisk


def in_file(use):
    def operation(disk, path, *arguments):
        with closing(disk.open(path)) as file:
            return use(file, *arguments), file.pread(file.size(), 0)

    return operation


OPERATIONS = [
    lambda disk, path, *_: disk.create(path).close(),
    lambda disk, path, *_: disk.unlink(path),
    lambda disk, path, *_: disk.rename(path, path.with_name("b" if path.name == "a" else "a")),
    lambda disk, path, *_: disk.listdir(path.parent),
    in_file(lambda file, size, offset: file.pwrite(bytes(range(1, size + 2)), offset)),
    in_file(lambda file, size, offset: file.pread(size, offset)),
    in_file(lambda file, size, _: file.truncate(size)),
]


def result_of(operation, *arguments):
    try:
        return operation(*arguments)
    except DiskFailed:
        return DiskFailed


def test_random_operations_give_the_results_of_a_real_disk(tmp_path):
    random, memory, real = Random(1), MemoryDisk(), OsDisk()
    for disk in (memory, real):
        disk.mkdir(tmp_path / "wal")
    for _ in range(400):
        operation, path = random.choice(OPERATIONS), tmp_path / "wal" / random.choice("ab")
        arguments = path, random.randrange(9), random.randrange(9)
        assert result_of(operation, memory, *arguments) == result_of(operation, real, *arguments)


def test_directory_exists_from_its_lock_until_it_is_removed(tmp_path):
    disk = MemoryDisk()
    disk.lock(tmp_path)
    assert disk.listdir(tmp_path) == []
    disk.rmdir(tmp_path)
    with pytest.raises(DiskFailed):
        disk.listdir(tmp_path)
