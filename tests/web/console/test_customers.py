"""Support finds a customer, and the lines of the customer's page explain the balance."""

import html
import re
from collections import Counter
from contextlib import suppress
from datetime import date, timedelta
from decimal import Decimal
from random import Random
from unittest.mock import patch

import pytest

from bankd import NO_FLOOR, legs, open_bank
from bankd.errors import TransferRefused
from bankd.web.console import finding, notation, payment_list, prefix
from tests.ages import aged
from tests.web.console.browsing import console, follow, lines, links, read, text_of
from tests.web.everyone import READERS

pytestmark = pytest.mark.slow

EXPONENTS = {"EUR": 2, "JPY": 0, "ETH": 9}
OWNERS = ("seller:4:main", "seller:4:reserve", "seller:42:main", "fees", "cards")


def write_history(bank, random, steps):
    bank.add_currency("EUR", exponent=2, default=True)
    for code in ("JPY", "ETH"):
        bank.add_currency(code, exponent=EXPONENTS[code])
    for owner in OWNERS[:-1]:
        bank.create_account(f"{owner}:EUR", initial_balance=random.randrange(1, 5000))
        bank.submit([legs.open(f"{owner}:{code}", currency=code) for code in ("JPY", "ETH")])
    bank.submit([legs.open(f"cards:{code}", currency=code, floor=NO_FLOOR) for code in EXPONENTS])
    done, holds = [], []

    def move(make, source=None):
        code, (first, second) = random.choice([*EXPONENTS]), random.sample(OWNERS[:-1] if source else OWNERS, 2)
        return make(f"{source or first}:{code}", f"{second}:{code}", random.randrange(1, 900), currency=code)

    def pay():
        makers = random.choices([legs.transfer, legs.transfer, legs.hold], k=random.randint(1, 3))
        note(bank.submit([move(make) for make in makers]))

    def sell():
        sale = move(legs.transfer, "cards")
        note(bank.submit([sale, move(legs.transfer), move(legs.transfer, "cards")]))

    def spend():
        sources = ["seller:4:reserve:EUR", "seller:4:main:EUR"]
        note(bank.spend(sources, random.choice(["fees:EUR", "seller:42:main:EUR"]), random.randrange(1, 4000)))

    def capture():
        part = legs.capture(random.choice(holds), random.randrange(1, 200), final=random.random() < 0.5)
        note(bank.submit([part, *[move(legs.transfer)] * random.randrange(2)]))

    def release():
        bank.release(random.choice(holds).id)

    def refund():
        leg = random.choice(done)
        bank.reverse(leg.tx_id, amount=random.randint(1, leg.amount))

    def note(transaction):
        done.extend(leg for leg in transaction.legs if leg.amount and leg.kind != "hold")
        holds.extend(bank.get_hold(leg.tx_id) for leg in transaction.legs if leg.kind == "hold")

    for _ in range(steps):
        with suppress(TransferRefused):
            random.choice([pay, pay, sell, spend, *[capture, capture, release] * bool(holds), *[refund] * bool(done)])()


def amounts_in(markup):
    """Return the sign, the minor units and the currency of each amount."""
    found = re.findall(r"([+−]?)([\d,.]+) <small>(\w+)", html.unescape(markup))
    return [
        (sign, int(Decimal(number.replace(",", "")).scaleb(EXPONENTS[code])) * (-1 if sign == "−" else 1), code)
        for sign, number, code in found
    ]


def check_page(web, bank, path, name):
    """Add up the signed figures of all pages, as a person with a calculator would."""
    page, added = web.get(path, params={"id": name}), Counter()
    stated = Counter(
        {code: units for _, units, code in amounts_in(" ".join(re.findall("<dt>Balance</dt>.*", page.text)))}
    )
    owned = [one for one in bank.iter_accounts() if one.account.startswith(name)]
    assert stated == Counter({code: sum(one.balance for one in owned if one.currency == code) for code in EXPONENTS})
    while True:
        table = page.text.partition('<table class="rows payments')[2]
        for row in table.partition("</table>")[0].split("<tr>")[2:]:
            changes = Counter({code: units for sign, units, code in amounts_in(row.partition("num key")[2]) if sign})
            if balance := re.search(r'data-name="Balance">([^<]+)', row):
                [(_, units, code)] = amounts_in(f"{balance[1]} <small>{owned[0].currency}")
                assert units == stated[code] - added[code], (name, row)
            added.update(changes)
        if not (onward := re.search(r'rel="next" href="\.([^"]*)"', table)):
            break
        page = web.get(html.unescape(onward[1]))
    assert added == stated, name


