"""An optional text of recorded transfers, such as their memos. Only transfers that have one take memory for it."""

from array import array
from bisect import bisect_left
from collections.abc import Mapping

import attrs


@attrs.define(eq=False)
class SparseTexts:
    """The texts by row, in the order of the rows. Invariant: `rows` and `texts` are equally long, and only a forgotten text is empty."""

    rows: "array[int]" = attrs.field(factory=lambda: array("Q"))
    texts: list[str] = attrs.field(factory=list)
    _forgotten: int = attrs.field(init=False, default=0)  # places at the front

    def extend(self, first: int, texts: Mapping[int, str]) -> None:
        """Append the texts of a block, by its own rows, of which row 0 is row `first` here."""
        self.rows.extend([first + row for row in texts])
        self.texts += texts.values()

    def block(self, begin: int, end: int) -> dict[int, str]:
        """Return the texts of these rows, by row from `begin`."""
        found = range(bisect_left(self.rows, begin), bisect_left(self.rows, end))
        return {self.rows[place] - begin: self.texts[place] for place in found}

    def forget(self, end: int) -> dict[int, str]:
        """Forget the texts before this row. Return those that were not forgotten yet, by row."""
        places = slice(self._forgotten, bisect_left(self.rows, end, self._forgotten))
        texts = dict(zip(self.rows[places], self.texts[places], strict=True))
        self.texts[places] = [""] * len(texts)
        self._forgotten = places.stop
        if 2 * self._forgotten >= len(self.rows):  # seldom, because all that follow must move
            del self.rows[: self._forgotten], self.texts[: self._forgotten]
            self._forgotten = 0
        return texts

    def at(self, row: int) -> str:
        """Return the text of a row, or "" if it has none."""
        place = bisect_left(self.rows, row)
        has_text = place < len(self.rows) and self.rows[place] == row
        return self.texts[place] if has_text else ""
