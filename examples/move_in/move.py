"""Move a ledger from the SQL tables of old.sql into a bank. docs/recipes/migrate.md explains each step.

    python move.py old.db my-bank import
    python move.py old.db my-bank catch-up 2025-02-01
    python move.py old.db my-bank compare

The import and the catching up both call `copy`. It derives an entry's arguments from columns that never change, so an
entry that is copied twice is a repeat. A hold may change, so it is compared with the bank's hold instead.
"""

import re
import sqlite3
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, suppress
from datetime import UTC, date, datetime, timedelta
from sqlite3 import Connection
from typing import NamedTuple

from bankd import NEVER, NO_FLOOR, SyncBankClient, import_history, legs, open_bank
from bankd.errors import HoldNotFound, HoldNotOpen, InvalidReversal

MEMO_BYTES_MAX = 256
HOLD_LIFETIME_MAX = timedelta(days=3660)
CLOCK_SKEW_MAX = timedelta(minutes=1)  # between this program and the bank

# An account opens before its first use, even if its own row is younger. A refused entry would use up its id.
EVENTS = """
    SELECT created_at, kind, id FROM (
        SELECT min(created_at) AS created_at, 'account' AS kind, id FROM (
            SELECT created_at, id FROM accounts
            UNION ALL SELECT created_at, payer FROM legs JOIN entries ON entries.id = legs.entry
            UNION ALL SELECT created_at, payee FROM legs JOIN entries ON entries.id = legs.entry
            UNION ALL SELECT created_at, payer FROM holds
            UNION ALL SELECT created_at, payee FROM holds
        ) AS uses GROUP BY id
        UNION ALL SELECT created_at, 'entry', id FROM entries
        UNION ALL SELECT created_at, 'hold', id FROM holds WHERE cents > 0 AND payer <> payee
        UNION ALL SELECT ended_at, 'release', id FROM holds WHERE cents > 0 AND payer <> payee
    ) AS events
"""
# At one time, an account comes before its entries, and a hold before its release.
EVENTS_SINCE = EVENTS + "WHERE created_at >= ? ORDER BY created_at, kind, id"
EVENTS_BEFORE = EVENTS + "WHERE created_at < ? ORDER BY created_at DESC"
PAID_BETWEEN = """
    SELECT payer, payee, sum(cents) FROM legs JOIN entries ON entries.id = legs.entry
    WHERE created_at >= ? AND created_at < ? GROUP BY payer, payee
"""
HELD_AT = """
    SELECT payer, sum(cents) FROM holds
    WHERE cents > 0 AND payer <> payee AND ended_at IS NULL AND (expires_at IS NULL OR expires_at > ?) GROUP BY payer
"""


class Event(NamedTuple):
    time: datetime
    kind: str
    key: int

    @property
    def tx_id(self) -> str:
        return f"{self.kind}:{self.key}"


def events(old: Connection, since: date = date.min) -> Iterator[Event]:
    for time, kind, key in old.execute(EVENTS_SINCE, [str(since)]):
        yield Event(utc(time), kind, key)


def utc(stored: object) -> datetime:
    time = datetime.fromisoformat(str(stored))
    return time.astimezone(UTC) if time.tzinfo else time.replace(tzinfo=UTC)


def account_id(old: Connection, key: int) -> str:
    """Return an id such as "wallet:4". The owner's name stays in the old database, where it can be erased."""
    [kind] = old.execute("SELECT kind FROM accounts WHERE id = ?", [key]).fetchone()
    return f"{kind}:{key}"


def one_line(memo: str | None) -> str:
    """Return a memo that a bank takes: without control characters, and cut between two characters."""
    line = re.sub(r"[\s\x00-\x1f\x7f-\x9f]+", " ", memo or "").strip()
    return line.encode()[:MEMO_BYTES_MAX].decode(errors="ignore")


