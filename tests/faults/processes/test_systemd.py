"""systemd itself runs what `bankd unit` prints: as the first process of a container that has a copy of this
machine's disk.
"""

import os
import re
import subprocess
import sys
import sysconfig
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest

from tests import ROOT
from tests.requirements import needs, needs_root
from tests.waiting import GIVE_UP_S, wait_until

FOLDER = "/var/lib/bank-cluster"
INSTALLED = "/opt/bank-cluster"
PATH = f"{INSTALLED}/bin:/usr/sbin:/usr/bin:/sbin:/bin"
WATCHDOG_S = 5  # in the place of 60

pytestmark = [pytest.mark.processes, pytest.mark.tools]


def run(*words):
    return subprocess.run(words, check=True, capture_output=True, text=True, timeout=2 * GIVE_UP_S).stdout


def first_process(container):
    """The number of its systemd on this machine, or None before that runs."""
    children = Path(f"/proc/{container.pid}/task/{container.pid}/children").read_text().split()
    return next((child for child in children if Path(f"/proc/{child}/comm").read_text() == "systemd\n"), None)


def install(disk):
    """Give the container this checkout's programs below INSTALLED, and return the flags that mount their modules.

    The checkout's own path will not do. If it lies in /tmp, both the container and the unit hide it. Nor will that of
    Python, which a version manager may have put into root's home.
    """
    folder = disk / INSTALLED.lstrip("/")
    version = sysconfig.get_python_version()
    packages = folder / f"lib/python{version}/site-packages"
    for path in packages, folder / "bin":
        path.mkdir(parents=True)
    (folder / "pyvenv.cfg").write_text(f"home = {INSTALLED}/python/bin\n")
    (folder / "bin/python").symlink_to(f"{INSTALLED}/python/bin/python{version}")
    for program in ("bankd", "bankctl"):
        script = folder / "bin" / program
        script.write_text(f"#!{INSTALLED}/bin/python\nfrom {program}.__main__ import main\nraise SystemExit(main())\n")
        script.chmod(0o755)
    mounts = {ROOT: f"{INSTALLED}/checkout", sysconfig.get_path("purelib"): f"{INSTALLED}/packages"}
    (packages / "mounts.pth").write_text("".join(f"{path}\n" for path in mounts.values()))
    mounts[Path(sys.base_prefix).resolve()] = f"{INSTALLED}/python"
    return [f"--bind-ro={outside}:{inside}" for outside, inside in mounts.items()]


@pytest.fixture
def shell(tmp_path):
    """Types a command on a machine that systemd has started, and returns what it prints."""
    needs_root()
    nspawn = needs("systemd-nspawn", package="systemd-container")
    disk, upper, work = (tmp_path / name for name in ("disk", "changes/upper", "changes/work"))
    with ExitStack() as undo:
        upper.parent.mkdir()
        run("mount", "-t", "tmpfs", "tmpfs", upper.parent)
        undo.callback(run, "umount", "--lazy", upper.parent)
        for path in (disk, upper, work):
            path.mkdir()
        run("mount", "-t", "overlay", "overlay", "-o", f"lowerdir=/,upperdir={upper},workdir={work}", disk)
        undo.callback(run, "umount", "--lazy", disk)
        for wanted in (disk / "etc/systemd/system").glob("*.wants/*"):
            wanted.unlink()  # the services of this machine do not belong there
        (disk / "etc/machine-id").write_text("")
        options = ("--quiet", "--register=no", "--keep-unit", "--private-network", "--console=pipe")
        container = subprocess.Popen(
            [nspawn, *options, *install(disk), f"--machine=bank{os.getpid()}", "--directory", disk, "--boot",
             "systemd.unit=multi-user.target"],
            stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
        )  # fmt: skip
        undo.callback(container.wait)
        undo.callback(container.kill)
        wait_until("systemd runs", lambda: first_process(container))
        inside = ("nsenter", "--target", first_process(container), "--mount", "--uts", "--ipc", "--net", "--pid")
        environ = ("env", "-i", "-C", "/", f"PATH={PATH}", "HOME=/root", "BANKCTL_ENDPOINTS=127.0.0.1:7401")
        typed = partial(run, *inside, *environ, "bash", "-euo", "pipefail", "-c")
        wait_until("systemd has started all", lambda: is_up(typed))
        yield typed


def is_up(shell):
    return shell("systemctl is-system-running || true").strip() in ("running", "degraded")


@pytest.mark.nightly
def test_systemd_starts_reloads_watches_and_stops_a_node(shell):
    def state(name):
        return shell(f"systemctl show --value --property {name} bankd").strip()

    shell("ip link set lo up")
    shell("useradd --system --user-group bank")
    shell(f"install --directory --owner bank --group bank --mode 700 {FOLDER}")
    shell(f"cd {FOLDER} && runuser -u bank -- env PATH=$PATH bankd init n1.toml --address 127.0.0.1")
    shell(f"cd {FOLDER} && bankd unit n1.toml > /etc/systemd/system/bankd.service")
    shell(f"sed -i s/WatchdogSec=60/WatchdogSec={WATCHDOG_S}/ /etc/systemd/system/bankd.service")
    shell("systemctl enable --now bankd")
    assert (state("ActiveState"), state("User")) == ("active", "bank"), "it has reported that it has started"
    shell("bankctl account create alice --initial 10")
    shell("systemctl reload bankd")
    hung = state("MainPID")
    shell(f"kill -STOP {hung}")
    wait_until("the watchdog has ended the node", lambda: state("NRestarts") == "1")
    wait_until("it runs again", lambda: state("ActiveState") == "active" and state("MainPID") != hung)
    assert re.match(r"alice +10\.00 ", shell("bankctl balance alice"))
    shell("systemctl stop bankd")
    assert (state("Result"), state("ExecMainStatus")) == ("success", "0")
