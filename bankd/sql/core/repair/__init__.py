"""Make the database and the bank agree after a restore of either, or of both.

1. `recording` finds what only the bank has decided, and marks it, so that no sender runs its handlers out of order.
2. `replaying` sends what only the database has recorded. `expiries` keeps the holds as they were.
3. `recording` records what step 1 has found, and runs the handlers in the bank's order. This pays nothing.
4. `finishing` asks about the rest, such as a payment that one of those handlers has added, and that the bank lacks.
5. `follow_ups` points out the payments of refunded orders that may have to be taken back.

Steps 2 and 3 stop at their first question, because all that follows may depend on the answer. Each payment commits by
itself, and the next run finds in the two stores what is left. A dry run takes the same steps, and skips each write.
"""

from collections.abc import Sequence
from typing import Any

from bankd.sql.core.marks import Mark, forget_ended
from bankd.sql.core.repair.finishing import approved_ids, finish
from bankd.sql.core.repair.follow_ups import point_out
from bankd.sql.core.repair.recording import Recorder
from bankd.sql.core.repair.replaying import replay
from bankd.sql.core.repair.run import Run
from bankd.sql.core.results import Repair
from bankd.sql.core.sender import Sender


async def repair(run: Run, senders: Sequence[Sender[Any]]) -> Repair:
    approved, asked = {sender: await approved_ids(run, sender) for sender in senders}, {}
    recorders = [Recorder(run, sender) for sender in senders]
    for recorder in recorders:
        await recorder.find()
    expiries = await replay(run, senders)
    for sender, recorder in zip(senders, recorders, strict=True):
        if expiries is not None and await recorder.record_all():
            asked[sender] = await finish(run, sender, approved[sender], expiries)
        else:
            recorder.note_waiting()
        await point_out(run, sender)
    for sender, tx_ids in asked.items():  # This comes last, because the operator sees no question of a run that fails.
        await run.mark(sender, tx_ids, Mark.ASKED)
    result = Repair(tuple(run.steps), run.is_dry)
    if result.ok and not run.is_dry:  # Until then, `point_out` needs the marks of every outbox.
        for sender in senders:
            await forget_ended(sender.entries.database)
    return result
