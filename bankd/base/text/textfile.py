"""Detect the encoding of a user's text file, such as a CSV export or a configuration, and decode it.

A byte order mark selects the encoding. Without one, the file is UTF-8, or UTF-16 if every second byte at its beginning
is zero. That is unambiguous, because none of our input files may contain a NUL.

Bytes that are not UTF-8 come from a legacy code page, and nothing in a file says which one: E9 is "é" in Windows-1252
and "й" in Windows-1251. A guess could name another account or another directory, so the file is refused, unless the
caller names the code page.
"""

import codecs
import re
from typing import Final

MARKS: Final = (  # UTF-32 comes first, because its little-endian mark begins with that of UTF-16.
    (codecs.BOM_UTF8, "utf-8-sig"),
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)
SHOWN_BYTES: Final = 40  # an error quotes at most this many bytes on each side of an invalid byte
_WORD_END: Final = re.compile(rb"""[\r\n\t,;|"'=]""")


class NotText(ValueError):
    """A byte that is not text, at `line` and `column` (both from 1; columns are characters). Raised by `decode`."""

    def __init__(self, line: int, column: int, message: str) -> None:
        super().__init__(message)
        self.line = line
        self.column = column


def decode(content: bytes, code_page: str | None = None) -> str:
    """Decode `content`, and strip its byte order mark. `code_page` applies only if there is no mark.

    Raises:
      NotText: a byte is invalid in that encoding.
    """
    marked = next((encoding for mark, encoding in MARKS if content.startswith(mark)), None)
    encoding = marked or code_page or unmarked_utf16(content) or "utf-8"
    try:
        return content.decode(encoding)
    except UnicodeDecodeError as error:
        before = error.object[: error.start].decode(encoding, errors="replace")
        line_ends = before.count("\n") + before.count("\r") - before.count("\r\n")
        last_line_end = max(before.rfind("\n"), before.rfind("\r"))
        raise NotText(line_ends + 1, len(before) - last_line_end, describe_bad_byte(error, encoding)) from None


def unmarked_utf16(content: bytes) -> str | None:
    """Detect UTF-16 without a byte order mark, assuming that the file begins with two ASCII characters."""
    match [byte == 0 for byte in content[:4]]:
        case [False, True, False, True]:
            return "utf-16-le"
        case [True, False, True, False]:
            return "utf-16-be"
    return None


def describe_bad_byte(error: UnicodeDecodeError, encoding: str) -> str:
    """Return the error message. For UTF-8, it quotes the surrounding word, so that the user can find it."""
    faulty = f"byte {error.object[error.start]:02X}"
    if encoding != "utf-8":
        return f"{faulty} is not {encoding.removesuffix('-sig').upper()}"
    begin = _WORD_END.split(error.object[max(error.start - SHOWN_BYTES, 0) : error.start])[-1]
    end = _WORD_END.split(error.object[error.start : error.start + SHOWN_BYTES])[0]
    word = (begin + end).decode("cp1252", errors="replace").strip()
    return f"{faulty} is not UTF-8: the file was saved in another encoding (in Windows-1252 this reads {word!r})"
