"""Batch an application's concurrent payments into groups, and wait for their outcomes.

This is the caller's side, and group_worker.py is the worker's side.

No payment enters a group until the settlement accounts of its route are known to exist. The reason is that a call
raises InvalidArgument if they are missing, and that error promises that the payment's id stays unused. If an earlier
call had put the same payment into a group, that group could still make the payment once the accounts were opened, and
so break the promise.
"""

import asyncio
import uuid
from collections import deque
from collections.abc import Coroutine
from contextlib import suppress
from typing import Any, Final

import attrs
from temporalio.api.taskqueue.v1 import TaskQueue
from temporalio.api.workflowservice.v1 import DescribeTaskQueueRequest
from temporalio.client import Client, WorkflowFailureError
from temporalio.common import WorkflowIDReusePolicy
from temporalio.exceptions import WorkflowAlreadyStartedError
from temporalio.service import RPCError

from bankd.base.text.shell import shell_word
from bankd.errors import BankError, Code, Overloaded, Refusal
from bankd.temporal.clusters import Clusters, Payment
from bankd.temporal.group_worker import GROUP, ROUTE_CHECK, rest_id
from bankd.temporal.steps import Outcome, is_set_up

GROUP_PAYMENTS_MAX: Final = 100  # A payment has less than 5 KB of JSON, and Temporal refuses a payload above 2 MB.
WAITING_MAX: Final = 20_000  # payments of a route that have not ended: three minutes at 100 a second
# A group starts when the previous group has ended, or after a batching delay. The delay doubles while groups are slow,
# so an outage produces a few full groups instead of many small ones.
BATCH_DELAY_S_MIN: Final = 0.25
BATCH_DELAY_S_MAX: Final = 4.0
OWN_CHECK_S: Final = 1.0  # how long a caller tries to read the settlement accounts before it asks a worker
WATCH_S: Final = 3.0  # the interval between checks that a worker is polling
PAUSE_S: Final = 0.5  # before a caller asks Temporal again


def advise_describing(workflow_id: str) -> str:
    """Return advice that is safe to paste into a shell. The id of a workflow may contain a user's text."""
    return f"is a worker running? See: temporal workflow describe -w {shell_word(workflow_id)}"


@attrs.define
class _Waiting:
    """An unfinished payment. All calls for an identical payment share this entry, and it outlives their timeouts."""

    ended: asyncio.Event = attrs.field(factory=asyncio.Event)
    group_id: str = ""  # the workflow id of its group, or "" until it is sent
    result: Outcome | Exception | None = None  # None after `ended` is set: the group was terminated or has failed


