"""Wrap text for a terminal, which would otherwise break a long line inside a word or an amount.

A line breaks between its fields, which two or more spaces separate. A field that is too long breaks between its words.
Continuation lines are indented, so that a user's text cannot pose as a line of ours.

A suggested command stays on one line, or continues after a backslash. Otherwise pasting it would run its first half.
A word that is wider than the terminal, such as a long path, stays whole, so that it can be copied.

Throughout, `room` is the available width in columns. A line is split into *pieces* that should each stay on one line,
and a piece's *gap* is the spaces before it.
"""

import re
from collections.abc import Iterator
from math import inf
from typing import Final
from unicodedata import combining, east_asian_width

INDENT: Final = 4
VALUE_CHARS_MAX: Final = 40  # Within a command, a longer value may stand below its flag.
CONTINUED: Final = " \\"  # the shell's line continuation

# The patterns are compiled at their first use, because most commands print no long line.
_CONTROL: Final = r"\r|\x1b\[[0-9;]*[A-Za-z]"  # a carriage return or an ANSI escape sequence
_QUOTED: Final = r"""'[^']*'|"[^"]*"|\\."""  # text in single or double quotes, or a character after a backslash
# One argument of a command. It ends at a space or at the punctuation of a sentence. It consists of quoted text,
# ordinary characters, commas and colons with no space after them, and a colon before a flag (`--prefix shop: --sum`).
_ARGUMENT: Final = rf"""(?:{_QUOTED}|[^ '"\\`();,:]|[,:](?! )|:(?= -))+"""
# A suggested command: an optional "(" or "`", an optional directory, one of the programs that our messages suggest, and
# at least one argument. `export` counts only before NAME=, because it is also an ordinary word.
_COMMAND: Final = rf"[(`]?(?:[^ ]*/)?(?:bankctl|bankd|chmod|mv|pip|export(?= \w+=))(?: {_ARGUMENT})+"
_FLAG: Final = rf"--[a-z-]+[ =](?!--){_ARGUMENT}"  # a flag with its value
_QUANTITY: Final = r"[^ ]*\d (?:[A-Z][A-Z0-9_]+|[KMGT]iB|B|ms|s|min|h)\b"  # such as "12.50 EUR" or "3 ms"
# Captures a gap and a word. A whole command, a flag with its value, and a number with its unit each count as one word.
_WORD: Final = rf"( *)((?:{_COMMAND}|{_FLAG}|{_QUANTITY}|[^ ])[^ ]*)"
# The start of a line that has exactly two fields: any indentation, the first field, and the gap after it. That field is
# one word, or two or three short ones in lower case. The lookahead at the end rules out a further gap.
_LABEL: Final = r" *(?:[^ ]{1,17}|[a-z]{1,8}(?: [a-z]{1,8}){1,2}) {2,}(?! |.*  )"


def width(text: str) -> int:
    """Return how many terminal columns the text takes. Colors take none."""
    if "\x1b" in text:
        text = re.sub(_CONTROL, "", text)
    if text.isascii():
        return len(text)
    return sum(0 if combining(c) else 2 if east_asian_width(c) in "WF" else 1 for c in text)


def wrap(text: str, room: float) -> str:
    """Break each line of the text that is wider than `room`."""
    if room == inf:
        return text
    return "\n".join(line if width(line) <= room else "\n".join(_break_line(line, room)) for line in text.split("\n"))


def _break_line(line: str, room: float) -> Iterator[str]:
    line = line.rstrip(" ")  # The search for a word would scan these spaces again from each of them.
    if label := re.match(_LABEL, line):  # Continuation lines are aligned with the second field.
        indent = width(label[0])
        pieces = re.findall(_WORD, line)
    else:
        indent = len(line) - len(line.lstrip(" ")) + INDENT
        pieces = list(_split_fields(line, room - indent))
    current = ""
    for gap, piece in pieces:
        if current and width(current + gap + piece) > room:
            yield current
            current, gap = "", " " * indent
        current += gap + piece
        if width(current) > room:  # The piece is alone on its line, and is still too wide.
            *full, current = _break_piece(gap, piece, indent, room)
            yield from full
    yield current


def _split_fields(line: str, room: float) -> Iterator[tuple[str, str]]:
    """Yield each field that fits into `room`, and the words of the others, each with the spaces before it."""
    fields: list[list[tuple[str, str]]] = []
    for gap, word in re.findall(_WORD, line):
        if len(gap) > 1 or not fields:
            fields.append([])
        fields[-1].append((gap, word))
    for words in fields:
        gap, _ = words[0]
        field = " ".join(word for _, word in words)
        if width(field) <= room:
            yield gap, field
        else:
            yield from words


def _break_piece(gap: str, piece: str, indent: int, room: float) -> Iterator[str]:
    """Break a piece that is too long for a line of its own. The lines of a command are joined by backslashes."""
    ending = CONTINUED if re.match(_COMMAND, piece) else ""
    # Split at the spaces outside of quotes, but keep a flag together with a short value.
    flag_before_short_value = rf"--[a-z-]+ (?=[^ -][^ ]{{0,{VALUE_CHARS_MAX}}}(?: |$))"
    first, *words = re.findall(rf"(?:{flag_before_short_value})?(?:{_QUOTED}|[^ ])+", piece)
    current = gap + first
    for word in words:
        if width(f"{current} {word}{ending}") > room:
            yield _outdent(current + ending, room)
            current = " " * indent + word
        else:
            current += f" {word}"
    yield _outdent(current, room)


def _outdent(line: str, room: float) -> str:
    """Keep only one space of the indentation, if the line does not fit otherwise."""
    return re.sub("^ +", " ", line) if width(line) > room else line
