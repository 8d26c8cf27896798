"""A worker in a process of its own, which ends with the test: TEMPORAL_ADDRESS TOKEN EU_ENDPOINTS US_ENDPOINTS."""

import asyncio
import sys
from threading import Thread

from temporalio.client import Client

from bankd.base.system.child import end_with_parent
from bankd.client import BankClient
from bankd.temporal import Clusters, Payments
from examples.several_clusters import PREFIXES


async def main(address, token, *endpoints):
    eu, us = (BankClient(some.split(","), token=token, timeout_s=2.0) for some in endpoints)
    async with eu, us:
        await Payments(await Client.connect(address), Clusters({"eu": eu, "us": us}, PREFIXES)).run_worker()


if __name__ == "__main__":
    Thread(target=end_with_parent, daemon=True).start()
    asyncio.run(main(*sys.argv[1:]))
