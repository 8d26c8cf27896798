"""Protect texts in CSV from being changed by a spreadsheet that opens the file, and read them back.

A spreadsheet runs a cell that begins like a formula, and converts one that looks like a number or a date. An apostrophe
in front prevents both. A text that has such an apostrophe already gets another one, so reading is the exact inverse.

For example, =A1 is written as '=A1, and '=A1 as ''=A1.
"""

import re
from collections.abc import Sequence
from typing import Final

# The signs that begin a formula, some also in full width. The system's account @opening is not escaped, because scripts
# rely on that spelling.
_SIGNS: Final = r"[=+\-\t\r\uFF1D\uFF0B\uFF0D]"
_FORMULA_START: Final = rf"(?:{_SIGNS}|(?!@opening\Z)[@\uFF20])"
# In the narrow rule, which `keep_before_at` selects, an @ begins a formula only if a parenthesis follows.
_FORMULA_START_NARROW: Final = rf"(?:{_SIGNS}|[@\uFF20][^(\uFF08]*[(\uFF08])"
_FORMULA: Final = re.compile(rf"'*{_FORMULA_START}")  # the start of a formula, after any number of apostrophes
_FORMULA_NARROW: Final = re.compile(rf"'*{_FORMULA_START_NARROW}")
# A spreadsheet that splits cells at `;` starts a new cell there, even within our quotes.
# So a;=A1 is written as a;'=A1. _NEXT_CELL finds the `;` of the first form, and _ESCAPED_CELL the `;'` of the second.
# Both look ahead for the start of a formula, after any number of apostrophes and quotes.
_NEXT_CELL: Final = re.compile(rf";(?=['\"]*{_FORMULA_START})")
_ESCAPED_CELL: Final = re.compile(rf";'(?=['\"]*{_FORMULA_START})")
_ESCAPED_CELL_NARROW: Final = re.compile(rf";'(?=['\"]*{_FORMULA_START_NARROW})")

# A number in scientific notation, such as 1.23457E+11: one digit, optional decimals, and an exponent of 2 or 3 digits.
_SHORTENED: Final = re.compile(r"[0-9](?:[.,][0-9]+)?E\+[0-9]{2,3}", re.ASCII)
_MONTHS: Final = "jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec"
_MONTH: Final = rf"(?:{_MONTHS})[a-z]{{0,6}}"  # abbreviated or in full
_FIRST_OF_CONVERTED: Final = "0123456789.,adfjmnostADFJMNOST"  # each first character that the next pattern allows
# What spreadsheets take for a number, a date or a time, and then write in another way. Whole numbers of up to 11 digits
# without a leading zero stay as they are.
_CONVERTED: Final = re.compile(
    # A leading zero (007), 12 or more digits, decimals (1.50), or an exponent (1E5).
    r"0[0-9]+|[0-9]{12,}|[0-9]*[.,][0-9]+(?:e[+-]?[0-9]+)?|[0-9]+e[+-]?[0-9]+"
    # Two to four groups of digits with separators, and an optional am or pm: 2026-11, 3/4, 12:30 pm.
    r"|[0-9]{1,4}(?:[-/.:, ]{1,2}[0-9]{1,4}){1,3}(?: ?[ap]m)?"
    # A month, followed by one or two numbers: MAR1, March 1, 2026.
    rf"|{_MONTH}[-/., ]{{0,2}}[0-9]{{1,4}}(?:[-/., ]{{1,2}}[0-9]{{1,4}})?"
    # A number, a month and an optional second number (1-Mar-26), or a boolean.
    rf"|[0-9]{{1,4}}[-/., ]{{0,2}}{_MONTH}(?:[-/., ]{{0,2}}[0-9]{{1,4}})?|true|false",
    re.ASCII | re.IGNORECASE,
)
# The start of a line, in lower case, that may be a formula or be converted: neither a letter nor a digit, or a digit
# unless the line has the length and the hyphens of a UUID, or a month or a boolean.
_SUSPECT_START: Final = re.compile(rf"\n(?:[^a-z0-9\n]|[0-9](?!.{{7}}-.{{4}}-.{{22}})|{_MONTHS}|true|false)")


def for_spreadsheet(text: str) -> str:
    """Return the text with an apostrophe before each part that a spreadsheet would run as a formula.

    A text such as 1E+15 gets one, too. Otherwise it would be read back as a number that has lost its digits.
    """
    if text[:1].isalnum() and ";" not in text and "E+" not in text:  # the fast path for nearly all texts
        return text
    # `from_spreadsheet` removes the apostrophe of '007, so a text that really is '007 needs a second one.
    needs_apostrophe = is_shortened(text) or (text.startswith("'") and _is_converted(text))
    text = _NEXT_CELL.sub(";'", text)
    return f"'{text}" if needs_apostrophe or _FORMULA.match(text) else text


def exactly_for_spreadsheet(text: str) -> str:
    """Protect a text like `for_spreadsheet`, and also if a spreadsheet would convert it to a number or a date."""
    return f"'{text}" if _is_converted(text) else for_spreadsheet(text)


def column_for_spreadsheet(texts: Sequence[str]) -> Sequence[str]:
    """Return `exactly_for_spreadsheet` of each text. Most columns need no apostrophe, which one search shows."""
    lines = "\n" + "\n".join(texts)
    if ";" in lines or _SUSPECT_START.search(lines.lower()):
        return [*map(exactly_for_spreadsheet, texts)]
    return texts


def from_spreadsheet(cell: str, *, keep_before_at: bool = False) -> str:
    """Return the text without the apostrophes that the functions above add.

    With `keep_before_at`, the apostrophe of '@ann stays. `bankctl batch` derives the idempotency keys of rows from that
    result, so it must never change.
    """
    if "'" not in cell:
        return cell
    formula, escaped_cell = (_FORMULA_NARROW, _ESCAPED_CELL_NARROW) if keep_before_at else (_FORMULA, _ESCAPED_CELL)
    text = cell[1:] if cell.startswith("'") and (formula.match(cell) or _is_converted(cell)) else cell
    return escaped_cell.sub(";", text)


def has_at_sign(text: str) -> bool:
    """Return whether the text contains an at sign, the only character that `keep_before_at` treats differently."""
    return "@" in text or "\N{FULLWIDTH COMMERCIAL AT}" in text


def is_shortened(cell: str) -> bool:
    """Return whether the cell looks like 1.23457E+11, which spreadsheets make of 123456789012."""
    return "E+" in cell and _SHORTENED.fullmatch(cell) is not None


def _is_converted(text: str) -> bool:
    """Whether a spreadsheet would convert the text, without its leading apostrophes, to a number, date or boolean."""
    text = text.lstrip("'")
    is_like_uuid = len(text) > 32 and text.count("-") > 1  # too long for a date, and the pattern is slow for these
    return not is_like_uuid and text[:1] in _FIRST_OF_CONVERTED and _CONVERTED.fullmatch(text) is not None
