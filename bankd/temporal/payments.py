"""Run the steps of payments as Temporal workflows: start them, wait for them, and work on them.

Temporal forgets a workflow some time after its end, and the ledgers forget nothing. So a repeated payment is a new run
of its workflow, and the ledgers answer each step with its recorded outcome. Temporal only repeats each step until it
has an outcome.

steps.py defines the steps, and groups.py lets many payments share a workflow.
"""

import asyncio
import hashlib
import json
import logging
import random
from contextlib import suppress
from datetime import timedelta
from typing import Any, Final

from temporalio import activity, workflow
from temporalio.client import Client, WorkflowFailureError, WorkflowHandle
from temporalio.common import RetryPolicy, WorkflowIDConflictPolicy, WorkflowIDReusePolicy
from temporalio.exceptions import ApplicationError, ApplicationErrorCategory
from temporalio.service import RPCError
from temporalio.worker import Worker

from bankd.client import LINEARIZABLE, Transfer
from bankd.client.toolkit.argument_types import IntLike, TextLike
from bankd.client.toolkit.arguments import money, seconds, text
from bankd.errors import BankError, Code, OutcomeUnknown, Refusal
from bankd.temporal.clusters import Clusters, Payment, parse_settlement_account
from bankd.temporal.group_worker import (
    GroupActivities,
    GroupWorkflow,
    RouteCheckWorkflow,
    despite_cancellation,
    route_of,
)
from bankd.temporal.groups import PAUSE_S, Route, advise_describing
from bankd.temporal.steps import HOLD_CHANGED, Outcome, Step, run_step, settle
from bankd.types import TransferStatus
from bankd.wire.refusal_codec import to_error

WORKFLOW: Final = "bankd.payment"
ACTIVITY: Final = "bankd.step"
STEP_TIMEOUT: Final = timedelta(seconds=10)  # After this time, another worker repeats a dead worker's step.
# The number of attempts has no limit. They add no events to the workflow's history, so it stays small.
RETRY: Final = RetryPolicy(initial_interval=timedelta(seconds=0.5), maximum_interval=timedelta(seconds=30))
# While a route has a backlog of grouped payments (group_worker.py), nearly all its open holds belong to these groups. A
# workflow for each hold would slow them down further. So a worker resumes only this many holds of the route, chosen at
# random so that no hold starves.
RESUMED_IN_BACKLOG_MAX: Final = 5

log = logging.getLogger(__name__)


# The sandbox would import this package and the client again for each payment. `settle` is deterministic without it.
@workflow.defn(name=WORKFLOW, sandboxed=False)
class PaymentWorkflow:
    """One payment between two clusters. It completes if it is paid or refused, and fails if it needs an operator."""

    @workflow.run
    async def run(self, payment: dict[str, str]) -> Outcome:
        async def run_activity(step: Step) -> Outcome:
            outcome: Outcome = await workflow.execute_activity(
                ACTIVITY,
                args=[step, payment],
                activity_id=step,
                start_to_close_timeout=STEP_TIMEOUT,
                retry_policy=RETRY,
            )
            return outcome

        outcome = await despite_cancellation(settle(run_activity))
        if (error := outcome.get("error")) and error["reason"] == HOLD_CHANGED:
            raise ApplicationError(error["message"], outcome, type=HOLD_CHANGED, non_retryable=True)
        return outcome


