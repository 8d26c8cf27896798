"""Make a client for each caller of a server, from one set of options."""

from collections.abc import Callable
from copy import copy

import attrs

from bankd.client.aio import BankClient
from bankd.client.toolkit.tokens import hidden


def with_token(client: BankClient, token: str | Callable[[], str] = "") -> BankClient:
    """Return a client with another token, not open yet. The two share what they learn about outages.

    Raises:
      ValueError: the token is invalid, or would travel to another machine without TLS.
    """
    token = hidden(token)
    other = copy(client)
    other._set_up(attrs.evolve(client._options, token=token))
    return other
