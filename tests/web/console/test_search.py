"""Support finds a payment by what the customer says about it."""

from contextlib import ExitStack
from datetime import date
from unittest.mock import patch

import pytest
from freezegun import freeze_time

from bankd import NO_FLOOR, legs, open_bank
from bankd.client.payments import node_reads, row_source
from bankd.client.payments.node_reads import NodeReads
from bankd.core.ledger.reads import history
from bankd.storage.replica import history_search
from bankd.web.console import notation, search
from tests.ages import AGES, aged
from tests.web.console.browsing import console, follow, lines, links, read
from tests.web.everyone import READERS

pytestmark = pytest.mark.slow

THURSDAY, FRIDAY = date(2024, 5, 2), date(2024, 5, 3)
ACCOUNTS = ["wallet:ann", "wallet:anna", "wallet:mia", "wallet:mia:promo", "wallet:zoe", "card:zoe", "acme-inc."]
ACCOUNTS += ["wallet:an", "wallet:kim", "wallet:kim:paid", "fees", "user1", "user10", "user11"]


@pytest.fixture(scope="module", params=AGES)
def web(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("search")
    with aged(request.param, file_rows=8), ExitStack() as stack:
        with freeze_time(THURSDAY, tick=True, real_asyncio=True) as clock, open_bank(folder) as bank:
            bank.submit([*(legs.open(name, floor=NO_FLOOR) for name in ACCOUNTS), *map(legs.open, ("shop", "lena"))])
            write_thursday(bank)
            clock.move_to(FRIDAY)
            write_friday(bank)
        stack.enter_context(patch.object(notation, "today", return_value=FRIDAY))
        yield stack.enter_context(console(folder, **READERS))


def write_thursday(bank):
    for tx_id, amount in {"whole": 31_00, "less": 32_00, "parts": 33_00, "at-once": 34_00, "hotel": 35_00}.items():
        bank.hold("wallet:ann", "shop", amount, tx_id=tx_id, memo=f"Card {tx_id}")
    bank.extend_hold("hotel", 1_00)
    bank.capture("hotel", 16_00, tx_id="hotel-bill")
    bank.capture("at-once", 14_00, tx_id="at-once-bill")
    bank.reverse("at-once-bill", tx_id="at-once-back")
    bank.submit([legs.hold("wallet:zoe", "shop", 20_00), legs.hold("card:zoe", "shop", 21_00)], tx_id="booking")
    bank.transfer("wallet:ann", "shop", 21_60, tx_id="lunch", memo="Delivery fee")
    bank.transfer("wallet:anna", "shop", 21_60, tx_id="annual", memo="Annual fee")
    bank.transfer("wallet:anna", "shop", 22_00, memo="Annual fee")
    bank.transfer("acme-inc.", "shop", 21_60, tx_id="firm")
    for name, other in ("mia", "wallet:mia:promo"), ("zoe", "card:zoe"):
        bank.submit(
            [legs.transfer(other, "shop", 10_00), legs.transfer(f"wallet:{name}", "shop", 11_60)], tx_id=f"{name}s"
        )
    bank.transfer("shop", "lena", 1_00, tx_id="voucher", memo="Sorry that we refused")
    bank.try_transfer("lena", "shop", 21_60, tx_id="no-funds")
    bank.try_transfer("wallet:ann", "nobody", 21_60, tx_id="no-payee")
    bank.capture(bank.hold("shop", "lena", 2_00, tx_id="payout:p1"), tx_id="sent")
    bank.transfer("shop", "lena", 2_00, tx_id="payout:p10", memo="p2 follows p20")
    bank.transfer("shop", "lena", 2_00, tx_id="payout:p2")
    bank.release(bank.hold("wallet:kim", "shop", 51_00, tx_id="late", memo="Taxi"))
    bank.release(bank.hold("wallet:kim", "shop", 52_00, tx_id="unused", memo="Taxi"))
    bank.capture(bank.hold("wallet:kim", "shop", 80_00, tx_id="ship"), 40_00, final=False, tx_id="first-half")
    bank.submit([legs.transfer("user1", "shop", 30_00), legs.transfer("shop", "fees", 90)], tx_id="cart")
    for account in "wallet:an", "user10":
        bank.transfer(account, "shop", 7_77, tx_id=f"by-{account[-2:]}")


def write_friday(bank):
    bank.capture("whole", tx_id="whole-bill")
    bank.capture("less", 12_00, tx_id="less-bill")
    bank.capture("parts", 13_00, final=False, tx_id="parts-bill")
    bank.submit([legs.capture(bank.get_hold(f"booking#{leg}")) for leg in (1, 2)], tx_id="booking-bill")
    bank.capture("late", 48_00, beyond_hold=True, tx_id="late-bill")
    bank.capture("ship", 40_00, tx_id="second-half")


@pytest.fixture(params=["sifted", "not sifted"])
def sifting(request, monkeypatch):
    rows_min = 1 if request.param == "sifted" else 10**9
    monkeypatch.setattr(history, "SIFTED_ROWS_MIN", rows_min)
    monkeypatch.setattr(history_search, "SIFTED_ROWS_MIN", rows_min)
    monkeypatch.setattr(row_source, "SIFTED_PAGE_MIN", rows_min)


def found(web, path, **query):
    return " ".join(sorted(tx_id for tx_id, _ in lines(web.get(path, params=query or None))))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("31.00 Thursday", "whole"),
        ("31.00 Friday", "whole-bill"),
        ("31.00", "whole-bill"),
        ("32.00 Thursday", "less"),
        ("12.00 Thursday", "less"),
        ("32.00", "less"),
        ("12.00", "less-bill"),
        ("13.00 Thursday", "parts"),
        ("13.00", "parts-bill"),
        ("34.00 Thursday", "at-once"),
        ("14.00 Thursday", "at-once-back at-once-bill"),
        ("34.00 refunded", "at-once"),
        ("35.00", "hotel"),
        ("36.00", "hotel"),
        ("31.00 Wednesday", ""),
    ],
)
def test_a_card_payment_is_found_once_by_the_day_and_the_amount_of_its_hold(web, sifting, text, expected):
    for words in "", "ann ", "card ":
        assert found(web, "/search", q=words + text) == expected


