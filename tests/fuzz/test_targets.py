"""Each fuzz target reads its seeds, and the inputs that once made it fail. This needs no fuzzer."""

import itertools
import tracemalloc
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.fuzz.judge import Hang, judge, without_checksums
from tests.fuzz.targets import INPUT_BYTES_MAX, MIB, TARGETS, load

FINDINGS = sorted(Path(__file__).parent.glob("findings/*/*"))


@pytest.fixture
def measured():
    tracemalloc.start()
    yield
    tracemalloc.stop()


@pytest.mark.parametrize("name", TARGETS)
def test_parser_accepts_the_seeds_of_its_target(name):
    target = load(name)
    with without_checksums():
        for number, seed in enumerate(target.seeds()):
            assert len(seed) <= INPUT_BYTES_MAX
            assert target.read(seed), f"seed {number} is refused"


@pytest.mark.parametrize("path", FINDINGS, ids=lambda path: f"{path.parent.name}/{path.name}")
def test_input_that_the_fuzzer_found_does_no_harm(path, measured):
    with without_checksums():
        judge(load(path.parent.name), path.read_bytes())


def test_endless_loop_is_a_failure(monkeypatch):
    monkeypatch.setattr("tests.fuzz.judge.CPU_S_MAX", 0.01)
    target = SimpleNamespace(read=lambda _data: [None for number in itertools.count() if number < 0])
    with pytest.raises(Hang):
        judge(target, b"")


def test_memory_beyond_the_limit_is_a_failure(measured):
    target = SimpleNamespace(read=lambda data: data * MIB, MEMORY_BYTES_MAX=2 * MIB)
    judge(target, b"1")
    with pytest.raises(MemoryError):
        judge(target, b"123")
