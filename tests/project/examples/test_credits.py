"""examples/credits in a copy outside the repository: its own tests, and the commands of its README."""

import os
import re
import signal

import pytest

from bankd.local import answers, free_ports
from tests.project.examples.terminal import commands_of, copy_to, running, shell
from tests.requirements import needs

pytestmark = [pytest.mark.tools, pytest.mark.processes]

INSTALL, *SESSION = commands_of("credits")
*_, TEST, START = INSTALL.splitlines()


@pytest.fixture(autouse=True)
def copy(tmp_path, monkeypatch):
    monkeypatch.chdir(copy_to(tmp_path, "credits"))


@pytest.mark.nightly
@pytest.mark.usefixtures("age")
def test_its_own_tests_pass_and_its_migrations_are_complete():
    assert int(re.search(r"Ran (\d+) tests", shell(f"{TEST} 2>&1"))[1]) > 15
    shell("mkdir data; python manage.py makemigrations --check")


@pytest.mark.nightly
def test_commands_of_its_readme_work_and_move_nothing_more_after_kill_9():
    needs("curl")
    needs("openssl")
    shop, console = (f"127.0.0.1:{port}" for port in free_ports(2))
    start = f"{START} --listen {shop} --console {console}"
    script = "".join(SESSION).replace("127.0.0.1:8000", shop)
    said = re.findall(r"^# (.*)", script, re.M)

    with running(start, console.partition(":")[2], stop=signal.SIGKILL):
        wait = f"curl -s -o /dev/null --retry 30 --retry-delay 1 --retry-connrefused {shop}\n"
        assert shell(wait + script).splitlines() == said
    with running(start, console.partition(":")[2]) as server:
        assert shell(wait + script).splitlines()[-3:] == said[-3:]
        assert "4.40" in shell(f"curl -sL '{console}/search?q=credit:ann:welcome'")
    assert server.returncode == 0
    assert not answers(shop)


def test_closing_its_terminal_stops_the_shop():
    shop, console = free_ports(2)
    start = f"{START} --listen 127.0.0.1:{shop} --console 127.0.0.1:{console}"
    with running(start, shop, stop=signal.SIGHUP) as server:
        pass
    with pytest.raises(ProcessLookupError):
        os.killpg(server.pid, signal.SIGKILL)