@pytest.mark.parametrize(
    ("seed", "age", "steps"),
    [
        (0, "young", 30),
        *(pytest.param(seed, ("young", "old")[seed % 2], 90, marks=pytest.mark.seeds) for seed in (1, 2, 3)),
    ],
)
def test_the_lines_of_an_account_or_a_prefix_add_up_to_its_balance(tmp_path, seed, age, steps):
    with aged(age, file_rows=16), open_bank(tmp_path, shared=True) as bank:
        write_history(bank, Random(seed), steps)
        with console(tmp_path, **READERS) as web:
            for start in ("seller:4:", "seller:", "fees"):
                check_page(web, bank, "/prefix", start)
            for code in EXPONENTS:
                check_page(web, bank, "/account", f"seller:4:main:{code}")


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("customers")


@pytest.fixture(scope="module")
def bank(folder):
    with open_bank(folder, shared=True) as bank:
        credits = [f"credit:{number}:{kind}" for number in (4, 42, *range(420, 430)) for kind in ("paid", "promo")]
        others = ["421:x", "loan:42", "loan:420", "wallet:ann", "wallet:anna", "points:ann:gift", "fees"]
        others += [f"branch:{number}:{kind}" for number in range(100, 130) for kind in ("fees", "loan")]
        bank.submit([legs.open("cards", floor=NO_FLOOR), *map(legs.open, credits + others)])
        for account in ("wallet:ann", "wallet:anna", "points:ann:gift", "credit:42:paid", "credit:420:paid"):
            bank.transfer("cards", account, 21_60, tx_id=account.replace(":", "-"))
        bank.transfer("wallet:ann", "fees", 1_00)
        sale = [
            ("cards", "credit:4:paid", 20_00),
            ("credit:4:paid", "fees", 2_00),
            ("credit:4:paid", "credit:4:promo", 3_00),
        ]
        bank.submit([legs.transfer(*leg) for leg in sale], tx_id="sale")
        bank.transfer("credit:4:paid", "cards", 10_00, tx_id="payout")
        for amount in 33_10, 33_20:
            bank.transfer("cards", "fees", amount, tx_id=f"water-{amount}", memo="Annual water")
        bank.hold("credit:4:paid", "credit:4:promo", 1_00, tx_id="reserve")
        yield bank


@pytest.fixture(scope="module")
def web(bank, folder):
    with console(folder, **READERS) as web:
        yield web


def test_a_line_of_a_prefix_says_what_came_and_went_and_what_stayed(web):
    assert lines(web.get("/prefix?id=credit:4:")) == [
        ("reserve", "Held 1.00 hold"),
        ("payout", "Paid −10.00"),
        ("sale", "Paid +18.00 20.00 in, 2.00 out 3.00 moved within"),
    ]


def test_a_payment_that_arrives_while_the_page_is_read_is_in_neither_its_total_nor_its_lines(web, bank, monkeypatch):
    async def after_a_payment(*arguments, **options):
        bank.transfer("cards", "credit:429:paid", 7_00)
        bank.create_account("credit:429:new", initial_balance=7_00)
        return await payment_list.find_payments(*arguments, **options)

    monkeypatch.setattr(prefix, "find_payments", after_a_payment)
    page = read(web, "/prefix", id="credit:429:")
    assert "Balance 0.00" in page
    assert "+7.00" not in page


@pytest.mark.parametrize("is_large", [False, True])
@pytest.mark.parametrize(
    ("text", "first"),
    [
        ("42", ["credit:42:paid", "credit:42:promo", "loan:42", "421:x"]),
        ("credit:42", ["credit:42:paid", "credit:42:promo", "credit:420:paid"]),
    ],
)
def test_whole_parts_of_an_id_come_first(web, monkeypatch, text, first, is_large):
    if is_large:  # The scan ends after a few accounts, and only the jumps find the others.
        monkeypatch.setattr(finding, "SEARCH_S", 0)
        monkeypatch.setattr(finding, "SCAN_BATCH_ROWS", 3)
        monkeypatch.setattr(finding, "ROWS", 100)
    page = web.get("/search", params={"q": text})
    assert re.findall(r"(\S+) Open", text_of(page))[: len(first)] == first
    assert "Balance 21.60" in text_of(follow(web, page, "Totals and payments of <bdi>credit:42:</bdi>…"))


