"""The commands about nodes, against servers that play a cluster."""

import socket

import attrs
import pytest

from bankctl.cluster import status as commands
from bankd.base.cluster_view import checks_of, unfinished_change, view_of
from bankd.core.versions import CLUSTER_VERSION_NEWEST
from bankd.errors import Code, Exit, Refusal, Unavailable
from bankd.server.node.admission.resources import history_shortage
from bankd.status import MeshMember, NodeStatus, SecurityStatus, Shortage
from bankd.types import DirectoryId, LogIndex, NodeId, Term
from bankd.wire.methods import Method
from tests.bankctl.commands.asking import node
from tests.bankctl.harness import ask, bankctl
from tests.bankctl.statuses import MEMBERS
from tests.client.fake_server import FakeBank

pytestmark = pytest.mark.slow


def test_status_shows_the_whole_and_every_node(cluster):
    ran = ask(cluster, "cluster status", terminal=True)
    assert ran.exit is Exit.OK
    head, titles, *nodes = ran.lines
    assert head == "cluster main (7f3a9c20)  leader n1  term 1  commit 1  voters up 3/3  imbalance 0"
    assert titles.split() == ["NODE", "ADDRESS", "ROLE", "GOSSIP", "APPLIED", "BEHIND", "RTT", "FSYNC", "P99"]
    assert [line.split()[:3:2] for line in nodes] == [["n1", "leader"], ["n2", "follower"], ["n3", "follower"]]
    assert max(map(len, ran.lines)) <= 80


def test_status_in_json(cluster):
    status = ask(cluster, "cluster status -o json").json
    nodes = status.pop("nodes")
    assert status == {
        "cluster": "main",
        "cluster_id": "7f3a9c2055d1e804",
        "leader": "n1",
        "term": "1",
        "commit_index": "1",
        "voters": "3",
        "voters_reached": "3",
        "cluster_version": str(cluster[0].reads),
        "imbalance": "0",
    }
    assert nodes[1] == {
        "node": "n2",
        "cluster_version_max": str(cluster[1].reads),
        "address": cluster[1].address,
        "role": "follower",
        "voter": True,
        "gossip": "alive",
        "applied_index": "1",
        "behind": "0",
        "fsync_p99_us": "200",
        "version": nodes[1]["version"],
        "disk_bytes": "67108864",
        "snapshot_under_way": False,
        "log_base_index": "0",
        "log_bytes": "67108864",
        "snapshot_bytes": "0",
        "disk_free_bytes": "3221225472",
        "disk_nearly_full": False,
    }


def test_status_in_json_tells_of_the_newest_snapshot(cluster):
    assert ask(cluster, "snapshot trigger n2").exit is Exit.OK
    nodes = ask(cluster, "cluster status -o json").json["nodes"]
    size = str(cluster[1].snapshots[0].taken.size_bytes)
    assert [node.get("snapshot_index") for node in nodes] == [None, "1", None]
    assert (nodes[1]["snapshot_size_bytes"], nodes[1]["snapshot_bytes"]) == (size, size)
    assert nodes[1]["disk_bytes"] == str(67108864 + int(size))


@pytest.mark.parametrize(("columns", "more"), [("109", []), ("110", ["VERSION", "SNAPSHOT", "DISK"]), ("wide", [])])
def test_a_wide_terminal_has_room_for_snapshots_and_disk_use(cluster, columns, more):
    environ = {"BANKCTL_ENDPOINTS": cluster[0].address, "NO_COLOR": "1", "COLUMNS": columns}
    ran = bankctl("cluster", "status", environ=environ, terminal=True)
    assert ran.lines[1].split()[9:] == more
    assert ("64.0 MiB" in ran.out) is bool(more)


