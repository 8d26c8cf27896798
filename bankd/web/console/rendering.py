"""Render the console's Jinja templates, with HTML escaping of all values.

Templates call the formatting functions of notation.py as `say`, and the helpers of payment.py as `show`.
"""

from typing import Final
from urllib.parse import urlencode

from jinja2 import Environment, PackageLoader, StrictUndefined
from starlette.requests import Request

from bankd import __version__
from bankd.client.rules.lines import KINDS_BY_STATE
from bankd.client.rules.rows import transaction_id
from bankd.types import NO_CEILING, NO_FLOOR, OPENING_ACCOUNT
from bankd.web.console import notation, payment


def link(path: str, /, **query: object) -> str:
    """Return the relative URL of a page. Empty values are left out."""
    given = {name: value for name, value in query.items() if value not in (None, "")}
    return f"./{path}?{urlencode(given, doseq=True, safe=':@')}" if given else f"./{path}"


def render(template: str, request: Request, /, **values: object) -> str:
    query = request.query_params
    parameters = {name: query.getlist(name) for name in query if query[name]}

    def here(**changes: object) -> str:
        """Return the URL of the current page, with these query parameters changed."""
        return link(page_name(request), **{**parameters, **changes})

    def as_file(**changes: object) -> str:
        """Return the URL of the current page's CSV download."""
        return link(f"{page_name(request)}.csv", **{**parameters, **changes, "page": None})

    has_chart = request.app.state.chart is not None
    shared = {
        "query": query,
        "page": page_name(request).removesuffix(".csv"),
        "here": here,
        "as_file": as_file,
        "has_chart": has_chart,
    }
    return _TEMPLATES.get_template(template).render(shared | values)


def page_name(request: Request) -> str:
    return str(request.scope["path"]).rpartition("/")[2]


_TEMPLATES: Final = Environment(
    loader=PackageLoader("bankd.web.console"),
    autoescape=True,
    undefined=StrictUndefined,
    trim_blocks=True,
    lstrip_blocks=True,
    auto_reload=False,
)
_TEMPLATES.globals.update(
    link=link,
    say=notation,
    show=payment,
    transaction_id=transaction_id,
    version=__version__,
    OUTCOMES=tuple(KINDS_BY_STATE),
    NO_CEILING=NO_CEILING,
    NO_FLOOR=NO_FLOOR,
    OPENING_ACCOUNT=OPENING_ACCOUNT,
)
_TEMPLATES.filters["grouped"] = "{:,}".format
