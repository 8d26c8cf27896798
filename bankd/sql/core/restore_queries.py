"""Find and mark the payments that a restore has affected: the SQL of checks, repairs and `dismiss`.

entries.py explains the tables. A function without a `session` runs in transactions of its own.
"""

import time
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from bankd.sql.core import reviews
from bankd.sql.core.database import BATCH_ROWS, FORMAT, Statement, with_rows
from bankd.sql.core.entries import ADOPTED, DISMISSED_HANDLER, Entry, State
from bankd.sql.core.outbox_tables import INSERT, IS_SENDABLE, SELECT, Entries
from bankd.sql.core.reviews import Cause, Review

_REFUSED: Final = f"""
    {SELECT} WHERE state = 'refused' AND request <> '' AND id > :after ORDER BY id LIMIT {BATCH_ROWS}"""
_SENDABLE: Final = f"{SELECT} WHERE {IS_SENDABLE} AND added_ns <= :ns ORDER BY bank_index, id LIMIT :count"
_DONE_BETWEEN: Final = "WHERE state = 'done' AND bank_index BETWEEN :low AND :high"
# All prefixes have `length` characters, so one pass finds the ids for all of them. PostgreSQL's index of the ids cannot
# find a prefix, because its order depends on the collation.
_DONE_WITH_PREFIXES: Final = with_rows(
    """SELECT tx_id FROM bankd_outbox WHERE state = 'done' AND bank_index >= :index AND length(tx_id) > :length
    AND substr(tx_id, 1, :length) IN (SELECT prefix FROM {rows}) ORDER BY bank_index, id""",
    prefix="text",
)
_FIRST_HANDLED: Final = with_rows(
    f"""{SELECT} WHERE state = 'done' AND bank_index > :index AND handler NOT IN (SELECT name FROM {{rows}})
    ORDER BY bank_index LIMIT 1""",
    name="text",
)
_LAST_HANDLED: Final = with_rows(
    f"""{SELECT} WHERE state = 'done' AND bank_index <= :index AND handler IN (SELECT name FROM {{rows}})
    ORDER BY bank_index DESC LIMIT 1""",
    name="text",
)
# The subquery finds the rank of the `count`-th lost payment. All payments up to that rank are returned, with ties.
_FIRST_LOST: Final = f"""
    {SELECT} WHERE state = 'lost' AND bank_index <= (SELECT max(bank_index) FROM (
        SELECT bank_index FROM bankd_outbox WHERE state = 'lost' ORDER BY bank_index LIMIT :count) AS earliest)"""
_NOT_RECORDED_AS_PAID: Final = with_rows(
    """SELECT tx_id FROM {rows}
    WHERE coalesce((SELECT state FROM bankd_outbox WHERE tx_id = given.tx_id), 'refused') = 'refused'""",
    tx_id="text",
)
_PAID_ADDED: Final = with_rows(
    f"""SELECT tx_id, (
        SELECT bank_ns FROM bankd_outbox WHERE tx_id = given.tx_id AND substr(digest, 1, {len(ADOPTED)}) <> '{ADOPTED}')
    FROM {{rows}}""",
    tx_id="text",
)
# The bank has paid this id. Create an "unknown" row if it has none, and turn a "refused" row into a conflict.
_NOTE_PAID: Final = f"""{INSERT}
    VALUES (:tx_id, '', '', '', '[]', '', {FORMAT}, 'unknown', '', 0, 0, 0, 0)
    ON CONFLICT (tx_id) DO UPDATE SET state = 'conflict', outcome = :conflict WHERE bankd_outbox.state = 'refused'"""