def test_a_hold_in_place_of_its_capture_shows_both_amounts(web):
    assert lines(web.get("/search?q=ann 32.00")) == [("less", "Captured 12.00 captured 32.00 hold")]
    assert lines(web.get("/search?q=ann 34.00")) == [("at-once", "Refunded 14.00 captured 14.00 refunded 34.00 hold")]


@pytest.mark.parametrize("words", ["", "kim ", "taxi "])
def test_a_released_hold_shows_its_late_capture(web, sifting, words):
    def shown(text):
        return lines(web.get("/search", params={"q": words + text}))

    late = ("late", "Captured 48.00 captured 51.00 hold")
    assert shown("48.00 Thursday") == shown("51.00") == [late]
    assert found(web, "/search", q=words + "48.00") == "late-bill"
    if words:
        assert {late, ("unused", "Released 52.00 hold")} <= {*shown("Thursday")}


def test_the_list_of_a_day_reads_a_bounded_number_of_later_captures(tmp_path, monkeypatch):
    monkeypatch.setattr(node_reads, "PAGE_RECORDS_MAX", 5)
    with freeze_time(THURSDAY, tick=True, real_asyncio=True) as clock, open_bank(tmp_path) as bank:
        bank.submit([legs.open(name, floor=NO_FLOOR) for name in ("pool", "shop", "seller")])
        holds = {to: bank.hold("pool", to, 5_00, tx_id=to) for to in ("shop", "seller")}
        bank.submit([*map(legs.release, holds.values())])
        clock.move_to(FRIDAY)
        bank.submit([legs.capture("other", 1, beyond_hold=True, source="pool", target="shop")] * 100, tx_id="many")
        bank.capture(holds["seller"], 4_00, beyond_hold=True, tx_id="excess")
    pages, list_rows = [], NodeReads.list_rows
    monkeypatch.setattr(NodeReads, "list_rows", lambda *given: pages.append(given) or list_rows(*given))
    with console(tmp_path, **READERS) as web:
        shown = dict(lines(web.get(f"/payments?from={THURSDAY}&to={THURSDAY}")))
    assert shown == {"shop": "Released 5.00 hold", "seller": "Captured 4.00 captured 5.00 hold"}
    assert len(pages) <= 4


def test_a_hold_is_not_listed_beside_one_of_its_captures(web, sifting):
    assert found(web, "/search", q="kim 40.00 Thursday") == "first-half"
    assert found(web, "/search", q="kim 40.00") == "first-half second-half"


