"""The web server: a JSON API below /v1, and a console for people at /. It needs the extra `web`.

It is only a user of the Python client. Nodes know nothing of it, and it has no rules, rights or state of its own.

A *problem* is an error response in the format of RFC 9457 (problems.py).
"""

from bankd.base.extras import install_command

try:
    from bankd.web.app import create_app
except ModuleNotFoundError as error:
    _package = (error.name or "bankd").partition(".")[0]
    if _package == "bankd":
        raise
    _message = f"{__name__} needs the package {_package} ({install_command('web')})"
    raise ModuleNotFoundError(_message, name=error.name) from None

__all__ = ["create_app"]
