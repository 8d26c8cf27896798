"""Add entries, lock their keys, and record their outcomes: the SQL of the outbox's everyday work.

entries.py explains the tables. restore_queries.py has the SQL of checks and repairs.
"""

import json
import time
from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager
from typing import Any, Final

import attrs

from bankd.sql.core.database import BATCH_ROWS, FORMAT, Database, Rows, Statement, with_rows
from bankd.sql.core.entries import UNREPORTED, Content, Entry, SendContext, State
from bankd.sql.core.marks import IS_IN_QUESTION
from bankd.sql.core.rights import complete_rows, noting_row_security, row_security_error, unless_row_security

_COLUMNS: Final = ", ".join(attrs.fields_dict(Entry))
_COLUMN_COUNT: Final = len(attrs.fields(Entry))
SELECT: Final = f"SELECT {_COLUMNS} FROM bankd_outbox"
INSERT: Final = """
    INSERT INTO bankd_outbox (
        tx_id, request, handler, data, keys, digest, format, state, outcome, added_ns, ended_ns, bank_index, bank_ns)"""
# The id of the oldest entry that is first in the queue of one of this entry's keys. It is the entry's own id if nothing
# is ahead of it, and NULL if the entry has no keys.
_OLDEST_QUEUE_HEAD: Final = """
    SELECT min((SELECT min(entry) FROM bankd_queue WHERE key = own.key))
    FROM bankd_queue AS own WHERE own.entry = bankd_outbox.id"""
# A pending entry that is first in the queues of all its keys, or has no keys, and that no repair has blocked.
IS_SENDABLE: Final = f"state = 'pending' AND id = coalesce(({_OLDEST_QUEUE_HEAD}), id) AND NOT {IS_IN_QUESTION}"
# Lock a key by writing its row. A negative `used_ns` is a claim (`_KeyRow`), which the write must keep.
# An advisory lock would be cheaper. But under REPEATABLE READ, a transaction that has waited for one would go on with
# its old snapshot, and miss the entry of the previous holder. This write makes that transaction fail instead.
_LOCK: Final = unless_row_security(
    """INSERT INTO bankd_keys (key, used_ns) SELECT :key, :now WHERE {allowed}
    ON CONFLICT (key) DO UPDATE
    SET used_ns = CASE WHEN bankd_keys.used_ns < 0 THEN bankd_keys.used_ns ELSE excluded.used_ns END
    RETURNING used_ns"""
)
_ADD: Final = unless_row_security(
    f"""{INSERT}
    SELECT :tx_id, :request, :handler, :data, :keys, :digest, {FORMAT}, 'pending', :known, :now, 0, 0, 0
    WHERE {{allowed}} ON CONFLICT (tx_id) DO NOTHING RETURNING id"""
)
_DIGEST: Final = noting_row_security(
    "SELECT digest FROM bankd_outbox WHERE tx_id = :tx_id AND state <> 'unknown'", columns=1
)
_LAST_OF_KEY: Final = noting_row_security(
    "SELECT tx_id FROM bankd_outbox WHERE id = (SELECT max(entry) FROM bankd_queue WHERE key = :key)", columns=1
)
_LAST_PAYMENT: Final = """coalesce(
    (SELECT id FROM bankd_outbox WHERE state = 'lost' ORDER BY bank_index LIMIT 1),
    (SELECT id FROM bankd_outbox WHERE state = 'done' ORDER BY bank_index DESC LIMIT 1))"""
# Up to two rows, told apart by their first column: the entry, and the last payment.
_SEND_CONTEXT: Final = noting_row_security(
    f"""
    SELECT 'entry', ({_OLDEST_QUEUE_HEAD}), {IS_IN_QUESTION}, {_COLUMNS}
    FROM bankd_outbox WHERE tx_id = :tx_id AND state <> 'unknown'
    UNION ALL
    SELECT 'last', NULL, NULL, {_COLUMNS} FROM bankd_outbox WHERE id = {_LAST_PAYMENT}""",
    columns=3 + _COLUMN_COUNT,
)
# The other entries that are first in the queue of one of this entry's keys.
_AHEAD: Final = """
    SELECT tx_id FROM bankd_outbox WHERE id <> :id AND id IN (
        SELECT (SELECT min(entry) FROM bankd_queue WHERE key = own.key) FROM bankd_queue AS own WHERE own.entry = :id)
    ORDER BY id"""
