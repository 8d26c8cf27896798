"""The recipe "Payout that may fail": the user loses exactly what the provider has paid."""

import pytest
from hypothesis import strategies as st

from bankd import open_bank
from bankd.backup import Archive
from tests.markers import for_all
from tests.project.recipes.page import copied, deliveries, event, money_in, several

TITLE = "Payout that may fail"


class Provider:
    """Decides each key once, and pays the even amounts. `mishaps` replace its first answers."""

    def __init__(self, bank, mishaps=()):
        self._bank, self.mishaps = bank, list(mishaps)
        self._backed_up = set()
        self.asked, self.unsafe, self.paid = [], [], {}

    def wait(self):
        self._backed_up = {hold.id for hold in self._bank.iter_holds("payouts")}

    def send(self, key, _user, amount):
        self.asked.append(key)
        if key not in self._backed_up:  # The recipe would catch a failed assertion.
            self.unsafe.append(key)
        self._backed_up = set()
        if amount % 2 == 0:
            self.paid[key] = amount
        answer = self.mishaps.pop() if self.mishaps else key in self.paid
        if answer in (TimeoutError, ValueError):
            raise answer
        return answer


@pytest.fixture
def payouts():
    with copied(TITLE) as recipe:
        yield recipe


@pytest.mark.slow
@for_all(
    deliveries(
        several(
            event("pay_out", st.integers(1, 60_00)),
            event("finish_all", st.none()),
            event("state", st.sampled_from(["open", "frozen"])),
        ),
        writes_max=2,
    ),
    st.lists(st.sampled_from([None, "pending", TimeoutError, ValueError])),
)
def test_money_that_the_provider_has_paid_is_never_available_again(delivered, mishaps):
    with copied(TITLE) as payouts:
        bank, provider = payouts.bank, Provider(payouts.bank, mishaps)
        for event_id, (kind, value), lost in delivered:
            if kind == "pay_out":
                payouts.attempt(lost, payouts.pay_out, event_id, "ann", value, provider.send, provider.wait)
            elif kind == "finish_all":
                payouts.attempt(lost, payouts.finish_all, provider.send, provider.wait)
            else:
                bank.update_account("ann", state=value)
            assert bank.get_balance("ann").available <= 100_00 - sum(provider.paid.values())
        provider.mishaps.clear()
        payouts.finish_all(provider.send, provider.wait)
        paid, money = sum(provider.paid.values()), money_in(bank)
        assert (money["ann"], money["payouts"], provider.unsafe) == ((100_00 - paid, 0), (paid, 0), [])


@pytest.mark.parametrize("amount", [2, 3])
def test_payout_that_has_ended_is_not_sent_again(payouts, amount):
    provider = Provider(payouts.bank)
    for _ in range(2):
        payouts.pay_out(3, "ann", amount, provider.send, provider.wait)
    assert provider.asked == ["payout:3"]


def test_nothing_is_sent_while_the_backup_fails(payouts):
    def wait():
        raise TimeoutError

    provider = Provider(payouts.bank)
    with pytest.raises(TimeoutError):
        payouts.pay_out(3, "ann", 1_00, provider.send, wait)
    with pytest.raises(TimeoutError):
        payouts.finish_all(provider.send, wait)
    assert (provider.asked, money_in(payouts.bank)["ann"]) == ([], (100_00, 1_00))


@pytest.mark.faults
def test_bank_that_is_restored_as_of_the_send_has_the_money_reserved(tmp_path):
    archive = str(tmp_path / "archive")

    def send(_key, _user, _amount):
        Archive(archive).restore(tmp_path / "restored")
        return True

    with open_bank(tmp_path / "bank", backup=archive) as bank, copied(TITLE, bank) as payouts:
        payouts.pay_out(3, "ann", 60_00, send, lambda: bank.backup.wait(timeout_s=60))
    with open_bank(tmp_path / "restored") as restored:
        assert money_in(restored)["ann"] == (100_00, 60_00)


def test_other_hold_of_the_account_is_not_paid_out(payouts):
    provider = Provider(payouts.bank)
    payouts.pay_out(3, "ann", 1_00, provider.send, provider.wait)
    payouts.bank.hold("payouts", "cards", 1_00)
    payouts.finish_all(provider.send, provider.wait)
    assert provider.asked == ["payout:3"]