def test_a_node_that_is_refilled_is_shown_as_such_and_counts_in_no_quorum(cluster):
    cluster[2].refilling = "rot in its log"
    ran = ask(cluster, "cluster status")
    assert "voters up 2/3" in ran.lines[0]
    assert ran.lines[3].split("\t")[2] == "refilling"
    assert ran.err == "n3 does not vote until a leader has refilled it: rot in its log\n"
    assert ask(cluster, "cluster status -o json").json["nodes"][2]["refilling"] == "rot in its log"


def test_a_node_that_the_others_refuse_is_shown_as_such_and_counts_in_no_quorum(cluster):  # D09
    cluster[0].bank.outside["n3"] = why = "another incarnation: put back its directory"
    note = f"n3 is outside the cluster, and does not vote: {why}\n"
    ran = ask(cluster, "cluster status")
    assert "voters up 2/3" in ran.lines[0]
    assert (ran.lines[3].split("\t")[2], ran.err) == ("outside", note)
    shown = ask(cluster, "cluster status -o json").json["nodes"][2]
    assert (shown["role"], shown["voter"], shown["outside"]) == ("outside", True, why)
    assert (
        ask(cluster, "audit -o json").json["nodes"][2]["result"] == f"is outside the cluster, and does not vote: {why}"
    )


def test_status_names_each_data_directory_and_says_which_one_is_new(cluster):
    cluster[0].data_dir, cluster[1].data_dir = "/srv/bank/n1", "/root/data/n2"
    cluster[1].data_dir_is_new = True
    assert ask(cluster, "cluster status").err == (
        "n1 has its data in /srv/bank/n1\nn2 has its data in /root/data/n2 (created when the node started)\n"
    )
    nodes = ask(cluster, "cluster status -o json").json["nodes"]
    told = [(node.get("data_dir"), node.get("data_dir_is_new")) for node in nodes]
    assert told == [("/srv/bank/n1", False), ("/root/data/n2", True), (None, None)]


def test_a_node_that_applies_its_log_is_not_healthy_yet(cluster):
    """After a restart the next node must not be stopped before."""
    cluster[0].catches_up = True
    ran = ask(cluster, "cluster health")
    assert ran.exit is Exit.UNHEALTHY
    assert ran.lines[1] == "FAIL  n1        applies its log, and answers no calls yet (applied 1)"


def test_a_node_that_cannot_apply_its_log_after_a_start_names_the_file_that_it_lacks(cluster):
    cluster[0].catches_up, cluster[0].shortages = True, (history_shortage(["0-ab.rows"], refuses_writes=True),)
    assert ask(cluster, "cluster health").lines[1].startswith("FAIL  n1        cannot read hist/0-ab.rows: ")


def test_health_warns_of_what_a_node_runs_out_of_and_fails_when_it_refuses_writes(cluster):
    low = Shortage("memory", "has 300.0 MiB of memory left; below 200.0 MiB writes are refused", refuses_writes=False)
    cluster[0].shortages = (low,)
    ran = ask(cluster, "cluster health")
    assert ran.exit is Exit.OK
    assert ran.lines[1] == f"warn  n1        answers (leader, applied 1), but {low.text}"
    assert ask(cluster, "cluster status").err == f"n1 {low.text}\n"
    assert ask(cluster, "cluster status -o json").json["nodes"][0]["shortages"] == low.text
    short = Shortage(
        "memory", "has 100.0 MiB of memory left, less than a third of what it can get", refuses_writes=True
    )
    cluster[0].shortages = (short,)
    ran = ask(cluster, "cluster health")
    assert ran.exit is Exit.UNHEALTHY
    assert ran.lines[1] == f"FAIL  n1        {short.text}"


def test_a_node_that_does_not_answer_is_shown_as_such(cluster):
    cluster[2].stop()
    ran = ask(cluster, "cluster status")
    assert ran.exit is Exit.OK
    assert "voters up 2/3" in ran.lines[0]
    assert ran.lines[3].split("\t") == ["n3", cluster[2].address, "unreachable", "alive", "-", "-", "-", "-"]
    assert ran.err.startswith("n3 does not answer: ")
    assert "error" in ask(cluster, "cluster status -o json").json["nodes"][2]


