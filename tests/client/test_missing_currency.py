"""A payment that only lacks its currency leaves its id free, so the corrected call pays (K67)."""

import pytest

from bankd import NO_FLOOR, Prefix, TransactionRequest, TransferRequest, errors, legs, open_bank
from bankd.client import SyncBankClient
from bankd.server.auth.callers import TOKEN_BYTES, hash_token, make_token
from bankd.types import Reason, TransferStatus
from tests.web.conftest import TOKENS, secured_node

MESSAGE = (
    "yen and desk have the currency JPY, but the payment named none "
    '(set currency to "JPY", and send it again; its id is still free)'
)


def fill(bank):
    bank.add_currency("JPY", exponent=0)
    bank.submit([legs.open(name, floor=NO_FLOOR) for name in ("ann", "shop", "ye:ar")])
    bank.create_account("ye:n", floor=NO_FLOOR, currency="JPY")
    bank.submit([legs.open("yen", floor=NO_FLOOR, currency="JPY"), legs.open("desk", currency="JPY")])
    return bank


@pytest.fixture
def shop(bank):
    return fill(bank)


CALLS = {
    "transfer": lambda bank, **more: bank.transfer("yen", "desk", 7, tx_id="t", **more),
    "labelled transfer": lambda bank, **more: bank.transfer("yen", "desk", 7, tx_id="t", labels={"a": "b"}, **more),
    "hold": lambda bank, **more: bank.hold("yen", "desk", 7, tx_id="t", **more),
    "spend": lambda bank, **more: bank.spend(["yen"], "desk", 7, tx_id="t", **more),
    "spend by prefix": lambda bank, **more: bank.spend(Prefix("ye:"), "desk", 7, tx_id="t", **more),
    "submit": lambda bank, **more: bank.submit(
        [legs.transfer("ann", "shop", 1), legs.transfer("yen", "desk", 7, **more)], tx_id="t"
    ),
}


@pytest.mark.parametrize("call", CALLS)
def test_corrected_call_pays_under_the_same_id(shop, call):
    for _ in range(2):
        with pytest.raises(errors.CurrencyMismatch) as raised:
            CALLS[call](shop)
        assert str(raised.value).removeprefix("leg 2 of 2: ").replace("ye:n", "yen") == MESSAGE
        assert raised.value.metadata["needed_currency"] == "JPY"
    assert (shop.get_transaction("t"), shop.get_balance("shop").balance) == (None, 0)
    assert not CALLS[call](shop, currency="JPY").repeated
    desk = shop.get_balance("desk")
    assert desk.balance + desk.incoming == 7
    with pytest.raises(errors.IdConflict, match="currency"):  # A late copy of the first call must not say "still free".
        CALLS[call](shop)


def test_other_rows_of_a_batch_are_decided_in_their_order(shop):
    def send(currency):
        return shop.transfer_many(
            [
                TransferRequest("yen", "desk", 5, "top-up", currency="JPY"),
                TransferRequest("yen", "desk", 7, "lacks", currency=currency),
                TransferRequest("desk", "yen", 5, "spends the top-up", currency="JPY"),
                TransferRequest("ann", "ghost", 1, "unknown"),
            ]
        )

    first = send("")
    assert [one.reason for one in first] == [Reason.OK, Reason.CURRENCY_MISMATCH, Reason.OK, Reason.INVALID_ACCOUNT]
    assert (first[1].status, first[1].index, str(first[1].error)) == (
        TransferStatus.COMMITTED_INVALID_ACCOUNT,
        0,
        MESSAGE,
    )
    assert first[3].missing == ("ghost",)
    assert [(one.ok, one.repeated) for one in send("JPY")] == [(True, True), (True, False), (True, True), (False, True)]
    assert shop.get_balance("desk").balance == 7


def test_other_transactions_of_a_batch_are_paid(shop):
    pairs = {"a": ("ann", "shop"), "b": ("yen", "desk"), "c": ("ann", "shop")}
    done = shop.submit_many([TransactionRequest([legs.transfer(*pair, 7)], tx_id) for tx_id, pair in pairs.items()])
    assert [(one.tx_id, one.ok) for one in done] == [("a", True), ("b", False), ("c", True)]
    assert (str(done[1].error), shop.get_transaction("b"), shop.get_balance("shop").balance) == (MESSAGE, None, 14)


