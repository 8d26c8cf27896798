"""A file as this version reads it, and the rows of a workbook that bankctl 0.3.0 read in another way.

Release 0.3.0 left escapes such as _x000D_ in the texts, and paid the total row of a table. `older_versions` decides for
each row whether the old or the current reading is sent.

A row that 0.3.0 has sent must be sent with the same values again. Otherwise it could get a new id, and be paid twice.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Any

import attrs

from bankctl.batch.layout import BatchInvalid, Fault
from bankctl.batch.source.table import Source


@attrs.frozen
class RowIn030:
    """A workbook row as release 0.3.0 read it."""

    csv: bytes  # the row as one line of CSV
    # Why today's release would refuse the row. A row with faults is left as an empty line in `FileVersions.present`.
    # The faults are reported only later, by `choose`, because 0.3.0 may have paid the row already.
    faults: Sequence[Fault]
    is_total: bool  # the row adds up other rows


@attrs.frozen
class FileVersions:
    present: Source  # the file in the current reading; a workbook is already converted to CSV
    rows_in_0_3_0: Mapping[int, RowIn030] = attrs.Factory(dict)  # by line
    # The file as releases up to 0.11.0 read it, if that may differ. They used only the last of several --ignore flags.
    with_last_ignore: "FileVersions | None" = None

    def with_settings(self, **settings: Any) -> "FileVersions":
        """Return the same versions, in which these fields of each `Source` are replaced."""
        older = self.with_last_ignore and self.with_last_ignore.with_settings(**settings)
        return attrs.evolve(self, present=attrs.evolve(self.present, **settings), with_last_ignore=older)

    def in_0_3_0(self) -> Source:
        """Return the whole file as 0.3.0 read it. The result is only for looking up ids, and must not be sent."""
        return self._with_rows_of_0_3_0(self.rows_in_0_3_0)

    def choose(self, old_lines: Collection[int]) -> Source:
        """Return the file to send, which has these lines as 0.3.0 read them.

        Raises:
          BatchInvalid: another line has a fault, or the file has a total row, which is never sent.
        """
        faults: list[Fault] = []
        for line, row in self.rows_in_0_3_0.items():
            if row.is_total or line not in old_lines:
                faults += row.faults
        if faults:
            raise BatchInvalid(faults)
        return self._with_rows_of_0_3_0(old_lines)

    def _with_rows_of_0_3_0(self, old_lines: Collection[int]) -> Source:
        if not old_lines:
            return self.present
        lines = self.present.content.split(b"\n")
        for line in old_lines:
            lines[line - 1] = self.rows_in_0_3_0[line].csv
        return attrs.evolve(self.present, content=b"\n".join(lines))