@pytest.mark.parametrize(("text", "first"), [("fees", "fees"), ("loan", "loan:42")])
def test_many_ids_that_end_with_a_name_do_not_hide_the_id_that_begins_with_it(web, text, first):
    assert re.findall(r"(\S+) Open", read(web, "/search", q=text))[:2] == [first, f"branch:100:{text}"]


@pytest.mark.parametrize(
    ("text", "found"),
    [
        *((text, ["points-ann-gift", "wallet-ann"]) for text in ("ann 21.60", "21,60 Ann", "ann €21.60 today")),
        ("42 21.60", ["credit-42-paid"]),
        ("credit:42: 21.60", ["credit-42-paid"]),
        ("ann 21.61", []),
        ("ann 33.10", []),  # Only the memo of another account's payment has these letters.
        ("credit:42: today", ["credit-42-paid"]),
        ("credit:42: nonsense", []),
        ("4 18.00", ["sale"]),  # The customer's line shows 18.00, but no leg and no single account does.
        ("fees 2.00", ["sale"]),
        ("fees water 33.10", ["water-3310"]),
        ("ann water 33.10", []),
    ],
)
def test_a_name_with_an_amount_finds_only_the_payments_of_that_customer(web, text, found):
    page = web.get("/search", params={"q": text})
    assert [tx_id for tx_id, _ in lines(page)] == found
    assert "could not read" not in text_of(page)


@pytest.mark.parametrize("text", ["water 33.10", "33,10 water", "water 33.10 €", "water 33.10 today"])
def test_words_with_an_amount_find_only_the_payments_that_have_both(web, text):
    assert [tx_id for tx_id, _ in lines(web.get("/search", params={"q": text}))] == ["water-3310"]


@pytest.fixture(scope="module")
def landlord(tmp_path_factory):
    """The account `income:rent` has one payment of 7.50. The rents go to Kim, and need two pages."""
    folder = tmp_path_factory.mktemp("landlord")
    with open_bank(folder, shared=True) as bank:
        bank.submit([legs.open("tenant:ann", floor=NO_FLOOR), *map(legs.open, ("owner:kim", "income:rent", "shop"))])
        for number in range(40):
            bank.transfer("tenant:ann", "owner:kim", 850_00, memo=f"Rent, week {number}", tx_id=f"rent-{number}")
            bank.transfer("tenant:ann", "owner:kim", 850_00, memo="Current account")
        bank.transfer("tenant:ann", "owner:kim", 19_00, memo="Good Friday cleaning", tx_id="cleaning")
        bank.transfer("tenant:ann", "income:rent", 7_50, tx_id="to-the-account")
        bank.transfer("tenant:ann", "owner:kim", 7_50, memo="Rent of a ladder", tx_id="ladder")
        bank.transfer("owner:kim", "shop", 7_50, memo="Ann has the ladder today")
        bank.hold("tenant:ann", "owner:kim", 60_00, reference="garage rent", tx_id="garage")
        bank.capture("garage", 55_00, tx_id="captured")
        with console(folder, **READERS) as web:
            yield web


@pytest.mark.parametrize(
    ("text", "found", "said"),
    [
        ("rent 55", ["captured"], "“rent” as an account"),
        ("55.00 RENT today", ["captured"], "“RENT” as an account"),
        ("rent garage 55", ["captured"], "“rent” as an account"),
        ("ann Good Friday 19.00", ["cleaning"], "“Good Friday”"),
        ("ann Friday", ["cleaning"], "“Friday”"),
        ("Good Friday 19.00", ["cleaning"], "“Good Friday”"),
    ],
)
def test_a_word_that_finds_nothing_as_an_account_or_a_day_is_tried_as_text(landlord, monkeypatch, text, found, said):
    if "Friday" in text:  # The payment must not be of last Friday.
        later = notation.today() + timedelta(days=30)
        monkeypatch.setattr(notation, "today", lambda: later)
    page = landlord.get("/search", params={"q": text})
    assert [tx_id for tx_id, _ in lines(page)] == found
    assert said in text_of(page)
    assert [tx_id for tx_id, _ in lines(follow(landlord, page, "Filter"))] == found


