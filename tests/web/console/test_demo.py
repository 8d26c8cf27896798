"""`bankd demo --web` as a process."""

import json
import re
import signal
import subprocess
import sys
from datetime import UTC, datetime, timedelta
from urllib.request import urlopen

import pytest

from bankd.cli.demo import marketplace
from tests.waiting import wait_until

pytestmark = [pytest.mark.processes, pytest.mark.tools]


@pytest.mark.nightly
def test_demo_serves_a_marketplace_that_goes_on():
    command = [sys.executable, "-m", "bankd", "demo", "--web", "--no-gateway"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as demo:
        try:
            url = re.search(r"http://\S+", demo.stdout.readline())[0]

            def read(path):
                with urlopen(url + path, timeout=60) as answer:
                    return answer.read().decode()

            assert "Card processor" in read("balance-sheet")
            assert "Unmapped" not in read("balance-sheet")
            [equity] = re.findall(r"^Equity,total,([^,]+)", read("balance-sheet.csv"), re.MULTILINE)
            assert float(equity) > 0
            oldest = json.loads(read("v1/transactions/marketplace"))
            assert datetime.now(UTC) - datetime.fromisoformat(oldest["time"]) > timedelta(days=90)
            first_live = marketplace.FIRST_ORDER + marketplace.PAST_DAYS * marketplace.ORDERS_A_DAY + 9
            wait_until("a new order is found", lambda: "with this id</h2>" in read(f"search?q=order-{first_live}"))
        finally:
            demo.send_signal(signal.SIGINT)
            demo.communicate(timeout=60)
    assert demo.returncode == 0
