"""Three machines and the reader's own, for pages that tell what to type where.

Each has a home and a network of its own, the same disk and the same programs. `ssh` is a stand-in that runs a command
on one of the three.
"""

import os
import signal
import subprocess
from contextlib import suppress
from tempfile import TemporaryFile

from tests.faults.processes.harness.clusters import NODES
from tests.faults.processes.installing import install
from tests.project.compatibility.program import TODAY
from tests.waiting import GIVE_UP_S

SSH = """\
#!/bin/sh
node=n${{1##*.}}
shift
cd {homes}/$node && HOME={homes}/$node exec nsenter --net=/run/netns/{prefix}-$node sh -c "$*"
"""


class Machines:
    def __init__(self, directory, network):
        self.network = network
        self._homes = directory / "homes"
        self._bin = install(TODAY, directory / "bin")
        self.write_program(self._bin / "ssh", SSH.format(homes=self._homes, prefix=network.prefix))
        self._groups = []  # of processes, one for each command
        self.variables = {}  # of the reader's shell
        self.words = {"10.0.0.": f"{network.subnet}."}  # here, by those of the page
        for machine in ("", *NODES):
            self.home(machine).mkdir(parents=True)

    @staticmethod
    def write_program(path, text):
        path.write_text(text)
        path.chmod(0o755)

    @property
    def endpoints(self):
        return [self.network.address(node) for node in NODES]

    def home(self, machine=""):
        return self._homes / (machine or "own")

    def inside(self, machine):
        """What to put before a command to have it run on one of the three."""
        return self.network.inside(machine)

    def as_here(self, text):
        """A text of the page, with the addresses and names of these machines."""
        for page_has, word in self.words.items():
            text = text.replace(page_has, word)
        return text

    def type(self, machine, command):
        """Run a command of the page, and return what it prints. It must succeed."""
        inside = self.inside(machine) if machine else ()
        environ = {
            "PATH": f"{self._bin}:{os.environ['PATH']}",
            "HOME": str(self.home(machine)),
            "NO_COLOR": "1",
            **self.variables,
        }
        with TemporaryFile("w+") as output:
            shell = subprocess.Popen(
                [*inside, "bash", "-o", "pipefail", "-c", command],
                cwd=self.home(machine), env=environ, stdin=subprocess.DEVNULL, stdout=output, stderr=output,
                start_new_session=True,
            )  # fmt: skip
            self._groups.append(shell.pid)
            code = shell.wait(2 * GIVE_UP_S)
            output.seek(0)
            said = output.read()
        assert code == 0, f"{machine}$ {command} ended with {code}:\n{said}"
        return said

    def stop(self):
        for group in self._groups:
            with suppress(ProcessLookupError):
                os.killpg(group, signal.SIGKILL)
