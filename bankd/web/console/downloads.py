"""Send a report as a CSV file, at once or as a stream."""

import csv
import io
import re
from codecs import BOM_UTF8
from collections.abc import AsyncGenerator, Iterable, Sequence
from contextlib import aclosing
from typing import Final

import anyio.to_thread
import attrs
from starlette.datastructures import Headers
from starlette.responses import Response
from starlette.types import Message, Send

from bankd.base.text.currency_signs import SIGNS
from bankd.base.text.spreadsheet import exactly_for_spreadsheet
from bankd.errors import BankError

# A download keeps its caller's client, and a worker has room for only so many. A send waits until a good part of the
# socket's buffer is free, which may be a megabyte. So the limit is long, for the sake of slow readers.
STALL_S_MAX: Final = 300

type Records = Iterable[Sequence[object]]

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


async def csv_file(name_parts: Iterable[object], records: Records) -> Response:
    """Return the records as a CSV download. Its name joins those of `name_parts` that are not empty.

    The caller must escape user-supplied text with `text_cell`. This function cannot escape every cell, because
    amounts must stay numbers.
    """
    return Response(BOM_UTF8 + await _encode(records), headers=_headers(name_parts))  # Excel needs the BOM.


class DownloadFailed(Exception):
    """A download has failed after its status was sent. The server then drops the connection, so the browser knows."""


@attrs.frozen
class StreamedCsv:
    """A download like that of `csv_file`, whose records are read only as fast as the browser takes them."""

    name_parts: Sequence[object]
    first_records: Records
    more_records: AsyncGenerator[Records]

    async def stream(self, send: Send, *, with_body: bool) -> None:
        """Send the file. Raises DownloadFailed if it cannot be completed, or if its reader stalls."""

        async def send_in_time(message: Message) -> None:
            with anyio.move_on_after(STALL_S_MAX):
                return await send(message)
            raise DownloadFailed(f"a download has ended early: its reader took next to nothing for {STALL_S_MAX} s")

        async def send_bytes(body: bytes) -> None:
            await send_in_time({"type": "http.response.body", "body": body, "more_body": True})

        # nginx would otherwise read the whole file, however slow the browser is.
        headers = Headers(_headers(self.name_parts) | {"x-accel-buffering": "no"})
        await send_in_time({"type": "http.response.start", "status": 200, "headers": headers.raw})
        try:
            if with_body:
                await send_bytes(BOM_UTF8 + await _encode(self.first_records))
                async with aclosing(self.more_records):
                    async for records in self.more_records:
                        await send_bytes(await _encode(records))
        except DownloadFailed:
            raise
        except Exception as error:
            # A proxy or a middleware may hide that the connection was dropped, so the file says it, too.
            cause = error if isinstance(error, BankError) else "an internal error"
            await send_bytes(await _encode([["ERROR", f"this file is incomplete, so download it again ({cause})"]]))
            raise DownloadFailed(f"a download has ended early: {error!r}") from error
        await send_in_time({"type": "http.response.body"})


async def _encode(records: Records) -> bytes:
    file = io.StringIO()
    await anyio.to_thread.run_sync(csv.writer(file).writerows, records)
    return file.getvalue().encode()


def _headers(name_parts: Iterable[object]) -> dict[str, str]:
    name = re.sub(r"[^A-Za-z0-9_-]", "-", "_".join(map(str, filter(None, name_parts))))
    return {"content-type": "text/csv; charset=utf-8", "content-disposition": f'attachment; filename="{name}.csv"'}
