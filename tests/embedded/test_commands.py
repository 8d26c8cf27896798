"""`bankctl --data`, and the configuration that `bankd` makes for a folder."""

import os

import pytest

from bankd.embedded import open_bank
from bankd.errors import CannotEmbed, ConfigInvalid, DataDirForeign, DataDirUnusable, Exit
from bankd.local import free_ports
from bankd.storage.replica.start import Admission
from tests.bankctl.harness import bankctl
from tests.embedded.helpers import config_of, start

# bankctl


@pytest.mark.slow
def test_bankctl_reads_and_writes_a_folder_and_leaves_it_closed(folder, tmp_path):
    (tmp_path / "accounts.csv").write_text("account\ncy\n")
    environ = {"BANKCTL_ENDPOINTS": f"127.0.0.1:{free_ports(1)[0]}", "BANKCTL_CONTEXT": "none"}  # The flag wins.
    for words in (["transfer", "ann", "bob", "0.25"], ["account", "import", str(tmp_path / "accounts.csv")], ["audit"]):
        ran = bankctl("--data", str(folder), *words, environ=environ)
        assert ran.exit is Exit.OK, ran.err
    assert bankctl("--data", str(folder), "transfer", "ann", "bob", "9.00").exit is Exit.REFUSED
    with open_bank(folder) as bank:
        assert {account.account: account.balance for account in bank.iter_accounts()} == {"ann": 75, "bob": 25, "cy": 0}


@pytest.mark.slow
def test_bankctl_uses_the_host_of_a_shared_folder(folder, tmp_path):
    with open_bank(folder, shared=True) as bank:
        for words in ("transfer ann bob 0.25", "cluster status", "audit", f"snapshot save {tmp_path / 'copy.snap'}"):
            ran = bankctl("--data", str(folder), *words.split())
            assert ran.exit is Exit.OK, ran.err
        assert bank.get_balance("bob").balance == 25


def test_bankctl_is_told_to_share_a_folder_that_is_open(folder):
    with open_bank(folder):
        ran = bankctl("--data", str(folder), "--timeout", "100ms", "balance", "ann")
    assert ran.exit is Exit.UNHEALTHY
    assert ran.err.startswith("error: DATA_DIR_LOCKED: ")
    assert "shared=True" in ran.err


@pytest.mark.parametrize(
    ("words", "said"),
    [
        ("--data mistyped balance ann", "there is no folder mistyped"),
        ("--data :memory: balance ann", "there is no folder :memory:"),
        ("--data . --endpoints db1 balance ann", "--endpoints is for a server"),
        ("--data . --token-file t balance ann", "--token-file is for a server"),
        ("--data . --cluster a/b balance ann", "correct --cluster"),
        ("--data . context add mine", "cannot save --data"),
    ],
)
def test_bankctl_refuses_wrong_use_of_data_and_makes_nothing(words, said, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    ran = bankctl(*words.split())
    assert (ran.exit, os.listdir()) == (Exit.USAGE, [])
    assert said in ran.err


# bankd


def test_folder_says_who_it_is_and_flags_and_variables_say_the_rest(tmp_path):
    start(config_of(tmp_path, "node.id=first", "cluster.name=shop"))
    config = config_of(
        tmp_path, "listen.address=127.0.0.1:2", BANKD_LISTEN__ADDRESS="127.0.0.1:1", BANKD_LOG__LEVEL="error"
    )
    assert (config.node.id, config.cluster.name, config.node.data_dir) == ("first", "shop", str(tmp_path))
    assert (config.cluster.bootstrap, config.log.level) == ({"first": "127.0.0.1:2"}, "error")


def test_empty_folder_that_joins_begins_no_cluster_and_cannot_be_embedded(tmp_path):
    config = config_of(tmp_path, "node.id=n2", "cluster.join=127.0.0.1:1")
    assert not config.cluster.bootstrap
    start(config, admission=Admission(7, 8))
    start(config_of(tmp_path))
    for _ in range(2):  # The first refusal has released the folder.
        with pytest.raises(CannotEmbed, match="node n2 of a cluster with other nodes"):
            open_bank(tmp_path)


def test_first_node_of_a_larger_cluster_needs_its_file(tmp_path):
    start(config_of(tmp_path, "cluster.bootstrap=n1=127.0.0.1:7401,n2=127.0.0.1:1"))
    for use in (config_of, open_bank):
        with pytest.raises(DataDirForeign, match="start it with its configuration file"):
            use(tmp_path)


@pytest.mark.parametrize("override", ["listen.address=7401", "listen.adress=x", "listen.address", "node.id=a b"])
def test_wrong_flag_is_reported_once(override, tmp_path):
    with pytest.raises(ConfigInvalid) as invalid:
        config_of(tmp_path, override)
    assert [fault.split()[0] for fault in invalid.value.faults] == ["--set"]


def test_folder_of_configuration_files_does_not_become_a_bank(tmp_path):
    (tmp_path / "bankd.toml").touch()
    with pytest.raises(DataDirUnusable, match="holds no bank"):
        config_of(tmp_path)