# A *suspect* is a payment whose handler may have been skipped. Its row in `bankd_checkpoints` has this prefix.
_SUSPECT: Final = "unhandled:"
_NOTE_SUSPECTS: Final = with_rows(
    f"""INSERT INTO bankd_checkpoints (name, value)
    SELECT '{_SUSPECT}' || tx_id, '' FROM {{rows}} WHERE (
        SELECT state IN ('done', 'lost') AND handler NOT IN (given.handler, '{DISMISSED_HANDLER}')
        FROM bankd_outbox WHERE tx_id = given.tx_id)
    ON CONFLICT (name) DO NOTHING""",
    tx_id="text",
    handler="text",
)
_DISMISS: Final = """
    UPDATE bankd_outbox
    SET state = 'dismissed', ended_ns = :now, outcome = CASE state WHEN 'conflict' THEN outcome ELSE :outcome END
    WHERE tx_id = :tx_id AND state IN ('conflict', 'lost', 'unknown') RETURNING bank_ns"""


async def ids_in[S](entries: Entries[S], state: State, added_before_ns: int = 2**63 - 1) -> list[str]:
    query = "SELECT tx_id FROM bankd_outbox WHERE state = :state AND added_ns < :ns ORDER BY bank_index, id"
    return [row[0] for row in await entries.execute_alone(query, state=state.value, ns=added_before_ns)]


async def done_with_prefixes[S](
    entries: Entries[S], prefixes: Collection[str], first_index: int
) -> list[tuple[str, str]]:
    """Return each payment from this log index on whose id continues one of the prefixes, as (prefix, id)."""
    found = []
    for length in sorted(set(map(len, prefixes))):
        async with entries.transaction() as session:
            given = await entries.database.rows_json(session, [[text] for text in prefixes if len(text) == length])
            rows = await entries.database.execute(
                session, _DONE_WITH_PREFIXES, rows=given, length=length, index=first_index
            )
        found += [(tx_id[:length], tx_id) for (tx_id,) in rows]
    return found


async def ids_done_between[S](entries: Entries[S], low: int, high: int) -> list[str]:
    query = f"SELECT tx_id FROM bankd_outbox {_DONE_BETWEEN} ORDER BY bank_index, ended_ns, id"
    return [row[0] for row in await entries.execute_alone(query, low=low, high=high)]


async def newest_done_between[S](entries: Entries[S], low: int, high: int) -> Entry | None:
    newest = await entries.select(f"{SELECT} {_DONE_BETWEEN} ORDER BY bank_index DESC LIMIT 1", low=low, high=high)
    return newest[0] if newest else None


async def done_between[S](entries: Entries[S], low: int, high: int) -> list[Entry]:
    return await entries.select(f"{SELECT} {_DONE_BETWEEN}", low=low, high=high)


async def first_handled_after[S](entries: Entries[S], index: int, idle_names: Sequence[str]) -> Entry | None:
    """Return the first payment after a log index whose handler has run.

    `idle_names` are the handler names without an `on_done` function, for which nothing runs after a payment.
    """
    return await _by_handler(entries, _FIRST_HANDLED, ["", DISMISSED_HANDLER, *idle_names], index)


async def last_handled_by[S](entries: Entries[S], names: Sequence[str], until_index: int) -> Entry | None:
    return await _by_handler(entries, _LAST_HANDLED, names, until_index)


async def _by_handler[S](entries: Entries[S], query: Statement, names: Sequence[str], index: int) -> Entry | None:
    async with entries.transaction() as session:
        given = await entries.database.rows_json(session, [[name] for name in names])
        rows = await entries.database.execute(session, query, rows=given, index=index)
    return Entry(*rows[0]) if rows else None


async def mark_lost[S](entries: Entries[S], low: int, high: int, shift: int) -> None:
    """Mark the payments of these log indexes as lost. The `resend_rank` of each is its index minus `shift`."""
    update = f"UPDATE bankd_outbox SET state = 'lost', bank_index = bank_index - :shift {_DONE_BETWEEN}"
    await entries.execute_alone(update, shift=shift, low=low, high=high)


async def first_lost[S](entries: Entries[S], count: int) -> list[Entry]:
    """Return the `count` earliest lost payments, and all that share a log entry with them."""
    return await entries.select(_FIRST_LOST, count=count)


