"""Compute the geometry of two SVG diagrams: a balance over time, and the flow of money in a transaction.

A flow has a box for each account, and bands from the paying boxes to the paid ones. Both diagrams are stretched to the
width of the page. Their labels are therefore HTML outside the SVG, and keep their size on a phone.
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

BOX_PX: Final = 68  # the least height of an account's box in a flow, with its gap, as in console.css
BOXES_MAX: Final = 8  # on each side; the last one then stands for all further accounts
BANDS_PX: Final = 32  # the width of all bands of one currency together


@attrs.frozen
class BalanceChart:
    """A step chart of 100 by 100 units. Each point is a horizontal step of the same width. `line` is the SVG path."""

    points: Sequence[tuple[str, int]]  # a time in words, and the balance
    line: str
    ticks: tuple[int, int, int]  # the balances at the top, in the middle and at the bottom


def balance_chart(points: Sequence[tuple[str, int]]) -> BalanceChart | None:
    """Lay out (time, balance) points, oldest first. Return None if there are too few to draw."""
    if len(points) < 2:
        return None
    low = min(balance for _, balance in points)
    high = max(balance for _, balance in points)
    # Round the axis outwards to multiples of a power of ten, so that all three ticks are round numbers. For example,
    # balances from 120 to 870 give the unit 100, and the ticks 100, 500 and 900.
    spread = (high - low) or abs(high)  # A flat line is scaled by its balance.
    unit = 10 ** (len(str(spread)) - 1)
    low = low // unit * unit
    tick_step = max(-((low - high) // (2 * unit)), 1) * unit  # half the range, rounded up to whole units
    heights = [100 - (balance - low) * 50 / tick_step for _, balance in points]  # In SVG, y grows downwards.
    steps = "".join(f"V{height:.2f}H{100 * number / len(points):.2f}" for number, height in enumerate(heights, 1))
    return BalanceChart(points, f"M0 {heights[0]:.2f}{steps}", (low + 2 * tick_step, low + tick_step, low))


@attrs.frozen
class Box:
    account: str  # "" for all further accounts
    amounts: str


@attrs.frozen
class Band:
    """A curve from a paying box to a paid box. `path` is its SVG path, and its width shows its share of the money."""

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
    # There is one band for each (source box, target box, style, currency).
    amounts = Counter[tuple[int, int, str, str]]()
    for leg, start, end in zip(legs, starts, ends, strict=True):
        amounts[start, end, _style(leg), leg.currency] += figure(leg)
    in_currency = Counter[str]()
    for (*_, code), amount in amounts.items():
        in_currency[code] += amount
    # A band is as wide as its share of its currency, but at least 2 pixels, so that it stays visible.
    widths = [max(BANDS_PX * amount / (in_currency[code] or 1), 2) for (*_, code), amount in amounts.items()]
    lefts = _stack([start for start, _, _, _ in amounts], widths, height_px / len(sources))
    rights = _stack([end for _, end, _, _ in amounts], widths, height_px / len(targets))
    bands = [
        Band(f"M0 {left:.1f}C50 {left:.1f} 50 {right:.1f} 100 {right:.1f}", round(width, 1), style)
        for (_, _, style, _), width, left, right in zip(amounts, widths, lefts, rights, strict=True)
    ]
    return Flow(sources, targets, bands, height_px)


def _stack(boxes: Sequence[int], widths: Sequence[float], row_px: float) -> list[float]:
    """Return the height at which each band meets its box. The bands of a box lie side by side, around its middle."""
    edges = {box: row_px * (box + 0.5) for box in boxes}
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
    box_numbers = [shown.index(account if account in shown else "") for account in accounts]
    legs_by_box = [
        [leg for leg, at in zip(legs, box_numbers, strict=True) if at == number] for number in range(len(shown))
    ]
    return [_box(name, rows) for name, rows in zip(shown, legs_by_box, strict=True)], box_numbers


def _box(account: str, legs: Sequence[Transfer]) -> Box:
    """Return the box of an account, with the total of its legs.

    Suppose that a shop is to get 10.00, first from a gift card and the rest from a wallet, and that this is refused.
    The shop's box has both legs, and shows 10.00. The part of each payer is not known, so its box shows "up to 10.00".
    """
    share_one_amount = len(legs) > 1 and any(leg.continues for leg in legs)
    if not share_one_amount and all(not leg.ok and is_open_amount(leg) for leg in legs):
        return Box(account, f"up to {total_text(add_up(legs, upper_bound))}")
    return Box(account, total_text(add_up(legs)))


def _style(leg: Transfer) -> str:
    """Return the style of a leg's band. "stopped" is the leg that caused a refusal, and "idle" moved nothing."""
    if not leg.ok:
        return "idle" if leg.reason is Reason.OTHER_LEG_REFUSED else "stopped"
    if leg.amount:
        return "moved"
    return "reserved" if leg.held else "idle"
