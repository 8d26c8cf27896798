"""Real nodes, shippers and a store go through faults. Each moment in the archive is one that the bank had."""

import signal

import pytest

from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.errors import Exit
from bankd.local import LocalCluster
from bankd.storage.archive.extract import extracting
from bankd.storage.archive.location import open_catalog
from bankd.storage.archive.timelines import Target
from tests.bankctl.harness import bankctl
from tests.faults.processes.harness.clusters import N1, N2, N3, SETTINGS, make_leader, wait_other_leader
from tests.project.compatibility.program import release_0_12_0 as release_0_12_0
from tests.shipper.harness import open_accounts, pay, paying, shipping, wait_shipped
from tests.waiting import GIVE_UP_S, wait_for_line, wait_until

pytestmark = [pytest.mark.processes, pytest.mark.faults]

OFTEN = "--interval=300ms"


class Moments:
    """Samples of the bank's digests. They are taken on the way, because a node that restarts forgets them."""

    def __init__(self, bank, archive):
        self._bank, self._archive, self._digests = bank, archive, {}

    def sample(self):
        """Make a payment, and wait until it is shipped."""
        index = pay(self._bank)
        self._digests[index] = self._bank.cluster.digest(index).digest
        wait_shipped(self._archive, index)

    def compare(self):
        [offered] = bankctl("backup", "list", self._archive, "-o", "json").json["timelines"]
        assert bankctl("backup", "check", self._archive, "--replay").exit == Exit.OK
        assert int(offered["first_index"]) <= min(self._digests)
        with open_catalog(self._archive) as catalog:
            for index, digest in self._digests.items():
                with extracting(catalog, Target(index=index)) as extracted:
                    assert (extracted.reached.index, extracted.reached.digest) == (index, digest)


@pytest.mark.nightly
def test_one_timeline_outlasts_faults_of_the_store_of_two_shippers_and_of_leaders(tmp_path, on_s3, proxy):
    with (
        LocalCluster(tmp_path, settings=SETTINGS) as cluster,
        shipping(cluster, on_s3, OFTEN, name="first", environment=proxy.environment) as first,
        shipping(cluster, on_s3, OFTEN, name="second", environment=proxy.environment) as second,
        cluster.client(timeout_s=GIVE_UP_S) as bank,
    ):
        cluster.start()
        open_accounts(bank)
        moments = Moments(bank, on_s3)
        with paying(cluster.client()):
            wait_shipped(on_s3, pay(bank))
            for shipper in first, second:
                wait_for_line(shipper, "shipping to timeline 1")
            proxy.next_puts += ["answer lost", "fails", None, "answer lost", None, "hangs"]
            wait_until("a put hangs", lambda: not proxy.next_puts)
            moments.sample()
            proxy.released.set()

            first.send(signal.SIGSTOP)
            moments.sample()
            second.kill()
            first.send(signal.SIGCONT)
            moments.sample()

            cluster.nodes[frozen := cluster.wait_leader()].send(signal.SIGSTOP)
            wait_other_leader(cluster, frozen)
            moments.sample()
            cluster.nodes[frozen].send(signal.SIGCONT)

            cluster.join("n4")
            cluster.nodes[killed := cluster.wait_leader()].kill()
            moments.sample()
            bank.cluster.replace_node(killed, "n4")
            make_leader(bank, "n4")
            moments.sample()
        first.kill()
        moments.compare()


@pytest.mark.nightly
def test_shipping_outlasts_an_upgrade(tmp_path, in_folder, release_0_12_0):
    def upgrade(name):
        node = cluster.nodes[name]
        assert node.terminate() == Exit.OK
        node.prefix = ()
        node.start()
        cluster.wait_ready(name)

    with LocalCluster(tmp_path, settings=SETTINGS) as cluster, cluster.client(timeout_s=GIVE_UP_S) as bank:
        for node in cluster.nodes.values():
            node.prefix = release_0_12_0.prefix
        cluster.start()
        open_accounts(bank)
        make_leader(bank, N1)
        moments = Moments(bank, in_folder)
        with shipping(cluster, in_folder, OFTEN), paying(cluster.client()):
            upgrade(N3)
            wait_shipped(in_folder, pay(bank))
            for name in N2, N1:
                moments.sample()
                upgrade(name)
            assert bank.cluster.upgrade().version == CLUSTER_VERSION_NEWEST
            bank.waterfall("ann", ["bob"], 1, up_to=True)
            moments.sample()
        moments.compare()