def test_status_shows_a_membership_change_that_is_not_finished(cluster):  # R13
    cluster[0].bank.changing = {"n2": "leaving", "n3": "arriving"}
    ran = ask(cluster, "cluster status")
    assert ran.err == (
        "a membership change is not finished: n2 is leaving, n3 is arriving "
        "(to cancel it: bankctl cluster replace-node n3 n2)\n"
    )


def test_without_any_node_there_is_no_status(cluster):
    for server in cluster:
        server.stop()
    ran = ask(cluster, "cluster status --timeout 200ms")
    assert ran.exit is Exit.UNAVAILABLE
    assert ran.out == ""


def test_members_are_all_that_one_node_knows_by_gossip(cluster):
    ran = ask(cluster, "cluster members", terminal=True)
    assert ran.exit is Exit.OK
    titles, *nodes = ran.lines
    assert titles.split() == ["NODE", "ADDRESS", "STATE", "ROLE", "INCARNATION", "RTT", "HEARD", "LABELS"]
    assert nodes[1].split() == ["n2", cluster[1].address, "alive", "voter", "2", "0.4", "ms", "0.4", "s", "-"]
    assert max(map(len, ran.lines)) <= 80


def test_node_that_waits_to_be_added_is_listed_as_an_observer(cluster):
    labels = (("rack", "7"), ("zone", "a"))
    n4 = MeshMember(NodeId("n4"), "h4:1", "alive", "observer", DirectoryId(9), 1, 5000, 400, version="1", labels=labels)
    cluster[0].observers = (n4,)
    ran = ask(cluster, "cluster members")
    assert ran.lines[-1].split("\t") == ["n4", "h4:1", "alive", "observer", "1", "-", "0.4 s", "rack=7,zone=a"]
    assert ran.err == "n4 is not a member yet: to add it, run bankctl cluster add-node n4\n"
    assert ask(cluster, "cluster members -o json").json["members"][-1] == {
        "node": "n4",
        "address": "h4:1",
        "state": "alive",
        "role": "observer",
        "incarnation": "1",
        "last_heard_ms": "400",
        "labels": {"rack": "7", "zone": "a"},
        "version": "1",
        "since_ms": "5000",
        "identity": "0000000000000009",
        "applied_index": "0",
    }


def test_nothing_is_claimed_of_a_member_that_was_not_seen_yet(cluster):
    cluster[0].observers = (MeshMember(NodeId("n4"), "h4:1", "unseen", "voter", DirectoryId(0), 0, 5000, 5000),)
    member = ask(cluster, "cluster members -o json").json["members"][-1]
    assert member == {"node": "n4", "address": "h4:1", "state": "unseen", "role": "voter", "since_ms": "5000"}


def test_node_that_is_gone_for_long_was_heard_minutes_ago(cluster):
    for number, (heard_ms, told) in enumerate(((119_900, "119.9 s"), (120_000, "2 min"), (3_599_999, "59 min"))):
        gone = MeshMember(NodeId(f"n{4 + number}"), "h:1", "dead", "voter", DirectoryId(9), 1, heard_ms, heard_ms)
        cluster[0].observers = (gone,)
        assert ask(cluster, "cluster members").lines[-1].split("\t")[6] == told


def test_leadership_moves_to_the_node_named(cluster):
    assert ask(cluster, "cluster transfer-leader n3 -o json").out == '{"leader":"n3","term":"2"}\n'
    assert ask(cluster, "cluster status -o json").json["leader"] == "n3"


