"""Hold the arguments of one repair, and the steps that it has taken.

All modules of this package share one `Run`. Its steps become the report that the operator reads.
"""

from collections.abc import Collection, Iterable
from typing import Any

import attrs

from bankd.client import Leg, Transfer
from bankd.sql.core import marks
from bankd.sql.core.marks import Mark
from bankd.sql.core.results import Action, RepairStep
from bankd.sql.core.sender import Sender
from bankd.types import Report


class Question(Exception):
    """The repair needs a decision of the operator about `tx_id`.

    `cause` says what is wrong, and `answer` what to do. `is_about_plan` means that only a dry run has this problem.
    """

    def __init__(self, tx_id: str, cause: str, answer: str, *, is_about_plan: bool = False) -> None:
        super().__init__(cause)
        self.tx_id = tx_id
        self.answer = answer
        self.is_about_plan = is_about_plan


@attrs.frozen(eq=False)
class Run:
    """One call of `repair`. `is_dry` and `sends_new` are its arguments `dry_run` and `send_new`."""

    prefixes: tuple[str, ...]  # the id prefixes of a tenant's accounts; empty if the caller may use all accounts
    is_dry: bool
    sends_new: bool
    from_start: bool  # Scan the bank's whole history, and not only the part after the last check.
    report: Report  # the progress callback
    steps: list[RepairStep] = attrs.field(factory=list)

    def note(self, action: Action, tx_id: str, detail: str = "") -> None:
        self.steps.append(RepairStep(action, tx_id, detail))

    def ask(self, question: Question) -> None:
        """Add a question to the report. In a dry run, tell the operator not to act on it yet.

        An answer such as `Outbox.adopt` runs an application's handler, which may add payments to the outbox. Only a
        real run stores the marks (marks.py) that keep senders from paying those.
        """
        when = "wait until the real run asks, too; then: " if self.is_dry and not question.is_about_plan else ""
        self.note("ask", question.tx_id, f"{question} ({when}{question.answer})")

    async def mark(self, sender: Sender[Any], tx_ids: Collection[str], mark: Mark) -> None:
        """Store a mark on these outbox entries, which says whether they may be sent. A dry run stores nothing."""
        if tx_ids and not self.is_dry:
            async with sender.entries.transaction() as session:
                await marks.put(sender.entries.database, session, tx_ids, mark)

    def own_account(self, legs: Iterable[Leg | Transfer]) -> str | None:
        """Return the first account of these legs that is the tenant's. It is None if the caller is no tenant."""
        return next((name for leg in legs for name in (leg.source, leg.target) if name.startswith(self.prefixes)), None)
