"""A copy that is restored under another name does not replace the real bank."""

import pytest

from bankd import open_bank
from bankd.backup import Archive
from bankd.cli.main import main
from bankd.errors import ArchiveForeign, Exit
from tests.bankctl.harness import bankctl
from tests.embedded.helpers import free_address
from tests.shipper.harness import opened, pay, run

pytestmark = pytest.mark.slow


def restore(archive, folder, name):
    assert main(["restore", archive, str(folder), "--set", f"cluster.name={name}"]) == 0
    return folder


def test_renamed_copy_does_not_open_with_the_archive_of_the_real_bank(folder, in_folder):
    with opened(folder, in_folder) as real:
        pay(real)
        drill = restore(in_folder, folder.with_name("drill"), "drill")
        with pytest.raises(ArchiveForeign, match="the bank main, and this is a copy called drill"):
            run(drill, in_folder)
        with open_bank(drill, backup_wait=False) as copy:
            copy.transfer("ann", "bob", 100)
        pay(real)
    with opened(folder.with_name("fetched"), in_folder) as real:
        assert real.get_balance("bob").balance == 2


def test_renamed_copy_replaces_the_real_bank_after_a_keep(folder, in_folder):
    run(folder, in_folder)
    renamed = restore(in_folder, folder.with_name("renamed"), "shop")
    Archive(in_folder).keep_folder(renamed)
    run(renamed, in_folder)
    for payments, name in enumerate(["shop", "main"], start=2):  # A restore without a name gives "main".
        with opened(restore(in_folder, folder.with_name(name), name), in_folder) as bank:
            assert bank.get_balance("bob").balance == payments
            pay(bank)


def test_shipper_of_a_renamed_server_is_refused_until_it_asks_for_a_new_base(folder, in_folder):
    run(folder, in_folder)
    address = free_address()
    drill = restore(in_folder, folder.with_name("drill"), "drill")
    with open_bank(drill, backup_wait=False, listen=address) as copy:
        pay(copy)
        ship = ["--endpoints", address, "backup", "run", in_folder, "--once"]
        assert "this is a copy called drill" in bankctl(*ship).err
        assert len(Archive(in_folder).list().timelines) == 1
        assert [bankctl(*ship, *flags).exit for flags in (["--new-base"], [])] == [Exit.OK, Exit.OK]
