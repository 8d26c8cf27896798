"""The examples of docs/guide/embedded.md, run in their order as a reader would, at free ports."""

import re
import shlex
import subprocess
import sys
from contextlib import ExitStack

import pytest

from bankd.cli.main import main
from bankd.embedded import open_bank
from bankd.errors import CannotEmbed, Exit
from bankd.local import free_ports
from tests import ROOT
from tests.bankctl.harness import bankctl

PAGE = (ROOT / "docs/guide/embedded.md").read_text()


class Reader:
    """Types the examples. `servers` has the processes that run in the background, by their folder."""

    def __init__(self, stack, capsys):
        self.addresses = {
            port: f"127.0.0.1:{free}" for port, free in zip((7401, 7411, 7421), free_ports(3), strict=True)
        }
        self.servers = {}
        self._stack, self._capsys, self._names = stack, capsys, {}

    def follow(self, text):
        text = re.sub(r"127\.0\.0\.1:(\d+)", lambda found: self.addresses[int(found[1])], text)
        for language, block in re.findall(r"^```(\w+)\n(.*?)^```", text, re.DOTALL | re.MULTILINE):
            if language == "python":
                exec(block, self._names)
                assert self._capsys.readouterr().out.splitlines() == re.findall(r"print\(.*\)  # (.*)", block)
            elif language != "ini":  # the settings of uWSGI
                for line in block.replace("\\\n", "").splitlines():
                    self.type(*shlex.split(line))

    def type(self, program, *words):
        if program == "bankctl":
            ran = bankctl(*words, environ={"BANKCTL_ENDPOINTS": self.addresses[7401]})
            assert ran.exit is Exit.OK, ran.err
        elif words[-1] == "&":
            self.serve(*words[1:-1])
        else:
            subprocess.run([*([sys.executable, "-m"] if program == "bankd" else []), program, *words], check=True)

    def serve(self, folder, *flags):
        """Like a shell, this does not wait. A flag replaces the default address, and those of the page win over it."""
        flags = ["--set", f"listen.address={self.addresses[7401]}", *flags]
        server = self._stack.enter_context(subprocess.Popen([sys.executable, "-m", "bankd", "serve", folder, *flags]))
        self._stack.callback(server.kill)
        self.servers[folder] = server


@pytest.fixture
def reader(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    with ExitStack() as stack:
        yield Reader(stack, capsys)


def test_python_of_the_page_prints_what_its_comments_say(reader):
    before_commands = PAGE.partition("```sh")[0]
    assert before_commands.count("```python") == 2
    reader.follow(before_commands)


@pytest.mark.slow
def test_first_example_pays_once_if_it_runs_twice(reader):
    for _ in range(2):
        reader.follow(PAGE.partition("\n## ")[0])
    with open_bank("my-bank") as bank:
        assert bank.get_balance("bob").balance == 30_00


@pytest.mark.nightly
@pytest.mark.tools
@pytest.mark.processes
def test_bank_grows_from_a_folder_to_three_nodes_with_its_money_intact(reader):
    # A new folder notes its address, and other nodes dial that. It must not be the default, which may be in use here.
    # It is not the later address either, so that the node has moved, as it does when it is served on a network.
    open_bank("my-bank", listen=f"127.0.0.1:{free_ports(1)[0]}").close()
    reader.follow(PAGE)
    assert main(["restore", "bank.snap", "copy"]) == 0
    with open_bank("copy") as restored:
        before = list(restored.iter_transfers())
    assert [transfer.amount for transfer in before[-3:]] == [30_00, 5_00, 5_00]

    reader.servers["my-bank"].kill()
    reader.servers["my-bank"].wait()
    with pytest.raises(CannotEmbed, match="open the cluster by its URL"):
        open_bank("my-bank")
    with open_bank(f"bank://{','.join(reader.addresses.values())}?timeout=30s") as bank:
        assert list(bank.iter_transfers()) == before
        assert bank.transfer("ann", "bob", 5_00, tx_id=before[-1].tx_id).repeated
        bank.transfer("ann", "bob", 1_00)

        reader.serve("my-bank")
        reader.servers["n2"].kill()
        bank.transfer("ann", "bob", 1_00)  # This needs the vote of the first node again.
        assert {account.account: account.balance for account in bank.iter_accounts()} == {"ann": 68_00, "bob": 32_00}