def test_version_of_the_cluster_is_raised_once_every_node_reads_the_new_one(cluster):
    old, new = CLUSTER_VERSION_NEWEST, CLUSTER_VERSION_NEWEST + 1
    for server in cluster[:2]:
        server.reads = new
    shown = ask(cluster, "cluster status -o json")
    assert shown.json["cluster_version"] == str(old)
    assert [int(node["cluster_version_max"]) for node in shown.json["nodes"]] == [new, new, old]
    assert (
        f"n3 must run a newer bankd before the cluster version can be raised from {old} to {new}"
        in ask(cluster, "cluster status").err
    )
    refused = ask(cluster, "cluster upgrade")
    assert refused.exit is Exit.UNAVAILABLE
    assert refused.err.startswith("error: PROGRAM_TOO_OLD: the bankd release on n3 ")
    assert "start it with a newer bankd" in refused.err
    assert Method.UPGRADE_CLUSTER not in [method for method, _ in cluster[0].requests]
    cluster[2].reads = new
    assert "run bankctl cluster upgrade" in ask(cluster, "cluster status").err
    assert ask(cluster, "cluster upgrade -o json").out == f'{{"cluster_version":"{new}","index":"9"}}\n'
    assert ask(cluster, "cluster status").err == ""
    assert f"ok    version   of the cluster is {new}" in ask(cluster, "cluster health").lines


def test_a_healthy_cluster_ends_with_ok(cluster):
    ran = ask(cluster, "cluster health")
    assert ran.exit is Exit.OK
    assert ran.lines[0] == "cluster main is healthy"
    assert all(line.startswith("ok ") for line in ran.lines[1:])
    assert ask(cluster, "cluster health -o json").json["healthy"] is True


def test_silent_address_does_not_hide_a_member_that_the_url_lacks(cluster):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        endpoints = f"{cluster[0].address},127.0.0.1:{silent.getsockname()[1]}"
        assert bankctl("--endpoints", endpoints, "cluster", "status", "-o", "json").json["voters_reached"] == "3"


def test_a_silent_node_is_not_healthy(cluster):
    cluster[2].stop()
    ran = ask(cluster, "cluster health -o json")
    assert ran.exit is Exit.UNHEALTHY
    assert [check["check"] for check in ran.json["checks"] if not check["ok"]] == ["n3"]


def test_health_waits_until_all_is_well(cluster, monkeypatch):
    """Each pause brings the cluster a step forward."""
    cluster[1].refilling = cluster[2].refilling = "a lost disk"
    steps = [cluster[1], cluster[2]]
    monkeypatch.setattr(commands, "sleep", lambda _: setattr(steps.pop(0), "refilling", ""))
    ran = ask(cluster, "cluster health --wait")
    assert (ran.exit, steps) == (Exit.OK, [])
    assert ran.lines[0] == "cluster main is healthy"
    assert ran.err == "waiting for: n2, n3\nwaiting for: n3\n"


def test_health_tells_what_is_wrong_when_the_time_to_wait_is_up(cluster):
    cluster[2].stop()
    ran = ask(cluster, "cluster health --wait --timeout 450ms")
    assert ran.exit is Exit.UNHEALTHY
    assert ran.lines[3].startswith("FAIL  n3        does not answer")
    assert ran.err == "waiting for: n3\n" or not ran.err  # on a machine that stalls, the first look is the last


def test_from_outside_a_container_network_commands_use_the_endpoint_given(cluster):
    bank, published = cluster[0].bank, cluster[0].address
    bank.addresses |= {"n1": "127.0.0.1:1", "n2": "127.0.0.1:2"}
    status = ask(cluster, "cluster status")
    assert status.exit is Exit.OK
    assert [line.split("\t")[:3] for line in status.lines[1:]] == [
        ["n1", "127.0.0.1:1", "leader"],
        ["n2", "127.0.0.1:2", "unreachable"],
        ["n3", cluster[2].address, "follower"],
    ]
    assert status.err.splitlines() == [
        f"n1 answers at {published}; its own address, 127.0.0.1:1, cannot be reached from here",
        "n2 cannot be reached from here, but other nodes reach it: 127.0.0.1:2: connection refused",
    ]
    assert "voters up 3/3" in status.lines[0]
    health = ask(cluster, "cluster health")
    assert health.exit is Exit.UNHEALTHY
    assert [line.split()[1] for line in health.lines[1:] if line.startswith("FAIL")] == ["n2"]
    audit = ask(cluster, "audit -o json")
    assert audit.exit is Exit.UNHEALTHY
    assert [node["result"][:15] for node in audit.json["nodes"]] == ["ok", "cannot be reach", "ok"]
    assert ask(cluster, "snapshot trigger n1").exit is Exit.OK