class Route:
    """The grouped payments from one cluster to another, in one currency. `Payments` keeps one for each route."""

    def __init__(self, temporal: Client, task_queue: str, clusters: Clusters, names: tuple[str, str, str]) -> None:
        self._temporal = temporal
        self._task_queue = task_queue
        self._clusters = clusters
        self._names = names  # source cluster, target cluster, currency
        self._check_id = self._new_id(ROUTE_CHECK)
        self._check: asyncio.Task[bool] | None = None  # checks that the settlement accounts exist
        self._waiting: dict[Payment, _Waiting] = {}
        self._unsent: deque[Payment] = deque()  # the waiting payments that are in no group yet
        self._batch_delay_s = BATCH_DELAY_S_MIN
        self._sender: asyncio.Task[None] | None = None  # runs `_send_all`
        self._watcher: asyncio.Task[None] | None = None  # runs `_watch_workers`
        self._tasks: set[asyncio.Task[Any]] = set()
        self._temporal_error = ""
        self._lacks_workers = False

    async def is_set_up(self) -> bool:
        """Return whether the route has its settlement accounts. All calls share the result of one check."""
        if self._check is None or self._check.cancelled() or (self._check.done() and self._check.exception()):
            self._check = self._spawn(self._check_set_up())
        return await asyncio.shield(self._check)

    async def pay(self, payment: Payment) -> Outcome:
        """Send a payment with the next group, or join the group that has it. Cancelling this does not stop it."""
        is_first_attempt = True
        while True:  # The payment is sent again if its group fails or is terminated.
            waiting = self._waiting.get(payment) or self._add(payment, is_first_attempt)
            if self._sender is None or self._sender.done():
                self._sender = self._spawn(self._send_all())
            await waiting.ended.wait()
            if isinstance(waiting.result, Exception):
                raise waiting.result
            if waiting.result is not None:
                # `repeated` tells the application that an earlier call has made this payment. After a resend it is
                # cleared, because this call's own first attempt may have paid.
                return waiting.result if is_first_attempt else waiting.result | {"repeated": False}
            is_first_attempt = False

    def explain(self, payment: Payment) -> tuple[str, str]:
        """For the error of a timeout, return the id of the workflow that a payment waits for (or ""), and advice."""
        waiting = self._waiting.get(payment)
        workflow_id = self._check_id if waiting is None else waiting.group_id
        advice = [self._temporal_error]
        if self._lacks_workers:
            advice.append(f"no worker takes groups from {self._task_queue!r}: start one with run_worker")
        if waiting is None:
            advice.append("this call has not sent it, because the settlement accounts could not be read yet")
        if workflow_id:
            advice.append(advise_describing(workflow_id))
        else:
            advice.append("it waits in this program for the next group")
        return workflow_id, "; ".join(filter(None, advice))

    async def _check_set_up(self) -> bool:
        with suppress(BankError, TimeoutError):
            async with asyncio.timeout(OWN_CHECK_S):
                return await is_set_up(self._clusters, *self._names)
        # Ask a worker instead. It has permission to read the accounts, and caches them while a cluster is down.
        while True:
            with suppress(WorkflowFailureError):
                return bool(await self._execute(ROUTE_CHECK, self._check_id, list(self._names)))
            self._check_id = self._new_id(ROUTE_CHECK)

    def _add(self, payment: Payment, is_first_attempt: bool) -> _Waiting:
        # Only a first attempt may be refused. Overloaded promises that the call had no effect, which is unknown for a
        # resend.
        if is_first_attempt and len(self._waiting) >= WAITING_MAX:
            message = (
                f"{WAITING_MAX:,} payments from {payment.source_cluster} to {payment.target_cluster} wait already, "
                "which is the limit (send this one again later, with the same id)"
            )
            refusal = Refusal(Code.RESOURCE_EXHAUSTED, "OVERLOADED", message, retryable=True, retry_after_ms=1000)
            raise Overloaded(attrs.evolve(refusal, metadata={"client_tx_id": payment.tx_id}))
        waiting = self._waiting[payment] = _Waiting()
        self._unsent.append(payment)
        return waiting

    async def _send_all(self) -> None:
        """Start groups until no payment is unsent. When the queue is empty, pause so that the next batch can form."""
        while self._unsent:
            group = [self._unsent.popleft() for _ in range(min(len(self._unsent), GROUP_PAYMENTS_MAX))]
            running = self._spawn(self._run_group(self._new_id(GROUP), group))
            if not self._unsent:
                await asyncio.wait([running], timeout=self._batch_delay_s)
                self._batch_delay_s = (
                    BATCH_DELAY_S_MIN if running.done() else min(2 * self._batch_delay_s, BATCH_DELAY_S_MAX)
                )

    async def _run_group(self, group_id: str, group: list[Payment]) -> None:
        """Run the workflow of a group, and wake the calls whose payments have ended or must be sent again."""
        for payment in group:
            self._waiting[payment].group_id = group_id
        # `finally` wakes the calls of the payments in `results`. A result of None makes them send the payment again.
        results: dict[Payment, Outcome | Exception | None] = dict.fromkeys(group)
        try:
            outcomes = await self._execute(GROUP, group_id, [payment.to_dict() for payment in group])
            results = {payment: outcome for payment, outcome in zip(group, outcomes, strict=True) if outcome}
            if rest := [payment for payment in group if payment not in results]:
                # A group completes as soon as some of its payments have ended, and passes the rest to a child group.
                # That child is already running under this id, so the new task only waits for its result.
                self._spawn(self._run_group(rest_id(group_id, len(rest)), rest))
        except WorkflowFailureError:  # The calls that still wait send their payments again.
            await asyncio.sleep(PAUSE_S)
        except Exception as error:  # It comes from the application's codec or interceptor, so its calls must get it.
            results = dict.fromkeys(group, error)
        finally:
            for payment, result in results.items():
                waiting = self._waiting.pop(payment)
                waiting.result = result
                waiting.ended.set()

    async def _execute(self, name: str, workflow_id: str, argument: object) -> Any:
        """Start a workflow unless Temporal knows its id, and return its result. Raises WorkflowFailureError."""
        reuse_policy = WorkflowIDReusePolicy.REJECT_DUPLICATE
        while True:
            try:
                with suppress(WorkflowAlreadyStartedError):
                    await self._temporal.start_workflow(
                        name, argument, id=workflow_id, task_queue=self._task_queue, id_reuse_policy=reuse_policy
                    )
                self._temporal_error = ""
                return await self._temporal.get_workflow_handle(workflow_id).result()
            except RPCError as error:
                self._temporal_error = f"Temporal's last error was: {error}"
                await asyncio.sleep(PAUSE_S)

    async def _watch_workers(self) -> None:
        """Keep `_lacks_workers` current for `explain`, because a call that has timed out has no time left to ask."""
        request = DescribeTaskQueueRequest(
            namespace=self._temporal.namespace, task_queue=TaskQueue(name=self._task_queue)
        )
        await asyncio.sleep(PAUSE_S)
        while self._tasks:
            with suppress(RPCError):
                self._lacks_workers = not (await self._temporal.workflow_service.describe_task_queue(request)).pollers
            await asyncio.sleep(WATCH_S)
        self._lacks_workers = False

    def _spawn(self, work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        task = asyncio.create_task(work)
        self._tasks.add(task)  # The event loop keeps only a weak reference.
        task.add_done_callback(self._tasks.discard)
        if self._watcher is None or self._watcher.done():
            self._watcher = asyncio.create_task(self._watch_workers())
        return task

    def _new_id(self, workflow: str) -> str:
        source_cluster, target_cluster, _ = self._names
        return f"{workflow}/{source_cluster}/{target_cluster}/{uuid.uuid4().hex}"
