"""The cluster that the pages for operators show."""

import attrs

from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.status import MemberStatus
from bankd.types import ClusterId, DirectoryId, LogIndex, NodeId, Start, Term
from bankd.wire.hello import Hello, PeerRole, check_hello
from tests.bankctl.statuses import node_status
from tests.recovery.configs import MEMBERS


def cluster(*, wiped):
    """Three nodes that n1 leads; n3 may have lost its directory."""
    n1, n2, n3 = (MemberStatus(NodeId(name), where, True, mesh_state="alive") for name, where in MEMBERS.items())
    if wiped:
        n3 = attrs.evolve(n3, outside=another_directory("n3"), mesh_state="dead")
    members = (n1, attrs.evolve(n2, rtt_us=400), n3)
    index = LogIndex(4182)
    leader = node_status(
        "n1",
        cluster_id=ClusterId(0x7F3A9C2055D1E804),
        last_index=index,
        commit_index=index,
        applied_index=index,
        accounts=2,
        transfers=9,
        fsync_p99_us=200,
        members=members,
        data_dir="/srv/bank/n1",
        cluster_version=CLUSTER_VERSION_NEWEST,
        cluster_version_max=CLUSTER_VERSION_NEWEST,
    )
    followers = [
        attrs.evolve(leader, node_id=NodeId(name), role="follower", data_dir=f"/srv/bank/{name}")
        for name in ("n2", "n3")
    ]
    if wiped:
        followers[1] = attrs.evolve(
            followers[1], applied_index=LogIndex(1), term=Term(1), leader_id=None, data_dir_is_new=True
        )
    return [leader, *followers]


def another_directory(node_id):
    """What its peers say of a node whose directory is not the one that they knew."""
    ours = Hello(PeerRole.PEER, "main", ClusterId(1), NodeId("n1"))
    theirs = attrs.evolve(ours, node_id=NodeId(node_id), directory_id=DirectoryId(0x91D02B6CE07F5A38))
    refusal = check_hello(ours, theirs, known=Start(DirectoryId(0x0C35E1F2A94B7D66)))
    assert refusal is not None
    return refusal.message