def test_an_audit_passes_when_sum_and_states_agree(cluster):
    ran = ask(cluster, "audit")
    assert ran.exit is Exit.OK
    assert ran.lines[0] == "audit of main at index 1: 3 of 3 nodes add up to 0 and agree: PASS"


def test_audit_in_json(cluster):
    audit = ask(cluster, "audit -o json").json
    assert {key: audit[key] for key in ("passed", "cluster", "index")} == {
        "passed": True,
        "cluster": "main",
        "index": "1",
    }
    assert audit["nodes"][0] == {
        "node": "n1",
        "address": cluster[0].address,
        "digest": cluster[0].bank.ledger.digest.hex(),
        "imbalance": "0",
        "result": "ok",
    }


def test_an_audit_that_misses_a_node_does_not_pass(cluster):
    cluster[1].stop()
    ran = ask(cluster, "audit -o json")
    assert ran.exit is Exit.UNHEALTHY
    assert ran.json["passed"] is False
    assert ran.json["nodes"][1]["result"].startswith("does not answer")


def test_an_audit_finds_the_node_whose_state_differs(cluster):
    other = FakeBank(addresses=cluster[0].bank.addresses)
    other.open_account("acct1", 1251)
    cluster[2].bank = other
    ran = ask(cluster, "audit -o json")
    assert ran.exit is Exit.UNHEALTHY
    assert [node["result"] for node in ran.json["nodes"]] == ["ok", "ok", "its state differs"]


# What health concludes, by table

GONE = Unavailable(Refusal(Code.UNAVAILABLE, "NO_ENDPOINT", "refused", retryable=True))


HEALTHY = [node(1), node(2), node(3)]


@pytest.mark.parametrize(
    ("answers", "faults"),
    [
        (HEALTHY, []),
        ([node(1), node(2), node(3, applied_index=LogIndex(9), digest=b"old")], []),
        ([node(1), node(2), ("h3:1", GONE)], ["n3: does not answer, last seen 3.2 s ago: refused"]),
        ([node(1), node(2), node(3, digest=b"evil")], ["state: differs at index 10: n2, n3"]),
        ([node(1), node(2, imbalance=-5), node(3)], ["sum: of all balances is -0.05"]),
        (
            [node(1), node(2), node(3, refilling="an older copy was put back")],
            ["n3: does not vote until a leader has refilled it: an older copy was put back"],
        ),
        (
            [
                node(1, members=(*MEMBERS[:2], attrs.evolve(MEMBERS[2], outside="it was wiped"))),
                node(2),
                node(3, role="pre_candidate", term=Term(1), leader_id=None),
            ],
            ["n3: is outside the cluster, and does not vote: it was wiped"],
        ),
        (
            [node(1, role="follower", leader_id=None), node(2, leader_id=None), node(3, leader_id=None)],
            ["leader: none (term 7)"],
        ),
        ([node(1), node(2, leader_id=NodeId("n3")), node(3)], ["leader: n1 leads term 7, but not according to n2"]),
        ([node(1), node(2, term=Term(8)), node(3)], ["leader: n1 leads term 7, but not according to n2"]),
    ],
)
def test_health_names_what_is_not_as_it_should_be(answers, faults):
    def told(check):
        return f"{check.name}: {check.detail}"

    assert [told(check) for check in checks_of(view_of(answers)) if not check.good] == faults


