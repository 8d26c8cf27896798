"""Result types and formatting helpers that the recovery commands share."""

from collections.abc import Iterator
from typing import Final

import attrs

from bankd.base.text.units import counted
from bankd.storage.files.identity import Identity
from bankd.storage.replica.account_totals import AccountTotals, CurrencyTotal
from bankd.types import LogIndex

# File states, as the JSON output spells them. Files in the last three states are not checked, see verify.py. A log
# segment may also be "sealed" (complete), "open" (still appended to) or "unused".
SOUND: Final = "sound"
DAMAGED: Final = "damaged"
UNREADABLE: Final = "unreadable"
SET_ASIDE: Final = "set aside"  # an old or damaged file that was renamed or moved, and is no longer used
NOT_READ_BACK: Final = "not memory"  # a temporary file, or one that the node can rebuild
NOT_CHECKED: Final = "not checked"


@attrs.frozen
class Finding:
    """One line of the report: damage, or a harmless note. `file` is relative to the data directory."""

    file: str
    offset: int | None  # in bytes; None if the finding has no single location
    message: str

    def __str__(self) -> str:
        at = "" if self.offset is None else f" at byte {self.offset}"
        return f"{self.file}{at}: {self.message}"


@attrs.frozen
class FileLine:
    """One row in the report's table of files.

    `indexes` is the lowest and the highest log index that a segment or a snapshot covers.
    """

    file: str
    size: int
    state: str
    batches: int | None = None  # the number of write batches in a log segment; None for other files
    indexes: tuple[LogIndex, LogIndex] | None = None


Json = dict[str, object]


def field_lines(fields: Json) -> Iterator[str]:
    """One line for each field that is not empty."""
    for key, value in fields.items():
        if value not in ([], {}, None):
            yield f"{key:<16}{_shown(value)}"


def number_json(number: int | None) -> str | None:
    """Return a number as a string, because many JSON parsers keep only 53 bits of precision."""
    return None if number is None else str(number)


def numbers_json(value: object, *names: str) -> Json:
    """Return the named numeric attributes of `value` as JSON fields."""
    return {name: str(getattr(value, name)) for name in names}


def identity_json(identity: Identity) -> Json:
    restored_from = {"restored_from": identity.origin.hex()} if identity.origin else {}
    return {
        "cluster": identity.cluster,
        "cluster_id": f"{identity.cluster_id:016x}",
        "node_id": identity.node_id,
        "incarnation": f"{identity.directory_id:016x}",
        **restored_from,
    }


def describe_contents(accounts: int, transfers: int, other_rows: int) -> str:
    """Describe the contents of a ledger in a few words."""
    others = f", {counted(other_rows, 'other row')}" if other_rows else ""
    return f"{counted(accounts, 'account')}, {counted(transfers, 'transfer')}{others}"


def currency_json(total: CurrencyTotal) -> Json:
    held = numbers_json(total, "held") if total.held else {}
    return {**attrs.asdict(total.currency), **numbers_json(total, "accounts", "imbalance", "positive"), **held}


def holds_json(totals: AccountTotals) -> Json:
    """Return the JSON field `holds`, or nothing if no hold was ever placed. `held` is in the default currency."""
    if totals.holds is None:
        return {}
    return {"holds": numbers_json(totals.holds, "open", "due", "placed") | numbers_json(totals.currencies[0], "held")}


def currency_text(total: CurrencyTotal) -> str:
    default = " (default)" if total.currency.is_default and total.currency.code else ""
    positive_sum = f"the balances above 0 add up to {total.money(total.positive)}"
    return f"{total.name}{default}: {counted(total.accounts, 'account')}; {positive_sum}"


def _shown(value: object) -> str:
    match value:
        case bool():
            return "yes" if value else "NO"
        case list():
            return " ".join(value)
        case dict():
            return " ".join(f"{key}={item}" for key, item in value.items())
        case _:
            return str(value)