# In `with_rows`, `{rows}` becomes a table named `given`. Its columns are the keyword arguments, and its content is the
# statement's parameter `rows`.
_PENDING_AMONG: Final = with_rows(
    "SELECT tx_id FROM {rows} WHERE (SELECT state FROM bankd_outbox WHERE tx_id = given.tx_id) = 'pending'",
    tx_id="text",
)
# Delete a row that `add` may replace with a pending entry (the first two lines of the module's table).
_DELETE_REPLACEABLE: Final = unless_row_security(
    """DELETE FROM bankd_outbox WHERE tx_id = :tx_id AND {allowed} AND (
        state = 'unknown' OR (state = 'conflict' AND digest <> :digest AND handler = :handler AND data = :data))
    RETURNING id"""
)
# Match an entry only if its state and its request are still as they were read. The request matters if it is a *call*,
# such as a refund, whose legs a sender works out and stores in its place. Say sender A fails to work them out, while
# sender B stores legs and sends them. A must not record a refusal then, because B's legs may be paid.
# `|| ''` keeps PostgreSQL from using the index of `state` instead of the primary key. That index looks cheaper while
# the statistics know of no pending entry, and each update would then scan the whole backlog.
_IF_UNCHANGED: Final = "WHERE id = :id AND state || '' = :was AND request = :request"
_SET_OUTCOME: Final = f"""
    UPDATE bankd_outbox SET state = :state, outcome = :outcome, bank_index = :index, bank_ns = :ns, ended_ns = :now
    {_IF_UNCHANGED} RETURNING id"""
_SET_CONTENT: Final = f"""
    UPDATE bankd_outbox SET request = :new_request, handler = :new_handler, data = :data, digest = :digest
    {_IF_UNCHANGED} AND handler = :handler RETURNING id"""
_PENDING: Final = noting_row_security(
    f"{SELECT} WHERE state = 'pending' AND bank_index = 0 AND id > :after ORDER BY id LIMIT {BATCH_ROWS}",
    columns=_COLUMN_COUNT,
)
_SENDABLE_BETWEEN: Final = noting_row_security(
    f"{SELECT} WHERE {IS_SENDABLE} AND bank_index = 0 AND id BETWEEN :low AND :high", columns=_COLUMN_COUNT
)
_UNREPORTED: Final = f"""
    {SELECT} WHERE state = 'refused' AND bank_index = {UNREPORTED} AND ended_ns <= :ns
    ORDER BY id LIMIT {BATCH_ROWS}"""
_PRUNABLE: Final = "state IN ('done', 'refused', 'dismissed') AND ended_ns <= :ns AND request <> ''"
_PRUNE: Final = f"""
    UPDATE bankd_outbox SET request = '', data = '', keys = '[]' WHERE {_PRUNABLE} AND id IN (
        SELECT id FROM bankd_outbox WHERE id > :after AND {_PRUNABLE} ORDER BY id LIMIT {BATCH_ROWS})
    RETURNING id"""
_OLD_KEYS: Final = f"SELECT key FROM bankd_keys WHERE used_ns <= :ns LIMIT {BATCH_ROWS}"
_PRUNE_KEYS: Final = {  # Waiting for a key could deadlock with a transaction that locks several.
    "postgresql": f"DELETE FROM bankd_keys WHERE key IN ({_OLD_KEYS} FOR UPDATE SKIP LOCKED) RETURNING key",
    "sqlite": f"DELETE FROM bankd_keys WHERE key IN ({_OLD_KEYS}) RETURNING key",
}


@attrs.frozen
class _KeyRow:
    """A row of `bankd_keys`.

    `used_ns` is normally the time of the key's last lock. A caller that waits for a key can *claim* it, so that later
    callers let it go first. `used_ns` is then negative: the arrival time of that caller, negated.
    """

    used_ns: int

    @property
    def claim(self) -> int | None:
        """The arrival time of the caller that has claimed the key (locking.py), or None if there is no claim."""
        return -self.used_ns if self.used_ns < 0 else None


