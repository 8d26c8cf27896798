"""The totals and the holds of one customer, and what a tenant is offered."""

import re
from datetime import date

import pytest

from bankd import NO_FLOOR, SyncBankClient, legs, open_bank
from bankd.books import Chart
from bankd.client.drivers.aio_driver import AioDriver
from bankd.errors import NotAllowed
from bankd.server.auth.callers import TOKEN_BYTES, hash_token, make_token
from bankd.web.console import finding, prefix
from bankd.wire.methods import Method
from tests.web.conftest import TOKENS, secured_node
from tests.web.console.browsing import console, follow, lines, links, read, sign_in, text_of
from tests.web.everyone import READERS

pytestmark = pytest.mark.slow

LONGEST = "x" * 128


@pytest.fixture(scope="module")
def web(tmp_path_factory):
    folder = tmp_path_factory.mktemp("prefixes")
    balances = {"wallet:mia": 35_40, "wallet:mia:promo": 5_00, "wallet:miab": 1, "credit:zoe:paid": 3_00, LONGEST: 9}
    balances |= {"credit:zoey:paid": 50_00, "shop": 0, "ann": 1_00, "ann:a": 10_00, "ann:b": 20_00, "ann:c": 40_00}
    balances |= {"bob:cash": 5_00, "cy:cash": 5_00, "dee": 100, "dee:a": 100, "dee:b": 0, "deer": 100}
    with open_bank(folder) as bank:
        for account, balance in balances.items():
            bank.create_account(account, initial_balance=balance)
        bank.transfer("wallet:mia", "wallet:mia:promo", 2_00, tx_id="moved")
        bank.update_account("wallet:mia", spend_until=date(2100, 1, 1))
        bank.hold("ann:a", "shop", 3_00)
        for account, state in {"ann": "frozen", "ann:a": "no-debits", "ann:b": "no-credits"}.items():
            bank.update_account(account, state=state)
        bank.submit([legs.open("bob:loan", floor=NO_FLOOR), legs.open("cy:loan", floor=NO_FLOOR)])
        bank.update_account("cy:loan", state="frozen")
        routes = [("dee", "shop"), ("dee:a", "dee:b"), ("dee:a", "dee"), ("deer", "dee:b"), ("deer", "shop")]
        for source, target in routes:
            for number in range(15):
                bank.hold(source, target, 1, tx_id=f"{source}-{target}-{number}")
    with console(folder, **READERS) as web:
        yield web


@pytest.mark.parametrize("name", ["wallet:mia", "wallet:mia:"])
def test_the_totals_of_a_customer_include_the_account_without_a_suffix(web, name):
    page = web.get("/prefix", params={"id": name})
    assert "Balance 40.40 Held 0.00 Available 40.40 Accounts 2 Ends next 33.40" in text_of(page)
    assert [text for address, text in links(page) if re.fullmatch(r"wallet:\S+", text)][:2] == [
        "wallet:mia",
        "wallet:mia:promo",
    ]
    assert "miab" not in text_of(page)
    assert lines(page) == [("moved", "Paid −2.00 33.40"), ("moved", "Paid +2.00")]
    assert re.findall(r"Opening balance (\S+)", text_of(page)) == ["+35.40", "+5.00"]


def test_the_links_of_a_customer_lead_to_the_same_accounts(web):
    page = web.get("/prefix?id=wallet:mia:")
    turnover = follow(web, page, "Trial balance")
    assert re.search(r"Total of 2 accounts( \S+){4} 40.40 ", text_of(turnover))
    assert 'name="customer" value="wallet:mia"' in turnover.text  # Another period has the same accounts.
    for listed in (text_of(turnover), text_of(follow(web, page, "Filter")), follow(web, turnover, "Download CSV").text):
        assert set(re.findall(r"wallet:mia[:\w]*", listed)) == {"wallet:mia", "wallet:mia:promo"}


@pytest.mark.parametrize("address", ["/accounts?prefix=dee", "/search?q=dee"])
def test_the_totals_of_a_plain_prefix_cover_all_listed_accounts(web, address):
    totals = follow(web, web.get(address), "Totals and payments of <bdi>dee</bdi>…")
    assert "Balance 3.00" in text_of(totals)


def test_a_longer_name_is_added_only_on_request(web):
    page = web.get("/prefix?id=credit:zoe")
    assert "Balance 3.00" in text_of(page)
    assert "zoey" not in text_of(page)
    wider = text_of(follow(web, page, "Add all other ids that begin with <bdi>credit:zoe</bdi>"))
    assert "Balance 53.00" in wider
    for shown in (wider, read(web, "/prefix", id="credit:zo")):
        assert "may belong to several customers" in shown
    assert "Balance 0.09" in read(web, "/prefix", id=LONGEST)


@pytest.mark.parametrize(
    ("name", "said"),
    [
        ("ann:", "Balance 71.00 Held 3.00 Available 60.00 Without ann and 1 more, from which payments are blocked"),
        ("bob:", "Available No limit There is no floor on bob:loan . The other accounts have 5.00."),
        ("cy:", "Available 5.00 Without cy:loan , from which payments are blocked"),
    ],
)
def test_available_is_what_the_customer_can_spend(web, name, said):
    assert said in read(web, "/prefix", id=name)


@pytest.mark.parametrize(("name", "figure"), [("ann:", "68.00"), ("bob:", "No limit")])
def test_available_says_if_there_are_too_many_accounts_to_find_the_frozen_ones(web, monkeypatch, name, figure):
    monkeypatch.setattr(prefix, "SCAN_BATCH_ROWS", 1)
    assert f"Available {figure} This may include frozen accounts" in read(web, "/prefix", id=name)