def copy(old: Connection, bank: SyncBankClient, event: Event) -> None:
    copiers = {"account": copy_account, "entry": copy_entry, "hold": copy_hold, "release": copy_release}
    try:
        copiers[event.kind](old, bank, event)
    except Exception as error:
        error.add_note(f"while copying {event.kind} {event.key} of {event.time}")
        raise


def copy_account(old: Connection, bank: SyncBankClient, event: Event) -> None:
    account = account_id(old, event.key)
    floor = NO_FLOOR if account.startswith("outside:") else 0
    bank.submit([legs.open(account, floor=floor)], tx_id=event.tx_id)


def copy_entry(old: Connection, bank: SyncBankClient, event: Event) -> None:
    """The legs are forced: the old system has decided already. The value date keeps a late copy in its month."""
    memo, refund_of = old.execute("SELECT memo, refund_of FROM entries WHERE id = ?", [event.key]).fetchone()
    if not (amounts := movements(old, event.key)):
        return

    def submit(tx_id: str, links: dict[tuple[str, str], str]) -> None:
        steps = [
            legs.transfer(source, target, cents, force=True, reverses=links.get((source, target), ""))
            for (source, target), cents in amounts.items()
        ]
        bank.submit(steps, tx_id=tx_id, memo=one_line(memo), value_date=event.time.date())

    original = None if refund_of is None else bank.get_transaction(f"entry:{refund_of}")
    links = {} if original is None else {(leg.target, leg.source): leg.tx_id for leg in original.legs}
    try:
        submit(event.tx_id, links)
    except InvalidReversal as refusal:
        # The refusal has used up the id. A second copy gets the same refusal, so the money still moves once.
        submit(f"{event.tx_id}:unlinked", {})
        print(f"warning: {event.tx_id} is copied without its link to entry:{refund_of}: {refusal}", file=sys.stderr)


def movements(old: Connection, entry: int) -> Counter[tuple[str, str]]:
    """Return what an entry moves, by source and target. With one sum for each pair, a refund has one leg to link to."""
    query = "SELECT payer, payee, cents FROM legs WHERE entry = ? AND cents <> 0 AND payer <> payee ORDER BY place"
    amounts = Counter[tuple[str, str]]()
    for payer, payee, cents in old.execute(query, [entry]):
        source, target = (payer, payee) if cents > 0 else (payee, payer)
        amounts[account_id(old, source), account_id(old, target)] += abs(cents)
    return amounts


def copy_hold(old: Connection, bank: SyncBankClient, event: Event) -> None:
    """Place a hold, or let the bank's hold follow a new amount or a later expiry."""
    query = "SELECT payer, payee, cents, expires_at FROM holds WHERE id = ?"
    if (row := old.execute(query, [event.key]).fetchone()) is None:  # A run that began later has copied this hold.
        return
    payer, payee, cents, expires_at = row
    now = bank.clock.now if hasattr(bank, "clock") else datetime.now(UTC)
    lifetime = timedelta.max if expires_at in (None, "infinity") else utc(expires_at) - now
    expires_in = NEVER if lifetime > HOLD_LIFETIME_MAX else lifetime
    hold = bank.get_hold(event.tx_id)
    if hold is not None and hold.state != "open":
        return
    if lifetime <= timedelta(0):  # It has expired, although its row may have no end.
        copy_release(old, bank, event._replace(kind="release"))
    elif hold is None:
        source, target = account_id(old, payer), account_id(old, payee)
        bank.hold(source, target, cents, tx_id=event.tx_id, expires_in=expires_in, force=True)
    else:
        changes = []
        if hold.expires_at is not None and lifetime > hold.expires_at - now + CLOCK_SKEW_MAX:
            changes.append(legs.extend(hold, expires_in=expires_in))
        if cents > hold.held:  # An extension cannot be forced, so the transaction lifts the floor for a moment.
            floor = bank.get_account(hold.source).floor
            changes.append(legs.update(hold.source, floor=NO_FLOOR))
            changes.append(legs.extend(hold, cents - hold.held))
            changes.append(legs.update(hold.source, floor=floor))
        elif cents < hold.held:
            changes.append(legs.release(hold, hold.held - cents))
        if changes:
            bank.submit(changes, tx_id=f"{event.tx_id}:change-{len(hold.rows)}")


