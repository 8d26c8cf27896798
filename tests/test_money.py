from decimal import Decimal, localcontext
from fractions import Fraction

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from bankd.money import split, to_decimal, to_minor, to_text
from bankd.types import BALANCE_MAX


@pytest.mark.parametrize(
    ("amount", "exponent", "minor"),
    [
        ("12.50", 2, 1250),
        ("-0.29", 2, -29),
        ("1,250.00", 2, 125000),
        (12, 2, 1200),
        (12, 0, 12),
        (Decimal("1.250"), 2, 125),
        (Decimal("1.251"), 3, 1251),
        (Decimal("-1E+3"), 0, -1000),
        (Decimal("-0.000"), 2, 0),
    ],
)
def test_an_amount_becomes_exact_minor_units(amount, exponent, minor):
    assert to_minor(amount, exponent) == minor


@settings(max_examples=30)
@given(st.integers(-BALANCE_MAX, BALANCE_MAX), st.integers(0, 9))
def test_minor_units_come_back_whatever_the_precision_of_decimal_is(minor, exponent):
    with localcontext(prec=2):
        assert to_minor(to_decimal(minor, exponent), exponent) == to_minor(to_text(minor, exponent), exponent) == minor


def test_an_amount_has_all_decimals_of_its_currency():
    assert [to_text(-1250), to_text(1250, 0), str(to_decimal(1000, 3))] == ["-12.50", "1250", "1.000"]


@pytest.mark.parametrize(
    ("function", "arguments", "error", "sentence"),
    [
        (to_minor, [0.5], TypeError, "a float is not exact"),
        (to_minor, [True], TypeError, "not bool"),
        (to_minor, ["1,250"], ValueError, "ambiguous"),
        (to_minor, ["0.5", 0], ValueError, "the smallest unit is 1"),
        (to_minor, [Decimal("1.005")], ValueError, "too many decimals"),
        (to_minor, [Decimal("NaN")], ValueError, "must be a number"),
        (to_minor, [Decimal("1e999999999")], ValueError, "more than 100 digits"),
        (to_minor, [Decimal("1e-999999999")], ValueError, "more than 100 digits"),
        (to_minor, [BALANCE_MAX + 1, 0], ValueError, "too large"),
        (to_minor, ["1", -1], ValueError, "0 to 9"),
        (to_text, [12.0], TypeError, "int of minor units"),
        (to_decimal, [Decimal(12)], TypeError, "int of minor units"),
        (split, [1.0, [1]], TypeError, "int of minor units"),
        (split, [1, [0.5, 0.5]], TypeError, "a float is not exact"),
        (split, [1, {7: 1}], TypeError, "must be a list"),
        (split, [1, [2, -1]], ValueError, "0 or more"),
        (split, [1, [0]], ValueError, "more than 0"),
        (split, [1, []], ValueError, "more than 0"),
    ],
)
def test_what_is_not_exact_is_refused(function, arguments, error, sentence):
    with pytest.raises(error, match=sentence):
        function(*arguments)


@pytest.mark.parametrize(
    ("minor", "shares", "parts"),
    [
        (100, [1, 1, 1], [34, 33, 33]),
        (-100, [1, 1, 1], [-34, -33, -33]),
        (100, [Fraction(1, 3), Fraction(1, 6), Decimal("0.5"), 0], [33, 17, 50, 0]),
        (3 * 10**18, [Fraction(1, 3), Fraction(2, 3)], [10**18, 2 * 10**18]),
        (1, [0, 1, 2], [0, 0, 1]),
        (10_00, [Decimal("97.1"), Decimal("2.9")], [971, 29]),
    ],
)
def test_the_largest_remainders_get_what_is_left(minor, shares, parts):
    assert split(minor, shares) == parts


@settings(max_examples=30)
@given(st.integers(-BALANCE_MAX, BALANCE_MAX), st.lists(st.integers(0, 10**20), min_size=1).filter(any))
def test_parts_add_up_and_each_is_less_than_a_unit_from_its_share(minor, shares):
    parts = split(minor, shares)
    assert sum(parts) == minor
    assert all(abs(part - Fraction(minor * share, sum(shares))) < 1 for part, share in zip(parts, shares, strict=True))


@pytest.mark.parametrize(
    ("shares", "said"),
    [
        ([Fraction(-1, 3), 1], "0 or more"),
        ([Fraction(10**10_001, 3)], "more than 10,000 digits in its numerator"),
        ([Fraction(1, 3**15_000), Fraction(1, 2**20_000)], "common denominator .* more than 10,000 digits"),
    ],
)
def test_negative_or_endless_fraction_is_refused(shares, said):
    with pytest.raises(ValueError, match=said):
        split(100, shares)