@pytest.mark.parametrize("value_dates", [None, ["2026-01-01"] * 2])
def test_row_of_columns_names_its_currency(shop, value_dates):
    done = shop.transfer_columns(["ann", "yen"], ["shop", "desk"], [1, 7], tx_ids=["a", "b"], value_dates=value_dates)
    assert [(one.tx_id, str(one.error)) for one in done.refused.values()] == [("b", MESSAGE)]
    assert (shop.get_transaction("a").ok, shop.get_transaction("b")) == (True, None)


def test_dry_run_predicts_the_refusal_and_the_free_id(shop):
    rows = [TransferRequest("yen", "desk", 7, "t", currency=currency) for currency in ("", "JPY")]
    lacking, corrected = shop.dry_run([TransactionRequest([legs.transfer("yen", "desk", 7)], "t"), rows[1]]).results
    assert (lacking.error.metadata["needed_currency"], corrected.ok) == ("JPY", True)
    [alone] = shop.dry_run(rows[:1]).results
    assert str(alone.error).endswith('named none (set currency to "JPY")')


def test_payment_that_no_currency_would_correct_is_recorded(shop):
    assert shop.try_transfer("yen", "shop", 7, tx_id="t").reason is Reason.CURRENCY_MISMATCH
    assert shop.get_transaction("t").reason is Reason.CURRENCY_MISMATCH


@pytest.mark.slow
def test_first_call_after_a_restart_knows_the_accounts_and_the_old_ids(age, tmp_path):
    with open_bank(tmp_path, timeout_s=120) as bank:
        fill(bank).transfer("yen", "desk", 7, tx_id="old", currency="JPY")
        bank.transfer_many([TransferRequest("ann", "shop", 1) for _ in range(300)])
        bank.cluster.snapshot()
        bank.create_account("late", currency="JPY")
    with open_bank(tmp_path, timeout_s=120) as bank:
        assert bank.try_transfer("yen", "late", 7, tx_id="new").error.metadata["needed_currency"] == "JPY"
        assert bank.transfer("yen", "late", 7, tx_id="new", currency="JPY").ok
        assert isinstance(bank.try_transfer("yen", "desk", 7, tx_id="old").error, errors.IdConflict)


@pytest.mark.slow
def test_tenant_spends_by_prefix_to_a_target_that_it_cannot_read(tmp_path):
    token = make_token(b"t" * TOKEN_BYTES)
    caller = f'[ye]\nrole = "teller"\nprefixes = ["ye"]\nread_prefixes = ["ye"]\ntoken = "{hash_token(token)}"\n'
    with secured_node(tmp_path, caller) as url:
        with SyncBankClient.from_url(url, token=TOKENS["admin"]) as admin:
            fill(admin)
        with SyncBankClient.from_url(url, token=token) as tenant:
            assert tenant.spend(Prefix("ye:"), "shop", 7).legs[0].source == "ye:ar"
            assert tenant.try_spend(Prefix("ye:"), "desk", 7, tx_id="t").error.metadata["needed_currency"] == "JPY"
            assert tenant.spend(Prefix("ye:"), "desk", 7, tx_id="t", currency="JPY").ok
    logs = "".join(path.read_text() for path in tmp_path.rglob("*.log"))
    assert ("n1" in logs, "PERMISSION_DENIED" in logs) == (True, False)


def test_spend_by_a_prefix_that_its_target_has_too_keeps_its_id_free():
    with open_bank(":memory:") as bank:
        bank.add_currency("JPY", exponent=0)
        bank.submit([legs.open("ann:a", currency="JPY", floor=-9), legs.open("ann:b", currency="JPY")])
        bank.create_account("ann:euros", initial_balance=9)
        assert bank.try_spend(Prefix("ann:"), "ann:b", 7, tx_id="t").error.metadata["needed_currency"] == "JPY"
        assert bank.spend(Prefix("ann:"), "ann:b", 7, tx_id="t", currency="JPY").ok