@pytest.mark.parametrize(
    ("query", "on_thursday"),
    [
        ({}, "at-once-back at-once-bill hotel-bill less parts whole"),
        ({"show": "paid"}, "hotel-bill less parts whole"),
        ({"show": "captured"}, "hotel-bill less parts whole"),
        ({"show": "refunded"}, "at-once-bill"),
    ],
)
@pytest.mark.parametrize(("path", "scope"), [("/payments", {}), ("/account", {"id": "wallet:ann"})])
def test_the_list_of_a_day_has_the_holds_that_were_captured_later(web, path, scope, query, on_thursday):
    def cards(first, last):
        return found(web, path, **scope, **query, words="card", **{"from": first, "to": last})

    assert cards(THURSDAY, THURSDAY) == on_thursday
    assert not {"whole", "less"} & {*cards(THURSDAY, FRIDAY).split()}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("mia 21.60", ("mias", "Paid 21.60")),
        ("zoe 21.60", ("zoes", "Paid 21.60")),
        ("zoe 11.60", ("zoes", "Paid −11.60")),
        ("zoe 41.00", ("booking-bill", "Paid 41.00")),
        ("zoe 41.00 Thursday", ("booking", "Captured 41.00 captured 41.00 hold")),
    ],
)
def test_a_payment_from_two_accounts_is_one_row_with_the_searched_amount(web, sifting, text, expected):
    assert lines(web.get("/search", params={"q": text})) == [expected]


@pytest.mark.parametrize(
    ("address", "expected"),
    [
        ("/account?id=wallet:mia&amount=21.60", "Paid −11.60 part of 21.60 −11.60"),
        ("/payments?prefix=wallet:mia:&amount=21.60", "Paid −10.00 part of 21.60"),
        ("/account?id=fees&amount=30.00", "Paid +0.90 part of 30.00 0.90"),
        ("/account?id=fees&amount=0.90", "Paid +0.90 0.90"),
        ("/account?id=fees", "Paid +0.90 0.90"),
        ("/prefix?id=fee&amount=nonsense", "Paid +0.90"),
    ],
)
def test_a_line_that_is_found_by_the_total_of_its_payment_names_that_total(web, address, expected):
    assert [shown for _, shown in lines(web.get(address))] == [expected]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        *(
            (text, "lunch no-payee")
            for text in (
                "ann, 21.60",
                "ann,21.60",
                "21.60, Ann.",
                '"ann" (21.60)',
                "Ann's 21.60",
                "ann 21.60.",
                "ann charged 21.60 last Thursday",
                "Ann was charged 21.60 € on Thursday?",
            )
        ),
        ("ann, 22.00", ""),
        ("acme-inc. 21.60", "firm"),
        ("delivery 21.60 fee", "lunch"),
        ("lena refused", "no-funds voucher"),
        ("ann 21.60 refused", "no-payee"),
        ("Ann: 21.60, declined yesterday.", "no-payee"),
        ("refused", "no-funds no-payee voucher"),
        ("anna 21.60 refused", ""),
        ("an paid 7.77", "by-an"),
        ("an,7.77", "by-an"),
        ("7.77 paid by An", "by-an"),
        ("an refused", ""),
        ("user10 paid 7.77", "by-10"),
        ("a payment of 7.77", "by-10 by-an"),
        ("paid 7.77 twice", "by-10 by-an"),
        ("p1", "sent"),
        ("P10?", "payout:p10"),
        ("p2", "payout:p10 payout:p2"),
    ],
)
def test_a_sentence_of_a_ticket_finds_its_payment(web, text, expected):
    assert found(web, "/search", q=text) == expected
    assert "could not read" not in read(web, "/search", q=text)


@pytest.mark.parametrize("text", ["ann fee", "ann Thursday"])
def test_the_memo_of_another_customer_does_not_hide_the_payments_of_the_named_one(web, text):
    ids = [tx_id for tx_id, _ in lines(web.get("/search", params={"q": text}))]
    assert ids.index("lunch") < ids.index("annual")


@pytest.mark.parametrize(("text", "field"), [("p1", 'name="id_part" value="p1"'), ("declined", '"refused" selected')])
def test_the_filter_of_a_result_continues_the_same_search(web, text, field):
    page = web.get("/search", params={"q": text})
    filtered = follow(web, page, "Filter")
    assert (lines(filtered), field in filtered.text) == (lines(page), True)


def test_several_outcomes_share_the_time_of_one(web, monkeypatch):
    shares, find_payments = [], search.find_payments

    def noting(bank, wanted, **options):
        shares.append(options["time_share"] if wanted["state"] else 0)
        return find_payments(bank, wanted, **options)

    def time_for(text):
        shares.clear()
        read(web, "/search", q=text)
        return sum(shares)

    monkeypatch.setattr(search, "find_payments", noting)
    assert time_for("99.99 held released expired refunded refused") == pytest.approx(time_for("99.99 held"))


def test_the_totals_below_a_list_of_accounts_cover_that_list(web):
    addresses = [address for address, text in links(web.get("/search?q=user1")) if text.startswith("Totals and")]
    assert [found(web, address) for address in addresses] == ["by-10 cart"]
