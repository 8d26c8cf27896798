"""The scheduler of `bankd.testing` depends on private names of trio."""

import sys

import pytest
import trio

from bankd.testing import open_memory_bank
from bankd.testing.in_process.scheduler import Scheduler

MODULE = "trio._core._run"


def order_of_tasks(seed):
    order = []

    async def note(number):
        order.append(number)

    async def main():
        async with trio.open_nursery() as nursery:
            for number in range(10):
                nursery.start_soon(note, number)

    with Scheduler(seed).installed():
        trio.run(main)
    return tuple(order)


def test_seed_decides_the_order_of_tasks():
    assert order_of_tasks(1) == order_of_tasks(1)
    assert len({order_of_tasks(seed) for seed in range(3)}) == 3  # By itself, trio runs them forward or backward.


@pytest.mark.parametrize(
    "change",
    [
        lambda patch: patch.delattr(sys.modules[MODULE], "_ALLOW_DETERMINISTIC_SCHEDULING"),
        lambda patch: patch.delattr(sys.modules[MODULE], "_r"),
        lambda patch: patch.setattr(sys.modules[MODULE], "_r", 7),
        lambda patch: patch.delitem(sys.modules, MODULE),
    ],
    ids=["no switch", "no generator", "another kind of generator", "no module"],
)
def test_trio_that_has_changed_its_private_names_is_refused_with_advice(monkeypatch, change):
    change(monkeypatch)
    with pytest.raises(RuntimeError, match=f"with trio {trio.__version__}, .*install an older"), open_memory_bank():
        pass