async def refused_after[S](entries: Entries[S], after: int) -> list[Entry]:
    """Return the next batch of the refused entries that are not pruned, in the order of their `id`."""
    return await entries.select(_REFUSED, after=after)


async def sendable[S](entries: Entries[S], added_until_ns: int, count: int) -> list[Entry]:
    """Return the oldest pending entries that have no pending entry ahead of them."""
    return await entries.select(_SENDABLE, ns=added_until_ns, count=count)


async def not_recorded_as_paid[S](entries: Entries[S], session: S, tx_ids: Sequence[str]) -> list[str]:
    """Return those of the ids that have no row, or a refusal."""
    rows = await entries.database.rows_json(session, [[tx_id] for tx_id in tx_ids])
    return [row[0] for row in await entries.database.execute(session, _NOT_RECORDED_AS_PAID, rows=rows)]


async def paid_added[S](entries: Entries[S], tx_ids: Sequence[str]) -> dict[str, int]:
    """Return the bank's timestamp for each of these ids that `add` has stored, and that is recorded as paid."""
    async with entries.transaction() as session:
        given = await entries.database.rows_json(session, [[tx_id] for tx_id in tx_ids])
        rows = await entries.database.execute(session, _PAID_ADDED, rows=given)
    return {tx_id: bank_ns for tx_id, bank_ns in rows if bank_ns}


async def note_paid[S](entries: Entries[S], session: S, tx_ids: Sequence[str], conflict: str) -> None:
    """Note that the bank has paid these ids. `conflict` is the `error_json` for entries that were refused."""
    for tx_id in await not_recorded_as_paid(entries, session, tx_ids):
        await entries.database.execute(session, _NOTE_PAID, tx_id=tx_id, conflict=conflict)


async def note_suspects[S](entries: Entries[S], session: S, handlers: Mapping[str, str]) -> None:
    """Flag each payment whose entry has another handler than its label `bankd.then` names (unhandled.py).

    `handlers` maps the id of each payment to the value of that label.
    """
    rows = await entries.database.rows_json(session, list(handlers.items()))
    await entries.database.execute(session, _NOTE_SUSPECTS, rows=rows)


async def suspects[S](entries: Entries[S]) -> list[Entry]:
    """Return the done entries that `note_suspects` has flagged, oldest first."""
    # Look up each id alone, because the database might scan all entries for a join.
    found = [await entries.find(tx_id) for tx_id in await entries.database.rows_named(_SUSPECT)]
    done = [entry for entry in found if entry is not None and entry.state == State.DONE]
    return sorted(done, key=lambda entry: (entry.paid_index, entry.id))


async def forget_suspect[S](entries: Entries[S], tx_id: str) -> None:
    await entries.execute_alone("DELETE FROM bankd_checkpoints WHERE name = :name", name=_SUSPECT + tx_id)


async def forget_checks[S](entries: Entries[S]) -> None:
    """Forget the payments that only the bank had, and how far the checks have read."""
    async with entries.transaction() as session:
        await entries.database.execute(session, "DELETE FROM bankd_checkpoints WHERE name LIKE :names", names="check:%")
        await entries.database.execute(session, "DELETE FROM bankd_outbox WHERE state = 'unknown'")


async def dismiss[S](entries: Entries[S], tx_id: str, outcome: str) -> bool:
    """Dismiss a conflict, or a lost or unknown payment. Return False if the id is none of these."""
    async with entries.transaction() as session:
        rows = await entries.database.execute(session, _DISMISS, tx_id=tx_id, outcome=outcome, now=time.time_ns())
        if rows and not rows[0][0]:  # Its `bank_ns` is 0: no payment was recorded, so no handler has run.
            await reviews.note(entries.database, session, Review(Cause.SKIPPED, tx_id, tx_id))
    return bool(rows)
