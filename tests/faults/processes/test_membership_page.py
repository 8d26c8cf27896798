"""docs/operate/nodes.md is played from its first command to the last, by real nodes: they say what the page says."""

import re
from functools import partial
from pathlib import Path

import pytest

from bankctl.errors import HINTS_BY_REASON
from bankd.base.config import load_config
from bankd.core.replica import refusals
from bankd.local import LocalCluster
from bankd.types import NodeId
from tests import ROOT
from tests.bankctl.harness import bankctl
from tests.base.terminal.terminals import left_on_screen
from tests.faults.processes.harness.clusters import SETTINGS
from tests.faults.processes.harness.pages import fits, lasting, typed
from tests.waiting import wait_for_line, wait_until

PAGE = (ROOT / "docs/operate/nodes.md").read_text()
READ_ONLY = ("bankctl cluster members",)  # asked until it is so: news takes a moment

pytestmark = pytest.mark.processes


@pytest.fixture
def cluster(tmp_path):
    with LocalCluster(tmp_path / "cluster", nodes=1, name="main", settings=SETTINGS) as cluster:
        cluster.start()
        yield cluster


class Terminal:
    """Runs the page's commands; nodes have the page's addresses in what it shows."""

    def __init__(self, cluster):
        self._cluster = cluster

    def run(self, command):
        match command.split():
            case ["bankctl", *words]:
                environ = {"BANKCTL_ENDPOINTS": ",".join(self._cluster.endpoints), "NO_COLOR": "1", "COLUMNS": "100"}
                ran = bankctl(*words, environ=environ, terminal=True)
                # While a change is carried through, how far it is depends on the machine.
                notes = ran.err if ran.exit or command in READ_ONLY else ""
                return self._shown(ran.out + left_on_screen(notes))
            case ["bankd", "serve", file]:
                node = self._cluster.join(NodeId(file.removesuffix(".toml")))
                return self._shown(wait_for_line(node, "waits_to_be_added"))
            case ["tail", "-n", "1", file]:
                node = self._cluster.nodes[NodeId(file.removesuffix(".log"))]
                node.wait()
                return self._shown(node.log_tail(1))
        raise AssertionError(f"say here how {command!r} is run")

    def says(self, command, said):
        return fits("\n".join(lasting(said)), "\n".join(lasting(self.run(command))))

    def _shown(self, text):
        for name, address in self._cluster.addresses.items():
            text = text.replace(address, f"10.0.0.{name[1:]}:7401")
        return text.splitlines()


@pytest.mark.nightly
@pytest.mark.tools
def test_every_command_of_the_page_says_what_is_there(cluster):
    terminal, commands = Terminal(cluster), list(typed(PAGE))
    assert len(commands) > 11
    for _, command, said in commands:
        if command in READ_ONLY:
            wait_until(f"{command} says {said}", partial(terminal.says, command, said))
        elif said:
            assert terminal.says(command, said), command
        else:
            terminal.run(command)
    assert terminal.says("tail -n 1 n3.log", ["error: REMOVED: this node was removed from the cluster ..."])
    assert terminal.says(
        "bankctl cluster add-node n9", ["waiting for n9 ...", "error: NODE_NOT_SEEN: ... (start it ...)"]
    )
    assert terminal.says("bankctl cluster replace-node n4 n2 --yes", ["error: VOTES_ALREADY: ... remove-node n4)"])


def test_configuration_of_a_new_node_is_valid(tmp_path):
    file = tmp_path / "n2.toml"
    file.write_text(re.search(r"^```toml\n(.*?)^```", PAGE, re.DOTALL | re.MULTILINE)[1])
    without_tls = {"BANKD_LISTEN__ALLOW_REMOTE_PLAINTEXT": "true", "BANKD_AUTH__REQUIRED": "false"}
    config = load_config(str(file), environ=without_tls).config
    assert config.cluster.join


def test_every_refusal_of_a_change_says_what_to_do():
    """The page promises it, and lists no refusals."""
    told = set(re.findall(r'_change_refused\(\s*"([A-Z_]+)"', Path(refusals.__file__).read_text()))
    assert len(told) > 7
    assert told | {"CHANGE_IN_PROGRESS", "PROGRAM_TOO_OLD"} <= set(HINTS_BY_REASON)