@pytest.mark.parametrize(
    ("changes", "words"),
    [
        (["", "", ""], ""),
        (
            ["", "", "arriving"],
            "; n3 has written 7 of 10 entries (to cancel it: bankctl cluster remove-node n3)",
        ),
        (["", "leaving", ""], " (to cancel it: bankctl cluster add-node n2)"),
        (["", "leaving", "leaving"], "n2 is leaving, n3 is leaving"),
    ],
)
def test_unfinished_change_is_shown_with_the_command_that_cancels_it(changes, words):  # R13
    members = tuple(
        attrs.evolve(member, change=change, match_index=LogIndex(7))
        for member, change in zip(MEMBERS, changes, strict=True)
    )
    _, leader = node(1, members=members)
    assert isinstance(leader, NodeStatus)
    assert unfinished_change(leader).endswith(words)
    assert bool(unfinished_change(leader)) == bool(words)


def test_members_that_were_not_asked_are_not_healthy():
    view = view_of([node(2)])
    assert [(one.name, one.status is None) for one in view.nodes] == [("n1", True), ("n2", False), ("n3", True)]
    assert [check.name for check in checks_of(view) if not check.good] == ["n1", "n3", "leader"]


def test_leader_that_is_not_reached_from_here_is_known_by_a_follower_that_is_connected_to_it():
    reached_by_others, gone = (
        (attrs.evolve(MEMBERS[0], connected=connected), *MEMBERS[1:]) for connected in (True, False)
    )
    assert view_of([("h1:1", GONE), node(2, members=reached_by_others)]).leader_id == "n1"
    assert view_of([("h1:1", GONE), node(2, members=gone)]).leader_id is None


def test_the_leader_of_the_highest_term_speaks():
    old, new = node(1, term=Term(6)), node(2, role="leader", leader_id=NodeId("n2"))
    leader = view_of([old, new, node(3)]).leader
    assert leader is not None
    assert leader.node_id == "n2"


def test_waiting_node_is_named_behind_a_dead_endpoint():
    waiting = Unavailable(attrs.evolve(GONE.refusal, reason="WAITS_TO_JOIN", message="n2 has no data"))
    with pytest.raises(Unavailable, match="n2 has no data"):
        view_of([("h1:1", GONE), ("h2:1", waiting)])


@pytest.mark.parametrize("voters", [1, 2, 3])
def test_health_warns_at_two_voters(voters):
    members = node(1)[1].members[:voters]
    checks = checks_of(view_of([node(number + 1, members=members) for number in range(voters)]))
    assert [(check.good, check.warns) for check in checks if check.name == "voters"] == [(True, True)] * (voters == 2)


@pytest.mark.parametrize(("left_s", "code"), [(1.0, Exit.UNHEALTHY), (9.0, Exit.UNAVAILABLE)])
def test_health_ends_with_its_last_diagnosis_unless_the_nodes_have_really_gone(cluster, monkeypatch, left_s, code):
    def pause(seconds):
        times_left.pop(0)
        monkeypatch.setattr(commands, "ask_nodes", lambda context: view_of([("h1:1", GONE)]))

    times_left, cluster[2].refilling = [10.0, left_s, 0.1], "a lost disk"
    monkeypatch.setattr(commands, "sleep", pause)
    monkeypatch.setattr(commands.CommandContext, "has_time", lambda context, seconds: seconds < times_left[0])
    ran = ask(cluster, "cluster health --wait")
    assert (ran.exit, "FAIL  n3" in ran.out) == (code, code is Exit.UNHEALTHY)


def test_a_view_without_any_answer_is_the_first_error():
    with pytest.raises(Unavailable):
        view_of([("h1:1", GONE)])


