"""Work out the geometry of the two pictures: a balance over time, and where the money of a transaction went.

Both are stretched to the width of the page, so their texts stand beside them as HTML, and keep their size on a phone.
"""

from collections import Counter
from collections.abc import Sequence
from typing import Final

import attrs

from bankd.client import Transfer
from bankd.client.rules.totals import add_up, figure
from bankd.types import LegKind, Reason
from bankd.web.console.notation import is_open_amount, upper_bound
from bankd.web.console.payment import total_text

BOX_PX: Final = 68  # the height of an account in a flow, with its gap; console.css has the same
BOXES_MAX: Final = 8  # on each side; the last one then stands for all further accounts
BANDS_PX: Final = 32  # the width of all bands of one currency together


@attrs.frozen
class BalanceChart:
    """A line in a square of 100. Each point has a step of the same width, in which the balance stays as it is."""

    points: Sequence[tuple[str, int]]  # a time in words, and the balance
    line: str
    ticks: tuple[int, int, int]  # the balances at the top, in the middle and at the bottom


def balance_chart(points: Sequence[tuple[str, int]]) -> BalanceChart | None:
    if len(points) < 2:
        return None
    low, high = min(balance for _, balance in points), max(balance for _, balance in points)
    unit = 10 ** (len(str(high - low or abs(high))) - 1)
    low = low // unit * unit
    half = max(-((low - high) // (2 * unit)), 1) * unit
    heights = [100 - (balance - low) * 50 / half for _, balance in points]
    steps = "".join(f"V{height:.2f}H{100 * place / len(points):.2f}" for place, height in enumerate(heights, 1))
    return BalanceChart(points, f"M0 {heights[0]:.2f}{steps}", (low + 2 * half, low + half, low))


@attrs.frozen
class Box:
    account: str  # "" for all further accounts
    amounts: str


@attrs.frozen
class Band:
    path: str
    width_px: float
    style: str  # "moved", "reserved", "stopped" or "idle"


@attrs.frozen
class Flow:
    sources: Sequence[Box]
    targets: Sequence[Box]
    bands: Sequence[Band]
    height_px: int


def flow(legs: Sequence[Transfer]) -> Flow | None:
    """Draw the legs that pay or reserve, from their sources on the left to their targets on the right."""
    legs = [leg for leg in legs if leg.target and leg.kind is not LegKind.RELEASE]
    if not legs:
        return None
    sources, starts = _side(legs, [leg.source for leg in legs])
    targets, ends = _side(legs, [leg.target for leg in legs])
    height_px = BOX_PX * max(len(sources), len(targets))
    amounts = Counter[tuple[int, int, str, str]]()
    for leg, start, end in zip(legs, starts, ends, strict=True):
        amounts[start, end, _style(leg), leg.currency] += figure(leg)
    in_currency = Counter[str]()
    for (*_, code), amount in amounts.items():
        in_currency[code] += amount
    widths = [max(BANDS_PX * amount / (in_currency[key[3]] or 1), 2) for key, amount in amounts.items()]
    lefts = _stack([key[0] for key in amounts], widths, (height_px - BOX_PX * len(sources)) / 2)
    rights = _stack([key[1] for key in amounts], widths, (height_px - BOX_PX * len(targets)) / 2)
    bands = [
        Band(f"M0 {left:.1f}C50 {left:.1f} 50 {right:.1f} 100 {right:.1f}", round(width, 1), key[2])
        for key, width, left, right in zip(amounts, widths, lefts, rights, strict=True)
    ]
    return Flow(sources, targets, bands, height_px)


def _stack(boxes: Sequence[int], widths: Sequence[float], top_px: float) -> list[float]:
    """Return the height at which each band meets its box. The bands of a box lie side by side, around its middle."""
    edges = {box: top_px + BOX_PX * (box + 0.5) for box in boxes}
    for box, width in zip(boxes, widths, strict=True):
        edges[box] -= width / 2
    middles = []
    for box, width in zip(boxes, widths, strict=True):
        middles.append(edges[box] + width / 2)
        edges[box] += width
    return middles


def _side(legs: Sequence[Transfer], accounts: Sequence[str]) -> tuple[list[Box], list[int]]:
    """Return the boxes of one side, and the number of each leg's box."""
    names = [*dict.fromkeys(accounts)]
    shown = names if len(names) <= BOXES_MAX else [*names[: BOXES_MAX - 1], ""]
    places = [shown.index(account if account in shown else "") for account in accounts]
    own = [[leg for leg, at in zip(legs, places, strict=True) if at == place] for place in range(len(shown))]
    return [_box(name, rows) for name, rows in zip(shown, own, strict=True)], places


def _box(account: str, legs: Sequence[Transfer]) -> Box:
    """In a refused chain, the account that all legs share has the whole amount. The others have only a bound."""
    is_shared = legs[1:] and any(leg.continues for leg in legs)
    if not is_shared and all(not leg.ok and is_open_amount(leg) for leg in legs):
        return Box(account, f"up to {total_text(add_up(legs, upper_bound))}")
    return Box(account, total_text(add_up(legs)))


def _style(leg: Transfer) -> str:
    if leg.ok:
        return "reserved" if leg.held and not leg.amount else "moved" if leg.amount else "idle"
    return "idle" if leg.reason is Reason.OTHER_LEG_REFUSED else "stopped"