class Payments:
    """Payments between the accounts of `clusters`. `temporal` is a connected `temporalio.client.Client`.

    All programs and workers that share a `task_queue` must mean the same clusters by the same names.

    With `grouped`, concurrent payments share a workflow, which is many times faster. Keep one such object for all calls
    of an event loop. `run_worker` handles such groups even if `grouped` is false.
    """

    def __init__(
        self, temporal: Client, clusters: Clusters, *, task_queue: str = "bankd-payments", grouped: bool = False
    ) -> None:
        self._temporal = temporal
        self._clusters = clusters
        self._task_queue = task_queue
        self._is_grouped = grouped
        self._group_queue = f"{task_queue}/groups"
        self._routes: dict[tuple[str, str, str], Route] = {}

    async def pay(
        self,
        source: TextLike,
        target: TextLike,
        amount: IntLike,
        *,
        tx_id: TextLike,
        currency: str,
        memo: TextLike = "",
        reference: TextLike = "",
        timeout_s: float = 30.0,
    ) -> Transfer:
        """Move `amount` minor units from the account `source` to `target`, whichever clusters they are in.

        Within one cluster this is a plain `transfer`. Between two it is a workflow, and the result has the index and
        the time of the capture in the source's cluster. A payment takes effect at most once, however often it is sent.
        `tx_id` has at most 100 bytes and no `#`, and is one of the ids of the source's cluster.

        Raises:
          TransferRefused: one of the clusters has refused it, and the source has its money. The id is used up.
          IdConflict: the source's cluster has recorded the id with other fields. That first outcome stands.
          InvalidArgument: an argument is invalid, or the clusters are not set up for it. The id stays unused.
          OutcomeUnknown: it has not ended within `timeout_s`, and may go on. Call again with the same arguments.
          Overloaded: 20,000 grouped payments of this direction and currency wait already. Call again later.
          BankError: another caller has captured or released its hold, so that what the source paid differs from what
            the target got (reason "HOLD_CHANGED").
        """
        source = text("source", source)
        target = text("target", target)
        timeout_s = seconds("timeout_s", timeout_s)
        memo = text("memo", memo)
        reference = text("reference", reference)
        cluster_names = self._clusters.cluster_of(source), self._clusters.cluster_of(target)
        payment = Payment(
            text("tx_id", tx_id), source, target, money("amount", amount), currency, *cluster_names, memo, reference
        )
        payment.validate()
        if payment.source_cluster == payment.target_cluster:
            return await self._clusters.banks[payment.source_cluster].transfer(
                source,
                target,
                amount,
                tx_id=tx_id,
                currency=currency,
                memo=memo,
                reference=reference,
                timeout_s=timeout_s,
            )
        outcome = await self._wait_outcome(payment, timeout_s)
        if error := outcome.get("error"):
            metadata = error["metadata"] | {"client_tx_id": payment.tx_id}
            raise to_error(Refusal(Code[error["code"]], error["reason"], error["message"], metadata=metadata))
        return Transfer(
            payment.tx_id,
            source,
            target,
            payment.amount,
            TransferStatus.COMMITTED_OK,
            index=int(outcome["index"]),
            time_ns=int(outcome["time_ns"]),
            memo=memo,
            reference=reference,
            repeated=outcome["repeated"],
            currency=currency,
            exponent=outcome["exponent"],
        )

    async def run_worker(self, *, resume_every_s: float = 60.0, **options: Any) -> None:
        """Run the steps of payments until this task is cancelled. A worker may die at any time.

        Any number of workers may run, if each has its own Temporal client. Temporal's SDK refuses a second worker for
        the same task queue on one client with a RuntimeError, so call `Client.connect` for each.

        At its start and then every `resume_every_s` seconds, the worker restarts the workflow of each open hold, unless
        that workflow is running. So a payment finishes even if its caller is gone and its workflow was terminated or
        lost. While groups of a direction and currency wait, it restarts only five of those holds each time.

        `options` are passed to two instances of `temporalio.worker.Worker`: one for single payments, and one for
        groups. So a limit among the options counts for each.
        """
        if seconds("resume_every_s", resume_every_s) <= 0:
            raise ValueError(f"resume_every_s must be more than 0, not {resume_every_s}")
        worker = Worker(
            self._temporal, task_queue=self._task_queue, workflows=[PaymentWorkflow], activities=[self._step], **options
        )
        groups = GroupActivities(self._clusters, self._start)
        group_worker = Worker(
            self._temporal,
            task_queue=self._group_queue,
            workflows=[GroupWorkflow, RouteCheckWorkflow],
            activities=[groups.try_group, groups.check_route],
            **options,
        )
        async with worker, group_worker:
            while True:
                await asyncio.gather(*(self._resume(name, groups) for name in self._clusters.banks))
                await asyncio.sleep(resume_every_s)

    @activity.defn(name=ACTIVITY)
    async def _step(self, step: Step, payment: dict[str, str]) -> Outcome:
        try:
            return await run_step(self._clusters, step, Payment.from_dict(payment))
        except BankError as error:
            log.warning("the %s of payment %s will be repeated: %s", step, payment["tx_id"], error)
            # Temporal logs a traceback and counts a failure, unless the error is benign. An outage passes by itself.
            category = ApplicationErrorCategory.BENIGN if error.retryable else ApplicationErrorCategory.UNSPECIFIED
            raise ApplicationError(str(error), type=error.reason, category=category) from None

    async def _resume(self, name: str, groups: GroupActivities) -> None:
        """Start a workflow for each payment that has an open hold in the cluster `name`, unless one is running."""
        bank = self._clusters.banks[name]
        try:
            # `incoming` is the money that open holds have reserved for an account.
            for account in [one async for one in self._clusters.iter_settlements(name) if one.incoming]:
                hold_ids = [listed.id async for listed in bank.iter_holds(account.account, read=LINEARIZABLE)]
                target_cluster, currency = parse_settlement_account(account.account)
                if groups.has_backlog((name, target_cluster, currency)):
                    hold_ids = random.sample(hold_ids, min(len(hold_ids), RESUMED_IN_BACKLOG_MAX))
                for hold_id in hold_ids:
                    # Resume a hold only if it is still open, pays into this account, and was placed by a payment.
                    hold = await bank.get_hold(hold_id)
                    if not hold or not hold.held or hold.target != account.account:
                        continue
                    if payment := Payment.of_hold(hold, name):
                        await self._start(payment)
        except (BankError, RPCError) as error:
            log.warning("cannot resume the payments of cluster %s, and will try again: %s", name, error)

    async def _start(self, payment: Payment) -> WorkflowHandle[Any, Outcome]:
        """Start the payment's own workflow, or return the handle of the run that is in progress."""
        return await self._temporal.start_workflow(
            WORKFLOW,
            payment.to_dict(),
            id=self._workflow_id(payment),
            task_queue=self._task_queue,
            id_conflict_policy=WorkflowIDConflictPolicy.USE_EXISTING,
            id_reuse_policy=WorkflowIDReusePolicy.ALLOW_DUPLICATE,
        )

    async def _wait_outcome(self, payment: Payment, timeout_s: float) -> Outcome:
        """Have a workflow make the payment, and return its outcome. Raises OutcomeUnknown after `timeout_s`.

        With `grouped`, the payment joins a group of its route. Otherwise this starts or joins the payment's own
        workflow, and does so again whenever a run ends without an outcome or a call to Temporal fails.
        """
        route = self._route(payment) if self._is_grouped else None
        advice = ""
        is_first_attempt = True
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                if route is not None:
                    if await route.is_set_up():
                        return await route.pay(payment)
                    # The route lacks matching settlement accounts, so the caller should get InvalidArgument, which
                    # promises that the id stays unused. Only the payment's own workflow can promise this, because all
                    # calls with the same arguments join it. So fall back to that workflow.
                    self._routes.pop(route_of(payment), None)
                    route = None
                while True:
                    try:
                        handle = await self._start(payment)
                        outcome = await handle.result()
                        # After a retry, the ledgers may report a repeat only because this call's own earlier run has
                        # paid. The caller sent the payment once, so do not report it as `repeated`.
                        return outcome if is_first_attempt else outcome | {"repeated": False}
                    except WorkflowFailureError as error:
                        if isinstance(error.cause, ApplicationError) and error.cause.type == HOLD_CHANGED:
                            return dict(error.cause.details[0])  # the outcome that PaymentWorkflow attached
                    except RPCError as error:
                        advice = f"Temporal's last error was: {error}"
                    is_first_attempt = False
                    await asyncio.sleep(PAUSE_S)
        if route is None:
            workflow_id = self._workflow_id(payment)
        else:
            workflow_id, advice = route.explain(payment)
        advice = advice or advise_describing(workflow_id)
        message = (
            f"payment {payment.tx_id} has not ended within {timeout_s:g} s; send it again with the same id ({advice})"
        )
        metadata = {"client_tx_id": payment.tx_id, "workflow_id": workflow_id}
        raise OutcomeUnknown(Refusal(Code.UNKNOWN, "OUTCOME_UNKNOWN", message, retryable=True, metadata=metadata))

    def _route(self, payment: Payment) -> Route:
        names = route_of(payment)
        if names not in self._routes:
            self._routes[names] = Route(self._temporal, self._group_queue, self._clusters, names)
        return self._routes[names]

    def _workflow_id(self, payment: Payment) -> str:
        """Return the id of a payment's workflow. It ends with a hash of all fields and of the task queue.

        Otherwise a call with another amount, or for other clusters of the same names, would join the running workflow
        and take that outcome for its own. With the hash, such a call gets its own workflow, and the ledgers decide it.
        """
        digest = hashlib.sha256(json.dumps([self._task_queue, payment.to_dict()], sort_keys=True).encode()).hexdigest()
        return f"{payment.source_cluster}/{payment.tx_id}/{digest[:24]}"
