"""Send a report as a CSV file."""

import csv
import io
import re
from collections.abc import Iterable, Sequence
from typing import Final

import anyio.to_thread
from starlette.responses import Response

from bankd.base.text.currency_signs import is_known_sign
from bankd.base.text.spreadsheet import exactly_for_spreadsheet

LINES_MAX: Final = 50_000  # A report is kept in memory. `bankctl` prints one of any length.

# The digits and the punctuation of a number, a date or a time. That includes an E or a T between two numbers.
_NUMERIC: Final = re.compile(r"(?<=\d)[.,]?\s*[et](?=[\s+-]*\d)|[\d\s.,:/()%'+-]", re.IGNORECASE)
_DATE_WORD: Final = re.compile(
    r"[ap]m|(?:jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec|mon|tue|wed|thu|fri|sat|sun)[a-z]{0,6}", re.IGNORECASE
)


def text_cell(text: str) -> str:
    """Return a user's text with an apostrophe in front if a spreadsheet could run it or convert it.

    This marks more than `exactly_for_spreadsheet`, such as (5), 50%, $5 and 2026-11-05T10:00:00. That function cannot
    mark them, because `bankctl batch` removes exactly its apostrophes, and derives idempotency keys from the result.
    """
    if text.isdecimal() and text.isascii():  # A spreadsheet keeps most whole numbers as they are.
        return exactly_for_spreadsheet(text)
    words = _NUMERIC.sub(" ", text).split()
    is_value = any(map(str.isdecimal, text)) and all(
        is_known_sign(word) or _DATE_WORD.fullmatch(word) for word in words
    )
    return f"'{text}" if is_value or text.strip().lower() in ("true", "false") else exactly_for_spreadsheet(text)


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
