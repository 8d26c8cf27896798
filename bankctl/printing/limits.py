"""Write velocity limits as --velocity takes them, and say how much of them is used.

The three `Kind` constants at the end are the formatters for output columns that hold limits.

The amounts have the currency of the row. In JSON, a limit is the object that the Python client makes of it.
"""

from collections.abc import Sequence
from typing import Final

from bankctl.printing.columns import Kind, Row, decimal_in, money_in, to_the_millisecond
from bankd.client.toolkit.answers import use_json
from bankd.client.toolkit.causes import used_text
from bankd.core.velocity import NO_LIMITS
from bankd.values.velocity_limits import Limit, LimitUse


def limit_text(limit: Limit, row: Row) -> str:
    """Format a limit, as in out/day@+09:00=1000.00+20x: at most 1000.00 and 20 payments out per day in UTC+9."""
    hours, minutes = divmod(abs(limit.utc_offset_minutes), 60)
    offset = f"@{'-' if limit.utc_offset_minutes < 0 else '+'}{hours:02}:{minutes:02}" if hours or minutes else ""
    figures = [] if limit.amount is None else [decimal_in(limit.amount, row)]
    figures += [] if limit.count is None else [f"{limit.count}x"]
    return f"{limit.direction}/{limit.period}{offset}={'+'.join(figures)}"


def limits_text(limits: Sequence[Limit], row: Row) -> str:
    return " ".join(limit_text(limit, row) for limit in limits) or NO_LIMITS


def use_text(use: LimitUse, row: Row) -> str:
    """Format a limit with how much of it is used, and when its period starts again."""
    used = used_text(use, lambda amount: money_in(amount, row))
    return f"{limit_text(use.limit, row)} (used {used}; starts again {to_the_millisecond(use.resets_ns)})"


def _uses_text(uses: Sequence[LimitUse], row: Row) -> str:
    """Format an account's limits without their usage, which does not fit in a cell."""
    return limits_text([use.limit for use in uses], row)


LIMITS: Final = Kind(json=lambda limits: [limit.to_dict() for limit in limits], cell=limits_text, takes_row=True)
USE: Final = Kind(json=use_json, cell=use_text, takes_row=True)
USES: Final = Kind(json=lambda uses: [*map(use_json, uses)], cell=_uses_text, takes_row=True)