@pytest.mark.parametrize("text", ["cleaning kim", "cleaning kim 19.00", "19.00 cleaning ann", "monday 3.00"])
def test_a_name_may_come_last_or_look_like_a_day(tmp_path, text):
    with open_bank(tmp_path, shared=True) as bank:
        bank.submit([legs.open("tenant:ann", floor=NO_FLOOR), *map(legs.open, ("owner:kim", "owner:monday"))])
        bank.transfer("tenant:ann", "owner:kim", 19_00, memo="Cleaning", tx_id="cleaning")
        bank.transfer("tenant:ann", "owner:monday", 3_00, tx_id="licence")
        later = notation.today() + timedelta(days=30)  # The payment must not be of last Monday.
        with console(tmp_path, **READERS) as web, patch.object(notation, "today", return_value=later):
            found = [tx_id for tx_id, _ in lines(web.get("/search", params={"q": text}))]
    assert found == ["licence" if "monday" in text else "cleaning"]


def test_a_word_that_finds_a_payment_as_an_account_is_not_tried_as_text(landlord):
    page = landlord.get("/search", params={"q": "rent 7.50"})
    assert [tx_id for tx_id, _ in lines(page)] == ["to-the-account"]
    assert "as an account" not in text_of(page)


def test_a_customer_with_a_day_that_finds_a_payment_is_not_tried_as_text(landlord):
    page = landlord.get("/search", params={"q": "ann ladder 7.50 today"})
    assert [tx_id for tx_id, _ in lines(page)] == ["ladder"]


def test_a_search_that_finds_nothing_names_both_meanings_of_the_word(landlord):
    shown = read(landlord, "/search", q="rent 851")
    assert "payments of this amount for income:rent; " in shown
    assert "payments of 851 with the whole word “rent”." in shown


def test_further_pages_of_a_word_that_was_tried_as_text_continue_the_same_search(landlord):
    page = landlord.get("/search", params={"q": "rent 850"})
    found = lines(page)
    while any(shown == "Show more" for _, shown in links(page)):
        page = follow(landlord, page, "Show more")
        assert 'name="whole" value="rent"' in page.text
        found += lines(page)
    assert [tx_id for tx_id, _ in found] == [f"rent-{number}" for number in reversed(range(40))]


@pytest.mark.parametrize("text", ["bob 21.60", "@opening 21.60", "water 49.90", "49,90 € water bill", "about 50 today"])
def test_words_with_an_amount_that_match_nothing_are_not_called_unreadable(web, text):
    shown = read(web, "/search", q=text)
    assert "could not read" not in shown
    assert "Nothing was found" in shown
    assert "with the other words" in shown


def test_a_label_with_an_amount_is_called_unreadable_because_no_search_combines_them(web):
    assert "could not read" in read(web, "/search", q="order=7 33.10")


@pytest.mark.parametrize(
    "address", ["/prefix?id=", "/accounts?prefix=", "/payments?prefix=", "/turnover?prefix=", "/search?q="]
)
def test_a_prefix_with_a_star_gets_a_hint(web, address):
    assert "no wildcard" in read(web, f"{address}credit:*")


def test_the_page_of_a_customer_says_how_much_ends_next_and_when(web, bank, monkeypatch):
    grants = {"a": (9_00, 2102), "b": (5_00, 2101), "c": (8_00, 2101), "ended": (3_00, 2020), "spent": (1, 2100)}
    for name, (amount, year) in grants.items():
        opening = legs.open(f"gift:eve:{name}", spend_until=date(year, 2, 1))
        bank.submit([opening, legs.transfer("cards", f"gift:eve:{name}", amount)])
    bank.transfer("gift:eve:spent", "cards", 1)
    bank.hold("gift:eve:c", "cards", 1_00)
    bank.add_currency("JPY", exponent=0)
    yen = legs.open("gift:eve:yen", currency="JPY", spend_until=date(2103, 2, 1))
    bank.submit([yen, legs.open("yen", currency="JPY", floor=NO_FLOOR)])
    bank.transfer("yen", "gift:eve:yen", 700, currency="JPY")
    page = read(web, "/prefix", id="gift:eve:")
    assert "Ends next 12.00 on 1 Feb 2101, 00:00:00 UTC" in page
    assert "Ends next 700 JPY on 1 Feb 2103, 00:00:00 UTC" in page
    assert "nds next" not in read(web, "/prefix", id="credit:4:")

    for limit, value, why in (
        ("SCAN_BATCH_ROWS", 1, "there are too many"),
        ("EXPIRY_TIMEOUT_S", 0, "the bank took too long"),
    ):
        with monkeypatch.context() as patch:
            patch.setattr(prefix, limit, value)
            page = read(web, "/prefix", id="gift:eve:")
        assert ("Ends next" in page, f"cannot say which credit ends next: {why}" in page) == (False, True)
