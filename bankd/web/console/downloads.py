"""Send a report as a CSV file."""

import csv
import io
import re
from collections.abc import Iterable, Sequence
from typing import Final

import anyio.to_thread
from starlette.responses import Response

from bankd.base.text.currency_signs import SIGNS
from bankd.base.text.spreadsheet import exactly_for_spreadsheet

LINES_MAX: Final = 50_000  # A report is kept in memory. `bankctl` prints one of any length.

# The parts of what LibreOffice converts. It reads the currency sign of the user's locale, which we do not know. A sign
# such as R counts only beside a space, because R-1042 and RM44 are more likely ids than rand and ringgit.
_LETTERS: Final = "|".join(filter(str.isalpha, SIGNS))
_SYMBOL: Final = "|".join(["CHF", *(re.escape(sign) for sign in SIGNS if not (sign.isascii() and sign.isalpha()))])
_NUMBER: Final = r"(?:\d+(?:[.,']\d{3})*(?:[.,]\d*)?|[.,]\d+)(?:\s*+[eE]\s*+[+-]?\d+)?"
_PADDING: Final = r"[\s()+-]*+"
_AMOUNT: Final = re.compile(
    rf"{_PADDING}(?:{_SYMBOL}|(?:{_LETTERS})\.?\s)?{_PADDING}{_NUMBER}"
    rf"(?:\s+(?:{_LETTERS})\.?|{_PADDING}(?:{_SYMBOL}|%))?{_PADDING}"
)
_MONTH: Final = (
    r"(?:(?:jan|febr?)(?:uary)?|mar(?:ch)?|apr(?:il)?|may|june?|july?|aug(?:ust)?|(?:sept?|oct|nov|dec)(?:[eo]m?ber)?)"
)
_WEEKDAY: Final = r"(?:(?:mon|tues?|wed(?:nes)?|thu(?:rs)?|fri|sat(?:ur)?|sun)(?:day)?\.?)"
_DATE: Final = (
    rf"(?:\d{{1,4}}[-/.]\d\d?[-/.]\d{{1,4}}|\d\d?[-/]\d\d?|(?:\d\d?[-. ]*)?{_MONTH}[-., ]*\d{{1,4}}(?:,? \d{{4}})?)"
)
_TIME: Final = r"(?:\(?\d+(?:(?::\d\d?){1,2}(?:[.,]\d+)?:?|:)(?: ?[ap]m)?\)?|\d\d?[- ]?[ap]m)"
_MOMENT: Final = re.compile(
    rf"(?:{_WEEKDAY},? ?)?{_DATE}(?:[-, ]*{_WEEKDAY}|(?: ++|t){_TIME})?|{_TIME}|true|false", re.IGNORECASE
)


def text_cell(text: str) -> str:
    """Return a user's text with an apostrophe in front if a spreadsheet could run it or convert it.

    This marks more than `exactly_for_spreadsheet`, such as (5), 50%, $5 and 2026-11-05T10:00:00. That function cannot
    mark them, because `bankctl batch` removes exactly its apostrophes, and derives idempotency keys from the result.
    """
    if text.isdecimal() and text.isascii():  # A spreadsheet keeps most whole numbers as they are.
        return exactly_for_spreadsheet(text)
    is_converted = _AMOUNT.fullmatch(text) or _MOMENT.fullmatch(text.strip())
    return f"'{text}" if is_converted else exactly_for_spreadsheet(text)


async def csv_file(name_parts: Iterable[object], records: Iterable[Sequence[object]]) -> Response:
    """Return the records as a CSV download. Its name joins those of `name_parts` that are not empty.

    The caller must escape user-supplied text with `text_cell`. This function cannot escape every cell, because
    amounts must stay numbers.
    """
    file = io.StringIO()
    await anyio.to_thread.run_sync(csv.writer(file).writerows, records)
    name = "_".join(map(str, filter(None, name_parts)))
    headers = {"content-disposition": f'attachment; filename="{re.sub(r"[^A-Za-z0-9_-]", "-", name)}.csv"'}
    return Response(file.getvalue().encode("utf-8-sig"), headers=headers, media_type="text/csv")  # Excel needs the BOM.
