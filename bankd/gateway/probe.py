"""Find out whether the cluster answers a gateway, and tell the gateway's health service."""

from collections.abc import Callable
from typing import Final

import trio

from bankd.client.core.calls import get_balance
from bankd.client.drivers.aio_driver import AioDriver
from bankd.errors import AccountNotFound, BankError, NotAllowed
from bankd.grpc_api.certificate import ServerCertificate
from bankd.grpc_api.health import PROBE_INTERVAL_S, HealthService
from bankd.tls.chain import why_expired
from bankd.types import LINEARIZABLE, OPENING_ACCOUNT

PROBE_TIMEOUT_S: Final = 1.0  # a healthy cluster answers in milliseconds; an election takes longer, and shows
_PROBE: Final = get_balance(OPENING_ACCOUNT, LINEARIZABLE)._replace(traced=False)


async def probe_until_cancelled(
    client: AioDriver,
    health: HealthService,
    certificate: ServerCertificate | None,
    note_token_needed: Callable[[bool], None] = lambda _: None,
) -> None:
    """Follow the cluster's health, and the expiry of the certificate that callers see, until cancelled. Writes nothing to the log."""
    while True:
        failure = why_expired(None if certificate is None else certificate.first_expiry) or await find_failure(
            client, note_token_needed
        )
        await health.set_serving(not failure, failure)
        await trio.sleep(PROBE_INTERVAL_S)


async def find_failure(client: AioDriver, note_token_needed: Callable[[bool], None] = lambda _: None) -> str:
    """Return why a linearizable read fails within PROBE_TIMEOUT_S; empty if it does not. An empty bank is an answer, too.

    If a node answers, `note_token_needed` is told whether it has refused the read for want of a token.
    """
    try:
        await client.run(_PROBE, PROBE_TIMEOUT_S)
    except AccountNotFound:
        pass
    except NotAllowed as error:
        note_token_needed(True)
        return "" if error.refusal.leader_id else "no leader is known"
    except BankError as error:
        return str(error)
    note_token_needed(False)
    return ""
