"""A bank with tokens that has the demo's marketplace, a tenant, and names and memos that hold HTML."""

import tomllib
from contextlib import ExitStack
from datetime import date
from functools import partial

import pytest

from bankd.books import Chart
from bankd.cli.demo import marketplace
from bankd.client import NEVER, NO_FLOOR, AtMost, SyncBankClient, legs
from bankd.web.console import finding, page
from tests.ages import AGES, aged
from tests.web.conftest import TOKENS, secured_node

NAMED = "only named currencies"
HTML = "\"'><img src=x onerror=alert(1)>"
EVIL = f"acme:{HTML}"
CHART = Chart(tomllib.loads(marketplace.CHART)["accounts"])


@pytest.fixture(autouse=True)
def patient(monkeypatch):
    """On a busy machine, too, a page has its own status, and a list is full."""
    monkeypatch.setattr(page, "WORKING_AFTER_S", 600)
    monkeypatch.setattr(finding, "SEARCH_S", 600)


@pytest.fixture(scope="session", params=[*AGES, pytest.param(NAMED, marks=pytest.mark.slow)])
def kind_of_bank(request):
    return request.param


@pytest.fixture(scope="session")
def secured_url(kind_of_bank, tmp_path_factory):
    with ExitStack() as stack:
        with aged("young" if kind_of_bank == NAMED else kind_of_bank, file_rows=16):
            url = stack.enter_context(secured_node(tmp_path_factory.mktemp("console")))
        yield url


@pytest.fixture(scope="session")
def bank_url(kind_of_bank, secured_url):
    with SyncBankClient.from_url(secured_url, token=TOKENS["admin"]) as bank, pytest.MonkeyPatch.context() as patch:
        patch.setattr(marketplace, "PAST_DAYS", 16)
        if kind_of_bank == NAMED:
            name_the_euro(bank, patch)
        marketplace.Marketplace(bank).open()
        bank.add_currency("JPY", exponent=0)
        bank.submit([legs.open("yen:in", currency="JPY", floor=NO_FLOOR), legs.open("yen:out", currency="JPY")])
        bank.transfer("yen:in", "yen:out", 7777, currency="JPY", tx_id="yen")
        bank.submit([legs.open(EVIL, labels={"note": HTML}), legs.open("acme:till"), legs.open("..")], tx_id="opening")
        bank.transfer("ext:cards", EVIL, 77_77, tx_id=HTML, memo=HTML, reference=HTML, labels={"note": HTML})
        bank.transfer(EVIL, "acme:till", 10_00, tx_id="acme-1", memo="=1+1")
        bank.hold(EVIL, "acme:till", 5_00, tx_id=f"hold{HTML}", memo=HTML)
        bank.try_submit([legs.transfer(EVIL, "acme:till", 1_00), legs.transfer(EVIL, "fees", 99_00)], tx_id="acme-2")
        bank.try_submit([legs.transfer(EVIL, "acme:till", 1), legs.transfer("..", "fees", 1)], tx_id="mixed")
        bank.try_submit([legs.transfer("fees", "tax", 1), legs.check("fees", balance_max=0)], tx_id="checked")
        bank.try_submit([legs.capture(bank.get_hold("rental-1"))], tx_id="late")
        bank.submit([legs.transfer("ext:cards", f"wallet:{name}", 1) for name in marketplace.CUSTOMERS[:7] * 4]
                    + [legs.transfer("ext:cards", shop, 1) for shop in marketplace.GOODS], tx_id="wide")  # fmt: skip
        shares = [legs.transfer("ext:cards", "acme:till", 41_11), legs.transfer("ext:cards", "fees", 2_22)]
        bank.submit(shares, tx_id="shared")
        bank.reverse("shared#2", tx_id="fee-back")
        spend_credits(bank)
        pay_debts(bank)
    return secured_url


def name_the_euro(bank, patch):
    """Make EUR a currency like any other, so that the default currency stays without accounts."""
    add_currency = legs.currency
    patch.setattr(legs, "currency", lambda code, exponent, default=False: add_currency(code, exponent=exponent))
    calls = ("transfer", "try_transfer", "hold", "spend", "try_spend", "reserve", "waterfall")
    for owner, names in [(legs, ("open", "transfer", "waterfall")), (bank, calls)]:
        for name in names:
            patch.setattr(owner, name, partial(getattr(owner, name), currency="EUR"))


def spend_credits(bank):
    ends = {"credit:old": date(2020, 1, 1), "credit:new": date(2100, 1, 1), "credit:paid": None}
    for account, end in ends.items():
        bank.submit([legs.open(account, spend_until=end), legs.transfer("promotions", account, 5_00)])
    bank.update_account("credit:paid", spend_until=NEVER)
    bank.try_transfer("credit:old", "fees", 1_00, tx_id="ended")
    bank.try_spend([*ends], "acme:till", 13_00, tx_id="short")
    bank.reserve([*ends], "fees", 7_00, tx_id="reserved")


def pay_debts(bank):
    debts = ["loan:fees", "loan:principal"]
    for debt in debts:
        bank.submit([legs.open(debt, floor=NO_FLOOR, ceiling=0), legs.transfer(debt, "ext:bank", 30_00)])
    capped = [AtMost("loan:fees", 4_00), "loan:principal"]
    bank.try_submit(legs.waterfall("ext:cards", capped, 50_00), tx_id="overpaid")
    bank.try_submit(legs.waterfall("credit:paid", [AtMost("loan:fees", 0), debts[1]], 9_00), tx_id="bounced")
    bank.waterfall("ext:cards", capped, 25_00, tx_id="instalment")
    bank.waterfall("ext:cards", capped, 99_00, up_to=True, tx_id="collected")
    bank.transfer("promotions", "loan:fees", 500_00, to_ceiling=True, tx_id="write-off")
    bank.spend([AtMost("promotions", 6_00), "ext:cards"], "tax", 31_00, tx_id="promoted")