def copy_release(old: Connection, bank: SyncBankClient, event: Event) -> None:
    """If the hold was captured, the old system has an entry for the money."""
    with suppress(HoldNotOpen, HoldNotFound):  # It has expired, perhaps before it was copied.
        bank.release(f"hold:{event.key}", tx_id=event.tx_id)


def import_all(old: Connection, folder: str) -> None:
    with import_history(folder, start=next(events(old)).time) as bank:
        bank.add_currency("EUR", exponent=2, default=True)
        for event in events(old):
            bank.clock.set(event.time)
            copy(old, bank, event)


def catch_up(old: Connection, bank: SyncBankClient, since: date) -> None:
    for event in events(old, start_without_gap(old, bank, since)):
        copy(old, bank, event)
    for hold in list(bank.iter_holds()):  # A change of a hold has no time of its own.
        if hold.tx_id.startswith("hold:"):
            copy(old, bank, Event(hold.created_at, "hold", int(hold.tx_id.removeprefix("hold:"))))


def start_without_gap(old: Connection, bank: SyncBankClient, since: date) -> date:
    """Go back to an event that the bank has. An entry whose account is missing would be refused, and lose its id."""
    for time, kind, key in old.execute(EVENTS_BEFORE, [str(since)]):
        event = Event(utc(time), kind, key)
        since = event.time.date()
        if bank.get_transaction(event.tx_id) is not None:
            break
    return since


def differences(old: Connection, bank: SyncBankClient) -> Iterator[str]:
    """Compare all balances at the end of each month, and what is held now."""
    now, balances = datetime.now(UTC), Counter[str]()
    month = next(events(old)).time.date().replace(day=1)
    while month <= now.date():
        end = (month + timedelta(days=31)).replace(day=1)
        for payer, payee, cents in old.execute(PAID_BETWEEN, [str(month), str(end)]):
            balances[account_id(old, payer)] -= cents
            balances[account_id(old, payee)] += cents
        accounts = bank.trial_balance(at=end, by="value-date").accounts
        yield from unequal(f"{month:%Y-%m}", balances, {one.account: one.balance for one in accounts})
        month = end
    held = {account_id(old, payer): cents for payer, cents in old.execute(HELD_AT, [str(now)])}
    yield from unequal("held", held, {one.account: one.held or 0 for one in bank.iter_accounts()})


def unequal(title: str, old: dict[str, int], new: dict[str, int]) -> Iterator[str]:
    for account in sorted(old.keys() | new.keys()):
        if old.get(account, 0) != new.get(account, 0):
            yield f"{title} {account}: old {old.get(account, 0)}, new {new.get(account, 0)}"


def connect(database: str) -> closing[Connection]:
    old = sqlite3.connect(f"file:{database}?mode=ro", uri=True)
    old.execute("BEGIN")  # So all queries see one moment.
    return closing(old)


def main(arguments: list[str]) -> int:
    match arguments:
        case [database, folder, "import"]:
            with connect(database) as old:
                import_all(old, folder)
        case [database, where, "catch-up", since]:
            with connect(database) as old, open_bank(where, shared=True, create=False) as bank:
                catch_up(old, bank, date.fromisoformat(since))
        case [database, where, "compare"]:
            with connect(database) as old, open_bank(where, shared=True, create=False) as bank:
                found = list(differences(old, bank))
            print("\n".join(found) or "all months and all holds agree")
            return 1 if found else 0
        case _:
            print("usage: move.py DATABASE BANK (import | catch-up DAY | compare)", file=sys.stderr)
            return 2
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
