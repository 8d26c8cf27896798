"""A ledger whose entries have the time that a test sets, for holds and velocity limits."""

from datetime import datetime

import attrs

from bankd.core.ledger.queries import GetAccount, GetHold, ListTransfers
from bankd.types import NO_FLOOR, LegKind, Reason
from tests.core.ledger.bank import Bank, create
from tests.core.ledger.legs import open_, submit

MS = 10**6
DAY = 86_400_000 * MS


def moment(text):
    """Nanoseconds for a time in UTC such as 2026-11-30T23:59."""
    return int(datetime.fromisoformat(f"{text}Z").timestamp()) * 10**9


@attrs.define
class TimedBank(Bank):
    time_ns: int = moment("2026-11-25T12:00")

    def apply(self, *commands):
        return self.ledger.apply(self.ledger.applied_index + 1, self.time_ns, commands)

    def wait(self, duration_ns):
        """Let the time pass, and apply an entry without commands."""
        self.time_ns += duration_ns
        self.apply()

    def run(self, *legs, **options):
        """Apply a transaction with a new id, and return the name of its reason."""
        return submit(self, f"t{self.ledger.applied_index}", *legs, **options).reason.name

    def account(self, account):
        return self.ledger.read(GetAccount(account)).record

    def figures(self, account):
        found = self.account(account)
        return found.balance, found.held, found.incoming

    def hold(self, hold_id):
        """Return the state of a hold, and what it holds, has captured, has released and has lost by expiry."""
        found = self.ledger.read(GetHold(hold_id)).record
        assert found.amount == found.held + found.captured + found.released + found.expired
        return found.state, found.held, found.captured, found.released, found.expired

    def expiries(self):
        rows = self.ledger.read(ListTransfers(kinds=(LegKind.EXPIRE,), limit=1000)).records
        return [row.optional["hold"] for row in rows]


def town():
    bank = TimedBank()
    bank.apply(create("ann", 100), create("shop"), create("fees"))
    legs = [open_("ext", floor=NO_FLOOR), open_("credit", floor=-50), open_("capped", ceiling=30)]
    assert submit(bank, "setup", *legs).reason is Reason.OK
    return bank
