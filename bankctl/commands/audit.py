"""`audit`: check that all balances add up to 0, and that every node has the same state at one index.

The index comes from a linearizable read, so the audit covers every write that was acknowledged before it began.
The audit fails if a node does not answer, because its state is unknown.

A node that refuses the caller says nothing about the money. The command then ends with that refusal and no verdict,
unless the other nodes have shown a fault.
"""

from collections.abc import Sequence
from functools import partial
from typing import Final

import attrs

from bankctl.command_context import CommandContext
from bankctl.commands.cluster import ask_nodes
from bankctl.printing.columns import INT, MONEY, TEXT, YES_NO, Column, Row
from bankctl.printing.output import Listing, Record
from bankd.client.drivers.sync_driver import in_threads
from bankd.cluster_view import NodeView, why_not_counted, why_unreachable
from bankd.errors import BankError, Exit, NotAllowed
from bankd.status import DigestReport

AUDIT: Final = (
    Column("passed", YES_NO),
    Column("cluster", TEXT),
    Column("index", INT),
)
NODES: Final = (
    Column("node", TEXT),
    Column("address", TEXT),
    Column("digest", TEXT),
    Column("imbalance", MONEY),
    Column("result", TEXT),
)


@attrs.frozen
class Answer:
    node: NodeView
    report: DigestReport | None = None
    error: str = ""
    cause: BankError | None = None


def audit(context: CommandContext) -> Exit:
    view = ask_nodes(context)
    index = context.last_index()
    answers = in_threads(partial(ask, context, index, context.left_s()), view.nodes)
    right = common_digest(answers)
    rows = [row_of(answer, right) for answer in answers]
    passed = all(row["result"] == "ok" for row in rows)
    if not any("digest" in row and row["result"] != "ok" for row in rows):
        for answer in answers:
            if isinstance(answer.cause, NotAllowed):
                raise answer.cause
    context.printer.listing(
        Listing("nodes", NODES, rows, head=verdict(context, view.latest_status.cluster, index, rows, passed))
    )
    return Exit.OK if passed else Exit.UNHEALTHY


def ask(context: CommandContext, index: int, left_s: float | None, node: NodeView) -> Answer:
    """Return a node's digest right after `index`."""
    if node.status is None or node.outside:  # it cannot reach that index
        why = why_unreachable(node) if node.status is None else why_not_counted(node)
        return Answer(node, error=why, cause=node.error)
    try:
        return Answer(node, context.bank.cluster.digest(index, endpoint=node.endpoint, timeout_s=left_s))
    except BankError as error:
        return Answer(node, error=str(error), cause=error)


def common_digest(answers: Sequence[Answer]) -> bytes | None:
    """The digest that most nodes hold."""
    digests = [answer.report.digest for answer in answers if answer.report]
    return max(digests, key=digests.count, default=None)


def row_of(answer: Answer, right: bytes | None) -> Row:
    row: dict[str, str | int | None] = {"node": answer.node.name, "address": answer.node.address}
    if answer.report is None:
        return row | {"result": answer.error}
    if answer.report.digest != right:
        result = "its state differs"
    elif answer.report.imbalance:
        result = "its balances do not add up to 0"
    else:
        result = "ok"
    return row | {"digest": answer.report.digest.hex(), "imbalance": answer.report.imbalance, "result": result}


def verdict(context: CommandContext, cluster: str, index: int, rows: Sequence[Row], passed: bool) -> Record:
    good = sum(row["result"] == "ok" for row in rows)
    counted = f"{good} of {len(rows)} nodes add up to 0 and agree"
    text = f"audit of {cluster} at index {index}: {counted}: {context.printer.verdict(passed)}"
    return Record(AUDIT, {"passed": passed, "cluster": cluster, "index": index}, text)
