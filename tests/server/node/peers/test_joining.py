"""What a node that is to join says while it waits for a seed."""

import attrs
import pytest
import trio

from bankd.base.config.settings import ClusterSection
from bankd.server.node.io.environment import system_environment
from bankd.server.node.peers.joining import wait_admission
from bankd.server.process.logging_setup import REPEATED_EVERY_S
from bankd.testing.in_process.world import Settings, config_of


@pytest.mark.slow
async def test_seed_that_does_not_answer_is_logged_every_ten_minutes(autojump_clock, caplog):
    async def refuse(address):
        raise ConnectionRefusedError(address)

    config = attrs.evolve(config_of("n4", Settings()), cluster=ClusterSection(name="main", join=("n1:1", "n2:1")))
    with trio.move_on_after(REPEATED_EVERY_S * 1.5):
        await wait_admission(config, attrs.evolve(system_environment(), connect=refuse), trio.Event())
    told = [message for message in caplog.messages if message.startswith("seed_unreachable")]
    assert len(told) == 4
    assert all("again=" in line for line in told[2:])
