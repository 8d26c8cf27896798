"""A real node stays within its memory limit, whatever the size of its rows, and starts again under that limit."""

import string
import time
from pathlib import Path
from random import Random

import pytest

from bankd.client import NO_FLOOR, TransferRequest
from bankd.core.ledger.spilled import FILE_ROWS
from bankd.local import LocalCluster
from bankd.server.node.memory_needs import LARGEST_ROWS_MEMORY_BYTES
from bankd.types import ID_BYTES_MAX, LABELS_BYTES_MAX, LABELS_MAX, MEMO_BYTES_MAX, REFERENCE_BYTES_MAX
from tests.faults.processes.harness.clusters import N1
from tests.waiting import GIVE_UP_S, whole_log

pytestmark = [pytest.mark.processes, pytest.mark.faults]

MIB = 1 << 20
BATCH = 2000
TO_LETTERS = ((string.ascii_letters + string.digits + "-_.:;!$%&()*+/<>?[]^{|}~") * 3).encode()[:256]


def resident_bytes(node, field):
    return int(Path(f"/proc/{node.pid}/status").read_text().split(f"{field}:")[1].split()[0]) * 1024


def limited(folder, memory_bytes):
    return LocalCluster(folder, nodes=1, settings={"limits": f'memory = "{memory_bytes // MIB}MiB"'})


def cart(random):
    order, customer, charge = (random.randbytes(18).hex() for _ in range(3))
    memo = f"Order {order}: thank you for shopping with us. ".ljust(250, ".")
    labels = {"customer": customer, "charge": charge, "channel": "web-checkout", "campaign": "winter-sale"}
    return TransferRequest("cards", "shop", 1, tx_id=order, memo=memo, reference=f"order-{order}", labels=labels)


def largest(random):
    """Random texts do not compress, and with an emoji each character of a Python string takes four bytes."""

    def text(size):
        return "😀" + random.randbytes(size - 4).translate(TO_LETTERS).decode()

    labels = {key: text(LABELS_BYTES_MAX // LABELS_MAX - 1) for key in string.ascii_lowercase[:LABELS_MAX]}
    tx_id = random.randbytes(ID_BYTES_MAX).hex()[: ID_BYTES_MAX - len("#1000")]
    memo, reference = text(MEMO_BYTES_MAX), text(REFERENCE_BYTES_MAX)
    return TransferRequest("cards", "shop", 1, tx_id=tx_id, memo=memo, reference=reference, labels=labels)


def start(cluster):
    cluster.start()
    with cluster.client(timeout_s=GIVE_UP_S) as client:
        client.create_account("cards", floor=NO_FLOOR)
        client.create_account("shop")
    return cluster.nodes[N1]


def pay(cluster, make_row, count, random):
    with cluster.client(timeout_s=GIVE_UP_S) as client:
        for _ in range(count // BATCH):
            assert all(client.transfer_many([make_row(random) for _ in range(BATCH)]))


def restart(cluster):
    """Kill the node, start it again, and return the shop's balance."""
    cluster.nodes[N1].kill()
    cluster.start()
    with cluster.client(timeout_s=GIVE_UP_S) as client:
        return client.get_balance("shop").balance


def test_a_start_needs_no_memory_for_a_whole_segment_of_the_log(tmp_path):  # K13
    with limited(tmp_path, 160 * MIB) as cluster:
        node = start(cluster)
        random, paid = Random(0), 0
        # The log gets short segments until a whole one is preallocated.
        while max(file.stat().st_size for file in tmp_path.glob("**/*.wal")) < 64 * MIB:
            pay(cluster, cart, BATCH, random)
            paid += BATCH
            time.sleep(0.5)
        running = resident_bytes(node, "VmRSS")
        assert restart(cluster) == paid
        assert resident_bytes(node, "VmHWM") < running + 20 * MIB


@pytest.mark.nightly
@pytest.mark.timeout(1200)
@pytest.mark.parametrize(("make_row", "memory_bytes"), [(cart, 512 * MIB), (largest, LARGEST_ROWS_MEMORY_BYTES)])
def test_a_node_takes_large_rows_beyond_two_history_files_within_its_limit(tmp_path, make_row, memory_bytes):  # B1
    count = (2 * FILE_ROWS // BATCH + 20) * BATCH
    with limited(tmp_path, memory_bytes) as cluster:
        node = start(cluster)
        pay(cluster, make_row, count, Random(0))
        assert resident_bytes(node, "VmHWM") < memory_bytes
        assert restart(cluster) == count
        assert resident_bytes(node, "VmHWM") < memory_bytes
        node.kill()
        assert "memory_space enough=False" not in whole_log(node)
