"""Copy a client, for a server that calls the bank with the access token or the role of each of its own users.

A client pins the identity of its bank, and then refuses other banks (core/known_cluster.py). A copy has its own
connections, and either shares that pinned identity or starts without one.
"""

from collections.abc import Callable
from copy import copy

import attrs

from bankd.client.aio import BankClient
from bankd.client.toolkit.options import new_known_cluster
from bankd.client.toolkit.tokens import hidden
from bankd.core.ledger.leg_validation import is_caller_name as is_caller_name


def with_token(client: BankClient, token: str | Callable[[], str] = "", *, needs_tokens: bool = False) -> BankClient:
    """Return a client with another token, not open yet. The two share what they learn about their bank.

    With `needs_tokens`, the client refuses nodes that have no tokens (core/token_check.py).

    Raises:
      ValueError: the token is invalid, or would travel to another machine without TLS.
    """
    token = hidden(token)  # Wrap it first, so that a traceback cannot show the plain token.
    other = copy(client)
    other._set_up(attrs.evolve(client._options, token=token, needs_tokens=needs_tokens))
    return other


def with_role(client: BankClient, role: str, name: str) -> BankClient:
    """Return a client without a token, not open yet, that the node limits to a role, and records under a name."""
    other = copy(client)
    other._set_up(attrs.evolve(client._options, caller_role=role, caller_name=name))
    return other


def unbound(client: BankClient) -> BankClient:
    """Return a client with the same options, not open yet, that has not pinned any bank."""
    other = copy(client)
    other._set_up(attrs.evolve(client._options, known=new_known_cluster(client._options)))
    return other
