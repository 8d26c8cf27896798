"""Let a reader choose the time zone in which the console shows times. The browser keeps it in a cookie."""

from contextlib import suppress
from datetime import UTC, tzinfo
from functools import cache
from typing import Final
from zoneinfo import available_timezones

from starlette.datastructures import QueryParams
from starlette.requests import Request
from starlette.responses import Response

from bankd.client.toolkit.periods import time_zone
from bankd.web.console.session import OTHER_ORIGIN, is_own_origin, own_page, with_cookie

COOKIE: Final = "bankd_time_zone"
KEPT_S: Final = 400 * 86_400  # the longest that browsers allow


def zone_of(request: Request) -> tzinfo:
    with suppress(ValueError):
        return time_zone(request.cookies.get(COOKIE, "UTC"))
    return UTC


@cache
def zone_names() -> list[str]:
    """Return the zones that are named after a place. Others, such as Etc/GMT+1, are easy to misread."""
    return ["UTC", *sorted(name for name in available_timezones() if "/" in name and not name.startswith("Etc/"))]


async def choose_zone(request: Request) -> Response:
    form = QueryParams(await request.body())
    if not is_own_origin(request):
        return Response(OTHER_ORIGIN, 403, media_type="text/plain")
    zone = form.get("zone", "")
    return with_cookie(request, own_page(form.get("then", "")), COOKIE, zone if zone in zone_names() else "", KEPT_S)
