"""A write whose old ids are looked up before the log (K68) gets the same answer as in a young bank."""

import pytest

from bankd import NO_FLOOR, TransferRequest, open_bank
from bankd.backup import Archive
from bankd.client import SyncBankClient
from bankd.server.auth.callers import TOKEN_BYTES, hash_token, make_token
from tests.ages import aged
from tests.web.conftest import TOKENS, secured_node

TENANT = make_token(b"t" * TOKEN_BYTES)
RIGHTS = f'[ann]\nrole = "teller"\nprefixes = ["ann"]\nread_prefixes = ["ann"]\ntoken = "{hash_token(TENANT)}"\n'
OWN = TransferRequest("ann", "shop", 5, tx_id="own")


def pay_and_let_age(bank, payer):
    for account in ("ann", "bob"):
        bank.create_account(account, floor=NO_FLOOR)
    bank.create_account("shop")
    assert all(payer.transfer_many([OWN]))
    bank.transfer("bob", "shop", 7, tx_id="of-bob", memo="private")
    for _ in range(8):
        bank.transfer("bob", "shop", 1)
    assert bank.get_balance("shop").balance == 20  # An old bank answers only after it has written its files.


def send_again(bank):
    rows = [OWN, TransferRequest("ann", "shop", 1, tx_id="of-bob"), TransferRequest("ann", "shop", 2, tx_id="new")]
    results = bank.transfer_many(rows)
    assert [(one.ok, one.repeated) for one in results] == [(True, True), (False, False), (True, False)]
    return results[1].error


@pytest.mark.tools
def test_tenant_learns_no_more_of_an_old_id_than_of_a_young_one(tmp_path):
    conflicts = []
    for age in ("young", "old"):
        (folder := tmp_path / age).mkdir()
        with (
            aged(age),
            secured_node(folder, RIGHTS) as url,
            SyncBankClient.from_url(url, token=TOKENS["admin"]) as admin,
            SyncBankClient.from_url(url, token=TENANT) as ann,
        ):
            pay_and_let_age(admin, ann)
            conflicts.append(send_again(ann).refusal)
            assert (admin.get_transfer_status("new").caller, admin.get_balance("shop").balance) == ("ann", 22)
    assert conflicts[0] == conflicts[1]
    assert conflicts[0].reason == "ID_CONFLICT"


@pytest.mark.slow
def test_restored_bank_finds_old_ids_and_its_shortened_write_is_restored_again(tmp_path):
    first, second, third = (tmp_path / name for name in ("first", "second", "third"))
    archive = tmp_path / "archive"
    with aged():
        with open_bank(first, backup=archive) as bank:
            pay_and_let_age(bank, bank)
        Archive(archive).restore(second)
        with open_bank(second, backup=archive) as bank:
            assert bank.get_balance("shop").balance == 20
            assert send_again(bank).reason == "ID_CONFLICT"
        Archive(archive).restore(third)
        with open_bank(third) as bank:
            assert bank.get_balance("shop").balance == 22