class Entries[S]:
    """The tables of the outbox. A method without a `session` runs in transactions of its own."""

    def __init__(self, database: Database[S], limits: Statement | None = None) -> None:
        self.database = database
        self._limits = limits  # sets the timeouts of a transaction; only the background worker has one

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[S]:
        """Open a transaction, which begins with the statement `limits` if there is one."""
        async with self.database.transaction() as session:
            if self._limits is not None:
                await self.database.execute(session, self._limits)
            yield session

    @asynccontextmanager
    async def limited_transaction(self) -> AsyncIterator[S]:
        """Open a transaction that waits only a limited time for a lock. Each write of `send` needs one.

        The caller's own request may hold the lock. PostgreSQL sees no deadlock there: the request waits in Python.
        """
        async with self.transaction() as session:
            if self._limits is None:  # The background worker's timeouts already include one for locks.
                await self.database.limit_lock_waits(session)
            yield session

    # Adding

    async def lock(self, session: S, keys: Collection[str]) -> set[int]:
        """Lock keys until the transaction ends, and return their claims. The fixed order prevents a deadlock."""
        locked = [await self.database.execute(session, _LOCK, key=key, now=time.time_ns()) for key in sorted(keys)]
        if not all(locked):
            raise row_security_error()
        rows = [_KeyRow(used_ns) for [(used_ns,)] in locked]  # Each result is one row with one column.
        return {row.claim for row in rows if row.claim is not None}

    async def claim(self, session: S, keys: Collection[str], claim: int) -> None:
        """Claim locked keys, so that later callers let this one go first. `claim` is its arrival time (locking.py)."""
        update = "UPDATE bankd_keys SET used_ns = :stored WHERE key = :key"
        for key in sorted(keys):
            await self.database.execute(session, update, key=key, stored=-claim)

    async def end_claim(self, session: S, keys: Collection[str], claim: int) -> None:
        """Remove this claim from the keys. The claim of another caller stays."""
        update = "UPDATE bankd_keys SET used_ns = :now WHERE key = :key AND used_ns = :stored"
        for key in sorted(keys):
            await self.database.execute(session, update, key=key, stored=-claim, now=time.time_ns())

    async def digest_of(self, session: S, tx_id: str) -> str | None:
        rows = complete_rows(await self.database.execute(session, _DIGEST, tx_id=tx_id))
        return rows[0][0] if rows else None

    async def handler_of(self, session: S, tx_id: str) -> str:
        rows = await self.database.execute(
            session, "SELECT handler FROM bankd_outbox WHERE tx_id = :tx_id", tx_id=tx_id
        )
        return rows[0][0] if rows else ""

    async def insert(self, session: S, content: Content, known_handlers: str) -> str | None:
        """Add a pending entry. If the id has an entry already, return its digest instead.

        `known_handlers` is the JSON for `Entry.handled_outcomes`. A row that may become pending (see the module's
        table) is deleted, and the insert is tried again. Under row-level security neither statement changes a row, and
        `digest_of` raises Misconfigured.
        """
        values = {**attrs.asdict(content), "known": known_handlers, "now": time.time_ns()}
        compared = {name: values[name] for name in ("tx_id", "digest", "handler", "data")}
        while not (added := await self.database.execute(session, _ADD, **values)):
            if await self.database.execute(session, _DELETE_REPLACEABLE, **compared):
                continue
            if (digest := await self.digest_of(session, content.tx_id)) is not None:
                return digest
        for key in json.loads(content.keys):
            enqueue = "INSERT INTO bankd_queue (entry, key) VALUES (:entry, :key)"
            await self.database.execute(session, enqueue, entry=added[0][0], key=key)
        return None

    # Sending

    async def last_pending(self, session: S, keys: Collection[str]) -> list[str]:
        """Return the id of the last pending entry of each key that has one."""
        rows = [row for key in keys for row in await self.database.execute(session, _LAST_OF_KEY, key=key)]
        return sorted({tx_id for (tx_id,) in complete_rows(rows)})

    async def pending_among(self, session: S, tx_ids: Collection[str]) -> list[str]:
        if not tx_ids:
            return []
        rows = await self.database.rows_json(session, [[tx_id] for tx_id in tx_ids])
        return sorted(row[0] for row in await self.database.execute(session, _PENDING_AMONG, rows=rows))

    async def read_send_context(self, session: S, tx_id: str) -> SendContext:
        """Read an entry, its place in the queue, and the last payment. Raises LookupError if the id has no entry."""
        selected = complete_rows(await self.database.execute(session, _SEND_CONTEXT, tx_id=tx_id))
        rows = {role: row for role, *row in selected}
        if "entry" not in rows:
            raise LookupError(f"the outbox has no entry {tx_id} (commit the transaction that adds it first)")
        oldest_head, is_in_question, *columns = rows["entry"]
        entry = Entry(*columns)
        ahead = []
        if oldest_head not in (None, entry.id):
            ahead = [row[0] for row in await self.database.execute(session, _AHEAD, id=entry.id)]
        last_payment = Entry(*rows["last"][2:]) if "last" in rows else None  # Skip the two NULLs of `_SEND_CONTEXT`.
        return SendContext(entry, ahead, last_payment, bool(is_in_question))

    async def set_request(self, entry: Entry, request: str) -> bool:
        """Store a new request, such as the legs of a call. Return False if the entry has changed since it was read."""
        update = f"UPDATE bankd_outbox SET request = :new {_IF_UNCHANGED} RETURNING id"
        async with self.limited_transaction() as session:
            return bool(await self.database.execute(session, update, new=request, **_unchanged(entry)))

    async def fence(self, entry: Entry) -> None:
        """Keep the senders that have already read an entry from recording an outcome until they read it again.

        The table has no version column, but an outcome is recorded only if `request` is unchanged. So this appends a
        space to the request. The JSON means the same, but the UPDATE of such a sender matches no row.
        """
        await self.set_request(entry, f"{entry.request} ")

    async def set_content(self, session: S, old: Entry, new: Entry) -> bool:
        """Replace what `add` has stored, except for the keys. Return False if the entry has changed meanwhile."""
        values = {"new_request": new.request, "new_handler": new.handler, "data": new.data, "digest": new.digest}
        return bool(
            await self.database.execute(session, _SET_CONTENT, **values, handler=old.handler, **_unchanged(old))
        )

    async def set_outcome(
        self, session: S, entry: Entry, state: State, outcome: str, index: int = 0, time_ns: int = 0, ended_ns: int = 0
    ) -> bool:
        """Record an outcome. Return False if another process has changed the entry since it was read.

        `index` and `time_ns` are stored as `bank_index` and `bank_ns`. An `ended_ns` of 0 means now.
        """
        values = {"state": state.value, "outcome": outcome, "index": index, "ns": time_ns}
        values["now"] = ended_ns or time.time_ns()
        return bool(await self.database.execute(session, _SET_OUTCOME, **values, **_unchanged(entry)))

    async def dequeue(self, session: S, entry: Entry) -> None:
        if entry.key_set:
            await self.database.execute(session, "DELETE FROM bankd_queue WHERE entry = :id", id=entry.id)

    async def pending_after(self, after: int) -> list[Entry]:
        """Return the next batch of pending entries, in the order of their `id`."""
        rows = complete_rows(await self.execute_alone(_PENDING, after=after))
        return sorted((Entry(*row) for row in rows), key=lambda entry: entry.id)  # A UNION promises no order.

    async def sendable_between(self, low: int, high: int) -> list[Entry]:
        """Return the pending entries in this range of `id` that no key and no repair holds back."""
        return [Entry(*row) for row in complete_rows(await self.execute_alone(_SENDABLE_BETWEEN, low=low, high=high))]

    async def unreported(self, ended_until_ns: int) -> list[Entry]:
        """Return a batch of the refusals that are not reported yet."""
        return await self.select(_UNREPORTED, ns=ended_until_ns)

    async def set_reported(self, entry: Entry) -> bool:
        """Note that a refusal is reported. Return False if another process was faster."""
        update = f"UPDATE bankd_outbox SET bank_index = 0 WHERE id = :id AND bank_index = {UNREPORTED} RETURNING id"
        async with self.limited_transaction() as session:
            return bool(await self.database.execute(session, update, id=entry.id))

    # Finding and pruning

    async def find(self, tx_id: str) -> Entry | None:
        """Return the row of an id, in whatever state."""
        return next(iter(await self.select(f"{SELECT} WHERE tx_id = :tx_id", tx_id=tx_id)), None)

    async def last_payment(self) -> Entry | None:
        """Return the first lost payment if there is one, and otherwise the newest recorded payment."""
        return next(iter(await self.select(f"{SELECT} WHERE id = {_LAST_PAYMENT}")), None)

    async def prune(self, until_ns: int) -> int:
        """Empty the entries that had ended by this time, and return how many. Also delete the rows of old keys."""
        count = after = 0
        while rows := await self.execute_alone(_PRUNE, ns=until_ns, after=after):
            count = count + len(rows)
            after = max(row[0] for row in rows)
        while await self.execute_alone(_PRUNE_KEYS, ns=until_ns):
            pass
        return count

    async def execute_alone(self, statement: Statement, /, **parameters: object) -> Rows:
        async with self.transaction() as session:
            return await self.database.execute(session, statement, **parameters)

    async def select(self, query: str, /, **parameters: object) -> list[Entry]:
        return [Entry(*row) for row in await self.execute_alone(query, **parameters)]


def _unchanged(entry: Entry) -> dict[str, Any]:
    return {"id": entry.id, "was": entry.state, "request": entry.request}
