"""The web server: a JSON API below /v1, and a console for people at /. It needs the extra `web`.

It is only a user of the Python client. Nodes know nothing of it, and it has no rules, rights or state of its own.
"""

from bankd.web.app import create_app

__all__ = ["create_app"]
