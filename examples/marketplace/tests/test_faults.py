"""Whatever fails, a caller that retries with the same key pays once."""

import pytest

PURCHASE = {"buyer": "ann", "seller": "bob", "currency": "EUR"}
A_DAY = [
    ("/top-ups", "pay-in", {"user": "ann", "currency": "EUR", "amount": "100.00"}),
    ("/orders", "shoes", {**PURCHASE, "price": "120.00"}),
    ("/orders/shoes/refunds", "laces", {"amount": "12.00"}),
    ("/authorisations", "stay", {**PURCHASE, "price": "60.00"}),
    ("/authorisations/stay/capture", "night", {}),
    ("/orders/night/refunds", "noise", {}),
    ("/authorisations", "car", {**PURCHASE, "price": "30.00"}),
    ("/authorisations/car/cancel", "walk", {}),
    ("/withdrawals", "pay-out", {"user": "bob", "currency": "EUR", "amount": "50.00"}),
]


def assert_all_happened_once(shop, bank):
    assert shop.balances() == ["192.00", "35.50"]
    assert [bank.get_balance(f"{name}:EUR").balance for name in ("fees", "tax", "external")] == [4_50, 18_00, -250_00]
    assert len(bank.list_holds()) == 0


def test_every_request_can_be_repeated_after_its_answer_was_lost(faulty_shop, async_faulty_bank, bank):
    for path, key, body in A_DAY:
        async_faulty_bank.faults.lose_answer()
        assert faulty_shop.post(path, key, **body).json()["reason"] == "OUTCOME_UNKNOWN"
        faulty_shop.post(path, key, **body).raise_for_status()
    assert_all_happened_once(faulty_shop, bank)


def test_a_buyer_is_told_to_try_again_until_the_bank_works(faulty_shop, async_faulty_bank):
    async_faulty_bank.faults.lose_request()
    async_faulty_bank.faults.lose_quorum()
    async_faulty_bank.faults.overload()
    answers = [faulty_shop.buy("120.00", "shoes") for _ in range(4)]
    assert [answer.status_code for answer in answers] == [503, 503, 503, 201]
    assert answers[0].headers["Retry-After"] == "1"
    assert faulty_shop.balances() == ["80.00", "95.00"]


def test_a_buyer_does_not_notice_that_the_leader_dies(faulty_shop, async_faulty_bank):
    async_faulty_bank.faults.kill_leader()
    assert faulty_shop.buy("120.00").status_code == 201
    assert faulty_shop.balances() == ["80.00", "95.00"]


@pytest.mark.bank(seed=1)  # Without this line, each run draws other faults.
def test_random_faults_lose_and_double_nothing(faulty_shop, async_faulty_bank, bank):
    with async_faulty_bank.faults.at_random():
        for path, key, body in A_DAY:
            tries = (faulty_shop.post(path, key, **body) for _ in range(20))
            next(answer for answer in tries if answer.status_code != 503).raise_for_status()
    assert async_faulty_bank.faults.log
    assert_all_happened_once(faulty_shop, bank)
