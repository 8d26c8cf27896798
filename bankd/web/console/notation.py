"""Format amounts, times, velocity limits and history rows for the console. Templates use this module as `say`.

`exponent` is the number of decimals that a currency has, and `places` the number of decimal places to show. A `holder`
is any object with a currency and an exponent, such as an account. `figure(leg)` is the amount that a leg moved,
reserved or asked for.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextvars import ContextVar
from datetime import UTC, date, datetime, timedelta, tzinfo
from functools import partial
from typing import Any, Final, Protocol

from bankd.base.text.units import format_money
from bankd.client import NEVER, Transfer
from bankd.client.rules.totals import figure
from bankd.client.toolkit.causes import NOTHING_KNOWN, Background, Wording, used_text
from bankd.types import NO_CEILING, NO_FLOOR, LegKind, Reason
from bankd.values.times import to_datetime
from bankd.values.velocity_limits import Limit, LimitUse

ZONE: Final = ContextVar[tzinfo]("zone", default=UTC)  # of the reader; page.py sets it for each request

_USUAL_DECIMALS_MAX: Final = 4  # No currency of ISO 4217 has more.
_BOUNDS: Final = {
    "floor": "floor",
    "ceiling": "ceiling",
    "balance_min": "balance at least",
    "balance_max": "balance at most",
    "available_min": "available at least",
    "available_max": "available at most",
}
_KINDS: Final = {
    LegKind.OPEN: "Opening",
    LegKind.UPDATE: "Change of settings",
    LegKind.CURRENCY: "New currency",
    LegKind.CLOSE_PERIOD: "Closing of a period",
    LegKind.EXTEND: "Extension",
    LegKind.EXPIRE: "Expiry",
    LegKind.EMPTY: "Transfer",
}


class InCurrency(Protocol):
    @property
    def currency(self) -> str: ...
    @property
    def exponent(self) -> int: ...


def number(minor_units: int, exponent: int, places: int = 2) -> str:
    """Write an amount. A currency with many decimals drops the zeros at its end, but keeps `places` decimals."""
    whole, point, fraction = format_money(abs(minor_units), exponent).partition(".")
    if exponent > _USUAL_DECIMALS_MAX:
        fraction = fraction[:places] + fraction[places:].rstrip("0")
    return f"{'−' if minor_units < 0 else ''}{int(whole):,}{point}{fraction}"


def places(rows: Iterable[Any], *names: str, exponent: int | None = None) -> int:
    """Return the decimals that these attributes of the rows need, so that a column writes all its amounts alike."""
    return places_of(
        (getattr(row, name) or 0, row.exponent if exponent is None else exponent) for row in rows for name in names
    )


def places_by_currency(rows: Sequence[InCurrency], name: str) -> dict[str, int]:
    """Return `places` for each currency by itself, so that one currency adds no zeros to another."""
    return {
        code: places([row for row in rows if row.currency == code], name) for code in {row.currency for row in rows}
    }


def places_of(amounts: Iterable[tuple[int, int]]) -> int:
    """Return the decimals that these amounts need. Each is given as its minor units and its exponent."""
    fractions = (number(minor_units, exponent).partition(".")[2] for minor_units, exponent in amounts)
    return max([2, *map(len, fractions)])


def money(holder: InCurrency, minor_units: int, places: int = 2) -> str:
    return f"{number(minor_units, holder.exponent, places)} {holder.currency}".rstrip()


def day(when: date) -> str:
    return f"{when.day} {when:%b %Y}"


def today() -> date:
    return datetime.now(ZONE.get()).date()


def zone_name() -> str:
    return str(ZONE.get())


def local(time_ns: int) -> datetime:
    return to_datetime(time_ns).astimezone(ZONE.get())


def start_of(when: date) -> datetime:
    """Return the moment at which a day begins for the reader."""
    return datetime(when.year, when.month, when.day, tzinfo=ZONE.get())


def last_week() -> list[date]:
    """Return today and the seven days before it, the newest first."""
    return [today() - timedelta(days=back) for back in range(8)]


def moment(time_ns: int) -> str:
    when = local(time_ns)
    return f"{day(when)}, {when:%H:%M:%S}"


def moment_in_zone(time_ns: int) -> str:
    return f"{moment(time_ns)} {local(time_ns):%Z}"


def limit_text(holder: InCurrency, limit: Limit) -> str:
    """Return words such as `500.00 EUR out per day`."""
    # `used_text` formats what is used of a limit. For a fully used limit, those are the limit's own figures.
    fully_used = LimitUse(limit, limit.amount or 0, limit.count or 0, resets_ns=0)
    figures = used_text(fully_used, partial(money, holder))
    return f"{figures} {limit.direction} per {limit.period}"


# The formats with which the client's explanations of refusals are written in the console.
WORDING: Final = Wording(
    money=money,
    limit=lambda holder, limit: f"of {limit_text(holder, limit)}",
    use=lambda holder, use: f"of {limit_text(holder, use.limit)}",
    time=moment_in_zone,
)


def kind(row: Transfer) -> str:
    return "Refund" if row.reverses else _KINDS.get(row.kind, row.kind.capitalize())


def places_of_legs(legs: Iterable[Transfer]) -> int:
    """Return the decimals that a column of `leg_amount` needs."""
    return places_of((_shown_amount(leg), leg.exponent) for leg in legs if leg.target)


def _shown_amount(leg: Transfer) -> int:
    return upper_bound(leg) if _is_shown_as_bound(leg) else figure(leg)


def _is_shown_as_bound(leg: Transfer) -> bool:
    """Whether the leg was refused before the ledger decided its amount, so that only an upper bound is known."""
    return not leg.ok and leg.kind is not LegKind.EXTEND and is_open_amount(leg) and figure(leg) != 0


def leg_amount(leg: Transfer, places: int = 2) -> str:
    """Format the amount of a leg.

    If legs that share one amount are refused, each records the whole amount, and not the part that it would have moved.
    That amount is therefore shown as "up to".
    """
    # A refused leg without an amount had asked for all that was left.
    if not leg.ok and leg.kind is not LegKind.EXTEND and figure(leg) == 0:
        return "the rest"
    return f"{'up to ' if _is_shown_as_bound(leg) else ''}{money(leg, _shown_amount(leg), places)}"


def is_open_amount(leg: Transfer) -> bool:
    """Whether the ledger decides how much of its amount the leg moves."""
    return leg.up_to or leg.to_ceiling or leg.continues


def upper_bound(leg: Transfer) -> int:
    """Return the most that a leg could have moved: its amount, limited by its cap `at_most`."""
    return figure(leg) if leg.at_most is None else min(figure(leg), leg.at_most)


def rule(reason: Reason) -> str:
    """Return a short name for the reason of a refusal, such as "insufficient funds"."""
    return "credit ended" if reason is Reason.ACCOUNT_EXPIRED else reason.name.lower().replace("_", " ")


def cause(row: Transfer, known: Background = NOTHING_KNOWN) -> str:
    """Explain why a row was refused. `known` has details of its accounts or its hold, if they were read."""
    return WORDING.cause(row, known)


def settings_of(row: Transfer, holder: InCurrency) -> Iterator[str]:
    """Describe each setting of a leg that moves no money, such as "floor 0.00 EUR", in the currency of `holder`."""
    for name, value in row.settings.items():
        if name in _BOUNDS:
            yield f"no {name}" if value in (NO_FLOOR, NO_CEILING) else f"{_BOUNDS[name]} {money(holder, value)}"
        elif name == "state":
            yield f"state {value}"
        elif name == "account_labels":
            yield from (f"label {key}={text}" if text else f"label {key} removed" for key, text in value.items())
        elif name == "velocity":
            yield from [f"limit {limit_text(holder, limit)}" for limit in value] or ["no limits"]
        elif name == "spend_until":
            yield (
                "credit never ends"
                if value is NEVER
                else f"credit ends on {moment_in_zone(int(value.timestamp()) * 10**9)}"
            )
        elif name == "last_day":
            yield f"all days up to {day(value)}"
    if row.kind is LegKind.CURRENCY:
        yield f"{row.currency} with {row.exponent} decimals"
