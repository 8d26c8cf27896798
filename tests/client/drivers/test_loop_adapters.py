"""A client finds the event loop that it runs in."""

import subprocess
import sys

import pytest

WHILE_TRIO_IS_IMPORTED = """
import asyncio, sys, threading
from bankd.client.drivers.loop_adapters import running_loop

async def main():
    assert "trio" not in sys.modules
    threading.Thread(target=__import__, args=["trio"]).start()
    while "trio" not in sys.modules:
        await asyncio.sleep(0)
    running_loop()

asyncio.run(main())
"""


@pytest.mark.slow
def test_the_loop_of_asyncio_is_found_while_another_thread_imports_trio():
    done = subprocess.run([sys.executable, "-c", WHILE_TRIO_IS_IMPORTED], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
