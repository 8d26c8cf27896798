"""`bankd unit`: systemd accepts what it prints, and the unit fits the configuration and the folder."""

import subprocess
from pathlib import Path

import pytest

from bankd.base.config import Config, Role
from bankd.base.config.settings import ClusterSection, GatewaySection, LimitsSection, NodeSection
from bankd.cli.main import main
from bankd.cli.provision.unit import unit
from bankd.errors import Exit
from tests.requirements import needs

# systemd's figure times 10; up to 19 it says "OK", which is its best word for a service with a network.
EXPOSURE_MAX = 15


def settings(text):
    """The last value of each key."""
    return dict(line.split("=", 1) for line in text.splitlines() if "=" in line and not line.startswith("#"))


def made(
    data_dir="data/n1",
    *,
    folder="/var/lib/bank-cluster",
    role=Role.NODE,
    program="/opt/bank/bin/bankd",
    drain_delay_s=0.0,
    **limits,
):
    config = Config(
        node=NodeSection(id="n1", data_dir=data_dir),
        cluster=ClusterSection(name="main"),
        limits=LimitsSection(**limits),
        gateway=GatewaySection(drain_delay_s=drain_delay_s),
    )
    return settings(unit(config, role, program, "n1.toml", Path(folder), "bank"))


@pytest.mark.tools
@pytest.mark.gate(cases=None)
@pytest.mark.parametrize("words", [["n1.toml"], ["n1.toml", "--gateway"]])
def test_systemd_accepts_the_unit_and_finds_little_that_it_may_do(tmp_path, monkeypatch, capsys, words):
    analyze = needs("systemd-analyze", package="systemd")
    monkeypatch.chdir(tmp_path)
    assert main(["init", "--address", "10.0.0.1,10.0.0.2"]) == 0
    capsys.readouterr()
    assert main(["unit", *words]) == 0
    file = tmp_path / "bankd.service"
    file.write_text(capsys.readouterr().out)
    verify = subprocess.run([analyze, "verify", file], capture_output=True, text=True)
    assert (verify.returncode, verify.stdout + verify.stderr) == (0, "")
    subprocess.run(
        [analyze, "security", "--offline=yes", "--no-pager", f"--threshold={EXPOSURE_MAX}", file],
        check=True,
        capture_output=True,
    )


def test_node_may_write_to_its_data_and_to_nothing_else():
    own = made()
    assert (own["StateDirectory"], own["ProtectSystem"], "ReadWritePaths" in own) == ("bank-cluster", "strict", False)
    elsewhere = made("/srv/bank 1/n1")
    assert (elsewhere["ReadWritePaths"], "StateDirectory" in elsewhere) == ('"/srv/bank 1/n1"', False)
    gateway = made(role=Role.GATEWAY)
    assert not {"ReadWritePaths", "StateDirectory"} & gateway.keys()


def test_files_in_a_home_can_be_read_there():
    assert made()["ProtectHome"] == "yes"
    assert made(folder="/home/ann/bank")["ProtectHome"] == "read-only"
    assert made("/home/ann/data")["ProtectHome"] == "read-only"
    assert made(program="/home/ann/.venv/bin/bankd")["ProtectHome"] == "read-only"


def test_systemd_waits_longer_than_a_node_or_a_gateway_drains():
    assert int(made(drain_timeout_s=120.0)["TimeoutStopSec"]) > 120
    assert int(made(drain_timeout_s=120.0, drain_delay_s=60.0, role=Role.GATEWAY)["TimeoutStopSec"]) > 180


def test_names_reach_the_program_as_they_are():
    assert made(program='/opt/100% "$HOME"/bankd')["ExecStart"] == r'"/opt/100%% \"$$HOME\"/bankd" serve n1.toml'


def test_unit_of_a_wrong_configuration_or_user_is_refused(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    assert main(["unit"]) != 0
    assert capsys.readouterr().err.startswith("error: CONFIG_INVALID: bankd.toml")
    assert main(["unit", "--user", "a b"]) == 2
    assert capsys.readouterr().err == "error: USAGE: --user: 'a b' cannot be the name of a user\n"


def test_data_directory_must_not_be_var_lib_itself(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    Path("n1.toml").write_text(
        '[node]\nid = "n1"\ndata_dir = "/var/lib"\n[cluster]\nname = "main"\nbootstrap = ["n1=127.0.0.1:7401"]\n'
    )
    assert main(["unit", "n1.toml"]) == Exit.USAGE
    out, err = capsys.readouterr()
    assert (out, "node.data_dir must not be /var/lib itself" in err) == ("", True)
