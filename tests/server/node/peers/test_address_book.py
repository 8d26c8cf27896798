"""Where members are thought to be, and which word counts."""

import pytest

from bankd.core.versions import CLUSTER_VERSION_FLOOR
from bankd.server.node.peers.address_book import AddressBook
from bankd.types import Start
from bankd.wire.hello import Hello, PeerRole
from tests.server.node.peers.helpers import A, B, a_disk, new_known_peers, write

N2, N9 = "n2", "n9"


def a_book():
    return AddressBook({N2: "old:1"}, new_known_peers())


def test_configured_address_comes_before_one_known_by_gossip_alone():
    book = a_book()
    assert book.addresses_of(N2) == ("old:1",)
    book.record_advertised(N2, A, "new:1")
    assert book.addresses_of(N2) == ("old:1", "new:1")
    assert book.address_of(N2) == "old:1", "no node has found it at the new one yet"


def test_address_that_answered_last_comes_first():
    book = a_book()
    book.record_advertised(N2, A, "new:1")
    book.record_reached(N2, "new:1")
    assert book.addresses_of(N2) == ("new:1", "old:1")
    book.record_advertised(N2, A, "newer:1")
    assert book.addresses_of(N2) == ("new:1", "newer:1", "old:1")
    book.record_advertised(N2, A, "newest:1")
    assert book.addresses_of(N2) == ("new:1", "newest:1", "old:1")


@pytest.mark.parametrize(
    ("reached", "in_file", "expected"),
    [
        (["new:1"], "old:1", ("new:1", "old:1")),
        (["new:1"], "corrected:1", ("corrected:1", "new:1", "old:1")),
        (["new:1", "newer:1"], "old:1", ("newer:1", "old:1")),
        (["new:1", "old:1"], "old:1", ("old:1",)),
    ],
)
def test_address_that_answered_last_is_known_after_a_restart(reached, in_file, expected):
    disk = a_disk()
    before = AddressBook({N2: "old:1"}, new_known_peers(disk))
    before.set_members({N2: "old:1"}, {})
    before.known_peers.record_start(N2, Start(A, 1, 1))
    for address in reached:
        before.record_reached(N2, address)
        write(before.known_peers)
    disk.lose_power(lambda: False)
    after = AddressBook({N2: in_file}, new_known_peers(disk))
    after.set_members({N2: "old:1"}, {})
    assert after.addresses_of(N2) == expected


def test_older_configuration_does_not_displace_the_address_that_works():
    book = a_book()
    book.set_members({N2: "new:1"}, {})
    book.record_reached(N2, "new:1")
    assert book.set_members({N2: "old:1"}, {}) == [N2]
    assert book.addresses_of(N2) == ("new:1", "old:1")


def test_moved_node_passes_on_no_address_that_only_its_log_has():
    logged = {"n1": "old:1", "n2": "old:2", "n3": "old:3"}
    book = AddressBook(dict(logged), new_known_peers(), "n1", {"n1": "new:1", "n2": "new:2"})
    book.set_members(logged, {})
    assert [book.public_address_of(member) for member in logged] == ["new:1", "new:2", ""]
    book.record_reached("n3", "old:3")
    assert book.public_address_of("n3") == "old:3"


def test_another_data_directory_under_a_known_name_is_not_looked_for():  # G04, D09
    book = a_book()
    book.known_peers.record_start(N2, Start(A, 1, 1))
    book.record_advertised(N2, B, "elsewhere:1")
    assert book.addresses_of(N2) == ("old:1",)


def test_nodes_that_are_no_members_have_no_address():
    book = a_book()
    book.record_advertised(N9, 9, "n9:1")
    assert (book.address_of(N9), book.address_of(None), book.address_of("")) == ("", "", "")


def test_node_with_an_old_program_is_refused_for_that_unless_it_was_removed():
    book = a_book()
    book.set_members({N2: "n2:1"}, {N9: 9})
    ours = Hello(PeerRole.PEER, "main", 7, "n1", configuration_index=5, cluster_version=2)
    member = Hello(PeerRole.PEER, "main", 7, N2, A)
    removed = Hello(PeerRole.PEER, "main", 7, N9, 9, configuration_index=3)
    refusals = [book.check_hello(ours, theirs) for theirs in (member, removed)]
    assert [refusal and refusal.reason for refusal in refusals] == ["PROGRAM_TOO_OLD", "REMOVED"]


@pytest.mark.parametrize(
    ("added_index", "witness", "is_accepted"),
    [
        (10, ("n3", 0x33), True),
        (9, ("n3", 0x33), False),  # It may still be catching up.
        (0, ("n3", 0x33), False),
        (10, ("n3", 0x34), False),  # The witness has another directory itself.
        (10, ("n9", 0x99), False),  # The witness is no member.
    ],
)
def test_new_directory_needs_a_later_configuration_and_a_known_member_as_witness(
    added_index, witness, is_accepted
):  # D09
    book = AddressBook({}, new_known_peers())
    book.set_members({N2: "n2:1", "n3": "n3:1"}, {N2: A, "n3": 0x33})
    ours = Hello(PeerRole.PEER, "main", 7, "n1", 0x11, configuration_index=9)
    recovered = Hello(
        PeerRole.PEER,
        "main",
        7,
        N2,
        B,
        configuration_index=20,
        added_index=added_index,
        directory_ids=(B,),
        cluster_version_max=CLUSTER_VERSION_FLOOR,
    )
    assert book.check_hello(ours, recovered).reason == "NODE_ID_REUSED"
    book.check_hello(
        ours,
        Hello(
            PeerRole.PEER,
            "main",
            7,
            *witness,
            configuration_index=20,
            directory_ids=(B,),
            cluster_version_max=CLUSTER_VERSION_FLOOR,
        ),
    )
    assert (book.check_hello(ours, recovered) is None) is is_accepted
    assert (book.check_dialled(N2, ours, recovered) is None) is is_accepted
