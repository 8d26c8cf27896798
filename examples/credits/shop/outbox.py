"""Keep the shop's database and the bank in step.

No transaction spans both. So the shop writes its own rows and a `Message` in one transaction of the database, and calls
the bank afterwards. The process may die at any point:

- Before the commit: neither the database nor the bank has changed.
- After the commit: the message is pending, and the next `deliver` in any process makes the call.
- After the call: the message is still pending, so the call is made again. The bank knows its id, and moves nothing.

For the same reason, two processes may deliver the same message at the same time. The outbox needs no lock.
"""

import logging
from collections.abc import Callable
from typing import Concatenate, ParamSpec

from bankd.errors import BankError, IdConflict, InvalidArgument, TransferNotFound, TransferRefused

from . import ledger
from .models import Message

P = ParamSpec("P")
log = logging.getLogger(__name__)


def add(function: Callable[Concatenate[str, P], None], tx_id: str, *args: P.args, **kwargs: P.kwargs) -> None:
    """Promise a call of a function in ledger.py. The first message with an id counts, and later ones are ignored."""
    Message.objects.get_or_create(tx_id=tx_id, defaults={"function": function.__name__, "arguments": [args, kwargs]})


def deliver() -> bool:
    """Make the pending calls in their order. Return whether all of them have an outcome now."""
    for message in Message.objects.filter(state=Message.State.PENDING).order_by("id"):
        args, kwargs = message.arguments
        try:
            getattr(ledger, message.function)(message.tx_id, *args, **kwargs)
        except (TransferRefused, TransferNotFound, IdConflict, InvalidArgument) as error:
            # Another try would get the same answer. A person must look at this, and later messages must not wait.
            log.error("the bank refused %s: %s", message.tx_id, error)
            message.state, message.error = Message.State.REFUSED, str(error)
        except BankError as error:
            log.warning("%s stays in the outbox: %s", message.tx_id, error)
            return False  # Later messages may depend on this one, as a refund depends on its purchase.
        else:
            message.state = Message.State.DONE
        message.save(update_fields=["state", "error"])
    return True
