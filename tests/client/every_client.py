"""One test for the blocking client, and for the async one on trio and on asyncio.

@every_client
async def test_balance(client, server): ...             # with a client of the server

@every_client
async def test_leader_is_followed(connect): ...         # with a function that makes clients, as `BankClient` does
"""

import asyncio
from inspect import Parameter, Signature, signature

import anyio
import pytest

from bankd.client import BankClient, SyncBankClient

HANG_S_MAX = 60.0  # a test that waits this long has found a hang; none comes near it


class Awaited:
    """Something whose methods block, called as if they were async."""

    def __init__(self, blocking):
        self._blocking = blocking

    def __getattr__(self, name):
        async def call(*args, **options):
            return method(*args, **options)

        method = getattr(self._blocking, name)
        return call if callable(method) else Awaited(method)

    async def __aenter__(self):
        self._blocking.__enter__()
        return self

    async def __aexit__(self, *exception):
        self._blocking.__exit__(*exception)


def blocking(*endpoints, **options):
    return Awaited(SyncBankClient(*endpoints, **options))


def async_client(scenario, kinds=("trio", "asyncio")):
    """For what only the async client can do."""

    def test(kind, **fixtures):
        async def main():
            with anyio.fail_after(HANG_S_MAX):
                if first.name == "connect":
                    await scenario(connect, **fixtures)
                else:
                    async with connect(fixtures["server"].address) as client:
                        await scenario(client, **fixtures)
                ended.append(True)

        ended = []
        connect = blocking if kind == "blocking" else BankClient
        if kind == "trio":
            anyio.run(main, backend="trio")
        else:
            asyncio.run(main())  # anyio.run would mark the context as asyncio's, which uvicorn does not do.
        assert ended, "the scenario was cancelled before its end"

    first, *others = signature(scenario).parameters.values()
    test.__signature__ = Signature([Parameter("kind", Parameter.POSITIONAL_OR_KEYWORD), *others])
    test.__name__ = scenario.__name__
    if hasattr(scenario, "pytestmark"):
        test.pytestmark = scenario.pytestmark
    return pytest.mark.parametrize("kind", kinds)(test)


def every_client(scenario):
    return async_client(scenario, ("blocking", "trio", "asyncio"))
