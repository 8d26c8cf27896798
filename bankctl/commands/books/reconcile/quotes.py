"""Repair CSV whose writer has not doubled the quotes inside a text, as in `"UAB "Gintaro Takas"","120.50"`.

A writer that quotes no cell leaves a text that begins with a quote and goes on, as in `"Blue Door" cafe;120,50`.

Valid rows stay as they are. So does a row whose cells are in doubt, which the reader then refuses.
"""

import re


def double_quotes(text: str, separator: str, header_line: int, cell_count: int) -> tuple[str, list[int]]:
    """Return the repaired text, and the numbers of the repaired lines.

    A repaired row below `header_line` must have `cell_count` cells. The lines of a title may have any number.
    """
    if '"' not in text:
        return text, []
    blanks = " \t".replace(separator, "")
    cell = rf'(?:"(?:[^"]++|"")*+"[{blanks}]*+|(?!")[^{separator}\r\n]*+)'
    valid_row = rf"{cell}(?:[{separator}]{cell})*+"
    parts, repaired_lines, line = [], [], 1
    for match in re.finditer(rf"(?:{valid_row}|(?P<invalid>[^\r\n]++))(?P<end>\r\n|\r|\n|\Z)", text):
        row = match[0]
        if match["invalid"]:
            written, count = match["invalid"].rstrip(blanks), cell_count if line > header_line else None
            cells = _split_row(written, separator, count) or _split_unquoted_texts(written, separator, count)
            if cells is None:
                parts.append(text[match.start() :])
                break
            row = separator.join(map(_requote, cells)) + match["end"]
            repaired_lines.append(line)
        parts.append(row)
        line += row.count("\n") + row.count("\r") - row.count("\r\n")
    return "".join(parts), repaired_lines


def _split_row(row: str, separator: str, cell_count: int | None) -> list[str] | None:
    """Return the cells of an invalid row with their quotes, or None if it could also be split in another way."""
    # This cuts wherever a cell could end. So it also cuts `"UAB "Takas", Vilnius"`, into halves with an unpaired quote.
    cells = re.findall(rf'("(?:.*?"|.*)|[^{separator}]*)[{separator}]', row + separator)
    unpaired = [column for column, cell in enumerate(cells) if cell.count('"') % 2]
    if len(unpaired) > 2:
        return None
    if len(unpaired) == 2:
        first, last = unpaired
        cells[first : last + 1] = [separator.join(cells[first : last + 1])]
    is_closed = all(cell[1:].endswith('"') for cell in cells if cell.startswith('"'))
    return cells if is_closed and cell_count in (None, len(cells)) else None


def _split_unquoted_texts(row: str, separator: str, cell_count: int | None) -> list[str] | None:
    """Return the cells of a row in which a text goes on after its closing quote, or None if they are in doubt."""
    cell = rf'(?:"[^"]*+"(?:"[^"]*+"|[^"{separator}])*+|(?!")[^{separator}]*+)'
    if not re.fullmatch(rf"{cell}(?:[{separator}]{cell})*+", row):
        return None
    cells = re.findall(rf"({cell})[{separator}]", row + separator)
    # In `"UAB "Takas;Vilnius" AB"`, the last quote may end one cell that began with the first.
    may_close_earlier_cell = any(one.endswith('"') and not one.startswith('"') for one in cells)
    return cells if cell_count in (None, len(cells)) and not may_close_earlier_cell else None


def _requote(cell: str) -> str:
    text = cell[1:-1] if cell.startswith('"') and cell.endswith('"') else cell
    return '"' + text.replace('"', '""') + '"'