def all_holds(web, page):
    found = []
    while True:
        assert page.status_code == 200, text_of(page)
        found += [text for address, text in links(page) if address.startswith("/transaction?")]
        if not (onward := [address for address, text in links(page) if text in ("Show more", "Keep searching")]):
            return sorted(found)
        page = web.get(onward[0])


@pytest.mark.parametrize("is_large", [False, True])
def test_open_holds_list_each_hold_of_a_customer_once(web, monkeypatch, is_large):
    page = web.get("/prefix?id=dee")
    if is_large:
        monkeypatch.setattr(finding, "SEARCH_S", 0)
        monkeypatch.setattr(finding, "SCAN_BATCH_ROWS", 1)
    routes = ("dee-shop", "dee:a-dee:b", "dee:a-dee", "deer-dee:b")
    expected = sorted(f"{route}-{number}" for route in routes for number in range(15))
    assert all_holds(web, follow(web, page, "Open holds")) == expected
    assert len(all_holds(web, web.get("/holds?account=dee"))) == 30
    assert len(all_holds(web, web.get("/holds?prefix=de"))) == 75
    assert "not both" in read(web, "/holds", 422, account="dee", prefix="dee")
    assert "No holds are open" in read(web, "/holds", prefix="nobody")


@pytest.fixture(scope="module")
def tenant(tmp_path_factory):
    """The tenant reads three prefixes, and uses USD and CHF. Only others use the default currency and JPY."""
    token = make_token(bytes([99]) * TOKEN_BYTES)
    caller = f'[two]\nrole = "reader"\nread_prefixes = ["a:", "b:", "acme:"]\ntoken = "{hash_token(token)}"\n'
    with secured_node(tmp_path_factory.mktemp("tenant"), caller) as url:
        with SyncBankClient.from_url(url, token=TOKENS["admin"]) as bank:
            bank.add_currency("EUR", exponent=2, default=True)
            for code, account in {"USD": "cards", "CHF": "b:francs", "JPY": "yen"}.items():
                bank.add_currency(code, exponent=2)
                bank.create_account(account, currency=code, floor=NO_FLOOR)
            bank.submit([legs.open(name, currency="USD") for name in ("a:ann", "b:shop", "other")])
            bank.transfer("cards", "a:ann", 50_00, currency="USD")
            bank.transfer("a:ann", "b:shop", 5_00, currency="USD")
            for route in ("a:ann b:shop", "a:ann other", "cards b:shop", "cards other"):
                bank.hold(*route.split(), 1_00, currency="USD", tx_id=route)
            bank.transfer("a:ann", "other", 1_00, currency="USD", tx_id="out")
            bank.update_account("other", state="frozen")
            bank.try_transfer("a:ann", "other", 1_00, currency="USD", tx_id="frozen")
        with console(url, chart=Chart({"Liabilities:Wallets": ["a:*"], "Income:Sales": ["b:*"]})) as web:
            assert sign_in(web, token).status_code == 303
            yield web


@pytest.mark.processes
def test_a_tenant_gets_the_holds_of_all_its_prefixes(tenant):
    assert all_holds(tenant, tenant.get("/holds")) == ["a:ann b:shop", "a:ann other", "cards b:shop"]


@pytest.mark.processes
def test_no_menu_item_or_statement_leads_a_tenant_to_a_dead_end(tenant):
    menu = [address for address, text in links(tenant.get("/")) if text.startswith("<svg")]
    assert len(menu) == 9
    for address in ("/holds", "/statement?id=a:ann&from=2020-01-01&to=2200-01-01"):
        page = tenant.get(address)  # Its links include the menu.
        onward = [link for link, _ in links(page) if "to=2019" not in link]  # The account did not exist then.
        assert [link for link in onward if tenant.get(link).status_code != 200] == []
    assert "transfer from cards" in text_of(page)
    assert "b:shop" in [text for _, text in links(page)]


@pytest.mark.nightly
@pytest.mark.processes
def test_no_page_of_a_tenant_makes_a_call_that_the_node_denies_and_logs(tenant, monkeypatch):
    denials, run = [], AioDriver.run

    async def recording(driver, call, timeout_s):
        try:
            return await run(driver, call, timeout_s)
        except NotAllowed as error:
            if call.method != Method.DRY_RUN:  # A dry run asks what the caller may do, and is not logged.
                denials.append(str(error))
            raise

    monkeypatch.setattr(AioDriver, "run", recording)
    waiting, seen = ["/", "/prefix?id=ac", "/search?q=ann", "/search?q=ann 1.00", "/search?q=two words"], set()
    while waiting:
        address = waiting.pop()
        # There is no end of periods to link to, so they count as one page.
        if (key := re.sub(r"(from|to|then)=[^&]*", "", address)) not in seen:
            seen.add(key)
            page = tenant.get(address)
            assert (page.status_code == 403, denials) == (False, []), address
            waiting += [link for link, _ in links(page)]
    assert {"/transaction?id=out", "/transaction?id=frozen"} <= seen
    monkeypatch.setattr(finding, "SEARCH_S", 0)  # As in a large bank, a name is now looked up below each prefix.
    monkeypatch.setattr(finding, "SCAN_BATCH_ROWS", 1)
    read(tenant, "/search", q="shop")
    assert denials == []


@pytest.mark.processes
def test_a_tenant_is_offered_only_its_own_currencies(tenant):
    for path in ("/accounts", "/turnover", "/turnover?prefix=a:", "/balance-sheet?currency=USD"):
        assert re.findall(r"<option(?: selected)?>(\w+)", tenant.get(path).text) == ["USD", "CHF"]
    for path in ("/", "/totals", "/income-statement", "/balance-sheet?currency=XXX"):
        assert not re.search("EUR|JPY", text_of(tenant.get(path))), path
