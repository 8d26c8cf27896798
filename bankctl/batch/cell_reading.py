"""Parse the cells of a file as account ids, transfer ids and texts. This module does no I/O.

Cells that people typed are normalized with `tidy`, so `ann ` becomes `ann`. Cells that bankctl wrote are taken
verbatim, because `ann ` and `ann` can be two accounts.
"""

import attrs

from bankd.base.text.spreadsheet import from_spreadsheet, is_shortened
from bankd.base.text.tidy import tidy
from bankd.core.ledger.validation import SYSTEM_PREFIX


@attrs.frozen
class Reading:
    """The rules by which the cells of one file are parsed.

    In CSV, a leading apostrophe stops a spreadsheet from reading a cell such as '@ann as a formula, and parsing removes
    it.
    """

    is_csv: bool
    is_exact: bool  # bankctl wrote the file, so its cells are not normalized
    is_for_hash: bool = False  # keep the apostrophe before an @, and normalize all account names (`as_hashed`)
    has_decimals: bool = attrs.Factory(lambda own: own.is_csv, takes_self=True)  # otherwise amounts are minor units

    def value(self, cell: str) -> str:
        """Parse a transfer id or a text. Raises ValueError for a number that a spreadsheet shortened, as to 1.2E+15."""
        return self._strip_text_marker(cell if self.is_exact else tidy(cell), keep_before_at=self.is_for_hash)

    def account(self, cell: str) -> str:
        """Parse an account id. Raises ValueError as `value` does."""
        cell = cell if self.is_exact and not self.is_for_hash else tidy(cell)
        name = self._strip_text_marker(cell, keep_before_at=self.is_for_hash)
        if name.startswith(SYSTEM_PREFIX):
            # Only system accounts begin with @, so the apostrophe of '@ann must be a part of the name.
            return self._strip_text_marker(cell, keep_before_at=True)
        return name

    def _strip_text_marker(self, cell: str, *, keep_before_at: bool) -> str:
        """Remove the apostrophe that marks a CSV cell as text."""
        if not self.is_csv:
            return cell
        if is_shortened(cell):
            raise ValueError(
                f"{cell} is a number that a spreadsheet has shortened "
                f"(format its column as text, and write the number again; if this is the text itself, write '{cell})"
            )
        return from_spreadsheet(cell, keep_before_at=keep_before_at)