@pytest.mark.parametrize(
    ("callers", "warning"),
    [
        (["aa", "aa", "aa"], None),
        (["", "", ""], None),
        (["aa", "bb", "aa"], "differ between n1/n3 and n2, so a revoked token may still work: copy the newest"),
        (["aa", "aa", "aa, outdated"], "n3 could not load auth.tokens, so a revoked token may still work"),
    ],
    ids=["the same", "no file", "different", "not loaded"],
)
def test_health_reports_if_a_revoked_token_may_still_work(cluster, callers, warning):
    for server, said in zip(cluster, callers, strict=True):
        server.security = SecurityStatus("require", "required", False, (), 0, said[:2], "outdated" in said)
    ran = ask(cluster, "cluster health")
    lines = [line for line in ran.lines if line.split()[1] == "callers"]
    verdict, code = ("FAIL", Exit.UNHEALTHY) if "aa, outdated" in callers else ("warn", Exit.OK)
    assert ran.exit is code
    assert [line.startswith(f"{verdict}  callers   {warning}") for line in lines] == ([True] if warning else [])


@pytest.mark.parametrize(("cas", "warns"), [("aaa", False), ("aba", True), ("aa ", False)])
def test_health_warns_if_the_nodes_trust_different_cas(cluster, cas, warns):
    for server, fingerprint in zip(cluster, cas, strict=True):
        server.security = SecurityStatus("require", "required", False, (), 0, cas=fingerprint.strip())
    ran = ask(cluster, "cluster health")
    assert (ran.exit, "warn  certs     the CAs differ between n1/n3 and n2" in ran.out) == (Exit.OK, warns)


def test_plain_text_and_callers_without_tokens_are_reported(cluster):
    """An operator looks here before each step that makes the cluster safer."""
    ours = SecurityStatus("accept", "waiting", True, (NodeId("n2"), NodeId("n3")), 1)
    cluster[0].security = ours
    cluster[1].security = attrs.evolve(ours, tls_mode="dial", auth="required", plaintext_peers=(), plaintext_clients=2)
    ran = ask(cluster, "cluster health")
    assert ran.exit is Exit.OK
    assert [line for line in ran.lines if line.split()[1] in ("plain", "tls", "auth")] == [
        "warn  plain     n1, n2 take plain text from other machines (listen.allow_remote_plaintext): "
        "it can be read and changed on its way",
        "ok    tls       connections in plain text: n1 with n2, n3, 1 client; n2 with 2 clients",
        "warn  auth      n1 lets clients without a token do everything: "
        "auth.required takes effect only after bankctl cluster upgrade, or with a newer bankd",
    ]
    cluster[1].security = attrs.evolve(ours, auth="off")
    assert "n2 lets clients without a token do everything: auth.tokens is not set" in ask(cluster, "cluster health").out
    told = ask(cluster, "cluster status").err
    assert "plain text from other machines" in told
    assert "clients without a token" in told
    warnings = [check.get("warning") for check in ask(cluster, "cluster health -o json").json["checks"]]
    assert warnings.count(True) == 2
    [n1, *_] = ask(cluster, "cluster status -o json").json["nodes"]
    assert (n1["tls_mode"], n1["auth"], n1["plaintext_peers"], n1["plaintext_clients"]) == (
        "accept",
        "waiting",
        "n2,n3",
        "1",
    )


@pytest.mark.parametrize(
    ("mode", "expected"),
    [
        ("off", []),
        (
            "dial",
            [
                'ok    tls       no connection is in plain text; tls.mode can be "require" '
                '(now n1 "dial", n2 "dial", n3 "dial")'
            ],
        ),
        ("require", ["ok    tls       is required on all nodes that answer"]),
    ],
)
def test_encrypted_cluster_says_what_is_left_to_do(cluster, mode, expected):
    for server in cluster:
        server.security = SecurityStatus(mode, "off", False, (), 0)
    ran = ask(cluster, "cluster health")
    assert [line for line in ran.lines if line.split()[1] in ("plain", "tls", "auth")] == expected
